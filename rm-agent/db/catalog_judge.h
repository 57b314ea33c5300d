#ifndef RM_AGENT_DB_CATALOG_JUDGE_H
#define RM_AGENT_DB_CATALOG_JUDGE_H

/*
 * Decides from a table's description whether a write to it is protected, and
 * if not, for which reasons. The engine and `treaty at check` both ask here.
 *
 * A reason applies to a write if they share an event and, where the reason
 * names columns, the write touches one of them. Nothing here does I/O.
 */

#include "rm-agent/db/catalog.h"

/* What one statement, or one cascade, does to a table. */
struct catalog_write {
	unsigned events; /* of enum catalog_event */
	/* One flag per column. NULL stands for all columns. */
	const bool *assigned;  /* the UPDATE sets it */
	const bool *defaulted; /* it gets its DEFAULT */
	/* The caller images the rows that ON DELETE actions change, and judges
	 * their tables, so CATALOG_WHY_CASCADE does not apply. */
	bool follows_cascades;
	/* The caller refuses the write if a referenced value really changes, so
	 * CATALOG_WHY_UPDATE_CASCADE does not apply. */
	bool compares_referenced;
	/* The caller checks the reasons of CATALOG_AFTER on the written rows. */
	bool checks_after;
};

/* The events, plus those of their undo. */
unsigned catalog_with_undo(unsigned events);

/* Whether the reason is about this write, at least for some rows. */
bool catalog_reason_concerns(const struct catalog_table *t,
			     const struct catalog_reason *r,
			     const struct catalog_write *w);

/* Whether it refuses the write, whatever the rows are. */
bool catalog_reason_applies(const struct catalog_table *t,
			    const struct catalog_reason *r,
			    const struct catalog_write *w);

/* The worst verdict among the reasons that apply; CATALOG_OK if none does. */
enum catalog_verdict catalog_judge(const struct catalog_table *t,
				   const struct catalog_write *w);

/* The stable name of a code: "trigger", "no_key", … */
const char *catalog_code_name(enum catalog_code code);

/* Append "what; remedy", after "; " unless `out` is empty. */
void catalog_put_reason(struct buf *out, const struct catalog_reason *r);

#endif
