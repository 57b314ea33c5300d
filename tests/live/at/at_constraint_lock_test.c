#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <libpq-fe.h>

/*
 * Two global transactions never make each other impossible to undo.
 *
 * The database is the oracle. A pair that must wait is also played without any
 * lock, and then the first one's rollback must do harm. A pair that must not wait
 * is rolled back in the order that would hurt.
 */

enum {
	ON_PG = 1,
	ON_PG18 = 2,
	ON_MARIADB = 4,
	ON_MYSQL = 8,
	ON_SQLITE = 16,
	ON_EACH = ON_PG | ON_MARIADB | ON_MYSQL | ON_SQLITE,
};

struct pair {
	bool waits;
	const char *first, *second;
};

#define WAITS(first, second) { true, first, second }
#define RUNS(first, second)  { false, first, second }

/* Its tables are p, and c if there are two. */
struct scene {
	unsigned on;
	const char *schema, *rows;
	struct pair pairs[8];
};

#define COUPONS                                                                \
	"CREATE TABLE p (id integer NOT NULL PRIMARY KEY, code text, gone int, n int);\n"
#define TWO_COUPONS                                                            \
	"INSERT INTO p VALUES (1, 'WINTER', NULL, 0), (2, 'WINTER', 1, 0)"

static const struct scene partial_indexes[] = {
	{ ON_PG | ON_SQLITE,
	  COUPONS "CREATE UNIQUE INDEX u ON p (code) WHERE gone IS NULL",
	  TWO_COUPONS,
	  { WAITS("UPDATE p SET gone = 1 WHERE id = 1",
		  "INSERT INTO p VALUES (3, 'WINTER', NULL, 0)"),
	    WAITS("UPDATE p SET gone = 1 WHERE id = 1",
		  "UPDATE p SET gone = NULL WHERE id = 2"),
	    WAITS("DELETE FROM p WHERE id = 1",
		  "UPDATE p SET gone = NULL WHERE id = 2"),
	    WAITS("INSERT INTO p VALUES (1, '', 0, 0) ON CONFLICT (id) DO UPDATE SET gone = 1",
		  "INSERT INTO p VALUES (3, 'WINTER', NULL, 0)"),
	    RUNS("UPDATE p SET gone = 1 WHERE id = 1",
		 "INSERT INTO p VALUES (3, 'SUMMER', NULL, 0)"),
	    RUNS("UPDATE p SET n = 1 WHERE id = 1",
		 "DELETE FROM p WHERE id = 2") } },
	/* The statement leaves the same set of codes behind. */
	{ ON_PG | ON_SQLITE,
	  COUPONS "CREATE UNIQUE INDEX u ON p (code) WHERE \"gone\" IS NULL",
	  "INSERT INTO p VALUES (1, 'A', NULL, 0), (2, 'B', 1, 0)",
	  { WAITS("UPDATE p SET code = CASE id WHEN 1 THEN 'B' ELSE 'A' END",
		  "INSERT INTO p VALUES (3, 'A', NULL, 0)") } },
	{ ON_PG | ON_SQLITE,
	  COUPONS "CREATE UNIQUE INDEX u ON p (lower(code)) WHERE gone IS NULL",
	  TWO_COUPONS,
	  { WAITS("UPDATE p SET gone = 1 WHERE id = 1",
		  "INSERT INTO p VALUES (3, 'winter', NULL, 0)"),
	    RUNS("UPDATE p SET gone = 1 WHERE id = 1",
		 "INSERT INTO p VALUES (3, 'summer', NULL, 0)") } },
	/* The expression fails outside the predicate. */
	{ ON_PG,
	  COUPONS "CREATE UNIQUE INDEX u ON p ((code::int)) WHERE n = 1",
	  "INSERT INTO p VALUES (1, '7', NULL, 1)",
	  { RUNS("DELETE FROM p WHERE id = 1",
		 "INSERT INTO p VALUES (2, 'seven', NULL, 0)") } },
	{ ON_PG,
	  "CREATE TABLE p (id integer NOT NULL PRIMARY KEY, code citext, gone int);\n"
	  "CREATE UNIQUE INDEX u ON p (code) WHERE gone IS NULL",
	  "INSERT INTO p VALUES (1, 'Ann', NULL)",
	  { WAITS("UPDATE p SET gone = 1 WHERE id = 1",
		  "INSERT INTO p VALUES (2, 'ANN', NULL)"),
	    RUNS("UPDATE p SET gone = 1 WHERE id = 1",
		 "INSERT INTO p VALUES (2, 'Bob', NULL)") } },
};

