#include "rm-agent/at/capture/guarded.h"

#include "base/bytes.h"
#include "base/hash.h"
#include "base/os/clock.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/session/behind_barrier.h"
#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/at/text/intent.h"
#include "sqlparse/lexer.h"

#include <stdio.h>

#define ANSWER_MS   60000
#define PG_NAME_LEN 63

/* A shape may be in any of KEYED_WAYS adjacent slots. */
#define KEYED_SLOTS 256
#define KEYED_WAYS  4

struct keyed_shape {
	uint64_t hash;
	uint64_t until_ms;
	bool by_key;
};

static const char *const queries[] = { "SELECT", "WITH",    "VALUES",
				       "TABLE",  "DECLARE", NULL };

/* ---- writing routines ---- */

static bool knows_routines(const struct treaty_at *at)
{
	return at && clock_ms() < at->guarded.routines_until_ms;
}

static int load_routines(struct treaty_at *at)
{
	struct db_result r;
	const int rc = capture_query(
		at->db, "SELECT ' ' || treaty_at.writing_routines() || ' '",
		NULL, &at->call_arena, &r);
	char *names;

	if (rc != OK)
		return at_fail_db(at, rc, "asking which routines write");
	names = mem_text(at->mem, db_value(&r, 0, 0).data);
	if (!names)
		return at_no_memory(at);
	mem_free(at->mem, at->guarded.routines);
	at->guarded.routines = names;
	at->guarded.routines_until_ms = clock_ms() + ANSWER_MS;
	return OK;
}

/* The name that ends the text, without its quotes and the blanks behind it. */
static struct bytes last_name(struct bytes text)
{
	size_t start;
	bool quoted;

	while (text.len > 0 && is_space(text.data[text.len - 1]))
		text.len--;
	quoted = text.len > 0 && text.data[text.len - 1] == '"';
	text.len -= quoted;
	for (start = text.len; start > 0; start--) {
		const uint8_t c = text.data[start - 1];

		if (quoted ? c == '"'
			   : !is_letter(c) && !is_digit(c) && c != '$')
			break;
	}
	return bytes_from(text, start);
}

static bool calls_any(const char *names, struct bytes text)
{
	for (size_t i = 0; names && names[2] && i < text.len; i++) {
		char word[PG_NAME_LEN + 3];
		struct bytes name;

		if (text.data[i] != '(')
			continue;
		name = last_name((struct bytes){ text.data, i });
		(void)snprintf(word, sizeof word, " %.*s ",
			       name.len < PG_NAME_LEN ? (int)name.len
						      : PG_NAME_LEN,
			       (const char *)name.data);
		if (name.len > 0 && strcasestr(names, word))
			return true;
	}
	return false;
}

/* ---- texts ---- */

static bool has_parenthesis(struct bytes text)
{
	return text.len > 0 && memchr(text.data, '(', text.len);
}

/* Whether a semicolon, which may be in a string, is followed by more than blanks. */
static bool may_be_several(struct bytes text)
{
	while (text.len > 0 && (is_space(text.data[text.len - 1]) ||
				text.data[text.len - 1] == ';'))
		text.len--;
	return text.len > 0 && memchr(text.data, ';', text.len);
}

/* For one statement, from its first word on. */
static bool is_guarded(const struct treaty_at *at, struct bytes text)
{
	static const char *const writes[] = { "INSERT",  "UPDATE", "DELETE",
					      "MERGE",   "CALL",   "DO",
					      "EXECUTE", NULL };
	static const char *const fetches[] = { "FETCH", "MOVE", NULL };
	const bool is_query = glance_starts(text, queries);

	if (is_query || bytes_starts_nocase(text, "COPY"))
		return (at && at->behind_barrier) ||
		       glance_row_locks(text) != ROW_LOCKS_NONE ||
		       (!bytes_starts_nocase(text, "SELECT") &&
			intent_of(DIALECT_POSTGRES, text, INTENT_WRITES)) ||
		       (at && is_query &&
			calls_any(at->guarded.routines, text));
	if (at && glance_starts(text, fetches))
		return at->local.capture.cursors != ROW_LOCKS_NONE;
	return glance_starts(text, writes);
}

