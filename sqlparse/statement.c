#include "sqlparse/parser.h"

/*
 * What a statement is, by its first words, and the verdict on it.
 */

enum { P = 1 << SQL_POSTGRES, M = 1 << SQL_MYSQL, S = 1 << SQL_SQLITE };

static const char ddl[] =
	"schema changes are not allowed in a global transaction: run the statement outside it";
static const char admin[] =
	"administrative statements are not allowed in a global transaction: run the statement outside it";
static const char bulk[] =
	"Treaty cannot record the rows of a bulk load: use INSERT (pg_dump: --rows-per-insert=1000)";
static const char call[] =
	"Treaty cannot see the changes made by a procedure or an anonymous block: run its statements directly";
static const char expressions[] =
	"Treaty does not check the expressions of DO: use SELECT instead";
static const char prepare[] =
	"Treaty cannot see the changes made by this prepared statement: run the statement directly, or use Treaty's prepare call";
static const char truncated[] = "TRUNCATE cannot be undone: use DELETE";
static const char notify[] =
	"a notification cannot be recalled: send it from an after-commit callback, or as a transactional message";
static const char tables[] =
	"LOCK TABLES causes an implicit commit: use SELECT FOR UPDATE, or dump with --skip-add-locks";
static const char attach[] =
	"attach and detach databases before the global transaction begins";
static const char discard[] =
	"DISCARD resets session state that Treaty relies on: use RESET";
static const char procedure_only[] =
	"this statement is only meaningful in a stored procedure: report the error from the application";

/* Statements that are known by their first word and looked at no further.
 * Without a reason they pass. */
static const struct starter {
	enum word word;
	unsigned dialects;
	enum sql_kind kind;
	const char *reason;
} starters[] = {
	{ W_SHOW, P | M, SQL_READ, NULL },
	{ W_FETCH, P, SQL_READ, NULL },
	{ W_MOVE, P, SQL_READ, NULL },
	{ W_HANDLER, M, SQL_READ, NULL },
	{ W_HELP, M, SQL_READ, NULL },
	{ W_CHECKSUM, M, SQL_READ, NULL },
	{ W_USE, M, SQL_SESSION, NULL },
	{ W_RESET, P, SQL_SESSION, NULL },
	{ W_LISTEN, P, SQL_SESSION, NULL },
	{ W_UNLISTEN, P, SQL_SESSION, NULL },
	{ W_DEALLOCATE, P | M, SQL_SESSION, NULL },
	{ W_CLOSE, P, SQL_SESSION, NULL },
	{ W_GET, M, SQL_SESSION, NULL },
	{ W_DISCARD, P, SQL_SESSION, discard },
	{ W_NOTIFY, P, SQL_SESSION, notify },
	{ W_ATTACH, S, SQL_SESSION, attach },
	{ W_DETACH, S, SQL_SESSION, attach },
	{ W_CREATE, P | M | S, SQL_DDL, ddl },
	{ W_ALTER, P | M | S, SQL_DDL, ddl },
	{ W_DROP, P | M | S, SQL_DDL, ddl },
	{ W_RENAME, M, SQL_DDL, ddl },
	{ W_COMMENT, P, SQL_DDL, ddl },
	{ W_GRANT, P | M, SQL_DDL, ddl },
	{ W_REVOKE, P | M, SQL_DDL, ddl },
	{ W_SECURITY, P, SQL_DDL, ddl },
	{ W_REFRESH, P, SQL_DDL, ddl },
	{ W_REASSIGN, P, SQL_DDL, ddl },
	{ W_IMPORT, P | M, SQL_DDL, ddl },
	{ W_TRUNCATE, P | M, SQL_TRUNCATE, truncated },
	{ W_LOAD, M, SQL_BULK, bulk },
	{ W_LOAD, P, SQL_ADMIN, admin },
	{ W_CALL, P | M, SQL_CALL, call },
	{ W_DO, P, SQL_CALL, call },
	{ W_DO, M, SQL_CALL, expressions },
	{ W_EXECUTE, P | M, SQL_CALL, prepare },
	{ W_PREPARE, P | M, SQL_CALL, prepare },
	{ W_LOCK, P, SQL_LOCK_TABLES, NULL },
	{ W_LOCK, M, SQL_LOCK_TABLES, tables },
	{ W_UNLOCK, M, SQL_LOCK_TABLES, tables },
	{ W_VACUUM, P | S, SQL_ADMIN, admin },
	{ W_ANALYZE, P | M | S, SQL_ADMIN, admin },
	{ W_ANALYSE, P, SQL_ADMIN, admin },
	{ W_REINDEX, P | S, SQL_ADMIN, admin },
	{ W_CLUSTER, P, SQL_ADMIN, admin },
	{ W_CHECKPOINT, P, SQL_ADMIN, admin },
	{ W_OPTIMIZE, M, SQL_ADMIN, admin },
	{ W_REPAIR, M, SQL_ADMIN, admin },
	{ W_CHECK, M, SQL_ADMIN, admin },
	{ W_FLUSH, M, SQL_ADMIN, admin },
	{ W_RESET, M, SQL_ADMIN, admin },
	{ W_PURGE, M, SQL_ADMIN, admin },
	{ W_CHANGE, M, SQL_ADMIN, admin },
	{ W_START, M, SQL_ADMIN, admin },
	{ W_STOP, M, SQL_ADMIN, admin },
	{ W_INSTALL, M, SQL_ADMIN, admin },
	{ W_UNINSTALL, M, SQL_ADMIN, admin },
	{ W_CLONE, M, SQL_ADMIN, admin },
	{ W_SHUTDOWN, M, SQL_ADMIN, admin },
	{ W_RESTART, M, SQL_ADMIN, admin },
	{ W_BINLOG, M, SQL_ADMIN, admin },
	{ W_CACHE, M, SQL_ADMIN, admin },
	{ W_KILL, M, SQL_ADMIN, admin },
	{ W_BACKUP, M, SQL_ADMIN, admin },
	{ W_SIGNAL, M, SQL_CALL, procedure_only },
	{ W_RESIGNAL, M, SQL_CALL, procedure_only },
};

