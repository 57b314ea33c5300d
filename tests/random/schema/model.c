#include "tests/random/schema/model.h"

#include <stdio.h>

#define NUMBERS "1~2~3~4~5~6~7~8"
#define DIGITS  "'1'~'2'~'3'~'4'~'5'~'6'~'7'~'8'"
#define WORDS   "'ab'~'de'~'f'~'gh'~'ijk'~'l'~'mn'~'op'"
#define CAPITAL "'AB'~'De'~'f'~'GH'~'iJk'~'L'~'MN'~'oP'"
#define CASES   "'aB'~'Ab'~'ab'~'e'~'é'~'AB'~'E'~'É'"
#define DAYS                                                                   \
	"'2026-01-01'~'2026-01-02'~'2026-01-03'~'2026-01-04'~'2026-01-05'~"    \
	"'2026-01-06'~'2026-01-07'~'2026-01-08'"
#define HEX(f, a, b)                                                           \
	f "('" a "1" b "')~" f "('" a "2" b "')~" f "('" a "3" b "')~" f       \
	  "('" a "4" b "')~" f "('" a "5" b "')~" f "('" a "6" b "')~" f       \
	  "('" a "7" b "')~" f "('" a "8" b "')"

enum {
	PG = SERVER_POSTGRES | SERVER_POSTGRES_18,
	MY = SERVER_MARIADB | SERVER_MYSQL,
	LITE = SERVER_SQLITE,
};

/* A type of keys, and another type that a foreign key to it may have. */
struct model_key_type {
	unsigned servers;
	enum trait trait; /* TRAITS: an ordinary one */
	const char *type, *values;
	const char *other_type, *other_values;
};

/* The integer types come first. */
static const struct model_key_type key_types[] = {
	{ PG, TRAITS, "int", NUMBERS, "bigint", NUMBERS },
	{ MY, TRAITS, "int", NUMBERS, NULL, NULL },
	{ LITE, TRAITS, "INTEGER", NUMBERS, "TEXT", DIGITS },
	{ PG, TRAITS, "text", WORDS, "char(3)", WORDS },
	{ MY, TRAITS, "varchar(8)", WORDS, "char(8)", CAPITAL },
	{ LITE, TRAITS, "TEXT", DIGITS, "INTEGER", NUMBERS },
	{ PG, TRAIT_MIXED_TYPES, "char(3)", WORDS, "varchar(3)", WORDS },
	{ PG, TRAIT_MIXED_TYPES, "numeric(6,2)", NUMBERS, "int", NUMBERS },
	{ PG, TRAIT_MIXED_TYPES, "numeric", NUMBERS, "numeric(6,2)", NUMBERS },
	{ PG, TRAIT_MIXED_TYPES, "timestamptz", DAYS, "timestamp", DAYS },
	{ PG, TRAIT_MIXED_TYPES, "date", DAYS, "timestamptz", DAYS },
	{ MY, TRAIT_MIXED_TYPES, "char(3)", WORDS, "varchar(9)", CAPITAL },
	{ LITE, TRAIT_MIXED_TYPES, "INT", NUMBERS, "REAL", NUMBERS },
	{ LITE, TRAIT_MIXED_TYPES, "TEXT COLLATE NOCASE", WORDS, "TEXT",
	  CAPITAL },
	{ PG, TRAIT_BINARY_COLLATION, "varchar(8) COLLATE \"C\"", CASES, "text",
	  CASES },
	{ MY, TRAIT_BINARY_COLLATION, "varchar(8) COLLATE utf8mb4_bin", CASES,
	  NULL, NULL },
	{ LITE, TRAIT_BINARY_COLLATION, "TEXT", CASES, NULL, NULL },
	{ SERVER_MARIADB, TRAIT_BINARY_KEY, "binary(2)",
	  HEX("UNHEX", "f", "00"), NULL, NULL },
	{ SERVER_MYSQL, TRAIT_BINARY_KEY, "binary(16)",
	  HEX("UUID_TO_BIN", "f000000", "-0000-4000-8000-000000000000"), NULL,
	  NULL },
};

bool model_wants(const struct model *m, struct dice *d, enum trait trait,
		 unsigned n)
{
	return dice_one_in(d, trait == m->featured && n > 2 ? 2 : n) &&
	       m->allowed & TRAIT_BIT(trait);
}

unsigned model_column_of(const struct model_table *t, const char *name)
{
	for (unsigned i = 0; i < t->n_columns; i++)
		if (strcmp(t->columns[i].name, name) == 0)
			return i;
	return MODEL_COLUMNS;
}

struct bytes model_value(const struct model_column *c, unsigned position)
{
	const char *p = c->values;

