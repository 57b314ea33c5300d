#include "tc/cli/table.h"

#include "base/utf8.h"
#include "tc/cli/terms.h"

#define GAP      2
#define FOLD     4  /* indents what did not fit into a line */
#define LAST_MIN 30 /* columns of the terminal, for the last one */

/* How a table is laid out. */
struct layout {
	size_t widths[COLUMNS_MAX];
	bool folds[COLUMNS_MAX]; /* it begins a line of its own */
};

void table_init(struct table *t, struct cli *c, const char *const *heads,
		size_t columns)
{
	REQUIRE(columns > 0 && columns <= COLUMNS_MAX);
	*t = (struct table){ .cli = c, .columns = columns };
	memcpy(t->heads, heads, columns * sizeof *heads);
}

static void table_grow(struct table *t)
{
	size_t rows = t->cap / t->columns, more = rows ? rows * 2 : 16;
	struct bytes *cells =
		arena_array(&t->cli->arena, more * t->columns, sizeof *cells);
	enum paint *paints = arena_array(&t->cli->arena, more, sizeof *paints);

	if (rows > 0) {
		memcpy(cells, t->cells, t->n_cells * sizeof *cells);
		memcpy(paints, t->paints, rows * sizeof *paints);
	}
	t->cells = cells;
	t->paints = paints;
	t->cap = more * t->columns;
}

void table_cell(struct table *t, struct bytes text)
{
	struct buf safe;

	if (t->n_cells == t->cap)
		table_grow(t);
	buf_init(&safe, &t->cli->arena.as_mem);
	put_safe(&safe, text);
	if (t->note.len > 0 &&
	    (t->cli->width > 0 || (t->n_cells + 1) % t->columns == 0)) {
		buf_put_text(&safe, text.len > 0 ? " (" : "(");
		put_safe(&safe, t->note);
		buf_put_char(&safe, ')');
		t->note.len = 0;
	}
	t->cells[t->n_cells++] = buf_bytes(&safe);
}

void table_noted(struct table *t, struct bytes text, struct bytes note)
{
	t->note = note;
	table_cell(t, text);
}

void table_xid(struct table *t, struct bytes xid, struct bytes label)
{
	if (t->cli->width > 0 && label.len > 0)
		table_noted(t, label, xid);
	else
		table_cell(t, xid);
}

void table_count(struct table *t, uint64_t n)
{
	table_cell(t,
		   bytes_of(cli_format(t->cli, "%llu", (unsigned long long)n)));
}

void table_span(struct table *t, uint64_t ms)
{
	struct buf text;

	buf_init(&text, &t->cli->arena.as_mem);
	put_span(&text, ms);
	table_cell(t, buf_bytes(&text));
}

void table_row_paint(struct table *t, enum paint paint)
{
	if (t->n_cells > 0)
		t->paints[(t->n_cells - 1) / t->columns] = paint;
}

static size_t column_width(const struct table *t, size_t column)
{
	size_t width = text_width(bytes_of(t->heads[column]));

	for (size_t i = column; i < t->n_cells; i += t->columns) {
		size_t w = text_width(t->cells[i]);

		if (w > width)
			width = w;
	}
	return width;
}

void put_cut(struct buf *out, struct bytes text, size_t width)
{
	size_t used = 0;

	if (text_width(text) <= width) {
		buf_put(out, text);
		return;
	}
	while (text.len > 0) {
		uint32_t code;
		size_t n = utf8_decode(text, &code);
		struct bytes one = { text.data, n ? n : 1 };

		used += text_width(one);
		if (used + 1 > width)
			break;
		buf_put(out, one);
		text.data += one.len;
		text.len -= one.len;
	}
	buf_put_text(out, "\xe2\x80\xa6");
}

static void put_blanks(struct buf *out, size_t n)
{
	while (n-- > 0)
		buf_put_char(out, ' ');
}

static void lay_out(const struct table *t, struct layout *l)
{
	size_t at = t->indent, last = t->columns - 1, edge = t->cli->width;

	for (size_t i = 0; i < t->columns; i++) {
		size_t need = l->widths[i] = column_width(t, i);

		if (i == last && need > LAST_MIN)
			need = LAST_MIN;
		l->folds[i] = i > 0 && edge > 0 && !t->flat && at + need > edge;
		if (l->folds[i])
			at = t->indent + FOLD;
		at += l->widths[i] + GAP;
	}
}

static void put_last(const struct table *t, struct bytes cell, size_t at)
{
	size_t room = t->cli->width > at ? t->cli->width - at : 0;

	if (t->cli->width == 0)
		buf_put(&t->cli->out, cell);
	else
		put_cut(&t->cli->out, cell, room > LAST_MIN ? room : LAST_MIN);
}

