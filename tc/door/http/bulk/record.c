#include "tc/door/http/bulk/record.h"

#include "base/tagged.h"

#define BULK_VERSION 1

/* `treaty store dump` reads tag 1 of every meta row as a number. */
enum bulk_tag {
	BULK_TAG_ID = 1,
	BULK_TAG_LIMIT,
	BULK_TAG_THROUGH,
	BULK_TAG_TOTAL,
	BULK_TAG_DRY_RUN,
	BULK_TAG_STATE,
	BULK_TAG_CREATED,
	BULK_TAG_ENDED,
	BULK_TAG_ACTION,
	BULK_TAG_FILTER,
	BULK_TAG_ACTOR,
	BULK_TAG_REASON,
	BULK_TAG_CANCELLED_BY,
	BULK_TAG_ITEMS,
	BULK_TAG_KEYS,
	BULK_TAGS,
};

struct bulk_fields {
	uint64_t number[BULK_TAG_ACTION];
	struct bytes text[BULK_TAGS];
};

static int get_fields(struct bulk_fields *f, struct bytes body)
{
	struct tagged t;
	struct reader r;
	int rc = tagged_open(&r, body, BULK_VERSION);

	if (rc != OK)
		return rc;
	memset(f, 0, sizeof *f);
	while (tagged_next(&r, &t)) {
		if (t.tag < BULK_TAG_ACTION &&
		    !tagged_number(&t, UINT64_MAX, &f->number[t.tag]))
			return E_CORRUPT;
		if (t.tag < BULK_TAGS)
			f->text[t.tag] = t.bytes;
	}
	return r.failed ? E_CORRUPT : OK;
}

void bulk_head_put(struct buf *out, const struct bulk_head *head)
{
	tagged_begin(out, BULK_VERSION);
	tagged_put_number(out, BULK_TAG_ID, head->id);
	tagged_put_number(out, BULK_TAG_LIMIT, head->limit);
	tagged_put_number(out, BULK_TAG_THROUGH, head->through);
	tagged_put_number(out, BULK_TAG_TOTAL, head->total);
	tagged_put_number(out, BULK_TAG_DRY_RUN, head->dry_run);
	tagged_put_number(out, BULK_TAG_STATE, head->state);
	tagged_put_number(out, BULK_TAG_CREATED, head->created_wall_ms);
	tagged_put_number(out, BULK_TAG_ENDED, head->ended_wall_ms);
	if (head->action)
		tagged_put_bytes(out, BULK_TAG_ACTION,
				 bytes_of(head->action->name));
	tagged_put_bytes(out, BULK_TAG_FILTER, head->filter);
	tagged_put_bytes(out, BULK_TAG_ACTOR, head->actor);
	tagged_put_bytes(out, BULK_TAG_REASON, head->reason);
	tagged_put_bytes(out, BULK_TAG_CANCELLED_BY, head->cancelled_by);
}

int bulk_head_get(struct bulk_head *head, struct bytes body)
{
	const struct bulk_action *action;
	struct bulk_fields f;
	int rc = get_fields(&f, body);

	if (rc != OK)
		return rc;
	action = bulk_action_find(f.text[BULK_TAG_ACTION]);
	if (f.number[BULK_TAG_STATE] > BULK_CANCELLED ||
	    (!action && f.text[BULK_TAG_ACTION].len > 0))
		return E_VERSION;
	if (action && !json_valid(f.text[BULK_TAG_FILTER]))
		return E_CORRUPT;
	*head = (struct bulk_head){
		.id = f.number[BULK_TAG_ID],
		.action = action,
		.filter = f.text[BULK_TAG_FILTER],
		.limit = f.number[BULK_TAG_LIMIT],
		.through = f.number[BULK_TAG_THROUGH],
		.total = f.number[BULK_TAG_TOTAL],
		.dry_run = f.number[BULK_TAG_DRY_RUN] != 0,
		.state = (enum bulk_state)f.number[BULK_TAG_STATE],
		.actor = f.text[BULK_TAG_ACTOR],
		.reason = f.text[BULK_TAG_REASON],
		.cancelled_by = f.text[BULK_TAG_CANCELLED_BY],
		.created_wall_ms = f.number[BULK_TAG_CREATED],
		.ended_wall_ms = f.number[BULK_TAG_ENDED],
	};
	return OK;
}

static void put_business_keys(struct buf *out, const struct bulk_items *items)
{
	size_t len = 0;

	for (size_t i = 0; i < items->n; i++)
		len += items->item[i].business_key.len;
	if (len == 0)
		return;
	buf_put_u8(out, BULK_TAG_KEYS);
	buf_put_u32(out, (uint32_t)(len + items->n * sizeof(uint32_t)));
	for (size_t i = 0; i < items->n; i++)
		buf_put_bytes(out, items->item[i].business_key);
}

void bulk_items_put(struct buf *out, const struct bulk_items *items)
{
	size_t start;

	tagged_begin(out, BULK_VERSION);
	tagged_put_number(out, BULK_TAG_DRY_RUN, items->dry_run);
	buf_put_u8(out, BULK_TAG_ITEMS);
	buf_put_u32(out, 0);
	start = out->len;
	for (size_t i = 0; i < items->n; i++) {
		const struct bulk_item *item = &items->item[i];

		buf_put_u64(out, item->number);
		buf_put_u64(out, item->revision);
		buf_put_u8(out, (uint8_t)item->outcome);
		buf_put_u8(out,
			   (uint8_t)(item->has_status ? item->status + 1 : 0));
		buf_put_u8(out, (uint8_t)-item->err);
		buf_put_bytes(out, item->name);
		buf_put_bytes(out, item->detail);
	}
	if (buf_error(out) == OK)
		buf_set_u32(out, start - sizeof(uint32_t),
			    (uint32_t)(out->len - start));
	put_business_keys(out, items);
}

int bulk_items_get(struct bulk_items *items, struct bytes body)
{
	struct bulk_fields f;
	struct reader r, keys;
	int rc = get_fields(&f, body);

	if (rc != OK)
		return rc;
	items->dry_run = f.number[BULK_TAG_DRY_RUN] != 0;
	items->n = 0;
	r = reader_of(f.text[BULK_TAG_ITEMS]);
	keys = reader_of(f.text[BULK_TAG_KEYS]);
	while (reader_left(&r) > 0 && !r.failed && items->n < BULK_CHUNK_MAX) {
		struct bulk_item *item = &items->item[items->n++];
		uint8_t outcome, status;

		item->number = read_u64(&r);
		item->revision = read_u64(&r);
		outcome = read_u8(&r);
		status = read_u8(&r);
		if (outcome >= BULK_OUTCOMES)
			return E_VERSION;
		item->outcome = (enum bulk_outcome)outcome;
		item->has_status = status > 0;
		item->status = (enum gtx_status)(status > 0 ? status - 1 : 0);
		item->err = -(int)read_u8(&r);
		item->name = read_bytes(&r);
		item->detail = read_bytes(&r);
		item->business_key =
			reader_left(&keys) > 0 ? read_bytes(&keys) : BYTES("");
	}
	return reader_done(&r) && reader_done(&keys) && items->n > 0
		       ? OK
		       : E_CORRUPT;
}
