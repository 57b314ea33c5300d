#include "rm-agent/barrier/barrier_rule.h"

#include "rm-agent/agent.h"
#include "rm-agent/barrier/barrier_result.h"
#include "rm-agent/barrier/barrier_sql.h"

#include <stdio.h>

/*
 * The rule, on whichever database:
 *
 *   insert the origin's row (of a cancel: the try's), with our op as reason
 *   insert our own row
 *
 *   origin inserted      it never ran and, with its row taken, never will
 *   own not inserted     somebody was here: we ourselves (duplicate), or who
 *                        undoes us (suspended); the row's reason says which
 *   else                 run
 *
 * Both inserts meet the unique index, so the second of two local transactions
 * waits there for the end of the first. They are made in one order, origin
 * first, so that two cancels cannot wait for each other. MySQL and MariaDB
 * have the other order; see insert_own_first().
 */

struct asking {
	struct db *db;
	struct arena arena;
	const char *table;
	struct bytes insert, reason; /* SQL */
};

static const char *table_of(const char *table)
{
	return table ? table : "barrier";
}

/* ---- errors ---- */

static int db_failed(const struct asking *a, int rc, const char *what,
		     const char *gid)
{
	return agent_fail(rc, "barrier in %s, %s%s%s: %s", a->table, what,
			  gid ? " of " : "", gid ? gid : "",
			  rc == E_NOMEM ? "out of memory"
					: db_error(a->db)->message);
}

/* ---- statements ---- */

static struct bytes sql_of(struct asking *a,
			   void (*write)(struct buf *, enum dialect,
					 const char *))
{
	struct buf b;

	buf_init(&b, &a->arena.as_mem);
	write(&b, db_dialect(a->db), a->table);
	return buf_error(&b) == OK ? buf_bytes(&b) : (struct bytes){ 0 };
}

static struct value text(const char *s)
{
	return (struct value){ VALUE_TEXT, bytes_of(s) };
}

/* trans_type, gid, branch_id, op, barrier_id, reason; NULL: no memory. */
static struct value *row_of(struct asking *a, const struct treaty_barrier *b,
			    const char *op, const char *reason)
{
	struct value *v = arena_array(&a->arena, 6, sizeof *v);
	struct buf number;

	buf_init(&number, &a->arena.as_mem);
	buf_printf(&number, "%02u", b->number ? b->number : 1);
	if (!v || buf_error(&number) != OK)
		return NULL;
	v[0] = text(b->trans_type);
	v[1] = text(b->gid);
	v[2] = text(b->branch_id);
	v[3] = text(op);
	v[4] = (struct value){ VALUE_TEXT, buf_bytes(&number) };
	v[5] = text(reason);
	return v;
}

static int asking_init(struct asking *a, struct db *db, const char *table)
{
	a->db = db;
	a->table = table_of(table);
	arena_init(&a->arena, &mem_heap, 4096);
	a->insert = sql_of(a, barrier_sql_insert);
	a->reason = sql_of(a, barrier_sql_reason);
	if (a->insert.len && a->reason.len)
		return OK;
	arena_fini(&a->arena);
	return agent_fail(E_NOMEM, "barrier: out of memory");
}

enum row_column { COLUMN_REASON, COLUMN_TRANS_TYPE };

/* Reads a column of the stored row that has the key of `row`. */
static int read_column(struct asking *a, const struct value *row,
		       enum row_column column, struct bytes *out)
{
	const struct db_stmt stmt = { .sql = a->reason,
				      .params = row + 1,
				      .n_params = 4 };
	const char *gid = (const char *)row[1].data.data;
	struct db_result r;
	int rc = db_exec(a->db, &stmt, &a->arena, &r);

	if (rc != OK)
		return db_failed(a, rc, "reading the row", gid);
	if (r.n_rows != 1)
		return agent_fail(E_CONFLICT,
				  "barrier in %s: the row of %s was there and "
				  "is gone; run the local transaction again",
				  a->table, gid);
	*out = db_value(&r, 0, column).data;
	return OK;
}

