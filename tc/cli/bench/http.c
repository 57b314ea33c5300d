#include "tc/cli/bench/load.h"

#include "base/decimal.h"
#include "tc/cli/bench/conn.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include <sys/epoll.h>
#include <sys/socket.h>

/*
 * The load driver for the HTTP API. Each slot has its own connection, because HTTP/1.1
 * answers requests in sequence. This process also serves the participants' URLs, and
 * answers every call with 200.
 */

#define EVENTS_MAX          64
#define TIMEOUT_MS          "60000"
#define HELD_MS             "86400000"
#define WAIT_MS             "10000"
#define RESPONSE_TIMEOUT_MS 10000

struct load_http_conn {
	struct conn conn;
	bool participant; /* an inbound connection from treatyd */
	size_t slot;
	size_t n_pending; /* outstanding responses */
	size_t ignored;   /* responses to discard */
	struct load_http_conn *next;
};

struct http_driver {
	int epoll, listen_fd;
	struct load_http_conn *conns; /* one per slot */
	size_t n;
	struct load_http_conn *participants; /* inbound connections */
	struct buf body;
	struct buf head;      /* the request text after the path */
	struct buf branch[2]; /* body prefixes for TCC and XA branches */
	char version[80];     /* of the saga's machine */
	const struct load_http_conn *serving;
	bool needs_flush;
};

static int connect_one(struct load *l, size_t i)
{
	struct http_driver *h = l->driver_state;
	struct load_http_conn *c = &h->conns[i];
	struct epoll_event ev = { .events = EPOLLIN, .data.ptr = c };

	conn_init(&c->conn);
	c->slot = i;
	if (conn_open(&c->conn, l->plan->http) != OK)
		return load_fail(l, E_IO, "cannot connect to %s: %s",
				 l->plan->http, strerror(errno));
	if (epoll_ctl(h->epoll, EPOLL_CTL_ADD, c->conn.fd, &ev) != 0)
		return load_fail(l, E_IO, "epoll: %s", strerror(errno));
	return OK;
}

/* ---- requests ---- */

static void put_request(struct load *l, struct load_http_conn *c,
			const char *method, const char *path, const char *xid,
			const char *more)
{
	struct http_driver *h = l->driver_state;

	if (c->conn.fd < 0 && connect_one(l, c->slot) != OK)
		return;
	c->n_pending++;
	/* Avoids printf, so that the generator does not become the bottleneck. */
	buf_put_text(&c->conn.out, method);
	buf_put_text(&c->conn.out, " /api/v1/");
	buf_put_text(&c->conn.out, path);
	buf_put_text(&c->conn.out, xid);
	buf_put_text(&c->conn.out, more);
	buf_put(&c->conn.out, buf_bytes(&h->head));
	decimal_put(&c->conn.out, h->body.len);
	buf_put_text(&c->conn.out, "\r\n\r\n");
	buf_put(&c->conn.out, buf_bytes(&h->body));
	h->needs_flush |= c != h->serving;
}

/* One request creates a message with its deliveries and submits it. */
static void request_message(struct load *l, struct load_http_conn *c)
{
	struct http_driver *h = l->driver_state;

	buf_put_text(&h->body,
		     "{\"name\":\"" LOAD_NAME "\",\"application\":\"" LOAD_NAME
		     "\",\"submit\":true,\"deliveries\":[");
	for (size_t i = 0; i < l->plan->branches; i++)
		buf_printf(&h->body, "%s{\"to\":\"http://%s/deliver\"}",
			   i > 0 ? "," : "", l->plan->listen);
	buf_put_text(&h->body, "]}");
	put_request(l, c, "POST", "messages", "", "");
}

static void request_begin(struct load *l, struct load_http_conn *c)
{
	struct http_driver *h = l->driver_state;

	if (l->single_request && l->plan->mode == LOAD_MESSAGE) {
		request_message(l, c);
	} else if (l->single_request) {
		buf_printf(&h->body,
			   "{\"machine\":\"" LOAD_NAME
			   "\",\"application\":\"" LOAD_NAME
			   "\",\"version\":\"%s\",\"wait_ms\":" WAIT_MS "}",
			   h->version);
		put_request(l, c, "POST", "sagas", "", "");
	} else {
		buf_put_text(&h->body, "{\"name\":\"" LOAD_NAME
				       "\",\"application\":\"" LOAD_NAME
				       "\",\"timeout_ms\":");
		buf_put_text(&h->body, l->to_hold > 0 ? HELD_MS : TIMEOUT_MS);
		buf_put_char(&h->body, '}');
		put_request(l, c, "POST", "transactions", "", "");
	}
}

