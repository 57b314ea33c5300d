#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/hash.h"
#include "base/lock_key.h"
#include "base/wire/marks.h"
#include "tc/core/scan/scan.h"
#include "tests/fakes/desk.h"

/*
 * The argument of rm-agent/at/mysql/scans.h, with a real core. Writers register, commit locally,
 * decide and undo in a random order, while readers take a snapshot and check a scan later.
 *
 * The oracle knows no marks: it compares a scan's condition with the rows' values. A snapshot that
 * passes its check must show no matching change that is ever undone, and of one transaction's
 * matching changes either all or none.
 */

#define SEEDS    150
#define STEPS    260
#define WRITERS  40
#define BRANCHES 2
#define READERS  60
#define TABLES   2
#define COLUMNS  2
#define VALUES   4
#define ANY      (-1)

struct change {
	uint64_t branch;
	int table, values[COLUMNS];
	uint64_t request;
	enum { UNSENT, ASKED, REGISTERED, VISIBLE, UNDONE, REPORTED } state;
};

struct sim_writer {
	struct bytes xid;
	struct change changes[BRANCHES];
	enum { OPEN, COMMITTED, ROLLING_BACK } state;
};

struct sim_reader {
	struct bytes xid;
	int table, values[COLUMNS];
	int span; /* the first column's value may be this much higher */
	bool shows[WRITERS][BRANCHES];
	uint64_t snapshot_ms, request;
	enum { HAS_READ, WAITS, PASSED, FAILED } state;
};

struct scan_world {
	struct desk *d;
	uint64_t random;
	struct sim_writer writers[WRITERS];
	struct sim_reader readers[READERS];
	size_t n_writers, n_readers;
};

struct scan_tally {
	unsigned passed, passed_with_changes, passed_beside_holder, failed;
};

static int draw(struct scan_world *w, size_t n)
{
	return (int)(random_next(&w->random) % n);
}

static struct bytes letter(int n)
{
	return (struct bytes){ (const uint8_t *)"abcdefgh" + n, 1 };
}

static uint64_t value_mark(int table, int column, int value)
{
	const uint64_t of_column = mark_of_column(
		mark_of_table(BYTES("R"), letter(table)), letter(column));

	return value == ANY  ? of_column
	       : column == 0 ? mark_of_ordinal(of_column, value - 2)
			     : mark_of_value(of_column, letter(value));
}

/* Some agents send no marks, and some values have none. */
static void register_change(struct scan_world *w, struct sim_writer *writer,
			    struct change *c, int table)
{
	const bool describes = draw(w, 8) > 0;
	struct request rq = { .type = RQ_REGISTER,
			      .peer = 1,
			      .xid = writer->xid,
			      .mode = MODE_AT,
			      .resource = BYTES("R"),
			      .n_lock_keys = 1 };
	struct buf key, marks;
	struct bytes keys[1];

	c->table = table;
	buf_init(&key, &mem_heap);
	buf_init(&marks, &mem_heap);
	lock_key_begin(&key, BYTES("R"), letter(c->table));
	lock_key_value(&key, (struct bytes){ (const uint8_t *)&w->random,
					     sizeof w->random });
	buf_put_u64(&marks, mark_about_table(
				    mark_of_table(BYTES("R"), letter(c->table)),
				    MARK_DESCRIBED));
	for (int i = 0; i < COLUMNS; i++) {
		c->values[i] = draw(w, VALUES);
		buf_put_u64(&marks,
			    value_mark(c->table, i,
				       draw(w, 10) ? c->values[i] : ANY));
	}
	keys[0] = buf_bytes(&key);
	rq.lock_keys = keys;
	rq.marks = describes ? buf_bytes(&marks) : BYTES("");
	c->request = desk_ask(w->d, rq);
	c->state = ASKED;
	buf_fini(&key);
	buf_fini(&marks);
}

/* A gate may pause the registration. A crash loses the request, and a transaction without a branch. */
static void collect_branches(struct scan_world *w, bool has_crashed)
{
	for (size_t i = 0; i < w->n_writers * BRANCHES; i++) {
		struct change *c =
			&w->writers[i / BRANCHES].changes[i % BRANCHES];
		const struct reply *reply =
			c->state == ASKED ? desk_find_reply(w->d, c->request)
					  : NULL;

		if (c->state != ASKED || (!reply && !has_crashed))
			continue;
		assert_true(!reply || reply->err == OK || i % BRANCHES == 0);
		c->branch = reply ? reply->branch : 0;
		c->state = reply && reply->err == OK ? REGISTERED : UNSENT;
	}
}

