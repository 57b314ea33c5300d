#include "rm-agent/at/session/commit.h"

#include "base/os/clock.h"
#include "rm-agent/at/session/branch_sql.h"
#include "rm-agent/at/session/home.h"
#include "rm-agent/at/session/kept_locks.h"
#include "rm-agent/at/session/row_marks.h"
#include "rm-agent/at/session/wait.h"
#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/at/text/glance.h"

#define READER_MS 500 /* SQLite: how long a COMMIT waits for one */

/* ---- the lock keys, and the branch ---- */

int local_lock_keys(const struct treaty_at *at, struct arena *arena,
		    struct lock_keys *k)
{
	struct bytes resource = bytes_of(at_resource_id(at->resource));
	char server[INSTANCE_TEXT_MAX] = "";
	int rc = lock_keys_init(k, arena, resource);

	k->common = at->link.beside_seata(at->link.ctx, resource);
	k->stored = at->link.seata;
	/* A Seata server keeps all locks of a branch in the branch's resource. */
	if (!at->link.seata)
		identity_lock_prefix(at_resource_identity(at->resource),
				     server);
	k->server =
		server[0] ? arena_bytes(arena, bytes_of(server)) : BYTES("");
	if (!k->server.data)
		rc = E_NOMEM;
	k->is_common = at->link.beside_seata;
	k->ctx = at->link.ctx;
	return rc;
}

int local_keep_keys(struct treaty_at *at, const struct lock_keys *k)
{
	struct local *l = &at->local;

	l->n_keys = 0;
	arena_reset(&l->key_arena);
	l->keys = arena_array(&l->key_arena, k->n + 1, sizeof *l->keys);
	if (!l->keys)
		return at_fail(at, E_NOMEM, "out of memory for lock keys");
	for (size_t i = 0; i < k->n; i++) {
		l->keys[i] = arena_bytes(&l->key_arena, k->keys[i]);
		if (!l->keys[i].data)
			return at_fail(at, E_NOMEM,
				       "out of memory for lock keys");
	}
	l->n_keys = k->n;
	l->n_shared = k->n_shared;
	return OK;
}

int local_keep_whole_key(struct treaty_at *at)
{
	struct bytes key;
	struct buf text;

	buf_init(&text, &at->call_arena.as_mem);
	lock_key_put_whole(&text, bytes_of(at_resource_id(at->resource)));
	key = buf_bytes(&text);
	return buf_error(&text) == OK
		       ? local_keep_keys(at, &(struct lock_keys){ .keys = &key,
								  .n = 1 })
		       : at_no_memory(at);
}

static int collect_keys(struct treaty_at *at, struct lock_keys *k)
{
	struct record *r = &at->local.record;
	int rc = local_lock_keys(at, &at->local.arena, k);

	k->labels = &at->local.labels;
	for (size_t i = 0; rc == OK && i < r->n_items; i++) {
		rc = lock_keys_add(k, &r->items[i].before);
		if (rc == OK)
			rc = lock_keys_add_after(k, &r->items[i].after);
	}
	/* Those that are wanted shared come last. */
	for (int shared = 0; shared <= 1; shared++)
		for (size_t i = 0; rc == OK && i < at->local.n_values; i++) {
			const struct value_lock *v = &at->local.values[i];

			if (v->shared == shared)
				rc = lock_keys_add_in(k, v->schema, v->key,
						      shared);
		}
	if (rc == E_UNSUPPORTED)
		return at_fail(at, rc,
			       "a key column folds values and the database "
			       "gave no text to lock by");
	return rc == OK ? OK : at_fail(at, rc, "out of memory for lock keys");
}

static bool is_conflict(int rc, const struct agent_conflict *c)
{
	return (rc == E_CONFLICT || rc == E_TIMEOUT || rc == E_DEADLOCK) &&
	       c->holder[0];
}

