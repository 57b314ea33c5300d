#include "rm-agent/at/mysql/tally.h"

#include "base/decimal.h"
#include "base/os/clock.h"
#include "rm-agent/at/protect/protect.h"
#include "rm-agent/at/resource/id_counter.h"
#include "rm-agent/db/my/my_stamp.h"

#define SAMPLE_INTERVAL_MS 1000

enum tally_counter {
	TALLY_INSERTS,
	TALLY_UPDATES,
	TALLY_DELETES,
	TALLY_REPREPARES,
	TALLY_EXECUTIONS, /* of prepared statements; each restart counts */
	TALLY_NEW_TABLES,
	TALLY_ROWS,
	TALLY_OLD_ROWS, /* those of them that were updated or deleted */
	TALLY_COUNTERS
};

static_assert(TALLY_COUNTERS <= ARRAY_LEN((struct server_counts){ 0 }.n),
	      "struct server_counts");

static const struct {
	const char *name;
	enum tally_counter counter;
} status_variables[] = {
	{ "Com_insert", TALLY_INSERTS },
	{ "Com_insert_select", TALLY_INSERTS },
	{ "Com_replace", TALLY_INSERTS },
	{ "Com_replace_select", TALLY_INSERTS },
	{ "Com_update", TALLY_UPDATES },
	{ "Com_update_multi", TALLY_UPDATES },
	{ "Com_delete", TALLY_DELETES },
	{ "Com_delete_multi", TALLY_DELETES },
	{ "Com_stmt_reprepare", TALLY_REPREPARES },
	{ "Com_stmt_execute", TALLY_EXECUTIONS },
	{ "Com_create_table", TALLY_NEW_TABLES },
	{ "Com_create_temporary_table", TALLY_NEW_TABLES },
	{ "Handler_write", TALLY_ROWS },
	{ "Handler_update", TALLY_ROWS },
	{ "Handler_delete", TALLY_ROWS },
	{ "Handler_update", TALLY_OLD_ROWS },
	{ "Handler_delete", TALLY_OLD_ROWS },
};

static enum tally_counter counter_of(const struct sql_statement *write)
{
	if (write->kind == SQL_UPDATE)
		return TALLY_UPDATES;
	return write->kind == SQL_DELETE ? TALLY_DELETES : TALLY_INSERTS;
}

static bool has_all_counters(const struct db_result *r)
{
	for (size_t i = 0; i < ARRAY_LEN(status_variables); i++) {
		const struct bytes name = bytes_of(status_variables[i].name);
		/* Those only excuse writes, and MySQL lacks one of them. */
		bool found = status_variables[i].counter == TALLY_NEW_TABLES;

		for (size_t row = 0; !found && row < r->n_rows; row++)
			found = bytes_equal(db_value(r, row, 0).data, name);
		if (!found)
			return false;
	}
	return true;
}

/* SHOW STATUS obeys sql_select_limit, and takes no LIMIT clause. */
static int show_without_limit(struct db *db, struct bytes sql,
			      struct arena *arena, struct db_result *out)
{
	const struct db_stmt show = { .sql = sql };
	int rc = db_command(db, "SET @treaty_limit = @@sql_select_limit");
	int restored;

	if (rc != OK)
		return rc;
	rc = db_command(db, "SET sql_select_limit = 1000");
	if (rc == OK)
		rc = db_exec(db, &show, arena, out);
	/* A KILL QUERY that was meant for the application's statement may hit this one. */
	do {
		restored =
			db_command(db, "SET sql_select_limit = @treaty_limit");
	} while (restored != OK && db_error(db)->class == DB_CANCELLED);
	return restored == OK ? rc : restored;
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* With `since`, gives the increase since that reading, without its own executions. */
static int read_counters(struct work *w, const struct server_counts *since,
			 struct server_counts *out)
{
	struct treaty_at *at = w->at;
	struct db_stmt stmt = { .keep = true };
	struct db_result r = { 0 };
	struct arena arena;
	struct buf sql;
	uint64_t executions = 1;
	bool incomplete;
	int rc;

