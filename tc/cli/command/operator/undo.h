#ifndef TC_CLI_COMMAND_OPERATOR_UNDO_H
#define TC_CLI_COMMAND_OPERATOR_UNDO_H

/*
 * What a transaction has written to a database, by the undo records that are still
 * there: those of agents, and of Seata's client.
 */

#include "tc/cli/client.h"
#include "tc/cli/options.h"
#include "tc/cli/repair/seata_reading.h"

struct db;

struct undo_options {
	/* A DSN as agents take it (docs/operate/databases.md), or @FILE with one. */
	const char *database;
	struct seata_reading reading;
};

/* From --undo, --time-zone and --accept-lossy. */
struct undo_options undo_options_of(const struct args *a);

/* EXIT_OK, or the exit code after saying what is wrong. */
MUST_CHECK int undo_open(struct cli *c, const struct undo_options *o,
			 struct db **out);

/*
 * Append them as a JSON array, a member for each branch:
 *
 *   {"branch":"21","log":"undo_log","rows":…}     see undo/record_show.h
 *   {"branch":"21","log":"undo_log","why":"…"}    it cannot be read
 *
 * The record of a Seata client that should have been undone also has "difference", "seen" and
 * "doubt" (tc/cli/repair/repair.h), or "difference_error".
 * EXIT_OK, or the exit code after saying what is wrong.
 */
MUST_CHECK int undo_read(struct cli *c, const struct undo_options *o,
			 const cJSON *tx, struct buf *out);
void undo_print(struct cli *c, const cJSON *records);
/* Says why a repair is limited to --values. */
void undo_print_doubt(struct cli *c, struct bytes doubt);

#endif
