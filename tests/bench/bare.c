/*
 * The bare limit: what is left of treatyd if all that it is there for is left
 * out. The same messages come and go, each turn of the loop writes what would
 * have to be durable into a file and syncs it once, and that is all.
 *
 *   bare AGENTS_PORT HTTP_PORT FILE
 *
 * `treaty bench` measures it like any treatyd; by HTTP it says as much as that
 * needs to know.
 */
#include "base/arena.h"
#include "base/wire/msg.h"
#include "base/xid.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

#define EVENTS_MAX 256
#define FILE_LEN   ((off_t)64 << 20) /* written round and round */
#define OPEN_MAX   (1u << 20)
#define NAME       "127.0.0.1:1"

enum what { LISTENS_AGENTS, LISTENS_HTTP, AGENT, HTTP };

struct peer {
	enum what what;
	int fd;
	bool greeted;
	struct buf in, out;
	struct peer *next; /* has something to send at the end of the turn */
	bool queued;
};

static struct {
	int epoll, file;
	off_t at;
	uint64_t syncs, begun, commands;
	uint8_t branches[OPEN_MAX]; /* of a transaction, by its number */
	struct buf log;             /* to be durable before anybody is told */
	struct arena arena;
	struct peer *to_send;
} bare;

static struct peer *add(enum what what, int fd)
{
	struct peer *p = mem_alloc(&mem_heap, sizeof *p);
	struct epoll_event ev = { .events = EPOLLIN, .data.ptr = p };

	REQUIRE(p && fd >= 0);
	p->what = what;
	p->fd = fd;
	buf_init(&p->in, &mem_heap);
	buf_init(&p->out, &mem_heap);
	REQUIRE(epoll_ctl(bare.epoll, EPOLL_CTL_ADD, fd, &ev) == 0);
	return p;
}

