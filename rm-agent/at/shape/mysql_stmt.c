#include "rm-agent/at/shape/mysql_shape.h"

#include "base/os/library_call.h"
#include "rm-agent/at/dispatch/no_xid.h"
#include "rm-agent/at/mysql/watch.h"
#include "rm-agent/at/text/intent.h"
#include "rm-agent/at/unprotected.h"
#include "rm-agent/at/wrap.h"

/*
 * Prepared statements of libmysqlclient. Parameters are read from the
 * application's own buffers at each execution. When the engine wants another
 * text (a statement pinned to rows), the application's handle is prepared with
 * that text for one execution, and with its own again for the next.
 *
 * Long data (mysql_stmt_send_long_data) is the server's once it is sent, and
 * gone after one execution. So ours is kept here and sent before each.
 *
 * An array of parameters (MariaDB) is run row by row, all rows or none: the
 * engine needs an image for each.
 */

struct my_stmt {
	struct registry_entry known;
	MYSQL_STMT *stmt;
	char *text; /* as it came */
	size_t len;
	char *database;    /* in which the server looks for its tables */
	MYSQL_BIND *binds; /* as the application bound them */
	MYSQL_BIND *row;   /* the same, or one row of its arrays */
	unsigned long *row_len;
	my_bool *row_null;
	struct mysql_long *longs;
	size_t n_binds;
	bool other_text; /* prepared with a text of the engine's */
	bool stored;     /* its rows are buffered already */
};

static struct registry known = { .lock = PTHREAD_RWLOCK_INITIALIZER };

static struct my_stmt *find(const MYSQL_STMT *stmt)
{
	struct registry_entry *k = registry_find(&known, stmt);

	return k ? CONTAINER_OF(k, struct my_stmt, known) : NULL;
}

static void drop_longs(struct my_stmt *s)
{
	for (size_t i = 0; i < s->n_binds; i++) {
		buf_fini(&s->longs[i].data);
		s->longs[i].sent = false;
	}
}

static void stmt_free(struct my_stmt *s)
{
	if (s->longs)
		drop_longs(s);
	mem_free(&mem_heap, s->text);
	mem_free(&mem_heap, s->database);
	mem_free(&mem_heap, s->binds);
	mem_free(&mem_heap, s->row);
	mem_free(&mem_heap, s->row_len);
	mem_free(&mem_heap, s->row_null);
	mem_free(&mem_heap, s->longs);
	mem_free(&mem_heap, s);
}

static void forget(MYSQL_STMT *stmt)
{
	struct my_stmt *s = find(stmt);

	if (!s)
		return;
	registry_forget(&known, &s->known);
	stmt_free(s);
}

/* Room for the parameters. */
static bool has_room(struct my_stmt *s)
{
	size_t n = s->n_binds + 1;

	s->binds = mem_array(&mem_heap, n, sizeof *s->binds);
	s->row = mem_array(&mem_heap, n, sizeof *s->row);
	s->row_len = mem_array(&mem_heap, n, sizeof *s->row_len);
	s->row_null = mem_array(&mem_heap, n, sizeof *s->row_null);
	s->longs = mem_array(&mem_heap, n, sizeof *s->longs);
	for (size_t i = 0; s->longs && i < n; i++)
		buf_init(&s->longs[i].data, &mem_heap);
	return s->binds && s->row && s->row_len && s->row_null && s->longs;
}

static const char *database_of(const MYSQL_STMT *stmt)
{
	return stmt->mysql && stmt->mysql->db ? stmt->mysql->db : "";
}

static int remember(MYSQL_STMT *stmt, const char *query, unsigned long len)
{
	struct my_stmt *s = mem_alloc(&mem_heap, sizeof *s);
	int rc = OK;

	if (!s)
		return E_NOMEM;
	s->stmt = stmt;
	s->known.native = stmt;
	s->len = len;
	s->text = mem_text(&mem_heap,
			   (struct bytes){ (const uint8_t *)query, len });
	s->database = mem_text(&mem_heap, bytes_of(database_of(stmt)));
	s->n_binds = mysql_stmt_param_count(stmt);
	if (!has_room(s) || !s->text || !s->database)
		rc = E_NOMEM;
	if (rc == OK)
		rc = registry_keep(&known, &s->known);
	if (rc != OK)
		stmt_free(s);
	return rc;
}

