#ifndef RM_AGENT_AT_SESSION_LOCAL_H
#define RM_AGENT_AT_SESSION_LOCAL_H

/*
 * The local transaction of a wrapped connection: its state, its images and its savepoints.
 * commit.h ends it as a branch of the global transaction.
 *
 * Only local.c assigns the members that struct local marks so, and tests/tidy checks that.
 */

#include "rm-agent/agent.h"
#include "rm-agent/at/session/local_state.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/pending.h"
#include "undo/lock_keys.h"
#include "undo/record.h"

#include <treaty/at.h>

/* SQLite: the branch is registered and its undo rows are written, but a reader kept the COMMIT
 * from its end, or the RELEASE was no commit. */
enum local_seal { SEAL_NONE, SEAL_CURRENT, SEAL_OUTDATED };

struct savepoint {
	char name[64];
	size_t n_items, n_kept;
};

/* A lock of a locking read; see kept_locks.h. */
struct kept_lock {
	struct bytes key;
	enum kept_kind {
		KEPT_FOR_SHARE,
		KEPT_FOR_UPDATE,
		KEPT_REFERENCED
	} kind;
};

/* A value of a constraint that a statement frees, takes or relies on. */
struct value_lock {
	struct bytes key;
	struct bytes schema; /* of the table that has the value */
	size_t item;         /* of the record */
	bool shared;
};

/* What the server knows of a local transaction under capture. */
struct capture_local {
	bool has_joined; /* at any time since it began */
	bool is_current; /* it is in the global transaction .serial, or with 0 in none */
	uint64_t serial;
	/* A hash of the arguments of the enter_outside() that is in effect, or 0. */
	uint64_t entry;
	bool was_guarded; /* a statement without an xid, at any time since it began */
	bool is_marked; /* with that: treaty.strict is off */
	bool wrote;     /* false: not known to have written */
	bool probes; /* its join has found treaty.reads set; see capture/probe.h */
	bool hooked; /* and the extension's hook active, so no probe or wait is sent */
	/* With .probes: what the join has found for GATED_SURROUNDINGS, or "" if that is too long. */
	char surroundings[256];
	enum row_locks cursors; /* of those that it has declared */
	enum row_locks copied;  /* of a COPY, whose wait is due at the commit */
	/* When capture_admit() has passed its last text, or 0 if no error of that must wait. */
	uint64_t admitted_us;
};

struct local {
	/* Assigned by local.c alone: */
	enum local_state state;
	enum local_seal seal;
	uint64_t serial; /* of the global transaction; 0: none */
	bool images;     /* .record is in use */
	bool wrote;      /* something unprotected was written in it */
	/* A savepoint was set outside a global transaction, so before all images. */
	bool saved_outside;
	bool by_savepoint; /* SQLite: begun by SAVEPOINT */

	bool waived; /* it uses trusted code, which may write anything, so it is not checked */
	/* BYPASS_SETS and BYPASS_ALTERS, for what has been changed in it and may be taken back. */
	unsigned revocable;
	struct pending_work
		*pending; /* from an explicit one's first write on */
	struct arena arena;
	struct bytes home; /* whose row it has locked; see home_joined() */
	struct record record;
	struct capture_local capture;
	uint64_t blocked_reads;    /* a bit set; see image/side_read.h */
	uint64_t trial_updates;    /* the engine's own, for mysql/tally.h */
	size_t rows, n_counted;    /* of so many items; see limit.c */
	struct value_lock *values; /* in the order of items */
	size_t n_values, cap_values;
	struct kept_lock *kept; /* in the arena; only with .images */
	size_t n_kept, cap_kept;
	struct key_labels
		labels; /* of its lock keys; in the arena, and only with .images */
	struct savepoint *saves;
	size_t n_saves, cap_saves;
	/* Keys that a refused registration or lock check was about; in
	 * key_arena, so that they outlive the rollback. */
	struct arena key_arena;
	struct bytes *keys;
	size_t n_keys;
	size_t n_shared; /* the last of them */
};

