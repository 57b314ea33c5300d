#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * Rows with every type of column are deleted and changed by sessions with odd
 * settings, and come back as they were.
 */

static const char pg_make[] =
	"DROP TABLE IF EXISTS ty, keyed;\n"
	"DROP TYPE IF EXISTS mood;\n"
	"CREATE TYPE mood AS ENUM ('sad', 'it''s');\n"
	"CREATE TABLE ty (id bigint PRIMARY KEY, i2 smallint, nu numeric, "
	"n2 numeric(20,5), r real, d double precision, b boolean, c char(5), "
	"v varchar(50), t text, by bytea, da date, ti time, tz timetz, "
	"ts timestamp, tt timestamptz, iv interval, j json, jb jsonb, u uuid, "
	"a int[], ta text[], m mood, bi bit(5), vb bit varying(9), ip inet, "
	"mo money, ra int4range, po point, x xml, "
	"g int GENERATED ALWAYS AS (i2 * 2) STORED, "
	"idn int GENERATED ALWAYS AS IDENTITY);\n"
	"CREATE TABLE keyed (k timestamptz, d double precision, b bytea, "
	"v text, PRIMARY KEY (k, d, b));\n"
	"INSERT INTO ty VALUES (1, -32768, 'NaN', 123456789012345.12345, "
	"1e-40, 0.1, true, 'ab', E'tab\\t\\\\ \"q\" ''s''', 'Gr\xc3\xbc\xc3\x9f"
	"e', '\\x00ff27', '0044-03-15 BC', '23:59:59.999999', "
	"'12:00:00+05:30', 'infinity', '1969-12-31 23:59:59.5+00', "
	"'1 year -3 days 04:05:06.7', '{\"a\" : 1.0}', '{\"b\":[1,2]}', "
	"'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '{1,NULL,3}', "
	"'{\"a,b\",\"c\\\"d\"}', 'it''s', B'10101', B'1', '10.0.0.1/8', "
	"'12.34', '[1,5)', '(1.5,-2)', '<a>1</a>'), (2, NULL, '1e100', 0, "
	"'Infinity', '-0', false, '', '', '', '', '9999-12-31', '00:00', "
	"'00:00+00', '-infinity', '2024-02-29 12:00+00', '0', 'null', "
	"'null', NULL, '{}', '{}', 'sad', B'00000', B'', '::1', '-0.01', "
	"'empty', '(0,0)', NULL);\n"
	"INSERT INTO ty (id) VALUES (3);\n"
	"INSERT INTO keyed VALUES ('2024-07-01 12:00:00.123456+00', 0.1, "
	"'\\x00', 'a'), ('2024-07-01 12:00:00.123457+00', 1e300, "
	"'\\xff27', 'b')";

static const char *const pg_settings[] = {
	"SET TimeZone = 'Asia/Kolkata'",
	"SET DateStyle = 'SQL, DMY'",
	"SET IntervalStyle = 'sql_standard'",
	"SET bytea_output = 'escape'",
	"SET extra_float_digits = -10",
	"SET standard_conforming_strings = off",
	"SET escape_string_warning = off",
	"SET client_encoding = 'LATIN1'",
	NULL,
};

static const char my_make[] =
	"DROP TABLE IF EXISTS ty, keyed;\n"
	"CREATE TABLE ty (id bigint unsigned PRIMARY KEY, t1 tinyint, "
	"i int unsigned, d1 decimal(30,10), f float, d double, bo bool, "
	"c char(5), v varchar(50), t text, vb varbinary(20), bl blob, da date, "
	"ti time(6), dt datetime(6), ts timestamp(6) NULL, y year, j json, "
	"e enum('a','it''s'), se set('x','y'), bi bit(9), "
	"l varchar(20) CHARACTER SET latin1, "
	"g int AS (t1 * 2) STORED, h int AS (t1 * 3) VIRTUAL);\n"
	"CREATE TABLE keyed (k datetime(6), d decimal(10,3), b varbinary(10), "
	"v varchar(20), PRIMARY KEY (k, d, b));\n"
	"INSERT INTO ty (id, t1, i, d1, f, d, bo, c, v, t, vb, bl, da, ti, dt, "
	"ts, y, j, e, se, bi, l) VALUES (18446744073709551615, -128, "
	"4294967295, 12345678901234567890.0123456789, 1.17549e-38, 0.1, 1, "
	"'ab', 'tab\\t\\\\ \"q\" ''s''', 'Gr\xc3\xbc\xc3\x9f"
	"e', x'00ff27', x'27', '1000-01-01', '-838:59:59', "
	"'9999-12-31 23:59:59.999999', '1970-01-02 00:00:01.5', 1901, "
	"'{\"a\": 1.0}', 'it''s', 'x,y', b'101', '\xc3\xbc'), (2, 0, 0, 0, "
	"-0.0, 1e308, 0, '', '', '', '', '', '2024-02-29', '00:00:00', "
	"'2024-02-29 12:00', '2024-07-01 12:00:00', 2155, 'null', 'a', '', "
	"b'0', '');\n"
	"INSERT INTO ty (id) VALUES (3);\n"
	"INSERT INTO keyed VALUES ('2024-07-01 12:00:00.123456', 1.100, "
	"x'00', 'a'), ('2024-07-01 12:00:00.123457', -2, x'ff27', 'b')";

