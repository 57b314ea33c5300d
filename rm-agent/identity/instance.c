#include "rm-agent/identity/instance.h"

#include "base/conf/writable.h"
#include "base/decimal.h"
#include "base/hash.h"
#include "base/myclient/myclient.h"
#include "base/net/dial.h"
#include "rm-agent/db/driver.h"

#include <errno.h>
#include <fcntl.h>
#include <libpq-fe.h>
#include <sqlite3.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define PROBE_TIMEOUT_S 2

enum { RUN, DATABASE, MACHINE, NOW, STARTED, READ_ONLY, PG_OID };

#define PG_EPOCH(time, scale)                                                  \
	"(pg_catalog.date_part('epoch', pg_catalog." time "()) * " scale       \
	")::bigint::text"

/* clang-format off */
static const char pg_query[] =
	"SELECT s.system_identifier::text || '/' || " PG_EPOCH("pg_postmaster_start_time", "1000000") ","
	" pg_catalog.current_database()::text,"
	" pg_catalog.concat_ws('/', s.system_identifier, pg_catalog.inet_server_addr(),"
	" pg_catalog.current_setting('port')),"
	PG_EPOCH("clock_timestamp", "1000") ", " PG_EPOCH("pg_postmaster_start_time", "1000") ","
	" (" WRITABLE_PG ")::text,"
	" (SELECT d.oid::text FROM pg_catalog.pg_database d"
	" WHERE d.datname = pg_catalog.current_database())"
	" FROM pg_catalog.pg_control_system() s";

/* UUID_SHORT() counts up from the server's start time times 2^24. A carry looks like
 * a restart, which is harmless. */
#define MY_STARTED "((UUID_SHORT() >> 24) & 4294967295)"
#define MY_MACHINE "HEX(@@hostname), @@port, HEX(@@datadir)"
static const char my_query[] =
	"SELECT CONCAT_WS('/', " MY_MACHINE ", " MY_STARTED "), HEX(DATABASE()),"
	" CONCAT_WS('/', " MY_MACHINE "),"
	" TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) DIV 1000, "
	MY_STARTED " * 1000, " WRITABLE_MY MY_ALL_ROWS;
/* clang-format on */

uint64_t instance_hash(uint64_t seed, struct bytes text)
{
	return hash_bytes(seed, text) >> 1 | 1;
}

uint64_t instance_cached(const struct db *db)
{
	return db->instance;
}

void instance_set_cached(struct db *db, uint64_t id)
{
	db->instance = id;
}

static uint64_t number_at(const struct db_result *r, size_t column)
{
	return decimal_prefix(db_value(r, 0, column).data);
}

/* The device number is left out, because it changes when a volume is mounted again. */
static int read_file_instance(struct db *db, struct instance *out)
{
	const char *path = sqlite3_db_filename(db_sqlite(db), "main");
	struct statx file;
	struct bytes native;
	struct arena arena;
	uint64_t born = 0, database;
	int rc;

	arena_init(&arena, db->mem, 0);
	rc = db_identity(db, &arena, &native);
	database = rc == OK ? instance_hash(0, native) : 0;
	arena_fini(&arena);
	if (rc != OK)
		return rc;
	if (statx(AT_FDCWD, path, 0, STATX_INO | STATX_BTIME, &file))
		return driver_fail(db, E_IO, DB_OTHER, "", errno,
				   "the database file cannot be examined");
	if (file.stx_mask & STATX_BTIME)
		born = (uint64_t)file.stx_btime.tv_sec * 1000000000 +
		       file.stx_btime.tv_nsec;
	*out = (struct instance){ .dialect = DIALECT_SQLITE };
	out->run = instance_hash(hash_u64(born, file.stx_ino) ^ database,
				 BYTES(""));
	db->instance = out->id = out->run;
	return OK;
}

