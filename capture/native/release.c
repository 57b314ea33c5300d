/*
 * Runs a commit's phase two: the fast path of treaty_at.release(). It deletes the
 * transaction's rows of treaty_at.change and treaty_at.branch, which frees its global
 * locks.
 *
 * It serves a transaction that has at most one branch in this database, which is sealed,
 * and that has no claim, no kept lock and no operator's mark. For any other, release()
 * has more to do: it deletes claims, or copies images to treaty_at.former for the readers
 * whose snapshot lies between two branches.
 */

#include "capture/native/branch.h"

#include "capture/native/store.h"

#include <access/heapam.h>
#include <access/xlog.h>
#include <utils/datum.h>

/* Columns of treaty_at.branch. The xid is the first column of treaty_at.change too. */
enum { ROW_XID = 0, BRANCH_SEALED = 3 };

/* True if an index whose first key is an xid has a row of `xid`, or cannot be searched. */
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

/* True for a sealed branch that is the transaction's first. */
static bool is_usual_branch(const struct search *s, const List *earlier)
{
	return !earlier && DatumGetBool(s->values[BRANCH_SEALED]);
}

/*
 * False for an odd lock, which also has a row in treaty_at.claim (has_claim()), and for a
 * kept lock, whose old_key is empty (is_kept()).
 */
static bool is_usual_change(const struct search *s, const List *earlier)
{
	bool has_claim = !s->nulls[CHANGE_LOCK] &&
			 DatumGetInt64(s->values[CHANGE_LOCK]) & 1;

	return !has_claim && (s->nulls[CHANGE_OLD_KEY] ||
			      !text_is(s->values[CHANGE_OLD_KEY], ""));
}

/*
 * Appends the ctid of each row of `xid` to `places`. False if a row needs PL/pgSQL, or if
 * the index cannot be searched.
 */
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

		/* With a corrupt index, we would delete another transaction's undo record. */
		if (!datum_image_eq(s.values[ROW_XID], xid, false, -1))
			elog(ERROR,
			     "treaty_native: the index %s leads to a row of another xid; REINDEX it",
			     RelationGetRelationName(s.index));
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

/*
 * Takes the two locks of treaty_at.await_branches(), which keep phase two from overtaking
 * a local commit. A sealed branch shares the seal lock until it ends, so false usually
 * means that a branch is still committing. PL/pgSQL then waits for it.
 */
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

/*
 * The steps are these:
 *
 *  1. Take the seal lock exclusively. Every sealed branch of the xid has then ended, and
 *     no other phase two of the xid runs.
 *  2. Take a new snapshot, which therefore shows all of the xid's rows.
 *  3. List those rows, and give up at the first one that needs PL/pgSQL.
 *  4. Delete them. Nothing is deleted before step 3 has seen every row, so PL/pgSQL never
 *     gets a half-released transaction.
 */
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
	/*
	 * Any role can call the library, and store.c checks no privilege. The current
	 * user is the admin inside capture's SECURITY DEFINER functions, which have
	 * checked their caller.
	 */
	is_usual = changes && GetUserId() == changes->rd_rel->relowner;
	store_close(changes);
	if (!is_usual || !excludes_branches(xid))
		return false;

	changes = store_open(STORE_CHANGE, RowExclusiveLock);
	branches = store_open(STORE_BRANCH, RowExclusiveLock);
	CommandCounterIncrement();
	/* The snapshot follows the locks, so it shows every branch that has committed. */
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
