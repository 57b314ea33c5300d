#include "tc/store/remote/pg/pg.h"
#include "tc/store/remote/remote_group.h"

/* tc/store/README.md describes the tables. Every batch updates the row of treaty_group,
 * so its low fillfactor leaves room for row versions. */
static const char *const tables[] = {
	"CREATE TABLE IF NOT EXISTS treaty_group("
	"one int PRIMARY KEY CHECK (one = 1), format int NOT NULL, "
	"epoch int8 NOT NULL, mark int8 NOT NULL, turn int8 NOT NULL, "
	"done int8 NOT NULL, coordinator text NOT NULL, leader text NOT NULL, "
	"leader_pid int NOT NULL, released bool NOT NULL, next text NOT NULL) "
	"WITH (fillfactor = 10)",
	"CREATE TABLE IF NOT EXISTS treaty_epoch("
	"epoch int8 PRIMARY KEY, mark int8 NOT NULL, turn int8 NOT NULL, "
	"node text NOT NULL, began timestamptz NOT NULL DEFAULT now())",
	"CREATE TABLE IF NOT EXISTS treaty_turn("
	"turn int8 PRIMARY KEY, wall_ms int8 NOT NULL, checksum int8 NOT NULL, "
	"body bytea NOT NULL)",
	"ALTER TABLE treaty_turn ALTER body SET STORAGE EXTERNAL",
	"CREATE TABLE IF NOT EXISTS treaty_moved("
	"one int PRIMARY KEY CHECK (one = 1), epoch int8 NOT NULL, "
	"turn int8 NOT NULL, pid int NOT NULL, audit int8 NOT NULL)",
	"CREATE TABLE IF NOT EXISTS treaty_row("
	"tab int8, id int8, gtx int8 NOT NULL, status int8 NOT NULL, "
	"name bytea NOT NULL, changed_ms int8 NOT NULL, "
	"checksum int8 NOT NULL, body bytea NOT NULL, PRIMARY KEY (tab, id))",
	"CREATE TABLE IF NOT EXISTS treaty_archive("
	"gtx int8 PRIMARY KEY, status int8 NOT NULL, kind int8 NOT NULL, "
	"mark int8 NOT NULL, branches int8 NOT NULL, began_ms int8 NOT NULL, "
	"ended_ms int8 NOT NULL, name bytea NOT NULL, "
	"application bytea NOT NULL, summary bytea NOT NULL, "
	"detail bytea NOT NULL, unconfirmed bytea NOT NULL, "
	"lines int8 NOT NULL, story bytea NOT NULL)",
	"CREATE INDEX IF NOT EXISTS treaty_archive_ended "
	"ON treaty_archive(ended_ms)",
	"CREATE TABLE IF NOT EXISTS treaty_history("
	"gtx int8, line int8, kind int8 NOT NULL, body bytea NOT NULL, "
	"PRIMARY KEY (gtx, line))",
	"CREATE TABLE IF NOT EXISTS treaty_audit("
	"id int8 PRIMARY KEY, wall_ms int8 NOT NULL, branch int8 NOT NULL, "
	"err int8 NOT NULL, actor bytea NOT NULL, action bytea NOT NULL, "
	"xid bytea NOT NULL, reason bytea NOT NULL, detail bytea NOT NULL)",
	"CREATE TABLE IF NOT EXISTS treaty_node("
	"node text PRIMARY KEY, agents text NOT NULL, http text NOT NULL, "
	"version text NOT NULL, state text NOT NULL, seen_turn int8 NOT NULL, "
	"lease_ms int8 NOT NULL, "
	"told timestamptz NOT NULL)",
	"INSERT INTO treaty_moved VALUES(1, 0, 0, 0, 0) ON CONFLICT DO NOTHING",
	"INSERT INTO treaty_group VALUES(1, $1::int8, 0, 0, 0, 0, '', '', 0, false, "
	"'') ON CONFLICT DO NOTHING",
};

/* Checks first, because a user who may use a schema need not be allowed to create one. */
static int make_schema(struct remote_link *l)
{
	struct remote_args args = { 0 };
	struct remote_statement look = {
		.sql = "SELECT 1 FROM pg_namespace WHERE nspname = $1::text",
		.args = &args
	};
	struct remote_statement make = { 0 };
	struct buf sql;
	int rc;

	remote_args_bytes(&args, bytes_of(l->place->schema));
	rc = remote_link_run(l, "looking for its schema", &look, 1);
	if (rc != OK || look.result.n > 0) {
		remote_statements_clear(&look, 1);
		return rc;
	}
	remote_statements_clear(&look, 1);
	buf_init(&sql, l->place->mem);
	buf_printf(&sql, "CREATE SCHEMA \"%s\"", l->place->schema);
	make.sql = buf_text(&sql);
	rc = buf_error(&sql) == OK
		     ? remote_link_run(l, "creating its schema", &make, 1)
		     : E_NOMEM;
	remote_statements_clear(&make, 1);
	buf_fini(&sql);
	return rc;
}

int pg_make_tables(struct remote_link *l)
{
	struct remote_statement all[ARRAY_LEN(tables)] = { { .sql = NULL } };
	struct remote_args format = { 0 };
	int rc = make_schema(l);

	if (rc != OK)
		return rc;
	for (size_t i = 0; i < ARRAY_LEN(tables); i++)
		all[i].sql = tables[i];
	remote_args_number(&format, STORE_REMOTE_FORMAT);
	all[ARRAY_LEN(tables) - 1].args = &format;
	rc = remote_link_run(l, "creating its tables", all, ARRAY_LEN(tables));
	remote_statements_clear(all, ARRAY_LEN(tables));
	return rc;
}
