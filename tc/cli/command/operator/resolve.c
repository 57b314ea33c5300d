#include "tc/cli/commands.h"

#include "base/json.h"
#include "base/os/clock.h"
#include "base/status.h"
#include "tc/cli/client.h"
#include "tc/cli/command/operator/branch.h"
#include "tc/cli/command/operator/difference.h"
#include "tc/cli/command/operator/outcome.h"
#include "tc/cli/command/operator/undo.h"
#include "tc/cli/order.h"
#include "tc/cli/repair/repair.h"
#include "tc/cli/repair/revert_columns.h"
#include "tc/cli/say.h"
#include "tc/cli/send.h"
#include "tc/cli/turn.h"
#include "undo/repair/preview.h"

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
	const char *incident, *wait;
	uint64_t wait_ms; /* for the agent's result; 0: not at all */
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
	if (o->wait && strcmp(o->wait, "0") == 0)
		o->wait_ms = 0;
	else if (o->wait && !parse_span(o->wait, &o->wait_ms))
		return bad_order(
			"--wait takes a time such as 500ms, 30s or 5m, or 0");
	if (o->incident &&
	    (o->file || o->seen || o->direct.database || o->order.revision))
		return bad_order(
			"--values, --undo, --seen and --revision apply to a single branch");
	return o->file ? read_object(o->file, &o->values) : EXIT_OK;
}

static int confirm(struct resolve *o)
{
	const char *what = o->undo   ? "Restore the before image"
			   : o->back ? "Write the NEW VALUE column"
			   : o->keep ? "Keep the current values"
				     : "Write the values from the file";

	if (o->order.dry_run)
		return EXIT_OK;
	return order_confirm(&o->order,
			     cli_format(o->cli, "%s for branch %s of %s?", what,
					o->branch, o->xid));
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
	put_safe(&text, buf_bytes(&why));
	complain("branch %s of %s was not changed: %s", o->branch, o->xid,
		 buf_text(&text));
	return EXIT_REFUSED;
}

/* What --give-back writes. An agent computes it again if the row has changed since its report. */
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
		json_bool(&j, "recompute", true);
		json_end(&j);
	}
	json_end(&j);
	json_end(&j);
	return EXIT_OK;
}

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

static enum resolution resolution_of(const struct resolve *o)
{
	return o->undo   ? RESOLVE_USE_UNDO
	       : o->keep ? RESOLVE_KEEP_CURRENT
			 : RESOLVE_VALUES;
}

/* Shows what the chosen option will write, or refuses it. Call it after note_back(). It does not
 * ask treatyd, which knows no rows of a Seata client, and may be too old to check values. */