static const struct starter *find_starter(const struct parser *p)
{
	for (size_t i = 0; is_kind(p, T_WORD) && i < ARRAY_LEN(starters); i++) {
		if (starters[i].word == peek_token(p)->word &&
		    (starters[i].dialects & (1u << p->dialect)))
			return &starters[i];
	}
	return NULL;
}

/* Skips the rest of a statement that passes. On MySQL it lists the tables of the queries
 * there, because a view may call a function that writes. */
static bool skip_listing_reads(struct parser *p)
{
	bool ok = true;

	while (ok && p->dialect == SQL_MYSQL && !is_kind(p, T_END)) {
		if (is_kind(p, T_LEFT) && at_query(p, 1))
			ok = parse_group(p);
		else if (is_word(p, W_SELECT))
			ok = parse_query(p, NULL);
		else if (take_token(p)->kind == T_DOT)
			accept_kind(p, T_WORD);
	}
	return ok && skip_rest(p);
}

/* ---- SELECT ---- */

static void judge_query(struct parser *p)
{
	struct sql_statement *st = p->st;

	find_locked(p, st);
	st->kind = SQL_READ;
	if (p->with_write != SQL_UNKNOWN) {
		st->kind = p->with_write;
		st->target = (struct sql_table){ 0 };
		if (st->n_locks > 0)
			parse_refuse(
				p,
				"the statement both locks rows and writes in its WITH clause: lock the rows in a separate statement");
	} else if (st->n_locks > 0 || (p->flags & SQL_HAS_LOCK))
		st->kind = SQL_SELECT_LOCK;
	if (st->n_locks == 0 && st->kind == SQL_SELECT_LOCK && p->other_with)
		parse_refuse(
			p,
			"global locks cannot be checked for rows locked in a subquery beside a nested or recursive WITH: lock them in the outermost SELECT");
	if (p->into == INTO_TABLE || p->into == INTO_FILE)
		st->target = (struct sql_table){ 0 };
	if (p->into == INTO_TABLE) {
		st->kind = SQL_DDL;
		parse_refuse(p, ddl);
	}
	if (p->into == INTO_FILE) {
		st->kind = SQL_BULK;
		parse_refuse(
			p,
			"a rollback cannot remove a file: write it outside the global transaction");
	}
}

