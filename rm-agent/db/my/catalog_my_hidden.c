#include "rm-agent/db/catalog_trigger.h"
#include "rm-agent/db/my/catalog_my.h"
#include "rm-agent/db/my/my.h"
#include "rm-agent/db/my/my_grants.h"

#include <time.h>

/* MariaDB spells names in InnoDB's list as those of files. */
#define AS_FILE(name)                                                          \
	"CONVERT(BINARY CONVERT(" name " USING filename) USING utf8mb3)"
#define MARIADB_REF  "CONCAT(" AS_FILE("%1") ", '/', " AS_FILE("%2") ")"
#define MARIADB_LIST "information_schema.INNODB_SYS_FOREIGN"
#define MYSQL_REF    "CONCAT(%1, '/', %2)"
#define MYSQL_LIST   "information_schema.INNODB_FOREIGN"

/* Names differ by case alone where file names do. */
#define REFERS(ref)                                                            \
	" f.REF_NAME = " ref " AND (@@lower_case_table_names > 0"              \
	" OR BINARY f.REF_NAME = BINARY " ref ")"

#define FROM_FILE(name)                                                        \
	"CONVERT(CONVERT(BINARY " name " USING filename) USING utf8mb3)"
#define PART(name, place) "SUBSTRING_INDEX(" name ", '/', " place ")"
#define AS_IT_IS(name)    name

/* See build_links(). The bits of TYPE: 1 and 2, on delete cascade and set null;
 * 4 and 8, on update. */
/* clang-format off */
#define ACTION(cascade, set_null) \
	"CASE WHEN f.TYPE & " cascade " THEN 'c' WHEN f.TYPE & " set_null " THEN 'n' ELSE 'r' END"
#define LIST_OF(list, ref, decoded) \
	"SELECT f.ID, " PART("f.ID", "-1") ", 0, " \
	decoded(PART("f.FOR_NAME", "1")) ", " decoded(PART("f.FOR_NAME", "-1")) \
	", c.FOR_COL_NAME, c.REF_COL_NAME, " ACTION("1", "2") ", " ACTION("4", "8") \
	" FROM " list " f LEFT JOIN " list "_COLS c ON c.ID = f.ID" \
	" WHERE" REFERS(ref) " ORDER BY f.ID, c.POS"
/* clang-format on */

static const char mariadb_list[] =
	LIST_OF(MARIADB_LIST, MARIADB_REF, FROM_FILE);
static const char mysql_list[] = LIST_OF(MYSQL_LIST, MYSQL_REF, AS_IT_IS);

static const char listed[] =
	"SELECT CONCAT(r.CONSTRAINT_SCHEMA, '/', r.CONSTRAINT_NAME),"
	" r.CONSTRAINT_NAME, 0, r.CONSTRAINT_SCHEMA, r.TABLE_NAME,"
	" k.COLUMN_NAME, k.REFERENCED_COLUMN_NAME,"
	" r.DELETE_RULE, r.UPDATE_RULE"
	" FROM information_schema.REFERENTIAL_CONSTRAINTS r"
	" LEFT JOIN information_schema.KEY_COLUMN_USAGE k"
	" ON k.CONSTRAINT_SCHEMA = r.CONSTRAINT_SCHEMA"
	" AND k.CONSTRAINT_NAME = r.CONSTRAINT_NAME"
	" AND k.TABLE_NAME = r.TABLE_NAME"
	" WHERE r.UNIQUE_CONSTRAINT_SCHEMA = %1 AND r.REFERENCED_TABLE_NAME"
	" = %2 ORDER BY r.CONSTRAINT_SCHEMA, r.CONSTRAINT_NAME,"
	" k.ORDINAL_POSITION";

