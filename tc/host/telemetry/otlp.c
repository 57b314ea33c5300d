#include "tc/host/telemetry/otlp.h"

#include "base/hash.h"
#include "base/log.h"
#include "tc/host/secret/secret_file.h"
#include "tc/host/telemetry/otlp_json.h"
#include "tc/host/telemetry/poster.h"

#include <sys/random.h>

/*
 * Spans go into .open; when it is full or a second old it is closed and stands
 * in the ring of batches. The first of them is sent, and only when it is
 * through (or lost) the next one.
 */

#define BATCH_SPANS  512
#define BATCHES      64
#define FLUSH_MS     1000
#define RETRY_MS     UINT64_C(1000)
#define RETRY_MS_MAX 30000
#define LINGER_MS    1000
#define COMPLAIN_MS  60000 /* between lines about a collector that fails */
#define HEADERS_MAX  16

struct batch {
	struct buf body;
	size_t n;
	uint64_t since_ms; /* of its first span */
};

struct otlp {
	const struct mem *mem;
	const struct otlp_config *config;
	struct bytes version, coordinator;
	struct spans *spans;
	struct poster *poster;
	struct buf headers_text;
	const char *headers[HEADERS_MAX + 1];
	size_t n_headers;

	struct batch open;
	struct batch ring[BATCHES];
	size_t first, n; /* in the ring */
	bool sending;
	uint64_t retry_due_ms, retry_ms;
	uint64_t now_ms;
	bool failing;
	uint64_t complained_ms;
	uint64_t lost_before; /* when that was said last */
	uint64_t random;
	struct otlp_stats stats;
};

void otlp_config_default(struct otlp_config *config)
{
	*config = (struct otlp_config){
		.url = "",
		.headers_file = "",
		.ca_file = "",
		.timeout_ms = 5000,
		.keep_ms = 60000,
		.queue_max = 16384,
		.gtx_max = 20000,
		.begins = true,
	};
}

/* ---- batches ---- */

static void lose(struct otlp *o, size_t n)
{
	o->stats.lost += n;
}

static void drop_open(struct otlp *o)
{
	lose(o, o->open.n);
	o->stats.queued -= o->open.n;
	buf_fini(&o->open.body);
	buf_init(&o->open.body, o->mem);
	o->open.n = 0;
}

static void close_batch(struct otlp *o)
{
	if (o->open.n == 0)
		return;
	otlp_put_tail(&o->open.body);
	if (o->n == BATCHES || buf_error(&o->open.body) != OK) {
		drop_open(o);
		return;
	}
	o->ring[(o->first + o->n++) % BATCHES] = o->open;
	o->open = (struct batch){ .n = 0 };
	buf_init(&o->open.body, o->mem);
}

static void on_span(void *ctx, const struct span *span)
{
	struct otlp *o = ctx;

	if (o->stats.queued >= o->config->queue_max) {
		lose(o, 1);
		return;
	}
	if (o->open.n == 0) {
		otlp_put_head(&o->open.body, o->version, o->coordinator);
		o->open.since_ms = o->now_ms;
	} else {
		buf_put_char(&o->open.body, ',');
	}
	otlp_put_span(&o->open.body, span);
	o->open.n++;
	o->stats.queued++;
	if (buf_error(&o->open.body) != OK)
		drop_open(o);
	else if (o->open.n >= BATCH_SPANS)
		close_batch(o);
}

static struct batch *head(struct otlp *o)
{
	return &o->ring[o->first];
}

static void drop_head(struct otlp *o)
{
	o->stats.queued -= head(o)->n;
	buf_fini(&head(o)->body);
	o->first = (o->first + 1) % BATCHES;
	o->n--;
	o->retry_ms = RETRY_MS;
	o->retry_due_ms = 0;
}

/* ---- sending ---- */

static int submit(struct otlp *o, const struct batch *b)
{
	return poster_submit(o->poster, 0, o->headers, o->n_headers,
			     buf_bytes(&b->body));
}

static void send_head(struct otlp *o)
{
	if (submit(o, head(o)) == OK) {
		o->sending = true;
		o->stats.requests++;
		return;
	}
	o->retry_due_ms = o->now_ms + RETRY_MS;
}

/* As the specification says; besides, who is not there may come. */
static bool may_come_again(unsigned status)
{
	return status == 0 || status == 429 || status == 502 || status == 503 ||
	       status == 504;
}

static void put_off(struct otlp *o)
{
	o->retry_due_ms = o->now_ms + o->retry_ms;
	o->retry_ms *= 2;
	if (o->retry_ms > RETRY_MS_MAX)
		o->retry_ms = RETRY_MS_MAX;
}

/* Once a minute, however often it fails. */
static void complain(struct otlp *o, const struct poster_done *d)
{
	uint64_t lost = otlp_stats(o).lost;

	if (o->failing && o->now_ms - o->complained_ms < COMPLAIN_MS)
		return;
	LOG_WARN("the collector of traces does not take spans",
		 LOG_U("http", d->status), LOG_S("error", d->error),
		 LOG_B("answer", d->answer), LOG_U("waiting", o->stats.queued),
		 LOG_U("lost", lost - o->lost_before));
	o->failing = true;
	o->complained_ms = o->now_ms;
	o->lost_before = lost;
}

static void praise(struct otlp *o)
{
	uint64_t lost = otlp_stats(o).lost;

	if (o->failing)
		LOG_INFO("the collector of traces takes spans again",
			 LOG_U("lost", lost - o->lost_before));
	o->failing = false;
	o->lost_before = lost;
}

