#include "rm-agent/db/pg/pg.h"

#include <stdlib.h>

/* ---- parameters ---- */

/* Text of a value for the server, in the session's encoding. */
static int encode(struct pg_db *p, const struct value *v, struct arena *arena,
		  const char **out, int *len)
{
	struct bytes text;
	int rc = charset_from_utf8(&p->db.charset, arena, v->data, &text);

	if (rc == E_NOMEM)
		return driver_nomem(&p->db);
	if (rc != OK ||
	    memchr(text.data ? text.data : (const uint8_t *)"", 0, text.len))
		return driver_fail(&p->db, E_INVALID, DB_DATA, "", 0,
				   rc == OK ? "PostgreSQL's text cannot hold a "
					      "zero byte"
					    : "a parameter cannot be written "
					      "in the session's encoding");
	*out = arena_text(arena, text);
	*len = (int)text.len;
	return *out ? OK : driver_nomem(&p->db);
}

static int args_of(struct pg_db *p, const struct db_stmt *stmt,
		   struct arena *arena, struct pg_args *a)
{
	size_t n = stmt->n_params;

	if (n > 65535)
		return driver_fail(&p->db, E_LIMIT, DB_OTHER, "", 0,
				   "more than 65535 parameters");
	a->n = n;
	a->data = arena_array(arena, n + 1, sizeof(*a->data));
	a->len = arena_array(arena, n + 1, sizeof(*a->len));
	a->format = arena_array(arena, n + 1, sizeof(*a->format));
	if (!a->data || !a->len || !a->format)
		return driver_nomem(&p->db);
	for (size_t i = 0; i < n; i++) {
		const struct value *v = &stmt->params[i];
		int rc;

		if (v->type == VALUE_NULL)
			continue;
		if (v->type == VALUE_BYTES) {
			a->format[i] = 1;
			a->len[i] = (int)v->data.len;
			a->data[i] =
				v->data.len ? (const char *)v->data.data : "";
			continue;
		}
		rc = encode(p, v, arena, &a->data[i], &a->len[i]);
		if (rc != OK)
			return rc;
	}
	return OK;
}

/* ---- results ---- */

static int copy_columns(struct pg_db *p, const struct pg_reply *r,
			struct arena *arena, struct db_result *out)
{
	for (size_t c = 0; c < out->n_columns; c++) {
		uint32_t oid = r->columns[c].type;
		const struct pg_type *t;
		int rc = pg_type_find(p, oid, &t);
		struct bytes name = bytes_of(r->columns[c].name);

		if (rc != OK)
			return rc;
		rc = charset_to_utf8(&p->db.charset, arena, name, &name);
		if (rc != OK)
			return driver_nomem(&p->db);
		out->columns[c] = (struct db_column){
			.name = arena_bytes(arena, name),
			.db_type = arena_bytes(arena, bytes_of(t->name)),
			.type = pg_class(oid),
		};
		if (!out->columns[c].name.data || !out->columns[c].db_type.data)
			return driver_nomem(&p->db);
	}
	return OK;
}

uint64_t pg_tag_rows(const char *tag)
{
	const char *last = strrchr(tag, ' ');

	return last ? strtoull(last + 1, NULL, 10) : 0;
}

int pg_decode_reply(struct pg_db *p, const struct pg_reply *r,
		    struct arena *arena, struct db_result *out)
{
	int rc = driver_result(out, arena, r->n_columns, r->n_rows);

	if (rc != OK)
		return driver_nomem(&p->db);
	memcpy(out->tag, r->tag, sizeof(out->tag));
	out->affected = out->matched = pg_tag_rows(r->tag);
	rc = copy_columns(p, r, arena, out);
	for (size_t i = 0; rc == OK && i < r->n_rows * r->n_columns; i++)
		if (r->cells[i].data)
			rc = pg_decode(p, r->columns[i % r->n_columns].type,
				       r->cells[i], arena, &out->values[i]);
	return rc;
}

/* ---- one statement ---- */

