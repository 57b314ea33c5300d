#include "base/os/clock.h"
#include "base/os/thread.h"
#include "tc/host/group/watch_impl.h"

#include "base/log.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include <sys/eventfd.h>

#define ROSTER_INTERVAL_MS UINT64_C(2000)
#define FRESH_MS 100 /* a poll this recent is good enough for a redirect */
#define QUERY_OVERDUE_MS 1000 /* after this, redirects use the last poll */
#define PROBE_MS         200  /* the probe's connect timeout */

#define REPLICA_LATE_MS  1000 /* a shorter wait for a replica is not reported */
#define REPLICA_DOUBT_MS 2500 /* see is_replica_wait() */
#define CLOCK_SLACK_MS   100 /* a smaller error of the clock is not corrected */
#define CLOCK_WARN_MS    2000

uint64_t watch_clock(void)
{
	return clock_read_us(CLOCK_BOOTTIME) / 1000;
}

static void lock(struct watch *w)
{
	(void)pthread_mutex_lock(&w->lock);
}

static void unlock(struct watch *w)
{
	(void)pthread_mutex_unlock(&w->lock);
}

/* ---- the thread, which holds the lock except during queries ---- */

static void notify_loop(struct watch *w)
{
	(void)eventfd_write(w->fd, 1);
}

/* These two release the lock around a query, which may block. */
static void begin_query(struct watch *w)
{
	w->query_start_ms = watch_clock();
	unlock(w);
}

static void end_query(struct watch *w)
{
	lock(w);
	w->query_start_ms = 0;
}

static void copy_address(char to[NODE_ADDRESS_MAX], struct bytes from)
{
	size_t n = from.len < NODE_ADDRESS_MAX ? from.len : 0;

	if (n > 0)
		memcpy(to, from.data, n);
	to[n] = '\0';
}

/* Logs each new reason why the store cannot be queried, and once that it can again. */
static void note_error(struct watch *w, int rc)
{
	if (rc != OK && (rc != w->err ||
			 !bytes_equal(buf_bytes(&w->error),
				      bytes_of(store_group_error(w->group))))) {
		buf_clear(&w->error);
		buf_put_text(&w->error, store_group_error(w->group));
		LOG_WARN("cannot read the cluster's leader from the store",
			 LOG_S("code", err_name(rc)),
			 LOG_S("error", buf_text(&w->error)));
	} else if (rc == OK && w->err != OK) {
		log_write(LOG_LEVEL_INFO, "the group's store answers again",
			  NULL, 0);
	}
	w->err = rc;
	if (rc != OK)
		w->replica_wait_ms = 0; /* unknown */
}

/* Call it before the lease gets the view's batch. */
static void note_replica(struct watch *w, const struct group_view *v)
{
	bool late = v->replica_wait_ms >= REPLICA_LATE_MS &&
		    v->batch == w->lease.batch;

	if (late && w->replica_wait_ms == 0)
		LOG_WARN("the store's commits wait for a synchronous replica; "
			 "bring one back, or promote one",
			 LOG_U("waited_ms", v->replica_wait_ms));
	else if (!late && w->replica_wait_ms > 0)
		log_write(LOG_LEVEL_INFO,
			  "the store's commits no longer wait for a replica",
			  NULL, 0);
	w->replica_wait_ms = late ? v->replica_wait_ms : 0;
	w->reports_wait = late && v->put_node_waits;
	if (late)
		w->progress_ms =
			watch_clock(); /* no lease runs out: see may_refresh_roster() */
}

/* Changes the offset only when a measurement disproves it, so that the network's jitter
 * does not reach the timestamps. */
