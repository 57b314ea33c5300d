#include "base/os/clock.h"
#include "tc/cli/bench/load.h"

#include "base/lock_key.h"
#include "base/status.h"
#include "rm-agent/key.h"
#include "rm-agent/session/proof.h"
#include "tc/cli/bench/conn.h"

#include <errno.h>
#include <poll.h>
#include <sodium.h>
#include <stdio.h>
#include <unistd.h>

#include <sys/epoll.h>

/*
 * The load driver for the agent protocol. Each client is an agent with its own
 * connection, and a request's id is its slot. Every command succeeds at once.
 */

#define EVENTS_MAX   64
#define TIMEOUT_MS   60000u /* ends the transactions of a killed run */
#define HELD_MS      86400000u
#define ROWS_FIRST   (UINT64_C(1) << 32) /* above the hot rows */
#define WAIT_MS      10000u              /* for a lock, or the end of a saga */
#define HELLO_MS     5000
#define PING_US      10000000u
#define SERVICE_NAME "saga:" LOAD_NAME

/* The id of requests that belong to no slot. */
#define ID_NO_SLOT UINT32_MAX

struct agents_driver {
	int epoll;
	struct conn *conns;
	size_t n;
	uint64_t ping_us, next_ping_us;
	uint64_t row;          /* the next one to be locked */
	uint64_t begin_key[2]; /* for deferred begins: run id, counter */
	struct buf key;
	struct key *signs;          /* the application's, or NULL */
	char version[24];           /* of the saga's machine */
	const struct conn *serving; /* flushed after its input is handled */
	bool needs_flush;           /* another connection has output */
};

/* ---- requests ---- */

static const struct {
	enum branch_mode mode;
	bool locks;
} branches[LOAD_MODES] = {
	[LOAD_AT] = { MODE_AT, true },
	[LOAD_TCC] = { MODE_TCC, false },
	[LOAD_XA] = { MODE_XA, false },
	[LOAD_MESSAGE] = { MODE_MSG, false },
	[LOAD_ROLLBACK] = { MODE_AT, true },
	[LOAD_HOT_ROW] = { MODE_AT, true },
};

static void put_begin(const struct load *l, struct conn *c, uint64_t id)
{
	const struct agents_driver *a = l->driver_state;
	struct msg m = { .type = MSG_BEGIN,
			 .id = id,
			 .name = BYTES(LOAD_NAME),
			 .timeout_ms = l->to_hold > 0 ? HELD_MS : TIMEOUT_MS };

	if (l->plan->mode == LOAD_MESSAGE)
		m.kind = KIND_MESSAGE;
	if (l->plan->mode == LOAD_SAGA) {
		m.type = MSG_SAGA_START;
		m.version = bytes_of(a->version);
		m.wait_ms = WAIT_MS;
		m.timeout_ms = 0;
	}
	conn_put(c, &m);
}

static void put_branch(struct load *l, struct conn *c, uint64_t id,
		       const struct load_slot *p)
{
	struct agents_driver *a = l->driver_state;
	enum load_mode mode = l->plan->mode;
	uint64_t row = mode == LOAD_HOT_ROW ? p->branches : a->row++;
	char begin_key[2 * sizeof a->begin_key + 1];
	struct bytes key;
	struct msg m = { .type = MSG_REGISTER,
			 .id = id,
			 .xid = bytes_of(p->xid),
			 .mode = branches[mode].mode,
			 .resource = BYTES(LOAD_NAME),
			 .client_key = p->branches + 1 };

	if (m.xid.len == 0) {
		a->begin_key[1]++;
		m.business_key = bytes_of(sodium_bin2hex(
			begin_key, sizeof begin_key,
			(const uint8_t *)a->begin_key, sizeof a->begin_key));
		m.name = BYTES(LOAD_NAME);
		m.timeout_ms = TIMEOUT_MS;
	}
	if (branches[mode].locks) {
		buf_clear(&a->key);
		lock_key_begin(&a->key, m.resource, BYTES("rows"));
		lock_key_value(&a->key,
			       (struct bytes){ (uint8_t *)&row, sizeof row });
		key = buf_bytes(&a->key);
		m.list = &key;
		m.n_list = 1;
		m.wait_ms = mode == LOAD_HOT_ROW ? WAIT_MS : 0;
	}
	conn_put(c, &m);
}

