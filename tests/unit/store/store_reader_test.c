/* Files of stores that nobody has open: read, judged, written anew. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>
#include <fcntl.h>
#include <sqlite3.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tc/store/sqlite/store_reader.h"
#include "tc/store/sqlite/store_sqlite.h"
#include "tests/fakes/flaky.h"
#include "tests/fakes/store_audit.h"
#include "tests/fakes/store_old.h"

struct fixture {
	char dir[64];
	struct buf path;
	struct buf seen;
	struct buf error;
	struct store_reader *r;
};

static const char *beside(struct fixture *f, const char *suffix)
{
	static char path[200];

	(void)snprintf(path, sizeof path, "%s/treaty.db%s", f->dir, suffix);
	return path;
}

static int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);

	memcpy(f->dir, "/tmp/treaty-reader-XXXXXX", 26);
	assert_non_null(mkdtemp(f->dir));
	buf_init(&f->path, &mem_heap);
	buf_init(&f->seen, &mem_heap);
	buf_init(&f->error, &mem_heap);
	buf_put_text(&f->path, beside(f, ""));
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	static const char *const names[] = { "",         "-wal",    "-shm",
					     ".compact", "-turns1", "-turns2",
					     "-turns3" };
	struct fixture *f = *state;

	store_reader_close(f->r);
	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		(void)unlink(beside(f, names[i]));
	assert_int_equal(rmdir(f->dir), 0);
	buf_fini(&f->path);
	buf_fini(&f->seen);
	buf_fini(&f->error);
	mem_free(&mem_heap, f);
	return 0;
}

/* ---- a store ---- */

static int ignore(void *ctx, const struct row *row)
{
	(void)ctx;
	(void)row;
	return OK;
}

static struct effect put(enum row_table table, uint64_t id, const char *body)
{
	struct effect fx = { .type = FX_PUT };

	fx.row = (struct row){ .table = table,
			       .id = id,
			       .gtx = id,
			       .status = 1,
			       .name = BYTES("a name"),
			       .body = bytes_of(body) };
	return fx;
}

#define ROWS 300

static void fill(struct store *s, uint64_t epoch)
{
	struct effect fx[4] = {
		put(ROW_GTX, 1, "gtx 1"),
		{ .type = FX_ARCHIVE,
		  .archive = { .gtx = 5,
			       .status = GTX_COMMITTED,
			       .name = BYTES("buy"),
			       .detail = BYTES("{}") } },
		{ .type = FX_HISTORY,
		  .history = { .gtx = 5,
			       .kind = HISTORY_FAILED,
			       .says = SAYS_COMMIT,
			       .number = 2,
			       .text = BYTES("no") } },
		{ .type = FX_AUDIT,
		  .audit = { .actor = BYTES("user alice"),
			     .action = BYTES("retry") } },
	};
	static struct effect many[ROWS];

	assert_int_equal(store_apply(s, fx, 4, epoch, true), OK);
	for (uint64_t id = 1; id <= ROWS; id++)
		many[id - 1] =
			put(ROW_BRANCH, id,
			    "a body that is long enough to fill some pages of "
			    "the file, so that there is something to gain");
	assert_int_equal(store_apply(s, many, ROWS, epoch, false), OK);
	for (uint64_t id = 1; id < ROWS; id++)
		many[id - 1].type = FX_DELETE;
	assert_int_equal(store_apply(s, many, ROWS - 1, epoch, false), OK);
}

static struct store *open_store(struct fixture *f, uint64_t window_ms,
				uint64_t *epoch)
{
	struct store_sqlite_options options;
	struct store *s;

	store_sqlite_defaults(&options);
	options.path = buf_text(&f->path);
	options.window_ms = window_ms;
	assert_int_equal(store_sqlite_new(&s, &mem_heap, &options), OK);
	assert_int_equal(store_load(s, ignore, NULL, epoch), OK);
	return s;
}

/* Every row was in its table once. */
static void make(struct fixture *f)
{
	uint64_t epoch;
	struct store *s = open_store(f, 0, &epoch);

	fill(s, epoch);
	store_close(s);
}

