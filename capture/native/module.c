/*
 * The library's start, and its only SQL function; see native/switch.sql.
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

static int version = NATIVE_VERSION;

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
 * A session can load several copies, from different paths. The first one has the hooks, and so
 * acts for all. Every release starts this with its version, and the rest counts only for that.
 */
static struct copy {
	int version;
	const char *(*act)(const char *action, const char *xid);
} own_copy = { NATIVE_VERSION, act };

static const struct copy *first_copy;

/* These minor releases enlarged ResultRelInfo, and their successors took that back. */
static bool has_larger_structs(int release)
{
	return release == 150009 || release == 160005 || release == 170001;
}

/* The server itself compares only the major release. */
static void require_same_structs(void)
{
	int release = pg_strtoint32(setting_value("server_version_num"));

	if (has_larger_structs(release) != has_larger_structs(PG_VERSION_NUM))
		ereport(ERROR, errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			errmsg("Treaty's extension was built for PostgreSQL %s, whose structures differ from those of %s; use the latest minor release, or build the extension with this server's headers",
			       PG_VERSION, setting_value("server_version")));
}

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
	notify_init(); /* so it runs inside the hook, which raises a caught refusal again */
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

/* treaty_at.native(version int, action text, xid text) */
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
