#include "capture/native/rules.h"

#include <catalog/pg_am.h>
#include <catalog/pg_proc.h>
#include <common/hashfn.h>
#include <utils/datum.h>
#include <utils/typcache.h>

enum { CACHED_TABLES_MAX = 1000 };

/*
 * One table's parsed rules. An entry is current while its `generation` is the session's.
 * DDL on the table clears that number, and a replaced trigger function raises the
 * session's.
 */
struct cached {
	Oid rel;
	uint64 generation;
	struct rules *rules; /* NULL if PL/pgSQL must serve the table */
};

static MemoryContext cache_memory;
static HTAB *cache;
static uint64 invalidations; /* counts the calls of on_table_change() */

/*
 * The relcache callback. A `rel` of 0 means that any table may have changed. It frees
 * nothing, because it can run whenever the server takes a lock.
 */
static void on_table_change(Datum unused, Oid rel)
{
	HASH_SEQ_STATUS all;
	struct cached *c;

	invalidations++;
	if (!cache)
		return;
	if (rel) {
		c = hash_search(cache, &rel, HASH_FIND, NULL);
		if (c)
			c->generation = 0;
		return;
	}
	hash_seq_init(&all, cache);
	while ((c = hash_seq_search(&all)))
		c->generation = 0;
}

void rules_init(void)
{
	cache_memory = AllocSetContextCreate(CacheMemoryContext, "treaty rules",
					     ALLOCSET_DEFAULT_SIZES);
	CacheRegisterRelcacheCallback(on_table_change, 0);
}

const Trigger *rules_trigger(Relation table)
{
	const TriggerDesc *all = table->trigdesc;

	for (int i = 0; all && i < all->numtriggers; i++)
		if (!strcmp(all->triggers[i].tgname, ROW_TRIGGER_NAME))
			return &all->triggers[i];
	return NULL;
}

/*
 * The text after "-- Native: " in the source of a row trigger's function, or NULL. That
 * comment is the last line before "#variable_conflict". Only a function in capture's
 * schema is believed.
 */
static char *read_line(Oid function)
{
	static const char mark[] = "\n-- Native: ";
	HeapTuple row = SearchSysCache1(PROCOID, ObjectIdGetDatum(function));
	char *line = NULL;
	bool is_null;

	if (!row)
		return NULL;
	if (((Form_pg_proc)GETSTRUCT(row))->pronamespace ==
	    session_facts()->schema) {
		char *source = TextDatumGetCString(SysCacheGetAttr(
			PROCOID, row, Anum_pg_proc_prosrc, &is_null));
		char *body = strstr(source, "\n#variable_conflict");

		/*
		 * The mark counts only before the body, in which a column's name could
		 * look like it.
		 */
		line = strstr(source, mark);
		if (line && line < body) {
			*body = '\0';
			line += strlen(mark);
		} else {
			line = NULL;
		}
	}
	ReleaseSysCache(row);
	return line;
}

static int32 name_hash(const char *name)
{
	return text_hash(name, strlen(name));
}

/*
 * The index of the column whose name has this hash. -1 if no column has it, or if two do.
 */
static int find_column(TupleDesc table, int64 hash)
{
	int found = -1;

	for (int i = 0; i < table->natts; i++) {
		Form_pg_attribute a = TupleDescAttr(table, i);

		if (a->attisdropped || name_hash(NameStr(a->attname)) != hash)
			continue;
		if (found >= 0)
			return -1;
		found = i;
	}
	return found;
}

/*
 * Parses a list of hashed column names, each after a space. Like the other parsers here,
 * it advances `rest`, and returns false if C cannot serve the table.
 */
static bool parse_columns(char **rest, TupleDesc table, struct columns *out)
{
	for (out->n = 0; **rest == ' '; out->n++) {
		int at = find_column(table, strtoll(*rest + 1, rest, 10));

		if (at < 0 || out->n == RULE_COLUMNS_MAX)
			return false;
		out->at[out->n] = (int16)at;
	}
	return true;
}

static FmgrInfo *hash_function_of(Oid type)
{
	return &lookup_type_cache(type, TYPECACHE_HASH_EXTENDED_PROC_FINFO)
			->hash_extended_proc_finfo;
}

/*
 * Parses "/ SEED ODD/ COLUMNS". If the item has no such part, the lock keeps no columns,
 * and a write that needs it goes to PL/pgSQL.
 */
