#include "rm-agent/at/resource/id_counter.h"

#include "base/bytes.h"
#include "undo/table.h"

#define VALUE_COLUMN "next_val"
#define NAME_COLUMN  "sequence_name"

bool id_counter_is_table(const struct catalog_table *t)
{
	const struct table *table = t->table;

	if (table->dialect != DIALECT_MYSQL || t->temporary || t->triggers ||
	    t->n_links > 0 || table->n_key > 1 ||
	    table->n_columns != table->n_key + 1)
		return false;
	for (size_t i = 0; i < table->n_columns; i++) {
		const struct column *c = &table->columns[i];
		const bool is_integer = c->class == VALUE_INT;

		if (table_is_key(table, i)
			    ? !is_integer &&
				      !bytes_is_nocase(c->name, NAME_COLUMN)
			    : !is_integer ||
				      !bytes_is_nocase(c->name, VALUE_COLUMN))
			return false;
	}
	return true;
}

bool id_counter_may_be_read(const struct sql_statement *st)
{
	return st->kind == SQL_SELECT_LOCK && st->one_table &&
	       st->n_lockers == 0 && st->where.span.len == 0 &&
	       bytes_is_nocase(sql_text(st->script, st->select_list),
			       VALUE_COLUMN " as id_val");
}

static bool is_compare_and_set(const struct sql_statement *st)
{
	bool compares = false;

	if (st->joined || !st->equals_all || st->n_assigns != 1 ||
	    st->assigns[0].value.simple == SQL_EXPR ||
	    !bytes_is_nocase(st->assigns[0].columns[0].name.text, VALUE_COLUMN))
		return false;
	for (size_t i = 0; i < st->n_equals; i++) {
		const struct bytes name = st->equals[i].column.name.text;

		if (bytes_is_nocase(name, VALUE_COLUMN))
			compares = true;
		else if (!bytes_is_nocase(name, NAME_COLUMN))
			return false;
	}
	return compares;
}

static bool starts_sequence(const struct sql_statement *st)
{
	return st->n_rows == 1 && st->n_upserts == 0 && st->n_reads == 0 &&
	       st->n_columns == 2 &&
	       bytes_is_nocase(st->columns[0].name.text, NAME_COLUMN);
}

bool id_counter_is_refill(const struct catalog_table *t,
			  const struct sql_statement *st)
{
	if (!id_counter_is_table(t))
		return false;
	if (st->kind == SQL_UPDATE)
		return is_compare_and_set(st);
	return st->kind == SQL_INSERT ? starts_sequence(st)
				      : id_counter_may_be_read(st);
}
