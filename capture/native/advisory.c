#include "capture/native/advisory.h"

#include <catalog/objectaccess.h>
#include <catalog/pg_namespace.h>

static object_access_hook_type next_access;

/*
 * True once the application may have called a lock function. It stays set for the whole
 * local transaction, because PL/pgSQL prepares an expression only once in a transaction,
 * and its later calls do not reach on_access().
 */
static bool may_have_locks;

/*
 * True inside capture's own functions, whose advisory locks must not be kept. Those
 * functions run as capture's admin, and with this search_path.
 */
static bool is_in_capture(void)
{
	HeapTuple schema;
	bool is_admin;

	if (!setting_is("search_path", "pg_catalog, pg_temp"))
		return false;
	schema = SearchSysCache1(NAMESPACEOID,
				 ObjectIdGetDatum(session_facts()->schema));
	if (!schema)
		return false;
	is_admin =
		((Form_pg_namespace)GETSTRUCT(schema))->nspowner == GetUserId();
	ReleaseSysCache(schema);
	return is_admin;
}

static bool takes_lock(Oid function)
{
	switch (function) {
	case F_PG_ADVISORY_LOCK_INT8:
	case F_PG_ADVISORY_LOCK_INT4_INT4:
	case F_PG_ADVISORY_LOCK_SHARED_INT8:
	case F_PG_ADVISORY_LOCK_SHARED_INT4_INT4:
	case F_PG_ADVISORY_XACT_LOCK_INT8:
	case F_PG_ADVISORY_XACT_LOCK_INT4_INT4:
	case F_PG_ADVISORY_XACT_LOCK_SHARED_INT8:
	case F_PG_ADVISORY_XACT_LOCK_SHARED_INT4_INT4:
	case F_PG_TRY_ADVISORY_LOCK_INT8:
	case F_PG_TRY_ADVISORY_LOCK_INT4_INT4:
	case F_PG_TRY_ADVISORY_LOCK_SHARED_INT8:
	case F_PG_TRY_ADVISORY_LOCK_SHARED_INT4_INT4:
	case F_PG_TRY_ADVISORY_XACT_LOCK_INT8:
	case F_PG_TRY_ADVISORY_XACT_LOCK_INT4_INT4:
	case F_PG_TRY_ADVISORY_XACT_LOCK_SHARED_INT8:
	case F_PG_TRY_ADVISORY_XACT_LOCK_SHARED_INT4_INT4:
		return true;
	default:
		return false;
	}
}

/*
 * The object access hook. The server calls it when it prepares an expression that calls a
 * function.
 */
static void on_access(ObjectAccessType access, Oid catalog, Oid object,
		      int part, void *argument)
{
	if (next_access)
		next_access(access, catalog, object, part, argument);
	if (access == OAT_FUNCTION_EXECUTE && takes_lock(object) &&
	    session_is_hooked() && !is_in_capture())
		may_have_locks = true;
}

static void on_transaction_event(XactEvent event, void *unused)
{
	may_have_locks = false;
}

void advisory_init(void)
{
	next_access = object_access_hook;
	object_access_hook = on_access;
	RegisterXactCallback(on_transaction_event, NULL);
}

void advisory_keep(Snapshot next)
{
	if (!may_have_locks || IsInParallelMode() || !session_is_hooked() ||
	    is_in_capture())
		return;
	sql_call("keep_advisory_for_hook",
		 next ? next : GetTransactionSnapshot(), 1,
		 &(struct sql_argument){ BOOLOID, BoolGetDatum(next != NULL),
					 false });
}
