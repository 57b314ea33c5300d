#include "tc/store/remote/my/my.h"

#include "base/decimal.h"

/* ---- errors ---- */

#define GRANT                                                                  \
	"; let treatyd's user do everything there: GRANT ALL ON DATABASE.*"
#define ROOM "; make room on the database's disk"

static const struct {
	unsigned number;
	int err;
	enum remote_why why;
	const char *advice; /* appended to the server's message */
} errors[] = {
	{ 1048, E_IO, REMOTE_FENCED, "" }, /* a fence sets NULL */
	{ 1146, E_IO, REMOTE_NO_TABLES,
	  "; its tables were removed: restore a backup" },
	{ 1205, E_AGAIN, REMOTE_LOCKED, "" },
	{ 1213, E_AGAIN, REMOTE_OTHER, "" }, /* Galera's conflicts, too */
	{ 1020, E_AGAIN, REMOTE_OTHER, "" },
	{ 1412, E_AGAIN, REMOTE_OTHER, "" }, /* OPTIMIZE TABLE is running */
	/* Interrupted */
	{ 1317, E_AGAIN, REMOTE_OTHER, "" },
	{ 1969, E_AGAIN, REMOTE_OTHER, "" },
	{ 3024, E_AGAIN, REMOTE_OTHER, "" },
	/* A node that lost its cluster, or a replica by now: the next session finds
	 * another one. */
	{ 1047, E_AGAIN, REMOTE_OTHER, "" },
	{ 1290, E_AGAIN, REMOTE_OTHER, "" },
	{ 1792, E_AGAIN, REMOTE_OTHER, "" },
	{ 1836, E_AGAIN, REMOTE_OTHER, "" },
	{ 1021, E_AGAIN, REMOTE_OTHER, ROOM },
	{ 1114, E_AGAIN, REMOTE_OTHER, ROOM },
	{ 1040, E_AGAIN, REMOTE_OTHER, "; raise max_connections" },
	{ 1203, E_AGAIN, REMOTE_OTHER, "" },
	{ 1226, E_AGAIN, REMOTE_OTHER, "; lift that limit with ALTER USER" },
	{ 1044, E_IO, REMOTE_OTHER, GRANT },
	{ 1142, E_IO, REMOTE_OTHER, GRANT },
	{ 1227, E_IO, REMOTE_OTHER, GRANT },
	{ 1045, E_AGAIN, REMOTE_OTHER,
	  "; put the password into store_password_file" },
	{ 1049, E_IO, REMOTE_OTHER, "; make it: CREATE DATABASE" },
	{ 1665, E_IO, REMOTE_OTHER, "; set binlog_format = ROW" },
	/* The server is stopping, or the session was killed, timed out or lost its
	 * network. */
	{ 1053, E_CLOSED, REMOTE_OTHER, "" },
	{ 1152, E_CLOSED, REMOTE_OTHER, "" },
	{ 1156, E_CLOSED, REMOTE_OTHER, "" },
	{ 1158, E_CLOSED, REMOTE_OTHER, "" },
	{ 1159, E_CLOSED, REMOTE_OTHER, "" },
	{ 1160, E_CLOSED, REMOTE_OTHER, "" },
	{ 1161, E_CLOSED, REMOTE_OTHER, "" },
	{ 1184, E_CLOSED, REMOTE_OTHER, "" },
	{ 1927, E_CLOSED, REMOTE_OTHER, "" },
	{ 4031, E_CLOSED, REMOTE_OTHER, "" },
	{ 0, E_IO, REMOTE_OTHER, "" },
};

int mylink_fail(struct remote_link *l, const char *doing, MYSQL *conn)
{
	unsigned number = mysql_errno(conn);
	size_t i = 0;

	l->over = true;
	/* The client library's errors: the connection, or memory. */
	if (number == 0 || (number >= CR_MIN_ERROR && number <= CR_MAX_ERROR))
		return remote_link_refuse(l, E_CLOSED, doing, mysql_error(conn),
					  "");
	while (errors[i].number != number && errors[i].number != 0)
		i++;
	l->why = errors[i].why;
	return remote_link_refuse(l, errors[i].err, doing, mysql_error(conn),
				  errors[i].advice);
}