	if (position == MODEL_NULL)
		return BYTES("NULL");
	for (; position; position--) {
		p = strchr(p, '~');
		p = p ? p + 1 : c->values;
	}
	return (struct bytes){ (const uint8_t *)p, strcspn(p, "~") };
}

/* Draws a trait and records it in a set. */
static bool take(const struct model *m, struct dice *d, uint64_t *set,
		 enum trait trait, unsigned n)
{
	if (!model_wants(m, d, trait, n))
		return false;
	*set |= TRAIT_BIT(trait);
	return true;
}

static struct model_column *add_column(struct model_table *t, const char *name,
				       const char *type, const char *values)
{
	struct model_column *c = &t->columns[t->n_columns++];

	REQUIRE(t->n_columns <= MODEL_COLUMNS);
	*c = (struct model_column){ .type = type, .values = values };
	(void)snprintf(c->name, sizeof c->name, "%s", name);
	return c;
}

/* ---- keys ---- */

static const struct model_key_type *integer_key(const struct model *m)
{
	const struct model_key_type *k = key_types;

	while (!(k->servers & (unsigned)m->server))
		k++;
	return k;
}

static const struct model_key_type *draw_key_type(const struct model *m,
						  struct model_table *t,
						  struct dice *d)
{
	enum trait trait = TRAITS;
	const struct model_key_type *k;

	if (model_wants(m, d, TRAIT_MIXED_TYPES, 6))
		trait = TRAIT_MIXED_TYPES;
	else if (take(m, d, &t->traits, TRAIT_BINARY_COLLATION, 8))
		trait = TRAIT_BINARY_COLLATION;
	else if (take(m, d, &t->traits, TRAIT_BINARY_KEY, 12))
		trait = TRAIT_BINARY_KEY;
	else if (dice_one_in(d, 2))
		return integer_key(m);
	do
		k = &key_types[dice_of_n(d, ARRAY_LEN(key_types))];
	while (!(k->servers & (unsigned)m->server) || k->trait != trait);
	return k;
}

static void draw_key(const struct model *m, struct model_table *t,
		     struct dice *d)
{
	bool composite = false;

	t->key_type = integer_key(m);
	/* The first table can always be referenced. */
	t->no_primary = t->number > 0 &&
			(take(m, d, &t->traits, TRAIT_INVISIBLE_KEY, 8) ||
			 take(m, d, &t->traits, TRAIT_KEYLESS, 8));
	if (!t->no_primary) {
		composite = take(m, d, &t->traits, TRAIT_COMPOSITE_KEY, 7);
		if (!take(m, d, &t->traits, TRAIT_PARTITIONS, 10))
			t->key_type = draw_key_type(m, t, d);
		t->serial = t->key_type == integer_key(m) &&
			    !dice_one_in(d, 3) &&
			    !(composite && m->server == SERVER_SQLITE);
	}
	add_column(t, "id", t->key_type->type, t->key_type->values)->not_null =
		true;
	if (composite) {
		struct model_column *c =
			add_column(t, "tenant", "int", "1~1~2");

		c->not_null = c->follows = true;
	}
	t->n_key = t->n_columns;
}

/* ---- other columns, and what constrains them ---- */

static void draw_unique(const struct model *m, struct model_table *t,
			struct dice *d)
{
	if (take(m, d, &t->traits, TRAIT_PARTIAL_UNIQUE, 6))
		t->unique = UNIQUE_PARTIAL;
	else if (take(m, d, &t->traits, TRAIT_EXCLUDE, 8))
		t->unique = UNIQUE_EXCLUDE;
	else if (take(m, d, &t->traits, TRAIT_NULLS_NOT_DISTINCT, 7))
		t->unique = UNIQUE_NULLS_NOT_DISTINCT;
	else if (take(m, d, &t->traits, TRAIT_EXPRESSION_UNIQUE, 10))
		t->unique = UNIQUE_EXPRESSION;
	else if (dice_one_in(d, 2))
		t->unique = dice_one_in(d, 3) ? UNIQUE_WITH_LINK : UNIQUE_PLAIN;
	if (t->unique == UNIQUE_NONE)
		return;
	add_column(t, "code", "varchar(8)", "'a'~'b'~'c'~'d'~'e'~'f'~'g'~'A'");
	if (t->unique == UNIQUE_PARTIAL || t->unique == UNIQUE_EXCLUDE ||
	    t->unique == UNIQUE_NULLS_NOT_DISTINCT)
		add_column(t, "gone", "int", "NULL~1");
	if (t->unique == UNIQUE_EXCLUDE)
		add_column(t, "span", "int4range",
			   "'[1,3)'~'[3,5)'~'[5,7)'~'[7,9)'~'[9,11)'~'[11,13)'~"
			   "'[2,3)'~'[4,6)'");
	if (t->unique == UNIQUE_PARTIAL && m->dialect == DIALECT_MYSQL) {
		/* The usual substitute for a partial index. */
		struct model_column *c =
			add_column(t, "live", "varchar(8)", NULL);

		c->generated = true;
		c->clause = "AS (IF(gone IS NULL, code, NULL)) STORED";
	}
}

