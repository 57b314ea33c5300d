#include "tc/core/parts/summary.h"

#include "base/decimal.h"
#include "base/json.h"
#include "tc/core/parts/names.h"

/* By place. */
enum { BRANCHES, BUSINESS_KEY, RESOURCES = 4, ERRORS };
static const char *const members[] = { [BRANCHES] = "branches",
				       "business_key",
				       "machine",
				       "version",
				       [RESOURCES] = "resources",
				       [ERRORS] = "last_error",
				       "rollback_reason",
				       "skipped_count",
				       "owner" };
enum { ID, MODE, STATUS, RESOURCE, TOPIC = 6, SUBSCRIBER, SQL = 9 };
static const char *const of_branch[] = {
	[ID] = "id", [MODE] = "mode", [STATUS] = "status",
	"resource",  "application",   "attempts",
	"topic",     "subscriber",    "key",
	"sql",
};

bool summary_is_short(struct bytes summary)
{
	return summary.len > 0 && summary.data[0] == '[';
}

/* ---- for who reads it ---- */

static void put_of_branch(struct json *j, uint64_t gtx, size_t place,
			  struct bytes value)
{
	const char *name = of_branch[place];

	if (place == ID)
		json_id(j, name, gtx + decimal_prefix(value));
	else if (place == MODE)
		json_text(
			j, name,
			bytes_of(branch_mode_name((int)decimal_prefix(value))));
	else if (place == STATUS)
		json_text(j, name,
			  bytes_of(branch_status_name(
				  (int)decimal_prefix(value))));
	else if (json_type(value) != JSON_NULL)
		json_raw(j, name, value);
}

static void put_branches(struct json *j, uint64_t gtx, struct bytes list)
{
	struct json_walk branches, values;
	struct bytes none, branch, value;

	json_array(j, members[BRANCHES]);
	json_walk_init(&branches, list);
	while (json_walk(&branches, &none, &branch)) {
		json_object(j, NULL);
		json_walk_init(&values, branch);
		for (size_t i = 0; i < ARRAY_LEN(of_branch) &&
				   json_walk(&values, &none, &value);
		     i++)
			put_of_branch(j, gtx, i, value);
		json_end(j);
	}
	json_end(j);
}

struct archive summary_whole(const struct archive *gtx, struct buf *room)
{
	struct archive whole = *gtx;
	struct bytes none, value;
	struct json_walk walk;
	struct json j;

	buf_clear(room);
	if (!summary_is_short(gtx->summary))
		return whole;
	json_init(&j, room);
	json_object(&j, NULL);
	json_walk_init(&walk, gtx->summary);
	for (size_t i = 0;
	     i < ARRAY_LEN(members) && json_walk(&walk, &none, &value); i++)
		if (json_type(value) == JSON_NULL)
			continue;
		else if (i == BRANCHES)
			put_branches(&j, gtx->gtx, value);
		else
			json_raw(&j, members[i], value);
	json_end(&j);
	whole.summary = buf_bytes(room);
	return whole;
}

/* ---- for filters ---- */

/* The first `n` values of an array, or those of an object's members with these names. */
static void first_values(struct bytes document, const char *const names[],
			 struct bytes values[], size_t n)
{
	struct bytes key, value;
	struct json_walk walk;

	for (size_t i = 0; i < n; i++)
		values[i] = BYTES("null");
	json_walk_init(&walk, document);
	for (size_t i = 0;
	     !walk.object && i < n && json_walk(&walk, &key, &value); i++)
		values[i] = value;
	while (walk.object && json_walk(&walk, &key, &value)) {
		key = (struct bytes){ key.data + 1, key.len - 2 };
		for (size_t i = 0; i < n; i++)
			if (bytes_equal(key, bytes_of(names[i])))
				values[i] = value;
	}
}

static struct bytes unquoted(struct bytes value, struct buf *room)
{
	if (value.data[0] != '"')
		return BYTES("");
	if (!memchr(value.data, '\\', value.len))
		return (struct bytes){ value.data + 1, value.len - 2 };
	room->len = 0; /* an error stays */
	json_get_text(room, value);
	return buf_bytes(room);
}

struct bytes summary_read(struct summary_reader *r, struct bytes summary,
			  struct buf *room)
{
	struct bytes values[ERRORS + SUMMARY_ERRORS];

	first_values(json_valid(summary) ? summary : BYTES("[]"), members,
		     values, ARRAY_LEN(values));
	r->room = room;
	json_walk_init(&r->branches, values[BRANCHES]);
	json_walk_init(&r->resources, values[RESOURCES]);
	memcpy(r->errors, values + ERRORS, sizeof r->errors);
	return unquoted(values[BUSINESS_KEY], room);
}

bool summary_next_branch(struct summary_reader *r, uint64_t *modes,
			 struct bytes *resource)
{
	struct bytes none, branch, values[SQL + 1];
	uint64_t mode = 0;

	if (!json_walk(&r->branches, &none, &branch))
		return false;
	first_values(branch, of_branch, values, ARRAY_LEN(values));
	if (json_type(values[MODE]) == JSON_NUMBER)
		mode = decimal_prefix(values[MODE]);
	else
		while (mode <= MODE_MSG &&
		       !bytes_equal(unquoted(values[MODE], r->room),
				    bytes_of(branch_mode_name((int)mode))))
			mode++;
	if (mode <= MODE_MSG)
		*modes |= UINT64_C(1) << mode;
	r->id = values[ID];
	r->status = values[STATUS];
	r->topic = values[TOPIC];
	r->subscriber = values[SUBSCRIBER];
	r->sql = values[SQL];
	*resource = unquoted(values[RESOURCE], r->room);
	return true;
}