static void note_clock(struct watch *w, const struct group_view *v)
{
	int64_t old = watch_clock_offset_ms(w), offset = v->clock_offset_ms;
	int64_t slack = v->clock_error_ms + CLOCK_SLACK_MS;

	if (llabs(offset - old) <= slack)
		return;
	if (llabs(offset) <= slack)
		offset = 0;
	atomic_store_explicit(&w->clock_offset_ms, offset,
			      memory_order_relaxed);
	if (llabs(offset) >= CLOCK_WARN_MS &&
	    llabs(offset - old) >= CLOCK_WARN_MS)
		LOG_WARN("this machine's clock differs from the database's; "
			 "transactions follow the database's",
			 LOG_U(offset < 0 ? "ahead_ms" : "behind_ms",
			       (uint64_t)llabs(offset)));
}

static void note_leader(struct watch *w, const struct group_view *v)
{
	bool changed = !bytes_equal(bytes_of(w->leader.node), v->leader) ||
		       v->epoch != w->lease.epoch;

	copy_address(w->leader.node, v->leader);
	copy_address(w->leader.agents, v->agents);
	copy_address(w->leader.http, v->http);
	if (changed && v->epoch > 0)
		LOG_INFO("another coordinator leads the group",
			 LOG_B("node", v->leader), LOG_B("address", v->agents),
			 LOG_U("epoch", v->epoch));
}

/* True if the lease was released to this node or to any node. It is also free if it
 * belongs to a dead earlier process of this node, since node names are unique. */
static bool is_lease_available(const struct watch *w,
			       const struct group_view *v)
{
	if (v->released)
		return v->next.len == 0 || bytes_equal(v->next, w->self.name);
	return v->epoch > 0 && !v->session &&
	       bytes_equal(v->leader, w->self.name);
}

/* Detects a live leader with this node's name. An earlier process of this node could add
 * at most the one batch that it had in flight. */
static bool has_duplicate_node_name(const struct watch *w,
				    const struct group_view *v)
{
	return v->session && !v->ours && v->epoch == w->lease.epoch &&
	       v->batch > w->first_batch + 1 &&
	       bytes_equal(v->leader, w->self.name);
}

/* Such a node could not load the store, so it must not delay a failover by trying. */
static bool has_other_coordinator_name(const struct watch *w,
				       const struct group_view *v)
{
	return v->coordinator.len > 0 && w->coordinator.len > 0 &&
	       !bytes_equal(v->coordinator, w->coordinator);
}

/* False if this node's configuration conflicts with the cluster. Sets w->err. */
static bool check_membership(struct watch *w, const struct group_view *v)
{
	bool wrong_coordinator = has_other_coordinator_name(w, v);

	if (!wrong_coordinator && !has_duplicate_node_name(w, v))
		return true;
	w->err = wrong_coordinator ? E_INVALID : E_CONFLICT;
	buf_clear(&w->error);
	if (wrong_coordinator)
		buf_printf(
			&w->error,
			"this cluster's transactions belong to coordinator %.*s, but this node is configured as %.*s; set coordinator = %.*s on every node",
			(int)v->coordinator.len, v->coordinator.data,
			(int)w->coordinator.len, w->coordinator.data,
			(int)v->coordinator.len, v->coordinator.data);
	else
		buf_printf(
			&w->error,
			"the cluster's leader is also named \"%.*s\"; give each node a unique name (setting node)",
			(int)w->self.name.len, w->self.name.data);
	return false;
}

static void note_progress(struct watch *w, const struct group_view *v)
{
	if (v->epoch != w->lease.epoch)
		w->first_batch = v->batch;
	if (v->epoch != w->lease.epoch || v->batch != w->lease.batch)
		w->progress_ms = watch_clock();
}

/* A short wait may be the start of an outage, which then grows long and renews progress_ms. Later
 * it is an ordinary commit, of an application that shares the database. */
static bool is_replica_wait(const struct watch *w, const struct group_view *v)
{
	return v->replica_wait_ms > 0 &&
	       watch_clock() < w->progress_ms + REPLICA_DOUBT_MS;
}

