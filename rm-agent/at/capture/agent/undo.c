#include "rm-agent/at/capture/agent/undo.h"

#include "base/decimal.h"
#include "base/wire/capture.h"
#include "base/wire/orphan.h"
#include "rm-agent/at/capture/agent/steps.h"
#include "undo/quote.h"

#include <stdio.h>

bool capture_owns(const struct agent_command *command)
{
	return bytes_has_prefix(command->application_data,
				BYTES(CAPTURE_DATA_PREFIX));
}

/* Appends a text to an array literal. */
static void put_element(struct buf *out, struct bytes text)
{
	buf_put_text(out, out->len > 1 ? ",\"" : "\"");
	for (size_t i = 0; i < text.len; i++) {
		if (text.data[i] == '"' || text.data[i] == '\\')
			buf_put_char(out, '\\');
		buf_put_u8(out, text.data[i]);
	}
	buf_put_char(out, '"');
}

/* Runs a prepared statement with one text parameter, and commits it. */
static int commit_statement(struct db *db, const char *sql, struct bytes text,
			    struct arena *arena, struct db_result *out)
{
	const struct value param = { VALUE_TEXT, text };
	const struct db_stmt stmt = {
		.sql = bytes_of(sql),
		.params = &param,
		.n_params = 1,
		.keep = true,
	};
	/* Behind a pooler only a transaction has our settings, such as READ COMMITTED. */
	const bool pooled = db_facts(db).pooled;
	int rc = pooled ? db_begin(db) : OK;

	if (rc == OK)
		rc = db_exec(db, &stmt, arena, out);
	return rc == OK && pooled ? db_commit(db) : rc;
}

static int release_locks(struct db *db, const char *xid)
{
	struct db_result none;
	struct arena arena;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = commit_statement(
		db, "SELECT treaty_at.release($1, true)::pg_catalog.text",
		bytes_of(xid), &arena, &none);
	arena_fini(&arena);
	/* Without the schema there is no lock. */
	if (rc != OK && strcmp(db_error(db)->sqlstate, "3F000") == 0)
		return db_rollback(db);
	return rc;
}

/* Whether the database has some, but not all, local transactions of a committed xid. A backup
 * was then taken between two of them, and the images are all that can undo the first half. */
static int is_incomplete(struct at_resource *r, struct db *db, const char *xid,
			 bool *out)
{
	uint64_t present = 0, registered = 0;
	struct db_result rows;
	struct arena arena;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = capture_query(
		db,
		"SELECT pg_catalog.count(*) FROM treaty_at.branch WHERE xid = $1",
		xid, &arena, &rows);
	if (rc == OK)
		present = decimal_prefix(db_value(&rows, 0, 0).data);
	else if (strcmp(db_error(db)->sqlstate, "42P01") == 0)
		rc = OK; /* capture is gone */
	arena_fini(&arena);
	if (rc == OK && present > 0 && r->link.treatyd &&
	    agent_count_branches(r->link.treatyd, xid, bytes_of(r->id),
				 &registered) != OK)
		return E_AGAIN;
	*out = present < registered;
	return rc;
}

int capture_release(struct at_resource *r, struct db *db,
		    const struct agent_command *command)
{
	bool incomplete = false;
	int rc = identity_has_changed(r->identity, db, command->participant)
			 ? is_incomplete(r, db, command->xid, &incomplete)
			 : OK;

	return rc != OK || incomplete ? rc : release_locks(db, command->xid);
}

/* Whether the first column of a result has this text. */
static bool has_value(const struct db_result *rows, struct bytes text)
{
	for (size_t i = 0; i < rows->n_rows; i++)
		if (bytes_equal(db_value(rows, i, 0).data, text))
			return true;
	return false;
}