/* ---- the rule ---- */

struct inserted {
	bool origin;
	bool own;
};

static int insert_both(struct asking *a, const struct treaty_barrier *b,
		       struct inserted *out)
{
	const struct value *own = row_of(a, b, b->op, b->op);
	const char *origin = barrier_origin(b->op);
	struct db_stmt stmts[2];
	struct db_result done[2];
	size_t n = 0, n_done = 0;
	int rc;

	if (origin)
		stmts[n++] =
			(struct db_stmt){ .sql = a->insert,
					  .params = row_of(a, b, origin, b->op),
					  .n_params = 6 };
	stmts[n++] = (struct db_stmt){ .sql = a->insert,
				       .params = own,
				       .n_params = 6 };
	if (!own || !stmts[0].params)
		return agent_fail(E_NOMEM, "barrier: out of memory");
	/* A first pipeline costs PostgreSQL's driver a look at the session. */
	rc = origin ? db_exec_all(a->db, stmts, n, &a->arena, done, &n_done)
		    : db_exec(a->db, stmts, &a->arena, done);
	if (rc != OK)
		return db_failed(a, rc, b->op, b->gid);
	out->origin = origin && done[0].affected > 0;
	out->own = done[n - 1].affected > 0;
	return OK;
}

/*
 * On MySQL an ignored insert blocks all other inserts until the commit, so a locking read
 * looks for the origin. If the origin is missing, that read locks a gap. The own row comes
 * first and bounds the gap; otherwise the fences of neighbouring xids would deadlock.
 */
static int insert_own_first(struct asking *a, const struct treaty_barrier *b,
			    struct inserted *out)
{
	const struct value *own = row_of(a, b, b->op, b->op);
	const struct value *fence = row_of(a, b, barrier_origin(b->op), b->op);
	struct db_stmt insert = { .sql = a->insert, .n_params = 6 };
	struct db_stmt find = { .sql = a->reason, .n_params = 4 };
	struct db_result r;
	int rc;

	if (!own || !fence)
		return agent_fail(E_NOMEM, "barrier: out of memory");
	insert.params = own;
	find.params = fence + 1;
	rc = db_exec(a->db, &insert, &a->arena, &r);
	out->own = rc == OK && r.affected > 0;
	if (out->own)
		rc = db_exec(a->db, &find, &a->arena, &r);
	if (out->own && rc == OK && r.n_rows == 0) {
		insert.params = fence;
		rc = db_exec(a->db, &insert, &a->arena, &r);
		out->origin = rc == OK && r.affected > 0;
	}
	return rc == OK ? OK : db_failed(a, rc, b->op, b->gid);
}

static int judge(struct asking *a, const struct treaty_barrier *b,
		 enum treaty_barrier_verdict *verdict)
{
	struct inserted inserted = { 0 };
	int rc = db_dialect(a->db) == DIALECT_MYSQL && barrier_origin(b->op)
			 ? insert_own_first(a, b, &inserted)
			 : insert_both(a, b, &inserted);

	if (rc != OK)
		return rc;
	if (!inserted.own)
		return barrier_taken(a->db, b, b->op, verdict);
	*verdict = inserted.origin ? TREATY_BARRIER_EMPTY : TREATY_BARRIER_RUN;
	return OK;
}

/*
 * A confirm also inserts the cancel's row, so that only one of the two can run.
 * Inserting the try's row waits for a try in flight, and succeeds if there was none.
 * On MySQL an ignored insert blocks all other inserts until the commit, so there a
 * locking read looks for the try, and no insert follows an ignored one.
 */