static bool select_statement(struct parser *p)
{
	if (!parse_query(p, p->st))
		return false;
	judge_query(p);
	return true;
}

/* PostgreSQL: DECLARE c CURSOR FOR SELECT ... */
static bool declare_statement(struct parser *p)
{
	while (!is_kind(p, T_END) && !is_word(p, W_FOR))
		take_token(p);
	if (!expect_word(p, W_FOR) || !select_statement(p))
		return false;
	if (p->st->kind != SQL_READ)
		parse_refuse(
			p,
			"the rows that a cursor locks are unknown until they are fetched: use SELECT FOR UPDATE without a cursor");
	return true;
}

/* ---- PREPARE and EXECUTE ---- */

/* PostgreSQL: PREPARE name (types) AS statement; MySQL: PREPARE name FROM text */
static bool prepare_statement(struct parser *p)
{
	unsigned outer;
	size_t from;

	p->st->kind = SQL_SESSION;
	take_token(p);
	if (!name_expect(p, "a name behind PREPARE", &p->st->prepared))
		return false;
	if (p->dialect == SQL_MYSQL)
		return expect_word(p, W_FROM) && parse_expr(p, &p->st->query);
	if ((is_kind(p, T_LEFT) && !parse_group(p)) || !expect_word(p, W_AS))
		return false;
	if (is_kind(p, T_END))
		return parse_fail(p, "a statement behind AS");
	from = p->pos;
	expr_begin(p, &outer);
	return skip_rest(p) && expr_end(p, from, outer, &p->st->query);
}

/* EXECUTE name USING values, or EXECUTE IMMEDIATE text USING values */
static bool execute_text(struct parser *p)
{
	bool now = is_word(p, W_IMMEDIATE) && !is_word_at(p, 1, W_USING) &&
		   token_ahead(p, 1)->kind != T_END;

	if (now)
		take_token(p);
	if (now ? !parse_expr(p, &p->st->query)
		: !name_expect(p, "a name behind EXECUTE", &p->st->prepared))
		return false;
	return !accept_word(p, W_USING) || parse_expr_list(p, &p->st->from);
}

/* PostgreSQL: EXECUTE name (values). The agent may know more. */
static bool execute_statement(struct parser *p)
{
	p->st->kind = SQL_CALL;
	parse_refuse(p, prepare);
	take_token(p);
	if (p->dialect == SQL_MYSQL)
		return execute_text(p);
	return name_expect(p, "a name behind EXECUTE", &p->st->prepared) &&
	       (!is_kind(p, T_LEFT) || value_rows(p, p->st));
}

/* MySQL: DEALLOCATE PREPARE name, DROP PREPARE name */
static bool deallocate_statement(struct parser *p)
{
	p->st->kind = SQL_SESSION;
	take_token(p);
	take_token(p);
	return name_expect(p, "a name behind PREPARE", &p->st->prepared);
}

/* ---- COPY ---- */

/* PostgreSQL: COPY … TO STDOUT reads; everything else of COPY is bulk. */
static bool copy_statement(struct parser *p)
{
	struct sql_table table = { 0 };
	bool reads = true;

	take_token(p);
	if (is_kind(p, T_LEFT)) {
		reads = at_query(p, 1);
		if (!parse_group(p))
			return false;
	} else if (!table_ref(p, false, &table) ||
		   (is_kind(p, T_LEFT) && !parse_group(p))) {
		return false;
	}
	p->st->kind = SQL_BULK;
	if (reads && !(p->flags & SQL_HAS_LOCK) && is_word(p, W_TO) &&
	    is_text_at(p, 1, "stdout"))
		p->st->kind = SQL_READ;
	else
		parse_refuse(p, bulk);
	return skip_rest(p);
}

/* ---- EXPLAIN ---- */

/* Whether EXPLAIN's (options) ask to run the statement. */
static bool options_analyze(struct parser *p)
{
	bool analyze = false;

	for (; !is_kind(p, T_END) && !is_kind(p, T_RIGHT); take_token(p)) {
		/* One in quotes may be it, too. */
		if (is_kind(p, T_NAME)) {
			analyze = true;
			continue;
		}
		if (!is_word(p, W_ANALYZE) && !is_word(p, W_ANALYSE))
			continue;
		analyze = !is_text_at(p, 1, "false") &&
			  !is_text_at(p, 1, "off") && !is_text_at(p, 1, "0") &&
			  token_ahead(p, 1)->kind != T_STRING;
		/* A quoted value is not worth a mistake. */
		analyze |= token_ahead(p, 1)->kind == T_STRING;
	}
	accept_kind(p, T_RIGHT);
	return analyze;
}