static void change(struct fixture *f, const char *sql)
{
	sqlite3 *db;

	assert_int_equal(sqlite3_open(buf_text(&f->path), &db), SQLITE_OK);
	assert_int_equal(sqlite3_exec(db, sql, NULL, NULL, NULL), SQLITE_OK);
	assert_int_equal(sqlite3_close(db), SQLITE_OK);
}

/* ---- reading ---- */

static int open_reader(struct fixture *f)
{
	store_reader_close(f->r);
	f->r = NULL;
	buf_clear(&f->error);
	return store_reader_open(&f->r, &mem_heap, buf_text(&f->path),
				 &f->error);
}

static int see(void *ctx, const struct row *row, bool sound)
{
	buf_printf(ctx, "%s %llu%s;", store_table_name(row->table),
		   (unsigned long long)row->id, sound ? "" : " damaged");
	return OK;
}

static const char *rows(struct fixture *f, bool *whole)
{
	buf_clear(&f->seen);
	assert_int_equal(store_reader_rows(f->r, see, &f->seen, whole), OK);
	return buf_text(&f->seen);
}

static int see_archive(void *ctx, const struct archive *a)
{
	assert_int_equal(a->gtx, 5);
	(*(size_t *)ctx)++;
	return OK;
}

static int see_history(void *ctx, const struct history *h)
{
	assert_int_equal(h->kind, HISTORY_FAILED);
	assert_true(
		bytes_equal(h->text, BYTES("commit decided, 2 branches: no")));
	(*(size_t *)ctx)++;
	return OK;
}

static int see_audit(void *ctx, const struct audit *a)
{
	assert_true(bytes_equal(a->actor, BYTES("user alice")));
	(*(size_t *)ctx)++;
	return OK;
}

static void count_problem(void *ctx, const char *what)
{
	assert_true(*what);
	(*(size_t *)ctx)++;
}

static bool go_on(void *ctx)
{
	(*(size_t *)ctx)++;
	return true;
}

static bool stop(void *ctx)
{
	(void)ctx;
	return false;
}

static size_t ticks;
static const struct store_watch patient = { go_on, &ticks };

static uint64_t size_of(const char *path)
{
	struct stat st;

	assert_int_equal(stat(path, &st), 0);
	return (uint64_t)st.st_size;
}

static void test_a_sound_file_is_read_whole(void **state)
{
	struct fixture *f = *state;
	size_t n = 0, problems = 0;
	struct store_size size;
	bool whole = false;

	make(f);
	assert_int_equal(open_reader(f), OK);
	assert_int_equal(store_reader_format(f->r), STORE_SQLITE_VERSION);
	assert_string_equal(rows(f, &whole), "gtx 1;branch 300;");
	assert_true(whole);
	assert_int_equal(store_reader_archive(f->r, see_archive, &n), OK);
	assert_int_equal(store_reader_history(f->r, see_history, &n), OK);
	assert_int_equal(store_reader_audits(f->r, see_audit, &n), OK);
	assert_int_equal(n, 3);
	assert_int_equal(
		store_reader_pages(f->r, &patient, count_problem, &problems),
		OK);
	assert_int_equal(problems, 0);
	assert_int_equal(store_reader_size(f->r, &size), OK);
	assert_int_equal(size.rows[ROW_BRANCH], 1);
	assert_int_equal(size.audits, 1);
	assert_int_equal(size.epoch, 1);
	assert_true(size.free > 0);
}

/* In the journal only, and more than is written at once. */
static void put_long(struct store *s, uint64_t epoch)
{
	static char body[300001];
	struct effect fx[2];

	memset(body, 'x', sizeof body - 1);
	fx[0] = put(ROW_MACHINE, 9, body);
	fx[1] = put(ROW_BRANCH, ROWS, "changed");
	assert_int_equal(store_apply(s, fx, 2, epoch, true), OK);
}

/* A coordinator that was killed leaves its WAL, and batches that are in no table
 * yet: here, a copy of its files is what it would have left. */
static void kill_store(struct fixture *f, struct store *s)
{
	char line[400];

	(void)snprintf(line, sizeof line, "cd %s && mkdir k && cp treaty.db* k",
		       f->dir);
	assert_int_equal(system(line), 0);
	store_close(s);
	(void)snprintf(line, sizeof line, "cd %s && mv k/* . && rmdir k",
		       f->dir);
	assert_int_equal(system(line), 0);
}