/* What is bound now, whoever bound it. */
static void take_binds(struct my_stmt *s)
{
	for (size_t i = 0; i < s->n_binds; i++) {
		const MYSQL_BIND *b = &s->stmt->params[i];

		s->binds[i] = *b;
		if (b->length == &b->buffer_length)
			s->binds[i].length = NULL; /* it moves with them */
		s->row[i] = s->binds[i];
	}
}

/* ---- running ---- */

struct call {
	struct treaty_at *at;
	struct mysql_shape *shape;
	struct my_stmt *s;
	unsigned n_rows; /* of an array of parameters */
	struct mysql_batch_ids ids;
};

static int note(struct call *c, struct at_run *run)
{
	MYSQL_STMT *stmt = c->s->stmt;
	struct mysql_said *said = &c->shape->said;

	/* Some errors are the client library's own: they aren't on the
	 * connection. */
	mysql_said_note(said, db_mysql(c->at->db));
	said->number = stmt->last_errno;
	memcpy(said->sqlstate, stmt->sqlstate, sizeof(said->sqlstate));
	memcpy(said->message, stmt->last_error, sizeof(said->message) - 1);
	run->result.native = true;
	return my_fail(my_of(c->at->db), said->number, said->sqlstate,
		       said->message);
}

/* A copy of the application's result bindings. Where it gave no length, NULL flag
 * or error flag, the library has put a pointer into the binding itself. One more
 * binding, which discards its value, follows for a key column. */
static MYSQL_BIND *dup_result_binds(const MYSQL_STMT *stmt)
{
	MYSQL_BIND *copy =
		mem_array(&mem_heap, stmt->field_count + 1, sizeof *copy);

	if (copy)
		copy[stmt->field_count].buffer_type = MYSQL_TYPE_NULL;
	for (size_t i = 0; copy && i < stmt->field_count; i++) {
		const MYSQL_BIND *b = &stmt->bind[i];

		copy[i] = *b;
		if (b->length == &b->length_value)
			copy[i].length = NULL;
		if (b->is_null == &b->is_null_value)
			copy[i].is_null = NULL;
		if (b->error == &b->error_value)
			copy[i].error = NULL;
	}
	return copy;
}

static int fail_without_memory(MYSQL_STMT *stmt)
{
	static const char message[] = "out of memory";

	stmt->last_errno = CR_OUT_OF_MEMORY;
	memcpy(stmt->sqlstate, "HY001", sizeof stmt->sqlstate);
	memcpy(stmt->last_error, message, sizeof message);
	return 1;
}

/* Preparing a handle again drops its bindings, so both kinds are put back. */
static int prepare_as(struct my_stmt *s, struct bytes text, bool other,
		      bool key_column)
{
	unsigned n_results =
		s->stmt->bind_result_done ? s->stmt->field_count : 0;
	MYSQL_BIND *results = n_results ? dup_result_binds(s->stmt) : NULL;
	int failed;

	if (n_results && !results)
		return fail_without_memory(s->stmt);
	failed = mysql_stmt_prepare(s->stmt, (const char *)text.data,
				    (unsigned long)text.len);
	if (!failed)
		s->other_text = other;
	if (!failed && s->n_binds)
		failed = mysql_stmt_bind_param(s->stmt, s->row) != 0;
	if (!failed && results &&
	    s->stmt->field_count == n_results + key_column)
		failed = mysql_stmt_bind_result(s->stmt, results) != 0;
	mem_free(&mem_heap, results);
	return failed;
}

/* In pieces, because a packet has a limit. */
static int send_longs(struct my_stmt *s)
{
	const size_t piece = 512 * 1024;

	for (unsigned i = 0; i < s->n_binds; i++) {
		struct bytes b = buf_bytes(&s->longs[i].data);
		size_t at = 0;

		while (s->longs[i].sent) {
			size_t n = b.len - at < piece ? b.len - at : piece;

			if (mysql_stmt_send_long_data(s->stmt, i,
						      (const char *)b.data + at,
						      (unsigned long)n))
				return 1;
			at += n;
			if (at == b.len)
				break;
		}
	}
	return 0;
}

