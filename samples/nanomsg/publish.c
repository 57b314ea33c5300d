/*
 * A TCC participant that needs nothing but nanomsg. It writes TEXT to FILE if the
 * global transaction commits; docs/reference/protocol.md has the rules.
 *
 *   cc publish.c -lnanomsg -o publish
 *   ./publish tcp://127.0.0.1:7090 FILE TEXT       in a transaction of its own
 *   ./publish tcp://127.0.0.1:7090 FILE TEXT XID   in that transaction
 *
 * FILE is a name in the current directory. The program waits until its branch has
 * completed. If it is killed, the next run for FILE completes that branch too.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <nanomsg/nn.h>
#include <nanomsg/reqrep.h>
#include <sys/random.h>

enum type {
	HELLO = 1,
	PING = 2,
	BEGIN = 3,
	REGISTER = 4,
	COMMIT = 6,
	BRANCH_DONE = 11,
	PONG = 65,
	REPLY = 66,
	COMMAND = 67,
	HELLO_WANTED = 68,
	BYE = 69
};
enum tag {
	RESOURCES = 1,
	XID = 2,
	BRANCH = 3,
	APPLICATION = 5,
	INSTANCE = 6,
	MODE = 9,
	RESOURCE = 10,
	APPLICATION_DATA = 11,
	CLIENT_KEY = 12,
	STATUS = 14,
	ERR = 17,
	TEXT = 21,
	ROLLBACK = 23
};
enum {
	MODE_TCC = 1,
	COMMITTED = 5,
	ROLLBACKED = 8,
	ERR_TIMEOUT = 9,
	ERR_CLOSED = 12
};
enum { HEADER = 10, FIELD_HEADER = 5, TEXT_MAX = 512, RESEND_MS = 1000 };

struct message {
	unsigned char data[4096];
	size_t len;
};

static int sock;
static const char *file;
static char resource[TEXT_MAX];
static uint64_t key; /* names this process, its branch and its draft */
static char key_text[24];
static const char *outcome; /* of that branch, once phase two has run */

static void check(bool ok, const char *what)
{
	if (ok)
		return;
	(void)fprintf(stderr, "publish: %s: %s\n", what, nn_strerror(errno));
	exit(1);
}

/* ---- encoding ---- */

static void put_integer(struct message *m, uint64_t value, int bytes)
{
	while (bytes-- > 0)
		m->data[m->len++] = (unsigned char)(value >> 8 * bytes);
}

static uint64_t get_integer(const unsigned char *data, size_t bytes)
{
	uint64_t value = 0;

	for (size_t i = 0; i < bytes; i++)
		value = value << 8 | data[i];
	return value;
}

static struct message new_message(enum type type, uint64_t id)
{
	struct message m = { { 1, (unsigned char)type }, 2 };

	put_integer(&m, id, 8);
	return m;
}

static void put_number(struct message *m, enum tag tag, uint64_t value)
{
	put_integer(m, tag, 1);
	put_integer(m, 8, 4);
	put_integer(m, value, 8);
}

static void put_text(struct message *m, enum tag tag, const char *text)
{
	const size_t len = strnlen(text, TEXT_MAX);

	put_integer(m, tag, 1);
	put_integer(m, len, 4);
	memcpy(m->data + m->len, text, len);
	m->len += len;
}

/* Copies a field with a terminating zero, and returns its length: 0 if it is absent. */
static size_t get_text(const struct message *m, enum tag tag,
		       char out[TEXT_MAX])
{
	size_t at = HEADER;

	memset(out, 0, TEXT_MAX);
	while (at + FIELD_HEADER <= m->len) {
		const unsigned char *field = m->data + at;
		const size_t len = get_integer(field + 1, 4);

		at += FIELD_HEADER + len;
		if (field[0] == tag && len < TEXT_MAX && at <= m->len) {
			memcpy(out, field + FIELD_HEADER, len);
			return len;
		}
	}
	return 0;
}

static uint64_t get_number(const struct message *m, enum tag tag)
{
	char bytes[TEXT_MAX];
	const size_t len = get_text(m, tag, bytes);

	return get_integer((unsigned char *)bytes, len);
}

/* A raw REQ socket adds no request id, so one goes in front of the body. A message
 * that finds no connection is dropped: both sides resend. */
static void send_message(struct message *m)
{
	unsigned char request_id[] = { 0x80, 0, 0, 0 };
	struct nn_iovec parts[] = { { request_id, sizeof request_id },
				    { m->data, m->len } };
	const struct nn_msghdr header = { .msg_iov = parts, .msg_iovlen = 2 };

	check(nn_sendmsg(sock, &header, 0) >= 0 || errno == ETIMEDOUT,
	      "sending");
}

/* ---- the participant ---- */

static void sync_directory(void)
{
	const int fd = open(".", O_RDONLY);

	check(fd >= 0 && fsync(fd) == 0 && close(fd) == 0, "fsync");
}

static const char *draft_name(uint64_t of_key)
{
	static char name[32];

	(void)snprintf(name, sizeof name, ".draft-%" PRIu64, of_key);
	return name;
}

/* Try. It precedes the registration, so no command can overtake it. */
static void write_draft(const char *text)
{
	FILE *f = fopen(draft_name(key), "wx");

	check(f && fprintf(f, "%s\n", text) >= 0 && fflush(f) == 0 &&
		      fsync(fileno(f)) == 0 && fclose(f) == 0,
	      "writing the draft");
	sync_directory();
}

