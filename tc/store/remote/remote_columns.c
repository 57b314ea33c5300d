#include "tc/store/remote/remote_columns.h"

#include "tc/store/remote/store_remote.h"
#include "tc/store/store_impl.h"

static bool is_text(int column)
{
	switch (column) {
	case PUT_NAME:
	case PUT_BODY:
	case END_NAME:
	case END_APPLICATION:
	case END_SUMMARY:
	case END_DETAIL:
	case END_UNCONFIRMED:
	case END_STORY:
	case LINE_BODY:
	case LONG_BODY:
		return true;
	default:
		return column >= AUDIT_ACTOR && column <= AUDIT_DETAIL;
	}
}

/* True: it went there whole. */
static bool put_long(const struct far_mover *m, struct far_column *c,
		     uint64_t table, const struct entry *e)
{
	if (!m->link.place->kind->sql->put_long || e->at.len <= FAR_LONG)
		return false;
	for (size_t at = 0; at < e->at.len; at += FAR_LONG) {
		size_t left = e->at.len - at;

		farcolumn_number(&c[LONG_TABLE], table);
		farcolumn_number(&c[LONG_ID], e->id);
		farcolumn_number(&c[LONG_PART], at / FAR_LONG);
		farcolumn_bytes(
			&c[LONG_BODY],
			(struct bytes){ e->at.data + at,
					left < FAR_LONG ? left : FAR_LONG });
	}
	return true;
}

static void put_row(struct far_mover *m, struct far_column *c,
		    const struct entry *e)
{
	struct row *row;
	struct effect fx;
	uint64_t place;

	if (e->gone) {
		if (e->id > m->top[e->table])
			return; /* it never came here */
		farcolumn_number(&c[GONE + e->table], e->id);
		return;
	}
	fx = entry_effect(e->at, &place);
	row = &fx.row;
	if (row->id > m->top[row->table])
		m->top[row->table] = row->id;
	farcolumn_number(&c[PUT_TABLE], (uint64_t)row->table);
	farcolumn_number(&c[PUT_ID], row->id);
	farcolumn_number(&c[PUT_OF_GTX], row->gtx);
	farcolumn_number(&c[PUT_STATUS], (uint64_t)(int64_t)row->status);
	farcolumn_number(&c[PUT_CHANGED], e->wall_ms);
	farcolumn_number(&c[PUT_SUM], row_checksum(row));
	if (put_long(m, c, (uint64_t)row->table, e))
		row->name = row->body = BYTES("");
	farcolumn_bytes(&c[PUT_NAME], row->name);
	farcolumn_bytes(&c[PUT_BODY], row->body);
}

static void put_lines(struct far_column *c, const struct entry *e)
{
	for (const struct line *l = e->first; l; l = l->next) {
		uint64_t place = 0;
		struct effect fx = entry_effect(l->at, &place);

		farcolumn_number(&c[LINE_GTX], e->id);
		farcolumn_number(&c[LINE_PLACE], place);
		farcolumn_number(&c[LINE_KIND], (uint64_t)fx.history.kind);
		farcolumn_bytes(&c[LINE_BODY], l->at);
	}
}

/* Who finished has its lines in its own row. Those that are too many or too long go the
 * other way: there they are trimmed. */
static void put_story(struct far_mover *m, struct far_columns *f,
		      const struct entry *e, struct buf *story)
{
	struct far_column *c = f->c;
	struct archive *a;
	struct effect fx;
	uint64_t place;
	bool own;

	buf_clear(story);
	for (const struct line *l = e->first; l; l = l->next)
		buf_put(story, l->at);
	f->size += story->len;
	own = e->at.len > 0 && e->n_lines <= m->options->history_per_gtx_max &&
	      story->len <= FAR_LONG;
	if (!own)
		put_lines(c, e);
	if (buf_error(story) != OK)
		c[END_STORY].data.error = E_NOMEM;
	if (e->at.len == 0)
		return;
	fx = entry_effect(e->at, &place);
	a = &fx.archive;
	if (put_long(m, c, FAR_LONG_ARCHIVE, e))
		a->name = a->application = a->summary = a->detail =
			a->unconfirmed = BYTES("");
	farcolumn_number(&c[END_GTX], a->gtx);
	farcolumn_number(&c[END_STATUS], (uint64_t)a->status);
	farcolumn_number(&c[END_KIND], (uint64_t)a->kind);
	farcolumn_number(&c[END_MARK], (uint64_t)a->mark);
	farcolumn_number(&c[END_BRANCHES], a->n_branches);
	farcolumn_number(&c[END_BEGAN], a->began_wall_ms);
	farcolumn_number(&c[END_ENDED], a->ended_wall_ms);
	farcolumn_bytes(&c[END_NAME], a->name);
	farcolumn_bytes(&c[END_APPLICATION], a->application);
	farcolumn_bytes(&c[END_SUMMARY], a->summary);
	farcolumn_bytes(&c[END_DETAIL], a->detail);
	farcolumn_bytes(&c[END_UNCONFIRMED], a->unconfirmed);
	farcolumn_number(&c[END_LINES], own ? e->n_lines : 0);
	farcolumn_bytes(&c[END_STORY], own ? buf_bytes(story) : BYTES(""));
	f->stories += own ? e->n_lines : 0;
}

static void put_audit(struct far_mover *m, struct far_column *c,
		      const struct entry *e)
{
	uint64_t place;
	struct effect fx = entry_effect(e->at, &place);
	struct audit *a = &fx.audit;

	m->audit = a->id;
	if (put_long(m, c, FAR_LONG_AUDIT, e))
		a->actor = a->action = a->xid = a->reason = a->detail =
			BYTES("");
	farcolumn_number(&c[AUDIT_ID], a->id);
	farcolumn_number(&c[AUDIT_WALL], a->wall_ms);
	farcolumn_number(&c[AUDIT_BRANCH], a->branch);
	farcolumn_number(&c[AUDIT_ERR], (uint64_t)(int64_t)a->err);
	farcolumn_bytes(&c[AUDIT_ACTOR], a->actor);
	farcolumn_bytes(&c[AUDIT_ACTION], a->action);
	farcolumn_bytes(&c[AUDIT_XID], a->xid);
	farcolumn_bytes(&c[AUDIT_REASON], a->reason);
	farcolumn_bytes(&c[AUDIT_DETAIL], a->detail);
}

int farcolumns_init(struct far_columns *f, struct far_mover *m,
		    struct list **next)
{
	const struct mem *mem = m->link.place->mem;
	struct buf story;
	int rc = OK;

	f->size = f->stories = 0;
	for (int i = 0; i < FAR_COLUMNS; i++)
		farcolumn_init(&f->c[i], mem, !is_text(i));
	buf_init(&story, mem);
	for (; *next != &m->behind->entries && f->size < FAR_PORTION;
	     *next = (*next)->next) {
		const struct entry *e =
			CONTAINER_OF(*next, struct entry, by_age);

		f->size += e->at.len;
		if (e->kind == ENTRY_ROW)
			put_row(m, f->c, e);
		else if (e->kind == ENTRY_STORY)
			put_story(m, f, e, &story);
		else
			put_audit(m, f->c, e);
	}
	buf_fini(&story);
	for (int i = 0; i < FAR_COLUMNS && rc == OK; i++)
		rc = buf_error(&f->c[i].data);
	return rc;
}

void farcolumns_fini(struct far_columns *f)
{
	for (int i = 0; i < FAR_COLUMNS; i++)
		farcolumn_fini(&f->c[i]);
}