/* Everything before mysql_stmt_execute(). */
static int make_ready(struct my_stmt *s, struct bytes text, bool key_column)
{
	struct bytes own = { (const uint8_t *)s->text, s->len };
	int bad = 0;

	if (text.len)
		bad = prepare_as(s, text, true, key_column);
	else if (s->other_text)
		bad = prepare_as(s, own, false, false);
	return bad ? bad : send_longs(s);
}

/* Treaty's next statement would take them away. */
static void keep_warnings(struct call *c)
{
	struct mysql_said *said = &c->shape->said;
	MYSQL *mysql = db_mysql(c->at->db);
	enum db_state state = db_state(c->at->db);

	if ((said->warnings > 0 || said->number > 0) && state != DB_GONE &&
	    state != DB_BUSY && mysql_query(mysql, "SHOW WARNINGS") == 0) {
		mysql_shape_keep_warnings(c->shape, mysql_store_result(mysql));
		mysql_said_put(said, mysql); /* the engine reads mysql_info() */
	}
}

static void note_done(struct call *c, const struct at_run *run,
		      struct at_done *out)
{
	MYSQL_STMT *stmt = c->s->stmt;

	c->s->stored = mysql_stmt_field_count(stmt) > 0;
	mysql_said_note(&c->shape->said, stmt->mysql);
	mysql_said_add_summary(&c->shape->said, run);
	out->affected = mysql_stmt_affected_rows(stmt);
	out->matched = my_matched_rows(mysql_info(stmt->mysql), out->affected);
	out->changed = my_changed_rows(mysql_info(stmt->mysql), out->affected);
	out->insert_id = mysql_stmt_insert_id(stmt);
	out->warnings = c->shape->said.warnings;
	mysql_said_restore_names(c->at, stmt->fields, stmt->field_count);
	c->shape->said.affected = out->affected;
	c->shape->said.insert_id = out->insert_id;
}

/* Removes it from the stored rows, which are in the protocol's format. */
static int take_key_column(struct call *c, struct arena *arena,
			   struct at_done *out)
{
	/* Only Connector/C stores a row's header byte; both libraries count it. */
	const size_t header = !TREATY_LIBMYSQLCLIENT;
	MYSQL_STMT *stmt = c->s->stmt;
	MYSQL_ROWS *row = mysql_stmt_row_tell(stmt);
	int rc = driver_result(&out->rows, arena, 1, mysql_stmt_num_rows(stmt));

	for (size_t i = 0; rc == OK && i < out->rows.n_rows;
	     i++, row = row->next) {
		size_t len = row->length - 1;

		rc = key_column_cut((uint8_t *)row->data + header, &len, true,
				    stmt->field_count, arena,
				    &out->rows.values[i]);
		row->length = len + 1;
	}
	out->n_shown = c->shape->said.field_count = stmt->field_count - 1;
	return rc;
}

static int run(struct at_run *run, struct bytes text, bool rows,
	       struct arena *arena, struct at_done *out)
{
	struct call *c = run->ctx;
	MYSQL_STMT *stmt = c->s->stmt;
	struct mysql_followers followers;
	struct bytes native = { 0 };
	bool followed, failed;
	int rc = OK;

	c->shape->serial = c->at->watch.serial;
	/* The driver reads them for the engine; the handle answers as if it had run. */
	if (rows) {
		rc = mysql_said_by_driver(&c->shape->said, c->at, run, text,
					  arena, out);
		keep_warnings(c);
		return rc;
	}
	if (text.len)
		rc = shape_from_utf8(c->at, text, &native);
	if (rc != OK)
		return rc;
	if (make_ready(c->s, native, run->request.key_column) != 0)
		return note(c, run);
	followed = mysql_followers_begin(&followers, c->at, run->request.behind,
					 arena);
	failed = mysql_stmt_execute(stmt) != 0;
	mysql_followers_send(&followers, !failed);
	if (followed && !failed)
		failed = myclient_read_reply(stmt) != 0;
	if (failed ||
	    (mysql_stmt_field_count(stmt) && myclient_stmt_store(stmt)))
		rc = note(c, run);
	else
		note_done(c, run, out);
	if (run->request.key_column && stmt->field_count > 0) {
		if (rc == OK)
			rc = take_key_column(c, arena, out);
		/* The handle is prepared again before its next execution. */
		stmt->field_count--;
	}
	mysql_shape_keep_warnings(
		c->shape, mysql_followers_receive(&followers, rc != OK));
	if (!followed)
		keep_warnings(c);
	return rc;
}

