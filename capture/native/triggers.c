#include "capture/native/triggers.h"

#include "capture/native/branch.h"
#include "capture/native/literal.h"
#include "capture/native/store.h"

#include <catalog/pg_trigger.h>
#include <commands/trigger.h>
#include <pgstat.h>

/*
 * Limits on the old row versions that one local transaction stores in treaty_at.former;
 * beyond them it stores a mark for the table. They need not equal keep_former()'s 100
 * rows of 8192 bytes, because a mark only makes a probe wider. Only probes read those
 * rows, and the executor hook seldom needs a probe.
 */
enum { FORMER_IMAGES_MAX = 4, FORMER_SIZE_MAX = 2000, FORMER_MARKS_MAX = 16 };

/* The most new values that a local transaction locks. Keep it equal to reserve_values(). */
enum { RESERVED_MAX = 32 };

StaticAssertDecl(CHANGE_TAG + TAGS_MAX == CHANGE_COLUMNS,
		 "treaty_at.change has a column for each tag");

/* The state of one trigger during one statement, in its fn_extra. */
struct attached {
	/* The trigger's PL/pgSQL function. The first hand_over() looks it up. */
	FmgrInfo definition;
	bool has_looked;     /* for `rules` */
	struct rules *rules; /* NULL if PL/pgSQL must serve the table */
};

/* What this local transaction has stored in treaty_at.former. */
static struct {
	int n_images, n_marks;
	Oid marks[FORMER_MARKS_MAX];
} former;

/* The values that reserve_value() has locked in this local transaction. */
static int n_reserved;

static void on_transaction_event(XactEvent event, void *unused)
{
	former.n_images = former.n_marks = n_reserved = 0;
}

/*
 * A rollback to a savepoint may have removed a table's mark. So forget all marks; a
 * second mark for a table is harmless.
 */
static void on_savepoint_event(SubXactEvent event, SubTransactionId own,
			       SubTransactionId parent, void *unused)
{
	if (event == SUBXACT_EVENT_ABORT_SUB)
		former.n_marks = 0;
}

void triggers_init(void)
{
	RegisterXactCallback(on_transaction_event, NULL);
	RegisterSubXactCallback(on_savepoint_event, NULL);
}

/*
 * Calls the trigger's PL/pgSQL function for the current event, as the executor would have
 * without the library. If that raises a conflict, the application's function around the
 * statement may catch it. So the error is saved, and the executor hook raises it again
 * when the client's statement ends.
 */
static Datum hand_over(FunctionCallInfo fcinfo)
{
	struct attached *a = fcinfo->flinfo->fn_extra;
	PgStat_FunctionCallUsage usage;
	LOCAL_FCINFO(call, 0);
	Datum result;

	if (!a->definition.fn_oid)
		fmgr_info_cxt(fcinfo->flinfo->fn_oid, &a->definition,
			      fcinfo->flinfo->fn_mcxt);
	InitFunctionCallInfoData(*call, &a->definition, 0, InvalidOid,
				 fcinfo->context, NULL);
	pgstat_init_function_usage(call, &usage);
	PG_TRY();
	{
		result = FunctionCallInvoke(call);
	}
	PG_CATCH();
	{
		if (session_is_hooked() &&
		    (geterrcode() == ERRCODE_T_R_SERIALIZATION_FAILURE ||
		     geterrcode() == ERRCODE_LOCK_NOT_AVAILABLE))
			sql_note_failure();
		PG_RE_THROW();
	}
	PG_END_TRY();
	pgstat_end_function_usage(&usage, true);
	fcinfo->isnull = call->isnull;
	return result;
}

/*
 * False if the extension is switched off, or while a drain or a switch of capture needs
 * PL/pgSQL's checks.
 */
static bool is_usual_install(void)
{
	const struct facts *facts = session_facts();

	return facts->is_native && facts->is_steady;
}

