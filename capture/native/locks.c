#include "capture/native/locks.h"

#include "capture/native/literal.h"
#include "capture/native/store.h"

/* One captured table of a locking clause. */
struct locked_table {
	const ExecRowMark *mark;
	/* Where the rows of the node's source have this table's ctid and oid. */
	const ExecAuxRowMark *columns;
	struct rules *rules; /* NULL if only PL/pgSQL can compute its locks */
	/* The role plainly has the right to keep a lock. Otherwise keep_found() decides. */
	bool may_keep;
	TupleTableSlot *row; /* for read_lock() */
};

/* One watched LockRows node. */
struct locker {
	struct query *q;
	LockRowsState *node;
	List *tables; /* struct locked_table */
	bool keeps;   /* its row locks must last until the decision */
	bool has_key_share;
	/* All its tables have SKIP LOCKED, so a row that it has dropped needs no wait. */
	bool only_skips;
	/* It may have locked a row whose holder was not looked up; see locks_finish_run(). */
	bool must_await;
	MemoryContext per_row;
};

/* The holders of one global lock. */
struct holders {
	bool has_rival, has_exclusive_rival;
	bool is_own, is_own_exclusively; /* by this local transaction */
};

/*
 * Looks a global lock up in treaty_at.change. A row with a `place` holds it exclusively:
 * that is a written row, or one that was kept by FOR UPDATE or FOR NO KEY UPDATE. If the
 * index cannot be searched, it reports a rival, so that PL/pgSQL looks.
 */
static struct holders find_holders(const char *me, int64 lock,
				   Snapshot snapshot)
{
	uint64 xact = U64FromFullTransactionId(GetTopFullTransactionIdIfAny());
	struct holders found = { 0 };
	struct search s;

	if (!search_begin(&s, CHANGE_BY_LOCK, snapshot, 1))
		return (struct holders){ .has_rival = true };
	search_equal(&s, &(Datum){ Int64GetDatum(lock) });
	while (search_next(&s)) {
		if (!text_is(s.values[CHANGE_XID], me)) {
			found.has_rival = true;
			found.has_exclusive_rival |= !s.nulls[CHANGE_PLACE];
		} else if (DatumGetUInt64(s.values[CHANGE_XACT]) == xact) {
			found.is_own = true;
			found.is_own_exclusively |= !s.nulls[CHANGE_PLACE];
		}
	}
	search_end(&s);
	return found;
}

/*
 * Stores a kept lock that no rival has, from the columns that keep_lock() has filled in.
 * Keep it equal to treaty_at.store_kept_lock(). Returns false, with nothing stored, if
 * PL/pgSQL must do it.
 */
static bool store_kept_lock(const char *me, Datum *v, bool *nulls)
{
	Relation changes;
	bool can_store;

	if (IsolationUsesXactSnapshot() ||
	    setting_is("treaty.branch", "sealed"))
		return false;
	changes = store_open(STORE_CHANGE, RowExclusiveLock);
	can_store = changes && session_facts()->is_native &&
		    session_facts()->is_steady;
	if (can_store) {
		v[CHANGE_XID] = CStringGetTextDatum(me);
		v[CHANGE_XACT] =
			FullTransactionIdGetDatum(GetTopFullTransactionId());
		v[CHANGE_TIME] = TimestampTzGetDatum(GetCurrentTimestamp());
		v[CHANGE_OLD_KEY] = CStringGetTextDatum("");
		nulls[CHANGE_OLD_IMAGE] = nulls[CHANGE_NEW_IMAGE] = true;
		store_insert(STORE_CHANGE, changes, v, nulls);
		setting_set_local("treaty.kept", "true");
	}
	store_close(changes);
	return can_store;
}

static bool is_exclusive_mark(const ExecRowMark *mark)
{
	return mark->markType == ROW_MARK_EXCLUSIVE ||
	       mark->markType == ROW_MARK_NOKEYEXCLUSIVE;
}

/*
 * Keeps a global lock for the row in t->row until the decision, unless this local
 * transaction already has it at least as strongly. If a rival has the lock,
 * treaty_at.keep_lock() decides whether the two conflict, and waits. The session has the
 * server's lock on the row, so no conflicting holder can come later.
 */
