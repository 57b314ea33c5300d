#ifndef RM_AGENT_AT_SESSION_TRUST_H
#define RM_AGENT_AT_SESSION_TRUST_H

/*
 * What a statement sets off beside its own rows, and who said that it may:
 * functions that write, and tables whose triggers or foreign keys do.
 *
 * Rules
 * -----
 *  - What the application named by treaty_at_trust_…() runs without a word.
 *    Everything else follows the option .triggers.
 *  - What the database says about a function, or a table or view that a statement
 *    reads, expires after CACHE_EXPIRY_MS. They can be replaced at any time, and
 *    a plain read has no round trip in which a check could ride along.
 */

#include "base/map.h"
#include "rm-agent/db/function.h"
#include "sqlparse/sql.h"

struct catalog_reason;
struct catalog_table;
struct treaty_at;
struct treaty_tx;

enum trusted { TRUSTED_FUNCTION, TRUSTED_TABLE };

struct trust {
	const struct mem *mem;
	bool calls_stored; /* MySQL: the present text calls a stored function */
	bool reads_view;   /* MySQL: it reads a view */
	enum function_reads reads; /* see function_search.reads */
	char locker
		[130]; /* a function or view of it that takes a lock; else empty */
	bool *used; /* optional: set whenever a lookup finds a trusted name */
	struct map names;     /* that the application gave */
	struct map functions; /* that the database was asked about */
	struct map relations; /* … and found to call nothing that writes */
	/* PostgreSQL: the latest statement calls code that may change settings. */
	bool runs_code;
	uint64_t code_runs; /* grows behind each such statement */
};

MUST_CHECK int trust_init(struct trust *t, const struct mem *mem);
void trust_fini(struct trust *t);
/* Withdraws every name. */
void trust_clear(struct trust *t);
/* What is known of functions may be wrong by now. */
void trust_forget_functions(struct trust *t);

/* `name` is "name" or "schema.name". OK or E_NOMEM. */
MUST_CHECK int trust_add(struct trust *t, enum trusted what, struct bytes name);

/* Iterates over the names of one kind. *cursor is NULL at first. */
bool trust_next(const struct trust *t, enum trusted what,
		struct map_node **cursor, struct bytes *name);

/* Whether the application has accepted the reason, by naming its table or its
 * function. */
bool trust_waives(const struct trust *t, const struct catalog_table *table,
		  const struct catalog_reason *r);

/* Whether the application has named it, with its schema or without. */
bool trust_has_function(const struct trust *t, struct bytes schema,
			struct bytes name);
bool trust_has_table(const struct trust *t, struct bytes schema,
		     struct bytes name);

/* May the functions that it calls, also through views and policies, run in a global transaction? OK,
 * E_UNSUPPORTED with the connection's error, or as db_exec(). */
MUST_CHECK int trust_check_calls(struct treaty_at *at,
				 const struct sql_statement *st);

MUST_CHECK int trust_check_script(struct treaty_at *at,
				  const struct sql_script *script);
/* After that check: refuses a text that takes a lock which would end before the decision of
 * `tx`, which may be NULL. */
MUST_CHECK int trust_check_locks(struct treaty_at *at,
				 const struct treaty_tx *tx);
/* Sets *t->used if the text names a trusted function, in any syntax. */
void trust_note_text(struct trust *t, struct bytes sql);
/* Whether trust_check_calls() is known to be OK without a query. If so, it may be left out. */
bool trust_knows_calls(struct trust *t, const struct sql_statement *st);

/* Notes that the previous statement has ended. True if the session's settings are due to be
 * compared: a function may have changed them, and on MySQL they include the grants. */
bool trust_doubts_settings(struct treaty_at *at);

/* Whether a call that trust_check_calls() has accepted may write. */
bool trust_lets_write(const struct trust *t, const struct sql_call *call);
/* Whether such a call may read tables. A trusted one counts only on MySQL, where its tables are
 * looked up; elsewhere it would wait for the whole database. */
bool trust_call_may_read(const struct treaty_at *at,
			 const struct sql_call *call);
bool trust_calls_reader(const struct treaty_at *at,
			const struct sql_statement *st);

#endif
