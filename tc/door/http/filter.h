#ifndef TC_DOOR_HTTP_FILTER_H
#define TC_DOOR_HTTP_FILTER_H

/*
 * Which transactions are meant: the same names in the query of a list and in
 * the filter of a batch.
 *
 * Inside of the http door only.
 */

#include "tc/door/http/query.h"

#define FILTER_NAMES                                                           \
	"status, kind, mode, hung, late, stopped, application, name, text, "   \
	"business_key, resource, age_ms_min, age_ms_max, min_age, in_doubt, "  \
	"since, until, incident, error, branch, attention"

/* Everything. */
struct gtx_filter filter_any(void);
/* Does it keep nobody away? */
bool filter_is_any(const struct gtx_filter *f);

/* Take one parameter. NULL: understood; else what it should look like; *known
 * says whether it is one of a filter at all. Durations count back from wall_ms. */
const char *filter_take(struct gtx_filter *f, struct target_param p,
			uint64_t wall_ms, bool *known);

#define FILTER_STATE_WANTED "unfinished, finished or all"

/* The parameter `state` of a list. */
bool filter_state(struct bytes text, bool *unfinished, bool *finished);

/* The first one that finished transactions are not kept with; NULL: none. */
const char *filter_only_unfinished(const struct gtx_filter *f);
/* Answers that this parameter does not apply to them. */
void filter_refuse_finished(struct http_answer *answer, const char *parameter);

#endif
