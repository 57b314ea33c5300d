#include "tc/door/agents/impl.h"

#include "base/log.h"
#include "tc/door/agents/limits.h"
#include "tc/door/agents/target.h"
#include "tc/door/agents/wire.h"
#include "tc/door/seata/shared.h"

#include <stdio.h>

/*
 * What is said on the connection of an agent.
 */

/* ---- out ---- */

void agent_send(struct agent *a, const struct msg *m)
{
	struct buf *out = stream_out(a->conn.stream);
	size_t begin = sp_put_begin(out, a->sp.transport, m->id);
	int rc = msg_encode(out, m);

	sp_put_end(out, begin);
	a->door->base.messages_out++;
	if (rc == OK || buf_error(out) != OK)
		return; /* the stream closes by itself when its buffer broke */
	stream_close(a->conn.stream, "an answer could not be encoded", false);
}

void agent_bye(struct agent *a, int err, const char *why)
{
	struct msg m = { .type = MSG_BYE,
			 .err = (uint64_t)-err,
			 .text = bytes_of(why) };

	if (stream_closing(a->conn.stream))
		return;
	agent_send(a, &m);
	connection_close(&a->conn, &a->door->base, why);
}

static uint64_t beat_ms(const struct agents_config *c)
{
	return c->beat_ms && c->beat_ms < c->heartbeat_ms ? c->beat_ms
							  : c->heartbeat_ms;
}

static void welcome(struct agent *a, uint64_t id, struct bytes signature)
{
	const size_t *keys = a->door->config.lock_keys_max;
	const size_t *data = a->door->config.application_data_max;
	struct msg m = { .type = MSG_WELCOME,
			 .id = id,
			 .level = LEVEL_OURS,
			 .heartbeat_ms = beat_ms(&a->door->config),
			 .coordinator = a->door->base.port->coordinator,
			 .lock_keys_max = keys ? *keys : 0,
			 .application_data_max = data ? *data : 0,
			 .signature = signature };

	m.list = seata_shared_resources(a->door->config.beside_seata,
					&a->door->base.arena, &m.n_list);
	agent_send(a, &m);
}

static void challenge(struct agent *a, uint64_t id)
{
	struct msg m = { .type = MSG_CHALLENGE,
			 .id = id,
			 .coordinator = a->door->base.port->coordinator,
			 .nonce = { a->conn.id.challenge.nonce, SECRET_LEN } };

	agent_send(a, &m);
}

static void answer(struct agent *a, enum msg_type type, uint64_t id)
{
	struct msg m = { .type = type, .id = id };

	agent_send(a, &m);
}

static void refuse(struct agent *a, uint64_t id, int err, struct bytes why)
{
	struct msg m = {
		.type = MSG_REPLY, .id = id, .err = (uint64_t)-err, .text = why
	};

	if (err == E_NOMEM)
		m.text = BYTES("the coordinator is out of memory; ask again "
			       "later");
	agent_send(a, &m);
}

/* ---- in ---- */

static void note_problem(struct agent *a, const struct msg *m)
{
	struct connection *c = &a->conn;
	size_t len = m->text.len < PROBLEM_MAX ? m->text.len : PROBLEM_MAX - 1;

	if (len > 0 && !c->problem[0]) {
		c->problem_wall_ms = listener_wall(&a->door->base);
		(void)snprintf(c->application, sizeof c->application, "%.*s",
			       (int)m->application.len,
			       (const char *)m->application.data);
		LOG_WARN("an agent reports a problem", LOG_U("peer", c->peer),
			 LOG_B("application", m->application),
			 LOG_B("error", ((struct bytes){ m->text.data, len })));
	}
	if (len > 0)
		memcpy(c->problem, m->text.data, len);
	c->problem[len] = '\0';
}

static void note_hello(struct agent *a, const struct msg *m)
{
	if (!a->conn.up)
		a->conn.up_ms = listener_now(&a->door->base);
	a->conn.up = true;
	stream_know(a->conn.stream);
	a->level = m->level;
	connection_set_version(&a->conn, &a->door->base, m->version);
	note_problem(a, m);
}

const struct app_key_record *agent_key(const struct agent *a)
{
	return agent_id_key(&a->conn.id, a->door->base.port->auth,
			    listener_wall(&a->door->base));
}

