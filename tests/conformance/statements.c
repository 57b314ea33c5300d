#include "tests/conformance/cases.h"

/*
 * docs/reference/statements.md, out of the cases. Each section is a table in which a
 * group's refused forms follow its verdicts. play.c compares each refusal's
 * message with the product's.
 */

static const char intro[] =
	"# SQL statements with the parser\n"
	"\n"
	"[The parser](../guides/proxy.md#the-parser) applies these rules only in a global transaction. "
	"[Capture](../guides/capture.md#what-is-not-undone) has a much shorter list.\n"
	"\n"
	"## Ten common refusals\n"
	"\n"
	"| Refused | Instead |\n"
	"|---|---|\n"
	"| Schema changes | Migrate beforehand |\n"
	"| `TRUNCATE` | `DELETE` |\n"
	"| `COPY … FROM`, `LOAD DATA` | `INSERT` |\n"
	"| `NOTIFY`, a job queue's function | An after-commit callback or a transactional message |\n"
	"| Procedures, and functions that write | Run their statements directly |\n"
	"| A trigger that writes other rows | Move its work into the application |\n"
	"| Changing a primary key | Delete and insert the row |\n"
	"| A joined write to several tables | One statement per table |\n"
	"| Writing through a view | Write to its tables |\n"
	"| Updating a partitioned PostgreSQL table by upsert | `UPDATE` and `INSERT` |\n"
	"\n"
	"## Results\n"
	"\n"
	"- **protected**: the result, or error, is the same as without Treaty, and a global rollback restores every row.\n"
	"- **passes**: nothing needs undoing.\n"
	"- **fails**: the database rejects it.\n"
	"- **refused**: the statement has no effect. The call returns `TREATY_E_UNSUPPORTED`; `treaty_last_error()` has the reason shown, and for the parser's\n"
	"  refusals a line and column.\n"
	"\n"
	"A repeated reason is shown without its remedy. \"All\" means PostgreSQL, MariaDB, MySQL and SQLite; \"servers\" omits SQLite.\n"
	"\n"
	"A rollback does not restore temporary tables, sequence or `AUTO_INCREMENT` counters, row order without `ORDER BY`, or SQLite's\n"
	"hidden rowids in tables without an `INTEGER PRIMARY KEY`.\n"
	"\n"
	"`ROW_COUNT()`, `FOUND_ROWS()`, `GET DIAGNOSTICS`, `SHOW WARNINGS`, and SQLite's `changes()` and `total_changes()` describe your statements, not Treaty's,\n"
	"except in routines, triggers, views and calls that bypass Treaty. Reading a value that Treaty has lost is refused, mainly\n"
	"`GET DIAGNOSTICS CONDITION` after a write. libtreaty keeps a write's warnings for one immediate `SHOW WARNINGS` by `treaty_mysql_query()`.\n"
	"\n"
	"`conformance_test --write-docs docs/reference/statements.md` generates this page from `tests/conformance/cases`. It checks each case's commit against\n"
	"a run without Treaty, and its rollback byte for byte.\n";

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
	return same_group(a, b) && a->expect == EXPECT_REFUSED &&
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

/* The databases of a group's cases, by verdict: one bit for each of databases[]. */
struct verdicts {
	unsigned on[EXPECT_FAILED + 1];
};

static struct verdicts verdicts_of(const struct cases *c,
				   const struct conf_case *me,
				   bool (*same)(const struct conf_case *,
						const struct conf_case *))
{
	struct verdicts v = { 0 };

	for (size_t i = 0; i < c->n; i++)
		for (size_t d = 0;
		     same(&c->list[i], me) && d < ARRAY_LEN(databases); d++)
			if (c->list[i].on & databases[d].on)
				v.on[c->list[i].expect] |= 1u << d;
	/* "protected" includes the database's own errors. */
	v.on[EXPECT_FAILED] &= ~v.on[EXPECT_PROTECTED];
	return v;
}

static void put_databases(struct buf *out, unsigned on)
{
	const unsigned all = (1u << ARRAY_LEN(databases)) - 1;
	const char *comma = "";

	if (on == all || on == all >> 1) {
		buf_put_text(out, on == all ? "all" : "servers");
		return;
	}
	for (size_t d = 0; d < ARRAY_LEN(databases); d++)
		if (on & 1u << d) {
			buf_printf(out, "%s%s", comma, databases[d].title);
			comma = ", ";
		}
}