static int sql_text(struct pg_db *p, const struct db_stmt *stmt,
		    struct arena *arena, const char **out)
{
	struct value v = { VALUE_TEXT, stmt->sql };
	int len;

	return encode(p, &v, arena, out, &len);
}

static int exec_plain(struct pg_db *p, const struct db_stmt *stmt,
		      struct arena *arena, struct db_result *out)
{
	struct pg_request request = { .kind = PG_RUN, .binary = true };
	struct arena replies;
	size_t done;
	int rc = args_of(p, stmt, arena, &request.args);

	if (rc == OK)
		rc = sql_text(p, stmt, arena, &request.sql);
	if (rc != OK)
		return rc;
	arena_init(&replies, p->db.mem, 0);
	rc = p->transport->exchange(p, &request, 1, &replies, &done);
	if (rc == OK)
		rc = pg_decode_reply(p, &request.reply, arena, out);
	arena_fini(&replies);
	return rc;
}

/* ---- several in one round trip ---- */

/*
 * Kept statements may be gone without notice: the application may DISCARD ALL.
 * In its transaction that error must not happen. So a transaction's batch begins
 * with a statement that is gone if any is, within a savepoint; only when that
 * went well does the server look at the rest.
 */
enum { SAVE, TRY, RELEASE, GUARDS };

struct step {
	const char *sql, *parse_first;
	struct pg_args args;
	struct kept_stmt *kept;
	struct pg_name name;
	bool fresh;
	size_t place; /* of the request that runs it; PG_PREPARE goes just before */
};

/* The requests of one round trip. */
struct pg_batch {
	struct pg_request *requests;
	size_t n;
	size_t done;
	bool guarded;
	struct pg_name guard;
	struct step own; /* only .kept, .name and .fresh */
};

static int plan(struct pg_db *p, const struct db_stmt *stmts, size_t n,
		struct arena *arena, struct step *steps)
{
	for (size_t i = 0; i < n; i++) {
		struct db_stmt stmt = stmts[i];
		int rc;

		/* Dropping a statement of this very batch must not happen. */
		if (n > p->db.kept.limit / 2)
			stmt.keep = false;
		rc = args_of(p, &stmt, arena, &steps[i].args);
		if (rc == OK)
			rc = sql_text(p, &stmt, arena, &steps[i].sql);
		if (rc == OK && stmt.parse_first.len > 0)
			rc = sql_text(
				p, &(struct db_stmt){ .sql = stmt.parse_first },
				arena, &steps[i].parse_first);
		if (rc == OK)
			rc = pg_kept_for(p, &stmt, &steps[i].kept,
					 &steps[i].fresh);
		if (rc != OK)
			return rc;
	}
	return OK;
}

/* Tells the application's statement under which name it runs, if under any. */
static int plan_own(struct pg_db *p, struct step *step)
{
	struct pg_own *own = p->own;
	const struct db_stmt stmt = { .sql = own->key, .keep = true };
	int rc = pg_kept_for(p, &stmt, &step->kept, &step->fresh);

	if (rc == OK && step->kept)
		step->name = pg_kept_name(p, step->kept->id);
	own->kept = rc == OK && step->kept ? step->name.text : NULL;
	own->prepare = step->fresh;
	own->prepared = false;
	return rc;
}

/* Forget statements that were not prepared after all. */
static void forget_unprepared(struct pg_db *p, const struct step *steps,
			      size_t n, size_t done)
{
	for (size_t i = 0; i < n; i++)
		if (steps[i].fresh && (done == 0 || done < steps[i].place))
			kept_remove(&p->db.kept, steps[i].kept);
}

static bool needs_guard(struct pg_db *p, const struct step *steps, size_t n)
{
	if (p->ours || pg_state(p) != DB_IN_TX)
		return false;
	if (p->own && p->own->kept && !p->own->prepare)
		return true;
	for (size_t i = 0; i < n; i++)
		if (steps[i].kept && !steps[i].fresh)
			return true;
	return false;
}

