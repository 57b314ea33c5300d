#include "tc/cli/command/operator/undo.h"

#include "base/json.h"
#include "tc/cli/database.h"
#include "tc/cli/say.h"
#include "tc/door/seata/unpack.h"
#include "undo/quote.h"
#include "undo/record_show.h"

#include <stdlib.h>

#define RECORD_MAX ((size_t)256 << 20)

/* Ours and Seata's, as docs/guides/seata.md has them. */
static const char *const logs[] = { "undo_log", "treaty_undo_log",
				    "seata_undo_log" };

struct undo {
	struct cli *cli;
	struct db *db;
	struct bytes xid;
	const char *log;
	struct db_result rows;
	size_t part, branch, context, info, status; /* columns */
	struct json j;
};

static size_t find_column(const struct db_result *r, const char *name)
{
	size_t i = 0;

	while (i < r->n_columns &&
	       !bytes_equal(r->columns[i].name, bytes_of(name)))
		i++;
	return i;
}

static struct bytes cell(const struct undo *u, size_t row, size_t column)
{
	return db_value(&u->rows, row, column).data;
}

/* ---- one record ---- */

/* "a=b&c=d" */
static struct bytes setting(struct bytes context, const char *name)
{
	const size_t len = strlen(name);

	while (context.len > 0) {
		const uint8_t *end = memchr(context.data, '&', context.len);
		size_t n = end ? (size_t)(end - context.data) : context.len;

		if (n > len && context.data[len] == '=' &&
		    memcmp(context.data, name, len) == 0)
			return (struct bytes){ context.data + len + 1,
					       n - len - 1 };
		n += end != NULL;
		context.data += n;
		context.len -= n;
	}
	return (struct bytes){ 0 };
}

static bool find_compressor(struct bytes name, uint8_t *out)
{
	static const struct {
		const char *name;
		enum seata_compressor number;
	} all[] = {
		{ "", SEATA_PLAIN },           { "NONE", SEATA_PLAIN },
		{ "GZIP", SEATA_GZIP },        { "ZIP", SEATA_ZIP },
		{ "LZ4", SEATA_LZ4 },          { "ZSTD", SEATA_ZSTD },
		{ "DEFLATER", SEATA_DEFLATE },
	};

	for (size_t i = 0; i < ARRAY_LEN(all); i++)
		if (bytes_equal(name, bytes_of(all[i].name))) {
			*out = (uint8_t)all[i].number;
			return true;
		}
	return false;
}

/* On MySQL and MariaDB a client cuts a record that is longer than a packet may be.
 * The first part has the branch's row, and names those of the others in their order:
 * "subId=92,91,". These say "branchId=7". */
static bool is_other_part(const struct undo *u, size_t row)
{
	return setting(cell(u, row, u->context), "branchId").len > 0;
}

static bool add_part(const struct undo *u, struct bytes id, struct buf *out)
{
	for (size_t row = 0; row < u->rows.n_rows; row++)
		if (is_other_part(u, row) &&
		    bytes_equal(cell(u, row, u->branch), id)) {
			buf_put(out, cell(u, row, u->info));
			return true;
		}
	return false;
}

/* False: some of it is not there. */
static bool put_together(const struct undo *u, size_t row, struct buf *out)
{
	struct bytes ids = setting(cell(u, row, u->context), "subId");

	buf_put(out, cell(u, row, u->info));
	while (ids.len > 0) {
		const uint8_t *comma = memchr(ids.data, ',', ids.len);
		size_t n = comma ? (size_t)(comma - ids.data) : ids.len;

		if (n > 0 && !add_part(u, (struct bytes){ ids.data, n }, out))
			return false;
		n += comma != NULL;
		ids.data += n;
		ids.len -= n;
	}
	return true;
}

/* Its rows to *out, or a sentence to *why. */
static void read_seatas(const struct undo *u, size_t row, struct buf *out,
			struct buf *why)
{
	struct arena *arena = &u->cli->arena;
	struct bytes context = cell(u, row, u->context);
	struct bytes serializer = setting(context, "serializer");
	struct bytes packed = setting(context, "compressorType");
	const char *damage = "the record is damaged";
	struct buf info, plain;
	uint8_t compressor;

	buf_init(&info, &arena->as_mem);
	buf_init(&plain, &arena->as_mem);
	if (!bytes_equal(serializer, BYTES("jackson")) &&
	    !bytes_equal(serializer, BYTES("fastjson"))) {
		buf_put_text(why, "only Java can read the serializer ");
		buf_put(why, serializer);
	} else if (!find_compressor(packed, &compressor)) {
		buf_put_text(why, "unsupported compression: ");
		buf_put(why, packed);
	} else if (!put_together(u, row, &info)) {
		buf_put_text(why, "part of the record is missing");
	} else if (compressor != SEATA_PLAIN &&
		   seata_unpack(&plain, compressor, buf_bytes(&info),
				RECORD_MAX, &damage) != OK) {
		buf_put_text(why, damage);
	} else if (record_show_seata(out, arena,
				     buf_bytes(compressor == SEATA_PLAIN
						       ? &info
						       : &plain)) != OK) {
		buf_put_text(why, damage);
	}
}

