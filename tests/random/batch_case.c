#include "tests/random/bound.h"
#include "tests/random/statement.h"

/*
 * Batch upserts on MariaDB, MySQL and SQLite. A database reports one count for a batch, in which
 * rows that repeat stored rows can hide a write whose key the server has converted.
 */

#define CASES_A_TABLE 10
#define STORED_ROWS   4

static const struct key_type {
	const char *name;
	const char *stored[STORED_ROWS];
	const char *absent;    /* ~ between */
	const char *converted; /* to a stored or an absent value */
} key_types[] = {
	{ "int", { "0", "1", "2", "3" }, "6~7~-1", "0.6~2.4~6.6~'2.6'~NULL" },
	{ "tinyint", { "1", "2", "3", "127" }, "6~-128", "300~-300~1.4~'6x'" },
	{ "decimal(4,1)",
	  { "1.0", "1.5", "2.0", "999.9" },
	  "6.5~7",
	  "1.54~6.54~5000" },
	{ "varchar(3)",
	  { "''", "'a'", "'abc'", "'b'" },
	  "'xyz'~'é'",
	  "'abcd'~'xyzz'~'B'~NULL" },
	{ "char(3)",
	  { "'a'", "'b'", "'abc'", "'1'" },
	  "'x'~'xyz'",
	  "'a '~'x '~'abcd'~1" },
	{ "binary(2)",
	  { "'aa'", "'bb'", "'cc'", "x'6400'" },
	  "'xx'~'yy'",
	  "'d'~'e'~'aaa'~'xxx'" },
	{ "year",
	  { "2001", "2002", "2003", "0" },
	  "2006~2007",
	  "1~6~2001.6~3000" },
	{ "double",
	  { "0", "1.5", "2", "0.1" },
	  "6.1~7",
	  "'1.5x'~'6x'~0.10000000000000000001" },
	{ "date",
	  { "'2020-01-01'", "'2020-01-02'", "'2020-01-03'", "'2020-01-04'" },
	  "'2020-01-06'~'2020-01-07'",
	  "'2020-01-01 10:00:00'~'2020-01-06 10:00:00'~20200102" },
};

/* Only SQLite has columns without a type. */
static const struct key_type untyped_key = {
	"", { "1", "'1'", "2", "x'31'" }, "6~'6'~'2'", "1.0~6.0~NULL"
};

/* Columns c0, the primary key, and c1, which may be unique. */
struct batch_table {
	const struct key_type *keys[2];
	bool returns; /* the server has RETURNING */
};

static void put_key(struct draw *w, const struct key_type *type)
{
	if (draw_one_in(w, 3))
		buf_put_text(&w->text,
			     type->stored[dice_of_n(&w->dice, STORED_ROWS)]);
	else
		put_one_of(&w->text, &w->dice,
			   draw_one_in(w, 2) ? type->absent : type->converted);
}

static void put_batch_row(struct draw *w, const struct batch_table *t,
			  unsigned row, bool selects)
{
	const bool repeats = !draw_one_in(w, 3);

	for (unsigned i = 0; i < 2; i++) {
		if (w->binds)
			buf_put_char(&w->text, BOUND_FROM);
		if (repeats && !draw_one_in(w, 8))
			buf_put_text(&w->text, t->keys[i]->stored[row]);
		else
			put_key(w, t->keys[i]);
		if (w->binds)
			buf_put_char(&w->text, BOUND_TO);
		if (selects)
			buf_printf(&w->text, " AS k%u", i);
		buf_put_text(&w->text, ", ");
	}
	buf_put_text(&w->text, draw_one_in(w, 16) ? "99" : repeats ? "0" : "9");
}

