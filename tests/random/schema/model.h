#ifndef TESTS_RANDOM_SCHEMA_MODEL_H
#define TESTS_RANDOM_SCHEMA_MODEL_H

/*
 * The generator's description of a random schema: a few tables with foreign
 * keys, unique constraints and triggers.
 *
 * Each column has a short list of values, and a row is a list of positions in
 * those lists. The same position in a foreign key and in the column that it
 * references is the same value to the database, even if the types differ.
 */

#include "base/buf.h"
#include "tests/random/case.h"
#include "tests/random/dice.h"

enum {
	MODEL_TABLES = 5,
	MODEL_COLUMNS = 20,
	MODEL_LINKS = 3, /* of one table */
	MODEL_VALUES = 8,
	MODEL_NULL = MODEL_VALUES, /* the position of NULL */
	MODEL_SEEDED = 6,          /* later positions start without a row */
	MODEL_PARENTS = 4,         /* later positions start without children */
	MODEL_PARTITION_A =
		3, /* earlier positions are in the first partition */
};

struct model_column {
	char name[12];
	const char *type;
	const char *values; /* "a~b~c" */
	const char *clause; /* DEFAULT or GENERATED …, or NULL */
	bool not_null, invisible, generated;
	bool follows; /* second column of a composite key or foreign key */
	bool first_value_is_default;
};

enum model_action {
	ACTION_NONE,
	ACTION_RESTRICT,
	ACTION_CASCADE,
	ACTION_SET_NULL,
	ACTION_SET_DEFAULT,
};

/* A foreign key of n adjacent columns. */
struct model_link {
	unsigned column, n;
	unsigned parent, parent_column;
	enum model_action on_delete, on_update;
	bool deferred;
	bool from_partition, to_partition;
	uint64_t traits;
};

enum model_unique {
	UNIQUE_NONE,
	UNIQUE_PLAIN,
	UNIQUE_WITH_LINK, /* of code and the first foreign key */
	UNIQUE_PARTIAL,
	UNIQUE_EXPRESSION,
	UNIQUE_NULLS_NOT_DISTINCT,
	UNIQUE_EXCLUDE,
};

enum model_trigger {
	TRIGGER_NONE,
	TRIGGER_CHECKS_NEW,    /* on INSERT and UPDATE, like a CHECK */
	TRIGGER_CHECKS_UPDATE, /* existing rows may violate it */
	TRIGGER_ONLY_UPWARDS,
	TRIGGER_KEEPS_ROW, /* raises on the DELETE of some rows */
	TRIGGER_LOGS_INSERT,
	TRIGGER_LOGS_UPDATE,
	TRIGGER_LOGS_DELETE,
	TRIGGER_LOGS_STATE, /* UPDATE OF state */
	TRIGGER_TSVECTOR,
	TRIGGER_SUPPRESSES,
};

struct model_key_type;

/* Table i is called ti. Its first n_key columns identify a row. */
struct model_table {
	unsigned number;
	struct model_column columns[MODEL_COLUMNS];
	unsigned n_columns, n_key;
	unsigned
		state; /* the column of UPDATE OF triggers and joined updates */
	const struct model_key_type *key_type;
	bool serial;     /* the database generates id */
	bool no_primary; /* the key is not declared */
	bool invisible_first;
	struct model_link links[MODEL_LINKS];
	unsigned n_links;
	enum model_unique unique;
	enum model_trigger trigger;
	bool trigger_on_partition;
	unsigned rows[MODEL_SEEDED][MODEL_COLUMNS]; /* see seed_write() */
	unsigned variant; /* picks among equivalent spellings */
	uint64_t traits;
};

struct model {
	enum server server;
	enum dialect dialect;
	uint64_t allowed;    /* traits */
	enum trait featured; /* more likely than usual */
	struct model_table tables[MODEL_TABLES];
	unsigned n_tables;
	bool writing_view;
	bool captured;
};

void model_draw(struct model *m, const struct case_source *source,
		uint64_t number);

static inline bool model_has(const struct model_table *t, enum trait trait)
{
	return t->traits & TRAIT_BIT(trait);
}

/* Whether to use a trait here: with a chance of one in n if it is allowed. */
bool model_wants(const struct model *m, struct dice *d, enum trait trait,
		 unsigned n);
/* The position of a column, or MODEL_COLUMNS. */
unsigned model_column_of(const struct model_table *t, const char *name);
/* The SQL of a column's value at a position. */
struct bytes model_value(const struct model_column *c, unsigned position);

#endif
