#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "sqlparse/trigger/trigger.h"

/* What a trigger sets, or that it does more than that. */

#define PG(body)   SQL_POSTGRES, "BEGIN " body " RETURN NEW; END"
#define LITE(body) SQL_SQLITE, "BEGIN " body " END"
#define MY(body)   SQL_MYSQL, body

static const struct {
	enum sql_dialect dialect;
	const char *body;
	const char *insert, *update; /* NULL: unsupported */
} cases[] = {
	{ PG("NEW.a := now();"), "a clock", "a clock" },
	{ PG("NEW.a = current_timestamp AT TIME ZONE 'utc';"), "a clock",
	  "a clock" },
	{ PG("NEW.a := date_trunc('day', now());"), "a clock", "a clock" },
	{ PG("NEW.\"A b\" := lower(NEW.t) || '-' || NEW.id::text;"),
	  "A b := lower(\"t\") || '-' || \"id\"::text reads t id",
	  "A b := lower(\"t\") || '-' || \"id\"::text reads t id" },
	{ PG("IF NEW.a IS NULL THEN NEW.a := now(); END IF;"),
	  "a if \"a\" IS NULL clock reads a",
	  "a if \"a\" IS NULL clock reads a" },
	{ PG("NEW.a := COALESCE(NEW.a, now());"),
	  "a if \"a\" IS NULL clock reads a",
	  "a if \"a\" IS NULL clock reads a" },
	{ PG("IF TG_OP = 'INSERT' THEN NEW.a := 1; END IF; NEW.b := 2;"),
	  "a := 1, b := 2", "b := 2" },
	{ PG("IF (TG_OP = 'INSERT') THEN NEW.a := 1; ELSE NEW.b := 2; END IF;"),
	  "a := 1", "b := 2" },
	{ PG("IF NEW.x > 0 THEN NEW.a := 1; ELSIF NEW.y THEN NEW.b := 2; ELSE"
	     " NEW.c := 3; END IF;"),
	  "a if \"x\" > 0 := 1, b maybe := 2, c maybe := 3 reads x y",
	  "a if \"x\" > 0 := 1, b maybe := 2, c maybe := 3 reads x y" },
	{ PG("IF NEW.x > 0 THEN IF NEW.y THEN NEW.a := 1; END IF; END IF;"),
	  "a if (\"x\" > 0) AND (\"y\") := 1 reads x y",
	  "a if (\"x\" > 0) AND (\"y\") := 1 reads x y" },
	{ PG("IF NEW IS DISTINCT FROM OLD AND NEW.a IS NOT DISTINCT FROM OLD.a"
	     " THEN NEW.a := current_timestamp; END IF;"),
	  "a maybe clock", "a maybe clock" },
	{ PG("NEW.a := OLD.a;"), "a frozen", "a frozen" },
	{ PG("NULL;"), "", "" },
	{ PG("NEW.a := OLD.a + 1;"), "a counts", "a counts" },
	{ PG("NEW.a := coalesce(OLD.a, 0) + 1;"), "a counts", "a counts" },
	{ PG("NEW.a := OLD.b + 1;"), NULL, NULL },
	{ PG("NEW.a := OLD.a + NEW.b;"), NULL, NULL },
	{ PG("NEW.a := OLD.a * 2;"), NULL, NULL },
	{ PG("NEW.a := OLD.a + OLD.a;"), NULL, NULL },
	{ PG("NEW.a := OLD.b;"), NULL, NULL },
	{ PG("NEW.a := pay(1);"), NULL, NULL },
	{ PG("NEW.a := shop.lower(1);"), NULL, NULL },
	{ PG("NEW.a := (SELECT 1);"), NULL, NULL },
	{ PG("NEW.a := nextval('s');"), NULL, NULL },
	{ PG("NEW.a := to_char(NEW.d, 'YYYY');"), NULL, NULL },
	{ PG("NEW.a := E'\\\\x';"), NULL, NULL },
	{ PG("INSERT INTO log VALUES (1);"), NULL, NULL },
	{ PG("PERFORM f();"), NULL, NULL },
	{ PG("IF f() THEN NEW.a := 1; END IF;"), NULL, NULL },
	{ SQL_POSTGRES, "BEGIN NEW.a := 1; END", NULL, NULL },
	{ SQL_POSTGRES, "BEGIN RETURN NEW; NEW.a := 1; END", "", "" },
	{ SQL_POSTGRES, "BEGIN IF NEW.a THEN RETURN NEW; END IF; END", NULL,
	  NULL },
	{ PG("IF NEW.x THEN RETURN NEW; END IF; NEW.a := 1;"),
	  "a maybe := 1 reads x", "a maybe := 1 reads x" },
	{ PG("IF NEW.x THEN RETURN NULL; END IF;"), NULL, NULL },
	{ PG("IF TG_OP = 'INSERT' THEN INSERT INTO log VALUES (1); END IF;"),
	  NULL, "" },
	{ PG("IF TG_OP <> 'INSERT' THEN RETURN NEW; END IF; PERFORM f();"),
	  NULL, "" },
	{ PG("IF NEW.n < 0 THEN RAISE EXCEPTION 'low: %', f(NEW.n); END IF;"),
	  " reads n raises \"n\" < 0", " reads n raises \"n\" < 0" },
	{ PG("IF NEW.a THEN NULL; ELSE RAISE 'no'; END IF;"),
	  " reads a raises (\"a\") IS NOT TRUE AND (1 = 1)",
	  " reads a raises (\"a\") IS NOT TRUE AND (1 = 1)" },
	{ PG("IF TG_OP = 'UPDATE' AND NEW.a <> OLD.b THEN RAISE 'no'; END IF;"),
	  "", " compares a b" },
	{ PG("IF TG_OP = 'UPDATE' AND NEW.a OR OLD.b THEN RAISE 'no'; END IF;"),
	  " compares a b", " compares a b" },
	{ PG("IF NEW.due < now() THEN RAISE 'late'; END IF;"),
	  " compares due unpredictable", " compares due unpredictable" },
	{ PG("RAISE NOTICE 'row %', NEW.a;"), "", "" },
	{ PG("RAISE NOTICE 'row %', f();"), NULL, NULL },
	{ SQL_POSTGRES, "BEGIN RAISE EXCEPTION 'never'; END", " compares",
	  " compares" },
	{ MY("IF NEW.n < 0 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'low'; END IF"),
	  " reads n raises `n` < 0", " reads n raises `n` < 0" },
	{ MY("SIGNAL SQLSTATE '02TRG'"), NULL, NULL },
	{ LITE("SELECT RAISE(ABORT, 'low') WHERE NEW.n < 0;"),
	  " reads n raises (+\"n\") < 0", " reads n raises (+\"n\") < 0" },
	{ LITE("SELECT CASE WHEN NEW.a <> OLD.a THEN RAISE(ABORT, 'no') END;"),
	  " compares a a", " compares a a" },
	{ LITE("SELECT RAISE(IGNORE);"), NULL, NULL },
	{ LITE("SELECT RAISE(FAIL, 'no');"), NULL, NULL },
	{ LITE("SELECT f();"), NULL, NULL },
	{ SQL_POSTGRES, "BEGIN RETURN NULL; END", NULL, NULL },
	{ SQL_POSTGRES, "", NULL, NULL },
	{ MY("SET NEW.a = NOW()"), "a clock", "a clock" },
	{ MY("SET NEW.`a``b` = 1, NEW.b = UPPER(NEW.`a``b`)"),
	  "a`b := 1, b := UPPER(`a``b`) reads a`b",
	  "a`b := 1, b := UPPER(`a``b`) reads a`b" },
	{ MY("BEGIN IF NEW.a IS NULL THEN SET NEW.a = UTC_TIMESTAMP(6); END"
	     " IF; SET NEW.b = 2; END"),
	  "a if `a` IS NULL clock, b := 2 reads a",
	  "a if `a` IS NULL clock, b := 2 reads a" },
	{ MY("SET NEW.a = NEW.b || NEW.c"), NULL, NULL },
	{ MY("SET NEW.a = \"x\""), NULL, NULL },
	{ MY("SET NEW.a = @x"), NULL, NULL },
	{ MY("SET @x = 1"), NULL, NULL },
	{ MY("SET NEW.a = UUID()"), NULL, NULL },
	{ MY("SET NEW.a = 1; DELETE FROM t"), NULL, NULL },
	{ MY("BEGIN SET NEW.a = 1; DELETE FROM t; END"), NULL, NULL },
	{ MY("INSERT INTO log VALUES (1)"), NULL, NULL },
};

