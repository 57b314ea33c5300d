#include "rm-agent/session/session.h"

#include "base/arena.h"
#include "base/command.h"
#include "base/hash.h"
#include "rm-agent/session/greeting.h"
#include "rm-agent/session/outbox.h"

/*
 * Timers, UINT64_MAX for "never":
 *   hello_at  GREETING: the hello is sent again; REFUSED: the first new one
 *   ping_at   READY: nothing was heard for a heartbeat
 *   dead_at   GREETING: no welcome came; READY: the ping was not answered.
 *             New connections do not put it off: they may be made and break for
 *             ever without us.
 *   hop_at    another address is tried, without waiting for silence
 */
#define NEVER UINT64_MAX

#define HELLO_MS_MIN 200  /* between two hellos that are not answered */
#define HELLO_MS_MAX 5000 /* … in the end */
/* Without a welcome the connection is replaced after that long at first. Who
 * looks the coordinator's name up needs up to 5 s if a name server is down. */
#define CONNECT_MS_MIN 1000
#define CONNECT_MS_MAX 8000 /* … in the end, less up to a quarter */
#define HEARTBEAT_MIN  10
/* Between two addresses of which nobody was silent: the first change is at once.
 * A group has a new leader within seconds, so this does not grow for long. */
#define HOP_MS_MIN 50
#define HOP_MS_MAX 400
/* .confirmed_ms lags by up to two heartbeats and a round trip, and the coordinator
 * gives an agent's commands to others after three silent heartbeats. So a command
 * can count as stale from that age on, but not before this one. */
#define STALE_BEATS  3
#define STALE_MS_MIN 2000

struct session {
	const struct mem *mem;
	enum session_state state;
	struct outbox outbox;
	char *application;
	char *instance;
	char problem[SESSION_PROBLEM_MAX + 1];
	struct buf hello;
	struct buf ping;
	uint64_t hello_id;
	uint64_t last_id;
	bool stands_in;
	bool say_hello;
	bool say_answer; /* to the challenge, once the hello has left */
	bool say_ping;
	bool leave; /* REFUSED: try the next address, then say hello */
	struct proof proof;
	uint64_t heartbeat_ms; /* asked for */
	uint64_t beat_ms;      /* agreed with the coordinator */
	uint64_t resend_ms_first;
	uint64_t hello_step_ms;
	uint64_t connect_step_ms;
	uint64_t jitter;
	uint64_t hello_at;
	uint64_t ping_at;
	uint64_t dead_at;
	uint64_t hop_step_ms;
	uint64_t hop_at;
	/* For session_is_stale(). */
	bool consumes;         /* offers a consumer: pings also while busy */
	uint64_t asked_ms;     /* when the last hello or ping was made */
	uint64_t confirmed_ms; /* the same, of the last that was answered */
	uint64_t lost_ms;      /* when a connection was last given up */
	uint64_t
		silent_since_ms; /* session_silent_ms(); NEVER: it has answered */
	bool was_connected;
	struct buf leader; /* as a standby named it last */
	bool follow;       /* go there next */

	struct arena in; /* of the message that was received last */
	/* outputs that are not taken yet */
	bool reconnect;
	bool has_msg; /* .type is WELCOMED, COMMAND or DONE */
	bool bye;
	struct session_output msg;
	struct session_output said_bye;
	struct bytes refusal; /* text for requests that end by a refusal */
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

static bool valid(const struct session_config *c)
{
	return c->application.len > 0 && c->instance.len > 0 &&
	       c->requests_max > 0 && c->bytes_max > 0 && c->message_max > 0 &&
	       c->dones_max > 0 && c->heartbeat_ms > 0 &&
	       c->resend_ms_first > 0 && c->resend_ms_max > 0;
}

/* A hello with a new number, so that a welcome for an older one, which did not
 * know all resources, is not taken for this one's. */
static int make_hello(struct session *s, const struct bytes *ids, size_t n,
		      size_t n_read_only, struct bytes databases,
		      struct buf *out)
{
	const struct msg m = {
		.type = MSG_HELLO,
		.id = s->last_id + 1,
		.application = bytes_of(s->application),
		.instance = bytes_of(s->instance),
		.version = BYTES(TREATY_VERSION),
		.level = LEVEL_OURS,
		.text = bytes_of(s->problem),
		.sql = databases,
		.existed = s->stands_in,
		.signs = proof_wanted(&s->proof),
		.list = ids,
		.n_list = n,
		.count = n_read_only,
	};

