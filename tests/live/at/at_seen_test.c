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
	static char text[8192];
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

static const char *undo_all_seen(const struct at_world *w)
{
	static char text[100];
	struct bytes seen = member(bytes_of(w->desk.detail), "\"seen\"");

	(void)snprintf(text, sizeof text, "{\"choice\":\"undo\",\"seen\":%.*s}",
		       (int)seen.len, (const char *)seen.data);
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
					       undo_all_seen(&w)),
				 1);
		assert_int_equal(world_sum(&w), sum);
	}
	assert_int_equal(
		at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO, undo_all_seen(&w)),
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
					       undo_all_seen(&w)),
				 1);
		assert_int_equal(world_sum(&w), 99 + 77);
		assert_int_equal(at_desk_again(&w.desk, tx, RESOLVE_USE_UNDO,
					       undo_all_seen(&w)),
				 0);
		assert_int_equal(world_sum(&w), 10 + 20);
		world_close(&w);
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
	};

	return cmocka_run_group_tests(tests, start, servers_down);
}
