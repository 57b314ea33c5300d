#ifndef TESTS_RANDOM_SIDES_H
#define TESTS_RANDOM_SIDES_H

/*
 * Two databases with the same tables: one whose connections are wrapped by
 * Treaty, and its twin, whose connections are not.
 */

#include "tests/live/support/at_world.h"
#include "tests/random/answer.h"
#include "tests/random/eye.h"

struct side_hand {
	void *native;
	struct db *db;
};

struct sides {
	enum dialect dialect;
	char dsn[300], twin_dsn[300];
	const char *schema, *twin_schema;
	struct at_world worlds[CASE_HANDS]; /* Treaty's; one desk */
	struct side_hand twins[CASE_HANDS];
	struct eye eye, twin_eye; /* set up and look */
};

/* Connect to the started servers; ends the program if that fails. */
void sides_open(struct sides *s, enum dialect dialect);
void sides_close(struct sides *s);
/* Replaces the wrapped connections and the desk, and deletes all undo records. */
void sides_reconnect(struct sides *s);
/* Appends a line for each undo record. */
void sides_undo_records(struct sides *s, struct buf *out);

/* The same statement on one of the sides. */
void sides_ask(struct sides *s, const struct case_step *step,
	       struct answer *out);
void sides_ask_twin(struct sides *s, const struct case_step *step,
		    struct answer *out);

#endif
