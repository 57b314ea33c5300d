#include "base/hash.h"
#include "base/json.h"
#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * What an operator decides is about what he saw: the rows of the difference,
 * named as the HTTP door passes them on. A row that changed again stays dirty.
 */

static int start(void **state)
{
	(void)state;
	return servers_start(&servers, 0);
}

static void open_world(struct at_world *w)
{
	static const struct treaty_at_options quick = { .lock_wait_ms = 300,
							.retry_for_ms = 3000 };

	world_open_on(w, 2, &quick);
}

/* A member of a JSON object, as it stands there. */
static struct bytes member(struct bytes object, const char *name)
{
	struct bytes key, value;
	struct json_walk w;

	json_walk_init(&w, object);
	while (json_walk(&w, &key, &value))
		if (bytes_equal(key, bytes_of(name)))
			return value;
	fail_msg("no %s in %.*s", name, (int)object.len,
		 (const char *)object.data);
	return key;
}

/* {"rows":[…]} of what the desk's last difference shows. */
static const char *seen_rows(const struct at_world *w, const char *choice)
{
	static char text[16384];
	struct buf out;
	struct bytes none, row;
	struct json_walk walk;
	struct json j;

	buf_init(&out, &mem_heap);
	json_init(&j, &out);
	json_object(&j, NULL);
	json_array(&j, "rows");
	json_walk_init(&walk, member(bytes_of(w->desk.detail), "\"rows\""));
	while (json_walk(&walk, &none, &row)) {
		json_object(&j, NULL);
		json_raw(&j, "table", member(row, "\"table\""));
		json_raw(&j, "key", member(row, "\"key\""));
		json_text(&j, "choice", bytes_of(choice));
		json_raw(&j, "seen", member(row, "\"seen\""));
		json_end(&j);
	}
	json_end(&j);
	json_end(&j);
	assert_true(buf_error(&out) == OK && out.len < sizeof text);
	memcpy(text, buf_text(&out), out.len + 1);
	buf_fini(&out);
	return text;
}

static void expect_rows(struct at_world *w, const char *want)
{
	char *rows = world_look(w, "SELECT id, n FROM t ORDER BY id");

	assert_string_equal(rows, want);
	free(rows);
}

/* A branch whose undo met rows that somebody else had written. */
static struct treaty_tx *make_dirty(struct at_world *w, const char *sql)
{
	struct treaty_tx *tx = at_desk_begin(&w->desk);

	world_exec(w, "UPDATE t SET n = n + 5", OK);
	world_sql(w, sql);
	assert_int_equal(at_desk_rollback(&w->desk, tx), 1);
	return tx;
}

static void test_what_was_seen_is_undone(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	open_world(&w);
	tx = make_dirty(&w, "UPDATE t SET n = 99 WHERE id = 2");
	assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO,
				       seen_rows(&w, "undo")),
			 0);
	expect_rows(&w, "1|10\n2|20\n");
	world_close(&w);
}

static void test_what_was_seen_is_kept(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	open_world(&w);
	tx = make_dirty(&w, "UPDATE t SET n = 99 WHERE id = 2");
	assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_KEEP_CURRENT,
				       seen_rows(&w, "keep")),
			 0);
	expect_rows(&w, "1|10\n2|99\n");
	world_close(&w);
}

static void test_a_row_that_changed_again_stays_dirty(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	open_world(&w);
	tx = make_dirty(&w, "UPDATE t SET n = 99 WHERE id = 2");
	world_sql(&w, "UPDATE t SET n = 77 WHERE id = 2");
	assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO,
				       seen_rows(&w, "undo")),
			 1);
	expect_rows(&w, "1|15\n2|77\n");
	assert_non_null(strstr(w.desk.detail, "\"now\":\"77\""));
	/* Seen again, decided again. */
	assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO,
				       seen_rows(&w, "undo")),
			 0);
	expect_rows(&w, "1|10\n2|20\n");
	world_close(&w);
}

static void test_a_row_that_became_dirty_later_was_not_meant(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	open_world(&w);
	tx = make_dirty(&w, "UPDATE t SET n = 99 WHERE id = 2");
	world_sql(&w, "DELETE FROM t WHERE id = 1");
	assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO,
				       seen_rows(&w, "undo")),
			 1);
	expect_rows(&w, "2|99\n");
	assert_non_null(strstr(w.desk.detail, "\"now\":\"absent\""));
	/* The new difference is complete, so a resolution of its rows succeeds. */
	assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO,
				       seen_rows(&w, "undo")),
			 0);
	expect_rows(&w, "1|10\n2|20\n");
	world_close(&w);
}

