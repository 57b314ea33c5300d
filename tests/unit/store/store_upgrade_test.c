/* A file of an older format is brought to this one and loses nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <sqlite3.h>
#include <unistd.h>

#include "base/buf.h"
#include "tc/core/core_view.h"
#include "tc/store/sqlite/store_reader.h"
#include "tc/store/sqlite/store_sqlite.h"
#include "tc/store/store_impl.h"
#include "tests/fakes/store_audit.h"
#include "tests/fakes/store_old.h"

struct fixture {
	char dir[64];
	struct buf path;
	struct store *s;
	uint64_t epoch;
	struct core *core; /* is given what is loaded */
};

static int give(void *ctx, const struct row *row)
{
	struct event e = { .type = EV_LOADED, .now_ms = 1000, .row = *row };
	struct effects fx;

	return core_step(ctx, &e, &fx);
}

static int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);

	memcpy(f->dir, "/tmp/treaty-upgrade-XXXXXX", 27);
	assert_non_null(mkdtemp(f->dir));
	buf_init(&f->path, &mem_heap);
	buf_printf(&f->path, "%s/treaty.db", f->dir);
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	struct fixture *f = *state;
	static const char *const names[] = { "treaty.db", "treaty.db-wal",
					     "treaty.db-turns1",
					     "treaty.db-turns2",
					     "treaty.db-turns3" };

	store_close(f->s);
	core_free(f->core);
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		buf_clear(&f->path);
		buf_printf(&f->path, "%s/%s", f->dir, names[i]);
		(void)unlink(buf_text(&f->path));
	}
	(void)rmdir(f->dir);
	buf_fini(&f->path);
	mem_free(&mem_heap, f);
	return 0;
}

static void load(struct fixture *f)
{
	struct event ready = { .type = EV_READY, .now_ms = 1000 };
	struct store_sqlite_options options;
	struct core_config config;
	struct effects fx;

	store_close(f->s);
	core_free(f->core);
	store_sqlite_defaults(&options);
	options.path = buf_text(&f->path);
	core_config_default(&config);
	config.coordinator = BYTES("tc:1");
	config.seed = 42;
	assert_int_equal(core_new(&f->core, &mem_heap, &config), OK);
	assert_int_equal(store_sqlite_new(&f->s, &mem_heap, &options), OK);
	if (store_load(f->s, give, f->core, &f->epoch) != OK)
		fail_msg("%s", store_error(f->s));
	assert_int_equal(core_step(f->core, &ready, &fx), OK);
	core_check(f->core);
}

static void see_line(void *ctx, const struct history *h)
{
	buf_printf(ctx, "%s %u %u %u %.*s;", history_kind_name((int)h->kind),
		   (unsigned)h->branch, h->task, h->attempt, (int)h->text.len,
		   (const char *)h->text.data);
}

static void see_one(void *ctx, const struct archive *a)
{
	buf_printf(ctx, "%.*s %d %u %d '%.*s'", (int)a->name.len,
		   (const char *)a->name.data, (int)a->status, a->n_branches,
		   (int)a->kind, (int)a->detail.len,
		   (const char *)a->detail.data);
}

static void assert_all_there(struct fixture *f)
{
	enum gtx_status status;
	struct gtx_view v;
	struct buf b;

	assert_int_equal(core_show(f->core, 1, 1000, &v, NULL, NULL), OK);
	assert_int_equal(v.status, GTX_BEGIN);
	assert_int_equal(v.n_locks, 1);
	assert_int_equal(core_show(f->core, 3, 1000, &v, NULL, NULL), OK);
	assert_int_equal(v.status, GTX_ASYNC_COMMITTING);
	assert_int_equal(core_outcome(f->core, 5, &status), OK);
	assert_int_equal(status, GTX_ROLLBACKED);
	buf_init(&b, &mem_heap);
	assert_int_equal(store_archived_one(f->s, 5, see_one, &b), OK);
	assert_string_equal(buf_text(&b), "buy 11 1 0 ''");
	buf_clear(&b);
	assert_int_equal(store_history(f->s, 3, see_line, &b), OK);
	assert_string_equal(buf_text(&b),
			    "note 0 0 0 register branch 4 AT on jdbc:pg, "
			    "1 lock keys;"
			    "note 0 0 0 commit decided, 1 branches;");
	buf_fini(&b);
}

