#include "undo/repair/preview.h"

#include "base/hash.h"
#include "base/json.h"
#include "base/map.h"
#include "base/status.h"
#include "base/wire/capture.h"
#include "undo/decimal.h"
#include "undo/json.h"
#include "undo/repair/typed_value.h"

#define BRANCHES_MAX 20 /* other branches that are listed */
#define LOCKS_MAX    10 /* rows that are listed for each */

struct previewer {
	const struct preview_input *in;
	struct preview *out;
	struct arena *arena;
	struct json json;
	const cJSON *branch, *resolution;
};

/* ---- JSON ---- */

static const cJSON *member(const cJSON *object, const char *name)
{
	return cJSON_GetObjectItemCaseSensitive(object, name);
}

static struct bytes text_of(const cJSON *object, const char *name)
{
	return bytes_of(cJSON_GetStringValue(member(object, name)));
}

static bool text_is(const cJSON *object, const char *name, const char *text)
{
	return bytes_equal(text_of(object, name), bytes_of(text));
}

static bool is_same(const cJSON *a, const cJSON *b)
{
	return cJSON_Compare(a, b, true);
}

/* A report writes its counts as strings. */
static size_t count_of(const cJSON *object, const char *name)
{
	const struct bytes text = text_of(object, name);
	size_t n = 0;

	for (size_t i = 0; i < text.len && i < 9; i++)
		n = n * 10 + (size_t)(text.data[i] & 0x0f);
	return n;
}

/* Writes nothing for NULL. */
static void put_node(struct json *j, const char *key, const cJSON *node)
{
	char *text = node ? cJSON_PrintUnformatted(node) : NULL;

	if (text)
		json_raw(j, key, bytes_of(text));
	else if (node)
		j->out->error = E_NOMEM;
	cJSON_free(text);
}

static void copy_member(struct json *j, const cJSON *object, const char *name)
{
	put_node(j, name, member(object, name));
}

static const cJSON *find_by(const cJSON *list, const char *name,
			    struct bytes text)
{
	const cJSON *item;

	cJSON_ArrayForEach(item, list)
	{
		if (bytes_equal(text_of(item, name), text))
			return item;
	}
	return NULL;
}

static bool is_same_row(const cJSON *a, const cJSON *b)
{
	return is_same(member(a, "table"), member(b, "table")) &&
	       is_same(member(a, "key"), member(b, "key"));
}

/* ---- the rest of the transaction ---- */

static bool is_captured(const cJSON *branch)
{
	return bytes_has_prefix(text_of(branch, "application_data"),
				BYTES(CAPTURE_DATA_PREFIX));
}

static bool is_on_same_resource(const cJSON *a, const cJSON *b)
{
	return is_same(member(a, "resource"), member(b, "resource"));
}

/* The only lock key of a captured branch names no row. */
static const cJSON *locks_of(const cJSON *branch)
{
	return is_captured(branch) ? NULL : member(branch, "lock_keys");
}

struct own_lock {
	struct map_node node;
	struct bytes key;
};

static int index_locks(struct previewer *p, struct map *index)
{
	const cJSON *key;

	if (map_init(index, &p->arena->as_mem) != OK)
		return E_NOMEM;
	cJSON_ArrayForEach(key, locks_of(p->branch))
	{
		struct own_lock *lock = arena_alloc(p->arena, sizeof *lock);

		if (!lock)
			return E_NOMEM;
		lock->key = bytes_of(cJSON_GetStringValue(key));
		map_insert(index, &lock->node, hash_bytes(0, lock->key));
	}
	return OK;
}

static bool is_own_lock(const struct map *index, struct bytes key)
{
	for (struct map_node *n = map_find(index, hash_bytes(0, key)); n;
	     n = map_find_next(n))
		if (bytes_equal(CONTAINER_OF(n, struct own_lock, node)->key,
				key))
			return true;
	return false;
}

