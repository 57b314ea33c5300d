/*
 * Seals a local transaction: the fast path of treaty_at.close_branch() and
 * treaty_at.registration(). Keep it equal to those functions.
 *
 * The seal is the last step before the COMMIT. It proves that every write has an image,
 * stores a row of treaty_at.branch, and returns the body that the client registers with
 * the coordinator. C refuses no branch itself: it only reads and locks until it knows
 * that every check passes, and otherwise PL/pgSQL repeats the checks and raises the
 * error.
 */

#include "capture/native/branch.h"

#include "capture/native/literal.h"
#include "capture/native/store.h"

#include <access/heapam.h>
#include <access/xact.h>
#include <access/xlog.h>
#include <catalog/partition.h>
#include <catalog/pg_event_trigger.h>
#include <commands/dbcommands.h>
#include <pgstat.h>
#include <utils/array.h>
#include <utils/json.h>

enum {
	/* Must equal the keys_max that close_and_describe() passes. */
	CHANGES_MAX = 100,
	/* A smaller branch skips the sum of all branches. Must equal close_branch()'s 2048. */
	SMALL_BRANCH_BYTES = 2048,
	/* Of one global transaction in this database. Must equal check_branch()'s 256 MiB. */
	IMAGE_BYTES_MAX = 256 * 1024 * 1024,
};

/*
 * The columns of treaty_at.server, whose one row an agent writes after checking the
 * server.
 */
enum {
	SERVER_STARTED = 1,
	SERVER_DATABASE,
	SERVER_NAME,
	SERVER_RESOURCE,
	SERVER_LABEL,
	SERVER_REFUSAL,
	SERVER_INSTANCE,
	SERVER_TELLS_LSN,
	SERVER_COLUMNS
};

/* What the seal has learnt about the local transaction's rows of treaty_at.change. */
struct seal {
	const char *xid;
	Snapshot snapshot;
	StringInfoData changes; /* the members of a JSON array */
	int n_changes, n_kept;
	int64 image_bytes;
	List *tables;      /* the written tables, the latest one first */
	List *kept_tables; /* the tables with kept locks */
	int64 written_locks[CHANGES_MAX], kept_locks[CHANGES_MAX];
	ItemPointerData kept_rows[CHANGES_MAX];
	Datum server[SERVER_COLUMNS];
};

/* The elements of an oid[] or xid[], or NULL if one is NULL. */
static const uint32 *elements_of(Datum value, int *n)
{
	ArrayType *array = DatumGetArrayTypeP(value);

	*n = ArrayGetNItems(ARR_NDIM(array), ARR_DIMS(array));
	return ARR_HASNULL(array) ? NULL : (uint32 *)ARR_DATA_PTR(array);
}

/*
 * True if the event triggers are the same as when an agent listed the uncovered tables.
 * `listed` has the xmin of each row of pg_event_trigger, so any CREATE, ALTER or DROP of
 * one shows. Only capture's event triggers void that list after DDL, so it cannot be
 * trusted if they may have been off in between.
 */
static bool has_same_watchers(Datum listed, Snapshot snapshot)
{
	Relation catalog = table_open(EventTriggerRelationId, AccessShareLock);
	TableScanDesc scan = table_beginscan(catalog, snapshot, 0, NULL);
	int n_listed, n = 0;
	const uint32 *watchers = elements_of(listed, &n_listed);
	bool is_same = watchers != NULL;
	HeapTuple row;

	while (is_same && (row = heap_getnext(scan, ForwardScanDirection)))
		is_same =
			n < n_listed &&
			watchers[n++] == HeapTupleHeaderGetRawXmin(row->t_data);
	table_endscan(scan);
	table_close(catalog, AccessShareLock);
	return is_same && n == n_listed;
}

/*
 * True if the session's statistics count an inserted, updated or deleted row in one of
 * the `listed` tables. The counters also include rolled-back savepoints, and earlier
 * transactions whose counts are not flushed yet. That can only cause a needless check in
 * PL/pgSQL.
 */
