#ifndef TC_CORE_MESSAGE_H
#define TC_CORE_MESSAGE_H

/*
 * The back-check of a message: its producer is silent, so somebody is asked
 * whether its local transaction was committed. Also the two requests that only a
 * message takes: a reservation in the order of its keys, and a cancellation.
 */

#include "tc/core/model.h"

extern const struct job_hooks message_job;
extern const struct kind_hooks message_kind;

/* RQ_RESERVE and RQ_CANCEL. One unit each: OK or E_NOMEM. */
MUST_CHECK int handle_reserve(struct core *c, const struct request *rq);
MUST_CHECK int handle_cancel(struct core *c, const struct request *rq);

/* What a cancellation would still drop of a submitted message. */
enum cancellable message_cancellable(const struct core *c, const struct gtx *g);

/* A full backlog or share refused one of its deliveries. */
void message_refused(struct core *c, struct gtx *g);

#endif
