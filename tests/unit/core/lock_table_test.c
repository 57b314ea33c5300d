#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdlib.h>

#include "base/hash.h"
#include "base/key_labels.h"
#include "tc/core/parts/lock_wait.h"
#include "tests/fakes/flaky.h"

#define PARTIES 6

struct fixture {
	struct lock_table t;
	struct lock_party p[PARTIES]; /* numbers 1 … */
};

static void open_table(struct fixture *f, const struct mem *mem)
{
	assert_int_equal(lock_table_init(&f->t, mem, 7), OK);
	for (size_t i = 0; i < PARTIES; i++)
		lock_party_init(&f->p[i], i + 1);
}

static int setup(void **state)
{
	struct fixture *f = calloc(1, sizeof *f);

	open_table(f, &mem_heap);
	*state = f;
	return 0;
}

static int teardown(void **state)
{
	struct fixture *f = *state;

	lock_table_check(&f->t);
	for (size_t i = 0; i < PARTIES; i++)
		lock_party_fini(&f->p[i], &mem_heap);
	lock_table_fini(&f->t);
	free(f);
	return 0;
}

/* Each letter is a key. Capitals, which come last, want it shared. */
static struct lock_set *set_of(struct fixture *f, const char *letters)
{
	struct bytes keys[16];
	uint8_t small[16];
	struct lock_set *s;
	size_t n = strlen(letters), n_shared = 0;

	for (size_t i = 0; i < n; i++) {
		small[i] = (uint8_t)letters[i] | 0x20;
		keys[i] = (struct bytes){ small + i, 1 };
		n_shared += small[i] != letters[i];
	}
	assert_int_equal(lock_set_new(&s, &f->t, keys, n, n_shared), OK);
	return s;
}

static struct lock_set *held(struct fixture *f, int party, const char *letters)
{
	struct lock_set *s = set_of(f, letters);

	lock_set_claim(s, &f->t, &f->p[party]);
	return s;
}

struct wish {
	struct lock_set *set;
	struct lock_wait wait;
};

static void wish(struct fixture *f, struct wish *w, int party,
		 const char *letters)
{
	w->set = set_of(f, letters);
	assert_int_equal(
		lock_wait_init(&w->wait, &mem_heap, &f->p[party], w->set), OK);
	lock_wait_join(&w->wait, &f->t, &f->p[party], true);
}

static void unwish(struct fixture *f, struct wish *w)
{
	lock_wait_fini(&w->wait, &f->t);
	lock_set_free(w->set, &f->t);
}

/* What unit_grant() does. */
static void grant(struct fixture *f, struct wish *w)
{
	struct lock_party *p = w->wait.party;

	assert_ptr_equal(lock_wait_grantable(&f->t), &w->wait);
	lock_set_claim(w->set, &f->t, p);
	lock_wait_leave(&w->wait, &f->t);
	lock_table_check(&f->t);
}

static void test_a_key_has_one_owner(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "ab"), *b = set_of(f, "xb");
	struct lock_block block;

	assert_true(lock_set_blocked(b, &f->t, &f->p[1], NULL, &block));
	assert_ptr_equal(block.by, &f->p[0]);
	assert_int_equal(block.key, 1);
	assert_false(block.closing);
	assert_false(lock_set_free_for(b, &f->p[1]));
	assert_false(lock_set_blocked(b, &f->t, &f->p[0], NULL, &block));
	assert_int_equal(lock_set_fresh(b, &f->t, &f->p[0]).rows, 1);
	lock_set_free(a, &f->t);
	assert_false(lock_set_blocked(b, &f->t, &f->p[1], NULL, &block));
	lock_set_free(b, &f->t);
}

static void test_a_key_is_free_when_every_branch_gave_it_up(void **state)
{
	struct fixture *f = *state;
	struct lock_set *one = held(f, 0, "a"), *two = held(f, 0, "ab");
	struct lock_set *other = set_of(f, "a");

	assert_int_equal(f->p[0].n_held, 3);
	assert_int_equal(f->t.held.rows, 2);
	lock_set_free(one, &f->t);
	assert_false(lock_set_free_for(other, &f->p[1]));
	lock_set_free(two, &f->t);
	assert_true(lock_set_free_for(other, &f->p[1]));
	lock_set_free(other, &f->t);
}

