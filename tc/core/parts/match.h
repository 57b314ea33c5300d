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

struct match_subject {
	uint64_t number;
	struct bytes name, application, business_key;
	uint64_t began_wall_ms;
};

/* Applies the filter's texts, but for .resource, and its range of time. */
bool match_filter(const struct gtx_filter *f, const struct match_subject *s);
/* Whether the filter's .resource selects a branch on this resource. */
bool match_resource(const struct gtx_filter *f, struct bytes resource);

/* Whether the filter's .error is part of this text. A password in the text never matches. */
bool match_error(const struct gtx_filter *f, struct bytes error);

#endif