static void undo_a_change(struct scan_world *w, struct sim_writer *writer)
{
	for (size_t i = BRANCHES; i-- > 0;) {
		struct change *c = &writer->changes[i];
		const struct command *command =
			c->branch ? desk_command(w->d, c->branch) : NULL;

		if (!command || c->state == REPORTED)
			continue;
		if (c->state == UNDONE)
			desk_done(w->d, command, BRANCH_ROLLBACKED, NULL);
		c->state = c->state == UNDONE ? REPORTED : UNDONE;
		return;
	}
}

static void step_writer(struct scan_world *w, struct sim_writer *writer)
{
	struct change *c =
		&writer->changes[writer->changes[0].state == VISIBLE];

	if (writer->state == ROLLING_BACK) {
		undo_a_change(w, writer);
	} else if (writer->state == COMMITTED || c->state == ASKED) {
		return;
	} else if (c->state == REGISTERED) {
		c->state = VISIBLE;
	} else if (c->state == UNSENT &&
		   (c == writer->changes || draw(w, 3) > 0)) {
		register_change(w, writer, c, draw(w, TABLES));
	} else {
		writer->state = draw(w, 3) ? COMMITTED : ROLLING_BACK;
		desk_ask_end(w->d, writer->xid, writer->state == COMMITTED, 0);
	}
}

static void take_snapshot(struct scan_world *w)
{
	struct sim_reader *r = &w->readers[w->n_readers++];

	r->xid = desk_begin(w->d);
	r->table = draw(w, TABLES);
	for (int i = 0; i < COLUMNS; i++)
		r->values[i] = draw(w, 3) ? draw(w, VALUES) : ANY;
	r->span = r->values[0] == ANY ? 0 : draw(w, 3);
	for (size_t i = 0; i < w->n_writers; i++)
		for (size_t k = 0; k < BRANCHES; k++)
			r->shows[i][k] =
				w->writers[i].changes[k].state == VISIBLE;
	r->snapshot_ms = w->d->now_ms;
}

static void send_check(struct scan_world *w, struct sim_reader *r)
{
	const uint64_t table = mark_of_table(BYTES("R"), letter(r->table));
	struct buf groups, key, unknown;
	struct bytes keys[2];

	buf_init(&groups, &mem_heap);
	buf_init(&key, &mem_heap);
	buf_init(&unknown, &mem_heap);
	buf_put_u32(&groups, 2 * sizeof table);
	buf_put_u64(&groups, mark_about_table(table, MARK_UNDESCRIBED));
	buf_put_u64(&groups, value_mark(r->table, 0, ANY));
	scan_key_put(&unknown, BYTES("R"), buf_bytes(&groups));
	buf_clear(&groups);
	for (int i = r->span > 0; i < COLUMNS; i++) {
		if (r->values[i] == ANY)
			continue;
		buf_put_u32(&groups, 3 * sizeof table);
		buf_put_u64(&groups, mark_about_table(table, MARK_UNDESCRIBED));
		buf_put_u64(&groups, value_mark(r->table, i, ANY));
		buf_put_u64(&groups, value_mark(r->table, i, r->values[i]));
	}
	if (groups.len == 0) {
		buf_put_u32(&groups, sizeof table);
		buf_put_u64(&groups, table);
	}
	if (r->span > 0)
		scan_put_range(&groups, value_mark(r->table, 0, r->values[0]),
			       value_mark(r->table, 0, r->values[0] + r->span));
	scan_key_put(&key, BYTES("R"), buf_bytes(&groups));
	keys[0] = buf_bytes(&key);
	keys[1] = buf_bytes(&unknown);
	r->request = desk_ask(
		w->d, (struct request){ .type = RQ_LOCK_CHECK,
					.peer = 1,
					.xid = r->xid,
					.lock_keys = keys,
					.n_lock_keys = r->span > 0 ? 2 : 1,
					.n_shared_keys = r->span > 0 ? 2 : 1,
					.wait_ms = 5000 });
	r->state = WAITS;
	buf_fini(&unknown);
	buf_fini(&groups);
	buf_fini(&key);
}

