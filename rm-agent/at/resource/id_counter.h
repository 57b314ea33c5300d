#ifndef RM_AGENT_AT_RESOURCE_ID_COUNTER_H
#define RM_AGENT_AT_RESOURCE_ID_COUNTER_H

/*
 * Recognises the table with which Hibernate imitates a sequence on MySQL. Hibernate keeps
 * a block of ids in memory, so a rollback that wound the table back would hand them out
 * twice. Its statements therefore get no image and take no global lock.
 *
 * Both the table and the statement must be Hibernate's. An application's own counter, such
 * as SET next_val = next_val + 1 for gapless invoice numbers, is still undone.
 */

#include "rm-agent/db/catalog.h"
#include "sqlparse/sql.h"

/* True for an integer column next_val, alone or beside a primary key that is an integer or
 * named sequence_name, in a table without triggers and foreign keys. */
bool id_counter_is_table(const struct catalog_table *t);

/* True for SELECT next_val AS id_val FROM t FOR UPDATE, whatever t is. */
bool id_counter_may_be_read(const struct sql_statement *st);

/* True for that read of such a table, for UPDATE t SET next_val = ? WHERE next_val = ?
 * [AND sequence_name = ?], and for the INSERT of a new sequence_name. */
bool id_counter_is_refill(const struct catalog_table *t,
			  const struct sql_statement *st);

#endif