/* The coordinator's answer about the keys becomes the connection's error. */
static int fail_keys(struct treaty_at *at, int rc, const struct lock_keys *k,
		     const struct agent_conflict *c)
{
	if (!is_conflict(rc, c))
		return at_fail_agent(at, rc);
	return local_keep_keys(at, k) == OK ? at_fail_conflict(at, rc, c)
					    : E_NOMEM;
}

/* Goes on waiting for a holder that rolls back, if that has only kept locks on the rows. */
static int enlist_past_rollbacks(struct treaty_at *at, struct treaty_tx *tx,
				 struct agent_branch *b, uint64_t *branch,
				 struct agent_conflict *c)
{
	const uint64_t until_ms = clock_ms() + b->wait_ms;

	for (;;) {
		const int rc = at->link.enlist(at->link.ctx, tx, b, branch, c);
		uint64_t now_ms;

		if (rc != E_CONFLICT || !c->holder[0] ||
		    clock_ms() >= until_ms ||
		    !kept_locks_only_block(at, tx, b->lock_keys, b->n_lock_keys,
					   b->n_shared_keys))
			return rc;
		clock_sleep_ms(KEPT_LOCKS_POLL_MS);
		now_ms = clock_ms();
		b->wait_ms = now_ms < until_ms ? until_ms - now_ms : 0;
	}
}

static int enlist(struct treaty_at *at, struct treaty_tx *tx, uint64_t wait_ms,
		  uint64_t *branch, struct agent_conflict *c)
{
	struct lock_keys k = { 0 };
	char stamp[IDENTITY_STAMP_MAX], data[AT_BRANCH_DATA_MAX];
	struct agent_branch b = { .mode = MODE_AT, .wait_ms = wait_ms };
	int rc = collect_keys(at, &k);
	struct buf sql, labels, marks;

	if (rc == OK && kept_locks_add_keys(at, &k) != OK)
		rc = at_fail(at, E_NOMEM, "out of memory for lock keys");
	/* The one-trip UPDATE registers before it has an image. */
	b.only_locks = at->local.n_kept > 0 && !local_has_changes(&at->local);
	/* The images, and so the lock keys, are those of this global transaction. */
	REQUIRE(at->local.images && local_belongs_to(at, tx));
	REQUIRE(k.n_shared <= k.n);
	buf_init(&sql, &at->local.arena.as_mem);
	branch_sql_put(&sql, at);
	buf_init(&labels, &at->local.arena.as_mem);
	key_labels_encode(&at->local.labels, k.keys, k.n, &labels);
	buf_init(&marks, &at->local.arena.as_mem);
	/* Before postgres/one_trip.h has begun its transaction, the images have only keys. */
	if (rc == OK && !at->link.seata && db_state(at->db) != DB_IDLE)
		row_marks_put(&marks, &k, &at->local.record);
	if (rc == OK && (buf_error(&sql) != OK || buf_error(&labels) != OK ||
			 buf_error(&marks) != OK))
		rc = at_fail(at, E_NOMEM,
			     "out of memory for the branch's summary");
	if (rc == OK) {
		b.key_labels = buf_bytes(&labels);
		b.marks = buf_bytes(&marks);
		b.sql = buf_bytes(&sql);
		b.resource = bytes_of(at_resource_id(at->resource));
		/* Without an undo record, no failover and no new undo table can lose one. */
		if (!at->link.seata && !b.only_locks)
			b.participant = identity_stamp(
				at_resource_identity(at->resource), at->db,
				stamp);
		b.application_data =
			b.only_locks
				? BYTES(AT_ONLY_LOCKS_DATA)
				: at_resource_branch_data(at->resource, data);
		b.lock_keys = k.keys;
		b.n_lock_keys = k.n;
		b.n_shared_keys = k.n_shared;
		activity_note(at, SESSION_AT_COORDINATOR);
		rc = enlist_past_rollbacks(at, tx, &b, branch, c);
		activity_note(at, SESSION_RUNNING);
		/* Here nothing is unknown: it is rolled back. A branch that the coordinator may have
		 * finds nothing to undo. */
		if (rc == E_UNKNOWN)
			rc = at_fail_agent(at, E_TIMEOUT);
		else if (b.only_locks && kept_locks_are_needless(rc))
			rc = OK;
		else if (rc != OK)
			rc = fail_keys(at, rc, &k, c);
	}
	lock_keys_fini(&k);
	return rc;
}

