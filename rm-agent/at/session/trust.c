#include "rm-agent/at/session/trust.h"

#include "base/bytes.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/os/clock.h"
#include "rm-agent/at/session/dump_guard.h"
#include "rm-agent/at/session/kept_locks.h"
#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/db/function_search.h"
#include "rm-agent/db/my/my.h"
#include "undo/quote.h"

#include <stdio.h>

/* On .names: a name that was given. On .functions: one that was asked about. */
struct named {
	struct map_node node;
	enum trusted what;
	struct function_facts
		facts; /* on .relations only .may_set, .stored, .locks and .reads */
	uint64_t seen_ms;
	size_t len;
	bool is_view;
	bool calls_trusted; /* on .relations */
	char text[];        /* "schema.name" or "name" */
};

int trust_init(struct trust *t, const struct mem *mem)
{
	int rc;

	*t = (struct trust){ .mem = mem };
	rc = map_init(&t->names, mem);
	if (rc == OK)
		rc = map_init(&t->relations, mem);
	return rc == OK ? map_init(&t->functions, mem) : rc;
}

static void clear_trusted(struct trust *t, struct map *m)
{
	struct map_node *n = m->buckets ? map_next(m, NULL) : NULL;

	while (n) {
		struct map_node *next = map_next(m, n);

		map_remove(m, n);
		mem_free(t->mem, CONTAINER_OF(n, struct named, node));
		n = next;
	}
}

void trust_forget_functions(struct trust *t)
{
	clear_trusted(t, &t->functions);
	clear_trusted(t, &t->relations);
}

void trust_clear(struct trust *t)
{
	trust_forget_functions(t);
	clear_trusted(t, &t->names);
}

void trust_fini(struct trust *t)
{
	trust_clear(t);
	map_fini(&t->relations);
	map_fini(&t->functions);
	map_fini(&t->names);
}

static struct named *find_trusted(const struct map *m, enum trusted what,
				  struct bytes text)
{
	struct map_node *n = map_find(m, hash_bytes(what, text));

	for (; n; n = map_find_next(n)) {
		struct named *named = CONTAINER_OF(n, struct named, node);

		if (named->what == what && named->len == text.len &&
		    memcmp(named->text, text.data, text.len) == 0)
			return named;
	}
	return NULL;
}

static struct named *add_trusted(struct trust *t, struct map *m,
				 enum trusted what, struct bytes text)
{
	struct named *named = mem_alloc(t->mem, sizeof *named + text.len + 1);

	if (!named)
		return NULL;
	named->what = what;
	named->len = text.len;
	memcpy(named->text, text.data, text.len);
	map_insert(m, &named->node, hash_bytes(what, text));
	return named;
}

static void put_full_name(struct buf *out, struct bytes schema,
			  struct bytes name)
{
	buf_put(out, schema);
	if (schema.len)
		buf_put_char(out, '.');
	buf_put(out, name);
}

static const struct named *find_named(const struct trust *t,
				      const struct map *m, enum trusted what,
				      struct bytes schema, struct bytes name)
{
	const struct named *named = NULL;
	struct buf full;

	buf_init(&full, t->mem);
	put_full_name(&full, schema, name);
	if (buf_error(&full) == OK)
		named = find_trusted(m, what, buf_bytes(&full));
	buf_fini(&full);
	return named;
}

static bool is_trusted(const struct trust *t, enum trusted what,
		       struct bytes schema, struct bytes name)
{
	const bool is = t->names.count > 0 &&
			(find_named(t, &t->names, what, schema, name) ||
			 find_trusted(&t->names, what, name));

	if (is && t->used)
		*t->used = true;
	return is;
}

bool trust_next(const struct trust *t, enum trusted what,
		struct map_node **cursor, struct bytes *name)
{
	while (t->names.count > 0 && (*cursor = map_next(&t->names, *cursor))) {
		const struct named *n =
			CONTAINER_OF(*cursor, struct named, node);

		if (n->what == what) {
			*name = (struct bytes){ (const uint8_t *)n->text,
						n->len };
			return true;
		}
	}
	return false;
}

