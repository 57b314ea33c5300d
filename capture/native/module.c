/*
 * The entry points of capture's extension: _PG_init(), and its only SQL function,
 * treaty_at.native(). native/switch.sql declares that function, and decides when to call
 * it.
 *
 * The extension is a fast path. PL/pgSQL defines every rule. C only reads and locks until
 * it knows that a case is one that it can serve, and otherwise leaves the case to the SQL
 * function that it imitates. So sessions with and without the library store the same
 * locks and images, and may share a database. Section 17 of capture/README.md has the
 * argument, and tests/live/capture/twins.py compares the two forms.
 *
 *   join.c, seal.c, release.c   a branch's join, its seal, and a commit's phase two
 *   triggers.c                  a table's triggers, by the lock rules of rules.c
 *   hook.c                      the executor hooks, which call the next two groups
 *   reads.c                     makes scans wait, with conditions.c, rivals.c and probe.c
 *   locks.c, advisory.c         keep row locks and advisory locks until the decision
 *   caught.c, notify.c          check caught errors and NOTIFY
 *   store.c, literal.c          capture's tables, and the text of images and keys
 *   session.c, query.c          the state of a session, and of a watched statement
 *
 * The other files use these terms. A "holder" is a global transaction with undecided
 * changes, and a "rival" is any holder but the session's own. An "image" is the text of a
 * row before or after a change. An "old snapshot" is that of REPEATABLE READ or
 * SERIALIZABLE. A "usual" case is one that the fast path serves.
 */

#include "capture/native/advisory.h"
#include "capture/native/branch.h"
#include "capture/native/hook.h"
#include "capture/native/notify.h"
#include "capture/native/store.h"
#include "capture/native/triggers.h"

PG_MODULE_MAGIC;

#if PG_VERSION_NUM < 160000
PGDLLEXPORT void _PG_init(void);
#endif

/* The value of the read-only setting treaty_native.version. */
static int version = NATIVE_VERSION;

/* Runs one action of treaty_at.native(). NULL tells the caller to do it in PL/pgSQL. */
static const char *act(const char *action, const char *xid)
{
	if (!strcmp(action, "seal"))
		return branch_seal(xid);
	if (!strcmp(action, "join"))
		return branch_join(xid) ? "" : NULL;
	if (!strcmp(action, "release"))
		return branch_release(xid) ? "" : NULL;
	if (!strcmp(action, "enter"))
		return branch_enter(xid) ? "" : NULL;
	if (!strcmp(action, "outside"))
		return branch_enter_outside() ? "" : NULL;
	return NULL;
}

/*
 * A session can load several copies of the library, from different paths. Only the first
 * copy installs the hooks and has the session's state, so it acts for all copies. They
 * may be of different releases: every release starts this struct with its version, and
 * reads the other members only if that version is its own.
 */
static struct copy {
	int version;
	const char *(*act)(const char *action, const char *xid);
} own_copy = { NATIVE_VERSION, act };

static const struct copy *first_copy;

/*
 * PostgreSQL 15.9, 16.5 and 17.1 enlarged struct ResultRelInfo, and the next minor
 * releases took that back.
 */
static bool has_larger_structs(int release)
{
	return release == 150009 || release == 160005 || release == 170001;
}

/*
 * Refuses to load into a server whose ResultRelInfo has another size than in our headers.
 * triggers_attach() indexes an array of those structs, and would write to wrong
 * addresses. The server's own check of a library compares only the major release.
 */
static void require_same_structs(void)
{
	int release = pg_strtoint32(setting_value("server_version_num"));

	if (has_larger_structs(release) != has_larger_structs(PG_VERSION_NUM))
		ereport(ERROR, errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			errmsg("Treaty's extension was built for PostgreSQL %s, whose structures differ from those of %s; use the latest minor release, or build the extension with this server's headers",
			       PG_VERSION, setting_value("server_version")));
}

/*
 * Installs the hooks, once for each session. The library is not preloaded, so this runs
 * in the middle of the statement that first calls treaty_at.native().
 */
void _PG_init(void)
{
	void **first = find_rendezvous_variable("treaty_native");

	require_same_structs();
	if (!*first)
		*first = &own_copy;
	first_copy = *first;
	if (first_copy != &own_copy)
		return;
	session_init();
	store_init();
	rules_init();
	triggers_init();
	branch_init();
	/* Before hook_init(), so that hook.c encloses it, and raises a caught refusal again. */
	notify_init();
	hook_init();
	advisory_init();
	DefineCustomIntVariable(
		"treaty_native.version",
		"The version of capture's functions that the library serves.",
		NULL, &version, NATIVE_VERSION, NATIVE_VERSION, NATIVE_VERSION,
		PGC_INTERNAL,
		GUC_NO_SHOW_ALL | GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE,
		NULL, NULL, NULL);
}

/*
 * treaty_at.native(version int, action text, xid text)
 *
 * The action "load" returns the library's version. Any other action runs only if the
 * caller's version is the library's, and returns NULL if PL/pgSQL must do the work. Any
 * role may call this function, so no action may trust its arguments.
 */
PG_FUNCTION_INFO_V1(treaty_native);
Datum treaty_native(PG_FUNCTION_ARGS)
{
	const char *action, *result = NULL;

	if (PG_NARGS() != 3 || PG_ARGISNULL(0) || PG_ARGISNULL(1) ||
	    PG_ARGISNULL(2))
		PG_RETURN_NULL();
	action = TextDatumGetCString(PG_GETARG_DATUM(1));
	if (!strcmp(action, "load"))
		result = psprintf("%d", NATIVE_VERSION);
	else if (PG_GETARG_INT32(0) == NATIVE_VERSION &&
		 first_copy->version == NATIVE_VERSION)
		result = first_copy->act(
			action, TextDatumGetCString(PG_GETARG_DATUM(2)));
	if (!result)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(result));
}
