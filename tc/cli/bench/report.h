#ifndef TC_CLI_BENCH_REPORT_H
#define TC_CLI_BENCH_REPORT_H

/* Prints benchmark results as text or JSON. */

#include "tc/cli/bench/run.h"

void report_text(struct cli *c, const struct bench_result *all, size_t n);
void report_json(struct cli *c, const struct bench_result *all, size_t n);

/* A counter's increase per transaction. Negative if unknown. */
double cost_per_transaction(const struct bench_result *o, uint64_t before,
			    uint64_t after);
double bench_throughput(const struct bench_result *o);
/* True if the run left no unfinished transaction and no lock. */
bool bench_is_clean(const struct bench_result *o);

#endif
