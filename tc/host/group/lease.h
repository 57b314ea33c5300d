#ifndef TC_HOST_GROUP_LEASE_H
#define TC_HOST_GROUP_LEASE_H

/*
 * Who leads a group of coordinators, as one of them sees it: when to take over,
 * and what a leader may still say.
 *
 *          still for the lease,            epoch
 *          released, or gone               taken            loaded
 *   STANDBY --------------------> TAKING --------> LOADING --------> LEADER
 *      ^                            |                 |                |
 *      '---- somebody was quicker --'                 '---> OVER <-----'
 *                                                      the store refuses,
 *                                                      or we gave it up
 *
 * Rules
 * -----
 *  - This says when to try. What keeps two leaders from doing harm is the store,
 *    which takes turns of the newest epoch only.
 *  - No clock of another machine counts: a leader is late when its turns stood
 *    still for `lease_ms` of our own time, while we looked. What happened while we
 *    could not look, or were suspended ourselves, counts for nothing: the store
 *    may have been away for everybody.
 *  - Nor does time count in which the store's commits wait for a replica: no node could
 *    write then, so none takes over, not even from a leader that is gone.
 *  - While a new lease is set on one node after the other, the longer one of ours and
 *    the leader's counts: it goes by its own.
 *  - A leader without work writes an empty turn each fifth of the lease.
 *  - What it answers from memory alone (is this row locked?) is true only as long
 *    as nobody else can lead. So such an answer leaves only if a turn that was
 *    sent less than three fifths of the lease ago was confirmed; asked when the
 *    answer is there, so that a pause before that does no harm.
 *  - Times are milliseconds of CLOCK_BOOTTIME, which counts a machine's sleep.
 *
 * Pure.
 */

#include "base/base.h"

enum lease_state {
	LEASE_STANDBY,
	LEASE_TAKING,  /* the next epoch is asked for */
	LEASE_LOADING, /* it is ours */
	LEASE_LEADER,
	LEASE_OVER,   /* for this process */
	LEASE_STATES, /* how many */
};

enum lease_event {
	LEASE_EV_LIVES,  /* looked: there is a leader, or may be */
	LEASE_EV_FREE,   /* looked: there is none */
	LEASE_EV_OURS,   /* looked: the epoch is the one that we asked for */
	LEASE_EV_BLIND,  /* the store did not answer, or lacks turns */
	LEASE_EV_TAKEN,  /* the store gave us the next epoch */
	LEASE_EV_BEATEN, /* somebody else was quicker */
	LEASE_EV_LOADED,
	LEASE_EV_LOST,  /* the store takes nothing of ours any more */
	LEASE_EV_GIVEN, /* we gave the group up */
	LEASE_EVENTS,   /* how many */
};

/* What is to be done. */
enum lease_action {
	LEASE_FORBIDDEN, /* a programming error: nothing can cause it */
	LEASE_WAIT,      /* look again at lease_look_at() */
	LEASE_TAKE,      /* ask for the next epoch */
	LEASE_LOAD,
	LEASE_LEAD, /* open the doors */
	LEASE_END,  /* answer nothing any more */
};

struct lease_rule {
	enum lease_action action;
	enum lease_state next;
};

struct lease_rule lease_rule(enum lease_state state, enum lease_event event);

/* What the store said. */
struct lease_sight {
	uint64_t asked_ms; /* before it was asked */
	uint64_t now_ms;   /* when it had answered */
	uint64_t epoch;    /* 0: nobody has ever led */
	uint64_t batch;
	uint64_t lease_ms; /* the leader's; 0: not known */
	bool ours;
	bool released; /* the leader gave it up, for us or for anybody */
	/* The leader has no session with the database, and where it listened
	 * connections are refused. */
	bool gone;
	bool replica_wait; /* a commit waits for the store's replica */
};

struct lease {
	enum lease_state state;
	uint64_t lease_ms;
	/* A standby's. */
	bool blind;
	uint64_t epoch, batch;
	uint64_t patience_ms; /* for how long they may stand still */
	uint64_t since_ms;    /* they stand still */
	uint64_t looked_ms;
	uint64_t gone_ms; /* since when the leader is; UINT64_MAX: it is not */
	/* The leader's: when the last turns that were sent and confirmed left. */
	uint64_t sent_ms;
	uint64_t confirmed_ms; /* UINT64_MAX: none yet */
};

void lease_init(struct lease *l, uint64_t lease_ms, uint64_t now_ms);

/* ---- a standby ---- */

/* When to look at the store next. */
uint64_t lease_look_at(const struct lease *l);
enum lease_action lease_saw(struct lease *l, const struct lease_sight *sight);
/* The store did not answer, or lacks turns that this node saw. */
void lease_blind(struct lease *l, uint64_t now_ms);
/* Anything but a sight. */
enum lease_action lease_hear(struct lease *l, enum lease_event event);
/* Is there a leader to send others to? If not, it will be known soon. */
bool lease_has_leader(const struct lease *l, uint64_t now_ms);

/* ---- the leader ---- */

void lease_sent(struct lease *l, uint64_t now_ms);
/* The store took what left at that time. */
void lease_confirmed(struct lease *l, uint64_t sent_ms);
/* When to write an empty turn, if nothing else is written before. */
uint64_t lease_sign_at(const struct lease *l);
/* May an answer leave that rests on no row? */
bool lease_holds(const struct lease *l, uint64_t now_ms);
/* Was the store silent for so long that another node may have taken over? */
bool lease_is_stale(const struct lease *l, uint64_t now_ms);

#endif