void trust_note_text(struct trust *t, struct bytes sql)
{
	struct map_node *cursor = NULL;
	struct bytes name;

	while (trust_next(t, TRUSTED_FUNCTION, &cursor, &name)) {
		const uint8_t *dot = memrchr(name.data, '.', name.len);

		*t->used |= glance_mentions(
			sql,
			dot ? bytes_from(name, (size_t)(dot + 1 - name.data))
			    : name);
	}
}

int trust_add(struct trust *t, enum trusted what, struct bytes name)
{
	return find_trusted(&t->names, what, name) ||
			       add_trusted(t, &t->names, what, name)
		       ? OK
		       : E_NOMEM;
}

bool trust_has_function(const struct trust *t, struct bytes schema,
			struct bytes name)
{
	return is_trusted(t, TRUSTED_FUNCTION, schema, name);
}

bool trust_has_table(const struct trust *t, struct bytes schema,
		     struct bytes name)
{
	return is_trusted(t, TRUSTED_TABLE, schema, name);
}

/* ---- functions ---- */

static bool is_fresh(const struct named *n)
{
	return n && clock_ms() - n->seen_ms < CACHE_EXPIRY_MS;
}

static void note_stored(struct trust *t, const struct named *n)
{
	t->calls_stored |= n->facts.stored;
	t->reads_view |= n->is_view;
	if (n->facts.locks)
		(void)snprintf(t->locker, sizeof t->locker, "%s", n->text);
	if (n->facts.reads > t->reads)
		t->reads = n->facts.reads;
}

static bool find_shared(struct treaty_at *at, enum shared_kind kind,
			struct bytes schema, struct bytes name,
			struct shared_facts *out)
{
	if (!at->backend->catalog_ms || db_state(at->db) == DB_FAILED)
		return false;
	if (!at->resource && at_attach(at) != OK)
		at_error_clear(at); /* only a write needs the resource */
	return targets_find_facts(&at->targets, at->db, kind, schema, name,
				  out);
}

static void share_named(struct treaty_at *at, enum shared_kind kind,
			struct bytes schema, struct bytes name,
			const struct named *n)
{
	const struct shared_facts facts = { .true_ms =
						    BACKEND(at, catalog_ms, at),
					    .ddl_count = at->targets.ddl_count,
					    .function = n->facts,
					    .is_view = n->is_view };

	/* Another connection may trust other functions. */
	if (at->backend->catalog_ms && !n->calls_trusted)
		targets_put_facts(&at->targets, kind, schema, name, &facts);
}

static int check_call(struct treaty_at *at, const struct sql_statement *st,
		      const struct sql_call *call, struct arena *arena)
{
	struct trust *t = &at->trust;
	const bool failed = db_state(at->db) == DB_FAILED;
	struct named *f;
	struct buf full;
	bool writes;
	int rc;

	if (is_trusted(t, TRUSTED_FUNCTION, call->schema.text,
		       call->name.text)) {
		t->runs_code |= at->dialect == DIALECT_POSTGRES;
		return OK;
	}
	buf_init(&full, &arena->as_mem);
	put_full_name(&full, call->schema.text, call->name.text);
	if (buf_error(&full) != OK)
		return at_no_memory(at);
	f = find_trusted(&t->functions, TRUSTED_FUNCTION, buf_bytes(&full));
	/* A failed transaction answers no query. */
	if (failed && call->common)
		return OK;
	if (!f || (!failed && !is_fresh(f))) {
		struct shared_facts facts = { 0 };
		const bool shared =
			find_shared(at, SHARED_FUNCTION, call->schema.text,
				    call->name.text, &facts);

		rc = shared ? OK
			    : function_look_up(at->db, call, arena,
					       &facts.function);
		if (rc != OK)
			return at_fail_db(at, rc, "asking about a function");
		if (!f)
			f = add_trusted(t, &t->functions, TRUSTED_FUNCTION,
					buf_bytes(&full));
		if (!f)
			return at_no_memory(at);
		f->facts = facts.function;
		f->seen_ms = shared ? facts.true_ms : clock_ms();
		if (!shared)
			share_named(at, SHARED_FUNCTION, call->schema.text,
				    call->name.text, f);
	}
	t->runs_code |= f->facts.may_set;
	note_stored(t, f);
	writes = f->facts.may_write;
	if (writes && call->common && f->facts.overloads_builtin) {
		rc = function_needs_overload(at->db, st, call, arena, &writes);
		if (rc != OK)
			return at_fail_db(at, rc, "asking about a function");
	}
	if (!writes)
		return OK;
	if (st->dump == SQL_DUMP_SETVAL && at->opt.triggers != TREATY_WARN &&
	    at->link.current(at->link.ctx))
		return dump_guard_check(at, st);
	if (at->opt.triggers != TREATY_WARN)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: the function %s may change rows that cannot be undone; run its statements directly, declare it read-only, or pass it to treaty_at_trust_function()" TRUST_COST
			". To enqueue a job or to notify, use an after-commit callback or a transactional message",
			f->text);
	LOG_WARN(
		"statement calls a function that may change rows that cannot be undone",
		LOG_S("function", f->text));
	return OK;
}

