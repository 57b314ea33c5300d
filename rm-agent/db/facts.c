#include "rm-agent/db/my/my.h"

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
	else if (db_dialect(db) == DIALECT_MYSQL)
		facts_of_mysql(db, &facts);
	if (!facts.database)
		facts.database = "";
	return facts;
}

void db_abort(struct db *db)
{
	if (db->driver->abort && db_state(db) == DB_IN_TX)
		db->driver->abort(db);
}
