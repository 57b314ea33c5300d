#include "tc/cli/command/operator/difference.h"

#include "tc/cli/say.h"

#include <stdlib.h>

#define VALUE_MAX 400 /* bytes of one value that are shown */

/* As undo/image.h writes values: null, a string, {"base64"}, {"type","text"},
 * {"text","stored"} */
static void put_value(struct buf *out, const cJSON *value)
{
	struct bytes text = bytes_of(cJSON_GetStringValue(value));
	size_t len = text.len;

	if (!value) {
		buf_put_char(out, '-');
		return;
	}
	if (cJSON_IsNull(value)) {
		buf_put_text(out, "NULL");
		return;
	}
	if (json_member(value, "base64")) {
		text = json_string(value, "base64");
		len = text.len;
		buf_put_text(out, "base64:");
	} else if (json_member(value, "text")) {
		struct bytes note = json_string(
			value,
			json_member(value, "stored") ? "stored" : "type");
		bool cut = note.len > VALUE_MAX;

		buf_put_char(out, '(');
		buf_put(out, (struct bytes){ note.data,
					     cut ? VALUE_MAX : note.len });
		buf_put_text(out, cut ? "\xe2\x80\xa6) " : ") ");
		text = json_string(value, "text");
		len = text.len;
	}
	if (text.len > VALUE_MAX)
		text.len = VALUE_MAX;
	buf_put(out, text);
	if (len > VALUE_MAX)
		buf_printf(out, "\xe2\x80\xa6 (%zu bytes)", len);
}

/* The value for this column; NULL: it stays as it is. */
static const cJSON *member_named(const cJSON *back, const cJSON *column)
{
	struct bytes name = json_string(column, "name");
	const cJSON *value;

	cJSON_ArrayForEach(value, back)
	{
		if (bytes_equal(bytes_of(value->string), name))
			return value;
	}
	return NULL;
}

void difference_cell(struct table *t, const cJSON *value)
{
	struct buf text;

	buf_init(&text, &t->cli->arena.as_mem);
	put_value(&text, value);
	table_cell(t, buf_bytes(&text));
}

/* What a resolution does to one dirty row. */
struct effect {
	const char *state; /* "before" or "now": the row gets that state, */
	const cJSON *
		values; /* or these values. With neither, there is no NEW VALUE */
	const char *remark; /* or NULL */
};

static bool is_absent(const cJSON *row, const char *state)
{
	return bytes_equal(json_string(row, state), BYTES("absent"));
}

static bool is_outdated(const cJSON *decision, const cJSON *reported)
{
	return json_member(decision, "seen") && json_member(reported, "seen") &&
	       !bytes_equal(json_string(decision, "seen"),
			    json_string(reported, "seen"));
}

static struct effect effect_of(const cJSON *resolution, const cJSON *detail,
			       const cJSON *row)
{
	const cJSON *decision = resolution, *entry, *values;
	struct effect e = { 0 };
	struct bytes choice;

	cJSON_ArrayForEach(entry, json_member(resolution, "rows"))
	{
		if (bytes_equal(json_string(entry, "table"),
				json_string(row, "table")) &&
		    cJSON_Compare(json_member(entry, "key"),
				  json_member(row, "key"), true))
			decision = entry;
	}
	choice = json_string(decision, "choice");
	values = bytes_equal(choice, BYTES("values"))
			 ? json_member(decision, "values")
			 : NULL;
	if (is_outdated(resolution, detail) ||
	    (decision != resolution && is_outdated(decision, row)))
		e.remark =
			"\"seen\" is not that of this report, so the row stays dirty";
	else if (bytes_equal(choice, BYTES("keep")))
		e.state = "now";
	else if (bytes_equal(choice, BYTES("undo")))
		e.state = "before";
	else if (cJSON_IsObject(values))
		e.values = values;
	else if (!cJSON_IsNull(values))
		e.remark =
			"the resolution has no choice for this row, so it stays dirty";
	if (e.remark)
		return e;
	if (cJSON_IsNull(values) || (e.state && is_absent(row, e.state)))
		return (struct effect){
			.remark = is_absent(row, "now")
					  ? "the row stays absent"
					  : "the row will be deleted"
		};
	if (is_absent(row, "now"))
		e.remark = "the row will be inserted";
	return e;
}

static bool lists_column(const cJSON *columns, const char *name)
{
	const cJSON *column;

	cJSON_ArrayForEach(column, columns)
	{
		if (bytes_equal(json_string(column, "name"), bytes_of(name)))
			return true;
	}
	return false;
}

static void print_columns(struct cli *c, const cJSON *row,
			  const struct effect *e)
{
	static const char *const heads[] = { "COLUMN", "TYPE",    "BEFORE",
					     "AFTER",  "CURRENT", "NEW VALUE" };
	const cJSON *columns = json_member(row, "columns"), *column, *value;
	struct table t;

	if (cJSON_GetArraySize(columns) + cJSON_GetArraySize(e->values) == 0)
		return;
	table_init(&t, c, heads, ARRAY_LEN(heads) - (!e->state && !e->values));
	t.indent = 4;
	cJSON_ArrayForEach(column, columns)
	{
		table_cell(&t, json_string(column, "name"));
		table_cell(&t, json_string(column, "type"));
		difference_cell(&t, json_member(column, "before"));
		difference_cell(&t, json_member(column, "after"));
		difference_cell(&t, json_member(column, "now"));
		if (e->state)
			difference_cell(&t, json_member(column, e->state));
		else if (member_named(e->values, column))
			difference_cell(&t, member_named(e->values, column));
		else if (e->values)
			table_cell(&t, is_absent(row, "now")
					       ? BYTES("(not given)")
					       : BYTES("(kept)"));
	}
	/* The report leaves out the columns that nobody has changed. */
	cJSON_ArrayForEach(value, e->values)
	{
		if (lists_column(columns, value->string))
			continue;
		table_cell(&t, bytes_of(value->string));
		for (size_t i = 2; i < ARRAY_LEN(heads); i++)
			difference_cell(&t, NULL);
		difference_cell(&t, value);
	}
	table_print(&t);
}

