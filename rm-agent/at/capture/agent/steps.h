#ifndef RM_AGENT_AT_CAPTURE_AGENT_STEPS_H
#define RM_AGENT_AT_CAPTURE_AGENT_STEPS_H

/*
 * Turns the steps of a rollback (treaty_at.step) into an undo record, so that undo/ can
 * show them, report the dirty ones and apply an operator's resolution.
 *
 * A table whose key does not identify its steps gets one more column, "row", as its key.
 */

#include "rm-agent/db/db.h"
#include "undo/record.h"

/* A query for the steps of `source`, which is a call of treaty_at.undo() or images(). */
#define CAPTURE_STEPS(source)                                                  \
	"SELECT n, rel::pg_catalog.oid::pg_catalog.text, target_key, target,"  \
	" expected_key, expected, found, dirty FROM " source                   \
	" ORDER BY rel, n"

struct capture_step {
	struct bytes number;
	size_t table; /* place in the record */
	/* NULL: there is no row. */
	const struct row *target, *expected, *found;
	bool dirty;
};

struct capture_steps {
	struct record record;
	struct capture_step *list;
	size_t n;
};

/* `rows` is the result of CAPTURE_STEPS(). *out lives in the arena. E_CORRUPT: an image does not
 * fit its table any more. Other codes as db_exec(). */
MUST_CHECK int capture_steps_read(struct capture_steps *out, struct db *db,
				  const char *xid, const struct db_result *rows,
				  struct arena *arena);

/* Appends the image of one of the step's rows, as treaty_at.undo() takes it. */
void capture_steps_put_image(struct buf *out, const struct capture_steps *steps,
			     const struct capture_step *step,
			     const struct row *row);

#endif