static void test_a_key_named_twice_counts_once(void **state)
{
	struct fixture *f = *state;
	struct lock_set *s = held(f, 0, "aba");

	assert_int_equal(s->n, 2);
	assert_int_equal(f->t.held.rows, 2);
	lock_set_free(s, &f->t);
	assert_int_equal(f->t.held.rows, 0);
}

static void test_a_key_that_is_dropped_is_the_sets_no_more(void **state)
{
	struct fixture *f = *state;
	struct lock_set *s = held(f, 0, "abc"), *other = held(f, 0, "b");
	struct lock_set *all = set_of(f, "abc");
	struct wish w;

	wish(f, &w, 1, "b");
	lock_set_drop(s, &f->t, 1);
	lock_table_check(&f->t);
	assert_int_equal(s->n, 2);
	assert_memory_equal(s->keys[1].data, "c", 1);
	assert_int_equal(f->p[0].n_held, 3);
	assert_null(lock_wait_grantable(&f->t)); /* the other set has it */
	lock_set_drop(other, &f->t, 0);
	assert_int_equal(other->n, 0);
	grant(f, &w);
	lock_set_drop(s, &f->t, 0);
	lock_set_drop(s, &f->t, 0);
	assert_int_equal(f->p[0].n_held, 0);
	assert_int_equal(lock_set_fresh(all, &f->t, &f->p[0]).rows, 2);
	lock_set_free(all, &f->t);
	lock_set_free(s, &f->t);
	lock_set_free(other, &f->t);
	unwish(f, &w);
}

static void test_a_closing_holder_is_told_first(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "a"), *b = held(f, 1, "b");
	struct lock_set *s = set_of(f, "ab");
	struct lock_block block;

	f->p[1].closing = true;
	assert_true(lock_set_blocked(s, &f->t, &f->p[2], NULL, &block));
	assert_ptr_equal(block.by, &f->p[1]);
	assert_true(block.closing);
	lock_set_free(s, &f->t);
	lock_set_free(a, &f->t);
	lock_set_free(b, &f->t);
}

static void test_who_came_first_is_served_first(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "a");
	struct wish w1, w2;

	wish(f, &w1, 1, "a");
	wish(f, &w2, 2, "a");
	assert_null(lock_wait_grantable(&f->t));
	lock_set_free(a, &f->t);
	grant(f, &w1);
	assert_null(lock_wait_grantable(&f->t));
	lock_set_release(w1.set, &f->t);
	grant(f, &w2);
	unwish(f, &w1);
	unwish(f, &w2);
}

static void test_nobody_overtakes_on_a_free_key(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "a"), *b = set_of(f, "b");
	struct lock_block block;
	struct wish w1;

	wish(f, &w1, 1, "ab"); /* b is free, but comes only with a */
	assert_true(lock_set_blocked(b, &f->t, &f->p[2], NULL, &block));
	assert_ptr_equal(block.by, &f->p[1]);
	lock_wait_leave(&w1.wait, &f->t);
	assert_false(lock_set_blocked(b, &f->t, &f->p[2], NULL, &block));
	unwish(f, &w1);
	lock_set_free(b, &f->t);
	lock_set_free(a, &f->t);
}

static void test_who_leaves_lets_others_go_on(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "a");
	struct wish w1, w2;

	wish(f, &w1, 1, "ab");
	wish(f, &w2, 2, "b");
	assert_null(lock_wait_grantable(&f->t));
	lock_wait_leave(&w1.wait, &f->t);
	grant(f, &w2);
	unwish(f, &w1);
	unwish(f, &w2);
	lock_set_free(a, &f->t);
}

static void test_a_look_waits_but_holds_up_nobody(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "a");
	struct wish look, w2;

	look.set = set_of(f, "ab");
	assert_int_equal(
		lock_wait_init(&look.wait, &mem_heap, &f->p[1], look.set), OK);
	lock_wait_join(&look.wait, &f->t, &f->p[1], false);
	wish(f, &w2, 2, "b");
	lock_table_touch(&f->t, lock_set_at(w2.set, 0));
	grant(f, &w2);
	lock_set_release(w2.set, &f->t);
	lock_set_free(a, &f->t);
	assert_ptr_equal(lock_wait_grantable(&f->t), &look.wait);
	unwish(f, &look);
	unwish(f, &w2);
}

