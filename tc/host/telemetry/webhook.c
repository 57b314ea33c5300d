#include "tc/host/telemetry/webhook.h"

#include "base/json.h"
#include "base/list.h"
#include "base/log.h"
#include "base/xid.h"
#include "tc/host/secret/secret_file.h"
#include "tc/host/telemetry/poster.h"
#include "tc/host/telemetry/webhook_body.h"

#include <inttypes.h>
#include <sodium.h>

/*
 * Two queues of alerts: .news has what was never tried, .again what was not
 * taken. After a failure there is a pause, longer each time, for .again; for
 * .news only if there was no answer at all. So one that the receiver does not
 * like holds up no other, and one that is not there is asked once a pause.
 *
 * An alert is only a number: of a transaction, or of an incident. Whether it is
 * still due is checked when its turn comes, so it may be queued twice, or in vain.
 */

#define SECRET_MIN   16 /* bytes */
#define RETRY_MS     UINT64_C(1000)
#define RETRY_MS_MAX UINT64_C(60000)

enum tag { TAG_HUNG, TAG_INCIDENT, TAG_LATE, TAG_TEST };

struct alert {
	struct list link;
	enum tag tag;
	uint64_t number; /* of a transaction, or the row of an incident */
};

struct webhook {
	const struct mem *mem;
	const struct webhook_config *config;
	const struct door_port *port;
	struct webhook_host host;
	struct poster *poster;
	struct buf secret;

	struct list news, again;
	size_t waiting;        /* on both */
	bool look;             /* there may be more, which the core knows */
	struct alert *now;     /* the one that is sent; on no list */
	struct hung_told told; /* what is said of it, if it hangs */
	enum incident_state told_state; /* … or if it is an incident's */
	struct incidents *incidents;
	uint64_t due_ms;   /* not before */
	bool silent;       /* there was no answer, the last time */
	unsigned failures; /* in a row */
	uint64_t opened_ms;

	bool testing;
	uint64_t test_id, test_number;
	struct buf actor;
	struct webhook_stats stats;
};

void webhook_config_default(struct webhook_config *config)
{
	*config = (struct webhook_config){
		.url = "",
		.secret_file = "",
		.ca_file = "",
		.console_url = "",
		.timeout_ms = 10000,
		.keep_ms = 24 * 3600 * 1000,
	};
}

static uint64_t now_ms(const struct webhook *w)
{
	return w->port->now_ms(w->port->ctx);
}

static uint64_t wall_ms(const struct webhook *w)
{
	return w->port->wall_ms(w->port->ctx);
}

/* ---- sending ---- */

static int post(struct webhook *w, enum tag tag, const char *event,
		struct bytes id, struct bytes body)
{
	struct buf signature, delivery, type;
	const char *headers[4] = { "Content-Type: application/json" };
	int rc;

	buf_init(&signature, w->mem);
	buf_init(&delivery, w->mem);
	buf_init(&type, w->mem);
	webhook_put_signature(&signature, buf_bytes(&w->secret),
			      wall_ms(w) / 1000, body);
	buf_put_text(&delivery, "Treaty-Delivery: ");
	buf_put(&delivery, id);
	buf_printf(&type, "Treaty-Event: %s", event);
	headers[1] = buf_text(&signature);
	headers[2] = buf_text(&delivery);
	headers[3] = buf_text(&type);
	rc = buf_error(&signature) == OK && buf_error(&delivery) == OK &&
			     buf_error(&type) == OK
		     ? poster_submit(w->poster, tag, headers,
				     ARRAY_LEN(headers), body)
		     : E_NOMEM;
	w->stats.attempts += rc == OK;
	buf_fini(&signature);
	buf_fini(&delivery);
	buf_fini(&type);
	return rc;
}

/* ---- what hangs ---- */

static void queue(struct webhook *w, struct list *to, struct alert *a)
{
	list_init(&a->link);
	list_append(to, &a->link);
	w->waiting++;
}

static struct alert *take(struct webhook *w, struct list *from)
{
	struct alert *a = CONTAINER_OF(list_first(from), struct alert, link);

	list_remove(&a->link);
	w->waiting--;
	return a;
}

static void forget_all(struct webhook *w)
{
	while (!list_empty(&w->news))
		mem_free(w->mem, take(w, &w->news));
	while (!list_empty(&w->again))
		mem_free(w->mem, take(w, &w->again));
}

