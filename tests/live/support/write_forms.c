#include "tests/live/support/write_forms.h"

#include <treaty/mysql.h>
#include <treaty/pq.h>

#include <regex.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

/* Each table has the columns u, which numbers its rows, and n. */
static const struct fixture {
	const char *name, *create;
	const char *row;  /* a select list over numbers.i */
	const char *more; /* fills its children */
} fixtures[] = {
	{ "by_int", "(id int PRIMARY KEY, u int UNIQUE, n int)", "i, i, 0",
	  NULL },
	{ "by_text", "(id varchar(20) PRIMARY KEY, u int UNIQUE, n int)",
	  "s, i, 0", NULL },
	{ "by_pair",
	  "(a int, id varchar(20), u int UNIQUE, n int, PRIMARY KEY (a, id))",
	  "1, s, i, 0", NULL },
	{ "by_ints",
	  "(a int, id int, u int UNIQUE, n int, PRIMARY KEY (a, id))",
	  "i, i, i, 0", NULL },
	{ "by_serial", "(id %S, u int UNIQUE, n int)", "-i, i, 0", NULL },
	{ "by_decimal", "(id decimal(20, 2) PRIMARY KEY, u int UNIQUE, n int)",
	  "i + 0.25, i, 0", NULL },
	{ "by_day",
	  "(d date DEFAULT '2026-01-01', id int, u int UNIQUE, n int, PRIMARY KEY (d, id))",
	  "'2026-01-01', i, i, 0", NULL },
	{ "latin",
	  "(id varchar(20) CHARACTER SET latin1 COLLATE latin1_bin PRIMARY KEY, u int UNIQUE, n int)",
	  "s, i, 0", NULL },
	{ "live_only",
	  "(s text, u int PRIMARY KEY, n int);\nCREATE UNIQUE INDEX live_s ON %t (s) WHERE n >= 0",
	  "s, i, 0", NULL },
	{ "tree",
	  "(id int PRIMARY KEY, u int UNIQUE, n int, up int, FOREIGN KEY (up) REFERENCES tree (id) ON DELETE CASCADE);\nCREATE INDEX tree_up ON tree (up)",
	  "i, i, 0, NULL", NULL },
	{ "all_key", "(u int, n int, PRIMARY KEY (u, n))", "i, 0", NULL },
	{ "folded",
	  "(s varchar(20), u int PRIMARY KEY, n int);\nCREATE UNIQUE INDEX folded_s ON %t ((lower(s)))",
	  "s, i, 0", NULL },
	{ "keyless", "(u int, n int);\nCREATE INDEX keyless_u ON %t (u)",
	  "i, 0", NULL },
	{ "parent",
	  "(id int PRIMARY KEY, u int UNIQUE, n int);\n"
	  "CREATE TABLE child (id int PRIMARY KEY, p int,"
	  " FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE);\n"
	  "CREATE INDEX child_p ON child (p)",
	  "i, i, 0",
	  "INSERT INTO child SELECT id, id FROM parent WHERE id > %o" },
};

#define ALL       "pmys"
#define HALF_NEW  " FROM numbers WHERE i > %h AND i <= %h + %n"
#define LAST_ROWS " WHERE u > %o"