static enum lease_action take_epoch(struct watch *w, uint64_t epoch,
				    uint64_t batch)
{
	uint64_t taken = 0;
	int rc;

	LOG_INFO("taking over the group", LOG_U("epoch", epoch + 1),
		 LOG_U("turn", batch), LOG_S("from", w->leader.node));
	begin_query(w);
	rc = store_group_take(w->group, epoch, batch, w->self.name, &taken);
	end_query(w);
	if (rc == OK) {
		w->epoch = taken;
		return lease_on_event(&w->lease, LEASE_EV_TAKEN);
	}
	if (rc == E_CONFLICT)
		return lease_on_event(&w->lease, LEASE_EV_RACE_LOST);
	note_error(w, rc);
	return lease_on_event(&w->lease, LEASE_EV_POLL_FAILED);
}

static void poll_leader(struct watch *w)
{
	struct lease_poll s = { .query_start_ms = watch_clock() };
	struct group_view v;
	enum lease_action action;
	int rc;

	w->poll_now = false;
	begin_query(w);
	rc = store_group_query(w->group, &v);
	s.now_ms = watch_clock();
	s.gone = rc == OK && v.epoch > 0 && !v.session &&
		 probe_refused(&w->probe, PROBE_MS);
	/* Also probe a leader that died before this node started. */
	if (rc == OK && (v.session || !w->probe.address[0]))
		probe_set(&w->probe, v.agents, s.now_ms);
	end_query(w);
	note_error(w, rc);
	if (rc != OK) {
		lease_on_poll_failure(&w->lease, watch_clock());
		return;
	}
	s.epoch = v.epoch;
	s.batch = v.batch;
	s.lease_ms = v.lease_ms;
	s.ours = v.ours;
	s.released = is_lease_available(w, &v);
	note_replica(w, &v);
	note_clock(w, &v);
	note_progress(w, &v);
	s.replica_wait = is_replica_wait(w, &v);
	if (!check_membership(w, &v)) {
		lease_on_poll_failure(&w->lease, watch_clock());
		return;
	}
	if (!v.ours)
		note_leader(w, &v);
	action = lease_on_poll(&w->lease, &s);
	if (action == LEASE_TAKE)
		action = take_epoch(w, v.epoch, v.batch);
	else if (action == LEASE_LOAD)
		w->epoch = v.epoch;
	if (action == LEASE_LOAD)
		w->roster_due_ms =
			0; /* publish this node's addresses at once */
}

/* Publishes this node's status and reads that of the others. */
static void refresh_roster(struct watch *w)
{
	static const char *const states[LEASE_STATES] = {
		"standby", "taking over", "loading", "leader", "stopping"
	};
	struct roster *spare = &w->rosters[!w->newest];
	enum group_copies replication = COPIES_NONE;
	struct group_view v = { .batch = w->lease.batch };
	int rc;

	w->self.state = bytes_of(states[w->lease.state]);
	w->self.seen_batch = w->lease.batch;
	begin_query(w);
	rc = store_group_query(w->group, &v);
	/* A blocked write would keep this thread from reporting the replica wait. */
	if (rc == OK &&
	    !(v.put_node_waits && v.replica_wait_ms >= REPLICA_LATE_MS))
		rc = store_group_put_node(w->group, &w->self);
	if (rc == OK)
		rc = roster_read(spare, w->group, watch_clock());
	if (rc == OK)
		rc = store_group_copies(w->group, &replication);
	end_query(w);
	w->roster_due_ms = watch_clock() + ROSTER_INTERVAL_MS;
	if (w->lease.state !=
	    LEASE_STANDBY) /* a standby's next poll reports it */
		note_error(w, rc);
	if (rc != OK)
		return;
	w->newest = !w->newest;
	if (w->lease.state != LEASE_STANDBY) {
		note_replica(w, &v);
		note_clock(w, &v);
		w->lease.batch = v.batch; /* for the status page */
	}
	w->replication = replication;
	w->replication_known = true;
}

/* A slow refresh would restart the lease timer (lease.h), so a standby skips it while
 * the lease is running out. */
