#include "capture/native/store.h"

#include <access/heapam.h>
#include <access/relation.h>
#include <access/sysattr.h>
#include <catalog/index.h>
#include <catalog/pg_am.h>
#include <storage/lmgr.h>

enum { COLUMNS_MAX = 14, KEYS_MAX = 2, INDEXES_MAX = 32 };

StaticAssertDecl((int)CHANGE_COLUMNS == (int)COLUMNS_MAX,
		 "treaty_at.change is the widest table");

/*
 * The column types of each table, followed by a 0. They must agree with its CREATE TABLE,
 * and with the columns that an install adds later. If they do not, C never uses the
 * table.
 */
static const struct {
	const char *name;
	Oid types[COLUMNS_MAX + 1];
} table_shapes[STORE_TABLES] = {
	[STORE_CHANGE] = { "change",
			   { TEXTOID, XID8OID, TIMESTAMPTZOID, REGCLASSOID,
			     INT8OID, TEXTOID, TEXTOID, TEXTOID, TEXTOID,
			     TIDOID, INT8OID, INT8OID, INT8OID, INT8OID } },
	[STORE_BRANCH] = { "branch",
			   { TEXTOID, XID8OID, INT8OID, BOOLOID,
			     REGCLASSARRAYOID } },
	[STORE_FORMER] = { "former",
			   { REGCLASSOID, XID8OID, TEXTOID, TEXTOID } },
	[STORE_FLOOR] = { "floor",
			  { INT8OID, INT8ARRAYOID, JSONBOID, XIDOID,
			    TIMESTAMPTZOID, OIDOID, INT8OID } },
	[STORE_UNCOVERED] = { "uncovered",
			      { OIDARRAYOID, XIDARRAYOID, TIMESTAMPTZOID } },
	[STORE_RENAMING] = { "renaming",
			     { XID8OID, INT4OID, OIDARRAYOID, OIDARRAYOID,
			       TEXTARRAYOID } },
	[STORE_SERVER] = { "server",
			   { BOOLOID, TIMESTAMPTZOID, OIDOID, NAMEOID, TEXTOID,
			     TEXTOID, TEXTOID, TEXTOID, BOOLOID } },
	[STORE_BYPASSED] = { "bypassed", { TEXTOID, REGCLASSOID, TEXTOID } },
	[STORE_OVERRULED] = { "overruled", { TEXTOID, BOOLOID } },
};

/*
 * The name of each index, and the types of its first keys. They must agree with its
 * CREATE INDEX.
 */
static const struct {
	enum store_table table;
	const char *name;
	Oid types[KEYS_MAX];
} index_shapes[STORE_INDEXES] = {
	[CHANGE_BY_LOCK] = { STORE_CHANGE, "change_lock_idx", { INT8OID } },
	[CHANGE_BY_XID] = { STORE_CHANGE,
			    "change_xid_local_xact_changed_idx",
			    { TEXTOID, XID8OID } },
	[CHANGE_BY_TABLE] = { STORE_CHANGE,
			      "change_table_idx",
			      { INT8OID, INT8OID } },
	[CHANGE_BY_KEY] = { STORE_CHANGE, "change_key_idx", { INT4OID } },
	[CHANGE_BY_OLD_KEY] = { STORE_CHANGE,
				"change_old_key_idx",
				{ INT4OID } },
	[CHANGE_BY_LAYOUT] = { STORE_CHANGE,
			       "change_layout_idx",
			       { OIDOID, INT8OID } },
	[CHANGE_BY_TAG] = { STORE_CHANGE,
			    "change_tag1_idx",
			    { INT8OID, XID8OID } },
	[CHANGE_BY_TAG2] = { STORE_CHANGE,
			     "change_tag2_idx",
			     { INT8OID, XID8OID } },
	[CHANGE_BY_TAG3] = { STORE_CHANGE,
			     "change_tag3_idx",
			     { INT8OID, XID8OID } },
	[BRANCH_BY_XID] = { STORE_BRANCH, "branch_xid_idx", { TEXTOID } },
	[FLOOR_BY_SINCE] = { STORE_FLOOR, "floor_since_idx", { INT8OID } },
	[UNCOVERED_BY_TIME] = { STORE_UNCOVERED,
				"uncovered_listed_idx",
				{ TIMESTAMPTZOID } },
	[BYPASSED_BY_XID] = { STORE_BYPASSED, "bypassed_xid_idx", { TEXTOID } },
	[OVERRULED_BY_XID] = { STORE_OVERRULED, "overruled_pkey", { TEXTOID } },
};

