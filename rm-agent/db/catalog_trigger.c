#include "rm-agent/db/catalog_trigger.h"

/*
 * A trigger that only raises errors (a guard) writes nothing, but it also fires
 * in the undo, which must not fail for good.
 *
 *  - If its condition is about one row, the engine evaluates it for the row that
 *    the undo would write or delete.
 *  - If it compares OLD and NEW, the undo swaps them. When the statement leaves
 *    every column of the condition as it was, the trigger sees the same values in
 *    the undo as in the statement, which passed.
 *  - Otherwise the statement is refused.
 */

/* NULL, which stands for all columns, if there are no names or one is unknown. */
static bool *flags_of(struct build *b, const struct sql_name *names, size_t n)
{
	bool *flags = n > 0 ? build_no_flags(b) : NULL;

	for (size_t i = 0; flags && i < n; i++) {
		size_t c = build_find(b, names[i].text);

		if (c == b->table->n_columns)
			return NULL;
		flags[c] = true;
	}
	return flags;
}

/* ---- triggers that may write ---- */

/* Where a body that shows no write of its own was not understood; else empty. */
static struct bytes obstacle_of(struct build *b,
				const struct sql_trigger_def *def,
				const struct sql_trigger *read)
{
	struct sql_routine routine;
	int rc = sql_routine_read(&routine, b->arena, def->dialect, def->body);

	b->nomem = b->nomem || rc == E_NOMEM;
	return rc == OK && !routine.writes ? read->stopped_at : BYTES("");
}

static void add_writer(struct build *b, const struct trigger *t,
		       unsigned events, struct bytes obstacle)
{
	const char *when = "";

	if (events & ON_DELETE)
		when = ", when a row is deleted and when an INSERT is undone";
	else if (events & ON_INSERT)
		when = ", when a row is inserted and when a DELETE is undone";
	events |= (events & ON_INSERT ? ON_DELETE_UNDONE : 0u) |
		  (events & ON_UPDATE ? ON_UPDATE_UNDONE : 0u) |
		  (events & ON_DELETE ? ON_INSERT_UNDONE : 0u);
	build_reason(b, CATALOG_WHY_TRIGGER, events,
		     "trigger %.*s may change other rows%s%s%.*s%s",
		     TEXT(t->name), when,
		     obstacle.len ? " (Treaty cannot follow its body at " : "",
		     SPAN(obstacle), obstacle.len ? ")" : "")
		->columns = t->of;
}

/* Whether SQLite's UPDATE in a trigger finds the row that fired it, and no other. */
static bool updates_own_row(const struct build *b, const struct sql_trigger *t)
{
	size_t c = build_find(b, t->own_key.text);

	if (!sql_same_name(SQL_SQLITE, t->own_table.text, b->table->name))
		return false;
	if (c < b->table->n_columns)
		return (b->table->n_key == 1 && b->key[0] == c) ||
		       c == build_find(b, b->primary);
	return bytes_equal(t->own_key.text, BYTES("rowid")) &&
	       !b->out->without_rowid;
}

int build_trigger(struct build *b, struct value name,
		  const struct sql_trigger_def *def)
{
	struct trigger *list =
		build_grow(b, b->triggers, b->n_triggers, sizeof *list);
	struct trigger t = { .name = name,
			     .of = flags_of(b, def->of, def->n_of) };
	const struct {
		enum sql_event event;
		enum catalog_event ours;
		struct sql_trigger *out;
	} events[] = { { SQL_ON_INSERT, ON_INSERT, &t.insert },
		       { SQL_ON_UPDATE, ON_UPDATE, &t.update },
		       { SQL_ON_DELETE, ON_DELETE, &t.delete } };
	struct bytes obstacle = { 0 };
	unsigned writes = 0;

	if (!list)
		return E_NOMEM;
	if (!t.of)
		t.of = flags_of(b, def->changed, def->n_changed);
	for (size_t i = 0; i < ARRAY_LEN(events); i++) {
		struct sql_trigger *out = events[i].out;
		int rc = E_UNSUPPORTED;

		if (!(def->events & events[i].event))
			continue;
		if (def->body.len > 0)
			rc = sql_trigger_read(out, b->arena, def,
					      events[i].event);
		if (rc == E_NOMEM)
			return rc;
		if (rc != OK ||
		    (out->own_table.text.len > 0 && !updates_own_row(b, out))) {
			if (out->stopped_at.len > 0)
				obstacle = obstacle_of(b, def, out);
			*out = (struct sql_trigger){ 0 };
			writes |= events[i].ours;
		}
		b->out->sets = b->out->sets || out->n_sets > 0;
	}
	if (writes)
		add_writer(b, &t, writes, obstacle);
	b->insert_updates =
		b->insert_updates || t.insert.own_table.text.len > 0;
	list[b->n_triggers++] = t;
	b->triggers = list;
	return OK;
}

int build_trigger_text(struct build *b, struct value name, struct bytes text,
		       struct bytes body)
{
	bool sqlite = b->table->dialect == DIALECT_SQLITE;
	struct sql_trigger_def def;
	int rc = sql_trigger_def_read(&def, b->arena,
				      sqlite ? SQL_SQLITE : SQL_POSTGRES, text);