static void join(struct agent *a, const struct msg *m, struct event *ev,
		 struct bytes signature)
{
	struct agents *d = a->door;
	int rc = d->base.port->event(d->base.port->ctx, ev);

	if (rc != OK) {
		agent_bye(
			a, rc,
			rc == E_LIMIT
				? "as many agents as peers_max allows are here"
				: "the coordinator is out of memory");
		return;
	}
	if (!a->conn.up)
		LOG_INFO("agent connected", LOG_U("peer", a->conn.peer),
			 LOG_B("application", m->application),
			 LOG_B("instance", m->instance),
			 LOG_S("address", stream_address(a->conn.stream)),
			 LOG_U("resources", m->n_list),
			 LOG_S("key", a->conn.id.is_signed ? a->conn.id.key_id
							   : "none"));
	note_hello(a, m);
	welcome(a, m->id, signature);
}

static void turn_away(struct agent *a, const struct msg *m, int err,
		      const char *why)
{
	const bool is_refusal = err == E_DENIED || err == E_VERSION;

	if (is_refusal)
		LOG_WARN("agent refused", LOG_U("peer", a->conn.peer),
			 LOG_B("application", m->application),
			 LOG_B("instance", m->instance),
			 LOG_S("address", stream_address(a->conn.stream)),
			 LOG_S("error", why));
	agent_bye(a, err,
		  is_refusal ? why : "the coordinator is out of memory");
}

static void on_hello(struct agent *a, const struct msg *m, struct event *ev)
{
	struct agents *d = a->door;
	const struct agent_hello at = {
		.auth = d->base.port->auth,
		.keyless = d->base.port->keyless,
		.required = d->config.auth_required,
		.coordinator = d->base.port->coordinator,
		.now_ms = listener_now(&d->base),
		.wall_ms = listener_wall(&d->base),
		.keep_ms = d->config.hello_ms,
		.arena = &d->base.arena,
	};
	struct bytes signature;
	const char *why = "";
	struct buf text;
	int rc;

	buf_init(&text, &d->base.arena.as_mem);
	rc = agent_id_hello(&a->conn.id, &at, m, &signature, &why);
	if (rc == E_AGAIN) {
		challenge(a, m->id);
		return;
	}
	if (rc == OK && a->conn.id.is_signed) {
		rc = agents_limits_offer(agent_key(a), m->list, m->n_list,
					 &text);
		why = buf_text(&text);
	}
	if (rc == OK)
		join(a, m, ev, signature);
	else
		turn_away(a, m, rc, why);
}

/* The core's answer to what the key does not allow would be: do it. */
static int check_limits(const struct agent *a, struct request *rq,
			struct buf *why)
{
	const struct app_key_record *key = agent_key(a);
	const struct door_port *port = a->door->base.port;

	rq->reach = agents_limits_reach(key);
	if (!key)
		return OK;
	rq->own_only = key->own_only;
	return agents_limits_request(key, port->core(port->ctx), rq, why);
}

static void on_request(struct agent *a, const struct msg *m, struct event *ev)
{
	struct agents *d = a->door;
	struct buf why;
	int rc;

	buf_init(&why, &d->base.arena.as_mem);
	rc = check_limits(a, &ev->request, &why);
	if (rc == OK)
		rc = agents_target_check(d->base.port->allow_list,
					 &d->base.arena, &ev->request, &why);
	if (rc == OK &&
	    seata_shared_misses(d->config.beside_seata, &ev->request)) {
		rc = E_UNSUPPORTED;
		buf_put_text(&why, "services on Seata's client write this "
				   "database, too (seata_databases), and this "
				   "program would not see their row locks: "
				   "write it through libtreaty or the proxy");
	}
	if (rc == OK && d->base.port->event(d->base.port->ctx, ev) != OK)
		rc = E_NOMEM;
	if (rc != OK)
		refuse(a, m->id, rc, buf_bytes(&why));
}