/*
 * The table's lock rules, or NULL if PL/pgSQL must serve this event. C needs rules that
 * know every unique index, and a branch that is still open. In any other state of
 * treaty.branch, the write comes after the seal, or belongs to a rollback.
 */
static const struct rules *usual_rules(FunctionCallInfo fcinfo)
{
	const TriggerData *event = (TriggerData *)fcinfo->context;
	struct attached *a = fcinfo->flinfo->fn_extra;
	const char *state;

	if (!a->has_looked) {
		MemoryContext previous =
			MemoryContextSwitchTo(fcinfo->flinfo->fn_mcxt);

		a->rules = rules_dup(event->tg_relation);
		a->has_looked = true;
		MemoryContextSwitchTo(previous);
	}
	if (!a->rules || !a->rules->knows_indexes || !is_usual_install())
		return NULL;
	state = setting_value("treaty.branch");
	return !*state || !strcmp(state, "written") ? a->rules : NULL;
}

/*
 * One write of a row. `old` is NULL for an INSERT, and `new` for a DELETE. `me` is the
 * session's xid, or "" outside global transactions. No rival may have one of the locks in
 * `needs`. The change keeps those in `holds`, beside its row's own lock, until phase two.
 */
struct write {
	const struct rules *rules;
	const char *me;
	Oid rel;
	TupleTableSlot *old, *new;
	int n_needs, n_holds;
	int64 needs[RULES_MAX + 1], holds[RULES_MAX];
};

/*
 * Fills in the locks that the write needs and holds, as the generated row trigger does
 * from lock_rules(). An UPDATE or DELETE needs the old row's lock. A rule applies if its
 * row exists and, for an UPDATE, if one of its columns has changed. A lock of a NULL
 * value does not exist. A write without an xid only needs locks, and holds none.
 *
 * Returns false if PL/pgSQL must serve the write:
 *
 *  - A global DELETE, or a global UPDATE of a unique column, frees a value. That takes an
 *    odd lock, with a claim that shows it to old snapshots, and C adds no claims. The
 *    same goes for any other odd lock that the write would hold.
 *  - The image of a table with generated columns leaves those out, and C makes only whole
 *    images.
 *  - The lock of an expression or of a deferrable constraint has no description for C.
 */
static bool compute_locks(struct write *w)
{
	const struct rules *r = w->rules;

	if (*w->me && (r->has_generated || !w->new ||
		       (w->old && columns_differ(&r->unique, w->old, w->new))))
		return false;
	if (w->old &&
	    !lock_compute(&r->row_lock, w->old, &w->needs[w->n_needs++]))
		return false;
	for (int i = 0; i < r->n_rules; i++) {
		const struct rule *rule = &r->rules[i];
		const TupleTableSlot *row = rule->is_of_new ? w->new : w->old;
		bool holds = rule->kind == RULE_HOLDS;
		int64 lock;

		if (!row || rule->kind == RULE_SEEKS || (holds && !*w->me))
			continue;
		if (w->old && w->new &&
		    !columns_differ(&rule->columns, w->old, w->new))
			continue;
		if (!rule->lock.columns.n)
			return false;
		if (!lock_compute(&rule->lock, row, &lock))
			continue;
		if (holds && rule->lock.is_odd)
			return false;
		if (holds)
			w->holds[w->n_holds++] = lock;
		else
			w->needs[w->n_needs++] = lock;
	}
	return true;
}

/*
 * True if no other global transaction has a lock that the write needs. This runs after
 * the server has locked the row and checked its constraints, which has waited for any
 * holder's local commit. SnapshotSelf shows every commit so far, as a new snapshot would,
 * so that holder's lock is visible. Section 3 of capture/README.md has the argument.
 */