static int judge_confirm(struct asking *a, const struct treaty_barrier *b,
			 bool require_try, enum treaty_barrier_verdict *verdict)
{
	enum { CANCEL, CONFIRM, TRY, ROWS };
	static const char *const ops[ROWS] = { "cancel", "confirm", "try" };
	const size_t n = require_try ? ROWS : ROWS - 1;
	const bool mysql = db_dialect(a->db) == DIALECT_MYSQL;
	struct db_stmt stmts[ROWS] = { 0 };
	struct db_result done[ROWS] = { 0 };
	struct bytes ended_by = BYTES("confirm");
	size_t n_done = 0;
	int rc;

	for (size_t i = 0; i < n; i++) {
		stmts[i] =
			(struct db_stmt){ .sql = a->insert,
					  .params = row_of(a, b, ops[i], b->op),
					  .n_params = 6 };
		if (!stmts[i].params)
			return agent_fail(E_NOMEM, "barrier: out of memory");
	}
	if (mysql && require_try)
		stmts[TRY] = (struct db_stmt){ .sql = a->reason,
					       .params = stmts[TRY].params + 1,
					       .n_params = 4 };
	rc = db_exec_all(a->db, stmts, mysql ? 1 : n, &a->arena, done, &n_done);
	if (rc == OK && mysql && done[CANCEL].affected > 0)
		rc = db_exec_all(a->db, stmts + 1, n - 1, &a->arena, done + 1,
				 &n_done);
	if (rc != OK)
		return db_failed(a, rc, b->op, b->gid);
	if (done[CANCEL].affected == 0)
		rc = read_column(a, stmts[CANCEL].params, COLUMN_REASON,
				 &ended_by);
	if (rc != OK)
		return rc;
	if (!bytes_equal(ended_by, BYTES("confirm")))
		*verdict = TREATY_BARRIER_SUSPENDED;
	else if (done[CONFIRM].affected == 0)
		*verdict = TREATY_BARRIER_DUPLICATE;
	else if (!require_try ||
		 (mysql ? done[TRY].n_rows > 0 : done[TRY].affected == 0))
		*verdict = TREATY_BARRIER_RUN;
	else
		return barrier_fail_untried(b);
	return OK;
}

int barrier_fail_untried(const struct treaty_barrier *b)
{
	return agent_fail(
		E_NOTFOUND,
		"barrier in %s: branch %s of %s has no successful try to confirm; "
		"run the try and retry, or resolve the branch by hand",
		table_of(b->table), b->branch_id, b->gid);
}

int barrier_taken(struct db *db, const struct treaty_barrier *b, const char *op,
		  enum treaty_barrier_verdict *verdict)
{
	struct bytes reason = { 0 };
	const struct value *row;
	struct asking a;
	int rc = asking_init(&a, db, b->table);

	if (rc != OK)
		return rc;
	row = row_of(&a, b, op, b->op);
	rc = row ? read_column(&a, row, COLUMN_REASON, &reason)
		 : agent_fail(E_NOMEM, "barrier: out of memory");
	if (rc == OK)
		*verdict = bytes_equal(reason, bytes_of(b->op))
				   ? TREATY_BARRIER_DUPLICATE
				   : TREATY_BARRIER_SUSPENDED;
	arena_fini(&a.arena);
	return rc;
}

int barrier_need_transaction(struct db *db)
{
	enum db_state state = db_state(db);

	if (state == DB_IN_TX || (state == DB_IDLE && !db_autocommit(db)))
		return OK;
	if (state == DB_GONE)
		return agent_fail(E_CLOSED, "barrier: the connection is lost");
	return agent_fail(E_STATE, "barrier: %s",
			  state == DB_IDLE
				  ? "no local transaction is open; begin one, "
				    "or the row would be committed without "
				    "the work"
			  : state == DB_FAILED
				  ? "the local transaction has failed; roll "
				    "it back"
				  : "the connection is in use by a statement "
				    "or a pipeline");
}

static int enter_barrier(struct db *db, const struct treaty_barrier *b,
			 bool require_try, enum treaty_barrier_verdict *verdict)
{
	struct asking a;
	int rc = barrier_need_transaction(db);

	if (rc == OK)
		rc = asking_init(&a, db, b->table);
	if (rc != OK)
		return rc;
	rc = strcmp(b->op, "confirm") == 0
		     ? judge_confirm(&a, b, require_try, verdict)
		     : judge(&a, b, verdict);
	arena_fini(&a.arena);
	return rc;
}