static const char own[] =
	"SELECT CONSTRAINT_NAME, CONSTRAINT_NAME, 1, REFERENCED_TABLE_SCHEMA,"
	" REFERENCED_TABLE_NAME, REFERENCED_COLUMN_NAME, COLUMN_NAME, 'a', 'a'"
	" FROM information_schema.KEY_COLUMN_USAGE WHERE TABLE_SCHEMA = %1"
	" AND TABLE_NAME = %2 AND REFERENCED_TABLE_NAME IS NOT NULL"
	" ORDER BY CONSTRAINT_NAME, ORDINAL_POSITION";

/* Sums of checksums, because GROUP_CONCAT cuts off without an error. */
/* clang-format off */
#define KEY_CHECKSUM "CRC32(CONCAT_WS('|', f.ID, f.FOR_NAME, f.TYPE))"
#define SUM_OF(list, ref) \
	"(SELECT CONCAT(COUNT(*), '.', SUM(" KEY_CHECKSUM ")) FROM " list " f WHERE" REFERS(ref) ")"

/* The text that SUM_OF() adds to the probe, or NULL, and a checksum of the whole list. */
#define SCAN_OF(list, ref) \
	"SELECT CONCAT('/', SUM(" REFERS(ref) "), '.', SUM(IF(" REFERS(ref) ", " KEY_CHECKSUM ", NULL)))," \
	" CONCAT_WS('.', COUNT(*), SUM(CRC32(CONCAT_WS('|', f.ID, f.FOR_NAME, f.REF_NAME, f.TYPE))))" \
	" FROM " list " f" MY_ALL_ROWS
/* clang-format on */

static const char listed_sum[] =
	"(SELECT CONCAT(COUNT(*), '.', SUM(CRC32(CONCAT_WS('|',"
	" CONSTRAINT_SCHEMA, CONSTRAINT_NAME, DELETE_RULE, UPDATE_RULE))))"
	" FROM information_schema.REFERENTIAL_CONSTRAINTS"
	" WHERE UNIQUE_CONSTRAINT_SCHEMA = %1 AND REFERENCED_TABLE_NAME = %2)";

/* Of this user as the tables of rights spell it; for roles, see read_grants(). */
#define MINE                                                                   \
	"GRANTEE = CONCAT('''', LEFT(CURRENT_USER(),"                          \
	" CHAR_LENGTH(CURRENT_USER()) - 1 - CHAR_LENGTH("                      \
	"SUBSTRING_INDEX(CURRENT_USER(), '@', -1))), '''@''',"                 \
	" SUBSTRING_INDEX(CURRENT_USER(), '@', -1), '''')"
/* SELECT alone shows no constraints. */
static const char may_everywhere[] =
	"SELECT COUNT(*) FROM information_schema.USER_PRIVILEGES WHERE " MINE
	" AND PRIVILEGE_TYPE IN ('INSERT', 'UPDATE', 'DELETE')";
/* MySQL can take single databases out of a global right again. */
#define UNREVOKED " AND @@GLOBAL.partial_revokes = 0"

/* A right on databases by pattern is left out: another one may be nearer. */
#define UNESCAPED(name)                                                        \
	"REPLACE(REPLACE(" name ", CONCAT(CHAR(92), '_'), '_'),"               \
	" CONCAT(CHAR(92), '%'), '%')"
#define TRIGGER_OF " FROM information_schema."
#define IS_TRIGGER " WHERE PRIVILEGE_TYPE = 'TRIGGER' AND " MINE

static const char may_trigger_here[] =
	"SELECT (SELECT COUNT(*)" TRIGGER_OF "SCHEMA_PRIVILEGES" IS_TRIGGER
	" AND " UNESCAPED("TABLE_SCHEMA") " = %1) + (SELECT COUNT(*)" TRIGGER_OF
					  "TABLE_PRIVILEGES" IS_TRIGGER
					  " AND TABLE_SCHEMA = %1"
					  " AND TABLE_NAME = %2)";
static const char may_trigger_everywhere[] =
	"SELECT COUNT(*)" TRIGGER_OF "USER_PRIVILEGES" IS_TRIGGER;