static bool are_locks_free(const struct write *w)
{
	bool is_free = true;
	struct search s;

	if (!search_begin(&s, CHANGE_BY_LOCK, SnapshotSelf, 1))
		return false;
	for (int i = 0; is_free && i < w->n_needs; i++) {
		search_equal(&s, &(Datum){ Int64GetDatum(w->needs[i]) });
		while (is_free && search_next(&s))
			is_free = text_is(s.values[CHANGE_XID], w->me);
	}
	search_end(&s);
	return is_free;
}

/*
 * True if the write replaces a row that a concurrent probe may need, and its table has no
 * mark yet. A mark stands for all old rows of its table.
 */
static bool needs_former_row(const struct write *w)
{
	if (!w->old || !session_facts()->keeps_former_rows)
		return false;
	for (int i = 0; i < Min(former.n_marks, FORMER_MARKS_MAX); i++)
		if (former.marks[i] == w->rel)
			return false;
	return true;
}

/*
 * Stores the old version of the row in treaty_at.former, as treaty_at.keep_former() does.
 * A probe narrows a join by the rows that the statement may have seen, so it needs those
 * that have been replaced meanwhile. For a large row, or after a few rows, it stores a
 * mark: a row without an image, which a probe takes to match everything.
 */
static void store_former(const struct write *w, Relation table, HeapTuple old)
{
	bool is_mark = former.n_images >= FORMER_IMAGES_MAX ||
		       w->rules->has_generated || HeapTupleHasExternal(old) ||
		       old->t_len > FORMER_SIZE_MAX;
	Datum values[] = { ObjectIdGetDatum(w->rel),
			   FullTransactionIdGetDatum(GetTopFullTransactionId()),
			   0, is_mark ? 0 : literal_of_row(w->old, NULL) };

	store_insert(STORE_FORMER, table, values,
		     (bool[]){ false, false, true, is_mark });
	if (!is_mark) {
		former.n_images++;
		return;
	}
	if (former.n_marks == FORMER_MARKS_MAX)
		former.n_marks = 0;
	former.marks[former.n_marks++] = w->rel;
}

/*
 * Fills in the change's layout and tags, by which a read finds it without a key. Keep it
 * equal to treaty_at.tags_sql(). A column's tag is the hash of its value, or NULL if
 * neither row has a value. If an UPDATE replaces one value with another, the tag is the
 * layout itself, which every search for that column also looks up.
 */
static void put_tags(const struct write *w, Datum *values, bool *nulls)
{
	const struct rules *r = w->rules;

	values[CHANGE_LAYOUT] = Int64GetDatum(r->layout);
	for (int i = 0; i < TAGS_MAX; i++)
		nulls[CHANGE_TAG + i] = true;
	for (int i = 0; i < r->tagged.n; i++) {
		const struct columns one = { 1, { r->tagged.at[i] } };
		int at = one.at[0];
		const TupleTableSlot *row =
			w->old && w->new->tts_isnull[at] ? w->old : w->new;
		Oid type =
			TupleDescAttr(row->tts_tupleDescriptor, at)->atttypid;

		if (row->tts_isnull[at])
			continue;
		nulls[CHANGE_TAG + i] = false;
		if (w->old && row == w->new && !w->old->tts_isnull[at] &&
		    columns_differ(&one, w->old, w->new))
			values[CHANGE_TAG + i] = values[CHANGE_LAYOUT];
		else
			values[CHANGE_TAG + i] = Int64GetDatum(
				tag_of(row->tts_values[at], type, r->layout));
	}
}

/*
 * Stores the undo record of an INSERT, or of an UPDATE that leaves the key alone. Keep it
 * equal to treaty_at.store_change(). The first row has the images and the row's own lock.
 * Each further lock gets a row with the keys, and without images. `new` is the new tuple,
 * whose ctid helps a rollback to find it.
 */