int instance_read(struct db *db, struct instance *out)
{
	const enum dialect dialect = db_dialect(db);
	const struct db_stmt stmt = {
		.sql = bytes_of(dialect == DIALECT_MYSQL ? my_query : pg_query)
	};
	struct db_result r;
	struct arena arena;
	int rc;

	if (dialect == DIALECT_SQLITE)
		return read_file_instance(db, out);
	arena_init(&arena, db->mem, 0);
	rc = db_exec(db, &stmt, &arena, &r);
	if (rc == OK && r.n_rows != 1)
		rc = driver_fail(db, E_IO, DB_OTHER, "", 0,
				 "the server did not identify itself");
	if (rc == OK) {
		*out = (struct instance){
			.dialect = dialect,
			.run = instance_hash(0, db_value(&r, 0, RUN).data),
			.machine =
				instance_hash(0, db_value(&r, 0, MACHINE).data),
			.database = instance_hash(
				dialect, db_value(&r, 0, DATABASE).data),
			.name_len = db_value(&r, 0, DATABASE).data.len / 2,
			.now_ms = number_at(&r, NOW),
			.started_ms = number_at(&r, STARTED),
			.read_only = number_at(&r, READ_ONLY) != 0,
		};
		if (dialect == DIALECT_POSTGRES)
			out->oid = number_at(&r, PG_OID);
		out->id =
			instance_hash(out->run, db_value(&r, 0, DATABASE).data);
		out->id ^= INSTANCE_OID_BITS(out);
		db->instance = out->id;
	}
	arena_fini(&arena);
	return rc;
}

/* The last column of the only row, or 0. */
static uint64_t query_number(struct db *db, const char *sql)
{
	const struct db_stmt stmt = { .sql = bytes_of(sql) };
	uint64_t n = 0;
	struct db_result r;
	struct arena arena;

	arena_init(&arena, db->mem, 0);
	if (db_exec(db, &stmt, &arena, &r) == OK && r.n_rows == 1)
		n = number_at(&r, r.n_columns - 1);
	arena_fini(&arena);
	return n;
}

uint64_t instance_timeline(struct db *db)
{
	static const char sql[] =
		"SELECT ('x' || pg_catalog.left(pg_catalog.pg_walfile_name('0/1'), 8))::bit(32)::bigint::text";

	return db_pg(db) ? query_number(db, sql) : 0;
}

uint64_t instance_position(struct db *db)
{
	static const char pg[] =
		"SELECT pg_catalog.pg_wal_lsn_diff(pg_catalog.pg_current_wal_flush_lsn(), '0/0')::bigint::text";
	static const char my[] =
		"SHOW GLOBAL STATUS WHERE Variable_name IN"
		" ('Innodb_lsn_flushed', 'Innodb_redo_log_flushed_to_disk_lsn')";

	return query_number(db, db_pg(db) ? pg : my);
}

/* A hash of the first value; 0 if there is no row. */
static uint64_t query_hash(struct db *db, const char *sql)
{
	const struct db_stmt stmt = { .sql = bytes_of(sql) };
	uint64_t hash = 0;
	struct db_result r;
	struct arena arena;

	arena_init(&arena, db->mem, 0);
	if (db_exec(db, &stmt, &arena, &r) == OK && r.n_rows > 0)
		hash = instance_hash(0, db_value(&r, 0, 0).data);
	arena_fini(&arena);
	return hash;
}

uint64_t instance_storage(struct db *db)
{
	static const char pg[] =
		"SELECT pg_catalog.concat_ws('/', pg_catalog.inet_server_addr(), setting)"
		" FROM pg_catalog.pg_settings WHERE name = 'data_directory'";
	static const char my[] =
		"SELECT CONCAT_WS('/', HEX(@@hostname), HEX(@@datadir))" MY_ALL_ROWS;

	return query_hash(db, db_pg(db) ? pg : my);
}

bool instance_was_replica(struct db *db)
{
	static const char pg[] =
		"SELECT 'yes' WHERE pg_catalog.pg_last_wal_receive_lsn() IS NOT NULL";
	static const char my[] =
		"SHOW GLOBAL STATUS WHERE Value NOT IN ('0', 'OFF') AND Variable_name IN"
		" ('Com_start_slave', 'Com_stop_slave', 'Com_stop_all_slaves',"
		" 'Com_slave_stop', 'Com_replica_start', 'Com_replica_stop',"
		" 'Com_group_replication_start', 'Slave_running', 'wsrep_ready')";

	return query_hash(db, db_pg(db) ? pg : my) != 0;
}

int instance_connect(struct db **out, struct logins *logins,
		     struct db_error *error)
{
	struct instance in;
	struct db *db;
	int rc = logins_open(logins, &db, error);

	if (rc != OK)
		return rc;
	rc = instance_read(db, &in);
	if (rc == OK) {
		*out = db;
	} else {
		*error = *db_error(db);
		db_free(db);
	}
	return rc;
}