static bool may_have_written_any(Datum listed)
{
	static const PGFunction counters[] = {
		pg_stat_get_xact_tuples_inserted,
		pg_stat_get_xact_tuples_updated, pg_stat_get_xact_tuples_deleted
	};
	int n;
	const uint32 *tables = elements_of(listed, &n);

	for (int i = 0; tables && i < n; i++) {
		CHECK_FOR_INTERRUPTS();
		if (!find_tabstat_entry(tables[i]))
			continue;
		for (size_t c = 0; c < lengthof(counters); c++)
			if (DatumGetInt64(DirectFunctionCall1(
				    counters[c], ObjectIdGetDatum(tables[i]))))
				return true;
	}
	return !tables;
}

/*
 * True if this transaction may have written a table that capture does not cover. Keep it
 * equal to treaty_at.may_have_escaped().
 *
 * The exact check copies the server's whole lock table. So agents list the uncovered
 * tables in treaty_at.uncovered, and the seal asks the session's row counters about those
 * alone. The list counts only if the counters are on, no DDL has voided it, and it is
 * less than a minute old. The minute must equal the interval in the SQL function.
 */
static bool may_have_escaped(Snapshot snapshot)
{
	enum { RELATIONS, WATCHERS, LISTED };
	bool may_have = true;
	struct search s;

	if (!pgstat_track_counts ||
	    (PG_VERSION_NUM >= 170000 && setting_is("event_triggers", "off")) ||
	    !search_begin(&s, UNCOVERED_BY_TIME, snapshot, 0))
		return true;
	search_from_newest(&s);
	if (search_next(&s) && !s.nulls[RELATIONS] && !s.nulls[WATCHERS] &&
	    !s.nulls[LISTED])
		may_have = DatumGetTimestampTz(s.values[LISTED]) <=
				   GetCurrentStatementStartTimestamp() -
					   USECS_PER_MINUTE ||
			   !has_same_watchers(s.values[WATCHERS], snapshot) ||
			   may_have_written_any(s.values[RELATIONS]);
	search_end(&s);
	return may_have;
}

/*
 * True if the role's SELECT on treaty_at.change covers all rows, despite any row-level
 * security there. Keep it equal to treaty_at.is_granted() for SELECT.
 */
static bool is_granted(Oid changes, Oid role)
{
	HeapTuple row = SearchSysCache1(RELOID, ObjectIdGetDatum(changes));
	Form_pg_class table = (Form_pg_class)GETSTRUCT(row);
	bool is_null;
	Datum acl =
		SysCacheGetAttr(RELOID, row, Anum_pg_class_relacl, &is_null);
	bool granted =
		!table->relrowsecurity ||
		has_privs_of_role(role, table->relowner) ||
		(!is_null && aclmask(DatumGetAclP(acl), role, table->relowner,
				     ACL_SELECT, ACLMASK_ANY) != 0);

	ReleaseSysCache(row);
	return granted;
}

/*
 * True if the seal's result may show the primary keys of the table `root`. The caller
 * must be able to read either all images, or every row of that table. The seal runs as
 * the admin, so the caller is the outer user. Keep it equal to treaty_at.may_see_keys().
 */
static bool may_see_keys(Oid changes, Oid root)
{
	Oid caller = GetOuterUserId();
	HeapTuple row;
	bool may_see;

	if (pg_class_aclcheck(changes, caller, ACL_SELECT) == ACLCHECK_OK &&
	    is_granted(changes, caller))
		return true;
	row = SearchSysCache1(RELOID, ObjectIdGetDatum(root));
	may_see = !((Form_pg_class)GETSTRUCT(row))->relrowsecurity;
	ReleaseSysCache(row);
	return may_see &&
	       pg_class_aclcheck(root, caller, ACL_SELECT) == ACLCHECK_OK &&
	       DatumGetBool(DirectFunctionCall3(
		       has_schema_privilege_id_id, ObjectIdGetDatum(caller),
		       ObjectIdGetDatum(get_rel_namespace(root)),
		       CStringGetTextDatum("USAGE")));
}

