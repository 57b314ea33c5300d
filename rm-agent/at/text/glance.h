#ifndef RM_AGENT_AT_TEXT_GLANCE_H
#define RM_AGENT_AT_TEXT_GLANCE_H

/*
 * Looks at the words of SQL without parsing it. The searches also look into strings and
 * comments, so they err towards yes. bypass.h classifies a whole text.
 *
 * Pure.
 */

#include "base/buf.h"
#include "base/dialect.h"
#include "sqlparse/sql.h"

/* The text from its first word on, behind blanks, comments, "(" and ";". An
 * executable comment of MySQL is not skipped. */
struct bytes glance_skip(enum dialect dialect, struct bytes sql);

/* Whether the text starts with one of the words, in any case. NULL ends them. */
bool glance_starts(struct bytes sql, const char *const *words);

/* Whether the word occurs anywhere, in any case. */
bool glance_contains(struct bytes sql, const char *word);

/* The same for a name that stands between other characters than those of names. */
bool glance_mentions(struct bytes sql, struct bytes name);
/* PostgreSQL: whether the statement is a COPY that transfers data to or from the client. */
bool glance_copies_with_client(struct bytes sql);

/* PostgreSQL's locking clauses. A foreign key's check locks as FOR KEY SHARE does. */
enum row_locks {
	ROW_LOCKS_NONE,
	ROW_LOCKS_STRONG,    /* FOR UPDATE, FOR NO KEY UPDATE or FOR SHARE */
	ROW_LOCKS_KEY_SHARE, /* FOR KEY SHARE, and maybe the others */
};
enum row_locks glance_row_locks(struct bytes sql);

/* Whether a locking clause has NOWAIT. This one ignores strings and comments. */
bool glance_has_nowait(enum sql_dialect dialect,
		       const struct sql_options *options, struct bytes sql);

/* False if the text is certain to leave alone what names mean, how SQL is
 * parsed and which constraints and triggers apply. */
bool glance_may_change_session(enum dialect dialect, struct bytes sql);

/* True if the text is certain to change nothing but settings that
 * targets_verify() compares. */
bool glance_only_sets(enum dialect dialect, struct bytes sql);

/* glance_may_change_session() for a PostgreSQL query that is known to call set_config(). */
bool glance_may_set_config(struct bytes sql);

/* MySQL: whether the text may set an isolation level below REPEATABLE READ. */
bool glance_may_lower_isolation(enum dialect dialect, struct bytes sql);

/* MySQL: whether the text may prepare or deallocate a statement by name. */
bool glance_may_prepare(enum dialect dialect, struct bytes sql);

#endif
