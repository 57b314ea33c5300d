#ifndef TC_CLI_BENCH_REPORT_HTML_H
#define TC_CLI_BENCH_REPORT_HTML_H

/* Formats benchmark results as a self-contained HTML page. */

#include "tc/cli/bench/report.h"

void report_html(struct buf *out, const char *server,
		 const struct bench_result *all, size_t n);

#endif