static void put_json(StringInfo out, const char *before, const char *value)
{
	appendStringInfoString(out, before);
	escape_json(out, value ? value : "");
}

/*
 * Appends one change to the registration's JSON array, which the coordinator shows to
 * operators. `root` is the change's table, or the root of its partition tree. If the
 * change has no key, or the caller may not see it, the first 16 digits of the image's MD5
 * take its place, as in close_branch().
 */
static void describe_change(StringInfo out, const struct search *s, Oid root)
{
	int key = s->nulls[CHANGE_NEW_KEY] ? CHANGE_OLD_KEY : CHANGE_NEW_KEY;
	int image = CHANGE_NEW_IMAGE;
	const char *verb = s->nulls[CHANGE_OLD_IMAGE] ? "INSERT" : "UPDATE";
	List *values;

	if (s->nulls[CHANGE_NEW_IMAGE]) {
		image = CHANGE_OLD_IMAGE;
		verb = "DELETE";
	}
	if (!s->nulls[key] && may_see_keys(RelationGetRelid(s->table), root))
		values = literal_split(s->values[key]);
	else
		values = list_make1(
			pnstrdup(TextDatumGetCString(DirectFunctionCall1(
					 md5_text, s->values[image])),
				 16));
	put_json(out, out->len ? ",{\"schema\" : " : "{\"schema\" : ",
		 get_namespace_name(get_rel_namespace(root)));
	put_json(out, ", \"table\" : ", get_rel_name(root));
	put_json(out, ", \"verb\" : ", verb);
	appendStringInfoString(out, ", \"rows\" : 1, \"key\" : [");
	for (int i = 0; i < list_length(values); i++)
		put_json(out, i ? "," : "", list_nth(values, i));
	appendStringInfoString(out, "]}");
}

/*
 * Adds a change with an image to the seal. False if there are too many, or if its table
 * no longer exists.
 */
static bool add_change(struct seal *seal, const struct search *s)
{
	Oid rel = DatumGetObjectId(s->values[CHANGE_REL]);
	List *ancestors;

	if (seal->n_changes == CHANGES_MAX ||
	    !SearchSysCacheExists1(RELOID, ObjectIdGetDatum(rel)))
		return false;
	ancestors = get_rel_relispartition(rel) ? get_partition_ancestors(rel)
						: NIL;
	describe_change(&seal->changes, s,
			ancestors ? llast_oid(ancestors) : rel);
	seal->tables = lcons_oid(rel, list_delete_oid(seal->tables, rel));
	for (int c = CHANGE_OLD_IMAGE; c <= CHANGE_NEW_IMAGE; c++)
		if (!s->nulls[c])
			seal->image_bytes += DatumGetInt32(DirectFunctionCall1(
				textoctetlen, s->values[c]));
	/*
	 * The change of a DELETE has no lock value. Store 1, which matches no kept lock:
	 * row locks are even, and any other lock is a 64-bit hash.
	 */
	seal->written_locks[seal->n_changes++] =
		s->nulls[CHANGE_LOCK] ? 1
				      : DatumGetInt64(s->values[CHANGE_LOCK]);
	return true;
}

/* Adds the kept lock of a locking read to the seal. False if there are too many. */
static bool add_kept_lock(struct seal *seal, const struct search *s)
{
	if (seal->n_kept == CHANGES_MAX)
		return false;
	seal->kept_tables = list_append_unique_oid(
		seal->kept_tables, DatumGetObjectId(s->values[CHANGE_REL]));
	seal->kept_locks[seal->n_kept] = DatumGetInt64(s->values[CHANGE_LOCK]);
	seal->kept_rows[seal->n_kept++] = s->slot->tts_tid;
	return true;
}

