#include "rm-agent/db/my/catalog_my.h"

#include "undo/mysql_json.h"
#include "undo/mysql_text.h"
#include "undo/quote.h"

#include "base/hex.h"

#include <strings.h>

/* MySQL and MariaDB: tables, columns and keys; docs/operations names the rights
 * that an agent needs. */

/* _binary: on MariaDB, a parameter's collation may conflict with a literal's. */
#define SCHEMA "COALESCE(NULLIF(?, /*M! _binary */''), DATABASE())"

static const char about_table[] =
	"SELECT t.TABLE_SCHEMA, t.TABLE_NAME, t.TABLE_TYPE, t.ENGINE,"
	" e.TRANSACTIONS, @@foreign_key_checks FROM information_schema.TABLES t"
	" LEFT JOIN information_schema.ENGINES e ON e.ENGINE = t.ENGINE"
	" WHERE t.TABLE_SCHEMA = " SCHEMA " AND t.TABLE_NAME = ?";

static const char about_columns[] =
	"SELECT COLUMN_NAME, COLUMN_TYPE, DATA_TYPE, IS_NULLABLE, EXTRA,"
	" CHARACTER_SET_NAME, DATETIME_PRECISION, COLLATION_NAME"
	" FROM information_schema.COLUMNS"
	" WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? ORDER BY ORDINAL_POSITION";

static const char about_keys[] =
	"SELECT INDEX_NAME, COLUMN_NAME, NULLABLE, SUB_PART, NON_UNIQUE, INDEX_TYPE"
	" FROM information_schema.STATISTICS"
	" WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?"
	" ORDER BY INDEX_NAME <> 'PRIMARY', INDEX_NAME, SEQ_IN_INDEX";

/* Sums of checksums, because GROUP_CONCAT cuts off without an error. */
#define PROBE_COLUMNS_AND_KEYS                                                           \
	"SELECT CONCAT_WS('/', (SELECT CONCAT(COUNT(*), '.', SUM(CRC32("                 \
	"CONCAT_WS('|', ORDINAL_POSITION, COLUMN_NAME, COLUMN_TYPE,"                     \
	" IS_NULLABLE, EXTRA, COLLATION_NAME, COLUMN_KEY))))"                            \
	" FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = %1"                       \
	" AND TABLE_NAME = %2), (SELECT CONCAT(COUNT(*), '.', SUM(CRC32("                \
	"CONCAT_WS('|', INDEX_NAME, SEQ_IN_INDEX, COLUMN_NAME, SUB_PART, INDEX_TYPE))))" \
	" FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = %1"                    \
	" AND TABLE_NAME = %2 AND NON_UNIQUE = 0)"

static const char current_text[] = PROBE_COLUMNS_AND_KEYS
	"), (SELECT SUM((DELETE_RULE IN ('CASCADE', 'SET NULL'))"
	" + (UPDATE_RULE IN ('CASCADE', 'SET NULL')))"
	" FROM information_schema.REFERENTIAL_CONSTRAINTS"
	" WHERE UNIQUE_CONSTRAINT_SCHEMA = %1 AND REFERENCED_TABLE_NAME = %2)" MY_ALL_ROWS;

static const char probe_text[] = PROBE_COLUMNS_AND_KEYS
	","
	" (SELECT CONCAT(COUNT(*), '.', SUM(CRC32(CONCAT_WS('|', TRIGGER_NAME,"
	" EVENT_MANIPULATION, ACTION_TIMING, ACTION_STATEMENT))))"
	" FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = %1"
	" AND EVENT_OBJECT_TABLE = %2), (SELECT CONCAT_WS('|', ENGINE, TABLE_TYPE)"
	" FROM information_schema.TABLES WHERE TABLE_SCHEMA = %1"
	" AND TABLE_NAME = %2), ";

/* X'…': independent of sql_mode and of the session's character set. */
const char *my_literal(struct build *b, struct bytes text)
{
	struct buf out;

	buf_init(&out, &b->arena->as_mem);
	buf_put_text(&out, "CONVERT(X'");
	hex_put(&out, text);
	buf_put_text(&out, "' USING utf8mb3)");
	return buf_text(&out);
}

