#include "tests/random/session/script.h"

#include "tests/random/bound.h"
#include "tests/random/session/grammar.h"

/* The number of statements that a case repeats. */
#define POOL_SIZE 3

struct script_writer {
	struct script *script;
	struct arena *arena;
	struct grammar grammar;
	enum dialect dialect;
	bool proxied;
	struct case_step pool[POOL_SIZE];
	enum migration migrations[2]; /* still to be placed */
	unsigned n_migrations;
};

static unsigned roll(struct script_writer *w, unsigned n)
{
	return dice_of_n(&w->grammar.dice, n);
}

static struct script_step *add_step(struct script_writer *w,
				    enum script_action action)
{
	struct script *s = w->script;

	REQUIRE(s->n_steps < SCRIPT_STEPS);
	s->steps[s->n_steps] = (struct script_step){ .action = action };
	return &s->steps[s->n_steps++];
}

static struct case_step draw_sql(struct script_writer *w, const char *symbol)
{
	struct expansion e = { .binds = roll(w, 3) == 0 };
	enum case_call call = (enum case_call)roll(w, 3);
	const char *sql;

	buf_init(&e.sql, &w->arena->as_mem);
	grammar_expand(&w->grammar, symbol, &e);
	sql = buf_text(&e.sql);
	REQUIRE(buf_error(&e.sql) == OK);
	/* MySQL cannot prepare these statements. */
	if ((w->proxied && call == CALL_NEUTRAL) || strstr(sql, "PREPARE") ||
	    strstr(sql, "DIAGNOSTICS") || strstr(sql, "WARNINGS") ||
	    strstr(sql, "@@"))
		call = CALL_NATIVE;
	/* SQLite cannot give two statements one clock, so the write needs another text,
	 * whose rows the application's sqlite3_stmt cannot return. */
	e.may_refuse |=
		w->dialect == DIALECT_SQLITE && call != CALL_NEUTRAL &&
		strstr(sql, "RETURNING") &&
		(strstr(sql, "'now'") || strstr(sql, "CURRENT_TIMESTAMP"));
	return (struct case_step){ .sql = sql,
				   .call = call,
				   .traits = e.traits,
				   .may_refuse = e.may_refuse };
}

/* Adds a step for each statement of the text. */
static void add_sql(struct script_writer *w, enum script_action action,
		    struct case_step sql)
{
	char *rest = arena_text(w->arena, bytes_of(sql.sql));

	REQUIRE(rest);
	sql.who = action == SCRIPT_RIVAL ? CASE_OTHER : 0;
	sql.keeps_xid = true;
	while ((sql.sql = strsep(&rest, ";")) && *sql.sql) {
		sql.ordered =
			strstr(sql.sql, "ORDER BY") || action == SCRIPT_PROBE;
		add_step(w, action)->statement = sql;
	}
}

/* FOUND_ROWS() is defined only after a SELECT. MariaDB itself leaves it unset after an
 * aggregate whose condition the optimizer finds impossible. */
static bool sets_found_rows(const struct script_writer *w, const char *sql)
{
	const bool aggregates = strstr(sql, "count(") || strstr(sql, "max(");

	if (w->grammar.source->server == SERVER_MARIADB && aggregates &&
	    strstr(sql, "WHERE") && !strstr(sql, "GROUP BY"))
		return false;
	return strncmp(sql, "SELECT", 6) == 0 && !strchr(sql, ';');
}

static void add_pooled_statement(struct script_writer *w)
{
	struct case_step *sql = &w->pool[roll(w, POOL_SIZE)];
	const bool selects = sets_found_rows(w, sql->sql);

	add_sql(w, SCRIPT_STATEMENT, *sql);
	sql->traits |= TRAIT_BIT(TRAIT_REPEATED);
	add_sql(w, SCRIPT_PROBE,
		draw_sql(w,
			 selects && roll(w, 2) ? "found rows" : "diagnostics"));
	add_sql(w, SCRIPT_PROBE, draw_sql(w, "state"));
}

