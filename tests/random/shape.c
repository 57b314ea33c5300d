#include "tests/random/shape.h"

#define SAME(text)     { NULL, text, text, text }
#define THREE(p, m, s) { NULL, p, m, s }

/* Few values, so that rows meet. */
#define WHOLE "1~2~3~4~5~6~7~8"
#define TEXTS "'a'~'b'~'C'~'it''s'~''~'d e'~'zoë'~' f'"

static const struct kind kinds[] = {
	{ THREE("int", "int", "INTEGER"), SAME(WHOLE), KIND_NUMBER },
	{ THREE("varchar(20)", "varchar(20)", "TEXT"), SAME(TEXTS), KIND_TEXT },
	{ THREE("bigint", "bigint", "BIGINT"),
	  SAME(WHOLE "~9007199254740993~-4"), KIND_NUMBER },
	{ THREE("numeric(10,2)", "decimal(10,2)", "NUMERIC"),
	  SAME("0~1.50~-3.25~7~99999.99"), KIND_NUMBER },
	{ THREE("double precision", "double", "REAL"),
	  SAME("0~-0e0~0.1~-2.5~3~1e10"), KIND_NUMBER },
	{ THREE("numeric", "float", NULL), SAME("1~1.10~0.5~-20"),
	  KIND_NUMBER },
	{ THREE("boolean", "boolean", "BOOLEAN"), SAME("true~false"),
	  KIND_OTHER },
	{ THREE("text", "text", "TEXT COLLATE NOCASE"), SAME(TEXTS "~'A'~'É'"),
	  KIND_TEXT },
	{ THREE("char(5)", "char(5)", "CHAR(5)"), SAME("'a'~'b '~''~'abcde'"),
	  KIND_OTHER },
	{ THREE("bytea", "varbinary(10)", "BLOB"),
	  THREE("'\\x00ff'~'\\x'~'\\x31'", "x'00ff'~x''~x'31'",
		"x'00ff'~x''~x'31'"),
	  KIND_OTHER },
	{ THREE("date", "date", "DATE"),
	  SAME("'2024-02-29'~'1999-12-31'~'2026-01-01'"), KIND_OTHER },
	{ THREE("timestamp", "datetime(6)", "DATETIME"),
	  SAME("'2024-02-29 12:34:56.789012'~'1999-12-31 23:59:59'"),
	  KIND_OTHER },
	{ THREE("timestamptz", "timestamp(3)", NULL),
	  SAME("'2024-07-29 12:34:56.789'~'1999-12-31 23:59:59'"),
	  KIND_MOMENT },
	{ THREE("jsonb", "json", "JSON"),
	  SAME("'{\"a\": [1, null]}'~'[]'~'\"x\"'"), KIND_OTHER },
	/* MariaDB reads the first comment, MySQL the second. */
	{ THREE("uuid", "/*M! uuid */ /*!80000 char(36) */", NULL),
	  SAME("'6f1b1a3e-0000-4000-8000-00000000000a'~"
	       "'00000000-0000-4000-8000-000000000001'"),
	  KIND_OTHER },
	{ THREE("int[]", "enum('x','y','z')", ""),
	  THREE("'{1,2}'~'{}'~'{NULL,3}'", "'x'~'y'~'z'", "1~'1'~x'31'~1.5~''"),
	  KIND_OTHER },
	{ THREE("interval", "time(3)", NULL),
	  SAME("'01:02:03'~'25:00:00.5'~'-00:00:01'"), KIND_OTHER },
	{ THREE("bit(4)", "bit(4)", NULL), SAME("b'0101'~b'1111'~b'0000'"),
	  KIND_OTHER },
	{ THREE("smallint", "int unsigned", NULL), SAME(WHOLE), KIND_NUMBER },
	{ THREE("json", "set('p','q','r')", NULL),
	  THREE("'{\"b\":  1, \"b\": 2}'~'[ ]'", "'p,q'~''~'r'", NULL),
	  KIND_OTHER },
	/* Equal values that differ in their bytes. On PostgreSQL, the types' operators
	 * are outside every search_path. */
	{ THREE("ext.citext", NULL, "TEXT COLLATE RTRIM"),
	  SAME("'a'~'A'~'a '~'b'"), KIND_OTHER },
	{ THREE("ext.seg", NULL, "BLOB"),
	  THREE("'1'~'1.0'~'1 .. 2'", NULL, "1~1.0~2~2.0~'1'"), KIND_OTHER },
};

enum { KIND_INT, KIND_VARCHAR, KIND_INEXACT = ARRAY_LEN(kinds) - 2 };

const char *take_text(struct arena *arena, struct buf *b)
{
	char *text = arena_text(arena, buf_bytes(b));

	REQUIRE(buf_error(b) == OK && text);
	buf_clear(b);
	return text;
}

