#include "rm-agent/transport.h"

#include "base/backoff.h"
#include "base/log.h"
#include "rm-agent/net/dialer.h"
#include "rm-agent/net/sp_stream.h"

#include <poll.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define ADDRESSES_MAX 16
#define REDIAL_MS     50   /* after a connection was lost */
#define REDIAL_MS_MAX 1000 /* … and the hello denied again and again */
/* Messages of a Seata cluster that one read hands out. */
#define CLUSTER_READ_MAX 256

enum waiter { WAITER_LOOP, WAITER_CALL, WAITERS };

struct transport {
	/* Constant. Each waiter has an epoll set with its wake in it. */
	int epoll[WAITERS];
	int wake[WAITERS];

	/* If set, it does everything but the waits. */
	struct cluster *cluster;
	unsigned cluster_reads_left;

	/* At most one of the dialer and the stream is in use. */
	struct dialer *dialer;
	struct dialer *retired;
	struct sp_stream stream;
	bool watches_room; /* for EPOLLOUT */
	bool announced;    /* by transport_renewed() */
	bool refused;      /* a connection ended before it was ready */
	bool said_lost;
	int denied_ms; /* the pause after a denied hello, or 0 */
	struct tls_files tls_files;
	struct buf tls_problem;

	size_t n_addresses;
	size_t address;
	char *addresses[ADDRESSES_MAX];
	/* In use instead of addresses[address]; or empty. */
	char elsewhere[DIALER_ADDRESS_MAX];
};

static bool watch_in(int epoll, int op, int fd, uint32_t events)
{
	struct epoll_event e = { .events = events, .data.fd = fd };

	return epoll_ctl(epoll, op, fd, &e) == 0;
}

/* For both waiters. */
static bool watch(struct transport *t, int op, int fd, uint32_t events)
{
	bool loop = watch_in(t->epoll[WAITER_LOOP], op, fd, events);

	return watch_in(t->epoll[WAITER_CALL], op, fd, events) && loop;
}

/* ---- connecting ---- */

/* A forked child may hold a copy of a descriptor, so closing does not unwatch it. */
static void disconnect(struct transport *t)
{
	if (t->dialer)
		(void)watch(t, EPOLL_CTL_DEL, dialer_fd(t->dialer), 0);
	dialer_retire(&t->retired, t->dialer);
	t->dialer = NULL;
	if (t->stream.fd >= 0)
		(void)watch(t, EPOLL_CTL_DEL, t->stream.fd, 0);
	sp_stream_close(&t->stream);
	t->watches_room = t->announced = false;
}

static int redial(struct transport *t, int delay_ms)
{
	int rc;

	disconnect(t);
	rc = dialer_start(&t->dialer, transport_address(t), &t->tls_files,
			  delay_ms);
	if (rc == OK && !watch(t, EPOLL_CTL_ADD, dialer_fd(t->dialer), EPOLLIN))
		rc = E_IO;
	if (rc != OK)
		disconnect(t);
	return rc;
}

/* If no dialer can be started, the session misses its pong and reconnects. */
static void connection_lost(struct transport *t)
{
	t->refused = !sp_stream_ready(&t->stream);
	if (redial(t, t->denied_ms ? t->denied_ms : REDIAL_MS) != OK)
		t->refused = true;
}

void transport_note_hello(struct transport *t, bool is_denied)
{
	t->denied_ms = is_denied ? (int)backoff_next((uint64_t)t->denied_ms,
						     REDIAL_MS, REDIAL_MS_MAX)
				 : 0;
}

static void note_tls_problem(struct transport *t, const char *problem)
{
	if (!problem ||
	    bytes_equal(bytes_of(problem), buf_bytes(&t->tls_problem)))
		return;
	LOG_WARN("cannot connect to the coordinator by TLS",
		 LOG_S("address", transport_address(t)),
		 LOG_S("error", problem));
	buf_clear(&t->tls_problem);
	buf_put_text(&t->tls_problem, problem);
	(void)buf_text(&t->tls_problem); /* terminates it */
}

const char *transport_tls_problem(const struct transport *t)
{
	return t->tls_problem.len > 0 && buf_error(&t->tls_problem) == OK
		       ? (const char *)t->tls_problem.data
		       : NULL;
}

static void adopt_connection(struct transport *t)
{
	struct tls_client tls;
	int fd = dialer_take(t->dialer, &tls);

	if (fd < 0) {
		note_tls_problem(t, dialer_tls_problem(t->dialer));
		return;
	}
	disconnect(t);
	buf_clear(&t->tls_problem);
	sp_stream_open(&t->stream, fd, &tls,
		       dialer_address_is_ipc(transport_address(t)) ? SP_IPC
								   : SP_TCP);
	if (watch(t, EPOLL_CTL_ADD, fd, EPOLLIN))
		transport_flush(t);
	else
		connection_lost(t);
}

