/* Both stores against the contract of tc/store/store.h, and what only the
 * SQLite one has: a file that somebody may have touched. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <dirent.h>
#include <fcntl.h>
#include <poll.h>
#include <sqlite3.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "tc/store/sqlite/store_sqlite.h"
#include "tests/fakes/fault_vfs.h"
#include "tests/fakes/flaky.h"
#include "tests/fakes/store_contract.h"
#include "tests/fakes/store_memory.h"

struct fixture {
	struct store_life life; /* first */
	char dir[64];
	struct buf path;
	struct store_sqlite_options options;
};

static int reopen_life(struct store_life *l)
{
	struct fixture *f = CONTAINER_OF(l, struct fixture, life);
	struct store_sqlite_options *o = &f->options;

	o->window_ms = l->limits.window_ms;
	o->threaded = l->limits.threaded;
	o->archive_max = l->limits.archive_max;
	o->archive_keep_ms = l->limits.archive_keep_ms;
	o->history_max = l->limits.history_max;
	o->history_per_gtx_max = l->limits.history_per_gtx_max;
	o->history_keep_ms = l->limits.history_keep_ms;
	o->audit_max = l->limits.audit_max;
	o->audit_keep_ms = l->limits.audit_keep_ms;
	store_close(l->s);
	buf_clear(&l->seen);
	assert_int_equal(store_sqlite_new(&l->s, &mem_heap, o), OK);
	return store_load(l->s, see, &l->seen, &l->epoch);
}

static int reopen(struct fixture *f)
{
	return reopen_life(&f->life);
}

static void edit_life(struct store_life *l, const char *local,
		      const char *remote)
{
	struct fixture *f = CONTAINER_OF(l, struct fixture, life);
	sqlite3 *db;

	(void)remote;
	store_close(l->s);
	l->s = NULL;
	assert_int_equal(sqlite3_open(f->options.path, &db), SQLITE_OK);
	assert_int_equal(sqlite3_exec(db, local, NULL, NULL, NULL), SQLITE_OK);
	assert_int_equal(sqlite3_close(db), SQLITE_OK);
}

static int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);
	const struct store_sqlite_options *o = &f->options;

	memcpy(f->dir, "/tmp/treaty-store-XXXXXX", 25);
	assert_non_null(mkdtemp(f->dir));
	buf_init(&f->path, &mem_heap);
	buf_init(&f->life.seen, &mem_heap);
	buf_printf(&f->path, "%s/treaty.db", f->dir);
	store_sqlite_defaults(&f->options);
	f->options.path = buf_text(&f->path);
	f->life.reopen = reopen_life;
	f->life.edit = edit_life;
	f->life.limits = (struct store_limits){
		.window_ms = o->window_ms,
		.archive_max = o->archive_max,
		.archive_keep_ms = o->archive_keep_ms,
		.history_max = o->history_max,
		.history_per_gtx_max = o->history_per_gtx_max,
		.history_keep_ms = o->history_keep_ms,
		.audit_max = o->audit_max,
		.audit_keep_ms = o->audit_keep_ms,
	};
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

	store_close(f->life.s);
	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		buf_clear(&f->path);
		buf_printf(&f->path, "%s/%s", f->dir, names[i]);
		(void)unlink(buf_text(&f->path));
	}
	(void)rmdir(f->dir);
	buf_fini(&f->path);
	buf_fini(&f->life.seen);
	mem_free(&mem_heap, f);
	return 0;
}

static int count(void *ctx, const struct row *row)
{
	(void)row;
	++*(int *)ctx;
	return OK;
}

static void test_memory_gives_back_what_it_was_given(void **state)
{
	struct store *s;
	uint64_t epoch;
	int n = 0;

	(void)state;
	assert_int_equal(store_memory_new(&s, &mem_heap), OK);
	assert_int_equal(store_load(s, count, &n, &epoch), OK);
	fill(s, epoch);
	check_people_tables(s);
	check_pages(s, epoch);
	check_audits(s, epoch);
	put_samples(s, epoch);
	check_samples(s);
	store_memory_crash(s, 0);
	assert_int_equal(store_load(s, count, &n, &epoch), OK);
	assert_int_equal(n, 6);
	assert_int_equal(epoch, 2);
	store_close(s);
}