/*
 * What the session knows of each table: whether it is usable, and its indexes, with their
 * predicates compiled. An invalidation can arrive whenever the server takes a lock, also
 * in the middle of store_insert(). So it only clears `is_current`, and only store_open()
 * frees anything.
 */
static struct table_cache {
	Oid oid, schema;
	bool is_current, is_usual;
	int n_indexes;
	MemoryContext memory;
	EState *estate;
	struct {
		Oid oid;
		IndexInfo *info;
		ExprState *predicate;
	} indexes[INDEXES_MAX];
} tables[STORE_TABLES];

/* InvalidOid for an index that is missing or not valid, or has other keys. */
static Oid index_oids[STORE_INDEXES];

/* The relcache callback. A `rel` of 0 means that any table may have changed. */
static void on_table_change(Datum unused, Oid rel)
{
	for (int t = 0; t < STORE_TABLES; t++)
		if (!rel || tables[t].oid == rel)
			tables[t].is_current = false;
}

void store_init(void)
{
	CacheRegisterRelcacheCallback(on_table_change, 0);
}

/*
 * True if C may access the table without the executor. It must be a plain heap with
 * exactly the expected columns, and have no rule or trigger that an INSERT in SQL would
 * run. A dropped column counts as a difference, because it still has an element in every
 * tuple, for which the callers' arrays have no room.
 */
static bool has_shape(enum store_table which, Relation table)
{
	const Oid *types = table_shapes[which].types;
	TupleDesc columns = RelationGetDescr(table);
	const TriggerDesc *triggers = table->trigdesc;

	if (table->rd_rel->relkind != RELKIND_RELATION ||
	    table->rd_rel->relam != HEAP_TABLE_AM_OID || table->rd_rules ||
	    columns->natts > COLUMNS_MAX || types[columns->natts])
		return false;
	for (int i = 0; i < columns->natts; i++)
		if (!types[i] ||
		    TupleDescAttr(columns, i)->atttypid != types[i])
			return false;
	/*
	 * The trigger "restored" acts only on rows that a restore or a subscription
	 * inserts.
	 */
	return !triggers || (triggers->numtriggers == 1 &&
			     !strcmp(triggers->triggers[0].tgname, "restored"));
}

/*
 * If `index` is one of index_shapes[], is valid, and has the expected keys, notes its
 * oid.
 */
static void note_searchable(enum store_table which, Relation index)
{
	for (int i = 0; i < STORE_INDEXES; i++) {
		const Oid *types = index_shapes[i].types;
		bool fits = index_shapes[i].table == which &&
			    index->rd_index->indisvalid &&
			    !strcmp(index_shapes[i].name,
				    RelationGetRelationName(index));

		for (int k = 0; fits && k < KEYS_MAX && types[k]; k++)
			fits = k < index->rd_index->indnkeyatts &&
			       index->rd_opcintype[k] == types[k];
		if (fits)
			index_oids[i] = RelationGetRelid(index);
	}
}

/*
 * Caches every index of the table for store_insert(), and returns false if C cannot
 * maintain one: it is no B-tree, or it is unique and C inserts into the table. The list
 * comes from the catalog, so it also has an index that a DBA has added, or that REINDEX
 * CONCURRENTLY is building.
 */
static bool learn_indexes(enum store_table which, Relation table)
{
	struct table_cache *t = &tables[which];
	bool is_written = which <= STORE_FORMER;
	List *oids = RelationGetIndexList(table);
	bool is_usual = list_length(oids) <= INDEXES_MAX;

	t->estate = CreateExecutorState();
	for (int i = 0; is_usual && i < list_length(oids); i++) {
		Relation index =
			index_open(list_nth_oid(oids, i), AccessShareLock);
		IndexInfo *info = BuildIndexInfo(index);

		is_usual = index->rd_rel->relam == BTREE_AM_OID &&
			   !(is_written && info->ii_Unique);
		note_searchable(which, index);
		t->indexes[t->n_indexes].oid = RelationGetRelid(index);
		t->indexes[t->n_indexes].info = info;
		t->indexes[t->n_indexes++].predicate =
			ExecPrepareQual(info->ii_Predicate, t->estate);
		index_close(index, AccessShareLock);
	}
	return is_usual;
}

/*
 * Rebuilds the table's cache entry. `is_current` is set first, so an invalidation that
 * arrives meanwhile clears it, and the next store_open() starts again.
 */