static void make_killed(struct fixture *f)
{
	uint64_t epoch;
	struct store *s = open_store(f, 3600000, &epoch);

	fill(s, epoch);
	put_long(s, epoch);
	kill_store(f, s);
}

static void test_reading_changes_nothing(void **state)
{
	struct fixture *f = *state;
	uint64_t before, wal;
	bool whole;

	make_killed(f);
	before = size_of(buf_text(&f->path));
	wal = size_of(beside(f, "-wal"));
	assert_true(wal > 0);
	assert_int_equal(open_reader(f), OK);
	assert_string_equal(rows(f, &whole), "gtx 1;branch 300;machine 9;");
	assert_true(whole);
	store_reader_close(f->r);
	f->r = NULL;
	assert_int_equal(size_of(buf_text(&f->path)), before);
	assert_int_equal(size_of(beside(f, "-wal")), wal);
}

/* In the middle of the file. */
static void damage(const char *path)
{
	int fd = open(path, O_WRONLY);

	assert_true(fd >= 0);
	assert_int_equal(pwrite(fd, "damaged", 7, (off_t)size_of(path) / 2), 7);
	assert_int_equal(close(fd), 0);
}

/* By who only reads it, who writes it anew, and a coordinator. */
static void assert_not_believed(struct fixture *f, const char *says)
{
	struct store_sqlite_options options;
	uint64_t epoch, before, after;
	struct store *s;
	bool whole = true;

	assert_int_equal(open_reader(f), OK);
	(void)rows(f, &whole);
	assert_false(whole);
	assert_int_equal(store_reader_compact(f->r, &patient, &before, &after),
			 E_CORRUPT);
	store_reader_close(f->r);
	f->r = NULL;
	store_sqlite_defaults(&options);
	options.path = buf_text(&f->path);
	assert_int_equal(store_sqlite_new(&s, &mem_heap, &options), OK);
	assert_int_equal(store_load(s, ignore, NULL, &epoch), E_CORRUPT);
	assert_non_null(strstr(store_error(s), says));
	store_close(s);
}

static void test_a_damaged_batch_is_told_and_never_passed_over(void **state)
{
	struct fixture *f = *state;

	make_killed(f);
	damage(beside(f, "-turns1"));
	assert_not_believed(f, "is missing or damaged");
}

/* Nothing stands behind it in its file that would say that it was synced. */
static void test_a_damaged_last_batch_is_told_after_a_kill(void **state)
{
	struct fixture *f = *state;
	struct effect before = put(ROW_GTX, 2, "it syncs what is cached");
	struct effect last = put(ROW_GTX, 2, "the last one");
	uint64_t epoch;
	struct store *s = open_store(f, 3600000, &epoch);
	static char all[1 << 20];
	const char *at;
	ssize_t n;
	int fd;

	fill(s, epoch);
	assert_int_equal(store_apply(s, &before, 1, epoch, true), OK);
	assert_int_equal(store_apply(s, &last, 1, epoch, true), OK);
	kill_store(f, s);
	fd = open(beside(f, "-turns1"), O_RDWR);
	n = read(fd, all, sizeof all);
	assert_true(n > 0);
	at = memmem(all, (size_t)n, "the last one", 12);
	assert_non_null(at);
	assert_int_equal(pwrite(fd, "T", 1, at - all), 1);
	assert_int_equal(close(fd), 0);
	assert_not_believed(f, "is missing or damaged");
}

static void in_folder(struct fixture *f, const char *command)
{
	char line[400];

	(void)snprintf(line, sizeof line, "cd %s && %s", f->dir, command);
	assert_int_equal(system(line), 0);
}

/* The file itself is a sound store, as it was at its last orderly end. */
static void test_tables_of_an_earlier_run_are_not_believed(void **state)
{
	struct fixture *f = *state;

	make(f);
	in_folder(f, "cp treaty.db earlier");
	make_killed(f);
	in_folder(f, "mv earlier treaty.db && rm treaty.db-wal");
	assert_not_believed(f, "is older than what was written last");
}

