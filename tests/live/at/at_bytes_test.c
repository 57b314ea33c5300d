#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * A rollback restores the stored bytes, also where UTF-8 cannot express them. The
 * oracle is the server's own hex dump. Valid on MySQL, too (SERVERS_MARIADB).
 */

enum { POSTGRESQL, MARIADB, SQLITE };

static const struct treaty_at_options quick = { .lock_wait_ms = 300,
						.retry_for_ms = 3000 };

static struct buf formatted;

static const char *sql_of(const char *format, ...) PRINTF_LIKE(1, 2);

/* The result is valid until the next call. */
static const char *sql_of(const char *format, ...)
{
	va_list args;

	buf_clear(&formatted);
	va_start(args, format);
	buf_vprintf(&formatted, format, args);
	va_end(args);
	return buf_text(&formatted);
}

static void assert_undone(struct at_world *w, const char *dump, const char *sql)
{
	char *before = world_look(w, dump), *between, *after;
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(w, sql, OK);
	between = world_look(w, dump);
	assert_string_not_equal(before, between);
	if (at_desk_rollback(&w->desk, tx) != 0)
		fail_msg("the rollback failed: %s", sql);
	after = world_look(w, dump);
	if (strcmp(before, after) != 0)
		fail_msg("the rollback left other bytes: %s", sql);
	free(before);
	free(between);
	free(after);
}

/* Fills `source` with what the character set accepts of all single bytes and of
 * longer codes that are unassigned, duplicate or surrogates in some set. */
static void fill_source(struct at_world *w, const char *charset)
{
	struct buf sql;

	buf_init(&sql, &mem_heap);
	buf_printf(
		&sql,
		"DROP TABLE IF EXISTS source;\n"
		"CREATE TABLE source (id int AUTO_INCREMENT PRIMARY KEY,"
		" c varchar(8) CHARACTER SET %s);\n"
		"INSERT IGNORE INTO source (c) VALUES (NULL), (''), (0xD098D0B2),"
		" (0xAAA1), (0x815F), (0x815F5C), (0x82A05C), (0x8790), (0x81E0),"
		" (0xED40), (0xA1C0), (0xA2CC), (0xADF0), (0x8FA2B7), (0xD800),"
		" (0xEDA080), (0xFEFE), (0xF09F9880), (0xFE39FE39), (0x9820),"
		" (0x0098), (0xFF30), (0x3F), (0x5C), (0x81), (0x98), (0xFF)",
		charset);
	for (unsigned byte = 0; byte < 256; byte++)
		buf_printf(&sql, ", (0x%02X)", byte);
	world_sql(w, buf_text(&sql));
	buf_fini(&sql);
}

static void test_every_character_set_is_restored(void **state)
{
	static const char values[] =
		"SELECT id, HEX(c) FROM source ORDER BY id";
	static const char keys[] =
		"SELECT id, HEX(k), HEX(c) FROM keyed ORDER BY id";
	struct at_world w;
	char *list, *rest;
	size_t n = 0;

	(void)state;
	world_open_on(&w, MARIADB, &quick);
	list = world_look(
		&w,
		"SELECT CHARACTER_SET_NAME FROM information_schema.CHARACTER_SETS");
	for (char *set = strtok_r(list, "\n", &rest); set;
	     set = strtok_r(NULL, "\n", &rest), n++) {
		static const char insert[] =
			"INSERT IGNORE INTO keyed SELECT c, c, id FROM source WHERE id BETWEEN 2 AND 27";

		print_message("%s\n", set);
		fill_source(&w, set);
		world_sql(
			&w,
			sql_of("DROP TABLE IF EXISTS keyed, copied;\n"
			       "CREATE TABLE keyed (k varchar(8) PRIMARY KEY, c char(8), id int) CHARACTER SET %s;\n"
			       "CREATE TABLE copied LIKE keyed;\n%s",
			       set, insert));
		assert_undone(&w, values, "DELETE FROM source");
		world_exec(&w, "SET sql_mode = ''", OK);
		assert_undone(&w, keys, "UPDATE keyed SET c = '?'");
		world_exec(&w, "SET sql_mode = DEFAULT", OK);
		assert_undone(&w, keys, "DELETE FROM keyed");
		assert_undone(&w, "SELECT HEX(k) FROM copied",
			      "INSERT INTO copied SELECT * FROM keyed");
	}
	assert_true(n >= 40);
	free(list);
	world_close(&w);
}

