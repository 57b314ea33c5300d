#include "tests/live/support/lockers.h"

#include "base/hash.h"
#include "tests/fakes/sp_client.h"
#include "tests/live/support/live.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

#define WORKERS   8
#define LOCKERS   (WORKERS + LOCKERS_NODES)
#define TOLD      (1u << 18)
#define ANSWER_MS 1000 /* then somebody else is asked */
#define XID_MAX   64

struct locker {
	struct lockers *w;
	pthread_t thread;
	int number, node;
	struct sp_client c;
	uint64_t random, holds;
	char known[XID_MAX]; /* it was committed */
};

static void blame(struct lockers *w, const char *fmt, ...) PRINTF_LIKE(2, 3);

static void blame(struct lockers *w, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	(void)pthread_mutex_lock(&w->lock);
	if (!w->fault[0])
		(void)vsnprintf(w->fault, sizeof w->fault, fmt, args);
	(void)pthread_mutex_unlock(&w->lock);
	va_end(args);
	w->over = true;
}

/* ---- talking ---- */

static void on_command(struct locker *k, const struct msg *m)
{
	struct lockers *w = k->w;
	uint64_t now = m->branch * 2 + (m->command != 0), *at;
	uint64_t i = hash_bytes(0, (struct bytes){ (const uint8_t *)&m->branch,
						   sizeof m->branch });

	(void)pthread_mutex_lock(&w->lock);
	do
		at = &w->told[i++ % TOLD];
	while (*at && *at / 2 != m->branch);
	if (*at == 0) {
		REQUIRE(++w->n_told < TOLD / 2);
		*at = now;
	}
	(void)pthread_mutex_unlock(&w->lock);
	if (*at != now)
		blame(w, "branch %llu is told both ways",
		      (unsigned long long)m->branch);
	if (random_next(&k->random) % 8 != 0) /* else it comes again */
		(void)!sp_answer(&k->c, m);
}

/* One request, of whom we are connected to. */
static int call(struct locker *k, struct msg *m, struct msg *r)
{
	uint64_t end = live_now_ms() + ANSWER_MS;
	int rc;

	m->id = k->c.next_id++;
	rc = sp_send(&k->c, m);
	while (rc == OK) {
		rc = live_now_ms() < end ? sp_recv(&k->c, r, ANSWER_MS)
					 : E_TIMEOUT;
		if (rc == OK && r->type == MSG_COMMAND)
			on_command(k, r);
		else if (rc == OK && r->type == MSG_BYE)
			rc = E_CLOSED;
		else if (rc == OK && r->id == m->id)
			return OK;
	}
	sp_disconnect(&k->c);
	return rc;
}

/* To that node, if it says that it leads. */
static bool greet(struct locker *k, int node)
{
	const char *application = k->number < WORKERS ? "worker" : "looker";
	struct bytes resource = BYTES("db");
	char instance[32];
	struct msg r, m = { .type = MSG_HELLO,
			    .application = bytes_of(application),
			    .list = &resource,
			    .n_list = k->number < WORKERS };

	live_print(instance, sizeof instance, "%s-%d", application, k->number);
	m.instance = bytes_of(instance);
	k->node = node;
	return sp_connect(&k->c, k->w->nodes[node]) == OK &&
	       call(k, &m, &r) == OK;
}

/* The same question until there is an answer. False: never. */
static bool insist(struct locker *k, struct msg *m, struct msg *r)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;

	while (live_now_ms() < end) {
		if (k->c.fd < 0 && !greet(k, (k->node + 1) % LOCKERS_NODES))
			live_nap(20);
		else if (call(k, m, r) == OK)
			return true;
	}
	blame(k->w, "nobody answers");
	return false;
}

/* ---- workers ---- */

static void take(struct locker *k, int key)
{
	uint64_t mine = (uint64_t)k->number << 32 | ++k->holds, before = 0;
	_Atomic uint64_t *holder = &k->w->holders[key];

	if (!atomic_compare_exchange_strong(holder, &before, mine))
		blame(k->w, "row %d has two holders", key);
	live_nap(random_next(&k->random) % 40);
	*holder = 0; /* from now on anybody may have it */
}

static void decide(struct locker *k, const char *xid, bool commit)
{
	struct msg r, m = { .type = commit ? MSG_COMMIT : MSG_ROLLBACK,
			    .xid = bytes_of(xid) };

	if (!insist(k, &m, &r))
		return;
	if (r.err != 0)
		blame(k->w, "%s has a branch, and cannot be ended: %s", xid,
		      err_name(-(int)r.err));
	if (commit)
		memcpy(k->known, xid, XID_MAX);
	atomic_fetch_add(commit ? &k->w->committed : &k->w->rolled_back, 1);
}