/* The statement behind EXPLAIN ANALYZE runs: only a read may. */
static bool explain_analyzed(struct parser *p)
{
	if (!nest_enter(p) || !parse_statement(p))
		return false;
	nest_leave(p);
	p->st->prepared = (struct sql_name){ 0 }; /* this is no EXECUTE */
	if (p->st->kind != SQL_READ)
		parse_refuse(
			p,
			"EXPLAIN ANALYZE executes the statement: remove ANALYZE");
	return true;
}

/* Words up to the statement; *analyze if it will run. */
static void explain_words(struct parser *p, bool *analyze)
{
	if (p->dialect == SQL_POSTGRES && accept_kind(p, T_LEFT)) {
		*analyze = options_analyze(p);
		return;
	}
	for (;;) {
		if (is_word(p, W_ANALYZE) || is_word(p, W_ANALYSE))
			*analyze = true;
		else if (p->dialect == SQL_MYSQL && is_word(p, W_FORMAT) &&
			 token_ahead(p, 1)->kind == T_OP)
			p->pos += 2;
		else if (!is_word(p, W_VERBOSE) && !is_word(p, W_EXTENDED))
			return;
		take_token(p);
	}
}

/* MySQL's optimizer evaluates constant subqueries and views, also for EXPLAIN. */
static bool explain_listing_reads(struct parser *p)
{
	static const enum word writes[] = { W_INSERT, W_REPLACE, W_UPDATE,
					    W_DELETE, W_NONE };
	struct sql_statement *outer = p->st, explained = *outer;
	bool ok;

	if (!at_query(p, 0) &&
	    !(is_kind(p, T_WORD) && is_one_of(peek_token(p)->word, writes)))
		return skip_listing_reads(p);
	p->st = &explained;
	ok = parse_statement(p);
	p->st = outer;
	outer->reads = explained.reads;
	outer->n_reads = explained.n_reads;
	return ok;
}

static bool explain_statement(struct parser *p)
{
	bool analyze = is_word(p, W_ANALYZE); /* MariaDB's ANALYZE UPDATE */

	take_token(p);
	if (p->dialect != SQL_SQLITE)
		explain_words(p, &analyze);
	if (analyze)
		return explain_analyzed(p);
	p->st->kind = SQL_READ;
	return p->dialect == SQL_MYSQL ? explain_listing_reads(p)
				       : skip_rest(p);
}

/* MariaDB's ANALYZE of a statement, not of tables. */
static bool is_analyzed(const struct parser *p)
{
	return is_word(p, W_ANALYZE) && p->dialect == SQL_MYSQL &&
	       !is_word_at(p, 1, W_TABLE) && !is_text_at(p, 1, "tables") &&
	       !is_word_at(p, 1, W_LOCAL) &&
	       !is_text_at(p, 1, "no_write_to_binlog");
}

/* ---- what pg_dump and mysqldump put around their rows ---- */

/* SELECT pg_catalog.setval('name', 5, true) */
static void note_setval(struct parser *p)
{
	const size_t number = is_text_at(p, 7, "-") ? 8 : 7;

	if (!is_text_at(p, 1, "pg_catalog") || !is_text_at(p, 2, ".") ||
	    !is_text_at(p, 3, "setval") || !is_text_at(p, 4, "(") ||
	    token_ahead(p, 5)->kind != T_STRING || !is_text_at(p, 6, ",") ||
	    token_ahead(p, number)->kind != T_NUMBER ||
	    !is_text_at(p, number + 1, ",") ||
	    !(is_text_at(p, number + 2, "true") ||
	      is_text_at(p, number + 2, "false")) ||
	    !is_text_at(p, number + 3, ")") ||
	    token_ahead(p, number + 4)->kind != T_END)
		return;
	p->st->dump = SQL_DUMP_SETVAL;
	p->st->setval = sql_text(p->script,
				 span_of(p, p->pos + 4, p->pos + number + 4));
}

