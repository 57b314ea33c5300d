#include "rm-agent/db/catalog_trigger.h"
#include "undo/quote.h"

/*
 * Triggers that only set columns of the new row. They fire again when an UPDATE
 * or a DELETE is undone, by an UPDATE or an INSERT.
 *
 * An old row stays as it is if every assignment would give a column the value
 * that it has there; then the order of triggers does not matter either. That is
 * a condition which the database itself can check before the statement
 * (catalog_table.kept). What an INSERT stores otherwise, an UPDATE behind it
 * sets right. A time is another one whenever an UPDATE sets it, and a version that
 * the trigger counts up goes on counting: such a column is not compared with what is
 * there (column.stamped). If only some UPDATEs set the time, the undo writes it back
 * with a second UPDATE (column.conditional).
 */

/* ---- which columns ---- */

static void refuse_set_column(struct build *b, unsigned events,
			      const struct trigger *s, struct bytes column,
			      const char *why)
{
	if (events & ON_UPDATE)
		events |= ON_UPDATE_UNDONE;
	if (events)
		build_reason(b, CATALOG_WHY_TRIGGER, events,
			     "trigger %.*s sets the column %.*s%s",
			     TEXT(s->name), (int)column.len,
			     (const char *)column.data, why);
}

static bool is_every_time(const struct sql_set *set)
{
	return set->counts || (set->clock && set->when != SQL_IF);
}

/* IF NEW IS DISTINCT FROM OLD holds at every UPDATE that could restore a time. */
static bool is_conditional(const struct trigger *s, const struct sql_set *set)
{
	const struct sql_trigger *u = &s->update;

	return !set->counts && set->when == SQL_MAYBE &&
	       (s->of || !u->tests_all || u->n_tested > 0 || u->unpredictable);
}

static void mark_stamped(struct column *c, bool conditional)
{
	c->conditional = conditional && (c->conditional || !c->stamped);
	c->stamped = true;
	c->version = false;
}

static void judge_update(struct build *b, const struct trigger *s,
			 const struct sql_set *set)
{
	struct bytes name = set->column.text;
	size_t c = build_find(b, name);

	if (c < b->table->n_columns) {
		b->spelled[c].set_by_update = true;
		b->columns[c].version = false;
	}
	if (c == b->table->n_columns || b->columns[c].generated)
		refuse_set_column(b, ON_UPDATE, s, name,
				  ", which is generated or does not exist");
	else if (table_is_key(b->table, c))
		refuse_set_column(b, ON_UPDATE, s, name,
				  ", which is part of the key");
	else if (is_every_time(set) && build_is_constrained(b, c))
		refuse_set_column(
			b, ON_UPDATE, s, name,
			" to a new value each time, and a constraint uses that column");
	else if (set->frozen && set->when != SQL_ALWAYS)
		refuse_set_column(b, ON_UPDATE, s, name,
				  " back to its old value under a condition");
	else if (is_every_time(set))
		mark_stamped(&b->columns[c], is_conditional(s, set));
}

static void judge_insert(struct build *b, const struct trigger *s,
			 const struct sql_set *set)
{
	struct bytes name = set->column.text;
	size_t c = build_find(b, name);

	if (c == b->table->n_columns || b->columns[c].generated) {
		refuse_set_column(b, ON_INSERT | ON_DELETE_UNDONE, s, name,
				  ", which is generated or does not exist");
		return;
	}
	if (table_is_key(b->table, c)) {
		refuse_set_column(b, ON_INSERT | ON_DELETE_UNDONE, s, name,
				  ", which is part of the key");
		return;
	}
	/* RETURNING does not show what a later UPDATE sets. */
	if (s->insert.own_table.text.len > 0 && !b->columns[c].stamped) {
		refuse_set_column(b, ON_INSERT | ON_DELETE_UNDONE, s, name,
				  " after the row is inserted");
		return;
	}
	if (build_is_constrained(b, c))
		refuse_set_column(b, set->clock ? ON_DELETE_UNDONE : 0, s, name,
				  ", which a constraint uses");
	b->columns[c].overwritten =
		!b->columns[c].stamped || b->columns[c].conditional;
	b->out->refills = b->out->refills || b->columns[c].overwritten;
}