static bool shares_row(const struct previewer *p, const struct map *own,
		       const cJSON *branch, const cJSON *key)
{
	return is_on_same_resource(branch, p->branch) &&
	       is_own_lock(own, bytes_of(cJSON_GetStringValue(key)));
}

static bool shares_any_row(const struct previewer *p, const struct map *own,
			   const cJSON *branch)
{
	const cJSON *key;

	cJSON_ArrayForEach(key, locks_of(branch))
	{
		if (shares_row(p, own, branch, key))
			return true;
	}
	return false;
}

static void put_other_branch(struct previewer *p, const struct map *own,
			     const cJSON *branch)
{
	const bool done = text_is(branch, "status",
				  branch_status_name(BRANCH_ROLLBACKED));
	struct json *j = &p->json;
	const cJSON *key;
	size_t n = 0;

	json_object(j, NULL);
	copy_member(j, branch, "id");
	copy_member(j, branch, "mode");
	copy_member(j, branch, "resource");
	copy_member(j, branch, "database");
	json_text(j, "state",
		  cJSON_IsTrue(member(branch, "given_up"))
			  ? BYTES("force_completed")
		  : done ? BYTES("done")
			 : BYTES("pending"));
	json_array(j, "rows");
	for (int shared = 1; shared >= 0; shared--)
		cJSON_ArrayForEach(key, locks_of(branch))
		{
			if (shares_row(p, own, branch, key) != shared ||
			    n++ >= LOCKS_MAX)
				continue;
			json_object(j, NULL);
			put_node(j, "key", key);
			json_bool(j, "same_row", shared);
			json_end(j);
		}
	json_end(j);
	json_number(j, "omitted", n > LOCKS_MAX ? n - LOCKS_MAX : 0);
	json_bool(j, "included",
		  is_captured(branch) && is_captured(p->branch) &&
			  is_on_same_resource(branch, p->branch));
	json_end(j);
}

static int put_rest(struct previewer *p)
{
	const cJSON *restored = member(p->in->report, "restored"), *item;
	const size_t listed =
		(size_t)cJSON_GetArraySize(member(restored, "rows"));
	struct json *j = &p->json;
	const cJSON *locks = restored ? NULL : locks_of(p->branch);
	struct map own;
	size_t n = 0;

	if (index_locks(p, &own) != OK)
		return E_NOMEM;
	json_object(j, "rest");
	json_bool(j, "known", restored != NULL);
	json_array(j, "rows");
	cJSON_ArrayForEach(item, member(restored, "rows"))
		put_node(j, NULL, item);
	json_end(j);
	json_array(j, "locks");
	cJSON_ArrayForEach(item, locks)
	{
		if (n++ < LOCKS_MAX)
			put_node(j, NULL, item);
	}
	json_end(j);
	json_number(j, "omitted",
		    count_of(restored, "count") > listed
			    ? count_of(restored, "count") - listed
		    : n > LOCKS_MAX ? n - LOCKS_MAX
				    : 0);
	n = 0;
	json_array(j, "branches");
	for (int shared = 1; shared >= 0; shared--)
		cJSON_ArrayForEach(item, p->in->branches)
		{
			if (item != p->branch &&
			    shares_any_row(p, &own, item) == shared &&
			    n++ < BRANCHES_MAX)
				put_other_branch(p, &own, item);
		}
	json_end(j);
	json_number(j, "branches_omitted",
		    n > BRANCHES_MAX ? n - BRANCHES_MAX : 0);
	json_end(j);
	return OK;
}

/* ---- typed values ---- */

static enum dialect dialect_of(const cJSON *report)
{
	return text_is(report, "dialect", "postgresql") ? DIALECT_POSTGRES
	       : text_is(report, "dialect", "mysql")    ? DIALECT_MYSQL
	       : text_is(report, "dialect", "sqlite")   ? DIALECT_SQLITE
							: 0;
}

static bool is_absent(const cJSON *row, const char *state)
{
	return text_is(row, state, "absent");
}

/* The report's value of a column in that state; NULL if there was no row. */
static const cJSON *value_in(const cJSON *row, const cJSON *column,
			     const char *state)
{
	return is_absent(row, state) ? NULL : member(column, state);
}

