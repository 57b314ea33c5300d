#include "tc/cli/repair/repair.h"

#include "base/hash.h"
#include "rm-agent/at/resource/undoing.h"
#include "tc/cli/memory.h"
#include "tc/cli/repair/seata_record.h"
#include "undo/undo_log.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define TRIES 5

/* What a step returns to have its transaction rolled back although all went well. */
#define ROLL_BACK E_STATE

struct repair_run {
	struct undoing undoing;
	struct repair *repair;
	struct agent_command command;
	struct agent_result result;
	struct undo_rows rows;
	enum resolution resolution;
	struct bytes values;
	bool dry_run;
	bool complete; /* the step reached its end */
};

/* ---- the record ---- */

/* Returns the number of rows if there is none. A rollback fence is no record. */
static size_t find_record(const struct undo_rows *u, const char *branch)
{
	size_t i = undo_rows_are_ours(u) ? u->rows.n_rows : 0;

	while (i < u->rows.n_rows &&
	       !(bytes_equal(undo_rows_cell(u, i, u->branch),
			     bytes_of(branch)) &&
		 bytes_equal(undo_rows_cell(u, i, u->status), BYTES("0"))))
		i++;
	return i;
}

static int no_record(struct repair *r)
{
	buf_put_text(
		&r->error,
		"this database has no undo record of the branch: check the DSN, or run "
		"treaty tx retry if the rows have been repaired already");
	return E_NOTFOUND;
}

/* Outside a transaction, which a missing table would abort on PostgreSQL. */
static int find_table(struct repair *r, struct arena *arena)
{
	for (size_t i = 0; i < UNDO_TABLES; i++) {
		struct undo_rows u;
		int rc = undo_rows_read(&u, r->db, arena, undo_tables[i],
					bytes_of(r->xid), false);

		if (rc == OK && find_record(&u, r->branch) < u.rows.n_rows) {
			r->table = undo_tables[i];
			return OK;
		}
		if (rc != OK && rc != E_NOTFOUND) {
			buf_put_text(&r->error, db_error(r->db)->message);
			return rc;
		}
	}
	return no_record(r);
}

/* Branches are undone newest first, and their ids ascend. */
static int check_newest(struct repair_run *run, size_t row)
{
	const struct undo_rows *u = &run->rows;

	for (size_t i = u->rows.n_rows - 1; i > row; i--) {
		const struct bytes id = undo_rows_cell(u, i, u->branch);

		if (!bytes_equal(undo_rows_cell(u, i, u->status), BYTES("0")) ||
		    undo_rows_continues(u, i).len > 0)
			continue;
		buf_printf(
			&run->repair->error,
			"the newer branch %.*s still has an undo record; resolve it first",
			(int)id.len, (const char *)id.data);
		return E_UNSUPPORTED;
	}
	return OK;
}

/* The lock on the record also keeps out a client that retries meanwhile. */
static int load_record(struct repair_run *run)
{
	struct undoing *u = &run->undoing;
	struct repair *r = run->repair;
	const struct seata_translation how = { r->db, &r->reading, &r->error,
					       &r->doubt };
	struct seata_document document;
	size_t row;
	int rc = undo_rows_read(&run->rows, r->db, &u->arena, r->table,
				bytes_of(r->xid), true);

	if (rc == E_TIMEOUT)
		return undoing_say(
			u, rc, BRANCH_ROLLBACK_RETRYABLE,
			"another session has locked the undo record; seata-go leaves its failed rollback open until the service is restarted");
	if (rc != OK)
		return undoing_retry(u, rc, "reading the undo record");
	row = find_record(&run->rows, r->branch);
	if (row == run->rows.rows.n_rows)
		return no_record(r);
	buf_clear(&r->doubt);
	rc = r->completed ? check_newest(run, row) : OK;
	if (rc == OK)
		rc = undo_rows_document(&document, &run->rows, row, &u->arena,
					&r->error);
	if (rc == OK)
		rc = record_init(&u->record, &u->arena, bytes_of(r->xid),
				 run->command.branch);
	return rc == OK ? seata_record_translate(&u->record, &document, &how)
			: rc;
}

