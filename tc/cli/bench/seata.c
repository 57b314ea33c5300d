#include "base/os/clock.h"
#include "tc/cli/bench/load.h"

#include "base/status.h"
#include "base/wire/seata/frame.h"
#include "base/wire/seata/msg.h"
#include "tc/cli/bench/conn.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include <sys/epoll.h>

/*
 * The load driver for Seata's protocol. Like a Java service, each client has two
 * connections. One begins and ends transactions. The other registers branches, one per
 * merged message, and receives phase-two commands. Lock conflicts are retried.
 */

#define EVENTS_MAX          64
#define FRAME_MAX           ((size_t)8 << 20)
#define TIMEOUT_MS          60000u /* ends the transactions of a killed run */
#define HELD_MS             86400000u
#define REGISTER_TIMEOUT_MS 5000
#define PING_US             5000000u
#define LOCK_RETRY_US       10000u /* as in Seata's clients */
#define TRIES_MAX           1000
#define CLIENT_VERSION      "2.6.0" /* the emulated client */

struct lock_retry {
	uint32_t slot;
	uint64_t due_us;
};

struct seata_driver {
	int epoll;
	struct conn *conns; /* two per client: TM, then RM */
	size_t n;
	uint64_t next_ping_us;
	uint64_t row; /* the next one to be locked */
	const struct conn *serving;
	bool needs_flush;
	/* A ring of the slots that wait to retry a lock. */
	struct lock_retry *retries;
	size_t first_retry, n_retries;
	uint32_t *tries; /* per slot, for its current branch */
};

/* ---- requests ---- */

static size_t begin_frame(struct conn *c, enum seata_kind kind, uint32_t id)
{
	const struct seata_frame head = {
		.version = 1, .kind = kind, .codec = SEATA_CODEC, .id = id
	};

	return seata_frame_begin(&c->out, &head);
}

static void end_frame(struct conn *c, size_t begin, int rc)
{
	if (rc != OK && buf_error(&c->out) == OK)
		c->out.error = rc;
	if (buf_error(&c->out) == OK)
		seata_frame_end(&c->out, begin);
}

static void put_message(struct conn *c, enum seata_kind kind, uint32_t id,
			const struct seata_msg *m)
{
	size_t begin = begin_frame(c, kind, id);

	end_frame(c, begin, seata_msg_put(&c->out, 1, m));
}

static void put_merged(struct conn *c, uint32_t id, const struct seata_msg *m)
{
	size_t begin = begin_frame(c, SEATA_ONE_WAY, id);
	size_t many = seata_many_begin(&c->out, SEATA_MERGED, 1);
	int rc = seata_msg_put(&c->out, 1, m);

	buf_put_u32(&c->out, id);
	if (buf_error(&c->out) == OK)
		seata_many_end(&c->out, many);
	end_frame(c, begin, rc);
}

static void put_branch(struct load *l, struct conn *c, uint32_t slot)
{
	static const enum branch_mode modes[LOAD_MODES] = {
		[LOAD_AT] = MODE_AT,      [LOAD_TCC] = MODE_TCC,
		[LOAD_XA] = MODE_XA,      [LOAD_ROLLBACK] = MODE_AT,
		[LOAD_HOT_ROW] = MODE_AT,
	};
	const struct load_slot *p = &l->slots[slot];
	struct seata_driver *s = l->driver_state;
	enum load_mode mode = l->plan->mode;
	uint64_t row = mode == LOAD_HOT_ROW ? p->branches : s->row++;
	struct seata_msg m = { .type = SEATA_REGISTER,
			       .xid = bytes_of(p->xid),
			       .mode = modes[mode],
			       .resource = BYTES(LOAD_NAME) };
	char keys[32];

	if (m.mode == MODE_AT) {
		(void)snprintf(keys, sizeof keys, "rows:%llu",
			       (unsigned long long)row);
		m.lock_keys = bytes_of(keys);
	}
	put_merged(c, slot, &m);
}

