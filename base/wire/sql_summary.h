#ifndef WIRE_SQL_SUMMARY_H
#define WIRE_SQL_SUMMARY_H

/*
 * The SQL summary of a branch: its database, its client and its statements, for operators.
 * It has names and counts, never values. The coordinator stores it as it arrives.
 *
 * It is a text of at most SQL_SUMMARY_MAX bytes, and a tab ends each field:
 *
 *   database user application { verb table rows count } [ omitted ]
 *
 * Pure.
 */

#include "base/buf.h"
#include "base/command.h"

#define SQL_SUMMARY_LINES    16
#define SQL_SUMMARY_RECALLED 64

/* All statements with one verb and table. */
struct sql_summary_line {
	struct bytes verb;
	struct bytes schema; /* may be empty; a reader finds it in .table */
	struct bytes table;
	uint64_t rows, count;
};

struct sql_summary {
	struct bytes database, user, application;
	uint64_t omitted; /* statements that no line counts */
	size_t n_lines;
	struct sql_summary_line lines[SQL_SUMMARY_LINES];
	/* For sql_summary_add_rows(): hashes of the last omitted lines, as a ring. */
	uint64_t recalled[SQL_SUMMARY_RECALLED];
};

/* Capture knows rows and no statements. Adds them to the line of their verb and table, or to
 * a new one. A line that does not fit counts as one omitted statement. The schema "public" is left out. */
void sql_summary_add_rows(struct sql_summary *s, struct sql_summary_line rows);

/* Appends the text. Long names are cut, and lines that do not fit count as omitted. */
void sql_summary_put(struct buf *out, const struct sql_summary *s);
/* Appends only the first field. A hello has one for each of its resources. */
void sql_summary_put_database(struct buf *out, struct bytes database);
/* False if the text is empty or malformed. *out borrows from it. */
bool sql_summary_read(struct sql_summary *out, struct bytes text);

#endif
