#include "rm-agent/at/shape/mysql_shape.h"

#include <stdio.h>
#include <strings.h>

#include "base/os/library_call.h"
#include "rm-agent/at/mysql/watch.h"
#include "rm-agent/at/unprotected.h"
#include "rm-agent/at/wrap.h"

/*
 * libmysqlclient's query calls. A protected statement is followed by ones of
 * ours, so its rows are put aside for the application, and what the library says
 * of it is said again; see mysql_status.c.
 */

static void forget_more(struct mysql_shape *s)
{
	while (s->more) {
		struct mysql_outcome *o = s->more;

		s->more = o->next;
		if (o->result)
			mysql_free_result(o->result);
		mem_free(&mem_heap, o);
	}
}

static void clear(struct mysql_shape *s)
{
	if (s->result)
		mysql_free_result(s->result);
	s->result = NULL;
	s->aside = false;
}

static void clear_warnings(struct mysql_shape *s)
{
	if (s->warnings)
		mysql_free_result(s->warnings);
	s->warnings = NULL;
}

void mysql_shape_keep_warnings(struct mysql_shape *s, MYSQL_RES *warnings)
{
	clear_warnings(s);
	s->warnings = warnings;
}

static void shape_free(struct treaty_at *at)
{
	struct mysql_shape *s = at->shape;
	MYSQL *mysql = db_mysql(at->db);

	if (mysql->info == s->said.info)
		mysql->info = NULL;
	forget_more(s);
	clear_warnings(s);
	clear(s);
	mem_free(&mem_heap, s);
}

struct mysql_shape *mysql_shape_of(struct treaty_at *at)
{
	struct mysql_shape *s = at->shape;

	if (s)
		return s;
	s = mem_alloc(&mem_heap, sizeof *s);
	at->shape = s;
	if (s)
		at->shape_free = shape_free;
	return s;
}

/* ---- one call ---- */

struct call {
	struct treaty_at *at;
	struct mysql_shape *shape;
	MYSQL *mysql;
	struct bytes query;
	bool lost; /* no memory for a result */
	/* Instead of the query: mysql_commit() and its like. */
	my_bool (*instead)(MYSQL *mysql, my_bool mode);
	my_bool mode;
};

static int run_native(struct call *c, struct bytes text)
{
	if (c->instead)
		return c->instead(c->mysql, c->mode);
	return mysql_real_query(c->mysql, (const char *)text.data,
				(unsigned long)text.len);
}

/* Treaty's next statement would take them away. */
static void keep_warnings(struct call *c)
{
	static const char show[] = "SHOW WARNINGS";

	if ((c->shape->said.warnings > 0 || c->shape->said.number > 0) &&
	    !mysql_more_results(c->mysql) &&
	    mysql_real_query(c->mysql, show, sizeof show - 1) == 0)
		c->shape->warnings = mysql_store_result(c->mysql);
}

/* Of the last protected statement, once. Other reads are for mysql/watch.h. */
static bool show_warnings(struct call *c, struct bytes sql)
{
	static const char show[] = "SHOW WARNINGS", none[] = " LIMIT 0";
	const size_t n = sizeof show - 1;
	struct mysql_shape *s = c->shape;
	MYSQL_RES *kept = s->warnings;
	char text[sizeof show + sizeof none];

	while (sql.len > 0 && strchr(" \t\r\n;", sql.data[sql.len - 1]))
		sql.len--;
	if (!kept || s->serial != c->at->watch.serial || sql.len != n ||
	    strncasecmp((const char *)sql.data, show, n) != 0)
		return false;
	s->warnings = NULL;
	clear(s);
	watch_passed_by(c->at, sql);
	(void)snprintf(text, sizeof text, "%s%s", show, none);
	if (mysql_real_query(c->mysql, text, strlen(text)) != 0) {
		mysql_free_result(kept);
		return true;
	}
	mysql_free_result(mysql_store_result(c->mysql));
	s->result = kept;
	c->mysql->affected_rows = mysql_num_rows(kept);
	s->aside = true;
	return true;
}

