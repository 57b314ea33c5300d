#include "base/sidecar/secret.h"
#include "brokers/relay/config.h"
#include "brokers/relay/setting.h"
#include "tests/fakes/asserts.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

/* The relay's file: what it says, and what is told of a wrong one. */

static char path[] = "/tmp/treaty-relay-XXXXXX";

static int up(void **state)
{
	int fd = mkstemp(path);

	(void)state;
	return fd >= 0 ? close(fd) : -1;
}

static int down(void **state)
{
	(void)state;
	return unlink(path);
}

static int load(struct relay_config **c, const char *text, struct buf *why)
{
	FILE *f = fopen(path, "we");

	assert_non_null(f);
	assert_true(fputs(text, f) >= 0);
	assert_int_equal(fclose(f), 0);
	buf_clear(why);
	return relay_config_load(c, path, why);
}

static void test_a_file_says_what_to_relay(void **state)
{
	static const char text[] = "\xef\xbb\xbf# ours\n"
				   "address = tcp://tc:7090\n"
				   "status_every = 5s ; often\n"
				   "\n"
				   "  [redis://cache]\n"
				   "address = \"127.0.0.1:6379\"\n"
				   "topics = orders points # two\n"
				   "         mails:eu\n"
				   "topics = orders bills\n"
				   "  dedup_keep = 2d\n"
				   "[redis://other-1]\n"
				   "address = /run/redis.sock\n"
				   "topics = a\n";
	static const char *const topics[] = { "orders", "points", "mails:eu",
					      "bills" };
	struct relay_config *c;
	struct buf why;

	(void)state;
	buf_init(&why, &mem_heap);
	assert_int_equal(load(&c, text, &why), OK);
	assert_string_equal(c->address, "tcp://tc:7090");
	assert_string_equal(c->application, "relay");
	assert_int_equal(c->status_every_ms, 5000);
	assert_int_equal(c->n_clusters, 2);
	assert_string_equal(c->clusters[0].name, "redis://cache");
	assert_string_equal(c->clusters[0].address, "127.0.0.1:6379");
	assert_int_equal(c->clusters[0].dedup_keep_ms, 2 * 24 * 3600 * 1000);
	assert_int_equal(c->clusters[0].timeout_ms, 20000);
	assert_int_equal(c->clusters[0].n_topics, ARRAY_LEN(topics));
	for (size_t i = 0; i < ARRAY_LEN(topics); i++)
		assert_string_equal(c->clusters[0].topics[i], topics[i]);
	assert_int_equal(c->clusters[1].dedup_keep_ms, 3600 * 1000);
	assert_int_equal(c->clusters[1].n_topics, 1);
	relay_config_free(c);
	buf_fini(&why);
}

#define KAFKA "[kafka://prod]\naddress = h:1\ntopics = a\n"
#define AMQP  "[amqp://shop]\naddress = h:1\ntopics = a b/c\n"
#define REDIS "[redis://cache]\naddress = h:1\ntopics = a\n"
#define NATS  "[nats://hub]\naddress = h:1\ntopics = a.b\n"

