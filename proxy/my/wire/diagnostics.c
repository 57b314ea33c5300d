#include "proxy/my/wire/diagnostics.h"

#include "sqlparse/token.h"

/* ROW_COUNT() becomes (000*ROW_COUNT()+3). A column without an alias is named by
 * its expression, and these zeros identify the change there. */
#define MARK "(000*"

void mywire_diagnostics_begin(struct mywire_diagnostics *d)
{
	buf_clear(&d->rows);
	d->n_conditions = d->n_errors = 0;
	d->holds_conditions = true;
}

static bool is_error_row(struct bytes row)
{
	return bytes_has_prefix(row, BYTES("\5Error"));
}

void mywire_diagnostics_add_row(struct mywire_diagnostics *d, struct bytes row)
{
	buf_put_bytes(&d->rows, row);
	d->n_conditions++;
	d->n_errors += is_error_row(row);
}

/* As a cell of a text row. */
static void put_decimal_cell(struct buf *out, uint64_t n)
{
	uint8_t digits = 1;

	for (uint64_t rest = n; rest >= 10; rest /= 10)
		digits++;
	buf_put_u8(out, digits);
	buf_printf(out, "%llu", (unsigned long long)n);
}

void mywire_diagnostics_add_error(struct mywire_diagnostics *d,
				  const struct mywire_error *error)
{
	struct buf row;

	buf_init(&row, d->rows.mem);
	mywire_put_string(&row, BYTES("Error"));
	put_decimal_cell(&row, error->number);
	mywire_put_string(&row, error->message);
	if (buf_error(&row) == OK)
		mywire_diagnostics_add_row(d, buf_bytes(&row));
	buf_fini(&row);
}

static void put_binary_condition(struct buf *out, struct bytes text_row)
{
	struct reader r = reader_of(text_row);
	struct bytes digits;
	uint32_t code = 0;

	mywire_put_int(out, 0, 2); /* the header, and no NULLs */
	mywire_put_string(out, mywire_read_string(&r));
	digits = mywire_read_string(&r);
	for (size_t i = 0; i < digits.len; i++)
		code = code * 10 + ((uint32_t)digits.data[i] - '0');
	mywire_put_int(out, code, 4);
	mywire_put_string(out, mywire_read_string(&r));
}

void mywire_diagnostics_show(const struct mywire_diagnostics *d,
			     const struct mywire_text *show, bool binary,
			     struct buf *out)
{
	uint64_t count = show->errors_only ? d->n_errors : d->n_conditions;
	struct reader rows = reader_of(buf_bytes(&d->rows));
	struct buf row;

	buf_init(&row, out->mem);
	if (show->kind == MYWIRE_TEXT_SHOW_COUNT) {
		if (binary) {
			mywire_put_int(&row, 0, 2);
			mywire_put_int(&row, count, 8);
		} else {
			put_decimal_cell(&row, count);
		}
		buf_put_bytes(out, buf_bytes(&row));
		rows.failed = true;
	}
	for (uint64_t seen = 0; reader_left(&rows) > 0 && !rows.failed;) {
		struct bytes text = read_bytes(&rows);

		if (rows.failed || (show->errors_only && !is_error_row(text)) ||
		    seen++ < show->offset || seen - show->offset > show->limit)
			continue;
		buf_clear(&row);
		if (binary)
			put_binary_condition(&row, text);
		buf_put_bytes(out, binary ? buf_bytes(&row) : text);
	}
	buf_fini(&row);
}

/* ---- functions and variables ---- */

static bool mentions_count(struct bytes sql)
{
	const size_t n = sizeof "_count" - 1;

	for (size_t at = 0; at + n <= sql.len; at++) {
		const uint8_t *p =
			memchr(sql.data + at, '_', sql.len - at - n + 1);

		if (!p)
			return false;
		if (mywire_is_word((struct bytes){ p, n }, "_count"))
			return true;
		at = (size_t)(p - sql.data);
	}
	return false;
}