static int note_failed(struct call *c, struct at_run *run)
{
	int rc;

	run->result.native = true;
	mysql_said_note(&c->shape->said, c->mysql);
	rc = db_native_error(c->at->db, NULL, true);
	if (db_state(c->at->db) != DB_GONE)
		keep_warnings(c);
	return rc;
}

/* With CLIENT_MULTI_STATEMENTS, a comment behind the statement's semicolon has a result
 * of its own. */
static void skip_empty_results(MYSQL *mysql)
{
	while (mysql_more_results(mysql) && mysql_next_result(mysql) == 0)
		mysql_free_result(mysql_store_result(mysql));
}

static void report(struct call *c, const struct at_run *run,
		   struct at_done *out)
{
	struct mysql_said *said = &c->shape->said;

	mysql_said_add_summary(said, run);
	out->affected = said->affected;
	out->matched = my_matched_rows(mysql_info(c->mysql), out->affected);
	out->changed = my_changed_rows(mysql_info(c->mysql), out->affected);
	out->insert_id = said->insert_id;
	out->warnings = said->warnings;
}

/* An UPDATE, which gives no rows, with what follows it in the pipeline. */
static int run_followed(struct call *c, struct at_run *run, struct bytes text,
			struct mysql_followers *followers, struct at_done *out)
{
	struct mysql_shape *s = c->shape;
	bool failed = run_native(c, text) != 0;
	int rc = OK;

	mysql_followers_send(followers, !failed);
	failed = failed || mysql_read_query_result(c->mysql) != 0;
	mysql_said_note(&s->said, c->mysql);
	run->result.native = failed;
	if (failed)
		rc = db_native_error(c->at->db, NULL, true);
	report(c, run, out);
	if (!failed)
		skip_empty_results(c->mysql);
	s->warnings = mysql_followers_receive(followers, failed);
	return rc;
}

/* Both client libraries read a stored result up to its field_count. */
static int take_key_column(struct call *c, struct arena *arena,
			   struct at_done *out)
{
	MYSQL_RES *result = c->shape->result;
	const unsigned n = mysql_num_fields(result) - 1;

	if (driver_result(&out->rows, arena, 1, mysql_num_rows(result)) != OK)
		return driver_nomem(c->at->db);
	for (size_t i = 0; i < out->rows.n_rows; i++) {
		const char *keys = mysql_fetch_row(result)[n];

		out->rows.values[i] =
			(struct value){ VALUE_TEXT,
					bytes_of(keys ? keys : "") };
	}
	mysql_data_seek(result, 0);
	out->n_shown = c->shape->said.field_count = result->field_count = n;
	return OK;
}

static int run(struct at_run *run, struct bytes text, bool rows,
	       struct arena *arena, struct at_done *out)
{
	struct call *c = run->ctx;
	struct mysql_shape *s = c->shape;
	struct bytes native = c->query;
	struct mysql_followers followers;
	int rc = OK;

	clear(s);
	clear_warnings(s);
	s->serial = c->at->watch.serial;
	if (rows) { /* for the engine */
		rc = mysql_said_by_driver(&s->said, c->at, run, text, arena,
					  out);
		if (rc == OK)
			keep_warnings(c);
		return rc;
	}
	if (text.len)
		rc = shape_from_utf8(c->at, text, &native);
	if (rc != OK)
		return rc;
	if (mysql_followers_begin(&followers, c->at, run->request.behind,
				  arena))
		return run_followed(c, run, native, &followers, out);
	if (run_native(c, native) != 0)
		return note_failed(c, run);
	if (mysql_field_count(c->mysql)) {
		/* With RETURNING a failure may come only after the columns. */
		s->result = mysql_store_result(c->mysql);
		if (!s->result)
			return note_failed(c, run);
	}
	mysql_said_note(&s->said, c->mysql);
	report(c, run, out);
	if (!run->request.plain)
		skip_empty_results(c->mysql);
	keep_warnings(c);
	if (!run->request.plain) /* the engine reads mysql_info() */
		mysql_said_put(&s->said, c->mysql);
	return run->request.key_column && s->result
		       ? take_key_column(c, arena, out)
		       : OK;
}

