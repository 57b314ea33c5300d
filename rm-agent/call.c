#include "rm-agent/call.h"

#include "base/log.h"

#include <stdio.h>

#define RECONNECT_MS 1500 /* the dialer's longest pause, and a hello */

/*
 * Of the calls that wait for their answers one does the loop's work: it reads
 * the socket itself, so that its answer comes without a hop through another
 * thread, and wakes the others when theirs come. When it has its own it hands
 * the work on to the next that waits; if there is none, the loop's thread (if
 * there is one) sees that it is wanted again.
 */

static void call_init(struct call *c, struct treaty *t)
{
	c->t = t;
	list_init(&c->link);
	c->done = false;
	c->err = OK;
	buf_init(&c->body, &mem_heap);
	arena_init(&c->arena, &mem_heap, 1024);
	REQUIRE(pthread_cond_init(&c->ended, NULL) == 0);
}

void call_fini(struct call *c)
{
	buf_fini(&c->body);
	arena_fini(&c->arena);
	(void)pthread_cond_destroy(&c->ended);
}

/* The message goes when the session goes on, so take a copy. */
static int keep(struct call *c, const struct session_output *end)
{
	struct bytes body = end->err == OK ? end->body : end->text;
	int rc;

	buf_put(&c->body, body);
	rc = buf_error(&c->body);
	if (rc == OK && end->err == OK)
		rc = msg_decode(&c->reply, &c->arena.as_mem,
				buf_bytes(&c->body));
	return rc;
}

void call_end(struct call *c, const struct session_output *end)
{
	if (c->then) {
		c->then(c, end);
		return;
	}
	c->err = end->err;
	/* What was done and could not be understood is unknown. */
	if (keep(c, end) != OK && end->err == OK)
		c->err = E_UNKNOWN;
	c->done = true;
	if (c->t->agent->pump != c)
		(void)pthread_cond_signal(&c->ended);
	else if (c->t->agent->pump_sleeps)
		call_wake(c->t);
}

void call_wake(struct treaty *t)
{
	if (t->agent->pump_woken)
		return;
	t->agent->pump_woken = true;
	transport_wake_call(t->agent->transport);
}

static void sleep_pumping(struct treaty *t)
{
	struct agent *a = t->agent;

	a->pump_until_ms = loop_deadline(t);
	a->pump_sleeps = true;
	handle_unlock(t);
	transport_wait_call(a->transport, loop_timeout(a->pump_until_ms));
	handle_lock(t);
	a->pump_sleeps = false;
	a->pump_woken = false;
}

/* Nobody does the loop's work: the next that waits shall. Locked. */
static void hand_on(struct agent *a)
{
	struct list *next = list_first(&a->waiting);

	if (next)
		(void)pthread_cond_signal(
			&CONTAINER_OF(next, struct call, link)->ended);
}

static void stop_pumping(struct treaty *t)
{
	t->agent->pump = NULL;
	hand_on(t->agent);
	loop_flush(t); /* the loop's thread may not know the next deadline */
}

/* Do the loop's work until the call has ended, or (without threads) until there
 * is a handler to run. Locked. */
static void pump(struct treaty *t, const struct call *c)
{
	t->agent->pump = c;
	while (!c->done && !(c->handlers && runner_waiting(t))) {
		sleep_pumping(t);
		loop_turn(t);
	}
	stop_pumping(t);
}

/* Wait until the call has ended. Locked. */
static void wait(struct treaty *t, struct call *c)
{
	struct agent *a = t->agent;

	c->handlers = c->handlers && !a->threaded;
	while (!c->done) {
		if (c->handlers && runner_waiting(t)) {
			runner_run(t);
		} else if (a->pump) {
			list_append(&a->waiting, &c->link);
			(void)pthread_cond_wait(&c->ended, &t->lock);
			list_remove(&c->link);
		} else {
			pump(t, c);
		}
	}
	/* It may have been this one that the work was handed on to. */
	if (!a->pump)
		hand_on(a);
}