static void collect_answers(struct scan_world *w, struct scan_tally *tally)
{
	for (size_t i = 0; i < w->n_readers; i++) {
		struct sim_reader *r = &w->readers[i];
		const struct reply *reply =
			r->state == WAITS ? desk_find_reply(w->d, r->request)
					  : NULL;
		bool has_holder = false;

		if (!reply)
			continue;
		r->state =
			reply->err == OK && reply->undo_age_us >
						    1 + 1000 * (w->d->now_ms -
								r->snapshot_ms)
				? PASSED
				: FAILED;
		for (size_t k = 0; k < w->n_writers; k++)
			has_holder |=
				w->writers[k].state == OPEN && r->shows[k][0] &&
				w->writers[k].changes[0].table == r->table;
		tally->passed_beside_holder += r->state == PASSED && has_holder;
	}
}

static bool matches(const struct sim_reader *r, const struct change *c)
{
	bool is_match = c->state > ASKED && c->table == r->table;

	for (int i = 0; i < COLUMNS; i++)
		is_match &=
			r->values[i] == ANY ||
			(c->values[i] >= r->values[i] &&
			 c->values[i] <= r->values[i] + (i == 0 ? r->span : 0));
	return is_match;
}

static void judge_reader(const struct scan_world *w, const struct sim_reader *r,
			 struct scan_tally *tally)
{
	bool has_seen = false;

	tally->failed += r->state == FAILED;
	if (r->state != PASSED)
		return;
	for (size_t i = 0; i < w->n_writers; i++) {
		size_t n_matching = 0, n_shown = 0;

		for (size_t k = 0; k < BRANCHES; k++) {
			n_matching += matches(r, &w->writers[i].changes[k]);
			n_shown += matches(r, &w->writers[i].changes[k]) &&
				   r->shows[i][k];
		}
		if (n_shown == 0)
			continue;
		assert_int_equal(w->writers[i].state, COMMITTED);
		assert_int_equal(n_shown, n_matching);
		has_seen = true;
	}
	tally->passed++;
	tally->passed_with_changes += has_seen;
}

static void play_scans(uint64_t seed, struct scan_tally *tally)
{
	const struct core_config config = desk_config();
	struct scan_world w = { .d = desk_new(&config, true), .random = seed };

	desk_peer(w.d, 1, "app", "i1", "R");
	for (int step = 0; step < STEPS; step++) {
		const int kind = draw(&w, 20);
		struct sim_reader *r =
			w.n_readers
				? &w.readers[w.n_readers - 1 -
					     (size_t)draw(&w,
							  w.n_readers < 3
								  ? w.n_readers
								  : 3)]
				: NULL;

		desk_pass(w.d, 1);
		if (kind < 2 && w.n_writers < WRITERS)
			w.writers[w.n_writers++].xid = desk_begin(w.d);
		else if (kind < 4 && w.n_readers < READERS)
			take_snapshot(&w);
		else if (kind < 7 && r && r->state == HAS_READ)
			send_check(&w, r);
		else if (kind == 7 && draw(&w, 25) == 0) {
			collect_branches(&w, true);
			assert_int_equal(desk_crash(w.d), OK);
			desk_peer(w.d, 1, "app", "i1", "R");
		} else if (w.n_writers > 0)
			step_writer(&w,
				    &w.writers[w.n_writers - 1 -
					       (size_t)draw(
						       &w, w.n_writers < 4
								   ? w.n_writers
								   : 4)]);
		collect_branches(&w, false);
		collect_answers(&w, tally);
	}
	for (size_t i = 0; i < w.n_readers; i++)
		judge_reader(&w, &w.readers[i], tally);
	desk_free(w.d);
}

static void test_a_scan_that_passes_shows_only_committed_states(void **state)
{
	struct scan_tally tally = { 0 };

	(void)state;
	for (uint64_t seed = 1; seed <= SEEDS; seed++)
		play_scans(seed, &tally);
	printf("%u passed, %u of them with changes, %u beside a holder of the table; %u failed\n",
	       tally.passed, tally.passed_with_changes,
	       tally.passed_beside_holder, tally.failed);
	assert_true(tally.passed_with_changes > SEEDS);
	assert_true(tally.passed_beside_holder > SEEDS);
	assert_true(tally.failed > 0);
}

