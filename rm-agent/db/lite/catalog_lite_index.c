#include "base/bytes.h"
#include "rm-agent/db/lite/catalog_lite.h"

#include <ctype.h>

/*
 * SQLite knows the expressions of an index only as the text of its CREATE INDEX:
 *
 *   CREATE UNIQUE INDEX x ON t (lower(v) COLLATE rtrim DESC, n) WHERE n > 0
 */

struct bytes lite_next_word(struct bytes *sql)
{
	const char *p = sql->data ? (const char *)sql->data : "";
	const char *end = p + sql->len, *start;

	while (p < end && isspace((unsigned char)*p))
		p++;
	start = p;
	if (p < end && strchr("\"'`[", *p)) {
		char close = *p == '[' ? ']' : *p;

		for (p++; p < end && *p != close; p++)
			;
		p += p < end;
	} else if (p + 1 < end && p[0] == '-' && p[1] == '-') {
		while (p < end && *p != '\n')
			p++;
	} else if (p + 1 < end && p[0] == '/' && p[1] == '*') {
		const char *close =
			memmem(p + 2, (size_t)(end - p - 2), "*/", 2);

		p = close ? close + 2 : end;
	} else if (p < end && (isalnum((unsigned char)*p) || *p == '_')) {
		while (p < end && (isalnum((unsigned char)*p) || *p == '_' ||
				   (unsigned char)*p >= 0x80))
			p++;
	} else if (p < end) {
		p++;
	}
	*sql = (struct bytes){ (const uint8_t *)p, (size_t)(end - p) };
	return (struct bytes){ (const uint8_t *)start, (size_t)(p - start) };
}

/* One item of the list, without ASC and DESC; *sql goes on behind the comma or the
 * last bracket, and *last says which it was. */
static struct bytes next_item(struct bytes *sql, bool *last)
{
	struct bytes item = { sql->data, 0 };
	size_t depth = 0;

	*last = true;
	for (;;) {
		struct bytes w = lite_next_word(sql);

		if (w.len == 0 || (depth == 0 && bytes_is_nocase(w, ")")))
			return item;
		*last = depth > 0 || !bytes_is_nocase(w, ",");
		if (!*last)
			return item;
		depth += bytes_is_nocase(w, "(");
		depth -= bytes_is_nocase(w, ")");
		if (depth > 0 ||
		    (!bytes_is_nocase(w, "asc") && !bytes_is_nocase(w, "desc")))
			item.len = (size_t)(w.data + w.len - item.data);
	}
}

struct bytes lite_split_index(struct bytes sql, struct bytes *items, size_t n)
{
	struct bytes w;
	bool last;

	if (sql.len == 0)
		return sql;
	do
		w = lite_next_word(&sql);
	while (w.len > 0 && !bytes_is_nocase(w, "("));
	for (size_t i = 0; i < n; i++) {
		w = next_item(&sql, &last);
		if (items)
			items[i] = w;
	}
	do
		w = lite_next_word(&sql);
	while (w.len > 0 && !bytes_is_nocase(w, "where"));
	return sql;
}

/* A text that is the same for all values that the index takes as equal: numbers as
 * such, whatever their type. */
static void put_item(struct buf *out, struct bytes item, struct bytes collation)
{
	int n = (int)item.len;
	const char *e = (const char *)item.data, *fold = "%.*s";

	if (bytes_is_nocase(collation, "nocase"))
		fold = "lower(%.*s\n)";
	else if (bytes_is_nocase(collation, "rtrim"))
		fold = "rtrim(%.*s\n, ' ')";
	else if (!bytes_is_nocase(collation, "binary"))
		fold = "substr(%.*s\n, 1, 0)"; /* unknown: all alike */
	buf_printf(out, "CASE typeof(%.*s\n) WHEN 'null' THEN NULL ", n, e);
	buf_printf(out, "WHEN 'blob' THEN 'b' || hex(%.*s\n) ", n, e);
	buf_put_text(out, "WHEN 'text' THEN 't' || hex(");
	buf_printf(out, fold, n, e);
	buf_printf(out, "\n) ELSE printf('%%.17g', (%.*s\n) + 0.0) END", n, e);
}

/* Rows from..to are one index. */
static int put_index(struct build *b, const struct db_result *r, size_t from,
		     size_t to, struct buf *out)
{
	struct bytes *items = arena_array(b->arena, to - from, sizeof *items);
	struct bytes predicate;

	if (!items)
		return E_NOMEM;
	predicate =
		lite_split_index(db_value(r, from, 1).data, items, to - from);
	buf_put_text(out, "CASE WHEN ");
	buf_put(out, predicate.len ? predicate : BYTES("1"));
	buf_put_text(out, "\nTHEN ");
	for (size_t i = from; i < to; i++) {
		buf_put_text(out, i > from ? " || '/' || " : "");
		put_item(out, items[i - from], db_value(r, i, 2).data);
	}
	buf_put_text(out, " END");
	return buf_error(out);
}

int lite_add_derived(struct build *b, const struct db_result *r)
{
	struct catalog_derived *list =
		arena_array(b->arena, r->n_rows + 1, sizeof *list);
	size_t n = 0;
	int rc = list ? OK : E_NOMEM;

	for (size_t i = 0, to; rc == OK && i < r->n_rows; i = to) {
		struct bytes name = db_value(r, i, 0).data;
		struct buf sql;

		for (to = i + 1; to < r->n_rows; to++)
			if (!bytes_equal(db_value(r, to, 0).data, name))
				break;
		buf_init(&sql, &b->arena->as_mem);
		rc = put_index(b, r, i, to, &sql);
		list[n++] = (struct catalog_derived){ name, buf_bytes(&sql) };
	}
	b->out->derived = list;
	b->out->n_derived = rc == OK ? n : 0;
	return rc;
}