static const char *all_seen(const struct at_world *w, const char *choice)
{
	static char text[100];
	struct bytes seen = member(bytes_of(w->desk.detail), "\"seen\"");

	(void)snprintf(text, sizeof text, "{\"choice\":\"%s\",\"seen\":%.*s}",
		       choice, (int)seen.len, (const char *)seen.data);
	return text;
}

static void test_any_change_among_many_dirty_rows_is_noticed(void **state)
{
	static const char *const changes[] = {
		"UPDATE t SET n = 77 WHERE id = 1",   /* listed */
		"UPDATE t SET n = 77 WHERE id = 105", /* not listed */
		"DELETE FROM t WHERE id = 106",
		"UPDATE t SET n = 77 WHERE id = 110", /* not dirty before */
	};
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	open_world(&w);
	world_sql(
		&w,
		"WITH RECURSIVE ids (id) AS (SELECT 3 UNION SELECT id + 1 FROM ids WHERE id < 110)"
		" INSERT INTO t (id, n) SELECT id, 1 FROM ids");
	tx = make_dirty(&w, "UPDATE t SET n = 99 WHERE id < 110");
	for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
		int64_t sum;

		world_sql(&w, changes[i]);
		sum = world_sum(&w);
		assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO,
					       all_seen(&w, "undo")),
				 1);
		assert_int_equal(world_sum(&w), sum);
	}
	assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO,
				       all_seen(&w, "undo")),
			 0);
	assert_int_equal(world_sum(&w), 10 + 20 + 108);
	world_close(&w);
}

static void test_large_dirty_rows_are_reported_and_checked(void **state)
{
	/* The desk takes 64 KiB: only one of the two rows, and then neither. */
	static const char *const changes[] = {
		"UPDATE t SET n = 99, s = hex(zeroblob(20000))",
		"UPDATE t SET n = 99, s = hex(zeroblob(40000))",
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
		struct at_world w;
		struct treaty_tx *tx;

		open_world(&w);
		tx = make_dirty(&w, changes[i]);
		assert_non_null(
			strstr(w.desk.detail, "\"key\":{\"id\":\"1\"}"));
		assert_int_equal(strstr(w.desk.detail, "too large") != NULL, i);
		world_sql(&w, "UPDATE t SET n = 77 WHERE id = 2");
		assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO,
					       all_seen(&w, "undo")),
				 1);
		assert_int_equal(world_sum(&w), 99 + 77);
		assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO,
					       all_seen(&w, "undo")),
				 0);
		assert_int_equal(world_sum(&w), 10 + 20);
		world_close(&w);
	}
}

/* ---- generated histories, against a model of column n; 0 is an absent row ---- */

#define MODEL_ROWS 150

struct dirty_model {
	struct at_world w;
	uint64_t seed;
	int rows, last_value;
	int before[MODEL_ROWS], after[MODEL_ROWS], now[MODEL_ROWS];
};

static int draw(struct dirty_model *m, size_t n)
{
	return (int)(random_next(&m->seed) % n);
}

static void expect_model(struct dirty_model *m)
{
	struct buf want;

	buf_init(&want, &mem_heap);
	for (int id = 0; id < m->rows; id++)
		if (m->now[id])
			buf_printf(&want, "%d|%d\n", id, m->now[id]);
	expect_rows(&m->w, buf_text(&want));
	buf_fini(&want);
}

static void write_row(struct dirty_model *m, int id, int n, int width)
{
	char sql[100];

	if (n)
		(void)snprintf(
			sql, sizeof sql,
			"REPLACE INTO t VALUES (%d, %d, hex(zeroblob(%d)))", id,
			n, width / 2);
	else
		(void)snprintf(sql, sizeof sql, "DELETE FROM t WHERE id = %d",
			       id);
	world_sql(&m->w, sql);
	m->now[id] = n;
}

/* Leaves the row dirty, and different from what it was. */
static void change_row(struct dirty_model *m, int id, int width)
{
	const bool deletes =
		m->before[id] && m->after[id] && m->now[id] && draw(m, 4) == 0;

	write_row(m, id, deletes ? 0 : ++m->last_value, draw(m, (size_t)width));
}

/* Of every three rows, the branch updates one, deletes one and inserts one. */
static struct treaty_tx *run_model_branch(struct dirty_model *m)
{
	struct treaty_tx *tx = at_desk_begin(&m->w.desk);