struct bytes summary_database(struct summary_reader *r)
{
	const uint8_t *escape = memchr(r->sql.data, '\\', r->sql.len);

	/* The first escape is nearly always the tab after the name, so nothing needs decoding. */
	if (escape && escape[1] == 't')
		return (struct bytes){ r->sql.data + 1,
				       (size_t)(escape - r->sql.data - 1) };
	return match_database_of(unquoted(r->sql, r->room));
}

static bool is_to_subscriber(const struct gtx_filter *f,
			     struct summary_reader *r)
{
	struct buf *room = r->room;
	size_t topic_len;

	if (json_type(r->topic) != JSON_TEXT ||
	    json_type(r->subscriber) != JSON_TEXT || !match_any_subscriber(f))
		return false;
	room->len = 0; /* an error stays */
	json_get_text(room, r->topic);
	topic_len = room->len;
	json_get_text(room, r->subscriber);
	return topic_len > 0 &&
	       match_subscriber(f, (struct bytes){ room->data, topic_len },
				(struct bytes){ room->data + topic_len,
						room->len - topic_len });
}

bool summary_next_resource(struct summary_reader *r, struct bytes *resource)
{
	struct bytes none, value;

	if (!json_walk(&r->resources, &none, &value))
		return false;
	*resource = unquoted(value, r->room);
	return true;
}

struct bytes summary_error(struct summary_reader *r, size_t i)
{
	return unquoted(r->errors[i], r->room);
}

static uint64_t last_branch_id(struct summary_reader *r, uint64_t gtx)
{
	return json_type(r->id) == JSON_NUMBER
		       ? gtx + decimal_prefix(r->id)
		       : decimal_prefix(unquoted(r->id, r->room));
}

struct match_subject summary_subject(const struct archive *gtx,
				     struct summary_reader *r, struct buf *room)
{
	return (struct match_subject){
		.number = gtx->gtx,
		.name = gtx->name,
		.application = gtx->application,
		.business_key = summary_read(r, gtx->summary, room),
		.began_wall_ms = gtx->began_wall_ms,
	};
}

bool summary_matches(const struct gtx_filter *f, const struct archive *gtx,
		     struct buf *room)
{
	uint64_t modes = 0,
		 age_ms = gtx->ended_wall_ms > gtx->began_wall_ms
				  ? gtx->ended_wall_ms - gtx->began_wall_ms
				  : 0;
	bool on_resource = f->resource.len == 0;
	bool has_branch = f->branch == 0, has_error = f->error.len == 0;
	struct summary_reader reader;
	struct match_subject subject;
	struct bytes resource;

	if (!match_status(f, (int)gtx->status) ||
	    (f->kinds && !(f->kinds & 1u << gtx->kind % 32u)) ||
	    age_ms < f->age_ms_min || (f->age_ms_max && age_ms > f->age_ms_max))
		return false;
	subject = summary_subject(gtx, &reader, room);
	if (!match_filter(f, &subject))
		return false;
	while ((f->modes || !on_resource || !has_branch) &&
	       summary_next_branch(&reader, &modes, &resource)) {
		on_resource = on_resource || match_resource(f, resource) ||
			      match_resource(f, summary_database(&reader)) ||
			      is_to_subscriber(f, &reader);
		has_branch = has_branch ||
			     last_branch_id(&reader, gtx->gtx) == f->branch;
	}
	while (!on_resource && summary_next_resource(&reader, &resource))
		on_resource = match_resource(f, resource);
	for (size_t i = 0; !has_error && i < SUMMARY_ERRORS; i++)
		has_error = match_error(f, summary_error(&reader, i));
	return on_resource && has_branch && has_error &&
	       (!f->modes || (f->modes & modes));
}

/* ---- as SQL: an object without its members that are null ---- */

static void put_object(struct buf *out, const char *const names[], size_t n,
		       void (*put)(struct buf *out, size_t place))
{
	buf_put_text(out, "json_patch('{}', json_object(");
	for (size_t i = 0; i < n; i++) {
		buf_printf(out, "%s'%s', ", i > 0 ? ", " : "", names[i]);
		put(out, i);
	}
	buf_put_text(out, "))");
}

static void put_branch_sql(struct buf *out, size_t place)
{
	char value[] = "json_extract(b.value, '$[0]')";

	*strchr(value, '0') = (char)('0' + place);
	if (place == ID)
		buf_printf(out, "CAST(gtx + %s AS TEXT)", value);
	else if (place == MODE)
		names_put_sql(out, value, branch_mode_name, MODE_MSG + 1);
	else if (place == STATUS)
		names_put_sql(out, value, branch_status_name, BRANCH_STATUSES);
	else
		buf_put_text(out, value);
}

static void put_sql(struct buf *out, size_t place)
{
	if (place != BRANCHES) {
		buf_printf(out, "json_extract(summary, '$[%zu]')", place);
		return;
	}
	buf_put_text(out, "json(nullif((SELECT json_group_array(");
	put_object(out, of_branch, ARRAY_LEN(of_branch), put_branch_sql);
	buf_put_text(out, ") FROM json_each(summary, '$[0]') AS b "
			  "WHERE b.type = 'array'), '[]'))");
}

void summary_put_sql(struct buf *out)
{
	buf_put_text(out, "CASE WHEN summary LIKE '[%' THEN ");
	put_object(out, members, RESOURCES, put_sql);
	buf_put_text(out, " ELSE summary END");
}
