/* The proxy's buffered sockets, against a peer on a socket pair. */
#include "base/os/clock.h"
#include "proxy/stream.h"

#include <fcntl.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#define LARGE ((size_t)8 << 20) /* far more than a socket buffers */

/* Returns the peer's end, which blocks. */
static int open_pair(struct stream *s, size_t limit)
{
	int ends[2];

	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, ends), 0);
	assert_int_equal(fcntl(ends[0], F_SETFL, O_NONBLOCK), 0);
	stream_init(s, ends[0], limit);
	s->deadline_ms = clock_ms() + 120000;
	return ends[1];
}

/* A server that answers each part before it reads the next. */
static void *echo_until_closed(void *peer)
{
	int fd = *(int *)peer;
	char part[5000];
	ssize_t n;

	while ((n = read(fd, part, sizeof part)) > 0 &&
	       send(fd, part, (size_t)n, MSG_NOSIGNAL) == n)
		continue;
	(void)close(fd);
	return NULL;
}

static void a_large_pipeline_does_not_deadlock(void **state)
{
	struct stream s;
	int peer = open_pair(&s, LARGE);
	pthread_t thread;

	(void)state;
	assert_int_equal(
		pthread_create(&thread, NULL, echo_until_closed, &peer), 0);
	for (uint32_t i = 0; i < LARGE / 4; i++)
		buf_put_u32(&s.out, i);
	assert_int_equal(stream_flush(&s), OK);
	for (uint32_t i = 0; i < LARGE / 4; i++) {
		struct reader r;

		assert_int_equal(stream_need(&s, 4), OK);
		r = reader_of(stream_peek(&s));
		assert_int_equal(read_u32(&r), i);
		stream_skip(&s, 4);
	}
	stream_trim(&s);
	assert_int_equal(s.in_cap + s.out.cap, 0);
	stream_fini(&s);
	assert_int_equal(pthread_join(thread, NULL), 0);
}

static void a_claimed_length_allocates_nothing(void **state)
{
	struct stream s;
	int peer = open_pair(&s, LARGE);

	(void)state;
	assert_int_equal(write(peer, "abc", 3), 3);
	assert_int_equal(stream_need(&s, LARGE + 1), E_LIMIT);
	assert_int_equal(stream_need(&s, 3), OK);
	s.deadline_ms = clock_ms() + 10;
	assert_int_equal(stream_need(&s, LARGE), E_TIMEOUT);
	assert_in_range(s.in_cap, 3, 65536);
	stream_fini(&s);
	(void)close(peer);
}

static void the_last_error_of_a_closing_peer_is_readable(void **state)
{
	struct stream s;
	int peer = open_pair(&s, LARGE);

	(void)state;
	assert_int_equal(write(peer, "FATAL", 5), 5);
	assert_false(stream_peer_gone(&s));
	(void)close(peer);
	assert_true(stream_peer_gone(&s));
	buf_put_text(&s.out, "a query");
	assert_int_equal(stream_flush(&s), E_CLOSED);
	assert_int_equal(stream_need(&s, 5), OK);
	assert_memory_equal(stream_peek(&s).data, "FATAL", 5);
	assert_int_equal(stream_need(&s, 6), E_CLOSED);
	stream_fini(&s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_large_pipeline_does_not_deadlock),
		cmocka_unit_test(a_claimed_length_allocates_nothing),
		cmocka_unit_test(the_last_error_of_a_closing_peer_is_readable),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
