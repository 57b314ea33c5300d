#include "tests/live/support/relay_world.h"

#include "tests/fakes/asserts.h"
#include "tests/live/support/servers.h"

#include <pthread.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#define PER_MESSAGE 20
#define PRODUCERS   2
#define KEYS        32 /* of each producer */
#define NUMBERS     200000

struct relay_letter {
	bool wanted;
	int seen;
};

static void write_config(const struct relay_world *w, const char *path,
			 const char *section)
{
	FILE *f = fopen(path, "we");

	assert_non_null(f);
	(void)fprintf(f, "address = %s\nstatus_every = 1s\n\n%s", w->d.agents,
		      section);
	assert_int_equal(fclose(f), 0);
}

static void start_daemon(struct relay_world *w)
{
	assert_true(treatyd_start(&w->d, "--retry-first=20ms",
				  "--retry-max=200ms", NULL));
}

void relay_world_up(struct relay_world *w, const char *section)
{
	live_print(w->dir, sizeof w->dir, "%s", servers.dir);
	live_print(w->config, sizeof w->config, "%s/relay.conf", w->dir);
	w->letters = calloc(NUMBERS, sizeof *w->letters);
	assert_non_null(w->letters);
	start_daemon(w);
	w->t = live_open(w->d.agents, "shop", 1);
	write_config(w, w->config, section);
	relay_proc_start(&w->relay, w->config);
	assert_true(proc_says(&w->relay, "relaying")); /* and takes signals */
}

void relay_world_down(struct relay_world *w)
{
	assert_int_equal(proc_stop(&w->relay), 0);
	assert_int_equal(treaty_close(w->t), TREATY_OK);
	treatyd_remove(&w->d);
	free(w->letters);
}

void relay_world_reload(struct relay_world *w, const char *section,
			const char *says)
{
	write_config(w, w->config, section);
	assert_int_equal(kill(w->relay.pid, SIGHUP), 0);
	assert_true(proc_says(&w->relay, says));
}

bool relay_world_check_says(const struct relay_world *w, const char *section,
			    const char *says)
{
	char path[200];
	const char *const argv[] = { RELAY_BINARY,     "--config",  path,
				     "--check-config", "--connect", NULL };
	bool good = strcmp(says, "is good") == 0;
	struct proc p;
	int status;

	live_print(path, sizeof path, "%s/check.conf", w->dir);
	live_print(p.log, sizeof p.log, "%s.log", path);
	(void)unlink(p.log);
	write_config(w, path, section);
	proc_start(&p, argv);
	assert_int_equal(waitpid(p.pid, &status, 0), p.pid);
	return WIFEXITED(status) && WEXITSTATUS(status) == (good ? 0 : 2) &&
	       proc_says(&p, says);
}

/* ---- the crowd ---- */

/* One message of many deliveries. If it is not certain that all are in it, it
 * is given up, and none of its numbers may ever be seen. */
static bool send(struct relay_world *w, int producer)
{
	const struct treaty_msg_options o = { .size = sizeof o,
					      .name = "orders",
					      .timeout_ms = 600000 };
	struct treaty_msg_delivery d = { .size = sizeof d, .to = w->to };
	int first = atomic_fetch_add(&w->next, PER_MESSAGE), rc;
	struct treaty_msg *m = NULL;
	char payload[60], key[32];

	REQUIRE(first + PER_MESSAGE <= NUMBERS);
	rc = treaty_msg_prepare(w->t, &o, &m);
	for (int i = 0; i < PER_MESSAGE && rc == TREATY_OK; i++) {
		int n = first + i, k = producer * KEYS + n / 2 % KEYS;

		live_print(payload, sizeof payload,
			   n % 2 ? "{\"n\":%d,\"key\":%d}" : "{\"n\":%d}", n,
			   k);
		live_print(key, sizeof key, "customer %d", k);
		d.payload = payload;
		d.key = n % 2 ? key : NULL;
		rc = treaty_msg_add(m, &d, NULL);
	}
	if (rc == TREATY_OK)
		do {
			rc = treaty_msg_submit(m);
		} while (rc == TREATY_E_UNKNOWN || rc == TREATY_E_TIMEOUT);
	else if (m)
		(void)treaty_msg_abort(m, "not all of it is there");
	for (int i = 0; i < PER_MESSAGE; i++)
		w->letters[first + i].wanted = rc == TREATY_OK;
	treaty_msg_free(m);
	return rc == TREATY_OK;
}

static void *produce(void *ctx)
{
	struct relay_world *w = ctx;
	int me = atomic_fetch_add(&w->producers, 1);

	while (atomic_fetch_add(&w->submitted, PER_MESSAGE) < RELAY_CROWD)
		while (!send(w, me))
			;
	return NULL;
}