void my_put_sql(struct buf *out, const char *sql, const char *schema,
		const char *name)
{
	for (const char *p = sql; *p; p++) {
		if (p[0] == '%' && (p[1] == '1' || p[1] == '2'))
			buf_put_text(out, *++p == '1' ? schema : name);
		else
			buf_put_char(out, *p);
	}
}

/* `foreign` is the probe's last part, and `end` follows the select list. */
static int put_probe(struct build *b, const char *schema, const char *foreign,
		     const char *end, struct bytes *out)
{
	const char *name = my_literal(b, b->table->name);
	struct buf sql;

	buf_init(&sql, &b->arena->as_mem);
	my_put_sql(&sql, probe_text, schema, name);
	my_put_sql(&sql, foreign, schema, name);
	buf_printf(&sql, ")%s" MY_ALL_ROWS, end);
	*out = buf_bytes(&sql);
	return buf_error(&sql);
}

static int put_about_table(struct build *b, const char *text, struct bytes *out)
{
	struct buf sql;

	buf_init(&sql, &b->arena->as_mem);
	my_put_sql(&sql, text, my_literal(b, b->table->schema),
		   my_literal(b, b->table->name));
	*out = buf_bytes(&sql);
	return buf_error(&sql);
}

static int make_outside_probes(struct build *b, enum my_sight sight)
{
	const char *schema = my_literal(b, b->table->schema);
	struct buf where;
	int rc;

	buf_init(&where, &b->arena->as_mem);
	buf_put_text(&where, " FROM DUAL WHERE ");
	rc = my_put_sees_all(b, &where, sight);
	if (rc == OK)
		rc = put_about_table(b, current_text, &b->out->current_sql);
	if (rc == OK)
		rc = put_probe(b, schema, my_foreign_probe(b, sight),
			       buf_text(&where), &b->out->witness_sql);
	if (rc == OK && sight == MY_INNODB)
		rc = put_probe(b, schema, "NULL", buf_text(&where),
			       &b->out->head_witness_sql);
	return rc == OK ? buf_error(&where) : rc;
}

static int make_probe(struct build *b, struct bytes asked_schema,
		      enum my_sight sight)
{
	const char *schema = asked_schema.len > 0
				     ? my_literal(b, b->table->schema)
				     : "DATABASE()";
	int rc = db_is_mariadb(b->db) ? OK : make_outside_probes(b, sight);

	if (rc == OK)
		rc = put_probe(b, schema, my_foreign_probe(b, sight), "",
			       &b->out->probe_sql);
	if (rc == OK && sight == MY_INNODB)
		rc = put_probe(b, schema, "NULL", "", &b->out->head_sql);
	if (rc == OK && sight == MY_INNODB)
		rc = put_about_table(b, my_foreign_scan(b),
				     &b->out->foreign_scan_sql);
	return rc == OK ? build_probe_first(b) : rc;
}

static void judge_table(struct build *b, const struct db_result *r)
{
	struct value type = db_value(r, 0, 2);
	struct value schema = db_value(r, 0, 0);

	if (value_contains(type, "VIEW"))
		build_remedy(b,
			     build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
					  "the target is a view"),
			     "write to its base tables");
	else if (value_is(type, "SYSTEM VERSIONED"))
		build_reason(
			b, CATALOG_WHY_STORAGE, ON_ALL,
			"the table is system-versioned: a rollback would remain visible in its history");
	else if (!value_is(type, "BASE TABLE"))
		build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
			     "the target is not a table");
	else if (!value_is(db_value(r, 0, 4), "YES"))
		build_remedy(
			b,
			build_reason(
				b, CATALOG_WHY_STORAGE, ON_ALL,
				"the table's engine %.*s has no transactions",
				TEXT(db_value(r, 0, 3))),
			"use ALTER TABLE … ENGINE = InnoDB");
	else if (!value_is(db_value(r, 0, 3), "InnoDB"))
		build_remedy(
			b,
			build_reason(
				b, CATALOG_WHY_UNKNOWN, ON_WRITE,
				"the table has the engine %.*s, which Treaty does not know",
				TEXT(db_value(r, 0, 3))),
			"use ALTER TABLE … ENGINE = InnoDB, or pass the table to treaty_at_trust_table()" TRUST_COST);
	if (value_is(schema, "mysql") || value_is(schema, "performance_schema"))
		build_reason(b, CATALOG_WHY_NOT_A_TABLE, ON_ALL,
			     "the target is a system table");
}