#define ROOMS "CREATE TABLE p (id integer NOT NULL PRIMARY KEY, room int, "

static const struct scene exclusions[] = {
	{ ON_PG,
	  ROOMS "days int4range, n int, EXCLUDE USING gist (days WITH &&))",
	  "INSERT INTO p VALUES (1, 1, '[1,5)', 0)",
	  { WAITS("DELETE FROM p WHERE id = 1",
		  "INSERT INTO p VALUES (2, 1, '[2,3)')"),
	    WAITS("UPDATE p SET days = '[7,9)' WHERE id = 1",
		  "INSERT INTO p VALUES (2, 1, '[2,3)')"),
	    RUNS("INSERT INTO p VALUES (2, 1, '[5,6)')",
		 "INSERT INTO p VALUES (3, 1, '[6,7)')"),
	    RUNS("UPDATE p SET n = 1 WHERE id = 1",
		 "INSERT INTO p VALUES (2, 1, '[6,7)')") } },
	{ ON_PG,
	  ROOMS "a int, z int, gone bool, EXCLUDE USING gist"
		" (room WITH =, int4range(a, z) WITH &&) WHERE (NOT gone))",
	  "INSERT INTO p VALUES (1, 1, 1, NULL, false)",
	  { WAITS("UPDATE p SET gone = true WHERE id = 1",
		  "INSERT INTO p VALUES (2, 1, 2, 3, false)"),
	    WAITS("UPDATE p SET z = 2 WHERE id = 1",
		  "INSERT INTO p VALUES (2, 1, 2, 3, false)"),
	    RUNS("DELETE FROM p WHERE id = 1",
		 "INSERT INTO p VALUES (2, 2, 2, 3, false)") } },
	{ ON_PG,
	  ROOMS "a int, z int, EXCLUDE USING gist (int4range(a, z) WITH &&))",
	  "INSERT INTO p VALUES (1, 1, 1, 5)",
	  { WAITS("DELETE FROM p", "INSERT INTO p VALUES (2, 2, 2, 3)") } },
	{ ON_PG,
	  ROOMS "kind int, EXCLUDE USING gist (room WITH =, kind WITH <>))",
	  "INSERT INTO p VALUES (1, 1, 1)",
	  { WAITS("DELETE FROM p", "INSERT INTO p VALUES (2, 1, 2)") } },
	{ ON_PG18,
	  ROOMS "days int4range, UNIQUE (room, days WITHOUT OVERLAPS));\n"
		"CREATE TABLE c (id integer NOT NULL PRIMARY KEY, room int,"
		" stay int4range, FOREIGN KEY (room, PERIOD stay)"
		" REFERENCES p (room, PERIOD days))",
	  "INSERT INTO p VALUES (1, 1, '[1,5)')",
	  { WAITS("UPDATE p SET days = '[1,2)'",
		  "INSERT INTO p VALUES (2, 1, '[2,3)')"),
	    WAITS("UPDATE p SET days = '[1,9)'",
		  "INSERT INTO c VALUES (1, 1, '[6,7)')"),
	    RUNS("DELETE FROM p", "INSERT INTO p VALUES (2, 2, '[2,3)')") } },
	{ ON_PG18,
	  "CREATE TABLE p (room int, days int4range,"
	  " PRIMARY KEY (room, days WITHOUT OVERLAPS))",
	  "INSERT INTO p VALUES (1, '[1,5)')",
	  { WAITS("DELETE FROM p", "INSERT INTO p VALUES (1, '[2,3)')") } },
	{ ON_MARIADB,
	  ROOMS "a date, z date, PERIOD FOR days (a, z),"
		" UNIQUE (room, days WITHOUT OVERLAPS))",
	  "INSERT INTO p VALUES (1, 1, '2026-01-01', '2026-01-05')",
	  { WAITS("DELETE FROM p",
		  "INSERT INTO p VALUES (2, 1, '2026-01-02', '2026-01-03')"),
	    RUNS("DELETE FROM p",
		 "INSERT INTO p VALUES (2, 2, '2026-01-02', '2026-01-03')") } },
};

#define ONE(column) "CREATE TABLE p (id integer NOT NULL PRIMARY KEY, v " column

