/*
 * Joins a local transaction to a global one. A callback at the COMMIT takes the place of
 * the cursor treaty_at_commit.
 */

#include "capture/native/branch.h"

#include "capture/native/store.h"

#include <access/xlog.h>

enum { XID_SIZE_MAX = 128 };

/* Not a setting, which RESET ALL would clear. */
static char joined[XID_SIZE_MAX + 1];

static void on_transaction_event(XactEvent event, void *unused)
{
	char xid[sizeof(joined)];

	if (!*joined)
		return;
	strlcpy(xid, joined, sizeof(xid));
	*joined = '\0';
	if ((event != XACT_EVENT_PRE_COMMIT &&
	     event != XACT_EVENT_PRE_PREPARE) ||
	    setting_is("treaty.branch", "sealed") ||
	    setting_is("treaty.commit_check", "cursor"))
		return;
	if (event == XACT_EVENT_PRE_PREPARE)
		ereport(ERROR, errcode(ERRCODE_FEATURE_NOT_SUPPORTED),
			errmsg("refused: a local transaction of %s cannot be prepared; commit through the hooked connection",
			       xid));
	sql_call("on_commit", GetTransactionSnapshot(), 3,
		 (struct sql_argument[]){
			 { TEXTOID, CStringGetTextDatum(xid), false },
			 { BOOLOID, BoolGetDatum(true), false },
			 { TIMESTAMPTZOID, 0, true } });
}

void branch_init(void)
{
	RegisterXactCallback(on_transaction_event, NULL);
}

bool branch_may_meet_rename(Snapshot snapshot)
{
	Relation renaming = store_open(STORE_RENAMING, AccessShareLock);
	bool may_meet = !renaming || store_first_row(renaming, snapshot);

	store_close(renaming);
	return may_meet;
}

/* The number of an xid that join() accepts, or -1. */
static int64 number_of(const char *xid)
{
	const char *colon = strrchr(xid, ':');
	int64 number;

	if (!colon || colon == xid || !colon[1] || strlen(xid) > XID_SIZE_MAX ||
	    colon[1 + strspn(colon + 1, "0123456789")])
		return -1;
	errno = 0;
	number = strtoll(colon + 1, NULL, 10);
	return errno ? -1 : number;
}

static int client_kind(void)
{
	if (setting_is("treaty.deadlocks", "full"))
		return 2;
	return setting_is("treaty.deadlocks", "basic") ? 1 : 0;
}

static void lock_shared(int32 first_key, int32 second_key)
{
	DirectFunctionCall2(pg_advisory_xact_lock_shared_int4,
			    Int32GetDatum(first_key),
			    Int32GetDatum(second_key));
}

/* `name` is the value for treaty.hooked. */
static bool try_hook(const char *name)
{
	struct search s;

	if (RecoveryInProgress() || !session_facts()->is_native ||
	    !search_begin(&s, CHANGE_BY_TABLE, SnapshotSelf, 0))
		return false;
	search_end(&s);
	setting_set_local("treaty.hooked", name);
	return true;
}

static bool start_hook(const char *xid)
{
	/* A second join cannot start it, because a cursor may have been declared in between. */
	if (setting_is("treaty.xid", xid) && !setting_is("treaty.hooked", xid))
		return false;
	return *xid && try_hook(xid);
}

bool branch_enter_outside(void)
{
	pg_time_t started =
		timestamptz_to_time_t(GetCurrentTransactionStartTimestamp());

	if (!try_hook("outside"))
		return false;
	lock_shared(OUTSIDE_LOCK, (int32)(started / SECS_PER_MINUTE));
	return true;
}

/* The twin of waits_by_default(). False where enter() would refuse the session. */
static bool settle_reads(const struct facts *f)
{
	if (f->keeps_former_rows) {
		if (f->is_enforced || setting_is("treaty.inherits", "on"))
			setting_set_local("treaty.default_reads", "wait");
		if (f->is_service_role && !*setting_reads())
			return false;
	}
	return setting_reads_are_valid(f);
}

bool branch_enter(const char *xid)
{
	int64 number = number_of(xid);

	if (!start_hook(xid) || number < 0 || *setting_value("treaty.xid") ||
	    branch_may_meet_rename(GetActiveSnapshot()) ||
	    !session_facts()->is_steady || !settle_reads(session_facts()))
		return false;
	setting_set_local("treaty.xid", xid);
	lock_shared(JOIN_LOCK, text_hash(xid, strlen(xid)));
	lock_shared(NUMBER_LOCK, (int32)number);
	lock_shared(NUMBER_LOCK + 1 + client_kind(), (int32)(number >> 32));
	return true;
}

bool branch_join(const char *xid)
{
	/* A rollback to a savepoint would not take the callback back. */
	if (*joined || IsSubTransaction() || !branch_enter(xid))
		return false;
	setting_set_local("treaty.commit_check", "callback");
	strlcpy(joined, xid, sizeof(joined));
	return true;
}