static void store_change(const struct write *w, Relation table, HeapTuple new)
{
	Datum v[CHANGE_COLUMNS] = { 0 };
	bool nulls[CHANGE_COLUMNS] = { 0 };
	int64 row_lock = 0;

	/*
	 * compute_locks() leaves both cases to PL/pgSQL. Stored here, the first would give a
	 * rollback a wrong old key, and the second would lack its claim.
	 */
	if (w->old && columns_differ(&w->rules->key, w->old, w->new))
		elog(ERROR, "treaty_native: cannot store a change of a key");
	for (int i = 0; i < w->n_holds; i++)
		if (w->holds[i] & 1)
			elog(ERROR, "treaty_native: cannot store an odd lock");

	nulls[CHANGE_LOCK] =
		!lock_compute(&w->rules->row_lock, w->new, &row_lock);
	v[CHANGE_XID] = CStringGetTextDatum(w->me);
	v[CHANGE_XACT] = FullTransactionIdGetDatum(GetTopFullTransactionId());
	v[CHANGE_TIME] = TimestampTzGetDatum(GetCurrentTimestamp());
	v[CHANGE_REL] = ObjectIdGetDatum(w->rel);
	v[CHANGE_LOCK] = Int64GetDatum(row_lock);
	v[CHANGE_NEW_KEY] = literal_of_row(w->new, &w->rules->key);
	v[CHANGE_NEW_IMAGE] = literal_of_row(w->new, NULL);
	v[CHANGE_PLACE] = PointerGetDatum(&new->t_self);
	if (w->old) {
		v[CHANGE_OLD_KEY] = v[CHANGE_NEW_KEY];
		v[CHANGE_OLD_IMAGE] = literal_of_row(w->old, NULL);
	}
	nulls[CHANGE_OLD_KEY] = nulls[CHANGE_OLD_IMAGE] = !w->old;
	put_tags(w, v, nulls);
	store_insert(STORE_CHANGE, table, v, nulls);

	nulls[CHANGE_OLD_IMAGE] = nulls[CHANGE_NEW_IMAGE] = true;
	for (int c = CHANGE_PLACE; c < CHANGE_COLUMNS; c++)
		nulls[c] = true;
	for (int i = 0; i < w->n_holds; i++) {
		v[CHANGE_TIME] = TimestampTzGetDatum(GetCurrentTimestamp());
		v[CHANGE_LOCK] = Int64GetDatum(w->holds[i]);
		store_insert(STORE_CHANGE, table, v, nulls);
	}
}

/*
 * Stores what the write needs: its change if it has an xid, and its old row if reads
 * wait. Returns false, with nothing stored, if PL/pgSQL must do that.
 */
static bool store_write(const struct write *w, const TriggerData *event)
{
	bool is_global = *w->me, keeps_former = needs_former_row(w), can_store;
	Relation changes, former_rows;

	if (!is_global && !keeps_former)
		return true;
	changes = is_global ? store_open(STORE_CHANGE, RowExclusiveLock) : NULL;
	former_rows = keeps_former ? store_open(STORE_FORMER, RowExclusiveLock)
				   : NULL;
	/*
	 * Ask for the facts again, after the table's lock. So either this writer sees a
	 * drain, or the drain sees this lock; see treaty_at.drain_blockers().
	 */
	can_store = (changes || !is_global) && (former_rows || !keeps_former) &&
		    is_usual_install();
	if (can_store) {
		int level = literal_fix_settings(w->rules);

		if (keeps_former)
			store_former(w, former_rows, event->tg_trigtuple);
		if (is_global)
			store_change(w, changes,
				     w->old ? event->tg_newtuple
					    : event->tg_trigtuple);
		literal_restore_settings(level);
		if (is_global && !*setting_value("treaty.branch"))
			setting_set_local("treaty.branch", "written");
	}
	store_close(changes);
	store_close(former_rows);
	return can_store;
}

/*
 * True if the session may be strict, so that PL/pgSQL must decide whether to refuse a
 * write without an xid.
 */
