#include "proxy/my/connection.h"

#include "proxy/protocol.h"

#include <treaty/mysql.h>

/* The main loop of a MySQL or MariaDB connection, and the commands without SQL. */

#define ER_CON_COUNT_ERROR 1040
#define ER_SERVER_SHUTDOWN 1053

#define MULTI_STATEMENTS_ON 0 /* of COM_SET_OPTION */

/* A buffer that has grown beyond this is freed after its command. */
#define KEPT_BUFFER_MAX ((size_t)16 * 1024)

/* Returns whether the server has accepted the command. */
static bool forward_and_wait(struct myproxy *c)
{
	return myproxy_forward(c, NULL) == OK &&
	       myproxy_await_replies(c) == OK && !myproxy_last_is_error(c);
}

/* Its effect is not known: it may write or, as COM_REFRESH does, commit. */
static int serve_unknown_command(struct myproxy *c, uint8_t command)
{
	struct buf why;

	if (!at_gate_judges(c->s->gate, session_scope(c->s))) {
		at_gate_passed_unknown(c->s->gate);
		return myproxy_forward(c, NULL);
	}
	if (myproxy_await_replies(c) != OK)
		return c->broken;
	buf_init(&why, &c->arena.as_mem);
	buf_printf(
		&why,
		"refused: the protocol command 0x%02x cannot be undone; end the local transaction, and SET treaty_xid = '' first, or bypass a strict proxy",
		command);
	myproxy_unsupported(c, BYTES(""), buf_text(&why));
	myproxy_finish(c);
	return c->broken;
}

static int serve_command(struct myproxy *c)
{
	struct reader r = reader_of(buf_bytes(&c->request));
	const uint8_t command = read_u8(&r);

	switch (command) {
	case MYWIRE_QUERY:
		return myproxy_serve_query(c);
	case MYWIRE_STMT_PREPARE:
		return myproxy_serve_prepare(c);
	case MYWIRE_STMT_EXECUTE:
	case MYWIRE_STMT_BULK_EXECUTE:
	case MYWIRE_STMT_LONG_DATA:
	case MYWIRE_STMT_CLOSE:
	case MYWIRE_STMT_RESET:
	case MYWIRE_STMT_FETCH:
		return myproxy_serve_prepared(c);
	case MYWIRE_PING:
	case MYWIRE_STATISTICS:
	case MYWIRE_FIELD_LIST:
	case MYWIRE_PROCESS_INFO:
	case MYWIRE_PROCESS_KILL:
		return myproxy_forward(c, NULL);
	case MYWIRE_INIT_DB:
		if (forward_and_wait(c)) {
			myproxy_set_database(c, read_raw(&r, reader_left(&r)));
			at_gate_session_changed(c->s->gate);
		}
		return c->broken;
	case MYWIRE_SET_OPTION:
		if (forward_and_wait(c))
			c->multi_statements =
				mywire_read_int(&r, 2) == MULTI_STATEMENTS_ON;
		return c->broken;
	case MYWIRE_RESET_CONNECTION:
		if (!forward_and_wait(c))
			return c->broken;
		myproxy_note_reset(c);
		return c->has_role ? myproxy_activate_role(c) : OK;
	case MYWIRE_CHANGE_USER:
		return myproxy_change_user(c);
	default:
		return serve_unknown_command(c, command);
	}
}

static void release_command_memory(struct myproxy *c)
{
	struct buf *buffers[] = { &c->request, &c->last, &c->scratch,
				  &c->joined };

	for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
		if (buffers[i]->cap > KEPT_BUFFER_MAX)
			buf_fini(buffers[i]);
	arena_reset(&c->arena);
}

/* Returns whether the server session can be ended in an orderly way. */
static bool serve_commands(struct myproxy *c)
{
	for (;;) {
		struct bytes next = stream_peek(&c->s->client);
		int rc;

		/* What the client has sent together is forwarded together. */
		if ((!mywire_has_message(next) ||
		     mywire_length(next.data) > c->s->message_max) &&
		    myproxy_await_replies(c) != OK)
			return false;
		release_command_memory(c);
		c->client_seq = 0;
		rc = myproxy_read_client(
			c, c->s->message_max,
			!(myproxy_status(c) & MYWIRE_IN_TRANSACTION));
		if (rc == E_AGAIN) {
			myproxy_error(c, ER_SERVER_SHUTDOWN, "08S01",
				      "treaty-proxy is shutting down");
			myproxy_finish(c);
			return true;
		}
		if (rc != OK)
			return false;
		if (c->request.len > 0 && c->request.data[0] == MYWIRE_QUIT)
			return myproxy_await_replies(c) == OK;
		if (serve_command(c) != OK)
			return false;
	}
}

static void serve_mysql(struct session *s)
{
	struct myproxy c = { .s = s };
	struct buf *buffers[] = { &c.request,       &c.last,
				  &c.scratch,       &c.joined,
				  &c.early_execute, &c.diagnostics.rows };
	bool orderly = false;

	for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
		buf_init(buffers[i], &mem_heap);
	arena_init(&c.arena, &mem_heap, 2048);
	if (mywire_statements_init(&c.statements, &mem_heap) == OK &&
	    session_open_gate(s, myproxy_open_db, &c) == OK &&
	    myproxy_login(&c) == OK)
		orderly = serve_commands(&c);
	/* On a broken connection the server rolls back by itself. */
	session_close_gate(s);
	if (orderly) {
		myproxy_to_server(&c, BYTES("\x01")); /* COM_QUIT */
		stream_write(&s->server);
	}
	for (size_t i = 0; i < c.n_pending; i++)
		mywire_statement_free(c.pending[i].preparing);
	mywire_statements_fini(&c.statements);
	arena_fini(&c.arena);
	for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
		buf_fini(buffers[i]);
}

/* In place of the greeting, as a server does it. */
static void refuse_mysql(struct session *s, const char *message)
{
	const struct mywire_error error = { .number = ER_CON_COUNT_ERROR,
					    .message = bytes_of(message) };
	struct buf packet;
	uint8_t seq = 0;

	buf_init(&packet, &mem_heap);
	mywire_put_error(&packet, &error);
	mywire_put_message(&s->client.out, &seq, buf_bytes(&packet));
	buf_fini(&packet);
}

const struct protocol my_protocol = { .serve = serve_mysql,
				      .refuse = refuse_mysql };
