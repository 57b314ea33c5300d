#ifndef TC_CORE_PARTS_PREPARED_H
#define TC_CORE_PARTS_PREPARED_H

/*
 * Spells the name that libtreaty gave a prepared XA branch in its database, and the SQL that
 * ends the branch there.
 *
 * A prepared branch outlives its application, and its transaction in the coordinator. An agent's
 * recovery ends it later, so an operator who redoes its work by hand applies that work twice.
 *
 * Pure.
 */

#include "base/buf.h"

struct json;

/* An XA branch that may be prepared in its database. */
struct prepared_view {
	bool is; /* else the rest is zero */
	bool decided, commits;
	struct bytes coordinator;
	uint64_t gtx, branch;
	struct bytes data; /* its application data */
	/* When its forced end's tombstone expires; 0 while the transaction is active. */
	uint64_t forgotten_wall_ms;
};

/* Adds the member "prepared", if v->is. */
void prepared_put_json(struct json *j, const struct prepared_view *v);

/* Whether an XA branch's application data is libtreaty's. */
bool prepared_is_libtreaty(struct bytes data);

/* Appends the branch's name, or the SQL that applies the decision. False, and nothing is
 * appended, unless libtreaty has named the branch and, for the SQL, there is a decision. */
bool prepared_put_name(struct buf *out, const struct prepared_view *v);
bool prepared_put_statement(struct buf *out, const struct prepared_view *v);

/* Appends the id of the XA resource of the database that has this AT resource id. */
void prepared_put_resource(struct buf *out, struct bytes database);

/* When a commit that was decided at that time stops waiting for its XA branches. */
uint64_t prepared_wait_ends_ms(uint64_t decided_ms);

#endif
