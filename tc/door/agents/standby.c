#include "tc/door/agents/impl.h"

/*
 * A standby's side of the protocol. Agents that understand it are told who
 * leads; older ones have their connection closed, which makes them try their
 * next address. While it is not known who leads nobody is sent anywhere: what they
 * say is kept, and answered as soon as it is.
 */

#define HOLD_MS 300 /* between two pongs, which say: wait */

static const char not_leading[] =
	"not the leader of this group of coordinators";

int agent_hold(struct agent *a, struct bytes body)
{
	if (a->held.len == 0) {
		a->door->held++;
		stream_set_due(a->conn.stream,
			       listener_now(&a->door->base) + HOLD_MS);
	}
	buf_put_bytes(&a->held, body);
	return buf_error(&a->held);
}

void agent_release(struct agent *a)
{
	if (a->held.len > 0)
		a->door->held--;
	buf_fini(&a->held);
}

bool agent_hold_on(struct agent *a)
{
	const struct msg m = { .type = MSG_PONG };

	if (a->held.len == 0 || stream_closing(a->conn.stream))
		return false;
	agent_send(a, &m);
	stream_set_due(a->conn.stream, listener_now(&a->door->base) + HOLD_MS);
	return true;
}

static void send_on(struct agent *a, uint64_t level, const char *leader)
{
	const struct msg m = { .type = MSG_BYE,
			       .err = (uint64_t)-E_CLOSED,
			       .text = bytes_of(not_leading),
			       .leader = bytes_of(leader) };

	if (stream_closing(a->conn.stream))
		return;
	if (level != LEVEL_UNSTATED)
		agent_send(a, &m);
	connection_close(&a->conn, &a->door->base, not_leading);
}

int agent_refer(struct agent *a, uint64_t level, struct bytes hello)
{
	struct door_lead lead = door_lead(a->door->base.port);

	if (!lead.agents)
		return agent_hold(a, hello);
	send_on(a, level, lead.agents);
	return OK;
}

/* As if it all had come just now. */
static void replay_held_input(struct agent *a)
{
	struct buf held = a->held;
	struct reader r = reader_of(buf_bytes(&held));
	const char *why = "too much came before it was known who leads";
	int rc = OK;

	a->door->held--;
	buf_init(&a->held, a->door->base.mem);
	a->held.limit = held.limit;
	stream_set_due(a->conn.stream,
		       listener_now(&a->door->base) + a->door->config.hello_ms);
	while (rc == OK && reader_left(&r) > 0 &&
	       !stream_closing(a->conn.stream))
		rc = a->held.len > 0 ? agent_hold(a, read_bytes(&r))
				     : agent_hear(a, read_bytes(&r), &why);
	if (rc != OK)
		agent_bye(a, rc, why);
	buf_fini(&held);
}

void agents_look_who_leads(struct agents *d)
{
	struct door_lead lead = door_lead(d->base.port);
	bool resigned = d->led && !lead.ours;

	if (!lead.ours && !lead.agents)
		return; /* nowhere to go yet */
	d->led = lead.ours;
	if (d->held == 0 && !resigned)
		return;
	for (struct map_node *n = map_next(&d->base.connections, NULL); n;
	     n = map_next(&d->base.connections, n)) {
		struct agent *a = CONTAINER_OF(n, struct agent, conn.node);

		if (a->held.len > 0 && !stream_closing(a->conn.stream))
			replay_held_input(a);
		else if (resigned && a->conn.up)
			send_on(a, a->level, lead.agents);
	}
}
