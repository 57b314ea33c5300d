#include "rm-agent/barrier/barrier_claim.h"

#include "base/buf.h"
#include "rm-agent/agent.h"
#include "rm-agent/barrier/barrier_rule.h"
#include "rm-agent/barrier/barrier_sql.h"
#include "rm-agent/db/my/my.h"

#include <poll.h>

#define CLAIM_PAUSE_MS 20
#define CLAIM_ATTEMPTS 50

static int fail_in_progress(const struct treaty_barrier *b)
{
	return agent_fail(
		E_TIMEOUT,
		"barrier: an earlier call for branch %s of %s is still running; "
		"roll back and ask for a retry",
		b->branch_id, b->gid);
}

static int fail_to_claim(struct db *db, int rc, const struct treaty_barrier *b)
{
	return agent_fail(rc, "barrier: locking branch %s of %s: %s",
			  b->branch_id, b->gid,
			  rc == E_NOMEM ? "out of memory"
					: db_error(db)->message);
}

static const char *table_of(const struct treaty_barrier *b)
{
	return b->table ? b->table : "barrier";
}

/* A compensation has its action's key. */
static void put_lock_key(struct buf *key, const struct treaty_barrier *b)
{
	buf_printf(key, "%s %s %s", b->gid, b->branch_id,
		   strcmp(b->op, "compensate") == 0 ? "action" : b->op);
	if (b->number > 1)
		buf_printf(key, " %u", b->number);
}

/* Takes an advisory lock until the transaction ends. */
static int lock_work(struct db *db, const struct treaty_barrier *b)
{
	struct db_result locked = { 0 };
	struct arena arena;
	struct buf sql, key;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&sql, &arena.as_mem);
	buf_init(&key, &arena.as_mem);
	buf_printf(&sql, "SELECT 1 WHERE " BARRIER_CLAIM_PG, table_of(b));
	put_lock_key(&key, b);
	rc = buf_error(&sql) != OK ? buf_error(&sql) : buf_error(&key);
	for (int i = 0; rc == OK && !locked.n_rows && i < CLAIM_ATTEMPTS; i++) {
		const struct value param = { VALUE_TEXT, buf_bytes(&key) };
		const struct db_stmt stmt = { .sql = buf_bytes(&sql),
					      .params = &param,
					      .n_params = 1 };

		if (i > 0)
			(void)poll(NULL, 0, CLAIM_PAUSE_MS);
		rc = db_exec(db, &stmt, &arena, &locked);
	}
	arena_fini(&arena);
	if (rc != OK)
		return fail_to_claim(db, rc, b);
	return locked.n_rows ? OK : fail_in_progress(b);
}

/* MySQL has no lock that ends with the transaction, and a second is its shortest wait. */
#define SHORTEN_LOCK_WAIT                                                      \
	"SET @treaty_lock_wait = COALESCE(@treaty_lock_wait, "                 \
	"@@innodb_lock_wait_timeout), innodb_lock_wait_timeout = 1"
#define RESTORE_LOCK_WAIT                                                      \
	"SET innodb_lock_wait_timeout = CAST(@treaty_lock_wait AS UNSIGNED), " \
	"@treaty_lock_wait = NULL"

/* ---- a first call in one round trip, with the rows and locks of barrier_rule.c ---- */

struct first_call {
	struct db *db;
	const struct treaty_barrier *b;
	struct barrier_rows rows;
	bool waits; /* for an earlier call, instead of claiming the branch */
	bool undecided; /* the statements must run one by one */
	enum treaty_barrier_verdict verdict;
	struct arena arena;
};

static int fail_to_insert(const struct first_call *c, int rc)
{
	return agent_fail(rc, "barrier in %s, %s of %s: %s", table_of(c->b),
			  c->b->op, c->b->gid,
			  rc == E_NOMEM ? "out of memory"
					: db_error(c->db)->message);
}

static bool has_op(const struct db_result *inserted, const char *op)
{
	for (size_t i = 0; op && i < inserted->n_rows; i++)
		if (bytes_equal(db_value(inserted, i, 0).data, bytes_of(op)))
			return true;
	return false;
}

static int insert_claimed(struct first_call *c, struct db_result *inserted)
{
	const struct treaty_barrier *b = c->b;
	struct buf sql, key, number;

	buf_init(&sql, &c->arena.as_mem);
	buf_init(&key, &c->arena.as_mem);
	buf_init(&number, &c->arena.as_mem);
	barrier_sql_insert_claimed(&sql, table_of(b), &c->rows);
	put_lock_key(&key, b);
	buf_printf(&number, "%02u", b->number ? b->number : 1);
	if (buf_error(&sql) != OK || buf_error(&key) != OK ||
	    buf_error(&number) != OK)
		return E_NOMEM;
	const struct value params[] = {
		{ VALUE_TEXT, buf_bytes(&key) },
		{ VALUE_TEXT, bytes_of(b->trans_type) },
		{ VALUE_TEXT, bytes_of(b->gid) },
		{ VALUE_TEXT, bytes_of(b->branch_id) },
		{ VALUE_TEXT, buf_bytes(&number) },
		{ VALUE_TEXT, bytes_of(b->op) },
	};
	const struct db_stmt stmt = { .sql = buf_bytes(&sql),
				      .params = params,
				      .n_params = ARRAY_LEN(params) };

	return db_exec(c->db, &stmt, &c->arena, inserted);
}