static void put_key(struct buf *out, const cJSON *key)
{
	const char *between = "";
	const cJSON *part;

	cJSON_ArrayForEach(part, key)
	{
		struct buf value;

		buf_init(&value, out->mem);
		put_value(&value, part);
		buf_put_text(out, between);
		put_safe(out, bytes_of(part->string));
		buf_put_text(out, " = ");
		put_safe(out, buf_bytes(&value));
		between = ", ";
		buf_fini(&value);
	}
}

void difference_cell_key(struct table *t, const cJSON *key)
{
	struct buf text;

	buf_init(&text, &t->cli->arena.as_mem);
	put_key(&text, key);
	table_cell(t, buf_bytes(&text));
}

static void put_member(struct buf *out, const char *before, const cJSON *row,
		       const char *name)
{
	struct bytes text = json_string(row, name);

	if (text.len == 0)
		return;
	buf_put_text(out, before);
	put_safe(out, text);
}

static void print_row(struct cli *c, const cJSON *row, struct effect effect)
{
	struct buf *out = &c->out;

	buf_put_text(out, "  ");
	paint(c, PAINT_BOLD);
	put_safe(out, json_string(row, "table"));
	paint(c, PAINT_PLAIN);
	buf_put_text(out, " (");
	put_key(out, json_member(row, "key"));
	buf_put_char(out, ')');
	if (bytes_equal(json_string(row, "before"), BYTES("absent")))
		buf_put_text(out, ", inserted by the branch");
	if (bytes_equal(json_string(row, "after"), BYTES("absent")))
		buf_put_text(out, ", deleted by the branch");
	if (bytes_equal(json_string(row, "now"), BYTES("absent")))
		buf_put_text(out, ", no longer exists");
	buf_put_char(out, '\n');
	if (json_string(row, "reason").len > 0)
		put_member(out, "    ", row, "reason");
	if (json_string(row, "reason").len > 0)
		buf_put_char(out, '\n');
	print_columns(c, row, &effect);
	if (effect.remark)
		buf_printf(out, "    %s\n", effect.remark);
}

/* Of another make: as it came. */
static void print_unknown(struct cli *c, const cJSON *detail)
{
	char *text = cJSON_PrintUnformatted(detail);

	buf_put_text(&c->out, "  ");
	put_safe(&c->out, bytes_of(text));
	buf_put_char(&c->out, '\n');
	cJSON_free(text);
}

uint64_t difference_count(const cJSON *detail)
{
	const char *text = cJSON_GetStringValue(json_member(detail, "dirty"));

	return text ? strtoull(text, NULL, 10) : json_count(detail, "dirty");
}

bool can_give_back(const cJSON *detail)
{
	const cJSON *rows = json_member(detail, "rows"), *row;

	if (!cJSON_IsArray(rows) || cJSON_GetArraySize(rows) == 0 ||
	    difference_count(detail) > (uint64_t)cJSON_GetArraySize(rows))
		return false;
	cJSON_ArrayForEach(row, rows)
	{
		if (!cJSON_IsObject(json_member(row, "back")) ||
		    !json_member(row, "seen"))
			return false;
	}
	return true;
}

bool can_give_back_columns(const cJSON *detail)
{
	const cJSON *rows = json_member(detail, "rows"), *row, *value;
	bool computed = false;

	cJSON_ArrayForEach(row, rows)
	{
		const cJSON *values = json_member(row, "back");

		if (!cJSON_IsObject(values))
			values = json_member(row, "back_numeric");
		if (!values)
			return false;
		cJSON_ArrayForEach(value, values) computed |=
			!cJSON_IsFalse(value);
	}
	return computed &&
	       difference_count(detail) <= (uint64_t)cJSON_GetArraySize(rows);
}

void print_difference(struct cli *c, const cJSON *detail)
{
	print_preview(c, detail, NULL);
}

void print_preview(struct cli *c, const cJSON *detail, const cJSON *resolution)
{
	const cJSON *rows = json_member(detail, "rows"), *row;
	uint64_t shown = 0, dirty = difference_count(detail);

	if (!cJSON_IsArray(rows)) {
		print_unknown(c, detail);
		return;
	}
	cJSON_ArrayForEach(row, rows)
	{
		const cJSON *back = json_member(row, "back");

		print_row(c, row,
			  resolution ? effect_of(resolution, detail, row)
				     : (struct effect){
					       .values = cJSON_IsObject(back)
								 ? back
								 : NULL });
		shown++;
	}
	if (dirty > shown)
		buf_printf(&c->out, "  … and %llu more dirty rows\n",
			   (unsigned long long)(dirty - shown));
}
