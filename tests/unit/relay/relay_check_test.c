#include "brokers/relay/check.h"
#include "brokers/relay/config.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

/* What --check-config finds in a file that parses. It runs in a folder of its own. */

static char dir[] = "/tmp/treaty-relay-XXXXXX";

static const char *const files[][2] = {
	{ "password", "secret\n" },
	{ "half.creds", "-----BEGIN NATS USER JWT-----\nx\n" },
	{ "relay.conf", "" },
};

static void write_file(const char *name, const char *text)
{
	FILE *f = fopen(name, "we");

	assert_non_null(f);
	assert_true(fputs(text, f) >= 0);
	assert_int_equal(fclose(f), 0);
	assert_int_equal(chmod(name, 0600), 0);
}

static int up(void **state)
{
	(void)state;
	assert_non_null(mkdtemp(dir));
	assert_int_equal(chdir(dir), 0);
	for (size_t i = 0; i < ARRAY_LEN(files); i++)
		write_file(files[i][0], files[i][1]);
	return 0;
}

static int down(void **state)
{
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(files); i++)
		(void)unlink(files[i][0]);
	return rmdir(dir);
}

static void collect(void *ctx, const char *text, bool warning)
{
	if (!warning)
		buf_printf(ctx, "%s\n", text);
}

/* `says` NULL: nothing is wrong. The coordinator's address is a socket that does
 * not exist, unless the text has one. */
static void want(const char *text, const char *says)
{
	struct buf said, all;
	struct findings f = { .report = collect, .ctx = &said };
	struct relay_config *c;

	buf_init(&said, &mem_heap);
	buf_init(&all, &mem_heap);
	if (strncmp(text, "address", 7) != 0)
		buf_printf(&all, "address = ipc://%s/none\n", dir);
	buf_put_text(&all, text);
	write_file("relay.conf", buf_text(&all));
	if (relay_config_load(&c, "relay.conf", &said) == OK) {
		buf_clear(&said);
		f.config = c;
		check_offline(&f);
		assert_int_equal(f.n > 0, said.len > 0);
		relay_config_free(c);
	}
	if ((says ? !strstr(buf_text(&said), says) : said.len > 0) ||
	    strstr(buf_text(&said), "secret"))
		fail_msg("%s\ngives: %s", text, buf_text(&said));
	buf_fini(&said);
	buf_fini(&all);
}

#define AT    "address = 127.0.0.1:1\n"
#define KAFKA "[kafka://k]\n" AT "topics = a\n"
#define AMQP  "[amqp://a]\n" AT "topics = a\n"
#define REDIS "[redis://r]\n" AT "topics = a\n"
#define NATS  "[nats://n]\n" AT "topics = a\n"
#define LOGIN "user = u\npassword_file = password\n"
#define SASL  "security.protocol = SASL_PLAINTEXT\n"

static void test_what_works_is_good(void **state)
{
	(void)state;
	want(KAFKA AMQP LOGIN REDIS LOGIN NATS LOGIN, NULL);
	want(KAFKA LOGIN SASL
	     "sasl.mechanisms = SCRAM-SHA-512\npartitioner = murmur2\n",
	     NULL);
	want(KAFKA "topic.partitioner = murmur2_random\n", NULL);
	want("[kafka://k]\naddress = PLAINTEXT://a:1, b [::1]:2,[::1]\ntopics = a.b_C-1\n",
	     NULL);
	want(REDIS "topics = {shop}:s\n", NULL);
}

static void test_mistakes_in_any_section_are_found(void **state)
{
	static const char *const schemes[] = { "kafka", "amqp", "redis",
					       "nats" };
	static const char *const cases[][2] = {
		{ AT "topics = orders, payments\n",
		  "orders, is taken as one name" },
		{ AT "topics = orders,payments\n", "separated by spaces" },
		{ AT "topics = a 'b'\n", "without commas or quotes" },
		{ AT "topics = *\n", "topics: *" },
		{ AT "topics = a\1\n", "topics: " },
		{ AT "topics = a\nuser = u\npassword_file = missing\n",
		  "missing: cannot be read" },
		{ "address = https://h:443\ntopics = a\n", "address" },
		{ "address = amqp://u:secret@h:1\ntopics = a\n",
		  "settings of their own" },
		{ "address = h:1/0\ntopics = a\n", "address" },
		{ "address = h:1;i:2\ntopics = a\n", "address" },
		{ "address = h:70000\ntopics = a\n", "address" },
		{ "address =\ntopics = a\n", "address" },
	};
	char text[200];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(schemes); i++)
		for (size_t k = 0; k < ARRAY_LEN(cases); k++) {
			(void)snprintf(text, sizeof text, "[%s://c]\n%s",
				       schemes[i], cases[k][0]);
			want(text, cases[k][1]);
		}
}

static void test_mistakes_in_the_global_settings_are_found(void **state)
{
	(void)state;
	want("address = 127.0.0.1\n" KAFKA, "relay.conf: address");
	want("address = http://127.0.0.1:1\n" KAFKA, "relay.conf: address");
	want("address = seata://127.0.0.1:1\n" KAFKA, "has no messages");
	want("application = my relay\n" KAFKA, "application must be");
	want("key_file = missing\n" KAFKA, "missing");
	want("key_file = password\n" KAFKA, "key_file");
}

static void test_mistakes_of_one_kind_of_broker_are_found(void **state)
{
	(void)state;
	want(KAFKA "topics = a/b\n",
	     "relay.conf:2: topics: Kafka refuses the name a/b");
	want(KAFKA "topics = __consumer_offsets\n", "Kafka reserves");
	want(KAFKA "partitioner = random\n", "must be murmur2_random");
	want(KAFKA "topic.partitioner = random\n",
	     "relay.conf:5: topic.partitioner = random breaks");
	want(KAFKA "partitioner = murmur2\ntopic.partitioner = fnv1a\n",
	     "overrides");
	want(KAFKA LOGIN, "set security.protocol");
	want(KAFKA LOGIN SASL, "not used with GSSAPI");
	want(KAFKA SASL "sasl.mechanism = PLAIN\n", "must be set");
	want(KAFKA LOGIN SASL "sasl.mechanism = SCRAM-SHA-1024\n",
	     "librdkafka says");
	want(KAFKA SASL "sasl.mechanism = OAUTHBEARER\n",
	     "no source of tokens");
	want(KAFKA "ssl.ca.location = missing\n", "has no effect");
	want(KAFKA "security.protocol = SSL\nssl.ca.location = missing\n",
	     "ssl.ca.location failed");
	want(KAFKA "linger.ms = 30000\n", "linger.ms");
	want(KAFKA "max.in.flight = 6\n", "max.in.flight");
	want(KAFKA "api.version.request = false\n", "api.version.request");
	want("[kafka://k]\naddress = SSL://h:1\ntopics = a\n",
	     "security.protocol chooses");
	want(AMQP "password_file = password\n", "as guest");
	want(AMQP "vhost =\n", "vhost must have");
	want(AMQP "topics = amqp://a/b\n", "list the name without amqp://a/");
	want(NATS "password_file = half.creds\n", "JWT and its seed");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_what_works_is_good),
		cmocka_unit_test(test_mistakes_in_any_section_are_found),
		cmocka_unit_test(
			test_mistakes_in_the_global_settings_are_found),
		cmocka_unit_test(test_mistakes_of_one_kind_of_broker_are_found),
	};

	return cmocka_run_group_tests(tests, up, down);
}