static void seata_request(struct load *l, size_t slot)
{
	struct seata_driver *s = l->driver_state;
	const struct load_slot *p = &l->slots[slot];
	struct conn *c = &s->conns[slot % l->plan->clients * 2];
	bool undo = p->step == STEP_UNDO || l->plan->mode == LOAD_ROLLBACK;
	struct seata_msg m = { .type = undo ? SEATA_ROLLBACK : SEATA_COMMIT,
			       .xid = bytes_of(p->xid) };

	if (p->step == STEP_BRANCH)
		c++;
	s->needs_flush |= c != s->serving;
	if (p->step == STEP_BRANCH) {
		put_branch(l, c, (uint32_t)slot);
		return;
	}
	if (p->step == STEP_BEGIN)
		m = (struct seata_msg){
			.type = SEATA_BEGIN,
			.name = BYTES(LOAD_NAME),
			.timeout_ms = l->to_hold > 0 ? HELD_MS : TIMEOUT_MS,
		};
	put_message(c, SEATA_REQUEST, (uint32_t)slot, &m);
}

static void seata_roll_back(struct load *l, struct bytes xid)
{
	struct seata_driver *s = l->driver_state;
	const struct seata_msg m = { .type = SEATA_ROLLBACK, .xid = xid };

	s->needs_flush = true;
	put_message(&s->conns[0], SEATA_REQUEST, UINT32_MAX, &m);
}

/* ---- input ---- */

static void on_command(struct load *l, struct conn *c,
		       const struct seata_frame *f, const struct seata_msg *m)
{
	bool commit = m->type == SEATA_BRANCH_COMMIT;
	const struct seata_msg done = {
		.type = commit ? SEATA_BRANCH_COMMIT_DONE
			       : SEATA_BRANCH_ROLLBACK_DONE,
		.ok = 1,
		.xid = m->xid,
		.branch = m->branch,
		.status = commit ? BRANCH_COMMITTED : BRANCH_ROLLBACKED,
	};

	put_message(c, SEATA_ANSWER, f->id, &done);
	l->commands_received++;
}

/* Only the status shows whether a commit or rollback succeeded. */
static int reply_error(const struct seata_msg *m)
{
	switch (m->type) {
	case SEATA_COMMIT_DONE:
		return m->status == GTX_COMMITTED ||
				       m->status == GTX_COMMITTING ||
				       m->status == GTX_COMMIT_RETRYING
			       ? OK
			       : E_STATE;
	case SEATA_ROLLBACK_DONE:
		return m->status == GTX_ROLLBACKED ||
				       m->status == GTX_ROLLBACKING ||
				       m->status == GTX_ROLLBACK_RETRYING
			       ? OK
			       : E_STATE;
	default:
		return m->ok ? OK : E_INVALID;
	}
}

/* False once the retries are exhausted. */
static bool schedule_lock_retry(struct load *l, size_t slot)
{
	struct seata_driver *s = l->driver_state;
	size_t at = (s->first_retry + s->n_retries) % l->n_slots;

	if (++s->tries[slot] >= TRIES_MAX)
		return false;
	s->retries[at] = (struct lock_retry){ (uint32_t)slot,
					      clock_us() + LOCK_RETRY_US };
	s->n_retries++;
	return true;
}

static void on_reply(struct load *l, const struct seata_frame *f,
		     const struct seata_msg *m)
{
	struct seata_driver *s = l->driver_state;
	struct load_reply a = { .err = reply_error(m),
				.xid = m->xid,
				.text = m->text };

	if (f->id >= l->n_slots)
		return;
	if (a.err == E_STATE)
		a.text = BYTES("the transaction had an unexpected outcome");
	if (a.err != OK && m->code == SEATA_CODE_LOCK_CONFLICT &&
	    schedule_lock_retry(l, f->id))
		return;
	s->tries[f->id] = 0;
	load_on_reply(l, f->id, &a);
}

