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
 * The load by way of the HTTP door: each place has a connection of its own, as
 * HTTP answers one request after another. treatyd calls the participants by URL,
 * and they are this process, too: whatever it calls is answered with 200.
 */

#define EVENTS_MAX 64
#define TIMEOUT_MS "60000"
#define HELD_MS    "86400000"
#define WAIT_MS    "10000"
#define ANSWER_MS  10000

struct caller {
	struct conn conn;
	bool participant; /* treatyd asks here; else it answers */
	size_t place;
	size_t waits;   /* for so many answers */
	size_t ignored; /* answers that nobody waits for */
	struct caller *next;
};

struct http {
	int epoll, listens;
	struct caller *callers; /* one for each place */
	size_t n;
	struct caller *participants; /* those that treatyd opened */
	struct buf body;
	struct buf head;      /* of a request, behind its path */
	struct buf branch[2]; /* how that of a TCC or XA branch begins */
	char version[80];     /* of the saga's machine */
	const struct caller *served;
	bool queued;
};

static int connect_one(struct load *l, size_t i)
{
	struct http *h = l->of_door;
	struct caller *c = &h->callers[i];
	struct epoll_event ev = { .events = EPOLLIN, .data.ptr = c };

	conn_init(&c->conn);
	c->place = i;
	if (conn_open(&c->conn, l->plan->http) != OK)
		return load_fail(l, E_IO, "cannot connect to %s: %s",
				 l->plan->http, strerror(errno));
	if (epoll_ctl(h->epoll, EPOLL_CTL_ADD, c->conn.fd, &ev) != 0)
		return load_fail(l, E_IO, "epoll: %s", strerror(errno));
	return OK;
}

/* ---- what is asked ---- */

static void put_request(struct load *l, struct caller *c, const char *method,
			const char *path, const char *xid, const char *more)
{
	struct http *h = l->of_door;

	if (c->conn.fd < 0 && connect_one(l, c->place) != OK)
		return;
	c->waits++;
	/* Nothing is formatted: it is treatyd that is to be measured. */
	buf_put_text(&c->conn.out, method);
	buf_put_text(&c->conn.out, " /api/v1/");
	buf_put_text(&c->conn.out, path);
	buf_put_text(&c->conn.out, xid);
	buf_put_text(&c->conn.out, more);
	buf_put(&c->conn.out, buf_bytes(&h->head));
	decimal_put(&c->conn.out, h->body.len);
	buf_put_text(&c->conn.out, "\r\n\r\n");
	buf_put(&c->conn.out, buf_bytes(&h->body));
	h->queued |= c != h->served;
}

/* A message is begun, submitted and told of its deliveries in one request. */
static void ask_message(struct load *l, struct caller *c)
{
	struct http *h = l->of_door;

	buf_put_text(&h->body,
		     "{\"name\":\"" LOAD_NAME "\",\"application\":\"" LOAD_NAME
		     "\",\"submit\":true,\"deliveries\":[");
	for (size_t i = 0; i < l->plan->branches; i++)
		buf_printf(&h->body, "%s{\"to\":\"http://%s/deliver\"}",
			   i > 0 ? "," : "", l->plan->listen);
	buf_put_text(&h->body, "]}");
	put_request(l, c, "POST", "messages", "", "");
}

