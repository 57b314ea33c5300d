#ifndef TESTS_RANDOM_CASE_H
#define TESTS_RANDOM_CASE_H

/*
 * A case: tables, their first rows, and global transactions on them, of which
 * several may be open at once. All of it is text, so that anything can be left
 * out and the rest is still a case: what then fails, fails without Treaty, too.
 */

#include "base/arena.h"
#include "base/buf.h"
#include "tests/random/trait.h"

/* Connections: three for the branches of the first global transaction, one for
 * the others, and a stranger that any of them may use. The stranger has another
 * default database on MariaDB and MySQL, and no TEMP privilege on PostgreSQL. */
enum { CASE_BRANCHES = 3, CASE_OTHER = 3, CASE_STRANGER = 4, CASE_HANDS = 5 };

/* By which calls a statement goes. */
enum case_call {
	CALL_NEUTRAL,  /* treaty_at_exec() */
	CALL_NATIVE,   /* treaty_PQexec() and its like */
	CALL_PREPARED, /* treaty_PQprepare() and its like */
};

struct case_step {
	int who;
	unsigned global; /* place of its global transaction */
	/* Steps of one block follow one another: a local transaction, or one
	 * statement in autocommit. */
	unsigned block; /* below CASE_BLOCKS */
	/* Begins or ends the local transaction of its block. */
	bool frame;
	enum case_call call;
	const char *sql; /* see bound.h */
	uint64_t traits; /* none: Treaty has promised nothing about it */
	bool may_refuse;
	bool reads_others; /* its effect depends on rows that it does not write */
	bool unordered;    /* it may fail on any of several rows first */
	bool ordered;      /* the order of its rows is defined */
	bool keeps_xid;    /* relies on sides_set_xid() */
};

struct case_global {
	bool commit;
	/* It ends after its last step; else after all steps. One that is rolled
	 * back early has only one block: nobody sees what it does. */
	bool early;
};

#define CASE_STEPS   160
#define CASE_BLOCKS  7
#define CASE_GLOBALS (2 + CASE_BLOCKS)

struct case_list {
	const char **at;
	size_t n;
};

/* Starts a clause of CREATE TABLE that the reducer may drop. */
#define CASE_CLAUSE ",\n\t"
/* With .masks_keys, the database generates keys from here on. */
#define CASE_FIRST_KEY 7000000

struct random_case {
	uint64_t seed, number;
	enum dialect dialect;
	struct case_list tables; /* CREATE …; consecutive cases share them */
	struct case_list
		resets;        /* run before the tables are emptied; may fail */
	struct case_list rows; /* INSERT …; may fail */
	bool alters_tables;    /* .resets and .rows contain DDL */
	/* All generated keys count as equal, so the two databases need not keep
	 * their sequences in step. */
	bool masks_keys;
	bool one_trip;
	struct case_step *steps;
	size_t n_steps;
	struct case_global globals[CASE_GLOBALS];
	unsigned n_globals;
	bool last_first; /* those that are left end in this order */
};

struct case_source {
	enum server server;
	uint64_t seed;
	uint64_t without; /* traits to leave out */
	bool migrates;    /* every session case has DDL */
	bool captured;    /* a schema may have what the parser refuses */
};

/*
 * The generators. Each gives the same case for the same source and number, and
 * the case lives in the arena. The first varies column types and SQL syntax on
 * simple tables; the second varies constraints, triggers and foreign keys; the third
 * varies the keys of batch upserts, except on PostgreSQL.
 */
void statement_case_draw(struct random_case *c, struct arena *arena,
			 const struct case_source *source, uint64_t number);
void schema_case_draw(struct random_case *c, struct arena *arena,
		      const struct case_source *source, uint64_t number);
void batch_case_draw(struct random_case *c, struct arena *arena,
		     const struct case_source *source, uint64_t number);

/* For the generators. */
void case_init(struct random_case *c, struct arena *arena,
	       const struct case_source *source, uint64_t number);
void case_list_add(struct case_list *l, struct arena *arena, const char *fmt,
		   ...) PRINTF_LIKE(3, 4);

/* Tables are called t0, t1, … */
#define CASE_TABLES 4

#endif
