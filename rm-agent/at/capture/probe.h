#ifndef RM_AGENT_AT_CAPTURE_PROBE_H
#define RM_AGENT_AT_CAPTURE_PROBE_H

/*
 * The client's side of reads that wait; capture/reads/wait.sql has the steps.
 * All codes are those of at_run_statement().
 */

#include "rm-agent/at/session/run.h"

/* Follows a statement for which probe_before() has set *due. */
#define PROBE_AFTER BYTES("SELECT treaty_at.after_read()::pg_catalog.text")

/* In its place, for a statement that can run again. "true": drop its rows, and repeat the steps. */
#define PROBE_AFTER_OR_REPEAT                                                  \
	BYTES("SELECT treaty_at.after_read_or_repeat()::pg_catalog.text")

/* Whether one statement may scan a table. It errs towards yes. */
bool probe_is_needed(struct bytes text);

/* Appends the oids that the application has declared for the parameters, as an array's literal. */
void probe_put_types(struct buf *out, const struct at_run *run);

/* Appends an array of the parameters' texts, which names them $2, $3…, and copies them to `params`.
 * False if only the server can render one of them. */
bool probe_put_values(struct buf *sql, const struct at_run *run,
		      struct value *params);

/* Waits for the present holders of the statement's rows. The local transaction has joined. */
MUST_CHECK int probe_before(struct treaty_at *at, struct at_run *run,
			    struct bytes text, bool *due);

/* The same after the statement's error, whose result it leaves alone. Codes as db_exec(). */
MUST_CHECK int probe_again(struct treaty_at *at, const struct at_run *run,
			   struct bytes text);

/* Refuses a text whose rows or error go straight to the client, unless the session has opted out.
 * `why` has the reason and a remedy. */
MUST_CHECK int probe_refuse_copy(struct treaty_at *at, const char *why);

/* For a locking text whose rows stream: capture must search its whole tables. */
MUST_CHECK int probe_note_unplanned(struct treaty_at *at);

#endif
