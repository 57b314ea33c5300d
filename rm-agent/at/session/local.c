#include "rm-agent/at/session/local.h"

#include "base/bytes.h"
#include "base/hex.h"
#include "rm-agent/at/session/wrapped.h"

#include "base/log.h"

void local_init(struct local *l, const struct mem *mem)
{
	l->state = LOCAL_IDLE;
	arena_init(&l->arena, mem, 0);
	l->labels.arena = &l->arena;
	arena_init(&l->key_arena, mem, 0);
}

void local_fini(struct local *l, const struct mem *mem)
{
	arena_fini(&l->arena);
	arena_fini(&l->key_arena);
	mem_free(mem, l->saves);
}

/* ---- the state ---- */

void local_move(struct treaty_at *at, enum local_event event)
{
	const enum local_state next = local_state_after(at->local.state, event);

	REQUIRE(next != LOCAL_FORBIDDEN);
	at->local.state = next;
}

/* Settings and table locks may not hold any more. */
static void note_rollback(struct treaty_at *at)
{
	db_locks_released(at->db);
	at->stale |= (at->local.revocable & BYPASS_ALTERS) != 0;
	at->unsettled |= (at->local.revocable & BYPASS_SETS) != 0;
}

/* Under capture, a transaction that has never joined uses the engine for some of its texts only. */
static bool is_guarded_at_most(const struct treaty_at *at)
{
	return at->captured && !at->local.capture.has_joined &&
	       !at->local.images;
}

static void forget_guarded(struct treaty_at *at)
{
	if (!is_guarded_at_most(at))
		return;
	at->local.capture = (struct capture_local){ 0 };
	at->local.n_saves = 0;
}

void local_note_end(struct treaty_at *at)
{
	forget_guarded(at);
	note_rollback(at);
	BACKEND_DO(at, note, at, NOTE_TRANSACTION_ENDED);
	at->local.revocable = 0;
	at->local.wrote = false;
}

static int sync_idle(struct treaty_at *at)
{
	struct local *l = &at->local;
	const bool lost = local_is_open(at) && local_has_changes(l);

	local_note_end(at);
	if ((local_is_open(at) && l->images) ||
	    BACKEND(at, watches, at) == WATCH_END || l->capture.has_joined)
		local_reset(at);
	if (lost)
		return at_fail(
			at, E_STATE,
			"the local transaction was ended past Treaty: what it committed is not protected; roll back the global transaction and look");
	local_end_waiver(at);
	local_move(at, LOCAL_EV_SEEN_IDLE);
	if (!db_autocommit(at->db))
		local_move(at, LOCAL_EV_SEEN_OPEN);
	/* Without autocommit, MySQL keeps savepoints before it reports a transaction. */
	l->saved_outside &= local_is_open(at);
	return OK;
}

int local_sync(struct treaty_at *at)
{
	const enum db_state server = db_state(at->db);

	if (at->local.state == LOCAL_OWN_UNFINISHED)
		return at_fail(
			at, E_STATE,
			"a statement with RETURNING has not been read to its end");
	if (server == DB_IDLE)
		return sync_idle(at);
	if (server == DB_GONE) {
		local_reset(at);
		return at_fail(at, E_CLOSED, "the database connection is lost");
	}
	if (server == DB_BUSY && !local_is_failed(at))
		return at_fail(at, E_STATE,
			       "the connection has results that were not read");
	local_move(at, LOCAL_EV_SEEN_OPEN);
	return OK;
}

void local_note_idle(struct treaty_at *at)
{
	local_note_end(at);
	at->local.saved_outside &= at->server->idle_savepoints;
}

int at_begin(struct treaty_at *at)
{
	int rc;

	at_error_clear(at);
	rc = local_sync(at);
	if (rc != OK)
		return rc;
	if (local_is_open(at) && db_state(at->db) != DB_IDLE)
		return at_fail(at, E_STATE, "a local transaction is open");
	local_reset(at);
	BACKEND_DO(at, note, at, NOTE_BEGINNING);
	rc = db_begin(at->db);
	if (rc != OK)
		return at_fail_db(at, rc, "beginning");
	local_move(at, LOCAL_EV_BEGIN);
	BACKEND_DO(at, begun, at, BYTES(""));
	return OK;
}

void local_end_waiver(struct treaty_at *at)
{
	BACKEND_DO(at, note, at, NOTE_WAIVER_ENDS);
	at->local.waived = false;
}