static bool may_refresh_roster(const struct watch *w)
{
	if (w->lease.state != LEASE_STANDBY)
		return true;
	/* The tables do not exist before the first leader. */
	return w->lease.epoch > 0 &&
	       watch_clock() < w->progress_ms + w->lease.lease_ms / 2;
}

static uint64_t next_wakeup_ms(const struct watch *w)
{
	uint64_t poll_due_ms = w->lease.state == LEASE_STANDBY
				       ? lease_next_poll_ms(&w->lease)
				       : UINT64_MAX;

	return may_refresh_roster(w) && w->roster_due_ms < poll_due_ms
		       ? w->roster_due_ms
		       : poll_due_ms;
}

static void wait_until(struct watch *w, uint64_t at_ms)
{
	uint64_t now = watch_clock();
	struct timespec ts;

	if (at_ms <= now)
		return;
	ts = clock_after_ms(at_ms - now);
	(void)pthread_cond_timedwait(&w->wake, &w->lock, &ts);
}

static void *election_thread(void *ctx)
{
	struct watch *w = ctx;

	lock(w);
	while (!w->stop) {
		uint64_t now = watch_clock();

		if (w->lease.state == LEASE_STANDBY &&
		    (w->poll_now || now >= lease_next_poll_ms(&w->lease))) {
			poll_leader(w);
			notify_loop(w);
		} else if (now >= next_wakeup_ms(w)) {
			refresh_roster(w);
			notify_loop(w);
		} else {
			wait_until(w, next_wakeup_ms(w));
		}
	}
	unlock(w);
	return NULL;
}

/* ---- life cycle ---- */

static int copy_config(struct watch *w, const struct election_config *c)
{
	struct group_node *self = &w->self;

	self->name = arena_bytes(&w->arena, bytes_of(c->node));
	self->agents = arena_bytes(&w->arena, bytes_of(c->agents));
	self->http = arena_bytes(&w->arena, bytes_of(c->http));
	self->version = arena_bytes(&w->arena, bytes_of(c->version));
	w->coordinator = arena_bytes(&w->arena, bytes_of(c->coordinator));
	return self->name.data && self->agents.data && self->http.data &&
			       self->version.data && w->coordinator.data
		       ? OK
		       : E_NOMEM;
}

/* Blocks all signals in the thread, because the event loop handles them. */
static int start_thread(struct watch *w)
{
	int rc;

	rc = thread_start(&w->thread, election_thread, w);
	w->started = rc == 0;
	return rc == 0 ? OK : E_IO;
}

int election_new(struct watch **out, const struct mem *mem,
		 struct store_group *group,
		 const struct election_config *config)
{
	struct watch *w = mem_alloc(mem, sizeof *w);
	int rc;

	if (!w) {
		store_group_close(group);
		return E_NOMEM;
	}
	w->mem = mem;
	w->group = group;
	arena_init(&w->arena, mem, 1024);
	buf_init(&w->error, mem);
	for (int i = 0; i < 2; i++)
		roster_init(&w->rosters[i], mem);
	(void)pthread_mutex_init(&w->lock, NULL);
	clock_cond_init(&w->wake);
	lease_init(&w->lease, config->lease_ms, watch_clock());
	w->self.lease_ms = config->lease_ms;
	w->lease.polled_ms = 0; /* poll at once */
	w->fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
	rc = copy_config(w, config);
	if (rc == OK)
		rc = w->fd < 0 ? E_IO : start_thread(w);
	if (rc != OK) {
		election_free(w);
		return rc;
	}
	*out = w;
	return OK;
}

static void stop_thread(struct watch *w)
{
	if (!w->started)
		return;
	lock(w);
	w->stop = true;
	(void)pthread_cond_signal(&w->wake);
	unlock(w);
	(void)pthread_join(w->thread, NULL);
	w->started = false;
}

