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
	case KEY_BODY:
	case LONG_BODY:
		return true;
	default:
		return column >= AUDIT_ACTOR && column <= AUDIT_DETAIL;
	}
}

/* True: the record is long, and was stored in pieces. */
static bool put_long(const struct remote_checkpointer *m,
		     struct remote_column *c, uint64_t table,
		     const struct entry *e)
{
	if (!m->link.place->kind->sql->put_long || e->at.len <= REMOTE_LONG)
		return false;
	for (size_t at = 0; at < e->at.len; at += REMOTE_LONG) {
		size_t left = e->at.len - at;

		remote_column_number(&c[LONG_TABLE], table);
		remote_column_number(&c[LONG_ID], e->id);
		remote_column_number(&c[LONG_PART], at / REMOTE_LONG);
		remote_column_bytes(&c[LONG_BODY],
				    (struct bytes){ e->at.data + at,
						    left < REMOTE_LONG
							    ? left
							    : REMOTE_LONG });
	}
	return true;
}

static void put_row(struct remote_checkpointer *m, struct remote_columns *f,
		    const struct entry *e)
{
	struct remote_column *c = f->c;
	struct row *row;
	struct effect fx;
	uint64_t line, checksum;

	if (e->id <= m->top[e->table])
		remote_column_number(&c[CHANGED + e->table], e->id);
	if (e->gone) {
		if (e->id > m->top[e->table])
			return; /* it never reached the table */
		remote_column_number(&c[GONE + e->table], e->id);
		return;
	}
	fx = entry_effect(e->at, &line);
	row = &fx.row;
	if (row->id > m->top[row->table])
		m->top[row->table] = row->id;
	remote_column_number(&c[PUT_TABLE], (uint64_t)row->table);
	remote_column_number(&c[PUT_ID], row->id);
	remote_column_number(&c[PUT_OF_GTX], row->gtx);
	remote_column_number(&c[PUT_STATUS], (uint64_t)(int64_t)row->status);
	remote_column_number(&c[PUT_CHANGED], e->wall_ms);
	checksum = row_checksum(row);
	remote_column_number(&c[PUT_SUM], checksum);
	f->checksums += checksum;
	if (put_long(m, c, (uint64_t)row->table, e))
		row->name = row->body = BYTES("");
	remote_column_bytes(&c[PUT_NAME], row->name);
	remote_column_bytes(&c[PUT_BODY], row->body);
}

static void put_lines(struct remote_column *c, const struct entry *e)
{
	for (const struct line *l = e->first; l; l = l->next) {
		uint64_t line = 0;
		struct effect fx = entry_effect(l->at, &line);

		remote_column_number(&c[LINE_GTX], e->id);
		remote_column_number(&c[LINE_PLACE], line);
		remote_column_number(&c[LINE_KIND], (uint64_t)fx.history.kind);
		remote_column_bytes(&c[LINE_BODY], l->at);
	}
}

/* A completed transaction keeps its history in its archive row. Too many or too long
 * lines go to treaty_history instead, where they are trimmed. */
static void put_story(struct remote_checkpointer *m, struct remote_columns *f,
		      const struct entry *e, struct buf *story)
{
	struct remote_column *c = f->c;
	struct archive *a;
	struct effect fx;
	uint64_t line;
	bool own;

	buf_clear(story);
	for (const struct line *l = e->first; l; l = l->next)
		buf_put(story, l->at);
	f->size += story->len;
	own = e->at.len > 0 && e->n_lines <= m->options->history_per_gtx_max &&
	      story->len <= REMOTE_LONG;
	if (!own)
		put_lines(c, e);
	if (buf_error(story) != OK)
		c[END_STORY].data.error = E_NOMEM;
	if (e->at.len == 0)
		return;
	fx = entry_effect(e->at, &line);
	a = &fx.archive;
	if (put_long(m, c, REMOTE_LONG_ARCHIVE, e))
		a->name = a->application = a->summary = a->detail =
			a->unconfirmed = BYTES("");
	remote_column_number(&c[END_GTX], a->gtx);
	remote_column_number(&c[END_STATUS], (uint64_t)a->status);
	remote_column_number(&c[END_KIND], (uint64_t)a->kind);
	remote_column_number(&c[END_MARK], (uint64_t)a->mark);
	remote_column_number(&c[END_BRANCHES], a->n_branches);
	remote_column_number(&c[END_BEGAN], a->began_wall_ms);
	remote_column_number(&c[END_ENDED], a->ended_wall_ms);
	remote_column_bytes(&c[END_NAME], a->name);
	remote_column_bytes(&c[END_APPLICATION], a->application);
	remote_column_bytes(&c[END_SUMMARY], a->summary);
	remote_column_bytes(&c[END_DETAIL], a->detail);
	remote_column_bytes(&c[END_UNCONFIRMED], a->unconfirmed);
	remote_column_number(&c[END_LINES], own ? e->n_lines : 0);
	remote_column_bytes(&c[END_STORY], own ? buf_bytes(story) : BYTES(""));
	f->stories += own ? e->n_lines : 0;
}

