#include "rm-agent/at/image/image_read.h"

#include "rm-agent/at/image/image_sql.h"
#include "rm-agent/at/image/limit.h"
#include "rm-agent/at/image/work.h"
#include "rm-agent/db/encoding.h"

#include "undo/mysql_text.h"

struct seen {
	struct map_node node;
	size_t row;
};

/* Whether a row of `img` that is on the map has the key of this row. */
static bool is_seen(const struct map *seen, const struct image *img,
		    const struct row *row)
{
	struct map_node *n = map_find(seen, row_key_hash(img->table, row));

	for (; n; n = map_find_next(n)) {
		size_t other = CONTAINER_OF(n, struct seen, node)->row;

		if (row_same_key(img->table, &img->rows[other], row))
			return true;
	}
	return false;
}

static int see(struct map *seen, const struct image *img, size_t row)
{
	struct seen *s = arena_alloc(img->arena, sizeof *s);

	if (!s)
		return E_NOMEM;
	s->row = row;
	map_insert(seen, &s->node, row_key_hash(img->table, &img->rows[row]));
	return OK;
}

int image_read_move(struct treaty_at *at, struct image *img,
		    const struct image *which, struct image *to)
{
	struct map seen;
	size_t n = 0;
	int rc;

	if (img->n_rows == 0 || which->n_rows == 0)
		return OK;
	rc = map_init(&seen, at->mem);
	for (size_t i = 0; rc == OK && i < which->n_rows; i++)
		rc = see(&seen, which, i);
	if (to)
		to->n_more = img->n_more;
	for (size_t i = 0; rc == OK && i < img->n_rows; i++) {
		struct row row = img->rows[i];

		if (!is_seen(&seen, which, &row))
			img->rows[n++] = row;
		else if (to)
			rc = image_add(to, row.values, row.lock_text);
	}
	map_fini(&seen);
	img->n_rows = n;
	return rc == OK ? OK : at_fail(at, rc, "out of memory for an image");
}

int image_read_merge(struct treaty_at *at, struct image *img,
		     const struct image *from)
{
	struct map seen;
	int rc = map_init(&seen, at->mem);

	if (from->n_rows > 0)
		img->n_more = from->n_more;
	for (size_t i = 0; rc == OK && i < img->n_rows; i++)
		rc = see(&seen, img, i);
	for (size_t i = 0; rc == OK && i < from->n_rows; i++) {
		if (is_seen(&seen, img, &from->rows[i]))
			continue;
		rc = image_add(img, from->rows[i].values,
			       from->rows[i].lock_text);
		if (rc == OK && img->table->n_key > 0)
			rc = see(&seen, img, img->n_rows - 1);
	}
	map_fini(&seen);
	return rc == OK ? OK : at_fail(at, rc, "out of memory for an image");
}

static int add_row(struct image *img, const struct target *t,
		   const struct value *values, struct bytes *lock,
		   struct map *seen)
{
	const struct table *table = t->table;
	size_t next = table->n_columns;
	int rc;

	for (size_t i = 0; i < table->n_key; i++)
		if (table->columns[table->key[i]].folds)
			lock[i] = values[next++].data;
	for (size_t i = 0; i < t->n_more; i++)
		lock[table->n_key + i] = values[next++].data;
	rc = image_add(img, values, lock);
	if (rc != OK || table->n_key == 0)
		return rc;
	if (!is_seen(seen, img, &img->rows[img->n_rows - 1]))
		return see(seen, img, img->n_rows - 1);
	img->n_rows--;
	return OK;
}

/* Gives the values the types of the table's columns. */
static void retag_image(const struct target *t, const struct db_result *r,
			size_t from)
{
	for (size_t i = 0; i < r->n_rows * t->n_select; i++) {
		size_t column = i % t->n_select;
		struct value *v = &r->values[i / t->n_select * r->n_columns +
					     from + column];

		if (v->type != VALUE_NULL && t->as[column] != VALUE_NULL)
			v->type = t->as[column];
	}
}

static int refuse_too_long(struct treaty_at *at, const struct table *t,
			   const struct db_result *r, size_t from)
{
	for (size_t c = 0; c < t->n_columns; c++)
		for (size_t i = 0; t->columns[c].charset.len && i < r->n_rows;
		     i++)
			if (mysql_text_is_too_long(&t->columns[c],
						   db_value(r, i, from + c)))
				return at_fail(
					at, E_UNSUPPORTED,
					"refused: a value of column %.*s does not convert to UTF-8, and its bytes are too long for an image; raise max_allowed_packet",
					SPAN(t->columns[c].name));
	return OK;
}

