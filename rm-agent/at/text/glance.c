#include "rm-agent/at/text/glance.h"

#include "base/bytes.h"
#include "sqlparse/token.h"

bool glance_starts(struct bytes sql, const char *const *words)
{
	for (; *words; words++)
		if (bytes_starts_nocase(sql, *words))
			return true;
	return false;
}

static const struct {
	bool nest;
	uint8_t line_end; /* besides \n */
	const char *line_starts[3];
	const char *executable[3]; /* these are no comments */
} comments[] = {
	[DIALECT_POSTGRES] = { true, '\r', { "--" }, { NULL } },
	[DIALECT_MYSQL] = { false, '\n', { "--", "#" }, { "/*!", "/*M!" } },
	[DIALECT_SQLITE] = { false, '\n', { "--" }, { NULL } },
};

static struct bytes skip_block_comment(enum dialect dialect, struct bytes sql)
{
	size_t depth = 1;

	sql = bytes_from(sql, 2);
	while (sql.len > 0 && depth > 0) {
		bool opens = comments[dialect].nest &&
			     bytes_starts_nocase(sql, "/*");
		bool closes = bytes_starts_nocase(sql, "*/");

		depth = depth + opens - closes;
		sql = bytes_from(sql, opens || closes ? 2 : 1);
	}
	return sql;
}

static struct bytes skip_line(enum dialect dialect, struct bytes sql)
{
	while (sql.len > 0 && sql.data[0] != '\n' &&
	       sql.data[0] != comments[dialect].line_end)
		sql = bytes_from(sql, 1);
	return sql;
}

struct bytes glance_skip(enum dialect dialect, struct bytes sql)
{
	while (sql.len > 0) {
		if (strchr(" \t\r\n\f\v(;", sql.data[0]))
			sql = bytes_from(sql, 1);
		else if (glance_starts(sql, comments[dialect].line_starts))
			sql = skip_line(dialect, sql);
		else if (bytes_starts_nocase(sql, "/*") &&
			 !glance_starts(sql, comments[dialect].executable))
			sql = skip_block_comment(dialect, sql);
		else
			break;
	}
	return sql;
}

static bool contains_any(struct bytes sql, const char *const *words)
{
	while (sql.len > 0 && !glance_starts(sql, words))
		sql = bytes_from(sql, 1);
	return sql.len > 0;
}

/* Whether the text may name a setting on which the engine's caches depend. It
 * looks for parts of names, also inside values, so it errs towards yes. */
static bool names_setting(enum dialect dialect, struct bytes sql)
{
	static const char *const postgres[] = {
		/* what names mean, and who may see what */
		"search_path", "schema", "role", "authorization",
		"row_security",
		/* how SQL and the constants in the catalog are read */
		"names", "encoding", "conforming", "backslash", "quote_all",
		"style", "lc_", "array_nulls", "null_equals", "float_digits",
		"u&", NULL
	};
	static const char *const mysql[] = {
		"role",          "sql_mode",  "old_mode", "names",
		"char",          "collation", "check",    "show_",
		"set statement", "\\",        NULL
	};

	return contains_any(sql,
			    dialect == DIALECT_POSTGRES ? postgres : mysql);
}

static const uint8_t *find_set_config(struct bytes sql)
{
	return sql.len > 0 ? memmem(sql.data, sql.len, "set_config", 10) : NULL;
}

/* A call is harmless only if it names its setting literally. */
bool glance_may_set_config(struct bytes sql)
{
	const uint8_t *call = find_set_config(sql);

	if (!call) /* it is spelled in another way */
		return true;
	for (; call; call = find_set_config(sql)) {
		struct bytes name;

		sql = bytes_from(sql, (size_t)(call - sql.data));
		if (!bytes_starts_nocase(sql, "set_config('"))
			return true;
		sql = bytes_from(sql, strlen("set_config('"));
		name = (struct bytes){ sql.data, 0 };
		while (name.len < sql.len && sql.data[name.len] != '\'')
			name.len++;
		if (!bytes_starts_nocase(bytes_from(sql, name.len), "',") ||
		    names_setting(DIALECT_POSTGRES, name))
			return true;
	}
	return false;
}

bool glance_may_change_session(enum dialect dialect, struct bytes sql)
{
	static const char *const queries[] = { "SELECT", "INSERT",  "UPDATE",
					       "DELETE", "REPLACE", "WITH",
					       NULL };
	static const char *const harmless[] = {
		"BEGIN",    "START",     "COMMIT",  "END",  "ROLLBACK",
		"ABORT",    "SAVEPOINT", "RELEASE", "SHOW", "LISTEN",
		"UNLISTEN", "GET",       NULL
	};

	while ((sql = glance_skip(dialect, sql)).len > 0) {
		const uint8_t *end;

		if (glance_starts(sql, queries))
			return dialect == DIALECT_POSTGRES &&
			       find_set_config(sql) &&
			       glance_may_set_config(sql);
		if (bytes_starts_nocase(sql, "RESET")) {
			if (bytes_starts_nocase(
				    glance_skip(dialect, bytes_from(sql, 5)),
				    "ALL"))
				return true;
		} else if (!bytes_starts_nocase(sql, "SET") &&
			   !glance_starts(sql, harmless)) {
			return true;
		}
		if (!glance_starts(sql, harmless) &&
		    names_setting(dialect, sql))
			return true;
		/* What follows a semicolon in a string is no known statement. */
		end = memchr(sql.data, ';', sql.len);
		sql = bytes_from(sql, end ? (size_t)(end - sql.data) : sql.len);
	}
	return false;
}

bool glance_contains(struct bytes sql, const char *word)
{
	while (sql.len > 0 && !bytes_starts_nocase(sql, word))
		sql = bytes_from(sql, 1);
	return sql.len > 0;
}