static void write_new_rows(struct fixture *f)
{
	struct effect fx[] = { { .type = FX_PUT },
			       { .type = FX_DELETE },
			       { .type = FX_ARCHIVE },
			       { .type = FX_PUT } };

	fx[0].row = (struct row){ .table = ROW_SAGA,
				  .id = 9,
				  .gtx = 9,
				  .status = GTX_BEGIN,
				  .name = BYTES("buy"),
				  .body = BYTES("x") };
	fx[1].row = (struct row){ .table = ROW_SAGA, .id = 9 };
	fx[2].archive = (struct archive){ .gtx = 9,
					  .status = GTX_COMMITTED,
					  .name = BYTES("buy"),
					  .kind = KIND_SAGA,
					  .detail = BYTES("{\"a\":1}"),
					  .mark = END_DELETED };
	fx[3].row = (struct row){ .table = ROW_APP_KEY,
				  .id = 1,
				  .name = BYTES("order"),
				  .body = BYTES("y") };
	assert_int_equal(store_apply(f->s, fx, 4, f->epoch, true), OK);
}

static void test_a_file_of_format_1_is_taken_over_with_all_in_it(void **state)
{
	struct fixture *f = *state;
	struct buf b;

	store_old_make(1, buf_text(&f->path), NULL);
	load(f);
	assert_all_there(f);
	write_new_rows(f);
	load(f); /* and a second time nothing is left to do */
	assert_all_there(f);
	buf_init(&b, &mem_heap);
	assert_int_equal(store_archived_one(f->s, 9, see_one, &b), OK);
	assert_string_equal(buf_text(&b), "buy 9 0 2 '{\"a\":1}'");
	buf_fini(&b);
}

static int see_columns(void *ctx, int n, char **values, char **names)
{
	(void)names;
	for (int i = 0; i < n; i++)
		buf_printf(ctx, "%s|", values[i] ? values[i] : "NULL");
	return 0;
}

static void test_the_views_of_a_file_taken_over_are_the_new_ones(void **state)
{
	struct fixture *f = *state;
	struct buf b;
	sqlite3 *db;

	store_old_make(1, buf_text(&f->path), NULL);
	load(f);
	write_new_rows(f);
	store_close(f->s);
	f->s = NULL;
	buf_init(&b, &mem_heap);
	assert_int_equal(sqlite3_open(buf_text(&f->path), &db), SQLITE_OK);
	assert_int_equal(
		sqlite3_exec(db,
			     "PRAGMA user_version;"
			     "SELECT number, kind, detail, mark FROM finished;"
			     "SELECT number, status FROM unfinished;"
			     "SELECT count(*) FROM sagas;"
			     "SELECT name FROM app_key;"
			     "SELECT kind, text FROM story WHERE number = 3 "
			     "ORDER BY at DESC LIMIT 1",
			     see_columns, &b, NULL),
		SQLITE_OK);
	assert_string_equal(buf_text(&b), "8|5|transaction||confirmed|"
					  "9|saga|{\"a\":1}|deleted|"
					  "1|Begin|3|AsyncCommitting|0|order|"
					  "note|register branch 4 AT on "
					  "jdbc:pg, 1 lock keys|");
	(void)sqlite3_close(db);
	buf_fini(&b);
}

/* Of format 2: a saga that runs, and what it did. */
#define SAGA 2987038516000000007u

static void write_line(struct fixture *f)
{
	struct effect fx = { .type = FX_HISTORY };

	fx.history = (struct history){ .gtx = SAGA,
				       .kind = HISTORY_SENT,
				       .task = 1,
				       .attempt = 2,
				       .text = BYTES("again") };
	assert_int_equal(store_apply(f->s, &fx, 1, f->epoch, true), OK);
}

static bool see_actor(void *ctx, const struct audit *a)
{
	buf_printf(ctx, "%u %.*s;", (unsigned)a->id, (int)a->actor.len,
		   (const char *)a->actor.data);
	return true;
}

static void write_audit(struct fixture *f)
{
	struct audit a = { .actor = BYTES("user eve"),
			   .action = BYTES("login") };

	assert_int_equal(store_audit(f->s, &a, f->epoch), OK);
}