static int preview(struct resolve *o, const cJSON *branches,
		   const cJSON *detail)
{
	const struct preview_input input = { .branches = branches,
					     .branch = bytes_of(o->branch),
					     .report = detail,
					     .resolution = resolution_of(o),
					     .values = buf_bytes(&o->values) };
	struct preview made;
	const int rc = preview_make(&made, &o->cli->arena, &input);
	cJSON *document =
		rc == OK ? cJSON_Parse(buf_text(&made.document)) : NULL;

	if (rc != OK && rc != E_NOMEM)
		return refuse_repair(o, "", buf_bytes(&made.why));
	if (!document) {
		complain("out of memory; nothing was sent");
		return EXIT_FAILED;
	}
	if (!o->cli->json)
		print_preview(o->cli, detail, document);
	cJSON_Delete(document);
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

/* Shows the preview, and puts the request into o->order. */
static int prepare_resolution(struct resolve *o, const cJSON *tx,
			      const cJSON *branch)
{
	cJSON *detail = cJSON_GetObjectItemCaseSensitive(branch, "detail");
	const char *seen = cJSON_GetStringValue(json_member(detail, "seen"));
	struct order *order = &o->order;
	int rc = select_columns(o, detail);

	if (rc != EXIT_OK)
		return rc;
	if (o->back)
		rc = note_back(o, detail);
	else if (!o->file)
		note_rows(o, branch);
	if (rc == EXIT_OK &&
	    bytes_equal(json_string(branch, "mode"), BYTES("AT")))
		rc = preview(o, json_member(tx, "branches"), detail);
	else if (has_difference(branch) && !o->cli->json)
		print_difference(o->cli, detail);
	if (rc != EXIT_OK)
		return rc;
	if ((o->undo || o->keep) && !cJSON_IsObject(detail) &&
	    bytes_equal(json_string(branch, "mode"), BYTES("AT")))
		complain(
			"warning: branch %s has no report of dirty rows, so the resolution applies to whichever rows its rollback finds dirty",
			o->branch);
	if (o->file && lacks_seen(&o->values))
		complain(
			"warning: a choice without \"seen\" also applies to rows that have changed since this report; copy \"seen\" from treaty tx show --json");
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
	if (buf_error(&o->rows) == OK && buf_error(&o->values) == OK)
		return EXIT_OK;
	complain("out of memory; nothing was sent");
	return EXIT_FAILED;
}

static void explain_give_back(const struct resolve *o)
{
	if (o->back && !o->cli->json)
		buf_put_text(
			&o->cli->out,
			"CURRENT is from the last attempt; if a row has changed since, NEW VALUE is computed again under its lock\n");
}

static int resolve_by_agent(struct resolve *o, const cJSON *tx,
			    const cJSON *branch)
{
	int rc;

	if (o->direct.database || o->seen)
		return bad_order(
			"--undo and --seen are for AT branches of Seata's clients; this branch is resolved without them");
	rc = prepare_resolution(o, tx, branch);
	if (rc != EXIT_OK)
		return rc;
	explain_give_back(o);
	order_saw(&o->order, tx);
	rc = confirm(o);
	if (rc != EXIT_OK)
		return rc;
	o->order.care = CARE_ASKED;
	rc = order_run(&o->order);
	if (rc != EXIT_OK || o->order.dry_run || o->wait_ms == 0)
		return rc;
	return await_resolution(o->cli, o->xid, o->branch,
				clock_ms() + o->wait_ms);
}

/* ---- all branches of an incident ---- */

struct incident_branch {
	struct incident_branch *next;
	struct resolve resolve;
	int status; /* an exit status; EXIT_OK also while it is under way */
};

struct incident_repair {
	struct resolve *options;
	struct bytes resource;
	/* Each branch is tried once. Those from *round on are new. */
	struct incident_branch *first, **round, **end;
	size_t n_ready; /* in this round */
	bool more;      /* the last list was cut off */
};

static int find_incident(struct incident_repair *r)
{
	struct cli *c = r->options->cli;
	const char *id = r->options->incident;
	const cJSON *incident, *found = NULL;
	struct answer a;
	struct url u;
	int rc;

	url_init(&u, c, "/api/v1/incidents");
	rc = ask(c, &u, NULL, &a);
	cJSON_ArrayForEach(incident, json_member(a.json, "incidents"))
	{
		if (bytes_equal(json_string(incident, "id"), bytes_of(id)))
			found = incident;
	}
	r->resource = arena_bytes(&c->arena, json_string(found, "resource"));
	if (rc == EXIT_OK && !found) {
		complain(
			"there is no open incident %s; treaty incidents lists them",
			id);
		rc = EXIT_NOT_FOUND;
	} else if (rc == EXIT_OK && !bytes_equal(json_string(found, "cause"),
						 BYTES("dirty_rows"))) {
		complain(
			"incident %s is not about dirty rows; treaty incidents suggests an action",
			id);
		rc = EXIT_REFUSED;
	}
	answer_free(&a);
	return rc;
}

static bool was_tried(const struct incident_repair *r, struct bytes id)
{
	for (const struct incident_branch *b = r->first; b; b = b->next)
		if (bytes_equal(bytes_of(b->resolve.branch), id))
			return true;
	return false;
}

/* Previews the transaction's dirty branches in the incident's database. The rows' fingerprints
 * guard them; a revision would not outlast the resolution of the first branch. */
static void add_branches(struct incident_repair *r, const cJSON *tx)
{
	struct cli *c = r->options->cli;
	const cJSON *branch;

	cJSON_ArrayForEach(branch, json_member(tx, "branches"))
	{
		struct incident_branch *b;
		struct resolve *o;

		if (json_count(branch, "status_code") !=
			    BRANCH_ROLLBACK_UNRETRYABLE ||
		    !(has_difference(branch) || is_seata_at(branch)) ||
		    json_flag(branch, "given_up") ||
		    !bytes_equal(json_string(branch, "resource"),
				 r->resource) ||
		    was_tried(r, json_string(branch, "id")))
			continue;
		b = arena_alloc(&c->arena, sizeof *b);
		o = &b->resolve;
		*o = *r->options; /* whose buffers are empty */
		o->xid = arena_text(&c->arena, json_string(tx, "xid"));
		o->branch = arena_text(&c->arena, json_string(branch, "id"));
		*r->end = b;
		r->end = &b->next;
		if (!c->json) {
			buf_put_text(&c->out, "branch ");
			put_safe(&c->out, bytes_of(o->branch));
			buf_put_text(&c->out, " of ");
			put_safe(&c->out, bytes_of(o->xid));
			buf_put_text(&c->out, ":\n");
		}
		if (is_seata_at(branch))
			complain(
				"branch %s of %s is a Seata client's; resolve it by itself, with --undo DSN",
				o->branch, o->xid);
		b->status = is_seata_at(branch)
				    ? EXIT_REFUSED
				    : prepare_resolution(o, tx, branch);
		r->n_ready += b->status == EXIT_OK;
	}
}

static int collect_round(struct incident_repair *r)
{
	struct cli *c = r->options->cli;
	const cJSON *entry;
	struct answer list;
	struct url u;
	int rc;

	r->round = r->end;
	r->n_ready = 0;
	url_init(&u, c, "/api/v1/transactions");
	url_param(&u, "incident", r->options->incident);
	url_param(&u, "limit", "1000");
	rc = ask_patiently(c, &u, NULL, &list);
	r->more = !json_is_null(list.json, "next");
	cJSON_ArrayForEach(entry, json_member(list.json, "transactions"))
	{
		struct answer a;

		url_init(&u, c, "/api/v1/transactions");
		url_segment(&u,
			    cJSON_GetStringValue(json_member(entry, "xid")));
		rc = ask_patiently(c, &u, NULL, &a);
		if (rc == EXIT_OK)
			add_branches(r, a.json);
		answer_free(&a);
		if (rc != EXIT_OK)
			break;
	}
	answer_free(&list);
	if (rc != EXIT_OK)
		complain(
			"the transactions of incident %s could not be read; run the command again",
			r->options->incident);
	return rc;
}

static int send_resolution(struct resolve *o)
{
	struct buf why;
	struct answer a;
	int rc;

	o->cli->quiet = true;
	for (int i = 0;
	     (rc = order_ask(&o->order, o->order.dry_run, &a)) != EXIT_OK &&
	     a.status == 429 && i < 20;
	     i++) {
		answer_free(&a);
		pause_ms(500);
	}
	o->cli->quiet = false;
	buf_init(&why, &o->cli->arena.as_mem);
	put_safe(&why, json_string(a.json, "detail"));
	if (rc != EXIT_OK)
		complain("the resolution of branch %s of %s %s: %s", o->branch,
			 o->xid,
			 a.unknown ? "may have been accepted"
				   : "was not accepted",
			 why.len > 0 ? buf_text(&why) : "no response");
	rc = rc == EXIT_OK ? rc : a.unknown ? EXIT_FAILED : EXIT_REFUSED;
	answer_free(&a);
	return rc;
}

static int apply_round(struct incident_repair *r)
{
	struct resolve *o = r->options;
	struct buf question;
	uint64_t until_ms;
	int rc = EXIT_OK;

	explain_give_back(o);
	buf_init(&question, &o->cli->arena.as_mem);
	buf_printf(&question,
		   "Write the NEW VALUE column for these %zu branches?",
		   r->n_ready);
	if (!o->order.dry_run)
		rc = order_confirm(&o->order, buf_text(&question));
	if (!o->order.dry_run && rc == EXIT_OK)
		rc = order_reason(&o->order);
	if (rc != EXIT_OK)
		return rc;
	for (struct incident_branch *b = *r->round; b; b = b->next) {
		b->resolve.order.reason = o->order.reason;
		if (b->status == EXIT_OK)
			b->status = send_resolution(&b->resolve);
	}
	/* --wait limits the time until the next result, however many there are. */
	until_ms = clock_ms() + o->wait_ms;
	for (struct incident_branch *b = *r->round;
	     b && !o->order.dry_run && o->wait_ms > 0; b = b->next) {
		if (b->status != EXIT_OK)
			continue;
		b->status = await_resolution(o->cli, b->resolve.xid,
					     b->resolve.branch, until_ms);
		if (b->status != EXIT_FAILED && clock_ms() < until_ms)
			until_ms = clock_ms() + o->wait_ms;
	}
	return EXIT_OK;
}

static int report_incident(const struct incident_repair *r)
{
	const struct resolve *o = r->options;
	const char *done = o->order.dry_run ? "would be resolved"
			   : o->wait_ms > 0 ? "resolved"
					    : "accepted";
	size_t n_done = 0, n_failed = 0, n_unknown = 0;
	struct json j;

	for (const struct incident_branch *b = r->first; b; b = b->next) {
		n_done += b->status == EXIT_OK;
		n_unknown += b->status == EXIT_FAILED;
		n_failed += b->status != EXIT_OK && b->status != EXIT_FAILED;
	}
	if (o->cli->json) {
		json_init(&j, &o->cli->out);
		json_object(&j, NULL);
		json_bool(&j, "dry_run", o->order.dry_run);
		json_bool(&j, "more", r->more);
		json_array(&j, "results");
		for (const struct incident_branch *b = r->first; b;
		     b = b->next) {
			json_object(&j, NULL);
			json_text(&j, "xid", bytes_of(b->resolve.xid));
			json_text(&j, "branch", bytes_of(b->resolve.branch));
			json_text(&j, "outcome",
				  bytes_of(b->status == EXIT_OK ? done
					   : b->status == EXIT_FAILED
						   ? "unknown"
						   : "not resolved"));
			json_end(&j);
		}
		json_end(&j);
		json_end(&j);
		buf_put_char(&o->cli->out, '\n');
	} else {
		buf_printf(
			&o->cli->out,
			"branches: %zu %s, %zu not resolved, %zu unknown%s\n",
			n_done, done, n_failed, n_unknown,
			r->more ? "; the incident has more transactions" : "");
	}
	return n_unknown > 0             ? EXIT_FAILED
	       : n_failed > 0 || r->more ? EXIT_PARTIAL
					 : EXIT_OK;
}

/* An older branch on the same row is attempted only after the newer one, and may be dirty too.
 * So it takes rounds, each with its own preview. */
static int resolve_incident(struct resolve *o)
{
	struct incident_repair r = { .options = o, .end = &r.first };
	int rc = find_incident(&r);

	while (rc == EXIT_OK) {
		rc = collect_round(&r);
		if (rc != EXIT_OK || r.n_ready == 0)
			break;
		rc = apply_round(&r);
		if (o->order.dry_run || o->wait_ms == 0)
			break;
	}
	return rc == EXIT_OK ? report_incident(&r) : rc;
}

/* ---- a Seata client's branch ---- */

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
static int review_repair(struct resolve *o, const cJSON *tx, struct repair *r)
{
	char seen[REPAIR_SEEN_SIZE];
	const char *refusal = NULL;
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
	repair_fingerprint(r, seen);
	if (o->seen && strcmp(o->seen, seen) != 0)
		refusal = "the rows have changed since they were shown";
	else if (o->back && r->doubt.len == 0)
		rc = note_back(o, detail);
	if (!o->cli->json && r->difference.len == 0)
		buf_put_text(
			&o->cli->out,
			"  no row is dirty: all changes of the branch will be undone\n");
	else if (rc == EXIT_OK && !refusal && (o->file || r->doubt.len == 0))
		rc = preview(o,
			     r->completed ? NULL : json_member(tx, "branches"),
			     detail);
	else if (!o->cli->json)
		print_difference(o->cli, detail);
	if (!o->cli->json && o->file)
		undo_print_doubt(o->cli, buf_bytes(&r->doubt));
	if (refusal)
		rc = refuse_repair(o, refusal, BYTES(""));
	else if (r->doubt.len > 0 && !o->file)
		rc = refuse_repair(o, "only --values is possible while ",
				   buf_bytes(&r->doubt));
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
	struct answer a;
	int rc = order->dry_run ? EXIT_OK : order_reason(order);

	if (rc != EXIT_OK)
		return rc;
	order->reason =
		cli_format(o->cli, "resolved in the database with --%s%s%s: %s",
			   o->undo   ? "use-undo"
			   : o->back ? "give-back"
			   : o->keep ? "keep-current"
				     : "values",
			   o->columns ? "=" : "", o->columns ? o->columns : "",
			   order->reason ? order->reason : "");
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
		rc = repair_apply(r, resolution_of(o), buf_bytes(&o->values),
				  o->order.dry_run);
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
	o->order.seen[0] = '\0';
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
	int rc = check_turn(o, tx, branch);

	if (rc == EXIT_OK && !o->direct.database)
		return refuse_repair(
			o,
			"its Seata client cannot carry out a resolution; add --undo DSN, and this command repairs the rows in the service's database",
			BYTES(""));
	if (rc == EXIT_OK)
		rc = undo_open(o->cli, &o->direct, &r.db);
	if (rc == EXIT_OK)
		rc = review_repair(o, tx, &r);
	order_saw(&o->order, tx);
	if (rc == EXIT_OK)
		rc = confirm(o);
	if (rc == EXIT_OK)
		rc = prepare_retry(o);
	if (rc == EXIT_OK)
		rc = apply_repair(o, &r);
	db_free(r.db);
	return rc;
}

int command_resolve(struct cli *c, const struct args *a)
{
	struct resolve o = { .cli = c,
			     .back = args_flag(a, "give-back"),
			     .columns = args_text(a, "give-back"),
			     .undo = args_flag(a, "use-undo"),
			     .keep = args_flag(a, "keep-current"),
			     .file = args_text(a, "values"),
			     .seen = args_text(a, "seen"),
			     .incident = args_text(a, "incident"),
			     .direct = undo_options_of(a),
			     .wait = args_text(a, "wait"),
			     .wait_ms = 30000 };
	const bool all = args_flag(a, "all-matching");
	const cJSON *branch = NULL;
	struct answer answer;
	int rc;

	order_begin(&o.order, c, a, CARE_SURE);
	if (all != (o.incident != NULL) || (all && a->n_words > 0))
		return bad_order(
			"pass XID and BRANCH, or --all-matching --incident ID");
	if (!all && a->n_words < 2)
		return bad_order("missing argument");
	buf_init(&o.values, &c->arena.as_mem);
	buf_init(&o.rows, &c->arena.as_mem);
	rc = check_order(&o);
	if (rc != EXIT_OK)
		return rc;
	if (all)
		return resolve_incident(&o);
	o.xid = a->words[0];
	o.branch = a->words[1];
	rc = fetch_branch(&o, &answer, &branch);
	if (rc == EXIT_OK)
		rc = !branch || is_seata_at(branch)
			     ? resolve_in_database(&o, answer.json, branch)
			     : resolve_by_agent(&o, answer.json, branch);
	answer_free(&answer);
	return rc;
}
