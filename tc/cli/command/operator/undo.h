#ifndef TC_CLI_COMMAND_OPERATOR_UNDO_H
#define TC_CLI_COMMAND_OPERATOR_UNDO_H

/*
 * What a transaction has written to a database, by the undo records that are still
 * there: those of agents, and of Seata's client.
 */

#include "tc/cli/client.h"

/*
 * Append them as a JSON array, a member for each branch:
 *
 *   {"branch":"21","log":"undo_log","rows":…}     see undo/record_show.h
 *   {"branch":"21","log":"undo_log","why":"…"}    it cannot be read
 *
 * `database` is a DSN as agents take it (docs/operate/databases.md), or @FILE with one.
 * EXIT_OK, or the exit code after saying what is wrong.
 */
MUST_CHECK int undo_read(struct cli *c, const char *database, struct bytes xid,
			 struct buf *out);
void undo_print(struct cli *c, const cJSON *records);

#endif