static void ask_again(struct locker *k)
{
	struct msg r, m = { .type = MSG_STATUS, .xid = bytes_of(k->known) };

	if (m.xid.len > 0 && insist(k, &m, &r) &&
	    (r.err != 0 ||
	     (r.status != GTX_COMMITTED && r.status != GTX_COMMITTING &&
	      r.status != GTX_ASYNC_COMMITTING &&
	      r.status != GTX_COMMIT_RETRYING)))
		blame(k->w, "%s was committed, and now it is %s (%s)", k->known,
		      gtx_status_name((int)r.status), err_name(-(int)r.err));
}

static void work(struct locker *k)
{
	int key = (int)(random_next(&k->random) % LOCKERS_KEYS);
	const uint8_t row = (uint8_t)key;
	const struct bytes keys = { &row, 1 };
	struct msg r, m = { .type = MSG_BEGIN, .timeout_ms = 600000 };
	char xid[XID_MAX] = "";

	if (!insist(k, &m, &r) || r.err != 0)
		return;
	memcpy(xid, r.xid.data, r.xid.len < XID_MAX ? r.xid.len : 0);
	m = (struct msg){ .type = MSG_REGISTER,
			  .xid = bytes_of(xid),
			  .mode = MODE_AT,
			  .resource = BYTES("db"),
			  .client_key = 1,
			  .wait_ms = ANSWER_MS / 2,
			  .list = &keys,
			  .n_list = 1 };
	if (!insist(k, &m, &r))
		return;
	if (r.err == 0) {
		take(k, key);
		decide(k, xid, random_next(&k->random) % 4 != 0);
	} else if (r.err == -E_NOTFOUND) {
		k->w->forgotten++;
	} else if (r.err == -E_CONFLICT || r.err == -E_TIMEOUT) {
		k->w->refused++;
		m = (struct msg){ .type = MSG_ROLLBACK, .xid = bytes_of(xid) };
		(void)insist(k, &m, &r);
	} else {
		blame(k->w, "a branch is refused: %s", err_name(-(int)r.err));
	}
}

static void *run_worker(void *ctx)
{
	struct locker *k = ctx;

	while (!k->w->over) {
		work(k);
		ask_again(k);
	}
	return NULL;
}

/* ---- lookers ---- */

static void check_random_lock(struct locker *k)
{
	const uint8_t row = (uint8_t)(random_next(&k->random) % LOCKERS_KEYS);
	const struct bytes keys = { &row, 1 };
	struct msg r, m = { .type = MSG_LOCK_CHECK,
			    .resource = BYTES("db"),
			    .list = &keys,
			    .n_list = 1 };
	uint64_t held = k->w->holders[row];

	if (held == 0)
		return;
	if (call(k, &m, &r) != OK) {
		k->w->silence++;
		return;
	}
	k->w->looks++;
	if (r.err == 0 && k->w->holders[row] == held)
		blame(k->w, "node %d says that row %d is free", k->node, row);
}

static void *run_looker(void *ctx)
{
	struct locker *k = ctx;

	while (!k->w->over) {
		if (k->c.fd >= 0 || greet(k, k->node))
			check_random_lock(k);
		live_nap(k->c.fd >= 0 ? 1 : 50);
	}
	return NULL;
}

/* ---- all ---- */

void lockers_start(struct lockers *w)
{
	uint64_t seed = live_seed(20261221);

	w->all = mem_array(&mem_heap, LOCKERS, sizeof *w->all);
	w->told = mem_array(&mem_heap, TOLD, sizeof *w->told);
	assert_true(w->all && w->told);
	(void)pthread_mutex_init(&w->lock, NULL);
	for (int i = 0; i < LOCKERS; i++) {
		struct locker *k = &w->all[i];

		*k = (struct locker){ .w = w,
				      .number = i,
				      .node = i % LOCKERS_NODES,
				      .random = seed + (uint64_t)i };
		sp_client_init(&k->c);
		k->c.limit_ms = ANSWER_MS;
		assert_int_equal(
			pthread_create(&k->thread, NULL,
				       i < WORKERS ? run_worker : run_looker,
				       k),
			0);
	}
}

void lockers_await(struct lockers *w, int more)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;
	int want = w->committed + more;

	while (w->committed < want) {
		if (w->fault[0] || live_now_ms() > end)
			fail_msg("%s", w->fault[0] ? w->fault : "no commits");
		live_nap(5);
	}
}

void lockers_stop(struct lockers *w)
{
	w->over = true;
	for (int i = 0; i < LOCKERS; i++) {
		(void)pthread_join(w->all[i].thread, NULL);
		sp_client_fini(&w->all[i].c);
	}
	(void)pthread_mutex_destroy(&w->lock);
	mem_free(&mem_heap, w->all);
	mem_free(&mem_heap, w->told);
	print_message("%d committed, %d rolled back, %d refused a lock, %d "
		      "forgotten before they had a branch; %d looks, %d in "
		      "vain\n",
		      w->committed, w->rolled_back, w->refused, w->forgotten,
		      w->looks, w->silence);
	if (w->fault[0])
		fail_msg("%s", w->fault);
	assert_true(w->committed > 0 && w->looks > 0);
}
