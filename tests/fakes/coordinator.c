#include "tests/fakes/coordinator.h"

#include <errno.h>
#include <poll.h>
#include <time.h>
#include <unistd.h>

#include <sys/eventfd.h>
#include <sys/socket.h>
#include <sys/un.h>

static void drop_front(struct buf *b, size_t n)
{
	memmove(b->data, b->data + n, b->len - n);
	b->len -= n;
}

static void push(struct fake_peer *p)
{
	ssize_t n = send(p->fd, p->out.data, p->out.len, MSG_NOSIGNAL);

	if (n > 0)
		drop_front(&p->out, (size_t)n);
}

static void send_msg(struct fake_peer *p, const struct msg *m)
{
	size_t begin = sp_put_begin(&p->out, SP_IPC, m->id);

	REQUIRE(msg_encode(&p->out, m) == OK);
	sp_put_end(&p->out, begin);
	push(p);
}

static void keep(char *to, size_t size, struct bytes from)
{
	size_t n = from.len < size ? from.len : size - 1;

	if (n > 0)
		memcpy(to, from.data, n);
	to[n] = '\0';
}

static void hello(struct fake_coordinator *f, struct fake_peer *p,
		  const struct msg *m)
{
	p->known = true;
	f->newest = p;
	f->n_resources = m->n_list;
	keep(f->instance, sizeof f->instance, m->instance);
}

static struct msg plausible(struct fake_coordinator *f, const struct msg *m,
			    struct buf *xid)
{
	struct msg r = { .type = MSG_REPLY, .xid = m->xid };

	switch (m->type) {
	case MSG_BEGIN:
	case MSG_SAGA_START:
		buf_printf(xid, "fake:1:%llu",
			   (unsigned long long)++f->next_xid);
		r.xid = buf_bytes(xid);
		r.status = GTX_BEGIN;
		break;
	case MSG_REGISTER:
		f->last_client_key = m->client_key;
		r.branch = ++f->next_branch;
		r.status = GTX_BEGIN;
		break;
	case MSG_IDS:
		r.first_id = f->next_id + 1;
		r.count = m->count;
		f->next_id += m->count;
		break;
	case MSG_COMMIT:
		r.status = GTX_COMMITTED;
		break;
	case MSG_ROLLBACK:
		r.status = GTX_ROLLBACKED;
		break;
	default:
		r.status = GTX_BEGIN;
		break;
	}
	return r;
}

static void keep_done(struct fake_coordinator *f, const struct msg *m)
{
	f->done_id = m->id;
	f->done_status = m->status;
	f->done_statuses[m->id % ARRAY_LEN(f->done_statuses)] = m->status;
	f->done_command = m->command;
	f->done_in_progress = m->in_progress;
	keep(f->done_error_name, sizeof f->done_error_name, m->error_name);
	keep(f->done_text, sizeof f->done_text, m->text);
	keep(f->done_detail, sizeof f->done_detail, m->detail);
}

/* Locked. */
static void handle(struct fake_coordinator *f, const struct msg *m,
		   struct fake_peer *p)
{
	struct msg r = { .type = MSG_REPLY };
	enum fake_verdict verdict = FAKE_DEFAULT;
	struct buf xid;

	f->seen[m->type]++;
	(void)pthread_cond_broadcast(&f->heard);
	if (m->type == MSG_BRANCH_DONE)
		keep_done(f, m);
	if (f->mute || m->type == MSG_BRANCH_DONE)
		return;
	buf_init(&xid, &mem_heap);
	if (m->type == MSG_HELLO) {
		hello(f, p, m);
		r.type = MSG_WELCOME;
		r.level = f->old ? LEVEL_OLDEST - 1 : LEVEL_OURS;
		r.coordinator = BYTES("fake:1");
		r.application_data_max = f->application_data_max;
	} else if (!p->known) {
		r.type = MSG_HELLO_WANTED;
	} else if (m->type == MSG_PING) {
		r.type = MSG_PONG;
	} else {
		if (f->answer)
			verdict = f->answer(f->ctx, m, &r);
		if (verdict == FAKE_DEFAULT)
			r = plausible(f, m, &xid);
	}
	r.id = m->id;
	if (verdict != FAKE_SILENCE)
		send_msg(p, &r);
	buf_fini(&xid);
}

static void hang_up(struct fake_peer *p)
{
	(void)close(p->fd);
	buf_fini(&p->in);
	buf_fini(&p->out);
	*p = (struct fake_peer){ .fd = -1 };
}

static void hear(struct fake_coordinator *f, struct fake_peer *p)
{
	uint8_t data[65536];
	ssize_t n = read(p->fd, data, sizeof data);
	struct arena arena;
	int rc = OK;

	if (n == 0 || (n < 0 && errno != EAGAIN))
		hang_up(p);
	if (n <= 0)
		return;
	buf_put(&p->in, (struct bytes){ data, (size_t)n });
	arena_init(&arena, &mem_heap, 0);
	while (rc == OK) {
		struct bytes body;
		const char *why;
		struct msg m;
		size_t used;

		rc = sp_take(&p->sp, buf_bytes(&p->in), &used, &body, &why);
		if (rc == OK) {
			REQUIRE(msg_decode(&m, &arena.as_mem, body) == OK);
			buf_clear(&f->told[m.type]);
			buf_put(&f->told[m.type], body);
			handle(f, &m, p);
		}
		drop_front(&p->in, used);
	}
	REQUIRE(rc == E_AGAIN);
	arena_fini(&arena);
}

