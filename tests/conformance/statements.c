#include "tests/conformance/cases.h"

/*
 * docs/reference/statements.md, out of the cases. Each section has a table of
 * verdicts, and one of refusals if there are any. A refusal is printed as the
 * case has it, and play.c compares that with the product's whole message.
 */

static const char intro[] =
	"# SQL statements in AT mode\n"
	"\n"
	"This page shows how [AT mode](../guides/at.md) treats each kind of statement inside a global transaction. Outside one, every statement\n"
	"runs unchanged.\n"
	"\n"
	"- **protected**: the statement returns the same result as without Treaty, and a global rollback restores every row.\n"
	"- **passes**: the statement runs unchanged, and there is nothing to undo.\n"
	"- **fails**: the database itself rejects the statement, with or without Treaty.\n"
	"- **refused**: the statement has no effect. The call returns `TREATY_E_UNSUPPORTED`, and `treaty_last_error()` returns the message shown,\n"
	"  with your own table and column names. The parser's refusals also give a line and column.\n"
	"- –: the database has no such statement.\n"
	"\n"
	"Where a cell has several verdicts, the result depends on the exact statement. The refused forms follow each table.\n"
	"\n"
	"A rollback does not restore temporary tables, sequence or `AUTO_INCREMENT` counters, the order of rows in a query without `ORDER BY`, or the\n"
	"hidden rowid of a SQLite table without an `INTEGER PRIMARY KEY`.\n"
	"\n"
	"`ROW_COUNT()`, `FOUND_ROWS()`, `GET DIAGNOSTICS` and `SHOW WARNINGS` (MariaDB, MySQL), and `changes()` and `total_changes()` (SQLite), describe your\n"
	"statements, not Treaty's. If Treaty has overwritten a value and has no copy, it refuses the statement that reads it. That mainly concerns\n"
	"`GET DIAGNOSTICS CONDITION` after a write. libtreaty keeps a write's warnings only for one `SHOW WARNINGS` by `treaty_mysql_query()`, directly after it.\n"
	"Treaty does not correct these values inside a routine, trigger or view, or for a call that bypasses it.\n"
	"\n"
	"The page is generated from `tests/conformance/cases` by `conformance_test --write-docs docs/reference/statements.md`. That test runs each\n"
	"case on PostgreSQL, MariaDB, MySQL and SQLite: without Treaty, with a global commit (the data must be the same) and with a global rollback (every\n"
	"table must be restored byte for byte).\n";

static const struct {
	unsigned on; /* 1 << enum database */
	const char *title;
} databases[] = { { 1u << ON_POSTGRESQL | 1u << ON_POSTGRESQL_18,
		    "PostgreSQL" },
		  { 1u << ON_MARIADB, "MariaDB" },
		  { 1u << ON_MYSQL, "MySQL" },
		  { 1u << ON_SQLITE, "SQLite" } };

/* In Markdown tables a bar ends the cell, and a newline the row. */
static void put_cell_text(struct buf *out, const char *text)
{
	for (; *text; text++) {
		if (*text == '|')
			buf_put_char(out, '\\');
		buf_put_char(out, *text == '\n' ? ' ' : *text);
	}
}

static bool same_section(const struct conf_case *a, const struct conf_case *b)
{
	return a->in_docs && b->in_docs && strcmp(a->section, b->section) == 0;
}

static bool same_group(const struct conf_case *a, const struct conf_case *b)
{
	return same_section(a, b) && strcmp(a->group, b->group) == 0;
}

static bool same_refusal(const struct conf_case *a, const struct conf_case *b)
{
	return same_section(a, b) && a->expect == EXPECT_REFUSED &&
	       b->expect == EXPECT_REFUSED &&
	       strcmp(a->because, b->because) == 0;
}

/* True if `me` is the first of the cases that are the same as it. */
static bool is_first(const struct cases *c, const struct conf_case *me,
		     bool (*same)(const struct conf_case *,
				  const struct conf_case *))
{
	for (size_t i = 0; i < c->n; i++)
		if (same(&c->list[i], me))
			return &c->list[i] == me;
	return false;
}

