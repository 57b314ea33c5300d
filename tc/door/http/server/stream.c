#include "tc/door/http/server/stream.h"

#include "base/log.h"
#include "tc/door/http/authorize.h"
#include "tc/door/http/find/export.h"

#include <errno.h>
#include <poll.h>

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>

#define GONE_MS            5000
#define DOUBT_MS           200
#define BLOCK_BYTES        4096
#define EXPORT_BLOCK_BYTES 16384
#define SNDBUF             32768

/* ---- what one says ---- */

static void be_due(struct http_door *d, uint64_t due_ms)
{
	if (due_ms < d->streams_due_ms)
		d->streams_due_ms = due_ms;
}

static void expect_stream(const struct call *call)
{
	const struct http_stream *s = call->answer.stream;

	be_due(call->door, s->exporting
				   ? http_export_due(s->exporting)
				   : http_stream_due(s, &call->door->news));
}

/* Nothing to say. Whatever was said before, the socket has taken. */
static ssize_t fall_asleep(struct call *call)
{
	struct http_door *d = call->door;

	call->asleep = true;
	if (call->conn)
		list_remove(&call->conn->on);
	MHD_suspend_connection(call->connection);
	expect_stream(call);
	be_due(d, http_now_ms(d) + GONE_MS);
	return 0;
}

/* The library's question for more. */
static ssize_t give(void *ctx, uint64_t at, char *out, size_t max)
{
	struct call *call = ctx;
	struct buf *text = &call->answer.body;
	size_t n = text->len - call->given;

	(void)at;
	if (call->cut)
		return MHD_CONTENT_READER_END_WITH_ERROR;
	if (n == 0 && call->last)
		return call->broken ? MHD_CONTENT_READER_END_WITH_ERROR
				    : MHD_CONTENT_READER_END_OF_STREAM;
	if (n == 0)
		return fall_asleep(call);
	if (n > max)
		n = max;
	memcpy(out, text->data + call->given, n);
	call->given += n;
	if (call->given == text->len) {
		buf_clear(text);
		call->given = 0;
	}
	if (call->conn)
		http_conn_expect(call->door, call->conn);
	return (ssize_t)n;
}

static void wake(struct call *call)
{
	struct http_door *d = call->door;

	call->asleep = false;
	if (call->conn)
		http_conn_expect(d, call->conn);
	MHD_resume_connection(call->connection);
	d->library_due_ms = 0;
}

static void cut(struct call *call)
{
	call->cut = true;
	if (call->conn)
		(void)shutdown(call->conn->fd, SHUT_RDWR);
	wake(call);
}

/* The client gets the export's last words, and then a broken transfer. */
static void break_off(struct call *call, const char *why)
{
	http_export_abandon(call->answer.stream->exporting, why,
			    &call->answer.body);
	call->broken = true;
}

/* Its client has lost the right to it; nothing more is said. */
static void end(struct call *call)
{
	if (call->answer.stream->exporting)
		break_off(call, "the session or token is no longer valid");
	call->last = true;
	wake(call);
}

/* ---- begin and end ---- */

static void limit_kernel(const struct http_door *d, int fd)
{
	int bytes = SNDBUF;
	unsigned ms = d->request_ms < UINT32_MAX / 2 ? (unsigned)d->request_ms
						     : UINT32_MAX / 2;

	if (setsockopt(fd, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes) ||
	    setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &ms, sizeof ms))
		LOG_DEBUG("a stream's socket stays as it is",
			  LOG_S("error", strerror(errno)));
}

struct MHD_Response *http_stream_begin(struct call *call)
{
	struct http_door *d = call->door;
	const struct http_export *x = call->answer.stream->exporting;
	struct MHD_Response *response = MHD_create_response_from_callback(
		MHD_SIZE_UNKNOWN, x ? EXPORT_BLOCK_BYTES : BLOCK_BYTES, give,
		call, NULL);

