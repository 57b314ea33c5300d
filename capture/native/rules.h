#ifndef CAPTURE_NATIVE_RULES_H
#define CAPTURE_NATIVE_RULES_H

/*
 * A table's locks, as a comment in its row trigger describes them (native/rules.sql).
 */

#include "capture/native/session.h"

#pragma GCC visibility push(hidden)

#define ROW_TRIGGER_NAME "treaty_capture_needs_0_5"

enum { RULES_MAX = 128, RULE_COLUMNS_MAX = 15, TAGS_MAX = 3 };

/* Indexes into a slot's values. */
struct columns {
	int16 n, at[RULE_COLUMNS_MAX];
};

/* As lock_sql(). Without columns, only PL/pgSQL can compute it. */
struct lock {
	int64 seed;
	bool is_odd;
	struct columns columns;
};

enum rule_kind { RULE_NEEDS, RULE_HOLDS, RULE_SEEKS };

/* A row of lock_rules(), or of sought_keys(). */
struct rule {
	enum rule_kind kind;
	bool is_of_new;
	struct columns columns;
	struct lock lock;
};

/* Which of the settings of image() matter for a table's types. */
enum image_settings { IMAGE_FIXED, IMAGE_HAS_TIMES, IMAGE_ANY };

struct rules {
	struct columns key, unique, tagged;
	int64 layout; /* see reads/tags.sql */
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

/* A copy in the current memory context, or NULL if PL/pgSQL must serve the table. */
struct rules *rules_dup(Relation table);

/* The row has all its values deformed. False if one of the lock's is NULL. */
bool lock_compute(const struct lock *lock, const TupleTableSlot *row,
		  int64 *value);

/* As treaty_at.tag_of(), for a value that is not NULL. */
int64 tag_of(Datum value, Oid type, int64 layout);

/* As changed_sql(). */
bool columns_differ(const struct columns *columns, const TupleTableSlot *old,
		    const TupleTableSlot *new);

#pragma GCC visibility pop

#endif