/* ALTER TABLE name DISABLE KEYS, or ENABLE KEYS */
static bool note_keys(struct parser *p)
{
	const size_t from = p->pos;

	if (!is_word_at(p, 1, W_TABLE) || !is_name(p, 2) ||
	    !(is_text_at(p, 3, "disable") || is_text_at(p, 3, "enable")) ||
	    !is_text_at(p, 4, "keys") || token_ahead(p, 5)->kind != T_END)
		return true;
	p->pos += 2;
	if (!name_take(p, &p->st->target.name))
		return false;
	p->pos = from;
	p->st->dump = SQL_DUMP_KEYS;
	return true;
}

/* Sets .dump, and takes no token. */
static bool note_dump_statement(struct parser *p)
{
	if (p->dialect == SQL_POSTGRES && is_word(p, W_SELECT))
		note_setval(p);
	if (p->dialect != SQL_MYSQL)
		return true;
	if (is_word(p, W_UNLOCK) &&
	    (is_text_at(p, 1, "tables") || is_word_at(p, 1, W_TABLE)))
		p->st->dump = SQL_DUMP_UNLOCK;
	return !is_word(p, W_ALTER) || note_keys(p);
}

/* ---- any statement ---- */

static bool write_or_query(struct parser *p, bool *is)
{
	*is = true;
	switch (peek_token(p)->kind == T_WORD ? peek_token(p)->word : W_NONE) {
	case W_INSERT:
		return insert_statement(p);
	case W_REPLACE:
		if (p->dialect != SQL_POSTGRES)
			return insert_statement(p);
		break;
	case W_UPDATE:
		return update_statement(p);
	case W_DELETE:
		return delete_statement(p);
	case W_MERGE:
		if (p->dialect == SQL_POSTGRES)
			return merge_statement(p);
		break;
	case W_SELECT:
	case W_VALUES:
		return select_statement(p);
	case W_TABLE:
		if (p->dialect != SQL_SQLITE)
			return select_statement(p);
		break;
	default:
		break;
	}
	if (is_kind(p, T_LEFT) && p->dialect != SQL_SQLITE)
		return select_statement(p);
	*is = false;
	return true;
}

static bool with_statement(struct parser *p)
{
	size_t from = p->pos;
	bool is;

	if (!with_clause(p, true))
		return false;
	p->st->with = span_of(p, from, p->pos);
	if (!write_or_query(p, &is))
		return false;
	return is ||
	       parse_fail(p, "SELECT, INSERT, UPDATE or DELETE behind WITH");
}

/*
 * CREATE TEMPORARY TABLE and MySQL's DROP TEMPORARY TABLE: the table ends with
 * the session. Not if a query in it could write.
 */
static bool is_temporary_table(const struct parser *p)
{
	size_t at = 1;

	if (is_word(p, W_DROP))
		return p->dialect == SQL_MYSQL && is_word_at(p, 1, W_TEMPORARY);
	if (!is_word(p, W_CREATE))
		return false;
	if (is_word_at(p, at, W_OR) && is_word_at(p, at + 1, W_REPLACE))
		at += 2;
	if (is_word_at(p, at, W_LOCAL) || is_word_at(p, at, W_GLOBAL))
		at++;
	if ((!is_word_at(p, at, W_TEMPORARY) && !is_word_at(p, at, W_TEMP)) ||
	    !is_word_at(p, at + 1, W_TABLE))
		return false;
	for (; token_ahead(p, at)->kind != T_END; at++)
		if (is_word_at(p, at, W_WITH) || is_word_at(p, at, W_EXECUTE))
			return false;
	return true;
}

static bool has_locking_clause(const struct parser *p)
{
	static const enum word strengths[] = { W_UPDATE, W_SHARE, W_NO, W_KEY,
					       W_NONE };

	for (size_t at = 1; token_ahead(p, at)->kind != T_END; at++)
		if ((is_word_at(p, at - 1, W_FOR) &&
		     token_ahead(p, at)->kind == T_WORD &&
		     is_one_of(token_ahead(p, at)->word, strengths)) ||
		    (is_word_at(p, at - 1, W_LOCK) && is_word_at(p, at, W_IN)))
			return true;
	return false;
}

