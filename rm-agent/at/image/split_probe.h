#ifndef RM_AGENT_AT_IMAGE_SPLIT_PROBE_H
#define RM_AGENT_AT_IMAGE_SPLIT_PROBE_H

/*
 * Runs a table's probe in two parts on MariaDB and MySQL, so that all tables share the slow one.
 *
 * The server reads all its foreign keys to find those that reference one table. The same scan
 * gives a checksum of the whole list, and while that stays, so does every table's part. A
 * resource therefore scans once in CACHE_EXPIRY_MS.
 *
 *  - A check counts from the start of that scan, so no fact is believed for longer.
 *  - It only confirms. After a difference, or without an answer, the whole probe decides.
 */

#include "rm-agent/at/image/work.h"
#include "rm-agent/at/session/wait.h"

/* The caller has set shared->checking. The description was true at *true_ms or later; 0: it is not
 * confirmed. Codes as db_exec(), with the connection's error. */
MUST_CHECK int split_probe_confirm(struct work *w, struct at_wait *wait,
				   struct shared_table *shared,
				   uint64_t *true_ms);

#endif
