#include "rm-agent/at/engine/trust.h"

#include "base/hash.h"
#include "base/log.h"
#include "rm-agent/at/wrap.h"
#include "rm-agent/db/function.h"

enum trusted { TRUSTED_FUNCTION, TRUSTED_TABLE };

/* On .names: a name that was given. On .functions: one that was asked about. */
struct named {
	struct map_node node;
	enum trusted what;
	bool may_write;
	size_t len;
	char text[]; /* "schema.name" or "name" */
};

int trust_init(struct trust *t, const struct mem *mem)
{
	int rc;

	*t = (struct trust){ .mem = mem };
	rc = map_init(&t->names, mem);
	return rc == OK ? map_init(&t->functions, mem) : rc;
}

static void forget(struct trust *t, struct map *m)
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
	forget(t, &t->functions);
}

void trust_fini(struct trust *t)
{
	forget(t, &t->functions);
	forget(t, &t->names);
	map_fini(&t->functions);
	map_fini(&t->names);
}

static struct named *find(const struct map *m, enum trusted what,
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

static struct named *add(struct trust *t, struct map *m, enum trusted what,
			 struct bytes text)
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

static bool is_trusted(const struct trust *t, enum trusted what,
		       struct bytes schema, struct bytes name)
{
	struct buf full;
	bool is;

	if (t->names.count == 0)
		return false;
	buf_init(&full, t->mem);
	put_full_name(&full, schema, name);
	is = buf_error(&full) == OK && find(&t->names, what, buf_bytes(&full));
	buf_fini(&full);
	return is || find(&t->names, what, name);
}

bool trust_has_table(const struct trust *t, struct bytes schema,
		     struct bytes name)
{
	return is_trusted(t, TRUSTED_TABLE, schema, name);
}

/* ---- functions ---- */

/* What the database says of it, asked once. */
static int look_up(struct treaty_at *at, const struct sql_call *call,
		   struct named **out)
{
	struct arena arena;
	struct buf full;
	bool may = false;
	int rc = OK;

	arena_init(&arena, at->mem, 0);
	buf_init(&full, &arena.as_mem);
	put_full_name(&full, call->schema.text, call->name.text);
	if (buf_error(&full) != OK) {
		arena_fini(&arena);
		return at_fail(at, E_NOMEM, "out of memory");
	}
	*out = find(&at->trust.functions, TRUSTED_FUNCTION, buf_bytes(&full));
	if (!*out) {
		rc = function_may_write(at->db, call->schema.text,
					call->name.text, &arena, &may);
		if (rc == OK)
			*out = add(&at->trust, &at->trust.functions,
				   TRUSTED_FUNCTION, buf_bytes(&full));
		if (rc != OK)
			rc = at_fail_db(at, rc, "asking about a function");
		else if (!*out)
			rc = at_fail(at, E_NOMEM, "out of memory");
		else
			(*out)->may_write = may;
	}
	arena_fini(&arena);
	return rc;
}

int trust_check_calls(struct treaty_at *at, const struct sql_statement *st)
{
	for (size_t i = 0; st->verdict != SQL_REFUSE && i < st->n_calls; i++) {
		const struct sql_call *call = &st->calls[i];
		struct named *f = NULL;
		int rc;

		if (is_trusted(&at->trust, TRUSTED_FUNCTION, call->schema.text,
			       call->name.text))
			continue;
		rc = look_up(at, call, &f);
		if (rc != OK)
			return rc;
		if (!f->may_write)
			continue;
		if (at->opt.triggers != TREATY_WARN)
			return at_fail(
				at, E_UNSUPPORTED,
				"refused: the function %s may change rows that cannot be undone; run its statements directly, declare it read-only, or pass it to treaty_at_trust_function()",
				f->text);
		LOG_WARN(
			"statement calls a function that may change rows that cannot be undone",
			LOG_S("function", f->text));
	}
	return OK;
}

/* ---- the public calls ---- */

static int trust_name(struct treaty_at *at, enum trusted what, const char *name)
{
	struct bytes text = name ? bytes_of(name) : (struct bytes){ 0 };

	if (!at || text.len == 0)
		return agent_fail(E_INVALID, "an argument is NULL or empty");
	if (!find(&at->trust.names, what, text) &&
	    !add(&at->trust, &at->trust.names, what, text))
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