static int delete_record(struct repair_run *run)
{
	struct undoing *u = &run->undoing;
	const struct undo_rows *rows = &run->rows;
	const struct undo_log log = { .dialect = db_dialect(u->db),
				      .name = bytes_of(rows->table) };
	const struct bytes branch = bytes_of(run->repair->branch);
	struct value ids[] = { { VALUE_TEXT, bytes_of(run->repair->xid) },
			       { VALUE_INT, { 0 } } };
	struct db_stmt stmt = { .params = ids, .n_params = ARRAY_LEN(ids) };
	struct db_result done;
	struct buf sql;
	int rc;

	buf_init(&sql, &u->arena.as_mem);
	undo_log_put(&sql, &log, UNDO_LOG_DELETE);
	stmt.sql = buf_bytes(&sql);
	rc = buf_error(&sql);
	for (size_t i = 0; rc == OK && i < rows->rows.n_rows; i++) {
		ids[1].data = undo_rows_cell(rows, i, rows->branch);
		if (bytes_equal(ids[1].data, branch) ||
		    bytes_equal(undo_rows_continues(rows, i), branch))
			rc = db_exec(u->db, &stmt, &u->arena, &done);
	}
	return rc == OK ? OK : undoing_retry(u, rc, "deleting the undo record");
}

/* ---- steps, each in a transaction ---- */

/* Leaves the difference in the result's detail. `careful` also finds the rows that a
 * restricting foreign key makes dirty. */
static int find_dirty_rows(struct repair_run *run)
{
	struct undoing *u = &run->undoing;
	const bool careful = u->careful;
	int rc = load_record(run);

	if (rc != OK)
		return rc;
	run->command.resolution = RESOLVE_NONE;
	u->careful = true;
	rc = undoing_check(u);
	u->careful = careful;
	if (rc != E_DIRTY)
		return rc;
	buf_clear(run->result.error);
	return buf_error(run->result.detail);
}

static int inspect_step(struct undoing *u)
{
	struct repair_run *run = CONTAINER_OF(u, struct repair_run, undoing);
	int rc = find_dirty_rows(run);

	if (rc != OK)
		return rc;
	buf_put(&run->repair->difference, buf_bytes(run->result.detail));
	run->complete = true;
	return ROLL_BACK;
}

static int apply_step(struct undoing *u)
{
	struct repair_run *run = CONTAINER_OF(u, struct repair_run, undoing);
	int rc = find_dirty_rows(run);

	if (rc != OK)
		return rc;
	if (!bytes_equal(buf_bytes(run->result.detail),
			 buf_bytes(&run->repair->difference)))
		return undoing_say(
			u, E_DIRTY, BRANCH_ROLLBACK_UNRETRYABLE,
			"the rows have changed since they were shown");
	run->command.resolution = run->resolution;
	run->command.values = run->values;
	rc = undoing_check(u);
	if (rc == OK)
		rc = undoing_write(u);
	if (rc == OK)
		rc = delete_record(run);
	run->complete = rc == OK && run->dry_run;
	return run->complete ? ROLL_BACK : rc;
}

static int run_step(struct repair_run *run, int (*step)(struct undoing *u))
{
	struct undoing *u = &run->undoing;
	struct repair *r = run->repair;
	struct buf detail;
	int rc = OK;

	run->command = (struct agent_command){
		.xid = r->xid, .branch = strtoull(r->branch, NULL, 10)
	};
	*u = (struct undoing){ .db = r->db,
			       .command = &run->command,
			       .result = &run->result,
			       .is_placeholder = seata_record_is_placeholder };
	for (int try = 0; try < TRIES; try++) {
		arena_init(&u->arena, &cli_mem, 0);
		buf_init(&detail, &u->arena.as_mem);
		buf_clear(&r->error);
		run->result = (struct agent_result){ .error = &r->error,
						     .detail = &detail };
		rc = undoing_once(u, step);
		arena_fini(&u->arena);
		/* A lax sql_mode would change values that do not fit, without an error. */
		if (rc == OK || run->complete || u->lax || u->spoiled ||
		    !undoing_may_retry(u, rc))
			break;
	}
	run->result.detail = NULL;
	if (run->complete)
		return OK;
	if (rc != OK && r->error.len == 0)
		buf_put_text(&r->error, err_name(rc));
	return rc;
}

int repair_inspect(struct repair *r, struct arena *arena)
{
	struct repair_run run = { .repair = r };
	int rc;

	buf_init(&r->difference, &arena->as_mem);
	buf_init(&r->doubt, &arena->as_mem);
	buf_init(&r->error, &arena->as_mem);
	rc = db_dialect(r->db) == DIALECT_SQLITE ? no_record(r)
						 : find_table(r, arena);
	return rc == OK ? run_step(&run, inspect_step) : rc;
}

void repair_fingerprint(const struct repair *r, char out[REPAIR_SEEN_SIZE])
{
	(void)snprintf(out, REPAIR_SEEN_SIZE, "%016" PRIx64,
		       hash_bytes(0, buf_bytes(&r->difference)));
}

int repair_apply(struct repair *r, enum resolution resolution,
		 struct bytes values, bool dry_run)
{
	struct repair_run run = { .repair = r,
				  .resolution = resolution,
				  .values = values,
				  .dry_run = dry_run };

	return run_step(&run, apply_step);
}