/* Formats the constant parts of the requests once. */
static void build_templates(struct load *l)
{
	static const char *const verbs[][3] = {
		{ "TCC", "confirm", "cancel" }, { "XA", "commit", "rollback" }
	};
	const char *listen = l->plan->listen;
	struct http_driver *h = l->driver_state;

	buf_printf(&h->head,
		   " HTTP/1.1\r\nHost: %s\r\n%s"
		   "Content-Type: application/json\r\nContent-Length: ",
		   l->plan->http + 6, l->plan->head);
	for (size_t i = 0; i < ARRAY_LEN(verbs); i++)
		buf_printf(&h->branch[i],
			   "{\"mode\":\"%s\",\"%s\":\"http://%s/done\","
			   "\"%s\":\"http://%s/undone\"",
			   verbs[i][0], verbs[i][1], listen, verbs[i][2],
			   listen);
}

static void request_branch(struct load *l, struct load_http_conn *c,
			   const struct load_slot *p)
{
	struct http_driver *h = l->driver_state;

	buf_put(&h->body, buf_bytes(&h->branch[l->plan->mode == LOAD_XA]));
	if (l->plan->mode == LOAD_HOT_ROW)
		buf_printf(&h->body,
			   ",\"lock_wait_ms\":" WAIT_MS ",\"lock_keys\":"
			   "[{\"table\":\"rows\",\"key\":[\"%zu\"]}]",
			   p->branches);
	buf_put_char(&h->body, '}');
	put_request(l, c, "POST", "transactions/", p->xid, "/branches");
}

static void http_queue_request(struct load *l, size_t slot)
{
	struct http_driver *h = l->driver_state;
	const struct load_slot *p = &l->slots[slot];
	struct load_http_conn *c = &h->conns[slot];
	bool undo = p->step == STEP_UNDO || l->plan->mode == LOAD_ROLLBACK;

	buf_clear(&h->body);
	if (p->step == STEP_BEGIN) {
		request_begin(l, c);
	} else if (p->step == STEP_BRANCH) {
		request_branch(l, c, p);
	} else {
		buf_put_text(&h->body, "{}");
		put_request(l, c, "POST", "transactions/", p->xid,
			    undo ? "/rollback" : "/commit");
	}
}

/* Requires all slots to be free, or the wrong response would be discarded. */
static void http_roll_back(struct load *l, struct bytes xid)
{
	struct http_driver *h = l->driver_state;
	char text[LOAD_XID_MAX + 1];

	if (xid.len > LOAD_XID_MAX)
		return;
	memcpy(text, xid.data, xid.len);
	text[xid.len] = '\0';
	buf_clear(&h->body);
	buf_put_text(&h->body, "{}");
	put_request(l, &h->conns[0], "POST", "transactions/", text,
		    "/rollback");
	h->conns[0].ignored++;
}

/* ---- input ---- */

struct load_http_message {
	struct bytes head, body;
};

/* Parses the next request or response. E_AGAIN if it is incomplete. */
static int next_message(struct conn *c, struct load_http_message *m)
{
	static const char name[] = "Content-Length:";
	struct bytes rest = conn_unread(c);
	const uint8_t *end =
		rest.len ? memmem(rest.data, rest.len, "\r\n\r\n", 4) : NULL;
	size_t len = 0, head;

	if (!end)
		return E_AGAIN;
	head = (size_t)(end - rest.data) + 4;
	/* Each header follows a line feed. */
	for (const uint8_t *p = rest.data;
	     (p = memchr(p, '\n', (size_t)(end + 1 - p)));)
		if (strncasecmp((const char *)++p, name, sizeof name - 1) == 0)
			len = strtoull((const char *)p + sizeof name - 1, NULL,
				       10);
	if (len > rest.len - head)
		return E_AGAIN;
	*m = (struct load_http_message){ { rest.data, head },
					 { end + 4, len } };
	c->consumed += head + len;
	return OK;
}

/* Returns the raw string after `name`. xids need no unescaping. */
static struct bytes string_member(struct bytes body, const char *name)
{
	size_t n = strlen(name);
	const uint8_t *at =
		body.len ? memmem(body.data, body.len, name, n) : NULL;
	const uint8_t *end;
	size_t left;

