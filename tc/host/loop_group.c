#include "tc/host/loop_impl.h"

#include "base/log.h"

/*
 * The loop as one of a group's: what the doors ask of the group, the leader's signs
 * of life, and how it gives the lead to another node.
 */

#define PART_MS 300 /* for the last answers to leave */
#define SILENT_MS                                                              \
	1000 /* the store does not answer: nothing can be given away */

static struct door_lead port_lead(void *ctx)
{
	struct loop *l = ctx;

	if (l->parting.gone)
		return l->parting.lead;
	return election_leader(l->watch);
}

static void port_group(void *ctx, struct buf *out)
{
	election_write_status(((struct loop *)ctx)->watch, out);
}

static void port_nodes(void *ctx,
		       void (*each)(void *each_ctx, const char *http),
		       void *each_ctx)
{
	election_each_peer(((struct loop *)ctx)->watch, each, each_ctx);
}

static int port_move(void *ctx, struct bytes node)
{
	struct loop *l = ctx;
	int rc = store_waits_ms(l->store) > SILENT_MS
			 ? E_CLOSED
			 : election_can_transfer(l->watch, node);

	if (rc == OK)
		loop_move(l, node);
	return rc;
}

static void on_news(void *ctx, int fd)
{
	(void)fd;
	election_drain_fd(ctx);
}

int loop_join(struct loop *l, struct watch *watch)
{
	l->watch = watch;
	l->port.lead = port_lead;
	l->port.group = port_group;
	l->port.nodes = port_nodes;
	l->port.move = port_move;
	return loop_watch(l, election_fd(watch), on_news, watch);
}

/* ---- the leader ---- */

/* What leaves may rest on memory alone. So it waits while the store does not answer:
 * somebody else may have taken over. */
bool loop_may_speak(const struct loop *l)
{
	return !l->watch || election_holds_lease(l->watch);
}

uint64_t loop_sign_due_ms(const struct loop *l)
{
	return l->watch && !l->syncing
		       ? l->now_ms + election_heartbeat_due_ms(l->watch)
		       : UINT64_MAX;
}

void loop_batch_sent(struct loop *l)
{
	if (!l->watch)
		return;
	l->sent_ms = watch_clock();
	election_batch_sent(l->watch, l->sent_ms);
}

void loop_batch_stored(struct loop *l)
{
	if (l->watch)
		election_batch_confirmed(l->watch, l->sent_ms);
}

/* ---- giving it up ---- */

void loop_move(struct loop *l, struct bytes next)
{
	struct event ev = { .type = EV_HAND_OVER };
	struct parting *p = &l->parting;

	REQUIRE(next.len < sizeof p->next);
	if (next.len > 0)
		memcpy(p->next, next.data, next.len);
	p->next[next.len] = '\0';
	if (loop_step(l, &ev) != OK)
		LOG_WARN("out of memory: transactions without a branch are not "
			 "handed over, and count as rolled back",
			 LOG_S("to", p->next));
	p->on = true;
	p->until_ms = l->now_ms + PART_MS;
	p->over_ms = p->until_ms + l->config->drain_ms;
	LOG_INFO("transferring leadership", LOG_S("to", p->next));
}

/* What is unfinished goes on there, so nobody need wait for it here. */
bool loop_move_to_any(struct loop *l)
{
	struct bytes next = election_successor(l->watch);

	if (next.len > 0)
		loop_move(l, next);
	return next.len > 0;
}

/* Everything that was begun is in the store, and its answers have left. If the store
 * does not answer, those who asked will ask again. */
bool loop_parted(const struct loop *l, bool idle)
{
	if (l->now_ms >= l->parting.over_ms)
		return true;
	return l->parting.on && !l->syncing && l->turn.rows.n == 0 &&
	       !l->announce &&
	       ((l->turn.out.n == 0 && idle) ||
		l->now_ms >= l->parting.until_ms);
}

uint64_t loop_part_due_ms(const struct loop *l)
{
	return l->now_ms < l->parting.until_ms ? l->parting.until_ms
					       : l->parting.over_ms;
}

bool loop_moves(const struct loop *l, struct bytes *next)
{
	*next = bytes_of(l->parting.next);
	return l->parting.on;
}

void loop_part(struct loop *l, const char *agents, const char *http)
{
	uint64_t until = l->now_ms + PART_MS;

	l->parting.gone = true;
	l->parting.lead = (struct door_lead){ .agents = agents, .http = http };
	while (l->now_ms < until && !loop_flush_doors(l))
		;
}