const struct write_form write_forms[] = {
	{ "INSERT", "by_int", ALL, "INSERT INTO %t VALUES {(%z, %z, 1)}" },
	{ "INSERT, text key", "by_text", ALL,
	  "INSERT INTO %t VALUES {('k%z', %z, 1)}" },
	{ "INSERT, numbers for a text key", "by_text", "my",
	  "INSERT INTO %t VALUES {(%z, %z, 1)}" },
	{ "INSERT, composite key", "by_pair", ALL,
	  "INSERT INTO %t VALUES {(1, 'k%z', %z, 1)}" },
	{ "INSERT, two integers as key", "by_ints", ALL,
	  "INSERT INTO %t VALUES {(%z, %z, %z, 1)}" },
	{ "INSERT, generated key", "by_serial", ALL,
	  "INSERT INTO %t (u, n) VALUES {(%z, 1)}" },
	{ "INSERT, RETURNING", "by_serial", "pms",
	  "INSERT INTO %t (u, n) VALUES {(%z, 1)} RETURNING id" },
	{ "INSERT, referenced table", "parent", ALL,
	  "INSERT INTO %t VALUES {(%z, %z, 1)}" },
	{ "INSERT, self-reference", "tree", ALL,
	  "INSERT INTO %t VALUES {(%z, %z, 1, %h)}" },
	{ "INSERT, join table", "all_key", ALL,
	  "INSERT INTO %t VALUES {(%z, 1)}" },
	{ "INSERT SELECT", "by_int", ALL,
	  "INSERT INTO %t SELECT i, i, 1 FROM numbers WHERE i > %z AND i <= %z + %n" },
	{ "upsert", "by_int", ALL, "INSERT INTO %t VALUES {(%h, %h, 1)} %U" },
	{ "upsert, parameters", "by_int", ALL,
	  "INSERT INTO %t VALUES {(%?, %?, 1)} %U" },
	{ "upsert, text key", "by_text", ALL,
	  "INSERT INTO %t VALUES {('k%h', %h, 1)} %U" },
	{ "upsert, composite key", "by_pair", ALL,
	  "INSERT INTO %t VALUES {(1, 'k%h', %h, 1)} %U" },
	{ "upsert, generated key", "by_serial", ALL,
	  "INSERT INTO %t (u, n) VALUES {(%h, 1)} %U" },
	{ "upsert, default in the key", "by_day", ALL,
	  "INSERT INTO %t (id, u, n) VALUES {(%h, %h, 1)} %U" },
	{ "upsert, partial index", "live_only", "ps",
	  "INSERT INTO %t VALUES {('k%h', %z, 1)} ON CONFLICT (s) WHERE n >= 0 DO UPDATE SET n = 2" },
	{ "upsert SELECT, other collation", "latin", "my",
	  "INSERT INTO %t SELECT s, i, 1" HALF_NEW " %U" },
	{ "upsert, expression index", "folded", "ps",
	  "INSERT INTO %t VALUES {('K%h', %z, 1)} ON CONFLICT (lower(s)) DO UPDATE SET n = 2" },
	{ "upsert, expression index", "folded", "y",
	  "INSERT INTO %t VALUES {('K%h', %z, 1)} %U" },
	{ "upsert, date function", "by_day", ALL,
	  "INSERT INTO %t VALUES {(CURRENT_DATE, %z, %h, 1)} %U" },
	{ "upsert SELECT", "by_int", ALL,
	  "INSERT INTO %t SELECT i, i, 1" HALF_NEW " %U" },
	{ "upsert SELECT, composite key", "by_pair", ALL,
	  "INSERT INTO %t SELECT 1, s, i, 1" HALF_NEW " %U" },
	{ "DO NOTHING", "by_int", "ps",
	  "INSERT INTO %t VALUES {(%h, %h, 1)} ON CONFLICT DO NOTHING" },
	{ "DO NOTHING SELECT, generated key", "by_serial", "ps",
	  "INSERT INTO %t (u, n) SELECT i, 1" HALF_NEW
	  " ON CONFLICT DO NOTHING" },
	{ "INSERT IGNORE", "by_int", "my",
	  "INSERT IGNORE INTO %t VALUES {(%h, %h, 1)}" },
	{ "REPLACE", "by_int", "mys", "REPLACE INTO %t VALUES {(%h, %h, 1)}" },
	{ "REPLACE SELECT", "by_int", "mys",
	  "REPLACE INTO %t SELECT i, i, 1" HALF_NEW },
	{ "MERGE", "by_int", "P",
	  "MERGE INTO %t USING (VALUES {(%h)}) v (i) ON id = i WHEN MATCHED THEN UPDATE SET n = 1"
	  " WHEN NOT MATCHED THEN INSERT VALUES (i, i, 1)" },
	{ "UPDATE", "by_int", ALL, "UPDATE %t SET n = 1" LAST_ROWS },
	{ "UPDATE, parameters", "by_int", ALL,
	  "UPDATE %t SET n = 1 WHERE id IN ({%!})" },
	{ "UPDATE, text key", "by_text", ALL, "UPDATE %t SET n = 1" LAST_ROWS },
	{ "UPDATE, composite key", "by_pair", ALL,
	  "UPDATE %t SET n = 1" LAST_ROWS },
	{ "UPDATE of a unique column", "by_int", ALL,
	  "UPDATE %t SET u = u + %n" LAST_ROWS },
	{ "UPDATE, volatile condition", "by_int", ALL,
	  "UPDATE %t SET n = 1" LAST_ROWS " AND %R <> 2" },
	{ "UPDATE, volatile, decimal key", "by_decimal", "my",
	  "UPDATE %t SET n = 1" LAST_ROWS " AND %R <> 2" },
	{ "UPDATE, volatile, composite key", "by_day", ALL,
	  "UPDATE %t SET n = 1" LAST_ROWS " AND %R <> 2" },
	{ "UPDATE, joined", "by_int", "ps",
	  "UPDATE %t SET n = i FROM numbers WHERE i = id AND u > %o" },
	{ "UPDATE, joined", "by_int", "my",
	  "UPDATE %t JOIN numbers ON i = id SET %t.n = i" LAST_ROWS },
	{ "UPDATE in WITH", "by_pair", "p",
	  "WITH w AS (UPDATE %t SET n = 1" LAST_ROWS
	  " RETURNING u) SELECT count(*) FROM w" },
	{ "DELETE", "by_int", ALL, "DELETE FROM %t" LAST_ROWS },
	{ "DELETE, subquery, composite key", "by_ints", ALL,
	  "DELETE FROM %t" LAST_ROWS
	  " AND EXISTS (SELECT 1 FROM numbers WHERE i = id)" },
	{ "DELETE, outer join", "by_int", "my",
	  "DELETE a FROM numbers LEFT JOIN %t a ON id = i WHERE i > %o AND i <= %z + 1" },
	{ "DELETE, two aliases", "by_int", "my",
	  "DELETE a, b FROM %t a, %t b WHERE a.u > %o AND b.id = a.id" },
	{ "DELETE, cascade", "parent", ALL, "DELETE FROM %t" LAST_ROWS },
	{ "INSERT, no key", "keyless", ALL, "INSERT INTO %t VALUES {(%z, 1)}" },
	{ "UPDATE, no key", "keyless", ALL, "UPDATE %t SET n = 1" LAST_ROWS },
	{ "DELETE, no key", "keyless", ALL, "DELETE FROM %t" LAST_ROWS },
	{ 0 },
};

