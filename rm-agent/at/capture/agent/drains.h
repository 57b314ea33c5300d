#ifndef RM_AGENT_AT_CAPTURE_AGENT_DRAINS_H
#define RM_AGENT_AT_CAPTURE_AGENT_DRAINS_H

/*
 * The queries that name and list drains (capture/ddl/drain.sql).
 *
 * A drain's name describes it, so that needs no upgrade of the database's functions:
 *
 *   ID PID@HOST START_MS BACKEND_PID ROLE
 *
 * A drain of 0.6 is named by its ID alone.
 */

/* Completes the first two words, and returns the name as a literal. */
#define CAPTURE_DRAIN_NAME                                                               \
	"SELECT pg_catalog.quote_literal(pg_catalog.concat_ws(' ', $1::pg_catalog.text," \
	" (extract(epoch FROM pg_catalog.clock_timestamp()) * 1000)::pg_catalog.int8,"   \
	" pg_catalog.pg_backend_pid(), session_user))"

/* The running drains, oldest first. The columns are enum drain_field of base/wire/waiters.h. */
#define CAPTURE_DRAINS                                                                                                      \
	"SELECT pg_catalog.split_part(key, ' ', 1) AS id,"                                                                  \
	" (extract(epoch FROM pg_catalog.clock_timestamp()) * 1000)::pg_catalog.int8 - word[2]::pg_catalog.int8 AS age_ms," \
	" word[4] AS role, word[3] AS pid, word[1] AS process"                                                              \
	" FROM pg_catalog.jsonb_each_text(nullif(treaty_at.settings() -> 'drains', 'null')),"                               \
	" pg_catalog.regexp_match(key, '^[^ ]+ ([^ ]+) ([0-9]{1,18}) ([0-9]+) (.*)$') word"                                 \
	" WHERE pg_catalog.clock_timestamp() < value::pg_catalog.timestamptz ORDER BY word[2], key"

#endif