static const char *draw_batch(struct draw *w, const struct batch_table *t)
{
	const bool replaces = draw_one_in(w, 3), selects = draw_one_in(w, 3);
	const bool ignores = !replaces && draw_one_in(w, 4);
	const bool sqlite = w->c->dialect == DIALECT_SQLITE;
	const unsigned rows = 1 + dice_of_n(&w->dice, 5);
	const unsigned first = dice_of_n(&w->dice, STORED_ROWS);

	w->binds = !selects && draw_one_in(w, 3);
	buf_printf(&w->text, "%s%s INTO t0 (c0, c1, c2) %s",
		   replaces ? "REPLACE" : "INSERT",
		   !ignores ? ""
		   : sqlite ? " OR IGNORE"
			    : " IGNORE",
		   selects ? "SELECT * FROM (SELECT " : "VALUES (");
	for (unsigned i = 0; i < rows; i++) {
		if (i > 0)
			buf_put_text(&w->text,
				     selects ? " UNION ALL SELECT " : "), (");
		put_batch_row(w, t, (first + i) % STORED_ROWS, selects);
	}
	buf_put_text(&w->text, !selects ? ")"
			       : sqlite ? ") s WHERE true"
					: ") s");
	if (!replaces && (!ignores || draw_one_in(w, 2))) {
		buf_put_text(&w->text, sqlite ? " ON CONFLICT DO UPDATE SET "
					      : " ON DUPLICATE KEY UPDATE ");
		put_one_of(
			&w->text, &w->dice,
			sqlite ? "c2 = excluded.c2~c2 = c2 + excluded.c2~c1 = excluded.c1"
			       : "c2 = VALUES(c2)~c2 = c2 + VALUES(c2)~c1 = VALUES(c1), c2 = VALUES(c2)");
	}
	if (draw_one_in(w, 6) && t->returns)
		buf_put_text(&w->text, " RETURNING *");
	return take_text(w->arena, &w->text);
}

static void draw_table(struct draw *w, struct batch_table *t)
{
	const bool sqlite = w->c->dialect == DIALECT_SQLITE;
	/* SQLite's REPLACE stores this default in place of NULL. */
	const bool has_default = sqlite && draw_one_in(w, 2);

	for (unsigned i = 0; i < 2; i++)
		t->keys[i] = sqlite && draw_one_in(w, 4)
				     ? &untyped_key
				     : &key_types[dice_of_n(
					       &w->dice, ARRAY_LEN(key_types))];
	case_list_add(
		&w->c->tables, w->arena,
		"CREATE TABLE t0 (c0 %s NOT NULL, c1 %s%s%s%s, c2 int CHECK (c2 < 99), PRIMARY KEY (c0))",
		t->keys[0]->name, t->keys[1]->name,
		has_default ? " NOT NULL DEFAULT " : "",
		has_default ? t->keys[1]->stored[0] : "",
		draw_one_in(w, 3) ? "" : " UNIQUE");
	for (unsigned i = 0; i < STORED_ROWS; i++)
		case_list_add(&w->c->rows, w->arena,
			      "INSERT INTO t0 (c0, c1, c2) VALUES (%s, %s, 0)",
			      t->keys[0]->stored[i], t->keys[1]->stored[i]);
}

void batch_case_draw(struct random_case *c, struct arena *arena,
		     const struct case_source *source, uint64_t number)
{
	struct draw w = { .c = c, .arena = arena };
	struct batch_table t = { .returns = source->server != SERVER_MYSQL };

	case_init(c, arena, source, number);
	buf_init(&w.text, &mem_heap);
	w.dice = dice_of(~c->seed, number / CASES_A_TABLE);
	draw_table(&w, &t);
	w.dice = dice_of(c->seed, number);
	c->n_globals = 1;
	c->globals[0].commit = draw_one_in(&w, 8);
	if (c->dialect == DIALECT_MYSQL)
		c->steps[c->n_steps++] = (struct case_step){
			.call = CALL_NATIVE,
			.sql = draw_one_in(&w, 4)
				       ? "SET sql_mode = 'STRICT_ALL_TABLES'"
				       : "SET sql_mode = ''"
		};
	for (unsigned block = 1; block <= 2; block++) {
		const enum case_call call =
			(enum case_call)dice_of_n(&w.dice, 3);

		c->steps[c->n_steps++] = (struct case_step){
			.block = block, .call = call, .sql = draw_batch(&w, &t)
		};
	}
	buf_fini(&w.text);
}
