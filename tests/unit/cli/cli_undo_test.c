#include "tests/fakes/cli_server.h"

#include <sqlite3.h>

/*
 * treaty tx show --undo: what records of agents and of Seata's client say in a database
 * where both are.
 */

#define XID "10.0.0.1:8091:11"

static char folder[32];
static char file[100], dsn[110];

/* As its client 2.6.0 wrote it, without the names of classes that say nothing. */
#define IMAGE(money)                                                              \
	"{\"@class\":\"org.apache.seata.rm.datasource.sql.struct.TableRecords\"," \
	"\"tableName\":\"acc\",\"rows\":[\"java.util.ArrayList\",["               \
	"{\"fields\":[\"java.util.ArrayList\",["                                  \
	"{\"name\":\"money\",\"keyType\":\"NULL\",\"type\":3,"                    \
	"\"value\":" money "},"                                                   \
	"{\"name\":\"at\",\"keyType\":\"NULL\",\"type\":93,\"value\":"            \
	"[\"java.time.LocalDateTime\",[1797847200123,123456000]]},"               \
	"{\"name\":\"id\",\"keyType\":\"PRIMARY_KEY\",\"type\":-5,"               \
	"\"value\":[\"java.lang.Long\",9007199254740993]}]]}]]}"
#define NO_ROWS "{\"tableName\":\"acc\",\"rows\":[\"java.util.ArrayList\",[]]}"
#define STATEMENT(type, before, after)                                         \
	"{\"sqlType\":\"" type                                                 \
	"\",\"tableName\":\"acc\",\"beforeImage\":" before                     \
	",\"afterImage\":" after "}"

static const char seatas[] =
	"{\"xid\":\"" XID "\",\"branchId\":7,\"sqlUndoLogs\":"
	"[\"java.util.ArrayList\",[" STATEMENT(
		"UPDATE", IMAGE("[\"java.math.BigDecimal\",1.50]"),
		IMAGE("null")) "," STATEMENT("DELETE", IMAGE("null"),
					     NO_ROWS) "]]}";

/* As libtreaty wrote it: branch 9 has made a row (5, NULL). */
static const char ours[] =
	"treaty-undo/1 part=1/1 zstd=0 raw=316 len=316 all=820f3ddf6e"
	"11e9d4 sum=579ba5115105f7f1"
	"\n"
	"{\"version\":\"1\",\"xid\":\"10.0.0.1:8091:11\",\"branch\":\"9\",\"tables"
	"\":[{\"dialect\":\"sqlite\",\"schema\":\"main\",\"name\":\"stock\",\"colum"
	"ns\":[{\"name\":\"id\",\"type\":\"int\",\"class\":\"int\"},{\"name\":\"note\""
	",\"type\":\"text\",\"class\":\"text\",\"nullable\":true}],\"key\":[\"id\"]"
	"}],\"items\":[{\"kind\":\"insert\",\"table\":\"0\",\"before\":[],\"after\""
	":[[\"5\",null]]}]}";

static sqlite3 *db;

static void run_sql(const char *sql)
{
	if (sqlite3_exec(db, sql, NULL, NULL, NULL) != SQLITE_OK)
		fail_msg("%s: %s", sql, sqlite3_errmsg(db));
}

static void put(const char *sql, const char *context, struct bytes info)
{
	sqlite3_stmt *s;

	assert_int_equal(sqlite3_prepare_v2(db, sql, -1, &s, NULL), SQLITE_OK);
	assert_int_equal(sqlite3_bind_text(s, 1, context, -1, SQLITE_STATIC),
			 SQLITE_OK);
	assert_int_equal(sqlite3_bind_blob(s, 2, info.data, (int)info.len,
					   SQLITE_STATIC),
			 SQLITE_OK);
	assert_int_equal(sqlite3_step(s), SQLITE_DONE);
	assert_int_equal(sqlite3_finalize(s), SQLITE_OK);
}

static int setup(void **state)
{
	(void)state;
	find_program();
	world = (struct world){ .now_ms = 5000, .state = HOST_READY };
	world.gtx[0] = (struct gtx_view){ .number = 11,
					  .status = GTX_ROLLBACK_FAILED };
	world.n_gtx = 1;
	start_server();
	(void)snprintf(folder, sizeof folder, "/tmp/treaty-undo-XXXXXX");
	assert_non_null(mkdtemp(folder));
	(void)snprintf(file, sizeof file, "%s/shop.db", folder);
	(void)snprintf(dsn, sizeof dsn, "sqlite:%s", file);
	assert_int_equal(sqlite3_open(file, &db), SQLITE_OK);
	return 0;
}

static int clean(void **state)
{
	(void)sqlite3_close(db);
	(void)unlink(file);
	(void)rmdir(folder);
	return teardown(state);
}