static void add_news(struct webhook *w, enum tag tag, uint64_t number)
{
	struct alert *a = mem_alloc(w->mem, sizeof *a);

	if (a) {
		a->tag = tag;
		a->number = number;
		/* An incident does not wait behind its own thousands of alerts. */
		queue(w, tag == TAG_HUNG ? &w->news : w->news.next, a);
	} else {
		w->look = true;
	}
}

void webhook_hangs(struct webhook *w, uint64_t gtx)
{
	if (!w->config->incidents_only)
		add_news(w, TAG_HUNG, gtx);
}

static void add_incident(void *ctx, uint64_t row, bool late)
{
	struct webhook *w = ctx;

	if (!late || !w->config->incidents_only)
		add_news(w, late ? TAG_LATE : TAG_INCIDENT, row);
}

static bool add_untold(void *ctx, struct gtx_view v)
{
	struct webhook *w = ctx;

	if (!v.told && !v.stopped)
		webhook_hangs(w, v.number);
	return !w->look;
}

/* What the core knows, oldest first, in place of what is queued. */
static void look(struct webhook *w)
{
	const struct gtx_filter hung = { .status = -1,
					 .hung = true,
					 .limit = SIZE_MAX };

	forget_all(w);
	w->look = false;
	incidents_take_news(w->incidents, true, add_incident, w);
	(void)core_list(w->port->core(w->port->ctx), &hung, now_ms(w),
			add_untold, w);
	if (w->look)
		w->due_ms = now_ms(w) + RETRY_MS;
}

static uint64_t pause_ms(unsigned n)
{
	uint64_t ms = RETRY_MS << (n < 7 ? n : 7) >> 1;

	return ms > RETRY_MS_MAX ? RETRY_MS_MAX : ms;
}

static void put_off(struct webhook *w, struct alert *a)
{
	queue(w, &w->again, a);
	w->failures++;
	w->due_ms = now_ms(w) + pause_ms(w->failures);
}

/* OK; E_STATE, E_NOTFOUND: there is nothing to tell any more; E_NOMEM. */
static int tell_hung(struct webhook *w, uint64_t gtx)
{
	struct gtx_view v;
	struct buf body, id;
	int rc;

	buf_init(&body, w->mem);
	buf_init(&id, w->mem);
	rc = webhook_put_hung(&body, w->port->core(w->port->ctx), gtx,
			      w->port->coordinator, w->config->console_url,
			      now_ms(w), wall_ms(w), &v);
	if (rc == OK) {
		w->told = (struct hung_told){ gtx, v.hung_wall_ms };
		webhook_put_id(&id, w->port->coordinator, &v);
		rc = buf_error(&id);
	}
	if (rc == OK)
		rc = post(w, TAG_HUNG, "transaction.hung", buf_bytes(&id),
			  buf_bytes(&body));
	buf_fini(&body);
	buf_fini(&id);
	return rc;
}

/* The same. */
static int tell_incident(struct webhook *w, const struct alert *a)
{
	const struct incident *incident =
		incidents_find_row(w->incidents, a->number);
	const bool late = a->tag == TAG_LATE;
	struct buf body, id;
	int rc;

	if (!incident || (late ? !incident->late_due : incident->told))
		return E_STATE;
	if (!late && incident->news)
		return E_STATE; /* it comes again when its row is durable */
	w->told_state = incident->state;
	w->told = (struct hung_told){ a->number,
				      incident->resolved_wall_ms
					      ? incident->resolved_wall_ms
					      : incident->opened_wall_ms };
	buf_init(&body, w->mem);
	buf_init(&id, w->mem);
	webhook_put_incident_id(&id, w->port->coordinator, incident, late);
	webhook_put_incident(&body, w->port->core(w->port->ctx), incident, late,
			     buf_bytes(&id), w->port->coordinator,
			     w->config->console_url, wall_ms(w));
	rc = buf_error(&body) == OK ? buf_error(&id) : E_NOMEM;
	if (rc == OK)
		rc = post(w, a->tag, webhook_incident_type(incident, late),
			  buf_bytes(&id), buf_bytes(&body));
	buf_fini(&body);
	buf_fini(&id);
	return rc;
}