static bool is_futile(const struct call *c)
{
	return c->outage_ms >= c->t->agent->options.request_timeout_ms;
}

static int no_answer(const struct call *c, const char *what, struct bytes xid,
		     uint64_t timeout_ms)
{
	char time[48] = "for longer than request_timeout";
	const char *tls;
	int rc;

	if (!is_futile(c))
		(void)snprintf(time, sizeof time, "within %llu ms",
			       (unsigned long long)timeout_ms);
	handle_lock(c->t);
	tls = transport_tls_problem(c->t->agent->transport);
	rc = agent_fail(
		c->err, "%s%s%.*s: no answer from the coordinator %s; %s. %s%s",
		what, xid.len ? " " : "", (int)xid.len,
		xid.len ? (const char *)xid.data : "", time,
		c->err == E_TIMEOUT ? "nothing was sent"
				    : "it was sent and may be done",
		tls ? "TLS: " : "",
		tls ? tls : "Is treatyd running, is the address right?");
	handle_unlock(c->t);
	return rc;
}

int call_failed(const struct call *c, const char *what, struct bytes xid,
		uint64_t timeout_ms)
{
	const struct buf *b = &c->body;
	const int xid_len = (int)xid.len;
	const char *gap = xid_len ? " " : "";

	if (c->err == E_UNKNOWN && b->len > 0)
		return agent_fail(E_UNKNOWN,
				  "%s%s%.*s: it was sent and may be done; then "
				  "the coordinator refused this program: %.*s",
				  what, gap, xid_len, (const char *)xid.data,
				  (int)b->len, (const char *)b->data);
	if (c->err == E_TIMEOUT || c->err == E_UNKNOWN)
		return no_answer(c, what, xid, timeout_ms);
	if (c->err == E_LIMIT)
		return agent_fail(E_LIMIT,
				  "%s%s%.*s: too many requests under way, or "
				  "the message is too long (options "
				  "requests_max, message_max)",
				  what, gap, xid_len, (const char *)xid.data);
	if (b->len > 0)
		return agent_fail(c->err, "%s%s%.*s: %.*s", what, gap, xid_len,
				  (const char *)xid.data, (int)b->len,
				  (const char *)b->data);
	return agent_fail(c->err, "%s%s%.*s: %s", what, gap, xid_len,
			  (const char *)xid.data, treaty_error_text(c->err));
}

static bool starts_work(const struct msg *m)
{
	return m->type == MSG_BEGIN || m->type == MSG_SAGA_START;
}

/* How much of its timeout a request has lost to an outage that began before it. Statements that each
 * waited in full would keep their connections and row locks, until the application's pool is empty.
 * Only the agent's thread knows how long an outage has lasted. Locked. */
static uint64_t outage_before_ms(const struct agent *a, const struct msg *m,
				 uint64_t now_ms)
{
	const bool is_of_write =
		m->type == MSG_LOCK_CHECK || m->type == MSG_REGISTER ||
		(m->type == MSG_WORK && m->status == BRANCH_REGISTERED);

	return a->threaded && (is_of_write || starts_work(m))
		       ? session_silent_ms(a->session, now_ms)
		       : 0;
}

/* Locked. */
static void send_request(struct call *c, const struct msg *m,
			 uint64_t timeout_ms)
{
	struct treaty *t = c->t;
	uint64_t now = clock_ms(), left_ms;

	/* A request that is written to a closed connection counts as sent. */
	if (!t->agent->threaded)
		loop_turn(t);
	c->outage_ms = outage_before_ms(t->agent, m, now);
	left_ms = is_futile(c) || c->outage_ms > timeout_ms
			  ? 0
			  : timeout_ms - c->outage_ms;
	/* treatyd can be back before this connection is. New work must not fail then, and an xid
	 * may have come from it through another program. */
	if ((m->xid.len > 0 || starts_work(m)) && left_ms < RECONNECT_MS)
		left_ms = timeout_ms < RECONNECT_MS ? timeout_ms : RECONNECT_MS;
	c->err = left_ms == 0 && c->outage_ms > 0
			 ? E_TIMEOUT
			 : session_request(t->agent->session, m,
					   now + timeout_ms, c, now);
	c->done = c->err != OK;
	if (c->done)
		return;
	session_shorten(t->agent->session, now + left_ms);
	loop_flush(t);
}