static void put_name(struct buf *sql, const struct build *b)
{
	struct bytes parts[2] = { b->table->schema, b->table->name };

	for (size_t i = 0; i < 2; i++) {
		if (parts[i].len == 0) /* the current database */
			continue;
		buf_put_text(sql, i && parts[0].len ? ".`" : "`");
		for (size_t j = 0; j < parts[i].len; j++) {
			if (parts[i].data[j] == '`')
				buf_put_char(sql, '`');
			buf_put_u8(sql, parts[i].data[j]);
		}
		buf_put_char(sql, '`');
	}
}

static int ask_by_name(struct build *b, const char *head, const char *tail,
		       struct db_result *out)
{
	struct db_stmt stmt = { 0 };
	struct buf sql;

	buf_init(&sql, &b->arena->as_mem);
	buf_put_text(&sql, head);
	put_name(&sql, b);
	buf_put_text(&sql, tail);
	if (buf_error(&sql) != OK)
		return E_NOMEM;
	stmt.sql = buf_bytes(&sql);
	return db_exec(b->db, &stmt, b->arena, out);
}

/* information_schema does not list temporary tables, but they hide others. */
static int judge_temporary(struct build *b, const char *why)
{
	struct db_result r;
	int rc = ask_by_name(b, "SHOW CREATE TABLE ", "", &r);

	if (rc == OK && r.n_rows == 1 && r.n_columns >= 2 &&
	    value_starts(db_value(&r, 0, 1), "CREATE TEMPORARY")) {
		b->out->temporary = true;
		build_reason(b, CATALOG_WHY_STORAGE, ON_ALL, "%s", why);
	}
	return rc;
}

/* information_schema leaves columns out that the user has no right on; an
 * image without them could not bring a row back. */
static int judge_rights(struct build *b)
{
	struct db_result r;
	int rc = ask_by_name(b, "SELECT * FROM ", " LIMIT 0", &r);

	if (rc != E_DENIED)
		return rc;
	build_remedy(
		b,
		build_reason(b, CATALOG_WHY_UNREADABLE, ON_ALL,
			     "this user may not read all columns of the table"),
		"GRANT SELECT on the whole table");
	return OK;
}

/* ---- columns ---- */

enum spelling {
	PLAIN,
	BITS,     /* a text would be taken as bytes */
	INSTANT,  /* TIMESTAMP: in the session's zone otherwise */
	DOCUMENT, /* JSON of MySQL */
};