/* Without the blanks at its end; false: nothing else is in it. */
static bool end_line(struct buf *out, size_t begin)
{
	while (out->len > begin && out->data[out->len - 1] == ' ')
		out->len--;
	return out->len > begin;
}

static void print_row(const struct table *t, const struct bytes *cells,
		      const struct layout *l)
{
	struct buf *out = &t->cli->out;
	size_t at = t->indent, last = t->columns - 1;
	size_t row = out->len, begin = row;

	put_blanks(out, at);
	for (size_t i = 0; i <= last; i++) {
		if (l->folds[i]) {
			if (end_line(out, begin))
				buf_put_char(out, '\n');
			begin = out->len;
			at = t->indent + FOLD;
			put_blanks(out, at);
		}
		if (i == last)
			break;
		buf_put(out, cells[i]);
		put_blanks(out, l->widths[i] - text_width(cells[i]) + GAP);
		at += l->widths[i] + GAP;
	}
	put_last(t, cells[last], at);
	if (!end_line(out, begin) && begin > row)
		out->len--; /* the newline in front of an empty line */
}

void table_print(struct table *t)
{
	struct cli *c = t->cli;
	struct bytes heads[COLUMNS_MAX];
	struct layout l;

	for (size_t i = 0; i < t->columns; i++)
		heads[i] = bytes_of(t->heads[i]);
	lay_out(t, &l);
	paint(c, PAINT_BOLD);
	print_row(t, heads, &l);
	paint(c, PAINT_PLAIN);
	buf_put_char(&c->out, '\n');
	for (size_t i = 0; i + t->columns <= t->n_cells; i += t->columns) {
		enum paint row = t->paints[i / t->columns];

		if (row != PAINT_PLAIN)
			paint(c, row);
		print_row(t, &t->cells[i], &l);
		if (row != PAINT_PLAIN)
			paint(c, PAINT_PLAIN);
		buf_put_char(&c->out, '\n');
	}
}

/* A wider column in front would push the status off the line. */
#define LEADING_WIDTH_MAX 40

static void move_to_front(struct table *t, const char *head)
{
	const char **heads = t->heads;
	size_t column = 0, width = 0;

	while (column < t->columns && strcmp(heads[column], head) != 0)
		column++;
	if (column == t->columns)
		return;
	for (size_t i = column; i < t->n_cells; i += t->columns)
		if (text_width(t->cells[i]) > width)
			width = text_width(t->cells[i]);
	if (width == 0 || width > LEADING_WIDTH_MAX)
		return;
	memmove(heads + 1, heads, column * sizeof *heads);
	heads[0] = head;
	for (size_t i = 0; i + t->columns <= t->n_cells; i += t->columns) {
		const struct bytes cell = t->cells[i + column];

		memmove(&t->cells[i + 1], &t->cells[i], column * sizeof cell);
		t->cells[i] = cell;
	}
}

void table_print_transactions(struct table *t)
{
	if (t->cli->width > 0) {
		move_to_front(t, "MACHINE");
		move_to_front(t, "NAME");
		move_to_front(t, "KEY");
	}
	table_print(t);
}

/* ---- tables of JSON objects ---- */

void cell_text(struct table *t, const cJSON *row, const char *member)
{
	table_cell(t, json_string(row, member));
}

void cell_count(struct table *t, const cJSON *row, const char *member)
{
	table_count(t, json_count(row, member));
}

void cell_span(struct table *t, const cJSON *row, const char *member)
{
	table_span(t, json_count(row, member));
}

void cell_resource(struct table *t, const cJSON *row, const char *member)
{
	table_noted(t, json_string(row, member), json_string(row, "database"));
}

void cell_status(struct table *t, const cJSON *row, const char *member)
{
	table_noted(t, json_string(row, member),
		    bytes_of(terms_forced_end(row)));
}

void table_init_columns(struct table *t, struct cli *c,
			const struct table_column *columns, size_t n)
{
	REQUIRE(n > 0 && n <= COLUMNS_MAX);
	*t = (struct table){ .cli = c, .columns = n, .of = columns };
	for (size_t i = 0; i < n; i++)
		t->heads[i] = columns[i].head;
}

void table_add_row(struct table *t, const cJSON *row)
{
	for (size_t i = 0; i < t->columns; i++)
		t->of[i].cell(t, row, t->of[i].member);
}

void print_table(struct cli *c, const struct table_column *columns, size_t n,
		 const cJSON *rows, enum paint (*paint_of)(const cJSON *row))
{
	const cJSON *row;
	struct table t;

	table_init_columns(&t, c, columns, n);
	cJSON_ArrayForEach(row, rows)
	{
		table_add_row(&t, row);
		if (paint_of)
			table_row_paint(&t, paint_of(row));
	}
	table_print(&t);
}
