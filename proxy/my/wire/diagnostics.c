#include "proxy/my/wire/diagnostics.h"

#include "base/decimal.h"

void mywire_diagnostics_begin(struct mywire_diagnostics *d)
{
	buf_clear(&d->rows);
	d->n_conditions = d->n_errors = 0;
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

	mywire_put_int(out, 0, 2); /* the header, and no NULLs */
	mywire_put_string(out, mywire_read_string(&r));
	mywire_put_int(out, (uint32_t)decimal_prefix(mywire_read_string(&r)),
		       4);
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