static void test_a_file_of_format_2_goes_on_with_kinds_of_lines(void **state)
{
	struct fixture *f = *state;
	enum gtx_status status;
	struct gtx_view v;
	struct buf b;

	store_old_make(2, buf_text(&f->path), NULL);
	load(f);
	write_line(f);
	write_audit(f);
	load(f);
	assert_int_equal(core_show(f->core, SAGA, 1000, &v, NULL, NULL), OK);
	assert_true(bytes_equal(v.business_key, BYTES("k1")));
	assert_int_equal(core_show(f->core, SAGA - 4, 1000, &v, NULL, NULL),
			 OK);
	assert_int_equal(v.status, GTX_COMMITTING);
	assert_int_equal(core_outcome(f->core, SAGA - 2, &status), OK);
	assert_int_equal(status, GTX_ROLLBACKED);
	buf_init(&b, &mem_heap);
	assert_int_equal(store_history(f->s, SAGA, see_line, &b), OK);
	assert_string_equal(
		buf_text(&b),
		"note 0 0 0 saga begun: machine reserve version 1.0, "
		"business key k1;"
		"note 0 0 0 task 0 \"Take\" attempt 1: call stock.take;"
		"note 0 0 0 saga running;sent 0 1 2 again;");
	buf_clear(&b);
	assert_int_equal(store_audits(f->s, 0, 9, see_actor, &b), OK);
	assert_string_equal(buf_text(&b), "1 user eve;");
	buf_fini(&b);
}

/* Of format 6: what an operator stopped, and what she gave up a branch of. */
#define STOPPED 4544072576000000003u
#define HALF    4544072576000000005u
#define LOST    4544072576000000008u

static void test_a_file_of_format_6_keeps_what_operators_did(void **state)
{
	struct fixture *f = *state;
	struct gtx_view v;
	struct buf b;

	store_old_make(6, buf_text(&f->path), NULL);
	load(f);
	assert_int_equal(core_show(f->core, STOPPED, 1000, &v, NULL, NULL), OK);
	assert_true(v.stopped);
	assert_string_equal(v.why, "stopped by local: ticket 7");
	assert_int_equal(core_show(f->core, HALF, 1000, &v, NULL, NULL), OK);
	assert_int_equal(v.status, GTX_ROLLBACK_FAILED);
	assert_int_equal(v.n_given_up, 1);
	assert_int_equal(core_end_mark(f->core, LOST), END_GIVEN_UP);
	buf_init(&b, &mem_heap);
	assert_int_equal(store_audits(f->s, 0, 9, see_actor, &b), OK);
	assert_string_equal(buf_text(&b), "4 local;3 local;2 local;");
	buf_clear(&b);
	assert_int_equal(store_history(f->s, 5, see_line, &b), OK);
	assert_int_equal(b.len, 0); /* the archive had forgotten it */
	assert_int_equal(store_history(f->s, LOST, see_line, &b), OK);
	assert_non_null(strstr(buf_text(&b), "given up by local: ticket 9"));
	assert_int_equal(store_history(f->s, STOPPED, see_line, &b), OK);
	assert_non_null(strstr(buf_text(&b), "stopped by local: ticket 7"));
	buf_fini(&b);
}

#define REFUSED 4544072576000100003u
#define PAID    4544072576000100001u

static void test_a_file_of_format_7_keeps_its_stories(void **state)
{
	struct fixture *f = *state;
	struct gtx_view v;
	struct buf b;

	store_old_make(7, buf_text(&f->path), NULL);
	for (int life = 0; life < 2; life++) {
		load(f);
		assert_int_equal(
			core_show(f->core, REFUSED, 1000, &v, NULL, NULL), OK);
		assert_int_equal(v.status, GTX_COMMIT_FAILED);
		buf_init(&b, &mem_heap);
		assert_int_equal(store_archived_one(f->s, PAID, see_one, &b),
				 OK);
		assert_string_equal(buf_text(&b), "paid 9 1 0 ''");
		buf_clear(&b);
		assert_int_equal(store_history(f->s, PAID, see_line, &b), OK);
		assert_ptr_equal(strstr(buf_text(&b), "registered"),
				 buf_text(&b));
		assert_non_null(strstr(buf_text(&b), ";decided 0 0 0 "));
		assert_non_null(strstr(buf_text(&b), ";done "));
		buf_fini(&b);
	}
}

/* As treatyd archived a saga up to format 6: the whole run, and nothing short. */
static void archive_saga(struct fixture *f)
{
	sqlite3 *db;

	assert_int_equal(sqlite3_open(buf_text(&f->path), &db), SQLITE_OK);
	assert_int_equal(
		sqlite3_exec(db,
			     "INSERT INTO archive VALUES(7, 9, 'buy', 'shop', "
			     "1, 2, 0, 2, '{\"status\":\"SU\",\"machine\":"
			     "\"buy\",\"version\":null,\"business_key\":"
			     "\"order \\\"7\\\"\",\"path\":[]}', 0, '')",
			     NULL, NULL, NULL),
		SQLITE_OK);
	(void)sqlite3_close(db);
}