static const char about_triggers[] =
	"SELECT TRIGGER_NAME, EVENT_MANIPULATION,"
	" ACTION_STATEMENT, ACTION_TIMING"
	" FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = %1"
	" AND EVENT_OBJECT_TABLE = %2 ORDER BY TRIGGER_NAME";

/* ---- asking ---- */

static int ask(struct build *b, const char *sql, const char *more,
	       struct db_result *out)
{
	struct db_stmt stmt = { 0 };
	struct buf text;

	buf_init(&text, &b->arena->as_mem);
	my_put_sql(&text, sql, my_literal(b, b->table->schema),
		   my_literal(b, b->table->name));
	buf_put_text(&text, more);
	buf_put_text(&text, MY_ALL_ROWS);
	if (buf_error(&text) != OK)
		return E_NOMEM;
	stmt.sql = buf_bytes(&text);
	return db_read_catalog(b->db, &stmt, b->arena, out);
}

/* The server refused to say: no right, or it does not know the question. */
static bool is_silent(const struct build *b, int rc)
{
	enum db_class class = db_error(b->db)->class;

	return rc == E_DENIED || (rc == E_INVALID && class == DB_SYNTAX) ||
	       (rc == E_INVALID && class == DB_OTHER);
}

/* Is a count above 0? No, if the server does not say. */
static int ask_whether(struct build *b, const char *sql, bool global, bool *out)
{
	bool revokes = global && !db_is_mariadb(b->db);
	struct db_result r;
	int rc = ask(b, sql, revokes ? UNREVOKED : "", &r);

	*out = rc == OK && r.n_rows == 1 &&
	       value_number(db_value(&r, 0, 0)) > 0;
	return rc != OK && is_silent(b, rc) ? OK : rc;
}

static int read_grants(struct build *b, struct my_grants *out)
{
	bool patterns = true;
	int rc = ask_whether(b, "SELECT COUNT(*) FROM DUAL WHERE 1 = 1", true,
			     &patterns);

	out->literal_names = !patterns;
	return rc == OK ? my_query(my_of(b->db), BYTES("SHOW GRANTS"), b->arena,
				   &out->lines)
			: rc;
}

int my_may_trigger(struct build *b, bool *may)
{
	struct my_grants grants;
	int rc = ask_whether(b, may_trigger_here, false, may);

	if (rc == OK && !*may)
		rc = ask_whether(b, may_trigger_everywhere, true, may);
	if (rc != OK || *may)
		return rc;
	rc = read_grants(b, &grants);
	*may = rc == OK && my_grants_allow(&grants, "TRIGGER", b->table->schema,
					   b->table->name);
	return rc;
}

static int may_write_everywhere(struct build *b, bool *may)
{
	static const char *const writes[] = { "INSERT", "UPDATE", "DELETE" };
	struct my_grants grants;
	int rc = ask_whether(b, may_everywhere, true, may);

	if (rc != OK || *may)
		return rc;
	rc = read_grants(b, &grants);
	for (size_t i = 0; rc == OK && i < ARRAY_LEN(writes); i++)
		*may |= my_grants_allow(&grants, writes[i], BYTES(""),
					BYTES(""));
	return rc;
}

#define WHO_I_AM "HEX(CONCAT_WS('/', CURRENT_USER(), CURRENT_ROLE()))"

int my_put_sees_all(struct build *b, struct buf *out, enum my_sight sight)
{
	struct db_result me;
	int rc = ask(b, "SELECT " WHO_I_AM, "", &me);

	if (rc != OK)
		return rc;
	/* No query shows the privileges of roles, but the same user with the same roles
	 * sees what this session does. */
	buf_printf(out, WHO_I_AM " = '%.*s' OR (", TEXT(db_value(&me, 0, 0)));
	my_put_sql(out, may_trigger_here, my_literal(b, b->table->schema),
		   my_literal(b, b->table->name));
	buf_printf(out, ") + (%s" UNREVOKED ") > 0", may_trigger_everywhere);
	if (sight == MY_LISTED)
		buf_printf(out, " AND (%s" UNREVOKED ") > 0", may_everywhere);
	return OK;
}