static const struct scene equalities[] = {
	{ ON_PG,
	  ONE("text, w text, UNIQUE NULLS NOT DISTINCT (v, w))"),
	  "INSERT INTO p VALUES (1, 'pen', NULL)",
	  { WAITS("DELETE FROM p", "INSERT INTO p VALUES (2, 'pen', NULL)"),
	    WAITS("UPDATE p SET w = 'EU'",
		  "INSERT INTO p VALUES (2, 'pen', NULL)"),
	    RUNS("DELETE FROM p", "INSERT INTO p VALUES (2, 'ink', NULL)") } },
	{ ON_PG,
	  ONE("text);\nCREATE UNIQUE INDEX u ON p (lower(v)) NULLS NOT DISTINCT"),
	  "INSERT INTO p VALUES (1, NULL)",
	  { WAITS("DELETE FROM p", "INSERT INTO p VALUES (2, NULL)") } },
	{ ON_EACH,
	  ONE("int UNIQUE)"),
	  "INSERT INTO p VALUES (1, NULL)",
	  { RUNS("DELETE FROM p", "INSERT INTO p VALUES (2, NULL)") } },
	/* All values of this type share one lock key. */
	{ ON_PG,
	  ONE("jsonb UNIQUE)"),
	  "INSERT INTO p VALUES (1, '[1]')",
	  { WAITS("UPDATE p SET v = '[2]'",
		  "INSERT INTO p VALUES (2, '[1.0]')") } },
	{ ON_PG,
	  ONE("numeric);\nCREATE UNIQUE INDEX u ON p (abs(v))"),
	  "INSERT INTO p VALUES (1, 1.0)",
	  { WAITS("DELETE FROM p", "INSERT INTO p VALUES (2, -1.00)"),
	    RUNS("DELETE FROM p", "INSERT INTO p VALUES (2, 2)") } },
	{ ON_PG,
	  ONE("text);\nCREATE UNIQUE INDEX u ON p (v COLLATE any_case)"),
	  "INSERT INTO p VALUES (1, 'Ann')",
	  { WAITS("DELETE FROM p", "INSERT INTO p VALUES (2, 'ANN')") } },
	{ ON_PG,
	  ONE("text);\nCREATE UNIQUE INDEX u ON p (btrim(v) COLLATE any_case)"),
	  "INSERT INTO p VALUES (1, 'Ann')",
	  { WAITS("DELETE FROM p", "INSERT INTO p VALUES (2, 'ANN ')"),
	    RUNS("DELETE FROM p", "INSERT INTO p VALUES (2, 'Bob')") } },
	{ ON_PG,
	  ONE("text) PARTITION BY RANGE (id);\n"
	      "CREATE TABLE p1 PARTITION OF p (UNIQUE (v)) DEFAULT"),
	  "INSERT INTO p VALUES (1, 'Ann')",
	  { WAITS("DELETE FROM p", "INSERT INTO p VALUES (2, 'Ann')"),
	    RUNS("DELETE FROM p", "INSERT INTO p VALUES (2, 'Bob')") } },
	{ ON_SQLITE,
	  ONE("text);\nCREATE UNIQUE INDEX u ON p (v COLLATE nocase)"),
	  "INSERT INTO p VALUES (1, 'Ann')",
	  { WAITS("DELETE FROM p", "INSERT INTO p VALUES (2, 'ANN')"),
	    RUNS("DELETE FROM p", "INSERT INTO p VALUES (2, 'Bob')") } },
	{ ON_MYSQL,
	  ONE("varchar(9), w int, n int, UNIQUE (w, (lower(v))))"),
	  "INSERT INTO p VALUES (1, 'Ann', 1, 0)",
	  { WAITS("UPDATE p SET v = 'Bob'",
		  "INSERT INTO p VALUES (2, 'ANN', 1, 0)"),
	    RUNS("DELETE FROM p", "INSERT INTO p VALUES (2, 'ANN', 2, 0)"),
	    RUNS("UPDATE p SET n = 1",
		 "INSERT INTO p VALUES (2, 'Bob', 1, 0)") } },
};

/* The parent has `old`, to which a child refers as `old_ref`. */
#define LINK(on, parent, child, old, old_ref, fresh, fresh_ref, ...)                \
	{                                                                           \
		on,                                                                 \
			"CREATE TABLE p (v " parent                                 \
			" NOT NULL PRIMARY KEY);\n"                                 \
			"CREATE TABLE c (id integer NOT NULL PRIMARY KEY, v " child \
			", FOREIGN KEY (v) REFERENCES p (v))",                      \
			"INSERT INTO p VALUES (" old ");\n"                         \
			"INSERT INTO c VALUES (1, " old_ref ")",                    \
		{                                                                   \
			WAITS("INSERT INTO p VALUES (" fresh ")",                   \
			      "INSERT INTO c VALUES (2, " fresh_ref ")"),           \
				WAITS("DELETE FROM c", "DELETE FROM p"),            \
				RUNS("INSERT INTO c VALUES (2, " old_ref ")",       \
				     "INSERT INTO c VALUES (3, " old_ref ")"),      \
				__VA_ARGS__                                         \
		}                                                                   \
	}
