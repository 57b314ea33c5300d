#include "tests/random/trait.h"

#include <string.h>

enum {
	PG = SERVER_POSTGRES | SERVER_POSTGRES_18,
	MY = SERVER_MARIADB | SERVER_MYSQL,
	ALL = PG | MY | SERVER_SQLITE,
};

static const struct {
	const char *name;
	unsigned servers;
} traits[TRAITS] = {
	[TRAIT_CASCADE] = { "cascade", ALL },
	[TRAIT_PARTIAL_UNIQUE] = { "partial-unique", ALL },
	[TRAIT_SET_NULL] = { "set-null", ALL },
	[TRAIT_INVISIBLE_COLUMN] = { "invisible-column", MY },
	[TRAIT_MIXED_TYPES] = { "mixed-types", ALL },
	[TRAIT_EXCLUDE] = { "exclude", PG },
	[TRAIT_CYCLE] = { "cycle", ALL },
	[TRAIT_INVISIBLE_KEY] = { "invisible-key", SERVER_MYSQL },
	[TRAIT_PARTITIONS] = { "partitions", PG },
	[TRAIT_RAISING_TRIGGER] = { "raising-trigger", ALL },
	[TRAIT_NULLS_NOT_DISTINCT] = { "nulls-not-distinct", PG },
	[TRAIT_JSON_DECIMAL] = { "json-decimal", MY },
	[TRAIT_BINARY_COLLATION] = { "binary-collation", ALL },
	[TRAIT_WRITING_DEFAULT] = { "writing-default", PG },
	[TRAIT_UPDATE_OF] = { "update-of", PG | SERVER_SQLITE },
	[TRAIT_SET_DEFAULT] = { "set-default", ALL },
	[TRAIT_SELF_REFERENCE] = { "self-reference", ALL },
	[TRAIT_UPDATE_CASCADE] = { "update-cascade", ALL },
	[TRAIT_BUILTIN_TRIGGER] = { "builtin-trigger", PG },
	[TRAIT_WRITING_TRIGGER] = { "writing-trigger", ALL },
	[TRAIT_ONE_WAY_TRIGGER] = { "one-way-trigger", ALL },
	[TRAIT_NOT_VALID] = { "not-valid", PG },
	[TRAIT_COMPOSITE_KEY] = { "composite-key", ALL },
	[TRAIT_GENERATED_COLUMN] = { "generated-column", ALL },
	[TRAIT_EXPRESSION_UNIQUE] = { "expression-unique", ALL },
	[TRAIT_DEFERRED] = { "deferred", PG | SERVER_SQLITE },
	[TRAIT_BINARY_KEY] = { "binary-key", MY },
	[TRAIT_KEYLESS] = { "keyless", ALL },
	[TRAIT_WRITING_VIEW] = { "writing-view", PG | MY },
	[TRAIT_INSERT] = { "insert", ALL },
	[TRAIT_POSITIONAL_INSERT] = { "positional-insert", ALL },
	[TRAIT_INSERT_SELECT] = { "insert-select", ALL },
	[TRAIT_REPLACE] = { "replace", MY | SERVER_SQLITE },
	[TRAIT_UPSERT] = { "upsert", ALL },
	[TRAIT_CHILD_UPSERT] = { "child-upsert", ALL },
	[TRAIT_UPDATE] = { "update", ALL },
	[TRAIT_SAME_KEY] = { "same-key", ALL },
	[TRAIT_NEW_KEY] = { "new-key", ALL },
	[TRAIT_UPDATE_JOIN] = { "update-join", ALL },
	[TRAIT_DELETE] = { "delete", ALL },
	[TRAIT_DELETE_JOIN] = { "delete-join", ALL },
	[TRAIT_MERGE] = { "merge", SERVER_POSTGRES_18 },
	[TRAIT_WITH] = { "with", PG },
	[TRAIT_SELECT] = { "select", ALL },
	[TRAIT_PADDED_KEY] = { "padded-key", PG },
	[TRAIT_RETURNING_OLD] = { "returning-old", SERVER_POSTGRES_18 },
	[TRAIT_ONE_TRIP] = { "one-trip", PG },
	[TRAIT_OTHER_DATABASE] = { "other-database", MY },
	[TRAIT_NO_TEMP] = { "no-temp", PG },
	[TRAIT_OVERLAP] = { "overlap", ALL },
	[TRAIT_LOCKING_READ] = { "locking-read", PG | MY },
	[TRAIT_PAGING] = { "paging", PG | MY },
	[TRAIT_LOCKING_JOIN] = { "locking-join", PG | MY },
	[TRAIT_SIDE_EFFECT] = { "side-effect", PG | MY },
	[TRAIT_ROW_COUNT] = { "row-count", MY | SERVER_SQLITE },
	[TRAIT_WARNINGS] = { "warnings", MY },
	[TRAIT_CLOCK] = { "clock", ALL },
	[TRAIT_REPEATED] = { "repeated", ALL },
	[TRAIT_COLUMN_DDL] = { "column-ddl", ALL },
	[TRAIT_TRIGGER_DDL] = { "trigger-ddl", ALL },
	[TRAIT_CASCADE_DDL] = { "cascade-ddl", ALL },
	[TRAIT_FUNCTION_DDL] = { "function-ddl", PG | MY },
};

enum dialect server_dialect(enum server server)
{
	if (server == SERVER_SQLITE)
		return DIALECT_SQLITE;
	return (unsigned)server & PG ? DIALECT_POSTGRES : DIALECT_MYSQL;
}

const char *trait_name(enum trait trait)
{
	return traits[trait].name;
}

uint64_t traits_of_server(enum server server)
{
	uint64_t set = 0;

	for (unsigned t = 0; t < TRAITS; t++)
		if (traits[t].servers & (unsigned)server)
			set |= TRAIT_BIT(t);
	return set;
}

bool traits_parse(const char *names, uint64_t *out)
{
	uint64_t set = 0;

	while (*names) {
		size_t len = strcspn(names, ",");
		unsigned t = 0;

		while (t < TRAITS && (strlen(traits[t].name) != len ||
				      memcmp(traits[t].name, names, len) != 0))
			t++;
		if (t == TRAITS)
			return false;
		set |= TRAIT_BIT(t);
		names += len + (names[len] == ',');
	}
	*out = set;
	return true;
}