static void learn_table(enum store_table which, Relation table)
{
	struct table_cache *t = &tables[which];
	MemoryContext previous;

	if (!t->memory)
		t->memory = AllocSetContextCreate(CacheMemoryContext,
						  "treaty table",
						  ALLOCSET_SMALL_SIZES);
	MemoryContextReset(t->memory);
	t->oid = RelationGetRelid(table);
	/* Until the last line sets it, store_open() distrusts the entry, also after an error. */
	t->schema = InvalidOid;
	t->is_current = true;
	t->n_indexes = 0;
	for (int i = 0; i < STORE_INDEXES; i++)
		if (index_shapes[i].table == which)
			index_oids[i] = InvalidOid;
	previous = MemoryContextSwitchTo(t->memory);
	t->is_usual = has_shape(which, table) && learn_indexes(which, table);
	MemoryContextSwitchTo(previous);
	t->schema = RelationGetNamespace(table);
}

Relation store_open(enum store_table which, LOCKMODE mode)
{
	struct table_cache *t = &tables[which];
	Oid schema = session_facts()->schema;
	Oid oid = t->is_current && t->schema == schema
			  ? t->oid
			  : get_relname_relid(table_shapes[which].name, schema);
	Relation table = oid ? try_relation_open(oid, mode) : NULL;

	if (!table)
		return NULL;
	/* Taking the lock may have invalidated the entry, so test it again. */
	if (!t->is_current || t->oid != oid || t->schema != schema)
		learn_table(which, table);
	if (t->is_usual)
		return table;
	relation_close(table, NoLock);
	return NULL;
}

void store_close(Relation table)
{
	if (table)
		table_close(table, NoLock);
}

/*
 * Checks what the executor would ensure for an INSERT in SQL, and what capture relies on.
 * No input can fail these checks; they turn a bug in a caller into an error instead of
 * damage:
 *
 *  - With the cached indexes of another table, the row's entries would go into wrong
 *    indexes.
 *  - Without the table's lock, a CREATE INDEX could miss the row.
 *  - The server and search_next()'s callers read NOT NULL columns without a test.
 *  - No phase two would ever undo or release a row without an xid. The xid is the first
 *    column of treaty_at.branch too.
 */
static void require_valid_row(enum store_table which, Relation table,
			      const Datum *values, const bool *nulls)
{
	const char *name = RelationGetRelationName(table);
	TupleDesc columns = RelationGetDescr(table);

	if (which > STORE_FORMER || !tables[which].is_usual ||
	    tables[which].oid != RelationGetRelid(table))
		elog(ERROR, "treaty_native: cannot maintain the indexes of %s",
		     name);
	if (!CheckRelationLockedByMe(table, RowExclusiveLock, true))
		elog(ERROR, "treaty_native: %s is not locked for writing",
		     name);
	for (int i = 0; i < columns->natts; i++)
		if (nulls[i] && TupleDescAttr(columns, i)->attnotnull)
			elog(ERROR, "treaty_native: column %d of %s is NULL",
			     i + 1, name);
	if (which != STORE_FORMER && text_is(values[CHANGE_XID], ""))
		elog(ERROR, "treaty_native: a row of %s has no xid", name);
}

/*
 * Does what the executor does for a plain INSERT: it writes the heap tuple, and then an
 * entry into each index whose predicate the row passes. learn_indexes() has made sure
 * that no index is unique, so nothing can conflict. Both writes go into the WAL as usual,
 * and roll back with the transaction or savepoint.
 */
void store_insert(enum store_table which, Relation table, const Datum *values,
		  const bool *nulls)
{
	const struct table_cache *t = &tables[which];
	TupleTableSlot *slot = table_slot_create(table, NULL);
	ExprContext *context = GetPerTupleExprContext(t->estate);
	int n_columns = RelationGetDescr(table)->natts;

	require_valid_row(which, table, values, nulls);
	memcpy(slot->tts_values, values, n_columns * sizeof(*values));
	memcpy(slot->tts_isnull, nulls, n_columns * sizeof(*nulls));
	ExecStoreVirtualTuple(slot);
	simple_table_tuple_insert(table, slot);

	context->ecxt_scantuple = slot;
	for (int i = 0; i < t->n_indexes; i++) {
		Datum keys[INDEX_MAX_KEYS];
		bool key_nulls[INDEX_MAX_KEYS];
		Relation index;

		if (!ExecQual(t->indexes[i].predicate, context))
			continue;
		index = index_open(t->indexes[i].oid, RowExclusiveLock);
		/*
		 * A concurrent build changes indisready. That invalidates only the index,
		 * and not the table's cache entry, so read the flag each time.
		 */
		if (index->rd_index->indisready) {
			FormIndexDatum(t->indexes[i].info, slot, t->estate,
				       keys, key_nulls);
			index_insert(index, keys, key_nulls, &slot->tts_tid,
				     table, UNIQUE_CHECK_NO, false,
				     t->indexes[i].info);
		}
		index_close(index, NoLock);
	}
	ResetExprContext(context);
	ExecDropSingleTupleTableSlot(slot);
}