int local_register(struct treaty_at *at, struct treaty_tx *tx, uint64_t wait_ms,
		   uint64_t *branch, struct agent_conflict *c)
{
	struct record *r = &at->local.record;
	struct bytes xid;
	int rc = local_has_changes(&at->local)
			 ? at_resource_check_durability(at->resource)
			 : OK;

	if (rc != OK)
		return at_fail_agent(at, rc);
	rc = enlist(at, tx, wait_ms, branch, c);
	if (rc != OK)
		return rc;
	/* A deferred transaction has its xid only now. */
	xid = arena_bytes(r->arena, bytes_of(at->link.xid(tx)));
	if (!xid.data)
		return at_fail(at, E_NOMEM, "out of memory for the undo row");
	r->xid = xid;
	r->branch = *branch;
	return OK;
}

int local_check_keys(struct treaty_at *at, struct treaty_tx *tx,
		     const struct lock_keys *k, struct agent_conflict *c)
{
	const int rc = k->n == 0
			       ? OK
			       : at_check_keys(at, tx, OWN_LOCKS_BLOCK, k->keys,
					       k->n, k->n_shared, 0, c);

	return rc == OK ? OK : fail_keys(at, rc, k, c);
}

int local_check(struct treaty_at *at, struct treaty_tx *tx,
		struct agent_conflict *c)
{
	struct lock_keys k = { 0 };
	int rc = collect_keys(at, &k);

	if (rc == OK)
		rc = local_check_keys(at, tx, &k, c);
	lock_keys_fini(&k);
	return rc;
}

bool local_rows_are_free(struct treaty_at *at, struct treaty_tx *tx)
{
	struct agent_conflict c = { 0 };
	struct lock_keys k = { 0 };
	int rc = at->local.images ? collect_keys(at, &k) : OK;

	if (rc == OK && k.n > 0)
		rc = at->link.lock_check(at->link.ctx, tx,
					 bytes_of(at_resource_id(at->resource)),
					 k.keys, k.n, k.n_shared, 0, &c);
	lock_keys_fini(&k);
	return rc == OK;
}

/* ---- the undo rows, and the commit ---- */

static int put_number(struct arena *arena, uint64_t n, struct value *out)
{
	*out = value_of_number(arena, n);
	return out->data.data ? OK : E_NOMEM;
}

/* The INSERT of one part of the undo record. */
static int part_stmt(struct treaty_at *at, const struct record_part *part,
		     size_t number, struct db_stmt *out)
{
	struct record *r = &at->local.record;
	struct arena *arena = &at->local.arena;
	struct value *v = arena_array(arena, 7, sizeof *v);
	const struct at_undo_sql *sql = at_resource_sql(at->resource);
	struct bytes coordinator = { 0 };
	bool looks;
	uint64_t tx;
	size_t n = 0;

	if (!v || xid_parse(r->xid, &coordinator, &tx) != OK)
		return at_fail(at, E_NOMEM, "out of memory for the undo row");
	if (at->link.seata)
		coordinator = BYTES(HOME_SEATA);
	looks = at_resource_has_home(at->resource) &&
		!bytes_equal(coordinator, at->local.home);
	v[n++] = (struct value){ VALUE_TEXT, r->xid };
	if (looks)
		v[n++] = (struct value){ VALUE_TEXT, coordinator };
	if (put_number(arena, r->branch, &v[n++]) != OK ||
	    put_number(arena, number, &v[n++]) != OK)
		return at_fail(at, E_NOMEM, "out of memory for the undo row");
	v[n++] = (struct value){ VALUE_TEXT, part->context };
	v[n++] = (struct value){ VALUE_BYTES, part->info };
	v[n++] = (struct value){ VALUE_INT, BYTES("0") };
	*out = (struct db_stmt){
		.sql = bytes_of(sql->text[looks ? UNDO_LOG_INSERT_AT_HOME
						: UNDO_LOG_INSERT]),
		.params = v,
		.n_params = n,
		.keep = true,
	};
	return OK;
}