static void maybe_migrate(struct script_writer *w, unsigned one_in)
{
	enum migration m;

	if (w->n_migrations == 0 || roll(w, one_in) != 0)
		return;
	m = w->migrations[--w->n_migrations];
	add_step(w, SCRIPT_MIGRATE)->migration = m;
	if (m == MIGRATION_ADD_COLUMN && roll(w, 2))
		w->pool[POOL_SIZE - 1] = draw_sql(w, "new column");
}

static void add_local_transaction(struct script_writer *w, bool warm)
{
	add_sql(w, SCRIPT_BEGIN_LOCAL, draw_sql(w, "begin"));
	if (warm && w->n_migrations > 0 && w->dialect != DIALECT_SQLITE &&
	    roll(w, 2)) {
		add_sql(w, SCRIPT_STATEMENT, draw_sql(w, "before ddl"));
		maybe_migrate(w, 1);
	}
	for (unsigned n = 1 + roll(w, 3); n > 0; n--) {
		if (roll(w, 6) == 0)
			add_sql(w, SCRIPT_STATEMENT,
				draw_sql(w, "local setting"));
		add_pooled_statement(w);
	}
	add_sql(w, SCRIPT_END_LOCAL,
		(struct case_step){ .sql = roll(w, 8) ? "COMMIT" : "ROLLBACK",
				    .call = CALL_NATIVE });
	add_sql(w, SCRIPT_PROBE, draw_sql(w, "state"));
}

/* Chooses migrations, and puts statements that they affect into the pool. */
static void plan_migrations(struct script_writer *w)
{
	for (size_t i = 0; i < ARRAY_LEN(w->migrations); i++) {
		const enum migration m = (enum migration)roll(w, MIGRATIONS);

		if (!migration_sql(m, w->dialect).apply ||
		    w->grammar.source->without & TRAIT_BIT(migration_trait(m)))
			continue;
		/* Each of these costs a second of waiting. */
		if (migration_is_noticed_late(m, w->dialect) &&
		    roll(w, 4) != 0 && !w->grammar.source->migrates)
			continue;
		w->migrations[w->n_migrations++] = m;
		w->pool[i] = draw_sql(w, m == MIGRATION_TRIGGER    ? "update"
					 : m == MIGRATION_CASCADE  ? "delete"
					 : m == MIGRATION_FUNCTION ? "call"
								   : "write");
	}
}

static void add_end(struct script_writer *w, bool outside)
{
	add_step(w, outside      ? SCRIPT_END_OUTSIDE
		    : roll(w, 4) ? SCRIPT_ROLLBACK_GLOBAL
				 : SCRIPT_COMMIT_GLOBAL);
}

/* MariaDB keeps them after an EXECUTE that reads no table; a strict proxy does not. */
static bool keeps_old_warnings(const struct script_writer *w, const char *sql)
{
	return w->grammar.source->server == SERVER_MARIADB &&
	       strstr(sql, "'SELECT LEFT(");
}

static void draw_session(struct script_writer *w, bool strict)
{
	const unsigned n_globals = 3 + roll(w, 2);
	const bool migrates =
		!strict && (roll(w, 7) == 0 || w->grammar.source->migrates);

	for (size_t i = 0; i < POOL_SIZE; i++)
		do
			w->pool[i] = draw_sql(w, "statement");
		while (strict && keeps_old_warnings(w, w->pool[i].sql));
	if (migrates)
		plan_migrations(w);
	for (unsigned g = 0; g < n_globals; g++) {
		if (w->dialect == DIALECT_POSTGRES && roll(w, 3) == 0)
			add_step(w, SCRIPT_TOUCH)->row = 1 + roll(w, 9);
		if (roll(w, strict ? 2 : 8) == 0)
			add_sql(w, SCRIPT_RIVAL, draw_sql(w, "rival"));
		for (unsigned n = 1 + roll(w, 2); n > 0; n--) {
			if (roll(w, 2) == 0)
				add_sql(w, SCRIPT_STATEMENT,
					draw_sql(w, "setting"));
			if (roll(w, 3) == 0)
				add_local_transaction(w, g > 0);
			else
				add_pooled_statement(w);
			maybe_migrate(w, g + 1 == n_globals ? 1 : 4);
		}
		add_end(w, strict || (!migrates && roll(w, 6) == 0));
	}
}

