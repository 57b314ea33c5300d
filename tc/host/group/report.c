#include "tc/host/group/watch_impl.h"

#include "base/json.h"
#include "base/metric.h"

#include <stdio.h>
#include <stdlib.h>

static const char *state_name(enum lease_state state)
{
	static const char *const names[LEASE_STATES] = {
		[LEASE_STANDBY] = "standby", [LEASE_TAKING] = "taking_over",
		[LEASE_LOADING] = "loading", [LEASE_LEADER] = "leader",
		[LEASE_OVER] = "stopping",
	};

	return names[state];
}

static const char *replication_name(const struct watch *w)
{
	static const char *const names[] = {
		[COPIES_NONE] = "none",
		[COPIES_LATER] = "asynchronous",
		[COPIES_AT_ONCE] = "synchronous",
	};

	return w->replication_known ? names[w->replication] : "unknown";
}

static bool is_leading(const struct watch *w)
{
	return w->lease.state == LEASE_LEADER ||
	       w->lease.state == LEASE_LOADING;
}

static struct bytes leader_name(const struct watch *w)
{
	return is_leading(w) ? w->self.name : bytes_of(w->leader.node);
}

/* The node's last reported state. A node that has not stopped is shown as "silent" if
 * its report is stale, or if it claims to lead while another node does. */
static struct bytes displayed_state(const struct watch *w,
				    const struct group_node *n,
				    uint64_t silent_ms)
{
	bool claims_lead = bytes_equal(n->state, BYTES("leader")) ||
			   bytes_equal(n->state, BYTES("loading"));

	if (bytes_equal(n->state, BYTES("stopped")) ||
	    bytes_equal(n->state, BYTES("misses turns")))
		return n->state;
	return (silent_ms > 2 * w->lease.lease_ms && !w->reports_wait) ||
			       (claims_lead &&
				!bytes_equal(n->name, leader_name(w)))
		       ? BYTES("silent")
		       : n->state;
}

static void put_nodes(const struct watch *w, struct json *j)
{
	const struct roster *r = &w->rosters[w->newest];
	uint64_t now = watch_clock();

	json_array(j, "nodes");
	for (size_t i = 0; i < r->n; i++) {
		const struct group_node *n = &r->nodes[i];
		uint64_t silent_ms = roster_silent_ms(r, n, now);

		json_object(j, NULL);
		json_text(j, "node", n->name);
		json_bool(j, "leads", bytes_equal(n->name, leader_name(w)));
		json_text(j, "state", displayed_state(w, n, silent_ms));
		json_text(j, "agents", n->agents);
		json_text_or_null(j, "http", n->http);
		json_text(j, "version", n->version);
		json_id(j, "seen_turn", n->seen_batch);
		json_number(j, "silent_ms", silent_ms);
		json_end(j);
	}
	json_end(j);
}

void election_each_peer(struct watch *w,
			void (*each)(void *ctx, const char *http), void *ctx)
{
	const struct roster *r;
	char http[NODE_ADDRESS_MAX];

	(void)pthread_mutex_lock(&w->lock);
	r = &w->rosters[w->newest];
	for (size_t i = 0; i < r->n; i++) {
		struct bytes from = r->nodes[i].http;

		if (from.len >= sizeof http ||
		    bytes_equal(r->nodes[i].name, w->self.name))
			continue;
		if (from.len > 0)
			memcpy(http, from.data, from.len);
		http[from.len] = '\0';
		each(ctx, http);
	}
	(void)pthread_mutex_unlock(&w->lock);
}

static void put_error(const struct watch *w, struct json *j)
{
	uint64_t late = election_query_delay_ms(w, watch_clock());
	char text[64];

	if (w->err != OK || late == 0) {
		json_text_or_null(j, "error",
				  w->err == OK ? BYTES("")
					       : buf_bytes(&w->error));
		return;
	}
	(void)snprintf(text, sizeof text, "no answer for %llu s so far",
		       (unsigned long long)late / 1000);
	json_text(j, "error", bytes_of(text));
}

void election_write_status(struct watch *w, struct buf *out)
{
	struct json j;

	(void)pthread_mutex_lock(&w->lock);
	json_init(&j, out);
	json_object(&j, NULL);
	json_text(&j, "node", w->self.name);
	json_text(&j, "state", bytes_of(state_name(w->lease.state)));
	json_text_or_null(&j, "leader", leader_name(w));
	json_id(&j, "epoch", is_leading(w) ? w->epoch : w->lease.epoch);
	json_id(&j, "turn", w->lease.batch);
	json_number(&j, "lease_ms", w->lease.lease_ms);
	json_text(&j, "replication", bytes_of(replication_name(w)));
	json_number(&j, "replica_wait_ms", w->replica_wait_ms);
	put_error(w, &j);
	put_nodes(w, &j);
	json_end(&j);
	(void)pthread_mutex_unlock(&w->lock);
}

static void put_gauge(struct buf *out, const char *name, uint64_t value,
		      const char *help)
{
	metric_head(out, name, METRIC_GAUGE, help);
	metric_put(out, name, NULL, value, 1);
}

static void put_gauge_ms(struct buf *out, const char *name, uint64_t ms,
			 const char *help)
{
	metric_head(out, name, METRIC_GAUGE, help);
	metric_put(out, name, NULL, ms, 1000);
}

void watch_metrics(struct watch *w, struct buf *out)
{
	const struct roster *r;
	uint64_t now = watch_clock(), n_alive = 0;

	(void)pthread_mutex_lock(&w->lock);
	r = &w->rosters[w->newest];
	for (size_t i = 0; i < r->n; i++)
		n_alive += roster_silent_ms(r, &r->nodes[i], now) <
			   2 * w->lease.lease_ms;
	put_gauge(out, "treaty_group_leader", lease_holds(&w->lease, now),
		  "1 if this node is the leader and its lease is valid.");
	put_gauge_ms(
		out, "treaty_group_failover_age_seconds",
		lease_holds(&w->lease, now) && w->lease.is_failover
			? 1 + now - w->lease.leads_since_ms
			: 0,
		"How long this node has led, if its predecessor failed instead of resigning; else 0.");
	put_gauge(out, "treaty_group_nodes", n_alive,
		  "Cluster nodes seen within twice the lease time.");
	put_gauge(out, "treaty_group_epoch",
		  is_leading(w) ? w->epoch : w->lease.epoch,
		  "Leadership epoch; increases with each new leader.");
	put_gauge(out, "treaty_group_replicated",
		  w->replication_known && w->replication == COPIES_AT_ONCE,
		  "1 if the store replicates synchronously.");
	put_gauge(out, "treaty_group_store_up",
		  w->err == OK && election_query_delay_ms(w, now) == 0,
		  "1 if this node can query the store for the leader.");
	put_gauge_ms(
		out, "treaty_group_replica_wait_seconds", w->replica_wait_ms,
		"How long a commit of the store has been waiting for a synchronous replica.");
	put_gauge_ms(
		out, "treaty_group_clock_skew_seconds",
		(uint64_t)llabs(watch_clock_offset_ms(w)),
		"Difference between this machine's clock and the database's.");
	(void)pthread_mutex_unlock(&w->lock);
}
