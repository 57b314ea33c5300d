#include "tc/cli/command/operator/undo.h"

#include "base/json.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/capture/agent/steps.h"
#include "tc/cli/command/operator/branch.h"
#include "tc/cli/database.h"
#include "tc/cli/repair/repair.h"
#include "tc/cli/repair/undo_rows.h"
#include "tc/cli/say.h"
#include "undo/record_show.h"
#include "undo/undo_log.h"

#include <stdio.h>
#include <stdlib.h>

struct undo {
	struct cli *cli;
	struct db *db;
	struct bytes xid;
	const cJSON *tx;
	const struct seata_reading *reading;
	struct undo_rows log;
	struct json j;
};

/* ---- one record ---- */

/* Its rows to *out, or a sentence to *why. */
static void read_seatas(const struct undo *u, size_t row, struct buf *out,
			struct buf *why)
{
	struct arena *arena = &u->cli->arena;
	struct seata_document document;

	if (undo_rows_document(&document, &u->log, row, arena, why) == OK &&
	    record_show_seata(out, arena, document.json) != OK)
		buf_put_text(why, "the record is damaged");
}

/* Seata's clients report no difference when their rollback fails, so it is made here. */
static void put_difference(struct undo *u, struct bytes id)
{
	struct arena *arena = &u->cli->arena;
	struct repair r = { .db = u->db,
			    .reading = *u->reading,
			    .completed = is_rolled_back(u->tx),
			    .xid = arena_text(arena, u->xid),
			    .branch = arena_text(arena, id) };
	char seen[REPAIR_SEEN_SIZE];

	if (!is_rolled_back(u->tx) &&
	    !is_failed_rollback(u->tx, find_branch(u->tx, id)))
		return;
	if (repair_inspect(&r, arena) != OK) {
		json_text(&u->j, "difference_error", buf_bytes(&r.error));
		return;
	}
	repair_fingerprint(&r, seen);
	json_raw(&u->j, "difference",
		 r.difference.len > 0 ? buf_bytes(&r.difference)
				      : BYTES("null"));
	json_text(&u->j, "seen", bytes_of(seen));
	json_text_or_null(&u->j, "doubt", buf_bytes(&r.doubt));
}

/* The record is in as many rows as it has parts. */
static void read_ours(const struct undo *u, size_t row, size_t n,
		      struct buf *out, struct buf *why)
{
	const struct record_limits limits = record_limits_default();
	struct arena *arena = &u->cli->arena;
	struct bytes *parts = arena_array(arena, n, sizeof *parts);
	const char *number =
		arena_text(arena, undo_rows_cell(&u->log, row, u->log.branch));
	struct record record;

	for (size_t i = 0; i < n; i++)
		parts[i] = undo_rows_cell(&u->log, row + i, u->log.info);
	if (record_decode(&record, arena, u->xid, strtoull(number, NULL, 10),
			  parts, n, &limits, why) == OK)
		record_show(out, &record);
}

/* That of a branch, in n rows. */
static void put_record(struct undo *u, size_t row, size_t n)
{
	const bool ours = undo_rows_are_ours(&u->log);
	struct buf rows, why;

	buf_init(&rows, &u->cli->arena.as_mem);
	buf_init(&why, &u->cli->arena.as_mem);
	if (!bytes_equal(undo_rows_cell(&u->log, row, u->log.status),
			 BYTES("0")))
		buf_put_text(
			&why,
			"the branch was rolled back before it wrote anything");
	else if (ours)
		read_ours(u, row, n, &rows, &why);
	else
		read_seatas(u, row, &rows, &why);
	json_object(&u->j, NULL);
	json_text(&u->j, "branch", undo_rows_cell(&u->log, row, u->log.branch));
	json_text(&u->j, "log", bytes_of(u->log.table));
	if (why.len == 0 && json_valid(buf_bytes(&rows)))
		json_raw(&u->j, "rows", buf_bytes(&rows));
	else
		json_text(&u->j, "why",
			  why.len ? buf_bytes(&why)
				  : BYTES("the record is damaged"));
	if (!ours && why.len == 0)
		put_difference(u, undo_rows_cell(&u->log, row, u->log.branch));
	json_end(&u->j);
}

/* ---- a table ---- */

