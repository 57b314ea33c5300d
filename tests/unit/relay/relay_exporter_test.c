#include "base/sidecar/exporter.h"
#include "tests/fakes/free_port.h"
#include "tests/fakes/relay_rig.h"

#include <arpa/inet.h>
#include <sys/socket.h>

/* GET /metrics of a relay whose Kafka is not there. */

struct rig {
	struct relay_rig relay;
	struct exporter exporter;
	int port;
	char answer[4096];
};

static int up(void **state)
{
	struct rig *r = calloc(1, sizeof *r);

	assert_non_null(r);
	rig_start(&r->relay,
		  "[kafka://prod]\naddress = 127.0.0.1:1\n"
		  "topics = orders\ntimeout = 200ms\n",
		  1);
	exporter_init(&r->exporter);
	r->port = free_port();
	*state = r;
	return 0;
}

static int down(void **state)
{
	struct rig *r = *state;

	exporter_fini(&r->exporter);
	rig_stop(&r->relay);
	free(r);
	return 0;
}

static int listen_at(struct rig *r, int port, char said[200])
{
	char address[32];
	struct buf why;
	int rc;

	(void)snprintf(address, sizeof address, "127.0.0.1:%d", port);
	buf_init(&why, &mem_heap);
	rc = exporter_listen(&r->exporter, address, &why);
	(void)snprintf(said, 200, "%s", buf_text(&why));
	buf_fini(&why);
	return rc;
}

static const char *send_request(struct rig *r, const char *line)
{
	const struct sockaddr_in to = { .sin_family = AF_INET,
					.sin_port = htons((uint16_t)r->port),
					.sin_addr.s_addr =
						htonl(INADDR_LOOPBACK) };
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	char request[200];
	size_t n = 0;
	ssize_t got;

	assert_int_equal(connect(fd, (const struct sockaddr *)&to, sizeof to),
			 0);
	(void)snprintf(request, sizeof request,
		       "%s HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
		       line);
	assert_true(write(fd, request, strlen(request)) > 0);
	while ((got = read(fd, r->answer + n, sizeof r->answer - 1 - n)) > 0)
		n += (size_t)got;
	r->answer[n] = '\0';
	(void)close(fd);
	return r->answer;
}

static void test_it_counts_what_became_of_deliveries(void **state)
{
	struct rig *r = *state;
	char said[200];

	assert_int_equal(listen_at(r, r->port, said), OK);
	exporter_show(&r->exporter,
		      (struct exporter_source){ .metrics = relay_metrics,
						.ctx = r->relay.relay });
	assert_int_equal(
		rig_deliver(&r->relay, "kafka://prod/orders", BYTES("1")),
		BRANCH_COMMIT_RETRYABLE);
	assert_non_null(strstr(send_request(r, "GET /metrics"), "200 OK"));
	assert_non_null(strstr(
		r->answer,
		"\ntreaty_relay_deliveries_total{target=\"kafka://prod/orders\",outcome=\"failed\"} 1\n"));
	assert_non_null(strstr(
		r->answer,
		"\ntreaty_relay_in_flight{target=\"kafka://prod/orders\"} 0\n"));
	assert_non_null(strstr(send_request(r, "GET /"), " 404 "));
	assert_non_null(strstr(send_request(r, "DELETE /metrics"), " 404 "));
}

static void test_an_address_that_is_taken_leaves_the_old_one(void **state)
{
	struct rig *r = *state;
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	struct sockaddr_in taken = { .sin_family = AF_INET,
				     .sin_addr.s_addr =
					     htonl(INADDR_LOOPBACK) };
	socklen_t len = sizeof taken;
	char said[200];

	assert_int_equal(bind(fd, (struct sockaddr *)&taken, len), 0);
	assert_int_equal(listen(fd, 1), 0);
	assert_int_equal(getsockname(fd, (struct sockaddr *)&taken, &len), 0);
	assert_int_equal(listen_at(r, r->port, said), OK);
	assert_int_equal(listen_at(r, ntohs(taken.sin_port), said), E_IO);
	assert_non_null(strstr(said, "Address already in use"));
	assert_non_null(strstr(send_request(r, "GET /metrics"), "200 OK"));
	(void)close(fd);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, up, down)
	const struct CMUnitTest tests[] = {
		T(test_it_counts_what_became_of_deliveries),
		T(test_an_address_that_is_taken_leaves_the_old_one),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