static void test_a_claim_lets_the_party_pass_in_that_queue(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "a");
	struct wish w1, w2, w3;

	wish(f, &w1, 1, "a");
	wish(f, &w2, 2, "a");
	wish(f, &w3, 1, "a"); /* the first one's second branch */
	lock_set_free(a, &f->t);
	grant(f, &w1);
	grant(f, &w3);
	assert_null(lock_wait_grantable(&f->t));
	unwish(f, &w1);
	lock_set_release(w3.set, &f->t);
	grant(f, &w2);
	unwish(f, &w3);
	unwish(f, &w2);
}

static void test_the_youngest_of_a_cycle_is_found(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "a"), *b = held(f, 3, "b");
	struct lock_set *c = held(f, 1, "c");
	struct lock_party *next;
	struct wish w0, w3, w1;

	wish(f, &w0, 0, "b"); /* 0 waits for 3 */
	assert_null(lock_wait_cycle(&f->t, &f->p[0], &next));
	wish(f, &w3, 3, "c"); /* 3 waits for 1 */
	assert_null(lock_wait_cycle(&f->t, &f->p[3], &next));
	wish(f, &w1, 1, "xa"); /* 1 waits for 0: closed */
	assert_ptr_equal(lock_wait_cycle(&f->t, &f->p[1], &next), &w3.wait);
	assert_ptr_equal(next, &f->p[1]);
	lock_wait_leave(&w3.wait, &f->t);
	assert_null(lock_wait_cycle(&f->t, &f->p[1], &next));
	unwish(f, &w0);
	unwish(f, &w1);
	unwish(f, &w3);
	lock_set_free(a, &f->t);
	lock_set_free(b, &f->t);
	lock_set_free(c, &f->t);
}

static void test_a_cycle_may_go_through_a_queue(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "a"), *c = held(f, 2, "c");
	struct lock_party *next;
	struct wish w1, w1c, w2;

	wish(f, &w1, 1, "ab"); /* waits for 0 over a, first in b's queue */
	wish(f, &w2, 2, "b");  /* waits for 1 over the free b */
	assert_null(lock_wait_cycle(&f->t, &f->p[2], &next));
	wish(f, &w1c, 1, "c"); /* 1 waits for 2 as well */
	assert_ptr_equal(lock_wait_cycle(&f->t, &f->p[1], &next), &w2.wait);
	unwish(f, &w1);
	unwish(f, &w2);
	unwish(f, &w1c);
	lock_set_free(a, &f->t);
	lock_set_free(c, &f->t);
}

/* ---- shared ---- */

static void test_a_key_is_shared_by_those_who_want_it_so(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "xA"), *b = held(f, 1, "yA");
	struct lock_set *again = held(f, 1, "A"), *alone = set_of(f, "a");
	struct lock_set *other = set_of(f, "A");
	struct lock_block block;

	assert_int_equal(f->t.held.rows, 4);
	assert_true(lock_set_blocked(alone, &f->t, &f->p[2], NULL, &block));
	assert_ptr_equal(block.by, &f->p[0]);
	assert_false(lock_set_blocked(other, &f->t, &f->p[2], NULL, &block));
	lock_set_free(a, &f->t);
	lock_set_free(b, &f->t);
	assert_true(lock_set_blocked(alone, &f->t, &f->p[2], NULL, &block));
	assert_ptr_equal(block.by, &f->p[1]);
	lock_set_free(again, &f->t);
	assert_false(lock_set_blocked(alone, &f->t, &f->p[2], NULL, &block));
	lock_set_claim(alone, &f->t, &f->p[2]);
	assert_true(lock_set_blocked(other, &f->t, &f->p[1], NULL, &block));
	assert_false(lock_set_blocked(other, &f->t, &f->p[2], NULL, &block));
	lock_set_free(alone, &f->t);
	lock_set_free(other, &f->t);
}