void put_one_of(struct buf *out, struct dice *d, const char *texts)
{
	unsigned n = 1, which;

	for (const char *p = texts; *p; p++)
		n += *p == '~';
	which = dice_of_n(d, n);
	for (; which; which--)
		texts = strchr(texts, '~') + 1;
	buf_put(out,
		(struct bytes){ (const uint8_t *)texts, strcspn(texts, "~") });
}

void put_value_for(struct buf *out, struct dice *d, const struct shapes *s,
		   const struct column *c)
{
	if (dice_one_in(d, c->not_null ? 60 : 6))
		buf_put_text(out, "NULL");
	else
		put_one_of(out, d, c->kind->values[s->dialect]);
}

void put_row(struct buf *out, struct dice *d, const struct shapes *s,
	     const struct shape *t)
{
	buf_printf(out, "INSERT INTO t%u (", t->table);
	for (unsigned i = 0; i < t->n; i++)
		if (!t->columns[i].made)
			buf_printf(out, "%sc%u", i ? ", " : "", i);
	buf_put_text(out, ") VALUES (");
	for (unsigned i = 0; i < t->n; i++) {
		if (t->columns[i].made)
			continue;
		buf_put_text(out, i ? ", " : "");
		put_value_for(out, d, s, &t->columns[i]);
	}
	buf_put_char(out, ')');
}

/* ---- tables ---- */

static const struct kind *any_kind(struct dice *d, enum dialect dialect)
{
	const unsigned n =
		dialect == DIALECT_MYSQL ? KIND_INEXACT : ARRAY_LEN(kinds);
	const struct kind *k;

	do
		k = &kinds[dice_of_n(d, n)];
	while (!k->name[dialect]);
	return k;
}

static void draw_key(struct shape *t, struct dice *d, enum dialect dialect)
{
	unsigned sort = dice_of_n(d, 6);

	if (dice_one_in(d, 10)) /* a table without a key */
		return;
	t->n_key = sort == 5 ? 2 : 1;
	t->makes_key = sort < 2;
	t->columns[0].kind = &kinds[sort == 4 ? KIND_VARCHAR : KIND_INT];
	t->columns[1].kind = &kinds[KIND_VARCHAR];
	if (sort == 3 && dialect == DIALECT_SQLITE)
		t->columns[0].kind = &kinds[KIND_INEXACT + dice_of_n(d, 2)];
	for (unsigned i = 0; i < t->n_key; i++)
		t->columns[i].not_null = true;
}

/* A column that refers to the key of an earlier table, or of this one. */
static void draw_reference(const struct shapes *s, struct shape *t,
			   struct dice *d)
{
	const struct shape *parent = &s->at[dice_of_n(d, t->table + 1)];
	struct column *c = &t->columns[t->n - 1];

	if (parent->n_key != 1)
		return;
	*c = (struct column){ .kind = parent->columns[0].kind,
			      .not_null = dice_one_in(d, 4),
			      .refers = true,
			      .parent = parent->table };
}

static void draw_table(struct shapes *s, struct shape *t, struct dice *d)
{
	draw_key(t, d, s->dialect);
	t->n = t->n_key + 1 + dice_of_n(d, 5) + !t->n_key;
	for (unsigned i = t->n_key; i < t->n; i++) {
		struct column *c = &t->columns[i];

		c->kind = any_kind(d, s->dialect);
		c->not_null = c->kind->sort != KIND_MOMENT && dice_one_in(d, 4);
		c->has_default = dice_one_in(d, 4);
		c->only = c->kind <= &kinds[KIND_VARCHAR + 1] &&
			  dice_one_in(d, 3);
		c->late = c->only && s->dialect == DIALECT_POSTGRES &&
			  dice_one_in(d, 2);
		c->made = i > t->n_key && !c[-1].made &&
			  c[-1].kind == &kinds[KIND_INT] && dice_one_in(d, 2);
		if (c->made)
			*c = (struct column){ .kind = &kinds[KIND_INT],
					      .made = true };
	}
	REQUIRE(t->n > 0 && t->n >= t->n_key);
	if (dice_one_in(d, t->table ? 2 : 6))
		draw_reference(s, t, d);
	t->two_only = t->n - t->n_key >= 2 && dice_one_in(d, 4) &&
		      t->columns[t->n - 1].kind <= &kinds[KIND_VARCHAR + 1] &&
		      t->columns[t->n - 2].kind <= &kinds[KIND_VARCHAR + 1];
}

static void put_key_column(struct buf *out, const struct shapes *s,
			   const struct shape *t)
{
	static const char *const makes[] = {
		NULL,
		"c0 int GENERATED BY DEFAULT AS IDENTITY (START WITH 100)",
		"c0 int NOT NULL AUTO_INCREMENT",
		"c0 INTEGER PRIMARY KEY AUTOINCREMENT",
	};

	if (t->makes_key)
		buf_put_text(out, makes[s->dialect]);
	else if (!t->n_key)
		buf_printf(out, "c0 %s NULL",
			   t->columns[0].kind->name[s->dialect]);
	else
		buf_printf(out, "c0 %s NOT NULL",
			   t->columns[0].kind->name[s->dialect]);
}

