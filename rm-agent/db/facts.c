#include "rm-agent/db/my/my.h"

#include "base/decimal.h"

#include <libpq-fe.h>
#include <stdlib.h>

static void facts_of_mysql(struct db *db, struct db_facts *out)
{
	struct my_session_facts session = my_session_of(db);

	out->version = my_of(db)->version;
	out->database = session.database;
	out->found_rows = session.found_rows;
	out->info = session.info;
	/* A pooler makes up the handshake's id, and may give the session to another client. */
	if ((uint32_t)my_of(db)->connection_id == session.connection_id)
		out->session = my_of(db)->connection_id;
}

struct db_facts db_facts(struct db *db)
{
	struct db_facts facts = { 0 };

	if (db->driver->facts)
		db->driver->facts(db, &facts);
	else if (db_dialect(db) == DIALECT_MYSQL)
		facts_of_mysql(db, &facts);
	if (!facts.database)
		facts.database = "";
	return facts;
}

/* SQLite has no client, and its resource id already is the path. */
struct db_client db_client(const struct db *db)
{
	const PGconn *pg = db_pg(db);
	const MYSQL *my = db_mysql(db);
	struct db_client c = { 0 };

	if (pg) {
		const char *port = PQport(pg);

		c.host = PQhost(pg);
		c.port = port ? (unsigned)strtoul(port, NULL, 10) : 0;
		c.database = PQdb(pg);
		c.user = PQuser(pg);
		c.application = PQparameterStatus(pg, "application_name");
	} else if (my) {
		c.host = my->unix_socket ? my->unix_socket : my->host;
		c.port = my->unix_socket ? 0 : my->port;
		c.database = my->db;
		c.user = my->user;
	}
	return c;
}

void db_client_put_database(struct buf *out, const struct db_client *client)
{
	const struct bytes host = bytes_of(client->host);
	const struct bytes name = bytes_of(client->database);

	if (host.len > 0 && client->port && strchr(client->host, ':'))
		buf_printf(out, "[%s]", client->host);
	else
		buf_put(out, host);
	if (client->port) {
		buf_put_char(out, ':');
		decimal_put(out, client->port);
	}
	if (host.len > 0 && name.len > 0)
		buf_put_char(out, '/');
	buf_put(out, name);
}

void db_abort(struct db *db)
{
	if (db->driver->abort && db_state(db) == DB_IN_TX)
		db->driver->abort(db);
}