HeapTuple store_first_row(Relation table, Snapshot snapshot)
{
	TableScanDesc scan = table_beginscan(table, snapshot, 0, NULL);
	HeapTuple row =
		heap_copytuple(heap_getnext(scan, ForwardScanDirection));

	table_endscan(scan);
	return row;
}

bool search_begin(struct search *s, enum store_index index, Snapshot snapshot,
		  int n_keys)
{
	s->table = store_open(index_shapes[index].table, AccessShareLock);
	if (!s->table || !index_oids[index]) {
		store_close(s->table);
		return false;
	}
	s->index = index_open(index_oids[index], AccessShareLock);
	s->slot = table_slot_create(s->table, NULL);
	s->scan = BEGIN_INDEX_SCAN(s->table, s->index, snapshot, n_keys);
	s->values = s->slot->tts_values;
	s->nulls = s->slot->tts_isnull;
	s->direction = ForwardScanDirection;
	return true;
}

/* The equality function for a key of index_shapes[] that search_equal() is used on. */
static RegProcedure equality_of(Oid type)
{
	switch (type) {
	case INT4OID:
		return F_INT4EQ;
	case INT8OID:
		return F_INT8EQ;
	case XID8OID:
		return F_XID8EQ;
	default:
		return F_TEXTEQ;
	}
}

void search_equal(struct search *s, const Datum *values)
{
	int n_keys = s->scan->numberOfKeys;
	ScanKeyData keys[KEYS_MAX];

	for (int k = 0; k < n_keys; k++)
		ScanKeyInit(&keys[k], (AttrNumber)(k + 1),
			    BTEqualStrategyNumber,
			    equality_of(s->index->rd_opcintype[k]), values[k]);
	index_rescan(s->scan, keys, n_keys, NULL, 0);
}

void search_from(struct search *s, int64 first_key, uint64 xact)
{
	bool is_xid8 = s->index->rd_opcintype[1] == XID8OID;
	ScanKeyData keys[2];

	ScanKeyInit(&keys[0], 1, BTEqualStrategyNumber, F_INT8EQ,
		    Int64GetDatum(first_key));
	ScanKeyInit(&keys[1], 2, BTGreaterEqualStrategyNumber,
		    is_xid8 ? F_XID8GE : F_INT8GE, UInt64GetDatum(xact));
	index_rescan(s->scan, keys, 2, NULL, 0);
}

void search_beside(struct search *s, Oid rel, int64 layout, bool is_higher)
{
	ScanKeyData keys[2];

	ScanKeyInit(&keys[0], 1, BTEqualStrategyNumber, F_OIDEQ,
		    ObjectIdGetDatum(rel));
	ScanKeyInit(&keys[1], 2,
		    is_higher ? BTGreaterStrategyNumber : BTLessStrategyNumber,
		    is_higher ? F_INT8GT : F_INT8LT, Int64GetDatum(layout));
	index_rescan(s->scan, keys, 2, NULL, 0);
}

void search_from_newest(struct search *s)
{
	s->direction = BackwardScanDirection;
	index_rescan(s->scan, NULL, 0, NULL, 0);
}

bool search_next(struct search *s)
{
	CHECK_FOR_INTERRUPTS();
	if (!index_getnext_slot(s->scan, s->direction, s->slot))
		return false;
	slot_getallattrs(s->slot);
	return true;
}

TransactionId search_xmin(const struct search *s)
{
	bool is_null;

	return DatumGetTransactionId(slot_getsysattr(
		s->slot, MinTransactionIdAttributeNumber, &is_null));
}

void search_end(struct search *s)
{
	index_endscan(s->scan);
	ExecDropSingleTupleTableSlot(s->slot);
	index_close(s->index, NoLock);
	table_close(s->table, NoLock);
}