	if (!at)
		return BYTES("");
	at += n;
	left = body.len - (size_t)(at - body.data);
	end = memchr(at, '"', left);
	return (struct bytes){ at, end ? (size_t)(end - at) : left };
}

static void on_reply(struct load *l, struct load_http_conn *c,
		     const struct load_http_message *m)
{
	long status = m->head.len > 12
			      ? strtol((const char *)m->head.data + 9, NULL, 10)
			      : 0;
	struct load_reply a = { .xid = string_member(m->body, "\"xid\":\"") };

	c->n_pending--;
	if (c->ignored > 0) {
		c->ignored--;
		return;
	}
	if (status != 200 && status != 201) {
		a.err = status == 0 ? E_CORRUPT : E_DENIED;
		a.text = string_member(m->body, "\"detail\":\"");
	}
	load_on_reply(l, c->slot, &a);
}

static int serve_connection(struct load *l, struct load_http_conn *c)
{
	struct load_http_message m;
	int rc = conn_fill(&c->conn);

	while (rc == OK && (rc = next_message(&c->conn, &m)) == OK) {
		if (!c->participant) {
			on_reply(l, c, &m);
			continue;
		}
		buf_put_text(
			&c->conn.out,
			"HTTP/1.1 200 OK\r\nTX-Receipt: participant\r\nContent-Length: 0\r\n\r\n");
		l->commands_received++;
	}
	if (rc == E_AGAIN && c->conn.out.len > 0)
		rc = conn_flush(&c->conn);
	return rc == E_AGAIN ? OK : rc;
}

static void close_participant(struct http_driver *h,
			      struct load_http_conn *gone)
{
	struct load_http_conn **at = &h->participants;

	while (*at != gone)
		at = &(*at)->next;
	*at = gone->next;
	conn_fini(&gone->conn);
	mem_free(&cli_mem, gone);
}

static int accept_participant(struct load *l)
{
	struct http_driver *h = l->driver_state;
	struct epoll_event ev = { .events = EPOLLIN };
	int fd = accept4(h->listen_fd, NULL, NULL, SOCK_CLOEXEC);
	struct load_http_conn *c;

	if (fd < 0)
		return OK; /* the peer aborted the connection */
	c = mem_alloc(&cli_mem, sizeof *c);
	conn_init(&c->conn);
	c->conn.fd = fd;
	c->participant = true;
	c->next = h->participants;
	h->participants = c;
	ev.data.ptr = c;
	if (epoll_ctl(h->epoll, EPOLL_CTL_ADD, fd, &ev) != 0)
		return load_fail(l, E_IO, "epoll: %s", strerror(errno));
	return OK;
}

static int flush_all(struct load *l)
{
	struct http_driver *h = l->driver_state;

	h->needs_flush = false;
	for (size_t i = 0; i < h->n; i++)
		if (h->conns[i].conn.out.len > 0 &&
		    conn_flush(&h->conns[i].conn) != OK)
			return load_fail(l, E_CLOSED, "cannot send to treatyd");
	return OK;
}

static int http_poll(struct load *l, uint64_t wait_us)
{
	struct http_driver *h = l->driver_state;
	struct epoll_event events[EVENTS_MAX];
	int n, rc = h->needs_flush ? flush_all(l) : OK;

	if (rc != OK)
		return rc;
	n = conn_wait(h->epoll, events, EVENTS_MAX, wait_us);
	for (int i = 0; i < n && rc == OK; i++) {
		struct load_http_conn *c = events[i].data.ptr;

		if (!c) {
			rc = accept_participant(l);
			continue;
		}
		h->serving = c;
		rc = serve_connection(l, c);
		if (rc != OK && c->participant) {
			close_participant(h, c); /* treatyd closed it */
			rc = OK;
		} else if (rc != OK && c->n_pending == 0) {
			conn_fini(&c->conn); /* idle timeout */
			rc = OK;
		} else if (rc != OK) {
			rc = load_fail(
				l, rc,
				"lost a connection to treatyd (%s); it accepts "
				"http_connections_max "
				"connections, and this run needs %zu",
				err_name(rc), h->n);
		}
	}
	h->serving = NULL;
	return rc;
}

/* ---- the saga's state machine ---- */

