#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/client.h"
#include "tc/cli/command/operator/branch.h"
#include "tc/cli/command/operator/difference.h"
#include "tc/cli/command/operator/undo.h"
#include "tc/cli/options.h"
#include "tc/cli/order.h"
#include "tc/cli/repair/repair.h"
#include "tc/cli/repair/revert_columns.h"
#include "tc/cli/say.h"
#include "tc/cli/send.h"

/*
 * treaty tx resolve. An agent's branch is resolved by its agent, through the coordinator.
 * A Seata client's is resolved here, in the service's database.
 */

struct resolve {
	struct order order;
	struct cli *cli;
	const char *xid, *branch, *file, *seen;
	const char *columns; /* of --give-back; NULL: all */
	struct undo_options direct;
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
	if (o->columns && !*o->columns)
		return bad_order("the column list of --give-back is empty");
	return o->file ? read_object(o->file, &o->values) : EXIT_OK;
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
 * now and then stays dirty. If there are more dirty rows than the difference
 * lists, its own "seen" is sent instead.
 */
static void note_rows(struct resolve *o, const cJSON *branch)
{
	static const char *const members[] = { "table", "key", "seen" };
	const cJSON *detail = json_member(branch, "detail");
	const cJSON *rows = json_member(detail, "rows"), *row;
	struct json j;

	if (!cJSON_IsArray(rows) || cJSON_GetArraySize(rows) == 0 ||
	    difference_count(detail) > (uint64_t)cJSON_GetArraySize(rows))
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

static int refuse_back(const struct resolve *o, const cJSON *detail)
{
	const cJSON *rows = json_member(detail, "rows"), *row;
	struct buf why;

	buf_init(&why, &o->cli->arena.as_mem);
	if (difference_count(detail) > (uint64_t)cJSON_GetArraySize(rows))
		buf_put_text(
			&why,
			"; there are more dirty rows than can be listed, so use --values");
	cJSON_ArrayForEach(row, rows)
	{
		if (json_string(row, "back_why").len == 0)
			continue;
		buf_put_text(&why, "; ");
		put_safe(&why, json_string(row, "table"));
		buf_put_text(&why, ": ");
		put_safe(&why, json_string(row, "back_why"));
	}
	complain(
		"--give-back is not possible for every dirty row%s%s",
		buf_text(&why),
		!o->columns && can_give_back_columns(detail)
			? "; name the columns to revert: --give-back=COLUMN,..."
			: "");
	return EXIT_REFUSED;
}

static int select_columns(const struct resolve *o, cJSON *detail)
{
	struct buf why, text;
	int rc;

	if (!o->columns)
		return EXIT_OK;
	buf_init(&why, &o->cli->arena.as_mem);
	buf_init(&text, &o->cli->arena.as_mem);
	rc = revert_columns_select(detail, o->columns, &why);
	if (rc == OK)
		return EXIT_OK;
	put_safe(&text,
		 rc == E_NOMEM ? BYTES("out of memory") : buf_bytes(&why));
	complain("branch %s of %s was not changed: %s", o->branch, o->xid,
		 buf_text(&text));
	return rc == E_NOMEM ? EXIT_FAILED : EXIT_REFUSED;
}

/* What --give-back writes, if the row is still as it was shown. */
static int note_back(struct resolve *o, const cJSON *detail)
{
	const cJSON *rows = json_member(detail, "rows");
	const cJSON *row;
	struct json j;

	if (!can_give_back(detail))
		return refuse_back(o, detail);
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

/* The caller frees *a in any case. */
static int fetch_branch(struct resolve *o, struct answer *a,
			const cJSON **branch)
{
	struct url u;
	int rc;

	url_init(&u, o->cli, "/api/v1/transactions");
	url_segment(&u, o->xid);
	rc = ask(o->cli, &u, NULL, a);
	if (rc != EXIT_OK)
		return rc;
	*branch = find_branch(a->json, bytes_of(o->branch));
	if (*branch || (o->direct.database && is_rolled_back(a->json)))
		return EXIT_OK;
	complain("%s has no branch %s; treaty tx show %s lists them", o->xid,
		 o->branch, o->xid);
	return EXIT_NOT_FOUND;
}

static void set_action(struct resolve *o, const char *action)
{
	order_path(&o->order, "transactions");
	order_path(&o->order, o->xid);
	order_path(&o->order, "branches");
	order_path(&o->order, o->branch);
	order_path(&o->order, action);
}

/* Whether the file of --values decides on a row without comparing it with the report. */
static bool lacks_seen(struct buf *values)
{
	cJSON *file = cJSON_Parse(buf_text(values));
	const cJSON *rows = json_member(file, "rows"), *row;
	bool lacks = json_member(file, "choice") != NULL;

	cJSON_ArrayForEach(row, rows)
	{
		lacks |= !json_member(row, "seen");
	}
	lacks &= !json_member(file, "seen");
	cJSON_Delete(file);
	return lacks;
}

static int resolve_by_agent(struct resolve *o, const cJSON *tx,
			    const cJSON *branch)
{
	cJSON *detail = cJSON_GetObjectItemCaseSensitive(branch, "detail");
	const char *seen = cJSON_GetStringValue(json_member(detail, "seen"));
	struct order *order = &o->order;
	int rc;

	if (o->direct.database || o->seen)
		return bad_order(
			"--undo and --seen are for AT branches of Seata's clients; this branch is resolved without them");
	rc = select_columns(o, detail);
	if (rc != EXIT_OK)
		return rc;
	if (!o->cli->json && has_difference(branch))
		print_difference(o->cli, detail);
	if ((o->undo || o->keep) && !cJSON_IsObject(detail) &&
	    bytes_equal(json_string(branch, "mode"), BYTES("AT")))
		complain(
			"warning: branch %s has no report of dirty rows, so the resolution applies to whichever rows its rollback finds dirty",
			o->branch);
	if (o->file && lacks_seen(&o->values))
		complain(
			"warning: a choice without \"seen\" also applies to rows that have changed since this report; copy \"seen\" from treaty tx show --json");
	if (o->back)
		rc = note_back(o, detail);
	else if (!o->file)
		note_rows(o, branch);
	order_saw(order, tx);
	if (rc == EXIT_OK)
		rc = confirm(o);
	if (rc != EXIT_OK)
		return rc;
	set_action(o, "resolve");
	order_text(order, "resolution",
		   o->undo   ? "use_undo"
		   : o->keep ? "keep_current"
			     : "values");
	if (o->file || o->back)
		order_json(order, "values", buf_bytes(&o->values));
	else if (o->rows.len > 0)
		order_json(order, "rows", buf_bytes(&o->rows));
	else if (seen)
		order_text(order, "seen", seen);
	if (buf_error(&o->rows) != OK || buf_error(&o->values) != OK) {
		complain("out of memory; nothing was sent");
		return EXIT_FAILED;
	}
	order->care = CARE_ASKED;
	return order_run(order);
}

/* ---- a Seata client's branch ---- */

static int refuse_repair(const struct resolve *o, const char *what,
			 struct bytes why)
{
	struct buf text;

	buf_init(&text, &o->cli->arena.as_mem);
	put_safe(&text, why);
	if (cli_flush(o->cli) == EXIT_OK)
		complain("branch %s of %s was not changed: %s%s", o->branch,
			 o->xid, what, buf_text(&text));
	return EXIT_REFUSED;
}

static int check_turn(const struct resolve *o, const cJSON *tx,
		      const cJSON *branch)
{
	if (is_seata_saga(tx))
		return refuse_repair(
			o,
			"it belongs to a saga, whose compensation reverts its rows instead of the undo record",
			BYTES(""));
	if (is_rolled_back(tx))
		return EXIT_OK;
	if (json_flag(tx, "stopped") || json_flag(branch, "stopped"))
		return refuse_repair(o, "it is paused: resume it first",
				     BYTES(""));
	if (!is_failed_rollback(tx, branch))
		return refuse_repair(
			o,
			"only a failed rollback can be resolved, and its status is ",
			json_string(branch, "status"));
	return EXIT_OK;
}

/* Shows the dirty rows, and checks that the resolution suits them. */
static int review_repair(struct resolve *o, struct repair *r)
{
	char seen[REPAIR_SEEN_SIZE];
	cJSON *detail;
	int rc;

	if (repair_inspect(r, &o->cli->arena) != OK)
		return refuse_repair(o, "", buf_bytes(&r->error));
	detail = cJSON_Parse(buf_text(&r->difference));
	rc = select_columns(o, detail);
	if (rc != EXIT_OK) {
		cJSON_Delete(detail);
		return rc;
	}
	if (!o->cli->json && r->difference.len == 0)
		buf_put_text(
			&o->cli->out,
			"  no row is dirty: all changes of the branch will be undone\n");
	else if (!o->cli->json)
		print_difference(o->cli, detail);
	if (!o->cli->json && o->file)
		undo_print_doubt(o->cli, buf_bytes(&r->doubt));
	repair_fingerprint(r, seen);
	if (o->seen && strcmp(o->seen, seen) != 0)
		rc = refuse_repair(
			o, "the rows have changed since they were shown",
			BYTES(""));
	else if (r->doubt.len > 0 && !o->file)
		rc = refuse_repair(o, "only --values is possible while ",
				   buf_bytes(&r->doubt));
	else if (o->back)
		rc = note_back(o, detail);
	cJSON_Delete(detail);
	return rc;
}

/*
 * The coordinator hears of a repair as a retry, whose reason names the resolution for the
 * history and the audit log. Its dry run proves, before anything is written, that the user
 * may operate and that the branch still waits.
 */
static int prepare_retry(struct resolve *o)
{
	struct order *order = &o->order;
	const cJSON *branch = NULL;
	struct buf reason;
	struct answer a;
	int rc = order->dry_run ? EXIT_OK : order_reason(order);

	if (rc != EXIT_OK)
		return rc;
	buf_init(&reason, &o->cli->arena.as_mem);
	buf_printf(&reason, "resolved in the database with --%s%s%s: %s",
		   o->undo   ? "use-undo"
		   : o->back ? "give-back"
		   : o->keep ? "keep-current"
			     : "values",
		   o->columns ? "=" : "", o->columns ? o->columns : "",
		   order->reason ? order->reason : "");
	order->reason = buf_text(&reason);
	set_action(o, "retry");
	rc = fetch_branch(o, &a, &branch);
	if (rc == EXIT_OK)
		rc = check_turn(o, a.json, branch);
	answer_free(&a);
	if (rc != EXIT_OK)
		return rc;
	rc = order_ask(order, true, &a);
	answer_free(&a);
	return rc;
}

static int apply_repair(struct resolve *o, struct repair *r)
{
	struct cli *c = o->cli;
	int rc = buf_error(&o->values);

	if (rc == OK)
		rc = repair_apply(r,
				  o->undo   ? RESOLVE_USE_UNDO
				  : o->keep ? RESOLVE_KEEP_CURRENT
					    : RESOLVE_VALUES,
				  buf_bytes(&o->values), o->order.dry_run);
	if (rc == E_UNKNOWN) {
		complain(
			"the connection was lost while the repair of branch %s of %s was committed, so its outcome is unknown; "
			"run the command again",
			o->branch, o->xid);
		return EXIT_FAILED;
	}
	if (rc != OK)
		return refuse_repair(o, "", buf_bytes(&r->error));
	if (o->order.dry_run) {
		buf_put_text(
			&c->out,
			c->json ? "{\"dry_run\":true}\n"
				: "the database accepts this resolution; it was rolled back\n");
		return EXIT_OK;
	}
	if (!c->json)
		buf_printf(
			&c->out,
			"branch %s: the rows are repaired and the undo record is deleted\n",
			o->branch);
	o->order.revision = NULL;
	o->order.care = CARE_ASKED;
	rc = order_run(&o->order);
	if (rc != EXIT_OK)
		complain(
			"the rows are repaired, but the coordinator has not confirmed the retry; run treaty tx retry %s",
			o->xid);
	return rc;
}

static int resolve_in_database(struct resolve *o, const cJSON *tx,
			       const cJSON *branch)
{
	struct repair r = { .reading = o->direct.reading,
			    .branch = o->branch,
			    .completed = is_rolled_back(tx),
			    .xid = arena_text(&o->cli->arena,
					      json_string(tx, "xid")) };
	int rc = r.xid ? check_turn(o, tx, branch) : EXIT_FAILED;

	if (rc == EXIT_OK && !o->direct.database)
		return refuse_repair(
			o,
			"its Seata client cannot carry out a resolution; add --undo DSN, and this command repairs the rows in the service's database",
			BYTES(""));
	if (rc == EXIT_OK)
		rc = undo_open(o->cli, &o->direct, &r.db);
	if (rc == EXIT_OK)
		rc = review_repair(o, &r);
	if (rc == EXIT_OK)
		rc = confirm(o);
	if (rc == EXIT_OK)
		rc = prepare_retry(o);
	if (rc == EXIT_OK)
		rc = apply_repair(o, &r);
	db_free(r.db);
	return rc;
}

int command_resolve(struct cli *c, int argc, char **argv)
{
	struct resolve o = { .cli = c };
	const struct option options[] = {
		{ "give-back", 0, &o.columns, &o.back },
		{ "use-undo", 0, NULL, &o.undo },
		{ "keep-current", 0, NULL, &o.keep },
		{ "values", 0, &o.file, NULL },
		{ "seen", 0, &o.seen, NULL },
		UNDO_OPTIONS(&o.direct),
		ORDER_OPTIONS(&o.order),
	};
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = ARRAY_LEN(options),
			  .lists = "give-back",
			  .words_min = 2,
			  .words_max = 2 };
	const cJSON *branch = NULL;
	struct answer answer;
	int rc;

	order_init(&o.order, c, "tx resolve", CARE_SURE);
	if (!args_begin(c, "tx resolve", &a, &rc))
		return rc;
	o.xid = a.words[0];
	o.branch = a.words[1];
	buf_init(&o.values, &c->arena.as_mem);
	buf_init(&o.rows, &c->arena.as_mem);
	rc = check_order(&o);
	if (rc != EXIT_OK)
		return rc;
	rc = fetch_branch(&o, &answer, &branch);
	if (rc == EXIT_OK)
		rc = !branch || is_seata_at(branch)
			     ? resolve_in_database(&o, answer.json, branch)
			     : resolve_by_agent(&o, answer.json, branch);
	answer_free(&answer);
	return rc;
}