static void on_claim(struct agent *a, const struct msg *m)
{
	struct agents *d = a->door;
	struct msg reply = { .type = MSG_REPLY, .id = m->id };
	struct buf why;
	int rc = OK;

	buf_init(&why, &d->base.arena.as_mem);
	if (agent_key(a))
		rc = agents_limits_offer(agent_key(a), &m->resource, 1, &why);
	reply.text = buf_bytes(&why);
	if (rc == OK)
		rc = claims_put(&d->claims, m, listener_now(&d->base),
				&reply.text);
	if (rc == OK)
		reply.text = BYTES("");
	reply.err = (uint64_t)-rc;
	agent_send(a, &reply);
}

const char agents_key_is_gone[] =
	"the application's key was revoked or has expired; put another one "
	"into the key file";

/* Releases 0.9.0 and 0.10.0 state the same level, so only the version tells them apart. */
static bool is_too_old(const struct msg *hello)
{
	if (hello->level == LEVEL_OLDEST)
		return bytes_equal(hello->version, BYTES("0.9.0"));
	return hello->level != LEVEL_UNSTATED && hello->level < LEVEL_OLDEST;
}

static int on_msg(struct agent *a, const struct msg *m, struct bytes body,
		  const char **why)
{
	struct agents *d = a->door;
	struct event ev;
	int rc;

	/* Also a ping: an agent that did not notice that its connection is a
	 * new one learns it from nothing else while it is idle. */
	if (!a->conn.up && m->type != MSG_HELLO) {
		answer(a, MSG_HELLO_WANTED, m->id);
		return OK;
	}
	if (m->type == MSG_HELLO && is_too_old(m)) {
		turn_away(
			a, m, E_VERSION,
			"this agent is older than 0.10.0; upgrade it through 0.10.0, as the changelog describes");
		return OK;
	}
	if (!door_lead(d->base.port).ours)
		return a->conn.up ? OK : agent_refer(a, m->level, body);
	if (!agent_id_good(&a->conn.id, d->base.port->auth,
			   listener_wall(&d->base))) {
		agent_bye(a, E_DENIED, agents_key_is_gone);
		return OK;
	}
	if (m->type == MSG_PING) {
		if (!door_lead(d->base.port).stale)
			answer(a, MSG_PONG, m->id);
		return OK;
	}
	if (m->type == MSG_CLAIM) {
		on_claim(a, m);
		return OK;
	}
	rc = event_of_msg(&ev, m, a->conn.peer, stream_address(a->conn.stream),
			  why);
	if (rc != OK)
		return rc;
	if (m->type == MSG_HELLO)
		on_hello(a, m, &ev);
	else if (m->type == MSG_BRANCH_DONE)
		(void)d->base.port->event(d->base.port->ctx,
					  &ev); /* lost: asked again */
	else
		on_request(a, m, &ev);
	return OK;
}

static const char *why_undecodable(int err)
{
	switch (err) {
	case E_VERSION:
		return "a message of another protocol version";
	case E_LIMIT:
		return "a list longer than allowed";
	case E_NOMEM:
		return "the coordinator is out of memory";
	default:
		return "a message that cannot be decoded";
	}
}

int agent_hear(struct agent *a, struct bytes body, const char **why)
{
	struct agents *d = a->door;
	struct msg m;
	int rc;

	arena_reset(&d->base.arena);
	rc = msg_decode(&m, &d->base.arena.as_mem, body);
	if (rc != OK) {
		*why = why_undecodable(rc);
		return rc;
	}
	d->base.messages_in++;
	a->conn.heard_ms = listener_now(&d->base);
	return on_msg(a, &m, body, why);
}

int agent_on_input(void *ctx, struct stream *s, struct bytes in, size_t *used)
{
	struct agent *a = stream_data(s);
	struct agents *d = ctx;
	const char *why = "";
	int rc = OK;

	while (rc == OK && !stream_closing(s)) {
		struct bytes body;
		size_t n;

		rc = sp_take(&a->sp, in, &n, &body, &why);
		in.data += n;
		in.len -= n;
		*used += n;
		if (rc == OK)
			rc = a->held.len > 0 ? agent_hold(a, body)
					     : agent_hear(a, body, &why);
	}
	if (rc == OK || rc == E_AGAIN)
		return OK;
	d->base.malformed++;
	LOG_WARN("malformed input from an agent", LOG_U("peer", a->conn.peer),
		 LOG_S("address", stream_address(s)), LOG_S("error", why));
	agent_bye(a, rc, why);
	return OK;
}