static void agents_request(struct load *l, size_t slot)
{
	struct agents_driver *a = l->driver_state;
	const struct load_slot *p = &l->slots[slot];
	struct conn *c = &a->conns[slot % a->n];
	bool undo = p->step == STEP_UNDO || l->plan->mode == LOAD_ROLLBACK;
	struct msg end = { .type = undo ? MSG_ROLLBACK : MSG_COMMIT,
			   .id = slot,
			   .xid = bytes_of(p->xid) };

	a->needs_flush |= c != a->serving;
	if (p->step == STEP_BEGIN)
		put_begin(l, c, slot);
	else if (p->step == STEP_BRANCH)
		put_branch(l, c, slot, p);
	else
		conn_put(c, &end);
}

static void agents_roll_back(struct load *l, struct bytes xid)
{
	struct agents_driver *a = l->driver_state;
	struct msg m = { .type = MSG_ROLLBACK, .id = ID_NO_SLOT, .xid = xid };

	a->needs_flush = true;
	conn_put(&a->conns[0], &m);
}

/* ---- input ---- */

static void on_command(struct load *l, struct conn *c, const struct msg *m)
{
	static const enum branch_status done[] = {
		BRANCH_COMMITTED,  /* commit, deliver */
		BRANCH_ROLLBACKED, /* roll back */
		BRANCH_ROLLBACKED, /* a message's check-back */
		BRANCH_COMMITTED,  /* a saga's call */
	};
	struct msg answer = { .type = MSG_BRANCH_DONE,
			      .id = m->id,
			      .xid = m->xid,
			      .branch = m->branch,
			      .command = m->command };

	if (m->command >= ARRAY_LEN(done))
		return; /* a newer treatyd's command */
	answer.status = done[m->command];
	conn_put(c, &answer);
	l->commands_received++;
}

static void on_reply(struct load *l, const struct msg *m)
{
	struct load_reply a = { .err = -(int)m->err,
				.xid = m->xid,
				.text = m->text };

	if (m->id < l->n_slots)
		load_on_reply(l, (size_t)m->id, &a);
}

static int serve_connection(struct load *l, struct conn *c)
{
	struct msg m;
	int rc = conn_fill(c);

	while (rc == OK && (rc = conn_next(c, &m)) == OK) {
		if (m.type == MSG_REPLY)
			on_reply(l, &m);
		else if (m.type == MSG_COMMAND)
			on_command(l, c, &m);
		else if (m.type == MSG_BYE)
			return load_fail(l, E_CLOSED,
					 "treatyd closed the connection: %.*s",
					 (int)m.text.len,
					 (const char *)m.text.data);
	}
	if (rc == E_AGAIN && c->out.len > 0)
		rc = conn_flush(c);
	return rc == E_AGAIN || rc == OK
		       ? OK
		       : load_fail(l, rc, "lost the connection to treatyd (%s)",
				   err_name(rc));
}

/* treatyd closes connections without heartbeats. */
static void ping_all(struct agents_driver *a, uint64_t now)
{
	const struct msg ping = { .type = MSG_PING, .id = ID_NO_SLOT };

	for (size_t i = 0; i < a->n && a->next_ping_us > 0; i++)
		conn_put(&a->conns[i], &ping);
	a->needs_flush |= a->next_ping_us > 0;
	a->next_ping_us = now + a->ping_us;
}

static int flush_all(struct load *l)
{
	struct agents_driver *a = l->driver_state;
	int rc = OK;

	a->needs_flush = false;
	for (size_t i = 0; i < a->n && rc == OK; i++)
		if (a->conns[i].out.len > 0)
			rc = conn_flush(&a->conns[i]);
	return rc == OK ? OK
			: load_fail(l, rc, "cannot send to treatyd (%s)",
				    err_name(rc));
}