static const struct type {
	const char *name;
	enum value_type class;
	enum spelling spelling;
} types[] = {
	{ "tinyint", VALUE_INT, PLAIN },
	{ "smallint", VALUE_INT, PLAIN },
	{ "mediumint", VALUE_INT, PLAIN },
	{ "int", VALUE_INT, PLAIN },
	{ "bigint", VALUE_INT, PLAIN },
	{ "year", VALUE_INT, PLAIN },
	{ "decimal", VALUE_NUMBER, PLAIN },
	{ "float", VALUE_FLOAT, PLAIN },
	{ "double", VALUE_FLOAT, PLAIN },
	{ "bit", VALUE_BIT, BITS },
	{ "char", VALUE_TEXT, PLAIN },
	{ "varchar", VALUE_TEXT, PLAIN },
	{ "tinytext", VALUE_TEXT, PLAIN },
	{ "text", VALUE_TEXT, PLAIN },
	{ "mediumtext", VALUE_TEXT, PLAIN },
	{ "longtext", VALUE_TEXT, PLAIN },
	{ "enum", VALUE_TEXT, PLAIN },
	{ "set", VALUE_TEXT, PLAIN },
	{ "binary", VALUE_BYTES, PLAIN },
	{ "varbinary", VALUE_BYTES, PLAIN },
	{ "tinyblob", VALUE_BYTES, PLAIN },
	{ "blob", VALUE_BYTES, PLAIN },
	{ "mediumblob", VALUE_BYTES, PLAIN },
	{ "longblob", VALUE_BYTES, PLAIN },
	{ "date", VALUE_DATE, PLAIN },
	{ "time", VALUE_TIME, PLAIN },
	{ "datetime", VALUE_TIMESTAMP, PLAIN },
	{ "timestamp", VALUE_TIMESTAMPTZ, INSTANT },
	{ "json", VALUE_JSON, DOCUMENT },
	{ "geometry", VALUE_BYTES, PLAIN },
	{ "point", VALUE_BYTES, PLAIN },
	{ "linestring", VALUE_BYTES, PLAIN },
	{ "polygon", VALUE_BYTES, PLAIN },
	{ "multipoint", VALUE_BYTES, PLAIN },
	{ "multilinestring", VALUE_BYTES, PLAIN },
	{ "multipolygon", VALUE_BYTES, PLAIN },
	{ "geometrycollection", VALUE_BYTES, PLAIN },
	{ "geomcollection", VALUE_BYTES, PLAIN },
	{ "uuid", VALUE_OTHER, PLAIN },
	{ "inet4", VALUE_OTHER, PLAIN },
	{ "inet6", VALUE_OTHER, PLAIN },
};

/* Text leaves as bytes of UTF-8: nothing converts those on the way. */
#define AS_UTF8(text) "CAST(CONVERT(" text " USING utf8mb4) AS BINARY)"
/* TRIM() of ORACLE's sql_mode makes NULL of an empty string. */
#define UNPADDED "COALESCE(TRIM(TRAILING ' ' FROM %C), LEFT(%C, 0))"

/* By seconds since 1970, which know no zone; a zero timestamp is 0. */
static struct bytes instant(struct build *b, struct value precision)
{
	uint64_t digits = value_number(precision);
	struct buf out;

	buf_init(&out, &b->arena->as_mem);
	buf_printf(&out,
		   "IF(UNIX_TIMESTAMP(%%C) = 0, '0000-00-00 00:00:00%.*s'"
		   ", CAST(TIMESTAMP'1970-01-01 00:00:00'"
		   " + INTERVAL UNIX_TIMESTAMP(%%C) SECOND AS CHAR))",
		   digits > 0 && digits <= 6 ? (int)digits + 1 : 0, ".000000");
	return buf_bytes(&out);
}

/* MariaDB's EMPTY_STRING_IS_NULL makes NULL of a parameter, but not of these. The text
 * form has no string literal, whose collation may differ from the parameter's. */
#define TEXT_OR_EMPTY  "CONCAT_WS(0, %P)"
#define BYTES_OR_EMPTY "COALESCE(%P, X'')"

static void spell(struct build *b, struct catalog_column *s, struct type t,
		  struct value precision)
{
	if (db_is_mariadb(b->db) && t.class == VALUE_TEXT)
		s->param = BYTES(TEXT_OR_EMPTY);
	if (db_is_mariadb(b->db) && t.class == VALUE_BYTES)
		s->param = BYTES(BYTES_OR_EMPTY);
	switch (t.spelling) {
	case PLAIN:
		break;
	case DOCUMENT:
		s->read = bytes_of(mysql_json_read);
		break;
	case BITS:
		s->param = BYTES("CAST(CONV(%P, 2, 10) AS UNSIGNED)");
		break;
	case INSTANT:
		s->read = instant(b, precision);
		s->param = BYTES("CONVERT_TZ(%P, '+00:00', "
				 "@@session.time_zone)");
		break;
	}
}

