#include "tc/door/http/server/client.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <arpa/inet.h>
#include <netinet/in.h>

#include <cmocka.h>

static const char *client_v6(const char *text)
{
	static struct http_client client;
	struct sockaddr_in6 sa = { .sin6_family = AF_INET6 };

	assert_int_equal(inet_pton(AF_INET6, text, &sa.sin6_addr), 1);
	http_client_of(&client, (struct sockaddr *)&sa);
	return client.text;
}

static void test_an_ipv4_client_is_its_address(void **state)
{
	struct sockaddr_in sa = { .sin_family = AF_INET, .sin_port = 99 };
	struct http_client client;

	(void)state;
	sa.sin_addr.s_addr = htonl(0xc0000207);
	http_client_of(&client, (struct sockaddr *)&sa);
	assert_string_equal(client.text, "192.0.2.7");
	sa.sin_family = AF_UNIX;
	http_client_of(&client, (struct sockaddr *)&sa);
	assert_string_equal(client.text, "unknown");
	http_client_of(&client, NULL);
	assert_string_equal(client.text, "unknown");
}

static void test_an_ipv6_client_is_its_subscriber(void **state)
{
	(void)state;
	assert_string_equal(client_v6("2001:db8:1:2:3:4:5:6"),
			    "2001:db8:1:2::/64");
	assert_string_equal(client_v6("2001:db8:1:2:ffff:1::"),
			    "2001:db8:1:2::/64");
	assert_string_equal(client_v6("2001:db8:1:3::1"), "2001:db8:1:3::/64");
	assert_string_equal(client_v6("fe80::1"), "fe80:0:0:0::/64");
	assert_string_equal(client_v6("ffff:ffff:ffff:ffff::"),
			    "ffff:ffff:ffff:ffff::/64");
	assert_string_equal(client_v6("::1"), "::1");
	assert_string_equal(client_v6("::ffff:192.0.2.7"), "192.0.2.7");
}

static void expect_hop(const char *header, const char *text)
{
	struct http_client client = { "unchanged" };
	bool found = http_client_forwarded(&client, bytes_of(header));

	assert_string_equal(client.text, text);
	assert_int_equal(found, strcmp(text, "unchanged") != 0);
}

static void test_the_last_hop_is_what_our_proxy_saw(void **state)
{
	(void)state;
	expect_hop("192.0.2.7", "192.0.2.7");
	expect_hop("10.0.0.1, 192.0.2.7", "192.0.2.7");
	expect_hop("10.0.0.1,192.0.2.7 ", "192.0.2.7");
	expect_hop("evil, [::1], 192.0.2.7:4711", "192.0.2.7");
	expect_hop("2001:db8::1", "2001:db8:0:0::/64");
	expect_hop("[2001:db8::1]", "2001:db8:0:0::/64");
	expect_hop("1.1.1.1, [2001:db8::1]:99", "2001:db8:0:0::/64");
	expect_hop("", "unchanged");
	expect_hop(NULL, "unchanged");
	expect_hop(" , ", "unchanged");
	expect_hop("192.0.2.7, unknown", "unchanged");
	expect_hop("192.0.2.7,", "unchanged");
	expect_hop("192.0.2.777", "unchanged");
	expect_hop("[", "unchanged");
	expect_hop("]", "unchanged");
	expect_hop("[]:1", "unchanged");
	expect_hop(":", "unchanged");
	expect_hop("11111111111111111111111111111111111111111111111111111111",
		   "unchanged");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_an_ipv4_client_is_its_address),
		cmocka_unit_test(test_an_ipv6_client_is_its_subscriber),
		cmocka_unit_test(test_the_last_hop_is_what_our_proxy_saw),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