void capture_release_many(void *ctx,
			  const struct agent_command *const *commands, size_t n,
			  bool *done)
{
	struct at_resource *r = ctx;
	struct db_result released;
	struct db_error error;
	struct arena arena;
	struct buf xids;
	struct db *db;
	bool usual = true;
	int rc;

	/* With several servers, each command is for its own. Version 1 has no batches. */
	if (identity_next(r->identity) || !capture_owns(commands[0]) ||
	    capture_state_of(r, false).version < 2)
		return;
	db = resource_take_unchecked(r, &error, &rc);
	if (!db)
		return;
	arena_init(&arena, &mem_heap, 0);
	buf_init(&xids, &arena.as_mem);
	buf_put_char(&xids, '{');
	for (size_t i = 0; usual && i < n; i++) {
		usual = capture_owns(commands[i]) &&
			!identity_has_changed(r->identity, db,
					      commands[i]->participant);
		put_element(&xids, bytes_of(commands[i]->xid));
	}
	buf_put_char(&xids, '}');
	if (usual && buf_error(&xids) == OK &&
	    commit_statement(
		    db,
		    "SELECT pg_catalog.unnest(treaty_at.release_many($1::pg_catalog.text::pg_catalog.text[]))",
		    buf_bytes(&xids), &arena, &released) == OK)
		for (size_t i = 0; i < n; i++)
			done[i] = has_value(&released,
					    bytes_of(commands[i]->xid));
	arena_fini(&arena);
	resource_give(r, db);
}

/* ---- the rollback ---- */

static int fail_undo(struct undoing *u, int rc)
{
	return undoing_fail_write(u, rc, "undoing the rows", false);
}

/* That the database has no rows of a transaction proves something only in the installation, and
 * on the server, in which the branch wrote them. */
static int check_origin(struct undoing *u)
{
	const struct bytes data = u->command->application_data;
	struct capture_state state;
	struct db_result rows = { 0 };
	char expected[sizeof state.id + 20];
	int rc = capture_read_state(u->db, &state);

	if (rc != OK)
		return undoing_retry(u, rc, "looking for capture");
	if (state.refusal[0])
		return undoing_say(u, E_DENIED, BRANCH_ROLLBACK_RETRYABLE,
				   state.refusal);
	if (u->standing.succession != SUCCESSION_PROVEN) {
		if (state.mode != CAPTURE_ABSENT)
			rc = capture_query(
				u->db, "SELECT 1 WHERE treaty_at.witness($1)",
				u->command->xid, &u->arena, &rows);
		if (rc != OK)
			return undoing_retry(u, rc, "reading the undo rows");
		if (rows.n_rows == 0)
			return undoing_say(u, E_UNKNOWN,
					   BRANCH_ROLLBACK_RETRYABLE,
					   u->standing.why);
	}
	(void)snprintf(expected, sizeof expected, CAPTURE_DATA_PREFIX "%s\"}",
		       state.id);
	if (data.len > 0 && !bytes_equal(data, bytes_of(expected)))
		return undoing_say(
			u, E_UNKNOWN, BRANCH_ROLLBACK_UNRETRYABLE,
			"the schema treaty_at was dropped since the branch wrote, so its images are gone; \"treaty at uninstall\" does that only when nothing is left to undo, and otherwise the rows must be restored by hand; then run \"treaty tx give-up --branch\"");
	return OK;
}

/* A partition is listed by its root's name too. Where the key does not identify the steps,
 * the two images of a step may be of different rows. */
static int offer_columns(struct undoing *u, size_t table)
{
	const struct table *t = u->record.tables[table];
	struct db_result root;
	struct buf name;
	int rc;

	if (t->columns[t->n_columns - 1].rowid)
		return OK;
	buf_init(&name, &u->arena.as_mem);
	quote_table(&name, DIALECT_POSTGRES, t->schema, t->name);
	rc = buf_error(&name);
	if (rc == OK)
		rc = capture_query(
			u->db,
			"SELECT n.nspname::pg_catalog.text, c.relname::pg_catalog.text FROM pg_catalog.pg_class c"
			" JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = ("
			"SELECT pg_catalog.pg_partition_root(p.oid) FROM pg_catalog.pg_class p"
			" JOIN pg_catalog.pg_namespace s ON s.oid = p.relnamespace WHERE p.relispartition"
			" AND ARRAY[s.nspname, p.relname]::pg_catalog.text[] = pg_catalog.parse_ident($1))",
			buf_text(&name), &u->arena, &root);
	if (rc == OK)
		plan_offer_columns(
			u->plan, table,
			undoing_lists_table(u, t->schema, t->name) ||
				(root.n_rows > 0 &&
				 undoing_lists_table(
					 u, db_value(&root, 0, 0).data,
					 db_value(&root, 0, 1).data)));
	return rc;
}