static bool see_summary(void *ctx, const struct archive *a)
{
	buf_printf(ctx, "%u %.*s;", (unsigned)a->gtx, (int)a->summary.len,
		   (const char *)a->summary.data);
	return true;
}

static void test_sagas_of_format_6_are_found_by_their_key(void **state)
{
	struct fixture *f = *state;
	struct buf b;

	store_old_make(6, buf_text(&f->path), NULL);
	archive_saga(f);
	load(f);
	buf_init(&b, &mem_heap);
	assert_int_equal(store_archived(f->s, 8, 9, see_summary, &b), OK);
	assert_string_equal(buf_text(&b),
			    "7 {\"machine\":\"buy\",\"version\":null,"
			    "\"business_key\":\"order \\\"7\\\"\"};");
	buf_fini(&b);
}

static int see_plan(void *ctx, int n, char **values, char **names)
{
	(void)names;
	buf_printf(ctx, "%s;", values[n - 1]);
	return 0;
}

/* Pruning looks for them at each turn of the tables. SQLite reads all of them if the
 * types of the two columns do not go together. */
static void test_lines_are_found_by_the_archive_s_number(void **state)
{
	struct fixture *f = *state;
	struct buf b;

	for (int format = 0; format <= 7; format += 7) { /* 0: a new one */
		sqlite3 *db;

		if (format > 0) {
			(void)unlink(buf_text(&f->path));
			store_old_make(format, buf_text(&f->path), NULL);
		}
		load(f);
		store_close(f->s);
		f->s = NULL;
		buf_init(&b, &mem_heap);
		assert_int_equal(sqlite3_open(buf_text(&f->path), &db),
				 SQLITE_OK);
		assert_int_equal(
			sqlite3_exec(
				db,
				"EXPLAIN QUERY PLAN DELETE FROM history "
				"WHERE gtx >= (SELECT min(first) FROM archive)",
				see_plan, &b, NULL),
			SQLITE_OK);
		assert_non_null(strstr(buf_text(&b), "SEARCH history"));
		(void)sqlite3_close(db);
		buf_fini(&b);
	}
}

/* What somebody did to the file before it came here is not signed anew. */
static void expect_refused(struct fixture *f, const char *edit,
			   const char *story)
{
	struct store_sqlite_options options;
	sqlite3 *db;

	(void)unlink(buf_text(&f->path));
	store_old_make(7, buf_text(&f->path), NULL);
	assert_int_equal(sqlite3_open(buf_text(&f->path), &db), SQLITE_OK);
	assert_int_equal(sqlite3_exec(db, edit, NULL, NULL, NULL), SQLITE_OK);
	(void)sqlite3_close(db);
	store_sqlite_defaults(&options);
	options.path = buf_text(&f->path);
	for (int i = 0; i < 2; i++) { /* and it stays so */
		assert_int_equal(store_sqlite_new(&f->s, &mem_heap, &options),
				 OK);
		assert_int_equal(store_load(f->s, give, f->core, &f->epoch),
				 E_CORRUPT);
		if (!strstr(store_error(f->s), story))
			fail_msg("%s", store_error(f->s));
		store_close(f->s);
		f->s = NULL;
	}
}

static void test_a_damaged_file_of_format_7_is_refused(void **state)
{
	expect_refused(*state,
		       "UPDATE branch SET status = 5 WHERE id IN "
		       "(SELECT min(id) FROM branch)",
		       "of table branch is damaged");
	expect_refused(*state,
		       "DELETE FROM gtx WHERE id IN "
		       "(SELECT max(id) FROM gtx)",
		       "rows are missing");
}

static void test_operators_read_every_file_taken_over(void **state)
{
	static const int formats[] = STORE_OLD_FORMATS;
	struct fixture *f = *state;

	for (size_t i = 0; i < ARRAY_LEN(formats); i++) {
		char *error = NULL;
		struct buf b;
		sqlite3 *db;

		(void)unlink(buf_text(&f->path));
		store_old_make(formats[i], buf_text(&f->path), NULL);
		load(f);
		store_close(f->s);
		f->s = NULL;
		buf_init(&b, &mem_heap);
		assert_int_equal(sqlite3_open(buf_text(&f->path), &db),
				 SQLITE_OK);
		(void)sqlite3_exec(db,
				   "SELECT * FROM unfinished;"
				   "SELECT * FROM branches;"
				   "SELECT * FROM sagas; SELECT * FROM story;"
				   "SELECT * FROM audits;"
				   "SELECT * FROM finished",
				   see_columns, &b, &error);
		assert_null(error);
		assert_non_null(strstr(buf_text(&b), "|Begin|20"));
		assert_non_null(strstr(buf_text(&b), "|confirmed|"));
		(void)sqlite3_close(db);
		buf_fini(&b);
	}
}

