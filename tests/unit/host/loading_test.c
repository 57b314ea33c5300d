/* Who asks while a long store is read hears that, and not nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include <unistd.h>

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "tc/core/parts/record.h"
#include "tc/host/loop.h"
#include "tc/store/store_impl.h"

#define ROWS 100000

/* A store that has so many finished transactions, and can do nothing else. */
static int load(struct store *s, int (*each)(void *ctx, const struct row *row),
		void *ctx, uint64_t *epoch)
{
	const struct tombstone_record end = { .status = GTX_COMMITTED,
					      .ended_wall_ms = 1 };
	struct row row = { .table = ROW_TOMBSTONE, .status = GTX_COMMITTED };
	struct buf body;
	int rc = OK;

	(void)s;
	*epoch = 1;
	buf_init(&body, &mem_heap);
	record_put_tombstone(&body, &end);
	row.body = buf_bytes(&body);
	for (row.id = 1; row.id <= ROWS && rc == OK; row.id++)
		rc = each(ctx, &row);
	buf_fini(&body);
	return rc;
}

static void close_store(struct store *s)
{
	store_fini(s);
}

static const struct store_ops ops = { .load = load, .close = close_store };

static void open_door(struct loop *loop, char address[64])
{
	struct http_config config;
	struct door door;
	struct buf error;

	http_config_default(&config);
	config.address = "127.0.0.1:0";
	buf_init(&error, &mem_heap);
	assert_int_equal(
		http_open(&door, &mem_heap, &config, loop_port(loop), &error),
		OK);
	(void)snprintf(address, 64, "%s", door.address);
	assert_int_equal(loop_add(loop, &door), OK);
	buf_fini(&error);
}

static int request_status(const char *address, const char *path)
{
	struct sockaddr_in to = { .sin_family = AF_INET };
	int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	char text[200];
	int n = snprintf(text, sizeof text,
			 "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", path);

	to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	to.sin_port =
		htons((uint16_t)strtoul(strrchr(address, ':') + 1, NULL, 10));
	assert_true(fd >= 0);
	assert_int_equal(connect(fd, (struct sockaddr *)&to, sizeof to), 0);
	assert_int_equal(send(fd, text, (size_t)n, 0), n);
	return fd;
}

/* It has come already. */
static void assert_heard(int fd, const char *status, const char *says)
{
	char text[4096];
	ssize_t n = recv(fd, text, sizeof text - 1, MSG_DONTWAIT);

	assert_true(n > 0);
	text[n] = '\0';
	assert_non_null(strstr(text, status));
	assert_non_null(strstr(text, says));
	(void)close(fd);
}

static void test_probes_are_answered_while_rows_are_read(void **state)
{
	struct store store = { 0 };
	struct core_config core;
	struct config *config;
	struct loop *loop;
	struct buf error;
	char address[64];
	int health, ready, other;

	(void)state;
	store_init(&store, &ops, &mem_heap);
	core_config_default(&core);
	core.coordinator = BYTES("tc:1");
	core.tombstones_max = ROWS;
	buf_init(&error, &mem_heap);
	assert_int_equal(config_new(&config, &mem_heap), OK);
	assert_int_equal(loop_new(&loop, &mem_heap, config), OK);
	open_door(loop, address);
	health = request_status(address, "/healthz");
	ready = request_status(address, "/readyz");
	other = request_status(address, "/api/v1/transactions");
	if (loop_load(loop, &store, &core, 0, &error) != OK)
		fail_msg("%s", buf_text(&error));
	assert_heard(health, " 200 ", "\"ok\"");
	assert_heard(ready, " 503 ", "still being loaded");
	/* Nobody's token is known yet. */
	assert_heard(other, " 503 ", "still being loaded");
	loop_free(loop);
	config_free(config);
	buf_fini(&error);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_probes_are_answered_while_rows_are_read),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
