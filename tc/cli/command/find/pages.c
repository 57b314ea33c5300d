#include "tc/cli/command/find/pages.h"

#include "base/decimal.h"
#include "tc/cli/say.h"

#include <stdlib.h>

#define DEFAULT_LIMIT 50 /* the coordinator's */

static int request_page(struct cli *c, const struct url *base,
			const struct paged_list *list, struct answer *out)
{
	struct url u = *base;

	buf_init(&u.text, base->text.mem);
	buf_put(&u.text, buf_bytes(&base->text));
	url_param(&u, list->cursor, list->from);
	url_param(&u, "limit", list->limit);
	return ask(c, &u, NULL, out);
}

static cJSON *rows_of_page(const struct answer *a,
			   const struct paged_list *list)
{
	return cJSON_GetObjectItemCaseSensitive(a->json, list->member);
}

int pages_ask(struct cli *c, const struct url *u, const struct paged_list *list,
	      struct answer *out)
{
	long limit =
		list->limit ? strtol(list->limit, NULL, 10) : DEFAULT_LIMIT;
	int rc = request_page(c, u, list, out);

	for (int i = 1; rc == EXIT_OK && i < SHORT_PAGES_MAX; i++) {
		cJSON *rows = rows_of_page(out, list), *row;
		long missing = limit - cJSON_GetArraySize(rows);
		struct paged_list rest = *list;
		char digits[DECIMAL_SIZE];
		struct answer next;

		rest.from =
			cJSON_GetStringValue(json_member(out->json, "next"));
		if (!rest.from || missing <= 0)
			break;
		rest.limit = decimal_text(digits, (uint64_t)missing);
		rc = request_page(c, u, &rest, &next);
		while (rc == EXIT_OK &&
		       (row = cJSON_DetachItemFromArray(
				rows, cJSON_GetArraySize(rows) - 1)))
			if (!cJSON_InsertItemInArray(rows_of_page(&next, list),
						     0, row))
				cJSON_Delete(row);
		answer_free(out);
		*out = next;
	}
	return rc;
}

void pages_put_reach(struct buf *out, const cJSON *answer)
{
	const cJSON *archive = json_member(answer, "archive");
	const cJSON *reach = archive ? archive : json_member(answer, "log");
	struct bytes since = json_string(reach, "since");

	if (!reach)
		return;
	buf_put_text(out, archive ? "the archive " : "the audit log ");
	buf_put_text(out, since.len > 0 ? "reaches back to " : "is empty");
	put_safe(out, since);
	buf_put_char(out, '\n');
}

void pages_print_end(struct cli *c, const struct paged_list *list,
		     const cJSON *answer)
{
	if (json_flag(answer, "cut_short"))
		buf_put_text(&c->out, "the search is incomplete; ");
	if (json_is_null(answer, "next") &&
	    cJSON_GetArraySize(json_member(answer, list->member)) == 0)
		pages_put_reach(&c->out, answer);
	else
		print_next(c, answer, list->cursor);
}