static void test_a_shared_request_goes_behind_one_who_wants_it_alone(
	void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "A"), *late = set_of(f, "A");
	struct lock_block block;
	struct wish alone, behind;

	wish(f, &alone, 1, "a");
	assert_true(lock_set_blocked(late, &f->t, &f->p[2], NULL, &block));
	assert_ptr_equal(block.by, &f->p[1]);
	/* who has it goes on: the other one waits for its end anyway */
	assert_false(lock_set_blocked(late, &f->t, &f->p[0], NULL, &block));
	wish(f, &behind, 2, "A");
	assert_null(lock_wait_grantable(&f->t));
	lock_set_free(a, &f->t);
	grant(f, &alone);
	assert_null(lock_wait_grantable(&f->t));
	lock_set_release(alone.set, &f->t);
	grant(f, &behind);
	unwish(f, &alone);
	unwish(f, &behind);
	lock_set_free(late, &f->t);
}

static void test_who_is_the_last_to_share_may_take_it_alone(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "A"), *b = held(f, 1, "A");
	struct lock_set *late = set_of(f, "A");
	struct lock_block block;
	struct wish before, alone;

	wish(f, &before, 2, "a");
	wish(f, &alone, 0, "a");
	assert_null(lock_wait_grantable(&f->t));
	lock_set_free(b, &f->t);
	grant(f, &alone); /* the one before waits for it anyway */
	assert_true(lock_set_blocked(late, &f->t, &f->p[1], NULL, &block));
	assert_ptr_equal(block.by, &f->p[0]);
	lock_set_release(alone.set, &f->t);
	assert_null(lock_wait_grantable(&f->t)); /* it is still shared */
	lock_set_free(a, &f->t);
	grant(f, &before);
	unwish(f, &before);
	unwish(f, &alone);
	lock_set_free(late, &f->t);
}

static void test_two_who_share_and_want_it_alone_are_a_cycle(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 3, "A"), *b = held(f, 1, "A");
	struct lock_party *next;
	struct wish w3, w1;

	wish(f, &w3, 3, "a");
	assert_null(lock_wait_cycle(&f->t, &f->p[3], &next));
	wish(f, &w1, 1, "a");
	assert_ptr_equal(lock_wait_cycle(&f->t, &f->p[1], &next), &w3.wait);
	assert_ptr_equal(next, &f->p[1]);
	unwish(f, &w3);
	assert_null(lock_wait_grantable(&f->t));
	lock_set_free(a, &f->t);
	grant(f, &w1);
	unwish(f, &w1);
	lock_set_free(b, &f->t);
}

static void test_a_closing_one_is_told_first_of_all_who_share(void **state)
{
	struct fixture *f = *state;
	struct lock_set *sets[4], *alone = set_of(f, "a");
	struct lock_block block;

	for (int i = 0; i < 4; i++)
		sets[i] = held(f, i, "A");
	f->p[2].closing = true;
	lock_set_closing(sets[2], &f->t);
	lock_table_check(&f->t);
	assert_true(lock_set_blocked(alone, &f->t, &f->p[0], NULL, &block));
	assert_ptr_equal(block.by, &f->p[2]);
	assert_true(block.closing);
	for (int i = 0; i < 4; i++)
		lock_set_free(sets[i], &f->t);
	lock_set_free(alone, &f->t);
}

static void test_a_party_is_not_held_up_by_its_own_wait(void **state)
{
	struct fixture *f = *state;
	struct lock_set *a = held(f, 0, "a"), *b = held(f, 0, "b");
	struct wish both, one;

	wish(f, &both, 1, "ab");
	wish(f, &one, 1, "b");
	assert_null(lock_wait_grantable(&f->t));
	lock_set_free(b, &f->t);
	grant(f, &one);
	lock_set_free(a, &f->t);
	grant(f, &both);
	unwish(f, &one);
	unwish(f, &both);
}