static bool parse_lock(char **rest, TupleDesc table, struct lock *out)
{
	if (**rest != '/')
		return true;
	out->seed = strtoll(*rest + 1, rest, 10);
	out->is_odd = strtol(*rest, rest, 10) != 0;
	if (**rest != '/')
		return false;
	++*rest;
	if (!parse_columns(rest, table, &out->columns))
		return false;
	for (int i = 0; i < out->columns.n; i++) {
		Form_pg_attribute a = TupleDescAttr(table, out->columns.at[i]);

		/* The lock may name another collation, but deterministic ones hash alike. */
		if (!hash_function_of(a->atttypid)->fn_oid ||
		    (a->attcollation &&
		     !get_collation_isdeterministic(a->attcollation)))
			return false;
	}
	return true;
}

/*
 * True for a valid unique B-tree of plain columns without a predicate, in which C can
 * search for a duplicate.
 */
static bool is_plain_index(Relation index)
{
	return index->rd_index->indisvalid && index->rd_index->indisunique &&
	       !index->rd_index->indisexclusion &&
	       index->rd_rel->relam == BTREE_AM_OID &&
	       !RelationGetIndexExpressions(index) &&
	       !RelationGetIndexPredicate(index);
}

/*
 * Compares the table's unique and exclusion indexes with the hashed names that the
 * trigger knows. CREATE INDEX CONCURRENTLY enforces its index before any event trigger
 * has renewed the trigger, so the rules then lack that index's locks.
 */
static void parse_indexes(char **rest, Relation table, struct rules *r)
{
	List *oids = RelationGetIndexList(table), *known = NIL;

	while (**rest == ' ')
		known = lappend_int(known, (int)strtol(*rest + 1, rest, 10));
	r->knows_indexes = r->has_plain_indexes = true;
	for (int i = 0; i < list_length(oids); i++) {
		Relation index =
			index_open(list_nth_oid(oids, i), AccessShareLock);
		int32 hash = name_hash(RelationGetRelationName(index));

		if (index->rd_index->indisunique ||
		    index->rd_index->indisexclusion) {
			r->knows_indexes &= list_member_int(known, hash);
			r->has_plain_indexes &= is_plain_index(index);
		}
		index_close(index, AccessShareLock);
	}
}

/*
 * Parses one item of the line: a letter, and what native/rules.sql says follows it. An
 * unknown letter leaves the table to PL/pgSQL.
 */
static bool parse_item(char **rest, Relation table, struct rules *r)
{
	TupleDesc columns = RelationGetDescr(table);
	char letter = *(*rest)++;
	struct rule *rule;

	switch (letter) {
	case 'K':
		return parse_columns(rest, columns, &r->key);
	case 'U':
		return parse_columns(rest, columns, &r->unique);
	case 'R':
		return parse_lock(rest, columns, &r->row_lock);
	case 'I':
		parse_indexes(rest, table, r);
		return true;
	case 'T':
		if (!parse_columns(rest, columns, &r->tagged) ||
		    r->tagged.n > TAGS_MAX || **rest != '/')
			return false;
		r->layout = strtoll(*rest + 1, rest, 10);
		return true;
	case 'G':
		r->has_generated = true;
		return true;
	default:
		break;
	}
	if (!letter || !strchr("SNnHh", letter) || r->n_rules == RULES_MAX)
		return false;
	rule = &r->rules[r->n_rules++];
	rule->is_of_new = strchr("SNH", letter) != NULL;
	if (letter == 'S')
		rule->kind = RULE_SEEKS;
	else
		rule->kind = strchr("Nn", letter) ? RULE_NEEDS : RULE_HOLDS;
	return parse_columns(rest, columns, &rule->columns) &&
	       parse_lock(rest, columns, &rule->lock);
}

/*
 * Which settings can change the text of the table's rows. The lists of types must agree
 * with treaty_at.settings_fit_sql(). An enum's text depends on no setting either.
 */
static enum image_settings settings_of(TupleDesc table)
{
	enum image_settings settings = IMAGE_FIXED;

	for (int i = 0; i < table->natts; i++) {
		Form_pg_attribute a = TupleDescAttr(table, i);
		Oid type = a->attisdropped ? BOOLOID : getBaseType(a->atttypid);

		switch (type) {
		case BOOLOID:
		case INT2OID:
		case INT4OID:
		case INT8OID:
		case NUMERICOID:
		case TEXTOID:
		case VARCHAROID:
		case BPCHAROID:
		case UUIDOID:
		case JSONOID:
		case JSONBOID:
			break;
		case DATEOID:
		case TIMESTAMPOID:
		case TIMESTAMPTZOID:
			settings = IMAGE_HAS_TIMES;
			break;
		default:
			if (!type_is_enum(type))
				return IMAGE_ANY;
		}
	}
	return settings;
}

static size_t size_of_rules(int n_rules)
{
	return offsetof(struct rules, rules) + n_rules * sizeof(struct rule);
}

/*
 * Parses the items, which semicolons separate. NULL unless all are understood, and the
 * table has a primary key and a row lock that C can compute.
 */
