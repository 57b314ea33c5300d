#ifndef TC_CLI_COMMAND_FIND_PAGES_H
#define TC_CLI_COMMAND_FIND_PAGES_H

/*
 * Lists whose pages may be short, because the coordinator looks at a limited number of
 * records for each; and what to tell people about the records that it no longer has.
 */

#include "tc/cli/client.h"

#define SHORT_PAGES_MAX 1000 /* that one command follows */

struct paged_list {
	const char *member; /* of the rows */
	const char *cursor; /* the parameter that takes "next" */
	const char *from;   /* its first value, or NULL */
	const char *limit;  /* as typed, or NULL */
};

/* Follows short pages until it has `limit` rows. out->json is then the last response,
 * with the rows of all. Returns as ask(). */
MUST_CHECK int pages_ask(struct cli *c, const struct url *u,
			 const struct paged_list *list, struct answer *out);
/* What follows the rows: how to continue, or for an empty result how far back the records reach. */
void pages_print_end(struct cli *c, const struct paged_list *list,
		     const cJSON *answer);
/* A line on the response's "archive" or "log", if it has one. */
void pages_put_reach(struct buf *out, const cJSON *answer);

#endif