/* Whether it has changed rows in a global transaction. */
static inline bool local_has_changes(const struct local *l)
{
	return l->images && (l->record.n_items > 0 || l->capture.wrote);
}

void local_init(struct local *l, const struct mem *mem);
void local_fini(struct local *l, const struct mem *mem);

/* ---- the state ---- */

/* Aborts if the table of local_state.c forbids the event. */
void local_move(struct treaty_at *at, enum local_event event);
/* Follows the server before a statement. E_STATE: the connection is in use, or a transaction with
 * images has ended bypassing Treaty. E_CLOSED. */
MUST_CHECK int local_sync(struct treaty_at *at);
/* Begins the application's transaction without a text. Codes as treaty_at_begin(). */
MUST_CHECK int at_begin(struct treaty_at *at);
/* The transaction that used trusted code may have ended. */
void local_end_waiver(struct treaty_at *at);
/* A text other than ROLLBACK has followed the refused COMMIT, if there was one. */
void local_go_on(struct treaty_at *at);
/* LOCAL_EV_RECOVER, if it has failed. */
void local_recover(struct treaty_at *at);
/* Something has been written in it without images. */
void local_note_write(struct treaty_at *at);
/* One without images has ended bypassing the engine. local_sync() finds out the state. */
void local_note_end(struct treaty_at *at);
/* The same if the server has just said so. */
void local_note_idle(struct treaty_at *at);
/* Whether the caller must send a BEGIN first. It is then no longer due. */
bool local_take_begin(struct treaty_at *at);
/* BEGIN has been sent, if it was due. */
MUST_CHECK int local_begun(struct treaty_at *at);
/* Start images of the local transaction for the thread's global one. */
MUST_CHECK int local_enter(struct treaty_at *at, struct treaty_tx *tx);
/* Roll back and forget. */
void local_abandon(struct treaty_at *at);
/* The same in the middle of the application's transaction. Drivers ask the
 * connection whether a transaction is open, and would begin another one for the
 * remaining statements. So an empty one stays open, and failed, until the
 * application ends it. */
void local_fail(struct treaty_at *at);
/* PostgreSQL: put an open transaction into the state that follows an error. */
void local_fail_on_server(struct treaty_at *at);
/* The application is about to say ROLLBACK. SQLite rejects that without a
 * transaction, so one is begun if the application's was rolled back for it. */
void local_expect_rollback(struct treaty_at *at);
/* It stays open after its commit has failed; see enum local_seal. */
void local_seal(struct treaty_at *at);
/* A sealed one is rolled back after all: its branch does nothing. */
void local_unseal(struct treaty_at *at);
/* The global commit no longer has to wait for it. */
void local_end_pending(struct treaty_at *at, enum pending_end end);
/* It has no changes, and leaves its global transaction. The next write enters again. */
void local_leave(struct treaty_at *at);
/* Forget the images, although the transaction may go on. */
void local_drop_images(struct treaty_at *at);
/* Forget the record's items from `first` on, and their value locks. */
void local_truncate(struct treaty_at *at, size_t first);
/* Forget images and keys; the database's transaction is over. */
void local_reset(struct treaty_at *at);

/* ---- savepoints ---- */

MUST_CHECK int local_savepoint(struct treaty_at *at, struct bytes name);
/* MySQL also folds non-ASCII letters in names, by rules that depend on its version. Gives *name
 * the spelling of the savepoint that it means; E_UNSUPPORTED if that is ambiguous. */
MUST_CHECK int local_resolve_savepoint(struct treaty_at *at,
				       struct bytes *name);
/* SQLite: the next savepoint begins the transaction. */
void local_begin_by_savepoint(struct treaty_at *at);
/* A text with these effects has run, which local_savepoint() has not seen. */
void local_bypass_savepoints(struct treaty_at *at, unsigned effects);
/* The application has rolled back to it, or will. */
void local_rolled_back_to(struct treaty_at *at, struct bytes name);
/* Whether the savepoint may be the one that began SQLite's transaction. */
bool local_release_may_commit(const struct treaty_at *at, struct bytes name);
void local_released(struct treaty_at *at, struct bytes name);

#endif
