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

static bool is_absent(const cJSON *row, const char *state)
{
	return bytes_equal(json_string(row, state), BYTES("absent"));
}

static const char *const heads[] = { "COLUMN", "TYPE",    "BEFORE",
				     "AFTER",  "CURRENT", "NEW VALUE" };

/* `row` is the report's. */
static void put_states(struct table *t, const cJSON *row, const cJSON *column)
{
	static const char *const states[] = { "before", "after", "now" };

	table_cell(t, json_string(column, "name"));
	table_cell(t, json_string(column, "type"));
	for (size_t i = 0; i < ARRAY_LEN(states); i++)
		difference_cell(t, is_absent(row, states[i])
					   ? NULL
					   : json_member(column, states[i]));
}

static void print_reported_columns(struct cli *c, const cJSON *row)
{
	const cJSON *back = json_member(row, "back"), *column;
	struct table t;

	table_init(&t, c, heads, ARRAY_LEN(heads) - !cJSON_IsObject(back));
	t.indent = 4;
	cJSON_ArrayForEach(column, json_member(row, "columns"))
	{
		put_states(&t, row, column);
		if (member_named(back, column))
			difference_cell(&t, member_named(back, column));
		else if (cJSON_IsObject(back))
			table_cell(&t, BYTES("(kept)"));
	}
	if (t.n_cells > 0)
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

static void print_row_head(struct cli *c, const cJSON *row)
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

static void print_read_time(struct cli *c, const cJSON *report)
{
	put_member(&c->out, "  CURRENT was read at ", report, "read_at");
	if (json_string(report, "read_at").len > 0)
		buf_put_char(&c->out, '\n');
}

void print_difference(struct cli *c, const cJSON *detail)
{
	const cJSON *rows = json_member(detail, "rows"), *row;
	uint64_t shown = 0, dirty = difference_count(detail);

	if (!cJSON_IsArray(rows)) {
		print_unknown(c, detail);
		return;
	}
	cJSON_ArrayForEach(row, rows)
	{
		print_row_head(c, row);
		print_reported_columns(c, row);
		shown++;
	}
	if (dirty > shown)
		buf_printf(&c->out, "  … and %llu more dirty rows\n",
			   (unsigned long long)(dirty - shown));
	print_read_time(c, detail);
}

/* ---- a resolution's preview ---- */

static bool text_is(const cJSON *object, const char *name, const char *text)
{
	return bytes_equal(json_string(object, name), bytes_of(text));
}

static void put_safe_value(struct buf *out, const cJSON *value)
{
	struct buf text;

	buf_init(&text, out->mem);
	put_value(&text, value);
	put_safe(out, buf_bytes(&text));
	buf_fini(&text);
}

static void print_omitted(struct buf *out, const cJSON *object,
			  const char *name, const char *what)
{
	if (json_count(object, name) > 0)
		buf_printf(out, "  … and %llu more %s\n",
			   (unsigned long long)json_count(object, name), what);
}

static void print_restored_row(struct buf *out, const cJSON *row)
{
	const char *between = ": ";
	const cJSON *column;

	put_member(out, "  ", row, "table");
	buf_put_text(out, " (");
	put_key(out, json_member(row, "key"));
	buf_put_text(out, text_is(row, "action", "delete") ? ") is deleted"
			  : text_is(row, "action", "insert")
				  ? ") is inserted again"
				  : ") is restored");
	cJSON_ArrayForEach(column, json_member(row, "columns"))
	{
		put_member(out, between, column, "name");
		buf_put_char(out, ' ');
		put_safe_value(out, json_member(column, "now"));
		buf_put_text(out, " -> ");
		put_safe_value(out, json_member(column, "new"));
		between = ", ";
	}
	buf_put_char(out, '\n');
}

static void print_other_branch(struct buf *out, const cJSON *branch)
{
	const bool pending = text_is(branch, "state", "pending");
	const char *between = ": ";
	bool same_row = false;
	const cJSON *row;

	put_member(out, "  branch ", branch, "id");
	put_member(out, ", ", branch, "mode");
	put_member(out, " on ", branch,
		   json_member(branch, "database") ? "database" : "resource");
	buf_put_text(
		out,
		text_is(branch, "state", "done") ? ", is already rolled back"
		: !pending ? ", was force-completed, and is not rolled back"
		: json_flag(branch, "included")
			? ", is rolled back together with this one, and its rows are listed here"
			: ", is rolled back too");
	cJSON_ArrayForEach(row, json_member(branch, "rows"))
	{
		put_member(out, between, row, "key");
		buf_put_text(out, json_flag(row, "same_row") ? " (the same row)"
							     : "");
		same_row |= json_flag(row, "same_row");
		between = ", ";
	}
	if (json_count(branch, "omitted") > 0)
		buf_printf(out, ", and %llu more",
			   (unsigned long long)json_count(branch, "omitted"));
	buf_put_char(out, '\n');
	if (same_row && pending)
		buf_put_text(
			out,
			"    it then changes the same row again or finds it dirty, so the values shown here may not be final\n");
}

static void print_rest(struct cli *c, const cJSON *rest)
{
	struct buf *out = &c->out;
	const cJSON *item;

	paint(c, PAINT_BOLD);
	buf_put_text(out, "the rest of the transaction is still rolled back:");
	paint(c, PAINT_PLAIN);
	buf_put_char(out, '\n');
	cJSON_ArrayForEach(item, json_member(rest, "rows"))
		print_restored_row(out, item);
	if (!json_flag(rest, "known"))
		buf_put_text(
			out,
			"  every other row of this branch is restored; its agent has not listed them\n");
	else if (cJSON_GetArraySize(json_member(rest, "rows")) == 0 &&
		 json_count(rest, "omitted") == 0)
		buf_put_text(out,
			     "  this branch has no other row to restore\n");
	cJSON_ArrayForEach(item, json_member(rest, "locks"))
	{
		buf_put_text(out, "  the branch has locked ");
		put_safe_value(out, item);
		buf_put_char(out, '\n');
	}
	print_omitted(out, rest, "omitted", "rows of this branch");
	cJSON_ArrayForEach(item, json_member(rest, "branches"))
		print_other_branch(out, item);
	print_omitted(out, rest, "branches_omitted", "branches");
}

static void print_resolved_row(struct cli *c, const cJSON *reported,
			       const cJSON *row)
{
	const bool remains = !text_is(row, "action", "delete") &&
			     !text_is(row, "action", "absent");
	const cJSON *column;
	struct table t;

	print_row_head(c, reported);
	table_init(&t, c, heads, ARRAY_LEN(heads) - !remains);
	t.indent = 4;
	cJSON_ArrayForEach(column, json_member(row, "columns"))
	{
		put_states(&t, reported, column);
		if (!remains)
			continue;
		if (text_is(column, "source", "default"))
			table_cell(&t, BYTES("(default)"));
		else if (text_is(column, "source", "kept") &&
			 text_is(row, "action", "update"))
			table_cell(&t, BYTES("(kept)"));
		else
			difference_cell(&t, json_member(column, "new"));
	}
	if (t.n_cells > 0)
		table_print(&t);
	cJSON_ArrayForEach(column, json_member(row, "columns"))
	{
		if (json_flag(row, "recomputed") &&
		    json_member(column, "change")) {
			put_member(&c->out, "    the revert adds ", column,
				   "change");
			put_member(&c->out, " to ", column, "name");
			buf_put_text(&c->out,
				     ", whatever its value is by then\n");
		}
		if (json_flag(column, "unchecked")) {
			put_member(&c->out, "    only the database can check ",
				   column, "name");
			buf_put_text(
				&c->out,
				"; unless it is stored as typed, nothing is written\n");
		}
	}
	buf_put_text(&c->out, text_is(row, "action", "absent")
				      ? "    the row stays absent\n"
			      : text_is(row, "action", "delete")
				      ? "    the row will be deleted\n"
			      : text_is(row, "action", "insert")
				      ? "    the row will be inserted\n"
				      : "");
}

void print_preview(struct cli *c, const cJSON *detail, const cJSON *preview)
{
	const cJSON *rows = json_member(preview, "rows"), *row;
	int i = 0;

	print_rest(c, json_member(preview, "rest"));
	if (cJSON_GetArraySize(rows) == 0)
		return;
	buf_put_text(&c->out,
		     "the resolution decides only these dirty rows:\n");
	cJSON_ArrayForEach(row, rows)
	{
		print_resolved_row(
			c, cJSON_GetArrayItem(json_member(detail, "rows"), i++),
			row);
	}
	print_omitted(&c->out, preview, "unlisted",
		      text_is(preview, "unlisted_action", "keep")
			      ? "dirty rows, which are kept"
		      : text_is(preview, "unlisted_action", "undo")
			      ? "dirty rows, which get their before images"
			      : "dirty rows");
	print_read_time(c, preview);
}
