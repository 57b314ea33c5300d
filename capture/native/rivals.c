#include "capture/native/rivals.h"

#include "capture/native/literal.h"
#include "capture/native/store.h"

#include <access/transam.h>
#include <utils/array.h>
#include <utils/jsonb.h>

enum {
	/* Slots for the session's own floors. Tables whose oids collide replace each other. */
	OWN_FLOORS = 64,
	OWN_OLDER_MAX = 64,
	/* So many local transactions cost less in one range than one by one. */
	RECENT_XACTS = 128,
};

/*
 * A floor is a low-water mark for searches by table. Phase two deletes rows of
 * treaty_at.change, and their index entries stay until a vacuum. The floor lets a search
 * skip those entries: only the local transactions from `since` on, and those in `older`,
 * can have live rows. A floor of all zeros skips nothing. Section 13 of capture/README.md
 * has the argument.
 */
struct floor {
	uint64 since;
	int n_older;
	uint64 *older;
};

/*
 * The agents' floor is up to five seconds old, so each complete search leaves a higher
 * floor for the session's next search of that table. If a local transaction had ended in
 * the search's snapshot and had no row there, it cannot have one later. So the own floor
 * is valid for any later snapshot. A restore can bring rows back, and voids the agents'
 * floor; the own floor therefore counts only while the agents' floor from which it
 * descends is still the current one.
 */
static struct own_floor {
	Oid rel;
	TransactionId descends_from; /* the xmin of that floor's row */
	uint64 xmax; /* with n_running, it orders the snapshots */
	uint32 n_running;
	int n_older; /* over OWN_OLDER_MAX, the floor is useless */
	uint64 since;
	uint64 older[OWN_OLDER_MAX];
} own_floors[OWN_FLOORS];

/*
 * Gives a 32-bit transaction id its epoch. The id must be within 2^31 of the full id
 * `next`, as every id in a snapshot is.
 */
static uint64 widen(TransactionId xid, uint64 next)
{
	return next + (int32)(xid - (uint32)next);
}

/*
 * Begins a search that has no fallback. The join has checked this index (try_hook()), so
 * it can be unusable only after DDL on capture's own table.
 */
static void begin_changes(struct search *s, enum store_index index,
			  Snapshot snapshot, int n_keys, const char *me)
{
	if (!search_begin(s, index, snapshot, n_keys))
		ereport(ERROR, errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			errmsg("the table treaty_at.change has been altered during a local transaction of %s; roll back and try again",
			       me));
}

/*
 * The snapshot under which to read treaty_at.change. A search for newer changes must also
 * see those that phase two has deleted, so it reads every row that vacuum could not
 * remove yet, and visit_row() filters them. The statement's own snapshot keeps vacuum
 * from the rows that were deleted after it.
 */
static Snapshot snapshot_for(const struct rival_search *r, SnapshotData *space)
{
	Relation changes;

	if (!r->is_for_newer)
		return r->snapshot;
	changes = store_open(STORE_CHANGE, AccessShareLock);
	InitNonVacuumableSnapshot(*space, GlobalVisTestFor(changes));
	store_close(changes);
	return space;
}

/*
 * Passes the search's current row to the visitor, if it is a rival's change in the table.
 * A row without an image is only a lock. Returns true to end the search.
 */
static bool visit_row(const struct rival_search *r, const struct search *s)
{
	struct rival rival = { s->values[CHANGE_XID],
			       { s->values[CHANGE_LOCK],
				 s->nulls[CHANGE_LOCK] },
			       0,
			       { 0 } };

	for (int c = CHANGE_OLD_IMAGE; c <= CHANGE_NEW_IMAGE; c++)
		if (!s->nulls[c])
			rival.images[rival.n_images++] = s->values[c];
	if (!rival.n_images || text_is(rival.holder, r->me) ||
	    DatumGetObjectId(s->values[CHANGE_REL]) != r->rel)
		return false;
	if (r->is_for_newer) {
		TransactionId writer = search_xmin(s);

		if (!XidInMVCCSnapshot(writer, r->snapshot) ||
		    !TransactionIdDidCommit(writer))
			return false;
	}
	return r->visit(&rival, r->argument);
}

/*
 * A change is indexed by the hash of its new key, or of its old key after a DELETE. A
 * second index has the old key of an UPDATE that has changed the key. Searching both
 * finds every change whose old or new row has one of the keys.
 */