static int agents_poll(struct load *l, uint64_t wait_us)
{
	struct agents_driver *a = l->driver_state;
	struct epoll_event events[EVENTS_MAX];
	uint64_t now = clock_us();
	int n, rc;

	if (now >= a->next_ping_us)
		ping_all(a, now);
	rc = a->needs_flush ? flush_all(l) : OK;
	if (rc != OK)
		return rc;
	n = conn_wait(a->epoll, events, EVENTS_MAX, wait_us);
	for (int i = 0; i < n && rc == OK; i++) {
		a->serving = events[i].data.ptr;
		rc = serve_connection(l, events[i].data.ptr);
	}
	a->serving = NULL;
	return rc;
}

/* ---- hello ---- */

/* Blocks for the next message, outside the epoll loop. */
static int await_message(struct conn *c, struct msg *out)
{
	struct pollfd p = { c->fd, POLLIN, 0 };
	int rc = conn_flush(c);

	while (rc == OK && (rc = conn_next(c, out)) == E_AGAIN)
		rc = poll(&p, 1, HELLO_MS) > 0 ? conn_fill(c) : E_TIMEOUT;
	return rc;
}

/* Answers the challenge in *m, and verifies the welcome that replaces it. */
static int authenticate(struct load *l, struct conn *c, const struct msg *hello,
			struct msg *m)
{
	struct agents_driver *a = l->driver_state;
	struct proof_signer signer = key_signer(a->signs);
	struct proof proof;
	struct buf body;
	const char *why = "out of memory";
	int rc;

	buf_init(&body, &cli_mem);
	proof_init(&proof, &cli_mem, &signer, 0);
	rc = msg_encode(&body, hello);
	if (rc == OK)
		rc = proof_answer(&proof, &c->arena, buf_bytes(&body), m, &why);
	if (rc == OK) {
		conn_put_body(c, hello->id, buf_bytes(&proof.answer));
		why = "no response to the signed hello";
		rc = await_message(c, m);
	}
	if (rc == OK && m->type == MSG_WELCOME)
		rc = proof_welcome(&proof, m->signature, &why);
	if (rc != OK)
		rc = load_fail(l, rc, "%s", why);
	proof_fini(&proof);
	buf_fini(&body);
	return rc;
}

static int send_hello(struct load *l, struct conn *c, size_t i)
{
	struct agents_driver *a = l->driver_state;
	const struct bytes resources[] = { BYTES(LOAD_NAME),
					   BYTES(SERVICE_NAME) };
	char instance[48] = "";
	struct msg request = { .type = MSG_HELLO,
			       .id = ID_NO_SLOT,
			       .application = BYTES(LOAD_NAME),
			       .level = LEVEL_OURS,
			       .signs = a->signs != NULL,
			       .list = resources,
			       .n_list = ARRAY_LEN(resources) };
	struct msg m;
	int rc;

	(void)snprintf(instance, sizeof instance, "%ld.%zu", (long)getpid(), i);
	request.instance = bytes_of(instance);
	conn_put_handshake(c);
	conn_put(c, &request);
	rc = await_message(c, &m);
	if (rc != OK)
		return load_fail(l, rc,
				 "%s does not respond like a treatyd (%s)",
				 l->plan->agents, err_name(rc));
	if (m.type == MSG_CHALLENGE)
		rc = authenticate(l, c, &request, &m);
	if (rc != OK)
		return rc;
	if (m.type != MSG_WELCOME)
		return load_fail(l, E_DENIED,
				 "treatyd refused the connection: %.*s",
				 (int)m.text.len, (const char *)m.text.data);
	a->ping_us = m.heartbeat_ms ? m.heartbeat_ms * 1000 : PING_US;
	buf_clear(&l->coordinator);
	buf_put(&l->coordinator, m.coordinator);
	return OK;
}

static int connect_one(struct load *l, size_t i)
{
	struct agents_driver *a = l->driver_state;
	struct conn *c = &a->conns[i];
	struct epoll_event ev = { .events = EPOLLIN, .data.ptr = c };
	int rc = conn_open(c, l->plan->agents);

	if (rc == E_IO)
		return load_fail(l, rc, "cannot connect to %s: %s",
				 l->plan->agents, strerror(errno));
	if (rc != OK)
		return load_fail(
			l, rc,
			"\"%s\" is not an agent listener address without TLS; for example: "
			"tcp://127.0.0.1:7090 or ipc:///run/treaty/agents",
			l->plan->agents);
	rc = send_hello(l, c, i);
	if (rc == OK && epoll_ctl(a->epoll, EPOLL_CTL_ADD, c->fd, &ev) != 0)
		rc = load_fail(l, E_IO, "epoll: %s", strerror(errno));
	return rc;
}

