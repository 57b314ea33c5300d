#include "undo/mysql_json.h"

#include "base/hex.h"
#include "base/json.h"
#include "undo/quote.h"

/* No JSON text contains this. The literal is the same, in any sql_mode. */
#define MARK         "\n-- types: "
#define MARK_LITERAL "_utf8mb4 X'0A2D2D2074797065733A20'"

/* ---- reading ---- */

#define IS_OBJECT "JSON_TYPE(treaty_value) = 'OBJECT'"
#define STEP                                                                   \
	"IF(" IS_OBJECT                                                        \
	", CONCAT('.', treaty_key), CONCAT('[', treaty_n - 1, ']'))"
#define REPARSED "CAST(CONVERT(treaty_value USING utf8mb4) AS JSON)"

/* The recursion visits each node once, and lists the scalars that their own text
 * does not give back. A result longer than max_allowed_packet becomes NULL; it
 * is turned into the bare mark, which mysql_json_check() refuses. */
const char mysql_json_read[] =
	"IF(%C IS NULL, NULL, COALESCE(CAST(CONCAT_WS(" MARK_LITERAL ", %C, ("
	"WITH RECURSIVE treaty_node (treaty_path, treaty_value) AS ("
	"SELECT CAST('$' AS CHAR(70000) CHARACTER SET utf8mb4), %C UNION ALL "
	"SELECT CONCAT(treaty_path, " STEP "), "
	"JSON_EXTRACT(treaty_value, CONCAT('$', " STEP ")) "
	"FROM treaty_node, JSON_TABLE("
	"IF(" IS_OBJECT ", JSON_KEYS(treaty_value), treaty_value), '$[*]' "
	"COLUMNS (treaty_n FOR ORDINALITY, treaty_key JSON PATH '$')) treaty_child "
	"WHERE JSON_TYPE(treaty_value) IN ('OBJECT', 'ARRAY')) "
	"SELECT JSON_OBJECTAGG(treaty_path, "
	"JSON_ARRAY(JSON_TYPE(treaty_value), treaty_value)) FROM treaty_node "
	"WHERE JSON_TYPE(treaty_value) NOT IN ('OBJECT', 'ARRAY', 'STRING') "
	"AND (JSON_TYPE(treaty_value) <> JSON_TYPE(" REPARSED ") "
	"OR treaty_value <> " REPARSED ")"
	")) AS BINARY), CAST(" MARK_LITERAL " AS BINARY)))";

void mysql_json_put_read(struct buf *out, const char *alias,
			 struct bytes column)
{
	for (const char *at = mysql_json_read; *at; at++) {
		if (*at != '%') {
			buf_put_char(out, *at);
			continue;
		}
		if (alias)
			buf_printf(out, "%s.", alias);
		quote_name(out, DIALECT_MYSQL, column);
		at++;
	}
}

bool mysql_json_is(const struct table *t, size_t column)
{
	return t->dialect == DIALECT_MYSQL &&
	       t->columns[column].class == VALUE_JSON;
}

/* False: the value has no list of types. */
static bool split_value(struct value v, struct bytes *text, struct bytes *types)
{
	const uint8_t *mark =
		v.data.len ? memmem(v.data.data, v.data.len, MARK, strlen(MARK))
			   : NULL;

	if (!mark)
		return false;
	*text = (struct bytes){ v.data.data, (size_t)(mark - v.data.data) };
	*types = (struct bytes){ mark + strlen(MARK),
				 v.data.len - text->len - strlen(MARK) };
	return true;
}

bool mysql_json_has_types(const struct image *img)
{
	struct bytes text, types;

	for (size_t c = 0; c < img->table->n_columns; c++) {
		if (!mysql_json_is(img->table, c))
			continue;
		for (size_t i = 0; i < img->n_rows; i++)
			if (split_value(img->rows[i].values[c], &text, &types))
				return true;
	}
	return false;
}

/* ---- one scalar as SQL ---- */

/* A value may come from an operator, so each part is checked before it becomes
 * part of a statement. */
static bool has_only(struct bytes text, const char *allowed)
{
	for (size_t i = 0; i < text.len; i++)
		if (!text.data[i] || !strchr(allowed, text.data[i]))
			return false;
	return true;
}

static bool skip_prefix(struct bytes *text, const char *prefix)
{
	size_t n = strlen(prefix);

	if (text->len < n || memcmp(text->data, prefix, n) != 0)
		return false;
	*text = (struct bytes){ text->data + n, text->len - n };
	return true;
}

static void put_between(struct buf *out, const char *before, struct bytes text,
			const char *after)
{
	buf_put_text(out, before);
	buf_put(out, text);
	buf_put_text(out, after);
}

