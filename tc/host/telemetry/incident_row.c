#include "tc/host/telemetry/incident_row.h"

#include "base/credential.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/tagged.h"
#include "tc/core/parts/record.h"

#define INCIDENT_ROWS (UINT64_C(3) << 60)
#define ROW_VERSION   1

enum incident_tag {
	INCIDENT_SINCE = 1, /* `treaty store dump` shows tag 1 as the value */
	INCIDENT_KIND,
	INCIDENT_ID,
	INCIDENT_SALT,
	INCIDENT_OPENED,
	INCIDENT_RESOLVED_AT,
	INCIDENT_TOLD,
	INCIDENT_PEAK,
	INCIDENT_LATE_ROW,
	INCIDENT_NUMBERS, /* the tags below are numbers; this one is unused */
	INCIDENT_RESOURCE,
	INCIDENT_ERROR,
};

bool incident_row_is(const struct row *row)
{
	return row->table == ROW_META && row->id >= INCIDENT_ROWS &&
	       row->id < META_HOLD;
}

bool incident_row_is_late(const struct row *row)
{
	return row->table == ROW_META && row->id > META_HOLD;
}

uint64_t incident_row_id(const struct incident *incident)
{
	return hash_u64(incident->id, incident->opened_wall_ms) >> 4 |
	       INCIDENT_ROWS;
}

/* Alerts show this id, so it must not depend on a password in the name. */
uint64_t incident_row_late_id(struct bytes resource)
{
	struct credential_walk w = { .text = resource };
	struct bytes piece;
	uint64_t hash = 0;

	while (credential_next(&w, &piece))
		hash = hash_bytes(hash, piece);
	return hash >> 2 | META_HOLD;
}

uint64_t incident_row_backlog_id(struct bytes target)
{
	return hash_bytes(1, target) >> 2 | META_HOLD;
}

int incident_row_read(struct incident *out, uint64_t *salt,
		      const struct row *row)
{
	uint64_t numbers[INCIDENT_NUMBERS] = { 0 };
	struct reader r;
	struct tagged t;
	int rc = tagged_open(&r, row->body, ROW_VERSION);

	if (rc != OK)
		return rc;
	while (tagged_next(&r, &t)) {
		if (t.tag == INCIDENT_RESOURCE)
			buf_put(&out->resource, t.bytes);
		else if (t.tag == INCIDENT_ERROR)
			buf_put(&out->shown.error, t.bytes);
		else if (t.tag < INCIDENT_NUMBERS &&
			 !tagged_number(&t, UINT64_MAX, &numbers[t.tag]))
			return E_CORRUPT;
	}
	if (r.failed)
		return E_CORRUPT;
	if (numbers[INCIDENT_KIND] >= CAUSE_KINDS)
		return E_VERSION;
	out->row = row->id;
	out->id = numbers[INCIDENT_ID];
	out->kind = (enum cause_kind)numbers[INCIDENT_KIND];
	out->since_wall_ms = numbers[INCIDENT_SINCE];
	out->opened_wall_ms = numbers[INCIDENT_OPENED];
	out->resolved_wall_ms = numbers[INCIDENT_RESOLVED_AT];
	out->state = out->resolved_wall_ms ? INCIDENT_RESOLVED : INCIDENT_OPEN;
	out->told = numbers[INCIDENT_TOLD] != 0;
	out->peak = (size_t)numbers[INCIDENT_PEAK];
	out->late_row = numbers[INCIDENT_LATE_ROW];
	/* A row that only waits for the webhook may be from before a new salt. */
	if (out->state == INCIDENT_OPEN)
		*salt = numbers[INCIDENT_SALT];
	rc = buf_error(&out->resource);
	return rc == OK ? buf_error(&out->shown.error) : rc;
}

static void keep_meta_row(const struct incidents *all, uint64_t id,
			  struct buf *body)
{
	const struct effect put = {
		.type = FX_PUT,
		.forced = true,
		.row = { .table = ROW_META, .id = id, .body = buf_bytes(body) }
	};

	if (buf_error(body) == OK)
		(void)all->port->keep(all->port->ctx, &put, 1);
	else
		LOG_WARN("out of memory: an incident is not stored, and may be "
			 "announced again after a restart",
			 LOG_U("row", id));
	buf_fini(body);
}

void incident_row_put(const struct incidents *all,
		      const struct incident *incident)
{
	struct buf body;

	buf_init(&body, all->mem);
	tagged_begin(&body, ROW_VERSION);
	tagged_put_number(&body, INCIDENT_SINCE, incident->since_wall_ms);
	tagged_put_number(&body, INCIDENT_KIND, incident->kind);
	tagged_put_number(&body, INCIDENT_ID, incident->id);
	tagged_put_number(&body, INCIDENT_SALT, all->salt);
	tagged_put_number(&body, INCIDENT_OPENED, incident->opened_wall_ms);
	tagged_put_number(&body, INCIDENT_RESOLVED_AT,
			  incident->resolved_wall_ms);
	tagged_put_number(&body, INCIDENT_TOLD, incident->told);
	tagged_put_number(&body, INCIDENT_PEAK, incident->peak);
	tagged_put_number(&body, INCIDENT_LATE_ROW, incident->late_row);
	tagged_put_bytes(&body, INCIDENT_RESOURCE,
			 buf_bytes(&incident->resource));
	tagged_put_bytes(&body, INCIDENT_ERROR,
			 buf_bytes(&incident->shown.error));
	keep_meta_row(all, incident->row, &body);
}

void incident_row_put_late(const struct incidents *all,
			   const struct incident *incident)
{
	struct buf body;

	buf_init(&body, all->mem);
	record_put_number(&body, incident->since_wall_ms);
	keep_meta_row(all, incident->late_row, &body);
}

/* It is forced, or a restart would announce the end of an incident again. */
void incident_row_delete(const struct incidents *all, uint64_t id)
{
	const struct effect gone = { .type = FX_DELETE,
				     .forced = true,
				     .row = { .table = ROW_META, .id = id } };

	(void)all->port->keep(all->port->ctx, &gone, 1);
}