static bool may_be_strict(void)
{
	const char *strict = setting_value("treaty.strict");

	return *strict ? strcmp(strict, "off") != 0
		       : session_facts()->is_enforced;
}

/*
 * The fast path of the row trigger, which fires after each INSERT, UPDATE and DELETE. It
 * computes the write's locks, checks that no rival has one, and stores the change. Only
 * the last step writes, and only if it can finish. So after any failed step, the PL/pgSQL
 * trigger starts from a clean state, and does the waiting or the refusing.
 */
static Datum after_row(PG_FUNCTION_ARGS)
{
	const TriggerData *event = (TriggerData *)fcinfo->context;
	struct write w; /* too large to clear for each row */

	w.rules = usual_rules(fcinfo);
	w.me = setting_value("treaty.xid");
	if (!w.rules || (!*w.me && may_be_strict()))
		return hand_over(fcinfo);
	w.rel = RelationGetRelid(event->tg_relation);
	w.n_needs = w.n_holds = 0;
	w.old = w.new = event->tg_trigslot;
	slot_getallattrs(event->tg_trigslot);
	if (TRIGGER_FIRED_BY_INSERT(event->tg_event)) {
		w.old = NULL;
	} else if (TRIGGER_FIRED_BY_DELETE(event->tg_event)) {
		w.new = NULL;
	} else {
		w.new = event->tg_newslot;
		slot_getallattrs(w.new);
	}
	if (compute_locks(&w) && are_locks_free(&w) && store_write(&w, event))
		return PointerGetDatum(NULL);
	return hand_over(fcinfo);
}

/*
 * True if PL/pgSQL has left a note on an inserted row of this table, which its next
 * trigger must check; see treaty_at.leave_note(). The table is no partition.
 */
static bool has_note(Relation table)
{
	char name[32] = "treaty.insert_";

	pg_ultoa_n(RelationGetRelid(table), name + strlen(name));
	return *setting_value(name);
}

/*
 * True if the unique index has a committed or own row with the new row's key. It also
 * returns true in doubt: for an expression, or for a NULL in an index with NULLS NOT
 * DISTINCT.
 */
static bool may_have_duplicate(Relation table, Relation index,
			       const TupleTableSlot *row)
{
	int n_keys = index->rd_index->indnkeyatts;
	ScanKeyData keys[INDEX_MAX_KEYS];
	TupleTableSlot *slot;
	IndexScanDesc scan;
	bool is_found;

	for (int k = 0; k < n_keys; k++) {
		int at = index->rd_index->indkey.values[k] - 1;
		Oid equality = get_opfamily_member(
			index->rd_opfamily[k], index->rd_opcintype[k],
			index->rd_opcintype[k], BTEqualStrategyNumber);

		if (at < 0 || !equality)
			return true;
		if (row->tts_isnull[at])
			return index->rd_index->indnullsnotdistinct;
		ScanKeyEntryInitialize(
			&keys[k], 0, (AttrNumber)(k + 1), BTEqualStrategyNumber,
			InvalidOid, index->rd_indcollation[k],
			get_opcode(equality), row->tts_values[at]);
	}
	slot = table_slot_create(table, NULL);
	scan = BEGIN_INDEX_SCAN(table, index, SnapshotSelf, n_keys);
	index_rescan(scan, keys, n_keys, NULL, 0);
	is_found = index_getnext_slot(scan, ForwardScanDirection, slot);
	index_endscan(scan);
	ExecDropSingleTupleTableSlot(slot);
	return is_found;
}

/*
 * The `freed` lock that a new value of this unique index needs: the odd lock over exactly
 * the index's columns. NULL if only PL/pgSQL can compute it.
 */
