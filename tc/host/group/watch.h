#ifndef TC_HOST_GROUP_WATCH_H
#define TC_HOST_GROUP_WATCH_H

/*
 * A node's place in its group: a thread that looks at the shared store, takes over
 * when lease.h says so, and keeps the list of nodes; and what the loop asks and
 * tells of it.
 *
 *   watch_new(&w, mem, group, &config);
 *   …                       serve as a standby, until watch_state() is LOADING
 *   store_load()            of a store made with watch_epoch()
 *   election_on_event(w, LEASE_EV_LOADED);
 *   …                       lead, until the store refuses, or as long as one likes
 *   election_on_event(w, LEASE_EV_LOST);       or: election_transfer(w, next)
 *   watch_free(w);
 *
 * Rules
 * -----
 *  - All but watch_new(), election_transfer() and watch_free() return at once, however
 *    long the store takes to answer.
 *  - Everything here is the loop's; the thread is inside.
 *  - Who says hello to a standby makes it look at once, if it has not just done so:
 *    the agents of a leader that is gone find that out first.
 */

#include "tc/door/door.h"
#include "tc/host/group/lease.h"
#include "tc/store/remote/store_group.h"

struct watch;

struct watch_config {       /* copied */
	const char *node;   /* its name in the group */
	const char *agents; /* where others reach it: tcp://host:port */
	const char *http;   /* http://host:port, or "" */
	const char *version;
	const char *coordinator; /* the name in its xids, as the group has it */
	uint64_t lease_ms;
};

/* `group` belongs to it from now on, also when it fails. E_NOMEM, E_IO: no thread
 * or descriptor. */
MUST_CHECK int watch_new(struct watch **out, const struct mem *mem,
			 struct store_group *group,
			 const struct watch_config *config);
void watch_free(struct watch *w); /* NULL is fine */

/* Readable when something may have changed; watch_collect() makes it quiet. */
int watch_fd(const struct watch *w);
void watch_collect(struct watch *w);

enum lease_state watch_state(struct watch *w);
uint64_t watch_epoch(struct watch *w); /* ours, from LOADING on */
/* It is known that another node leads, or that the store does not say. */
bool watch_is_settled(struct watch *w);
/* OK, or why we must not take over as things are: E_CORRUPT, E_VERSION: the store's;
 * E_CONFLICT: another node has our name. *error. */
MUST_CHECK int watch_refuses(struct watch *w, struct buf *error);
struct door_lead watch_lead(struct watch *w); /* borrowed until the next call */
void election_on_event(struct watch *w, enum lease_event event);

/* ---- the leader's turns; see lease.h ---- */

uint64_t watch_clock(void); /* ms of CLOCK_BOOTTIME */
/* What to add to this machine's wall clock to get the database's. All nodes stamp and read
 * stored times by that one clock, so a failover shortens no delay or timeout. */
int64_t watch_clock_offset_ms(const struct watch *w);
void watch_sent(struct watch *w, uint64_t now_ms);
void watch_confirmed(struct watch *w, uint64_t sent_ms);
/* How long until an empty turn is due. */
uint64_t watch_sign_in(struct watch *w);
bool watch_holds(struct watch *w);
/* True unless this node leads and the store confirmed that within the last lease. Any
 * thread may call it. */
bool watch_is_expired(struct watch *w);

/* ---- operators ---- */

/* Could that node take over now? OK, E_NOTFOUND, or E_STATE: it is silent, or leads
 * already. */
MUST_CHECK int watch_can_move(struct watch *w, struct bytes node);
/* Who could take over now; no bytes: nobody. Borrowed until the next call. */
struct bytes watch_successor(struct watch *w);
/* Where that node can be reached; NULL: not known. Borrowed likewise. */
struct door_lead watch_address(struct watch *w, struct bytes node);
/* The store lost turns that this node saw: say so there, before anybody takes it
 * over. Not if it saw them in an earlier life: an operator may have accepted that they
 * are lost, and others go on. Nothing but watch_free() comes after it. */
void watch_warn(struct watch *w);
/* This node ends in order: nobody shall give it the lead, and if that has just come
 * it is free again. Likewise. */
void watch_leave(struct watch *w);
/* The last that is done with it: give the group up, when the store is closed. `next`
 * takes it at once; no bytes: whoever comes first. Errors of
 * store_group_release(). */
MUST_CHECK int election_transfer(struct watch *w, struct bytes next);

/* Where each other node answers HTTP; "": nowhere. */
void watch_nodes(struct watch *w, void (*each)(void *ctx, const char *http),
		 void *ctx);
/* What GET /api/v1/group answers; and metrics. */
void watch_write(struct watch *w, struct buf *out);
void watch_metrics(struct watch *w, struct buf *out);

#endif
