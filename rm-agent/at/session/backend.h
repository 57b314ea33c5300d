#ifndef RM_AGENT_AT_SESSION_BACKEND_H
#define RM_AGENT_AT_SESSION_BACKEND_H

/*
 * What the engine leaves to each database: mostly the checks by which its server confirms the
 * engine's predictions. postgres/, mysql/ and sqlite/ each fill one table, and no stage of the
 * engine includes them. Differences that are only data are in text/server.h.
 *
 * An operation may be NULL, unless it is marked as required. One that returns a code has the
 * codes of at_run_statement(), and sets the connection's error.
 */

#include "rm-agent/at/session/run.h"

struct agent_conflict;
struct column;
struct savepoint;
struct selection;
struct sql_script;
struct sql_statement;
struct statement_check;
struct treaty_tx;
struct work;

/* What the checks need of the open transaction, even after its global one is unbound. */
enum backend_watch {
	WATCH_NOTHING,
	WATCH_END,   /* it must not commit without them */
	WATCH_READS, /* each statement must go through the engine alone */
};

enum backend_note {
	NOTE_BEGINNING, /* at_begin() and at_commit(), which have no text */
	NOTE_COMMITTING,
	NOTE_REWINDING, /* before the application's ROLLBACK TO or RELEASE */
	NOTE_OUTSIDE,   /* before a statement of protect/outside.h */
	NOTE_BARRIER, /* an unseen transaction has begun with one, at waits.snapshot_us */
	NOTE_STATEMENT_ENDED,
	NOTE_WAIVER_ENDS, /* before local.waived is cleared */
	NOTE_IMAGES_DROPPED,
	NOTE_TRANSACTION_ENDED,
};

/* The server's counters before a statement. */
struct server_counts {
	bool taken;
	size_t n_items; /* of the undo record */
	uint64_t n[8];
};

struct backend {
	size_t state_size; /* of treaty_at.backend_state, which starts as all zero */

	/* ---- the session ---- */
	void (*attach)(struct treaty_at *at);
	/* Required. Reads again what is stale, before the text is parsed. */
	int (*refresh)(struct treaty_at *at, struct bytes sql);
	void (*note)(struct treaty_at *at, enum backend_note note);
	enum backend_watch (*watches)(const struct treaty_at *at);
	/* A catalog query shows the state at this time, or later. With this operation,
	 * connections share their checks of functions and views. */
	uint64_t (*catalog_ms)(const struct treaty_at *at);

	/* ---- texts outside the engine ---- */
	bool (*needs_engine)(struct treaty_at *at, struct bytes sql);
	void (*passed_by)(struct treaty_at *at,
			  struct bytes sql); /* not in a proxy */
	void (*note_bypass)(struct treaty_at *at, unsigned effects);

	/* ---- a text, in this order ---- */
	/* Calls `body`, which judges and runs it. */
	int (*around_text)(struct treaty_at *at, struct at_run *run,
			   int (*body)(struct treaty_at *at,
				       struct at_run *run));
	/* Unless *text is empty, the caller runs it in place of run->sql. */
	int (*rewrite)(struct treaty_at *at, const struct at_run *run,
		       const struct sql_script *script, struct bytes *text);
	/* Before and after trust_check_calls(). `tx` may be NULL. */
	int (*before_calls)(struct treaty_at *at,
			    const struct sql_script *script,
			    struct treaty_tx *tx);
	int (*after_calls)(struct treaty_at *at,
			   const struct sql_script *script,
			   struct treaty_tx *tx);
	/* Whether a proxy must leave a read to the engine, which holds its result back. */
	bool (*holds_read)(const struct treaty_at *at);
	/* Required. Runs a text that is predicted to need no image. */
	int (*run_as_is)(struct work *w);
	/* Required. protect_read() for a locking read. */
	int (*run_locking_read)(struct work *w);

