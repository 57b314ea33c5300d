#include "undo/mysql_text.h"

#include "base/bytes.h"
#include "base/hex.h"

#include <inttypes.h>

/* These map one to one onto UTF-8, so their images skip the round trip. */
static bool is_lossless(struct bytes charset)
{
	return bytes_starts(charset, "utf8") ||
	       bytes_equal(charset, BYTES("latin1"));
}

static bool is_wide(struct bytes charset)
{
	return bytes_starts(charset, "ucs2") ||
	       bytes_starts(charset, "utf16") || bytes_starts(charset, "utf32");
}

static bool has_members(struct bytes type)
{
	return bytes_starts(type, "enum(") || bytes_starts(type, "set(");
}

bool mysql_text_needs_check(struct bytes type, struct bytes charset)
{
	return has_members(type) || !is_lossless(charset);
}

bool mysql_text_is_charset(struct bytes name)
{
	for (size_t i = 0; i < name.len; i++)
		if ((name.data[i] < 'a' || name.data[i] > 'z') &&
		    (name.data[i] < '0' || name.data[i] > '9'))
			return false;
	return name.len > 0;
}

/* ---- ENUM and SET ---- */

/* The member of "enum('a','b')" that follows offset *at, without its quotes. */
static bool next_member(struct bytes type, size_t *at, struct bytes *out)
{
	size_t start = *at, end;

	while (start < type.len && type.data[start] != '\'')
		start++;
	for (end = ++start; end < type.len; end++) {
		if (type.data[end] != '\'')
			continue;
		if (end + 1 == type.len || type.data[end + 1] != '\'') {
			*out = (struct bytes){ type.data + start, end - start };
			*at = end + 1;
			return true;
		}
		end++;
	}
	return false;
}

static bool equal_ignoring_case(struct bytes a, struct bytes b)
{
	for (size_t i = 0; a.len == b.len && i < a.len; i++) {
		uint8_t lower = a.data[i] | 0x20;

		if (lower >= 'a' && lower <= 'z' ? lower != (b.data[i] | 0x20)
						 : a.data[i] != b.data[i])
			return false;
	}
	return a.len == b.len;
}

/* Outside strict mode the server accepts duplicate members. The catalog shows
 * '?' for characters that utf8mb3 lacks, so those members only look equal. */
static bool is_duplicate(struct bytes type, struct bytes member)
{
	struct bytes other;

	if (memchr(member.data, '?', member.len))
		return false;
	for (size_t at = 0; next_member(type, &at, &other);)
		if (other.data != member.data &&
		    equal_ignoring_case(other, member))
			return true;
	return false;
}

/* Appends the condition under which only its number identifies the value. Text
 * that restores a value may still match others, which matters in a key. */
static void put_is_ambiguous(struct buf *out, const struct column *c,
			     const char *name)
{
	bool is_set = bytes_starts(c->type, "set(");
	struct bytes member;
	uint64_t bits = 0;

	if (!is_set)
		buf_printf(out, "OCTET_LENGTH(%s) = 0 AND %s + 0 = 0", name,
			   name);
	for (size_t at = 0, i = 0; next_member(c->type, &at, &member); i++) {
		if (!(member.len == 0 && (is_set || c->folds)) &&
		    !is_duplicate(c->type, member))
			continue;
		if (!is_set)
			buf_printf(out, " OR %s + 0 = %zu", name, i + 1);
		else if (i < 64)
			bits |= UINT64_C(1) << i;
	}
	if (bits && !c->folds)
		buf_printf(out, "CAST(%s AS UNSIGNED) & %" PRIu64 " <> 0", name,
			   bits);
	else if (is_set)
		buf_put_text(out, bits ? "TRUE" : "FALSE");
}

/* ---- the image query ---- */

/* Expands $C, the column; $V, its value without padding; $T, that value in a form
 * that converts without a warning; $S, the character set; and $N, the length of the
 * text beside a literal. */
struct read_parts {
	const char *name, *value, *convertible, *shown;
	struct bytes charset;
};

static void put_expanded(struct buf *out, const char *sql,
			 const struct read_parts *parts)
{
	for (const char *p = sql; *p; p++) {
		if (*p != '$')
			buf_put_char(out, *p);
		else if (*++p == 'C')
			buf_put_text(out, parts->name);
		else if (*p == 'N')
			buf_put_text(out, parts->shown);
		else if (*p == 'S')
			buf_put(out, parts->charset);
		else
			put_expanded(out,
				     *p == 'V' ? parts->value
					       : parts->convertible,
				     parts);
	}
}

/* Text leaves as bytes, so that character_set_results does not convert it. */
#define AS_UTF8(text) "CAST(CONVERT(" text " USING utf8mb4) AS BINARY)"
#define SURVIVES(via)                                                          \
	"CAST(CONVERT(CONVERT($T USING " via ") USING $S) AS BINARY)"          \
	" = CAST($V AS BINARY)"