/* A hash of the DSN's hosts and ports, or 0 if it has one host. */
static uint64_t hash_host_list(const struct db *db)
{
	PQconninfoOption *options;
	bool several = false;
	uint64_t hash = 0;

	if (db->host_list)
		return instance_hash(0, bytes_of(db->host_list));
	options = db_pg(db) ? PQconninfo(db_pg(db)) : NULL;
	for (const PQconninfoOption *o = options; o && o->keyword; o++)
		if (o->val && (strncmp(o->keyword, "host", 4) == 0 ||
			       strcmp(o->keyword, "port") == 0)) {
			several |= strchr(o->val, ',') != NULL;
			hash = instance_hash(hash, bytes_of(o->val));
		}
	PQconninfoFree(options);
	return several ? hash : 0;
}

static void read_address(const struct db *db, struct instance *out)
{
	const PGconn *pg = db_pg(db);
	MYSQL *my = db_mysql(db);
	const uint64_t list = hash_host_list(db);
	struct sockaddr_storage peer = { 0 };
	socklen_t len = sizeof peer;
	char host[NI_MAXHOST] = "", port[NI_MAXSERV] = "";

	(void)getpeername(pg ? PQsocket(pg) : myclient_socket(my),
			  (struct sockaddr *)&peer, &len);
	if (peer.ss_family == AF_UNIX) {
		(void)snprintf(out->address, sizeof out->address, "%s",
			       ((struct sockaddr_un *)&peer)->sun_path);
	} else {
		(void)getnameinfo((struct sockaddr *)&peer, len, host,
				  sizeof host, port, sizeof port,
				  NI_NUMERICHOST | NI_NUMERICSERV);
		(void)snprintf(out->address, sizeof out->address, "%s:%s",
			       pg ? PQhost(pg) : my->host, port);
	}
	/* A local address means another server on each machine. */
	if (!host[0] || strncmp(host, "127.", 4) == 0 ||
	    strcmp(host, "::1") == 0)
		(void)gethostname(host, sizeof host - 1);
	else if (list)
		host[0] = '\0';
	out->endpoint = instance_hash(
		list ? list : instance_hash(0, bytes_of(out->address)),
		bytes_of(host));
}

void instance_explain_unwritable(const struct db *db, struct db_error *out)
{
	struct instance in;

	*out = *db_error(db);
	if (out->class != DB_READONLY)
		return;
	read_address(db, &in);
	(void)snprintf(
		out->message, sizeof out->message,
		"phase two does not write to the server at %.160s: %.100s. It waits until that server is writable, or the DSN leads to its successor%s",
		in.address, db_error(db)->message,
		strstr(db_error(db)->message, "default_transaction_read_only")
			? ". If that is on purpose, run ALTER ROLE ... SET default_transaction_read_only = off for phase two's role"
			: "");
}

int instance_locate(struct db *db, struct instance *out)
{
	struct bytes native;
	struct arena arena;
	int rc = instance_read(db, out);

	arena_init(&arena, db->mem, 0);
	if (rc == OK)
		rc = db_identity(db, &arena, &native);
	if (rc == OK) {
		(void)snprintf(out->native, sizeof out->native, "%.*s",
			       (int)native.len, (const char *)native.data);
		/* MariaDB's server_uid may contain slashes. */
		out->server_len = db_pg(db)
					  ? strcspn(out->native, "/") + 1
					  : strlen(out->native) - out->name_len;
		read_address(db, out);
	}
	arena_fini(&arena);
	return rc;
}

static enum liveness liveness_of(int error)
{
	if (error == ECONNREFUSED || error == ENOENT)
		return LIVENESS_GONE;
	return error ? LIVENESS_UNKNOWN : LIVENESS_LISTENS;
}

enum liveness instance_probe(const char *address)
{
	const struct dial_options o = { .timeout_ms = PROBE_TIMEOUT_S *
						      UINT64_C(1000),
					.waits_for_backlog = true };
	enum liveness result = LIVENESS_GONE;
	struct addrinfo *all;

	if (address[0] == '/')
		return liveness_of(dial_path(address, &o, NULL));
	if (socket_resolve_text(address, &all))
		return LIVENESS_UNKNOWN;
	for (const struct addrinfo *a = all; a; a = a->ai_next) {
		enum liveness one = liveness_of(
			dial_address(a->ai_addr, a->ai_addrlen, &o, NULL));

		result = one > result ? one : result;
	}
	freeaddrinfo(all);
	return result;
}