void local_go_on(struct treaty_at *at)
{
	if (at->local.state == LOCAL_REFUSED)
		local_move(at, LOCAL_EV_END);
}

void local_recover(struct treaty_at *at)
{
	if (local_is_failed(at))
		local_move(at, LOCAL_EV_RECOVER);
}

void local_note_write(struct treaty_at *at)
{
	at->local.wrote = true;
}

bool local_take_begin(struct treaty_at *at)
{
	const bool due = at->local.state == LOCAL_OWN_DUE;

	if (due)
		local_move(at, LOCAL_EV_START);
	return due;
}

int local_begun(struct treaty_at *at)
{
	const int rc = local_take_begin(at) ? db_begin(at->db) : OK;

	return rc == OK ? OK : at_fail_db(at, rc, "beginning");
}

/* ---- the end ---- */

void local_end_pending(struct treaty_at *at, enum pending_end end)
{
	struct local *l = &at->local;

	if (end == PENDING_FAILED && l->record.n_items == 0 &&
	    !l->capture.wrote)
		end = PENDING_WITHDRAWN;
	pending_finish(l->pending, end);
	l->pending = NULL;
}

void local_leave(struct treaty_at *at)
{
	local_end_pending(at, PENDING_DONE);
	at->local.images = false;
	at->local.kept = NULL;
	at->local.n_kept = at->local.cap_kept = 0;
	at->local.serial = 0;
}

void local_truncate(struct treaty_at *at, size_t first)
{
	struct local *l = &at->local;

	if (l->images)
		record_truncate(&l->record, first);
	while (l->n_values > 0 && l->values[l->n_values - 1].item >= first)
		l->n_values--;
}

void local_drop_images(struct treaty_at *at)
{
	struct local *l = &at->local;

	if (l->pending)
		local_end_pending(at, db_state(at->db) == DB_GONE
					      ? PENDING_FAILED
					      : PENDING_WITHDRAWN);
	BACKEND_DO(at, note, at, NOTE_IMAGES_DROPPED);
	/* In autocommit a waiver is the statement's, and holds for each attempt. */
	l->waived &= !local_is_open(at);
	l->images = false;
	l->serial = 0;
	l->home = (struct bytes){ 0 }; /* both in the arena */
	l->values = NULL;
	l->n_values = l->cap_values = 0;
	l->kept = NULL;
	l->n_kept = l->cap_kept = 0;
	l->labels = (struct key_labels){ .arena = &l->arena };
	l->rows = l->n_counted = 0;
	arena_reset(&l->arena);
}

void local_reset(struct treaty_at *at)
{
	struct local *l = &at->local;

	local_note_end(at);
	local_drop_images(at);
	local_move(at, LOCAL_EV_END);
	l->seal = SEAL_NONE;
	l->saved_outside = l->by_savepoint = false;
	l->capture = (struct capture_local){ 0 };
	l->n_saves = 0;
	activity_forget(at);
}

void local_abandon(struct treaty_at *at)
{
	/* A rollback that fails means a lost connection; then the database
	 * rolls back by itself. */
	if (at->local.state != LOCAL_OWN_DUE && db_rollback(at->db) != OK)
		LOG_WARN("rolling back a local transaction failed",
			 LOG_S("resource", treaty_at_resource(at)),
			 LOG_S("error", db_error(at->db)->message));
	local_reset(at);
	/* The ROLLBACK was interrupted, and the remaining changes have no images. */
	if (at->server->interrupt_is_unclear && db_state(at->db) == DB_IN_TX)
		local_move(at, LOCAL_EV_REPLACE);
}

void local_fail_on_server(struct treaty_at *at)
{
	db_abort(at->db);
}

void local_fail(struct treaty_at *at)
{
	local_abandon(at);
	/* If this fails, the connection is lost. */
	if (db_command(at->db, at->server->begin_empty) == OK)
		local_fail_on_server(at);
	local_move(at, LOCAL_EV_REPLACE);
}

void local_expect_rollback(struct treaty_at *at)
{
	enum db_state state = db_state(at->db);

	if (at->dialect != DIALECT_SQLITE ||
	    !(state == DB_FAILED ||
	      (state == DB_IDLE && at->local.state == LOCAL_REFUSED)))
		return;
	if (db_rollback(at->db) != OK || db_command(at->db, "BEGIN") != OK)
		LOG_DEBUG("no transaction could be begun for a ROLLBACK",
			  LOG_S("error", db_error(at->db)->message));
}