static void test_a_wrong_file_is_told_by_line_and_remedy(void **state)
{
	static const struct {
		const char *text;
		int line;
		const char *says;
	} cases[] = {
		{ "", 0, "there is no cluster; add a section" },
		{ "adress = x\n" REDIS, 1, "unknown setting adress" },
		{ "address = x\naddress = y\n" REDIS, 2, "given twice" },
		{ "log_level = loud\n", 1, "must be debug, info" },
		{ "status_every = 5\n" REDIS, 1, "a time from 1s to 1d" },
		{ "\nhello\n" REDIS, 2, "neither a comment nor name" },
		{ "[redis]\n", 1, "[redis]: a section is a cluster" },
		{ "[redis://a b]\n", 1, "letters, digits" },
		{ "[mqtt://shop]\n", 1, "a section is a cluster" },
		{ "[redis://cache\n", 1, "the ] of [section] is missing" },
		{ REDIS REDIS, 4, "[redis://cache] is in line 1 already" },
		{ "\n[redis://a]\ntopics = b\n" REDIS, 2, "has no address" },
		{ "[redis://a]\naddress = h:1\n", 1, "has no topics" },
		{ "[redis://a]\naddress = h:1\ntopics =\n", 1,
		  "has no topics" },
		{ "[redis://a]\naddress = h\ntopics = b\n", 1,
		  "must be host:port" },
		{ "[redis://a]\naddress = h:70000\ntopics = b\n", 1,
		  "must be host:port" },
		{ "[redis://a]\naddress = redis://h:1/0\ntopics = b\n", 1,
		  "must be host:port" },
		{ "[redis://a]\naddress = redis://me:secret@h:1\ntopics = b\n",
		  2, "user and password_file have settings" },
		{ "[redis://a]\naddress = h:1,i:1\ndatabase = 1\ntopics = b\n",
		  1, "only database 0" },
		{ "[redis://a]\naddress = /r.sock\ntls.ca_file = x\ntopics = b\n",
		  1, "no TLS on a Unix socket" },
		{ REDIS "tls.cert_file = x\n", 1, "must be given together" },
		{ REDIS "tls.ca_file = /missing\n", 1,
		  "" }, /* or no TLS at all */
		{ REDIS "sentinel.user = me\n", 1, "no password for it" },
		{ REDIS "sentinel.password = x\n", 4,
		  "unknown setting sentinel" },
		{ REDIS "sentinel.password_file = /missing\n", 4,
		  "cannot be read" },
		{ REDIS "barrier_tags = {sale}\n", 1,
		  "{sale} is not a hash tag" },
		{ REDIS "barrier_tags = a, b\n", 1, "separate tags by spaces" },
		{ REDIS "user = me\n", 1, "no password_file" },
		{ REDIS "sasl.mechanism = PLAIN\n", 4, "unknown setting sasl" },
		{ KAFKA "sasl.mechanism = PLAIN\nssl.nonsense = 1\n", 5,
		  "librdkafka does not take ssl.nonsense: No such" },
		{ KAFKA "enable.idempotence = false\n", 4,
		  "promises rest on it" },
		{ KAFKA "delivery.report.only.error = true\n", 4,
		  "promises rest on it" },
		{ KAFKA "sasl.password = secret\n", 4,
		  "use the setting password_file" },
		{ KAFKA "dedup_keep = 1h\n", 4, "unknown setting dedup_keep" },
		{ "[nats://hub]\naddress = a:1,b\ntopics = c\n", 1,
		  "must be host:port, or tls://host:port" },
		{ "[nats://hub]\naddress = nats://me:secret@h:1\ntopics = c\n",
		  2, "user and password_file have settings" },
		{ "[nats://hub]\naddress = h:1\ntopics = a.b a.*\n", 1,
		  "a.* is no subject to send to" },
		{ "[nats://hub]\naddress = h:1\ntopics = a..b\n", 1,
		  "a..b is no subject" },
		{ "[nats://hub]\naddress = h:1\ntopics = $JS.API.INFO\n", 1,
		  "no $ in front" },
		{ NATS "user = me\n", 1, "no password_file" },
		{ NATS "tls.nonsense = 1\n", 4,
		  "unknown setting tls.nonsense" },
		{ NATS "tls.ca_file = /nowhere\n", 4,
		  "tls.ca_file = /nowhere: libnats says: " },
		{ NATS "tls.key_file = /nowhere\n", 4, "without the other" },
		{ AMQP "topics = /\n", 1, "neither a queue nor an exchange" },
		{ AMQP "topics = a\x01\n", 1, "neither a queue" },
		{ AMQP "topics = \xff\n", 1, "neither a queue" },
		{ "[amqp://a]\naddress = h:1,h\ntopics = b\n", 1,
		  "must be host:port; several nodes" },
		{ AMQP "user = me\n", 1, "no password_file" },
		{ AMQP "tls.ca = x\n", 4, "unknown setting tls.ca" },
		{ AMQP "tls.verify = yes\n", 4, "must be full, ca" },
		{ AMQP "tls.verify = ca\n", 1, "tls.ca_file is missing" },
		{ AMQP "tls.ca_file = /nowhere\n", 4, "cannot be read" },
		{ AMQP "tls.verify = none\ntls.key_file = /nowhere\n", 5,
		  "belong together" },
		{ REDIS "vhost = x\n", 4, "unknown setting vhost" },
		{ REDIS "timeout = 1ms\n", 4, "a time from 100ms to 1h" },
		{ REDIS "database = \"1\n", 4, "a quote is not closed" },
		{ REDIS "database = 99999999999999999999999\n", 4,
		  "a number from 0 to 1000000" },
	};
	struct relay_config *c = NULL;
	char where[80];
	struct buf why;

	(void)state;
	buf_init(&why, &mem_heap);
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		assert_int_equal(load(&c, cases[i].text, &why), E_INVALID);
		(void)snprintf(where, sizeof where, "%s:%d: ", path,
			       cases[i].line);
		if (!strstr(buf_text(&why), cases[i].says) ||
		    strncmp(buf_text(&why), where, strlen(where)) != 0)
			fail_msg("%zu: %s", i, buf_text(&why));
	}
	buf_clear(&why);
	assert_int_equal(relay_config_load(&c, "/nowhere", &why), E_IO);
	assert_non_null(strstr(buf_text(&why), "/nowhere: cannot be read"));
	assert_null(c);
	buf_fini(&why);
}