struct expansion {
	struct write_rig *rig;
	const char *table;
	int rows;
	struct buf sql;
	struct buf params; /* of struct treaty_value */
};

/*
 * {…} is repeated for each row, with commas between. There, %o counts through the table's last
 * rows, %z through new rows, and %h through rows of which half are new; outside, each is the
 * number before its first row. %! is %o and %? is %h as a parameter. %t is the table, and %n
 * the number of rows.
 */
static const char *expand(struct expansion *x, const char *p, int row)
{
	const enum dialect dialect = x->rig->w.dialect;
	const bool my = dialect == DIALECT_MYSQL,
		   pg = dialect == DIALECT_POSTGRES;
	const int fresh = x->rig->table_rows + row, old = fresh - x->rows,
		  half = fresh - x->rows / 2;
	struct buf *out = &x->sql;

	for (; *p && *p != '}'; p++) {
		const char *body = p + 1;

		if (*p == '{') {
			for (int i = 1; i <= x->rows; i++) {
				buf_put_text(out, i > 1 ? ", " : "");
				p = expand(x, body, i);
			}
		} else if (*p != '%') {
			buf_put_char(out, *p);
		} else if (*++p == '?' || *p == '!') {
			struct treaty_value v =
				treaty_int(*p == '?' ? half : old);

			buf_put(&x->params, (struct bytes){ (const uint8_t *)&v,
							    sizeof v });
			buf_printf(out, pg ? "$%zu" : "?",
				   x->params.len / sizeof v);
		} else if (*p == 't') {
			buf_put_text(out, x->table);
		} else if (*p == 'R') {
			buf_put_text(out, my ? "rand()" : "random()");
		} else if (*p == 'S') {
			buf_printf(out, "%s PRIMARY KEY",
				   my   ? "int AUTO_INCREMENT"
				   : pg ? "serial"
					: "integer");
		} else if (*p == 'U') {
			buf_put_text(
				out,
				my ? "ON DUPLICATE KEY UPDATE n = 2"
				   : "ON CONFLICT (u) DO UPDATE SET n = 2");
		} else {
			buf_printf(out, "%d",
				   *p == 'n'   ? x->rows
				   : *p == 'o' ? old
				   : *p == 'h' ? half
					       : fresh);
		}
	}
	return p;
}

