#ifndef RM_AGENT_DB_QUEUE_WORDS_H
#define RM_AGENT_DB_QUEUE_WORDS_H

/*
 * Recognizes an outbox or a job table by its name and its columns' names.
 * treaty_at.queue_sign() is the same rule for capture, with the same words.
 */

#include "undo/table.h"

/* "its name" or "its columns", or NULL if the table looks like neither. */
const char *queue_words_sign(const struct table *t);

#endif
