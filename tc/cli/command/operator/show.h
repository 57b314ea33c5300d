#ifndef TC_CLI_COMMAND_OPERATOR_SHOW_H
#define TC_CLI_COMMAND_OPERATOR_SHOW_H

/*
 * One thing in full, for people.
 */

#include "tc/cli/client.h"
#include "tc/cli/options.h"
#include "tc/cli/table.h"

/* The whole command. `path` stands in front of the id, which is its argument. */
int show_one(struct cli *c, const struct args *a, const char *path,
	     print_fn *print);

/* All of it: branches, dirty rows, history, and what helps. */
void print_transaction(struct cli *c, const cJSON *tx);
/* Parts of a transaction, as /api/v1/transactions/{xid} gives it. */
void print_head(struct cli *c, const cJSON *tx);
/* What is due next, and in how long: "7m10s" for an attempt, "rollback 59s". */
cell_fn cell_next;
void print_unconfirmed(struct cli *c, const cJSON *list);
void print_history(struct cli *c, const cJSON *history);
/* "    treaty COMMAND XID", to be copied. */
void put_command(struct cli *c, const char *command, const cJSON *tx);

#endif
