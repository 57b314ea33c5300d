/* Lookups and callers' keys when memory or the disk fails. */
#include "tc/store/sqlite/store_sqlite.h"
#include "tests/fakes/fault_vfs.h"
#include "tests/fakes/life.h"
#include "tests/fakes/store_contract.h"

/* ---- the core ---- */

static const struct reply *send_request(struct life *s, struct request rq)
{
	struct recall q;

	rq.id = ++s->d->next_id;
	give(s, (struct event){ .type = EV_REQUEST, .request = rq });
	while (core_recalls(s->d->core, &q, 1) == 1)
		give(s, desk_recalled(s->d, q.id));
	return desk_reply(s->d, rq.id);
}

static void repeat_after_eviction(struct life *s)
{
	static const char *const keys[] = { "a", "b", "c" };
	struct bytes xids[ARRAY_LEN(keys)];

	s->d->auto_store = true;
	give(s, (struct event){ .type = EV_READY });
	for (int again = 0; again < 2; again++)
		for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
			const struct reply *r = send_request(
				s, (struct request){
					   .type = RQ_BEGIN,
					   .business_key = bytes_of(keys[i]) });

			assert_int_equal(r->err, OK);
			assert_int_equal(r->existed, again);
			if (!again)
				xids[i] = r->xid;
			assert_true(bytes_equal(r->xid, xids[i]));
			r = send_request(s, (struct request){ .type = RQ_COMMIT,
							      .xid = xids[i] });
			assert_int_equal(r->status, GTX_COMMITTED);
		}
	assert_int_equal(s->d->n_keys, 2);
}

static void test_no_failed_allocation_forgets_a_key_or_an_outcome(void **state)
{
	struct core_config config = desk_config();

	(void)state;
	config.recall = true;
	config.tombstones_max = 1;
	assert_true(sweep_life(&config, repeat_after_eviction).refused > 0);
}

/* ---- the local store ---- */

#define KEYS 6

static struct store *open_store(struct fault_vfs *v, struct buf *seen,
				uint64_t *epoch)
{
	struct store_sqlite_options options;
	struct store *s;

	store_sqlite_defaults(&options);
	options.path = "/treaty.db";
	options.vfs = fault_vfs_name(v);
	assert_int_equal(store_sqlite_new(&s, &mem_heap, &options), OK);
	buf_clear(seen);
	if (store_load(s, see, seen, epoch) != OK)
		fail_msg("%s", store_error(s));
	return s;
}

/* False: the power failed too late to matter. */
static bool cut_the_power_at(long op, enum fault_loss loss, uint64_t *random)
{
	struct fault_vfs *v = fault_vfs_new();
	uint64_t epoch, found, acknowledged = 0;
	struct buf seen;
	struct store *s;
	bool failed;

	buf_init(&seen, &mem_heap);
	s = open_store(v, &seen, &epoch);
	for (uint64_t n = 1; n <= KEYS; n++) {
		const struct effect tomb = put(ROW_TOMBSTONE, n, n, "t");

		assert_int_equal(store_apply(s, &tomb, 1, epoch, true), OK);
	}
	fault_vfs_cut(v, op);
	for (uint64_t n = 1;
	     n <= KEYS && evict_key(s, epoch, n, 0, 1, n % 2) == OK; n++) {
		acknowledged = n % 2 ? n : acknowledged;
		if (n % 3 == 0)
			(void)store_idle(s, 1);
	}
	failed = store_fault(s) != OK;
	store_close(s);
	fault_vfs_restart(v, loss, random);

	s = open_store(v, &seen, &epoch);
	found = look_up_all(s);
	for (uint64_t n = 1; n <= KEYS; n++) {
		const char tomb[] = { '3', '/', (char)('0' + n), '/', '\0' };
		bool has_key = found >> n & 1;

		assert_true(has_key || n > acknowledged);
		assert_int_equal(has_key, !strstr(buf_text(&seen), tomb));
	}
	store_close(s);
	buf_fini(&seen);
	fault_vfs_free(v);
	return failed;
}

static void test_after_a_power_failure_a_key_is_in_exactly_one_place(
	void **state)
{
	uint64_t random = 1;
	long op = 0;

	(void)state;
	while (cut_the_power_at(op, FAULT_LOSE_ALL, &random))
		(void)cut_the_power_at(op++, FAULT_LOSE_SOME, &random);
	assert_true(op > 2L * KEYS);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_no_failed_allocation_forgets_a_key_or_an_outcome),
		cmocka_unit_test(
			test_after_a_power_failure_a_key_is_in_exactly_one_place),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