/* Each batch is checkpointed into the WAL, and the journal is overwritten. */
static void test_tables_without_their_wal_are_not_believed(void **state)
{
	struct fixture *f = *state;
	uint64_t epoch;
	struct store *s = open_store(f, 0, &epoch);

	for (uint64_t id = 1; id <= 8; id++) {
		const struct effect fx = put(ROW_GTX, id, "acknowledged");

		assert_int_equal(store_apply(s, &fx, 1, epoch, true), OK);
	}
	kill_store(f, s);
	assert_int_equal(unlink(beside(f, "-wal")), 0);
	assert_not_believed(f, "is missing or damaged");
}

static void test_a_lost_wal_costs_nothing_that_the_journal_has(void **state)
{
	struct fixture *f = *state;
	bool whole;

	make_killed(f);
	assert_int_equal(unlink(beside(f, "-wal")), 0);
	assert_int_equal(open_reader(f), OK);
	assert_string_equal(rows(f, &whole), "gtx 1;branch 300;machine 9;");
	assert_true(whole);
}

static void test_the_file_of_a_first_run_is_not_believed_alone(void **state)
{
	struct fixture *f = *state;

	make_killed(f);
	in_folder(f, "rm treaty.db-*");
	assert_not_believed(f, "one of them is missing");
}

/* SQLite would delete the WAL of a file that is not there. */
static void test_a_missing_file_costs_the_others_nothing(void **state)
{
	struct fixture *f = *state;
	struct store_sqlite_options options;
	uint64_t epoch, wal;
	char line[400];
	struct store *s;
	bool whole;

	make_killed(f);
	wal = size_of(beside(f, "-wal"));
	(void)snprintf(line, sizeof line, "mv %s/treaty.db %s/away", f->dir,
		       f->dir);
	assert_int_equal(system(line), 0);
	store_sqlite_defaults(&options);
	options.path = buf_text(&f->path);
	assert_int_equal(store_sqlite_new(&s, &mem_heap, &options), OK);
	assert_int_equal(store_load(s, ignore, NULL, &epoch), E_CORRUPT);
	assert_non_null(strstr(store_error(s), "is missing or empty"));
	store_close(s);
	(void)snprintf(line, sizeof line, "mv %s/away %s/treaty.db", f->dir,
		       f->dir);
	assert_int_equal(system(line), 0);
	assert_int_equal(size_of(beside(f, "-wal")), wal);
	assert_int_equal(open_reader(f), OK);
	assert_string_equal(rows(f, &whole), "gtx 1;branch 300;machine 9;");
	assert_true(whole);
}

static void test_what_is_no_store_is_refused(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(open_reader(f), E_NOTFOUND);
	assert_non_null(strstr(buf_text(&f->error), "there is no such file"));
	assert_int_not_equal(access(buf_text(&f->path), F_OK), 0);
	change(f, "CREATE TABLE t(x)");
	assert_int_equal(open_reader(f), E_CORRUPT);
	(void)unlink(buf_text(&f->path));
	make(f);
	change(f, "PRAGMA user_version = 1000");
	assert_int_equal(open_reader(f), E_VERSION);
	assert_non_null(strstr(buf_text(&f->error), "newer treatyd"));
}

static void test_a_running_coordinator_keeps_its_file(void **state)
{
	struct fixture *f = *state;
	uint64_t epoch;
	struct store *s = open_store(f, 2000, &epoch);

	fill(s, epoch);
	assert_int_equal(open_reader(f), E_CONFLICT);
	store_close(s);
	assert_int_equal(open_reader(f), OK);
}