/* Only a column can have some of the types, and JSON_TABLE makes one. The array
 * keeps the type on the way out of the subquery. */
#define COLUMN_OPEN                                                            \
	"JSON_EXTRACT((SELECT JSON_ARRAY(v) FROM JSON_TABLE(JSON_ARRAY("

static void put_column_end(struct buf *out, const char *type, size_t size)
{
	buf_printf(out, "), '$[*]' COLUMNS (v %s", type);
	if (size)
		buf_printf(out, "(%zu)", size);
	buf_put_text(out, " PATH '$' ERROR ON ERROR)) treaty_column), '$[0]')");
}

static bool put_number(struct buf *out, struct bytes type, struct bytes number)
{
	bool is_whole = has_only(number, "-0123456789");

	if (bytes_equal(type, BYTES("INTEGER")) && is_whole) {
		put_between(out, "CAST(", number, " AS SIGNED)");
	} else if (bytes_equal(type, BYTES("UNSIGNED INTEGER")) && is_whole) {
		put_between(out, "CAST(", number, " AS UNSIGNED)");
	} else if (bytes_equal(type, BYTES("DOUBLE"))) {
		put_between(out, "CAST('", number, "' AS DOUBLE)");
	} else if (!bytes_equal(type, BYTES("DECIMAL")) ||
		   (number.data[0] == '-' && has_only(number, "-0."))) {
		return false; /* SQL has no literal for a decimal -0 */
	} else if (is_whole) {
		put_between(out, "CAST(", number, " AS DECIMAL(65))");
		return number.len - (number.data[0] == '-') <= 65;
	} else {
		buf_put(out, number); /* a literal keeps its scale */
	}
	return true;
}

static bool put_temporal(struct buf *out, struct bytes type, struct bytes text)
{
	if (!has_only(text, "0123456789-:. "))
		return false;
	if (bytes_equal(type, BYTES("DATE"))) {
		put_between(out, "CAST('", text, "' AS DATE)");
	} else if (bytes_equal(type, BYTES("TIME"))) {
		put_between(out, "CAST('", text, "' AS TIME(6))");
	} else if (bytes_equal(type, BYTES("DATETIME"))) {
		put_between(out, "CAST('", text, "' AS DATETIME(6))");
	} else if (bytes_equal(type, BYTES("TIMESTAMP")) && text.len >= 19 &&
		   memcmp(text.data, "1970-01-01 00:00:01", 19) >= 0 &&
		   memcmp(text.data, "2038-01-19 03:14:07", 19) <= 0) {
		/* The undo's session is in UTC, so this is the type's range. */
		put_between(out, COLUMN_OPEN "'", text, "'");
		put_column_end(out, "TIMESTAMP", 6);
	} else {
		return false;
	}
	return true;
}

/* `text` is "N:BASE64", where N is the type of the column that the bytes came
 * from, and each line break is still an escape sequence. */
static bool put_binary(struct buf *out, struct bytes text)
{
	static const struct {
		const char *prefix, *type;
	} kinds[] = { { "15:", "VARBINARY" }, { "16:", "BIT" },
		      { "249:", "TINYBLOB" }, { "250:", "MEDIUMBLOB" },
		      { "251:", "LONGBLOB" }, { "252:", "BLOB" },
		      { "254:", "BINARY" } };
	enum { VARBINARY = 0, BIT = 1, BINARY = 6 };
	size_t kind = 0, digits = 0, len;

	while (kind < ARRAY_LEN(kinds) &&
	       !skip_prefix(&text, kinds[kind].prefix))
		kind++;
	if (kind == ARRAY_LEN(kinds))
		return false;
	buf_put_text(out, kind == VARBINARY ? "" : COLUMN_OPEN);
	buf_put_text(out, kind == BIT ? "CAST(CONV(HEX(FROM_BASE64('"
				      : "CAST(FROM_BASE64('");
	for (size_t i = 0; i < text.len; i++) {
		if (text.data[i] == '\\') {
			i++;
			continue;
		}
		if (text.data[i] == '\'')
			return false;
		buf_put_u8(out, text.data[i]);
		digits += text.data[i] != '=';
	}
	buf_put_text(out, kind == BIT ? "')), 16, 10) AS UNSIGNED)"
				      : "') AS BINARY)");
	len = digits * 3 / 4;
	if (kind == BIT || kind == BINARY) {
		put_column_end(out, kinds[kind].type,
			       kind == BIT ? len * 8 : len);
		return len > 0 && len <= (kind == BIT ? 8 : 255);
	}
	if (kind != VARBINARY)
		put_column_end(out, kinds[kind].type, 0);
	return true;
}