static int on_frame(struct load *l, struct conn *c, const struct seata_frame *f)
{
	struct reader r = reader_of(f->body);
	struct seata_msg m;
	int rc;

	if (f->body.len == 0)
		return OK; /* a pong */
	rc = seata_msg_take(&r, f->version, &m);
	if (m.type == SEATA_MERGED_DONE) { /* always holds one reply */
		(void)read_u32(&r);
		(void)read_u16(&r);
		rc = seata_msg_take(&r, f->version, &m);
	}
	if (rc != OK)
		return load_fail(l, rc, "treatyd sent a malformed message");
	if (m.type == SEATA_BRANCH_COMMIT || m.type == SEATA_BRANCH_ROLLBACK)
		on_command(l, c, f, &m);
	else if (f->kind == SEATA_ANSWER)
		on_reply(l, f, &m);
	return OK;
}

/* Parses the next buffered frame. E_AGAIN if it is incomplete. */
static int next_frame(struct load *l, struct conn *c, struct seata_frame *f)
{
	const char *why = "";
	size_t used;
	int rc = seata_frame_take(conn_unread(c), FRAME_MAX, &used, f, &why);

	c->consumed += rc == OK ? used : 0;
	return rc == OK || rc == E_AGAIN ? rc : load_fail(l, rc, "%s", why);
}

static int serve_connection(struct load *l, struct conn *c)
{
	struct seata_frame f;
	int rc = conn_fill(c);

	while (rc == OK && (rc = next_frame(l, c, &f)) == OK)
		rc = on_frame(l, c, &f);
	if (rc == E_AGAIN)
		rc = c->out.len > 0 ? conn_flush(c) : OK;
	return rc == OK
		       ? OK
		       : load_fail(l, rc, "lost the connection to treatyd (%s)",
				   err_name(rc));
}

/* ---- polling ---- */

/* treatyd closes connections without heartbeats. */
static void ping_all(struct seata_driver *s, uint64_t now)
{
	for (size_t i = 0; i < s->n && s->next_ping_us > 0; i++) {
		struct conn *c = &s->conns[i];

		end_frame(c, begin_frame(c, SEATA_PING, 0), OK);
	}
	s->needs_flush |= s->next_ping_us > 0;
	s->next_ping_us = now + PING_US;
}

/* Returns `wait_us`, shortened to the time until the next retry. */
static uint64_t send_due_retries(struct load *l, uint64_t now, uint64_t wait_us)
{
	struct seata_driver *s = l->driver_state;

	while (s->n_retries > 0) {
		const struct lock_retry *a = &s->retries[s->first_retry];

		if (a->due_us > now)
			return a->due_us - now < wait_us ? a->due_us - now
							 : wait_us;
		s->first_retry = (s->first_retry + 1) % l->n_slots;
		s->n_retries--;
		seata_request(l, a->slot);
	}
	return wait_us;
}

static int flush_all(struct load *l)
{
	struct seata_driver *s = l->driver_state;
	int rc = OK;

	s->needs_flush = false;
	for (size_t i = 0; i < s->n && rc == OK; i++)
		if (s->conns[i].out.len > 0)
			rc = conn_flush(&s->conns[i]);
	return rc == OK ? OK
			: load_fail(l, rc, "cannot send to treatyd (%s)",
				    err_name(rc));
}

static int seata_poll(struct load *l, uint64_t wait_us)
{
	struct seata_driver *s = l->driver_state;
	struct epoll_event events[EVENTS_MAX];
	uint64_t now = clock_us();
	int n, rc;

	if (now >= s->next_ping_us)
		ping_all(s, now);
	wait_us = send_due_retries(l, now, wait_us);
	rc = s->needs_flush ? flush_all(l) : OK;
	if (rc != OK)
		return rc;
	n = conn_wait(s->epoll, events, EVENTS_MAX, wait_us);
	for (int i = 0; i < n && rc == OK; i++) {
		s->serving = events[i].data.ptr;
		rc = serve_connection(l, events[i].data.ptr);
	}
	s->serving = NULL;
	return rc;
}

/* ---- opening and closing ---- */

