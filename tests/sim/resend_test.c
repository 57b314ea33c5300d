#include "base/buf.h"
#include "base/log.h"
#include "tc/door/caller/caller.h"
#include "tests/fakes/free_port.h"
#include "tests/fakes/patience.h"

#include <arpa/inet.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

/*
 * libcurl resends a request when a reused connection breaks, which no simulation of the
 * core sees. This enumerates what a participant does with each copy of a saga's call. A
 * call reported as refused or unsent gets no compensation, so no copy may have had an effect.
 */

#define HTTP(status) "HTTP/1.1 " status " X\r\nContent-Length: 0\r\n\r\n"

static const struct copy_fate {
	const char *response;
	bool has_effect;
	enum { KEEP_ALIVE, CLOSE, RESET, STOP_LISTENING } then;
} fates[] = {
	{ HTTP("200"), true, KEEP_ALIVE },
	{ HTTP("409"), false, KEEP_ALIVE },
	{ HTTP("409"), false, CLOSE },
	{ HTTP("425"), true, KEEP_ALIVE },
	{ HTTP("503"), true, KEEP_ALIVE },
	{ "", true, CLOSE },
	{ "", true, RESET },
	{ "", true, STOP_LISTENING },
	{ "HTTP/1.1 2", true, CLOSE },
	{ "HTTP/1.1 100 Continue\r\n\r\n", true, CLOSE },
};

static struct resend_world {
	struct door door;
	int listener, connection;
	char origin[32];
	bool answered;
	struct branch_done done;
} w;

static uint64_t clock_ms(void *ctx)
{
	struct timespec ts;

	(void)ctx;
	(void)clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000 + (uint64_t)ts.tv_nsec / 1000000;
}

static int take_outcome(void *ctx, struct event *event)
{
	(void)ctx;
	w.answered = true;
	w.done = event->done;
	return OK;
}

static void replace_connection(int fd)
{
	if (w.connection >= 0)
		(void)close(w.connection);
	w.connection = fd;
}

/* Returns whether a copy has arrived. Its body ends with the only brace. */
static bool serve_copy(const struct copy_fate *fate)
{
	const struct linger reset = { .l_onoff = 1 };
	int fd = accept(w.listener, NULL, NULL);
	char in[4096];
	ssize_t n;

	if (fd >= 0)
		replace_connection(fd);
	n = w.connection < 0 ? 0
			     : recv(w.connection, in, sizeof in, MSG_DONTWAIT);
	if (n <= 0 || in[n - 1] != '}')
		return false;
	(void)send(w.connection, fate->response, strlen(fate->response),
		   MSG_NOSIGNAL);
	if (fate->then == RESET)
		(void)setsockopt(w.connection, SOL_SOCKET, SO_LINGER, &reset,
				 sizeof reset);
	if (fate->then == STOP_LISTENING)
		(void)shutdown(w.listener, SHUT_RDWR);
	if (fate->then != KEEP_ALIVE)
		replace_connection(-1);
	return true;
}

/* Makes one call and checks its outcome. Returns whether it was resent. */
static bool check_call(size_t first, size_t later)
{
	const struct command command = { .peer = PEER_URL | 1,
					 .id = w.done.command + 1,
					 .type = COMMAND_CALL,
					 .xid = BYTES("tc:1:1"),
					 .resource = bytes_of(w.origin),
					 .service = bytes_of(w.origin),
					 .application_data = BYTES("{}"),
					 .timeout_ms = PATIENCE_MS };
	bool has_effect = false, confirmed = false;
	size_t copies = 0;

	REQUIRE(listen(w.listener, 8) == 0);
	w.answered = false;
	w.door.command(w.door.self, &command);
	while (!w.answered) {
		size_t fate = copies ? later : first;

		if (serve_copy(&fates[fate])) {
			copies++;
			has_effect |= fates[fate].has_effect;
			confirmed = fate == 0;
		}
		(void)poll(&(struct pollfd){ w.door.fd, POLLIN, 0 }, 1, 1);
		(void)w.door.process(w.door.self, clock_ms(NULL));
	}
	if (has_effect == (w.done.unsent ||
			   w.done.status == BRANCH_COMMIT_UNRETRYABLE) ||
	    confirmed != (w.done.status == BRANCH_COMMITTED))
		fail_msg("fates %zu and %zu, %zu copies: status %d", first,
			 later, copies, (int)w.done.status);
	return copies > 1;
}

static void test_a_call_with_an_effect_is_never_refused(void **state)
{
	struct sockaddr_in address = { .sin_family = AF_INET,
				       .sin_port = htons((uint16_t)free_port()),
				       .sin_addr.s_addr =
					       htonl(INADDR_LOOPBACK) };
	struct door_port port = { .event = take_outcome, .now_ms = clock_ms };
	struct caller_config config;
	struct allow_list *allowed;
	struct buf why;
	int on = 1, resent = 0;

	(void)state;
	w.connection = -1;
	w.listener = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
	REQUIRE(w.listener >= 0);
	(void)setsockopt(w.listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
	REQUIRE(bind(w.listener, (struct sockaddr *)&address, sizeof address) ==
		0);
	(void)snprintf(w.origin, sizeof w.origin, "http://127.0.0.1:%d",
		       ntohs(address.sin_port));
	buf_init(&why, &mem_heap);
	REQUIRE(allow_list_new(&allowed, &mem_heap, bytes_of(w.origin), &why) ==
		OK);
	port.allow_list = allowed;
	caller_config_default(&config);
	config.version = "test";
	for (size_t first = 0; first < ARRAY_LEN(fates); first++)
		for (size_t later = 0; later < ARRAY_LEN(fates); later++) {
			REQUIRE(caller_open(&w.door, &mem_heap, &config, &port,
					    &why) == OK);
			(void)check_call(first,
					 later); /* on a new connection */
			(void)check_call(0, 0);
			resent +=
				check_call(first, later); /* on a reused one */
			(void)check_call(1, 1); /* no doubt is carried over */
			w.door.close(w.door.self);
			replace_connection(-1);
		}
	assert_true(resent > 0);
	(void)close(w.listener);
	allow_list_free(allowed);
	buf_fini(&why);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_call_with_an_effect_is_never_refused),
	};

	log_set_level(LOG_LEVEL_OFF);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
