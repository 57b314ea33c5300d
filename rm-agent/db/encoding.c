#include "rm-agent/db/encoding.h"

#include "rm-agent/db/pg/pg.h"

static const char *pg_encoding(struct db *db, const char *setting)
{
	struct pg_db *p = pg_of(db);
	const char *name = p->transport->parameter(p, setting);

	return name ? name : "UTF8";
}

#define PG_TEXT   "(%C::pg_catalog.text COLLATE pg_catalog.\"C\")"
#define PG_CLIENT "pg_catalog.pg_client_encoding()"

static const char *pg_lossy_condition(struct db *db)
{
	const char *server = pg_encoding(db, "server_encoding");
	const char *client = pg_encoding(db, "client_encoding");
	bool converts_via_client_encoding = strcmp(client, "UTF8") != 0 &&
					    strcmp(client, "SQL_ASCII") != 0 &&
					    strcmp(client, server) != 0;

	/* The driver converts the client's encoding to UTF-8, and such a server would
	 * store that as it comes. */
	if (strcmp(server, "SQL_ASCII") == 0)
		return converts_via_client_encoding ? PG_TEXT
			       " ~ '[^[:ascii:]]'"
						    : "";
	/* Of the server encodings, only UTF8 and EUC_* are multibyte. The others map
	 * one to one onto Unicode, but not always onto each other. */
	if (strcmp(server, "UTF8") == 0 ||
	    (!converts_via_client_encoding && strncmp(server, "EUC_", 4) != 0))
		return "";
	return "pg_catalog.convert_from(pg_catalog.convert("
	       "pg_catalog.convert_to(" PG_TEXT ", " PG_CLIENT "), " PG_CLIENT
	       ", 'UTF8'), 'UTF8') <> " PG_TEXT;
}

int encoding_load(struct build *b)
{
	struct db_result r;
	int rc;

	if (b->table->dialect == DIALECT_POSTGRES)
		b->out->lossy = bytes_of(pg_lossy_condition(b->db));
	if (b->table->dialect != DIALECT_SQLITE)
		return OK;
	rc = build_query(b, "SELECT 1 WHERE length(CAST('a' AS BLOB)) = 2",
			 NULL, 0, &r);
	/* replace() works on UTF-8. */
	if (rc == OK && r.n_rows > 0)
		b->out->lossy = BYTES(
			"typeof(%C) = 'text' AND CAST(%C AS BLOB) <> CAST(replace(%C, 'a', 'a') AS BLOB)");
	return rc;
}

bool encoding_reads_as_phase_two(struct db *db)
{
	return db_dialect(db) != DIALECT_POSTGRES ||
	       strcmp(pg_encoding(db, "client_encoding"), "UTF8") == 0;
}

int encoding_accept_bytes(struct db *db)
{
	if (db_dialect(db) != DIALECT_POSTGRES ||
	    strcmp(pg_encoding(db, "server_encoding"), "SQL_ASCII") != 0)
		return OK;
	return db_command(db, "SET LOCAL client_encoding = 'SQL_ASCII'");
}
