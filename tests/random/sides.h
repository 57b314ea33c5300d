#ifndef TESTS_RANDOM_SIDES_H
#define TESTS_RANDOM_SIDES_H

/*
 * Two databases with the same tables: one whose connections are wrapped by
 * Treaty or go through treaty-proxy, and its twin, whose connections do neither.
 */

#include "tests/live/support/at_world.h"
#include "tests/live/support/captured.h"
#include "tests/random/answer.h"
#include "tests/random/eye.h"
#include "tests/random/proxy_side.h"

struct side_hand {
	void *native;
	struct db *db;
};

struct sides {
	enum dialect dialect;
	char dsn[300], twin_dsn[300];
	const char *schema, *twin_schema;
	struct at_world worlds[CASE_HANDS]; /* Treaty's; one desk */
	bool proxied;
	enum captured captured; /* never the twin */
	/* In place of .worlds. Without the proxy, capture still needs its real treatyd: the
	 * desk keeps no application data, which tells phase two that a branch is captured. */
	struct proxy_side proxy;
	uint64_t rolled_back_ms; /* of its last rollback */
	struct side_hand twins[CASE_HANDS];
	struct eye eye, twin_eye; /* set up and look */
};

/* Connect to the started servers; ends the program if that fails. */
void sides_open(struct sides *s, enum dialect dialect, bool proxied,
		enum captured captured);
void sides_close(struct sides *s);
/* Replaces Treaty's connections, which then know nothing of the tables. */
void sides_reconnect(struct sides *s);
/* Also replaces the coordinator, and deletes all undo records. */
void sides_restart(struct sides *s);
/* Appends a line for each undo record, or row of capture. The proxy deletes those of committed
 * transactions later, so they do not count here. */
void sides_undo_records(struct sides *s, struct buf *out);
/* Waits until those are gone too, and appends a line for each that stays. */
void sides_await_no_undo_records(struct sides *s, struct buf *out);

struct treaty_tx *sides_begin(struct sides *s);
/* Gives a proxied connection its xid (NULL: none) for the steps with .keeps_xid. */
void sides_set_xid(struct sides *s, int who, struct treaty_tx *tx);
/* False, with the reason in *why, unless all its branches have ended. */
bool sides_end(struct sides *s, struct treaty_tx *tx, bool commit,
	       struct buf *why);
/* Rolls back the local transaction of one of Treaty's connections. */
bool sides_rollback(struct sides *s, int who);

/* The same statement on one of the sides. */
void sides_ask(struct sides *s, const struct case_step *step,
	       struct treaty_tx *tx, struct answer *out);
void sides_ask_twin(struct sides *s, const struct case_step *step,
		    struct answer *out);

#endif