/* The row beside it, if one is wanted. */
static int guard_stmt(struct treaty_at *at, struct db_stmt *out, size_t *n)
{
	const struct at_undo_sql *guard = at_resource_guard(at->resource);
	struct record *r = &at->local.record;
	struct value *v;

	if (!guard)
		return OK;
	v = arena_array(&at->local.arena, 3, sizeof *v);
	if (!v || put_number(&at->local.arena, r->branch, &v[1]) != OK)
		return at_fail(at, E_NOMEM, "out of memory for the undo row");
	v[0] = (struct value){ VALUE_TEXT, r->xid };
	v[2] = (struct value){ VALUE_INT, BYTES("0") };
	out[(*n)++] = (struct db_stmt){
		.sql = bytes_of(guard->text[UNDO_SEATA_PUT]),
		.params = v,
		.n_params = 3,
		.keep = true,
	};
	return OK;
}

/* The statements that write the undo record. */
static int undo_stmts(struct treaty_at *at, struct db_stmt **out, size_t *n)
{
	struct record_limits limits = record_limits_default();
	struct record_parts parts;
	struct buf why;
	int rc;

	REQUIRE(at->local.record.n_items > 0 && !at->local.seal);
	buf_init(&why, at->mem);
	rc = record_encode(&at->local.record, &limits, &at->local.arena, &parts,
			   &why);
	if (rc != OK)
		rc = at_fail(at, rc, "the undo record cannot be written: %s",
			     why.len ? buf_text(&why) : err_name(rc));
	buf_fini(&why);
	if (rc != OK)
		return rc;
	*n = parts.n;
	*out = arena_array(&at->local.arena, parts.n + 1, sizeof **out);
	if (!*out)
		return at_fail(at, E_NOMEM, "out of memory for the undo row");
	for (size_t i = 0; rc == OK && i < parts.n; i++)
		rc = part_stmt(at, &parts.parts[i], i + 1, &(*out)[i]);
	return rc == OK ? guard_stmt(at, *out, n) : rc;
}

static const char *const insert[] = { "INSERT", NULL };

static int undo_failed(struct treaty_at *at, const struct db_stmt *stmt, int rc)
{
	struct bytes xid = at->local.record.xid;
	int home;

	if (BACKEND(at, explain_commit, at) != OK)
		return E_UNSUPPORTED;
	if (!glance_starts(stmt->sql, insert))
		return at_fail_db(at, rc, "committing the local transaction");
	home = home_failed(at);
	if (home != OK)
		return home;
	if (db_error(at->db)->class == DB_CONSTRAINT)
		return at_fail(at, E_STATE,
			       "the global transaction %.*s was rolled back "
			       "before this branch committed",
			       SPAN(xid));
	return at_fail_db(at, rc, "writing the undo row");
}

static int run_stmts(struct treaty_at *at, const struct db_stmt *stmts,
		     size_t n)
{
	struct db_result r;

	for (size_t i = 0; i < n; i++) {
		int rc = db_exec(at->db, &stmts[i], &at->local.arena, &r);

		if (rc != OK)
			return undo_failed(at, &stmts[i], rc);
		if (at->dialect == DIALECT_SQLITE && i == 0 &&
		    r.affected == 0 && glance_starts(stmts[i].sql, insert))
			return at_fail(
				at, E_UNSUPPORTED,
				"refused: SQLite ignored the INSERT of the undo record; let the authorizer allow writes to the undo table");
	}
	return OK;
}

