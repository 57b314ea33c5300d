#include "tests/random/reduce.h"

#include "tests/random/bound.h"

static bool still(struct play *p, const struct random_case *c,
		  enum play_result result)
{
	struct buf why;
	bool same;

	buf_init(&why, &mem_heap);
	same = play_case(p, c, &why) == result;
	buf_fini(&why);
	return same;
}

/* Without the steps from … to. */
static bool drop_steps(struct play *p, struct random_case *c, size_t from,
		       size_t to, enum play_result result)
{
	struct case_step kept[CASE_STEPS];
	size_t n = c->n_steps, rest = n - to;

	REQUIRE(n <= ARRAY_LEN(kept));
	memcpy(kept, c->steps, n * sizeof *kept);
	memmove(c->steps + from, c->steps + to, rest * sizeof *kept);
	c->n_steps = from + rest;
	if (still(p, c, result))
		return true;
	memcpy(c->steps, kept, n * sizeof *kept);
	c->n_steps = n;
	return false;
}

static size_t block_end(const struct random_case *c, size_t from)
{
	size_t to = from;

	while (to < c->n_steps && c->steps[to].block == c->steps[from].block)
		to++;
	return to;
}

/* A local transaction's statements, each by itself. */
static bool drop_frame(struct play *p, struct random_case *c, size_t from,
		       enum play_result result)
{
	size_t to = block_end(c, from);
	struct case_step first = c->steps[from], last = c->steps[to - 1];

	if (!first.frame || !last.frame || to - from < 3)
		return false;
	c->steps[from].sql = c->steps[to - 1].sql = "SELECT 1";
	if (still(p, c, result))
		return true;
	c->steps[from] = first;
	c->steps[to - 1] = last;
	return false;
}

static bool reduce_steps(struct play *p, struct random_case *c,
			 enum play_result result)
{
	bool any = false;

	for (size_t i = 0; i < c->n_steps;) {
		size_t to = block_end(c, i);

		if (drop_steps(p, c, i, to, result)) {
			any = true;
			continue;
		}
		any |= drop_frame(p, c, i, result);
		i = to;
	}
	for (size_t i = c->n_steps; i > 0; i--)
		if (!c->steps[i - 1].frame ||
		    strcmp(c->steps[i - 1].sql, "SELECT 1") == 0)
			any |= drop_steps(p, c, i - 1, i, result);
	return any;
}

/* A statement on a table that is not there fails in another way. */
static bool is_needed(const struct random_case *c, const char *table)
{
	char name[3] = "";

	table = strstr(table, "CREATE TABLE t");
	if (!table)
		return false;
	memcpy(name, table + 13, 2);
	for (size_t i = 0; i < c->rows.n; i++)
		if (strstr(c->rows.at[i], name))
			return true;
	for (size_t i = 0; i < c->n_steps; i++)
		if (strstr(c->steps[i].sql, name))
			return true;
	return false;
}

/* Drops runs of `run` statements at a time. */
static bool reduce_list(struct play *p, struct random_case *c,
			struct case_list *l, size_t run,
			enum play_result result)
{
	const char *kept[CASE_STEPS];
	bool any = false;

	for (size_t end = l->n; end >= run; end -= run) {
		size_t n = l->n;

		if (is_needed(c, l->at[end - 1]))
			continue;
		memcpy(kept, l->at, n * sizeof *kept);
		memmove(l->at + end - run, l->at + end,
			(n - end) * sizeof *kept);
		l->n -= run;
		if (still(p, c, result)) {
			any = true;
			continue;
		}
		memcpy(l->at, kept, n * sizeof *kept);
		l->n = n;
	}
	return any;
}

/* Drops the constraints of CREATE TABLE statements, one at a time. */
static bool reduce_clauses(struct play *p, struct random_case *c,
			   struct arena *arena, enum play_result result)
{
	bool any = false;

	for (size_t i = 0; i < c->tables.n; i++) {
		const char *sql = c->tables.at[i],
			   *clause = strstr(sql, CASE_CLAUSE);

		while (clause) {
			const char *end = strchr(clause + 2, '\n');
			size_t head = (size_t)(clause - sql);
			struct case_list shorter = { 0 };

			end -= end[-1] == ',';
			case_list_add(&shorter, arena, "%.*s%s", (int)head, sql,
				      end);
			c->tables.at[i] = shorter.at[0];
			if (still(p, c, result)) {
				any = true;
				sql = shorter.at[0];
				end = sql + head;
			}
			c->tables.at[i] = sql;
			clause = strstr(end, CASE_CLAUSE);
		}
	}
	return any;
}

static bool reduce_calls(struct play *p, struct random_case *c,
			 enum play_result result)
{
	bool any = false;

	if (p->sides.proxied) /* the proxy has no neutral call */
		return false;
	for (size_t i = 0; i < c->n_steps; i++) {
		enum case_call was = c->steps[i].call;

		if (was == CALL_NEUTRAL)
			continue;
		c->steps[i].call = CALL_NEUTRAL;
		if (still(p, c, result))
			any = true;
		else
			c->steps[i].call = was;
	}
	return any;
}

void reduce_case(struct play *p, struct random_case *c, struct arena *arena,
		 enum play_result result)
{
	bool any = still(p, c, result);

	while (any) {
		any = reduce_steps(p, c, result);
		any |= reduce_calls(p, c, result);
		for (size_t run = 9; run > 0; run /= 3)
			any |= reduce_list(p, c, &c->rows, run, result);
		any |= reduce_clauses(p, c, arena, result);
		any |= reduce_list(p, c, &c->tables, 1, result);
	}
}

/* ---- showing ---- */

static const char *const calls[] = {
	[CALL_NEUTRAL] = "",
	[CALL_NATIVE] = ", native call",
	[CALL_PREPARED] = ", native prepared call",
};

void put_case(struct buf *out, const struct random_case *c)
{
	for (size_t i = 0; i < c->tables.n; i++)
		buf_printf(out, "%s;\n", c->tables.at[i]);
	for (size_t i = 0; i < c->rows.n; i++)
		buf_printf(out, "%s;\n", c->rows.at[i]);
	for (size_t i = 0; i < c->n_steps; i++) {
		const struct case_step *s = &c->steps[i];

		buf_printf(out, "/* G%u connection %d%s%s%s%s */ ", s->global,
			   s->who,
			   s->who == CASE_STRANGER ? " (the stranger)" : "",
			   c->one_trip ? ", one trip" : "", calls[s->call],
			   strchr(s->sql, BOUND_FROM) ? ", bound values" : "");
		put_unbound(out, s->sql);
		buf_put_text(out, ";\n");
	}
	for (unsigned i = 0; i < c->n_globals; i++) {
		unsigned g = c->last_first ? c->n_globals - 1 - i : i;
		bool there = false;

		for (size_t k = 0; k < c->n_steps; k++)
			there |= c->steps[k].global == g;
		if (there)
			buf_printf(out, "-- G%u is %s%s\n", g,
				   c->globals[g].commit ? "committed"
							: "rolled back",
				   c->globals[g].early
					   ? " right after its last step"
					   : "");
	}
}
