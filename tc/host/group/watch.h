#ifndef TC_HOST_GROUP_WATCH_H
#define TC_HOST_GROUP_WATCH_H

/*
 * Runs the leader election for this node. A thread polls the shared store, takes over
 * when lease.h allows it, and maintains the node list.
 *
 *   election_new(&w, mem, group, &config);
 *   …               serve as a standby until watch_state() is LEASE_LOADING
 *   store_load()    on a store opened with election_epoch()
 *   election_on_event(w, LEASE_EV_LOADED);
 *   …               lead until fenced, or until stepping down
 *   election_on_event(w, LEASE_EV_LOST);    or election_transfer(w, next)
 *   election_free(w);
 *
 * Rules
 * -----
 *  - Only the functions that start or stop the thread can block on the store.
 *  - The event loop's thread calls these functions, unless noted otherwise.
 *  - An agent's hello makes a standby poll at once, unless it just did, because agents
 *    are the first to notice a dead leader.
 */

#include "tc/door/door.h"
#include "tc/host/group/lease.h"
#include "tc/store/remote/store_group.h"

struct watch;

struct election_config {    /* copied */
	const char *node;   /* this node's name */
	const char *agents; /* advertised address: tcp://host:port */
	const char *http;   /* http://host:port, or "" */
	const char *version;
	const char *coordinator; /* the name in the cluster's xids */
	uint64_t lease_ms;
};

/* Takes ownership of `group`, even on failure. E_NOMEM; E_IO if the thread or its
 * eventfd cannot be created. */
MUST_CHECK int election_new(struct watch **out, const struct mem *mem,
			    struct store_group *group,
			    const struct election_config *config);
void election_free(struct watch *w); /* accepts NULL */

/* Readable when the state may have changed, until election_drain_fd(). */
int election_fd(const struct watch *w);
void election_drain_fd(struct watch *w);

enum lease_state watch_state(struct watch *w);
uint64_t election_epoch(struct watch *w); /* valid from LEASE_LOADING on */
/* True once a standby has found another leader, or has failed to query the store. */
bool watch_is_settled(struct watch *w);
/* OK, or the reason why this node must not take over, with *error. E_CORRUPT or
 * E_VERSION: the store is unusable. E_CONFLICT: duplicate node name. E_INVALID: wrong
 * coordinator name. */
MUST_CHECK int watch_refuses(struct watch *w, struct buf *error);
struct door_lead election_leader(
	struct watch *w); /* borrowed until the next call */
void election_on_event(struct watch *w, enum lease_event event);

/* ---- lease renewal; see lease.h ---- */

uint64_t watch_clock(void); /* ms of CLOCK_BOOTTIME */
/* What to add to this machine's wall clock to get the database's. All nodes stamp and read
 * stored times by that one clock, so a failover shortens no delay or timeout. */
int64_t watch_clock_offset_ms(const struct watch *w);
void election_batch_sent(struct watch *w, uint64_t now_ms);
void election_batch_confirmed(struct watch *w, uint64_t sent_ms);
/* The time until the next empty batch is due. */
uint64_t election_heartbeat_due_ms(struct watch *w);
bool election_holds_lease(struct watch *w);
/* True unless this node leads and the store confirmed that within the last lease. Any
 * thread may call it. */
bool election_lease_expired(struct watch *w);

/* ---- operators ---- */

/* Checks that the node could take over now. E_NOTFOUND; E_STATE if it is unresponsive or
 * not a standby. */
MUST_CHECK int election_can_transfer(struct watch *w, struct bytes node);
/* A node that could take over now, or empty. Borrowed until the next call. */
struct bytes election_successor(struct watch *w);
/* The node's addresses, NULL where unknown. Borrowed until the next call. */
struct door_lead election_node_address(struct watch *w, struct bytes node);
/* Stops the thread and records in the store that it has lost batches, before another
 * node takes over. Records nothing if only an earlier process saw them, because an
 * operator may have accepted that loss. Only election_free() may follow. */
void election_report_lost_batches(struct watch *w);
/* Stops the thread and records a clean shutdown, so that no transfer chooses this node.
 * Releases an epoch that it has just won. Only election_free() may follow. */
void election_leave(struct watch *w);
/* Stops the thread and releases leadership; close the store first. `next` takes over at
 * once, or any node if it is empty. Returns the errors of store_group_release(). */
MUST_CHECK int election_transfer(struct watch *w, struct bytes next);

/* Calls `each` with every other node's HTTP address, or "" if it has none. */
void election_each_peer(struct watch *w,
			void (*each)(void *ctx, const char *http), void *ctx);
/* Write the body of GET /api/v1/group, and the cluster's metrics. */
void election_write_status(struct watch *w, struct buf *out);
void watch_metrics(struct watch *w, struct buf *out);

#endif