static bool controls_savepoint(struct bytes text)
{
	static const char *const verbs[] = { "SAVEPOINT", "RELEASE", NULL };

	return glance_starts(text, verbs) ||
	       (bytes_starts_nocase(text, "ROLLBACK") &&
		glance_mentions(text, BYTES("TO")));
}

/* A deferred constraint can fail on an undecided row. */
static bool commits_guarded(const struct treaty_at *at, struct bytes text)
{
	static const char *const verbs[] = { "COMMIT", "END", NULL };

	return at->local.capture.was_guarded && glance_starts(text, verbs);
}

/* Whether only a list of routines that is not at hand can tell. */
static bool needs_routines(const struct treaty_at *at, struct bytes text)
{
	return glance_starts(text, queries) && has_parenthesis(text) &&
	       !knows_routines(at) && !is_guarded(at, text);
}

/* Functions that are too old count, so that capture_choose() refuses the statement. The version
 * is 0 if the schema cannot be used at all. */
static bool is_supported(struct treaty_at *at)
{
	const struct capture_state state =
		capture_state_of(at->resource, false);

	return state.mode == CAPTURE_ON && state.version > 0;
}

bool guarded_may_apply(struct treaty_at *at, struct bytes sql)
{
	const bool has_resource = at && at->resource;
	bool may;

	if (!capture_was_seen() || (at && at->dialect != DIALECT_POSTGRES) ||
	    (has_resource && capture_known_mode(at->resource) != CAPTURE_ON) ||
	    (at && !has_resource && clock_ms() < at->unserved_until_ms))
		return false;
	sql = glance_skip(DIALECT_POSTGRES, sql);
	may = is_guarded(at, sql) || needs_routines(at, sql) ||
	      (has_resource &&
	       (controls_savepoint(sql) || commits_guarded(at, sql)));
	if (!may && may_be_several(sql))
		may = (at && at->behind_barrier) ||
		      glance_row_locks(sql) != ROW_LOCKS_NONE ||
		      intent_of(DIALECT_POSTGRES, sql, INTENT_CHANGES_ROWS);
	return may &&
	       (!has_resource || (at_check_fork(at) == OK && is_supported(at)));
}

int guarded_require_hook(struct treaty_at *at)
{
	const int rc = db_command(at->db, "SELECT treaty_at.require_hook()");

	return rc == OK ? OK : at_fail_db(at, rc, "running the statement");
}

/* What the statements of a text do, taken together. */
struct text_traits {
	bool guarded;      /* other than by a COPY with the client */
	bool guarded_copy; /* by such a COPY */
	bool copies;
	bool controls; /* the transaction */
	bool unknown;
	bool stays_whole; /* the engine cannot run them one by one */
};

static int find_traits(struct treaty_at *at, const struct sql_script *script,
		       struct text_traits *out)
{
	const enum db_state state = db_state(at->db);
	/* A query of ours must not precede a SET TRANSACTION or a LOCK TABLE. */
	const bool may_ask =
		state == DB_IDLE ||
		(state == DB_IN_TX &&
		 glance_starts(glance_skip(DIALECT_POSTGRES, script->text),
			       queries));
	struct text_traits t = { 0 };

	for (size_t i = 0; i < script->n_statements; i++) {
		const struct sql_statement *st = &script->statements[i];
		const struct bytes text = glance_skip(
			DIALECT_POSTGRES, sql_text(script, st->span));
		const int rc = may_ask && !t.guarded && needs_routines(at, text)
				       ? load_routines(at)
				       : OK;

		if (rc != OK)
			return rc;
		if (glance_copies_with_client(text)) {
			t.copies = true;
			t.guarded_copy |= is_guarded(at, text);
		} else {
			t.guarded |= is_guarded(at, text);
		}
		t.controls |= st->kind == SQL_TXN;
		t.unknown |= st->kind == SQL_UNKNOWN;
		t.stays_whole |=
			st->kind == SQL_TXN && st->verdict == SQL_REFUSE;
		t.stays_whole |= st->changes_syntax && script->n_statements > 1;
	}
	/* The server commits nothing of a text that has a syntax error anywhere. */
	t.stays_whole |= t.controls && (t.unknown || t.copies);
	*out = t;
	return OK;
}

