#ifndef CAPTURE_NATIVE_SESSION_H
#define CAPTURE_NATIVE_SESSION_H

/*
 * What the session knows of the installation, its settings (schema/names.sql), and calls of
 * capture's SQL functions.
 */

#include "capture/native/server.h"

#pragma GCC visibility push(hidden)

/* The treaty_at.version() whose functions this library imitates. */
#define NATIVE_VERSION 6

/* The result of treaty_at.native_facts(). All are false in a database without it. */
struct facts {
	Oid schema;
	bool is_native; /* the option is on, and the versions match */
	bool is_steady; /* capture is on, without a drain or a switch */
	bool keeps_former_rows;
	bool is_service_role, is_enforced; /* the session's login */
	char id[64];
};

void session_init(void);

/* As new as the session's last lock. Borrowed until the next call. */
const struct facts *session_facts(void);

/* Grows whenever a function is created, replaced or dropped. */
uint64 session_generation(void);

/* A setting's value, or "". Borrowed until that setting changes. */
const char *setting_value(const char *name);
bool setting_is(const char *name, const char *value);
void setting_set_local(const char *name, const char *value);

/* As treaty_at.reads_setting(). */
const char *setting_reads(void);

/* As treaty_at.own_xid(). */
const char *setting_own_xid(void);

/* Whether the session has neither an xid nor a barrier, so that its plain reads do not wait. */
bool setting_only_writes_wait(void);

/* Whether treaty_at.reads_wait() would return without an error. */
bool setting_reads_are_valid(const struct facts *facts);

bool text_is(Datum value, const char *wanted);

/* As hashtext() under a deterministic collation. */
int32 text_hash(const char *bytes, size_t size);

struct sql_argument {
	Oid type;
	Datum value;
	bool is_null;
};

/*
 * Calls a function of treaty_at as the current user. It gets `snapshot` as its caller's. No
 * hook acts on its statements. Returns a result of type text, and "" for NULL or any other.
 */
const char *sql_call(const char *name, Snapshot snapshot, int n_arguments,
		     const struct sql_argument *arguments);

/*
 * If such a call has failed during the client's present statement, a function has caught that
 * error, and would go on without a row that it could not read. This raises it again. In a
 * PG_CATCH() block, `is_failing`, it replaces the handler's own error.
 */
void sql_raise_swallowed(bool is_failing);

/* In a PG_CATCH() block: has sql_raise_swallowed() treat its error as one of such a call. */
void sql_note_failure(void);

/* Whether the session is inside such a call. */
bool sql_is_running(void);

/* Whether the hook serves the statement that runs now; as is_hooked(). */
bool session_is_hooked(void);

#pragma GCC visibility pop

#endif