static void draw_trigger(const struct model *m, struct model_table *t,
			 struct dice *d)
{
	unsigned pick = dice_of_n(d, 3);

	if (take(m, d, &t->traits, TRAIT_RAISING_TRIGGER, 10))
		t->trigger = TRIGGER_CHECKS_NEW;
	else if (take(m, d, &t->traits, TRAIT_UPDATE_OF, 10))
		t->trigger = TRIGGER_LOGS_STATE;
	else if (take(m, d, &t->traits, TRAIT_ONE_WAY_TRIGGER, 20))
		t->trigger = (enum model_trigger)(TRIGGER_CHECKS_UPDATE + pick);
	else if (take(m, d, &t->traits, TRAIT_WRITING_TRIGGER, 20))
		t->trigger = (enum model_trigger)(TRIGGER_LOGS_INSERT + pick);
	else if (take(m, d, &t->traits, TRAIT_BUILTIN_TRIGGER, 25))
		t->trigger = pick ? TRIGGER_TSVECTOR : TRIGGER_SUPPRESSES;
	t->trigger_on_partition =
		model_has(t, TRAIT_PARTITIONS) && dice_one_in(d, 2);
	if (t->trigger == TRIGGER_TSVECTOR)
		add_column(t, "words", "tsvector", "NULL");
}

static void draw_columns(const struct model *m, struct model_table *t,
			 struct dice *d)
{
	struct model_column *c;
	char name[8];

	add_column(t, "n", "int", NUMBERS)->clause = "DEFAULT 2";
	if (take(m, d, &t->traits, TRAIT_INVISIBLE_COLUMN, 5)) {
		add_column(t, "note", "int", NUMBERS)->invisible = true;
		t->invisible_first = dice_one_in(d, 2);
	}
	if (take(m, d, &t->traits, TRAIT_GENERATED_COLUMN, 6)) {
		c = add_column(t, "twice", "int", NULL);
		c->generated = true;
		c->clause = m->server == SERVER_POSTGRES || dice_one_in(d, 2)
				    ? "GENERATED ALWAYS AS (n * 2) STORED"
				    : "GENERATED ALWAYS AS (n * 2) VIRTUAL";
		c->invisible =
			take(m, d, &t->traits, TRAIT_INVISIBLE_COLUMN, 4);
	}
	/* No other table has this name, so a join need not qualify it. */
	(void)snprintf(name, sizeof name, "state%c", '0' + t->number);
	t->state = t->n_columns;
	add_column(t, name, "varchar(8)", "'new'~'paid'~'sent'");
	draw_unique(m, t, d);
	draw_trigger(m, t, d);
	if (take(m, d, &t->traits, TRAIT_JSON_DECIMAL, 6))
		add_column(t, "doc", "json",
			   "JSON_OBJECT('p', 19.90)~'{\"p\": 1.5}'~"
			   "JSON_OBJECT('p', 12345678901234567.89)~'[]'~"
			   "JSON_OBJECT('p', DATE '2026-01-01')~"
			   "JSON_OBJECT('p', 7, 'q', JSON_ARRAY(0.10, 1e0))~"
			   "JSON_OBJECT('p', 2.5)");
	if (take(m, d, &t->traits, TRAIT_WRITING_DEFAULT, 16))
		add_column(t, "ticket", "int", NUMBERS)->clause =
			"DEFAULT next_number()";
	if (!model_has(t, TRAIT_PARTITIONS))
		(void)take(m, d, &t->traits, TRAIT_NOT_VALID, 40);
}

/* ---- foreign keys ---- */

static void draw_actions(const struct model *m, struct model_link *l,
			 struct dice *d, bool nullable)
{
	if (nullable && take(m, d, &l->traits, TRAIT_SET_DEFAULT, 10))
		l->on_delete = ACTION_SET_DEFAULT;
	else if (nullable && take(m, d, &l->traits, TRAIT_SET_NULL, 4))
		l->on_delete = ACTION_SET_NULL;
	else if (take(m, d, &l->traits, TRAIT_CASCADE, 2) ||
		 take(m, d, &l->traits, TRAIT_CASCADE, 3))
		l->on_delete = ACTION_CASCADE;
	else if (dice_one_in(d, 4))
		l->on_delete = ACTION_RESTRICT;
	if (take(m, d, &l->traits, TRAIT_UPDATE_CASCADE,
		 l->parent_column ? 2 : 5))
		l->on_update = nullable && dice_one_in(d, 4) ? ACTION_SET_NULL
							     : ACTION_CASCADE;
	l->deferred = take(m, d, &l->traits, TRAIT_DEFERRED, 8);
}