static bool may_overwrite(const struct work *w, struct bytes name)
{
	const struct sql_statement *st = w->st;

	if ((st->kind != SQL_UPDATE && st->kind != SQL_INSERT) ||
	    st->merge.deletes || st->on_conflict == SQL_CONFLICT_REPLACE)
		return true;
	for (size_t i = 0; i < st->n_upserts; i++)
		if (work_assigns(w, st->upserts[i].assigns,
				 st->upserts[i].n_assigns, name))
			return true;
	return work_assigns(w, st->assigns, st->n_assigns, name);
}

static bool rollback_needs(const struct treaty_at *at, const struct target *t,
			   size_t column)
{
	const struct work *w = at->writing;

	/* Phase two compares the whole row, so it must read the same text. */
	return !w || w->target != t || !encoding_reads_as_phase_two(at->db) ||
	       t->table->n_key == 0 || table_is_key(t->table, column) ||
	       t->cat.columns[column].set_by_update ||
	       may_overwrite(w, t->table->columns[column].name);
}

/* Refuses text that an image cannot restore (rm-agent/db/encoding.h), unless the rollback will
 * neither write that column nor find the row by it. `flags` has '1' for each column of a row
 * with such text, and '0' for the others. */
static int refuse_lossy(struct treaty_at *at, const struct target *t,
			struct bytes flags)
{
	for (size_t c = 0; c < flags.len && c < t->table->n_columns; c++) {
		struct bytes name = t->table->columns[c].name;

		if (flags.data[c] == '1' && rollback_needs(at, t, c))
			return at_fail(
				at, E_UNSUPPORTED,
				"refused: a value of column %.*s does not survive the conversion to UTF-8 and back; correct it outside global transactions, or convert the database to UTF-8",
				SPAN(name));
	}
	return OK;
}

static int fail_rows_max(struct treaty_at *at, size_t n)
{
	return at_fail(at, E_LIMIT,
		       "the statement touches %zu rows, .rows_max allows %u", n,
		       at->opt.rows_max);
}

int image_read_check_size(struct treaty_at *at, const struct image *img)
{
	return img->n_rows > at->opt.rows_max ? fail_rows_max(at, img->n_rows)
					      : limit_image(at, img);
}

/* The image's columns begin at `from`. */
static int read_rows(struct treaty_at *at, const struct target *t,
		     const struct db_result *r, size_t from, struct image *img)
{
	struct bytes *lock = arena_array(
		img->arena, t->table->n_key + t->n_more + 1, sizeof *lock);
	struct map seen;
	int rc;

	if (r->n_columns < t->n_select)
		return at_fail(at, E_CORRUPT,
			       "the image of %.*s has %zu columns, not %zu",
			       SPAN(t->name), r->n_columns, t->n_select);
	if (!lock)
		return at_fail(at, E_NOMEM, "out of memory for an image");
	if (r->n_rows > at->opt.rows_max)
		return fail_rows_max(at, r->n_rows);
	retag_image(t, r, from);
	rc = refuse_too_long(at, t->table, r, from);
	for (size_t i = 0; rc == OK && t->cat.lossy.len && i < r->n_rows; i++)
		rc = refuse_lossy(at, t,
				  db_value(r, i, from + t->n_select - 1).data);
	if (rc != OK)
		return rc;
	img->n_more = t->n_more;
	rc = map_init(&seen, at->mem);
	for (size_t i = 0; rc == OK && i < r->n_rows; i++)
		rc = add_row(img, t, &r->values[i * r->n_columns + from], lock,
			     &seen);
	map_fini(&seen);
	if (rc == E_UNSUPPORTED)
		return at_fail(
			at, rc,
			"refused: a row's key is NULL; give every row a key, and use no LIMIT in a write to the outer side of a join");
	return rc == OK ? limit_image(at, img)
			: at_fail(at, rc, "out of memory for an image");
}

int image_read_result(struct treaty_at *at, const struct target *t,
		      const struct db_result *r, struct image *img)
{
	return read_rows(at, t, r, 0, img);
}

int image_read_last(struct treaty_at *at, const struct target *t,
		    const struct db_result *r, struct image *img)
{
	return read_rows(at, t, r, r->n_columns - t->n_select, img);
}