/* ---- views and policies ---- */

static bool trusts_function(const void *trust, struct bytes schema,
			    struct bytes name)
{
	return is_trusted(trust, TRUSTED_FUNCTION, schema, name);
}

static int refuse_read(struct treaty_at *at, struct bytes relation,
		       const struct function_search *s)
{
	if (at->opt.triggers == TREATY_WARN) {
		LOG_WARN(
			"statement reads a view or policy that may change rows that cannot be undone",
			LOG_B("table", relation), LOG_B("through", s->name));
		return OK;
	}
	if (s->found == FUNCTION_UNSEEN)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: the view %.*s may call functions that change rows, and this user cannot read the definition of %.*s; GRANT SELECT, SHOW VIEW ON `%.*s`.*, or pass the view to treaty_at_trust_table()" TRUST_COST,
			SPAN(relation), SPAN(s->name), SPAN(s->schema));
	return at_fail(
		at, E_UNSUPPORTED,
		"refused: reading %.*s calls the function %.*s, which may change rows that cannot be undone; declare it read-only, or pass it to treaty_at_trust_function()" TRUST_COST,
		SPAN(relation), SPAN(s->name));
}

/* Waits for DDL in the application's session, where the server can detect a deadlock. The query
 * is only prepared, so no function runs. */
static int await_view(struct treaty_at *at, struct bytes view,
		      struct arena *arena)
{
	struct my_db *m = my_of(at->db);
	struct db_stmt stmt = { 0 };
	struct buf sql;
	void *handle;
	bool kept;
	int rc;

	buf_init(&sql, &arena->as_mem);
	buf_printf(&sql, "SELECT 1 FROM %.*s LIMIT 0", SPAN(view));
	if (buf_error(&sql) != OK)
		return at_no_memory(at);
	stmt.sql = buf_bytes(&sql);
	rc = my_statement(m, &stmt, arena, &handle, &kept);
	if (rc == OK)
		m->transport->close_handle(m, handle);
	return at_db_code(at, rc, "waiting for DDL on a view's tables");
}

static bool is_blocked(int rc)
{
	return rc == E_AGAIN || rc == E_TIMEOUT || rc == E_DEADLOCK;
}

/* MySQL opens the tables of all functions that a query may call before it runs the query, and
 * refuses to open one for writing in a read-only transaction. That takes no privilege but SELECT
 * on the view. E_UNSUPPORTED, which sets no error: the view may write. */
static int check_suspect_view(struct treaty_at *at, struct bytes view,
			      const struct function_search *s)
{
	struct table_read read = { .may_queue = !local_is_open(at) };
	struct db_error error;
	struct buf name;
	int rc;

	if (at->dialect != DIALECT_MYSQL || at_attach(at) != OK)
		return E_UNSUPPORTED;
	buf_init(&name, &s->arena->as_mem);
	quote_table(&name, DIALECT_MYSQL, s->view_schema, view);
	if (buf_error(&name) != OK)
		return at_no_memory(at);
	read.tables = buf_bytes(&name);
	rc = at_resource_read_tables(at->resource, &read, s->arena, NULL,
				     &error);
	if (is_blocked(rc)) {
		rc = await_view(at, read.tables, s->arena);
		if (rc != OK)
			return rc;
		rc = at_resource_read_tables(at->resource, &read, s->arena,
					     NULL, &error);
	}
	if (!is_blocked(rc) || at->opt.triggers == TREATY_WARN)
		return rc == OK ? OK : E_UNSUPPORTED;
	return at_fail(
		at, E_CONFLICT,
		"the view %.*s cannot be checked while DDL waits for one of its tables; run the transaction again",
		SPAN(view));
}

