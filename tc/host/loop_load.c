#include "tc/host/loop_impl.h"

#include "base/log.h"
#include "tc/door/keeping.h"
#include "tc/door/keyless.h"
#include "tc/door/sessions.h"

#include <sys/mman.h>
#include <unistd.h>

/*
 * The start: what the store has, into the core and the book of who may ask.
 */

#define TICK_ROWS 4096
#define SAY_MS    5000 /* between lines about how far it is */

struct loading {
	struct loop *l;
	struct event ev;
	struct buf *error;
	uint64_t n[ROW_TABLES];
	uint64_t all;
	uint64_t say_due_ms;
	char *heap_end; /* up to there memory was fetched */
};

/* What is watched says that it lives. Of the doors only the one for operators is asked:
 * it has an answer to everything that does not need the core (http_admit()). */
static void look_up(struct loading *ld)
{
	struct loop *l = ld->l;
	const struct door *http = &l->doors[DOOR_HTTP];

	loop_read_clocks(l);
	loop_tick(l);
	if (l->has[DOOR_HTTP]) {
		(void)http->process(http->self, l->now_ms);
		http->flush(http->self);
	}
	if (l->now_ms < ld->say_due_ms)
		return;
	ld->say_due_ms = l->now_ms + SAY_MS;
	LOG_INFO("still loading", LOG_U("rows", ld->all));
}

/* Of the core's, or of the book's. A row that is loaded has no effects. */
static int take_row(struct loading *ld, const struct row *row)
{
	struct loop *l = ld->l;
	struct effects none;
	enum book_kind kind;
	int rc = incidents_load(&l->outlets.incidents, row);

	if (rc == E_NOTFOUND)
		rc = bulk_jobs_load(&l->jobs, row);
	if (rc == E_NOTFOUND)
		rc = sessions_load(&l->port, row);
	if (rc == E_NOTFOUND)
		rc = keyless_load(l->port.keyless, row);
	if (rc != E_NOTFOUND)
		return rc;
	if (keep_kind(row->table, &kind) != OK || !l->port.auth) {
		ld->ev.row = *row;
		ld->ev.now_ms = l->now_ms;
		ld->ev.wall_ms = l->wall_ms;
		return core_step(l->core, &ld->ev, &none);
	}
	if (row->id == 0 || row->id > INT64_MAX)
		return E_CORRUPT;
	return book_put(l->port.auth->book, kind, row->id, row->body);
}

/* malloc() gets memory from the kernel in steps, but then each page of a step comes with
 * a fault of its own, and a large store needs tens of thousands. Asked for together they
 * cost half. An old kernel cannot do it, and nothing is lost. */
static void fetch_memory(struct loading *ld)
{
	char *end = sbrk(0);

#ifdef MADV_POPULATE_WRITE
	if (end > ld->heap_end)
		(void)madvise(ld->heap_end, (size_t)(end - ld->heap_end),
			      MADV_POPULATE_WRITE);
#endif
	ld->heap_end = end;
}

static int load_row(void *ctx, const struct row *row)
{
	struct loading *ld = ctx;
	int rc;

	fetch_memory(ld);
	rc = take_row(ld, row);
	ld->n[row->table]++;
	if (++ld->all % TICK_ROWS == 0)
		look_up(ld);
	if (rc != OK)
		buf_printf(
			ld->error,
			"a stored row cannot be loaded (%s): table %d, id %llu of transaction %llu; if a newer treatyd wrote it, start that version; otherwise restore a backup",
			err_name(rc), (int)row->table,
			(unsigned long long)row->id,
			(unsigned long long)row->gtx);
	return rc;
}

static void log_numbers(const struct loop *l)
{
	uint64_t first, skipped;

	core_numbers(l->core, &first, &skipped);
	LOG_INFO("numbers begin anew", LOG_U("first", first),
		 LOG_U("skipped", skipped));
}

static void log_hold(const struct loop *l)
{
	struct hold_view hold = core_hold(l->core);

	if (hold.on)
		LOG_WARN(
			"on hold after a restore: no transaction begins or times "
			"out; see treaty hold and docs/operate/backup.md",
			LOG_U("in_doubt", hold.in_doubt));
	else if (l->config->hold_s > 0)
		LOG_WARN(
			"not on hold: the setting `hold` is older than the last "
			"release; remove it, or after another restore restart "
			"at once with the current time",
			LOG_U("hold", l->config->hold_s),
			LOG_U("released", hold.released_wall_ms / 1000));
}

static int load_all(struct loop *l, uint64_t leap, struct buf *error)
{
	struct loading ld = { .l = l,
			      .ev = { .type = EV_LOADED },
			      .error = error,
			      .say_due_ms = l->now_ms + SAY_MS,
			      .heap_end = sbrk(0) };
	struct event ready = { .type = EV_READY, .start = { .leap = leap } };
	int rc = store_load(l->store, load_row, &ld, &l->epoch);

	if (rc != OK) {
		if (rc == E_STATE) /* then no row was to blame */
			buf_clear(error);
		if (error->len == 0)
			buf_put_text(error, store_error(l->store));
		return rc;
	}
	if (l->config->hold_s > 0) /* the end of that second */
		ready.start.hold_wall_ms = l->config->hold_s * 1000 + 999;
	ready.start.has_keys = store_has_keys(l->store);
	rc = loop_step(l, &ready);
	if (rc == OK)
		rc = bulk_jobs_resume(&l->jobs);
	if (rc == OK)
		rc = loop_watch_store(l);
	if (rc != OK)
		buf_printf(error, "the coordinator cannot start: %s",
			   err_name(rc));
	LOG_INFO("loaded", LOG_U("epoch", l->epoch),
		 LOG_U("transactions", ld.n[ROW_GTX]),
		 LOG_U("branches", ld.n[ROW_BRANCH]),
		 LOG_U("tombstones", ld.n[ROW_TOMBSTONE]),
		 LOG_U("users", ld.n[ROW_USER]));
	if (rc == OK)
		sessions_loaded(&l->port, l->epoch);
	if (rc == OK)
		log_numbers(l);
	if (rc == OK)
		log_hold(l);
	/* The archive may need an index, even if no request ever comes. */
	if (rc == OK)
		loop_put_off_house(l);
	return rc;
}

int loop_load(struct loop *l, struct store *store,
	      const struct core_config *config, uint64_t leap,
	      struct buf *error)
{
	struct core_config with_store = *config;
	int rc;

	l->store = store;
	with_store.recall = store_can_look_up(store);
	store_keep_keys(store, config->tombstone_keep_ms);
	loop_read_clocks(l);
	rc = core_new(&l->core, l->mem, &with_store);
	if (rc != OK) {
		buf_printf(
			error,
			"a limit or time in the configuration is invalid: %s",
			err_name(rc));
		return rc;
	}
	l->port.coordinator = config->coordinator;
	return load_all(l, leap, error);
}