/* Collations for one language are named after it. */
static bool has_own_letters(struct value collation)
{
	static const char *const all[] = { "_bin",          "_general_",
					   "_unicode_",     "_uca1400_ai_",
					   "_uca1400_as_",  "_uca1400_nopad_a",
					   "latin1_swedish" };

	for (size_t i = 0; i < ARRAY_LEN(all); i++)
		if (value_contains(collation, all[i]))
			return false;
	return !value_starts(collation, "utf8mb4_0900_");
}

/* Whether every word of a column's EXTRA is understood. */
static bool knows_attributes(struct bytes extra)
{
	static const char *const known[] = {
		"auto_increment",
		"DEFAULT_GENERATED",
		"on",
		"update",
		"current_timestamp",
		"VIRTUAL",
		"STORED",
		"PERSISTENT",
		"GENERATED",
		"INVISIBLE",
		"NOT",
		"SECONDARY",
		"NULL",
	};

	for (size_t at = 0, end; at < extra.len; at = end + 1) {
		struct bytes word;
		bool is_known;

		for (end = at; end < extra.len &&
			       !strchr(" ,()0123456789", extra.data[end]);)
			end++;
		word = (struct bytes){ extra.data + at, end - at };
		is_known = word.len == 0;
		for (size_t i = 0; i < ARRAY_LEN(known); i++)
			is_known =
				is_known ||
				(strlen(known[i]) == word.len &&
				 strncasecmp(known[i], (const char *)word.data,
					     word.len) == 0);
		if (!is_known)
			return false;
	}
	return true;
}

static void judge_column(struct build *b, const struct db_result *r, size_t i,
			 bool known_type)
{
	struct value name = db_value(r, i, 0), extra = db_value(r, i, 4);

	if (build_is_refused(b))
		return;
	if (!known_type)
		build_reason(
			b, CATALOG_WHY_UNKNOWN, ON_WRITE,
			"column %.*s has the type %.*s, which Treaty does not know",
			TEXT(name), TEXT(db_value(r, i, 2)));
	if (!knows_attributes(extra.data))
		build_reason(
			b, CATALOG_WHY_UNKNOWN, ON_WRITE,
			"column %.*s has the attributes '%.*s', which Treaty does not know",
			TEXT(name), TEXT(extra));
}

static void read_column(struct build *b, const struct db_result *r, size_t i)
{
	struct value extra = db_value(r, i, 4);
	struct type t = { "", VALUE_OTHER, PLAIN };

	for (size_t k = 0; k < ARRAY_LEN(types); k++)
		if (value_is(db_value(r, i, 2), types[k].name))
			t = types[k];
	judge_column(b, r, i, *t.name != '\0');
	b->columns[i] = (struct column){
		.name = db_value(r, i, 0).data,
		.type = db_value(r, i, 1).data,
		.class = t.class,
		.nullable = value_is(db_value(r, i, 3), "YES"),
		.generated = value_contains(extra, "VIRTUAL") ||
			     value_contains(extra, "STORED") ||
			     value_contains(extra, "PERSISTENT"),
		.auto_increment = value_contains(extra, "auto_increment"),
		.own_letters = t.class == VALUE_TEXT &&
			       has_own_letters(db_value(r, i, 7)),
	};
	b->spelled[i].invisible = value_contains(extra, "INVISIBLE");
	b->spelled[i].set_by_update = value_contains(extra, "on update");
	spell(b, &b->spelled[i], t, db_value(r, i, 6));
}

/* ---- keys ---- */

/* WEIGHT_STRING does not drop the trailing blanks that PAD SPACE ignores. */
#define WEIGHTS(text) "WEIGHT_STRING(" text ")"
#define READ_AS(set, text)                                                     \
	AS_UTF8("CONVERT(CAST(" text " AS BINARY) USING " set ")")

/* Other characters may weigh as much as a blank, e.g. U+00A0. */
#define BLANK "HEX(" WEIGHTS("CONCAT(LEFT(%C, 0), ' ')") ")"
#define TRIMMED_WEIGHTS                                                        \
	"COALESCE(TRIM(TRAILING " BLANK " FROM HEX(" WEIGHTS(UNPADDED) ")), "  \
								       "'')"

