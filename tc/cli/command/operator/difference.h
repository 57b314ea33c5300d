#ifndef TC_CLI_COMMAND_OPERATOR_DIFFERENCE_H
#define TC_CLI_COMMAND_OPERATOR_DIFFERENCE_H

/*
 * What a dirty branch met, for people: each row with the columns that are not
 * the same before the branch, after it, and now.
 */

#include "tc/cli/client.h"
#include "tc/cli/table.h"

/* NEW VALUE is what --give-back would write. */
void print_difference(struct cli *c, const cJSON *detail);
/* `preview` is what preview_make() has made of `detail`. */
void print_preview(struct cli *c, const cJSON *detail, const cJSON *preview);
/* Every dirty row says what it is without the branch's change: "back". */
bool can_give_back(const cJSON *detail);
/* --give-back with a column list can revert at least one column. */
bool can_give_back_columns(const cJSON *detail);

/* The number of dirty rows, including unlisted ones. Agents send it as a string. */
uint64_t difference_count(const cJSON *detail);

/* A value as undo/json.h writes it, NULL for none; the members of a row's key. */
void difference_cell(struct table *t, const cJSON *value);
void difference_cell_key(struct table *t, const cJSON *key);

#endif