/* The record is in as many rows as it has parts. */
static void read_ours(const struct undo *u, size_t row, size_t n,
		      struct buf *out, struct buf *why)
{
	const struct record_limits limits = record_limits_default();
	struct arena *arena = &u->cli->arena;
	struct bytes *parts = arena_array(arena, n, sizeof *parts);
	const char *number = arena_text(arena, cell(u, row, u->branch));
	struct record record;

	for (size_t i = 0; parts && i < n; i++)
		parts[i] = cell(u, row + i, u->info);
	if (parts && number &&
	    record_decode(&record, arena, u->xid, strtoull(number, NULL, 10),
			  parts, n, &limits, why) == OK)
		record_show(out, &record);
}

/* That of a branch, in n rows. */
static void put_record(struct undo *u, size_t row, size_t n)
{
	const bool ours = u->part < u->rows.n_columns;
	struct buf rows, why;

	buf_init(&rows, &u->cli->arena.as_mem);
	buf_init(&why, &u->cli->arena.as_mem);
	if (!bytes_equal(cell(u, row, u->status), BYTES("0")))
		buf_put_text(
			&why,
			"the branch was rolled back before it wrote anything");
	else if (ours)
		read_ours(u, row, n, &rows, &why);
	else
		read_seatas(u, row, &rows, &why);
	json_object(&u->j, NULL);
	json_text(&u->j, "branch", cell(u, row, u->branch));
	json_text(&u->j, "log", bytes_of(u->log));
	if (why.len == 0 && json_valid(buf_bytes(&rows)))
		json_raw(&u->j, "rows", buf_bytes(&rows));
	else
		json_text(&u->j, "why",
			  why.len ? buf_bytes(&why)
				  : BYTES("the record is damaged"));
	json_end(&u->j);
}

/* ---- a table ---- */

static bool know_columns(struct undo *u)
{
	const struct db_result *r = &u->rows;

	u->part = find_column(r, "part");
	u->branch = find_column(r, "branch_id");
	u->context = find_column(r, "context");
	u->info = find_column(r, "rollback_info");
	u->status = find_column(r, "log_status");
	return u->branch < r->n_columns && u->context < r->n_columns &&
	       u->info < r->n_columns && u->status < r->n_columns;
}

/* E_NOTFOUND: there is no such table. */
static int read_log(struct undo *u)
{
	const struct value xid = { VALUE_TEXT, u->xid };
	struct db_stmt stmt = { .params = &xid, .n_params = 1 };
	struct buf sql;
	int rc;

	buf_init(&sql, &u->cli->arena.as_mem);
	buf_printf(&sql, "SELECT * FROM %s WHERE xid = ", u->log);
	quote_param_as(&sql, db_dialect(u->db), NULL, 1);
	buf_put_text(&sql, " ORDER BY branch_id");
	stmt.sql = buf_bytes(&sql);
	rc = db_exec(u->db, &stmt, &u->cli->arena, &u->rows);
	if (rc != OK)
		return db_error(u->db)->class == DB_SYNTAX ? E_NOTFOUND : rc;
	if (!know_columns(u))
		return E_NOTFOUND;
	for (size_t i = 0, n; i < u->rows.n_rows; i += n) {
		for (n = 1; i + n < u->rows.n_rows &&
			    bytes_equal(cell(u, i + n, u->branch),
					cell(u, i, u->branch));
		     n++)
			;
		if (!is_other_part(u, i))
			put_record(u, i, n);
	}
	return OK;
}

static int read_logs(struct undo *u)
{
	size_t found = 0;

	json_array(&u->j, NULL);
	for (size_t i = 0; i < ARRAY_LEN(logs); i++) {
		int rc;

		u->log = logs[i];
		rc = read_log(u);
		found += rc == OK;
		if (rc != OK && rc != E_NOTFOUND) {
			complain("%s: %s", u->log, db_error(u->db)->message);
			return EXIT_FAILED;
		}
	}
	json_end(&u->j);
	if (found > 0)
		return EXIT_OK;
	complain("this database has no undo table (undo_log)");
	return EXIT_FAILED;
}

int undo_read(struct cli *c, const char *database, struct bytes xid,
	      struct buf *out)
{
	struct undo u = { .cli = c, .xid = xid };
	int rc = database_open(c, database, "the --undo database", &u.db);

	if (rc != EXIT_OK)
		return rc;
	json_init(&u.j, out);
	rc = read_logs(&u);
	db_free(u.db);
	if (rc == EXIT_OK && buf_error(out) != OK) {
		complain("out of memory");
		return EXIT_FAILED;
	}
	return rc;
}
