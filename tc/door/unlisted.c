#include "tc/door/unlisted.h"

static size_t count_unlisted(const struct unlisted *u)
{
	return u->n_added < UNLISTED_MAX ? u->n_added : UNLISTED_MAX;
}

void unlisted_note(struct unlisted *u, const struct url *url)
{
	/* The query may hold a secret. */
	const uint8_t *query = memchr(url->text.data, '?', url->text.len);
	const size_t len =
		query ? (size_t)(query - url->text.data) : url->text.len;
	size_t i = 0;

	while (i < count_unlisted(u) && !url_same_origin(&u->urls[i], url))
		i++;
	if (i == count_unlisted(u))
		i = u->n_added++ % UNLISTED_MAX;
	REQUIRE(len <= URL_LEN_MAX);
	memcpy(u->texts[i], url->text.data, len);
	REQUIRE(url_parse(&u->urls[i], (struct bytes){ u->texts[i], len },
			  NULL) == OK);
}

void unlisted_put_json(struct json *j, const char *member,
		       const struct unlisted *u, const struct allow_list *list,
		       struct arena *arena)
{
	json_array(j, member);
	for (size_t i = 0; u && i < count_unlisted(u); i++) {
		struct buf origin;

		if (allow_list_needs_receipt(list, &u->urls[i], false))
			continue;
		buf_init(&origin, &arena->as_mem);
		url_put_origin(&origin, &u->urls[i]);
		json_text(j, NULL, buf_bytes(&origin));
		if (buf_error(&origin) != OK)
			j->out->error = E_NOMEM;
	}
	json_end(j);
}
