#ifndef TESTS_BENCH_TRANSFER_LOAD_H
#define TESTS_BENCH_TRANSFER_LOAD_H

/*
 * The load of transfer.py: threads that each move 1 from an account in MariaDB, or
 * in a second PostgreSQL database, to one in PostgreSQL. It uses only libtreaty's public interface,
 * so it also runs on the library of an earlier release.
 */

#include <stdint.h>
#include <treaty/mysql.h>
#include <treaty/pq.h>
#include <treaty/xa.h>

struct load_settings {
	const struct transfer_way *way;
	const char *coordinator;
	const char *postgresql; /* a DSN */
	unsigned mariadb_port;
	const char *payer; /* a DSN of PostgreSQL, or NULL for MariaDB */
	bool prepared;     /* else text with literals */
	bool explicit_tx;  /* BEGIN … COMMIT, else autocommit */
};

/* A thread's connections. */
struct load_client {
	MYSQL *my;
	PGconn *pg, *payer;
	MYSQL_STMT *debit;
	int32_t debited; /* its parameter */
	struct treaty_xa *my_xa, *pg_xa;
	unsigned number;
	uint64_t attempts;
	uint64_t undo_rows; /* written by hand so far */
	struct treaty_tx *tx;
};

struct transfer_way {
	const char *name;
	bool global;         /* runs inside treaty_begin() … treaty_commit() */
	void (*start)(void); /* once; may be NULL */
	void (*open)(struct load_client *c);  /* once connected */
	void (*close)(struct load_client *c); /* may be NULL */
	/* False after a lock conflict or a decline; any other failure ends the program. */
	bool (*transfer)(struct load_client *c, int32_t from, int32_t to);
};

extern struct load_settings load;
extern struct treaty *load_agent;

/* NULL: there is none of that name. */
const struct transfer_way *transfer_way_find(const char *name);
void load_connect(struct load_client *c);
[[noreturn]] void load_fail(const char *what, const char *why);

#endif