/* The same where a new parent does not delay the children of others. */
#define NARROW_LINK(on, parent, child, old, old_ref, fresh, fresh_ref)         \
	LINK(on, parent, child, old, old_ref, fresh, fresh_ref,                \
	     RUNS("INSERT INTO p VALUES (" fresh ")",                          \
		  "INSERT INTO c VALUES (2, " old_ref ")"))
#define WIDE_LINK(...) LINK(__VA_ARGS__, { 0 })
/* InnoDB compares with the padding that CHAR has in storage. */
#define NO_PAD_LINK(on, collation)                                                            \
	{                                                                                     \
		on,                                                                           \
			"CREATE TABLE p (v char(3) COLLATE " collation                        \
			" PRIMARY KEY);\n"                                                    \
			"CREATE TABLE c (id int PRIMARY KEY, v varchar(3) COLLATE " collation \
			", FOREIGN KEY (v) REFERENCES p (v))",                                \
			"",                                                                   \
		{                                                                             \
			WAITS("INSERT INTO p VALUES ('fr')",                                  \
			      "INSERT INTO c VALUES (1, 'FR ')")                              \
		}                                                                             \
	}

static const struct scene foreign_keys[] = {
	NARROW_LINK(ON_PG | ON_MARIADB | ON_SQLITE, "char(3)", "varchar(3)",
		    "'de'", "'de'", "'fr'", "'fr'"),
	NARROW_LINK(ON_PG | ON_MARIADB, "char(3)", "varchar(3)", "'de'",
		    "'de '", "'fr'", "'fr '"),
	NARROW_LINK(ON_PG, "text", "char(3)", "'de'", "'de'", "'fr'", "'fr'"),
	NARROW_LINK(ON_PG, "char(5)", "char(3)", "'de'", "'de'", "'fr'",
		    "'fr'"),
	NARROW_LINK(ON_PG, "text", "citext", "'De'", "'De'", "'Fr'", "'Fr'"),
	NARROW_LINK(ON_PG, "country", "text", "'de'", "'de'", "'fr'", "'fr'"),
	NARROW_LINK(ON_PG, "numeric(5,2)", "int", "10", "10", "20", "20"),
	NARROW_LINK(ON_PG, "timestamp", "date", "'2026-01-01'", "'2026-01-01'",
		    "'2026-01-02'", "'2026-01-02'"),
	WIDE_LINK(ON_PG, "timestamptz", "timestamp", "'2026-01-01'",
		  "'2026-01-01'", "'2026-01-02'", "'2026-01-02'"),
	WIDE_LINK(ON_PG, "real", "int", "16777216", "16777217", "33554432",
		  "33554433"),
	NO_PAD_LINK(ON_MARIADB, "utf8mb4_general_nopad_ci"),
	NO_PAD_LINK(ON_MYSQL, "utf8mb4_0900_ai_ci"),
	WIDE_LINK(ON_MARIADB | ON_MYSQL, "binary(2)", "varbinary(2)", "'de'",
		  "'de'", "'fr'", "'fr'"),
	NARROW_LINK(ON_SQLITE, "int", "text", "1", "'01'", "2", "' 2.0'"),
	NARROW_LINK(ON_SQLITE, "text", "real", "'2.0'", "2", "'0.3'",
		    "0.1 + 0.2"),
	NARROW_LINK(ON_SQLITE, "text COLLATE rtrim", "text", "'de'", "'de '",
		    "'fr'", "'fr '"),
	NARROW_LINK(ON_SQLITE, "text", "text COLLATE nocase", "'De'", "'De'",
		    "'Fr'", "'Fr'"),
};

static unsigned kind_of(const struct at_world *w)
{
	if (w->dialect == DIALECT_POSTGRES)
		return PQserverVersion(w->native) >= 180000 ? ON_PG | ON_PG18
							    : ON_PG;
	if (w->dialect == DIALECT_SQLITE)
		return ON_SQLITE;
	return db_is_mariadb(w->eye) ? ON_MARIADB : ON_MYSQL;
}