static void put_audit(struct remote_checkpointer *m, struct remote_column *c,
		      const struct entry *e)
{
	uint64_t line;
	struct effect fx = entry_effect(e->at, &line);
	struct audit *a = &fx.audit;

	m->audit = a->id;
	if (put_long(m, c, REMOTE_LONG_AUDIT, e))
		a->actor = a->action = a->xid = a->reason = a->detail =
			BYTES("");
	remote_column_number(&c[AUDIT_ID], a->id);
	remote_column_number(&c[AUDIT_WALL], a->wall_ms);
	remote_column_number(&c[AUDIT_BRANCH], a->branch);
	remote_column_number(&c[AUDIT_ERR], (uint64_t)(int64_t)a->err);
	remote_column_bytes(&c[AUDIT_ACTOR], a->actor);
	remote_column_bytes(&c[AUDIT_ACTION], a->action);
	remote_column_bytes(&c[AUDIT_XID], a->xid);
	remote_column_bytes(&c[AUDIT_REASON], a->reason);
	remote_column_bytes(&c[AUDIT_DETAIL], a->detail);
}

/* A repeated checkpoint gives it the same number. */
static void put_key(const struct remote_checkpointer *m,
		    struct remote_column *c, const struct entry *e)
{
	uint64_t line;
	const struct row key = entry_effect(e->at, &line).row;

	remote_column_number(&c[KEY_SEQ], m->keys->next + e->ordinal);
	remote_column_number(&c[KEY_HASH], key.gtx);
	remote_column_number(&c[KEY_GTX], key.id);
	remote_column_number(&c[KEY_ENDED], key_ended_ms(&key));
	remote_column_number(&c[KEY_SUM], row_checksum(&key));
	remote_column_bytes(&c[KEY_BODY], key.body);
}

int remote_columns_init(struct remote_columns *f, struct remote_checkpointer *m,
			struct list **next)
{
	const struct mem *mem = m->link.place->mem;
	struct buf story;
	int rc = OK;

	f->size = f->stories = f->checksums = 0;
	for (int i = 0; i < REMOTE_COLUMNS; i++)
		remote_column_init(&f->c[i], mem, !is_text(i));
	buf_init(&story, mem);
	for (; *next != &m->base.behind->entries && f->size < REMOTE_PORTION;
	     *next = (*next)->next) {
		const struct entry *e =
			CONTAINER_OF(*next, struct entry, by_age);

		f->size += e->at.len;
		if (e->kind == ENTRY_ROW)
			put_row(m, f, e);
		else if (e->kind == ENTRY_STORY)
			put_story(m, f, e, &story);
		else if (e->kind == ENTRY_KEY)
			put_key(m, f->c, e);
		else
			put_audit(m, f->c, e);
	}
	buf_fini(&story);
	for (int i = 0; i < REMOTE_COLUMNS && rc == OK; i++)
		rc = buf_error(&f->c[i].data);
	return rc;
}

void remote_columns_fini(struct remote_columns *f)
{
	for (int i = 0; i < REMOTE_COLUMNS; i++)
		remote_column_fini(&f->c[i]);
}