static void draw_control(struct script_writer *w)
{
	for (unsigned g = 0; g < 4; g++) {
		const bool outside = roll(w, 4) == 0;

		if (outside)
			add_sql(w, SCRIPT_STATEMENT, draw_sql(w, "shadow"));
		if (!outside && roll(w, 4) == 0)
			add_sql(w, SCRIPT_BEGIN_EARLY, draw_sql(w, "open"));
		else if (roll(w, 4) != 0)
			add_sql(w, SCRIPT_STATEMENT, draw_sql(w, "open"));
		for (unsigned n = 3 + roll(w, 10); n > 0; n--)
			add_sql(w, SCRIPT_STATEMENT,
				draw_sql(w,
					 roll(w, 5) < 2 ? "work" : "control"));
		add_sql(w, SCRIPT_STATEMENT, draw_sql(w, "commit"));
		add_end(w, outside);
	}
}

void script_draw(struct script *s, enum script_kind kind, struct arena *arena,
		 const struct case_source *source, uint64_t number,
		 bool proxied)
{
	const enum dialect dialect = server_dialect(source->server);
	struct script_writer w = {
		.script = s,
		.arena = arena,
		.grammar = { source, calendar_now(dialect),
			     dice_of(source->seed, number) },
		.dialect = dialect,
		.proxied = proxied,
	};

	s->kind = kind;
	s->n_steps = 0;
	s->calendar = w.grammar.calendar;
	s->one_trip = roll(&w, 4) == 0 && dialect == DIALECT_POSTGRES &&
		      !proxied &&
		      !(source->without & TRAIT_BIT(TRAIT_ONE_TRIP));
	if (kind == SCRIPT_CONTROL)
		draw_control(&w);
	else
		draw_session(&w, kind == SCRIPT_STRICT);
}

void script_print(struct buf *out, const struct script *s, enum dialect dialect)
{
	static const char *const calls[] = { [CALL_NEUTRAL] = "neutral",
					     [CALL_NATIVE] = "native",
					     [CALL_PREPARED] = "prepared" };

	buf_printf(out,
		   "-- tables of tests/random/session/fixture.c, at UTC%+d%s\n",
		   s->calendar.east, s->one_trip ? ", one trip" : "");
	for (size_t i = 0; i < s->n_steps; i++) {
		const struct script_step *step = &s->steps[i];

		switch (step->action) {
		case SCRIPT_MIGRATE:
			buf_printf(
				out, "/* second session */ %s;\n",
				migration_sql(step->migration, dialect).apply);
			break;
		case SCRIPT_TOUCH:
			buf_printf(
				out,
				"/* second session */ UPDATE job SET due = now() WHERE id = %u;\n",
				step->row);
			break;
		case SCRIPT_COMMIT_GLOBAL:
			buf_put_text(out, "-- global commit\n");
			break;
		case SCRIPT_ROLLBACK_GLOBAL:
			buf_put_text(out, "-- global rollback\n");
			break;
		case SCRIPT_END_OUTSIDE:
			buf_put_text(out, "-- the above ran without an xid\n");
			break;
		case SCRIPT_BEGIN_EARLY:
			buf_printf(out, "/* without an xid */ %s;\n",
				   step->statement.sql);
			break;
		case SCRIPT_STATEMENT:
		case SCRIPT_PROBE:
		case SCRIPT_BEGIN_LOCAL:
		case SCRIPT_END_LOCAL:
		case SCRIPT_RIVAL:
			buf_printf(out, "/* %s%s%s */ ",
				   calls[step->statement.call],
				   strchr(step->statement.sql, BOUND_FROM)
					   ? ", bound values"
					   : "",
				   step->action == SCRIPT_RIVAL
					   ? ", another global transaction"
					   : "");
			put_unbound(out, step->statement.sql);
			buf_put_text(out, ";\n");
		}
	}
}