static struct sim_writer *start_writer(struct scan_world *w)
{
	struct sim_writer *writer = &w->writers[w->n_writers++];

	writer->xid = desk_begin(w->d);
	return writer;
}

static void write_table(struct scan_world *w, struct sim_writer *writer,
			size_t branch)
{
	register_change(w, writer, &writer->changes[branch], 0);
	collect_branches(w, false);
}

static void test_an_overtaken_scan_pauses_new_writers_until_it_passes(
	void **state)
{
	const struct core_config config = desk_config();

	(void)state;
	for (int is_repeated = 0; is_repeated <= 1; is_repeated++) {
		struct scan_world w = { .d = desk_new(&config, true),
					.random = 1 };
		struct sim_reader r = { .values = { ANY, ANY } };
		struct sim_writer *first, *second, *late;

		desk_peer(w.d, 1, "app", "i1", "R");
		first = start_writer(&w);
		second = start_writer(&w);
		late = start_writer(&w);
		r.xid = desk_begin(w.d);
		write_table(&w, first, 0);
		send_check(&w, &r);
		write_table(&w, second, 0);
		assert_int_equal(second->changes[0].state, REGISTERED);
		write_table(&w, first, 1);
		desk_ask_end(w.d, first->xid, true, 0);
		/* It has not waited for the second one, and has met the state between two branches. */
		assert_int_equal(desk_reply(w.d, r.request)->undo_age_us, 1);

		write_table(&w, late, 0);
		write_table(&w, second, 1);
		assert_int_equal(second->changes[1].state, REGISTERED);
		if (is_repeated)
			send_check(&w, &r);
		desk_pass(w.d, SCAN_LINGER_MS - 100);
		collect_branches(&w, false);
		assert_int_equal(late->changes[0].state, ASKED);
		if (is_repeated) {
			desk_ask_end(w.d, second->xid, true, 0);
			desk_pass(w.d, 200);
			collect_branches(&w, false);
			assert_int_equal(late->changes[0].state, ASKED);
			send_check(&w, &r);
			assert_true(desk_reply(w.d, r.request)->undo_age_us >
				    100000);
		}
		desk_pass(w.d, is_repeated ? 60 : 130);
		collect_branches(&w, false);
		assert_int_equal(late->changes[0].state, REGISTERED);
		desk_free(w.d);
	}
}

static void test_a_gate_outlasts_a_retry_whose_snapshot_may_be_stale(
	void **state)
{
	const struct core_config config = desk_config();
	struct scan_world w = { .d = desk_new(&config, true), .random = 1 };
	struct sim_reader r = { .values = { ANY, ANY } };
	struct sim_writer *first, *second, *late;

	(void)state;
	desk_peer(w.d, 1, "app", "i1", "R");
	first = start_writer(&w);
	second = start_writer(&w);
	late = start_writer(&w);
	r.xid = desk_begin(w.d);
	write_table(&w, first, 0);
	send_check(&w, &r);
	write_table(&w, second, 0);
	write_table(&w, first, 1);
	desk_ask_end(w.d, first->xid, true, 0);
	write_table(&w, late, 0);
	write_table(&w, second, 1);
	for (int is_stale = 1; is_stale >= 0; is_stale--) {
		desk_ask_end(w.d, r.xid, false, 0);
		r.xid = desk_begin(w.d);
		desk_pass(w.d, 1);
		if (is_stale)
			desk_ask_end(w.d, second->xid, true, 0);
		desk_pass(w.d, 1);
		send_check(&w, &r);
		desk_pass(w.d, 200);
		collect_branches(&w, false);
		assert_int_equal(late->changes[0].state,
				 is_stale ? ASKED : REGISTERED);
	}
	desk_free(w.d);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_scan_that_passes_shows_only_committed_states),
		cmocka_unit_test(
			test_an_overtaken_scan_pauses_new_writers_until_it_passes),
		cmocka_unit_test(
			test_a_gate_outlasts_a_retry_whose_snapshot_may_be_stale),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