static void drop(struct at_run *run)
{
	struct call *c = run->ctx;

	clear(c->shape);
}

/* What the application is to hear of a statement. */
static void settle(struct call *c, const struct at_run *r, int rc)
{
	MYSQL_RES *result = c->shape->result;

	if (result)
		mysql_said_restore_names(c->at, mysql_fetch_fields(result),
					 mysql_num_fields(result));
	if (rc != OK && !r->result.native)
		clear_warnings(c->shape);
	if (rc != OK) {
		clear(c->shape);
		mysql_said_failed(&c->shape->said, c->at, rc, r->result.native);
	} else if (r->result.insert_id) {
		c->shape->said.insert_id = r->result.insert_id;
	}
}

/* One of several is done; they stand in line for the application. */
static void next(struct at_run *run, int rc)
{
	struct call *c = run->ctx;
	struct mysql_shape *s = c->shape;
	struct mysql_outcome *o = mem_alloc(&mem_heap, sizeof *o);
	struct mysql_outcome **last = &s->more;

	settle(c, run, rc);
	c->lost |= !o;
	if (!o)
		return;
	o->failed = rc != OK;
	o->result = s->result;
	o->said = s->said;
	s->result = NULL;
	while (*last)
		last = &(*last)->next;
	*last = o;
}

/* The first in line is what the connection says now. Whether it went well. */
static bool take_next(struct mysql_shape *s, MYSQL *mysql)
{
	struct mysql_outcome *o = s->more;
	bool failed = o->failed;

	clear(s);
	s->more = o->next;
	s->result = o->result;
	s->said = o->said;
	s->aside = true;
	mem_free(&mem_heap, o);
	mysql_said_put(&s->said, mysql);
	return !failed;
}

static int protect(struct call *c, struct bytes sql)
{
	struct at_run r = { .shape.must_return = my_has_returning(c->at->db),
			    .shape.several = c->mysql->client_flag &
					     CLIENT_MULTI_STATEMENTS,
			    .shape.takes_behind =
				    mysql_followers_possible(c->at),
			    .next = next,
			    .run = run,
			    .drop = drop,
			    .ctx = c };
	int rc = shape_to_utf8(c->at, sql, &r.sql);

	if (rc == OK)
		rc = at_check_fork(c->at);
	if (rc == OK)
		rc = at_run_statement(c->at, &r);
	arena_reset(&c->at->call_arena);
	if (c->lost)
		rc = at_fail(c->at, E_NOMEM, "out of memory for results");
	else if (c->shape->more)
		return !take_next(c->shape, c->mysql);
	settle(c, &r, rc);
	c->shape->aside = true;
	mysql_said_put(&c->shape->said, c->mysql);
	return rc != OK;
}

/* An error of the last text that nobody has asked for must not get lost. */
static bool has_unheard_error(struct call *c)
{
	struct mysql_shape *s = c->shape;
	bool fine = true;

	while (fine && s->more)
		fine = take_next(s, c->mysql);
	forget_more(s);
	return !fine;
}

/* SQL is the query itself, or what `instead` means. */
static int exec(struct call *c, struct bytes sql)
{
	LIBRARY_CALL;
	at_error_clear(c->at);
	c->shape = mysql_shape_of(c->at);
	if (!c->shape) {
		(void)at_fail(c->at, E_NOMEM, "out of memory");
		return 1;
	}
	if (has_unheard_error(c))
		return 1;
	if (show_warnings(c, sql))
		return mysql_errno(c->mysql) != 0;
	clear(c->shape);
	/* After a failure, the statement itself gets the server's error. */
	(void)!db_activate_role(c->at->db);
	if (at_needs_text(c->at, sql))
		return protect(c, sql);
	at_passed_by(c->at, sql);
	return run_native(c, c->query);
}

/* ---- queries ---- */

