#ifndef CAPTURE_NATIVE_SESSION_H
#define CAPTURE_NATIVE_SESSION_H

/*
 * A session's state: its cached facts about the installation, capture's settings
 * (schema/names.sql lists them), and the calls from C to capture's SQL functions.
 */

#include "capture/native/server.h"

#pragma GCC visibility push(hidden)

/*
 * Must equal the treaty_at.version() of the functions that this library imitates. With
 * any other version installed, the library does nothing.
 */
#define NATIVE_VERSION 7

/*
 * The parsed result of treaty_at.native_facts(). All flags are false in a database
 * without that function.
 */
struct facts {
	Oid schema;     /* treaty_at */
	bool is_native; /* the option is on, and the versions match */
	bool is_steady; /* capture is on, without a drain or a switch */
	/* Reads can wait in this database, so writers must keep old row versions. */
	bool keeps_former_rows;
	/* Both are about the session's login, not about its current role. */
	bool is_service_role, is_enforced;
	char id[64]; /* the installation's UUID */
};

void session_init(void);

/*
 * The facts, from a cache that catalog invalidations clear. The server processes those
 * when the session takes a new lock, so to see every committed change, lock first and ask
 * afterwards. A cache miss runs SQL, and so needs an active snapshot. The result is
 * borrowed until the next call.
 */
const struct facts *session_facts(void);

/* A counter that grows whenever any function or schema is created, changed or dropped. */
uint64 session_generation(void);

/* A setting's value, or "". Borrowed until that setting changes. */
const char *setting_value(const char *name);
bool setting_is(const char *name, const char *value);

/* Sets it as SET LOCAL does, so a rollback to an earlier savepoint takes it back. */
void setting_set_local(const char *name, const char *value);

/*
 * How the session's reads treat undecided rows: "wait", "undecided" or "". Keep it equal
 * to treaty_at.reads_setting().
 */
const char *setting_reads(void);

/*
 * The global transaction for whose changes this session never waits, or "". Keep it equal
 * to treaty_at.own_xid().
 */
const char *setting_own_xid(void);

/*
 * True if the session has no xid, and is not behind a participant's barrier. Only its
 * writes and locking reads wait then, and its plain reads do not.
 */
bool setting_only_writes_wait(void);

/* True if treaty_at.reads_wait() would return without an error. */
bool setting_reads_are_valid(const struct facts *facts);

/* True if a Datum of type text has exactly these bytes. */
bool text_is(Datum value, const char *wanted);

/*
 * The hash that SQL's hashtext() gives under a deterministic collation. Advisory locks
 * and the indexes by key rely on that equality.
 */
int32 text_hash(const char *bytes, size_t size);

struct sql_argument {
	Oid type;
	Datum value;
	bool is_null;
};

/*
 * Calls the function of treaty_at with this name and these argument types, as the current
 * user. `snapshot` is the active snapshot during the call, so a STABLE function reads
 * under it. The executor hook ignores the function's statements. Returns the result if it
 * is a text, and "" for NULL or any other type. The function's errors pass through.
 */
const char *sql_call(const char *name, Snapshot snapshot, int n_arguments,
		     const struct sql_argument *arguments);

/*
 * Raises the error of sql_call() again, if such a call has failed during the client's
 * current statement. The application's EXCEPTION clause may have caught that conflict,
 * and its function would go on without a row that it could not read.
 *
 * Pass `is_failing` in a PG_CATCH() block. The conflict then replaces the error in
 * flight, unless that is a cancel or has the same SQLSTATE.
 */
void sql_raise_swallowed(bool is_failing);

/* Call it in a PG_CATCH() block. It saves the error in flight for sql_raise_swallowed(). */
void sql_note_failure(void);

/* True while the session is inside a SQL function that C has called. */
bool sql_is_running(void);

/*
 * True if the executor hook serves the statement that runs now. It is
 * treaty_at.is_hooked(), except that it is false inside sql_call() and in a parallel
 * worker.
 */
bool session_is_hooked(void);

#pragma GCC visibility pop

#endif
