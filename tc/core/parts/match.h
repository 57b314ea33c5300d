#ifndef TC_CORE_PARTS_MATCH_H
#define TC_CORE_PARTS_MATCH_H

/*
 * Compares what people type with a transaction's names. The core and the archive
 * share these rules, so a filter means the same for active and completed transactions.
 * Case is ignored for ASCII letters only.
 *
 * Pure.
 */

#include "tc/core/parts/gtx_filter.h"

/* Fewer digits do not count as the end of an xid. */
#define MATCH_DIGITS_MIN 3

bool match_equal(struct bytes text, struct bytes wanted);
bool match_contains(struct bytes text, struct bytes part);
/* Whether `end` is all of `text` or its last words: "4711" of "order-4711" and of
 * "A4711", but not of "order-14711". */
bool match_ends(struct bytes text, struct bytes end);
/* Whether the decimal number is `digits`, or ends in at least MATCH_DIGITS_MIN such. */
bool match_digits(uint64_t number, struct bytes digits);

/* The text without the ellipsis that lists put before the last digits of an xid. */
struct bytes match_typed(struct bytes text);

struct match_subject {
	uint64_t number;
	struct bytes name, application, business_key;
	uint64_t began_wall_ms;
};

/* Applies the filter's texts, but for .resource, and its range of time. */
bool match_filter(const struct gtx_filter *f, const struct match_subject *s);
bool match_status(const struct gtx_filter *f, int status);

/* Whether the filter's .resource selects a branch with this resource or database name. It
 * may be "RESOURCE (DATABASE)", as the CLI prints it. */
bool match_resource(const struct gtx_filter *f, struct bytes resource);
/* The database name in an SQL summary (wire/sql_summary.h); empty if there is none. */
struct bytes match_database_of(struct bytes sql);
/* Whether .resource is "TOPIC → SUBSCRIBER", as the console shows a delivery; of any, or of this one. */
bool match_any_subscriber(const struct gtx_filter *f);
bool match_subscriber(const struct gtx_filter *f, struct bytes topic,
		      struct bytes subscriber);

/* Whether the filter's .error is part of this text. A password in the text never matches. */
bool match_error(const struct gtx_filter *f, struct bytes error);

#endif