static struct rules *parse_rules(Relation table)
{
	const Trigger *trigger = rules_trigger(table);
	char *rest = trigger ? read_line(trigger->tgfoid) : NULL;
	struct rules *r;

	if (!rest)
		return NULL;
	r = palloc0(size_of_rules(RULES_MAX));
	for (;; rest++) {
		if (!parse_item(&rest, table, r) || (*rest && *rest != ';'))
			return NULL;
		if (!*rest)
			break;
	}
	r->settings = settings_of(RelationGetDescr(table));
	return r->key.n && r->row_lock.columns.n ? r : NULL;
}

static struct rules *copy_rules(const struct rules *r, MemoryContext memory)
{
	if (!r)
		return NULL;
	return memcpy(MemoryContextAlloc(memory, size_of_rules(r->n_rules)), r,
		      size_of_rules(r->n_rules));
}

/*
 * Caches a table's rules. A full cache is emptied, which is safe because callers get only
 * copies.
 */
static void remember(Oid rel, uint64 generation, const struct rules *r)
{
	struct cached *c;
	bool is_known;

	if (!cache || hash_get_num_entries(cache) >= CACHED_TABLES_MAX) {
		HASHCTL layout = { .keysize = sizeof(Oid),
				   .entrysize = sizeof(struct cached),
				   .hcxt = cache_memory };

		cache = NULL;
		MemoryContextReset(cache_memory);
		cache = hash_create("treaty rules", 32, &layout,
				    HASH_ELEM | HASH_BLOBS | HASH_CONTEXT);
	}
	c = hash_search(cache, &rel, HASH_ENTER, &is_known);
	if (is_known && c->rules)
		pfree(c->rules);
	*c = (struct cached){ .rel = rel };
	c->rules = copy_rules(r, cache_memory);
	c->generation = generation;
}

struct rules *rules_dup(Relation table)
{
	uint64 generation = session_generation(), before = invalidations;
	Oid rel = RelationGetRelid(table);
	const struct cached *c =
		cache ? hash_search(cache, &rel, HASH_FIND, NULL) : NULL;
	struct rules *r;

	if (c && c->generation == generation)
		return copy_rules(c->rules, CurrentMemoryContext);
	r = parse_rules(table);
	/*
	 * Parsing takes locks. If an invalidation has arrived meanwhile, it may concern
	 * this table.
	 */
	if (invalidations == before)
		remember(rel, generation, r);
	return r;
}

void require_deformed(const TupleTableSlot *row)
{
	if (row->tts_nvalid < row->tts_tupleDescriptor->natts)
		elog(ERROR, "treaty_native: a row is not deformed");
}

/*
 * This must give the same bits as the SQL of lock_sql(), or sessions with and without the
 * library would not see each other's locks. That SQL is hash_record_extended(ROW(seed,
 * columns…), seed), which starts at 0 and, for each field, multiplies by 31 and adds the
 * field's extended hash. The lowest bit then says whether the lock is odd.
 */
bool lock_compute(const struct lock *lock, const TupleTableSlot *row,
		  int64 *value)
{
	Datum seed = Int64GetDatum(lock->seed);
	uint64 hash = DatumGetUInt64(
		DirectFunctionCall2(hashint8extended, seed, seed));

	require_deformed(row);
	for (int i = 0; i < lock->columns.n; i++) {
		int at = lock->columns.at[i];
		Form_pg_attribute a =
			TupleDescAttr(row->tts_tupleDescriptor, at);

		if (row->tts_isnull[at])
			return false;
		hash = (hash << 5) - hash +
		       DatumGetUInt64(FunctionCall2Coll(
			       hash_function_of(a->atttypid), a->attcollation,
			       row->tts_values[at], seed));
	}
	*value = (int64)(lock->is_odd ? hash | 1 : hash & ~UINT64CONST(1));
	return true;
}

int64 tag_of(Datum value, Oid type, int64 layout)
{
	bool is_varlena;
	Oid output;
	char *field;

	getTypeOutputInfo(type, &output, &is_varlena);
	field = OidOutputFunctionCall(output, value);
	return (int64)hash_bytes_extended((unsigned char *)field,
					  (int)strlen(field), (uint64)layout);
}

bool columns_differ(const struct columns *columns, const TupleTableSlot *old,
		    const TupleTableSlot *new)
{
	for (int i = 0; i < columns->n; i++) {
		int at = columns->at[i];
		Form_pg_attribute a =
			TupleDescAttr(old->tts_tupleDescriptor, at);

		if (old->tts_isnull[at] != new->tts_isnull[at])
			return true;
		if (!old->tts_isnull[at] &&
		    !datum_image_eq(old->tts_values[at], new->tts_values[at],
				    a->attbyval, a->attlen))
			return true;
	}
	return false;
}
