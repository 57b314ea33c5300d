/*
 * The library's start, and its only SQL function; see 03_native/1_switch.sql.
 */

#include "capture/native/branch.h"
#include "capture/native/hook.h"
#include "capture/native/store.h"
#include "capture/native/triggers.h"

PG_MODULE_MAGIC;

#if PG_VERSION_NUM < 160000
PGDLLEXPORT void _PG_init(void);
#endif

static int version = NATIVE_VERSION;

void _PG_init(void)
{
	/* A second copy, from another path, would attach and watch everything again. */
	void **is_loaded = find_rendezvous_variable("treaty_native");

	if (*is_loaded)
		ereport(ERROR, errcode(ERRCODE_OBJECT_IN_USE),
			errmsg("this session has loaded another copy of Treaty's extension; reconnect"));
	*is_loaded = &version;
	session_init();
	store_init();
	rules_init();
	triggers_init();
	branch_init();
	hook_init();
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
	const char *xid, *result = NULL;
	Datum action;

	if (PG_NARGS() != 3 || PG_ARGISNULL(0) || PG_ARGISNULL(1) ||
	    PG_ARGISNULL(2))
		PG_RETURN_NULL();
	action = PG_GETARG_DATUM(1);
	xid = TextDatumGetCString(PG_GETARG_DATUM(2));
	if (text_is(action, "load"))
		result = psprintf("%d", NATIVE_VERSION);
	else if (PG_GETARG_INT32(0) != NATIVE_VERSION)
		result = NULL;
	else if (text_is(action, "seal"))
		result = branch_seal(xid);
	else if (text_is(action, "join"))
		result = branch_join(xid) ? "" : NULL;
	else if (text_is(action, "enter"))
		result = branch_enter(xid) ? "" : NULL;
	if (!result)
		PG_RETURN_NULL();
	PG_RETURN_TEXT_P(cstring_to_text(result));
}
