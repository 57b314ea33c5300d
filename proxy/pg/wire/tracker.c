#include "proxy/pg/wire/tracker.h"

#define RING_MIN  16
#define RING_KEPT 256 /* a larger ring is freed when it is empty */

/* Types of entries that expect no reply. */
#define IGNORED  0   /* a Sync that arrived during COPY */
#define COPY_END 'c' /* CopyDone or CopyFail */

/* ---- requests in flight ---- */

static struct pg_sent *request_at(const struct pg_tracker *t, uint64_t number)
{
	REQUIRE(number < t->next && t->next - number <= t->capacity);
	return &t->ring[number & (t->capacity - 1)];
}

static struct pg_sent *oldest_request(const struct pg_tracker *t)
{
	return t->first < t->next ? request_at(t, t->first) : NULL;
}

static bool ends_group(uint8_t type)
{
	return type == 'S' || type == 'Q' || type == 'F';
}

/* What an Execute or Query does; NULL for other requests, or if it is not known. */
static const struct pg_effect *effect_of_request(const struct pg_sent *r)
{
	return r->statement && (r->type == 'E' || r->type == 'Q')
		       ? &r->statement->effect
		       : NULL;
}

static int grow_ring(struct pg_tracker *t)
{
	size_t capacity = t->capacity ? 2 * t->capacity : RING_MIN;
	struct pg_sent *ring = mem_array(t->names.mem, capacity, sizeof *ring);

	if (!ring)
		return E_NOMEM;
	for (uint64_t i = t->first; i < t->next; i++)
		ring[i & (capacity - 1)] = *request_at(t, i);
	mem_free(t->names.mem, t->ring);
	t->ring = ring;
	t->capacity = capacity;
	return OK;
}

/* Removes the oldest request. `applied`: the server has changed its name. */
static void retire_request(struct pg_tracker *t, bool applied)
{
	struct pg_sent r = *request_at(t, t->first++);
	const struct pg_effect *effect = effect_of_request(&r);

	REQUIRE(!ends_group(r.type) || t->n_groups > 0);
	t->n_groups -= ends_group(r.type);
	t->n_resets -= effect && effect->resets;
	if (r.slot) {
		struct pg_statement *defined =
			r.type == 'P' ? r.statement : NULL;

		REQUIRE(r.slot->in_flight > 0);
		r.slot->in_flight--;
		if (r.type == 'P' && r.hidden && defined && !applied)
			defined->unsent = true;
		pg_slot_confirm(&t->names, r.slot,
				applied ? defined : r.slot->confirmed);
	}
	pg_statement_release(r.statement);
}

static void retire_unanswered(struct pg_tracker *t)
{
	struct pg_sent *r;

	while ((r = oldest_request(t)) &&
	       (r->type == IGNORED || r->type == COPY_END))
		retire_request(t, false);
	REQUIRE(r || t->n_groups == 0);
	if (!r && t->capacity > RING_KEPT) {
		mem_free(t->names.mem, t->ring);
		t->ring = NULL;
		t->capacity = 0;
	}
}

int pg_tracker_init(struct pg_tracker *t, const struct mem *mem)
{
	*t = (struct pg_tracker){ .status = 'I' };
	return pg_names_init(&t->names, mem);
}

void pg_tracker_fini(struct pg_tracker *t)
{
	while (t->first < t->next)
		retire_request(t, false);
	mem_free(t->names.mem, t->ring);
	pg_names_fini(&t->names);
}

struct pg_statement *pg_tracker_statement(const struct pg_tracker *t,
					  struct bytes name, bool *certain)
{
	const struct pg_slot *slot = pg_slot_find(&t->names, name);

	*certain = !slot || slot->in_flight == 0 || slot->group == t->group;
	if (!slot)
		return NULL;
	return slot->in_flight > 0 ? slot->expected : slot->confirmed;
}

/* ---- towards the server ---- */

static void note_in_group(struct pg_tracker *t, const struct pg_sent *r)
{
	const struct pg_effect *effect = effect_of_request(r);

	t->n_resets += effect && effect->resets;
	t->ran |= !r->hidden && r->type == 'E';
	if (ends_group(r->type)) {
		t->ran |= r->type != 'S';
		t->skipping &= r->hidden;
		t->n_groups++;
		t->group++;
		t->unsynced = t->holds_work = false;
		t->block = PG_BLOCK_SAME;
		return;
	}
	t->unsynced |= r->type != COPY_END;
	t->holds_work |= r->type == 'B' || r->type == 'E';
	if (effect && effect->block != PG_BLOCK_SAME) {
		t->block = effect->block;
		t->holds_work = false;
	}
}