	*out = (struct server_counts){ .taken = true,
				       .n_items = at->local.record.n_items };
	arena_init(&arena, at->mem, 0);
	buf_init(&sql, &arena.as_mem);
	buf_put_text(&sql, "SHOW SESSION STATUS WHERE Variable_name IN (");
	for (size_t i = 0; i < ARRAY_LEN(status_variables); i++)
		buf_printf(&sql, "%s'%s'", i ? ", " : "",
			   status_variables[i].name);
	buf_put_char(&sql, ')');
	stmt.sql = buf_bytes(&sql);
	rc = buf_error(&sql);
	if (rc == OK)
		rc = db_exec(at->db, &stmt, &arena, &r);
	if (rc == OK && !has_all_counters(&r)) {
		rc = show_without_limit(at->db, stmt.sql, &arena, &r);
		executions++;
	}
	for (size_t row = 0; rc == OK && row < r.n_rows; row++) {
		const uint64_t n = decimal_prefix(db_value(&r, row, 1).data);
		for (size_t i = 0; i < ARRAY_LEN(status_variables); i++)
			if (bytes_equal(db_value(&r, row, 0).data,
					bytes_of(status_variables[i].name)))
				out->n[status_variables[i].counter] += n;
	}
	for (size_t i = 0; since && i < TALLY_COUNTERS; i++)
		out->n[i] -= smaller(
			out->n[i],
			since->n[i] + (i == TALLY_EXECUTIONS ? executions : 0));
	incomplete = rc == OK && !has_all_counters(&r);
	arena_fini(&arena);
	if (incomplete)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: SHOW SESSION STATUS lacks counters that Treaty needs to detect hidden writes; connect to the server directly, or set the option triggers to warn");
	return at_db_code(at, rc, "reading the session's counters");
}

/* Whether the last sample stands for all writes of its kind until the table's next DDL. */
static bool has_nothing_to_run(const struct work *w)
{
	const struct catalog_table *cat = &w->target->cat;

	/* Triggers that this user cannot see count against an INSERT. */
	return w->st->n_reads == 0 && !cat->triggers &&
	       cat->on_insert == CATALOG_OK;
}

static int decide_sample(struct work *w, bool *due)
{
	const struct target *t = w->target;
	const uint64_t last_ms = t->tallied_ms[counter_of(w->st)];
	int rc = OK;

	*due = clock_ms() - last_ms >= SAMPLE_INTERVAL_MS;
	if (!*due || last_ms <= t->excused_ms || !has_nothing_to_run(w) ||
	    !my_can_stamp(w->at->db))
		return OK;
	if (clock_ms() - t->unchanged_until_ms >= SAMPLE_INTERVAL_MS) {
		/* In autocommit, the query would use up a SET TRANSACTION. */
		rc = local_begun(w->at);
		if (rc == OK)
			rc = description_read_stamp(w);
	}
	*due = clock_ms() - t->unchanged_until_ms >= SAMPLE_INTERVAL_MS ||
	       t->unchanged_since_ms >= last_ms;
	return rc;
}

static int take_sample(struct work *w, struct server_counts *before)
{
	bool due;
	const int rc = decide_sample(w, &due);

	return rc == OK && due ? read_counters(w, NULL, before) : rc;
}

/* Whether it has a before image, and only its row triggers can hide a write. */
static bool hides_only_by_rows(const struct work *w)
{
	const struct catalog_table *cat = &w->target->cat;

	return w->st->n_reads == 0 && !cat->temporary &&
	       !id_counter_is_refill(cat, w->st) &&
	       (w->st->kind == SQL_UPDATE ||
		(w->st->kind == SQL_DELETE && !cat->cascades));
}

int tally_take(struct work *w, struct server_counts *before)
{
	struct treaty_at *at = w->at;

	at->local.trial_updates = 0;
	memset(&w->tally, 0, sizeof w->tally);
	if (!w->tx || !at_is_checked(at) ||
	    (work_writes(w) && work_is_trusted(w)))
		return OK;
	if (at->trust.calls_stored) {
		w->tally.counts_restarts = work_writes(w);
		return read_counters(w, NULL, before);
	}
	if (!work_writes(w))
		return OK;
	if (!hides_only_by_rows(w))
		return take_sample(w, before);
	w->tally.deferred = before;
	return OK;
}

int tally_before_run(struct work *w)
{
	struct server_counts *deferred = w->tally.deferred;

	w->tally.deferred = NULL;
	if (deferred && w->before.n_rows > 0)
		return take_sample(w, deferred);
	if (!w->tally.counts_restarts)
		return OK;
	/* The after image's query must not run between the two readings. */
	w->run->request.behind = NULL;
	return read_counters(w, NULL, &w->tally.before_run);
}

int tally_after_run(struct work *w)
{
	struct server_counts added;
	int rc;

	if (!w->tally.counts_restarts)
		return OK;
	rc = read_counters(w, &w->tally.before_run, &added);
	/* For a parameter's new type, MySQL prepares again before it begins to execute. */
	if (rc == OK && added.n[TALLY_EXECUTIONS] > 1)
		w->tally.restarts = smaller(added.n[TALLY_EXECUTIONS] - 1,
					    added.n[TALLY_REPREPARES]);
	return rc;
}

static bool has_other_statements(const struct work *w,
				 const struct server_counts *added)
{
	uint64_t expected[TALLY_DELETES + 1] = {
		[TALLY_UPDATES] = w->at->local.trial_updates
	};

	/* A function can create only temporary tables. The counters do not tell its writes
	 * to those from others. */
	if (added->n[TALLY_ROWS] == 0 || added->n[TALLY_NEW_TABLES] > 0)
		return false;
	if (work_writes(w)) {
		const enum tally_counter own = counter_of(w->st);
		/* A cascade's rows may be counted, and so are those of its trial UPDATEs. */
		const bool cascades =
			own == TALLY_DELETES && w->target->cat.cascades;
		const bool extra_rows =
			own != TALLY_INSERTS && w->st->n_reads == 0 &&
			!cascades &&
			added->n[TALLY_OLD_ROWS] > w->before.n_rows;
		/* A statement that the server prepares again counts again. But it may have
		 * been an image query, so the rows decide where they can. */
		const uint64_t possible =
			extra_rows ? 0 : added->n[TALLY_REPREPARES];

		expected[own] +=
			1 + (w->tally.counts_restarts ? w->tally.restarts
						      : possible);
	}
	for (size_t i = 0; i < ARRAY_LEN(expected); i++)
		if (added->n[i] > expected[i])
			return true;
	return false;
}

int tally_check(struct work *w, const struct server_counts *before)
{
	struct treaty_at *at = w->at;
	struct server_counts added;
	int rc;

	if (!before->taken || !at_is_checked(at))
		return OK;
	rc = read_counters(w, before, &added);
	if (rc == OK && has_other_statements(w, &added))
		rc = protect_refuse_excess(w, before);
	if (!work_writes(w))
		return rc;
	if (rc != OK) {
		record_truncate(&at->local.record, before->n_items);
		targets_put_facts(&at->targets, SHARED_TABLE, w->target->schema,
				  w->target->name, NULL);
	} else if (w->done.affected > 0) {
		w->target->tallied_ms[counter_of(w->st)] = clock_ms();
		if (added.n[TALLY_REPREPARES] > 0)
			w->target->excused_ms = clock_ms();
		targets_share(&at->targets, w->target);
	}
	return rc;
}