static void drop(struct at_run *run)
{
	struct call *c = run->ctx;

	(void)mysql_stmt_free_result(c->s->stmt);
	c->s->stored = false;
}

/* One execution, with the parameters of .row. */
static int run_row(struct call *c)
{
	struct my_stmt *s = c->s;
	struct bytes own = { (const uint8_t *)s->text, s->len };
	struct at_run r = { .n_params = s->n_binds,
			    .shape.must_return = my_has_returning(c->at->db),
			    .shape.takes_behind =
				    mysql_followers_possible(c->at),
			    .run = run,
			    .drop = drop,
			    .ctx = c };
	struct value *v =
		arena_array(&c->at->call_arena, s->n_binds + 1, sizeof *v);
	struct bytes *types =
		arena_array(&c->at->call_arena, s->n_binds + 1, sizeof *types);
	int rc = v && types ? OK : at_fail(c->at, E_NOMEM, "out of memory");

	for (size_t i = 0; rc == OK && i < s->n_binds; i++) {
		types[i] = mysql_param_type(&s->row[i]);
		rc = mysql_param_value(c->at, &s->row[i], &s->longs[i], &v[i]);
	}
	r.params = v;
	r.types = types;
	if (strcmp(s->database, database_of(s->stmt)) != 0)
		r.elsewhere = s->database;
	if (rc == OK)
		rc = shape_to_utf8(c->at, own, &r.sql);
	if (rc == OK)
		rc = at_run_statement(c->at, &r);
	arena_reset(&c->at->call_arena);
	if (rc != OK)
		mysql_said_failed(&c->shape->said, c->at, rc, r.result.native);
	else if (r.result.insert_id)
		c->shape->said.insert_id = r.result.insert_id;
	return rc;
}

/* ---- arrays ---- */

/* Run the rows, and count them together. */
static int run_each(void *ctx)
{
	struct call *c = ctx;
	struct my_stmt *s = c->s;
	struct mysql_said all = { 0 };
	const struct bytes sql = { (const uint8_t *)s->text, s->len };
	int rc = mysql_batch_ids_begin(c->at, sql, &c->ids);

	for (unsigned row = 0; rc == OK && row < c->n_rows; row++) {
		bool skip = false;

		for (size_t i = 0; rc == OK && i < s->n_binds; i++)
			rc = mysql_param_of_row(c->at, s->stmt, &s->binds[i],
						row, &s->row[i], &s->row_len[i],
						&s->row_null[i], &skip);
		if (rc != OK)
			mysql_said_failed(&c->shape->said, c->at, rc, false);
		if (rc == OK && skip)
			continue;
		if (rc == OK && mysql_stmt_bind_param(s->stmt, s->row))
			rc = at_fail(c->at, E_INVALID, "%s",
				     mysql_stmt_error(s->stmt));
		if (rc == OK)
			rc = run_row(c);
		if (rc != OK)
			return mysql_batch_ids_failed(c->at, &c->ids, rc);
		all.affected += c->shape->said.affected;
		all.warnings += c->shape->said.warnings;
		if (mysql_batch_ids_replaces(&c->ids, all.insert_id,
					     c->shape->said.insert_id))
			all.insert_id = c->shape->said.insert_id;
		rc = mysql_batch_ids_row(c->at, &c->ids,
					 c->shape->said.insert_id);
	}
	if (c->ids.first)
		all.insert_id = c->ids.first;
	c->shape->said = all;
	return rc == OK ? mysql_batch_ids_end(c->at, &c->ids) : rc;
}