static const cJSON *describe_table(const struct previewer *p, const cJSON *row)
{
	return member(member(p->in->report, "tables"),
		      cJSON_GetStringValue(member(row, "table")));
}

/* `row` is the report's, or NULL for an unlisted one. `given` is a member of entry's "values".
 * Sets *c and *v for a message. E_NOMEM leaves p->out->why with that error. */
static enum typed_verdict judge_given(struct previewer *p, const cJSON *entry,
				      const cJSON *row, const cJSON *given,
				      struct column *c, struct value *v)
{
	const cJSON *table = describe_table(p, entry),
		    *about = member(table, given->string);
	const cJSON *listed = find_by(member(row, "columns"), "name",
				      bytes_of(given->string));
	const cJSON *in_key = member(member(entry, "key"), given->string);
	const enum value_type class =
		member(given, "base64") ? VALUE_BYTES : VALUE_TEXT;
	const int rc = json_get_value(given, class, p->arena, v);
	enum typed_verdict verdict;

	*c = (struct column){ .name = bytes_of(given->string),
			      .type = text_of(about ? about : listed, "type"),
			      .nullable = !cJSON_IsFalse(
				      member(about, "nullable")) };
	if (rc == E_NOMEM)
		p->out->why.error = rc;
	if (rc != OK) {
		*v = (struct value){ VALUE_TEXT, BYTES("…") };
		return TYPED_NOT_TEXT;
	}
	if (in_key)
		return is_same(in_key, given) ? TYPED_HOLDS
					      : TYPED_NOT_WRITABLE;
	if (table && !about)
		return TYPED_NO_COLUMN;
	if (cJSON_IsTrue(member(about, "generated")))
		return TYPED_NOT_WRITABLE;
	/* The column has held these, or the agent has computed them. */
	if (is_same(given, value_in(row, listed, "before")) ||
	    is_same(given, value_in(row, listed, "after")) ||
	    is_same(given, value_in(row, listed, "now")) ||
	    is_same(given, member(member(row, "back"), given->string)))
		return TYPED_HOLDS;
	verdict = typed_judge(dialect_of(p->in->report), c, *v);
	/* Release 0.9.0 reports no "restored", and stores what a lax sql_mode makes of a value. */
	return verdict == TYPED_UNCHECKED && member(p->in->report, "rows") &&
			       !member(p->in->report, "restored")
		       ? TYPED_OLD_AGENT
		       : verdict;
}

static const cJSON *values_of(const cJSON *entry)
{
	return text_is(entry, "choice", "values") ? member(entry, "values")
						  : NULL;
}

static int check_values(struct previewer *p, const cJSON *entry,
			const cJSON *row)
{
	const cJSON *values = values_of(entry), *given;
	struct json j;

	if (!cJSON_IsObject(values))
		return OK;
	cJSON_ArrayForEach(given, values)
	{
		struct column c;
		struct value v;
		const enum typed_verdict verdict =
			judge_given(p, entry, row, given, &c, &v);

		if (verdict <= TYPED_UNCHECKED)
			continue;
		typed_put_refusal(&p->out->why, text_of(entry, "table"), &c, v,
				  verdict);
		json_init(&j, &p->out->refused);
		json_object(&j, NULL);
		copy_member(&j, entry, "table");
		copy_member(&j, entry, "key");
		json_text(&j, "column", c.name);
		json_text(&j, "type", c.type);
		json_text(&j, "why", bytes_of(typed_verdict_name(verdict)));
		json_end(&j);
		return E_INVALID;
	}
	return OK;
}

/* ---- the dirty rows ---- */

/* The digits of an exact number, which SQLite's NUMERIC columns wrap; else empty. */
static struct bytes digits_of(const cJSON *value)
{
	return cJSON_IsString(value) ? bytes_of(value->valuestring)
				     : text_of(value, "text");
}