static int make_plan(struct undoing *u, const struct capture_steps *steps)
{
	struct db_result interleaved;
	int rc = capture_query(u->db,
			       "SELECT n FROM treaty_at.images($1) WHERE dirty",
			       u->command->xid, &u->arena, &interleaved);

	if (rc != OK)
		return rc;
	u->record = steps->record;
	rc = plan_new(&u->plan, &u->arena, &u->record, u->record.tables, NULL);
	for (size_t i = 0; rc == OK && i < u->record.n_tables; i++)
		rc = offer_columns(u, i);
	for (size_t i = 0; rc == OK && i < steps->n; i++) {
		const struct capture_step *s = &steps->list[i];

		plan_take_verdict(u->plan, s->table,
				  s->expected ? s->expected : s->target,
				  s->found, s->dirty,
				  s->dirty &&
					  has_value(&interleaved, s->number));
	}
	return rc;
}

/* The agent may not read the table, so it asks what the column's type makes of the value.
 * Nothing else can change it, because the undo fires no trigger. */
static int check_typed(void *ctx, const struct typed_cell *cell)
{
	struct undoing *u = ctx;
	const struct value param = { VALUE_TEXT, cell->value.data };
	struct db_stmt stmt = { .params = &param, .n_params = 1 };
	struct typed_cell cast = *cell;
	struct db_result r;
	struct buf sql;
	int rc;

	if (cell->value.type == VALUE_NULL)
		return OK;
	buf_init(&sql, &u->arena.as_mem);
	buf_printf(&sql,
		   "SELECT pg_catalog.format('%%s', $1::pg_catalog.text::%.*s)",
		   SPAN(cell->column->type));
	stmt.sql = buf_bytes(&sql);
	rc = buf_error(&sql) == OK ? db_exec(u->db, &stmt, &u->arena, &r)
				   : E_NOMEM;
	if (rc != OK)
		return undoing_fail_write(
			u, rc, undoing_describe_values(u, cell->table), true);
	cast.stored =
		(struct value){ cell->column->class, db_value(&r, 0, 0).data };
	cast.found = true;
	return undoing_compare_typed(u, &cast);
}

/* Repeats the undo with the operator's choice for each dirty row. */
static int undo_resolved(struct undoing *u, const struct capture_steps *steps)
{
	struct value params[4] = { u->ids[0] };
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT n FROM treaty_at.undo($1, $2::pg_catalog.text::pg_catalog.int4[], $3::pg_catalog.text::pg_catalog.text[], $4::pg_catalog.text::pg_catalog.int4[])"),
		.params = params,
		.n_params = 4,
	};
	struct buf numbers, targets, by_columns, image;
	struct db_result rest;
	int rc = OK;

	buf_init(&numbers, &u->arena.as_mem);
	buf_init(&targets, &u->arena.as_mem);
	buf_init(&image, &u->arena.as_mem);
	buf_init(&by_columns, &u->arena.as_mem);
	buf_put_char(&by_columns, '{');
	buf_put_char(&numbers, '{');
	buf_put_char(&targets, '{');
	for (size_t i = 0; rc == OK && i < steps->n; i++) {
		const struct capture_step *s = &steps->list[i];
		const struct row *target = NULL;

		if (!s->dirty)
			continue;
		rc = plan_target(u->plan, s->table,
				 s->expected ? s->expected : s->target,
				 &target);
		put_element(&numbers, s->number);
		if (s->expected &&
		    plan_is_rebased(u->plan, s->table, s->expected))
			put_element(&by_columns, s->number);
		buf_clear(&image);
		if (target) {
			capture_steps_put_image(&image, steps, s, target);
			put_element(&targets, buf_bytes(&image));
		} else {
			buf_put_text(&targets,
				     targets.len > 1 ? ",NULL" : "NULL");
		}
		rc = rc == OK ? buf_error(&image) : rc;
	}
	buf_put_char(&numbers, '}');
	buf_put_char(&targets, '}');
	buf_put_char(&by_columns, '}');
	if (rc != OK || buf_error(&by_columns) != OK ||
	    buf_error(&numbers) != OK || buf_error(&targets) != OK)
		return fail_undo(u, E_NOMEM);
	params[1] = (struct value){ VALUE_TEXT, buf_bytes(&numbers) };
	params[2] = (struct value){ VALUE_TEXT, buf_bytes(&targets) };
	params[3] = (struct value){ VALUE_TEXT, buf_bytes(&by_columns) };
	rc = db_exec(u->db, &stmt, &u->arena, &rest);
	if (rc != OK && u->command->resolution == RESOLVE_VALUES)
		return undoing_fail_write(
			u, rc, undoing_describe_values(u, NULL), true);
	if (rc != OK)
		return fail_undo(u, rc);
	return rest.n_rows == 0
		       ? OK
		       : undoing_say(u, E_CONFLICT, BRANCH_ROLLBACK_RETRYABLE,
				     "another row became dirty meanwhile");
}