/* Parses the query of CREATE TEMPORARY TABLE as a subquery, with its parentheses. */
static bool table_source(struct parser *p)
{
	struct sql_table created = { 0 };

	while (!accept_word(p, W_TABLE) && !is_kind(p, T_END))
		take_token(p);
	if (is_word_at(p, 1, W_NOT) && is_word_at(p, 2, W_EXISTS))
		p->pos += 3;
	if (!table_name(p, &created))
		return false;
	while (!is_kind(p, T_END)) {
		size_t at = 0;

		while (token_ahead(p, at)->kind == T_LEFT)
			at++;
		if (at_query(p, at))
			break;
		p->pos += at ? at : 1;
	}
	if (!parse_query(p, NULL))
		return false;
	/* The key query that follows the statement would read the new table. */
	for (size_t i = 0; i < p->st->n_reads; i++)
		if (sql_same_name(p->dialect, p->st->reads[i].name.text,
				  created.name.text))
			parse_refuse(
				p,
				"the new table hides a table of its locking query: give it another name");
	return true;
}

static bool other(struct parser *p)
{
	const struct starter *s = find_starter(p);

	if (is_temporary_table(p)) {
		p->st->kind = SQL_SESSION;
		return has_locking_clause(p) ? table_source(p)
					     : skip_listing_reads(p);
	}

	if (!s)
		return parse_fail(p, "a supported statement");
	p->st->kind = s->kind;
	if (!s->reason || (is_word(p, W_DISCARD) && !is_word_at(p, 1, W_ALL)))
		return skip_listing_reads(p);
	parse_refuse(p, s->reason);
	return skip_rest(p);
}

static bool by_first_word(struct parser *p)
{
	bool is;

	if (!write_or_query(p, &is))
		return false;
	if (is)
		return true;
	if (!txn_statement(p, &is))
		return false;
	if (is)
		return true;
	switch (is_kind(p, T_WORD) ? peek_token(p)->word : W_NONE) {
	case W_WITH:
		return with_statement(p);
	case W_EXPLAIN:
		return explain_statement(p);
	case W_DESCRIBE:
	case W_DESC:
		if (p->dialect != SQL_MYSQL)
			break;
		return explain_statement(p);
	case W_SET:
		if (p->dialect == SQL_SQLITE)
			break;
		return set_statement(p);
	case W_PRAGMA:
		if (p->dialect != SQL_SQLITE)
			break;
		return pragma_statement(p);
	case W_DECLARE:
		if (p->dialect != SQL_POSTGRES)
			break;
		return declare_statement(p);
	case W_COPY:
		if (p->dialect != SQL_POSTGRES)
			break;
		return copy_statement(p);
	case W_PREPARE:
		return prepare_statement(p);
	case W_EXECUTE:
		return execute_statement(p);
	case W_DEALLOCATE:
	case W_DROP:
		if (p->dialect != SQL_MYSQL || !is_word_at(p, 1, W_PREPARE))
			break;
		return deallocate_statement(p);
	default:
		break;
	}
	return is_analyzed(p) ? explain_statement(p) : other(p);
}

/* A statement that would pass must not do so with a locking subquery. SET and CREATE
 * TEMPORARY TABLE become locking reads. */
static void judge_lockers(struct parser *p)
{
	struct sql_statement *st = p->st;

	if (st->n_lockers == 0 || (st->kind != SQL_SESSION &&
				   st->kind != SQL_TXN && st->kind != SQL_READ))
		return;
	if (st->kind != SQL_SESSION || st->changes_syntax ||
	    st->changes_checks || st->prepared.text.len || p->other_with)
		parse_refuse(
			p,
			"global locks cannot be checked for a locking subquery of this statement: lock the rows in a separate SELECT");
	if (st->kind == SQL_SESSION && !st->prepared.text.len)
		st->kind = SQL_SELECT_LOCK;
}

bool parse_statement(struct parser *p)
{
	if (!note_dump_statement(p) || !by_first_word(p))
		return false;
	judge_lockers(p);
	return is_kind(p, T_END) || parse_fail(p, "the end of the statement");
}
