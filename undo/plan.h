#ifndef UNDO_PLAN_H
#define UNDO_PLAN_H

/*
 * The inside of a plan; see undo/compensate.h for what it does.
 *
 *   reading --plan_read_done() of the last read--> read
 *   read    --plan_check() says OK---------------> checked
 *
 * Invariants
 *   I1  a subject is one row (table and key); each is in the map once
 *   I2  a subject's touches are in the order of execution, one for an item
 *   I3  subjects that no item really changed are idle: not read, not written
 *   I4  nothing is written before every subject that is not idle has a
 *       verdict and none is dirty
 */

#include "base/map.h"
#include "undo/compensate.h"
#include "undo/sql.h"

#define SHOWN_MAX 100 /* dirty rows in a difference */
/* A database may refuse longer messages than 16 MB; values come on top. */
#define BATCH_BYTES ((size_t)1 << 20)

enum plan_state { PLAN_READING, PLAN_READ, PLAN_CHECKED };

enum verdict {
	VERDICT_NONE,  /* idle, or not judged yet */
	VERDICT_UNDO,  /* as the branch left it */
	VERDICT_DONE,  /* nothing to undo */
	VERDICT_DIRTY, /* changed from outside */
	/* An operator decided: */
	VERDICT_REPAIR, /* first put back what the branch left, then undo */
	VERDICT_SET     /* write .target once */
};

/* What one item did to one row. */
struct touch {
	struct touch *next; /* the same row, a later item */
	struct subject *subject;
	size_t item;
	const struct row *before; /* NULL: it was not there */
	const struct row *after;
	bool repair; /* no item did it: from now (after) to last->after */
};

struct subject {
	struct map_node node;
	size_t table;
	const struct row *key;   /* any row with its key */
	struct row_stack *stack; /* without a key: see plan_keyless.c */
	int64_t position;
	struct touch *first;
	struct touch *last;
	bool idle;
	enum verdict verdict;
	const char *reason;    /* of a dirty one */
	bool stray;            /* a row with another spelling answered */
	const struct row *now; /* NULL: it is not there */
	bool interleaved;      /* see plan_take_verdict() */
	bool restored; /* dirty, and the branch's columns have their old values */
	bool rebased, accepted, recomputed; /* for plan_put_notes() */
	/* VERDICT_SET: */
	const struct row *target; /* NULL: it shall not be there */
	const bool *given;        /* columns to insert; NULL: all */
	/* The given columns whose values the row is not known to have held; NULL: none. */
	const bool *typed;
};

struct touches {
	struct touch **list; /* rows before in their order, then new rows */
	size_t n;
	size_t table;
};

/* The arguments of plan_advance(). */
struct plan_advance {
	plan_advance_fn *choose;
	void *ctx;
};

struct plan_table {
	const struct table *was;
	bool overriding;
	bool primary;                     /* see plan_use_primary() */
	bool unstable;                    /* see plan_distrust_rowids() */
	bool columns_offered, by_columns; /* see plan_offer_columns() */
	struct plan_advance *advances;    /* beside the columns, or NULL */
	const char *doubt;                /* see plan_doubt_table() */
	struct subject **subjects; /* not idle, in order of first touch */
	size_t n;
	size_t read; /* so many of them are asked for or read */
};

struct plan {
	struct arena *arena;
	const struct record *record;
	enum plan_state state;
	struct map subjects, stacks;
	struct plan_table *tables;
	struct touches *items; /* record->n_items, then repairs by table */
	struct sql sql;
	const struct row **rows; /* of the statement being made */
	const struct row **from; /* an UPDATE: what they are before */
	size_t cap_rows;
	bool may_recompute;
	bool no_memory; /* while judging; plan_check() reports it */

	/* reading */
	size_t table; /* being read */
	size_t batch; /* so many subjects behind tables[table].read */
	bool asked;
	struct row *strays;
	size_t n_strays;

	/* writing: what comes next */
	size_t item;        /* items[item - 1] */
	int group;          /* enum group */
	bool updates_first; /* the first two groups change places */
	size_t touch;       /* list[touch - 1] */
};

/* The row with this key, or NULL. */
struct subject *plan_find(const struct plan *p, size_t table,
			  const struct row *key);
/* How many items there are, with the repairs. */
size_t plan_items(const struct plan *p);
/* Give a verdict to every subject that is not idle. */
void plan_judge(struct plan *p);
/* If no row has anything to restore, makes the plan write nothing. */
void plan_skip_detours(struct plan *p);
/* Whether every touch starts where the one before it ended. */
bool plan_is_chain(const struct table *t, const struct subject *s);
/* Whether the branch only updated the row, and the columns that it changed are as in `image`. */
bool plan_columns_match(const struct plan *p, const struct subject *s,
			const struct row *image);
/* For such a row: gives the other columns of its images their present values. E_NOMEM. */
MUST_CHECK int plan_rebase(struct plan *p, struct subject *s);
/* The row `to` of an UPDATE, with the values that plan_advance() chooses. NULL: out of memory. */
const struct row *plan_advanced_row(struct plan *p, const struct subject *s,
				    const struct row *to);
/* Reverts the branch's change of the `given` columns in `values`, which start as the present
 * row's. E_INVALID: one of them cannot be computed. E_NOMEM. */
MUST_CHECK int plan_give_back(struct plan *p, const struct subject *s,
			      const bool *given, struct value *values);
/* Whether a report of dirty rows has this one. */
bool plan_is_listed(const struct subject *s);
/* Changes when a dirty row changes, or when another row becomes dirty. */
uint64_t plan_dirty_fingerprint(const struct plan *p);
/* Of a dirty row: ,"back":{…} (compensate.h). Unless "back" has exactly the numeric
 * columns that the branch changed, "back_numeric" follows with those; false stands
 * for a value that cannot be computed. */
void plan_put_back(struct buf *out, const struct table *t,
		   const struct subject *s);
/* Whether a collation may take two texts as equal: but for blanks at the end and
 * the case of ASCII. plan_fold() takes the case from a byte. */
bool plan_looks_alike(struct bytes a, struct bytes b);
struct bytes plan_trimmed(struct bytes b);
uint8_t plan_fold(uint8_t c);
/* Room for n pointers in p->rows. False: no memory. */
bool plan_reserve_rows(struct plan *p, size_t n);

/* NULL: out of memory. */
struct touch *plan_add_touch(struct plan *p, struct subject *s, size_t item);

/* ---- tables without a key; the codes are OK and E_NOMEM ---- */

MUST_CHECK int plan_add_copies(struct plan *p, size_t item);
/* Makes the next read in p->sql. It covers *n subjects. */
MUST_CHECK int plan_select_copies(struct plan *p, const struct plan_table *t,
				  size_t *n);
void plan_count_copy(struct plan *p, const struct row *row);
void plan_judge_copy(struct subject *s);
/* Makes all rows of an UPDATE dirty if one is: undoing only half of a row's change would
 * lose or double the row. */
void plan_spread_dirt(struct plan *p);
/* The id by which an operator names a copy, and the copy for an id, or NULL. */
uint64_t plan_copy_id(const struct plan *p, const struct subject *s);
struct subject *plan_find_copy(const struct plan *p, size_t table, uint64_t id);
/* NULL unless the branch has written every present copy of the row. */
struct subject *plan_oldest_copy(const struct plan *p, size_t table,
				 const struct row *row);
/* Whether other copies may have to stay when the undo deletes this one. */
bool plan_keeps_copies(const struct subject *s);

#endif