static int run_rows(struct call *c)
{
	MYSQL_STMT *stmt = c->s->stmt;
	struct treaty_at *at = c->at;
	struct myclient_array array = myclient_array_of(stmt);
	unsigned n = array.rows;
	int rc;

	if (array.has_callback)
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: parameters come from a callback; bind them as arrays");
	if (mysql_stmt_field_count(stmt))
		return at_fail(
			at, E_UNSUPPORTED,
			"refused: a statement that gives rows has an array of parameters; run it row by row");
	myclient_set_array_rows(stmt, 0);
	c->n_rows = n;
	rc = mysql_batch_run(at, run_each, c);
	previous_hold_row_count(watch_previous(at),
				rc == OK ? (int64_t)c->shape->said.affected
					 : -1);
	myclient_set_array_rows(stmt, n);
	(void)mysql_stmt_bind_param(stmt, c->s->binds);
	return rc;
}

/* ---- the public calls ---- */

/* Handle and connection say what came of the application's statement. */
static int say(struct call *c, MYSQL_STMT *stmt, int rc)
{
	struct mysql_said *said = &c->shape->said;
	/* libmysqlclient clears stmt->mysql when the connection is lost. */
	MYSQL *mysql = db_mysql(c->at->db);

	if (rc != OK && !said->number)
		mysql_said_failed(said, c->at, rc, false);
	mysql_said_put(said, mysql);
	stmt->last_errno = said->number;
	memcpy(stmt->sqlstate, mysql->net.sqlstate, sizeof(stmt->sqlstate));
	memcpy(stmt->last_error, said->message, sizeof(said->message));
	myclient_stmt_set_counts(stmt, said->affected, said->insert_id,
				 said->warnings);
	return rc != OK;
}

static int refuse_unseen(struct call *c, MYSQL_STMT *stmt)
{
	if (!c->s)
		return at_fail(
			c->at, E_UNSUPPORTED,
			"refused: the statement was not prepared by treaty_mysql_stmt_prepare()");
	for (size_t i = 0; i < c->s->n_binds; i++)
		if (stmt->params[i].long_data_used && !c->s->longs[i].sent)
			return at_fail(
				c->at, E_UNSUPPORTED,
				"refused: parameter %zu was sent by mysql_stmt_send_long_data(); use treaty_mysql_stmt_send_long_data()",
				i + 1);
	return OK;
}

static struct bytes own_text(const struct my_stmt *s)
{
	return (struct bytes){ (const uint8_t *)s->text, s->len };
}

/* The server would keep long data, and put that of the next execution behind it. */
static int admit_without_xid(struct call *c, MYSQL_STMT *stmt)
{
	const int rc = no_xid_admit(c->at, own_text(c->s));

	for (size_t i = 0; rc != OK && i < c->s->n_binds; i++)
		if (stmt->params[i].long_data_used)
			(void)mysql_stmt_reset(stmt);
	if (rc != OK)
		drop_longs(c->s);
	return rc;
}

/* Outside of a global transaction. */
static int pass(struct call *c, MYSQL_STMT *stmt)
{
	struct bytes own = { (const uint8_t *)c->s->text, c->s->len };

	at_passed_by(c->at, own);
	if (c->s->other_text)
		take_binds(c->s);
	if (c->s->other_text && prepare_as(c->s, own, false, false))
		return 1;
	return send_longs(c->s) ? 1 : mysql_stmt_execute(stmt);
}

static int execute_unwrapped(MYSQL_STMT *stmt, const struct my_stmt *s)
{
	MYSQL *mysql = stmt->mysql;

	if (!unprotected_is_checked(mysql) ||
	    (s ? !intent_of(DIALECT_MYSQL, own_text(s), INTENT_WRITES)
	       : mysql_stmt_field_count(stmt) > 0))
		return mysql_stmt_execute(stmt);
	myclient_refuse(mysql, unprotected_refuse(mysql, DIALECT_MYSQL));
	stmt->last_errno = mysql->net.last_errno;
	memcpy(stmt->sqlstate, mysql->net.sqlstate, sizeof stmt->sqlstate);
	memcpy(stmt->last_error, mysql->net.last_error, MYSQL_ERRMSG_SIZE);
	return 1;
}

