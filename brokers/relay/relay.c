#include "brokers/relay/relay.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "brokers/relay/broker.h"
#include "brokers/relay/config.h"

/* An acknowledgement is awaited that long when the relay ends. */
#define CLOSE_WAIT_MS 5000
/* Between two attempts to open brokers anew. */
#define MEND_MS 2000
/* More than in_flight_max of any sensible coordinator. */
#define LATER_MAX 100000

static const struct broker_kind *const kinds[] = {
	&redis_kind, &kafka_kind, &nats_kind, &amqp_kind, &rocket_kind,
};

const struct broker_kind *broker_kind_find(struct bytes scheme)
{
	for (size_t i = 0; i < ARRAY_LEN(kinds); i++)
		if (bytes_equal(bytes_of(kinds[i]->scheme), scheme))
			return kinds[i];
	return NULL;
}

struct cluster {
	const struct cluster_config *c;
	struct broker *broker; /* NULL: broken, and not yet opened anew */
	struct treaty *t;
	struct offer *offers; /* for each topic */
	struct dedup *dedup;
	uint64_t opened_ms;
};

/* What a consumer's callback needs. */
struct offer {
	struct target target;
	struct cluster *cluster;
};

struct relay {
	struct relay_config *config;
	struct cluster *clusters;
	size_t n_clusters; /* that were begun */
};

static enum treaty_msg_answer on_message(void *ctx, struct treaty_delivery *d)
{
	struct offer *o = ctx;
	const struct broker_kind *kind = o->cluster->c->kind;
	struct dedup *dedup = o->cluster->dedup;
	enum dedup_state is = dedup_begin(dedup, treaty_delivery_key(d));
	struct inflight *p;

	if (is != DEDUP_NEW) /* by a treatyd that has died since */
		return is == DEDUP_DONE ? TREATY_MSG_DONE
					: TREATY_MSG_IN_PROGRESS;
	p = inflight_new(&o->target, d);
	if (!p) {
		dedup_end(dedup, treaty_delivery_key(d), false);
		return TREATY_MSG_IN_PROGRESS;
	}
	if (p->event.tombstone && !kind->tombstones)
		inflight_end(
			p, TREATY_MSG_REFUSED,
			"this broker has no tombstones, only Kafka has; send an event that means \"deleted\" instead");
	else if (p->event.invalid)
		inflight_end(p, TREATY_MSG_REFUSED, p->event.invalid);
	else
		kind->send(o->cluster->broker, p);
	return TREATY_MSG_LATER;
}

/* ---- one cluster ---- */

static struct dedup *memory_of(const struct relay *before, const char *cluster)
{
	for (size_t i = 0; before && i < before->n_clusters; i++)
		if (strcmp(before->clusters[i].c->name, cluster) == 0)
			return dedup_share(before->clusters[i].dedup);
	return dedup_new();
}

static int prepare(struct relay *r, struct cluster *k,
		   const struct relay *before)
{
	struct arena *a = &r->config->arena;
	struct buf name;
	int rc = OK;

	k->offers = arena_array(a, k->c->n_topics, sizeof *k->offers);
	k->dedup = memory_of(before, k->c->name);
	if (!k->offers || !k->dedup)
		return E_NOMEM;
	buf_init(&name, &mem_heap);
	for (size_t i = 0; i < k->c->n_topics; i++) {
		struct offer *o = &k->offers[i];

		buf_clear(&name);
		buf_printf(&name, "%s/%s", k->c->name, k->c->topics[i]);
		o->cluster = k;
		o->target.topic = k->c->topics[i];
		o->target.cloudevents = k->c->cloudevents != 0;
		o->target.dedup = k->dedup;
		o->target.name = arena_text(a, buf_bytes(&name));
		if (buf_error(&name) != OK || !o->target.name)
			rc = E_NOMEM;
	}
	buf_fini(&name);
	return rc;
}

static int offer_all(struct cluster *k)
{
	const struct treaty_msg_consumer c = { .size = sizeof c,
					       .on_message = on_message,
					       .any_payload = true };
	int rc = TREATY_OK;

	for (size_t i = 0; i < k->c->n_topics && rc == TREATY_OK; i++)
		rc = treaty_msg_consumer_add(k->t, k->offers[i].target.name, &c,
					     &k->offers[i]);
	if (rc == TREATY_OK && k->c->kind->offer)
		rc = k->c->kind->offer(k->broker, k->t);
	return rc;
}

static int open_agent(const struct relay *r, struct cluster *k, struct buf *why)
{
	struct treaty_options o;
	int rc;

	relay_config_options(r->config, &o);
	o.threads = 1; /* callbacks only hand over */
	o.later_max = o.commands_max = LATER_MAX;
	o.close_wait_ms = CLOSE_WAIT_MS;
	rc = treaty_open(&k->t, &o);
	if (rc == TREATY_OK)
		rc = offer_all(k);
	if (rc != TREATY_OK)
		buf_put_text(why, treaty_last_error());
	return rc;
}