static void log_incident_alert(const struct poster_done *d, bool gave_up)
{
	LOG_WARN(gave_up ? "the webhook could not be told of an incident; "
			   "given up"
			 : "the webhook could not be told of an incident; "
			   "tried again",
		 LOG_U("http", d->status), LOG_S("error", d->error),
		 LOG_B("answer", d->answer));
}

static void log_hung(const struct webhook *w, const struct poster_done *d,
		     bool gave_up)
{
	struct buf xid;

	buf_init(&xid, w->mem);
	xid_format(&xid, w->port->coordinator, w->told.gtx);
	LOG_WARN(gave_up ? "the webhook could not be told that a transaction "
			   "hangs; given up"
			 : "the webhook could not be told that a transaction "
			   "hangs; tried again",
		 LOG_B("xid", buf_bytes(&xid)), LOG_U("http", d->status),
		 LOG_S("error", d->error), LOG_B("answer", d->answer));
	buf_fini(&xid);
}

/* Of one that an older version left hung it is not known since when. */
static bool too_late(const struct webhook *w)
{
	uint64_t since = w->told.hung_wall_ms;

	if (since == 0)
		return now_ms(w) - w->opened_ms >= w->config->keep_ms;
	return wall_ms(w) > since && wall_ms(w) - since >= w->config->keep_ms;
}

/* That it was told; no memory for it: it is told again. */
static int note_told(struct webhook *w, const struct alert *a)
{
	struct incident *incident;

	if (a->tag == TAG_HUNG)
		return w->host.told(w->host.ctx, &w->told);
	incident = incidents_find_row(w->incidents, a->number);
	if (incident && a->tag == TAG_LATE)
		incidents_told_late(w->incidents, incident);
	else if (incident)
		incidents_told(w->incidents, incident, w->told_state);
	return OK;
}

static void alert_answered(struct webhook *w, const struct poster_done *d)
{
	bool ok = d->status >= 200 && d->status < 300;
	bool late = !ok && too_late(w);
	struct alert *a = w->now;

	w->now = NULL;
	w->silent = d->status == 0;
	w->stats.sent += ok;
	w->stats.failed += late;
	if (!ok && (late || w->failures == 0) && a->tag == TAG_HUNG)
		log_hung(w, d, late);
	else if (!ok && (late || w->failures == 0))
		log_incident_alert(d, late);
	if (ok)
		w->failures = 0;
	if ((ok || late) && note_told(w, a) == OK)
		mem_free(w->mem, a);
	else
		put_off(w, a);
}

/* ---- tests ---- */

int webhook_test(struct webhook *w, uint64_t id, struct bytes actor)
{
	struct buf body, name;
	int rc;

	if (w->testing)
		return E_AGAIN;
	buf_init(&body, w->mem);
	buf_init(&name, w->mem);
	buf_printf(&name, "test-%" PRIu64 "-%" PRIu64, wall_ms(w),
		   ++w->test_number);
	buf_clear(&w->actor);
	buf_put(&w->actor, actor);
	webhook_put_test(&body, w->port->coordinator, buf_bytes(&name), actor,
			 wall_ms(w));
	rc = buf_error(&body) == OK && buf_error(&name) == OK
		     ? buf_error(&w->actor)
		     : E_NOMEM;
	if (rc == OK)
		rc = post(w, TAG_TEST, "test", buf_bytes(&name),
			  buf_bytes(&body));
	w->testing = rc == OK;
	w->test_id = id;
	buf_fini(&body);
	buf_fini(&name);
	return rc;
}

static void audit_test(struct webhook *w, int err, struct bytes detail)
{
	const struct effect line = { .type = FX_AUDIT,
				     .forced = true,
				     .audit = { .wall_ms = wall_ms(w),
						.actor = buf_bytes(&w->actor),
						.action = BYTES("webhook_test"),
						.detail = detail,
						.err = err } };

	if (w->port->keep(w->port->ctx, &line, 1) != OK)
		LOG_WARN("the audit of a webhook's test was not stored",
			 LOG_B("actor", buf_bytes(&w->actor)));
}

