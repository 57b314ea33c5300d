#ifndef RM_AGENT_AT_CHECK_PRIVILEGES_H
#define RM_AGENT_AT_CHECK_PRIVILEGES_H

/*
 * The privileges that AT mode needs beyond those of the application's own
 * statements: to read and lock the images, and to undo each write that the user
 * may make.
 */

#include "rm-agent/at/check/survey.h"

/* Asks the database for t->granted and t->hides_rows. */
MUST_CHECK int privileges_read(struct survey *s, struct surveyed *t);

bool privileges_allow_writes(const struct surveyed *t);

/* Counts what the granted writes to `t` need, there and where they cascade. */
MUST_CHECK int privileges_need(struct survey *s, struct surveyed *t);

/* Adds to the report what is needed and not granted, the undo table included. */
MUST_CHECK int privileges_report(struct survey *s, const char *undo_table);

#endif
