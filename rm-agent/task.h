#ifndef RM_AGENT_TASK_H
#define RM_AGENT_TASK_H

/*
 * A command of the coordinator, from its arrival until it is answered.
 *
 *   waits -> running -> gone
 *                |
 *                +----> answered later -> gone
 *
 * Rules
 * -----
 *  - All functions want the handle's lock.
 *  - A task that is answered later stays where it is until both its handler
 *    has returned and somebody has answered it.
 *  - A branch has one task that counts. Beside it there may be forgotten ones:
 *    answered by nobody until the coordinator asked again.
 */

#include "rm-agent/runner.h"

/* The time-out of a coordinator that does not say it. */
#define TASK_TIMEOUT_MS 30000

struct task {
	struct list link; /* on the queue, or unlinked once it runs */
	struct map_node node;
	struct arena arena; /* of the texts, and of what the handler keeps */
	struct treaty *t;
	uint64_t id; /* the coordinator's newest for this command */
	bool running;
	bool alone;           /* commit_many() has left it to run() */
	bool later;           /* somebody will call agent_answer() */
	bool answered;        /* … has, while the handler ran */
	bool forgotten;       /* the coordinator has asked again */
	bool closed;          /* on no map: nobody is told any more */
	uint64_t patience_ms; /* until then the coordinator waits */
	uint64_t sent_ms;     /* the command with .id was sent no earlier */
	struct bytes xid;
	struct agent_command command;
};

/* A copy of the command, on no list; NULL: no memory. */
struct task *task_new(struct treaty *t, const struct msg *m);
void task_free(struct runner *r, struct task *k);
void task_insert(struct runner *r, struct task *k);
/* The one that counts, or NULL. */
struct task *task_find(const struct runner *r, struct bytes xid,
		       uint64_t branch);

/* Its handler has been called. */
bool task_begun(const struct task *k);
/* It is to be answered later, and the coordinator waits no more. */
bool task_forgotten(const struct task *k);

/* The coordinator has sent the command again, and this task will answer it. */
void task_renew(struct task *k, const struct msg *m);

/* The handler has returned and will have it answered by nobody else. */
void task_take_back(struct treaty *t, struct task *k);
/* Nobody will hear the answers that are still to come. */
void tasks_close(struct treaty *t);

#endif