static bool is_name_byte(uint8_t c)
{
	return c == '_' || c >= 0x80 || (c >= '0' && c <= '9') ||
	       ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
}

bool glance_mentions(struct bytes sql, struct bytes name)
{
	for (size_t i = 0, end = name.len; end <= sql.len; i++, end++)
		if ((i == 0 || !is_name_byte(sql.data[i - 1])) &&
		    (end == sql.len || !is_name_byte(sql.data[end])) &&
		    sql_same_name(SQL_SQLITE,
				  (struct bytes){ sql.data + i, name.len },
				  name))
			return true;
	return false;
}

bool glance_copies_with_client(struct bytes sql)
{
	return bytes_starts_nocase(sql, "COPY") &&
	       (glance_contains(sql, "STDOUT") ||
		glance_contains(sql, "STDIN"));
}

/* Moves *sql behind the word and the blanks and comments that follow it. */
static bool take_word(struct bytes *sql, const char *word)
{
	const size_t len = strlen(word);

	if (!bytes_starts_nocase(*sql, word) ||
	    (sql->len > len && is_name_byte(sql->data[len])))
		return false;
	*sql = glance_skip(DIALECT_POSTGRES, bytes_from(*sql, len));
	return true;
}

enum row_locks glance_row_locks(struct bytes sql)
{
	enum row_locks found = ROW_LOCKS_NONE;

	for (size_t i = 0; i < sql.len; i++) {
		struct bytes rest = bytes_from(sql, i);
		bool key;

		if ((sql.data[i] | 0x20) != 'f' || !take_word(&rest, "FOR"))
			continue;
		(void)take_word(&rest, "NO");
		key = take_word(&rest, "KEY");
		if (take_word(&rest, "UPDATE"))
			found = ROW_LOCKS_STRONG;
		else if (take_word(&rest, "SHARE"))
			found = key ? ROW_LOCKS_KEY_SHARE : ROW_LOCKS_STRONG;
		if (found == ROW_LOCKS_KEY_SHARE)
			break;
	}
	return found;
}

bool glance_has_nowait(enum sql_dialect dialect,
		       const struct sql_options *options, struct bytes sql)
{
	struct sql_options limited = *options;
	struct tokens cut;
	bool locks = false, found = false;
	int rc;

	if (!glance_contains(sql, "NOWAIT") ||
	    bytes_starts_nocase(glance_skip(DIALECT_POSTGRES, sql), "LOCK"))
		return false;
	limited.tokens_max = 1000000; /* as for the parser */
	rc = tokens_cut(&cut, &mem_heap, dialect, &limited, sql);
	for (size_t i = 1; rc == OK && !found && i < cut.n; i++) {
		const enum word word = cut.items[i].word;
		const enum word before = cut.items[i - 1].word;

		found = locks && word == W_NOWAIT;
		locks |= (word == W_UPDATE || word == W_SHARE) &&
			 (before == W_FOR || before == W_KEY || before == W_IN);
	}
	tokens_fini(&cut);
	return found;
}

/* A pool's reset is short, and the search below is quadratic. */
#define ONLY_SETS_MAX 2048

bool glance_only_sets(enum dialect dialect, struct bytes sql)
{
	static const char *const postgres[] = {
		"SET",   "RESET",    "DISCARD",  "DEALLOCATE",
		"CLOSE", "UNLISTEN", "SELECT",   "BEGIN",
		"START", "COMMIT",   "ROLLBACK", NULL
	};
	static const char *const mysql[] = { "SET", NULL };
	/* SELECT … INTO makes a table, and COMMIT PREPARED may bring any change. */
	static const char *const postgres_others[] = { "into", "prepared",
						       NULL };
	static const char *const mysql_others[] = {
		"role", "old_mode", "check", "show_", "statement", "\\", NULL
	};
	const bool pg = dialect == DIALECT_POSTGRES;

	if (dialect == DIALECT_SQLITE || sql.len > ONLY_SETS_MAX ||
	    contains_any(sql, pg ? postgres_others : mysql_others))
		return false;
	/* Any semicolon may be the start of a statement. */
	while (sql.len > 0) {
		struct bytes statement = glance_skip(dialect, sql);
		const uint8_t *end = memchr(sql.data, ';', sql.len);

		if (statement.len > 0 &&
		    !glance_starts(statement, pg ? postgres : mysql))
			return false;
		sql = bytes_from(sql,
				 end ? (size_t)(end - sql.data) + 1 : sql.len);
	}
	return true;
}

/* MySQL: the text from the first statement on that starts with one of the words, or nothing. */
static struct bytes find_statement(enum dialect dialect, struct bytes sql,
				   const char *const *words)
{
	while (dialect == DIALECT_MYSQL &&
	       (sql = glance_skip(dialect, sql)).len > 0) {
		const uint8_t *end = memchr(sql.data, ';', sql.len);

		if (glance_starts(sql, words))
			return sql;
		sql = bytes_from(sql, end ? (size_t)(end - sql.data) : sql.len);
	}
	return BYTES("");
}

bool glance_may_lower_isolation(enum dialect dialect, struct bytes sql)
{
	static const char *const sets[] = { "SET", "/*", NULL };

	sql = find_statement(dialect, sql, sets);
	return glance_contains(sql, "isolation") &&
	       (glance_contains(sql, "committed") ||
		!(glance_contains(sql, "repeatable") ||
		  glance_contains(sql, "serializable")));
}

bool glance_may_prepare(enum dialect dialect, struct bytes sql)
{
	static const char *const words[] = { "PREPARE", "DEALLOCATE",
					     "DROP PREPARE", NULL };

	return find_statement(dialect, sql, words).len > 0;
}