/*
 * Reads this local transaction's rows of treaty_at.change. A row with an image is a
 * change, and a row with an empty old_key is a kept lock. Any other row is only a further
 * lock of a change, and needs nothing here. Returns false if PL/pgSQL must seal the
 * branch.
 */
static bool list_changes(struct seal *seal)
{
	FullTransactionId xact = GetTopFullTransactionIdIfAny();
	bool is_usual = true;
	struct search s;

	/* A transaction without an id has written nothing. */
	if (!FullTransactionIdIsValid(xact))
		return true;
	if (!search_begin(&s, CHANGE_BY_XID, seal->snapshot, 2))
		return false;
	search_equal(&s, (Datum[]){ CStringGetTextDatum(seal->xid),
				    FullTransactionIdGetDatum(xact) });
	while (is_usual && search_next(&s)) {
		if (!s.nulls[CHANGE_OLD_IMAGE] || !s.nulls[CHANGE_NEW_IMAGE])
			is_usual = add_change(seal, &s);
		else if (!s.nulls[CHANGE_OLD_KEY] &&
			 text_is(s.values[CHANGE_OLD_KEY], ""))
			is_usual = add_kept_lock(seal, &s);
	}
	search_end(&s);
	return is_usual;
}

/*
 * True if each kept lock is also the lock of a row that this transaction has inserted or
 * updated. Such a kept lock is redundant, and any other needs its claims.
 */
static bool has_written_kept_rows(const struct seal *seal)
{
	for (int k = 0; k < seal->n_kept; k++) {
		int w = 0;

		while (w < seal->n_changes &&
		       seal->written_locks[w] != seal->kept_locks[k])
			w++;
		if (w == seal->n_changes)
			return false;
	}
	return true;
}

/*
 * True if treaty_at.check_branch() would accept the branch's size: its rows against
 * treaty.rows_max, and its images together with those of the xid's earlier branches. A
 * rollback holds all images in arrays, which the server limits to 1 GB.
 */
static bool is_within_limits(const struct seal *seal)
{
	enum { BRANCH_IMAGE_BYTES = 2 };
	const char *rows_max = setting_value("treaty.rows_max");
	int64 bytes = seal->image_bytes;
	struct search s;
	char *end;

	if (*rows_max &&
	    (strtoll(rows_max, &end, 10) < Max(seal->n_changes, 1) || *end))
		return false;
	if (bytes <= SMALL_BRANCH_BYTES)
		return true;
	if (!setting_reads_are_valid(session_facts()) ||
	    !search_begin(&s, BRANCH_BY_XID, seal->snapshot, 1))
		return false;
	search_equal(&s, &(Datum){ CStringGetTextDatum(seal->xid) });
	while (search_next(&s))
		bytes += DatumGetInt64(s.values[BRANCH_IMAGE_BYTES]);
	search_end(&s);
	return bytes <= IMAGE_BYTES_MAX;
}

/*
 * Reads treaty_at.server into seal->server. True if an agent has checked this very server
 * and found no reason to refuse it. After a restart, or in a copy of the database, the
 * row names another start time or database. Keep it equal to treaty_at.this_server().
 */
static bool read_server(struct seal *seal)
{
	Relation table = store_open(STORE_SERVER, AccessShareLock);
	HeapTuple row = table ? store_first_row(table, seal->snapshot) : NULL;
	const Datum *v = seal->server;
	bool nulls[SERVER_COLUMNS], is_accepted = row != NULL;

	if (row)
		heap_deform_tuple(row, RelationGetDescr(table), seal->server,
				  nulls);
	store_close(table);
	for (int c = 0; is_accepted && c < SERVER_COLUMNS; c++)
		is_accepted = nulls[c] == (c == SERVER_REFUSAL);
	return is_accepted &&
	       DatumGetTimestampTz(v[SERVER_STARTED]) == PgStartTime &&
	       DatumGetObjectId(v[SERVER_DATABASE]) == MyDatabaseId &&
	       !namestrcmp(DatumGetName(v[SERVER_NAME]),
			   get_database_name(MyDatabaseId));
}