static struct bytes span_of_tokens(struct bytes sql, const struct token *first,
				   size_t n)
{
	return (struct bytes){ sql.data + first->at,
			       first[n - 1].at - first->at + first[n - 1].len };
}

/* The number of tokens from `t` on that read a held value, or 0. */
static size_t match_held_value(const struct mywire_diagnostics *d,
			       struct bytes sql, const struct token *t,
			       size_t left, int64_t *value)
{
	static const char *const scopes[] = { "@@session.", "@@local.", "@@" };
	size_t n = left > 2 && t[1].kind == T_DOT ? 3 : 1;
	struct bytes name = span_of_tokens(sql, t, n);

	if (d->holds_row_count && left > 2 && t[1].kind == T_LEFT &&
	    t[2].kind == T_RIGHT && mywire_is_word(name, "row_count")) {
		*value = d->row_count;
		return 3;
	}
	for (size_t i = 0; d->holds_conditions && i < ARRAY_LEN(scopes); i++) {
		size_t len = strlen(scopes[i]);
		struct bytes rest;

		if (name.len <= len ||
		    !mywire_is_word((struct bytes){ name.data, len },
				    scopes[i]))
			continue;
		rest = (struct bytes){ name.data + len, name.len - len };
		*value = (int64_t)d->n_conditions;
		if (mywire_is_word(rest, "warning_count"))
			return n;
		*value = (int64_t)d->n_errors;
		return mywire_is_word(rest, "error_count") ? n : 0;
	}
	return 0;
}

bool mywire_diagnostics_rewrite(const struct mywire_diagnostics *d,
				const struct sql_options *options,
				struct bytes sql, struct buf *out)
{
	struct tokens tokens;
	size_t copied = 0, n_tokens = 0;

	if ((!d->holds_conditions && !d->holds_row_count) ||
	    !mentions_count(sql))
		return false;
	if (tokens_cut(&tokens, out->mem, SQL_MYSQL, options, sql) == OK)
		n_tokens = tokens.n - 1; /* the last is T_END or T_BAD */
	for (size_t i = 0, n; i < n_tokens; i += n ? n : 1) {
		const struct token *t = &tokens.items[i];
		struct bytes read;
		int64_t value;

		n = match_held_value(d, sql, t, n_tokens - i, &value);
		if (i > 0 && t[-1].kind == T_DOT) /* a stored function */
			n = 0;
		if (n == 0)
			continue;
		read = span_of_tokens(sql, t, n);
		buf_put(out,
			(struct bytes){ sql.data + copied, t->at - copied });
		buf_put_text(out, MARK);
		buf_put(out, read);
		buf_printf(out, "+%lld)", (long long)value);
		copied = t->at + read.len;
	}
	tokens_fini(&tokens);
	if (copied > 0)
		buf_put(out,
			(struct bytes){ sql.data + copied, sql.len - copied });
	return copied > 0;
}

/* Reads up to the next `text` and skips it; or reads everything. */
static struct bytes read_until(struct reader *r, const char *text)
{
	const uint8_t *end = memmem(r->p, reader_left(r), text, strlen(text));
	struct bytes before =
		read_raw(r, end ? (size_t)(end - r->p) : reader_left(r));

	(void)read_raw(r, end ? strlen(text) : 0);
	return before;
}

void mywire_diagnostics_restore_name(struct bytes column, struct buf *out)
{
	struct reader r = reader_of(column), changed;
	struct buf name;

	for (int i = 0; i < 4; i++)
		mywire_put_string(out, mywire_read_string(&r));
	changed = reader_of(mywire_read_string(&r));
	buf_init(&name, out->mem);
	while (reader_left(&changed) > 0) {
		buf_put(&name, read_until(&changed, MARK));
		buf_put(&name, read_until(&changed, "+"));
		(void)read_until(&changed, ")");
	}
	mywire_put_string(out, buf_bytes(&name));
	buf_put(out, read_raw(&r, reader_left(&r)));
	buf_fini(&name);
}