static const char *const my_settings[] = {
	"SET time_zone = '+05:30'",
	"SET sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES'",
	"SET NAMES latin1",
	NULL,
};

static const char lite_make[] =
	"CREATE TABLE ty (id INTEGER PRIMARY KEY, i int, r real, t text, "
	"b blob, n numeric, x, g int AS (i * 2) STORED);\n"
	"CREATE TABLE keyed (k text NOT NULL COLLATE NOCASE, d real NOT NULL, "
	"v text, PRIMARY KEY (k, d)) WITHOUT ROWID;\n"
	"INSERT INTO ty VALUES (1, 9223372036854775807, 0.1, 'it''s \"q\"', "
	"x'00ff27', '12.50', 'text in no type'), (2, 'text in int', 1e308, '', "
	"x'', 1e100, x'00'), (3, NULL, NULL, NULL, NULL, NULL, 5.0);\n"
	"INSERT INTO keyed VALUES ('Ann', 0.1, 'a'), ('bob', 1e300, 'b')";

static const char *const statements[] = {
	"DELETE FROM ty",
	"UPDATE ty SET id = id WHERE id < 0",
	"DELETE FROM keyed",
	"UPDATE keyed SET v = 'changed'",
	"INSERT INTO ty (id) VALUES (77)",
	NULL,
};

static void check(struct at_world *w, const char *sql)
{
	char *ty = world_look(w, "SELECT * FROM ty ORDER BY id");
	char *keyed = world_look(w, "SELECT * FROM keyed ORDER BY v");
	struct treaty_tx *tx = at_desk_begin(&w->desk);
	char *now;

	world_exec(w, sql, OK);
	if (at_desk_rollback(&w->desk, tx) != 0)
		fail_msg("%s\n  not undone: %s %s", sql, w->desk.error,
			 w->desk.detail);
	now = world_look(w, "SELECT * FROM ty ORDER BY id");
	if (strcmp(ty, now) != 0)
		fail_msg("%s\n  before:\n%s  after:\n%s", sql, ty, now);
	free(now);
	now = world_look(w, "SELECT * FROM keyed ORDER BY v");
	if (strcmp(keyed, now) != 0)
		fail_msg("%s\n  before:\n%s  after:\n%s", sql, keyed, now);
	free(now);
	free(ty);
	free(keyed);
}

static void check_all(const char *dsn, const char *make,
		      const char *const *settings)
{
	struct at_world w;

	world_open(&w, dsn, NULL);
	world_sql(&w, make);
	for (int odd = 0; odd < 2; odd++) {
		for (int i = 0; odd && settings[i]; i++)
			world_exec(&w, settings[i], OK);
		for (int i = 0; statements[i]; i++)
			check(&w, statements[i]);
	}
	world_close(&w);
}

static void test_postgresql_types_come_back(void **state)
{
	(void)state;
	check_all(servers.postgresql, pg_make, pg_settings);
}

static void test_mariadb_types_come_back(void **state)
{
	(void)state;
	check_all(servers.mariadb, my_make, my_settings);
}

static void test_sqlite_types_come_back(void **state)
{
	static const char *const none[] = { NULL };

	(void)state;
	check_all(world_dsn(2), lite_make, none);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_postgresql_types_come_back),
		cmocka_unit_test(test_mariadb_types_come_back),
		cmocka_unit_test(test_sqlite_types_come_back),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