static struct bytes unquoted(struct bytes text)
{
	return (struct bytes){ text.data + 1, text.len - 2 };
}

/* `entry` is [type, value]. False: no SQL produces that scalar. */
static bool put_scalar(struct buf *out, struct bytes entry)
{
	struct bytes key, type, value;
	struct json_walk w;

	json_walk_init(&w, entry);
	if (!json_walk(&w, &key, &type) || json_type(type) != JSON_TEXT ||
	    !json_walk(&w, &key, &value))
		return false;
	if (json_type(value) == JSON_NUMBER)
		return put_number(out, unquoted(type), value);
	if (json_type(value) != JSON_TEXT)
		return false;
	value = unquoted(value);
	if (skip_prefix(&value, "base64:type"))
		return put_binary(out, value);
	return put_temporal(out, unquoted(type), value);
}

/* ---- a document as SQL ---- */

/* False: *failed is the list's first entry that cannot be restored, or empty if
 * the list itself is broken. */
static bool put_document(struct buf *out, struct bytes types,
			 struct bytes *failed)
{
	struct bytes key, entry;
	struct json_walk w;
	struct buf path;
	bool ok = true;

	*failed = BYTES("");
	if (!json_valid(types) || json_type(types) != JSON_OBJECT)
		return false;
	buf_init(&path, out->mem);
	buf_put_text(out, "JSON_REPLACE(CAST(? AS JSON)");
	json_walk_init(&w, types);
	while (ok && json_walk(&w, &key, &entry)) {
		buf_clear(&path);
		json_get_text(&path, key);
		if (buf_error(&path) != OK)
			out->error = E_NOMEM;
		buf_put_text(out, ", _utf8mb4 X'");
		hex_put(out, buf_bytes(&path));
		buf_put_text(out, "', ");
		ok = put_scalar(out, entry);
		*failed = key;
	}
	buf_put_char(out, ')');
	buf_fini(&path);
	return ok;
}

struct value mysql_json_put_value(struct buf *out, struct value v)
{
	struct bytes text, types, failed;
	size_t start = out->len;

	if (split_value(v, &text, &types)) {
		if (put_document(out, types, &failed))
			return (struct value){ v.type, text };
		/* The server rejects the whole value, which is no JSON. */
		out->len = start;
	}
	buf_put_text(out, "CAST(? AS JSON)");
	return v;
}

/* ---- what cannot be undone ---- */

/* Whether the statement has left this value of its before image as it was. */
static bool is_unchanged(const struct record_item *item, size_t row,
			 size_t column)
{
	const struct row *before = &item->before.rows[row];
	size_t n = item->after.n_rows;

	/* Both images usually have the same order. */
	for (size_t i = 0; i < n && item->before.table->n_key > 0; i++) {
		const struct row *after = &item->after.rows[(row + i) % n];

		if (row_same_key(item->before.table, before, after))
			return value_equal(before->values[column],
					   after->values[column]);
	}
	return false;
}

static int check_value(const struct record_item *item, size_t row,
		       size_t column, struct buf *scratch, struct buf *why)
{
	const struct table *t = item->before.table;
	struct bytes text, types, path;

	if (!split_value(item->before.rows[row].values[column], &text, &types))
		return OK;
	buf_clear(scratch);
	if (put_document(scratch, types, &path) ||
	    (text.len > 0 && is_unchanged(item, row, column)))
		return OK;
	put_between(why, "JSON column ", t->columns[column].name, " of ");
	table_put_name(why, t);
	if (path.len == 0) {
		buf_put_text(
			why,
			" holds a document that is too large to be read with its types; raise max_allowed_packet");
		return E_UNSUPPORTED;
	}
	buf_put_text(why, " holds a value at ");
	json_get_text(why, path);
	buf_put_text(
		why,
		" whose type SQL cannot restore; store that value as a string");
	return E_UNSUPPORTED;
}

int mysql_json_check(const struct record *r, size_t first, struct buf *why)
{
	struct buf scratch;
	int rc = OK;

	if (!r->json_types)
		return OK;
	buf_init(&scratch, why->mem);
	for (size_t k = first; rc == OK && k < r->n_items; k++) {
		const struct record_item *item = &r->items[k];
		const struct table *t = item->before.table;

		for (size_t c = 0; rc == OK && c < t->n_columns; c++) {
			if (!mysql_json_is(t, c) || t->columns[c].generated)
				continue;
			for (size_t i = 0; rc == OK && i < item->before.n_rows;
			     i++)
				rc = check_value(item, i, c, &scratch, why);
		}
	}
	buf_fini(&scratch);
	return rc;
}
