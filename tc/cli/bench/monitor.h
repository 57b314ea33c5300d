#ifndef TC_CLI_BENCH_MONITOR_H
#define TC_CLI_BENCH_MONITOR_H

/*
 * Monitors the coordinator under test through its HTTP API: its resource usage, its
 * other clients, and the benchmark's leftovers.
 *
 * Functions that return int return an exit status, and print any error.
 */

#include "tc/cli/bench/load.h"
#include "tc/cli/cli.h"

/* Marks a value that treatyd does not report. */
#define UNKNOWN UINT64_MAX

struct bench_usage {
	uint64_t cpu_us;
	uint64_t memory; /* resident bytes */
	uint64_t syncs;
};

/* The default address of the agent listener. */
const char *monitor_agents_address(struct cli *c);
/* The Seata listener's address, or NULL if the data directory does not record it. */
const char *monitor_seata_address(struct cli *c);
/* Sets the plan's HTTP address and authentication headers. */
MUST_CHECK int monitor_http_endpoint(struct cli *c, struct load_plan *plan);

/* Reads the usage from /metrics. */
MUST_CHECK int monitor_usage(struct cli *c, struct bench_usage *out);
/* These read /proc, which is cheap. UNKNOWN if treatyd runs on another host. */
uint64_t monitor_cpu_us(long pid);
uint64_t monitor_memory(long pid);
/* treatyd's process id on this host, or 0. */
long monitor_pid(struct cli *c);

/* Fails if other applications use the coordinator. */
MUST_CHECK int monitor_require_unused(struct cli *c);

/* Fails if another benchmark is running. */
MUST_CHECK int monitor_require_no_benchmark(struct cli *c);

/* The benchmark's own remaining transactions and locks. */
struct bench_leftovers {
	uint64_t unfinished, locks; /* each counts one page at most */
};

/* Counts the benchmark's unfinished transactions, up to one page. */
MUST_CHECK int monitor_count_unfinished(struct cli *c, uint64_t *n);
/* Rolls back undecided transactions and serves phase two, until all have ended or `ms`
 * pass without progress. *out counts the rest. */
MUST_CHECK int monitor_clean_up(struct cli *c, struct load *l, uint64_t ms,
				struct bench_leftovers *out);

#endif