static int check_read(struct treaty_at *at, const struct sql_table *table,
		      struct arena *arena)
{
	struct function_search s = { .db = at->db,
				     .arena = arena,
				     .trusts = trusts_function,
				     .ctx = &at->trust };
	struct trust *t = &at->trust;
	uint64_t now = clock_ms();
	bool *const used = t->used, calls_trusted = false;
	struct shared_facts facts = { 0 };
	struct named *known;
	bool shared;
	struct buf full;
	int rc;

	buf_init(&full, &arena->as_mem);
	buf_init(&s.functions, &arena->as_mem);
	buf_init(&s.relations, &arena->as_mem);
	put_full_name(&full, table->schema.text, table->name.text);
	if (buf_error(&full) != OK)
		return at_no_memory(at);
	known = find_trusted(&t->relations, TRUSTED_TABLE, buf_bytes(&full));
	t->runs_code |= known && known->facts.may_set;
	if (is_fresh(known) ||
	    trust_has_table(t, table->schema.text, table->name.text)) {
		if (known)
			note_stored(t, known);
		*used |= known && known->calls_trusted;
		return OK;
	}
	shared = find_shared(at, SHARED_RELATION, table->schema.text,
			     table->name.text, &facts);
	t->used = &calls_trusted;
	rc = shared ? OK
		    : function_search_relation(&s, table->schema.text,
					       table->name.text);
	t->used = used;
	*used |= calls_trusted;
	if (rc != OK)
		return at_fail_db(at, rc, "asking what a view calls");
	rc = s.found ? check_suspect_view(at, table->name.text, &s) : OK;
	if (rc != OK)
		return rc == E_UNSUPPORTED
			       ? refuse_read(at, table->name.text, &s)
			       : rc;
	if (!known)
		known = add_trusted(t, &t->relations, TRUSTED_TABLE,
				    buf_bytes(&full));
	if (!known)
		return at_no_memory(at);
	known->facts.stored = s.calls_stored || s.found == FUNCTION_UNSEEN;
	known->facts.reads = s.found ? FUNCTION_READS_UNKNOWN : s.reads;
	known->facts.locks = s.locks;
	known->is_view = s.view_schema.len > 0;
	known->calls_trusted = calls_trusted;
	known->seen_ms = now;
	known->facts.may_set = s.functions.len > 0;
	if (shared) {
		known->facts = facts.function;
		known->is_view = facts.is_view;
		known->seen_ms = facts.true_ms;
	} else {
		share_named(at, SHARED_RELATION, table->schema.text,
			    table->name.text, known);
	}
	note_stored(t, known);
	t->runs_code |= known->facts.may_set;
	return OK;
}

bool trust_doubts_settings(struct treaty_at *at)
{
	struct targets *t = &at->targets;

	at->trust.code_runs += at->trust.runs_code;
	t->doubted |= at->trust.runs_code;
	at->trust.runs_code = false;
	return (t->doubted || at->dialect == DIALECT_MYSQL) && !t->unverified &&
	       clock_ms() - t->verified_ms >= CACHE_EXPIRY_MS;
}

int trust_check_calls(struct treaty_at *at, const struct sql_statement *st)
{
	struct arena arena;
	int rc = OK;

	(void)trust_doubts_settings(at);
	if (st->verdict == SQL_REFUSE)
		return OK;
	arena_init(&arena, at->mem, 0);
	for (size_t i = 0; rc == OK && i < st->n_calls; i++)
		rc = check_call(at, st, &st->calls[i], &arena);
	/* In a failed transaction the statement cannot run. */
	if (rc == OK && st->n_reads > 0 && at->dialect != DIALECT_SQLITE &&
	    db_state(at->db) != DB_FAILED)
		for (size_t i = 0; rc == OK && i < st->n_reads; i++)
			if (st->reads[i].name.text.len > 0)
				rc = check_read(at, &st->reads[i], &arena);
	arena_fini(&arena);
	return rc;
}