static void add_link_columns(const struct model *m, struct model_table *t,
			     struct model_link *l, struct dice *d)
{
	const struct model_table *parent = &m->tables[l->parent];
	const struct model_key_type *k = parent->key_type;
	/* MariaDB rejects ON UPDATE CASCADE from a nullable to a NOT NULL column. */
	bool not_null = l->parent < t->number && l->parent_column == 0 &&
			dice_one_in(d, 4);
	bool mixed = l->parent_column == 0 && k->other_type &&
		     take(m, d, &l->traits, TRAIT_MIXED_TYPES,
			  k->trait == TRAIT_MIXED_TYPES ? 1 : 4);

	l->column = t->n_columns;
	draw_actions(m, l, d, !not_null);
	for (unsigned i = 0; i < l->n; i++) {
		const struct model_column *to =
			&parent->columns[l->parent_column + i];
		bool other = mixed && i == 0;
		struct model_column *c;
		char name[8];

		(void)snprintf(name, sizeof name, "r%c%c%s", '0' + t->number,
			       'a' + t->n_links, i ? "2" : "");
		c = add_column(t, name, other ? k->other_type : to->type,
			       other ? k->other_values : to->values);
		c->not_null = not_null;
		c->follows = i > 0;
		c->first_value_is_default = l->on_delete == ACTION_SET_DEFAULT;
	}
}

static void draw_link(struct model *m, struct model_table *t, struct dice *d)
{
	struct model_link l = { 0 };
	const struct model_table *parent;

	if (take(m, d, &l.traits, TRAIT_SELF_REFERENCE, 7))
		l.parent = t->number;
	else if (t->number + 1 < m->n_tables &&
		 take(m, d, &l.traits, TRAIT_CYCLE, 5))
		l.parent = m->n_tables - 1 -
			   dice_of_n(d, m->n_tables - 1 - t->number);
	else if (t->number > 0)
		l.parent = dice_of_n(d, t->number);
	else
		return;
	parent = &m->tables[l.parent];
	if (parent->no_primary)
		return;
	l.n = parent->n_key;
	if (parent->unique == UNIQUE_PLAIN &&
	    !model_has(parent, TRAIT_PARTITIONS) && dice_one_in(d, 2)) {
		l.parent_column = model_column_of(parent, "code");
		l.n = 1;
	}
	l.from_partition = model_has(t, TRAIT_PARTITIONS) && dice_one_in(d, 2);
	l.to_partition =
		model_has(parent, TRAIT_PARTITIONS) && dice_one_in(d, 2);
	/* PostgreSQL 18 lets no table reference one of its own partitions. */
	l.from_partition |= l.to_partition && parent == t;
	if (l.n == 1 && l.parent_column == 0 && l.parent < t->number &&
	    t->n_links == 0 && !t->serial && t->key_type == parent->key_type &&
	    dice_one_in(d, 2))
		draw_actions(m, &l, d, false); /* id is the foreign key */
	else
		add_link_columns(m, t, &l, d);
	t->links[t->n_links++] = l;
}

void model_draw(struct model *m, const struct case_source *source,
		uint64_t number)
{
	struct dice d = dice_of(~source->seed, number);
	enum trait objects[TRAIT_OBJECTS];
	unsigned n = 0;

	*m = (struct model){ .server = source->server,
			     .captured = source->captured,
			     .dialect = server_dialect(source->server),
			     .allowed = traits_of_server(source->server) &
					~source->without };
	/* A short run then meets every kind of object that it has time for. */
	for (unsigned t = 0; t < TRAIT_OBJECTS; t++)
		if (traits_of_server(source->server) & TRAIT_BIT(t))
			objects[n++] = (enum trait)t;
	REQUIRE(n > 0);
	m->featured = objects[number % n];
	m->n_tables = 2 + dice_of_n(&d, MODEL_TABLES - 1);
	m->writing_view = model_wants(m, &d, TRAIT_WRITING_VIEW, 5);
	for (unsigned i = 0; i < m->n_tables; i++) {
		struct model_table *t = &m->tables[i];

		t->number = i;
		t->variant = dice_of_n(&d, 60);
		draw_key(m, t, &d);
		draw_columns(m, t, &d);
	}
	for (unsigned i = 0; i < m->n_tables; i++)
		for (unsigned k = 0; k < MODEL_LINKS; k++)
			if (dice_one_in(&d, 1 + k * k))
				draw_link(m, &m->tables[i], &d);
}