/* Confirm or cancel. If the draft is gone, the command is a repeated one. */
static void run_phase_two(const struct message *command)
{
	struct message done =
		new_message(BRANCH_DONE, get_integer(command->data + 2, 8));
	const bool rollback = get_number(command, ROLLBACK) == 1;
	char xid[TEXT_MAX], data[TEXT_MAX];
	const char *draft;

	get_text(command, XID, xid);
	get_text(command, APPLICATION_DATA, data);
	draft = draft_name(strtoull(data, NULL, 10));
	check((rollback ? unlink(draft) : rename(draft, file)) == 0 ||
		      errno == ENOENT,
	      file);
	sync_directory();
	put_text(&done, XID, xid);
	put_number(&done, BRANCH, get_number(command, BRANCH));
	put_number(&done, ROLLBACK, rollback);
	put_number(&done, STATUS, rollback ? ROLLBACKED : COMMITTED);
	send_message(&done);
	if (strcmp(data, key_text) == 0)
		outcome = rollback ? "rolled back" : "committed";
}

/* ---- the session ---- */

static void send_hello(void)
{
	struct message hello = new_message(HELLO, 0);

	put_text(&hello, APPLICATION, "publish");
	put_text(&hello, INSTANCE, key_text);
	put_text(&hello, RESOURCES, resource);
	send_message(&hello);
}

static void exit_if_refused(const struct message *m)
{
	char text[TEXT_MAX];

	if (get_number(m, ERR) == 0)
		return;
	get_text(m, TEXT, text);
	(void)fprintf(stderr, "publish: error %" PRIu64 " from treatyd: %s\n",
		      get_number(m, ERR), text);
	exit(1);
}

/* Receives a message and serves what treatyd asks for. False if the caller should
 * send again: after silence, and after nanomsg has made a new connection. */
static bool receive(struct message *m)
{
	const int len = nn_recv(sock, m->data, sizeof m->data, 0);

	check(len >= HEADER || errno == ETIMEDOUT, "receiving");
	if (len < HEADER)
		return false;
	m->len = len < (int)sizeof m->data ? (size_t)len : sizeof m->data;
	if (m->data[1] == HELLO_WANTED)
		send_hello();
	else if (m->data[1] == COMMAND)
		run_phase_two(m);
	else if (m->data[1] == BYE && get_number(m, ERR) != ERR_CLOSED &&
		 get_number(m, ERR) != ERR_TIMEOUT)
		exit_if_refused(m);
	return m->data[1] != HELLO_WANTED;
}

static struct message call(struct message *request)
{
	struct message m;

	for (;;) {
		send_message(request);
		while (receive(&m))
			if ((m.data[1] == REPLY || m.data[1] == PONG) &&
			    memcmp(m.data + 2, request->data + 2, 8) == 0 &&
			    get_number(&m, ERR) != ERR_CLOSED)
				return m;
	}
}

static void connect_to(const char *address)
{
	const int ms = RESEND_MS;
	char host[HOST_NAME_MAX + 1], directory[200];

	/* Phase two goes to any process with this resource, so it names the file exactly. */
	check(gethostname(host, sizeof host) == 0 &&
		      getcwd(directory, sizeof directory),
	      "naming the resource");
	(void)snprintf(resource, sizeof resource, "file:%s:%s/%s", host,
		       directory, file);
	sock = nn_socket(AF_SP_RAW, NN_REQ);
	check(sock >= 0 &&
		      nn_setsockopt(sock, NN_SOL_SOCKET, NN_RCVTIMEO, &ms,
				    sizeof ms) == 0 &&
		      nn_setsockopt(sock, NN_SOL_SOCKET, NN_SNDTIMEO, &ms,
				    sizeof ms) == 0 &&
		      nn_connect(sock, address) >= 0,
	      address);
	send_hello();
}

int main(int argc, char **argv)
{
	struct message begin = new_message(BEGIN, 1),
		       join = new_message(REGISTER, 2),
		       commit = new_message(COMMIT, 3),
		       ping = new_message(PING, 4),
		       last_ping = new_message(PING, 5), reply;
	char new_xid[TEXT_MAX];
	const char *xid = argc == 5 ? argv[4] : new_xid;

	if (argc < 4 || argc > 5 || !argv[2][0] || strchr(argv[2], '/')) {
		(void)fputs("usage: publish ADDRESS FILE TEXT [XID]\n", stderr);
		return 2;
	}
	file = argv[2];
	check(getentropy(&key, sizeof key) == 0, "drawing a key");
	(void)snprintf(key_text, sizeof key_text, "%" PRIu64, key);
	connect_to(argv[1]);
	if (xid == new_xid) {
		reply = call(&begin);
		exit_if_refused(&reply);
		get_text(&reply, XID, new_xid);
	}

	write_draft(argv[3]);
	put_text(&join, XID, xid);
	put_number(&join, MODE, MODE_TCC);
	put_text(&join, RESOURCE, resource);
	put_text(&join, APPLICATION_DATA, key_text);
	put_number(&join, CLIENT_KEY, key);
	reply = call(&join);
	exit_if_refused(&reply);
	(void)printf("registered in %s\n", xid);
	(void)fflush(stdout);

	if (xid == new_xid) {
		put_text(&commit, XID, xid);
		(void)call(&commit); /* phase two tells the outcome */
	}
	while (!outcome)
		if (!receive(&reply))
			send_message(&ping);
	(void)call(
		&last_ping); /* nn_close() would drop an unsent branch_done */
	(void)puts(outcome);
	(void)nn_close(sock);
	return strcmp(outcome, "committed") == 0 ? 0 : 3;
}