int capture_undo(struct undoing *u)
{
	struct capture_steps steps;
	struct db_result rows;
	int rc = check_origin(u);

	if (rc != OK)
		return rc;
	rc = capture_kept_query(u->db, CAPTURE_STEPS("treaty_at.undo($1)"),
				u->command->xid, &u->arena, &rows);
	if (rc != OK || rows.n_rows == 0)
		return rc == OK ? OK : fail_undo(u, rc);
	rc = capture_steps_read(&steps, u->db, u->command->xid, &rows,
				&u->arena);
	if (rc == OK)
		rc = make_plan(u, &steps);
	if (rc == E_CORRUPT)
		return undoing_say(
			u, rc, BRANCH_ROLLBACK_UNRETRYABLE,
			"a table was altered past the guard, and the images no longer fit it; alter it back and retry, or restore the rows by hand and run \"treaty at resolve --keep\"");
	if (rc != OK)
		return undoing_retry(u, rc, "reading the dirty rows");
	rc = undoing_resolve(u);
	if (rc == OK)
		rc = plan_each_typed(u->plan, NULL, check_typed, u);
	return rc == OK ? undo_resolved(u, &steps) : rc;
}

void capture_mark_hung(struct undoing *u)
{
	struct db_result none;

	if (capture_query(u->db,
			  "SELECT treaty_at.mark_hung($1)::pg_catalog.text",
			  u->command->xid, &u->arena, &none) != OK)
		LOG_WARN(
			"waiting writers will not be told that the rollback is hung",
			LOG_S("xid", u->command->xid),
			LOG_S("error", db_error(u->db)->message));
}

/* ---- locks without a live branch ---- */

/* Returns OK or E_DIRTY, or the code of a failure with treaty_last_error(). */
static int undo_unasked(struct at_resource *r, struct db *db, const char *xid)
{
	struct buf error, detail;
	const struct agent_command command = { .xid = xid };
	struct agent_result result = { .error = &error, .detail = &detail };
	struct undoing u = { .r = r,
			     .db = db,
			     .command = &command,
			     .result = &result,
			     .standing.succession = SUCCESSION_PROVEN };
	int rc;

	arena_init(&u.arena, &mem_heap, 0);
	buf_init(&error, &u.arena.as_mem);
	buf_init(&detail, &u.arena.as_mem);
	rc = undoing_once(&u, capture_undo);
	if (rc != OK)
		(void)agent_fail(rc, "%s: %s", xid, buf_text(&error));
	arena_fini(&u.arena);
	return rc != OK && result.status == BRANCH_ROLLBACK_UNRETRYABLE
		       ? E_DIRTY
		       : rc;
}

/* Sets treaty_last_error(). E_AGAIN: the coordinator did not answer. */
static int sweep_holder(struct at_resource *r, struct db *db, const char *xid,
			bool sealed, struct arena *arena)
{
	struct db_result left;
	const char *reason = "";
	bool incomplete = false;
	int status = GTX_UNKNOWN;
	int rc = r->link.status(r->link.ctx, xid, &status);

	if (rc != OK && rc != E_NOTFOUND && rc != E_UNKNOWN && rc != E_INVALID)
		return E_AGAIN;
	if (sealed &&
	    (status == GTX_COMMITTED || status == GTX_COMMITTING ||
	     status == GTX_ASYNC_COMMITTING || status == GTX_COMMIT_RETRYING)) {
		rc = is_incomplete(r, db, xid, &incomplete);
		if (rc == OK && !incomplete)
			rc = release_locks(db, xid);
		if (rc != OK)
			return rc == E_AGAIN ? rc : resource_fail(db, rc, xid);
		if (!incomplete)
			return OK;
		reason = ORPHAN_HALF_RESTORED;
	}
	/* An unfinished one is also incomplete while its last local transaction commits. */
	if (rc == OK && !gtx_status_finished(status))
		return OK;
	if (status == GTX_ROLLBACKED || status == GTX_TIMEOUT_ROLLBACKED) {
		rc = undo_unasked(r, db, xid);
		if (rc != E_DIRTY)
			return rc;
		reason = ORPHAN_NOT_UNDONE;
	}
	/* Its own phase two may have ended it since the holders were listed. */
	rc = capture_query(
		db, "SELECT 1 FROM treaty_at.change WHERE xid = $1 LIMIT 1",
		xid, arena, &left);
	if (rc != OK || left.n_rows == 0)
		return rc == OK ? OK : resource_fail(db, rc, xid);
	if (r->capture_orphans++ % (60000 / CAPTURE_SWEEP_MS) == 0)
		LOG_ERROR(
			incomplete
				? "rows are locked by a committed transaction that has more branches than this database has local transactions, as after a restore; compare its rows with \"treaty tx show\", and decide with \"treaty at resolve\""
				: "rows are locked by a transaction whose outcome cannot be applied; decide with \"treaty at resolve\"",
			LOG_S("resource", r->id), LOG_S("xid", xid),
			LOG_S("status", gtx_status_name(status)));
	if (r->link.treatyd)
		agent_report_orphan(r->link.treatyd, xid, bytes_of(r->id),
				    bytes_of(reason),
				    3 * (uint64_t)CAPTURE_SWEEP_MS);
	return OK;
}