bool build_is_set_at_insert(const struct build *b, size_t column)
{
	for (size_t i = 0; i < b->n_triggers; i++)
		for (size_t k = 0; k < b->triggers[i].insert.n_sets; k++)
			if (build_find(b, b->triggers[i]
						  .insert.sets[k]
						  .column.text) == column)
				return true;
	return false;
}

/* A column that an INSERT overwrites and no UPDATE can set right. */
static void judge_frozen(struct build *b, const struct trigger *s)
{
	for (size_t i = 0; i < s->update.n_sets; i++) {
		const struct sql_set *set = &s->update.sets[i];
		size_t c = build_find(b, set->column.text);

		if (set->frozen && c < b->table->n_columns &&
		    b->columns[c].overwritten)
			refuse_set_column(
				b, ON_DELETE_UNDONE, s, set->column.text,
				" back to its old value, so a deleted row could not be restored exactly");
		/* A version that somebody remembers would be there again, for
		 * another row than he saw. */
		if (set->counts && build_is_set_at_insert(b, c))
			refuse_set_column(
				b, ON_DELETE_UNDONE, s, set->column.text,
				", a counter that would restart when a deleted row is restored");
	}
}

/* Conditions are asked about a row as it is stored. */
static void judge_reads(struct build *b, unsigned events,
			const struct trigger *s, const struct sql_trigger *t)
{
	for (size_t i = 0; t->n_sets > 0 && i < t->n_reads; i++) {
		size_t c = build_find(b, t->reads[i].text);

		if (c == b->table->n_columns || b->columns[c].generated ||
		    b->columns[c].stamped)
			refuse_set_column(
				b, events, s, t->reads[i].text,
				" or reads it to set others, and its value is not known in advance");
	}
}

/* ---- the condition ---- */

/* The value as the column would store it, the same only if every letter is. */
static void put_equal(struct buf *out, const struct build *b,
		      const struct column *c, struct bytes value)
{
	bool postgres = b->table->dialect == DIALECT_POSTGRES;
	bool text = c->class == VALUE_TEXT && !postgres;

	buf_put_text(out, text ? "CAST(CONVERT(" : "");
	quote_name(out, b->table->dialect, c->name);
	if (postgres)
		buf_put_text(
			out,
			"::pg_catalog.text COLLATE \"C\" IS NOT DISTINCT FROM CAST((");
	else
		buf_put_text(
			out,
			text ? " USING utf8mb4) AS BINARY) <=> CAST(CONVERT(("
			     : " <=> (");
	buf_put(out, value);
	buf_put_char(out, ')');
	if (postgres) {
		buf_put_text(out, " AS ");
		buf_put(out, c->type);
		buf_put_text(out, ")::pg_catalog.text COLLATE \"C\"");
	}
	buf_put_text(out, text ? " USING utf8mb4) AS BINARY)" : "");
}

static void put_kept(struct buf *out, const struct build *b,
		     const struct sql_set *set)
{
	size_t c = build_find(b, set->column.text);

	if (set->frozen || is_every_time(set) || c == b->table->n_columns)
		return;
	buf_put_text(out, out->len > 0 ? " AND (" : "(");
	if (set->when == SQL_IF)
		buf_printf(out, "(%.*s) IS NOT TRUE%s", (int)set->condition.len,
			   (const char *)set->condition.data,
			   set->clock ? "" : " OR ");
	if (!set->clock)
		put_equal(out, b, &b->columns[c], set->value);
	buf_put_char(out, ')');
}

static int put_conditions(struct build *b)
{
	struct buf update, insert;

	buf_init(&update, &b->arena->as_mem);
	buf_init(&insert, &b->arena->as_mem);
	for (size_t i = 0; i < b->n_triggers; i++) {
		const struct trigger *s = &b->triggers[i];

		for (size_t k = 0; k < s->update.n_sets; k++)
			put_kept(&update, b, &s->update.sets[k]);
		/* The UPDATE behind it would come too late. */
		for (size_t k = 0; k < s->insert.n_sets; k++) {
			const struct sql_set *set = &s->insert.sets[k];
			size_t c = build_find(b, set->column.text);

			if (build_is_constrained(b, c))
				put_kept(&insert, b, set);
		}
	}
	b->out->kept_by_update = buf_bytes(&update);
	b->out->kept_by_insert = buf_bytes(&insert);
	return buf_error(&update) == OK ? buf_error(&insert) : E_NOMEM;
}

