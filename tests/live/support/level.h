#ifndef TESTS_LIVE_SUPPORT_LEVEL_H
#define TESTS_LIVE_SUPPORT_LEVEL_H

/*
 * The setup that the tests run on: the newest TREATY_COMPAT, with reads that wait.
 * LEVEL, READS and CAPTURE_NATIVE select another one, as in tests/live/script/level.py.
 */

#include <stdbool.h>

/* Sets TREATY_COMPAT as LEVEL says. It runs before main() in each program that links
 * live_servers; call it again after a test that has named its own level. */
void level_reset(void);

/* Sets TREATY_COMPAT, also for child processes. "unset" removes it. */
void level_set(const char *level);

/* Whether the current level has the behaviours that begin with `since`, such as "0.7". */
bool level_has(const char *since);

bool level_reads_wait(void);
bool level_is_native(void);

/* The variables that repeat this run's setup, each with a space after it; "" by default. */
const char *level_variables(void);

#endif