int barrier_call(struct db *db, const struct treaty_barrier *b,
		 enum treaty_barrier_verdict *verdict)
{
	return enter_barrier(db, b, false, verdict);
}

int barrier_call_tried(struct db *db, const struct treaty_barrier *b,
		       enum treaty_barrier_verdict *verdict)
{
	return enter_barrier(db, b, true, verdict);
}

/* ---- one id, several contents ---- */

/*
 * Two rows: the one that barrier_call() would insert, which keeps its callers out,
 * and one with the digest as barrier_id. The first has this trans_type, which is
 * not part of the key and which barrier_call() never reads. With any other, the
 * row comes from barrier_call(), and the content that ran is unknown.
 */
#define BY_CONTENT "by-content"

static int judge_content(struct asking *a, const struct treaty_barrier *b,
			 const char *digest,
			 enum treaty_barrier_verdict *verdict)
{
	struct value *id = row_of(a, b, b->op, b->op);
	struct value *content = row_of(a, b, b->op, b->op);
	const struct db_stmt stmts[] = {
		{ .sql = a->insert, .params = id, .n_params = 6 },
		{ .sql = a->insert, .params = content, .n_params = 6 },
	};
	struct bytes writer = BYTES(BY_CONTENT);
	struct db_result done[2];
	char barrier_id[46];
	size_t n_done = 0;
	int rc;

	if (!id || !content)
		return agent_fail(E_NOMEM, "barrier: out of memory");
	/* The letter keeps a digest from being a barrier's number. */
	(void)snprintf(barrier_id, sizeof barrier_id, "c%s", digest);
	id[0] = text(BY_CONTENT);
	content[4] = text(barrier_id);
	rc = db_exec_all(a->db, stmts, 2, &a->arena, done, &n_done);
	if (rc != OK)
		return db_failed(a, rc, b->op, b->gid);
	if (done[0].affected == 0 && done[1].affected > 0)
		rc = read_column(a, id, COLUMN_TRANS_TYPE, &writer);
	if (rc == OK)
		*verdict =
			done[1].affected > 0 &&
					bytes_equal(writer, BYTES(BY_CONTENT))
				? TREATY_BARRIER_RUN
				: TREATY_BARRIER_DUPLICATE;
	return rc;
}

int barrier_content(struct db *db, const struct treaty_barrier *b,
		    const char *digest, enum treaty_barrier_verdict *verdict)
{
	struct asking a;
	int rc = barrier_need_transaction(db);

	if (rc == OK)
		rc = asking_init(&a, db, b->table);
	if (rc != OK)
		return rc;
	rc = judge_content(&a, b, digest, verdict);
	arena_fini(&a.arena);
	return rc;
}

/* ---- the message's question ---- */

static int need_idle(struct db *db, const char *what)
{
	enum db_state state = db_state(db);

	if (state == DB_IDLE)
		return OK;
	if (state == DB_GONE)
		return agent_fail(E_CLOSED, "barrier: the connection is lost");
	return agent_fail(E_STATE,
			  "barrier: a local transaction is open on the "
			  "connection (or it is in use); %s needs one of its "
			  "own",
			  what);
}

/* Within a local transaction of ours. */
static int look(struct asking *a, const struct treaty_barrier *b,
		enum treaty_prepared *out)
{
	const struct value *row = row_of(a, b, b->op, "rollback");
	const struct db_stmt stmt = { .sql = a->insert,
				      .params = row,
				      .n_params = 6 };
	struct db_result done;
	struct bytes reason;
	int rc;