/* ---- foreign keys ---- */

/* MariaDB's list has room for 193 characters and cuts off what is longer. */
static bool is_cut(const struct build *b)
{
	struct bytes parts[2] = { b->table->schema, b->table->name };
	size_t len = 1;

	for (size_t p = 0; p < 2; p++) {
		for (size_t i = 0; i < parts[p].len; i++) {
			uint8_t c = parts[p].data[i];

			len += (c >= 'a' && c <= 'z') ||
					       (c >= 'A' && c <= 'Z') ||
					       (c >= '0' && c <= '9') ||
					       c == '_'
				       ? 1
				       : 5;
		}
	}
	return db_is_mariadb(b->db) && len > 193;
}

static const char *innodb_list(const struct build *b)
{
	return db_is_mariadb(b->db) ? mariadb_list : mysql_list;
}

int my_look(struct build *b, struct value engine, enum my_sight *out,
	    struct db_result *referring)
{
	bool all = false;
	int rc;

	if (value_is(engine, "InnoDB") && !is_cut(b)) {
		rc = ask(b, innodb_list(b), "", referring);
		if (rc == OK)
			*out = MY_INNODB;
		if (rc == OK || !is_silent(b, rc))
			return rc;
	}
	rc = may_write_everywhere(b, &all);
	if (rc == OK)
		*out = all ? MY_LISTED : MY_BLIND;
	return rc;
}

const char *my_foreign_probe(const struct build *b, enum my_sight sight)
{
	if (sight == MY_INNODB)
		return db_is_mariadb(b->db) ? SUM_OF(MARIADB_LIST, MARIADB_REF)
					    : SUM_OF(MYSQL_LIST, MYSQL_REF);
	return sight == MY_LISTED ? listed_sum : "''";
}

const char *my_foreign_scan(const struct build *b)
{
	return db_is_mariadb(b->db) ? SCAN_OF(MARIADB_LIST, MARIADB_REF)
				    : SCAN_OF(MYSQL_LIST, MYSQL_REF);
}

/* The user's name for a GRANT, unquoted parts as CURRENT_USER() has them. */
static int name_user(struct build *b, struct value *out)
{
	struct db_result r;
	int rc = ask(b,
		     "SELECT CONCAT(QUOTE(LEFT(CURRENT_USER(),"
		     " CHAR_LENGTH(CURRENT_USER()) - 1 - CHAR_LENGTH("
		     "SUBSTRING_INDEX(CURRENT_USER(), '@', -1)))), '@',"
		     " QUOTE(SUBSTRING_INDEX(CURRENT_USER(), '@', -1)))",
		     "", &r);

	if (rc == OK)
		*out = db_value(&r, 0, 0);
	return rc;
}

static int judge_unseen(struct build *b, bool more_indexed)
{
	struct value user;
	int rc = name_user(b, &user);

	if (rc != OK)
		return rc;
	build_remedy(
		b,
		build_reason(
			b, CATALOG_WHY_RIGHTS,
			more_indexed ? ON_DELETE | ON_UPDATE : ON_DELETE,
			"foreign keys of other tables may change rows there, and this user lacks the rights to see them"),
		"GRANT PROCESS ON *.* TO %.*s and reconnect", TEXT(user));
	return OK;
}

/* The DDL may itself wait for this transaction, and the server cannot see that deadlock. */
#define SKIPPED_WAIT_MS 2000
#define SKIPPED_POLL_MS 100

/* MariaDB omits the foreign keys of a table that DDL holds, with warning 1684. Any table
 * may be a child, so the query is repeated until none was skipped. */