static void test_enums_and_sets_are_restored_by_number(void **state)
{
	static const char *const types[] = {
		"enum('a', '', 'it''s')",
		"enum('2', '0', '1')",
		"enum('a', 'b', 'A')",
		"enum(0x98, '?', 'x') CHARACTER SET cp1251",
		"enum(0xFF, '?', 'x') CHARACTER SET binary",
		"enum('a', '', 'b') CHARACTER SET utf16",
		"set('', 'a')",
		"set('a', '')",
		"set('a', 'a')",
		"set(0x98, '?') CHARACTER SET cp1251",
	};
	static const char dump[] =
		"SELECT id, k + 0, c + 0 FROM listed ORDER BY id";

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(types); i++) {
		struct at_world w;

		print_message("%s\n", types[i]);
		world_open_on(&w, MARIADB, &quick);
		world_sql(
			&w,
			sql_of("SET sql_mode = '';\nDROP TABLE IF EXISTS listed;\n"
			       "CREATE TABLE listed (k %s PRIMARY KEY, c %s, id int);\n"
			       "INSERT INTO listed VALUES (0, 0, 0), (1, 1, 1), (2, 2, 2), (3, 3, 3)",
			       types[i], types[i]));
		assert_undone(&w, dump, "UPDATE listed SET c = 2");
		assert_undone(&w, dump, "DELETE FROM listed");
		for (int id = 0; id < 4; id++)
			assert_undone(
				&w, dump,
				sql_of("UPDATE listed SET c = NULL WHERE id = %d",
				       id));
		world_close(&w);
	}
}

static const char legacy_dump[] =
	"SELECT HEX(k), HEX(c), e + 0 FROM legacy ORDER BY 1";

static void open_legacy(struct at_world *w)
{
	world_open_on(w, MARIADB, &quick);
	world_sql(
		w,
		"DROP TABLE IF EXISTS child, legacy;\n"
		"CREATE TABLE legacy (k varchar(8) PRIMARY KEY, c longtext, e enum('', 'a')) COLLATE cp1251_bin;\n"
		"INSERT INTO legacy VALUES ('?', 'Ив', ''), (0x98, 0xD098, 'a')");
}

static int64_t count_records_with(struct at_world *w, const char *text)
{
	return world_count(
		w,
		sql_of("SELECT count(*) FROM undo_log WHERE INSTR(rollback_info, CAST('%s' AS BINARY))",
		       text));
}

static void test_only_a_record_with_a_literal_has_the_rule(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_legacy(&w);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "SELECT e FROM legacy FOR UPDATE", OK);
	world_exec(&w, "DELETE FROM legacy WHERE k = '?'", OK);
	assert_int_equal(count_records_with(&w, "treaty-undo/1 "), 1);
	assert_int_equal(count_records_with(&w, "[\"?\",\"Ив\",\"\"]"), 1);
	world_exec(&w, "DELETE FROM legacy", OK);
	assert_int_equal(count_records_with(&w, "\"rules\":[\"stored_text\"]"),
			 1);
	assert_int_equal(
		count_records_with(
			&w,
			"{\"text\":\"Р?\",\"stored\":\"_cp1251 X''D098''\"}"),
		1);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

static void test_an_outside_change_with_the_same_text_is_dirty(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_legacy(&w);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE legacy SET c = '?' WHERE k = '?'", OK);
	world_sql(&w, "UPDATE legacy SET c = 0x98");
	assert_int_not_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(
		world_count(
			&w,
			"SELECT count(*) FROM legacy WHERE c = _cp1251 0x98"),
		2);
	world_close(&w);
}

static void test_a_column_may_be_converted_before_the_rollback(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_legacy(&w);
	world_sql(&w, "DELETE FROM legacy WHERE k = _cp1251 0x98");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "UPDATE legacy SET c = 'Я'", OK);
	world_sql(&w, "ALTER TABLE legacy CONVERT TO CHARACTER SET utf8mb4");
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(
		world_count(&w, "SELECT count(*) FROM legacy WHERE c = 'Ив'"),
		1);
	world_close(&w);
}