static void put_change(struct previewer *p, struct bytes type, const cJSON *now,
		       const cJSON *next)
{
	const struct column c = { .type = type };
	char text[1 + DECIMAL_TEXT] = "+";

	/* A column is numeric if it refuses a word as no number. */
	switch (typed_judge(dialect_of(p->in->report), &c,
			    (struct value){ VALUE_TEXT, BYTES("x") })) {
	case TYPED_NOT_INTEGER:
	case TYPED_NOT_NUMBER:
		if (decimal_give_back(text + 1, digits_of(next), BYTES("0"),
				      digits_of(now)) &&
		    text[1 + strspn(text + 1, "0.")])
			json_text(&p->json, "change",
				  bytes_of(text + (text[1] == '-')));
		break;
	default:
		break;
	}
}

/* `column` is the report's, or NULL if nobody has changed it. `given` may be NULL. */
static void put_column(struct previewer *p, const cJSON *entry,
		       const cJSON *row, const cJSON *column,
		       const cJSON *given)
{
	const char *name = given ? given->string
				 : cJSON_GetStringValue(member(column, "name"));
	const cJSON *now = value_in(row, column, "now"), *next = now;
	struct column c = { .type = text_of(column, "type") };
	const char *source = "kept";
	struct json *j = &p->json;
	bool unchecked = false;
	struct value v;

	if (!name || member(member(row, "key"), name))
		return;
	if (given) {
		unchecked = judge_given(p, entry, row, given, &c, &v) ==
			    TYPED_UNCHECKED;
		source = "given";
		next = given;
	} else if (text_is(entry, "choice", "undo")) {
		source = "before";
		next = value_in(row, column, "before");
	} else if (cJSON_IsNull(values_of(entry))) {
		source = "given";
		next = NULL;
	} else if (values_of(entry) && is_absent(row, "now")) {
		source = is_captured(p->branch) ? "branch" : "default";
		if (is_captured(p->branch))
			next = member(column, is_absent(row, "after")
						      ? "before"
						      : "after");
	}
	json_object(j, NULL);
	json_text(j, "name", bytes_of(name));
	json_text(j, "type", c.type);
	put_node(j, "before", value_in(row, column, "before"));
	put_node(j, "after", value_in(row, column, "after"));
	put_node(j, "now", now);
	put_node(j, "new", next);
	json_text(j, "source", bytes_of(source));
	put_change(p, c.type, now, next);
	if (unchecked)
		json_bool(j, "unchecked", true);
	json_end(j);
}

static void put_row(struct previewer *p, const cJSON *entry, const cJSON *row)
{
	const cJSON *values = values_of(entry),
		    *columns = member(row, "columns"), *item;
	const bool keeps = text_is(entry, "choice", "keep");
	const bool remains = keeps    ? !is_absent(row, "now")
			     : values ? !cJSON_IsNull(values)
				      : !is_absent(row, "before");
	struct json *j = &p->json;

	json_object(j, NULL);
	copy_member(j, row, "table");
	copy_member(j, row, "key");
	json_text(j, "action",
		  bytes_of(is_absent(row, "now")
				   ? (remains ? "insert" : "absent")
			   : !remains ? "delete"
			   : keeps    ? "keep"
				      : "update"));
	json_bool(j, "recomputed", cJSON_IsTrue(member(entry, "recompute")));
	json_array(j, "columns");
	cJSON_ArrayForEach(item, columns)
	{
		put_column(p, entry, row, item,
			   member(values,
				  cJSON_GetStringValue(member(item, "name"))));
	}
	cJSON_ArrayForEach(item, values)
	{
		if (!find_by(columns, "name", bytes_of(item->string)))
			put_column(p, entry, row, NULL, item);
	}
	json_end(j);
	json_end(j);
}

static bool has_choice(const cJSON *entry)
{
	return text_is(entry, "choice", "keep") ||
	       text_is(entry, "choice", "undo") ||
	       cJSON_IsNull(values_of(entry)) ||
	       cJSON_IsObject(values_of(entry));
}