static void test_constraints_are_counted_apart(void **state)
{
	const struct bytes id = BYTES("id");
	struct fixture *f = *state;
	struct lock_count fresh;
	struct lock_set *s;
	struct bytes keys[2];
	struct buf b[2];

	for (int i = 0; i < 2; i++)
		buf_init(&b[i], &mem_heap);
	lock_key_begin(&b[0], BYTES("db"), BYTES("orders"));
	lock_key_begin_constraint(&b[1], BYTES("db"), BYTES("cust"), &id, 1);
	for (int i = 0; i < 2; i++) {
		lock_key_value(&b[i], BYTES("5"));
		keys[i] = buf_bytes(&b[i]);
	}
	assert_int_equal(lock_set_new(&s, &f->t, keys, 2, 1), OK);
	fresh = lock_set_fresh(s, &f->t, &f->p[0]);
	assert_int_equal(fresh.rows, 1);
	assert_int_equal(fresh.constraints, 1);
	lock_set_claim(s, &f->t, &f->p[0]);
	assert_int_equal(f->t.held.rows, 1);
	assert_int_equal(f->t.held.constraints, 1);
	fresh = lock_set_fresh(s, &f->t, &f->p[0]);
	assert_int_equal(fresh.rows + fresh.constraints, 0);
	assert_int_equal(lock_set_fresh(s, &f->t, &f->p[1]).constraints, 1);
	lock_set_free(s, &f->t);
	assert_int_equal(f->t.held.constraints, 0);
	for (int i = 0; i < 2; i++)
		buf_fini(&b[i]);
}

/* ---- against a model: who may have what, and who waits for whom ---- */

#define KEYS  4
#define SETS  2 /* a party's branches, and its waits */
#define TRIES 20000

/* What a party has or wants: for each key 0, SHARED or ALONE. */
enum { SHARED = 1, ALONE = 2 };

struct want {
	int who;
	int mode[KEYS];
	bool takes;
	uint64_t turn; /* in all queues */
	struct lock_set *set;
	struct lock_wait wait; /* .party: it waits */
};

struct model {
	struct fixture *f;
	uint64_t rng, turns;
	struct want has[PARTIES][SETS], waits[PARTIES][SETS];
};

static bool excludes(int a, int b)
{
	return a && b && a + b > 2 * SHARED;
}

static bool has_key(const struct model *m, int who, int key)
{
	return m->has[who][0].mode[key] || m->has[who][1].mode[key];
}

/* Must w wait for this party? Naively: over every key, hold and wait. */
static bool must_wait_for(const struct model *m, const struct want *w, int who)
{
	for (int k = 0; k < KEYS && who != w->who; k++) {
		for (int i = 0; i < SETS; i++) {
			const struct want *other = &m->waits[who][i];

			if (excludes(w->mode[k], m->has[who][i].mode[k]))
				return true;
			if (!has_key(m, w->who, k) && other->set &&
			    other->takes && other->turn < w->turn &&
			    excludes(w->mode[k], other->mode[k]))
				return true;
		}
	}
	return false;
}

static bool must_wait(const struct model *m, const struct want *w)
{
	for (int who = 0; who < PARTIES; who++)
		if (must_wait_for(m, w, who))
			return true;
	return false;
}

static bool is_in_a_cycle(const struct model *m, int start)
{
	bool seen[PARTIES] = { false };
	int next[PARTIES + 1] = { start }, n = 1;

	for (int i = 0; i < n; i++) {
		for (int who = 0; who < PARTIES; who++) {
			bool waits = false;

			for (int j = 0; j < SETS; j++)
				waits |= m->waits[next[i]][j].set &&
					 must_wait_for(m, &m->waits[next[i]][j],
						       who);
			if (waits && who == start)
				return true;
			if (waits && !seen[who])
				next[n++] = who;
			seen[who] |= waits;
		}
	}
	return false;
}

/* Some keys in some ways, as a set; at least one. */
static struct want random_want(struct model *m, int who)
{
	struct want w = { .who = who,
			  .takes = random_next(&m->rng) % 5 > 0,
			  .turn = ++m->turns };
	char alone[KEYS + 1], shared[KEYS + 1], all[2 * KEYS + 1];
	size_t n = 0, n_shared = 0;

	while (n + n_shared == 0) {
		for (int k = 0; k < KEYS; k++) {
			int mode = (int)(random_next(&m->rng) % 6);

			w.mode[k] = mode > ALONE ? 0 : mode;
			if (w.mode[k] == ALONE)
				alone[n++] = (char)('a' + k);
			else if (w.mode[k] == SHARED)
				shared[n_shared++] = (char)('A' + k);
		}
	}
	memcpy(all, alone, n);
	memcpy(all + n, shared, n_shared);
	all[n + n_shared] = '\0';
	w.set = set_of(m->f, all);
	return w;
}