/* Sends one request and waits for its response, before or after the load. */
static int request_blocking(struct load *l, const char *method,
			    const char *path, const char *rest)
{
	struct http_driver *h = l->driver_state;
	struct load_http_conn *c = &h->conns[0];
	struct pollfd p = { c->conn.fd, POLLIN, 0 };
	struct load_http_message m;
	int rc;

	put_request(l, c, method, path, rest, "");
	rc = conn_flush(&c->conn);
	c->n_pending = 0;
	while (rc == OK && (rc = next_message(&c->conn, &m)) == E_AGAIN)
		rc = poll(&p, 1, RESPONSE_TIMEOUT_MS) > 0 ? conn_fill(&c->conn)
							  : E_TIMEOUT;
	if (rc != OK)
		return load_fail(l, rc, "%s does not respond (%s)",
				 l->plan->http, err_name(rc));
	if (m.head.len > 9 && m.head.data[9] == '2')
		return OK;
	return load_fail(
		l, E_DENIED, "refused: %.*s",
		(int)string_member(m.body, "\"detail\":\"").len,
		(const char *)string_member(m.body, "\"detail\":\"").data);
}

static int deploy_machine(struct load *l)
{
	struct http_driver *h = l->driver_state;

	(void)snprintf(h->version, sizeof h->version, "%zu-%s",
		       l->plan->branches, l->plan->listen);
	buf_clear(&h->body);
	buf_printf(&h->body,
		   "{\"name\":\"" LOAD_NAME "\",\"version\":\"%s\",\"steps\":[",
		   h->version);
	for (size_t i = 0; i < l->plan->branches; i++)
		buf_printf(&h->body,
			   "%s{\"name\":\"s%zu\",\"input\":{},"
			   "\"action\":\"http://%s/step\"}",
			   i > 0 ? "," : "", i, l->plan->listen);
	buf_put_text(&h->body, "]}");
	return request_blocking(l, "POST", "machines", "");
}

/* ---- opening and closing ---- */

static int open_callback_listener(struct load *l)
{
	struct http_driver *h = l->driver_state;
	struct epoll_event ev = { .events = EPOLLIN, .data.ptr = NULL };

	h->listen_fd = conn_listen(l->plan->listen);
	if (h->listen_fd < 0)
		return load_fail(
			l, errno == EINVAL ? E_INVALID : E_IO,
			"cannot listen on %s for treatyd's calls: %s; choose "
			"another address with --listen HOST:PORT",
			l->plan->listen, strerror(errno));
	if (epoll_ctl(h->epoll, EPOLL_CTL_ADD, h->listen_fd, &ev) != 0)
		return load_fail(l, E_IO, "epoll: %s", strerror(errno));
	return OK;
}

static int http_open(struct load *l)
{
	struct http_driver *h = mem_alloc(&cli_mem, sizeof *h);
	int rc = OK;

	l->driver_state = h;
	h->listen_fd = -1;
	buf_init(&h->body, &cli_mem);
	buf_init(&h->head, &cli_mem);
	buf_init(&h->branch[0], &cli_mem);
	buf_init(&h->branch[1], &cli_mem);
	buf_printf(&l->resource, "http://%s", l->plan->listen);
	l->single_request =
		l->plan->mode == LOAD_SAGA || l->plan->mode == LOAD_MESSAGE;
	h->epoll = epoll_create1(EPOLL_CLOEXEC);
	h->conns = mem_array(&cli_mem, l->n_slots, sizeof *h->conns);
	if (h->epoll < 0)
		return load_fail(l, E_IO, "out of file descriptors");
	build_templates(l);
	rc = open_callback_listener(l);
	for (; h->n < l->n_slots && rc == OK; h->n++)
		rc = connect_one(l, h->n);
	if (rc == OK && l->plan->mode == LOAD_SAGA)
		rc = deploy_machine(l);
	h->needs_flush = false;
	return rc;
}

static void http_close(struct load *l)
{
	struct http_driver *h = l->driver_state;

	if (h->version[0] != '\0' && l->error == OK) {
		buf_clear(&h->body);
		(void)request_blocking(
			l, "DELETE",
			"machines/" LOAD_NAME "?version=", h->version);
	}
	for (size_t i = 0; i < h->n; i++)
		conn_fini(&h->conns[i].conn);
	while (h->participants)
		close_participant(h, h->participants);
	if (h->listen_fd >= 0)
		(void)close(h->listen_fd);
	if (h->epoll >= 0)
		(void)close(h->epoll);
	buf_fini(&h->body);
	buf_fini(&h->head);
	buf_fini(&h->branch[0]);
	buf_fini(&h->branch[1]);
	mem_free(&cli_mem, h->conns);
	mem_free(&cli_mem, h);
}

const struct load_driver load_http = { http_open, http_close,
				       http_queue_request, http_poll,
				       http_roll_back };
