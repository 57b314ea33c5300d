#include "capture/native/notify.h"

#include <catalog/objectaccess.h>
#include <tcop/utility.h>

static object_access_hook_type next_access;
static ProcessUtility_hook_type next_utility;

static void check_notify(void)
{
	if (*setting_value("treaty.xid") && session_is_hooked())
		sql_call("check_notify_for_hook",
			 ActiveSnapshotSet() ? GetActiveSnapshot()
					     : GetTransactionSnapshot(),
			 0, NULL);
}

/*
 * The object access hook. The server calls it when it prepares an expression that calls a
 * function, so the check precedes pg_notify() itself.
 */
static void on_access(ObjectAccessType access, Oid catalog, Oid object,
		      int part, void *argument)
{
	if (next_access)
		next_access(access, catalog, object, part, argument);
	if (access == OAT_FUNCTION_EXECUTE && object == F_PG_NOTIFY)
		check_notify();
}

static void on_utility(PlannedStmt *plan, const char *source, bool is_read_only,
		       ProcessUtilityContext context, ParamListInfo params,
		       QueryEnvironment *environment, DestReceiver *receiver,
		       QueryCompletion *completion)
{
	if (IsA(plan->utilityStmt, NotifyStmt))
		check_notify();
	(next_utility ? next_utility : standard_ProcessUtility)(
		plan, source, is_read_only, context, params, environment,
		receiver, completion);
}

void notify_init(void)
{
	next_access = object_access_hook;
	object_access_hook = on_access;
	next_utility = ProcessUtility_hook;
	ProcessUtility_hook = on_utility;
}
