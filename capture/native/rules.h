#ifndef CAPTURE_NATIVE_RULES_H
#define CAPTURE_NATIVE_RULES_H

/*
 * A table's lock rules: which global locks a write of a row needs and holds. PL/pgSQL
 * derives them from the table's constraints, and writes them into a comment in the row
 * trigger's source; native/rules.sql has the format. C parses that comment instead of
 * reading the constraints itself, so the two forms cannot disagree about a table.
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

/* Must equal the name that capture's SQL gives each table's row trigger. */
#define ROW_TRIGGER_NAME "treaty_capture_needs_0_5"

/*
 * A table with more rules, or a rule with more columns, is left to PL/pgSQL. TAGS_MAX
 * must agree with reads/tags.sql.
 */
enum { RULES_MAX = 128, RULE_COLUMNS_MAX = 15, TAGS_MAX = 3 };

/* A list of columns, as 0-based indexes into a slot's values. */
struct columns {
	int16 n, at[RULE_COLUMNS_MAX];
};

/*
 * How to compute a lock from a row, as treaty_at.lock_sql() does. `seed` stands for the
 * lock's purpose and table. An odd lock needs a claim when it is held. Without columns,
 * only PL/pgSQL can compute the lock.
 */
struct lock {
	int64 seed;
	bool is_odd;
	struct columns columns;
};

/*
 * A write waits for a lock that it needs, and keeps a lock that it holds. A rule that
 * seeks has no lock: an INSERT looks for a rival that has removed the key in its columns.
 */
enum rule_kind { RULE_NEEDS, RULE_HOLDS, RULE_SEEKS };

/*
 * A row of lock_rules(), or of sought_keys(). It is about the new row if `is_of_new`, and
 * otherwise about the old one. It applies to an UPDATE only if one of `columns` changes.
 */
struct rule {
	enum rule_kind kind;
	bool is_of_new;
	struct columns columns;
	struct lock lock;
};

/*
 * Which settings can change the text of a table's rows: none, those for dates and times,
 * or any of treaty_at.image().
 */
enum image_settings { IMAGE_FIXED, IMAGE_HAS_TIMES, IMAGE_ANY };

struct rules {
	/* The primary key, the columns of all unique indexes, and the columns with a tag. */
	struct columns key, unique, tagged;
	int64 layout; /* names the tagged columns; see reads/tags.sql */
	struct lock row_lock;
	enum image_settings settings;
	bool has_generated;     /* so C makes no image */
	bool knows_indexes;     /* false during a concurrent build */
	bool has_plain_indexes; /* each unique one is a B-tree of columns */
	int n_rules;
	struct rule rules[FLEXIBLE_ARRAY_MEMBER];
};

void rules_init(void);

/* The table's row trigger, or NULL if it is not captured. */
const Trigger *rules_trigger(Relation table);

/*
 * A copy of the table's rules in the current memory context, or NULL if PL/pgSQL must
 * serve the table. The caller must have a lock on the table.
 */
struct rules *rules_dup(Relation table);

/*
 * Raises an error unless slot_getallattrs() has filled the slot's arrays. They could otherwise
 * have an earlier row's values, and a lock or an image of those would be silently wrong.
 */
void require_deformed(const TupleTableSlot *row);

/*
 * Computes a lock of a row whose values are all deformed. False if one of the lock's
 * columns is NULL, so that the row has no such lock.
 */
bool lock_compute(const struct lock *lock, const TupleTableSlot *row,
		  int64 *value);

/*
 * The tag of a value that is not NULL: the hash of its text. Keep it equal to
 * treaty_at.tag_of().
 */
int64 tag_of(Datum value, Oid type, int64 layout);

/*
 * True if an UPDATE has changed the bytes of one of these columns. Keep it equal to
 * treaty_at.changed_sql().
 */
bool columns_differ(const struct columns *columns, const TupleTableSlot *old,
		    const TupleTableSlot *new);

#pragma GCC visibility pop

#endif