static void add_request(struct pg_batch *b, struct pg_request request)
{
	request.binary = true;
	b->requests[b->n++] = request;
}

/* The application's statement, if it follows so many of the engine's. */
static void add_own(struct pg_db *p, struct pg_batch *b, size_t place)
{
	if (p->own && p->own->place == place)
		add_request(b, (struct pg_request){ .kind = PG_RUN_OWN,
						    .own = p->own });
}

static int line_up(struct pg_db *p, struct step *steps, size_t n,
		   struct arena *arena, struct pg_batch *b)
{
	b->requests =
		arena_array(arena, GUARDS + 3 * n + 1, sizeof(*b->requests));
	if (!b->requests)
		return driver_nomem(&p->db);
	b->guarded = needs_guard(p, steps, n);
	if (b->guarded) {
		b->guard = pg_kept_name(p, 0);
		add_request(b, (struct pg_request){
				       .sql = "SAVEPOINT treaty_kept" });
		add_request(b, (struct pg_request){ .kind = PG_RUN_KEPT,
						    .name = b->guard.text });
		add_request(b,
			    (struct pg_request){
				    .sql = "RELEASE SAVEPOINT treaty_kept" });
	}
	add_own(p, b, 0);
	for (size_t i = 0; i < n; i++) {
		struct step *s = &steps[i];
		struct pg_request r = { .sql = s->sql, .name = s->name.text };

		if (s->kept)
			s->name = pg_kept_name(p, s->kept->id);
		if (s->parse_first)
			add_request(b,
				    (struct pg_request){ .kind = PG_PREPARE,
							 .sql = s->parse_first,
							 .name = "" });
		if (s->fresh) {
			r.kind = PG_PREPARE;
			add_request(b, r);
		}
		r.kind = s->kept ? PG_RUN_KEPT : PG_RUN;
		r.args = s->args;
		s->place = b->n;
		add_request(b, r);
		add_own(p, b, i + 1);
	}
	return OK;
}

/* Turn the replies of the statements that succeeded into results. */
static int collect(struct pg_db *p, const struct pg_batch *b,
		   const struct step *steps, size_t n, struct arena *arena,
		   struct db_result *results, size_t *done)
{
	for (*done = 0; *done < n && steps[*done].place < b->done; (*done)++) {
		int rc = pg_decode_reply(p,
					 &b->requests[steps[*done].place].reply,
					 arena, &results[*done]);

		if (rc != OK)
			return rc;
	}
	return OK;
}

/* Whether the request that failed ran a statement of an earlier round trip. */
static bool failed_in_kept(const struct pg_batch *b, const struct step *steps,
			   size_t n)
{
	if (b->done >= b->n)
		return false;
	for (size_t i = 0; i < n; i++)
		if (steps[i].place == b->done)
			return steps[i].kept && !steps[i].fresh;
	return b->requests[b->done].kind == PG_RUN_OWN && b->own.kept &&
	       !b->own.fresh;
}

static int all_once(struct pg_db *p, const struct db_stmt *stmts, size_t n,
		    struct arena *arena, struct db_result *results,
		    size_t *done)
{
	struct pg_batch b = { 0 };
	struct arena replies;
	struct step *steps;
	int rc;

	/* The requests go there too: a table's description keeps `arena` alive. */
	arena_init(&replies, p->db.mem, 0);
	steps = arena_array(&replies, n + 1, sizeof(*steps));
	rc = steps ? plan(p, stmts, n, &replies, steps) : driver_nomem(&p->db);
	if (rc == OK && p->own)
		rc = plan_own(p, &b.own);
	if (rc == OK)
		rc = line_up(p, steps, n, &replies, &b);
	if (rc == OK)
		rc = p->transport->exchange(p, b.requests, b.n, &replies,
					    &b.done);
	if ((rc == E_INVALID || rc == E_IO) && failed_in_kept(&b, steps, n))
		rc = pg_error_of_kept(p);
	if (p->own)
		p->own->failed = rc != OK && b.done < b.n &&
				 b.requests[b.done].kind == PG_RUN_OWN;
	if (p->own && b.own.fresh && !p->own->prepared)
		kept_remove(&p->db.kept, b.own.kept);
	if (steps)
		forget_unprepared(p, steps, n, b.done);
	if (rc != OK && b.guarded && b.done == TRY) {
		/* The transaction goes on as if the batch had not been sent. */
		pg_run_quietly(p, "ROLLBACK TO SAVEPOINT treaty_kept");
		pg_run_quietly(p, "RELEASE SAVEPOINT treaty_kept");
	} else if (b.done > 0) {
		int copied;

		p->batch_aborted = rc != OK && pg_state(p) == DB_FAILED;
		copied = collect(p, &b, steps, n, arena, results, done);
		if (copied != OK && !(p->batch_aborted && copied == E_STATE))
			rc = copied;
		p->batch_aborted = false;
	}
	arena_fini(&replies);
	return rc;
}