static void test_cascades_upserts_and_keyless_rows_use_the_bytes(void **state)
{
	static const char dump[] = "SELECT HEX(k) FROM child ORDER BY 1";
	struct at_world w;

	(void)state;
	open_legacy(&w);
	assert_undone(
		&w, legacy_dump,
		"INSERT INTO legacy (k) VALUES (_cp1251 0x98), (_cp1251 0x9898) ON DUPLICATE KEY UPDATE c = 0x98");
	world_close(&w);
	open_legacy(&w);
	world_sql(
		&w,
		"CREATE TABLE child (k varchar(8) PRIMARY KEY, FOREIGN KEY (k) REFERENCES legacy (k) ON DELETE CASCADE) COLLATE cp1251_bin;\n"
		"INSERT INTO child SELECT k FROM legacy;\n"
		"CREATE TABLE keyless (e enum('', 'a'), c text) CHARACTER SET cp1251;\n"
		"INSERT IGNORE INTO keyless VALUES (1, '?'), (0, 0x98)");
	assert_undone(&w, dump, "DELETE FROM legacy WHERE k = _cp1251 0x98");
	assert_undone(&w, legacy_dump,
		      "INSERT INTO legacy (k) VALUES (_cp1251 0x9898)");
	if (db_is_mariadb(w.eye)) {
		assert_undone(&w, "SELECT e + 0, HEX(c) FROM keyless",
			      "INSERT INTO keyless VALUES (1, 0x98)");
		world_exec(&w, "SET sql_mode = 'ORACLE,EMPTY_STRING_IS_NULL'",
			   OK);
		world_sql(
			&w,
			"INSERT INTO legacy VALUES ('e', '', ''), ('n', NULL, NULL)");
		assert_undone(&w, legacy_dump,
			      "UPDATE legacy SET c = 'x', e = 'a'");
	}
	world_close(&w);
}

static void test_bytes_beyond_the_packet_limit_are_refused(void **state)
{
	struct treaty_tx *tx;
	struct at_world w;

	(void)state;
	open_legacy(&w);
	world_sql(
		&w,
		"UPDATE legacy SET c = REPEAT(0x98, @@max_allowed_packet / 2) WHERE k = '?'");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, "DELETE FROM legacy", TREATY_E_UNSUPPORTED);
	assert_int_equal(world_count(&w, "SELECT count(*) FROM legacy"), 2);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	world_close(&w);
}

static void assert_refused(struct at_world *w, const char *sql)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(w, sql, TREATY_E_UNSUPPORTED);
	assert_non_null(
		strstr(treaty_last_error(), "column c does not survive"));
	assert_int_equal(at_desk_rollback(&w->desk, tx), 0);
}

/* Row 2 of `coded` has text that does not survive UTF-8. */
static void write_beside_lossy_text(struct at_world *w, const char *dump)
{
	world_sql(
		w,
		"CREATE TABLE noted (id int NOT NULL PRIMARY KEY, d text, n int, c text);\n"
		"INSERT INTO noted SELECT id, c, 0, c FROM coded");
	assert_undone(w, dump, "UPDATE noted SET n = n + 1");
	assert_undone(
		w, dump,
		"INSERT INTO noted (id) VALUES (2) ON CONFLICT (id) DO UPDATE SET n = 5");
	assert_undone(w, dump,
		      "INSERT INTO noted SELECT id + 2, c, 0, c FROM coded");
	assert_refused(w, "UPDATE noted SET c = 'x' WHERE id = 2");
	assert_refused(
		w,
		"INSERT INTO noted (id) VALUES (2) ON CONFLICT (id) DO UPDATE SET c = 'x'");
	world_sql(w, "UPDATE noted SET d = NULL");
	assert_refused(w, "DELETE FROM noted WHERE id = 2");
	assert_refused(w, "UPDATE coded SET id = 5 WHERE id = 2");
}