static void print_response(struct relay_world *w, const char *request)
{
	char *response = live_http(&w->d, request, NULL);
	const char *body = response ? strchr(response, '{') : NULL;

	(void)fprintf(stderr, "error: %s gives %s\n", request,
		      body ? body : "nothing");
	free(response);
}

/* After a stall, the list of agents has each relay's last error. If no transaction is left,
 * the broker has lost what it had confirmed. */
static void wait_length(struct relay_world *w, const struct relay_broker *b,
			long long n)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;
	long long length;

	while ((length = b->length(b->ctx)) < n && live_now_ms() < end)
		live_nap(5);
	if (length < n) {
		print_response(w, "GET /api/v1/agents");
		print_response(w, "GET /api/v1/transactions?limit=3");
		if (b->explain)
			b->explain(b->ctx);
		fail_msg("%lld of %lld have arrived", length, n);
	}
}

/* It has its log beside another name of the file. */
static void start_another(const struct relay_world *w, struct proc *p)
{
	char name[200];

	live_print(name, sizeof name, "%s.too", w->config);
	assert_int_equal(link(w->config, name), 0);
	relay_proc_start(p, name);
}

void relay_world_crowd(struct relay_world *w, const struct relay_broker *b)
{
	pthread_t threads[PRODUCERS];
	struct proc another;

	start_another(w, &another);
	for (int i = 0; i < PRODUCERS; i++)
		assert_int_equal(pthread_create(&threads[i], NULL, produce, w),
				 0);
	for (int i = 1; i <= 8; i++) {
		wait_length(w, b, i * RELAY_CROWD / 9);
		switch (i % 4) {
		case 0:
			treatyd_kill(&w->d);
			start_daemon(w);
			break;
		case 1:
			proc_kill(&w->relay);
			relay_proc_start(&w->relay, w->config);
			break;
		case 2:
			b->crash(b->ctx);
			break;
		default: /* another relay takes over from this one */
			assert_int_equal(kill(w->relay.pid, SIGHUP), 0);
			break;
		}
	}
	for (int i = 0; i < PRODUCERS; i++)
		assert_int_equal(pthread_join(threads[i], NULL), 0);
	assert_true(live_quiet(&w->d));
	assert_int_equal(proc_stop(&another), 0);
	assert_true(proc_says(&another, "msg=deliveries"));
}

int relay_world_saw(struct relay_world *w, const char *payload)
{
	const char *key = strstr(payload, "\"key\":");
	struct relay_letter *l;
	long n, k;

	assert_ptr_equal(strstr(payload, "{\"n\":"), payload);
	n = strtol(payload + strlen("{\"n\":"), NULL, 10);
	assert_in_range(n, 0, NUMBERS - 1);
	l = &w->letters[n];
	if (!l->wanted)
		fail_msg("%ld was given up", n);
	if (key) {
		k = strtol(key + strlen("\"key\":"), NULL, 10);
		assert_in_range(k, 0, ARRAY_LEN(w->newest) - 1);
		if (n < w->newest[k] && l->seen == 0)
			fail_msg("%ld comes after %d", n, w->newest[k]);
		if (n > w->newest[k])
			w->newest[k] = (int)n;
	}
	return l->seen++;
}

int relay_world_missing(const struct relay_world *w)
{
	int missing = 0;

	for (int i = 0; i < NUMBERS; i++)
		missing += w->letters[i].wanted && w->letters[i].seen == 0;
	return missing;
}

/* ---- one at a time ---- */

void relay_world_send(struct relay_world *w, const char *to, char *xid)
{
	const struct treaty_msg_delivery d = { .size = sizeof d,
					       .to = to,
					       .payload = "{\"n\":1}" };

	assert_int_equal(treaty_msg_publish(w->t, "one", &d, xid), TREATY_OK);
}

static bool answers(struct relay_world *w, const char *request,
		    const char *text)
{
	uint64_t end = live_now_ms() + PATIENCE_MS;
	bool found = false;

	while (!found && live_now_ms() < end) {
		char *answer = live_http(&w->d, request, NULL);

		found = answer && strstr(answer, text);
		free(answer);
		if (!found)
			live_nap(20);
	}
	return found;
}

bool relay_world_tells(struct relay_world *w, const char *xid, const char *text)
{
	char request[TREATY_XID_MAX + 40];

	live_print(request, sizeof request, "GET /api/v1/transactions/%s", xid);
	return answers(w, request, text);
}

bool relay_world_agents_tell(struct relay_world *w, const char *text)
{
	return answers(w, "GET /api/v1/agents", text);
}