int pg_tracker_sent(struct pg_tracker *t, struct pg_sent request)
{
	if (request.type == 'f')
		request.type = COPY_END;
	if (request.type == 'H' || request.type == 'd' ||
	    (request.type == 'S' && t->copy_in))
		return OK;
	if (request.type == COPY_END && (t->copy_in || t->first == t->next)) {
		t->copy_in = false;
		return OK;
	}
	if (t->next - t->first == t->capacity && grow_ring(t) != OK)
		return E_NOMEM;
	(void)pg_statement_hold(request.statement);
	if (request.slot) {
		request.slot->expected =
			request.type == 'P' ? request.statement : NULL;
		request.slot->in_flight++;
		request.slot->group = t->group;
	}
	*request_at(t, t->next++) = request;
	note_in_group(t, &request);
	return OK;
}

static int send_hidden(struct pg_tracker *t, struct buf *out, struct bytes sql,
		       bool opens_implicit)
{
	const struct bytes name = BYTES(PG_SCRATCH);
	int rc = OK;

	pg_put_target(out, 'C', (struct pg_target){ false, name });
	pg_put_target(out, 'C', (struct pg_target){ true, name });
	pg_put_parse(out, &(struct pg_parse){ .name = name, .sql = sql });
	pg_put_bind(out,
		    &(struct pg_bind){ .portal = name, .statement = name });
	pg_put_execute(out, name);
	for (const char *type = "CCPBE"; rc == OK && *type; type++)
		rc = pg_tracker_sent(
			t, (struct pg_sent){ .type = (uint8_t)*type,
					     .hidden = true,
					     .opens_implicit = opens_implicit &&
							       *type == 'E' });
	return rc;
}

int pg_tracker_run_hidden(struct pg_tracker *t, struct buf *out,
			  struct bytes sql)
{
	return send_hidden(t, out, sql, false);
}

int pg_tracker_rest(struct pg_tracker *t, struct buf *out)
{
	int rc = OK;

	if (!t->unsynced || t->copy_in)
		return OK;
	if (t->holds_work && t->block == PG_BLOCK_SAME && t->n_groups > 0)
		return OK; /* it is not yet known whether a block is open */
	if (t->holds_work &&
	    (t->block == PG_BLOCK_SAME ? t->status == 'I'
				       : t->block == PG_BLOCK_ENDS))
		rc = send_hidden(t, out, BYTES("BEGIN"), true);
	pg_put_message(out, 'S', BYTES(""));
	return rc == OK ? pg_tracker_sent(t, (struct pg_sent){ .type = 'S',
							       .hidden = true })
			: rc;
}

/* If the block has failed, COMMIT rolls it back. */
int pg_tracker_commit_implicit(struct pg_tracker *t, struct buf *out)
{
	int rc = send_hidden(t, out, BYTES("COMMIT"), false);

	t->implicit = t->holds_work = false;
	return rc;
}

/* ---- from the server ---- */

void pg_tracker_completed(struct pg_tracker *t, const struct pg_effect *effect,
			  struct bytes tag)
{
	const bool frees_one = bytes_equal(tag, BYTES("DEALLOCATE"));

	if (bytes_equal(tag, BYTES("DEALLOCATE ALL")) ||
	    bytes_equal(tag, BYTES("DISCARD ALL"))) {
		pg_slots_forget(&t->names, NULL, NULL);
	} else if (frees_one && effect && effect->deallocates[0]) {
		struct pg_slot *slot =
			pg_slot_find(&t->names, bytes_of(effect->deallocates));

		if (slot)
			pg_slot_confirm(&t->names, slot, NULL);
	} else if (frees_one || bytes_equal(tag, BYTES("DO")) ||
		   bytes_equal(tag, BYTES("CALL"))) {
		t->names_in_doubt = true;
	}
}

/* The server skips everything up to the next Sync. */
static void skip_group(struct pg_tracker *t)
{
	const uint64_t failed = t->first;
	struct pg_sent *r = oldest_request(t);

	/* It drops the unnamed statement before it parses the new one. */
	if (r->type == 'P' && r->slot && r->slot->key.len == 0 && !r->hidden)
		pg_slot_confirm(&t->names, r->slot, NULL);
	while ((r = oldest_request(t)) && r->type != 'S')
		retire_request(t, false);
	pg_portals_drop(&t->names, failed, t->first);
	if (!r || r->hidden)
		t->skipping = true;
	if (!r) {
		t->unsynced = true;
		t->holds_work = false;
	}
}