/* The text is valid until the next call. */
static const char *expand_all(struct expansion *x, const char *a, const char *b,
			      const char *c)
{
	buf_clear(&x->sql);
	buf_clear(&x->params);
	expand(x, a, 0);
	expand(x, b, 0);
	expand(x, c, 0);
	return buf_text(&x->sql);
}

static void fill_last_rows(struct expansion *x, const struct fixture *f)
{
	world_sql(&x->rig->w,
		  expand_all(x,
			     "DELETE FROM %t" LAST_ROWS
			     ";\nINSERT INTO %t SELECT ",
			     f->row, " FROM numbers WHERE i > %o AND i <= %z"));
	if (f->more)
		world_sql(&x->rig->w, expand_all(x, f->more, "", ""));
}

static void create_table(struct expansion *x, const struct fixture *f)
{
	struct at_world *w = &x->rig->w;
	const int rows = x->rows;

	x->rows = x->rig->table_rows;
	world_sql(w, expand_all(x, "CREATE TABLE %t ", f->create, ""));
	fill_last_rows(x, f);
	if (w->dialect != DIALECT_SQLITE)
		world_sql(w, expand_all(x,
					w->dialect == DIALECT_MYSQL
						? "ANALYZE TABLE"
						: "ANALYZE",
					" %t", f->more ? ", child" : ""));
	x->rows = rows;
}

void write_rig_open(struct write_rig *rig, const char *dsn)
{
	const struct treaty_at_options options = { .no_thread = true };
	struct at_world *w = &rig->w;
	struct buf sql;

	world_open(w, dsn, &options);
	w->desk.lockless = true;
	rig->created = 0;
	buf_init(&sql, &mem_heap);
	buf_put_text(&sql, "DROP TABLE IF EXISTS child;\n");
	for (size_t i = 0; i < ARRAY_LEN(fixtures); i++)
		buf_printf(&sql, "DROP TABLE IF EXISTS %s;\n",
			   fixtures[i].name);
	buf_put_text(
		&sql,
		"DROP TABLE IF EXISTS numbers;\n"
		"CREATE TABLE numbers (i int PRIMARY KEY, s varchar(20));\n"
		"INSERT INTO numbers VALUES (0, 'k0')");
	for (int i = 1; i <= rig->table_rows * 3 / 2; i++)
		buf_printf(&sql, ", (%d, 'k%d')", i, i);
	buf_printf(&sql, ";\nANALYZE %s numbers",
		   w->dialect == DIALECT_MYSQL ? "TABLE" : "");
	world_sql(w, buf_text(&sql));
	buf_fini(&sql);
}