static void test_only_a_durable_batch_costs_a_sync_and_just_one(void **state)
{
	struct fixture *f = *state;
	struct effect fx[] = { put(ROW_GTX, 1, 0, "x"),
			       put(ROW_BRANCH, 2, 1, "y") };
	uint64_t before;

	assert_int_equal(reopen(f), OK);
	assert_int_equal(store_fd(f->life.s), -1);
	assert_int_equal(store_apply(f->life.s, fx, 2, f->life.epoch, true),
			 OK);
	before = store_stats(f->life.s).syncs;
	for (int i = 0; i < 10; i++)
		assert_int_equal(
			store_apply(f->life.s, fx, 2, f->life.epoch, false),
			OK);
	assert_int_equal(store_stats(f->life.s).syncs, before);
	for (int i = 0; i < 10; i++)
		assert_int_equal(
			store_apply(f->life.s, fx, 2, f->life.epoch, true), OK);
	assert_int_equal(store_stats(f->life.s).syncs, before + 10);
	assert_int_equal(store_stats(f->life.s).batches_durable, 11);
	assert_int_equal(store_stats(f->life.s).rows, 42);
}

/* ---- the file ---- */

static void sql(struct fixture *f, const char *text)
{
	sqlite3 *db;

	assert_int_equal(sqlite3_open(f->options.path, &db), SQLITE_OK);
	assert_int_equal(sqlite3_exec(db, text, NULL, NULL, NULL), SQLITE_OK);
	assert_int_equal(sqlite3_close(db), SQLITE_OK);
}

static void assert_refused(struct fixture *f, int err, const char *says)
{
	assert_int_equal(reopen(f), err);
	if (!strstr(store_error(f->life.s), says))
		fail_msg("does not say \"%s\": %s", says,
			 store_error(f->life.s));
	assert_non_null(strstr(store_error(f->life.s), f->options.path));
}

static void test_a_file_of_another_program_is_left_alone(void **state)
{
	struct fixture *f = *state;
	struct stat was, is;

	sql(f, "CREATE TABLE t(x); PRAGMA application_id=42;");
	assert_int_equal(stat(f->options.path, &was), 0);
	assert_refused(f, E_CORRUPT, "another program");
	store_close(f->life.s);
	f->life.s = NULL;
	assert_int_equal(stat(f->options.path, &is), 0);
	assert_int_equal(was.st_mtim.tv_sec, is.st_mtim.tv_sec);
	assert_int_equal(was.st_mtim.tv_nsec, is.st_mtim.tv_nsec);
}

static void test_a_file_of_a_newer_version_is_left_alone(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(reopen(f), OK);
	store_close(f->life.s);
	f->life.s = NULL;
	sql(f, "PRAGMA user_version=99;");
	assert_refused(f, E_VERSION, "newer treatyd");
}

static void test_a_file_that_is_no_database_is_refused(void **state)
{
	struct fixture *f = *state;
	int fd = open(f->options.path, O_WRONLY | O_CREAT, 0600);

	for (int i = 0; i < 300; i++)
		assert_int_equal(write(fd, "this is no database. ", 21), 21);
	assert_int_equal(close(fd), 0);
	assert_refused(f, E_CORRUPT, "not a SQLite file");
}

static void test_two_processes_cannot_have_it(void **state)
{
	struct fixture *f = *state;
	struct store *second;
	uint64_t epoch;

	assert_int_equal(reopen(f), OK);
	assert_int_equal(store_sqlite_new(&second, &mem_heap, &f->options), OK);
	assert_int_equal(store_load(second, see, &f->life.seen, &epoch),
			 E_CONFLICT);
	assert_non_null(strstr(store_error(second), "another process"));
	store_close(second);
}

static void test_a_missing_folder_is_named(void **state)
{
	struct fixture *f = *state;

	f->options.path = "/nowhere/at/all/treaty.db";
	assert_refused(f, E_IO, "the folder exists");
}

