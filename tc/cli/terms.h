#ifndef TC_CLI_TERMS_H
#define TC_CLI_TERMS_H

/*
 * The console's vocabulary on the command line: aliases of commands and options, and plain
 * words for statuses.
 */

#include "tc/cli/client.h"

/* "tx stop" for "tx pause". Any other command or option is returned as it is. */
const char *terms_command(const char *command);
struct bytes terms_option(struct bytes name);
/* "give_up" for the audit log's action "force-complete". NULL stays NULL. */
const char *terms_audit_action(const char *action);
/* "tx pause" for "tx stop"; NULL: it has no alias. */
const char *terms_alias_of(const char *command);

/* The mark of a transaction that an operator forced in whole or in part, such as "deleted"; else "". */
const char *terms_forced_end(const cJSON *tx);
/* Its status with that mark, in the arena. */
struct bytes terms_status(struct cli *c, const cJSON *tx);
/* A line of the history, as put_safe() writes it, with the branch's status in plain words. */
void terms_put_history(struct buf *out, struct bytes text);

#endif