static bool try_lock_shared(int32 first_key, int32 second_key)
{
	return DatumGetBool(DirectFunctionCall2(
		pg_try_advisory_xact_lock_shared_int4, Int32GetDatum(first_key),
		Int32GetDatum(second_key)));
}

/*
 * True if treaty_at.check_renames() would pass for every written table. Locks and images
 * spell the names of tables and columns, so no branch may commit across a rename. The
 * shared advisory locks keep later renames out until the COMMIT. The snapshot is taken
 * after the locks, so it shows every earlier rename that is still listed.
 */
static bool excludes_renames(const struct seal *seal)
{
	Snapshot snapshot;
	bool may_meet;

	for (int i = 0; i < list_length(seal->tables); i++)
		if (!try_lock_shared(RENAME_LOCK,
				     (int32)list_nth_oid(seal->tables, i)))
			return false;
	snapshot = RegisterSnapshot(GetLatestSnapshot());
	may_meet = branch_may_meet_rename(snapshot);
	UnregisterSnapshot(snapshot);
	return !may_meet;
}

/* Stores the sealed branch in treaty_at.branch. DDL and phase two find it there. */
static void insert_branch(const struct seal *seal, Relation branches)
{
	int n = list_length(seal->tables);
	Datum tables[CHANGES_MAX];

	/* add_change() adds at most one table for each change, and at most CHANGES_MAX changes. */
	if (n < 1 || n > seal->n_changes || n > CHANGES_MAX)
		elog(ERROR,
		     "treaty_native: a branch has %d tables for %d changes", n,
		     seal->n_changes);
	for (int i = 0; i < n; i++)
		tables[i] = ObjectIdGetDatum(list_nth_oid(seal->tables, i));
	store_insert(
		STORE_BRANCH, branches,
		(Datum[]){ CStringGetTextDatum(seal->xid),
			   FullTransactionIdGetDatum(GetTopFullTransactionId()),
			   Int64GetDatum(seal->image_bytes), BoolGetDatum(true),
			   PointerGetDatum(construct_array(
				   tables, n, REGCLASSOID, sizeof(Oid), true,
				   TYPALIGN_INT)) },
		(bool[5]){ false });
}

/*
 * Does the work of treaty_at.seal_kept_locks(). Usually a transaction has updated each
 * row that it has locked, and C deletes those redundant kept locks. If any other kept
 * lock exists, PL/pgSQL settles all of them, because only it can add the claims that show
 * a kept lock to old snapshots.
 */
static void settle_kept_locks(struct seal *seal, Relation changes)
{
	if (!has_written_kept_rows(seal)) {
		sql_call("claim_for_seal", seal->snapshot, 1,
			 &(struct sql_argument){ TEXTOID,
						 CStringGetTextDatum(seal->xid),
						 false });
		return;
	}
	for (int k = 0; k < seal->n_kept; k++)
		simple_table_tuple_delete(changes, &seal->kept_rows[k],
					  seal->snapshot);
}

/*
 * Makes the last checks, and stores the branch. If it returns false, it has written
 * nothing.
 *
 * The order matters. Locking the tables makes the server process pending invalidations,
 * so the facts that follow show a switch or drain that has committed by then. The seal
 * lock is shared until the local transaction ends, and phase two takes it exclusively. So
 * phase two cannot run between the registration and the COMMIT.
 */
static bool store_branch(struct seal *seal)
{
	Relation branches = store_open(STORE_BRANCH, RowExclusiveLock);
	Relation changes = store_open(STORE_CHANGE, RowExclusiveLock);
	bool can_store =
		branches && changes && read_server(seal) &&
		excludes_renames(seal) && session_facts()->is_native &&
		session_facts()->is_steady &&
		try_lock_shared(SEAL_LOCK,
				text_hash(seal->xid, strlen(seal->xid)));

	if (can_store) {
		settle_kept_locks(seal, changes);
		insert_branch(seal, branches);
	}
	store_close(branches);
	store_close(changes);
	return can_store;
}