static void test_an_edited_row_is_named(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(reopen(f), OK);
	fill(f->life.s, f->life.epoch);
	store_close(f->life.s);
	f->life.s = NULL;
	sql(f, "UPDATE branch SET status = 5 WHERE id = 1");
	assert_refused(f, E_CORRUPT, "row 1 of table branch");
}

static void test_a_deleted_row_is_missed(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(reopen(f), OK);
	fill(f->life.s, f->life.epoch);
	store_close(f->life.s);
	f->life.s = NULL;
	sql(f, "DELETE FROM branch WHERE id = 1");
	assert_refused(f, E_CORRUPT, "rows are missing");
}

static int see_columns(void *ctx, int n, char **values, char **names)
{
	for (int i = 0; i < n; i++)
		buf_printf(ctx, "%s=%s;", names[i],
			   values[i] ? values[i] : "NULL");
	return 0;
}

/* Where no row is that the coordinator needs: it is found behind the start, and the next
 * start does not begin with it. */
static void test_damaged_pages_are_found_behind_the_start(void **state)
{
	struct fixture *f = *state;
	struct effect fx = put(ROW_GTX, 1, 0, "x");

	f->life.limits.threaded = true;
	assert_int_equal(reopen(f), OK);
	assert_int_equal(store_apply(f->life.s, &fx, 1, f->life.epoch, true),
			 OK);
	store_close(f->life.s);
	f->life.s = NULL;
	sql(f, "PRAGMA writable_schema=ON; UPDATE sqlite_schema SET rootpage ="
	       " (SELECT rootpage FROM sqlite_schema WHERE name = 'topic')"
	       " WHERE name = 'machine';");
	assert_int_equal(reopen(f), OK);
	while (store_idle(f->life.s, 1))
		;
	assert_int_equal(store_fault(f->life.s), E_CORRUPT);
	assert_non_null(strstr(store_error(f->life.s), "the file is damaged"));
	assert_int_equal(store_apply(f->life.s, &fx, 1, f->life.epoch, true),
			 E_CORRUPT);
	for (int i = 0; i < 2; i++)
		assert_refused(f, E_CORRUPT, "the file is damaged");
}

/* Their numbers make it look as if a million keys lay between the two. */
static void test_a_large_key_table_is_searched_and_the_rest_checked(
	void **state)
{
	struct fixture *f = *state;

	assert_int_equal(reopen(f), OK);
	for (uint64_t n = 1; n <= 2; n++)
		assert_int_equal(
			evict_key(f->life.s, f->life.epoch, n, 0, 1, true), OK);
	store_close(f->life.s);
	f->life.s = NULL;
	sql(f, "UPDATE caller_key SET seq = 1048576 WHERE seq = 2");
	assert_int_equal(reopen(f), OK);
	assert_int_equal(look_up_all(f->life.s), 0x6);
	store_close(f->life.s);
	f->life.s = NULL;
	sql(f, "CREATE TABLE extra(a); INSERT INTO extra VALUES(NULL);"
	       "PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql ="
	       " 'CREATE TABLE extra(a NOT NULL)' WHERE name = 'extra';");
	assert_refused(f, E_CORRUPT, "the file is damaged");
}

static size_t open_files(void)
{
	DIR *dir = opendir("/proc/self/fd");
	size_t n = 0;

	assert_non_null(dir);
	while (readdir(dir))
		n++;
	assert_int_equal(closedir(dir), 0);
	return n;
}

/* The mover is still busy with what comes before the check. */
static void test_a_close_waits_for_a_check_that_is_about_to_begin(void **state)
{
	struct fixture *f = *state;
	static struct effect fx[5000];
	size_t before = open_files();

	for (size_t i = 0; i < ARRAY_LEN(fx); i++)
		fx[i] = put(ROW_GTX, i + 1, 0, "x");
	f->life.limits.threaded = true;
	assert_int_equal(reopen(f), OK);
	assert_int_equal(reopen(f), OK);
	assert_int_equal(
		store_apply(f->life.s, fx, ARRAY_LEN(fx), f->life.epoch, true),
		OK);
	assert_true(store_idle(f->life.s, 1));
	store_close(f->life.s);
	f->life.s = NULL;
	assert_int_equal(open_files(), before);
}