static void fill(void)
{
	run_sql("CREATE TABLE undo_log (branch_id, xid, context, rollback_info, "
		"log_status)");
	run_sql("CREATE TABLE treaty_undo_log (xid, branch_id, part, context, "
		"rollback_info, log_status)");
	put("INSERT INTO undo_log VALUES (7, '" XID "', ?, ?, 0)",
	    "serializer=jackson&compressorType=NONE&map=1", bytes_of(seatas));
	put("INSERT INTO undo_log VALUES (8, '" XID "', ?, ?, 0)",
	    "serializer=kryo&compressorType=NONE", BYTES("\1\2"));
	put("INSERT INTO undo_log VALUES (10, '" XID "', ?, ?, 0)",
	    "serializer=jackson&compressorType=ZIP", BYTES("noise"));
	put("INSERT INTO undo_log VALUES (12, 'another', ?, ?, 0)", "",
	    BYTES(""));
	put("INSERT INTO treaty_undo_log VALUES ('" XID "', 9, 1, ?, ?, 0)", "",
	    bytes_of(ours));
}

static void expect_undo(int code, const char *options)
{
	char line[300];

	(void)snprintf(line, sizeof line, "tx show 11 --undo %s%s", dsn,
		       options);
	EXPECT(code, line);
}

static void test_records_of_both_kinds_are_read(void **state)
{
	(void)state;
	fill();
	expect_undo(0, "");
	EXPECT_IN(t.out, "branch 7, undo record in undo_log\n  TABLE  KEY ");
	EXPECT_IN(t.out,
		  "acc    id = 9007199254740993  UPDATE     money   1.50 ");
	EXPECT_IN(t.out,
		  "acc    id = 9007199254740993  DELETE     money   NULL ");
	EXPECT_IN(t.out, "(java.time.LocalDateTime) [1797847200123,123456000]");
	EXPECT_IN(t.out, "branch 8, undo record in undo_log: only Java can "
			 "read the serializer kryo\n");
	EXPECT_IN(t.out, "branch 10, undo record in undo_log: a compressed "
			 "message that is damaged\n");
	EXPECT_IN(t.out,
		  "branch 9, undo record in treaty_undo_log\n"
		  "  TABLE       KEY     STATEMENT  COLUMN  BEFORE  AFTER\n"
		  "  main.stock  id = 5  INSERT     id      -       5\n"
		  "  main.stock  id = 5  INSERT     note    -       NULL\n");
	assert_null(strstr(t.out, "branch 12"));
	expect_undo(0, " --json");
	assert_true(json_valid(bytes_of(t.out)));
	EXPECT_IN(t.out,
		  "\"undo\":[{\"branch\":\"7\",\"log\":\"undo_log\","
		  "\"rows\":[{\"table\":\"acc\",\"statement\":\"UPDATE\"");
}

/* On MySQL and MariaDB a client cuts what is longer than a packet may be. */
static void test_a_record_in_several_rows_is_put_together(void **state)
{
	const struct bytes all = bytes_of(seatas);
	const struct bytes parts[] = { { all.data, 100 },
				       { all.data + 100, 100 },
				       { all.data + 200, all.len - 200 } };

	(void)state;
	run_sql("CREATE TABLE undo_log (branch_id, xid, context, rollback_info, "
		"log_status)");
	put("INSERT INTO undo_log VALUES (7, '" XID "', ?, ?, 0)",
	    "serializer=jackson&compressorType=NONE&map=125&subId=92,91,",
	    parts[0]);
	put("INSERT INTO undo_log VALUES (92, '" XID "', ?, ?, 0)",
	    "branchId=7", parts[1]);
	put("INSERT INTO undo_log VALUES (91, '" XID "', ?, ?, 0)",
	    "branchId=7", parts[2]);
	put("INSERT INTO undo_log VALUES (8, '" XID "', ?, ?, 0)",
	    "serializer=jackson&compressorType=NONE&map=125&subId=93,",
	    parts[0]);
	expect_undo(0, "");
	EXPECT_IN(t.out,
		  "acc    id = 9007199254740993  DELETE     money   NULL ");
	EXPECT_IN(t.out, "branch 8, undo record in undo_log: part of the "
			 "record is missing\n");
	assert_null(strstr(t.out, "branch 9"));
}

static void test_a_database_without_them_is_called_so(void **state)
{
	(void)state;
	expect_undo(1, "");
	EXPECT_IN(t.err, "no undo table");
	EXPECT(1, "tx show 11 --undo sqlite:/nowhere/shop.db");
	EXPECT_IN(t.err, "cannot open the --undo database: ");
	EXPECT(2, "tx show 11 --undo @/nowhere/dsn");
	EXPECT(2, "message show 11 --undo x");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			test_records_of_both_kinds_are_read, setup, clean),
		cmocka_unit_test_setup_teardown(
			test_a_record_in_several_rows_is_put_together, setup,
			clean),
		cmocka_unit_test_setup_teardown(
			test_a_database_without_them_is_called_so, setup,
			clean),
	};

	return cmocka_run_group_tests_name("cli_undo", tests, NULL, NULL);
}