	if (!row)
		return agent_fail(E_NOMEM, "barrier: out of memory");
	rc = db_exec(a->db, &stmt, &a->arena, &done);
	if (rc != OK)
		return db_failed(a, rc, "the question", b->gid);
	rc = read_column(a, row, COLUMN_REASON, &reason);
	if (rc == OK)
		*out = bytes_equal(reason, BYTES("rollback"))
			       ? TREATY_PREPARED_ABORTED
			       : TREATY_PREPARED_COMMITTED;
	return rc;
}

static int ask(struct asking *a, const struct treaty_barrier *b,
	       const char *first, enum treaty_prepared *out)
{
	enum treaty_prepared found = TREATY_PREPARED_ABORTED;
	int rc = db_begin(a->db);

	if (rc == OK && first)
		rc = db_command(a->db, first);
	if (rc != OK) {
		rc = db_failed(a, rc, "beginning to ask", b->gid);
		(void)!db_rollback(a->db);
		return rc;
	}
	rc = look(a, b, &found);
	if (rc == OK) {
		rc = db_commit(a->db);
		if (rc != OK)
			(void)db_failed(a, rc, "the answer", b->gid);
	}
	if (rc == OK)
		*out = found;
	else
		(void)!db_rollback(a->db); /* if it is still open */
	return rc;
}

int barrier_query(struct db *db, const struct treaty_barrier *b,
		  const char *first, enum treaty_prepared *out)
{
	struct asking a;
	int rc = need_idle(db, "the question");

	if (rc == OK)
		rc = asking_init(&a, db, b->table);
	if (rc != OK)
		return rc;
	rc = ask(&a, b, first, out);
	arena_fini(&a.arena);
	return rc;
}

/* ---- the table ---- */

/* PostgreSQL's IF NOT EXISTS does not wait for who creates it just now: then
 * it fails, and the second time it is there. */
static int command_twice(struct db *db, const char *sql)
{
	int rc = db_command(db, sql);

	return rc == OK || rc == E_CLOSED ? rc : db_command(db, sql);
}

int barrier_create(struct db *db, const char *table)
{
	struct asking a = { .db = db, .table = table_of(table) };
	struct buf sql;
	bool exists;
	int rc = need_idle(db, "creating the table");

	if (rc != OK)
		return rc;
	rc = barrier_table_exists(db, a.table, &exists);
	if (rc != OK)
		return db_failed(&a, rc, "looking for it", NULL);
	buf_init(&sql, &mem_heap);
	for (unsigned i = 0; rc == OK && !exists; i++) {
		buf_clear(&sql);
		if (!barrier_sql_create(&sql, db_dialect(db), a.table, i))
			break;
		rc = buf_error(&sql);
		if (rc == OK)
			rc = command_twice(db, buf_text(&sql));
		if (rc != OK)
			(void)db_failed(&a, rc, "creating it", NULL);
	}
	buf_fini(&sql);
	if (rc == OK)
		barrier_result_create(db, table);
	return rc;
}

int barrier_purge(struct db *db, const char *table, uint64_t older_than_s,
		  uint32_t rows_max, uint64_t *n)
{
	struct asking a = { .db = db, .table = table_of(table) };
	struct db_result done = { 0 };
	struct db_stmt stmt = { 0 };
	struct buf sql;
	int rc = need_idle(db, "the purge");

	if (rc != OK)
		return rc;
	if (rows_max == 0)
		rows_max = 10000;
	arena_init(&a.arena, &mem_heap, 0);
	buf_init(&sql, &a.arena.as_mem);
	barrier_sql_purge(&sql, db_dialect(db), a.table, older_than_s,
			  rows_max);
	stmt.sql = buf_bytes(&sql);
	rc = buf_error(&sql);
	if (rc == OK)
		rc = db_exec(db, &stmt, &a.arena, &done);
	if (rc != OK)
		(void)db_failed(&a, rc, "purging", NULL);
	else if (n)
		*n = done.affected;
	if (rc == OK)
		barrier_result_purge(db, table, older_than_s, rows_max);
	arena_fini(&a.arena);
	return rc;
}