/* After a kill some rows are only in batches that no table has: all of them are given,
 * or the start is refused. */
static void test_a_start_out_of_memory_gives_no_old_rows(void **state)
{
	struct effect a = put(ROW_GTX, 1, 0, "old"), b = a;
	struct fault_vfs *v = fault_vfs_new();
	struct flaky flaky = { .calls = 1 };
	struct store_sqlite_options o;
	struct buf seen;

	(void)state;
	buf_init(&seen, &mem_heap);
	store_sqlite_defaults(&o);
	o.path = "treaty.db";
	o.vfs = fault_vfs_name(v);
	b.row.body = BYTES("new");
	for (long n = -1; flaky.calls >= n; n++) {
		struct store *s;
		uint64_t epoch;
		int rc;

		flaky_init(&flaky, n);
		buf_clear(&seen);
		rc = store_sqlite_new(&s, &flaky.mem, &o);
		if (rc != OK)
			continue;
		rc = store_load(s, see, &seen, &epoch);
		if (n < 0) {
			assert_int_equal(store_apply(s, &a, 1, epoch, true),
					 OK);
			assert_false(store_idle(s, 1));
			assert_int_equal(store_apply(s, &b, 1, epoch, true),
					 OK);
		} else if (rc == OK) {
			assert_string_equal(buf_text(&seen), "1/1/0:new;");
		}
		fault_vfs_cut(v, 0);
		store_close(s);
		fault_vfs_restart(v, FAULT_LOSE_NOTHING, NULL);
	}
	buf_fini(&seen);
	fault_vfs_free(v);
}

static void test_a_row_that_no_table_takes_is_not_acknowledged(void **state)
{
	struct fixture *f = *state;
	struct effect fits = put(ROW_GTX, 1, 0, "x");
	struct effect large = put(ROW_GTX, 2, 0, "what is longer than this");

	f->options.row_max = 45;
	assert_int_equal(reopen(f), OK);
	assert_int_equal(store_apply(f->life.s, &fits, 1, f->life.epoch, true),
			 OK);
	assert_int_equal(store_apply(f->life.s, &large, 1, f->life.epoch, true),
			 E_IO);
	assert_non_null(strstr(store_error(f->life.s), "longer than a table"));
	assert_int_equal(store_apply(f->life.s, &fits, 1, f->life.epoch, true),
			 E_IO);
	assert_int_equal(reopen(f), OK);
	assert_string_equal(buf_text(&f->life.seen), "1/1/0:x;");
}

static void test_an_operator_can_read_it(void **state)
{
	struct fixture *f = *state;
	struct effect fx = audit("user eve", 5);
	struct buf out;
	sqlite3 *db;

	assert_int_equal(reopen(f), OK);
	fill(f->life.s, f->life.epoch);
	assert_int_equal(store_apply(f->life.s, &fx, 1, f->life.epoch, true),
			 OK);
	store_close(f->life.s);
	f->life.s = NULL;
	buf_init(&out, &mem_heap);
	assert_int_equal(sqlite3_open(f->options.path, &db), SQLITE_OK);
	assert_int_equal(
		sqlite3_exec(db,
			     "SELECT status, ended, kind, mark, unconfirmed "
			     "FROM finished;"
			     "SELECT number, machine, status FROM sagas;"
			     "SELECT resource, status FROM branches;"
			     "SELECT number, status FROM unfinished;"
			     "SELECT * FROM story WHERE number = 8;"
			     "SELECT * FROM audits",
			     see_columns, &out, NULL),
		SQLITE_OK);
	assert_string_equal(
		buf_text(&out),
		"status=Committed;ended=1970-01-01 00:00:01.000;kind=saga;"
		"mark=given_up;unconfirmed=[{}];"
		"number=7;machine=a name;status=Begin;"
		"resource=a name;status=Registered;number=7;status=Begin;"
		"number=8;at=1970-01-01 00:00:00.020;kind=failed;branch=70;"
		"task=2;attempt=2;text=another's line;"
		"id=1;at=1970-01-01 00:00:00.005;actor=user eve;action=retry;"
		"xid=tc:1:7;branch=70;reason=it's "
		"time;answer=refused;detail={};");
	(void)sqlite3_close(db);
	buf_fini(&out);
}

