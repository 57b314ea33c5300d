#ifndef TC_HOST_GROUP_LEASE_H
#define TC_HOST_GROUP_LEASE_H

/*
 * The leader election's state machine on one node. It decides when a standby takes over,
 * and when a leader may answer from memory.
 *
 *          lease expired or released,      epoch
 *          or leader dead                  taken            loaded
 *   STANDBY --------------------> TAKING --------> LOADING --------> LEADER
 *      ^                            |                 |                |
 *      '------- race lost ----------'                 '---> OVER <-----'
 *                                                     fenced or released
 *
 * Rules
 * -----
 *  - The lease only decides when to attempt a takeover. Safety comes from the store,
 *    which accepts batches from the newest epoch only.
 *  - Only the local clock is used. A lease expires when this node has observed no new
 *    batch for `lease_ms`. Time in which it could not poll, or was suspended, does not
 *    count, because the store may have been down for all nodes.
 *  - Nor does time count in which the store's commits wait for a replica. No node can
 *    write then, so none takes over, even from a dead leader.
 *  - During a rolling change of the setting, a standby applies the longer of its own
 *    lease and the leader's.
 *  - An idle leader writes an empty batch as a heartbeat every 0.2 x lease.
 *  - An answer from memory, such as a lock check, is valid only while no other node can
 *    lead. It requires a confirmed batch that was sent within the last 0.6 x lease. The
 *    check runs after the answer is computed, so an earlier pause is harmless.
 *  - Times are milliseconds of CLOCK_BOOTTIME, which includes suspend.
 *
 * Pure.
 */

#include "base/base.h"

enum lease_state {
	LEASE_STANDBY,
	LEASE_TAKING,  /* requesting the next epoch */
	LEASE_LOADING, /* owns the epoch, and loads the store */
	LEASE_LEADER,
	LEASE_OVER,   /* final */
	LEASE_STATES, /* the count */
};

enum lease_event {
	LEASE_EV_HELD,        /* poll: a leader may be alive */
	LEASE_EV_FREE,        /* poll: there is no leader */
	LEASE_EV_OURS,        /* poll: this node owns the epoch */
	LEASE_EV_POLL_FAILED, /* the store is down or has lost batches */
	LEASE_EV_TAKEN,       /* the store granted the next epoch */
	LEASE_EV_RACE_LOST,   /* another node took it first */
	LEASE_EV_LOADED,
	LEASE_EV_LOST,     /* the store rejects this node's writes */
	LEASE_EV_RELEASED, /* this node stepped down */
	LEASE_EVENTS,      /* the count */
};

/* The caller's next step. */
enum lease_action {
	LEASE_FORBIDDEN, /* an impossible transition */
	LEASE_WAIT,      /* poll again at lease_next_poll_ms() */
	LEASE_TAKE,      /* request the next epoch */
	LEASE_LOAD,
	LEASE_LEAD, /* start serving requests */
	LEASE_END,  /* stop serving requests */
};

struct lease_rule {
	enum lease_action action;
	enum lease_state next;
};

struct lease_rule lease_rule(enum lease_state state, enum lease_event event);

/* The result of polling the store. */
struct lease_poll {
	uint64_t query_start_ms;
	uint64_t now_ms; /* when the result arrived */
	uint64_t epoch;  /* 0: there has never been a leader */
	uint64_t batch;
	uint64_t lease_ms; /* the leader's; 0: not known */
	bool ours;
	bool released; /* to this node, or to any node */
	/* The leader has no database session, and its address refuses connections. */
	bool gone;
	bool replica_wait; /* a commit waits for the store's replica */
};

struct lease {
	enum lease_state state;
	uint64_t lease_ms;
	/* Standby state. */
	bool poll_failed;
	uint64_t epoch, batch;
	uint64_t timeout_ms;       /* the longer of the two leases */
	uint64_t stalled_since_ms; /* when epoch or batch last changed */
	uint64_t polled_ms;
	uint64_t gone_ms; /* when the leader was found dead, or UINT64_MAX */
	bool is_failover; /* the last leader did not resign */
	uint64_t
		leads_since_ms; /* the send time of the first confirmed batch */
	/* Leader state: the send times of the last sent and last confirmed batch. */
	uint64_t sent_ms;
	uint64_t confirmed_ms; /* UINT64_MAX: none yet */
};

void lease_init(struct lease *l, uint64_t lease_ms, uint64_t now_ms);

/* ---- a standby ---- */

uint64_t lease_next_poll_ms(const struct lease *l);
enum lease_action lease_on_poll(struct lease *l, const struct lease_poll *poll);
/* Records that the store did not respond, or lacks batches that this node has seen. */
void lease_on_poll_failure(struct lease *l, uint64_t now_ms);
/* Applies an event other than a poll result. */
enum lease_action lease_on_event(struct lease *l, enum lease_event event);
/* True if there is a leader to redirect clients to. Otherwise the election settles soon. */
bool lease_has_leader(const struct lease *l, uint64_t now_ms);

/* ---- the leader ---- */

void lease_sent(struct lease *l, uint64_t now_ms);
/* Records that the store confirmed the batch sent at `sent_ms`. */
void lease_confirmed(struct lease *l, uint64_t sent_ms);
/* When an empty batch is due, unless another batch is written first. */
uint64_t lease_next_heartbeat_ms(const struct lease *l);
/* True if the leader may answer from memory. */
bool lease_holds(const struct lease *l, uint64_t now_ms);
/* True if no batch was confirmed for a whole lease, so another node may have taken over. */
bool lease_is_stale(const struct lease *l, uint64_t now_ms);

#endif