static void listen_on(enum what what, const char *port)
{
	struct sockaddr_in sin = { .sin_family = AF_INET };
	int on = 1, fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

	sin.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	sin.sin_port = htons((uint16_t)strtoul(port, NULL, 10));
	(void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
	REQUIRE(bind(fd, (struct sockaddr *)(void *)&sin, sizeof sin) == 0);
	REQUIRE(listen(fd, 1024) == 0);
	(void)add(what, fd);
}

static void drop(struct peer *p)
{
	(void)close(p->fd);
	buf_fini(&p->in);
	buf_fini(&p->out);
	mem_free(&mem_heap, p);
}

static void queue(struct peer *p)
{
	if (!p->queued)
		p->next = bare.to_send, bare.to_send = p;
	p->queued = true;
}

/* ---- agents ---- */

static void put(struct peer *p, const struct msg *m)
{
	size_t at;

	buf_put_u32(&p->out, 0);
	at = p->out.len;
	buf_put_u32(&p->out, 0);
	buf_put_u32(&p->out, 0x80000000u | (uint32_t)m->id);
	REQUIRE(msg_encode(&p->out, m) == OK);
	buf_set_u32(&p->out, at, (uint32_t)(p->out.len - at - 4));
	queue(p);
}

/* Behind a decision: each branch is told. */
static void command(struct peer *p, const struct msg *decision, uint8_t n)
{
	for (uint64_t i = 1; i <= n; i++) {
		struct msg m = { .type = MSG_COMMAND,
				 .id = ++bare.commands,
				 .xid = decision->xid,
				 .branch = i,
				 .resource = BYTES("bare"),
				 .attempt = 1,
				 .command = decision->type == MSG_ROLLBACK };

		put(p, &m);
	}
}

static void answer(struct peer *p, const struct msg *m, struct bytes raw)
{
	struct msg reply = { .type = MSG_REPLY, .id = m->id };
	struct bytes coordinator;
	uint64_t number = 0;
	uint8_t *branches;
	char xid[64];

	if (m->type == MSG_BEGIN || m->business_key.len > 0) {
		number = ++bare.begun;
		(void)snprintf(xid, sizeof xid, NAME ":%llu",
			       (unsigned long long)number);
		bare.branches[number % OPEN_MAX] = 0;
		reply.xid = bytes_of(xid);
	} else if (m->xid.len > 0) {
		REQUIRE(xid_parse(m->xid, &coordinator, &number) == OK);
	}
	branches = &bare.branches[number % OPEN_MAX];
	if (m->type == MSG_HELLO) {
		reply.type = MSG_WELCOME;
		reply.coordinator = BYTES(NAME);
		reply.heartbeat_ms = 10000;
		reply.level = LEVEL_OURS;
	} else if (m->type == MSG_BEGIN) {
		reply.status = GTX_BEGIN;
	} else if (m->type == MSG_REGISTER) {
		reply.branch = ++*branches;
		reply.status = GTX_BEGIN;
		buf_put(&bare.log, raw);
	} else if (m->type == MSG_COMMIT || m->type == MSG_ROLLBACK) {
		reply.status =
			m->type == MSG_COMMIT ? GTX_COMMITTED : GTX_ROLLBACKED;
		if (*branches > 0)
			buf_put(&bare.log, raw);
	} else {
		return; /* a command is done */
	}
	put(p, &reply);
	if (m->type == MSG_COMMIT || m->type == MSG_ROLLBACK)
		command(p, m, *branches);
}

/* One message off the front; false: it is not there yet. */
static bool take(struct peer *p, struct reader *r)
{
	struct reader ahead = *r;
	struct bytes body;
	struct msg m;
	uint64_t len;

	if (!p->greeted) {
		if (reader_left(r) < 8)
			return false;
		(void)read_raw(r, 8);
		buf_put(&p->out, BYTES("\0SP\0\0\61\0\0"));
		queue(p);
		return p->greeted = true;
	}
	len = read_u64(&ahead);
	if (ahead.failed || reader_left(&ahead) < len)
		return false;
	(void)read_u32(&ahead);
	body = read_raw(&ahead, (size_t)len - 4);
	arena_reset(&bare.arena);
	REQUIRE(msg_decode(&m, &bare.arena.as_mem, body) == OK);
	answer(p, &m, body);
	*r = ahead;
	return true;
}

/* ---- HTTP: the same to whoever asks ---- */

static void tell(struct peer *p)
{
	struct rusage ru;
	struct buf body;
	bool metrics = strstr(buf_text(&p->in), "/metrics") != NULL;

	(void)getrusage(RUSAGE_SELF, &ru);
	buf_init(&body, &mem_heap);
	if (metrics)
		buf_printf(&body,
			   "\nprocess_cpu_seconds_total %f\n"
			   "process_resident_memory_bytes %ld\n"
			   "treaty_store_syncs_total %llu\n",
			   (double)(ru.ru_utime.tv_sec + ru.ru_stime.tv_sec) +
				   (double)(ru.ru_utime.tv_usec +
					    ru.ru_stime.tv_usec) /
					   1e6,
			   ru.ru_maxrss * 1024, (unsigned long long)bare.syncs);
	else
		buf_put_text(&body, "{\"coordinator\":\"" NAME
				    "\",\"agents\":[],\"transactions\":[],"
				    "\"locks\":[],\"next\":null}");
	buf_printf(&p->out,
		   "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n"
		   "Content-Length: %zu\r\n\r\n%s",
		   body.len, buf_text(&body));
	buf_fini(&body);
	buf_clear(&p->in);
	queue(p);
}

/* ---- the loop ---- */

static void on_event(struct peer *p)
{
	uint8_t block[65536];
	struct reader r;
	ssize_t n;

	if (p->what == LISTENS_AGENTS || p->what == LISTENS_HTTP) {
		(void)add(p->what == LISTENS_HTTP ? HTTP : AGENT,
			  accept4(p->fd, NULL, NULL, SOCK_CLOEXEC));
		return;
	}
	n = recv(p->fd, block, sizeof block, MSG_DONTWAIT);
	if (n <= 0) {
		drop(p);
		return;
	}
	buf_put(&p->in, (struct bytes){ block, (size_t)n });
	if (p->what == HTTP) {
		if (strstr(buf_text(&p->in), "\r\n\r\n"))
			tell(p);
		return;
	}
	r = reader_of(buf_bytes(&p->in));
	while (take(p, &r))
		;
	memmove(p->in.data, r.p, reader_left(&r));
	p->in.len = reader_left(&r);
}

static void make_durable(void)
{
	if (bare.log.len == 0)
		return;
	if (bare.at + (off_t)bare.log.len > FILE_LEN)
		bare.at = 0;
	REQUIRE(pwrite(bare.file, bare.log.data, bare.log.len, bare.at) ==
		(ssize_t)bare.log.len);
	REQUIRE(fdatasync(bare.file) == 0);
	bare.at += (off_t)bare.log.len;
	bare.syncs++;
	buf_clear(&bare.log);
}

static void send_all(void)
{
	while (bare.to_send) {
		struct peer *p = bare.to_send;
		struct bytes rest = buf_bytes(&p->out);

		bare.to_send = p->next;
		p->queued = false;
		while (rest.len > 0) {
			ssize_t n =
				send(p->fd, rest.data, rest.len, MSG_NOSIGNAL);

			if (n <= 0)
				break; /* it has gone; its event comes */
			rest.data += n;
			rest.len -= (size_t)n;
		}
		buf_clear(&p->out);
	}
}

int main(int argc, char *argv[])
{
	struct epoll_event events[EVENTS_MAX];
	static uint8_t zeros[1 << 20];

	REQUIRE(argc == 4);
	buf_init(&bare.log, &mem_heap);
	arena_init(&bare.arena, &mem_heap, 0);
	bare.epoll = epoll_create1(EPOLL_CLOEXEC);
	bare.file = open(argv[3], O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	REQUIRE(bare.file >= 0);
	for (off_t at = 0; at < FILE_LEN; at += (off_t)sizeof zeros)
		REQUIRE(pwrite(bare.file, zeros, sizeof zeros, at) ==
			(ssize_t)sizeof zeros);
	REQUIRE(fsync(bare.file) == 0);
	listen_on(LISTENS_AGENTS, argv[1]);
	listen_on(LISTENS_HTTP, argv[2]);
	for (;;) {
		int n = epoll_wait(bare.epoll, events, EVENTS_MAX, -1);

		for (int i = 0; i < n; i++)
			on_event(events[i].data.ptr);
		make_durable();
		send_all();
	}
}