/* COPY FROM has begun. The server ignores each Sync up to the end of the data. */
static void begin_copy(struct pg_tracker *t)
{
	const bool extended = oldest_request(t)->type == 'E';

	for (uint64_t i = t->first + 1; i < t->next; i++) {
		struct pg_sent *r = request_at(t, i);

		if (r->type == COPY_END) {
			r->type = IGNORED;
			if (i + 1 == t->next && extended)
				t->unsynced = t->holds_work = true;
			return;
		}
		if (r->type == 'S') {
			REQUIRE(t->n_groups > 0);
			r->type = IGNORED;
			t->n_groups--;
		}
	}
	t->copy_in = true;
	if (extended)
		t->unsynced = t->holds_work = true;
}

static unsigned note_success(struct pg_tracker *t, const struct pg_sent *r)
{
	const struct pg_effect *effect = effect_of_request(r);

	if (effect && effect->block != PG_BLOCK_SAME)
		t->implicit = false;
	t->implicit |= r->opens_implicit;
	return effect && effect->resets ? PG_RESET : 0;
}

static unsigned note_ready(struct pg_tracker *t, const struct pg_message *m)
{
	const struct pg_sent *r = oldest_request(t);
	unsigned events = PG_FOR_CLIENT;

	if (m->body.len == 1)
		t->status = m->body.data[0];
	if (!r || !ends_group(r->type))
		return events;
	if (r->hidden)
		events = 0;
	if (!r->failed)
		events |= note_success(t, r);
	if (t->status == 'I') {
		struct pg_slot *unnamed =
			r->hidden ? pg_slot_find(&t->names, BYTES("")) : NULL;

		/* A pooler behind the proxy may hand out another session now. */
		if (unnamed && unnamed->confirmed)
			unnamed->confirmed->unsent = true;
		pg_portals_drop(&t->names, 0, t->first + 1);
		events |= t->ran ? PG_ENDED : 0;
		t->ran = t->implicit = false;
	}
	retire_request(t, true);
	return events;
}

static bool is_last_reply(uint8_t request, uint8_t reply)
{
	switch (request) {
	case 'P':
		return reply == '1';
	case 'B':
		return reply == '2';
	case 'C':
		return reply == '3';
	case 'D':
		return reply == 'T' || reply == 'n';
	case 'E':
		return reply == 'C' || reply == 'I' || reply == 's';
	default:
		return false;
	}
}

static unsigned note_reply(struct pg_tracker *t, struct pg_sent *r,
			   const struct pg_message *m)
{
	const struct pg_effect *effect = effect_of_request(r);
	unsigned events = PG_FOR_CLIENT;
	struct bytes tag;

	/* In a failed block, the client has had its error already. */
	if (r->own && (m->type == 'T' || m->type == 'C' ||
		       (m->type == 'E' && t->status == 'E')))
		return 0;
	switch (m->type) {
	case 'E':
		t->ran = r->failed = true;
		t->copy_in = false;
		if (!ends_group(r->type))
			skip_group(t);
		return events;
	case 'N':
		if (r->type == 'P' && r->hidden)
			return 0;
		/* For the client's BEGIN, the block is not open yet. */
		return t->implicit && effect &&
				       effect->block == PG_BLOCK_OPENS &&
				       bytes_equal(pg_find_field(m->body, 'C'),
						   BYTES("25001"))
			       ? 0
			       : events;
	case 'G':
	case 'W':
		begin_copy(t);
		return events;
	case 't':
		if (r->type == 'D' && r->statement)
			pg_statement_describe(r->statement, m->body);
		return events;
	case 'C':
		if (pg_read_text(m->body, &tag))
			pg_tracker_completed(t, effect, tag);
		break;
	default:
		break;
	}
	if (!is_last_reply(r->type, m->type))
		return events;
	events = (r->hidden ? 0 : events) | note_success(t, r);
	retire_request(t, true);
	return events;
}

bool pg_tracker_needs_body(uint8_t type)
{
	return type == 'Z' || type == 'C' || type == 't' || type == 'N';
}

unsigned pg_tracker_received(struct pg_tracker *t, const struct pg_message *m)
{
	struct pg_sent *r = oldest_request(t);
	unsigned events = PG_FOR_CLIENT;

	if (m->type == 'D' || m->type == 'd')
		return events;
	if (m->type == 'Z')
		events = note_ready(t, m);
	else if (r)
		events = note_reply(t, r, m);
	retire_unanswered(t);
	return events;
}
