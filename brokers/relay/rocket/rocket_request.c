#include "brokers/relay/rocket/rocket_request.h"

#include "base/os/clock.h"
#include "brokers/relay/rocket/rocket_wire.h"

#include <gnutls/crypto.h>
#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <strings.h>

#define FIELDS_MAX 10
#define SHA1_LEN   20
/* Leaves room in a frame for the header. A server closes the connection on a
 * larger frame, which would fail other deliveries, too, and never end. */
#define BODY_MAX       (ROCKET_FRAME_MAX - 512 * 1024)
#define PROPERTIES_MAX 32767

/* ---- what RocketMQ cannot carry ---- */

/* System properties make a broker delay, redirect or withhold a message that it has
 * acknowledged. A name that ends in "_" is a prefix. */
static bool is_system_property(const char *name)
{
	static const char *const names[] = {
		"WAIT",           "DELAY",
		"UNIQ_KEY",       "CLUSTER",
		"PGROUP",         "DUP_INFO",
		"MSG_TYPE",       "RETRY_TOPIC",
		"RECONSUME_TIME", "MAX_RECONSUME_TIMES",
		"__CRC32#",       "REAL_",
		"TRAN_",          "TRANSACTION_CHECK_",
		"TIMER_",         "INNER_",
		"POP_",
	};

	for (size_t i = 0; i < ARRAY_LEN(names); i++) {
		size_t n = strlen(names[i]);

		if (strncmp(name, names[i], n + (names[i][n - 1] != '_')) == 0)
			return true;
	}
	return false;
}

bool rocket_event_fits(const struct event *e, char *why, size_t size)
{
	bool has_separator = strpbrk(e->key, "\1\2") != NULL;
	size_t properties = strlen(e->key);

	for (size_t i = 0; i < e->n_headers; i++) {
		const struct event_header *h = &e->headers[i];

		if (is_system_property(h->name)) {
			(void)snprintf(
				why, size,
				"the header %.64s is a system property of RocketMQ; rename it",
				h->name);
			return false;
		}
		has_separator = has_separator || strpbrk(h->name, "\1\2") ||
				strpbrk(h->value, "\1\2");
		properties += strlen(h->name) + strlen(h->value);
	}
	if (has_separator)
		(void)snprintf(
			why, size,
			"RocketMQ cannot carry the bytes 1 and 2 in a key or a header");
	else if (properties > PROPERTIES_MAX)
		(void)snprintf(why, size,
			       "RocketMQ takes at most 32 KiB of headers");
	else if (e->payload_len == 0)
		(void)snprintf(
			why, size,
			"RocketMQ's clients do not accept an empty payload");
	else if (e->payload_len > BODY_MAX)
		(void)snprintf(
			why, size,
			"%zu bytes are too many for a message of RocketMQ",
			e->payload_len);
	else
		return true;
	return false;
}

/* ---- requests ---- */

/* The signature is HMAC-SHA1 over the values of all fields, in the order of their
 * names, and then the body. So `fields` must be sorted; AccessKey sorts first. */
static void put_signed(struct buf *out, const struct rocket_credentials *c,
		       enum rocket_request code, uint32_t opaque,
		       const struct rocket_field fields[], size_t n,
		       struct bytes body)
{
	char signature[sodium_base64_ENCODED_LEN(
		SHA1_LEN, sodium_base64_VARIANT_ORIGINAL)];
	struct rocket_field all[FIELDS_MAX + 2] = { { "AccessKey",
						      c->access_key } };
	uint8_t mac[SHA1_LEN];
	gnutls_hmac_hd_t hmac;

