#ifndef RM_AGENT_DUTY_H
#define RM_AGENT_DUTY_H

/*
 * Reports a background duty that keeps failing: in the log, and as the agent's problem, which
 * the coordinator turns into the incident failing_agents.
 *
 * A duty keeps failing once all of its attempts in ten seconds have failed, and at least two.
 * One thread at a time uses a duty.
 */

#include "rm-agent/agent.h"

/* Set the first three members, whose texts are borrowed, and leave the rest zero. */
struct duty {
	struct treaty *t; /* NULL: only the log is told */
	const char *resource;
	const char *what;
	uint64_t report_due_ms; /* 0: the last attempt succeeded */
	bool reported;
};

/* Notes the result of an attempt; treaty_last_error() explains a failure. Note OK before the
 * duty goes away. */
void duty_note(struct duty *d, int rc);

#endif