int treaty_mysql_stmt_execute(MYSQL_STMT *stmt)
{
	LIBRARY_CALL;
	struct call c = { .at = at_find(stmt->mysql), .s = find(stmt) };
	int rc;

	if (!c.at)
		return execute_unwrapped(stmt, c.s);
	if ((!c.s && !at_concerned(c.at) && !no_xid_restricts(c.at)) ||
	    (stmt->param_count && !stmt->bind_param_done))
		return mysql_stmt_execute(stmt);
	at_error_clear(c.at);
	if (c.at->shape)
		mysql_shape_keep_warnings(c.at->shape, NULL);
	if (c.s)
		c.s->stored = false;
	if (c.s && !at_concerned(c.at) && !watch_affects(c.at, own_text(c.s)) &&
	    !no_xid_needs_engine(c.at, own_text(c.s))) {
		rc = pass(&c, stmt);
		drop_longs(c.s);
		return rc;
	}
	c.shape = mysql_shape_of(c.at);
	if (!c.shape)
		return at_fail(c.at, E_NOMEM, "out of memory") != OK;
	c.shape->said = (struct mysql_said){ 0 };
	rc = at_check_fork(c.at);
	if (rc == OK && c.s)
		rc = admit_without_xid(&c, stmt);
	if (rc == OK)
		rc = refuse_unseen(&c, stmt);
	if (rc != OK)
		return say(&c, stmt, rc);
	take_binds(c.s);
	rc = myclient_array_of(stmt).rows ? run_rows(&c) : run_row(&c);
	drop_longs(c.s);
	return say(&c, stmt, rc);
}

int treaty_mysql_stmt_prepare(MYSQL_STMT *stmt, const char *query,
			      unsigned long length)
{
	struct treaty_at *at = at_find(stmt->mysql);

	forget(stmt);
	if (at) {
		at_error_clear(at);
		/* After a failure, the statement itself gets the server's error. */
		(void)!db_activate_role(at->db);
	}
	if (mysql_stmt_prepare(stmt, query, length)) {
		if (at)
			watch_prepare_failed(at);
		return 1;
	}
	if (remember(stmt, query, length) == OK || !at)
		return 0;
	(void)at_fail(at, E_NOMEM, "out of memory");
	return 1;
}

my_bool treaty_mysql_stmt_bind_param(MYSQL_STMT *stmt, MYSQL_BIND *bind)
{
	struct my_stmt *s = find(stmt);

	if (s)
		drop_longs(s);
	return mysql_stmt_bind_param(stmt, bind);
}

my_bool treaty_mysql_stmt_send_long_data(MYSQL_STMT *stmt, unsigned int param,
					 const char *data, unsigned long length)
{
	struct treaty_at *at = at_find(stmt->mysql);
	struct my_stmt *s = find(stmt);

	if (!at || !s || param >= s->n_binds ||
	    !(at_concerned(at) || no_xid_respects_locks(at, own_text(s))))
		return mysql_stmt_send_long_data(stmt, param, data, length);
	buf_put(&s->longs[param].data,
		(struct bytes){ (const uint8_t *)data, length });
	s->longs[param].sent = true;
	if (buf_error(&s->longs[param].data) == OK)
		return 0;
	(void)at_fail(at, E_NOMEM, "out of memory for parameter %u", param + 1);
	return 1;
}

my_bool treaty_mysql_stmt_reset(MYSQL_STMT *stmt)
{
	struct my_stmt *s = find(stmt);

	if (s)
		drop_longs(s);
	return mysql_stmt_reset(stmt);
}

int treaty_mysql_stmt_store_result(MYSQL_STMT *stmt)
{
	struct my_stmt *s = find(stmt);

	return s && s->stored ? 0 : mysql_stmt_store_result(stmt);
}

my_bool treaty_mysql_stmt_close(MYSQL_STMT *stmt)
{
	forget(stmt);
	return mysql_stmt_close(stmt);
}

unsigned int treaty_mysql_stmt_errno(MYSQL_STMT *stmt)
{
	return mysql_stmt_errno(stmt);
}

const char *treaty_mysql_stmt_error(MYSQL_STMT *stmt)
{
	return mysql_said_whole(at_find(stmt->mysql), mysql_stmt_error(stmt));
}
