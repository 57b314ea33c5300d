#ifndef TC_HOST_LOOP_IMPL_H
#define TC_HOST_LOOP_IMPL_H

/*
 * The loop's inside: loop.c turns it, loop_port.c is what doors may ask of it,
 * loop_load.c begins it, loop_group.c makes it one of several.
 */

#include "tc/door/http/bulk/bulk_job.h"
#include "tc/host/busy_poll.h"
#include "tc/host/group/watch.h"
#include "tc/host/loop.h"
#include "tc/host/telemetry/metrics.h"
#include "tc/host/telemetry/outlets.h"
#include "tc/host/telemetry/trend.h"
#include "tc/host/turn.h"

#define WATCHED_MAX 12

struct watched {
	int fd;
	void (*ready)(void *ctx, int fd);
	void *ctx;
};

/* Giving the lead of the group to another node. */
struct parting {
	bool on;           /* nothing new is begun */
	char next[256];    /* to whom; "": anybody */
	uint64_t until_ms; /* for the last answers */
	uint64_t over_ms;  /* for the store, which may be silent */
	bool gone;         /* it is done: .lead says where to */
	struct door_lead lead;
};

struct loop {
	const struct mem *mem;
	const struct config *config;
	struct core *core;
	struct store *store;
	uint64_t epoch;
	int epoll;
	struct busy_poll busy_poll;

	struct door_port port;
	struct door doors[DOORS];
	bool has[DOORS];
	bool ready[DOORS]; /* something arrived, or more was waiting */
	struct watched watched[WATCHED_MAX];
	size_t n_watched;

	struct bulk_jobs jobs;
	struct turn turn;
	uint64_t now_ms;
	uint64_t wall_ms;
	bool announce; /* rows up to turn.seq are durable: tell the core */
	uint64_t announce_seq;
	bool syncing;      /* the disk is busy with a batch; others wait */
	bool syncing_rows; /* … that has any; else it is a sign of life */
	uint64_t syncing_seq;
	struct door_kept kept; /* changes that are not the core's */
	uint64_t syncing_kept;
	void (*on_kept)(void *ctx);
	void *on_kept_ctx;
	struct recall questions[STORE_LOOKUP_MAX]; /* being looked up */
	size_t n_questions;
	uint64_t recall_warn_ms;
	struct store_stats before; /* that batch, or the last one */
	uint64_t batch_us;
	uint64_t retry_due_ms; /* a step found no memory; UINT64_MAX */
	uint64_t quiet_due_ms; /* housekeeping; UINT64_MAX */
	uint64_t house_ms;     /* when it was done last */

	enum host_state state;
	bool closing;
	uint64_t drain_until_ms;
	uint64_t look_due_ms;
	uint64_t tick_every_ms, tick_due_ms;
	void (*tick)(void *ctx);
	void *tick_ctx;

	struct watch *watch; /* NULL: in no group */
	uint64_t sent_ms;    /* when the last turn left, by its clock */
	struct parting parting;

	int broken;
	struct buf why;

	uint64_t began_ms;
	struct outlets outlets;
	struct registrar *registrar; /* borrowed; NULL: no registry */
	uint64_t wall_us;
	struct metrics metrics;
	struct trend trend;
	struct core_census census;
	uint64_t census_due_ms;
};

/* Step the core, and take what it wants done into the turn. Errors of
 * core_step(). */
int loop_step(struct loop *l, struct event *ev);
/* Rows that are not the core's, for the next batch. E_NOMEM ends the loop. */
MUST_CHECK int loop_keep(struct loop *l, const struct effect *effects,
			 size_t n);
/* After the store's load. E_IO or E_LIMIT. */
MUST_CHECK int loop_watch_store(struct loop *l);
/* There is work: housekeeping waits. */
void loop_put_off_house(struct loop *l);
void loop_read_clocks(struct loop *l);
/* Call the tick if it is due. */
void loop_tick(struct loop *l);

/* Let the doors send. True: they have nothing left. */
bool loop_flush_doors(struct loop *l);

/* loop_group.c; fine without a group */
bool loop_may_speak(const struct loop *l);
uint64_t loop_sign_due_ms(const struct loop *l);
void loop_batch_sent(struct loop *l);
void loop_batch_stored(struct loop *l);
bool loop_parted(const struct loop *l, bool idle);
/* When that may change by itself. */
uint64_t loop_part_due_ms(const struct loop *l);
/* False: no other node could lead. */
bool loop_move_to_any(struct loop *l);

/* loop_recall.c */
/* Steps the core with the answers of a lookup that is done. */
void loop_take_answers(struct loop *l);
/* Begins a lookup if the core has questions. True: it is done, and no fd will say so. */
bool loop_ask_store(struct loop *l);

/* loop_port.c */
void loop_port_init(struct loop *l);

#endif
