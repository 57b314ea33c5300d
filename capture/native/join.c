/*
 * Joins a local transaction to a global one: the fast path of treaty_at.enter() and
 * treaty_at.join(). Keep it equal to those functions.
 *
 * A join sets treaty.xid, which the triggers read, and takes advisory locks, which show
 * other sessions the transaction that this one works for. It must also catch a COMMIT
 * that comes without a seal. PL/pgSQL declares the cursor treaty_at_commit for that; here
 * a transaction callback does it.
 */

#include "capture/native/branch.h"

#include "capture/native/store.h"

#include <access/xlog.h>

/* Must equal the limit in treaty_at.join(). */
enum { XID_SIZE_MAX = 128 };

/*
 * The xid whose COMMIT the callback must check, or "". It is no setting, because RESET
 * ALL would clear a setting.
 */
static char joined[XID_SIZE_MAX + 1];

/*
 * Checks the COMMIT of a local transaction that branch_join() has joined. The server
 * calls this after the deferred triggers, so nothing of the application's can write
 * later.
 *
 * A sealed transaction needs no check, and neither does one for which a later join in
 * PL/pgSQL has declared the cursor. For any other, treaty_at.on_commit() fails the COMMIT
 * if the transaction has written or kept a lock, because no branch was registered for
 * that. Every event, also an abort, ends the join.
 */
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

/*
 * The number at the end of an xid, as treaty_at.number_of() gives it. -1 for an xid that
 * PL/pgSQL must check.
 */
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

/*
 * How far the client takes part in deadlock detection. Keep it equal to
 * treaty_at.client_kind().
 */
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

/*
 * Turns the executor hook on for this local transaction, by setting treaty.hooked to
 * `name`: an xid, or "outside". The client then sends no probes, so the hook cannot hand
 * the transaction back later. The empty search therefore proves first that the index for
 * its searches by table is usable, and it locks the table until the transaction ends.
 */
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

/*
 * Turns the executor hook on for a join of `xid`. False if the hook does not serve that
 * xid.
 */
static bool start_hook(const char *xid)
{
	/*
	 * A repeated join cannot turn the hook on: a cursor may have been declared since
	 * the first join, and the hook would not watch it.
	 */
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
	/*
	 * While this lock exists, purge_former() keeps the former rows that this
	 * transaction may need. The second key must equal treaty_at.minute_of(now()).
	 */
	lock_shared(OUTSIDE_LOCK, (int32)(started / SECS_PER_MINUTE));
	return true;
}

/*
 * Makes the transaction's reads wait if treaty_at.waits_by_default() would; keep the two
 * equal. Returns false where enter() would refuse the session, so that PL/pgSQL raises
 * the error.
 */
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

/*
 * The fast path serves a local transaction's first xid, while no rename, drain or switch
 * is under way. start_hook() comes first, so that the executor hook also serves a join
 * that PL/pgSQL then completes.
 */
bool branch_enter(const char *xid)
{
	int64 number = number_of(xid);

	if (!start_hook(xid) || number < 0 || *setting_value("treaty.xid") ||
	    branch_may_meet_rename(GetActiveSnapshot()) ||
	    !session_facts()->is_steady || !settle_reads(session_facts()))
		return false;
	setting_set_local("treaty.xid", xid);
	/*
	 * pg_locks shows these locks to other sessions. joined_sessions() rebuilds the
	 * xid's number from the last two, and reads the client's kind from the last one's
	 * first key.
	 */
	lock_shared(JOIN_LOCK, text_hash(xid, strlen(xid)));
	lock_shared(NUMBER_LOCK, (int32)number);
	lock_shared(NUMBER_LOCK + 1 + client_kind(), (int32)(number >> 32));
	return true;
}

bool branch_join(const char *xid)
{
	/* A rollback to a savepoint would reset treaty.xid, but leave `joined` set. */
	if (*joined || IsSubTransaction() || !branch_enter(xid))
		return false;
	setting_set_local("treaty.commit_check", "callback");
	strlcpy(joined, xid, sizeof(joined));
	return true;
}