static void fill(struct at_world *w, const struct scene *s)
{
	if (strstr(s->schema, "TABLE c"))
		world_sql(w, "DELETE FROM c");
	world_sql(w, "DELETE FROM p");
	world_sql(w, s->rows);
}

/* InnoDB and SQLite match some values that SQL's = does not, so the rollback of a
 * parent can miss its child. */
static bool has_orphan(struct at_world *w)
{
	return w->dialect != DIALECT_POSTGRES &&
	       world_count(w, "SELECT count(*) FROM c") >
		       world_count(w, "SELECT count(*) FROM p");
}

static void play(struct at_world *w, const struct scene *s,
		 const struct pair *p, bool lockless)
{
	int expected = p->waits && !lockless ? E_TIMEOUT : OK;
	struct treaty_tx *first, *second;
	unsigned stuck;
	int rc;

	fill(w, s);
	w->desk.lockless = lockless;
	first = at_desk_begin(&w->desk);
	if (treaty_at_exec(w->at, p->first, NULL, 0, NULL) != OK)
		fail_msg("%s\n%s\n%s", s->schema, p->first,
			 treaty_at_error(w->at)->message);
	second = at_desk_begin(&w->desk);
	rc = treaty_at_exec(w->at, p->second, NULL, 0, NULL);
	if (rc != expected)
		fail_msg("%s\n%s\n%s\ngave %s: %s", s->schema, p->first,
			 p->second, err_name(rc),
			 treaty_at_error(w->at)->message);
	stuck = at_desk_rollback(&w->desk, first);
	if ((stuck > 0 || (lockless && has_orphan(w))) != lockless)
		fail_msg("%s\n%s\n%s\nleft %u branches: %s", s->schema,
			 p->first, p->second, stuck, w->desk.error);
	assert_int_equal(at_desk_rollback(&w->desk, second), 0);
	assert_int_equal(at_desk_rollback(&w->desk, first), 0);
}

static void play_all(const struct scene *scenes, size_t n)
{
	const struct treaty_at_options o = { .lock_wait_ms = 1 };
	struct at_world w;

	EACH_WORLD(w, 3, &o) {
		/* The one-trip path must leave these statements alone. */
		if (w.dialect == DIALECT_POSTGRES)
			assert_int_equal(treaty_at_one_trip(w.at, true), OK);
		for (const struct scene *s = scenes; s < scenes + n; s++) {
			if (!(s->on & kind_of(&w)))
				continue;
			world_sql(&w, "DROP TABLE IF EXISTS c;\n"
				      "DROP TABLE IF EXISTS p");
			world_sql(&w, s->schema);
			w.at->stale = true;
			for (const struct pair *p = s->pairs; p->first; p++) {
				if (p->waits)
					play(&w, s, p, true);
				play(&w, s, p, false);
			}
		}
	}
}

static void test_a_predicate_column_frees_and_takes_the_value(void **state)
{
	(void)state;
	play_all(partial_indexes, ARRAY_LEN(partial_indexes));
}

static void test_a_freed_period_stays_reserved(void **state)
{
	(void)state;
	play_all(exclusions, ARRAY_LEN(exclusions));
}

static void test_values_that_an_index_takes_for_equal_conflict(void **state)
{
	(void)state;
	play_all(equalities, ARRAY_LEN(equalities));
}

static void test_parent_and_child_agree_across_types(void **state)
{
	(void)state;
	play_all(foreign_keys, ARRAY_LEN(foreign_keys));
}

static int set_up(void **state)
{
	struct at_world w;

	if (servers_up(state) != 0)
		return -1;
	world_open(&w, world_dsn(0), NULL);
	world_sql(&w, "CREATE EXTENSION citext;\nCREATE EXTENSION btree_gist;\n"
		      "CREATE DOMAIN country AS char(3);\n"
		      "CREATE COLLATION any_case (provider = icu,"
		      " locale = 'und-u-ks-level2', deterministic = false)");
	world_close(&w);
	return 0;
}

int main(void)
{
	static const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_predicate_column_frees_and_takes_the_value),
		cmocka_unit_test(test_a_freed_period_stays_reserved),
		cmocka_unit_test(
			test_values_that_an_index_takes_for_equal_conflict),
		cmocka_unit_test(test_parent_and_child_agree_across_types),
	};

	return cmocka_run_group_tests(tests, set_up, servers_down);
}