/* Those of who runs and of who has ended. */
static void test_an_operator_reads_the_same_words(void **state)
{
	struct fixture *f = *state;
	struct buf out, want;
	sqlite3 *db;

	assert_int_equal(reopen(f), OK);
	put_samples(f->life.s, f->life.epoch);
	store_close(f->life.s);
	f->life.s = NULL;
	buf_init(&out, &mem_heap);
	buf_init(&want, &mem_heap);
	for (size_t i = 0; i < 2 * ARRAY_LEN(sentence_samples); i++)
		buf_printf(&want, "text=%s;",
			   sentence_samples[i % ARRAY_LEN(sentence_samples)]
				   .words);
	assert_int_equal(sqlite3_open(f->options.path, &db), SQLITE_OK);
	assert_int_equal(
		sqlite3_exec(db,
			     "SELECT text FROM story WHERE number = 41;"
			     "SELECT text FROM story WHERE number = 42",
			     see_columns, &out, NULL),
		SQLITE_OK);
	assert_string_equal(buf_text(&out), buf_text(&want));
	(void)sqlite3_close(db);
	buf_fini(&out);
	buf_fini(&want);
}

/* ---- bounded archive and history ---- */

/* What is dropped at a quiet moment says nothing about batches: after a kill those
 * that the tables have must not come again. */
static void test_forgetting_takes_no_batch_back(void **state)
{
	struct fixture *f = *state;
	struct effect fx[] = { archive(1, 1000), archive(2, 9000),
			       audit("x", 5), put(ROW_GTX, 7, 0, "a") };
	char line[400];

	f->life.limits.archive_keep_ms = 5000;
	assert_int_equal(reopen(f), OK);
	assert_int_equal(store_apply(f->life.s, fx, 4, f->life.epoch, true),
			 OK);
	assert_false(store_idle(f->life.s, 3000));
	assert_false(store_idle(f->life.s, 9500)); /* only forgets */
	assert_int_equal(n_archived(f->life.s), 1);
	fx[3].row.body = BYTES("b");
	assert_int_equal(store_apply(f->life.s, &fx[3], 1, f->life.epoch, true),
			 OK);
	(void)snprintf(line, sizeof line, "cd %s && mkdir k && cp treaty.db* k",
		       f->dir);
	assert_int_equal(system(line), 0);
	store_close(f->life.s);
	f->life.s = NULL;
	(void)snprintf(line, sizeof line, "cd %s && mv k/* . && rmdir k",
		       f->dir);
	assert_int_equal(system(line), 0);
	assert_int_equal(reopen(f), OK);
	assert_string_equal(buf_text(&f->life.seen), "1/7/0:b;");
	assert_audits(f->life.s, 0, 9, "1 x 5;");
}

/* ---- the memory store's faults ---- */

static void test_a_crash_takes_only_what_was_not_durable(void **state)
{
	for (size_t keep = 0; keep <= 2; keep++) {
		struct effect a = put(ROW_GTX, 1, 0, "a"),
			      b = put(ROW_GTX, 1, 0, "b"),
			      c = put(ROW_GTX, 2, 0, "c");
		static const char *const want[] = { "1/1/0:a;", "1/1/0:b;",
						    "" };
		struct buf seen;
		struct store *s;
		uint64_t epoch;

		(void)state;
		buf_init(&seen, &mem_heap);
		assert_int_equal(store_memory_new(&s, &mem_heap), OK);
		assert_int_equal(store_load(s, see, &seen, &epoch), OK);
		assert_int_equal(store_apply(s, &a, 1, epoch, true), OK);
		assert_int_equal(store_apply(s, &b, 1, epoch, false), OK);
		c.type = FX_DELETE;
		c.row.id = 1;
		assert_int_equal(store_apply(s, &c, 1, epoch, false), OK);
		assert_int_equal(store_memory_at_risk(s), 2);
		store_memory_crash(s, keep);
		assert_int_equal(store_load(s, see, &seen, &epoch), OK);
		assert_string_equal(buf_text(&seen), want[keep]);
		store_close(s);
		buf_fini(&seen);
	}
}

