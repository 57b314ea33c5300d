/*
 * Commits a usual transaction in phase two, as release() does. It has one sealed branch here, no
 * claim, no kept lock and no operator's mark.
 */

#include "capture/native/branch.h"

#include "capture/native/store.h"

#include <access/heapam.h>
#include <access/xlog.h>

enum { BRANCH_SEALED = 3 }; /* a column of treaty_at.branch */

/* Whether an index, whose first key is an xid, may have this one. */
static bool may_list(enum store_index index, Datum xid, Snapshot snapshot)
{
	struct search s;
	bool found;

	if (!search_begin(&s, index, snapshot, 1))
		return true;
	search_equal(&s, &xid);
	found = search_next(&s);
	search_end(&s);
	return found;
}

static bool is_usual_branch(const struct search *s, const List *earlier)
{
	return !earlier && DatumGetBool(s->values[BRANCH_SEALED]);
}

static bool is_usual_change(const struct search *s, const List *earlier)
{
	bool has_claim = !s->nulls[CHANGE_LOCK] &&
			 DatumGetInt64(s->values[CHANGE_LOCK]) & 1;

	return !has_claim && (s->nulls[CHANGE_OLD_KEY] ||
			      !text_is(s->values[CHANGE_OLD_KEY], ""));
}

/* Lists the places of an xid's rows. False if one is unusual. */
static bool list_rows(enum store_index index, Datum xid, Snapshot snapshot,
		      bool (*is_usual)(const struct search *, const List *),
		      List **places)
{
	bool all_usual = true;
	struct search s;

	if (!search_begin(&s, index, snapshot, 1))
		return false;
	search_equal(&s, &xid);
	while (all_usual && search_next(&s)) {
		ItemPointer place = palloc(sizeof(*place));

		all_usual = is_usual(&s, *places);
		*place = s.slot->tts_tid;
		*places = lappend(*places, place);
	}
	search_end(&s);
	return all_usual;
}

static void delete_rows(Relation table, const List *places)
{
	for (int i = 0; i < list_length(places); i++) {
		CHECK_FOR_INTERRUPTS();
		simple_heap_delete(table, list_nth(places, i));
	}
}

/* The two locks of await_branches(). It does not wait for a branch. */
static bool excludes_branches(const char *xid)
{
	Relation overruled;

	if (!DatumGetBool(DirectFunctionCall2(
		    pg_try_advisory_xact_lock_int4, Int32GetDatum(SEAL_LOCK),
		    Int32GetDatum(text_hash(xid, strlen(xid))))))
		return false;
	overruled = store_open(STORE_OVERRULED, RowExclusiveLock);
	store_close(overruled);
	return overruled != NULL;
}

bool branch_release(const char *xid)
{
	Datum key = CStringGetTextDatum(xid);
	List *branch_rows = NIL, *change_rows = NIL;
	Relation changes, branches;
	Snapshot snapshot;
	bool is_usual;

	if (XactReadOnly || RecoveryInProgress() ||
	    IsolationUsesXactSnapshot() || !session_facts()->is_native)
		return false;
	changes = store_open(STORE_CHANGE, AccessShareLock);
	/* Any role can call the library. The admin does so once it has checked its caller. */
	is_usual = changes && GetUserId() == changes->rd_rel->relowner;
	store_close(changes);
	if (!is_usual || !excludes_branches(xid))
		return false;

	changes = store_open(STORE_CHANGE, RowExclusiveLock);
	branches = store_open(STORE_BRANCH, RowExclusiveLock);
	CommandCounterIncrement();
	/* It follows the locks, so it shows every branch. */
	snapshot = RegisterSnapshot(GetLatestSnapshot());
	is_usual = changes && branches &&
		   !may_list(OVERRULED_BY_XID, key, snapshot) &&
		   !may_list(BYPASSED_BY_XID, key, snapshot) &&
		   list_rows(BRANCH_BY_XID, key, snapshot, is_usual_branch,
			     &branch_rows) &&
		   list_rows(CHANGE_BY_XID, key, snapshot, is_usual_change,
			     &change_rows);
	if (is_usual) {
		delete_rows(changes, change_rows);
		delete_rows(branches, branch_rows);
		CommandCounterIncrement();
	}
	UnregisterSnapshot(snapshot);
	store_close(changes);
	store_close(branches);
	return is_usual;
}