int local_unknown(struct treaty_at *at)
{
	struct bytes xid = at->local.record.xid;

	if (at->server->interrupt_is_unclear &&
	    db_error(at->db)->class == DB_CANCELLED)
		return at_fail(
			at, E_UNKNOWN,
			"the local COMMIT was interrupted and may have taken effect; roll back the global transaction");
	if (at->local.images && db_state(at->db) != DB_GONE)
		return at_fail(
			at, E_UNKNOWN,
			"the local COMMIT failed, but may have taken effect; roll back the global transaction %.*s (%s)",
			SPAN(xid), db_error(at->db)->message);
	if (!at->local.images)
		return at_fail(at, E_UNKNOWN,
			       "the connection was lost while committing: it "
			       "happened or not");

	return at_fail(at, E_UNKNOWN,
		       "the connection was lost while committing the local "
		       "transaction: it happened or not; roll back the global "
		       "transaction %.*s, which finds out",
		       SPAN(xid));
}

/* Undo rows and our own COMMIT. */
static int commit_own(struct treaty_at *at, const struct db_stmt *stmts,
		      size_t n)
{
	uint64_t since_ms = clock_ms();
	size_t failed = n;
	int rc;

	if (at->dialect == DIALECT_SQLITE) {
		rc = run_stmts(at, stmts, n);
		if (rc != OK)
			return rc;
		rc = db_commit(at->db);
	} else {
		rc = db_commit_after(at->db, stmts, n, &at->local.arena,
				     &failed);
	}

	/* SQLite: a reader is in the way; it is soon gone. Each try may take as
	 * long as the application's busy timeout. */
	while (rc == E_AGAIN && failed == n &&
	       clock_ms() - since_ms < READER_MS) {
		clock_sleep_ms(5);
		rc = db_commit(at->db);
	}
	if (rc == E_UNKNOWN)
		return local_unknown(at);
	if (rc != OK && failed < n)
		return undo_failed(at, &stmts[failed], rc);
	return at_db_code(at, rc, "committing the local transaction");
}

/* Undo rows and the application's COMMIT in its own shape. */
static int commit_theirs(struct treaty_at *at, const struct db_stmt *stmts,
			 size_t n, struct at_run *run)
{
	struct at_ahead ahead = { .n = 0 };
	struct at_done done = { 0 };
	int rc = OK;

	if (run->shape.takes_ahead && n <= AT_AHEAD_MAX)
		for (; ahead.n < n; ahead.n++)
			ahead.stmts[ahead.n] = stmts[ahead.n];
	else
		rc = run_stmts(at, stmts, n);
	if (rc != OK)
		return rc;
	run->request.ahead = ahead.n > 0 ? &ahead : NULL;
	rc = run->run(run, BYTES(""), false, &at->local.arena, &done);
	run->request.ahead = NULL;
	if (rc == E_CLOSED || (rc != OK && db_commit_is_unclear(at->db)))
		return local_unknown(at);
	if (rc != OK && ahead.done < ahead.n)
		return undo_failed(at, &stmts[ahead.done], rc);
	if (rc != OK && !run->result.native)
		return at_fail_db(at, rc, "committing the local transaction");
	return rc;
}

/* Deletes the undo rows of a sealed transaction, so that it commits as a new branch. */
static int withdraw_branch(struct treaty_at *at)
{
	struct local *l = &at->local;
	const struct at_undo_sql *sql = at_resource_sql(at->resource);
	const struct changes_mark mark = changes_mark(at);
	struct value key[2] = { { VALUE_TEXT, l->record.xid } };
	const struct db_stmt stmt = { .sql = bytes_of(
					      sql->text[UNDO_LOG_DELETE]),
				      .params = key,
				      .n_params = 2 };
	int rc;

	local_unseal(at);
	if (put_number(&l->arena, l->record.branch, &key[1]) != OK)
		return at_fail(at, E_NOMEM, "out of memory for the undo row");
	rc = run_stmts(at, &stmt, 1);
	changes_restore(at, mark);
	return rc;
}

/* After these errors SQLite's transaction goes on: a reader is in the way of the commit,
 * or RELEASE names an unknown savepoint. */
static bool keeps_transaction(const struct db_error *e)
{
	return e->class == DB_LOCK_TIMEOUT ||
	       strstr(e->message, "no such savepoint");
}

