#ifndef TC_CORE_MESSAGE_H
#define TC_CORE_MESSAGE_H

/*
 * The back-check of a message: its producer is silent, so somebody is asked
 * whether its local transaction was committed. Also the cancellation of a delayed
 * message.
 */

#include "tc/core/model.h"

extern const struct job_hooks message_job;
extern const struct kind_hooks message_kind;

/* RQ_CANCEL. One unit: OK or E_NOMEM. */
MUST_CHECK int handle_cancel(struct core *c, const struct request *rq);

#endif