static void put_set(struct buf *out, const struct sql_set *set)
{
	buf_put_text(out, out->len ? ", " : "");
	buf_put(out, set->column.text);
	if (set->when == SQL_IF) {
		buf_put_text(out, " if ");
		buf_put(out, set->condition);
	}
	buf_put_text(out, set->when == SQL_MAYBE ? " maybe" : "");
	buf_put_text(out, set->frozen   ? " frozen"
			  : set->counts ? " counts"
			  : set->clock  ? " clock"
					: " := ");
	if (!set->frozen && !set->clock && !set->counts)
		buf_put(out, set->value);
}

static void check(size_t i, bool inserted, const char *want)
{
	struct sql_trigger_def def = { .dialect = cases[i].dialect,
				       .body = bytes_of(cases[i].body) };
	struct sql_trigger t;
	struct arena arena;
	struct buf text;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&text, &mem_heap);
	rc = sql_trigger_read(&t, &arena, &def,
			      inserted ? SQL_ON_INSERT : SQL_ON_UPDATE);
	if (rc != (want ? OK : E_UNSUPPORTED))
		fail_msg("%s: %s", cases[i].body, err_name(rc));
	for (size_t k = 0; want && k < t.n_sets; k++)
		put_set(&text, &t.sets[k]);
	for (size_t k = 0; want && k < t.n_reads; k++) {
		buf_put_text(&text, k ? " " : " reads ");
		buf_put(&text, t.reads[k].text);
	}
	if (want && t.raises.len) {
		buf_put_text(&text, " raises ");
		buf_put(&text, t.raises);
	}
	buf_put_text(&text, want && t.compares ? " compares" : "");
	for (size_t k = 0; want && t.compares && k < t.n_tested; k++) {
		buf_put_char(&text, ' ');
		buf_put(&text, t.tested[k].text);
	}
	buf_put_text(&text, want && t.compares && t.unpredictable
				    ? " unpredictable"
				    : "");
	if (want)
		assert_string_equal(buf_text(&text), want);
	buf_fini(&text);
	arena_fini(&arena);
}