void election_free(struct watch *w)
{
	if (!w)
		return;
	stop_thread(w);
	store_group_close(w->group);
	(void)pthread_cond_destroy(&w->wake);
	(void)pthread_mutex_destroy(&w->lock);
	for (int i = 0; i < 2; i++)
		roster_fini(&w->rosters[i]);
	buf_fini(&w->error);
	arena_fini(&w->arena);
	if (w->fd >= 0)
		(void)close(w->fd);
	mem_free(w->mem, w);
}

/* ---- called by the event loop ---- */

int64_t watch_clock_offset_ms(const struct watch *w)
{
	return atomic_load_explicit(&w->clock_offset_ms, memory_order_relaxed);
}

int election_fd(const struct watch *w)
{
	return w->fd;
}

void election_drain_fd(struct watch *w)
{
	eventfd_t n;

	(void)eventfd_read(w->fd, &n);
}

enum lease_state watch_state(struct watch *w)
{
	enum lease_state state;

	lock(w);
	state = w->lease.state;
	unlock(w);
	return state;
}

uint64_t election_epoch(struct watch *w)
{
	uint64_t epoch;

	lock(w);
	epoch = w->epoch;
	unlock(w);
	return epoch;
}

bool watch_is_settled(struct watch *w)
{
	bool settled;

	lock(w);
	settled = w->lease.state == LEASE_STANDBY &&
		  (w->err != OK ||
		   (w->lease.epoch > 0 &&
		    !bytes_equal(bytes_of(w->leader.node), w->self.name)));
	unlock(w);
	return settled;
}

int watch_refuses(struct watch *w, struct buf *error)
{
	int err;

	lock(w);
	err = w->err == E_CORRUPT || w->err == E_VERSION ||
			      w->err == E_CONFLICT || w->err == E_INVALID
		      ? w->err
		      : OK;
	if (err != OK)
		buf_put(error, buf_bytes(&w->error));
	unlock(w);
	return err;
}

void election_on_event(struct watch *w, enum lease_event event)
{
	lock(w);
	(void)lease_on_event(&w->lease, event);
	w->roster_due_ms = 0;
	(void)pthread_cond_signal(&w->wake);
	unlock(w);
}

uint64_t election_query_delay_ms(const struct watch *w, uint64_t now_ms)
{
	return w->query_start_ms > 0 &&
			       now_ms > w->query_start_ms + QUERY_OVERDUE_MS
		       ? now_ms - w->query_start_ms
		       : 0;
}

/* Fills in the leader's addresses on a standby. Needs the lock. */
static void find_leader(struct watch *w, uint64_t now, struct door_lead *out)
{
	bool late = election_query_delay_ms(w, now) > 0;
	bool fresh = now < w->lease.polled_ms + FRESH_MS;
	bool known = late || lease_has_leader(&w->lease, now);

	if (!fresh && !late) {
		w->poll_now = true;
		(void)pthread_cond_signal(&w->wake);
	}
	w->returned = w->leader;
	if (known && w->returned.http[0])
		out->http = w->returned.http;
	if (known && (fresh || late) && w->returned.agents[0])
		out->agents = w->returned.agents;
}

struct door_lead election_leader(struct watch *w)
{
	struct door_lead out = { .ours = false };
	uint64_t now = watch_clock();

	lock(w);
	out.epoch = w->lease.epoch;
	if (w->lease.state == LEASE_LEADER) {
		out.epoch = w->epoch;
		out.ours = true;
		out.sure = lease_holds(&w->lease, now);
		out.stale = lease_is_stale(&w->lease, now);
	} else if (w->lease.state == LEASE_STANDBY) {
		find_leader(w, now, &out);
	}
	unlock(w);
	return out;
}

void election_batch_sent(struct watch *w, uint64_t now_ms)
{
	lock(w);
	lease_sent(&w->lease, now_ms);
	unlock(w);
}

void election_batch_confirmed(struct watch *w, uint64_t sent_ms)
{
	lock(w);
	lease_confirmed(&w->lease, sent_ms);
	unlock(w);
}