/* ---- calls with a timeout ---- */

int mylink_check(struct remote_link *l, const char *doing, MYSQL *conn,
		 enum myclient_outcome outcome)
{
	if (outcome == MYCLIENT_DONE)
		return OK;
	if (outcome == MYCLIENT_FAILED)
		return mylink_fail(l, doing, conn);
	return remote_link_refuse(l, E_CLOSED, doing,
				  outcome == MYCLIENT_TIMED_OUT
					  ? "no answer within store_timeout"
					  : "stopped",
				  "");
}

static struct myclient_limit limit_of(const struct remote_link *l)
{
	return (struct myclient_limit){ l->timeout_ms, l->stop_fd };
}

/* Sends the text, and waits for the first response. */
static int query(struct remote_link *l, const char *doing, MYSQL *conn,
		 struct bytes text)
{
	return mylink_check(l, doing, conn,
			    myclient_query(conn, limit_of(l), text));
}

/* The answer to the next statement of the text. */
static int next_answer(struct remote_link *l, const char *doing, MYSQL *conn)
{
	if (!mysql_more_results(conn))
		return remote_link_refuse(l, E_CLOSED, doing,
					  "an answer is missing", "");
	return mylink_check(l, doing, conn,
			    myclient_next_result(conn, limit_of(l)));
}

/* ---- results ---- */

struct my_rows {
	const struct mem *mem;
	MYSQL_RES *all;
	int next; /* behind the one that was read last */
	MYSQL_ROW row;
	const unsigned long *lengths;
};

struct bytes my_value(const struct remote_result *r, int row, int column)
{
	struct my_rows *rows = r->native;

	if (rows->next != row + 1) {
		if (rows->next != row)
			mysql_data_seek(rows->all, (unsigned)row);
		rows->row = mysql_fetch_row(rows->all);
		rows->lengths = mysql_fetch_lengths(rows->all);
		rows->next = row + 1;
	}
	return (struct bytes){ (const uint8_t *)rows->row[column],
			       rows->lengths[column] };
}

struct bytes my_named(const struct remote_result *r, int row, const char *name)
{
	MYSQL_RES *all = ((struct my_rows *)r->native)->all;
	const MYSQL_FIELD *fields = mysql_fetch_fields(all);

	for (unsigned i = 0; i < mysql_num_fields(all); i++)
		if (strcmp(fields[i].name, name) == 0)
			return my_value(r, row, (int)i);
	return BYTES("");
}

struct bytes my_shown(const struct remote_result *r, const char *name)
{
	for (int i = 0; i < r->n; i++)
		if (bytes_equal(my_value(r, i, 0), bytes_of(name)))
			return my_value(r, i, 1);
	return BYTES("");
}

/* Its digits. */
uint64_t my_number(struct bytes b)
{
	bool minus = b.len > 0 && b.data[0] == '-';
	uint64_t v = decimal_prefix(
		minus ? (struct bytes){ b.data + 1, b.len - 1 } : b);

	return minus ? 0 - v : v;
}

void my_clear(void *native)
{
	struct my_rows *rows = native;

	mysql_free_result(rows->all);
	mem_free(rows->mem, rows);
}

/* The last rows of a statement's answers count, and all changes. */
static int take_answer(struct remote_link *l, const char *doing,
		       struct remote_result *r)
{
	struct my_session *s = l->session;
	MYSQL_RES *all = NULL;
	struct my_rows *rows;
	int rc =
		mylink_check(l, doing, s->conn,
			     myclient_store_result(s->conn, limit_of(l), &all));