	buf_init(out, s->mem);
	out->limit = s->outbox.message_max;
	return msg_encode(out, &m);
}

static void use_hello(struct session *s, struct buf *fresh)
{
	buf_fini(&s->hello);
	s->hello = *fresh;
	s->hello_id = ++s->last_id;
}

int session_new(struct session **out, const struct mem *mem,
		const struct session_config *c, uint64_t now_ms)
{
	struct session *s;
	struct buf hello;
	int rc;

	if (!valid(c))
		return E_INVALID;
	s = mem_alloc(mem, sizeof *s);
	if (!s)
		return E_NOMEM;
	s->mem = mem;
	arena_init(&s->in, mem, 0);
	buf_init(&s->hello, mem);
	buf_init(&s->ping, mem);
	buf_init(&s->leader, mem);
	proof_init(&s->proof, mem, &c->signer, c->message_max);
	rc = outbox_init(&s->outbox, mem);
	s->outbox.requests_max = c->requests_max;
	s->outbox.dones_max = c->dones_max;
	s->outbox.bytes_max = c->bytes_max;
	s->outbox.message_max = c->message_max;
	s->outbox.resend_ms_max = c->resend_ms_max;
	s->resend_ms_first = c->resend_ms_first;
	s->heartbeat_ms = s->beat_ms = c->heartbeat_ms;
	s->application = mem_text(mem, c->application);
	s->instance = mem_text(mem, c->instance);
	if (!s->application || !s->instance)
		rc = E_NOMEM;
	if (rc == OK) {
		rc = make_hello(s, NULL, 0, 0, BYTES(""), &hello);
		use_hello(s, &hello);
	}
	if (rc == OK)
		rc = msg_encode(&s->ping, &(struct msg){ .type = MSG_PING });
	if (rc != OK) {
		session_free(s);
		return rc;
	}
	s->say_hello = true;
	s->hello_step_ms = HELLO_MS_MIN;
	s->connect_step_ms = CONNECT_MS_MIN;
	s->jitter = hash_bytes(0, c->instance);
	s->hello_at = s->ping_at = s->hop_at = NEVER;
	s->dead_at = now_ms + s->connect_step_ms;
	s->silent_since_ms = now_ms;
	*out = s;
	return OK;
}

void session_free(struct session *s)
{
	if (!s)
		return;
	outbox_fini(&s->outbox);
	buf_fini(&s->hello);
	buf_fini(&s->ping);
	buf_fini(&s->leader);
	proof_fini(&s->proof);
	arena_fini(&s->in);
	mem_free(s->mem, s->application);
	mem_free(s->mem, s->instance);
	mem_free(s->mem, s);
}

/* ---- the mover ---- */

/* Over a connection that worked until now a hello has as long as a ping. */
static void greet(struct session *s, bool connected, uint64_t now_ms)
{
	uint64_t ms = s->connect_step_ms;

	if (connected && ms < 2 * s->beat_ms)
		ms = 2 * s->beat_ms;
	s->say_hello = true;
	s->leave = false;
	s->say_answer = s->say_ping = false;
	proof_drop(&s->proof);
	s->ping_at = s->hello_at = NEVER;
	if (s->state != SESSION_GREETING || s->dead_at == NEVER)
		s->dead_at = now_ms + ms;
}

static void end_silence(struct session *s)
{
	if (s->silent_since_ms != NEVER)
		outbox_restore(&s->outbox);
	s->silent_since_ms = NEVER;
}

static void open_up(struct session *s, uint64_t now_ms)
{
	end_silence(s);
	s->say_hello = s->say_answer = false;
	s->hello_step_ms = HELLO_MS_MIN;
	s->connect_step_ms = CONNECT_MS_MIN;
	s->hop_step_ms = 0;
	s->hello_at = s->dead_at = s->hop_at = NEVER;
	s->ping_at = now_ms + s->beat_ms;
}

static void retire(struct session *s, uint64_t now_ms)
{
	s->say_hello = s->say_answer = s->say_ping = false;
	proof_doubt(&s->proof);
	s->ping_at = s->dead_at = NEVER;
	s->hello_at = now_ms + s->hello_step_ms;
	s->hello_step_ms = smaller(s->hello_step_ms * 2, HELLO_MS_MAX);
}

/* The only place where the state changes. */
static void move(struct session *s, enum session_event event, uint64_t now_ms)
{
	struct session_rule rule = session_rule(s->state, event);
	bool connected = s->state == SESSION_READY &&
			 (event == SESSION_EV_HELLO_WANTED ||
			  event == SESSION_EV_RESOURCES);

	switch (rule.action) {
	case SESSION_FORBIDDEN:
		REQUIRE(rule.action != SESSION_FORBIDDEN);
		break;
	case SESSION_STAY:
		break;
	case SESSION_RENEW:
		s->lost_ms = now_ms;
		greet(s, connected, now_ms);
		proof_doubt(&s->proof);
		outbox_doubt(&s->outbox);
		break;
	case SESSION_DOUBT:
		s->proof.proven = !proof_wanted(&s->proof);
		outbox_doubt(&s->outbox);
		break;
	case SESSION_GREET:
		greet(s, connected, now_ms);
		break;
	case SESSION_OPEN:
		open_up(s, now_ms);
		break;
	case SESSION_RETIRE:
		s->lost_ms = now_ms;
		retire(s, now_ms);
		break;
	}
	s->state = rule.next;
	if (s->state == SESSION_GREETING)
		s->silent_since_ms = smaller(s->silent_since_ms, now_ms);
}

/* ---- inputs ---- */

int session_request(struct session *s, const struct msg *m,
		    uint64_t deadline_ms, void *tag, uint64_t now_ms)
{
	struct msg numbered = *m;
	int rc;

	REQUIRE((m->type >= MSG_CLAIM && m->type <= MSG_VICTIM) ||
		(m->type >= MSG_BEGIN && m->type <= MSG_IDS) ||
		(m->type >= MSG_SUBSCRIBE && m->type <= MSG_WORK));
	REQUIRE(deadline_ms >= now_ms);
	numbered.id = s->last_id + 1;
	rc = outbox_add(&s->outbox, &numbered, deadline_ms,
			smaller(m->wait_ms, NEVER / 4) + s->resend_ms_first,
			tag);
	if (rc == OK)
		s->last_id++;
	return rc;
}

void session_shorten(struct session *s, uint64_t deadline_ms)
{
	outbox_shorten(&s->outbox, outbox_find(&s->outbox, s->last_id),
		       deadline_ms);
}

int session_done(struct session *s, const struct msg *m)
{
	REQUIRE(m->type == MSG_BRANCH_DONE);
	return outbox_add_done(&s->outbox, m);
}

static bool has_consumer(const struct bytes *ids, size_t n)
{
	const size_t len = sizeof CONSUMER_PREFIX - 1;

	for (size_t i = 0; i < n; i++)
		if (ids[i].len > len &&
		    memcmp(ids[i].data, CONSUMER_PREFIX, len) == 0)
			return true;
	return false;
}

int session_resources(struct session *s, const struct bytes *ids, size_t n,
		      uint64_t now_ms)
{
	return session_named_resources(s, ids, n, 0, BYTES(""), now_ms);
}

int session_named_resources(struct session *s, const struct bytes *ids,
			    size_t n, size_t n_read_only,
			    struct bytes databases, uint64_t now_ms)
{
	struct buf hello;
	int rc = make_hello(s, ids, n, n_read_only, databases, &hello);

