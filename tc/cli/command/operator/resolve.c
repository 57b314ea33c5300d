#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/client.h"
#include "tc/cli/command/operator/difference.h"
#include "tc/cli/options.h"
#include "tc/cli/order.h"
#include "tc/cli/say.h"
#include "tc/cli/send.h"

/*
 * treaty tx resolve.
 */

struct resolve {
	struct order order;
	struct cli *cli;
	const char *xid, *branch, *file;
	bool undo, keep, back;
	struct buf values;
	struct buf rows; /* JSON: those that were shown */
};

static int bad_order(const char *what)
{
	complain("%s; see treaty tx resolve --help", what);
	return EXIT_USAGE;
}

static int check_order(struct resolve *o)
{
	if (o->undo + o->keep + o->back + (o->file != NULL) != 1)
		return bad_order("pass exactly one of --give-back, --use-undo, "
				 "--keep-current, --values FILE");
	return o->file ? read_object(o->file, &o->values) : EXIT_OK;
}

static const cJSON *find_branch(const struct resolve *o, const cJSON *tx)
{
	const cJSON *branch;

	cJSON_ArrayForEach(branch, json_member(tx, "branches")) if (
		bytes_equal(json_string(branch, "id"),
			    bytes_of(o->branch))) return branch;
	return NULL;
}

static int confirm(struct resolve *o)
{
	struct buf question;

	if (o->order.dry_run)
		return EXIT_OK;
	buf_init(&question, &o->cli->arena.as_mem);
	buf_printf(&question, "%s for branch %s of %s?",
		   o->undo   ? "Restore the before image"
		   : o->back ? "Write the NEW VALUE column"
		   : o->keep ? "Keep the current values"
			     : "Write the values from the file",
		   o->branch, o->xid);
	return order_confirm(&o->order, buf_text(&question));
}

static void put_json(struct json *j, const char *key, const cJSON *value)
{
	char *text = cJSON_PrintUnformatted(value);

	if (text)
		json_raw(j, key, bytes_of(text));
	else
		j->out->error = E_NOMEM;
	cJSON_free(text);
}

/*
 * What was shown is what is decided on: a row that changes once more between
 * now and then stays dirty. Nothing of the kind if there are more dirty rows
 * than the difference lists.
 */
static void note_rows(struct resolve *o, const cJSON *branch)
{
	static const char *const members[] = { "table", "key", "seen" };
	const cJSON *detail = json_member(branch, "detail");
	const cJSON *rows = json_member(detail, "rows"), *row;
	struct json j;

	if (!cJSON_IsArray(rows) || cJSON_GetArraySize(rows) == 0 ||
	    json_count(detail, "dirty") > (uint64_t)cJSON_GetArraySize(rows))
		return;
	cJSON_ArrayForEach(
		row, rows) for (size_t i = 0; i < ARRAY_LEN(members);
				i++) if (!json_member(row, members[i])) return;
	json_init(&j, &o->rows);
	json_array(&j, NULL);
	cJSON_ArrayForEach(row, rows)
	{
		json_object(&j, NULL);
		for (size_t i = 0; i < ARRAY_LEN(members); i++)
			put_json(&j, members[i], json_member(row, members[i]));
		json_end(&j);
	}
	json_end(&j);
}

static int refuse_back(const struct resolve *o, const cJSON *rows)
{
	const cJSON *row;
	struct buf why;

	buf_init(&why, &o->cli->arena.as_mem);
	cJSON_ArrayForEach(row, rows)
	{
		if (json_string(row, "back_why").len == 0)
			continue;
		buf_put_text(&why, "; ");
		put_safe(&why, json_string(row, "table"));
		buf_put_text(&why, ": ");
		put_safe(&why, json_string(row, "back_why"));
	}
	complain("--give-back is not possible for every dirty row%s",
		 buf_text(&why));
	return EXIT_REFUSED;
}

/* What --give-back writes, if the row is still as it was shown. */
static int note_back(struct resolve *o, const cJSON *branch)
{
	const cJSON *rows = json_member(json_member(branch, "detail"), "rows");
	const cJSON *row;
	struct json j;

	if (!can_give_back(branch))
		return refuse_back(o, rows);
	json_init(&j, &o->values);
	json_object(&j, NULL);
	json_array(&j, "rows");
	cJSON_ArrayForEach(row, rows)
	{
		json_object(&j, NULL);
		put_json(&j, "table", json_member(row, "table"));
		put_json(&j, "key", json_member(row, "key"));
		put_json(&j, "seen", json_member(row, "seen"));
		json_text(&j, "choice", BYTES("values"));
		put_json(&j, "values", json_member(row, "back"));
		json_end(&j);
	}
	json_end(&j);
	json_end(&j);
	return EXIT_OK;
}

/* What the operator is about to decide on, and whether he means it. */
static int look(struct resolve *o)
{
	const cJSON *branch;
	struct answer a;
	struct url u;
	int rc;

	url_init(&u, o->cli, "/api/v1/transactions");
	url_segment(&u, o->xid);
	rc = ask(o->cli, &u, NULL, &a);
	branch = rc == EXIT_OK ? find_branch(o, a.json) : NULL;
	if (rc == EXIT_OK && !branch) {
		complain("%s has no branch %s; treaty tx show %s lists them",
			 o->xid, o->branch, o->xid);
		rc = EXIT_NOT_FOUND;
	}
	if (rc == EXIT_OK && !o->cli->json && has_difference(branch))
		print_difference(o->cli, branch);
	if (rc == EXIT_OK && o->back)
		rc = note_back(o, branch);
	else if (rc == EXIT_OK && !o->file)
		note_rows(o, branch);
	if (rc == EXIT_OK)
		order_saw(&o->order, a.json);
	answer_free(&a);
	return rc == EXIT_OK ? confirm(o) : rc;
}

static int resolve(struct resolve *o)
{
	struct order *order = &o->order;

	order_path(order, "transactions");
	order_path(order, o->xid);
	order_path(order, "branches");
	order_path(order, o->branch);
	order_path(order, "resolve");
	order_text(order, "resolution",
		   o->undo   ? "use_undo"
		   : o->keep ? "keep_current"
			     : "values");
	if (o->file || o->back)
		order_json(order, "values", buf_bytes(&o->values));
	if (o->rows.len > 0)
		order_json(order, "rows", buf_bytes(&o->rows));
	if (buf_error(&o->rows) != OK || buf_error(&o->values) != OK) {
		complain("out of memory; nothing was sent");
		return EXIT_FAILED;
	}
	order->care = CARE_ASKED;
	return order_run(order);
}

int command_resolve(struct cli *c, int argc, char **argv)
{
	struct resolve o = { .cli = c };
	const struct option options[] = {
		{ "give-back", 0, NULL, &o.back },
		{ "use-undo", 0, NULL, &o.undo },
		{ "keep-current", 0, NULL, &o.keep },
		{ "values", 0, &o.file, NULL },
		ORDER_OPTIONS(&o.order),
	};
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = ARRAY_LEN(options),
			  .words_min = 2,
			  .words_max = 2 };
	int rc;

	order_init(&o.order, c, "tx resolve", CARE_SURE);
	if (!args_begin(c, "tx resolve", &a, &rc))
		return rc;
	o.xid = a.words[0];
	o.branch = a.words[1];
	buf_init(&o.values, &c->arena.as_mem);
	buf_init(&o.rows, &c->arena.as_mem);
	rc = check_order(&o);
	if (rc == EXIT_OK)
		rc = look(&o);
	return rc == EXIT_OK ? resolve(&o) : rc;
}
