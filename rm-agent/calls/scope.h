#ifndef RM_AGENT_CALLS_SCOPE_H
#define RM_AGENT_CALLS_SCOPE_H

/*
 * A scope holds what a transaction object has learned from its calls and statements:
 * the keys of its receipts, and the failures that forbid its success. clients/README.md
 * has the vocabulary and the rules, which the packages share.
 *
 * Rules
 * -----
 *  - treaty_serve_start() and treaty_retry() make a scope that watches statements. Any
 *    other transaction gets one at its first call.
 *  - It belongs to its transaction's thread. Only .node and .has_helpers are shared,
 *    under the handle's lock.
 *  - A call keeps it alive, so that a call may end after treaty_release().
 */

#include "base/list.h"
#include "base/wire/receipt.h"
#include "rm-agent/agent.h"

#define TOKEN_LEN 17  /* 'r' or 'w', and 16 hex digits */
#define ROUTE_MAX 128 /* bytes */

struct scope {
	struct treaty_tx *tx; /* NULL once that is released */
	unsigned references;  /* the transaction, and each call */
	bool watches;

	unsigned open_calls; /* that may write */
	size_t n_keys;
	uint64_t keys[COMMIT_KEYS_MAX]; /* the numbers in their texts */

	/* Failures. .why describes the one that matters most. */
	bool has_lost;        /* for good */
	bool has_stray_write; /* a native one was sent, and no rollback undoes it */
	bool has_decline;     /* a callee's thrown decline was handed over */
	bool has_dropped;     /* until .dropped_hash succeeds */
	bool has_conflict; /* until .conflict_hash succeeds */
	bool was_busy; /* a statement with NOWAIT met one; it counts only if the work fails */
	uint64_t conflict_hash; /* of a statement; 0: nothing overcomes it */
	uint64_t dropped_hash;  /* likewise */
	char why[600];

	/* A served request. */
	bool is_request;
	char token[TOKEN_LEN + 1]; /* "": its caller demands no receipt */
	char route[ROUTE_MAX + 1]; /* "wallet PUT /pay" */
	uint64_t key;
	bool key_is_open;
	bool has_attempted; /* a write */
	bool is_withheld;   /* it gets no receipt */
	bool caller_has_xid;
	bool is_read_only; /* its caller is a participant */
	bool has_refused;  /* it answers with TX-Refused */
	struct list node; /* in treaty.requests, if it has a token and an xid */
	bool has_helpers; /* another object has joined its xid meanwhile */
};

/* Makes it if necessary. NULL: out of memory. */
struct scope *scope_of(struct treaty_tx *tx);
void scope_release(struct scope *s);
/* Its transaction object is being freed. */
void scope_end(struct treaty_tx *tx);

bool scope_is_watched(const struct treaty_tx *tx);

/* Why the transaction must not report success, or NULL. Covers its pending work too. */
const char *scope_objection(const struct treaty_tx *tx);

void scope_lose(struct scope *s, const char *why);
void scope_decline(struct scope *s, const char *why);
void scope_conflict(struct scope *s, uint64_t statement_hash, const char *why);

/* For the modes. They do nothing unless the scope watches; `tx` may be NULL. */
void scope_note_conflict(struct treaty_tx *tx, uint64_t statement_hash,
			 const char *why);
void scope_note_busy(struct treaty_tx *tx);
void scope_note_drop(struct treaty_tx *tx, uint64_t statement_hash,
		     const char *why);
void scope_note_loss(struct treaty_tx *tx, const char *why);
void scope_note_write(struct treaty_tx *tx);
/* A statement has succeeded. That matters only while the scope awaits a repeat. */
void scope_note_success(struct treaty_tx *tx, uint64_t statement_hash);
bool scope_awaits_repeat(const struct treaty_tx *tx);

#endif
