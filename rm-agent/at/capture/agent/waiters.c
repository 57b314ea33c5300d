#include "rm-agent/at/capture/agent/waiters.h"

#include "base/decimal.h"
#include "base/lock_key.h"
#include "base/os/clock.h"
#include "base/wire/msg.h"
#include "base/wire/waiters.h"
#include "rm-agent/at/capture/agent/drains.h"
#include "rm-agent/at/resource/resource_impl.h"
#include "undo/pg_row.h"
#include "undo/table.h"

#define IDLE_REPORT_MS  2500
#define REPORT_VALID_MS 7000
/* A queue in the pooler is put down to writers that waited this close to it. */
#define QUEUE_NEAR_MS 2000
/* The cause is the configuration, so the problem outlasts the rush that showed it. */
#define SHARED_POOL_MS (UINT64_C(10) * 60 * 1000)

/* The further columns of treaty_at.row_waiters(). */
enum { AWAITED_SCHEMA = WAITER_FIELDS, AWAITED_TABLE, AWAITED_KEY };

static void put_fields(struct buf *report, const struct db_result *rows,
		       size_t n_fields)
{
	for (size_t i = 0; i < rows->n_rows && i < WAITERS_MAX; i++) {
		for (size_t field = 0; field < n_fields; field++) {
			buf_put(report, db_value(rows, i, field).data);
			buf_put_u8(report, 0);
		}
	}
}

/* The key under which the holder's branch lists the row. Empty if it is unknown or very long. */
static struct bytes awaited_key(const struct db_result *waiters, size_t i,
				struct bytes resource, struct arena *arena)
{
	const struct table table = {
		.schema = db_value(waiters, i, AWAITED_SCHEMA).data,
		.name = db_value(waiters, i, AWAITED_TABLE).data
	};
	const struct bytes text = db_value(waiters, i, AWAITED_KEY).data;
	struct buf name, key;
	struct value *parts;
	size_t n;

	if (text.len == 0 || pg_row_parse(text, arena, &parts, &n) != OK)
		return BYTES("");
	buf_init(&name, &arena->as_mem);
	buf_init(&key, &arena->as_mem);
	table_put_name(&name, &table);
	lock_key_begin(&key, resource, buf_bytes(&name));
	for (size_t k = 0; k < n; k++)
		lock_key_value(&key, parts[k].data);
	return buf_error(&name) == OK && buf_error(&key) == OK &&
			       key.len <= WAITERS_BYTES_MAX / WAITERS_MAX
		       ? buf_bytes(&key)
		       : BYTES("");
}

/* `head` has the columns of the oldest drain behind its own. */
static int fill_report(struct msg *report, const struct db_result *head,
		       const struct db_result *waiters, struct arena *arena)
{
	const size_t n =
		waiters->n_rows < WAITERS_MAX ? waiters->n_rows : WAITERS_MAX;
	struct bytes *keys = arena_array(arena, n + 1, sizeof *keys);
	struct buf fields, drain;

	buf_init(&fields, &arena->as_mem);
	buf_init(&drain, &arena->as_mem);
	put_fields(&fields, head, WAITERS_HEAD_FIELDS);
	put_fields(&fields, waiters, WAITER_FIELDS);
	for (size_t i = 0; i < DRAIN_FIELDS; i++) {
		buf_put(&drain,
			db_value(head, 0, WAITERS_HEAD_FIELDS + i).data);
		buf_put_u8(&drain, 0);
	}
	if (!keys || buf_error(&fields) != OK || buf_error(&drain) != OK)
		return E_NOMEM;
	for (size_t i = 0; i < n; i++)
		keys[i] = awaited_key(waiters, i, report->resource, arena);
	report->application_data = buf_bytes(&fields);
	report->input = buf_bytes(&drain);
	report->list = keys;
	report->n_list = n;
	return OK;
}