static void test_damage_is_named_and_the_rest_given(void **state)
{
	struct fixture *f = *state;
	size_t problems = 0;
	bool whole = true;

	make(f);
	change(f, "UPDATE branch SET body = 'other'");
	assert_int_equal(open_reader(f), OK);
	assert_string_equal(rows(f, &whole), "gtx 1;branch 4 damaged;");
	assert_true(whole); /* of the checksums that are written */
	store_reader_close(f->r);
	f->r = NULL;
	change(f, "DELETE FROM branch; PRAGMA ignore_check_constraints=1");
	assert_int_equal(open_reader(f), OK);
	assert_string_equal(rows(f, &whole), "gtx 1;");
	assert_false(whole);
	store_reader_close(f->r);
	f->r = NULL;
	/* A line that the table does not allow. */
	change(f, "INSERT INTO history(gtx, line, wall_ms, text) "
		  "VALUES(1, 1, 1, 'x');"
		  "PRAGMA writable_schema=ON; UPDATE sqlite_master SET sql = "
		  "replace(sql, ' text,', ' text CHECK(0),') "
		  "WHERE name = 'history'");
	assert_int_equal(open_reader(f), OK);
	assert_int_equal(
		store_reader_pages(f->r, &patient, count_problem, &problems),
		OK);
	assert_true(problems > 0);
}

/* A batch that no table has yet changes a neighbour of the one that is damaged. */
static void test_damage_is_named_if_the_last_batches_meet_it(void **state)
{
	struct fixture *f = *state;
	struct effect fx = put(ROW_BRANCH, ROWS - 1, "a neighbour");
	bool whole = true;
	uint64_t epoch;
	struct store *s;

	make(f);
	s = open_store(f, 3600000, &epoch);
	assert_int_equal(store_apply(s, &fx, 1, epoch, true), OK);
	kill_store(f, s);
	change(f, "UPDATE branch SET status = 7");
	assert_int_equal(open_reader(f), OK);
	assert_string_equal(rows(f, &whole), "gtx 1;branch 300 damaged;");
	assert_false(whole);
}

static int see_mark(void *ctx, const struct archive *a)
{
	buf_printf(ctx, "%.*s %s%s;", (int)a->name.len,
		   (const char *)a->name.data, end_mark_name((int)a->mark),
		   a->unconfirmed.len > 0 ? " [...]" : "");
	return OK;
}

static void test_files_of_older_formats_are_read(void **state)
{
	static const int formats[] = STORE_OLD_FORMATS;
	static const char *const ends[] = {
		"buy confirmed;", "no confirmed;",
		"lost given_up [...];done confirmed;",
		"lost given_up [...];done confirmed;paid confirmed;"
	};
	struct fixture *f = *state;
	struct store_size size;
	bool whole;

	for (size_t i = 0; i < ARRAY_LEN(formats); i++) {
		int v = formats[i];

		(void)unlink(buf_text(&f->path));
		store_old_make(v, buf_text(&f->path), NULL);
		assert_int_equal(open_reader(f), OK);
		assert_int_equal(store_reader_format(f->r), v);
		assert_true(strlen(rows(f, &whole)) > 0);
		assert_true(whole);
		assert_null(strstr(buf_text(&f->seen), "damaged"));
		assert_int_equal(store_reader_size(f->r, &size), OK);
		assert_int_equal(store_reader_has(f->r, ROW_USER), v >= 5);
		buf_clear(&f->seen);
		assert_int_equal(store_reader_archive(f->r, see_mark, &f->seen),
				 OK);
		assert_string_equal(buf_text(&f->seen), ends[i]);
		store_reader_close(f->r);
		f->r = NULL;
	}
}

/* ---- writing anew ---- */

static void test_compacting_keeps_everything_but_the_gaps(void **state)
{
	struct fixture *f = *state;
	uint64_t before = 0, after = 0, epoch;
	struct store *s;
	struct stat st;
	bool whole;

	make(f);
	assert_int_equal(chmod(buf_text(&f->path), 0640), 0);
	assert_int_equal(open_reader(f), OK);
	ticks = 0;
	assert_int_equal(store_reader_compact(f->r, &patient, &before, &after),
			 OK);
	assert_true(after < before);
	assert_true(after <= size_of(buf_text(&f->path)));
	assert_int_equal(stat(buf_text(&f->path), &st), 0);
	assert_int_equal(st.st_mode & 07777, 0640);
	assert_int_not_equal(access(beside(f, ".compact"), F_OK), 0);
	assert_int_equal(open_reader(f), OK);
	assert_string_equal(rows(f, &whole), "gtx 1;branch 300;");
	assert_true(whole);
	store_reader_close(f->r);
	f->r = NULL;
	/* A coordinator takes it, and numbers of audits go on. */
	s = open_store(f, 2000, &epoch);
	assert_int_equal(epoch, 2);
	assert_int_equal(store_audit(s,
				     &(struct audit){ .action = BYTES("x"),
						      .actor = BYTES("y") },
				     epoch),
			 OK);
	store_close(s);
}

