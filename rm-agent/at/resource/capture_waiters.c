#include "rm-agent/at/resource/capture_waiters.h"

#include "base/decimal.h"
#include "base/os/clock.h"
#include "base/wire/waiters.h"
#include "rm-agent/at/resource/resource_impl.h"

#define IDLE_REPORT_MS  2500
#define REPORT_VALID_MS 7000
/* A queue in the pooler is put down to writers that waited this close to it. */
#define QUEUE_NEAR_MS 2000
/* The cause is the configuration, so the problem outlasts the rush that showed it. */
#define SHARED_POOL_MS (UINT64_C(10) * 60 * 1000)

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

/* Leaves `report` empty if the last one is still right, and valid for some time. */
static int poll_waiters(struct capture_waiters *w, struct db *db,
			struct arena *arena, struct buf *report)
{
	struct db_result head, waiters = { 0 };
	char mark[DECIMAL_SIZE];
	uint64_t waits, conflicts;
	bool busy;
	int rc = capture_query(
		db,
		"SELECT waits, conflicts, mark, marked FROM treaty_at.wait_counts($1::pg_catalog.text::pg_catalog.int8)",
		decimal_text(mark, w->mark), arena, &head);

	if (rc != OK || head.n_rows != 1)
		return rc;
	waits = decimal_prefix(db_value(&head, 0, WAITERS_WAITS).data);
	conflicts = decimal_prefix(db_value(&head, 0, WAITERS_CONFLICTS).data);
	busy = w->has_waiters || waits != w->waits || conflicts != w->conflicts;
	if (busy)
		rc = capture_query(
			db,
			"SELECT holder, local_xact, pid, user_name, application, table_name, is_global FROM treaty_at.waiters()",
			NULL, arena, &waiters);
	if (rc != OK || (!busy && clock_ms() - w->reported_ms < IDLE_REPORT_MS))
		return rc;
	put_fields(report, &head, WAITERS_HEAD_FIELDS);
	put_fields(report, &waiters, WAITER_FIELDS);
	if (buf_error(report) != OK)
		return E_NOMEM;
	if (busy && w->reported_ms != 0)
		w->busy_ms = clock_ms();
	w->reported_ms = clock_ms();
	w->waits = waits;
	w->conflicts = conflicts;
	w->mark = decimal_prefix(db_value(&head, 0, WAITERS_MARK).data);
	w->has_waiters = waiters.n_rows > 0;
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
	struct buf report;
	struct db *db;
	int rc;

	if (!r->link.treatyd ||
	    clock_ms() - r->waiters.polled_ms < CAPTURE_POLL_MS)
		return OK;
	state = capture_state_of(r, false);
	if (!capture_is_in_use(state.mode) || state.refusal[0] ||
	    state.version < CAPTURE_VERSION_WAITERS)
		return OK;
	r->waiters.polled_ms = clock_ms();
	db = resource_take_unchecked(r, &error, &rc);
	if (!db)
		return rc;
	arena_init(&arena, &mem_heap, 0);
	buf_init(&report, &arena.as_mem);
	rc = poll_waiters(&r->waiters, db, &arena, &report);
	resource_give(r, db);
	if (rc == OK && report.len > 0)
		agent_report_waiters(r->link.treatyd, bytes_of(r->id),
				     buf_bytes(&report), REPORT_VALID_MS);
	arena_fini(&arena);
	check_pool(r);
	return rc;
}
