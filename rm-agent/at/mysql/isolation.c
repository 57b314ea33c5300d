#include "rm-agent/at/mysql/isolation.h"

#include "base/os/clock.h"
#include "rm-agent/at/text/bypass.h"
#include "rm-agent/at/text/glance.h"
#include "sqlparse/sql.h"

/* Whether the text only begins a transaction, and so starts no snapshot. */
static bool only_begins(struct bytes sql)
{
	return sql_same_name(SQL_MYSQL, sql, BYTES("BEGIN")) ||
	       sql_same_name(SQL_MYSQL, sql, BYTES("START TRANSACTION"));
}

void isolation_note(struct isolation *i, struct bytes sql, bool idle)
{
	static const char *const begins[] = { "BEGIN", "START", NULL };
	static const char *const ends[] = { "COMMIT", "ROLLBACK", NULL };
	static const char *const sets[] = { "SET", "/*", NULL };
	static const char *const for_session[] = { "SET SESSION ",
						   "SET @@SESSION.", NULL };
	static const char *const lowers_next[] = {
		"SET TRANSACTION ISOLATION LEVEL READ ", NULL
	};
	bool first = true;

	if (idle) {
		i->idle_ms = clock_ms();
		i->n_texts = i->snapshot_serial = 0;
	}
	if (!(idle && only_begins(sql)) && i->n_texts++ == 0)
		i->snapshot_us = clock_us();
	if (idle && (i->level == ISOLATION_LOWER || i->ended))
		i->level = ISOLATION_SESSION;
	/* A semicolon may be in a string, so only the first part can remove a doubt. */
	for (; (sql = glance_skip(DIALECT_MYSQL, sql)).len > 0; first = false) {
		const uint8_t *end = memchr(sql.data, ';', sql.len);
		const struct bytes part = { sql.data,
					    end ? (size_t)(end - sql.data)
						: sql.len };

		sql = (struct bytes){ sql.data + part.len, sql.len - part.len };
		i->ended = first && glance_starts(part, ends);
		if (glance_starts(part, sets)) {
			if (!glance_contains(part, "isolation"))
				continue;
			if (idle && first && glance_starts(part, lowers_next))
				i->level = ISOLATION_LOWER_NEXT;
			else if (idle && glance_starts(part, for_session) &&
				 (first || i->level == ISOLATION_SESSION))
				i->level = ISOLATION_SESSION;
			else
				i->level = ISOLATION_UNKNOWN;
			continue;
		}
		idle = false;
		if (i->level == ISOLATION_LOWER_NEXT)
			i->level = glance_starts(part, begins)
					   ? ISOLATION_LOWER
					   : ISOLATION_SESSION;
		else if (i->level == ISOLATION_LOWER &&
			 (bypass_classify(DIALECT_MYSQL, part) &
			  (BYPASS_BEGINS | BYPASS_ENDS)))
			i->level = ISOLATION_SESSION;
	}
}