/*
 * The body that the client registers. Keep it equal to treaty_at.registration(), with the
 * spacing of json_build_object().
 *
 * The member "instance" stamps the branch with this run of the server, the time and the
 * flushed LSN. Phase two uses the stamp to tell this server from a copy of it; see
 * rm-agent/identity/README.md.
 */
static const char *describe_branch(const struct seal *seal)
{
	const Datum *server = seal->server;
	int64 unix_ms = (GetCurrentTimestamp() + 500) / 1000 +
			(int64)(POSTGRES_EPOCH_JDATE - UNIX_EPOCH_JDATE) *
				SECS_PER_DAY * 1000;
	XLogRecPtr lsn = DatumGetBool(server[SERVER_TELLS_LSN])
				 ? GetFlushRecPtr(NULL)
				 : 0;
	StringInfo out = makeStringInfo();

	put_json(out, "{\"mode\" : \"AT\", \"resource\" : ",
		 TextDatumGetCString(server[SERVER_RESOURCE]));
	put_json(out,
		 ", \"capture\" : {\"installation\" : ", session_facts()->id);
	put_json(out, ", \"instance\" : ",
		 psprintf("%s.%llx.%llx.%x",
			  TextDatumGetCString(server[SERVER_INSTANCE]),
			  (unsigned long long)unix_ms, (unsigned long long)lsn,
			  MyDatabaseId));
	put_json(out, ", \"database\" : ",
		 TextDatumGetCString(server[SERVER_LABEL]));
	put_json(out,
		 ", \"user\" : ", GetUserNameFromId(GetSessionUserId(), false));
	put_json(out, ", \"application\" : ", application_name);
	appendStringInfo(out, ", \"changes\" : [%s]}}", seal->changes.data);
	return out->data;
}

/*
 * Follows the steps of close_branch(), under one new snapshot:
 *
 *  1. Check that no write can have escaped the row triggers.
 *  2. List the changes and kept locks. A kept lock in a table without a change is left to
 *     PL/pgSQL.
 *  3. Check the limits.
 *  4. If anything was written, take the locks and store the branch.
 *
 * Then treaty.branch becomes "sealed", after which the triggers refuse every write. An
 * old snapshot is left to PL/pgSQL, because it can hide DDL.
 */
const char *branch_seal(const char *xid)
{
	const char *state = setting_value("treaty.branch");
	struct seal *seal;
	bool is_sealed;

	if ((*state && strcmp(state, "written") != 0) || !*xid ||
	    !setting_is("treaty.xid", xid) || IsolationUsesXactSnapshot() ||
	    RecoveryInProgress() || !session_facts()->is_native)
		return NULL;
	seal = palloc0(sizeof(*seal));
	seal->xid = xid;
	initStringInfo(&seal->changes);
	/* So that the snapshot shows what the current command has stored. */
	CommandCounterIncrement();
	seal->snapshot = RegisterSnapshot(GetLatestSnapshot());
	is_sealed = !may_have_escaped(seal->snapshot) && list_changes(seal) &&
		    !list_difference_oid(seal->kept_tables, seal->tables) &&
		    is_within_limits(seal) &&
		    (!seal->tables || store_branch(seal));
	UnregisterSnapshot(seal->snapshot);
	if (!is_sealed)
		return NULL;
	setting_set_local("treaty.branch", "sealed");
	/* A crash must not lose one branch of a committed transaction. */
	if (seal->tables && synchronous_commit == SYNCHRONOUS_COMMIT_OFF)
		setting_set_local("synchronous_commit", "on");
	return seal->tables ? describe_branch(seal) : "";
}
