#ifndef RM_AGENT_MSG_PRODUCER_H
#define RM_AGENT_MSG_PRODUCER_H

/*
 * Answers the coordinator's check-backs; see treaty_msg_producer_add().
 */

#include "rm-agent/agent.h"
#include "rm-agent/db/db.h"

/* A local transaction of a message runs on `db`. If the handle answers for the message's
 * producer on connections of its own, those learn the credentials of `db`. */
void producer_learn_login(struct treaty *t, const char *resource,
			  const struct db *db);

#endif