int trust_check_script(struct treaty_at *at, const struct sql_script *script)
{
	int rc = OK;

	for (size_t i = 0; rc == OK && i < script->n_statements; i++)
		rc = trust_check_calls(at, &script->statements[i]);
	return rc;
}

int trust_check_locks(struct treaty_at *at, const struct treaty_tx *tx)
{
	const char *name = at->trust.locker;

	if (!name[0] || !kept_locks_apply(at, tx))
		return OK;
	if (at->opt.triggers == TREATY_WARN) {
		LOG_WARN(
			"statement takes a lock that ends before the global transaction's decision",
			LOG_S("function", name));
		return OK;
	}
	return at_fail(
		at, E_UNSUPPORTED,
		"refused: %s takes a lock that would end before the decision of the global transaction; %s. If the lock guards no data, pass the function to treaty_at_trust_function()" TRUST_COST,
		name,
		at->dialect == DIALECT_POSTGRES
			? "install capture (treaty at install), or lock a row with SELECT ... FOR UPDATE"
			: "run its SELECT ... FOR UPDATE or GET_LOCK() as a statement of its own");
}

bool trust_knows_calls(struct trust *t, const struct sql_statement *st)
{
	for (size_t i = 0; i < st->n_calls; i++) {
		struct bytes schema = st->calls[i].schema.text;
		struct bytes name = st->calls[i].name.text;
		const struct named *f = find_named(
			t, &t->functions, TRUSTED_FUNCTION, schema, name);

		t->runs_code |= !f || f->facts.may_set;
		if ((!is_fresh(f) || f->facts.may_write || f->facts.locks) &&
		    !is_trusted(t, TRUSTED_FUNCTION, schema, name))
			return false;
	}
	for (size_t i = 0; i < st->n_reads; i++) {
		struct bytes schema = st->reads[i].schema.text;
		struct bytes name = st->reads[i].name.text;
		const struct named *r = find_named(t, &t->relations,
						   TRUSTED_TABLE, schema, name);

		t->runs_code |= r && r->facts.may_set;
		if (name.len > 0 && !trust_has_table(t, schema, name) &&
		    !is_fresh(r))
			return false;
		*t->used |= r && r->calls_trusted;
	}
	return true;
}

bool trust_lets_write(const struct trust *t, const struct sql_call *call)
{
	struct bytes schema = call->schema.text, name = call->name.text;
	const struct named *f =
		find_named(t, &t->functions, TRUSTED_FUNCTION, schema, name);

	return (f && f->facts.may_write) ||
	       is_trusted(t, TRUSTED_FUNCTION, schema, name);
}

bool trust_call_may_read(const struct treaty_at *at,
			 const struct sql_call *call)
{
	return at->trust.reads != FUNCTION_READS_NOTHING ||
	       (at->dialect == DIALECT_MYSQL &&
		trust_has_function(&at->trust, call->schema.text,
				   call->name.text));
}

bool trust_calls_reader(const struct treaty_at *at,
			const struct sql_statement *st)
{
	for (size_t i = 0; i < st->n_calls; i++)
		if (trust_call_may_read(at, &st->calls[i]))
			return true;
	return false;
}

/* ---- tables ---- */

bool trust_waives(const struct trust *t, const struct catalog_table *table,
		  const struct catalog_reason *r)
{
	if (r->verdict != CATALOG_HIDDEN_CHANGES)
		return false;
	return trust_has_table(t, table->table->schema, table->table->name) ||
	       (r->function.len && is_trusted(t, TRUSTED_FUNCTION,
					      r->function_schema, r->function));
}

/* ---- the public calls ---- */

static int trust_name(struct treaty_at *at, enum trusted what, const char *name)
{
	struct bytes text = name ? bytes_of(name) : (struct bytes){ 0 };

	if (!at || text.len == 0)
		return agent_fail(E_INVALID, "an argument is NULL or empty");
	if (trust_add(&at->trust, what, text) != OK)
		return agent_fail(E_NOMEM, "out of memory");
	return OK;
}

int treaty_at_trust_function(struct treaty_at *at, const char *name)
{
	return trust_name(at, TRUSTED_FUNCTION, name);
}

int treaty_at_trust_table(struct treaty_at *at, const char *name)
{
	return trust_name(at, TRUSTED_TABLE, name);
}