static void test_what_is_printed_can_be_read(void **state)
{
	struct relay_config *c;
	struct buf text, why;

	(void)state;
	buf_init(&text, &mem_heap);
	buf_init(&why, &mem_heap);
	relay_settings_print(&text);
	buf_put_text(&text, REDIS AMQP "vhost = eu\ntls.verify = none\n");
	assert_int_equal(load(&c, buf_text(&text), &why), OK);
	assert_string_equal(c->address, "tcp://127.0.0.1:7090");
	relay_config_free(c);
	buf_fini(&text);
	buf_fini(&why);
}

static void test_a_password_is_for_its_owner_only(void **state)
{
	struct relay_config *c;
	struct buf secret, why;

	(void)state;
	buf_init(&secret, &mem_heap);
	buf_init(&why, &mem_heap);
	assert_int_equal(load(&c, "pass word\nmore\n", &why), E_INVALID);
	buf_clear(&why);
	assert_int_equal(chmod(path, 0640), 0);
	assert_int_equal(secret_read_file(path, &secret, &why), E_INVALID);
	assert_non_null(strstr(buf_text(&why), "chmod 600 it"));
	assert_int_equal(chmod(path, 0600), 0);
	assert_int_equal(secret_read_file(path, &secret, &why), OK);
	assert_string_equal(buf_text(&secret), "pass word");
	buf_fini(&secret);
	buf_fini(&why);
}

/* Such as a token; half of one would only be refused by the broker. */
static void test_a_long_password_is_taken_whole_or_refused(void **state)
{
	struct buf secret, why;
	char text[8192];
	FILE *f;

	(void)state;
	buf_init(&why, &mem_heap);
	for (size_t len = 8190; len <= 8191; len++) {
		buf_init(&secret, &mem_heap);
		memset(text, 'x', len);
		text[len] = '\0';
		f = fopen(path, "we");
		assert_non_null(f);
		assert_true(fputs(text, f) >= 0);
		assert_int_equal(fclose(f), 0);
		assert_int_equal(secret_read_file(path, &secret, &why),
				 len == 8190 ? OK : E_INVALID);
		assert_int_equal(secret.len, len == 8190 ? len : 0);
		buf_fini(&secret);
	}
	assert_non_null(strstr(buf_text(&why), "longer than 8190"));
	buf_fini(&why);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_file_says_what_to_relay),
		cmocka_unit_test(test_a_wrong_file_is_told_by_line_and_remedy),
		cmocka_unit_test(test_what_is_printed_can_be_read),
		cmocka_unit_test(test_a_password_is_for_its_owner_only),
		cmocka_unit_test(
			test_a_long_password_is_taken_whole_or_refused),
	};

	return cmocka_run_group_tests(tests, up, down);
}