static void keep_lock(const struct locker *l, const struct locked_table *t,
		      int64 lock, bool is_exclusive, struct holders holders)
{
	Datum v[CHANGE_COLUMNS] = { 0 };
	bool nulls[CHANGE_COLUMNS] = { 0 };
	int level;

	if (holders.is_own_exclusively || (holders.is_own && !is_exclusive))
		return;
	level = literal_fix_settings(t->rules);
	v[CHANGE_NEW_KEY] = literal_of_row(t->row, &t->rules->key);
	literal_restore_settings(level);
	v[CHANGE_REL] = ObjectIdGetDatum(t->mark->relid);
	v[CHANGE_LOCK] = Int64GetDatum(lock);
	v[CHANGE_PLACE] = PointerGetDatum(&t->mark->curCtid);
	nulls[CHANGE_PLACE] = !is_exclusive;
	for (int c = CHANGE_LAYOUT; c < CHANGE_COLUMNS; c++)
		nulls[c] = true;
	if (holders.has_rival || !store_kept_lock(l->q->me, v, nulls))
		sql_call("keep_lock", l->q->estate->es_snapshot, 4,
			 (struct sql_argument[]){
				 { REGCLASSOID, v[CHANGE_REL], false },
				 { INT8OID, v[CHANGE_LOCK], false },
				 { TEXTOID, v[CHANGE_NEW_KEY], false },
				 { TIDOID, v[CHANGE_PLACE], !is_exclusive } });
}

/* Lets PL/pgSQL compute and keep the locks of the row that the node has just locked. */
static void keep_lock_by_sql(const struct locker *l,
			     const struct locked_table *t)
{
	bool is_key_share = t->mark->markType == ROW_MARK_KEYSHARE;

	sql_call("keep_for_hook", l->q->estate->es_snapshot, 3,
		 (struct sql_argument[]){
			 { OIDOID, ObjectIdGetDatum(t->mark->relid), false },
			 { TIDOID, PointerGetDatum(&t->mark->curCtid), false },
			 { BOOLOID, BoolGetDatum(is_key_share), false } });
}

/*
 * FOR UPDATE must also keep new children of the row out. So it keeps the `new parent`
 * locks that an INSERT of the row would hold, as shared locks.
 */
static void keep_parent_locks(const struct locker *l,
			      const struct locked_table *t)
{
	for (int i = 0; i < t->rules->n_rules; i++) {
		const struct rule *rule = &t->rules->rules[i];
		int64 lock;

		if (rule->kind != RULE_HOLDS || !rule->is_of_new)
			continue;
		if (rule->lock.columns.n == 0)
			keep_lock_by_sql(l, t);
		else if (lock_compute(&rule->lock, t->row, &lock))
			keep_lock(l, t, lock, false,
				  find_holders(l->q->me, lock, SnapshotSelf));
	}
}

/*
 * Lets PL/pgSQL find the undecided rows that this local transaction has locked, and wait
 * for their holders.
 */
static void await_holders(const struct locker *l)
{
	sql_call("await_locked_holders", l->q->estate->es_snapshot, 1,
		 &(struct sql_argument){
			 BOOLOID, BoolGetDatum(l->has_key_share), false });
}

/*
 * Reads the row version at `place` into t->row, and computes its global lock. The
 * executor has just used that version, so it needs no visibility check. False if only
 * PL/pgSQL can compute the lock.
 */
static bool read_lock(const struct locked_table *t, ItemPointerData place,
		      int64 *lock)
{
	if (!t->rules ||
	    !table_tuple_fetch_row_version(t->mark->relation, &place,
					   SnapshotAny, t->row))
		return false;
	slot_getallattrs(t->row);
	return lock_compute(&t->rules->row_lock, t->row, lock);
}

/*
 * Deals with the row of one table that the node has just locked: it looks up the holders
 * of the row's global lock, and keeps that lock if the transaction wants it. Returns true
 * if a rival has the lock, so that the caller must wait. The server's lock has waited for
 * any writer's local commit, so SnapshotSelf shows that writer's change.
 */