/* E_NOTFOUND: there is no such table. */
static int read_log(struct undo *u, const char *table)
{
	const struct undo_rows *log = &u->log;
	int rc = undo_rows_read(&u->log, u->db, &u->cli->arena, table, u->xid,
				false);

	for (size_t i = 0, n; rc == OK && i < log->rows.n_rows; i += n) {
		for (n = 1; i + n < log->rows.n_rows &&
			    bytes_equal(undo_rows_cell(log, i + n, log->branch),
					undo_rows_cell(log, i, log->branch));
		     n++)
			;
		if (undo_rows_continues(log, i).len == 0)
			put_record(u, i, n);
	}
	return rc;
}

/* Capture keeps the net change of all the transaction's branches. E_NOTFOUND: it is not in use. */
static int read_captured(struct undo *u)
{
	struct arena *arena = &u->cli->arena;
	const char *xid = arena_text(arena, u->xid);
	struct capture_state state;
	struct capture_steps steps;
	struct db_result result;
	struct buf rows;
	int rc = capture_read_state(u->db, &state);

	if (rc != OK || !capture_is_in_use(state.mode))
		return rc == OK ? E_NOTFOUND : rc;
	rc = capture_query(u->db, CAPTURE_STEPS("treaty_at.images($1)"), xid,
			   arena, &result);
	if (rc != OK || result.n_rows == 0)
		return rc;
	rc = capture_steps_read(&steps, u->db, xid, &result, arena);
	if (rc != OK && rc != E_CORRUPT)
		return rc;
	buf_init(&rows, &arena->as_mem);
	if (rc == OK)
		record_show(&rows, &steps.record);
	json_object(&u->j, NULL);
	json_text(&u->j, "branch", BYTES("all"));
	json_text(&u->j, "log", BYTES("treaty_at.change"));
	if (rc == OK)
		json_raw(&u->j, "rows", buf_bytes(&rows));
	else
		json_text(&u->j, "why",
			  BYTES("the images no longer fit their table"));
	json_end(&u->j);
	return buf_error(&rows);
}

static int read_logs(struct undo *u)
{
	size_t found;
	int captured;

	json_array(&u->j, NULL);
	captured = read_captured(u);
	if (captured != OK && captured != E_NOTFOUND) {
		complain("treaty_at: %s", db_error(u->db)->message);
		return EXIT_FAILED;
	}
	found = captured == OK;
	for (size_t i = 0; i < UNDO_TABLES; i++) {
		char hidden[64];
		int rc = read_log(u, undo_tables[i]);

		(void)snprintf(hidden, sizeof hidden, UNDO_LOG_SCHEMA ".%s",
			       undo_tables[i]);
		if (rc == E_NOTFOUND && db_pg(u->db))
			rc = read_log(u, hidden);
		found += rc == OK;
		if (rc != OK && rc != E_NOTFOUND) {
			complain("%s: %s", undo_tables[i],
				 db_error(u->db)->message);
			return EXIT_FAILED;
		}
	}
	json_end(&u->j);
	if (found > 0)
		return EXIT_OK;
	complain("this database has no undo table (undo_log)");
	return EXIT_FAILED;
}

struct undo_options undo_options_of(const struct args *a)
{
	return (struct undo_options){
		.database = args_text(a, "undo"),
		.reading.time_zone = args_text(a, "time-zone"),
		.reading.accept_lossy = args_flag(a, "accept-lossy"),
	};
}

int undo_open(struct cli *c, const struct undo_options *o, struct db **out)
{
	if (o->reading.time_zone &&
	    !seata_zones_are_valid(o->reading.time_zone)) {
		complain(
			"--time-zone %s: expected a zone that this host knows, such as Asia/Shanghai, UTC or +08:00",
			o->reading.time_zone);
		return EXIT_USAGE;
	}
	return database_open(c, o->database, "the --undo database", out);
}

int undo_read(struct cli *c, const struct undo_options *o, const cJSON *tx,
	      struct buf *out)
{
	struct undo u = { .cli = c,
			  .xid = json_string(tx, "xid"),
			  .tx = tx,
			  .reading = &o->reading };
	int rc = undo_open(c, o, &u.db);

	if (rc != EXIT_OK)
		return rc;
	json_init(&u.j, out);
	rc = read_logs(&u);
	db_free(u.db);
	return rc;
}
