#ifndef TESTS_RANDOM_TRAIT_H
#define TESTS_RANDOM_TRAIT_H

/*
 * The kinds of schema objects, statements and connections that schema and session
 * cases contain. Each statement carries the set of traits that it involves, so that a
 * run can report what Treaty accepted and refused for each of them.
 */

#include "base/dialect.h"

#include <stdint.h>

enum trait {
	/* schema objects */
	TRAIT_CASCADE,
	TRAIT_PARTIAL_UNIQUE,
	TRAIT_SET_NULL,
	TRAIT_INVISIBLE_COLUMN,
	TRAIT_MIXED_TYPES,
	TRAIT_EXCLUDE,
	TRAIT_CYCLE,
	TRAIT_INVISIBLE_KEY,
	TRAIT_PARTITIONS,
	TRAIT_RAISING_TRIGGER,
	TRAIT_NULLS_NOT_DISTINCT,
	TRAIT_JSON_DECIMAL,
	TRAIT_BINARY_COLLATION,
	TRAIT_WRITING_DEFAULT,
	TRAIT_UPDATE_OF,
	TRAIT_SET_DEFAULT,
	TRAIT_SELF_REFERENCE,
	TRAIT_UPDATE_CASCADE,
	TRAIT_BUILTIN_TRIGGER,
	TRAIT_WRITING_TRIGGER,
	TRAIT_ONE_WAY_TRIGGER, /* raises for the undo of what it allows */
	TRAIT_NOT_VALID,
	TRAIT_COMPOSITE_KEY,
	TRAIT_GENERATED_COLUMN,
	TRAIT_EXPRESSION_UNIQUE,
	TRAIT_DEFERRED,
	TRAIT_BINARY_KEY,
	TRAIT_KEYLESS,
	TRAIT_WRITING_VIEW,
	TRAIT_OBJECTS,
	/* statements */
	TRAIT_INSERT = TRAIT_OBJECTS,
	TRAIT_POSITIONAL_INSERT,
	TRAIT_INSERT_SELECT,
	TRAIT_REPLACE,
	TRAIT_UPSERT,
	TRAIT_CHILD_UPSERT,
	TRAIT_UPDATE,
	TRAIT_SAME_KEY,
	TRAIT_NEW_KEY,
	TRAIT_UPDATE_JOIN,
	TRAIT_DELETE,
	TRAIT_DELETE_JOIN,
	TRAIT_MERGE,
	TRAIT_WITH,
	TRAIT_SELECT,
	TRAIT_PADDED_KEY,
	TRAIT_RETURNING_OLD,
	/* connections */
	TRAIT_ONE_TRIP,
	TRAIT_OTHER_DATABASE,
	TRAIT_NO_TEMP,
	TRAIT_OVERLAP,
	/* session cases only */
	TRAIT_LOCKING_READ,
	TRAIT_PAGING,
	TRAIT_LOCKING_JOIN,
	TRAIT_SIDE_EFFECT,
	TRAIT_ROW_COUNT,
	TRAIT_WARNINGS,
	TRAIT_CLOCK,
	TRAIT_REPEATED,
	TRAIT_COLUMN_DDL,
	TRAIT_TRIGGER_DDL,
	TRAIT_CASCADE_DDL,
	TRAIT_FUNCTION_DDL,
	TRAITS
};

#define TRAIT_BIT(trait) ((uint64_t)1 << (trait))

enum server {
	SERVER_POSTGRES = 1,
	SERVER_POSTGRES_18 = 2, /* or later */
	SERVER_MARIADB = 4,
	SERVER_MYSQL = 8,
	SERVER_SQLITE = 16,
};

enum dialect server_dialect(enum server server);

const char *trait_name(enum trait trait);
/* The traits that exist on a server. */
uint64_t traits_of_server(enum server server);
/* Parses "cascade,set-null". Returns false for an unknown name. */
bool traits_parse(const char *names, uint64_t *out);

#endif