/* Ends the row of one or more groups. */
static void put_verdicts(const struct verdicts *v, struct buf *out)
{
	static const char *const words[] = { [EXPECT_PROTECTED] = "protected",
					     [EXPECT_PASSED] = "passes",
					     [EXPECT_FAILED] = "fails" };
	const unsigned on = v->on[EXPECT_PROTECTED] | v->on[EXPECT_PASSED] |
			    v->on[EXPECT_FAILED];
	const char *before = " | ";

	buf_put_text(out, " | ");
	put_databases(out, on);
	for (size_t e = 0; e < ARRAY_LEN(words); e++) {
		if (!words[e] || !v->on[e])
			continue;
		buf_printf(out, "%s%s", before, words[e]);
		before = " or ";
		if (v->on[e] == on)
			continue;
		buf_put_text(out, " (");
		put_databases(out, v->on[e]);
		buf_put_char(out, ')');
	}
	buf_put_text(out, v->on[EXPECT_REFUSED] ? ", except: |\n" : " |\n");
}

static bool differ_in_one_word(const char *a, const char *b)
{
	while (*a && *a == *b) {
		a++;
		b++;
	}
	return strcmp(a + strcspn(a, " "), b + strcspn(b, " ")) == 0;
}

/* `previous` is the message of the group's row above. */
static void put_reason(const char *because, const char *previous,
		       struct buf *out)
{
	const char *reason = strchr(because, ':');
	const char *remedy = strrchr(reason, strchr(reason, ';') ? ';' : ':');
	const bool repeated = strstr(buf_text(out), reason);

	buf_put_text(out, " | refused");
	if (differ_in_one_word(because, previous)) {
		buf_put_text(out, " likewise |\n");
		return;
	}
	put_cell_text(out, reason);
	if (remedy != reason && (repeated || strstr(previous, remedy))) {
		out->len -= strlen(remedy);
		buf_put_text(out, repeated ? "" : "; same remedy");
	}
	buf_put_text(out, " |\n");
}

/* "`UPDATE` with an alias" becomes "with an alias" in the section UPDATE. */
static const char *without_verb(const struct conf_case *me)
{
	const size_t n = strlen(me->section);

	if (strncmp(me->group + 1, me->section, n) == 0 &&
	    strncmp(me->group + 1 + n, "` ", 2) == 0)
		return me->group + n + 3;
	return me->group;
}

static void put_refusals(const struct cases *c, const struct conf_case *group,
			 bool labelled, struct buf *out)
{
	static const char opening[] =
		"BEGIN;\nUPDATE account SET note = 'x' WHERE id = 1";
	const char *previous = "";

	for (size_t i = 0; i < c->n; i++) {
		const struct conf_case *me = &c->list[i];

		if (!same_group(me, group) || !is_first(c, me, same_refusal))
			continue;
		buf_put_text(out, "| ");
		/* A keyword says no more than the example. */
		if (!labelled && me->group[0] != '`') {
			put_cell_text(out, me->group);
			buf_put_text(out, ": ");
			labelled = true;
		}
		buf_put_text(out, "`");
		/* The write with which many examples open a transaction. */
		if (strncmp(me->sql, opening, strlen(opening)) == 0) {
			buf_put_text(out, "BEGIN; UPDATE …");
			put_cell_text(out, me->sql + strlen(opening));
		} else {
			put_cell_text(out, me->sql);
		}
		buf_put_text(out, "` | ");
		put_databases(
			out,
			verdicts_of(c, me, same_refusal).on[EXPECT_REFUSED]);
		put_reason(me->because, previous, out);
		previous = me->because;
	}
}

/* Groups without refusals share a row if their verdicts are equal. */
static void put_section(const struct cases *c, const struct conf_case *section,
			struct buf *out)
{
	struct {
		const struct conf_case *first; /* NULL: printed */
		struct verdicts verdicts;
	} groups[64];
	size_t n = 0;

	for (size_t i = 0; i < c->n; i++) {
		const struct conf_case *me = &c->list[i];

		if (!same_section(me, section) || !is_first(c, me, same_group))
			continue;
		REQUIRE(n < ARRAY_LEN(groups));
		groups[n].first = me;
		groups[n++].verdicts = verdicts_of(c, me, same_group);
	}
	buf_printf(
		out,
		"\n## %s\n\n| Statement | Tested on | Result |\n|---|---|---|\n",
		section->section);
	for (size_t g = 0; g < n; g++) {
		const struct verdicts *v = &groups[g].verdicts;
		const bool runs = v->on[EXPECT_PROTECTED] ||
				  v->on[EXPECT_PASSED] || v->on[EXPECT_FAILED];

		if (!groups[g].first)
			continue;
		if (runs) {
			buf_put_text(out, "| ");
			put_cell_text(out, groups[g].first->group);
			for (size_t k = g + 1; !v->on[EXPECT_REFUSED] && k < n;
			     k++) {
				if (memcmp(v, &groups[k].verdicts, sizeof *v) !=
				    0)
					continue;
				buf_put_text(out, "; ");
				put_cell_text(out,
					      without_verb(groups[k].first));
				groups[k].first = NULL;
			}
			put_verdicts(v, out);
		}
		put_refusals(c, groups[g].first, runs, out);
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