	if (rc != OK) {
		buf_fini(&hello);
		return rc;
	}
	use_hello(s, &hello);
	s->consumes = has_consumer(ids, n);
	move(s, SESSION_EV_RESOURCES, now_ms);
	return OK;
}

void session_stand_in(struct session *s)
{
	s->stands_in = true;
}

bool session_set_problem(struct session *s, const char *text)
{
	size_t len = strlen(text);

	if (len > SESSION_PROBLEM_MAX) {
		len = SESSION_PROBLEM_MAX;
		while (len > 0 && ((unsigned char)text[len] & 0xc0) == 0x80)
			len--;
	}
	if (strlen(s->problem) == len && memcmp(s->problem, text, len) == 0)
		return false;
	memcpy(s->problem, text, len);
	s->problem[len] = '\0';
	return true;
}

static void put_msg(struct session *s, enum session_output_type type,
		    const struct msg *m, struct bytes body)
{
	s->has_msg = true;
	s->msg = (struct session_output){ .type = type,
					  .msg = *m,
					  .body = body };
}

static void reply(struct session *s, const struct msg *m, struct bytes body,
		  uint64_t now_ms)
{
	struct pending *p = outbox_find(&s->outbox, m->id);

	if (!p)
		return; /* answered before, or given up */
	if (m->err == (uint64_t)-E_CLOSED) {
		outbox_defer(&s->outbox, p, now_ms);
		return;
	}
	put_msg(s, SESSION_DONE, m, body);
	s->msg.tag = p->tag;
	outbox_end(&s->outbox, p, OK);
	outbox_forget(&s->outbox, p);
}

/* Will saying hello again never help? Unknown codes are not final. */
static bool final(int err)
{
	return err == E_DENIED || err == E_VERSION || err == E_INVALID ||
	       err == E_UNSUPPORTED;
}

/* A key that let us in may just have been replaced by another: only if that one
 * is refused, too, there is no use in waiting. */
static bool hopeless(const struct session *s, int err)
{
	bool was_in = s->state == SESSION_READY && proof_wanted(&s->proof);

	return final(err) && !(err == E_DENIED && was_in);
}

static void part(struct session *s, enum session_output_type type, int err,
		 struct bytes text, uint64_t now_ms)
{
	s->bye = true;
	s->said_bye = (struct session_output){ .type = type,
					       .err = err,
					       .text = text };
	if (hopeless(s, err)) {
		s->refusal = text;
		s->silent_since_ms = NEVER; /* requests learn the reason */
		outbox_end_all(&s->outbox, err);
	}
	move(s, SESSION_EV_BYE, now_ms);
}

/* The next address may be that of the true one; but not at once, or two that
 * are false would keep us busy. */
static void distrust(struct session *s, int err, const char *why,
		     uint64_t now_ms)
{
	part(s, SESSION_DISTRUST, err, bytes_of(why), now_ms);
	s->leave = true;
}

static int challenge(struct session *s, const struct msg *m, uint64_t now_ms)
{
	const char *why = NULL;
	int rc;

	if (!proof_wanted(&s->proof) || m->id != s->hello_id || s->say_hello ||
	    s->state != SESSION_GREETING)
		return OK;
	rc = proof_answer(&s->proof, &s->in, buf_bytes(&s->hello), m, &why);
	s->say_answer = rc == OK;
	if (rc != E_IO)
		return rc;
	distrust(s, rc, why, now_ms);
	return OK;
}

static void welcome(struct session *s, const struct msg *m, struct bytes body,
		    uint64_t now_ms)
{
	const char *why;
	int rc;

	/* Commands also follow the welcome for an earlier list of resources. */
	if (s->state == SESSION_GREETING)
		s->confirmed_ms = s->asked_ms;
	if (m->id != s->hello_id || s->state != SESSION_GREETING)
		return;
	rc = proof_welcome(&s->proof, m->signature, &why);
	if (rc == OK && m->level < LEVEL_OLDEST) {
		rc = E_VERSION;
		why = "treatyd is too old for this agent; upgrade it first, one release at a time, as the changelog describes";
	}
	if (rc != OK) {
		distrust(s, rc, why, now_ms);
		return;
	}
	s->beat_ms = s->heartbeat_ms;
	if (m->heartbeat_ms > 0)
		s->beat_ms = smaller(s->beat_ms, m->heartbeat_ms);
	if (s->beat_ms < HEARTBEAT_MIN)
		s->beat_ms = HEARTBEAT_MIN;
	move(s, SESSION_EV_WELCOME, now_ms);
	put_msg(s, SESSION_WELCOMED, m, body);
}

/* Go to another address: at once, but ever later while nobody welcomes us. */
static void hop(struct session *s, uint64_t now_ms)
{
	if (s->hop_at != NEVER)
		return;
	s->hop_at = now_ms + s->hop_step_ms;
	s->hop_step_ms = s->hop_step_ms
				 ? smaller(s->hop_step_ms * 2, HOP_MS_MAX)
				 : HOP_MS_MIN;
}

static void bye(struct session *s, const struct msg *m, uint64_t now_ms)
{
	int err = m->err <= 1000 ? -(int)m->err : E_CLOSED;

	part(s, SESSION_BYE, err, m->text, now_ms);
	s->said_bye.leader = m->leader;
	if (m->leader.len == 0)
		return;
	buf_clear(&s->leader);
	buf_put(&s->leader, m->leader);
	s->follow = buf_error(&s->leader) == OK; /* else the next address */
	hop(s, now_ms);
}

/* A ping's id is the time at which it was made, and its pong repeats that. */
static void ping(struct session *s, uint64_t now_ms)
{
	const struct msg m = { .type = MSG_PING, .id = now_ms };

	buf_clear(&s->ping);
	REQUIRE(msg_encode(&s->ping, &m) == OK); /* as long as the first */
	s->asked_ms = now_ms;
	s->silent_since_ms = smaller(s->silent_since_ms, now_ms);
	s->say_ping = true;
}

/* While GREETING: a standby that has our hello and will know soon who leads. */
static void pong(struct session *s, const struct msg *m, uint64_t now_ms)
{
	if (s->state == SESSION_READY && m->id > s->confirmed_ms &&
	    m->id <= s->asked_ms)
		s->confirmed_ms = m->id;
	if (s->state == SESSION_GREETING && !s->say_hello)
		s->dead_at = now_ms + CONNECT_MS_MIN;
}

int session_receive(struct session *s, struct bytes body, uint64_t now_ms)
{
	struct msg m;
	int rc;

	REQUIRE(!s->has_msg && !s->bye); /* outputs were taken */
	arena_reset(&s->in);
	rc = msg_decode(&m, &s->in.as_mem, body);
	if (rc != OK)
		return rc;
	if (s->state == SESSION_READY) {
		s->say_ping = s->say_ping && s->consumes;
		s->dead_at = NEVER;
		end_silence(s);
		s->ping_at = now_ms + s->beat_ms;
		if (s->consumes && now_ms >= s->asked_ms + s->beat_ms)
			ping(s, now_ms);
	}
	/* Whoever has not proved who it is may only be greeted. */
	if (!s->proof.proven && (m.type == MSG_REPLY || m.type == MSG_COMMAND))
		return OK;
	if (m.type == MSG_CHALLENGE)
		return challenge(s, &m, now_ms);
	if (m.type == MSG_REPLY)
		reply(s, &m, body, now_ms);
	else if (m.type == MSG_COMMAND)
		put_msg(s, SESSION_COMMAND, &m, body);
	else if (m.type == MSG_WELCOME)
		welcome(s, &m, body, now_ms);
	else if (m.type == MSG_HELLO_WANTED)
		move(s, SESSION_EV_HELLO_WANTED, now_ms);
	else if (m.type == MSG_BYE)
		bye(s, &m, now_ms);
	else if (m.type == MSG_PONG)
		pong(s, &m, now_ms);
	else
		return E_INVALID;
	return OK;
}

void session_connected(struct session *s, uint64_t now_ms)
{
	const uint64_t lost_ms = s->lost_ms;

	s->leave = false;
	move(s, SESSION_EV_CONNECTED, now_ms);
	/* The first connection replaces none, and may have carried a hello already. */
	if (!s->was_connected)
		s->lost_ms = lost_ms;
	s->was_connected = true;
	s->dead_at = smaller(s->dead_at, now_ms + s->connect_step_ms);
}

void session_lost(struct session *s, uint64_t now_ms)
{
	if (s->state != SESSION_REFUSED)
		move(s, SESSION_EV_SILENT, now_ms);
	hop(s, now_ms);
}

/* Agents that lost the same coordinator shall not come all at once. */
static void slow_down(struct session *s)
{
	uint64_t step = smaller(s->connect_step_ms * 2, CONNECT_MS_MAX);

	s->connect_step_ms = step - random_next(&s->jitter) % (step / 4 + 1);
}

void session_time(struct session *s, uint64_t now_ms)
{
	outbox_time(&s->outbox, now_ms);
	if (s->dead_at <= now_ms) {
		s->reconnect = true;
		if (s->state == SESSION_GREETING)
			slow_down(s);
		s->dead_at = NEVER;
		move(s, SESSION_EV_SILENT, now_ms);
	}
	if (s->hop_at <= now_ms || (s->hello_at <= now_ms && s->leave))
		s->reconnect = true;
	if (s->hop_at <= now_ms)
		s->hop_at = NEVER;
	if (s->hello_at <= now_ms)
		move(s, SESSION_EV_DUE, now_ms);
	if (s->ping_at <= now_ms) {
		ping(s, now_ms);
		s->ping_at = NEVER;
		s->dead_at = now_ms + 2 * s->beat_ms;
	}
}

void session_end(struct session *s)
{
	outbox_end_all(&s->outbox, E_CLOSED);
}

/* ---- outputs ---- */

static bool take_ended(struct session *s, struct session_output *out)
{
	struct list *link = list_first(&s->outbox.ended);
	struct pending *p;

	if (!link)
		return false;
	p = CONTAINER_OF(link, struct pending, link);
	*out = (struct session_output){ .type = SESSION_DONE,
					.tag = p->tag,
					.err = p->err,
					.text = s->refusal };
	outbox_forget(&s->outbox, p);
	return true;
}

bool session_take(struct session *s, struct session_output *out)
{
	if (s->has_msg) {
		*out = s->msg;
		s->has_msg = false;
		return true;
	}
	if (s->bye) {
		*out = s->said_bye;
		s->bye = false;
		return true;
	}
	if (take_ended(s, out))
		return true;
	s->refusal = (struct bytes){ 0 };
	if (s->reconnect) {
		*out = (struct session_output){ .type = SESSION_RECONNECT };
		if (s->follow)
			out->leader = buf_bytes(&s->leader);
		s->reconnect = s->follow = false;
		return true;
	}
	return false;
}

bool session_next(struct session *s, struct bytes *body)
{
	struct pending *p = outbox_first(&s->outbox);

	if (s->say_hello)
		*body = buf_bytes(&s->hello);
	else if (s->say_answer)
		*body = buf_bytes(&s->proof.answer);
	else if (s->state != SESSION_READY)
		return false;
	else if (s->say_ping)
		*body = buf_bytes(&s->ping);
	else if (p)
		*body = buf_bytes(&p->body);
	else
		return false;
	return true;
}

void session_sent(struct session *s, uint64_t now_ms)
{
	if (s->say_hello || s->say_answer) {
		s->say_hello = s->say_answer = false;
		s->asked_ms = now_ms;
		s->hello_at = now_ms + s->hello_step_ms;
		s->hello_step_ms = smaller(s->hello_step_ms * 2, HELLO_MS_MAX);
	} else if (s->say_ping) {
		s->say_ping = false;
	} else {
		outbox_sent(&s->outbox, now_ms);
	}
}

uint64_t session_deadline(const struct session *s)
{
	const struct heap_node *due = heap_first(&s->outbox.due);
	uint64_t at = smaller(s->hello_at, smaller(s->ping_at, s->dead_at));

	at = smaller(at, s->hop_at);
	return due ? smaller(at, due->due) : at;
}

uint64_t session_silent_ms(const struct session *s, uint64_t now_ms)
{
	return now_ms - smaller(s->silent_since_ms, now_ms);
}

uint64_t session_confirmed_ms(const struct session *s)
{
	return s->confirmed_ms;
}

bool session_is_stale(const struct session *s, uint64_t sent_ms,
		      uint64_t timeout_ms, uint64_t now_ms)
{
	uint64_t lag = STALE_BEATS * s->beat_ms;

	if (lag < STALE_MS_MIN)
		lag = STALE_MS_MIN;
	return sent_ms < s->lost_ms || now_ms >= s->confirmed_ms + lag ||
	       now_ms >= sent_ms + (timeout_ms > lag ? timeout_ms : lag);
}

enum session_state session_state(const struct session *s)
{
	return s->state;
}

size_t session_pending(const struct session *s)
{
	return s->outbox.by_id.count;
}

void session_check(const struct session *s)
{
	outbox_check(&s->outbox);
	REQUIRE(!s->say_answer || (s->proof.answered && !s->say_hello &&
				   s->state == SESSION_GREETING));
	REQUIRE(!s->leave || s->state == SESSION_REFUSED);
	REQUIRE(s->proof.proven || proof_wanted(&s->proof));
	switch (s->state) {
	case SESSION_GREETING:
		REQUIRE(s->say_hello || s->hello_at != NEVER);
		REQUIRE(s->dead_at != NEVER && s->ping_at == NEVER);
		REQUIRE(!s->say_ping);
		break;
	case SESSION_READY:
		REQUIRE(!s->say_hello && s->hello_at == NEVER);
		/* Silence is always noticed. */
		REQUIRE((s->ping_at == NEVER) != (s->dead_at == NEVER));
		REQUIRE(!s->say_ping || s->dead_at != NEVER || s->consumes);
		break;
	case SESSION_REFUSED:
		REQUIRE(!s->say_hello && !s->say_ping);
		REQUIRE(s->hello_at != NEVER && s->dead_at == NEVER);
		break;
	}
}