int call_wait(struct treaty *t, const struct msg *m, uint64_t timeout_ms,
	      const char *what, struct call *c)
{
	call_init(c, t);
	handle_lock(t);
	send_request(c, m, timeout_ms);
	wait(t, c);
	handle_unlock(t);
	return c->err == OK ? OK : call_failed(c, what, m->xid, timeout_ms);
}

void call_start(struct treaty *t, const struct msg *m, uint64_t timeout_ms,
		struct call *c)
{
	call_init(c, t);
	handle_lock(t);
	send_request(c, m, timeout_ms);
	handle_unlock(t);
}

void call_await(struct call *c)
{
	handle_lock(c->t);
	wait(c->t, c);
	handle_unlock(c->t);
}

/* Stands for a polling call in the session, and outlives it if it gives up. */
struct proxy {
	struct call call;
	struct call *waiter; /* NULL: it has given up */
};

static void proxy_end(struct call *c, const struct session_output *end)
{
	struct proxy *p = CONTAINER_OF(c, struct proxy, call);

	if (p->waiter)
		call_end(p->waiter, end);
	mem_free(&mem_heap, p);
}

/* Do one round of the loop's work, unless another call is doing it. Locked. */
static void pump_once(struct treaty *t, const struct call *c)
{
	if (t->agent->pump)
		return;
	t->agent->pump = c;
	loop_turn(t);
	stop_pumping(t);
}

int call_poll(struct treaty *t, const struct msg *m, uint64_t timeout_ms,
	      const char *what, const struct agent_pause *pause, struct call *c)
{
	struct proxy *p = mem_alloc(&mem_heap, sizeof *p);
	int rc = OK, sent;

	call_init(c, t);
	if (!p)
		return agent_fail(E_NOMEM, "%s: out of memory", what);
	*p = (struct proxy){ { .t = t, .then = proxy_end }, c };
	handle_lock(t);
	sent = call_later(t, m, timeout_ms, &p->call);
	if (sent != OK) {
		c->err = sent;
		mem_free(&mem_heap, p);
	}
	while (sent == OK && rc == OK && !c->done) {
		handle_unlock(t);
		rc = pause->run(pause->ctx);
		handle_lock(t);
		pump_once(t, c);
	}
	if (sent == OK && !c->done)
		p->waiter = NULL;
	handle_unlock(t);
	if (rc != OK)
		return rc;
	return c->err == OK ? OK : call_failed(c, what, m->xid, timeout_ms);
}

int call_later(struct treaty *t, const struct msg *m, uint64_t timeout_ms,
	       struct call *c)
{
	uint64_t now = clock_ms();
	int rc =
		session_request(t->agent->session, m, now + timeout_ms, c, now);

	if (rc == OK)
		loop_flush(t);
	return rc;
}

void call_forget(struct treaty *t, const struct msg *m)
{
	handle_lock(t);
	if (call_later(t, m, t->agent->options.request_timeout_ms, NULL) != OK)
		LOG_DEBUG("a request that nobody waits for was not sent",
			  LOG_B("xid", m->xid));
	handle_unlock(t);
}

int call_refused(const struct call *c, const char *what, struct bytes xid)
{
	const struct msg *m = &c->reply;
	int err = m->err < 1000 ? -(int)m->err : E_UNKNOWN;
	const char *text = m->text.len ? (const char *)m->text.data
				       : treaty_error_text(err);
	int len = (int)(m->text.len ? m->text.len : strlen(text));

	return agent_fail(err, "%s%s%.*s: %.*s", what, xid.len ? " " : "",
			  (int)xid.len, (const char *)xid.data, len, text);
}