static void put_verdicts(const struct cases *c, const struct conf_case *group,
			 unsigned on, struct buf *out)
{
	static const struct {
		enum expect expect;
		const char *word;
	} verdicts[] = { { EXPECT_PROTECTED, "protected" },
			 { EXPECT_PASSED, "passes" },
			 { EXPECT_FAILED, "fails" },
			 { EXPECT_REFUSED, "refused" } };
	unsigned seen = 0;
	const char *comma = "";

	for (size_t i = 0; i < c->n; i++)
		if (same_group(&c->list[i], group) && (c->list[i].on & on))
			seen |= 1u << c->list[i].expect;
	buf_put_text(out, seen ? " | " : " | –");
	for (size_t v = 0; v < ARRAY_LEN(verdicts); v++)
		if (seen & 1u << verdicts[v].expect) {
			buf_printf(out, "%s%s", comma, verdicts[v].word);
			comma = ", ";
		}
}

static void put_refusal(const struct cases *c, const struct conf_case *me,
			struct buf *out)
{
	unsigned on = 0;
	const char *comma = "";

	for (size_t i = 0; i < c->n; i++)
		if (same_refusal(&c->list[i], me))
			on |= c->list[i].on;
	buf_put_text(out, "| `");
	put_cell_text(out, me->sql);
	buf_put_text(out, "` | ");
	for (size_t d = 0; d < ARRAY_LEN(databases); d++)
		if (on & databases[d].on) {
			buf_printf(out, "%s%s", comma, databases[d].title);
			comma = ", ";
		}
	buf_put_text(out, " | ");
	put_cell_text(out, me->because);
	buf_put_text(out, " |\n");
}

static void put_section(const struct cases *c, const struct conf_case *section,
			struct buf *out)
{
	const char *heading = "\n| Refused example | Tested on | Message |\n"
			      "|---|---|---|\n";

	buf_printf(
		out,
		"\n## %s\n\n| Statement | PostgreSQL | MariaDB | MySQL | SQLite |\n"
		"|---|---|---|---|---|\n",
		section->section);
	for (size_t i = 0; i < c->n; i++) {
		const struct conf_case *me = &c->list[i];

		if (!same_section(me, section) || !is_first(c, me, same_group))
			continue;
		buf_put_text(out, "| ");
		put_cell_text(out, me->group);
		for (size_t d = 0; d < ARRAY_LEN(databases); d++)
			put_verdicts(c, me, databases[d].on, out);
		buf_put_text(out, " |\n");
	}
	for (size_t i = 0; i < c->n; i++) {
		const struct conf_case *me = &c->list[i];

		if (!same_section(me, section) ||
		    !is_first(c, me, same_refusal))
			continue;
		buf_put_text(out, heading);
		heading = "";
		put_refusal(c, me, out);
	}
}

/* One entry for each verdict that a case has on some database. */
static void split_by_verdict(const struct cases *all, struct cases *out)
{
	arena_init(&out->arena, &mem_heap, 0);
	out->n = 0;
	out->list =
		arena_array(&out->arena, all->n * DATABASES, sizeof *out->list);
	REQUIRE(out->list);
	for (size_t i = 0; i < all->n; i++) {
		size_t first = out->n;

		for (enum database d = ON_POSTGRESQL; d < DATABASES; d++) {
			struct conf_case here = case_on(&all->list[i], d);
			size_t at = first;

			if (!(here.on & 1u << d))
				continue;
			while (at < out->n &&
			       out->list[at].expect != here.expect)
				at++;
			if (at == out->n) {
				here.on = 0;
				out->list[out->n++] = here;
			}
			out->list[at].on |= 1u << d;
		}
	}
}

void cases_document(const struct cases *all, struct buf *out)
{
	struct cases c;

	split_by_verdict(all, &c);
	buf_put_text(out, intro);
	for (size_t i = 0; i < c.n; i++)
		if (is_first(&c, &c.list[i], same_section))
			put_section(&c, &c.list[i], out);
	cases_free(&c);
}