/* ---- the saga's state machine ---- */

static int deploy_machine(struct load *l)
{
	struct agents_driver *a = l->driver_state;
	struct conn *c = &a->conns[0];
	struct msg m = { .type = MSG_MACHINE_PUT, .id = ID_NO_SLOT };
	struct buf text;
	int rc;

	(void)snprintf(a->version, sizeof a->version, "%zu", l->plan->branches);
	buf_init(&text, &cli_mem);
	buf_printf(&text,
		   "{\"name\":\"" LOAD_NAME "\",\"version\":\"%s\",\"steps\":[",
		   a->version);
	for (size_t i = 0; i < l->plan->branches; i++)
		buf_printf(&text,
			   "%s{\"name\":\"s%zu\",\"action\":\"" LOAD_NAME
			   "\",\"input\":{}}",
			   i > 0 ? "," : "", i);
	buf_put_text(&text, "]}");
	m.text = buf_bytes(&text);
	conn_put(c, &m);
	do { /* commands for an earlier run's leftovers may come first */
		rc = await_message(c, &m);
		if (rc == OK && m.type == MSG_COMMAND)
			on_command(l, c, &m);
	} while (rc == OK && m.type == MSG_COMMAND);
	buf_fini(&text);
	if (rc != OK || m.err != 0)
		return load_fail(
			l, rc != OK ? rc : E_INVALID,
			"cannot deploy the benchmark's state machine: %.*s",
			rc == OK ? (int)m.text.len : 0,
			rc == OK ? (const char *)m.text.data : "");
	return OK;
}

static void drop_machine(struct agents_driver *a)
{
	struct msg m = { .type = MSG_MACHINE_DROP,
			 .id = ID_NO_SLOT,
			 .name = BYTES(LOAD_NAME),
			 .version = bytes_of(a->version) };

	conn_put(&a->conns[0], &m);
	if (conn_flush(&a->conns[0]) == OK)
		(void)await_message(&a->conns[0], &m); /* best effort */
}

/* ---- opening and closing ---- */

static int agents_open(struct load *l)
{
	struct agents_driver *a = mem_alloc(&cli_mem, sizeof *a);
	int rc = OK;

	l->driver_state = a;
	a->epoll = epoll_create1(EPOLL_CLOEXEC);
	buf_init(&a->key, &cli_mem);
	buf_put_text(&l->resource, LOAD_NAME);
	l->single_request = l->plan->mode == LOAD_SAGA;
	a->row = ROWS_FIRST;
	a->begin_key[0] = clock_us();
	if (l->plan->key) {
		rc = key_open(&a->signs, l->plan->key, LOAD_NAME, &l->why);
		if (rc != OK) {
			l->error = rc == E_IO ? E_INVALID : rc;
			return rc;
		}
	}
	a->conns = mem_array(&cli_mem, l->plan->clients, sizeof *a->conns);
	if (a->epoll < 0)
		return load_fail(l, E_IO, "out of file descriptors");
	for (; a->n < l->plan->clients && rc == OK; a->n++) {
		conn_init(&a->conns[a->n]);
		rc = connect_one(l, a->n);
	}
	if (rc == OK && l->plan->mode == LOAD_SAGA)
		rc = deploy_machine(l);
	/* epoll does not report input that was buffered with the welcome. */
	for (size_t i = 0; i < a->n && rc == OK; i++)
		rc = serve_connection(l, &a->conns[i]);
	l->commands_received = 0;
	return rc;
}

static void agents_close(struct load *l)
{
	struct agents_driver *a = l->driver_state;

	if (a->version[0] != '\0' && l->error == OK)
		drop_machine(a);
	for (size_t i = 0; i < a->n; i++)
		conn_fini(&a->conns[i]);
	if (a->epoll >= 0)
		(void)close(a->epoll);
	key_close(a->signs);
	buf_fini(&a->key);
	mem_free(&cli_mem, a->conns);
	mem_free(&cli_mem, a);
}

const struct load_driver load_agents = { agents_open, agents_close,
					 agents_request, agents_poll,
					 agents_roll_back };