bool write_form_applies(const struct write_rig *rig,
			const struct write_form *form)
{
	const char *wanted = getenv("FORMS");
	struct db *db = rig->w.eye;
	regex_t pattern;
	bool selected;

	assert_int_equal(regcomp(&pattern, wanted ? wanted : ".", REG_EXTENDED),
			 0);
	selected = regexec(&pattern, form->name, 0, NULL, 0) == 0;
	regfree(&pattern);
	if (!selected)
		return false;
	if (rig->w.dialect == DIALECT_POSTGRES)
		return strpbrk(form->servers,
			       db_facts(db).version >= 170000 ? "pP" : "p");
	if (rig->w.dialect == DIALECT_MYSQL)
		return strchr(form->servers, db_is_mariadb(db) ? 'm' : 'y');
	return strchr(form->servers, 's');
}

/* The native calls take the same paths through the engine as the proxy. */
static void execute(struct at_world *w, const char *sql,
		    const struct buf *params)
{
	if (w->dialect == DIALECT_SQLITE || (params && params->len > 0)) {
		if (treaty_at_exec(w->at, sql,
				   params ? (const void *)params->data : NULL,
				   params ? params->len /
						    sizeof(struct treaty_value)
					  : 0,
				   NULL) != OK)
			fail_msg("%.99s: %s", sql, treaty_last_error());
	} else if (w->dialect == DIALECT_MYSQL) {
		if (treaty_mysql_query(w->native, sql) != 0)
			fail_msg("%.99s: %s", sql,
				 treaty_mysql_error(w->native));
		mysql_free_result(treaty_mysql_store_result(w->native));
	} else {
		PGresult *r = treaty_PQexec(w->native, sql);

		if (PQresultStatus(r) == PGRES_FATAL_ERROR)
			fail_msg("%.99s: %s", sql, PQresultErrorMessage(r));
		PQclear(r);
	}
}

static struct write_meter used_since(struct write_rig *rig,
				     struct write_meter start)
{
	struct write_meter now = rig->read(rig);

	return (struct write_meter){ now.server - start.server,
				     now.agent - start.agent };
}

static struct write_meter run_metered(struct expansion *x, const char *form)
{
	const char *sql = expand_all(x, form, "", "");
	struct write_meter start = x->rig->read(x->rig);

	execute(&x->rig->w, "BEGIN", NULL);
	execute(&x->rig->w, sql, &x->params);
	execute(&x->rig->w, "COMMIT", NULL);
	return used_since(x->rig, start);
}

static int64_t checksum(struct expansion *x)
{
	return world_count(
		&x->rig->w,
		expand_all(x, "SELECT coalesce(sum(u + 7 * n), 0) FROM %t",
			   LAST_ROWS, ""));
}

struct write_costs write_form_run(struct write_rig *rig,
				  const struct write_form *form, int rows)
{
	struct expansion x = { .rig = rig, .table = form->table, .rows = rows };
	struct write_meter start;
	struct write_costs costs;
	int64_t before, after;
	struct treaty_tx *tx;
	unsigned i = 0;

	buf_init(&x.sql, &mem_heap);
	buf_init(&x.params, &mem_heap);
	while (strcmp(fixtures[i].name, form->table) != 0)
		i++;
	if (!(rig->created & 1U << i))
		create_table(&x, &fixtures[i]);
	rig->created |= 1U << i;

	before = checksum(&x);
	costs.plain = run_metered(&x, form->sql);
	after = checksum(&x);
	assert_int_not_equal(before, after);
	fill_last_rows(&x, &fixtures[i]);
	if (rig->rebuilds)
		world_sql(&rig->w, expand_all(&x, "OPTIMIZE TABLE %t", "", ""));

	tx = at_desk_begin(&rig->w.desk);
	costs.treaty = run_metered(&x, form->sql);
	assert_int_equal(checksum(&x), after);
	start = rig->read(rig);
	if (at_desk_rollback(&rig->w.desk, tx) != 0)
		fail_msg("%s: %s", form->name, rig->w.desk.error);
	costs.rollback = used_since(rig, start);
	assert_int_equal(checksum(&x), before);
	buf_fini(&x.sql);
	buf_fini(&x.params);
	return costs;
}