/* For people, too, where that is as exact as hexadecimal: weights that are
 * code points of two bytes or of one, and _bin, which has all letters apart.
 * [0] as it is, [1] without trailing blanks. */
static const struct lock_text {
	const char *charset, *collation; /* a part of it */
	const char *sql[2];
} lock_texts[] = {
	{ "utf8", "_bin", { AS_UTF8("%C"), AS_UTF8(UNPADDED) } },
	{ "latin1", "_bin", { AS_UTF8("%C"), AS_UTF8(UNPADDED) } },
	{ "utf8",
	  "_general_",
	  { READ_AS("ucs2", WEIGHTS("%C")),
	    READ_AS("ucs2", WEIGHTS(UNPADDED)) } },
	{ "latin1",
	  "",
	  { READ_AS("latin1", WEIGHTS("%C")),
	    READ_AS("latin1", WEIGHTS(UNPADDED)) } },
};

static const char *lock_of_text(const struct build *b,
				const struct db_result *columns, size_t at)
{
	struct value collation = db_value(columns, at, 7);
	/* CHAR has none stored. */
	bool trim = value_is(db_value(columns, at, 2), "char") ||
		    !(value_contains(collation, "nopad") ||
		      value_contains(collation, "_0900_"));

	for (size_t i = 0; db_is_mariadb(b->db) && i < ARRAY_LEN(lock_texts);
	     i++)
		if (value_starts(db_value(columns, at, 5),
				 lock_texts[i].charset) &&
		    (!*lock_texts[i].collation ||
		     value_contains(collation, lock_texts[i].collation)))
			return lock_texts[i].sql[trim];
	return trim ? TRIMMED_WEIGHTS : "HEX(" WEIGHTS("%C") ")";
}

static const char *lock_of(const struct build *b,
			   const struct db_result *columns, size_t at)
{
	struct value data_type = db_value(columns, at, 2);

	if (value_is(data_type, "enum") || value_is(data_type, "set"))
		return "(%C + 0)";
	if (b->columns[at].class == VALUE_TEXT)
		return lock_of_text(b, columns, at);
	if (b->columns[at].class == VALUE_FLOAT)
		return "(%C + 0e0)"; /* -0 = 0 */
	return NULL;
}

static void read_key(struct build *b, const struct db_result *columns,
		     const struct db_result *keys, size_t first, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		size_t at = build_find(b, db_value(keys, first + i, 1).data);
		const char *lock;

		REQUIRE(at < b->table->n_columns);
		lock = lock_of(b, columns, at);
		if (lock)
			build_fold(b, at, lock);
		b->key[i] = at;
	}
	b->table->n_key = n;
}

/* Rows from..to are a unique index over the beginning of columns. */
static int add_derived(struct build *b, const struct db_result *columns,
		       const struct db_result *r, size_t from, size_t to)
{
	size_t n = b->out->n_derived;
	struct catalog_derived *list =
		arena_array(b->arena, n + 1, sizeof *list);
	struct buf sql, part;

	if (!list)
		return E_NOMEM;
	buf_init(&sql, &b->arena->as_mem);
	buf_init(&part, &b->arena->as_mem);
	buf_put_text(&sql, "CONCAT('/'");
	for (size_t i = from; i < to; i++) {
		size_t at = build_find(b, db_value(r, i, 1).data);
		struct value length = db_value(r, i, 3);
		const char *lock;

		if (at == b->table->n_columns)
			return OK; /* an expression */
		lock = lock_of(b, columns, at);
		buf_clear(&part);
		buf_put_text(&part, length.type == VALUE_NULL ? "(" : "LEFT(");
		quote_name(&part, DIALECT_MYSQL, b->columns[at].name);
		if (length.type != VALUE_NULL)
			buf_printf(&part, ", %.*s", TEXT(length));
		buf_put_char(&part, ')');
		buf_put_text(&sql, ", '/', HEX(");
		catalog_put_sql(&sql, lock ? bytes_of(lock) : BYTES("%C"),
				buf_bytes(&part), BYTES(""));
		buf_put_char(&sql, ')');
	}
	buf_put_char(&sql, ')');
	if (buf_error(&sql) != OK || buf_error(&part) != OK)
		return E_NOMEM;
	if (n > 0)
		memcpy(list, b->out->derived, n * sizeof *list);
	list[n] = (struct catalog_derived){ db_value(r, from, 0).data,
					    buf_bytes(&sql) };
	b->out->derived = list;
	b->out->n_derived = n + 1;
	return OK;
}

