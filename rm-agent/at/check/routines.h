#ifndef RM_AGENT_AT_CHECK_ROUTINES_H
#define RM_AGENT_AT_CHECK_ROUTINES_H

/*
 * Finds the application's functions and procedures whose calls the engine refuses.
 */

#include "rm-agent/at/check/survey.h"

/* Fills the report's .routines. Codes as db_exec(). */
MUST_CHECK int routines_report(struct survey *s);

#endif
