#include "rm-agent/at/shape/mysql_shape.h"

#include "base/os/clock.h"
#include "rm-agent/at/dispatch/outcome.h"
#include "rm-agent/at/text/scan.h"
#include "rm-agent/at/wrap.h"

#include <stdio.h>
#include <strings.h>

/* Makes the rows of an array of parameters atomic, as the server does. */

/* All rows or none, in the application's transaction … */
static int run_in_tx(struct treaty_at *at, int (*run_rows)(void *ctx),
		     void *ctx)
{
	static const char name[] = "treaty_rows";
	int rc = at_savepoint(at, name);

	if (rc != OK)
		return rc;
	rc = local_savepoint(at, bytes_of(name));
	if (rc == OK)
		rc = run_rows(ctx);
	if (db_state(at->db) != DB_IN_TX || local_is_failed(at))
		return rc; /* rolled back, or to be rolled back */
	if (rc != OK && db_rollback_to(at->db, name) != OK)
		local_move(at, LOCAL_EV_FAIL);
	if (rc != OK)
		local_rolled_back_to(at, bytes_of(name));
	if (db_release(at->db, name) != OK)
		local_move(at, LOCAL_EV_FAIL);
	local_released(at, bytes_of(name));
	return rc;
}

/* … or in one of their own. */
static int run_alone(struct treaty_at *at, int (*run_rows)(void *ctx),
		     void *ctx)
{
	uint64_t until_ms = clock_ms() + at_lock_wait_ms(at);

	for (;;) {
		int rc = at_begin(at);

		if (rc == OK) {
			rc = run_rows(ctx);
			if (rc == OK)
				rc = at_commit(at);
			else
				local_abandon(at);
		}
		/* Held by another global transaction, which may soon end. */
		if (rc == OK || !at->error.holder[0] || clock_ms() >= until_ms)
			return rc;
		clock_sleep_ms(10);
	}
}

int mysql_batch_run(struct treaty_at *at, int (*run_rows)(void *ctx), void *ctx)
{
	struct outcome_watch watch;

	if (db_state(at->db) != DB_IDLE || !db_autocommit(at->db))
		return run_in_tx(at, run_rows, ctx);
	watch = outcome_start(at);
	return outcome_end(at, watch, NULL, run_alone(at, run_rows, ctx));
}

/* ---- LAST_INSERT_ID() ---- */

static int send_id(struct db *db, uint64_t id)
{
	char sql[48];

	(void)snprintf(sql, sizeof sql, "DO LAST_INSERT_ID(%llu)",
		       (unsigned long long)id);
	return db_command(db, sql);
}

static int set_id(struct treaty_at *at, uint64_t id)
{
	return at_db_code(at, send_id(at->db, id), "setting the insert id");
}

/* Whether token `i` ends in the name, which may be quoted or follow "@@" or a scope. */
static bool ends_in_name(const struct scan *w, size_t i, const char *name)
{
	const char *text = (const char *)w->sql.data + w->t[i].at;
	const size_t n = strlen(name);
	size_t len = w->t[i].len;

	len -= len > 0 && strchr("`\"'", text[len - 1]);
	return len >= n && strncasecmp(text + len - n, name, n) == 0 &&
	       (len == n || strchr("`\"'@.", text[len - n - 1]));
}

static int note_id_use(struct treaty_at *at, struct bytes sql,
		       struct mysql_batch_ids *ids)
{
	struct scan w;
	int rc = scan_init(&w, &at->scripts.options, sql);

	while (scan_next(&w))
		for (size_t i = 0; i < w.n; i++) {
			const bool named =
				ends_in_name(&w, i, "last_insert_id");
			const bool called = named && scan_is(&w, i + 1, "(");

			ids->sets |= called;
			ids->reads |= called && scan_is(&w, i + 2, ")");
			if (w.t[i].kind == T_VARIABLE)
				ids->reads |= named ||
					      ends_in_name(&w, i, "identity");
		}
	ids->sets &= !ids->reads;
	scan_fini(&w);
	return rc == OK ? OK : at_fail(at, rc, "out of memory");
}

int mysql_batch_ids_begin(struct treaty_at *at, struct bytes sql,
			  struct mysql_batch_ids *ids)
{
	int rc;

	ids->first = 0;
	if (ids->reads) /* a retry */
		return set_id(at, ids->before);
	rc = note_id_use(at, sql, ids);
	return rc == OK && ids->reads ? at_last_insert_id(at, &ids->before)
				      : rc;
}

int mysql_batch_ids_row(struct treaty_at *at, struct mysql_batch_ids *ids,
			uint64_t insert_id)
{
	uint64_t now = 0;
	int rc = OK;

	if (insert_id == 0 || ids->sets)
		return OK;
	/* The reply also reports an id that was given, or that of an updated row. */
	if (ids->first == 0)
		rc = at_last_insert_id(at, &now);
	if (now == insert_id)
		ids->first = now;
	return rc == OK && ids->reads ? set_id(at, ids->before) : rc;
}

int mysql_batch_ids_failed(struct treaty_at *at,
			   const struct mysql_batch_ids *ids, int rc)
{
	/* The row's error takes precedence over this statement's. */
	if (ids->first && db_state(at->db) == DB_IN_TX)
		(void)send_id(at->db, ids->first);
	return rc;
}

int mysql_batch_ids_end(struct treaty_at *at, const struct mysql_batch_ids *ids)
{
	return ids->first ? set_id(at, ids->first) : OK;
}