void local_seal(struct treaty_at *at)
{
	REQUIRE(local_has_changes(&at->local));
	at->local.seal = SEAL_CURRENT;
}

void local_unseal(struct treaty_at *at)
{
	struct treaty_tx *tx = at->link.current(at->link.ctx);

	REQUIRE(at->local.seal != SEAL_NONE);
	if (local_belongs_to(at, tx))
		at->link.failed(at->link.ctx, tx, at->local.record.branch);
	at->local.seal = SEAL_NONE;
}

int local_enter(struct treaty_at *at, struct treaty_tx *tx)
{
	struct local *l = &at->local;
	uint64_t serial = at->link.serial(tx);
	const char *xid = at->link.xid(tx);
	int rc;

	if (l->seal == SEAL_CURRENT)
		l->seal = SEAL_OUTDATED;
	if (l->images && l->serial == serial)
		return OK;
	if (l->serial && l->serial != serial)
		return at_fail(at, E_STATE,
			       "the open local transaction belongs to another "
			       "global transaction than %s; end it first",
			       xid);
	if (local_is_open(at) && l->wrote && !at->outside)
		return at_fail(at, E_STATE,
			       "the open local transaction has written rows "
			       "before %s was bound to this thread, these "
			       "could not be undone; begin the local "
			       "transaction inside of the global one",
			       xid);
	rc = record_init(&l->record, &l->arena, bytes_of(xid), 1);
	if (rc != OK)
		return at_fail(at, rc, "no undo record for %s: %s", xid,
			       err_name(rc));
	l->record.unchecked = !at_checks_foreign_keys(at);
	/* The end of a transaction without images may have passed unseen. */
	db_locks_released(at->db);
	l->blocked_reads = 0;
	l->labels = (struct key_labels){ .arena = &l->arena };
	l->images = true;
	l->serial = serial;
	return OK;
}

/* ---- savepoints ---- */

/* The parser folds names as the database does, except for MySQL. */
static bool same_name(enum dialect dialect, const struct savepoint *s,
		      struct bytes name)
{
	if (dialect != DIALECT_MYSQL)
		return bytes_equal(bytes_of(s->name), name);
	return bytes_is_nocase(name, s->name);
}

/* Place of the newest savepoint of that name, or n_saves. */
static size_t find_save(const struct treaty_at *at, struct bytes name)
{
	const struct local *l = &at->local;

	for (size_t i = l->n_saves; i > 0; i--)
		if (same_name(at->dialect, &l->saves[i - 1], name))
			return i - 1;
	return l->n_saves;
}

/* Asks MySQL whether two names that same_name() tells apart differ only in case and accents. */
static int names_fold_alike(struct treaty_at *at, struct bytes a,
			    struct bytes b, bool *alike)
{
	const struct bytes names[] = { a, b };
	struct db_result r;
	bool ascii = true;
	struct buf sql;
	int rc;

	buf_init(&sql, &at->local.arena.as_mem);
	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		for (size_t k = 0; k < names[i].len; k++)
			ascii &= names[i].data[k] < 0x80;
	*alike = false;
	if (ascii)
		return OK;
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		buf_put_text(&sql, i ? "' = _utf8mb4 X'"
				     : "SELECT 1 FROM DUAL WHERE _utf8mb4 X'");
		hex_put(&sql, names[i]);
	}
	buf_put_text(&sql, "' COLLATE utf8mb4_general_ci LIMIT 1");
	rc = db_exec_text(at->db, &sql, &at->local.arena, &r);
	*alike = rc == OK && r.n_rows > 0;
	return at_db_code(at, rc, "comparing savepoint names");
}

int local_resolve_savepoint(struct treaty_at *at, struct bytes *name)
{
	const struct local *l = &at->local;
	const char *newest = NULL;

	if (at->dialect != DIALECT_MYSQL || db_state(at->db) == DB_FAILED)
		return OK;
	for (size_t i = l->n_saves; i > 0; i--) {
		const struct savepoint *s = &l->saves[i - 1];
		bool alike = same_name(at->dialect, s, *name);
		int rc = OK;

		if (alike && !newest)
			return OK;
		if (!alike)
			rc = names_fold_alike(at, bytes_of(s->name), *name,
					      &alike);
		if (rc != OK)
			return rc;
		if (alike && newest &&
		    !same_name(at->dialect, s, bytes_of(newest)))
			return at_fail(
				at, E_UNSUPPORTED,
				"refused: the savepoints %s and %s differ only in case or accents; give them distinct names",
				s->name, newest);
		if (alike)
			newest = s->name;
	}
	if (newest)
		*name = bytes_of(newest);
	return OK;
}