/* ---- long rows, which stand alone from now on ---- */

#define LONG_ROWS 200

static struct row long_row(uint64_t id)
{
	static const uint8_t body[9000] = { 1, 2, 3 };

	return (struct row){ .table = id % 2 ? ROW_GTX : ROW_TOMBSTONE,
			     .id = id,
			     .status = 3,
			     .name = BYTES("buy"),
			     .body = { body, id % 5 ? id : sizeof body } };
}

static void insert_old(sqlite3 *db, const struct row *row, uint64_t *digest)
{
	uint64_t sum = row_checksum_7(row);
	sqlite3_stmt *st;

	assert_int_equal(
		sqlite3_prepare_v2(db,
				   row->table == ROW_GTX
					   ? "INSERT INTO gtx VALUES"
					     "(?1, 0, 3, 'buy', 1, ?2, ?3)"
					   : "INSERT INTO tombstone VALUES"
					     "(?1, 0, 3, 'buy', 1, ?2, ?3)",
				   -1, &st, NULL),
		SQLITE_OK);
	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)row->id);
	(void)sqlite3_bind_int64(st, 2, (sqlite3_int64)sum);
	(void)sqlite3_bind_blob(st, 3, row->body.data, (int)row->body.len,
				SQLITE_STATIC);
	assert_int_equal(sqlite3_step(st), SQLITE_DONE);
	(void)sqlite3_finalize(st);
	*digest += sum;
}

static int see_long(void *ctx, const struct row *row)
{
	struct row want = long_row(row->id);

	if (row->table != ROW_GTX && row->table != ROW_TOMBSTONE)
		return OK;
	assert_int_equal(row->table, want.table);
	assert_int_equal(row->status, want.status);
	assert_true(bytes_equal(row->name, want.name));
	assert_true(bytes_equal(row->body, want.body));
	++*(size_t *)ctx;
	return OK;
}

static void test_long_rows_of_format_7_are_taken_over(void **state)
{
	struct fixture *f = *state;
	struct store_sqlite_options options;
	uint64_t digest = 0;
	sqlite3_stmt *st;
	sqlite3 *db;

	store_old_make(7, buf_text(&f->path), NULL);
	assert_int_equal(sqlite3_open(buf_text(&f->path), &db), SQLITE_OK);
	for (int t = 0; t < ROW_TABLES; t++) {
		char sql[40];

		(void)snprintf(sql, sizeof sql, "DELETE FROM %s",
			       store_table_name((enum row_table)t));
		assert_int_equal(sqlite3_exec(db, sql, NULL, NULL, NULL),
				 SQLITE_OK);
	}
	for (uint64_t id = 1; id <= LONG_ROWS; id++) {
		struct row row = long_row(id);

		insert_old(db, &row, &digest);
	}
	assert_int_equal(sqlite3_prepare_v2(db, "UPDATE fence SET digest = ?1",
					    -1, &st, NULL),
			 SQLITE_OK);
	(void)sqlite3_bind_int64(st, 1, (sqlite3_int64)digest);
	assert_int_equal(sqlite3_step(st), SQLITE_DONE);
	(void)sqlite3_finalize(st);
	(void)sqlite3_close(db);
	store_sqlite_defaults(&options);
	options.path = buf_text(&f->path);
	for (int i = 0; i < 2; i++) {
		size_t n = 0;

		assert_int_equal(store_sqlite_new(&f->s, &mem_heap, &options),
				 OK);
		assert_int_equal(store_load(f->s, see_long, &n, &f->epoch), OK);
		assert_int_equal(n, LONG_ROWS);
		store_close(f->s);
		f->s = NULL;
	}
}

#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_a_file_of_format_1_is_taken_over_with_all_in_it),
		T(test_a_file_of_format_2_goes_on_with_kinds_of_lines),
		T(test_a_file_of_format_6_keeps_what_operators_did),
		T(test_a_file_of_format_7_keeps_its_stories),
		T(test_lines_are_found_by_the_archive_s_number),
		T(test_a_damaged_file_of_format_7_is_refused),
		T(test_operators_read_every_file_taken_over),
		T(test_long_rows_of_format_7_are_taken_over),
		T(test_sagas_of_format_6_are_found_by_their_key),
		T(test_the_views_of_a_file_taken_over_are_the_new_ones),
	};

	return cmocka_run_group_tests_name("store upgrade", tests, NULL, NULL);
}