/* Beside a literal, the text serves only operators and Seata's lock keys. */
#define MARKED_TEXT "COALESCE(" AS_UTF8("LEFT($T, $N)") ", X''), X'FF'"
#define BY_NUMBER "CONCAT(" MARKED_TEXT ", " AS_UTF8("CAST($C AS UNSIGNED)") ")"
/* Functions return NULL beyond max_allowed_packet; see mysql_text_is_too_long(). */
#define BY_BYTES                                                               \
	"COALESCE(CONCAT(" MARKED_TEXT                                         \
	", _binary'_$S X''', " AS_UTF8("HEX($V)") ", X'27'), X'FF')"

/* MariaDB's CONVERT warns of an unassigned code, and in RETURNING strict mode makes
 * that an error. A REGEXP_REPLACE that matches nothing turns it into '?' silently. */
static const char *convertible_form(struct bytes charset)
{
	if (bytes_equal(charset, BYTES("binary")))
		return "CONVERT($V USING latin1)";
	if (is_lossless(charset) || is_wide(charset))
		return "$V";
	return "/*M! REGEXP_REPLACE( */ $V /*M! , '(?!)', 'x') */";
}

void mysql_text_put_read(struct buf *out, const struct column *c,
			 const char *name)
{
	/* PAD_CHAR_TO_FULL_LENGTH pads CHAR. Under sql_mode ORACLE, TRIM() returns
	 * NULL for an empty string. */
	const struct read_parts parts = {
		.name = name,
		.value =
			bytes_starts(c->type, "char(")
				? "COALESCE(TRIM(TRAILING ' ' FROM $C), LEFT($C, 0))"
				: "$C",
		.convertible = convertible_form(c->charset),
		/* A whole key. MySQL's text for a lone surrogate depends on sql_mode. */
		.shown = is_wide(c->charset) ? "0" : "3072",
		.charset = c->charset,
	};

	if (c->charset.len == 0) {
		put_expanded(out, AS_UTF8("$V"), &parts);
		return;
	}
	put_expanded(out, "CASE WHEN $C IS NULL THEN NULL", &parts);
	if (has_members(c->type)) {
		buf_put_text(out, " WHEN ");
		put_is_ambiguous(out, c, name);
		put_expanded(out, " THEN " BY_NUMBER, &parts);
	}
	if (is_lossless(c->charset)) {
		put_expanded(out, " ELSE " AS_UTF8("$V") " END", &parts);
		return;
	}
	/* A migration may have converted the column since phase one. */
	put_expanded(out, " WHEN CHARSET($C) <> '$S' OR " SURVIVES("utf8mb4"),
		     &parts);
	/* Some conversions copy ASCII and others map it, which differs for the
	 * backslash of sjis. A conversion from utf32 always maps. */
	if (!bytes_equal(c->charset, BYTES("binary")))
		put_expanded(out, " AND " SURVIVES("utf32"), &parts);
	put_expanded(out, " THEN " AS_UTF8("$V"), &parts);
	put_expanded(out,
		     has_members(c->type) ? " ELSE " BY_NUMBER " END"
					  : " ELSE " BY_BYTES " END",
		     &parts);
}

/* ---- values ---- */

static bool is_literal(struct bytes sql)
{
	const uint8_t *end = sql.data + sql.len, *p = sql.data;

	while (p < end && *p >= '0' && *p <= '9')
		p++;
	if (p == end)
		return sql.len > 0;
	p = memchr(sql.data, ' ', sql.len);
	if (sql.data[0] != '_' || !p || end - p < 5 ||
	    memcmp(p, " X'", 3) != 0 ||
	    !mysql_text_is_charset(
		    (struct bytes){ sql.data + 1, (size_t)(p - sql.data) - 1 }))
		return false;
	for (p += 3; p < end - 1; p++)
		if (hex_digit(*p) < 0)
			return false;
	return *p == '\'';
}

struct bytes mysql_text_literal(struct value v)
{
	const uint8_t *mark;
	struct bytes sql;

	if (v.type != VALUE_TEXT || v.data.len == 0)
		return BYTES("");
	mark = memchr(v.data.data, MYSQL_TEXT_MARK, v.data.len);
	if (!mark)
		return BYTES("");
	sql = (struct bytes){ mark + 1,
			      v.data.len - (size_t)(mark + 1 - v.data.data) };
	return is_literal(sql) ? sql : BYTES("");
}

struct value mysql_text_plain(struct value v)
{
	size_t n = mysql_text_literal(v).len;

	if (n > 0)
		v.data.len -= n + 1;
	return v;
}

bool mysql_text_is_too_long(const struct column *c, struct value v)
{
	return c->charset.len > 0 && v.data.len > 0 &&
	       memchr(v.data.data, MYSQL_TEXT_MARK, v.data.len) &&
	       mysql_text_literal(v).len == 0;
}

bool mysql_text_in_row(const struct table *t, const struct row *row)
{
	for (size_t i = 0; row && i < t->n_columns; i++)
		if (mysql_text_literal(row->values[i]).len > 0)
			return true;
	return false;
}

bool mysql_text_in_keys(const struct image *img)
{
	const struct table *t = img->table;

	for (size_t i = 0; t->dialect == DIALECT_MYSQL && i < img->n_rows; i++)
		for (size_t k = 0; k < t->n_key; k++)
			if (mysql_text_literal(row_key(t, &img->rows[i], k))
				    .len)
				return true;
	return false;
}
