#include "rm-agent/db/my/my.h"
#include "rm-agent/db/pg/pg.h"

static void facts_of_libpq(struct db *db, struct db_facts *out)
{
	const char *strings =
		PQparameterStatus(db_pg(db), "standard_conforming_strings");

	out->version = (unsigned long)PQserverVersion(db_pg(db));
	out->standard_strings = strings && strcmp(strings, "on") == 0;
	out->error_fields = pg_error_fields(pg_of(db));
}

static void facts_of_mysql(struct db *db, struct db_facts *out)
{
	struct my_session_facts session = my_session_of(db);

	out->version = my_of(db)->version;
	out->database = session.database;
	out->found_rows = session.found_rows;
	out->info = session.info;
}

struct db_facts db_facts(struct db *db)
{
	struct db_facts facts = { 0 };

	if (db->driver->facts)
		db->driver->facts(db, &facts);
	else if (db_pg(db))
		facts_of_libpq(db, &facts);
	else if (db_dialect(db) == DIALECT_MYSQL)
		facts_of_mysql(db, &facts);
	if (!facts.database)
		facts.database = "";
	return facts;
}

void db_abort(struct db *db)
{
	if (db_dialect(db) != DIALECT_POSTGRES || db_state(db) != DB_IN_TX)
		return;
	if (db->driver->abort)
		db->driver->abort(db);
	else /* there is no such portal */
		PQclear(PQdescribePortal(db_pg(db), "refused by Treaty"));
}