static void test_postgresql_restores_or_refuses(void **state)
{
	static const struct {
		const char *server, *client, *restored, *refused;
	} cases[] = {
		{ "EUC_JP", "UTF8", "a2e2", "adf0" }, /* both are U+2252 */
		{ "SQL_ASCII", "SQL_ASCII", "e9ff", NULL },
		{ "SQL_ASCII", "LATIN1", "61", "e9" },
		{ "KOI8R", "WIN1251", "e1", NULL },
		{ "LATIN1", "UTF8", "81e9", NULL },
	};
	static const char dump[] =
		"SELECT id, encode(convert_to(c, 'SQL_ASCII'), 'hex') FROM coded ORDER BY id";

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		const char *dsn = servers.postgresql;
		struct at_world w;

		world_open_on(&w, POSTGRESQL, &quick);
		world_sql(
			&w,
			sql_of("CREATE DATABASE coded%zu TEMPLATE template0 LOCALE 'C' ENCODING '%s'",
			       i, cases[i].server));
		world_close(&w);
		world_open(&w,
			   sql_of("%.*s/coded%zu?client_encoding=UTF8",
				  (int)(strrchr(dsn, '/') - dsn), dsn, i),
			   &quick);
		world_sql(&w,
			  "CREATE TABLE coded (id int, c text PRIMARY KEY)");
		world_sql(
			&w,
			sql_of("INSERT INTO coded VALUES (1, convert_from('\\x%s', 'SQL_ASCII')), (2, convert_from('\\x%s', 'SQL_ASCII'))",
			       cases[i].restored,
			       cases[i].refused ? cases[i].refused : ""));
		world_exec(
			&w,
			sql_of("SET client_encoding = '%s'", cases[i].client),
			OK);
		assert_undone(&w, dump, "UPDATE coded SET id = 3 WHERE id = 1");
		assert_undone(&w, dump, "DELETE FROM coded WHERE id = 1");
		if (strcmp(cases[i].server, "EUC_JP") == 0)
			write_beside_lossy_text(
				&w,
				"SELECT id, n, encode(convert_to(c || d, 'SQL_ASCII'), 'hex') FROM noted ORDER BY id");
		if (cases[i].refused)
			assert_refused(&w, "DELETE FROM coded WHERE id = 2");
		assert_int_equal(world_count(&w, "SELECT sum(id) FROM coded"),
				 3);
		world_close(&w);
	}
}

static void test_sqlite_restores_or_refuses(void **state)
{
	static const char dump[] =
		"SELECT id, typeof(c), hex(c) FROM coded ORDER BY id";

	(void)state;
	for (int utf16 = 0; utf16 < 2; utf16++) {
		const char *dsn = world_dsn(SQLITE);
		struct at_world w;
		sqlite3 *file;

		assert_int_equal(
			sqlite3_open_v2(
				sql_of("file:%s", strchr(dsn, '/')), &file,
				SQLITE_OPEN_URI | SQLITE_OPEN_READWRITE |
					SQLITE_OPEN_CREATE,
				NULL),
			SQLITE_OK);
		assert_int_equal(
			sqlite3_exec(
				file,
				sql_of("PRAGMA encoding = '%s';"
				       "CREATE TABLE coded (id int, c text NOT NULL PRIMARY KEY);"
				       "INSERT INTO coded VALUES (1, 'it''s' || char(0, 233, 128512)), (2, CAST(X'00D8FF30' AS TEXT))",
				       utf16 ? "UTF-16le" : "UTF-8"),
				NULL, NULL, NULL),
			SQLITE_OK);
		assert_int_equal(sqlite3_close(file), SQLITE_OK);
		world_open(&w, dsn, &quick);
		assert_undone(
			&w, dump,
			"UPDATE coded SET id = 3 WHERE id = 1 AND random() NOTNULL");
		if (utf16)
			write_beside_lossy_text(
				&w,
				"SELECT id, n, hex(c), hex(d) FROM noted ORDER BY id");
		assert_undone(&w, dump, "DELETE FROM coded WHERE id = 1");
		assert_undone(&w, dump, "INSERT INTO coded VALUES (3, 'é')");
		if (utf16)
			assert_refused(&w, "DELETE FROM coded");
		else
			assert_undone(&w, dump, "DELETE FROM coded");
		world_close(&w);
	}
}

static int servers_ready(void **state)
{
	(void)state;
	return servers_start_in(&servers, servers_memory(),
				SERVERS_POSTGRESQL | SERVERS_MARIADB);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_character_set_is_restored),
		cmocka_unit_test(test_enums_and_sets_are_restored_by_number),
		cmocka_unit_test(
			test_only_a_record_with_a_literal_has_the_rule),
		cmocka_unit_test(
			test_an_outside_change_with_the_same_text_is_dirty),
		cmocka_unit_test(
			test_a_column_may_be_converted_before_the_rollback),
		cmocka_unit_test(
			test_cascades_upserts_and_keyless_rows_use_the_bytes),
		cmocka_unit_test(
			test_bytes_beyond_the_packet_limit_are_refused),
		cmocka_unit_test(test_postgresql_restores_or_refuses),
		cmocka_unit_test(test_sqlite_restores_or_refuses),
	};
	int failed;

	buf_init(&formatted, &mem_heap);
	failed = cmocka_run_group_tests(tests, servers_ready, servers_down);
	buf_fini(&formatted);
	return failed;
}