static bool settle_row(struct locker *l, const struct locked_table *t)
{
	Relation table = t->mark->relation;
	struct holders holders;
	int64 lock;

	if (!read_lock(t, t->mark->curCtid, &lock)) {
		/*
		 * Only a row with a primary key can be kept. RelationGetIndexList() sets
		 * rd_pkindex.
		 */
		if (l->keeps && RelationGetIndexList(table) &&
		    table->rd_pkindex)
			keep_lock_by_sql(l, t);
		l->must_await = true;
		return false;
	}
	holders = find_holders(l->q->me, lock, SnapshotSelf);
	/* FOR KEY SHARE accepts an old version, whose change may have been undone since. */
	if (IsolationUsesXactSnapshot() && !holders.has_rival)
		holders.has_rival =
			find_holders(l->q->me, lock, l->q->estate->es_snapshot)
				.has_rival;
	if (l->keeps && t->may_keep) {
		keep_lock(l, t, lock, is_exclusive_mark(t->mark), holders);
		if (t->mark->markType == ROW_MARK_EXCLUSIVE)
			keep_parent_locks(l, t);
	} else if (l->keeps) {
		keep_lock_by_sql(l, t);
	}
	ExecClearTuple(t->row);
	return holders.has_rival;
}

/*
 * True if SKIP LOCKED can skip this table's undecided rows. An old snapshot can show an
 * undone version, and hide a holder, so under one the statement waits instead.
 */
static bool skips(const ExecRowMark *mark, const struct rules *rules)
{
	return mark->waitPolicy == LockWaitSkip &&
	       !IsolationUsesXactSnapshot() && rules &&
	       rules->row_lock.columns.n > 0;
}

bool locks_skip_in_scan(const ScanState *scan)
{
	ExecRowMark **marks = scan->ps.state->es_rowmarks;
	const ExecRowMark *mark =
		marks ? marks[((Scan *)scan->ps.plan)->scanrelid - 1] : NULL;

	return mark && mark->relation && mark->waitPolicy == LockWaitSkip &&
	       skips(mark, rules_dup(mark->relation));
}

/*
 * The ctid of this table's row in a row of the node's source. NULL if that row is from
 * another partition, or if an outer join has left it out.
 */
static ItemPointer place_in(const struct locked_table *t, TupleTableSlot *row)
{
	bool is_null;
	Datum value;

	if (t->mark->rti != t->mark->prti) {
		value = ExecGetJunkAttribute(row, t->columns->toidAttNo,
					     &is_null);
		if (is_null || DatumGetObjectId(value) != t->mark->relid)
			return NULL;
	}
	value = ExecGetJunkAttribute(row, t->columns->ctidAttNo, &is_null);
	return is_null ? NULL : (ItemPointer)DatumGetPointer(value);
}

/*
 * True if a rival's global lock conflicts with the locking clause, so that SKIP LOCKED
 * must drop the row. `row` is a row of the node's source, which the server has not locked
 * yet. With NULL, it tests the rows that the node has just locked.
 */
static bool is_held(struct locker *l, TupleTableSlot *row)
{
	MemoryContext previous = MemoryContextSwitchTo(l->per_row);
	bool has_conflict = false;

	for (int i = 0; !has_conflict && i < list_length(l->tables); i++) {
		const struct locked_table *t = list_nth(l->tables, i);
		const ItemPointerData *place;
		struct holders holders;
		int64 lock;

		if (!skips(t->mark, t->rules) || (!row && !t->mark->ermActive))
			continue;
		place = row ? place_in(t, row) : &t->mark->curCtid;
		if (place && read_lock(t, *place, &lock)) {
			holders = find_holders(l->q->me, lock, SnapshotSelf);
			has_conflict = is_exclusive_mark(t->mark)
					       ? holders.has_rival
					       : holders.has_exclusive_rival;
		}
		ExecClearTuple(t->row);
	}
	MemoryContextSwitchTo(previous);
	MemoryContextReset(l->per_row);
	return has_conflict;
}

/*
 * Drops an undecided row before the server locks it, because that lock would block the
 * holder's rollback.
 */
static bool is_held_before_lock(void *locker, TupleTableSlot *row)
{
	return is_held(locker, row);
}

/*
 * Tests the row again once it is locked, because a rival can commit locally between
 * is_held_before_lock() and the lock.
 */