static const struct lock *freed_lock_of(const struct rules *r, Relation index)
{
	const FormData_pg_index *form = index->rd_index;

	for (int i = 0; i < r->n_rules; i++) {
		const struct rule *rule = &r->rules[i];
		const struct columns *hashed = &rule->lock.columns;
		int k = 0;

		if (rule->kind != RULE_NEEDS || !rule->is_of_new ||
		    !rule->lock.is_odd || hashed->n != form->indnkeyatts)
			continue;
		while (k < hashed->n &&
		       hashed->at[k] == form->indkey.values[k] - 1)
			k++;
		if (k == hashed->n)
			return &rule->lock;
	}
	return NULL;
}

/*
 * Locks the row's value in one unique index until the local transaction ends, as
 * treaty_at.reserve_values() does. Two INSERTs of one value thus take turns, and the
 * second one's search sees the first one's row. The advisory lock's second key must equal
 * that function's: the high half of the `freed` lock. Returns false if PL/pgSQL must take
 * the lock.
 */
static bool reserve_value(const struct rules *r, Relation index,
			  const TupleTableSlot *row)
{
	const struct lock *freed;
	int64 lock;

	if (n_reserved >= RESERVED_MAX)
		return true;
	freed = freed_lock_of(r, index);
	if (freed && lock_compute(freed, row, &lock)) {
		DirectFunctionCall2(pg_advisory_xact_lock_int4,
				    Int32GetDatum(NEW_VALUE_LOCK),
				    Int32GetDatum((int32)(lock >> 32)));
		n_reserved++;
	}
	return freed != NULL;
}

/*
 * True if the new row may collide with an existing one in any unique index. Each value is
 * reserved before its search, so that no other INSERT of it is still open then.
 */
static bool may_have_duplicates(const struct rules *r, Relation table,
				const TupleTableSlot *row)
{
	List *oids = RelationGetIndexList(table);
	bool is_found = false;

	for (int i = 0; !is_found && i < list_length(oids); i++) {
		Relation index =
			index_open(list_nth_oid(oids, i), RowExclusiveLock);

		is_found = index->rd_index->indisunique &&
			   (!index->rd_index->indisvalid ||
			    !reserve_value(r, index, row) ||
			    may_have_duplicate(table, index, row));
		index_close(index, RowExclusiveLock);
	}
	return is_found;
}

/*
 * True if treaty_at.await_removed_keys() could find a holder to wait for. That is one
 * which has deleted or changed a key that the new row uses, such as that of its parent.
 * The search is by the keys' hashes in all tables, so it can only err towards true.
 */
static bool may_lack_keys(const struct rules *r, const TupleTableSlot *row)
{
	int level = literal_fix_settings(r), n_keys = 0;
	Datum hashes[RULES_MAX];
	bool is_found = false;

	for (int i = 0; i < r->n_rules; i++)
		if (r->rules[i].kind == RULE_SEEKS)
			hashes[n_keys++] = Int32GetDatum(literal_hash(
				literal_of_row(row, &r->rules[i].columns)));
	literal_restore_settings(level);

	for (int index = CHANGE_BY_KEY; !is_found && index <= CHANGE_BY_OLD_KEY;
	     index++) {
		struct search s;

		if (!search_begin(&s, index, SnapshotSelf, 1))
			return true;
		for (int i = 0; !is_found && i < n_keys; i++) {
			search_equal(&s, &hashes[i]);
			while (!is_found && search_next(&s))
				is_found = index == CHANGE_BY_OLD_KEY ||
					   s.nulls[CHANGE_NEW_KEY];
		}
		search_end(&s);
	}
	return is_found;
}

/*
 * The fast path of the trigger before each inserted row. An INSERT must not fail on an
 * undecided duplicate, or for a parent whose removal is undecided, and no trigger fires
 * after such a failure. So this trigger looks first. If it finds neither, the row goes in
 * as it is; otherwise PL/pgSQL waits for the holders.
 *
 * It serves only statements without ON CONFLICT. Those skip no row, so they need no note
 * for after_inserts().
 */