static void ask_begin(struct load *l, struct caller *c)
{
	struct http *h = l->of_door;

	if (l->at_once && l->plan->mode == LOAD_MESSAGE) {
		ask_message(l, c);
	} else if (l->at_once) {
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

/* What is the same in each request is written once. */
static int write_parts(struct load *l)
{
	static const char *const verbs[][3] = {
		{ "TCC", "confirm", "cancel" }, { "XA", "commit", "rollback" }
	};
	const char *listen = l->plan->listen;
	struct http *h = l->of_door;
	int rc;

	buf_printf(&h->head,
		   " HTTP/1.1\r\nHost: %s\r\n%s"
		   "Content-Type: application/json\r\nContent-Length: ",
		   l->plan->http + 6, l->plan->head);
	rc = buf_error(&h->head);
	for (size_t i = 0; i < ARRAY_LEN(verbs) && rc == OK; i++) {
		buf_printf(&h->branch[i],
			   "{\"mode\":\"%s\",\"%s\":\"http://%s/done\","
			   "\"%s\":\"http://%s/undone\"",
			   verbs[i][0], verbs[i][1], listen, verbs[i][2],
			   listen);
		rc = buf_error(&h->branch[i]);
	}
	return rc == OK ? OK : load_fail(l, rc, "out of memory");
}

static void ask_branch(struct load *l, struct caller *c,
		       const struct load_place *p)
{
	struct http *h = l->of_door;

	buf_put(&h->body, buf_bytes(&h->branch[l->plan->mode == LOAD_XA]));
	if (l->plan->mode == LOAD_HOT_ROW)
		buf_printf(&h->body,
			   ",\"lock_wait_ms\":" WAIT_MS ",\"lock_keys\":"
			   "[{\"table\":\"rows\",\"key\":[\"%zu\"]}]",
			   p->branches);
	buf_put_char(&h->body, '}');
	put_request(l, c, "POST", "transactions/", p->xid, "/branches");
}

static void http_ask(struct load *l, size_t place)
{
	struct http *h = l->of_door;
	const struct load_place *p = &l->places[place];
	struct caller *c = &h->callers[place];
	bool undo = p->step == STEP_UNDO || l->plan->mode == LOAD_ROLLBACK;

	buf_clear(&h->body);
	if (p->step == STEP_BEGIN) {
		ask_begin(l, c);
	} else if (p->step == STEP_BRANCH) {
		ask_branch(l, c, p);
	} else {
		buf_put_text(&h->body, "{}");
		put_request(l, c, "POST", "transactions/", p->xid,
			    undo ? "/rollback" : "/commit");
	}
}

/* Only while all places are free, so no answer is taken for another one. */
static void http_roll_back(struct load *l, struct bytes xid)
{
	struct http *h = l->of_door;
	char text[LOAD_XID_MAX + 1];

	if (xid.len > LOAD_XID_MAX)
		return;
	memcpy(text, xid.data, xid.len);
	text[xid.len] = '\0';
	buf_clear(&h->body);
	buf_put_text(&h->body, "{}");
	put_request(l, &h->callers[0], "POST", "transactions/", text,
		    "/rollback");
	h->callers[0].ignored++;
}

/* ---- what comes ---- */

struct message {
	struct bytes head, body;
};

/* The next one that is all there. E_AGAIN: none is; E_CORRUPT. */
static int next_message(struct conn *c, struct message *m)
{
	static const char name[] = "Content-Length:";
	struct bytes rest = conn_rest(c);
	const uint8_t *end =
		rest.len ? memmem(rest.data, rest.len, "\r\n\r\n", 4) : NULL;
	size_t len = 0, head;

	if (!end)
		return E_AGAIN;
	head = (size_t)(end - rest.data) + 4;
	/* Each line but the first begins behind a line feed. */
	for (const uint8_t *p = rest.data;
	     (p = memchr(p, '\n', (size_t)(end + 1 - p)));)
		if (strncasecmp((const char *)++p, name, sizeof name - 1) == 0)
			len = strtoull((const char *)p + sizeof name - 1, NULL,
				       10);
	if (len > rest.len - head)
		return E_AGAIN;
	*m = (struct message){ { rest.data, head }, { end + 4, len } };
	c->taken += head + len;
	return OK;
}

/* "NAME":"…" of an answer, as it stands there: xids need no escapes. */
static struct bytes member(struct bytes body, const char *name)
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

static void on_answer(struct load *l, struct caller *c, const struct message *m)
{
	long status = m->head.len > 12
			      ? strtol((const char *)m->head.data + 9, NULL, 10)
			      : 0;
	struct load_answer a = { .xid = member(m->body, "\"xid\":\"") };

	c->waits--;
	if (c->ignored > 0) {
		c->ignored--;
		return;
	}
	if (status != 200 && status != 201) {
		a.err = status == 0 ? E_CORRUPT : E_DENIED;
		a.text = member(m->body, "\"detail\":\"");
	}
	load_answered(l, c->place, &a);
}

static int serve(struct load *l, struct caller *c)
{
	struct message m;
	int rc = conn_fill(&c->conn);

	while (rc == OK && (rc = next_message(&c->conn, &m)) == OK) {
		if (!c->participant) {
			on_answer(l, c, &m);
			continue;
		}
		buf_put_text(&c->conn.out,
			     "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
		l->told++;
	}
	if (rc == E_AGAIN && c->conn.out.len > 0)
		rc = conn_push(&c->conn);
	return rc == E_AGAIN ? OK : rc;
}

static void let_go(struct http *h, struct caller *gone)
{
	struct caller **at = &h->participants;

	while (*at != gone)
		at = &(*at)->next;
	*at = gone->next;
	conn_fini(&gone->conn);
	mem_free(&mem_heap, gone);
}

static int take_call(struct load *l)
{
	struct http *h = l->of_door;
	struct epoll_event ev = { .events = EPOLLIN };
	int fd = accept4(h->listens, NULL, NULL, SOCK_CLOEXEC);
	struct caller *c = fd >= 0 ? mem_alloc(&mem_heap, sizeof *c) : NULL;

	if (fd >= 0 && !c) {
		(void)close(fd);
		return load_fail(l, E_NOMEM, "out of memory");
	}
	if (!c)
		return OK; /* it has thought better of it */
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

static int push_all(struct load *l)
{
	struct http *h = l->of_door;

	h->queued = false;
	for (size_t i = 0; i < h->n; i++)
		if (h->callers[i].conn.out.len > 0 &&
		    conn_push(&h->callers[i].conn) != OK)
			return load_fail(l, E_CLOSED, "cannot send to treatyd");
	return OK;
}

static int http_turn(struct load *l, uint64_t wait_us)
{
	struct http *h = l->of_door;
	struct epoll_event events[EVENTS_MAX];
	int n, rc = h->queued ? push_all(l) : OK;

	if (rc != OK)
		return rc;
	n = conn_wait(h->epoll, events, EVENTS_MAX, wait_us);
	for (int i = 0; i < n && rc == OK; i++) {
		struct caller *c = events[i].data.ptr;

		if (!c) {
			rc = take_call(l);
			continue;
		}
		h->served = c;
		rc = serve(l, c);
		if (rc != OK && c->participant) {
			let_go(h, c); /* treatyd needs it no more */
			rc = OK;
		} else if (rc != OK && c->waits == 0) {
			conn_fini(&c->conn); /* it was idle for long */
			rc = OK;
		} else if (rc != OK) {
			rc = load_fail(
				l, rc,
				"lost a connection to treatyd (%s); it accepts "
				"http_connections_max (default 256) "
				"connections, and this run needs %zu",
				err_name(rc), h->n);
		}
	}
	h->served = NULL;
	return rc;
}

/* ---- a machine for sagas ---- */

/* Ask one thing before there is any load, or after. */
static int ask_alone(struct load *l, const char *method, const char *path,
		     const char *rest)
{
	struct http *h = l->of_door;
	struct caller *c = &h->callers[0];
	struct pollfd p = { c->conn.fd, POLLIN, 0 };
	struct message m;
	int rc;

	put_request(l, c, method, path, rest, "");
	rc = conn_push(&c->conn);
	c->waits = 0;
	while (rc == OK && (rc = next_message(&c->conn, &m)) == E_AGAIN)
		rc = poll(&p, 1, ANSWER_MS) > 0 ? conn_fill(&c->conn)
						: E_TIMEOUT;
	if (rc != OK)
		return load_fail(l, rc, "%s does not respond (%s)",
				 l->plan->http, err_name(rc));
	if (m.head.len > 9 && m.head.data[9] == '2')
		return OK;
	return load_fail(l, E_DENIED, "refused: %.*s",
			 (int)member(m.body, "\"detail\":\"").len,
			 (const char *)member(m.body, "\"detail\":\"").data);
}

static int put_machine(struct load *l)
{
	struct http *h = l->of_door;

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
	return ask_alone(l, "POST", "machines", "");
}

/* ---- all of them ---- */

static int listen_there(struct load *l)
{
	struct http *h = l->of_door;
	struct epoll_event ev = { .events = EPOLLIN, .data.ptr = NULL };

	h->listens = conn_listen(l->plan->listen);
	if (h->listens < 0)
		return load_fail(
			l, errno == EINVAL ? E_INVALID : E_IO,
			"cannot listen on %s for treatyd's calls: %s; choose "
			"another address with --listen HOST:PORT",
			l->plan->listen, strerror(errno));
	if (epoll_ctl(h->epoll, EPOLL_CTL_ADD, h->listens, &ev) != 0)
		return load_fail(l, E_IO, "epoll: %s", strerror(errno));
	return OK;
}

static int http_open(struct load *l)
{
	struct http *h = mem_alloc(&mem_heap, sizeof *h);
	int rc = OK;

	l->of_door = h;
	if (!h)
		return load_fail(l, E_NOMEM, "out of memory");
	h->listens = -1;
	buf_init(&h->body, &mem_heap);
	buf_init(&h->head, &mem_heap);
	buf_init(&h->branch[0], &mem_heap);
	buf_init(&h->branch[1], &mem_heap);
	buf_printf(&l->resource, "http://%s", l->plan->listen);
	l->at_once =
		l->plan->mode == LOAD_SAGA || l->plan->mode == LOAD_MESSAGE;
	h->epoll = epoll_create1(EPOLL_CLOEXEC);
	h->callers = mem_array(&mem_heap, l->n_places, sizeof *h->callers);
	if (!h->callers || h->epoll < 0)
		return load_fail(l, E_NOMEM,
				 "out of memory or file descriptors");
	rc = write_parts(l);
	if (rc == OK)
		rc = listen_there(l);
	for (; h->n < l->n_places && rc == OK; h->n++)
		rc = connect_one(l, h->n);
	if (rc == OK && l->plan->mode == LOAD_SAGA)
		rc = put_machine(l);
	h->queued = false;
	return rc;
}

static void http_close(struct load *l)
{
	struct http *h = l->of_door;

	if (h->version[0] != '\0' && l->trouble == OK) {
		buf_clear(&h->body);
		(void)ask_alone(l, "DELETE",
				"machines/" LOAD_NAME "?version=", h->version);
	}
	for (size_t i = 0; i < h->n; i++)
		conn_fini(&h->callers[i].conn);
	while (h->participants)
		let_go(h, h->participants);
	if (h->listens >= 0)
		(void)close(h->listens);
	if (h->epoll >= 0)
		(void)close(h->epoll);
	buf_fini(&h->body);
	buf_fini(&h->head);
	buf_fini(&h->branch[0]);
	buf_fini(&h->branch[1]);
	mem_free(&mem_heap, h->callers);
	mem_free(&mem_heap, h);
}

const struct load_door load_http = { http_open, http_close, http_ask, http_turn,
				     http_roll_back };
