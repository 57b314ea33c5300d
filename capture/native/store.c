#include "capture/native/store.h"

#include <access/heapam.h>
#include <access/relation.h>
#include <access/sysattr.h>
#include <catalog/index.h>
#include <catalog/pg_am.h>

enum { COLUMNS_MAX = 14, KEYS_MAX = 2, INDEXES_MAX = 32 };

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

/* `types` are those of the first keys. */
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
 * A table's indexes, with their expressions compiled. An invalidation only clears
 * `is_current`, because it can come during any lock. Only store_open() frees anything.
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

static Oid index_oids[STORE_INDEXES];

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
		if (TupleDescAttr(columns, i)->atttypid != types[i])
			return false;
	/* That trigger acts only on the rows of a restore. */
	return !triggers || (triggers->numtriggers == 1 &&
			     !strcmp(triggers->triggers[0].tgname, "restored"));
}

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

/* It takes the indexes from the catalog, so it also fills one of a REINDEX CONCURRENTLY. */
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
	t->schema = InvalidOid; /* so an error below leaves nothing in use */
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

void store_insert(enum store_table which, Relation table, const Datum *values,
		  const bool *nulls)
{
	const struct table_cache *t = &tables[which];
	TupleTableSlot *slot = table_slot_create(table, NULL);
	ExprContext *context = GetPerTupleExprContext(t->estate);
	int n_columns = RelationGetDescr(table)->natts;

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
		/* A change of this flag invalidates only the index, and so not our cache. */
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