bool transport_renewed(struct transport *t)
{
	if (t->announced || !sp_stream_ready(&t->stream))
		return false;
	t->announced = true;
	t->refused = t->said_lost = false;
	return true;
}

bool transport_unresolved(const struct transport *t)
{
	return t->dialer && !t->refused && dialer_unresolved(t->dialer);
}

bool transport_has_choice(const struct transport *t)
{
	return t->n_addresses > 1 || t->elsewhere[0];
}

bool transport_lost(struct transport *t)
{
	bool lost = !t->said_lost && transport_has_choice(t) &&
		    (t->refused || (t->dialer && dialer_failed(t->dialer)));

	t->said_lost = t->said_lost || lost;
	return lost;
}

static bool may_follow(const struct transport *t, struct bytes address)
{
	if (!dialer_address_valid(address))
		return false;
	if (dialer_address_is_tls(address) ||
	    !dialer_address_is_tls(bytes_of(transport_address(t))))
		return true;
	LOG_WARN("the leader's address has no TLS and is not used; set its "
		 "advertise_agents to a tls:// address",
		 LOG_B("address", address));
	return false;
}

int transport_reconnect(struct transport *t, struct bytes address)
{
	bool follow;

	if (t->cluster)
		return OK; /* it never ceases to try */
	follow = may_follow(t, address);
	memset(t->elsewhere, 0, sizeof t->elsewhere);
	if (follow)
		memcpy(t->elsewhere, address.data, address.len);
	else
		t->address = (t->address + 1) % t->n_addresses;
	t->refused = t->said_lost = false;
	return redial(t, 0);
}

const char *transport_address(const struct transport *t)
{
	return t->elsewhere[0] ? t->elsewhere : t->addresses[t->address];
}

/* ---- opening and closing ---- */

static int add_address(struct transport *t, struct bytes a)
{
	if (t->n_addresses == ADDRESSES_MAX)
		return E_INVALID;
	t->addresses[t->n_addresses] = mem_text(&mem_heap, a);
	return t->addresses[t->n_addresses++] ? OK : E_NOMEM;
}

static int add_addresses(struct transport *t, const char *text)
{
	for (unsigned position = 1;; position++) {
		struct bytes a = { (const uint8_t *)text, strcspn(text, ",") };
		int rc = OK;

		if (dialer_address_valid(a))
			rc = add_address(t, a);
		else if (position == 1 || !dialer_address_plausible(a))
			rc = E_INVALID;
		else /* not logged: it may be user:password@host */
			LOG_WARN(
				"a coordinator address in the list is invalid and is skipped; correct its host or port",
				LOG_U("position", position));
		if (rc != OK || !text[a.len])
			return rc;
		text += a.len + 1;
	}
}

/* *out is set unless there is no memory, and must be closed on failure too. */
static int transport_new(struct transport **out, size_t message_max)
{
	struct transport *t = *out = mem_alloc(&mem_heap, sizeof *t);
	int rc = OK;

	if (!t)
		return E_NOMEM;
	sp_stream_init(&t->stream, message_max);
	buf_init(&t->tls_problem, &mem_heap);
	for (int i = 0; i < WAITERS; i++) {
		t->epoll[i] = epoll_create1(EPOLL_CLOEXEC);
		t->wake[i] = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
		if (!watch_in(t->epoll[i], EPOLL_CTL_ADD, t->wake[i], EPOLLIN))
			rc = E_IO;
	}
	return rc;
}

static int finish_opening(struct transport *t, int rc, struct transport **out,
			  struct buf *why)
{
	if (rc == OK) {
		*out = t;
		return OK;
	}
	if (why->len == 0)
		buf_put_text(
			why,
			rc == E_NOMEM
				? "out of memory"
				: "are file descriptors or threads used up?");
	transport_close(t);
	return rc;
}

static bool has_tls_address(const struct transport *t)
{
	for (size_t i = 0; i < t->n_addresses; i++)
		if (dialer_address_is_tls(bytes_of(t->addresses[i])))
			return true;
	return false;
}

int transport_open(struct transport **out, const char *addresses,
		   const struct tls_files *files, size_t message_max,
		   struct buf *why)
{
	struct transport *t;
	int rc = transport_new(&t, message_max);

	if (rc == OK)
		rc = add_addresses(t, addresses);
	if (rc == E_INVALID)
		buf_put_text(why, "an address must be tcp://host:port, "
				  "tls://host:port or ipc:///path, at most 127 "
				  "bytes; at most 16 separated by commas");
	if (rc == OK)
		rc = tls_files_init(&t->tls_files, files);
	if (rc == OK && has_tls_address(t))
		rc = tls_files_check(&t->tls_files, why);
	if (rc == OK)
		rc = redial(t, 0);
	return finish_opening(t, rc, out, why);
}