/* ---- the value that an INSERT stores ---- */

/* Flags the columns that a trigger's expression reads; their names are quoted there. */
static void flag_named(const struct build *b, struct bytes sql, bool *flags)
{
	struct buf name;

	buf_init(&name, &b->arena->as_mem);
	for (size_t c = 0; sql.len > 0 && c < b->table->n_columns; c++) {
		buf_clear(&name);
		quote_name(&name, DIALECT_POSTGRES, b->columns[c].name);
		flags[c] = flags[c] || buf_error(&name) != OK ||
			   memmem(sql.data, sql.len, name.data, name.len);
	}
}

/* A select list of the flagged columns as they are after the assignment. */
static void put_assigned_row(struct buf *out, const struct build *b,
			     const struct sql_set *set, const bool *flags)
{
	const char *between = "SELECT ";

	for (size_t c = 0; c < b->table->n_columns; c++) {
		const struct column *column = &b->columns[c];

		if (!flags[c])
			continue;
		buf_put_text(out, between);
		between = ", ";
		if (c == build_find(b, set->column.text)) {
			struct bytes when = set->when == SQL_IF ? set->condition
								: BYTES("TRUE");

			buf_printf(
				out,
				"CASE WHEN (%.*s) THEN CAST((%.*s) AS %.*s) ELSE ",
				SPAN(when), SPAN(set->value),
				SPAN(column->type));
			quote_name(out, DIALECT_POSTGRES, column->name);
			buf_put_text(out, " END AS ");
		}
		quote_name(out, DIALECT_POSTGRES, column->name);
	}
}

/* Nests a subquery for each assignment that the column depends on, the last one
 * outermost. b->triggers is in firing order. */
static int predict_inserted(struct build *b, size_t column)
{
	bool *needed = build_no_flags(b);
	struct buf head, tail;

	if (!needed)
		return E_NOMEM;
	needed[column] = true;
	buf_init(&head, &b->arena->as_mem);
	buf_init(&tail, &b->arena->as_mem);
	buf_put_char(&head, '(');
	for (size_t i = b->n_triggers; i-- > 0;) {
		const struct sql_trigger *t = &b->triggers[i].insert;

		for (size_t k = t->n_sets; k-- > 0;) {
			const struct sql_set *set = &t->sets[k];

			if (!needed[build_find(b, set->column.text)])
				continue;
			if (set->when == SQL_MAYBE || set->clock ||
			    set->frozen || set->counts)
				return OK;
			put_assigned_row(&head, b, set, needed);
			buf_put_text(&head, " FROM (");
			buf_put_text(&tail, ") AS treaty_new");
			flag_named(b, set->value, needed);
			flag_named(b, set->condition, needed);
		}
	}
	buf_put_text(&head, "SELECT ");
	buf_put_char(&tail, ')');
	b->spelled[column].inserted[0] = buf_bytes(&head);
	b->spelled[column].inserted[1] = buf_bytes(&tail);
	b->spelled[column].inserted_from = needed;
	return buf_error(&head) == OK ? buf_error(&tail) : E_NOMEM;
}

int build_setters(struct build *b)
{
	if (b->n_triggers == 0 || build_is_refused(b))
		return OK;
	for (size_t i = 0; i < b->n_triggers; i++)
		for (size_t k = 0; k < b->triggers[i].update.n_sets; k++)
			judge_update(b, &b->triggers[i],
				     &b->triggers[i].update.sets[k]);
	for (size_t i = 0; i < b->n_triggers; i++)
		for (size_t k = 0; k < b->triggers[i].insert.n_sets; k++)
			judge_insert(b, &b->triggers[i],
				     &b->triggers[i].insert.sets[k]);
	for (size_t i = 0; i < b->n_triggers; i++) {
		judge_reads(b, ON_UPDATE, &b->triggers[i],
			    &b->triggers[i].update);
		judge_frozen(b, &b->triggers[i]);
	}
	for (size_t c = 0; c < b->table->n_columns; c++)
		if (b->table->dialect == DIALECT_POSTGRES &&
		    build_is_set_at_insert(b, c) &&
		    predict_inserted(b, c) != OK)
			return E_NOMEM;
	return put_conditions(b);
}
