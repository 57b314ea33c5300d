#ifndef TC_CLI_COMMAND_OPERATOR_SHOW_H
#define TC_CLI_COMMAND_OPERATOR_SHOW_H

/*
 * One thing in full, for people.
 */

#include "tc/cli/client.h"
#include "tc/cli/table.h"

struct showing {
	const char *command; /* "tx show" */
	const char *path;    /* what stands in front of the id */
	void (*print)(struct cli *c, const cJSON *tx);
	bool undo; /* --undo: with what it wrote to a database */
};

/* The whole command: argv has the id. */
int show_one(struct cli *c, const struct showing *of, int argc, char **argv);

/* All of it: branches, dirty rows, history, and what helps. */
void print_transaction(struct cli *c, const cJSON *tx);
/* Parts of a transaction, as /api/v1/transactions/{xid} gives it. */
void print_head(struct cli *c, const cJSON *tx);
/* What is due next, and in how long: "7m10s" for an attempt, "rollback 59s". */
void cell_next(struct table *t, const cJSON *tx);
void print_unconfirmed(struct cli *c, const cJSON *list);
void print_history(struct cli *c, const cJSON *history);
/* "    treaty COMMAND XID", to be copied. */
/* As a shell takes it for one word. */
void put_quoted(struct buf *out, const char *word);
void put_command(struct cli *c, const char *command, const cJSON *tx);

#endif