bool rivals_of_keys(const struct rival_search *r, const List *keys)
{
	SnapshotData space = { 0 };
	Snapshot snapshot = snapshot_for(r, &space);
	bool has_ended = false;

	for (int index = CHANGE_BY_KEY;
	     !has_ended && index <= CHANGE_BY_OLD_KEY; index++) {
		struct search s;

		if (!search_begin(&s, index, snapshot, 1))
			return rivals_in_table(r);
		for (int i = 0; !has_ended && i < list_length(keys); i++) {
			int32 hash = literal_hash(
				PointerGetDatum(list_nth(keys, i)));

			search_equal(&s, &(Datum){ Int32GetDatum(hash) });
			while (!has_ended && search_next(&s))
				has_ended = visit_row(r, &s);
		}
		search_end(&s);
	}
	return has_ended;
}

/*
 * A floor of exactly the local transactions that the snapshot does not show: the running
 * ones, and all later ones.
 */
static struct floor floor_of_snapshot(Snapshot snapshot, uint64 next)
{
	struct floor f = { widen(snapshot->xmax, next), (int)snapshot->xcnt,
			   palloc((snapshot->xcnt + 1) * sizeof(uint64)) };

	for (int i = 0; i < f.n_older; i++)
		f.older[i] = widen(snapshot->xip[i], next);
	return f;
}

/*
 * The agents' floor for one table, from a row of treaty_at.floor. The older transactions
 * are those that were running, and those that `holding` lists for the table, as the text
 * of an array. treaty_at.raise_floor() writes that row.
 */
static struct floor parse_floor(const struct search *s, Oid rel)
{
	enum { SINCE, RUNNING, HOLDING };
	struct floor f = { DatumGetInt64(s->values[SINCE]), 0, NULL };
	ArrayType *running = DatumGetArrayTypeP(s->values[RUNNING]);
	int n_running = ArrayGetNItems(ARR_NDIM(running), ARR_DIMS(running));
	char *key = psprintf("%u", rel), *held = "";

	if (ARR_HASNULL(running))
		return (struct floor){ 0 };
	if (!s->nulls[HOLDING]) {
		Jsonb *all = DatumGetJsonbP(s->values[HOLDING]);
		const JsonbValue *v = JB_ROOT_IS_OBJECT(all)
					      ? getKeyJsonValueFromContainer(
							&all->root, key,
							(int)strlen(key), NULL)
					      : NULL;

		if (v && v->type == jbvString)
			held = pnstrdup(v->val.string.val, v->val.string.len);
	}
	f.older = palloc((n_running + strlen(held)) * sizeof(uint64));
	memcpy(f.older, ARR_DATA_PTR(running), n_running * sizeof(uint64));
	f.n_older = n_running;
	while (*held == '{' || *held == ',')
		f.older[f.n_older++] = strtoull(held + 1, &held, 10);
	return f;
}

/*
 * True if the session's floor `own` is valid for the search that is building `next`. That
 * search's snapshot must not be older: its xmax is higher, or it is equal and no more
 * transactions are running.
 */
static bool serves(const struct own_floor *own, const struct own_floor *next)
{
	return own->rel == next->rel &&
	       own->descends_from == next->descends_from &&
	       own->n_older <= OWN_OLDER_MAX &&
	       (own->xmax < next->xmax ||
		(own->xmax == next->xmax && own->n_running >= next->n_running));
}

/*
 * The best floor for a search: the session's own if that is valid, otherwise the agents',
 * and otherwise one that skips nothing. The agents' floor counts only if it was written
 * in place, by this run of the server, and for this treaty_at.change; keep those tests
 * equal to treaty_at.current_floor(). Sets next->descends_from if the search may leave a
 * floor of its own.
 */
static struct floor find_floor(const struct rival_search *r,
			       struct own_floor *next)
{
	enum { SINCE, RUNNING, HOLDING, WRITER, STARTED, CHANGE };
	const struct own_floor *own = &own_floors[r->rel % OWN_FLOORS];
	struct floor f = { 0 };
	struct search s;

	if (!search_begin(&s, FLOOR_BY_SINCE, r->snapshot, 0))
		return f;
	search_from_newest(&s);
	if (search_next(&s) && !s.nulls[SINCE] && !s.nulls[RUNNING] &&
	    DatumGetTransactionId(s.values[WRITER]) == search_xmin(&s) &&
	    DatumGetTimestampTz(s.values[STARTED]) == PgStartTime &&
	    DatumGetObjectId(s.values[CHANGE]) ==
		    get_relname_relid("change",
				      RelationGetNamespace(s.table))) {
		/*
		 * An old snapshot may have been imported from another session, so it
		 * neither uses nor leaves an own floor.
		 */
		if (!IsolationUsesXactSnapshot())
			next->descends_from = search_xmin(&s);
		if (next->descends_from && serves(own, next)) {
			f = (struct floor){ own->since, own->n_older,
					    palloc(sizeof(own->older)) };
			memcpy(f.older, own->older, f.n_older * sizeof(uint64));
		} else {
			f = parse_floor(&s, r->rel);
		}
	}
	search_end(&s);
	return f;
}