/* Skips commands for an earlier run's leftovers, which may precede the reply. */
static int register_client(struct load *l, struct conn *c, bool is_rm)
{
	const struct seata_msg m = {
		.type = is_rm ? SEATA_JOIN_RM : SEATA_JOIN_TM,
		.version = BYTES(CLIENT_VERSION),
		.application = BYTES(LOAD_NAME),
		.group = BYTES(LOAD_NAME),
		.resources = is_rm ? BYTES(LOAD_NAME) : BYTES(""),
	};
	struct pollfd p = { c->fd, POLLIN, 0 };
	struct seata_msg answer = { 0 };
	struct seata_frame f;
	int rc;

	put_message(c, SEATA_REQUEST, UINT32_MAX, &m);
	rc = conn_flush(c);
	while (rc == OK && answer.type != seata_answer_type(m.type)) {
		struct reader r;

		rc = next_frame(l, c, &f);
		if (rc == E_AGAIN) {
			rc = poll(&p, 1, REGISTER_TIMEOUT_MS) > 0 ? conn_fill(c)
								  : E_TIMEOUT;
			continue;
		}
		r = reader_of(f.body);
		if (rc == OK)
			rc = seata_msg_take(&r, f.version, &answer);
	}
	if (rc != OK)
		return load_fail(l, rc,
				 "%s does not respond like treatyd's Seata "
				 "listener (%s)",
				 l->plan->seata, err_name(rc));
	return answer.yes
		       ? OK
		       : load_fail(
				 l, E_DENIED,
				 "treatyd refused the connection; see its log");
}

static int connect_one(struct load *l, size_t i)
{
	struct seata_driver *s = l->driver_state;
	struct conn *c = &s->conns[i];
	struct epoll_event ev = { .events = EPOLLIN, .data.ptr = c };
	int rc = conn_open(c, l->plan->seata);

	if (rc == E_IO)
		return load_fail(l, rc, "cannot connect to %s: %s",
				 l->plan->seata, strerror(errno));
	if (rc != OK)
		return load_fail(l, rc,
				 "\"%s\" is not a Seata listener address; for "
				 "example: tcp://127.0.0.1:8091",
				 l->plan->seata);
	rc = register_client(l, c, i % 2 == 1);
	if (rc == OK && epoll_ctl(s->epoll, EPOLL_CTL_ADD, c->fd, &ev) != 0)
		rc = load_fail(l, E_IO, "epoll: %s", strerror(errno));
	return rc;
}

static int seata_open(struct load *l)
{
	struct seata_driver *s = mem_alloc(&cli_mem, sizeof *s);
	size_t n = l->plan->clients * 2;
	int rc = OK;

	l->driver_state = s;
	s->epoll = epoll_create1(EPOLL_CLOEXEC);
	buf_put_text(&l->resource, "seata:" LOAD_NAME);
	s->row = (uint64_t)1 << 32; /* above the hot rows */
	s->conns = mem_array(&cli_mem, n, sizeof *s->conns);
	s->retries = mem_array(&cli_mem, l->n_slots, sizeof *s->retries);
	s->tries = mem_array(&cli_mem, l->n_slots, sizeof *s->tries);
	if (s->epoll < 0)
		return load_fail(l, E_IO, "out of file descriptors");
	for (; s->n < n && rc == OK; s->n++) {
		conn_init(&s->conns[s->n]);
		rc = connect_one(l, s->n);
	}
	/* epoll does not report input that was buffered with the reply. */
	for (size_t i = 0; i < s->n && rc == OK; i++)
		rc = serve_connection(l, &s->conns[i]);
	l->commands_received = 0;
	return rc;
}

static void seata_close(struct load *l)
{
	struct seata_driver *s = l->driver_state;

	for (size_t i = 0; i < s->n; i++)
		conn_fini(&s->conns[i]);
	if (s->epoll >= 0)
		(void)close(s->epoll);
	mem_free(&cli_mem, s->conns);
	mem_free(&cli_mem, s->retries);
	mem_free(&cli_mem, s->tries);
	mem_free(&cli_mem, s);
}

const struct load_driver load_seata = { seata_open, seata_close, seata_request,
					seata_poll, seata_roll_back };