int guarded_choose(struct treaty_at *at, const struct sql_script *script,
		   enum guarded_way *way)
{
	const enum db_state state = db_state(at->db);
	const struct bytes text = glance_skip(DIALECT_POSTGRES, script->text);
	struct text_traits t;
	int rc;

	*way = GUARDED_NO;
	if (!at->captured || !is_supported(at) || script->n_statements == 0 ||
	    behind_barrier_is_own_sql(at, script->text))
		return OK;
	/* The server has its own errors for these. */
	if ((state == DB_FAILED && script->statements->kind != SQL_TXN) ||
	    (state == DB_IDLE && script->n_statements == 1 &&
	     bytes_starts_nocase(text, "DECLARE")))
		return OK;
	rc = find_traits(at, script, &t);
	if (rc != OK)
		return rc;
	if (t.guarded && (t.stays_whole || t.copies))
		rc = guarded_require_hook(at);
	if (rc != OK || t.stays_whole)
		return rc;
	if (script->n_statements == 1 && t.controls)
		t.guarded = (state != DB_IDLE && controls_savepoint(text)) ||
			    (state == DB_IN_TX && commits_guarded(at, text));
	if (t.guarded || t.guarded_copy)
		*way = t.copies ? GUARDED_COPY : GUARDED_RUN;
	return OK;
}

/* ---- writes by key ---- */

/* The statement with a parameter in place of each literal, and without comments. */
static void put_shape(struct buf *out, const struct treaty_at *at,
		      struct bytes text)
{
	struct lexer l = { .s = text.data,
			   .n = text.len,
			   .dialect = SQL_POSTGRES,
			   .options = &at->scripts.options };
	unsigned n = 0;
	size_t end = 0;

	for (struct token t = lex_token(&l, T_END); t.kind > T_BAD;
	     t = lex_token(&l, t.kind)) {
		if (t.at > end)
			buf_put_char(out, ' ');
		end = t.at + t.len;
		if (t.kind == T_STRING || t.kind == T_NUMBER ||
		    t.kind == T_PARAM)
			buf_printf(out, " $%u ", ++n);
		else
			buf_put(out, (struct bytes){ text.data + t.at, t.len });
	}
}

/* The shape's slot, or else the one that expires first. */
static struct keyed_shape *find_slot(struct keyed_shape *slots, uint64_t hash)
{
	struct keyed_shape *oldest = &slots[hash % KEYED_SLOTS];

	for (size_t i = 0; i < KEYED_WAYS; i++) {
		struct keyed_shape *s = &slots[(hash + i) % KEYED_SLOTS];

		if (s->hash == hash)
			return s;
		if (s->until_ms < oldest->until_ms)
			oldest = s;
	}
	return oldest;
}

int guarded_is_by_key(struct treaty_at *at, const struct sql_script *script,
		      bool *by_key)
{
	const struct sql_statement *st = script->statements;
	struct guarded_session *g = &at->guarded;
	struct keyed_shape *slot;
	struct db_result r;
	struct buf shape;
	uint64_t hash;
	int rc;

	*by_key = false;
	if ((st->kind != SQL_UPDATE && st->kind != SQL_DELETE) ||
	    st->n_withs > 0 || st->n_reads > 0 || st->where.span.len == 0)
		return OK;
	if (!g->shapes)
		g->shapes = mem_array(at->mem, KEYED_SLOTS, sizeof *g->shapes);
	buf_init(&shape, &at->call_arena.as_mem);
	put_shape(&shape, at, sql_text(script, st->span));
	if (!g->shapes || buf_error(&shape) != OK)
		return at_no_memory(at);
	hash = hash_bytes(0, buf_bytes(&shape));
	slot = find_slot(g->shapes, hash);
	if (slot->hash != hash || slot->until_ms <= clock_ms()) {
		rc = capture_query(
			at->db,
			"SELECT treaty_at.is_by_key($1)::pg_catalog.text",
			buf_text(&shape), &at->call_arena, &r);
		if (rc != OK)
			return at_fail_db(at, rc, "planning the statement");
		*slot = (struct keyed_shape){
			hash, clock_ms() + ANSWER_MS,
			bytes_equal(db_value(&r, 0, 0).data, BYTES("true"))
		};
	}
	*by_key = slot->by_key;
	return OK;
}
