#ifndef TC_DOOR_HTTP_BULK_ACTION_H
#define TC_DOOR_HTTP_BULK_ACTION_H

/*
 * One operator action on many transactions. Batches (route/batch.c) and bulk jobs
 * (bulk_job.h) share the parsing of the request; only jobs use bulk_apply().
 *
 * bulk_apply() returns an outcome before it is durable. Its caller keeps a forced row in
 * the same loop iteration, so that the store writes both or neither, and shows the
 * outcome only when that is durable.
 */

#include "tc/door/http/api.h"

struct bulk_action {
	const char *name;       /* in the API and in stored jobs */
	const char *audit_name; /* the same as for a single transaction */
	enum request_type type;
	bool irreversible;
};

/* NULL if there is no such action. */
const struct bulk_action *bulk_action_find(struct bytes name);

/* Stored; never renumber. */
enum bulk_outcome {
	BULK_PENDING,
	BULK_DONE,
	BULK_REFUSED,
	BULK_SKIPPED, /* the transaction completed before its turn */
	BULK_OUTCOMES,
};

/* One selected transaction and its result. */
struct bulk_item {
	uint64_t number;
	uint64_t revision; /* that it must still have; 0: any */
	struct bytes name, business_key;
	enum bulk_outcome outcome;
	bool has_status;
	enum gtx_status status;
	int err; /* of a refusal */
	struct bytes
		detail; /* why it was refused, or what a dry run would do */
};

/* The members that the bodies of both routes have. */
struct bulk_body {
	struct bytes action, filter, reason;
	uint64_t limit, expect;
	bool verbatim; /* set by the route: gtx_filter.verbatim */
	bool previews; /* likewise: it is a dry run, which shows what it selects */
};

/* So many last digits of an xid are not taken for an order number that matches by chance. */
#define BULK_DIGITS_SURE 6

/* Whether the filter's .text selects the transaction only as fewer last digits than that. */
bool bulk_by_digits_only(const struct gtx_filter *filter,
			 const struct gtx_view *gtx);

/* Checks a request's action, filter, reason and query. Fills in *order, except for the
 * transaction. Returns NULL if *answer has a problem. */
const struct bulk_action *bulk_body_take(const struct http_api *api,
					 struct http_call *call,
					 struct http_answer *answer,
					 const struct bulk_body *body,
					 struct gtx_filter *filter,
					 struct request *order);

struct bulk_filter_error {
	struct bytes member;
	const char *wanted;
};

/* Adds a JSON object of list filters to *filter; durations count back from wall_ms. It borrows
 * from the object and the arena. OK, E_NOMEM, or E_INVALID with *error. */
MUST_CHECK int bulk_filter_parse(struct gtx_filter *filter, struct arena *arena,
				 struct bytes object, uint64_t wall_ms,
				 struct bulk_filter_error *error);

/* Applies `order` to the item's transaction and sets the item's result; its detail is in
 * the arena. With E_NOMEM or E_CLOSED nothing was done, and the item is unchanged. */
MUST_CHECK int bulk_apply(const struct door_port *port, struct arena *arena,
			  const struct request *order, struct bulk_item *item);

/* The problem code of a refused item. */
const char *bulk_problem_code(enum request_type type,
			      const struct bulk_item *item);

#endif