	if (rc == E_NOMEM)
		return rc;
	if (rc != OK)
		def = (struct sql_trigger_def){ .events = SQL_ON_INSERT |
							  SQL_ON_UPDATE |
							  SQL_ON_DELETE };
	else if (!sqlite)
		def.body = body;
	return build_trigger(b, name, &def);
}

/* ---- guards ---- */

static bool is_guard(const struct sql_trigger *t)
{
	return t->raises.len > 0 || t->compares;
}

static const char *statement_of(enum catalog_event undone)
{
	if (undone == ON_INSERT_UNDONE)
		return "an INSERT";
	return undone == ON_UPDATE_UNDONE ? "an UPDATE" : "a DELETE";
}

static void refuse_always(struct build *b, const struct trigger *t,
			  enum catalog_event undone)
{
	build_reason(b, CATALOG_WHY_GUARD, undone,
		     "trigger %.*s may raise an error when %s is undone",
		     TEXT(t->name), statement_of(undone))
		->columns = t->of;
}

static void refuse_rows(struct build *b, const struct trigger *t,
			enum catalog_event undone, struct bytes raises)
{
	struct catalog_reason *r = build_reason(
		b, CATALOG_WHY_GUARD, undone,
		"trigger %.*s would reject an affected row when %s is undone",
		TEXT(t->name), statement_of(undone));

	r->columns = t->of;
	r->check = undone == ON_INSERT_UNDONE ? CATALOG_AFTER : CATALOG_BEFORE;
	r->rows = raises;
	r->remedy = BYTES(
		"write such rows outside global transactions, or use TCC");
}

/* The columns that its conditions read. NULL: one is not a column. */
static bool *tested_columns(struct build *b, const struct sql_trigger *t)
{
	bool *flags = t->n_tested > 0 ? flags_of(b, t->tested, t->n_tested)
				      : build_no_flags(b);

	for (size_t c = 0; flags && c < b->table->n_columns; c++)
		flags[c] = flags[c] || (t->compares && t->tests_all);
	return flags;
}

/* Whether the trigger sees the values of the image when it fires in the undo. */
static bool is_predictable(struct build *b, const struct sql_trigger *t,
			   const bool *tested, enum catalog_event undone)
{
	for (size_t c = 0; tested && c < b->table->n_columns; c++) {
		if (!tested[c])
			continue;
		b->columns[c].version =
			false; /* so the undo writes its old value */
		if (b->columns[c].generated || b->columns[c].stamped ||
		    (undone == ON_DELETE_UNDONE &&
		     build_is_set_at_insert(b, c)) ||
		    (t->compares && b->spelled[c].set_by_update))
			return false;
	}
	return tested && !t->unpredictable;
}

static void refuse_changes(struct build *b, const struct trigger *t,
			   const bool *tested)
{
	struct catalog_reason *r;
	struct buf names;

	buf_init(&names, &b->arena->as_mem);
	for (size_t c = 0; c < b->table->n_columns; c++)
		if (tested[c])
			buf_printf(&names, "%s%.*s",
				   names.len ? " or " : " that changes ",
				   SPAN(b->columns[c].name));
	b->nomem = b->nomem || buf_error(&names) != OK;
	r = build_reason(
		b, CATALOG_WHY_GUARD, ON_UPDATE_UNDONE,
		"trigger %.*s may raise an error when an UPDATE%s is undone",
		TEXT(t->name), buf_text(&names));
	r->columns = t->of;
	r->check = CATALOG_AFTER;
	r->fixed = tested;
}

static void judge_update_guard(struct build *b, const struct trigger *t)
{
	const struct sql_trigger *u = &t->update;
	const bool *tested = tested_columns(b, u);

	/* With such a column in UPDATE OF, the undo fires it though the
	 * statement did not. */
	if (!is_predictable(b, u, tested, ON_UPDATE_UNDONE) ||
	    (u->compares && t->of && build_changes_by_itself(b, t->of))) {
		refuse_always(b, t, ON_UPDATE_UNDONE);
		return;
	}
	if (u->raises.len > 0)
		refuse_rows(b, t, ON_UPDATE_UNDONE, u->raises);
	if (u->compares)
		refuse_changes(b, t, tested);
	if (u->compares && build_updates_restored(b, t->of))
		refuse_always(b, t, ON_DELETE_UNDONE);
}

static void judge_row_guard(struct build *b, const struct trigger *t,
			    const struct sql_trigger *at,
			    enum catalog_event undone)
{
	if (at->compares ||
	    !is_predictable(b, at, tested_columns(b, at), undone))
		refuse_always(b, t, undone);
	else
		refuse_rows(b, t, undone, at->raises);
}

int build_triggers(struct build *b)
{
	int rc = build_setters(b);

	for (size_t i = 0; rc == OK && i < b->n_triggers; i++) {
		const struct trigger *t = &b->triggers[i];

		if (is_guard(&t->insert))
			judge_row_guard(b, t, &t->insert, ON_DELETE_UNDONE);
		if (is_guard(&t->update))
			judge_update_guard(b, t);
		if (is_guard(&t->delete))
			judge_row_guard(b, t, &t->delete, ON_INSERT_UNDONE);
	}
	return rc;
}