static void on_posted(void *ctx, const struct poster_done *d)
{
	struct otlp *o = ctx;
	struct batch *b = head(o);
	bool late = o->now_ms - b->since_ms >= o->config->keep_ms;

	o->sending = false;
	if (d->status >= 200 && d->status < 300) {
		o->stats.sent += b->n;
		drop_head(o);
		praise(o);
		return;
	}
	o->stats.failures++;
	if (may_come_again(d->status) && !late) {
		put_off(o);
	} else {
		lose(o, b->n);
		drop_head(o);
	}
	complain(o, d);
}

int otlp_fd(const struct otlp *o)
{
	return poster_fd(o->poster);
}

void otlp_collect(struct otlp *o, uint64_t now_ms)
{
	o->now_ms = now_ms;
	poster_collect(o->poster);
}

uint64_t otlp_deadline(const struct otlp *o)
{
	uint64_t due = UINT64_MAX;

	if (o->open.n > 0)
		due = o->open.since_ms + FLUSH_MS;
	if (o->n > 0 && !o->sending && o->retry_due_ms < due)
		due = o->retry_due_ms;
	return due;
}

void otlp_process(struct otlp *o, uint64_t now_ms)
{
	o->now_ms = now_ms;
	if (o->open.n > 0 && now_ms >= o->open.since_ms + FLUSH_MS)
		close_batch(o);
	if (o->n > 0 && !o->sending && now_ms >= o->retry_due_ms)
		send_head(o);
}

struct otlp_stats otlp_stats(const struct otlp *o)
{
	struct otlp_stats stats = o->stats;

	stats.lost += spans_lost(o->spans);
	return stats;
}

/* ---- traces that begin here ---- */

struct spans *otlp_spans(struct otlp *o)
{
	return o->spans;
}

struct bytes otlp_begin(struct otlp *o, char text[TRACE_TEXT])
{
	uint8_t id[TRACE_ID_LEN];
	struct trace t;

	if (!o->config->begins)
		return (struct bytes){ 0 };
	for (size_t i = 0; i < sizeof id; i++)
		id[i] = (uint8_t)(random_next(&o->random) >> 32);
	t = trace_root(id);
	return trace_format(&t, text);
}

/* ---- start and end ---- */

/* The file's lines, each a header. */
static int read_headers(struct otlp *o, struct buf *error)
{
	char *line;
	int rc;

	o->headers[o->n_headers++] = "Content-Type: application/json";
	if (o->config->headers_file[0] == '\0')
		return OK;
	rc = secret_file_read(&o->headers_text, o->config->headers_file, error);
	if (rc != OK)
		return rc;
	line = (char *)(uintptr_t)buf_text(&o->headers_text);
	while (line && *line != '\0') {
		char *end = strchr(line, '\n');

		if (end && end > line && end[-1] == '\r')
			end[-1] = '\0';
		if (end)
			*end++ = '\0';
		if (*line != '\0') {
			if (!strchr(line, ':') || o->n_headers > HEADERS_MAX) {
				buf_printf(error,
					   "%s: expected at most %d lines "
					   "of the form \"Name: value\"",
					   o->config->headers_file,
					   HEADERS_MAX);
				return E_INVALID;
			}
			o->headers[o->n_headers++] = line;
		}
		line = end;
	}
	return OK;
}

int otlp_check(const struct otlp_config *config, const struct mem *mem,
	       struct buf *error)
{
	struct otlp *o = mem_alloc(mem, sizeof *o);
	int rc;

	if (!o)
		return E_NOMEM;
	o->config = config;
	buf_init(&o->headers_text, mem);
	rc = read_headers(o, error);
	buf_fini(&o->headers_text);
	mem_free(mem, o);
	return rc;
}

static int open_parts(struct otlp *o, struct buf *error)
{
	const struct otlp_config *c = o->config;
	struct spans_config spans = { o->coordinator, c->gtx_max,
				      c->gtx_max * 8 };
	struct poster_config poster = {
		.url = c->url,
		.ca_file = c->ca_file,
		.version = (const char *)o->version.data,
		.timeout_ms = c->timeout_ms,
		.queue_max = BATCHES, /* at the end; else one */
	};
	int rc = read_headers(o, error);

	if (rc == OK && getrandom(&o->random, sizeof o->random, 0) !=
				(ssize_t)sizeof o->random)
		rc = E_IO;
	if (rc == OK)
		rc = spans_new(&o->spans, o->mem, &spans, on_span, o);
	if (rc == OK)
		rc = poster_new(&o->poster, o->mem, &poster, on_posted, o);
	return rc;
}

int otlp_open(struct otlp **out, const struct mem *mem,
	      const struct otlp_config *config, struct bytes version,
	      struct bytes coordinator, struct buf *error)
{
	struct otlp *o = mem_alloc(mem, sizeof *o);
	int rc;

	if (!o)
		return E_NOMEM;
	o->mem = mem;
	o->config = config;
	o->version = version;
	o->coordinator = coordinator;
	o->retry_ms = RETRY_MS;
	buf_init(&o->headers_text, mem);
	buf_init(&o->open.body, mem);
	rc = open_parts(o, error);
	if (rc != OK)
		otlp_close(o);
	else
		*out = o;
	return rc;
}

/* All that waits, at once. */
static void send_rest(struct otlp *o)
{
	int rc = OK;

	close_batch(o);
	for (size_t i = o->sending; i < o->n && rc == OK; i++)
		rc = submit(o, &o->ring[(o->first + i) % BATCHES]);
}

void otlp_close(struct otlp *o)
{
	if (!o)
		return;
	if (o->poster && !o->failing)
		send_rest(o);
	poster_free(o->poster, o->failing ? 0 : LINGER_MS);
	spans_free(o->spans);
	for (; o->n > 0; o->n--, o->first = (o->first + 1) % BATCHES)
		buf_fini(&o->ring[o->first].body);
	buf_fini(&o->open.body);
	buf_fini(&o->headers_text);
	mem_free(o->mem, o);
}
