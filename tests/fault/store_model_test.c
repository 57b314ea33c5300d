/* Random changes of every table, random crashes, and a model that knows what has to be
 * there: each start finds what some batch left, and none that was promised is missing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/hash.h"
#include "tc/store/sqlite/store_sqlite.h"
#include "tests/fakes/fault_vfs.h"
#include "tests/fakes/flaky.h"

#define SEEDS    40
#define LIVES    12
#define BATCHES  24 /* of a life, at most */
#define CHANGES  30 /* of a batch, at most */
#define SLOTS    24
#define FINISHED 10007 /* a prime, above all that finish with one seed */
#define BODY     9000  /* bytes, the longest */

/* After a batch. */
struct state {
	uint32_t text[ROW_TABLES]
		     [SLOTS]; /* what is in the row; 0: there is none */
	uint32_t n_finished;
};

struct world {
	struct fault_vfs *disk;
	struct flaky flaky;
	uint64_t seed, random;
	struct state after[BATCHES +
			   1]; /* of this life, or of the last that began */
	int safe, tried;
	/* What a start finds */
	struct state got;
	struct store *s;
	uint64_t epoch;
};

static size_t below(struct world *w, size_t n)
{
	return random_next(&w->random) % n;
}

/* Rows share one of the file with those of the same 64 numbers. */
static uint64_t id_of(size_t slot)
{
	static const uint64_t edges[] = { 1,
					  62,
					  63,
					  64,
					  65,
					  127,
					  128,
					  129,
					  INT64_MAX,
					  INT64_MAX - 1,
					  INT64_MAX - 64,
					  1000000 };

	return slot < ARRAY_LEN(edges) ? edges[slot]
				       : 4081916520366000001u + slot * 9;
}

static size_t slot_of(uint64_t id)
{
	size_t slot = 0;

	while (slot < SLOTS && id_of(slot) != id)
		slot++;
	assert_in_range(slot, 0, SLOTS - 1);
	return slot;
}

/* Most are short, some long, and some just at the length from which they stand alone. */
static struct bytes body_of(uint32_t text, uint8_t *room)
{
	uint64_t random = text;
	size_t len = random_next(&random) % 200;

	if (text % 8 == 1)
		len = 4050 + len % 24;
	if (text % 8 == 2)
		len = BODY - len;
	memset(room, (int)(text % 251), len);
	return (struct bytes){ room, len };
}

static struct row row_of(enum row_table table, size_t slot, uint32_t text,
			 uint8_t *room)
{
	return (struct row){ .table = table,
			     .id = id_of(slot),
			     .gtx = text,
			     .status = (int)(text % 9),
			     .name = text % 3 ? BYTES("order") : BYTES(""),
			     .body = body_of(text, room) };
}

/* They end in no order of their numbers. */
static uint64_t number_of(uint32_t finished)
{
	return 1 + (uint64_t)finished * 7919 % FINISHED;
}

/* ---- a start ---- */

static int see(void *ctx, const struct row *row)
{
	static uint8_t room[BODY];
	struct world *w = ctx;
	size_t slot = slot_of(row->id);
	uint32_t text = (uint32_t)row->gtx;
	struct row want = row_of(row->table, slot, text, room);

	assert_int_equal(w->got.text[row->table][slot], 0);
	assert_int_equal(row->status, want.status);
	assert_true(bytes_equal(row->name, want.name));
	assert_true(bytes_equal(row->body, want.body));
	w->got.text[row->table][slot] = text;
	return OK;
}

struct list {
	bool there[FINISHED + 1];
	uint64_t last;
	uint32_t n;
};

static bool see_finished(void *ctx, const struct archive *a)
{
	struct list *list = ctx;

	assert_true(list->last == 0 || a->gtx < list->last);
	assert_in_range(a->gtx, 1, FINISHED);
	list->there[a->gtx] = true;
	list->last = a->gtx;
	list->n++;
	return true;
}

static void count_line(void *ctx, const struct history *h)
{
	assert_true(bytes_equal(h->text, BYTES("a line")));
	(*(size_t *)ctx)++;
}

static void look_at_finished(struct world *w)
{
	struct list list = { .last = 0 };
	uint32_t before;
	size_t lines = 0;

	do {
		before = list.n;
		assert_int_equal(store_archived(w->s, list.last, 50,
						see_finished, &list),
				 OK);
	} while (list.n > before);
	for (uint32_t i = 0; i < list.n; i++)
		assert_true(list.there[number_of(i)]);
	w->got.n_finished = list.n;
	if (list.n == 0)
		return;
	before = (uint32_t)below(w, list.n);
	assert_int_equal(
		store_history(w->s, number_of(before), count_line, &lines), OK);
	assert_int_equal(lines, before % 3);
}

