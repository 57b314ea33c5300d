#ifndef TC_CLI_TABLE_H
#define TC_CLI_TABLE_H

/*
 * Text in columns, as wide as the terminal.
 */

#include "tc/cli/client.h"
#include "tc/cli/say.h"

#define COLUMNS_MAX 16

/* As much as fits into so many columns, with an ellipsis if that is not all. */
void put_cut(struct buf *out, struct bytes text, size_t width);

struct table {
	struct cli *cli;
	const char *heads[COLUMNS_MAX];
	size_t columns;
	const struct table_column *of; /* NULL after table_init() */
	size_t indent;
	bool flat;           /* a line a row, however long */
	struct bytes *cells; /* row by row */
	enum paint *paints;  /* of a row */
	struct bytes note;   /* for the end of the current row */
	size_t n_cells;
	size_t cap;
};

void table_init(struct table *t, struct cli *c, const char *const *heads,
		size_t columns);
/* The next cell, safe and copied; rows fill up from left to right. */
void table_cell(struct table *t, struct bytes text);
/* A cell with a note in brackets, unless that is empty; one per row. In a pipe the note goes
 * to the end of the row, because scripts count columns. */
void table_noted(struct table *t, struct bytes text, struct bytes note);
/* An xid. At a terminal it follows the label, a business key or name, unless that is empty. */
void table_xid(struct table *t, struct bytes xid, struct bytes label);
void table_count(struct table *t, uint64_t n);
/* As put_span() writes it. */
void table_span(struct table *t, uint64_t ms);
/* Of the row whose cell came last. */
void table_row_paint(struct table *t, enum paint paint);
/* Columns as wide as they must be. Where the terminal is too narrow for them a
 * row goes on in the next line, indented; the last column is cut at the edge. */
void table_print(struct table *t);

/* The same for a list of transactions. At a terminal the business key and the name come first;
 * in a pipe the xid does, because scripts count columns. */
void table_print_transactions(struct table *t);

/* ---- tables of JSON objects, declared with one row for each column ---- */

/* Adds the cell for an object's member. One that reads several members ignores `member`. */
typedef void cell_fn(struct table *t, const cJSON *row, const char *member);

struct table_column {
	const char *head, *member;
	cell_fn *cell;
};

cell_fn cell_text, cell_count, cell_span;
/* With its "database" as a note. */
cell_fn cell_resource;
/* With the note of terms_forced_end(). */
cell_fn cell_status;

void table_init_columns(struct table *t, struct cli *c,
			const struct table_column *columns, size_t n);
void table_add_row(struct table *t, const cJSON *row);

/* Prints a whole array. `paint_of` gives each row's colour, and may be NULL. */
void print_table(struct cli *c, const struct table_column *columns, size_t n,
		 const cJSON *rows, enum paint (*paint_of)(const cJSON *row));

#endif
