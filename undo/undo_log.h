#ifndef UNDO_UNDO_LOG_H
#define UNDO_UNDO_LOG_H

/*
 * The undo_log table in the business database, and every SQL text about it.
 * Seata's columns, plus the number of the part. Beside it is the table that names
 * its home, NAME_home: one row with the coordinator that may write records.
 *
 * Rules
 * -----
 *  - (xid, branch_id, part) is the primary key and parts count from 1. So the
 *    defence row (part 1) of a rollback that came first makes a late phase one
 *    fail on the unique key, and the other way round.
 *  - log_status: 0 a branch's record, 1 a defence row.
 *  - Age is measured by the database's own clock, in UTC.
 *  - A record (log_status 0) is never purged by age alone: its branch may hang
 *    and wait for an operator. List old ones, ask the coordinator, delete by
 *    (xid, branch).
 */

#include "undo/quote.h"

/* PostgreSQL: if this schema exists, it gets the tables that the search_path lacks. */
#define UNDO_LOG_SCHEMA "treaty_undo"

/* `treaty at drain` appends this to the owner's name on MySQL; see rm-agent/at/resource/owner.c. */
#define UNDO_HOME_PAUSED " (paused)"

#define UNDO_LOG_NORMAL  0
#define UNDO_LOG_DEFENCE 1

/* The context of UNDO_SEATA_PUT. */
#define UNDO_SEATA_OURS "serializer=treaty"

struct undo_log {
	enum dialect dialect;
	struct bytes schema; /* may be empty */
	struct bytes name;   /* usually "undo_log" */
};

enum undo_log_text {
	/* Creates the table if it is not there. No parameters. */
	UNDO_LOG_CREATE,
	/* Index for the purge; PostgreSQL and SQLite need it apart, in MySQL it
	 * is in the table and this text is empty. */
	UNDO_LOG_CREATE_INDEX,
	/* One part: xid text, branch_id int, part int, context text,
	 * rollback_info bytes, log_status int. */
	UNDO_LOG_INSERT,
	/* The same if the coordinator is the home, else xid is NULL and refused
	 * as such: xid text, coordinator text, and on as above. */
	UNDO_LOG_INSERT_AT_HOME,
	/* PostgreSQL, else empty: the same for a record of version 4, behind a WITH whose
	 * treaty_record has its JSON as `body`. NULL there is refused, and so is a
	 * branch whose transaction has a row of a later one. xid text,
	 * coordinator text, branch_id int. */
	UNDO_LOG_INSERT_MADE,
	/* xid text, branch_id int -> part, context, rollback_info, log_status, and on a
	 * server log_created and the present time in UTC, in the order of parts; locks them
	 * where the dialect can. */
	UNDO_LOG_SELECT,
	/* xid text, branch_id int. */
	UNDO_LOG_DELETE,
	/* Defence row: xid text, branch_id int. */
	UNDO_LOG_DEFEND,
	/* Defence rows older than: seconds int, at most: rows int. */
	UNDO_LOG_PURGE,
	/* Branches with a record older than: seconds int, at most: rows int ->
	 * xid, branch_id, oldest first. */
	UNDO_LOG_LIST_OLD,
	/* A record of another coordinator: coordinator text -> xid. */
	UNDO_LOG_STRANGER,
	/* Creates the table of the home if it is not there, and its row, with
	 * "" for nobody. No parameters. */
	UNDO_HOME_CREATE,
	UNDO_HOME_FILL,
	/* -> coordinator */
	UNDO_HOME_READ,
	/* coordinator text -> a row if it is the home. Behind a read that locks
	 * rows: the home of whoever wrote them last. */
	UNDO_HOME_SEE,
	/* MySQL, else empty: behind the FROM of a read LOCK IN SHARE MODE, which then
	 * gives rows only if it is the home: coordinator text. */
	UNDO_HOME_JOIN,
	/* Until the transaction ends nobody else writes records, or it fails at
	 * once because somebody does. */
	UNDO_HOME_LOCK,
	/* coordinator text. */
	UNDO_HOME_MOVE,
	UNDO_HOME_LOCK_GAP, /* MySQL: an exclusive lock that blocks no session */
	/* About the table in which clients of Apache Seata keep their records; it
	 * has no parts. xid text, branch_id int -> log_status, context; locked. */
	UNDO_SEATA_SEE,
	/* A record that they cannot read, or a defence row: xid text, branch_id
	 * int, log_status int. */
	UNDO_SEATA_PUT,
	UNDO_LOG_TEXTS, /* how many */
};

/* Append a text. */
void undo_log_put(struct buf *out, const struct undo_log *log,
		  enum undo_log_text which);

/* Delete the rows of n branches at once: xid, branch_id, xid, … n >= 1 and at
 * most UNDO_LOG_DELETE_MAX. */
#define UNDO_LOG_DELETE_MAX 1000
void undo_log_put_delete(struct buf *out, const struct undo_log *log, size_t n);

#endif