static bool is_held_after_lock(void *locker, TupleTableSlot *unused)
{
	return is_held(locker, NULL);
}

/*
 * Runs after the node has locked a row in each of its tables, and before the statement
 * gets that row.
 */
static void after_locked_row(void *locker, TupleTableSlot *row)
{
	struct locker *l = locker;
	MemoryContext previous = MemoryContextSwitchTo(l->per_row);
	bool has_rival = false;

	for (int i = 0; row && i < list_length(l->tables); i++) {
		const struct locked_table *t = list_nth(l->tables, i);

		if (t->mark->ermActive)
			has_rival |= settle_row(l, t);
	}
	if (has_rival)
		await_holders(l);
	MemoryContextSwitchTo(previous);
	MemoryContextReset(l->per_row);
}

/*
 * Notes whether the node has followed a row to a newer version (EvalPlanQual). It runs
 * after each row of the node's source, because the node forgets its recheck as soon as
 * that source has ended.
 */
static void note_recheck(void *locker, TupleTableSlot *unused)
{
	struct locker *l = locker;

	/*
	 * The server also locks a newer version that then fails the conditions, and
	 * after_locked_row() never sees that row.
	 */
	if (l->node->lr_epqstate.recheckplanstate) {
		l->q->has_rechecked = true;
		l->must_await |= !l->only_skips;
	}
}

static bool has_right(Oid rel, Oid role, AclMode right)
{
	return pg_class_aclcheck(rel, role, right) == ACLCHECK_OK;
}

/*
 * True if row locks must last until the decision: the client has promised to register
 * them (treaty.keeps), and the application has not turned treaty.keep_locks off.
 */
static bool keeps_locks(void)
{
	const char *wanted = setting_value("treaty.keep_locks");
	bool is_wanted = true;

	if (!setting_is("treaty.keeps", "on") || !*setting_value("treaty.xid"))
		return false;
	if (*wanted)
		is_wanted = DatumGetBool(
			DirectFunctionCall1(boolin, CStringGetDatum(wanted)));
	return is_wanted;
}

void locks_add_node(struct query *q, LockRowsState *node)
{
	struct locker *l = palloc0(sizeof(*l));
	bool skips_any = false;

	l->only_skips = true;
	for (int i = 0; i < list_length(node->lr_arowMarks); i++) {
		const ExecAuxRowMark *aux = list_nth(node->lr_arowMarks, i);
		const ExecRowMark *mark = aux->rowmark;
		struct locked_table *t;

		if (!mark->relation || !rules_trigger(mark->relation))
			continue;
		t = palloc(sizeof(*t));
		t->mark = mark;
		t->columns = aux;
		t->rules = rules_dup(mark->relation);
		skips_any |= skips(mark, t->rules);
		l->only_skips &= skips(mark, t->rules);
		t->may_keep = has_right(mark->relid, GetUserId(), ACL_SELECT) &&
			      has_right(mark->relid, GetUserId(), ACL_UPDATE) &&
			      GetUserId() == GetOuterUserId();
		t->row = table_slot_create(mark->relation,
					   &q->estate->es_tupleTable);
		l->tables = lappend(l->tables, t);
		l->has_key_share |= mark->markType == ROW_MARK_KEYSHARE;
	}
	l->q = q;
	l->node = node;
	l->keeps = keeps_locks();
	l->per_row = AllocSetContextCreate(
		q->estate->es_query_cxt, "treaty lock", ALLOCSET_DEFAULT_SIZES);
	q->lockers = lappend(q->lockers, l);
	query_watch_node(q, outerPlanState(node),
			 (struct node_callbacks){
				 NULL, note_recheck, l,
				 skips_any ? is_held_before_lock : NULL });
	query_watch_node(q, &node->ps,
			 (struct node_callbacks){ NULL, after_locked_row, l,
						  skips_any ? is_held_after_lock
							    : NULL });
}

void locks_finish_run(struct query *q)
{
	for (int i = 0; i < list_length(q->lockers); i++) {
		struct locker *l = list_nth(q->lockers, i);

		note_recheck(l, NULL);
		if (l->must_await && l->tables)
			await_holders(l);
		l->must_await = false;
	}
}