	if (!response)
		return NULL;
	/* Else a proxy would collect it. */
	(void)MHD_add_response_header(response, "X-Accel-Buffering", "no");
	if (x)
		(void)MHD_add_response_header(response, "Content-Disposition",
					      http_export_disposition(x));
	else if (call->conn)
		limit_kernel(d, call->conn->fd);
	call->streams = true;
	d->api.streams_now++;
	list_append(&d->streams, &call->on);
	return response;
}

void http_stream_end(struct call *call)
{
	if (!call->streams)
		return;
	call->streams = false;
	call->door->api.streams_now--;
	if (call->answer.stream->exporting)
		http_export_fini(call->answer.stream->exporting);
	else
		http_stream_forget(call->answer.stream, call->door->port);
}

/* ---- all of them ---- */

static bool hung_up(const struct call *call)
{
	struct pollfd p = { .events = POLLRDHUP };

	if (!call->conn)
		return true;
	p.fd = call->conn->fd;
	return poll(&p, 1, 0) > 0;
}

static void tell(struct call *call)
{
	struct http_door *d = call->door;
	struct buf *text = &call->answer.body;

	if (!http_stream_say(call->answer.stream, &d->news, d->port, text))
		cut(call);
	else if (text->len > 0)
		wake(call);
	else
		expect_stream(call);
}

static void export_more(struct call *call)
{
	struct buf *text = &call->answer.body;
	enum export_progress progress =
		http_export_next(call->answer.stream->exporting, text);

	call->last = progress != EXPORT_GOES_ON;
	call->broken = progress == EXPORT_FAILED;
	if (buf_error(text) != OK)
		cut(call);
	else if (text->len > 0)
		wake(call);
	else
		expect_stream(call);
}

void http_streams_notice(struct http_door *d)
{
	uint64_t stirred = d->news.stirred;

	/* What happens after the first thing makes nobody due earlier. */
	if (list_empty(&d->streams) || d->stirred)
		return;
	http_news_notice(&d->news, d->port);
	if (d->news.stirred == stirred)
		return;
	d->stirred = true;
	LIST_EACH(node, &d->streams)
		expect_stream(CONTAINER_OF(node, struct call, on));
}

void http_streams_tend(struct http_door *d)
{
	bool look_for_gone = http_now_ms(d) >= d->gone_due_ms;

	if (list_empty(&d->streams)) {
		d->streams_due_ms = UINT64_MAX;
		return;
	}
	/* The store may have answered an export. */
	LIST_EACH(node, &d->streams) {
		const struct call *call = CONTAINER_OF(node, struct call, on);

		if (call->asleep && call->answer.stream->exporting)
			expect_stream(call);
	}
	if (http_now_ms(d) < d->streams_due_ms)
		return;
	/* Another one may lead by now, and know better. */
	if (!door_lead(d->port).sure) {
		d->streams_due_ms = http_now_ms(d) + DOUBT_MS;
		return;
	}
	if (look_for_gone)
		d->gone_due_ms = http_now_ms(d) + GONE_MS;
	d->streams_due_ms = d->gone_due_ms;
	d->stirred = false;
	http_news_notice(&d->news, d->port);
	http_news_look(&d->news, d->port);
	LIST_EACH(node, &d->streams) {
		struct call *call = CONTAINER_OF(node, struct call, on);

		if (!call->asleep)
			continue;
		if (look_for_gone && hung_up(call))
			cut(call);
		else if (!http_may_still(&d->api, &call->http))
			end(call);
		else if (call->answer.stream->exporting)
			export_more(call);
		else
			tell(call);
	}
}

/* Who has not taken what was said before gets no time for a farewell. */
void http_streams_close(struct http_door *d)
{
	LIST_EACH(node, &d->streams) {
		struct call *call = CONTAINER_OF(node, struct call, on);

		if (call->last)
			continue;
		call->last = true;
		if (!call->asleep) {
			call->cut = true;
			if (call->conn)
				(void)shutdown(call->conn->fd, SHUT_RDWR);
			continue;
		}
		if (call->answer.stream->exporting)
			break_off(call, "the coordinator is shutting down");
		else
			http_stream_close(&call->answer.body);
		if (buf_error(&call->answer.body) != OK)
			call->cut = true;
		wake(call);
	}
}