/* False: power went before it was up. */
static bool start(struct world *w)
{
	struct store_sqlite_options o;
	int at;

	store_sqlite_defaults(&o);
	o.path = "treaty.db";
	o.vfs = fault_vfs_name(w->disk);
	o.wal_pages_max = 12;
	o.window_ms = below(w, 2) * 3600000;
	o.archive_max = below(w, 2) ? 100000 : FINISHED;
	w->got = (struct state){ .n_finished = 0 };
	assert_int_equal(store_sqlite_new(&w->s, &w->flaky.mem, &o), OK);
	if (store_load(w->s, see, w, &w->epoch) != OK)
		return false;
	look_at_finished(w);
	for (at = w->tried; at >= w->safe; at--)
		if (memcmp(&w->after[at], &w->got, sizeof w->got) == 0)
			break;
	if (at < w->safe)
		fail_msg("seed %llu: no batch left it so",
			 (unsigned long long)w->seed);
	w->after[0] = w->got;
	w->safe = w->tried = 0;
	return true;
}

/* ---- a life ---- */

static size_t finish(struct state *now, struct effect *fx)
{
	static const uint8_t detail[5000] = { '{' };
	uint64_t number = number_of(now->n_finished);
	size_t n = 0, lines = now->n_finished % 3;

	for (; n < lines; n++) {
		fx[n] = (struct effect){ .type = FX_HISTORY };
		fx[n].history = (struct history){ .gtx = number,
						  .text = BYTES("a line") };
	}
	fx[n] = (struct effect){ .type = FX_ARCHIVE };
	fx[n].archive = (struct archive){ .gtx = number,
					  .status = GTX_COMMITTED,
					  .ended_wall_ms = number };
	if (number % 7 == 0)
		fx[n].archive.detail = (struct bytes){ detail, sizeof detail };
	now->n_finished++;
	return n + 1;
}

static int batch(struct world *w)
{
	static uint8_t rooms[CHANGES][BODY];
	struct state *now = &w->after[w->tried + 1];
	size_t changes = 1 + below(w, CHANGES), n = 0;
	struct effect fx[CHANGES + 3];
	bool durable = below(w, 3) > 0;
	int rc;

	*now = w->after[w->tried++];
	for (; n < changes; n++) {
		enum row_table table = (enum row_table)below(w, ROW_TABLES);
		size_t slot = below(w, SLOTS);
		uint32_t text =
			below(w, 3) == 0 ? 0 : (uint32_t)below(w, 1u << 30) + 1;

		fx[n] = (struct effect){ .type = text ? FX_PUT : FX_DELETE };
		fx[n].row = row_of(table, slot, text, rooms[n]);
		now->text[table][slot] = text;
	}
	if (below(w, 2))
		n += finish(now, &fx[n]);
	rc = store_apply(w->s, fx, n, w->epoch, durable);
	if (rc == OK && durable)
		w->safe = w->tried;
	return rc;
}

static void live(struct world *w, bool power_stays)
{
	int rc = start(w) ? OK : E_IO;

	/* Or memory runs out before the power does. */
	if (!power_stays && below(w, 3) == 0)
		w->flaky.fail_at = w->flaky.calls + (long)below(w, 60);
	for (size_t n = below(w, BATCHES); n > 0 && rc == OK; n--) {
		rc = batch(w);
		while (rc == OK && below(w, 4) == 0 && store_idle(w->s, 1))
			;
	}
	if (!power_stays)
		fault_vfs_cut(w->disk, 0);
	else if (rc == OK)
		w->safe = w->tried; /* an orderly end leaves all of it */
	else
		fail_msg("seed %llu: %s", (unsigned long long)w->seed,
			 store_error(w->s));
	store_close(w->s);
	assert_int_equal(w->flaky.live, 0);
	w->flaky.fail_at = -1;
}

static void run_seed(uint64_t seed)
{
	static struct world w;

	w = (struct world){ .seed = seed, .random = seed };
	flaky_init(&w.flaky, -1);
	w.disk = fault_vfs_new();
	for (int i = 0; i < LIVES; i++) {
		bool stays = below(&w, 3) == 0;

		if (!stays && below(&w, 2))
			fault_vfs_cut(w.disk, (long)below(&w, 300));
		live(&w, stays);
		fault_vfs_restart(w.disk, (enum fault_loss)below(&w, 3),
				  &w.random);
	}
	live(&w, true);
	fault_vfs_free(w.disk);
}

/* SEED=n runs that one alone. */
static void test_a_start_finds_what_a_batch_left(void **state)
{
	const char *one = getenv("SEED");

	(void)state;
	if (one)
		run_seed(strtoull(one, NULL, 10));
	for (uint64_t seed = 1; !one && seed <= SEEDS; seed++)
		run_seed(seed);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_start_finds_what_a_batch_left),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