	if (!*c->access_key) {
		rocket_put_request(out, code, opaque, fields, n, body);
		return;
	}
	REQUIRE(n <= FIELDS_MAX);
	memcpy(all + 1, fields, n * sizeof *fields);
	if (gnutls_hmac_init(&hmac, GNUTLS_MAC_SHA1, c->secret_key.data,
			     c->secret_key.len) < 0) {
		out->error = E_NOMEM;
		return;
	}
	for (size_t i = 0; i <= n; i++)
		(void)gnutls_hmac(hmac, all[i].value, strlen(all[i].value));
	(void)gnutls_hmac(hmac, body.data, body.len);
	gnutls_hmac_deinit(hmac, mac);
	all[n + 1] = (struct rocket_field){
		"Signature",
		sodium_bin2base64(signature, sizeof signature, mac, sizeof mac,
				  sodium_base64_VARIANT_ORIGINAL)
	};
	rocket_put_request(out, code, opaque, all, n + 2, body);
}

/* UNIQ_KEY, which consumers see as the message id, is the same in each attempt.
 * RocketMQ's tools take its bytes 10 to 13 for the time since the start of the month,
 * and search from then on, so those are zero. */
static void put_unique_key(struct buf *out, const char *id)
{
	uint8_t hash[crypto_hash_sha256_BYTES];

	(void)crypto_hash_sha256(hash, (const uint8_t *)id, strlen(id));
	memset(hash + 10, 0, 4);
	buf_put_text(out, "UNIQ_KEY\1");
	for (size_t i = 0; i < 16; i++)
		buf_printf(out, "%02X", hash[i]);
	buf_put_char(out, '\2');
}

/* NAME \1 VALUE \2 …; of two properties with one name, the broker keeps the last. */
static void put_properties(struct buf *out, const struct event *e)
{
	put_unique_key(out, event_header(e, "treaty-id"));
	buf_printf(out, "WAIT\1true\2content-type\1%s\2", e->content_type);
	if (*e->key)
		buf_printf(out, "KEYS\1%s\2", e->key);
	for (size_t i = 0; i < e->n_headers; i++) {
		const char *name = e->headers[i].name;

		buf_printf(out, "%s\1%s\2",
			   strcasecmp(name, "tags") == 0 ? "TAGS" : name,
			   e->headers[i].value);
	}
}

void rocket_put_send(struct buf *out, const struct rocket_credentials *c,
		     uint32_t opaque, const char *topic, const char *broker,
		     uint32_t queue, const struct event *e)
{
	char born[24], queue_id[12];
	struct buf properties;

	(void)snprintf(born, sizeof born, "%" PRIu64, clock_wall_ms());
	(void)snprintf(queue_id, sizeof queue_id, "%" PRIu32, queue);
	buf_init(&properties, &mem_heap);
	put_properties(&properties, e);
	{
		/* With the topic as its own template, a broker never creates it. */
		const struct rocket_field fields[] = {
			{ "bname", broker },
			{ "bornTimestamp", born },
			{ "defaultTopic", topic },
			{ "defaultTopicQueueNums", "4" },
			{ "flag", "0" },
			{ "producerGroup", "treaty-relay" },
			{ "properties", buf_text(&properties) },
			{ "queueId", queue_id },
			{ "sysFlag", "0" },
			{ "topic", topic },
		};

		put_signed(out, c, ROCKET_SEND_MESSAGE, opaque, fields,
			   ARRAY_LEN(fields),
			   (struct bytes){ (const uint8_t *)e->payload,
					   e->payload_len });
	}
	if (buf_error(&properties) != OK)
		out->error = E_NOMEM;
	buf_fini(&properties);
}

void rocket_put_get_route(struct buf *out, const struct rocket_credentials *c,
			  uint32_t opaque, const char *topic)
{
	const struct rocket_field field = { "topic", topic };

	put_signed(out, c, ROCKET_GET_ROUTE, opaque, &field, 1, BYTES(""));
}

void rocket_put_heartbeat(struct buf *out, const struct rocket_credentials *c,
			  uint32_t opaque)
{
	const struct rocket_field none = { 0 };

	put_signed(
		out, c, ROCKET_HEARTBEAT, opaque, &none, 0,
		BYTES("{\"clientID\":\"treaty-relay\",\"consumerDataSet\":[],"
		      "\"producerDataSet\":[{\"groupName\":\"treaty-relay\"}]}"));
}