uint64_t election_heartbeat_due_ms(struct watch *w)
{
	uint64_t now = watch_clock(), at;

	lock(w);
	at = lease_next_heartbeat_ms(&w->lease);
	unlock(w);
	return at > now ? at - now : 0;
}

bool election_holds_lease(struct watch *w)
{
	uint64_t now = watch_clock();
	bool holds;

	lock(w);
	holds = lease_holds(&w->lease, now);
	unlock(w);
	return holds;
}

bool election_lease_expired(struct watch *w)
{
	uint64_t now = watch_clock();
	bool expired;

	lock(w);
	expired = w->lease.state != LEASE_LEADER ||
		  lease_is_stale(&w->lease, now);
	unlock(w);
	return expired;
}

/* True for another standby that has reported recently. Needs the lock. */
static bool can_lead(const struct watch *w, const struct group_node *n)
{
	return roster_silent_ms(&w->rosters[w->newest], n, watch_clock()) <=
		       2 * ROSTER_INTERVAL_MS + w->lease.lease_ms &&
	       bytes_equal(n->state, BYTES("standby")) &&
	       !bytes_equal(n->name, w->self.name);
}

int election_can_transfer(struct watch *w, struct bytes node)
{
	const struct group_node *n;
	int rc;

	lock(w);
	n = roster_find(&w->rosters[w->newest], node);
	if (!n)
		rc = E_NOTFOUND;
	else
		rc = can_lead(w, n) ? OK : E_STATE;
	unlock(w);
	return rc;
}

struct bytes election_successor(struct watch *w)
{
	const struct roster *r;
	const struct group_node *best = NULL;

	lock(w);
	r = &w->rosters[w->newest];
	for (size_t i = 0; i < r->n; i++)
		if (can_lead(w, &r->nodes[i]) &&
		    (!best || r->nodes[i].silent_ms < best->silent_ms))
			best = &r->nodes[i];
	copy_address(w->returned.node, best ? best->name : BYTES(""));
	unlock(w);
	return bytes_of(w->returned.node);
}

struct door_lead election_node_address(struct watch *w, struct bytes node)
{
	const struct group_node *n;

	lock(w);
	n = roster_find(&w->rosters[w->newest], node);
	copy_address(w->returned.agents, n ? n->agents : BYTES(""));
	copy_address(w->returned.http, n ? n->http : BYTES(""));
	unlock(w);
	return (struct door_lead){
		.agents = w->returned.agents[0] ? w->returned.agents : NULL,
		.http = w->returned.http[0] ? w->returned.http : NULL,
	};
}

/* Retries, because the connection may still point to the failed database server. After
 * one lease, another node has taken over anyway. */
void election_report_lost_batches(struct watch *w)
{
	uint64_t end = watch_clock() + w->lease.lease_ms;
	int rc;

	stop_thread(w);
	if (w->epoch == 0 && w->lease.epoch == 0)
		return;
	w->self.state = BYTES("misses turns");
	do {
		rc = store_group_put_node(w->group, &w->self);
	} while (rc != OK && watch_clock() < end && clock_sleep_ms(50));
	if (rc != OK)
		LOG_WARN("cannot record the lost batches for the other nodes",
			 LOG_S("error", store_group_error(w->group)));
}

int election_transfer(struct watch *w, struct bytes next)
{
	stop_thread(w);
	return store_group_release(w->group, w->epoch, next);
}

void election_leave(struct watch *w)
{
	int rc = OK;

	stop_thread(w);
	w->self.state = BYTES("stopped");
	if (w->lease.state == LEASE_LOADING)
		rc = store_group_release(w->group, w->epoch, BYTES(""));
	if (w->err == OK && rc == OK)
		rc = store_group_put_node(w->group, &w->self);
	if (rc != OK)
		LOG_INFO(
			"cannot record this shutdown; the other nodes will detect it by timeout",
			LOG_S("error", store_group_error(w->group)));
}