static void test_what_has_problems_is_not_compacted(void **state)
{
	struct fixture *f = *state;
	uint64_t before, after, size;

	make(f);
	change(f, "UPDATE branch SET body = 'other'");
	size = size_of(buf_text(&f->path));
	assert_int_equal(open_reader(f), OK);
	assert_int_equal(store_reader_compact(f->r, &patient, &before, &after),
			 E_CORRUPT);
	assert_non_null(
		strstr(store_reader_error(f->r), "it is left as it is"));
	assert_int_equal(size_of(buf_text(&f->path)), size);
	assert_int_not_equal(access(beside(f, ".compact"), F_OK), 0);
}

static void test_compacting_can_be_stopped(void **state)
{
	const struct store_watch impatient = { stop, NULL };
	struct fixture *f = *state;
	uint64_t before, after, epoch;
	struct store *s;

	s = open_store(f, 2000, &epoch);
	fill(s, epoch);
	for (uint64_t id = 5000; id < 9000; id++) {
		struct effect one = put(ROW_MACHINE, id, "something");

		assert_int_equal(store_apply(s, &one, 1, epoch, false), OK);
	}
	store_close(s);
	assert_int_equal(open_reader(f), OK);
	assert_int_equal(
		store_reader_compact(f->r, &impatient, &before, &after),
		E_CLOSED);
	assert_int_not_equal(access(beside(f, ".compact"), F_OK), 0);
	assert_int_equal(open_reader(f), OK);
}

/* Out of memory anywhere: the store is as it was, or it is done. */
static void test_compacting_without_memory_leaves_a_store(void **state)
{
	struct fixture *f = *state;
	bool whole, done = false;

	for (long n = 0; !done && n < 200; n++) {
		struct flaky flaky;
		uint64_t before, after;
		struct buf error;
		int rc;

		(void)unlink(buf_text(&f->path));
		make(f);
		flaky_init(&flaky, n);
		buf_init(&error, &mem_heap);
		rc = store_reader_open(&f->r, &flaky.mem, buf_text(&f->path),
				       &error);
		if (rc == OK)
			rc = store_reader_compact(f->r, &patient, &before,
						  &after);
		done = rc == OK;
		store_reader_close(f->r);
		f->r = NULL;
		buf_fini(&error);
		assert_int_equal(flaky.live, 0);
		assert_int_equal(open_reader(f), OK);
		assert_string_equal(rows(f, &whole), "gtx 1;branch 300;");
		assert_true(whole);
		store_reader_close(f->r);
		f->r = NULL;
		assert_int_not_equal(access(beside(f, ".compact"), F_OK), 0);
	}
	assert_true(done);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_a_sound_file_is_read_whole),
		TEST(test_reading_changes_nothing),
		TEST(test_a_damaged_batch_is_told_and_never_passed_over),
		TEST(test_a_damaged_last_batch_is_told_after_a_kill),
		TEST(test_tables_of_an_earlier_run_are_not_believed),
		TEST(test_tables_without_their_wal_are_not_believed),
		TEST(test_a_lost_wal_costs_nothing_that_the_journal_has),
		TEST(test_the_file_of_a_first_run_is_not_believed_alone),
		TEST(test_a_missing_file_costs_the_others_nothing),
		TEST(test_what_is_no_store_is_refused),
		TEST(test_a_running_coordinator_keeps_its_file),
		TEST(test_damage_is_named_and_the_rest_given),
		TEST(test_damage_is_named_if_the_last_batches_meet_it),
		TEST(test_files_of_older_formats_are_read),
		TEST(test_compacting_keeps_everything_but_the_gaps),
		TEST(test_what_has_problems_is_not_compacted),
		TEST(test_compacting_can_be_stopped),
		TEST(test_compacting_without_memory_leaves_a_store),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