/* The first index that identifies rows, without NULL and expressions (which
 * have NULL for the column). */
static int choose_key(struct build *b, const struct db_result *columns,
		      const struct db_result *r)
{
	int rc = OK;

	for (size_t i = 0, n; rc == OK && i < r->n_rows; i += n) {
		bool unique = value_is(db_value(r, i, 4), "0");
		bool usable = unique, whole = true;

		for (n = 0; i + n < r->n_rows &&
			    bytes_equal(db_value(r, i + n, 0).data,
					db_value(r, i, 0).data);
		     n++) {
			whole = whole &&
				db_value(r, i + n, 3).type == VALUE_NULL;
			usable = usable && whole &&
				 db_value(r, i + n, 1).type != VALUE_NULL &&
				 !value_is(db_value(r, i + n, 2), "YES");
		}
		if (unique && !value_is(db_value(r, i, 5), "BTREE") &&
		    !value_is(db_value(r, i, 5), "HASH"))
			build_reason(
				b, CATALOG_WHY_UNKNOWN, ON_WRITE,
				"unique index %.*s has the type %.*s, which Treaty does not know",
				TEXT(db_value(r, i, 0)),
				TEXT(db_value(r, i, 5)));
		if (unique)
			rc = whole ? build_unique(b, r, i, i + n, 1)
				   : add_derived(b, columns, r, i, i + n);
		if (usable && b->table->n_key == 0) {
			read_key(b, columns, r, i, n);
			b->out->primary =
				value_is(db_value(r, i, 0), "PRIMARY");
		}
	}
	return rc;
}

#define SHOWS_KEY "show_gipk_in_create_table_and_information_schema"

/* MySQL's generated primary key, which a setting can hide. Then no image has it, so a
 * deleted row would come back with another one. Phase two has the global setting, and
 * must see the same key as this session. */
static int judge_generated_key(struct build *b, const struct db_result *keys)
{
	size_t c = build_find(b, BYTES("my_row_id"));
	bool shown = c < b->table->n_columns, shown_later;
	bool primary =
		keys->n_rows > 0 && value_is(db_value(keys, 0, 0), "PRIMARY");
	struct db_result r;
	int rc = OK;

	if (db_is_mariadb(b->db) ||
	    (shown ? !b->spelled[c].invisible : primary))
		return OK;
	if (!shown)
		rc = ask_by_name(b, "SELECT my_row_id FROM ", " LIMIT 0", &r);
	if (rc == OK)
		rc = build_query(b, "SELECT @@GLOBAL." SHOWS_KEY, NULL, 0, &r);
	if (rc != OK) /* no such column, or a server without the setting */
		return rc == E_INVALID ? OK : rc;
	shown_later = value_is(db_value(&r, 0, 0), "1");
	if (!shown || !shown_later)
		build_remedy(
			b,
			build_reason(
				b, CATALOG_WHY_COLUMN,
				shown == shown_later ? ON_DELETE_UNDONE
						     : ON_WRITE,
				"the server hides the table's generated primary key, so rows could not be restored with it"),
			"set " SHOWS_KEY " to ON, globally and in the session");
	return OK;
}

/* Foreign keys can refer to whatever has an index. */
static bool has_more_indexed(const struct build *b, const struct db_result *r)
{
	for (size_t i = 0; i < r->n_rows; i++)
		if (!table_is_key(b->table,
				  build_find(b, db_value(r, i, 1).data)))
			return true;
	return false;
}