/*
 * Notes that a local transaction may have rows, unless `since` covers it. If the list
 * overflows, n_older passes OWN_OLDER_MAX, and serves() rejects the floor.
 */
static void note_older(struct own_floor *f, uint64 xact)
{
	if (xact >= f->since || f->n_older > OWN_OLDER_MAX)
		return;
	for (int i = f->n_older - 1; i >= 0; i--)
		if (f->older[i] == xact)
			return;
	if (f->n_older < OWN_OLDER_MAX)
		f->older[f->n_older] = xact;
	f->n_older++;
}

/*
 * Begins the floor that a search will leave. The transactions that its snapshot does not
 * show may yet commit rows, and so may our own, so it keeps all of those.
 */
static void start_floor(struct own_floor *f, uint64 lowest, Snapshot snapshot,
			uint64 next_xid)
{
	FullTransactionId own = GetTopFullTransactionIdIfAny();

	f->since = Max(lowest, f->xmax - Min(f->xmax, RECENT_XACTS));
	for (uint32 i = 0; i < snapshot->xcnt; i++)
		note_older(f, widen(snapshot->xip[i], next_xid));
	if (FullTransactionIdIsValid(own))
		note_older(f, U64FromFullTransactionId(own));
}

/*
 * No local transaction before this one has a change that the search must find. Keep it
 * equal to treaty_at.oldest_xact().
 */
static uint64 oldest_xact(const struct rival_search *r)
{
	uint64 next_xid = U64FromFullTransactionId(ReadNextFullTransactionId());
	struct floor f =
		r->is_for_newer
			? floor_of_snapshot(r->snapshot, next_xid)
			: find_floor(r,
				     &(struct own_floor){ .rel = InvalidOid });

	for (int i = 0; i < f.n_older; i++)
		f.since = Min(f.since, f.older[i]);
	return f.since;
}

/*
 * Four ranges together have every change that can have the value. In the tag's index,
 * they are the value's own tag, and the layout itself, which marks an UPDATE of that
 * column. In the index by layout, they are the table's changes with a lower and with a
 * higher layout, whose tags are of other columns. reads/tags.sql explains tags, and
 * treaty_at.tags_are_clear() makes the same search.
 */
bool rivals_of_tag(const struct rival_search *r, int64 layout, int slot,
		   int64 tag)
{
	SnapshotData space = { 0 };
	Snapshot snapshot = snapshot_for(r, &space);
	uint64 oldest = oldest_xact(r);
	const enum store_index indexes[] = { CHANGE_BY_TAG + slot,
					     CHANGE_BY_LAYOUT };
	bool has_ended = false;

	for (int n = 0; !has_ended && n < 2; n++) {
		struct search s;

		if (!search_begin(&s, indexes[n], snapshot, 2))
			return rivals_in_table(r);
		for (int i = 0; !has_ended && i < 2; i++) {
			if (indexes[n] == CHANGE_BY_LAYOUT)
				search_beside(&s, r->rel, layout, i);
			else
				search_from(&s, i ? layout : tag, oldest);
			while (!has_ended && search_next(&s))
				has_ended = visit_row(r, &s);
		}
		search_end(&s);
	}
	return has_ended;
}

/*
 * Looks up each of the floor's older transactions, and then the range from `since` on. On
 * the way it notes every transaction that still has a row, including the session's own.
 * If the search reaches its end, that list is complete, and becomes the session's floor
 * for the table.
 */
bool rivals_in_table(const struct rival_search *r)
{
	uint64 next_xid = U64FromFullTransactionId(ReadNextFullTransactionId());
	SnapshotData space = { 0 };
	bool has_ended = false;
	struct own_floor next = { .rel = r->rel,
				  .xmax = widen(r->snapshot->xmax, next_xid),
				  .n_running = r->snapshot->xcnt };
	struct search s;
	struct floor f;

	f = r->is_for_newer ? floor_of_snapshot(r->snapshot, next_xid)
			    : find_floor(r, &next);
	start_floor(&next, f.since, r->snapshot, next_xid);
	begin_changes(&s, CHANGE_BY_TABLE, snapshot_for(r, &space), 2, r->me);
	for (int i = 0; !has_ended && i <= f.n_older; i++) {
		if (i == f.n_older)
			search_from(&s, r->rel, f.since);
		else
			search_equal(&s,
				     (Datum[]){ Int64GetDatum(r->rel),
						UInt64GetDatum(f.older[i]) });
		while (!has_ended && search_next(&s)) {
			note_older(&next,
				   DatumGetUInt64(s.values[CHANGE_XACT]));
			has_ended = visit_row(r, &s);
		}
	}
	search_end(&s);
	if (!has_ended && next.descends_from)
		own_floors[r->rel % OWN_FLOORS] = next;
	return has_ended;
}