static void test_a_store_that_failed_refuses_until_it_is_loaded(void **state)
{
	for (int fault = STORE_FAULT_BEFORE; fault <= STORE_FAULT_AFTER;
	     fault++) {
		struct effect a = put(ROW_GTX, 1, 0, "a");
		struct store *s;
		uint64_t epoch;
		int n = 0;

		(void)state;
		assert_int_equal(store_memory_new(&s, &mem_heap), OK);
		assert_int_equal(store_load(s, count, &n, &epoch), OK);
		store_memory_fail(s, (enum store_fault)fault, 2);
		assert_int_equal(store_apply(s, NULL, 0, epoch, true), OK);
		assert_int_equal(store_apply(s, &a, 1, epoch, true), E_IO);
		assert_int_equal(store_apply(s, &a, 1, epoch, true), E_IO);
		store_memory_crash(s, 9);
		assert_int_equal(store_load(s, count, &n, &epoch), OK);
		assert_int_equal(n, fault == STORE_FAULT_AFTER);
		store_close(s);
	}
}

static void test_memory_store_out_of_memory_applies_nothing(void **state)
{
	int rc = E_NOMEM;

	(void)state;
	for (long n = 0; rc != OK; n++) {
		struct effect fx[] = { put(ROW_GTX, 1, 0, "a"),
				       put(ROW_GTX, 2, 0, "b"),
				       line(1, 1, "x") };
		struct flaky flaky;
		struct store *s;
		uint64_t epoch;
		int rows = 0;

		assert_true(n < 100);
		flaky_init(&flaky, n);
		rc = store_memory_new(&s, &flaky.mem);
		if (rc == OK) {
			rc = store_load(s, count, &rows, &epoch);
			assert_int_equal(rc, OK);
			rc = store_apply(s, fx, 3, epoch, true);
			flaky.fail_at = -1;
			store_memory_crash(s, 0);
			assert_int_equal(store_load(s, count, &rows, &epoch),
					 OK);
			assert_int_equal(rows, rc == OK ? 2 : 0);
			store_close(s);
		}
		assert_int_equal(flaky.live, 0);
	}
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
	const struct CMUnitTest tests[] = {
		STORE_CONTRACT(T),
		T(test_memory_gives_back_what_it_was_given),
		T(test_only_a_durable_batch_costs_a_sync_and_just_one),
		T(test_a_file_of_another_program_is_left_alone),
		T(test_a_file_of_a_newer_version_is_left_alone),
		T(test_a_file_that_is_no_database_is_refused),
		T(test_two_processes_cannot_have_it),
		T(test_a_missing_folder_is_named),
		T(test_a_large_key_table_is_searched_and_the_rest_checked),
		T(test_an_edited_row_is_named),
		T(test_a_deleted_row_is_missed),
		T(test_damaged_pages_are_found_behind_the_start),
		T(test_a_close_waits_for_a_check_that_is_about_to_begin),
		T(test_a_start_out_of_memory_gives_no_old_rows),
		T(test_a_row_that_no_table_takes_is_not_acknowledged),
		T(test_an_operator_can_read_it),
		T(test_an_operator_reads_the_same_words),
		T(test_forgetting_takes_no_batch_back),
		T(test_a_crash_takes_only_what_was_not_durable),
		T(test_a_store_that_failed_refuses_until_it_is_loaded),
		T(test_memory_store_out_of_memory_applies_nothing),
	};

	return cmocka_run_group_tests_name("store", tests, NULL, NULL);
}