static void put_column(struct buf *out, struct dice *d, const struct shapes *s,
		       const struct shape *t, unsigned i)
{
	const struct column *c = &t->columns[i];

	buf_printf(out, ", c%u %s", i, c->kind->name[s->dialect]);
	if (c->made) {
		buf_printf(out, " GENERATED ALWAYS AS (c%u * 2) %s", i - 1,
			   s->dialect == DIALECT_POSTGRES || dice_one_in(d, 2)
				   ? "STORED"
				   : "VIRTUAL");
		return;
	}
	if (c->has_default) {
		buf_put_text(out, " DEFAULT ");
		/* MySQL wants brackets around what is no plain value. */
		buf_put_text(out, s->dialect == DIALECT_MYSQL ? "(" : "");
		put_one_of(out, d, c->kind->values[s->dialect]);
		buf_put_text(out, s->dialect == DIALECT_MYSQL ? ")" : "");
	}
	buf_put_text(out, c->not_null ? " NOT NULL" : " NULL");
	buf_put_text(out, c->only ? " UNIQUE" : "");
	buf_put_text(out, c->late ? " DEFERRABLE" : "");
}

static void put_reference(struct buf *out, struct dice *d,
			  const struct shape *t)
{
	const struct column *c;

	REQUIRE(t->n > 0);
	c = &t->columns[t->n - 1];
	if (!c->refers)
		return;
	buf_printf(out, ", FOREIGN KEY (c%u) REFERENCES t%u (c0)", t->n - 1,
		   c->parent);
	put_one_of(out, d,
		   c->not_null ? "~~ ON DELETE CASCADE"
			       : "~~ ON DELETE RESTRICT~ ON DELETE CASCADE~"
				 " ON DELETE SET NULL");
}

static void put_table(struct buf *out, struct dice *d, const struct shapes *s,
		      const struct shape *t)
{
	buf_printf(out, "CREATE TABLE t%u (", t->table);
	put_key_column(out, s, t);
	for (unsigned i = 1; i < t->n; i++)
		put_column(out, d, s, t, i);
	if (t->n_key && (s->dialect != DIALECT_SQLITE || !t->makes_key))
		buf_printf(out, ", PRIMARY KEY (c0%s)",
			   t->n_key == 2 ? ", c1" : "");
	put_reference(out, d, t);
	if (t->two_only)
		buf_printf(out, ", UNIQUE (c%u, c%u)", t->n - 1, t->n - 2);
	buf_put_text(out, s->dialect == DIALECT_MYSQL && t->makes_key
				  ? ") AUTO_INCREMENT = 100"
				  : ")");
}

/* A trigger that sets a column of the row that is written; SQLite's cannot. */
static void draw_trigger(const struct shape *t, struct dice *d,
			 struct arena *arena, enum dialect dialect,
			 struct case_list *out)
{
	static const char *const events[] = { "UPDATE", "INSERT" };
	const struct column *c = &t->columns[t->n_key];
	const char *event = events[dice_of_n(d, 2)];
	struct buf b;

	if (dialect == DIALECT_SQLITE || c->kind->sort != KIND_NUMBER ||
	    c->only || c->refers || !dice_one_in(d, 4))
		return;
	buf_init(&b, &mem_heap);
	if (dialect == DIALECT_POSTGRES) {
		buf_printf(&b,
			   "CREATE OR REPLACE FUNCTION f%u() RETURNS trigger "
			   "LANGUAGE plpgsql AS 'BEGIN NEW.c%u := 3; RETURN "
			   "NEW; END'",
			   t->table, t->n_key);
		out->at[out->n++] = take_text(arena, &b);
		buf_printf(&b,
			   "CREATE TRIGGER g%u BEFORE %s ON t%u FOR EACH ROW "
			   "EXECUTE FUNCTION f%u()",
			   t->table, event, t->table, t->table);
	} else {
		buf_printf(&b,
			   "CREATE TRIGGER g%u BEFORE %s ON t%u FOR EACH ROW "
			   "SET NEW.c%u = 3",
			   t->table, event, t->table, t->n_key);
	}
	out->at[out->n++] = take_text(arena, &b);
	buf_fini(&b);
}

void shapes_draw(struct shapes *s, struct dice *d, struct arena *arena,
		 enum dialect dialect, struct case_list *out)
{
	struct buf b;

	memset(s, 0, sizeof *s);
	s->dialect = dialect;
	s->n = 1 + dice_of_n(d, 3);
	out->at = arena_array(arena, 4 * (size_t)CASE_TABLES, sizeof *out->at);
	REQUIRE(out->at);
	buf_init(&b, &mem_heap);
	for (unsigned i = 0; i < s->n; i++) {
		s->at[i].table = i;
		draw_table(s, &s->at[i], d);
		put_table(&b, d, s, &s->at[i]);
		out->at[out->n++] = take_text(arena, &b);
		draw_trigger(&s->at[i], d, arena, dialect, out);
	}
	buf_fini(&b);
}
