#include "rm-agent/db/my/my_stamp.h"

#include "base/bytes.h"
#include "base/os/clock.h"
#include "rm-agent/db/my/my.h"
#include "undo/quote.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/random.h>

#define SELECT   "SELECT "
#define PREFIX   "@treaty_stamp_"
#define VARIABLE PREFIX "%08" PRIx32
/* A query whose stamp breaks all the time is prepared anew only so often. */
#define RENEW_AFTER_US 1000000

static void forget_statement(struct db *db, struct kept_stmt *s)
{
	my_drop(db, s);
	kept_remove(&db->kept, s);
}

static int assign_variable(struct my_db *m, const char *value)
{
	char sql[64];

	(void)snprintf(sql, sizeof sql, "SET " VARIABLE " = %s",
		       m->stamp_suffix, value);
	return my_command(&m->db, sql);
}

bool my_stamp_is_due(struct db *db, const struct db_stmt *stmt)
{
	const struct kept_stmt *s;

	if (!stmt->keep || !bytes_has_prefix(stmt->sql, BYTES(SELECT PREFIX)))
		return false;
	s = kept_find(&db->kept, stmt->sql);
	return !s || !my_of(db)->transport->describe(s->handle).valid;
}

int my_stamp_begin(struct my_db *m)
{
	return assign_variable(m, "0");
}

void my_stamp_end(struct my_db *m, const struct db_stmt *stmt, bool executed)
{
	struct kept_stmt *s = kept_find(&m->db.kept, stmt->sql);
	const struct db_error error = m->db.error;

	if (s && executed)
		s->stamp_us = clock_us();
	/* While the variable is an integer, no stamp would break. */
	if (assign_variable(m, "'0'") != OK)
		m->stamps = MY_STAMPS_FAIL;
	m->db.error = error;
}

bool my_stamp_add(struct db *db, struct db_stmt *stmt, struct arena *arena)
{
	struct buf sql;

	if (!stmt->keep || !bytes_has_prefix(stmt->sql, BYTES(SELECT)))
		return false;
	buf_init(&sql, &arena->as_mem);
	buf_printf(&sql, SELECT VARIABLE ", ", my_of(db)->stamp_suffix);
	buf_put(&sql, bytes_from(stmt->sql, strlen(SELECT)));
	if (buf_error(&sql) != OK)
		return false;
	stmt->sql = buf_bytes(&sql);
	return true;
}

uint64_t my_stamp_take(struct db *db, const struct db_stmt *stmt,
		       const struct db_result *result)
{
	struct kept_stmt *s = kept_find(&db->kept, stmt->sql);

	if (!s || result->n_columns == 0 || my_of(db)->stamps == MY_STAMPS_FAIL)
		return 0;
	if (s->stamp_us && result->columns[0].type == VALUE_INT)
		return s->stamp_us;
	if (clock_us() - s->stamp_us >= RENEW_AFTER_US)
		forget_statement(db, s);
	return 0;
}

/* ---- the self-test ---- */

/* DDL would need a privilege. An integer for a string parameter makes the server prepare the
 * statement again in the same way. */
void my_stamp_test_server(struct db *db)
{
	static const enum value_type types[] = { VALUE_TEXT, VALUE_TEXT,
						 VALUE_INT };
	uint64_t since_us[ARRAY_LEN(types)] = { 0 };
	struct kept_stmt *s;
	struct db_stmt stmt;
	struct arena arena;
	bool ran = true;

	if (db_dialect(db) != DIALECT_MYSQL || db_is_mariadb(db) ||
	    my_of(db)->stamps != MY_STAMPS_UNTESTED || !db_facts(db).session)
		return;
	if (getrandom(&my_of(db)->stamp_suffix, sizeof(uint32_t), 0) !=
	    sizeof(uint32_t))
		return;
	arena_init(&arena, db->mem, 0);
	for (size_t i = 0; ran && i < ARRAY_LEN(types); i++) {
		const struct value other = { types[i], BYTES("1") };
		struct db_result r;

		stmt = (struct db_stmt){ .sql = BYTES(SELECT
						      "? AS treaty_test"),
					 .params = &other,
					 .n_params = 1,
					 .keep = true };
		ran = my_stamp_add(db, &stmt, &arena) &&
		      db_exec(db, &stmt, &arena, &r) == OK;
		since_us[i] = ran ? my_stamp_take(db, &stmt, &r) : 0;
	}
	s = kept_find(&db->kept, stmt.sql);
	if (s)
		forget_statement(db, s);
	arena_fini(&arena);
	if (ran)
		my_of(db)->stamps = since_us[1] && since_us[1] == since_us[0] &&
						    !since_us[2]
					    ? MY_STAMPS_WORK
					    : MY_STAMPS_FAIL;
}

bool my_can_stamp(struct db *db)
{
	return db_dialect(db) == DIALECT_MYSQL &&
	       my_of(db)->stamps == MY_STAMPS_WORK && db_facts(db).session;
}

/* ---- one table ---- */

bool my_stamp_query(struct db *db, struct bytes schema, struct bytes name,
		    bool writes, struct arena *arena, struct db_stmt *out)
{
	struct buf sql;

	buf_init(&sql, &arena->as_mem);
	buf_put_text(&sql, SELECT "1 FROM ");
	quote_table(&sql, DIALECT_MYSQL, schema, name);
	/* After the lock of a read, a write would deadlock with an ALTER TABLE that waits. */
	buf_put_text(&sql, writes ? " LIMIT 0 FOR UPDATE"
				  : " LIMIT 0 LOCK IN SHARE MODE");
	*out = (struct db_stmt){ .sql = buf_bytes(&sql), .keep = true };
	return buf_error(&sql) == OK && my_stamp_add(db, out, arena);
}

int my_stamp_table(struct db *db, struct bytes schema, struct bytes name,
		   bool writes, struct arena *arena, uint64_t *since_us)
{
	struct db_stmt stmt;
	struct db_result r = { 0 };
	const int rc = my_stamp_query(db, schema, name, writes, arena, &stmt)
			       ? db_exec(db, &stmt, arena, &r)
			       : driver_nomem(db);

	*since_us = rc == OK ? my_stamp_take(db, &stmt, &r) : 0;
	return rc == E_INVALID || rc == E_DENIED || rc == E_UNSUPPORTED ||
			       rc == E_NOTFOUND || rc == E_IO
		       ? OK
		       : rc;
}

void my_forget_unstamped(struct db *db)
{
	LIST_EACH(node, &db->kept.by_age) {
		struct kept_stmt *s = CONTAINER_OF(node, struct kept_stmt, age);

		if (!s->stamp_us)
			forget_statement(db, s);
	}
}