	world_sql(&m->w, "BEGIN;\nDELETE FROM t");
	for (int id = 0; id < m->rows; id++) {
		m->before[id] = id % 3 == 2 ? 0 : 1;
		write_row(m, id, m->before[id], 0);
		m->now[id] = m->after[id] = id % 3 == 1 ? 0 : 2;
	}
	world_sql(&m->w, "COMMIT");
	world_exec(&m->w, "BEGIN", OK);
	world_exec(&m->w, "DELETE FROM t WHERE id % 3 = 1", OK);
	world_exec(&m->w, "UPDATE t SET n = 2", OK);
	world_exec(&m->w, "INSERT INTO t SELECT id + 2, n, s FROM t", OK);
	world_exec(&m->w, "COMMIT", OK);
	return tx;
}

static void expect_report(const struct dirty_model *m)
{
	char head[64];
	int dirty = 0;

	for (int id = 0; id < m->rows; id++)
		dirty += m->now[id] != m->after[id];
	(void)snprintf(head, sizeof head, "\"dirty\":\"%d\",\"rows\":[{",
		       dirty);
	if (!json_valid(bytes_of(m->w.desk.detail)) ||
	    !strstr(m->w.desk.detail, head))
		fail_msg("no %s in %.200s", head, m->w.desk.detail);
}

/* Resolves as the CLI does: by rows, unless some are not listed. */
static unsigned resolve_report(struct at_world *w, struct treaty_tx *tx,
			       bool undo)
{
	const char *choice = undo ? "undo" : "keep";

	return at_desk_again(
		&w->desk, tx, undo ? RESOLVE_USE_UNDO : RESOLVE_KEEP_CURRENT,
		strstr(w->desk.detail, "\"unlisted\"") ? all_seen(w, choice)
						       : seen_rows(w, choice));
}

static void play_dirty_history(struct dirty_model *m, int dirty, int width)
{
	struct treaty_tx *tx = run_model_branch(m);
	const int first = draw(m, (size_t)m->rows);
	const bool undo = draw(m, 2);

	world_sql(&m->w, "BEGIN");
	for (int i = 0; i < dirty; i++)
		change_row(m, (first + i) % m->rows, width);
	world_sql(&m->w, "COMMIT");
	assert_int_equal(at_desk_rollback(&m->w.desk, tx), 1);
	for (int later = draw(m, 5); later > 0; later--) {
		expect_report(m);
		change_row(m, draw(m, (size_t)m->rows), width);
		assert_int_equal(resolve_report(&m->w, tx, draw(m, 2)), 1);
		expect_model(m);
	}
	expect_report(m);
	assert_int_equal(resolve_report(&m->w, tx, undo), 0);
	for (int id = 0; id < m->rows; id++)
		if (undo || m->now[id] == m->after[id])
			m->now[id] = m->before[id];
	expect_model(m);
}

static void test_generated_resolutions_lose_no_later_change(void **state)
{
	/* Around the limits of a report: 100 rows, and the desk's 64 KiB. */
	static const struct {
		int dirty, width;
	} sizes[] = { { 1, 9 },     { 5, 9 },    { 99, 9 },     { 100, 9 },
		      { 101, 9 },   { 140, 9 },  { 1, 130000 }, { 4, 70000 },
		      { 20, 6000 }, { 100, 700 } };

	(void)state;
	for (size_t i = 0; i < 4 * ARRAY_LEN(sizes); i++) {
		const size_t s = i % ARRAY_LEN(sizes);
		struct dirty_model m = { .seed = i + 1, .last_value = 2 };

		m.rows = 3 * (sizes[s].dirty / 3 + 1 + draw(&m, 4));
		open_world(&m.w);
		play_dirty_history(&m, sizes[s].dirty, sizes[s].width);
		world_close(&m.w);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_what_was_seen_is_undone),
		cmocka_unit_test(test_what_was_seen_is_kept),
		cmocka_unit_test(test_a_row_that_changed_again_stays_dirty),
		cmocka_unit_test(
			test_a_row_that_became_dirty_later_was_not_meant),
		cmocka_unit_test(
			test_any_change_among_many_dirty_rows_is_noticed),
		cmocka_unit_test(
			test_large_dirty_rows_are_reported_and_checked),
		cmocka_unit_test(
			test_generated_resolutions_lose_no_later_change),
	};

	return cmocka_run_group_tests(tests, start, servers_down);
}
