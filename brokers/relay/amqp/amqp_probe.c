#include "brokers/relay/amqp/amqp_probe.h"

#include "base/sidecar/secret.h"
#include "brokers/relay/amqp/amqp_channel.h"
#include "brokers/relay/amqp/amqp_login.h"
#include "brokers/relay/amqp/amqp_queues.h"
#include "brokers/relay/config.h"

#include <sys/time.h>

void rabbit_lint(const struct cluster_config *c, struct findings *f)
{
	if (*c->password_file && !*c->user)
		finding(f, c->line,
			"[%s] has a password_file and no user, so it would log in as guest",
			c->name);
	if (!*c->vhost || strlen(c->vhost) > UINT8_MAX)
		finding(f, c->line,
			"vhost must have 1 to 255 bytes; RabbitMQ's default is /");
	for (size_t i = 0; i < c->n_topics; i++) {
		const char *held = rabbit_queues_unnamed(c, c->topics[i]);

		if (held) {
			finding(f, c->line,
				"[%s] would hold the events of %s: %s", c->name,
				c->topics[i], held);
			return;
		}
	}
}

/* ---- --connect ---- */

/* A passive declaration creates nothing, and fails if the exchange or queue is missing. */
static bool probe_topic(amqp_connection_state_t conn, const char *topic)
{
	amqp_bytes_t exchange = channel_exchange(topic);

	if (exchange.len > 0)
		return amqp_exchange_declare(conn, 1, exchange,
					     amqp_empty_bytes, 1, 0, 0, 0,
					     amqp_empty_table) != NULL;
	return amqp_queue_declare(conn, 1,
				  amqp_cstring_bytes(topic + (*topic == '/')),
				  1, 0, 0, 0, amqp_empty_table) != NULL;
}

static bool probe_durability(const struct cluster_config *c,
			     const char *password, unsigned number,
			     struct buf *why)
{
	struct rabbit_queues queues;
	const char *held =
		rabbit_queues_init(&queues, c) == OK ? NULL : "out of memory";

	for (size_t i = 0; i < c->n_topics && !held; i++)
		held = rabbit_queues_why_held(&queues, c->topics[i], password,
					      number);
	if (held)
		buf_put_text(why, held);
	rabbit_queues_fini(&queues);
	return !held;
}

static bool probe_node(const struct cluster_config *c, const char *password,
		       unsigned number, struct buf *why)
{
	const struct timeval timeout = {
		.tv_sec = (time_t)(c->timeout_ms / 1000 + 1)
	};
	amqp_connection_state_t conn = rabbit_connect(c, password, number, why);
	bool good, durable;

	if (!conn)
		return false;
	durable = probe_durability(c, password, number, why);
	(void)amqp_set_rpc_timeout(conn, &timeout);
	good = amqp_channel_open(conn, 1) != NULL;
	for (size_t i = 0; i < c->n_topics && good && durable; i++)
		good = probe_topic(conn, c->topics[i]);
	if (durable && !good)
		rabbit_format_error(why, amqp_get_rpc_reply(conn));
	(void)amqp_connection_close(conn, AMQP_REPLY_SUCCESS);
	(void)amqp_destroy_connection(conn);
	return good && durable;
}

int rabbit_probe(const struct cluster_config *c, struct buf *why)
{
	struct buf password;
	int rc = OK;

	buf_init(&password, &mem_heap);
	if (*c->password_file)
		rc = secret_read_file(c->password_file, &password, why);
	for (unsigned i = 0; i < rabbit_count_addresses(c->address) && rc == OK;
	     i++) {
		buf_clear(why);
		buf_printf(why, "node %u of %s: ", i + 1, c->address);
		rc = probe_node(c, buf_text(&password), i, why) ? OK : E_IO;
	}
	if (password.data)
		explicit_bzero(password.data, password.len);
	buf_fini(&password);
	return rc;
}