static int end_unknown_commit(struct treaty_at *at)
{
	local_end_pending(at, PENDING_FAILED);
	/* MySQL may have rejected the COMMIT and kept the transaction. */
	if (db_state(at->db) == DB_IN_TX)
		local_abandon(at);
	else
		local_reset(at);
	return E_UNKNOWN;
}

int local_commit(struct treaty_at *at, struct at_run *run)
{
	int rc =
		run ? commit_theirs(at, NULL, 0, run) : commit_own(at, NULL, 0);

	return rc == E_UNKNOWN ? end_unknown_commit(at) : rc;
}

/* A waiter keeps its row locks here, so a row's waiters give way one after the other. */
#define QUEUEING_COMMIT_WAIT_MS 20

int local_finish(struct treaty_at *at, uint64_t wait_ms, struct at_run *run,
		 struct agent_conflict *c)
{
	struct local *l = &at->local;
	struct treaty_tx *tx = at->link.current(at->link.ctx);
	const bool explicit = local_is_open(at);
	bool branch_wanted = local_has_changes(l);
	bool may_go_on = false; /* with its undo record written */
	struct db_stmt *undo = NULL;
	uint64_t branch = 0;
	size_t n_undo = 0;
	int rc = OK;

	c->holder[0] = '\0';
	if (at->queues && wait_ms > QUEUEING_COMMIT_WAIT_MS)
		wait_ms = QUEUEING_COMMIT_WAIT_MS;
	/* Capture has a commit of its own. */
	REQUIRE(!l->capture.has_joined);
	if (l->state == LOCAL_OWN_DUE) { /* nothing was done at all */
		local_reset(at);
		return OK;
	}
	if (l->seal == SEAL_OUTDATED)
		rc = withdraw_branch(at);
	if (rc == OK && branch_wanted && !l->seal) {
		if (!local_belongs_to(at, tx))
			rc = at_fail(at, E_STATE,
				     "the local transaction belongs to a "
				     "global transaction that is no longer "
				     "bound to this thread; it is rolled back");
		if (rc == OK)
			rc = local_register(at, tx, wait_ms, &branch, c);
		if (rc == OK)
			rc = undo_stmts(at, &undo, &n_undo);
	} else if (rc == OK && l->n_kept > 0 && local_belongs_to(at, tx)) {
		rc = local_register(at, tx, wait_ms, &branch, c);
	}
	if (rc == OK)
		rc = BACKEND(at, before_commit, at, &undo, &n_undo);
	if (rc == OK) {
		const struct changes_mark mark = changes_mark(at);

		/* No change commits without its undo record. */
		REQUIRE(!branch_wanted || l->seal || n_undo > 0);
		rc = run ? commit_theirs(at, undo, n_undo, run)
			 : commit_own(at, undo, n_undo);
		changes_restore(at, mark);
		may_go_on = rc == OK || (rc != E_UNSUPPORTED &&
					 keeps_transaction(db_error(at->db)));
		if (rc == E_UNKNOWN)
			return end_unknown_commit(at);
	}
	/* SQLite: the application may say COMMIT again, or it has released an inner savepoint. */
	if (run && db_sqlite(at->db) && (branch || l->seal || rc != OK) &&
	    may_go_on && db_state(at->db) == DB_IN_TX) {
		if (branch)
			local_seal(at);
		return rc;
	}
	if (rc != OK) {
		if (l->seal)
			local_unseal(at);
		else if (branch)
			at->link.failed(at->link.ctx, tx, branch);
		local_abandon(at);
		if (explicit)
			local_move(at, LOCAL_EV_REFUSE);
		return rc;
	}
	at->stats.branches += branch_wanted || branch;
	local_end_pending(at, PENDING_DONE);
	local_reset(at);
	return OK;
}

int at_finish_own(struct treaty_at *at)
{
	struct agent_conflict c = { 0 };

	return local_finish(at, EXPLICIT_WAIT_MS, NULL, &c);
}