/* Leaves `report` empty if the last one is still right, and valid for some time. */
static int poll_waiters(struct capture_waiters *w, struct db *db,
			struct arena *arena, struct msg *report)
{
	struct db_result head, waiters = { 0 };
	char mark[DECIMAL_SIZE];
	uint64_t waits, conflicts;
	bool busy, has_drain;
	int rc = capture_query(
		db,
		"SELECT waits, conflicts, mark, marked, drain.* FROM treaty_at.wait_counts($1::pg_catalog.text::pg_catalog.int8)"
		" LEFT JOIN (" CAPTURE_DRAINS " LIMIT 1) drain ON true",
		decimal_text(mark, w->mark), arena, &head);

	if (rc != OK || head.n_rows != 1)
		return rc;
	waits = decimal_prefix(db_value(&head, 0, WAITERS_WAITS).data);
	conflicts = decimal_prefix(db_value(&head, 0, WAITERS_CONFLICTS).data);
	busy = w->has_waiters || waits != w->waits || conflicts != w->conflicts;
	if (busy)
		rc = capture_query(
			db,
			"SELECT holder, local_xact, pid, user_name, application, table_name, is_global,"
			" row_schema, row_table, row_key FROM treaty_at.row_waiters()",
			NULL, arena, &waiters);
	has_drain = db_value(&head, 0, (size_t)WAITERS_HEAD_FIELDS + DRAIN_ID)
			    .data.len > 0;
	if (rc != OK || (!busy && has_drain == w->has_drain &&
			 clock_ms() - w->reported_ms < IDLE_REPORT_MS))
		return rc;
	if (fill_report(report, &head, &waiters, arena) != OK)
		return E_NOMEM;
	if (busy && w->reported_ms != 0)
		w->busy_ms = clock_ms();
	w->reported_ms = clock_ms();
	w->waits = waits;
	w->conflicts = conflicts;
	w->mark = decimal_prefix(db_value(&head, 0, WAITERS_MARK).data);
	w->has_waiters = waiters.n_rows > 0;
	w->has_drain = has_drain;
	return OK;
}

bool at_resource_shares_pool(struct at_resource *r)
{
	const uint64_t noticed_ms = r->shared_pool_ms;

	return noticed_ms != 0 && clock_ms() - noticed_ms < SHARED_POOL_MS;
}

static void check_pool(struct at_resource *r)
{
	const uint64_t queued_ms = r->queued_ms, busy_ms = r->waiters.busy_ms;

	if (queued_ms == 0 || busy_ms == 0 ||
	    queued_ms + QUEUE_NEAR_MS < busy_ms ||
	    busy_ms + QUEUE_NEAR_MS < queued_ms)
		return;
	if (!at_resource_shares_pool(r))
		LOG_WARN(AT_SHARED_POOL, LOG_S("resource", r->id));
	r->shared_pool_ms = queued_ms;
}

int capture_report_waiters(struct at_resource *r)
{
	struct capture_state state;
	struct db_error error;
	struct arena arena;
	struct msg report = { .type = MSG_WAITERS,
			      .resource = bytes_of(r->id),
			      .timeout_ms = REPORT_VALID_MS };
	struct db *db;
	int rc;

	if (!r->link.treatyd)
		return OK;
	state = capture_state_of(r, false);
	if (!capture_is_in_use(state.mode) || state.refusal[0] ||
	    state.version < CAPTURE_VERSION_OLDEST)
		return OK;
	db = resource_take_unchecked(r, &error, &rc);
	if (!db)
		return agent_fail(rc, "connecting: %s", error.message);
	arena_init(&arena, &mem_heap, 0);
	rc = poll_waiters(&r->waiters, db, &arena, &report);
	if (rc != OK)
		(void)resource_fail(db, rc, "polling the database");
	resource_give(r, db);
	if (rc == OK && report.application_data.len > 0)
		agent_report_waiters(r->link.treatyd, &report);
	arena_fini(&arena);
	check_pool(r);
	return rc;
}
