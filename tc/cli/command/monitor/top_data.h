#ifndef TC_CLI_COMMAND_MONITOR_TOP_DATA_H
#define TC_CLI_COMMAND_MONITOR_TOP_DATA_H

/* What the files of `treaty top` share: what it knows, and how it looks. */

#include "tc/cli/filter.h"
#include "tc/cli/screen.h"

#define TOP_ROWS_MAX 500

enum top_sort {
	SORT_HUNG,
	SORT_AGE,
	SORT_BRANCHES,
	SORT_LOCKS,
	SORT_NAME,
	SORTS
};

struct top_rates {
	uint64_t at_ms;
	uint64_t begun, committed, rolled_back, retries; /* counters */
	/* In a thousand seconds, since the time before. */
	uint64_t per_ks[4];
};

/* What was read last. */
struct top_data {
	struct answer stats, unfinished, hung, list;
	const cJSON *rows[TOP_ROWS_MAX];
	size_t n;
	bool more; /* match than these */
	bool any;
	struct top_rates rates;
};

/* Ask for all of it. EXIT_OK, or what failed; then the old stays. */
MUST_CHECK int top_read(struct top_data *d, struct cli *c,
			const struct filter *filter);
void top_sort(struct top_data *d, enum top_sort by);
void top_free(struct top_data *d);

const char *top_sort_name(enum top_sort by);

/* The lines above the table, and the table with its head, into c->out; flat: a
 * line a row, however long. */
void top_print_head(struct cli *c, const struct top_data *d);
void top_print_rows(struct cli *c, const struct top_data *d, size_t from,
		    size_t n, bool flat);

#endif