	/* ---- PREPARE and EXECUTE ---- */
	int (*prepare)(struct treaty_at *at, struct at_run *run,
		       const struct sql_script *script);
	bool (*executes)(const struct at_run *run,
			 const struct sql_statement *st);
	/* Protects the prepared text as if it had been sent itself; the script may be freed
	 * meanwhile. With `declined`, an EXECUTE that its text cannot replace is not refused:
	 * *declined is set, nothing has run, and the script is still valid. */
	int (*execute)(struct treaty_at *at, struct at_run *run,
		       const struct sql_script *script, bool *declined);

	/* ---- a write or locking read, from the outside in ---- */
	/* In autocommit; see postgres/one_trip.h. */
	int (*write_in_one_trip)(struct work *w,
				 struct agent_conflict *conflict);
	int (*before_write)(struct work *w);
	/* It has ended with `rc`, and added the record's items from `first` on. */
	int (*after_write)(struct work *w, size_t first, int rc);
	/* Around one write whose target is known, or a locking read. After a failure of the second,
	 * the caller must roll the statement back. */
	int (*before_statement)(struct work *w, struct server_counts *before);
	int (*after_statement)(struct work *w,
			       const struct server_counts *before);
	/* After a write has succeeded or broken a constraint; see read/wait_keys.h and
	 * postgres/duplicate.h. */
	int (*check_named_keys)(struct work *w, uint64_t began_us,
				struct agent_conflict *conflict);
	/* Before a read runs: keeps in *check what collect_reads() could not find afterwards. */
	int (*collect_early_reads)(const struct work *w,
				   struct statement_check *check);
	/* Required. Puts the lock keys and scans of a statement that has run into at->local.keys. There
	 * are none if it has one table, and names no more rows than the `n_locked` that have a check of
	 * their own. */
	int (*collect_reads)(const struct work *w, uint64_t n_locked,
			     struct statement_check *check);
	/* Required. Whether the read that has just run saw a snapshot which a second run would see
	 * too. May run a query. */
	int (*keeps_snapshot)(struct work *w, bool *keeps);
	/* May change the form of write/selection.h, before and after the image query. */
	int (*plan_selection)(struct work *w, struct selection *s);
	int (*judge_selection)(struct work *w, struct selection *s, int rc);
	/* Directly before it runs. *text is as for at_run.run, and may be replaced. */
	int (*before_run)(struct work *w, struct bytes *text);
	/* Directly after it has succeeded. */
	int (*after_run)(struct work *w);

	/* ---- Treaty's own queries ---- */
	int (*before_locking)(
		struct work *w);         /* rows, by a query outside w->ahead */
	void (*line_up)(struct work *w); /* may add a query to w->ahead */
	void (*collect)(struct work *w); /* w->ahead has run */
	void (*before_evaluation)(
		struct work *w); /* of the statement's views and functions */
	/* Whether a read without locks should be avoided, even at the cost of a lock. */
	bool (*prefers_locks)(const struct treaty_at *at);
	/* Whether a locking read of a missing key may lock its gap. May run a query. */
	int (*may_lock_gaps)(struct work *w, bool *may);
	/* Whether a parameter compares with the column as this string does; see image/lift.h. */
	bool (*lifts_string)(const struct column *c, struct bytes text);

	/* ---- the local transaction ---- */
	void (*begun)(struct treaty_at *at,
		      struct bytes sql); /* empty: by at_begin() */
	/* `to` is NULL for a savepoint that the engine has not seen. */
	void (*rolled_back)(struct treaty_at *at, const struct savepoint *to);
	/* May add to the statements that precede COMMIT: the undo record's INSERTs, or none. */
	int (*before_commit)(struct treaty_at *at, struct db_stmt **stmts,
			     size_t *n);
	/* One of them has failed. E_UNSUPPORTED if db_error() is the refusal of a check. */
	int (*explain_commit)(struct treaty_at *at);
};

/* Calls an operation that may be NULL, which gives 0: OK, false or WATCH_NOTHING. */
#define BACKEND(at, op, ...)                                                   \
	((at)->backend->op ? (at)->backend->op(__VA_ARGS__) : 0)
/* The same for one without a result. */
#define BACKEND_DO(at, op, ...)                                                \
	((at)->backend->op ? (at)->backend->op(__VA_ARGS__) : (void)0)

extern const struct backend postgres_backend, mysql_backend, sqlite_backend;

#endif