static bool is_outdated(const cJSON *decision, const cJSON *reported)
{
	return member(decision, "seen") && member(reported, "seen") &&
	       !is_same(member(decision, "seen"), member(reported, "seen"));
}

static int refuse_outdated(struct previewer *p)
{
	buf_put_text(
		&p->out->why,
		"\"seen\" is not that of the present report, so the rows have changed since they were shown: review them again");
	return E_CONFLICT;
}

static int refuse_incomplete(struct previewer *p, size_t missing, size_t dirty)
{
	buf_printf(
		&p->out->why,
		"the resolution has no choice for %zu of the %zu dirty rows, so nothing would be written: give each row a \"choice\", or add one for all others",
		missing, dirty);
	return E_STATE;
}

static int put_dirty_rows(struct previewer *p)
{
	const cJSON *rows = member(p->in->report, "rows"), *row, *entry;
	const cJSON *entries = member(p->resolution, "rows");
	const size_t listed = (size_t)cJSON_GetArraySize(rows);
	const size_t dirty = count_of(p->in->report, "dirty");
	const size_t unlisted = dirty > listed ? dirty - listed : 0;
	const bool has_default =
		has_choice(p->resolution) && !values_of(p->resolution);
	size_t missing = 0, others = 0;
	struct json *j = &p->json;

	if (is_outdated(p->resolution, p->in->report))
		return refuse_outdated(p);
	cJSON_ArrayForEach(entry, entries)
	{
		for (row = rows ? rows->child : NULL;
		     row && !is_same_row(row, entry);)
			row = row->next;
		others += !row;
		if (is_outdated(entry, row))
			return refuse_outdated(p);
		if (check_values(p, entry, row) != OK)
			return E_INVALID;
	}
	json_array(j, "rows");
	cJSON_ArrayForEach(row, rows)
	{
		const cJSON *decision = has_default ? p->resolution : NULL;

		cJSON_ArrayForEach(entry, entries)
		{
			if (is_same_row(row, entry))
				decision = entry;
		}
		if (has_choice(decision))
			put_row(p, decision, row);
		else
			missing++;
	}
	json_end(j);
	if (!has_default && others < unlisted)
		missing += unlisted - others;
	if (missing > 0)
		return refuse_incomplete(p, missing, listed + unlisted);
	json_number(j, "unlisted", unlisted);
	json_text_or_null(j, "unlisted_action",
			  unlisted > 0 && others == 0
				  ? text_of(p->resolution, "choice")
				  : BYTES(""));
	return OK;
}

int preview_make(struct preview *out, struct arena *arena,
		 const struct preview_input *in)
{
	struct previewer p = { .in = in,
			       .out = out,
			       .arena = arena,
			       .branch = find_by(in->branches, "id",
						 in->branch) };
	const struct bytes values = in->values.len > 0 ? in->values
				    : in->resolution == RESOLVE_USE_UNDO
					    ? BYTES("{\"choice\":\"undo\"}")
					    : BYTES("{\"choice\":\"keep\"}");
	cJSON *resolution = NULL;
	int rc = json_parse(values, &resolution);

	buf_init(&out->document, &arena->as_mem);
	buf_init(&out->why, &arena->as_mem);
	buf_init(&out->refused, &arena->as_mem);
	if (rc == E_INVALID) {
		buf_put_text(
			&out->why,
			"the resolution has a NUL, half of a surrogate pair or an overlong number");
		buf_put_text(&out->refused, "null");
	}
	p.resolution = resolution;
	json_init(&p.json, &out->document);
	json_object(&p.json, NULL);
	json_text(&p.json, "branch", in->branch);
	json_text_or_null(&p.json, "read_at", text_of(in->report, "read_at"));
	if (rc == OK)
		rc = put_rest(&p);
	if (rc == OK)
		rc = put_dirty_rows(&p);
	json_end(&p.json);
	cJSON_Delete(resolution);
	if (buf_error(&out->document) != OK || buf_error(&out->why) != OK ||
	    buf_error(&out->refused) != OK)
		return E_NOMEM;
	return rc;
}
