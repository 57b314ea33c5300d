#ifndef TC_HOST_TELEMETRY_OTLP_H
#define TC_HOST_TELEMETRY_OTLP_H

/*
 * Sends spans to a collector, by OTLP/HTTP with JSON (docs/operate/monitoring.md).
 *
 * Rules
 * -----
 *  - Spans are collected for a moment, then sent together; one request at a
 *    time, by a thread. What the collector does not take for now is tried
 *    again for a while. The loop never waits for any of it.
 *  - At most queue_max spans wait; what comes then is lost, and counted.
 *  - An answer that says that they are refused for good loses them, too.
 */

#include "base/buf.h"
#include "tc/host/telemetry/spans.h"

struct otlp;

struct otlp_config {
	const char *url;          /* empty: off; http://host:4318/v1/traces */
	const char *headers_file; /* lines "Name: value"; empty: none */
	const char *ca_file;      /* empty: the system's */
	uint64_t timeout_ms;
	uint64_t keep_ms;   /* so long it is tried to send spans */
	uint64_t queue_max; /* spans that wait */
	uint64_t gtx_max;   /* transactions whose spans are under way */
	bool begins;        /* a begin without a trace starts one */
};

void otlp_config_default(struct otlp_config *config);

struct otlp_stats {
	uint64_t sent, lost; /* spans */
	uint64_t requests, failures;
	size_t queued; /* spans */
};

/* The file with headers. E_IO, E_INVALID: *error says what is wrong; E_NOMEM. */
MUST_CHECK int otlp_check(const struct otlp_config *config,
			  const struct mem *mem, struct buf *error);
/* The configuration is borrowed. OK, E_NOMEM, E_IO; E_INVALID: *error says
 * which setting is wrong. */
MUST_CHECK int otlp_open(struct otlp **out, const struct mem *mem,
			 const struct otlp_config *config, struct bytes version,
			 struct bytes coordinator, struct buf *error);
/* Sends what waits, for a moment. NULL is fine. */
void otlp_close(struct otlp *o);

struct spans *otlp_spans(struct otlp *o);
/* Write a traceparent for a begin that has none, if that is wanted; no bytes
 * else. */
struct bytes otlp_begin(struct otlp *o, char text[TRACE_TEXT]);

int otlp_fd(const struct otlp *o);
void otlp_collect(struct otlp *o, uint64_t now_ms);
/* When otlp_process() is next wanted; UINT64_MAX: never. */
uint64_t otlp_deadline(const struct otlp *o);
void otlp_process(struct otlp *o, uint64_t now_ms);
struct otlp_stats otlp_stats(const struct otlp *o);

#endif