int image_read(struct treaty_at *at, const struct db_stmt *stmt,
	       const struct target *t, struct image *img)
{
	struct db_result r;
	int rc = local_begun(at);

	if (rc != OK)
		return rc;
	rc = db_exec(at->db, stmt, img->arena, &r);
	if (rc != OK)
		return at_fail_db(at, rc, "reading the rows' image");
	return image_read_last(at, t, &r, img);
}

#define KEPT_ROWS_MAX 8 /* MySQL: a query for so few stays prepared */

/* Rows from.. of the image, by their keys. */
static int again_stmt(struct treaty_at *at, const struct target *t,
		      const struct image *of, size_t from, size_t n,
		      struct arena *arena, struct db_stmt *out)
{
	const struct table *table = t->table;
	struct value *v = arena_array(arena, n * table->n_key, sizeof *v);
	struct buf sql;

	if (!v)
		return at_fail(at, E_NOMEM, "out of memory for an image");
	for (size_t r = 0; r < n; r++)
		for (size_t i = 0; i < table->n_key; i++)
			v[r * table->n_key + i] =
				row_key(table, &of->rows[from + r], i);
	buf_init(&sql, &arena->as_mem);
	image_sql_by_key(&sql, t, n);
	if (buf_error(&sql) != OK)
		return at_fail(at, E_NOMEM, "out of memory for an image");
	*out = (struct db_stmt){ .sql = buf_bytes(&sql),
				 .params = v,
				 .n_params = n * table->n_key,
				 .as = t->as,
				 .n_as = t->n_select,
				 .keep = n == 1 ||
					 (at->dialect == DIALECT_MYSQL &&
					  n <= KEPT_ROWS_MAX) };
	return OK;
}

/* The same for keys that no parameter can express; see undo/mysql_text.h. */
static int pinned_stmt(struct treaty_at *at, const struct target *t,
		       const struct image *of, struct arena *arena,
		       struct db_stmt *out)
{
	struct buf sql;

	buf_init(&sql, &arena->as_mem);
	image_sql_rows(&sql, t);
	image_sql_pin(&sql, of, t, BYTES(""));
	buf_put_text(&sql, MY_ALL_ROWS " FOR UPDATE");
	if (buf_error(&sql) != OK)
		return at_fail(at, E_NOMEM, "out of memory for an image");
	*out = (struct db_stmt){ .sql = buf_bytes(&sql) };
	return OK;
}

#define SKIP_LOCKED_SINCE 100600 /* MariaDB */

int image_read_one(struct treaty_at *at, const struct target *t,
		   const struct image *of, const struct db_stmt *join,
		   struct arena *arena, struct db_stmt *out)
{
	size_t n = join->n_params + t->table->n_key;
	struct value *v;
	struct buf sql;

	v = arena_array(arena, n, sizeof *v);
	buf_init(&sql, &arena->as_mem);
	if (join->sql.len > 0)
		image_sql_joined(&sql, t, join->sql);
	else
		image_sql_by_key(&sql, t, 1);
	/* The read also runs if the statement is a deadlock's victim. The row may then be
	 * the winner's, and the application must not wait for that to end. */
	if (join->sql.len == 0 &&
	    (!db_is_mariadb(at->db) ||
	     db_facts(at->db).version >= SKIP_LOCKED_SINCE))
		buf_put_text(&sql, " SKIP LOCKED");
	if (!v || buf_error(&sql) != OK)
		return at_fail(at, E_NOMEM, "out of memory for an image");
	for (size_t i = 0; i < join->n_params; i++)
		v[i] = join->params[i];
	for (size_t i = 0; i < t->table->n_key; i++)
		v[join->n_params + i] = row_key(t->table, &of->rows[0], i);
	*out = (struct db_stmt){
		.sql = buf_bytes(&sql), .params = v, .n_params = n, .keep = true
	};
	return OK;
}

int image_read_again(struct treaty_at *at, const struct target *t,
		     const struct image *of, struct image *img)
{
	int rc = OK;

	for (size_t from = 0; rc == OK && from < of->n_rows;) {
		size_t n = of->n_rows - from;
		struct image part = *of;
		struct db_stmt stmt;

		if (n > image_sql_batch(t->table))
			n = image_sql_batch(t->table);
		part.rows += from;
		part.n_rows = n;
		rc = mysql_text_in_keys(&part)
			     ? pinned_stmt(at, t, &part, img->arena, &stmt)
			     : again_stmt(at, t, of, from, n, img->arena,
					  &stmt);
		if (rc == OK)
			rc = image_read(at, &stmt, t, img);
		from += n;
	}
	return rc;
}
