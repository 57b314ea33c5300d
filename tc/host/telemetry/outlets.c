#include "tc/host/telemetry/outlets.h"

#include "base/url.h"

void outlets_config_default(struct outlets_config *config)
{
	otlp_config_default(&config->otlp);
	webhook_config_default(&config->webhook);
}

static int check_url(const char *name, const char *text, struct buf *error)
{
	const char *why;
	struct url url;

	if (text[0] == '\0' || url_parse(&url, bytes_of(text), &why) == OK)
		return OK;
	buf_printf(error, "%s: %s", name, why); /* it may have a secret */
	return E_INVALID;
}

int outlets_check(const struct outlets_config *config, struct buf *error)
{
	const struct webhook_config *webhook = &config->webhook;
	int rc = check_url("otlp_url", config->otlp.url, error);

	if (rc == OK)
		rc = check_url("webhook_url", webhook->url, error);
	if (rc == OK)
		rc = check_url("console_url", webhook->console_url, error);
	if (rc != OK || webhook->url[0] == '\0' ||
	    webhook->secret_file[0] != '\0')
		return rc;
	buf_put_text(error, "webhook_url needs webhook_secret_file: a file "
			    "with a secret of at least 16 bytes, used to "
			    "sign alerts");
	return E_INVALID;
}

int outlets_check_files(const struct outlets_config *config,
			const struct mem *mem, struct buf *error)
{
	int rc = OK;

	if (config->otlp.url[0] != '\0')
		rc = otlp_check(&config->otlp, mem, error);
	if (rc == OK && config->webhook.url[0] != '\0')
		rc = webhook_check(&config->webhook, mem, error);
	return rc;
}

int outlets_open(struct outlets *o, const struct mem *mem,
		 const struct outlets_config *config, const char *version,
		 const struct door_port *port, const struct webhook_host *host,
		 struct buf *error)
{
	int rc = OK;

	if (config->otlp.url[0] != '\0')
		rc = otlp_open(&o->otlp, mem, &config->otlp, bytes_of(version),
			       port->coordinator, error);
	if (rc == OK && o->otlp)
		spans_ready(otlp_spans(o->otlp), port->core(port->ctx),
			    port->now_ms(port->ctx));
	if (rc == OK && config->webhook.url[0] != '\0')
		rc = webhook_open(&o->webhook, mem, &config->webhook, version,
				  port, host, &o->incidents, error);
	return rc;
}

void outlets_close(struct outlets *o)
{
	otlp_close(o->otlp);
	webhook_close(o->webhook);
	incidents_fini(&o->incidents);
	memset(o, 0, sizeof *o);
}

void outlets_request(struct outlets *o, struct request *rq,
		     char text[TRACE_TEXT])
{
	struct trace given;

	if (!o->otlp || !request_begins(rq) ||
	    trace_parse(&given, rq->traceparent) == OK)
		return;
	rq->traceparent = otlp_begin(o->otlp, text);
}

static bool is_news(const struct effect *fx)
{
	return fx->type == FX_PUT && fx->row.table == ROW_GTX &&
	       gtx_status_hung(fx->row.status);
}

void outlets_step(struct outlets *o, const struct event *event,
		  const struct effects *fx, uint64_t wall_us)
{
	if (o->otlp) {
		spans_event(otlp_spans(o->otlp), event, wall_us);
		spans_effects(otlp_spans(o->otlp), fx, wall_us);
	}
	if (!o->webhook || event->type == EV_TOLD)
		return;
	for (size_t i = 0; i < fx->n; i++)
		if (is_news(&fx->items[i]))
			webhook_hangs(o->webhook, fx->items[i].row.id);
}

void outlets_command(struct outlets *o, struct command *c, uint64_t wall_us)
{
	if (o->otlp)
		spans_command(otlp_spans(o->otlp), c, wall_us);
}

uint64_t outlets_deadline(const struct outlets *o)
{
	uint64_t traces = o->otlp ? otlp_deadline(o->otlp) : UINT64_MAX;
	uint64_t alerts =
		o->webhook ? webhook_deadline(o->webhook) : UINT64_MAX;
	uint64_t scan = incidents_deadline(&o->incidents);
	uint64_t due = traces < alerts ? traces : alerts;

	return scan < due ? scan : due;
}

void outlets_process(struct outlets *o, uint64_t now_ms)
{
	if (o->otlp)
		otlp_process(o->otlp, now_ms);
	incidents_process(&o->incidents);
	if (o->webhook)
		webhook_process(o->webhook);
}