static Datum before_insert(PG_FUNCTION_ARGS)
{
	const TriggerData *event = (TriggerData *)fcinfo->context;
	const struct rules *r = usual_rules(fcinfo);
	Relation table = event->tg_relation;

	if (!r || !r->has_plain_indexes || r->has_generated || has_note(table))
		return hand_over(fcinfo);
	slot_getallattrs(event->tg_trigslot);
	if (may_have_duplicates(r, table, event->tg_trigslot))
		return hand_over(fcinfo);
	if (session_facts()->keeps_former_rows &&
	    !strcmp(setting_reads(), "wait") &&
	    may_lack_keys(r, event->tg_trigslot))
		return hand_over(fcinfo);
	return PointerGetDatum(event->tg_trigtuple);
}

/*
 * The fast path of the trigger after an INSERT statement. There is nothing to do if no
 * row has left a note, and if the executor hook makes the statement's routines wait.
 */
static Datum after_inserts(PG_FUNCTION_ARGS)
{
	const TriggerData *event = (TriggerData *)fcinfo->context;

	if (has_note(event->tg_relation) || !*setting_value("treaty.hooked"))
		return hand_over(fcinfo);
	return PointerGetDatum(NULL);
}

/*
 * The C function for one of capture's triggers, or NULL. The names must equal those that
 * capture's CREATE TRIGGER statements give.
 */
static PGFunction function_for(const Trigger *trigger, bool is_plain_insert)
{
	int16 type = trigger->tgtype;

	if (!strcmp(trigger->tgname, ROW_TRIGGER_NAME))
		return TRIGGER_FOR_ROW(type) && TRIGGER_FOR_AFTER(type)
			       ? after_row
			       : NULL;
	if (!is_plain_insert)
		return NULL;
	if (!strcmp(trigger->tgname, "zz_treaty_insert"))
		return TRIGGER_FOR_ROW(type) && TRIGGER_FOR_BEFORE(type)
			       ? before_insert
			       : NULL;
	return strcmp(trigger->tgname, "treaty_inserted") ? NULL
							  : after_inserts;
}

/*
 * Puts C in front of capture's triggers on one table. The executor fills only an entry
 * whose fn_oid is 0, so it keeps ours. Anybody can give a trigger one of capture's names,
 * so its function must also be in capture's schema.
 */
static void attach_table(ResultRelInfo *target, bool is_plain_insert)
{
	for (int i = 0; i < target->ri_TrigDesc->numtriggers; i++) {
		const Trigger *trigger = &target->ri_TrigDesc->triggers[i];
		PGFunction function = function_for(trigger, is_plain_insert);

		if (!function || target->ri_TrigFunctions[i].fn_oid ||
		    get_func_namespace(trigger->tgfoid) !=
			    session_facts()->schema)
			continue;
		target->ri_TrigFunctions[i] = (FmgrInfo){
			.fn_addr = function,
			.fn_oid = trigger->tgfoid,
			.fn_stats = TRACK_FUNC_ALL, /* so it is never counted */
			.fn_extra = palloc0(sizeof(struct attached)),
			.fn_mcxt = CurrentMemoryContext,
		};
	}
}

void triggers_attach(ModifyTableState *node)
{
	const ModifyTable *plan = (ModifyTable *)node->ps.plan;
	bool is_plain_insert = plan->operation == CMD_INSERT &&
			       plan->onConflictAction == ONCONFLICT_NONE;

	/*
	 * Under an old snapshot, a writer must also probe the claims, which only PL/pgSQL
	 * does.
	 */
	if (IsolationUsesXactSnapshot())
		return;
	for (int i = 0; i < node->mt_nrels; i++) {
		ResultRelInfo *target = &node->resultRelInfo[i];
		Relation table = target->ri_RelationDesc;

		if (target->ri_TrigDesc && rules_trigger(table) &&
		    is_usual_install())
			attach_table(target,
				     is_plain_insert &&
					     !table->rd_rel->relispartition);
	}
}