int local_savepoint(struct treaty_at *at, struct bytes name)
{
	struct local *l = &at->local;

	if (name.len == 0 || name.len >= sizeof l->saves->name)
		return at_fail(at, E_LIMIT,
			       "a savepoint's name must have 1 to 63 bytes");
	if (l->n_saves == l->cap_saves) {
		size_t cap = l->cap_saves ? 2 * l->cap_saves : 8;
		struct savepoint *s = mem_array(at->mem, cap, sizeof *s);

		if (!s)
			return at_fail(at, E_NOMEM, "out of memory");
		if (l->n_saves)
			memcpy(s, l->saves, l->n_saves * sizeof *s);
		mem_free(at->mem, l->saves);
		l->saves = s;
		l->cap_saves = cap;
	}
	memset(&l->saves[l->n_saves], 0, sizeof *l->saves);
	memcpy(l->saves[l->n_saves].name, name.data, name.len);
	l->saves[l->n_saves].n_kept = l->n_kept;
	l->saves[l->n_saves++].n_items = l->images ? l->record.n_items : 0;
	return OK;
}

void local_begin_by_savepoint(struct treaty_at *at)
{
	at->local.by_savepoint = true;
	at->local.n_saves = 0;
}

void local_bypass_savepoints(struct treaty_at *at, unsigned effects)
{
	struct local *l = &at->local;

	if (effects & BYPASS_ENDS) {
		forget_guarded(at);
	} else if (is_guarded_at_most(at) &&
		   effects & (BYPASS_SAVES | BYPASS_ROLLS_BACK |
			      BYPASS_SEVERAL)) {
		l->saved_outside |= l->n_saves > 0;
		l->n_saves = 0;
		l->capture.entry = 0;
	}
	if (effects & BYPASS_ENDS && at->server->idle_savepoints)
		l->saved_outside = false;
	l->saved_outside |= (effects & BYPASS_SAVES) != 0;
	/* The text may set or release any savepoint, so it is open which RELEASE commits. */
	if (effects & BYPASS_RUNS && at->server->savepoint_begins) {
		l->saved_outside |=
			l->n_saves > 0 ||
			(effects & (BYPASS_ROLLS_BACK | BYPASS_ENDS)) ==
				BYPASS_ROLLS_BACK;
		l->by_savepoint = false;
		l->n_saves = 0;
	}
}

void local_rolled_back_to(struct treaty_at *at, struct bytes name)
{
	struct local *l = &at->local;
	size_t i = find_save(at, name);
	const bool known = i < l->n_saves;
	const size_t n_items = known ? l->saves[i].n_items : 0;

	/* What was set before the savepoint stays revocable. */
	note_rollback(at);
	/* The server has taken back whatever was joined or written since. */
	l->capture.is_current = l->capture.wrote = false;
	l->capture.entry = 0;
	if (l->seal == SEAL_CURRENT)
		l->seal = SEAL_OUTDATED;
	BACKEND_DO(at, rolled_back, at, known ? &l->saves[i] : NULL);
	if (!known && !l->saved_outside)
		return;
	local_truncate(at, n_items);
	/* InnoDB keeps the row locks from after the savepoint. */
	if (!at->server->keeps_row_locks &&
	    (!known || l->saves[i].n_kept < l->n_kept))
		l->n_kept = known ? l->saves[i].n_kept : 0;
	l->rows = l->n_counted = 0;
	l->n_saves = known ? i + 1 : 0;
}

bool local_release_may_commit(const struct treaty_at *at, struct bytes name)
{
	const struct local *l = &at->local;
	const size_t i = find_save(at, name);

	if (i < l->n_saves)
		return i == 0 && l->by_savepoint;
	return at->server->savepoint_begins && l->saved_outside &&
	       local_has_changes(l);
}

void local_released(struct treaty_at *at, struct bytes name)
{
	struct local *l = &at->local;
	size_t i = find_save(at, name);

	if (i < l->n_saves)
		l->n_saves = i;
	else if (l->saved_outside)
		l->n_saves = 0;
}