static void let_in(struct fake_coordinator *f)
{
	struct fake_peer *p = f->peers;

	for (; p->fd >= 0; p++)
		REQUIRE(p < &f->peers[FAKE_PEERS - 1]);
	p->fd = accept4(f->socket, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
	REQUIRE(p->fd >= 0);
	sp_init(&p->sp, SP_IPC, SP_REQ, 64u << 20);
	buf_init(&p->in, &mem_heap);
	buf_init(&p->out, &mem_heap);
	sp_put_hello(&p->out, SP_REP);
}

static void *serve(void *arg)
{
	struct fake_coordinator *f = arg;

	(void)pthread_mutex_lock(&f->lock);
	while (!f->stop) {
		struct pollfd fds[FAKE_PEERS + 2] = {
			[FAKE_PEERS] = { f->socket, POLLIN, 0 },
			{ f->wake, POLLIN, 0 }
		};
		eventfd_t n;

		for (size_t i = 0; i < FAKE_PEERS; i++) {
			fds[i].fd = f->peers[i].fd;
			fds[i].events =
				f->peers[i].out.len ? POLLIN | POLLOUT : POLLIN;
		}
		(void)pthread_mutex_unlock(&f->lock);
		(void)poll(fds, ARRAY_LEN(fds), -1);
		(void)eventfd_read(f->wake, &n);
		(void)pthread_mutex_lock(&f->lock);
		for (size_t i = 0; i < FAKE_PEERS; i++) {
			if (fds[i].revents & POLLOUT)
				push(&f->peers[i]);
			if (fds[i].revents & ~POLLOUT)
				hear(f, &f->peers[i]);
		}
		if (fds[FAKE_PEERS].revents)
			let_in(f);
	}
	(void)pthread_mutex_unlock(&f->lock);
	return NULL;
}

void fake_start(struct fake_coordinator *f)
{
	static unsigned number;
	struct sockaddr_un here = { .sun_family = AF_UNIX };

	if (!f->address[0]) {
		struct buf b;

		buf_init(&b, &mem_heap);
		buf_printf(&b, "ipc:///tmp/treaty-fake-%ld-%u.sock",
			   (long)getpid(), ++number);
		keep(f->address, sizeof f->address, buf_bytes(&b));
		buf_fini(&b);
		REQUIRE(pthread_mutex_init(&f->lock, NULL) == 0);
		REQUIRE(pthread_cond_init(&f->heard, NULL) == 0);
	}
	for (size_t i = 0; i < FAKE_TYPES; i++)
		buf_init(&f->told[i], &mem_heap);
	arena_init(&f->arena, &mem_heap, 0);
	for (size_t i = 0; i < FAKE_PEERS; i++)
		f->peers[i] = (struct fake_peer){ .fd = -1 };
	f->stop = false;
	keep(here.sun_path, sizeof here.sun_path,
	     bytes_of(f->address + sizeof "ipc://" - 1));
	(void)unlink(here.sun_path);
	f->wake = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
	f->socket = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	REQUIRE(f->wake >= 0 && f->socket >= 0);
	REQUIRE(bind(f->socket, (struct sockaddr *)&here, sizeof here) == 0);
	REQUIRE(listen(f->socket, FAKE_PEERS) == 0);
	REQUIRE(pthread_create(&f->thread, NULL, serve, f) == 0);
}

void fake_stop(struct fake_coordinator *f)
{
	(void)pthread_mutex_lock(&f->lock);
	f->stop = true;
	(void)pthread_mutex_unlock(&f->lock);
	(void)eventfd_write(f->wake, 1);
	(void)pthread_join(f->thread, NULL);
	(void)close(f->socket);
	(void)close(f->wake);
	for (size_t i = 0; i < FAKE_PEERS; i++)
		if (f->peers[i].fd >= 0)
			hang_up(&f->peers[i]);
	(void)unlink(f->address + sizeof "ipc://" - 1);
	for (size_t i = 0; i < FAKE_TYPES; i++)
		buf_fini(&f->told[i]);
	arena_fini(&f->arena);
}

void fake_mute(struct fake_coordinator *f, bool mute)
{
	(void)pthread_mutex_lock(&f->lock);
	f->mute = mute;
	(void)pthread_mutex_unlock(&f->lock);
}

void fake_command(struct fake_coordinator *f, struct msg m)
{
	m.type = MSG_COMMAND;
	(void)pthread_mutex_lock(&f->lock);
	REQUIRE(f->newest);
	if (f->newest->known)
		send_msg(f->newest, &m);
	(void)eventfd_write(f->wake, 1); /* for what did not fit */
	(void)pthread_mutex_unlock(&f->lock);
}

struct msg fake_told(struct fake_coordinator *f, enum msg_type type)
{
	struct bytes copy;
	struct msg m;

	(void)pthread_mutex_lock(&f->lock);
	copy = arena_bytes(&f->arena, buf_bytes(&f->told[type]));
	(void)pthread_mutex_unlock(&f->lock);
	REQUIRE(copy.len > 0);
	REQUIRE(msg_decode(&m, &f->arena.as_mem, copy) == OK);
	return m;
}

unsigned fake_seen(struct fake_coordinator *f, enum msg_type type)
{
	unsigned n;

	(void)pthread_mutex_lock(&f->lock);
	n = f->seen[type];
	(void)pthread_mutex_unlock(&f->lock);
	return n;
}

bool fake_wait(struct fake_coordinator *f, enum msg_type type, unsigned n)
{
	struct timespec until;
	int rc = 0;
	bool there;

	(void)clock_gettime(CLOCK_REALTIME, &until);
	until.tv_sec += PATIENCE_MS / 1000;
	(void)pthread_mutex_lock(&f->lock);
	while (f->seen[type] < n && rc == 0)
		rc = pthread_cond_timedwait(&f->heard, &f->lock, &until);
	there = f->seen[type] >= n;
	(void)pthread_mutex_unlock(&f->lock);
	return there;
}