static void test_answered(struct webhook *w, const struct poster_done *d)
{
	bool ok = d->status >= 200 && d->status < 300;
	struct buf detail;
	struct json j;

	w->testing = false;
	buf_init(&detail, w->mem);
	json_init(&j, &detail);
	json_object(&j, NULL);
	json_bool(&j, "ok", ok);
	if (d->status)
		json_number(&j, "http", d->status);
	else
		json_null(&j, "http");
	json_text_or_null(&j, "answer", d->answer);
	json_text_or_null(&j, "error", bytes_of(d->error));
	json_number(&j, "took_ms", d->took_ms);
	json_end(&j);
	audit_test(w, ok ? OK : E_IO, buf_bytes(&detail));
	w->host.tested(w->host.ctx, w->test_id, buf_error(&detail),
		       bytes_of(""), buf_bytes(&detail));
	buf_fini(&detail);
}

/* ---- the loop ---- */

static void on_posted(void *ctx, const struct poster_done *d)
{
	struct webhook *w = ctx;

	if (d->tag == TAG_TEST)
		test_answered(w, d);
	else
		alert_answered(w, d);
}

int webhook_fd(const struct webhook *w)
{
	return poster_fd(w->poster);
}

void webhook_collect(struct webhook *w)
{
	poster_collect(w->poster);
}

uint64_t webhook_deadline(const struct webhook *w)
{
	if (w->now || (w->waiting == 0 && !w->look))
		return UINT64_MAX;
	return list_empty(&w->news) || w->silent ? w->due_ms : 0;
}

void webhook_process(struct webhook *w)
{
	struct alert *a;
	int rc;

	incidents_take_news(w->incidents, false, add_incident, w);
	if (now_ms(w) < webhook_deadline(w))
		return;
	if (w->look)
		look(w);
	if (w->waiting == 0)
		return;
	a = take(w, list_empty(&w->news) ? &w->again : &w->news);
	rc = a->tag == TAG_HUNG ? tell_hung(w, a->number) : tell_incident(w, a);
	if (rc == OK)
		w->now = a;
	else if (rc == E_NOMEM)
		put_off(w, a);
	else
		mem_free(w->mem, a);
}

struct webhook_stats webhook_stats(const struct webhook *w)
{
	struct webhook_stats stats = w->stats;

	stats.waiting = w->waiting + (w->now != NULL);
	return stats;
}

/* ---- start and end ---- */

static int read_secret(struct buf *out, const struct webhook_config *config,
		       struct buf *error)
{
	int rc = secret_file_read(out, config->secret_file, error);

	if (rc != OK || out->len >= SECRET_MIN)
		return rc;
	buf_printf(
		error,
		"%s: the secret must be at least %d bytes; generate one with "
		"`openssl rand -hex 32`",
		config->secret_file, SECRET_MIN);
	return E_INVALID;
}

int webhook_check(const struct webhook_config *config, const struct mem *mem,
		  struct buf *error)
{
	struct buf secret;
	int rc;

	buf_init(&secret, mem);
	rc = read_secret(&secret, config, error);
	secret_wipe(secret.data, secret.len);
	buf_fini(&secret);
	return rc;
}

int webhook_open(struct webhook **out, const struct mem *mem,
		 const struct webhook_config *config, const char *version,
		 const struct door_port *port, const struct webhook_host *host,
		 struct incidents *incidents, struct buf *error)
{
	struct poster_config poster = { .url = config->url,
					.ca_file = config->ca_file,
					.version = version,
					.timeout_ms = config->timeout_ms,
					.queue_max = 2 };
	struct webhook *w = mem_alloc(mem, sizeof *w);
	int rc;

	if (!w)
		return E_NOMEM;
	w->mem = mem;
	w->config = config;
	w->port = port;
	w->host = *host;
	w->incidents = incidents;
	list_init(&w->news);
	list_init(&w->again);
	w->look = true; /* what was not told before the restart */
	w->opened_ms = port->now_ms(port->ctx);
	buf_init(&w->secret, mem);
	buf_init(&w->actor, mem);
	rc = read_secret(&w->secret, config, error);
	if (rc == OK)
		rc = poster_new(&w->poster, mem, &poster, on_posted, w);
	if (rc != OK)
		webhook_close(w);
	else
		*out = w;
	return rc;
}

void webhook_close(struct webhook *w)
{
	if (!w)
		return;
	poster_free(w->poster, 0);
	forget_all(w);
	mem_free(w->mem, w->now);
	if (w->secret.data)
		sodium_memzero(w->secret.data, w->secret.cap);
	buf_fini(&w->secret);
	buf_fini(&w->actor);
	mem_free(w->mem, w);
}