static void drop(struct model *m, struct want *w)
{
	if (w->wait.slots)
		lock_wait_fini(&w->wait, &m->f->t);
	lock_set_free(w->set, &m->f->t);
	*w = (struct want){ 0 };
}

/* There's a free place among its branches, or one is ended for it. */
static void take(struct model *m, struct want *w)
{
	struct want *to = &m->has[w->who][0];

	if (to->set)
		to = &m->has[w->who][1];
	drop(m, to);
	lock_set_claim(w->set, &m->f->t, &m->f->p[w->who]);
	*to = *w;
	to->wait = (struct lock_wait){ 0 };
	*w = (struct want){ 0 };
}

static void ask(struct model *m, int who)
{
	struct want w = random_want(m, who), *place = &m->waits[who][0];
	struct lock_party *p = &m->f->p[who];
	struct lock_block block;
	bool blocked = lock_set_blocked(w.set, &m->f->t, p, NULL, &block);

	assert_int_equal(blocked, must_wait(m, &w));
	if (blocked)
		assert_true(must_wait_for(m, &w, (int)block.by->number - 1));
	if (place->set)
		place++;
	if (!blocked && w.takes) {
		take(m, &w);
	} else if (!blocked || place->set) {
		drop(m, &w);
	} else {
		*place = w;
		assert_int_equal(
			lock_wait_init(&place->wait, &mem_heap, p, w.set), OK);
		lock_wait_join(&place->wait, &m->f->t, p, w.takes);
	}
}

/* As the core does it: refuse one of each cycle, then grant what can be had. */
static void settle(struct model *m)
{
	struct lock_table *t = &m->f->t;
	struct lock_party *next;
	struct lock_wait *w;

	for (int who = 0; who < PARTIES; who++) {
		while ((w = lock_wait_cycle(t, &m->f->p[who], &next))) {
			struct want *victim =
				CONTAINER_OF(w, struct want, wait);

			assert_true(is_in_a_cycle(m, who));
			assert_true(is_in_a_cycle(m, victim->who));
			assert_true(must_wait_for(m, victim,
						  (int)next->number - 1));
			drop(m, victim);
		}
		assert_false(is_in_a_cycle(m, who));
	}
	while ((w = lock_wait_grantable(t))) {
		struct want *lucky = CONTAINER_OF(w, struct want, wait);

		assert_false(must_wait(m, lucky));
		lock_wait_fini(w, t);
		if (lucky->takes)
			take(m, lucky);
		else
			drop(m, lucky);
		lock_table_check(t);
	}
}

static void test_random_steps_agree_with_a_model(void **state)
{
	const char *seed = getenv("SEED");
	struct model m = { .f = *state,
			   .rng = seed ? strtoull(seed, NULL, 10) : 5 };
	size_t waited = 0;

	for (int i = 0; i < TRIES; i++) {
		int who = (int)(random_next(&m.rng) % PARTIES);
		size_t which = random_next(&m.rng) % SETS;

		if (random_next(&m.rng) % 4 == 0)
			drop(&m, &m.has[who][which]);
		else if (random_next(&m.rng) % 8 == 0)
			drop(&m, &m.waits[who][which]);
		else
			ask(&m, who);
		settle(&m);
		/* Nobody is forgotten. */
		for (int p = 0; p < PARTIES; p++)
			for (int j = 0; j < SETS; j++) {
				if (!m.waits[p][j].set)
					continue;
				assert_true(must_wait(&m, &m.waits[p][j]));
				waited++;
			}
		lock_table_check(&m.f->t);
	}
	assert_true(waited > TRIES / 10);
	for (int p = 0; p < PARTIES; p++)
		for (int j = 0; j < SETS; j++) {
			drop(&m, &m.waits[p][j]);
			drop(&m, &m.has[p][j]);
		}
}