static void test_says_what_is_set(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		check(i, true, cases[i].insert);
		check(i, false, cases[i].update);
	}
}

static void test_a_condition_of_the_trigger_makes_all_uncertain(void **state)
{
	struct sql_trigger_def def = {
		.dialect = SQL_POSTGRES,
		.when = BYTES("(new.b > 0)"),
		.body = BYTES("BEGIN NEW.a := 1; RETURN NEW; END")
	};
	struct sql_trigger t;
	struct arena arena;

	(void)state;
	arena_init(&arena, &mem_heap, 0);
	assert_int_equal(sql_trigger_read(&t, &arena, &def, SQL_ON_UPDATE), OK);
	assert_int_equal(t.sets[0].when, SQL_MAYBE);
	arena_fini(&arena);
}

static void test_a_definition_says_when_it_fires(void **state)
{
	static const struct {
		enum sql_dialect dialect;
		const char *text;
		unsigned events;
		bool after;
		size_t n_of, n_changed;
	} defs[] = {
		{ SQL_POSTGRES,
		  "CREATE TRIGGER \"on\" BEFORE INSERT OR UPDATE OF a, \"B\" ON public.execute FOR EACH ROW EXECUTE FUNCTION f()",
		  SQL_ON_INSERT | SQL_ON_UPDATE, false, 2, 0 },
		{ SQL_POSTGRES,
		  "CREATE TRIGGER t BEFORE DELETE OR TRUNCATE ON x FOR EACH STATEMENT EXECUTE FUNCTION f()",
		  SQL_ON_DELETE, true, 0, 0 },
		{ SQL_POSTGRES,
		  "CREATE TRIGGER t AFTER UPDATE ON x FOR EACH ROW WHEN (((old.a IS DISTINCT FROM new.a) OR ((new.b)::text <> (old.b)::text))) EXECUTE FUNCTION f()",
		  SQL_ON_UPDATE, true, 0, 2 },
		{ SQL_POSTGRES,
		  "CREATE TRIGGER t AFTER UPDATE ON x FOR EACH ROW WHEN (((old.a <> new.a) OR new.b)) EXECUTE FUNCTION f()",
		  SQL_ON_UPDATE, true, 0, 0 },
		{ SQL_POSTGRES,
		  "CREATE TRIGGER t AFTER UPDATE ON x FOR EACH ROW WHEN ((old.a <> new.b)) EXECUTE FUNCTION f()",
		  SQL_ON_UPDATE, true, 0, 0 },
		{ SQL_SQLITE,
		  "CREATE TRIGGER after update of [a] on x when new.a is not old.a begin select 1; end",
		  SQL_ON_UPDATE, false, 1, 1 },
	};
	struct sql_trigger_def def;
	struct arena arena;

	(void)state;
	arena_init(&arena, &mem_heap, 0);
	for (size_t i = 0; i < ARRAY_LEN(defs); i++) {
		assert_int_equal(sql_trigger_def_read(&def, &arena,
						      defs[i].dialect,
						      bytes_of(defs[i].text)),
				 OK);
		assert_int_equal(def.events, defs[i].events);
		assert_int_equal(def.after, defs[i].after);
		assert_int_equal(def.n_of, defs[i].n_of);
		assert_int_equal(def.n_changed, defs[i].n_changed);
	}
	arena_fini(&arena);
}

static void test_a_function_writes_by_its_statements_only(void **state)
{
	static const struct {
		const char *body;
		bool writes;
	} bodies[] = {
		{ "SELECT replace(a, 'update', '') -- insert", false },
		{ "BEGIN RETURN r.comment; END", false },
		{ "WITH x AS (UPDATE t SET a = 1) SELECT 1", true },
		{ "BEGIN EXECUTE q; END", true },
		{ "BEGIN CALL p(); END", true },
	};
	struct sql_routine r;
	struct arena arena;

	(void)state;
	arena_init(&arena, &mem_heap, 0);
	for (size_t i = 0; i < ARRAY_LEN(bodies); i++) {
		assert_int_equal(sql_routine_read(&r, &arena, SQL_POSTGRES,
						  bytes_of(bodies[i].body)),
				 OK);
		assert_int_equal(r.writes, bodies[i].writes);
	}
	arena_fini(&arena);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_says_what_is_set),
		cmocka_unit_test(test_a_definition_says_when_it_fires),
		cmocka_unit_test(test_a_function_writes_by_its_statements_only),
		cmocka_unit_test(
			test_a_condition_of_the_trigger_makes_all_uncertain),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