int capture_sweep(struct at_resource *r)
{
	const struct capture_state state = capture_state_of(r, false);
	struct db_result holders = { 0 };
	struct db_error error;
	struct arena arena;
	char why[500] = "";
	struct db *db;
	int rc;

	if (!capture_is_in_use(state.mode) || r->link.seata || r->delegates)
		return OK;
	if (state.refusal[0])
		return agent_fail(E_DENIED, "%s", state.refusal);
	db = resource_take(r, &error, &rc);
	if (!db)
		return agent_fail(rc, "connecting: %s", error.message);
	arena_init(&arena, &mem_heap, 0);
	/* A younger one most likely has its command on the way. */
	rc = capture_query(
		db,
		"SELECT xid, sealed FROM treaty_at.holders() WHERE idle_ms > 2000",
		NULL, &arena, &holders);
	if (rc != OK) {
		(void)resource_fail(db, rc, "listing the holders");
		holders.n_rows = 0;
	}
	for (size_t i = 0; i < holders.n_rows; i++) {
		const char *xid =
			arena_text(&arena, db_value(&holders, i, 0).data);
		const bool sealed =
			bytes_equal(db_value(&holders, i, 1).data, BYTES("t"));
		const int failure =
			xid ? sweep_holder(r, db, xid, sealed, &arena)
			    : agent_fail(E_NOMEM, "out of memory");

		if (failure == OK)
			continue;
		rc = failure;
		(void)snprintf(why, sizeof why, "%s", treaty_last_error());
		/* One holder's failure must not hide the others. */
		if (rc == E_AGAIN || db_rollback(db) != OK)
			break;
	}
	arena_fini(&arena);
	resource_give(r, db);
	return why[0] ? agent_fail(rc, "%s", why) : rc;
}

int capture_check_admin(struct at_resource *r)
{
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT p.proowner::pg_catalog.regrole::text, c.relowner::pg_catalog.regrole::text, c.relname::text"
			" FROM pg_catalog.pg_namespace n, pg_catalog.pg_proc p, pg_catalog.pg_trigger g, pg_catalog.pg_class c"
			" WHERE n.nspname = 'treaty_at' AND p.pronamespace = n.oid AND p.proname = 'state'"
			" AND g.tgname = 'treaty_capture_needs_0_5' AND c.oid = g.tgrelid"
			" AND NOT pg_catalog.pg_has_role(p.proowner, c.relowner, 'USAGE') LIMIT 1")
	};
	struct db_result found;
	struct db_error error;
	struct arena arena;
	int rc = OK;

	arena_init(&arena, &mem_heap, 0);
	/* The sweep reports a database that does not answer. */
	if (capture_is_in_use(capture_known_mode(r)) &&
	    at_resource_read_committed(r, &stmt, &arena, &found, &error) ==
		    OK &&
	    found.n_rows > 0)
		rc = agent_fail(
			E_DENIED,
			"the admin %.*s lacks the rights of %.*s, so no write to %.*s can be rolled back; \"treaty at check\" has the remedy",
			SPAN(db_value(&found, 0, 0).data),
			SPAN(db_value(&found, 0, 1).data),
			SPAN(db_value(&found, 0, 2).data));
	arena_fini(&arena);
	return rc;
}