int transport_join(struct transport **out, const struct cluster_options *o,
		   struct buf *why)
{
	struct transport *t;
	const char *refusal = NULL;
	int rc = transport_new(&t, o->message_max);

	if (rc == OK)
		rc = add_address(t, bytes_of(o->addresses));
	if (rc == OK)
		rc = cluster_open(&t->cluster, o, &refusal);
	if (rc != OK && refusal)
		buf_put_text(why, refusal);
	if (rc == OK &&
	    !watch(t, EPOLL_CTL_ADD, cluster_fd(t->cluster), EPOLLIN))
		rc = E_IO;
	return finish_opening(t, rc, out, why);
}

void transport_close(struct transport *t)
{
	if (!t)
		return;
	cluster_close(t->cluster);
	sp_stream_flush(&t->stream);
	disconnect(t);
	dialer_free(t->retired);
	sp_stream_fini(&t->stream);
	tls_files_fini(&t->tls_files);
	buf_fini(&t->tls_problem);
	for (int i = 0; i < WAITERS; i++) {
		if (t->epoll[i] >= 0)
			(void)close(t->epoll[i]);
		if (t->wake[i] >= 0)
			(void)close(t->wake[i]);
	}
	for (size_t i = 0; i < t->n_addresses; i++)
		mem_free(&mem_heap, t->addresses[i]);
	mem_free(&mem_heap, t);
}

/* ---- messages ---- */

int transport_send(struct transport *t, struct bytes body)
{
	if (t->cluster)
		return cluster_send(t->cluster, body);
	return t->announced ? sp_stream_put(&t->stream, body) : E_AGAIN;
}

void transport_flush(struct transport *t)
{
	bool unsent;

	sp_stream_flush(&t->stream);
	unsent = sp_stream_has_unsent(&t->stream);
	if (unsent != t->watches_room &&
	    watch(t, EPOLL_CTL_MOD, t->stream.fd,
		  unsent ? EPOLLIN | EPOLLOUT : EPOLLIN))
		t->watches_room = unsent;
}

void transport_read(struct transport *t)
{
	t->cluster_reads_left = CLUSTER_READ_MAX;
	if (t->retired)
		dialer_retire(&t->retired, NULL);
	if (t->dialer)
		adopt_connection(t);
	if (t->stream.fd >= 0 && sp_stream_read(&t->stream) != OK)
		connection_lost(t);
}

bool transport_receive(struct transport *t, struct bytes *body)
{
	const char *why;
	int rc;

	if (t->cluster)
		return t->cluster_reads_left-- > 0 &&
		       cluster_receive(t->cluster, body) == OK;
	rc = sp_stream_take(&t->stream, body, &why);
	if (rc != OK && rc != E_AGAIN) {
		if (!t->refused)
			LOG_WARN("the coordinator's data cannot be read; check "
				 "the address and the option message_max",
				 LOG_S("address", transport_address(t)),
				 LOG_S("error", why));
		connection_lost(t);
	}
	return rc == OK;
}

/* ---- waiting ---- */

static void clear_wake(struct transport *t, enum waiter who)
{
	eventfd_t n;

	(void)eventfd_read(t->wake[who], &n);
}

static void wait_as(struct transport *t, enum waiter who, int timeout_ms)
{
	struct epoll_event events[2];
	int n = epoll_wait(t->epoll[who], events, ARRAY_LEN(events),
			   timeout_ms);

	for (int i = 0; i < n; i++)
		if (events[i].data.fd == t->wake[who])
			clear_wake(t, who);
}

int transport_fd(const struct transport *t)
{
	return t->epoll[WAITER_LOOP];
}

void transport_wait(struct transport *t, int timeout_ms)
{
	wait_as(t, WAITER_LOOP, timeout_ms);
}

void transport_wake(struct transport *t)
{
	(void)eventfd_write(t->wake[WAITER_LOOP], 1);
}

void transport_park(struct transport *t, int timeout_ms)
{
	struct pollfd p = { .fd = t->wake[WAITER_LOOP], .events = POLLIN };

	if (poll(&p, 1, timeout_ms) > 0)
		clear_wake(t, WAITER_LOOP);
}

void transport_wait_call(struct transport *t, int timeout_ms)
{
	wait_as(t, WAITER_CALL, timeout_ms);
}

void transport_wake_call(struct transport *t)
{
	(void)eventfd_write(t->wake[WAITER_CALL], 1);
}