int treaty_mysql_real_query(MYSQL *mysql, const char *query,
			    unsigned long length)
{
	struct call c = { .at = at_find(mysql), .mysql = mysql };
	const char *refusal;

	if (!query)
		return mysql_real_query(mysql, query, length);
	c.query = (struct bytes){ (const uint8_t *)query, length };
	if (c.at)
		return exec(&c, c.query);
	refusal = unprotected_check(mysql, DIALECT_MYSQL, c.query);
	if (!refusal)
		return mysql_real_query(mysql, query, length);
	myclient_refuse(mysql, refusal);
	return 1;
}

int treaty_mysql_query(MYSQL *mysql, const char *query)
{
	return treaty_mysql_real_query(mysql, query, query ? strlen(query) : 0);
}

static my_bool native_commit(MYSQL *mysql, my_bool mode)
{
	(void)mode;
	return mysql_commit(mysql);
}

static my_bool native_rollback(MYSQL *mysql, my_bool mode)
{
	(void)mode;
	return mysql_rollback(mysql);
}

static my_bool native_autocommit(MYSQL *mysql, my_bool mode)
{
	return mysql_autocommit(mysql, mode);
}

static my_bool control(MYSQL *mysql, const char *sql,
		       my_bool (*native)(MYSQL *, my_bool), my_bool mode)
{
	struct call c = { .at = at_find(mysql),
			  .mysql = mysql,
			  .instead = native,
			  .mode = mode };

	if (!c.at)
		return native(mysql, mode);
	return (my_bool)exec(&c, bytes_of(sql));
}

my_bool treaty_mysql_autocommit(MYSQL *mysql, my_bool mode)
{
	return control(mysql,
		       mode ? "SET autocommit = 1" : "SET autocommit = 0",
		       native_autocommit, mode);
}

my_bool treaty_mysql_commit(MYSQL *mysql)
{
	return control(mysql, "COMMIT", native_commit, 0);
}

my_bool treaty_mysql_rollback(MYSQL *mysql)
{
	return control(mysql, "ROLLBACK", native_rollback, 0);
}

/* ---- what came of it ---- */

MYSQL_RES *treaty_mysql_store_result(MYSQL *mysql)
{
	struct treaty_at *at = at_find(mysql);
	struct mysql_shape *s = at ? at->shape : NULL;
	MYSQL_RES *result;

	if (!s || !s->aside)
		return mysql_store_result(mysql);
	result = s->result;
	s->result = NULL;
	return result;
}

MYSQL_RES *treaty_mysql_use_result(MYSQL *mysql)
{
	struct treaty_at *at = at_find(mysql);
	struct mysql_shape *s = at ? at->shape : NULL;

	if (!s || !s->aside)
		return mysql_use_result(mysql);
	return treaty_mysql_store_result(mysql);
}

my_bool treaty_mysql_more_results(MYSQL *mysql)
{
	struct treaty_at *at = at_find(mysql);
	struct mysql_shape *s = at ? at->shape : NULL;

	return (s && s->aside && s->more) || mysql_more_results(mysql);
}

int treaty_mysql_next_result(MYSQL *mysql)
{
	struct treaty_at *at = at_find(mysql);
	struct mysql_shape *s = at ? at->shape : NULL;

	if (!s || !s->aside)
		return mysql_next_result(mysql);
	if (s->more)
		return !take_next(s, mysql);
	if (!mysql_more_results(mysql))
		return -1;
	/* The text has run as a whole, as after mysql_set_server_option(). */
	clear(s);
	return mysql_next_result(mysql);
}

unsigned int treaty_mysql_field_count(MYSQL *mysql)
{
	return mysql_field_count(mysql);
}

my_ulonglong treaty_mysql_affected_rows(MYSQL *mysql)
{
	return mysql_affected_rows(mysql);
}

my_ulonglong treaty_mysql_insert_id(MYSQL *mysql)
{
	return mysql_insert_id(mysql);
}

unsigned int treaty_mysql_errno(MYSQL *mysql)
{
	return mysql_errno(mysql);
}

const char *treaty_mysql_error(MYSQL *mysql)
{
	return mysql_said_whole(at_find(mysql), mysql_error(mysql));
}

void treaty_mysql_close(MYSQL *mysql)
{
	treaty_at_unwrap(at_find(mysql));
	mysql_close(mysql);
}