static void test_out_of_memory_leaves_no_trace(void **state)
{
	struct bytes keys[] = { BYTES("a"), BYTES("b"), BYTES("c") };
	struct flaky flaky;
	int rc = E_NOMEM;

	(void)state;
	for (long n = 0; rc != OK; n++) {
		struct lock_table t = { 0 };
		struct lock_set *s = NULL;
		struct lock_wait w = { 0 };
		struct lock_party p;

		assert_true(n < 100);
		flaky_init(&flaky, n);
		lock_party_init(&p, 1);
		rc = lock_table_init(&t, &flaky.mem, 1);
		if (rc == OK) {
			rc = lock_set_new(&s, &t, keys, 3, 2);
			if (rc == OK)
				rc = lock_wait_init(&w, &flaky.mem, &p, s);
			lock_table_check(&t);
			assert_true(rc == OK || !w.slots);
			if (w.slots)
				lock_wait_fini(&w, &t);
			lock_set_free(s, &t);
			lock_party_fini(&p, &flaky.mem);
			assert_int_equal(t.by_key.count, 0);
			lock_table_fini(&t);
		}
		assert_int_equal(flaky.live, 0);
	}
}

static struct bytes row_key(struct arena *arena, const char *table,
			    const char *value)
{
	struct buf key;

	buf_init(&key, &arena->as_mem);
	lock_key_begin(&key, BYTES("db"), bytes_of(table));
	lock_key_value(&key, bytes_of(value));
	return buf_bytes(&key);
}

static void test_a_lock_keeps_its_first_label_of_its_own_table(void **state)
{
	struct fixture *f = *state;
	struct bytes keys[3], ann;
	struct lock_set *set;
	struct buf labels;
	struct arena arena;

	arena_init(&arena, &mem_heap, 0);
	keys[0] = row_key(&arena, "account", "0E33");
	keys[1] = row_key(&arena, "account", "0E4A");
	keys[2] = row_key(&arena, "account", "0E60");
	ann = row_key(&arena, "account", "ann");
	buf_init(&labels, &arena.as_mem);
	key_labels_put(&labels, 3, ann);
	key_labels_put(&labels, 1, row_key(&arena, "other", "bob"));
	key_labels_put(&labels, 1, BYTES("no key"));
	key_labels_put(&labels, 0, ann);
	key_labels_put(&labels, 0, row_key(&arena, "account", "Ann"));
	key_labels_put(&labels, 2,
		       row_key(&arena, "account", "beyond the limit"));
	buf_put_text(&labels, "cut");
	assert_int_equal(lock_set_new(&set, &f->t, keys, 3, 0), OK);
	assert_int_equal(lock_set_label(set, &f->t, keys, 3, buf_bytes(&labels),
					2 * ann.len),
			 OK);
	assert_true(bytes_equal(lock_set_shown(set)[0], ann));
	assert_true(bytes_equal(lock_set_shown(set)[1], keys[1]));
	assert_true(bytes_equal(lock_set_shown(set)[2], keys[2]));
	lock_set_free(set, &f->t);
	assert_int_equal(f->t.label_bytes, 0);
	arena_fini(&arena);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(test_a_key_has_one_owner),
		T(test_a_key_is_free_when_every_branch_gave_it_up),
		T(test_a_key_named_twice_counts_once),
		T(test_a_key_that_is_dropped_is_the_sets_no_more),
		T(test_a_closing_holder_is_told_first),
		T(test_who_came_first_is_served_first),
		T(test_nobody_overtakes_on_a_free_key),
		T(test_who_leaves_lets_others_go_on),
		T(test_a_look_waits_but_holds_up_nobody),
		T(test_a_claim_lets_the_party_pass_in_that_queue),
		T(test_the_youngest_of_a_cycle_is_found),
		T(test_a_cycle_may_go_through_a_queue),
		T(test_a_key_is_shared_by_those_who_want_it_so),
		T(test_a_shared_request_goes_behind_one_who_wants_it_alone),
		T(test_who_is_the_last_to_share_may_take_it_alone),
		T(test_two_who_share_and_want_it_alone_are_a_cycle),
		T(test_a_closing_one_is_told_first_of_all_who_share),
		T(test_a_party_is_not_held_up_by_its_own_wait),
		T(test_constraints_are_counted_apart),
		T(test_a_lock_keeps_its_first_label_of_its_own_table),
		T(test_random_steps_agree_with_a_model),
		cmocka_unit_test(test_out_of_memory_leaves_no_trace),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
