#include "rm-agent/db/value_rule.h"

int value_rule_begin(struct build *b, enum value_role role, struct bytes schema,
		     struct bytes table, size_t room)
{
	size_t n = b->out->n_rules;
	struct value_rule *rules =
		build_grow(b, b->out->rules, n, sizeof *rules);
	struct value_part *parts =
		arena_array(b->arena, room + 1, sizeof *parts);

	if (!rules || !parts)
		return E_NOMEM;
	rules[n] = (struct value_rule){ role, schema, table, parts, 0 };
	b->out->rules = rules;
	b->out->n_rules = n + 1;
	return OK;
}

void value_rule_part(struct build *b, struct bytes name, size_t column,
		     enum value_match match)
{
	struct value_rule *rule = (struct value_rule *)(uintptr_t)&b->out
					  ->rules[b->out->n_rules - 1];
	struct value_part *parts = (struct value_part *)(uintptr_t)rule->parts;

	/* The column was added after the others were read; the probe notices. */
	if (column < b->table->n_columns)
		parts[rule->n++] = (struct value_part){ name, column, match };
}

int value_rule_begin_link(struct build *b, const struct catalog_link *link)
{
	if (link->refers)
		return value_rule_begin(b, ROLE_REFERS, link->schema,
					link->name, link->n);
	return value_rule_begin(b, ROLE_OWNS, b->table->schema, b->table->name,
				link->n);
}

void value_rule_link_part(struct build *b, const struct catalog_link *link,
			  size_t i, enum value_match match)
{
	size_t ours = link->ours[i];

	value_rule_part(b,
			link->refers ? link->theirs[i] : b->columns[ours].name,
			ours, match);
}

int value_rules_load(struct build *b)
{
	if (build_is_refused(b))
		return OK;
	switch (b->table->dialect) {
	case DIALECT_POSTGRES:
		return value_rules_load_pg(b);
	case DIALECT_MYSQL:
		return value_rules_load_my(b);
	case DIALECT_SQLITE:
		break;
	}
	return value_rules_load_lite(b);
}