/*
 * Whether nothing of a batch that met a missing statement has taken effect: the
 * guard caught it; or outside a transaction all was one, which is rolled back,
 * also if the batch had begun it by BEGIN.
 */
static bool left_no_trace(struct pg_db *p, enum db_state before, bool begins,
			  size_t done)
{
	enum db_state now = pg_state(p);

	if (now == DB_FAILED && before == DB_IDLE && begins) {
		pg_run_quietly(p, "ROLLBACK");
		return pg_state(p) == DB_IDLE;
	}
	return now == before && done == 0;
}

static bool batch_begins(const struct db_stmt *stmts, size_t n)
{
	return n > 0 && bytes_equal(stmts[0].sql, BYTES("BEGIN"));
}

static int all_safely(struct db *db, const struct db_stmt *stmts, size_t n,
		      struct arena *arena, struct db_result *results,
		      size_t *done)
{
	struct pg_db *p = pg_of(db);
	enum db_state before;
	int rc = pg_kept_look(p);

	if (rc != OK)
		return rc;
	before = pg_state(p);
	rc = all_once(p, stmts, n, arena, results, done);
	if (rc != E_AGAIN || db->error.class != DB_STALE || !p->keeps ||
	    (p->own && p->own->failed && !p->own->kept))
		return rc;
	if (!left_no_trace(p, before, batch_begins(stmts, n), *done)) {
		pg_kept_lost(p);
		return rc;
	}
	pg_kept_lost(p);
	rc = pg_kept_look(p);
	*done = 0;
	return rc == OK ? all_once(p, stmts, n, arena, results, done) : rc;
}

int pg_exec_all(struct db *db, const struct db_stmt *stmts, size_t n,
		struct arena *arena, struct db_result *results, size_t *done)
{
	struct pg_db *p = pg_of(db);
	bool begins = n > 1 && batch_begins(stmts, n);
	int rc = all_safely(db, stmts, n, arena, results, done);

	p->ours = (p->ours || begins) && rc == OK && pg_state(p) == DB_IN_TX;
	return rc;
}

int pg_exec_with(struct db *db, struct pg_own *own, const struct db_stmt *stmts,
		 size_t n, struct arena *arena, struct db_result *results,
		 size_t *done)
{
	struct pg_db *p = pg_of(db);
	int rc;

	*done = 0;
	memset(results, 0, n * sizeof(*results));
	own->failed = false;
	p->own = own;
	rc = db->driver->exec_all(db, stmts, n, arena, results, done);
	p->own = NULL;
	own->kept = NULL;
	own->prepare = false;
	return rc;
}

int pg_exec(struct db *db, const struct db_stmt *stmt, struct arena *arena,
	    struct db_result *out)
{
	struct pg_db *p = pg_of(db);
	size_t done = 0;
	int rc = stmt->keep ? pg_kept_look(p) : OK;

	if (rc != OK)
		return rc;
	return (stmt->keep && p->keeps) || stmt->parse_first.len > 0
		       ? pg_exec_all(db, stmt, 1, arena, out, &done)
		       : exec_plain(p, stmt, arena, out);
}
