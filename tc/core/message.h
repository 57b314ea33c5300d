#ifndef TC_CORE_MESSAGE_H
#define TC_CORE_MESSAGE_H

/*
 * The back-check of a message: its producer is silent, so somebody is asked
 * whether its local transaction was committed.
 */

#include "tc/core/model.h"

extern const struct job_hooks message_job;
extern const struct kind_hooks message_kind;

#endif