	if (rc != OK)
		return rc;
	if (!all) {
		r->changed += mysql_affected_rows(s->conn);
		return OK;
	}
	rows = mem_alloc(s->mem, sizeof *rows);
	if (!rows) {
		mysql_free_result(all);
		l->over = true; /* there may be more answers */
		return remote_link_refuse(l, E_NOMEM, doing, "out of memory",
					  "");
	}
	*rows = (struct my_rows){ .mem = s->mem, .all = all };
	if (r->native)
		my_clear(r->native);
	*r = (struct remote_result){ .kind = &my_kind,
				     .native = rows,
				     .n = (int)mysql_num_rows(all),
				     .changed = r->changed };
	return OK;
}

/* ---- statements ---- */

static int too_long(struct remote_link *l, const char *doing, size_t max,
		    size_t len)
{
	buf_clear(&l->error);
	buf_printf(&l->error,
		   "%s: %s: it takes %zu bytes at once, and this needs %zu; "
		   "raise max_allowed_packet",
		   l->place->name, doing, max, len);
	l->over = true; /* it may have begun */
	return E_IO;
}

static int take_answers(struct remote_link *l, const char *doing,
			struct remote_statement *statements, size_t n)
{
	struct my_session *s = l->session;
	bool first = true;
	int rc = OK;

	for (size_t i = 0; i < n; i++) {
		struct remote_statement *at = &statements[i];

		for (; rc == OK && at->answers > 0; at->answers--) {
			if (!first)
				rc = next_answer(l, doing, s->conn);
			if (rc == OK)
				rc = take_answer(l, doing, &at->result);
			first = false;
		}
	}
	return rc;
}

/* Send what was written, and take the answers. */
static int send(struct remote_link *l, const char *doing,
		struct remote_statement *statements, size_t n)
{
	struct my_session *s = l->session;
	int rc;

	if (buf_error(&s->text) != OK)
		return remote_link_refuse(l, E_NOMEM, doing, "out of memory",
					  "");
	if (s->text.len > s->packet)
		return too_long(l, doing, s->packet, s->text.len);
	rc = query(l, doing, s->conn, buf_bytes(&s->text));
	buf_clear(&s->text);
	return rc == OK ? take_answers(l, doing, statements, n) : rc;
}

/* A session that has written a batch is the only writer, so it turns wsrep_sync_wait off:
 * that wait would take as long as the commit. Queries keep it. */
static void wait_no_more(struct remote_link *l)
{
	struct my_session *s = l->session;

	s->waits = false;
	if (query(l, "going on", s->conn,
		  BYTES("SET SESSION wsrep_sync_wait = 1")) != OK) {
		remote_link_close(l); /* what was asked is done all the same */
		l->why = REMOTE_OTHER;
	}
}

int my_run(struct remote_link *l, const char *doing,
	   struct remote_statement *statements, size_t n)
{
	const char *last = l->one_transaction ? "DO 0" : "COMMIT";
	struct my_session *s = l->session;
	struct my_writing w;
	int rc = OK;

	buf_clear(&s->text);
	for (size_t i = 0; i < n; i++) {
		statements[i].answers = 0;
		mytext_begin(&w, &statements[i], s->packet);
		while (rc == OK && mytext_next(&w, &s->text)) {
			statements[i].answers++;
			if (s->text.len > s->packet / 2)
				rc = send(l, doing, statements, n);
		}
	}
	if (rc != OK)
		return rc;
	buf_put_text(&s->text, last);
	if (s->text.len == strlen(last)) /* the rest went already */
		return query(l, doing, s->conn, buf_bytes(&s->text)) == OK
			       ? OK
			       : E_CLOSED;
	rc = send(l, doing, statements, n);
	/* Whatever an error says here, it may have been committed. */
	if (rc == OK && next_answer(l, doing, s->conn) != OK)
		rc = E_CLOSED;
	if (rc == OK && s->waits && statements->keep)
		wait_no_more(l);
	return rc;
}
