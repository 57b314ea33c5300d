#ifndef WIRE_WAITERS_H
#define WIRE_WAITERS_H

/*
 * The report of MSG_WAITERS: the sessions that wait in a database under capture.
 *
 * Its .application_data is a sequence of texts, each with a NUL at its end: the fields of
 * the head, then those of each session. They are the columns of treaty_at.wait_counts() and
 * treaty_at.row_waiters() (capture/locks/waiters.sql). The report is valid for .timeout_ms.
 *
 * A report has two further parts. .list has each session's
 * lock key, or an empty one if its row is unknown. .input has the fields of the database's
 * oldest drain, in the same encoding; without a drain, they are empty.
 *
 * Pure.
 */

#define WAITERS_MAX       1000 /* sessions in one report */
#define WAITERS_BYTES_MAX (WAITERS_MAX * 512)

enum waiters_head {
	WAITERS_WAITS,     /* the database's total; it never restarts */
	WAITERS_CONFLICTS, /* likewise, of the waits that failed */
	WAITERS_MARK,      /* changes with each wait for an old holder */
	WAITERS_MARKED,    /* that holder's xid, or empty */
	WAITERS_HEAD_FIELDS,
};

enum waiters_field {
	WAITER_HOLDER,      /* an xid */
	WAITER_TRANSACTION, /* identifies the session's local transaction */
	WAITER_PID,
	WAITER_USER,
	WAITER_APPLICATION,
	WAITER_TABLE,
	WAITER_GLOBAL, /* "t" if the session is in a global transaction */
	WAITER_FIELDS,
};

/* A drain of 0.6 has only an id. */
enum drain_field {
	DRAIN_ID,
	DRAIN_AGE_MS,
	DRAIN_ROLE,
	DRAIN_PID,     /* of the backend that started it */
	DRAIN_PROCESS, /* of `treaty at drain`, as PID@HOST */
	DRAIN_FIELDS,
};

#define DRAIN_BYTES_MAX 1024

#endif