/* First the agent, so that no delivery comes any more and the last ones are
 * answered; what the broker still has is told nobody. */
static void close_cluster(struct cluster *k)
{
	while (k->t && treaty_close(k->t) == TREATY_E_TIMEOUT)
		LOG_WARN("a callback still runs", LOG_S("cluster", k->c->name));
	k->t = NULL;
	if (k->broker)
		k->c->kind->close(k->broker);
	k->broker = NULL;
}

static int open_cluster(const struct relay *r, struct cluster *k,
			struct buf *why)
{
	int rc;

	k->opened_ms = clock_ms();
	rc = k->c->kind->open(&k->broker, k->c, why);
	if (rc == OK)
		rc = open_agent(r, k, why);
	if (rc != OK)
		close_cluster(k);
	return rc;
}

/* ---- all ---- */

int relay_start(struct relay **out, struct relay_config *config,
		const struct relay *before, struct buf *why)
{
	struct relay *r = mem_alloc(&mem_heap, sizeof *r);
	int rc = OK;

	if (!r)
		return E_NOMEM;
	r->config = config;
	r->clusters = arena_array(&config->arena, config->n_clusters,
				  sizeof *r->clusters);
	if (!r->clusters) {
		mem_free(&mem_heap, r);
		return E_NOMEM;
	}
	while (rc == OK && r->n_clusters < config->n_clusters) {
		struct cluster *k = &r->clusters[r->n_clusters++];

		k->c = &config->clusters[r->n_clusters - 1];
		relay_config_where(config, k->c->line, why);
		rc = prepare(r, k, before);
		if (rc == OK)
			rc = open_cluster(r, k, why);
	}
	if (rc == OK) {
		*out = r;
		return OK;
	}
	r->config = NULL; /* the caller keeps it */
	relay_stop(r);
	return rc;
}

void relay_stop(struct relay *r)
{
	for (size_t i = 0; i < r->n_clusters; i++) {
		close_cluster(&r->clusters[i]);
		dedup_release(r->clusters[i].dedup);
	}
	if (r->config)
		relay_log(r, false);
	relay_config_free(r->config);
	mem_free(&mem_heap, r);
}

size_t relay_mend(struct relay *r)
{
	size_t mended = 0;

	for (size_t i = 0; i < r->n_clusters; i++) {
		struct cluster *k = &r->clusters[i];
		struct buf why;

		if ((k->broker && !k->c->kind->broken(k->broker)) ||
		    clock_ms() - k->opened_ms < MEND_MS)
			continue;
		buf_init(&why, &mem_heap);
		close_cluster(k);
		if (open_cluster(r, k, &why) == OK)
			mended++;
		else
			LOG_ERROR("the brokers cannot be opened, trying again",
				  LOG_S("cluster", k->c->name),
				  LOG_S("error", buf_text(&why)));
		buf_fini(&why);
	}
	return mended;
}

void relay_log(struct relay *r, bool always)
{
	for (size_t i = 0; i < r->n_clusters; i++)
		for (size_t j = 0; j < r->clusters[i].c->n_topics; j++)
			target_log(&r->clusters[i].offers[j].target, always);
}

/* ---- metrics ---- */

static void put_line(struct buf *out, const char *metric,
		     const struct target *t, const char *outcome,
		     unsigned long value)
{
	buf_printf(out, "%s{target=\"", metric);
	for (const char *c = t->name; *c; c++) {
		if (*c == '"' || *c == '\\')
			buf_put_char(out, '\\');
		buf_put_char(out, *c);
	}
	if (*outcome)
		buf_printf(out, "\",outcome=\"%s", outcome);
	buf_printf(out, "\"} %lu\n", value);
}

void relay_metrics(void *relay, struct buf *out)
{
	const struct relay *r = relay;
	static const char total[] = "treaty_relay_deliveries_total";
	static const char now[] = "treaty_relay_in_flight";

	buf_printf(
		out,
		"# HELP %s Answers to deliveries: delivered, failed (it comes again), refused (a dead letter).\n# TYPE %s counter\n",
		total, total);
	for (size_t i = 0; i < r->n_clusters; i++)
		for (size_t j = 0; j < r->clusters[i].c->n_topics; j++) {
			const struct target *t =
				&r->clusters[i].offers[j].target;

			put_line(out, total, t, "delivered",
				 atomic_load(&t->delivered));
			put_line(out, total, t, "failed",
				 atomic_load(&t->failed));
			put_line(out, total, t, "refused",
				 atomic_load(&t->refused));
		}
	buf_printf(
		out,
		"# HELP %s Deliveries on their way to the broker.\n# TYPE %s gauge\n",
		now, now);
	for (size_t i = 0; i < r->n_clusters; i++)
		for (size_t j = 0; j < r->clusters[i].c->n_topics; j++) {
			const struct target *t =
				&r->clusters[i].offers[j].target;

			put_line(out, now, t, "", atomic_load(&t->in_flight));
		}
}