static int first_call_pg(struct first_call *c)
{
	struct db_result inserted;
	int rc = insert_claimed(c, &inserted);

	if (rc != OK)
		return fail_to_insert(c, rc);
	if (!has_op(&inserted, c->b->op))
		c->undecided = true;
	else if (has_op(&inserted, barrier_origin(c->b->op)))
		c->verdict = TREATY_BARRIER_EMPTY;
	else if (strcmp(c->b->op, "confirm") == 0 &&
		 !has_op(&inserted, "cancel"))
		return barrier_taken(c->db, c->b, "cancel", &c->verdict);
	else if (c->rows.tried && has_op(&inserted, "try"))
		return barrier_fail_untried(c->b);
	return OK;
}

static int first_call_mysql(struct first_call *c)
{
	const int duplicate_key = 1062;
	const size_t insert = c->waits ? 0 : 1;
	struct db_result results[4];
	struct buf sql[4];
	size_t n = 0, done;
	int rc;

	for (size_t i = 0; i < ARRAY_LEN(sql); i++)
		buf_init(&sql[i], &c->arena.as_mem);
	if (!c->waits)
		buf_put_text(&sql[n++], SHORTEN_LOCK_WAIT);
	barrier_sql_insert_inline(&sql[n++], table_of(c->b), c->b,
				  c->rows.before);
	if (c->rows.tried)
		barrier_sql_find_try_inline(&sql[n++], table_of(c->b), c->b);
	if (!c->waits)
		buf_put_text(&sql[n++], RESTORE_LOCK_WAIT);
	rc = my_query_all(c->db, sql, n, &c->arena, results, &done);
	/* A failed insert blocks all others, so two repeats that insert again would deadlock. */
	if (rc == OK && results[insert].affected == 0)
		return barrier_taken(c->db, c->b, c->b->op, &c->verdict);
	if (rc != OK && c->rows.before &&
	    db_error(c->db)->native == duplicate_key) {
		rc = barrier_taken(c->db, c->b, c->rows.before, &c->verdict);
		c->undecided =
			rc ==
			E_CONFLICT; /* an old confirm has only its own row */
		return c->undecided ? OK : rc;
	}
	if (rc != OK)
		return rc == E_TIMEOUT && !c->waits ? fail_in_progress(c->b)
						    : fail_to_insert(c, rc);
	return c->rows.tried && results[insert + 1].n_rows == 0
		       ? barrier_fail_untried(c->b)
		       : OK;
}

static int first_call(struct first_call *c, bool require_try)
{
	const bool confirms = strcmp(c->b->op, "confirm") == 0;
	const char *origin = barrier_origin(c->b->op);
	int rc = OK;

	c->rows = (struct barrier_rows){ .before = confirms ? "cancel" : origin,
					 .tried = confirms && require_try };
	c->verdict = TREATY_BARRIER_RUN;
	arena_init(&c->arena, &mem_heap, 4096);
	if (db_dialect(c->db) == DIALECT_POSTGRES && !c->waits)
		rc = first_call_pg(c);
	else if (db_dialect(c->db) == DIALECT_MYSQL && !origin &&
		 barrier_can_inline(c->b))
		rc = first_call_mysql(c);
	else
		c->undecided = true;
	arena_fini(&c->arena);
	return rc;
}

int barrier_claim(struct db *db, const struct treaty_barrier *b,
		  bool require_try, enum treaty_barrier_verdict *verdict)
{
	int (*enter)(struct db *, const struct treaty_barrier *,
		     enum treaty_barrier_verdict *) =
		require_try ? barrier_call_tried : barrier_call;
	/* The coordinator does not repeat a try, so a try waits. */
	struct first_call first = { .db = db,
				    .b = b,
				    .waits = strcmp(b->op, "try") == 0 };
	enum treaty_barrier_verdict found;
	int rc = barrier_need_transaction(db), restored;

	if (rc == OK)
		rc = first_call(&first, require_try);
	if (rc != OK)
		return rc;
	if (!first.undecided) {
		*verdict = first.verdict;
		return OK;
	}
	if (first.waits)
		return enter(db, b, verdict);
	if (db_dialect(db) == DIALECT_POSTGRES) {
		rc = lock_work(db, b);
		return rc == OK ? enter(db, b, verdict) : rc;
	}
	rc = db_command(db, SHORTEN_LOCK_WAIT);
	if (rc != OK)
		return fail_to_claim(db, rc, b);
	rc = enter(db, b, &found);
	restored = db_command(db, RESTORE_LOCK_WAIT);
	if (rc != OK)
		return rc == E_TIMEOUT ? fail_in_progress(b) : rc;
	if (restored != OK)
		return fail_to_claim(db, restored, b);
	*verdict = found;
	return OK;
}