static int list_foreign_keys(struct build *b, struct db_result *out)
{
	const struct db_stmt show = { .sql = BYTES("SHOW WARNINGS") };
	const struct timespec pause = { .tv_nsec = SKIPPED_POLL_MS * 1000000L };

	for (int ms = 0; ms < SKIPPED_WAIT_MS; ms += SKIPPED_POLL_MS) {
		struct db_result warnings = { 0 };
		bool skipped = false;
		int rc = ask(b, listed, "", out);

		if (rc == OK && out->warnings > 0 && db_is_mariadb(b->db))
			rc = db_exec(b->db, &show, b->arena, &warnings);
		for (size_t i = 0; i < warnings.n_rows; i++)
			skipped |= value_is(db_value(&warnings, i, 1), "1684");
		if (!skipped)
			return rc;
		(void)nanosleep(&pause, NULL);
	}
	return driver_fail(
		b->db, E_TIMEOUT, DB_LOCK_TIMEOUT, "HY000", 1205,
		"Lock wait timeout exceeded while DDL hides foreign keys; try restarting transaction, or GRANT PROCESS to this user");
}

int my_judge_foreign_keys(struct build *b, enum my_sight sight,
			  const struct db_result *referring, bool more_indexed)
{
	struct db_result r = *referring;
	int rc = OK;

	if (sight != MY_INNODB)
		rc = list_foreign_keys(b, &r);
	else if (!b->shape_only) /* it must not be older than the probe */
		rc = ask(b, innodb_list(b), "", &r);
	if (rc == OK)
		rc = build_links(b, &r);
	if (rc == OK)
		rc = ask(b, own, "", &r);
	if (rc == OK)
		rc = build_links(b, &r);
	if (rc == OK && sight == MY_BLIND && !build_is_refused(b))
		rc = judge_unseen(b, more_indexed);
	return rc;
}

/* ---- triggers ---- */

/* MariaDB shows them to whoever may write the table, seen with 10.11; MySQL
 * only to who has TRIGGER. */
#define SHOWS_TRIGGERS 101100

static int sees_triggers(struct build *b, bool *sees)
{
	*sees = db_is_mariadb(b->db) && my_of(b->db)->version >= SHOWS_TRIGGERS;
	return *sees ? OK : my_may_trigger(b, sees);
}

static int judge_unseen_triggers(struct build *b)
{
	struct value user;
	int rc = name_user(b, &user);

	if (rc == OK)
		build_remedy(
			b,
			build_reason(
				b, CATALOG_WHY_RIGHTS, ON_WRITE,
				"triggers may change other rows, and this user lacks the right to see them"),
			"GRANT TRIGGER ON `%.*s`.`%.*s` TO %.*s",
			(int)b->table->schema.len,
			(const char *)b->table->schema.data,
			(int)b->table->name.len,
			(const char *)b->table->name.data, TEXT(user));
	return rc;
}

static int read_trigger(struct build *b, const struct db_result *r, size_t row)
{
	struct value event = db_value(r, row, 1), timing = db_value(r, row, 3);
	struct sql_trigger_def def = { .dialect = SQL_MYSQL,
				       .after = value_is(timing, "AFTER"),
				       .body = db_value(r, row, 2).data };

	def.events = value_is(event, "INSERT")   ? SQL_ON_INSERT
		     : value_is(event, "UPDATE") ? SQL_ON_UPDATE
		     : value_is(event, "DELETE") ? SQL_ON_DELETE
						 : 0;
	/* Such as MariaDB 12's triggers for several events. */
	if (!def.events || (!def.after && !value_is(timing, "BEFORE")))
		def = (struct sql_trigger_def){ .events = SQL_ON_INSERT |
							  SQL_ON_UPDATE |
							  SQL_ON_DELETE };
	return build_trigger(b, db_value(r, row, 0), &def);
}

int my_judge_triggers(struct build *b)
{
	struct db_result r;
	bool sees = false;
	int rc = ask(b, about_triggers, "", &r);

	b->out->triggers = rc == OK && r.n_rows > 0;
	for (size_t i = 0; rc == OK && i < r.n_rows; i++)
		rc = read_trigger(b, &r, i);
	if (rc == OK && !build_is_refused(b))
		rc = sees_triggers(b, &sees);
	if (rc == OK && !sees && !build_is_refused(b))
		rc = judge_unseen_triggers(b);
	return rc;
}