static void spell_locks(struct build *b, const struct db_result *columns)
{
	for (size_t i = 0; i < b->table->n_columns; i++) {
		const char *lock = lock_of(b, columns, i);

		if (lock && !b->columns[i].folds && build_is_constrained(b, i))
			b->spelled[i].lock = bytes_of(lock);
	}
}

/* Runs after choose_key(), because an ENUM is read differently in a key. */
static int spell_texts(struct build *b, const struct db_result *columns)
{
	for (size_t i = 0; i < b->table->n_columns; i++) {
		struct bytes charset = db_value(columns, i, 5).data;
		struct column *c = &b->columns[i];
		struct buf sql;

		if (c->class != VALUE_TEXT)
			continue;
		if (charset.len == 0) /* MySQL shows none for a binary ENUM */
			charset = BYTES("binary");
		if (mysql_text_needs_check(c->type, charset))
			c->charset = charset;
		buf_init(&sql, &b->arena->as_mem);
		mysql_text_put_read(&sql, c, "%C");
		if (buf_error(&sql) != OK)
			return E_NOMEM;
		b->spelled[i].read = buf_bytes(&sql);
	}
	return OK;
}

/* A temporary table, or none at all. */
static int load_unlisted(struct build *b, struct bytes schema,
			 struct bytes name)
{
	int rc;

	b->table->schema = schema;
	b->table->name = name;
	rc = judge_temporary(
		b,
		"the table is temporary, so no other session could undo a change to it");
	if (rc == E_NOMEM || rc == E_CLOSED)
		return rc;
	if (rc != OK || !build_is_refused(b))
		return E_NOTFOUND;
	return make_probe(b, schema, MY_BLIND);
}

static int load_columns(struct build *b, const struct bytes names[2],
			enum my_sight sight, const struct db_result *referring)
{
	struct db_result columns = { 0 }, keys = { 0 };
	int rc = build_query(b, about_columns, names, 2, &columns);

	if (rc == OK)
		rc = build_columns(b, columns.n_rows);
	for (size_t i = 0; rc == OK && i < columns.n_rows; i++)
		read_column(b, &columns, i);
	if (rc != OK || build_is_refused(b))
		return rc;
	rc = build_query(b, about_keys, names, 2, &keys);
	if (rc == OK)
		rc = choose_key(b, &columns, &keys);
	if (rc == OK)
		rc = spell_texts(b, &columns);
	if (rc == OK && !b->shape_only)
		rc = judge_generated_key(b, &keys);
	if (rc == OK && !b->shape_only)
		rc = my_judge_triggers(b);
	if (rc == OK)
		rc = my_judge_foreign_keys(b, sight, referring,
					   has_more_indexed(b, &keys));
	if (rc == OK)
		spell_locks(b, &columns);
	b->out->unseen = sight == MY_BLIND;
	return rc;
}

int catalog_load_my(struct build *b, struct bytes schema, struct bytes name)
{
	struct bytes names[2] = { schema, name };
	enum my_sight sight = MY_BLIND;
	struct db_result r = { 0 }, referring = { 0 };
	int rc = build_query(b, about_table, names, 2, &r);

	if (rc == OK && r.n_rows == 0)
		return load_unlisted(b, schema, name);
	if (rc != OK)
		return rc;
	names[0] = b->table->schema = db_value(&r, 0, 0).data;
	names[1] = b->table->name = db_value(&r, 0, 1).data;
	b->unchecked = value_is(db_value(&r, 0, 5), "0");
	judge_table(b, &r);
	rc = my_look(b, db_value(&r, 0, 3), &sight, &referring);
	if (rc == OK && !b->shape_only)
		rc = make_probe(b, schema, sight);
	if (rc == OK && !build_is_refused(b))
		rc = judge_rights(b);
	if (rc == OK && !build_is_refused(b))
		rc = judge_temporary(b, "a temporary table of this name hides "
					"it");
	return rc == OK ? load_columns(b, names, sight, &referring) : rc;
}
