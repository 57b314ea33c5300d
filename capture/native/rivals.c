#include "capture/native/rivals.h"

#include "capture/native/literal.h"
#include "capture/native/store.h"

#include <access/transam.h>
#include <utils/array.h>
#include <utils/jsonb.h>

enum {
	OWN_FLOORS = 64,
	OWN_OLDER_MAX = 64,
	/* So many local transactions cost less in one range than one by one. */
	RECENT_XACTS = 128,
};

/* The local transactions that can have rows: all from `since` on, and the older ones. */
struct floor {
	uint64 since;
	int n_older;
	uint64 *older;
};

/*
 * The agents' floor is up to five seconds old, so each search leaves a higher one for the
 * session's next, by the same argument. That counts only for a later snapshot, and only
 * while the agents' floor from which it descends is the current one.
 */
static struct own_floor {
	Oid rel;
	TransactionId descends_from;
	uint64 xmax; /* with n_running, it orders the snapshots */
	uint32 n_running;
	int n_older; /* over OWN_OLDER_MAX, the floor is useless */
	uint64 since;
	uint64 older[OWN_OLDER_MAX];
} own_floors[OWN_FLOORS];

/* For an id within 2^31 of `next`. */
static uint64 widen(TransactionId xid, uint64 next)
{
	return next + (int32)(xid - (uint32)next);
}

static void begin_changes(struct search *s, enum store_index index,
			  Snapshot snapshot, int n_keys, const char *me)
{
	if (!search_begin(s, index, snapshot, n_keys))
		ereport(ERROR, errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			errmsg("the table treaty_at.change has been altered during a local transaction of %s; roll back and try again",
			       me));
}

/* The snapshot keeps vacuum from the rows that were deleted after it. */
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

/* The local transactions that the snapshot does not show. */
static struct floor floor_of_snapshot(Snapshot snapshot, uint64 next)
{
	struct floor f = { widen(snapshot->xmax, next), (int)snapshot->xcnt,
			   palloc((snapshot->xcnt + 1) * sizeof(uint64)) };

	for (int i = 0; i < f.n_older; i++)
		f.older[i] = widen(snapshot->xip[i], next);
	return f;
}

/* From a row of treaty_at.floor. */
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

static bool serves(const struct own_floor *own, const struct own_floor *next)
{
	return own->rel == next->rel &&
	       own->descends_from == next->descends_from &&
	       own->n_older <= OWN_OLDER_MAX &&
	       (own->xmax < next->xmax ||
		(own->xmax == next->xmax && own->n_running >= next->n_running));
}

/* As current_floor(), or the session's own. It sets next->descends_from if there is one. */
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
		/* An old snapshot may be another session's. */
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

/* Notes the local transactions that the snapshot does not show, and our own. */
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

/* As oldest_xact(). */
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
