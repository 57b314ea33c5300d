#include "tc/cli/repair/undo_rows.h"

#include "base/json.h"
#include "tc/door/seata/decompress.h"
#include "undo/quote.h"

#include <strings.h>

#define RECORD_MAX ((size_t)256 << 20)

const char *const undo_tables[UNDO_TABLES] = { "undo_log", "treaty_undo_log",
					       "seata_undo_log" };

static size_t find_column(const struct db_result *r, const char *name)
{
	size_t i = 0;

	while (i < r->n_columns &&
	       !bytes_equal(r->columns[i].name, bytes_of(name)))
		i++;
	return i;
}

int undo_rows_read(struct undo_rows *out, struct db *db, struct arena *arena,
		   const char *table, struct bytes xid, bool lock)
{
	const struct value param = { VALUE_TEXT, xid };
	struct db_stmt stmt = { .params = &param, .n_params = 1 };
	const struct db_result *r = &out->rows;
	struct buf sql;
	int rc;

	buf_init(&sql, &arena->as_mem);
	buf_printf(&sql, "SELECT * FROM %s WHERE xid = ", table);
	quote_param_as(&sql, db_dialect(db), NULL, 1);
	buf_printf(&sql, " ORDER BY branch_id%s", lock ? " FOR UPDATE" : "");
	stmt.sql = buf_bytes(&sql);
	rc = db_exec(db, &stmt, arena, &out->rows);
	if (rc != OK)
		return db_error(db)->class == DB_SYNTAX ? E_NOTFOUND : rc;
	out->table = table;
	out->part = find_column(r, "part");
	out->branch = find_column(r, "branch_id");
	out->context = find_column(r, "context");
	out->info = find_column(r, "rollback_info");
	out->status = find_column(r, "log_status");
	return out->branch < r->n_columns && out->context < r->n_columns &&
			       out->info < r->n_columns &&
			       out->status < r->n_columns
		       ? OK
		       : E_NOTFOUND;
}

struct bytes undo_rows_cell(const struct undo_rows *u, size_t row,
			    size_t column)
{
	return db_value(&u->rows, row, column).data;
}

bool undo_rows_are_ours(const struct undo_rows *u)
{
	return u->part < u->rows.n_columns;
}

/* ---- Seata's records ---- */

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
		if (name.len == strlen(all[i].name) &&
		    (name.len == 0 ||
		     strncasecmp((const char *)name.data, all[i].name,
				 name.len) == 0)) {
			*out = (uint8_t)all[i].number;
			return true;
		}
	return false;
}

/* On MySQL and MariaDB a client cuts a record that is longer than a packet may be.
 * The first part has the branch's row, and names those of the others in their order:
 * "subId=92,91,". These say "branchId=7". */
struct bytes undo_rows_continues(const struct undo_rows *u, size_t row)
{
	return setting(undo_rows_cell(u, row, u->context), "branchId");
}

static bool add_part(const struct undo_rows *u, struct bytes id,
		     struct buf *out)
{
	for (size_t row = 0; row < u->rows.n_rows; row++)
		if (undo_rows_continues(u, row).len > 0 &&
		    bytes_equal(undo_rows_cell(u, row, u->branch), id)) {
			buf_put(out, undo_rows_cell(u, row, u->info));
			return true;
		}
	return false;
}

/* False: some of it is not there. */
static bool put_together(const struct undo_rows *u, size_t row, struct buf *out)
{
	struct bytes ids = setting(undo_rows_cell(u, row, u->context), "subId");

	buf_put(out, undo_rows_cell(u, row, u->info));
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

static int refuse_undo_row(struct buf *why, int rc, const char *what,
			   struct bytes name)
{
	buf_put_text(why, what);
	buf_put(why, name);
	return rc;
}

int undo_rows_document(struct seata_document *out, const struct undo_rows *u,
		       size_t row, struct arena *arena, struct buf *why)
{
	const struct bytes context = undo_rows_cell(u, row, u->context);
	/* seata-go has its own names for both settings. */
	const bool go = setting(context, "serializerKey").len > 0;
	const struct bytes serializer =
		setting(context, go ? "serializerKey" : "serializer");
	const struct bytes packed =
		setting(context, go ? "compressorTypeKey" : "compressorType");
	const char *damage = "the record is damaged";
	uint8_t compressor = SEATA_PLAIN;
	struct buf info, plain;

	buf_init(&info, &arena->as_mem);
	buf_init(&plain, &arena->as_mem);
	if (go && bytes_equal(serializer, BYTES("json")))
		out->serializer = SERIALIZER_GO;
	else if (bytes_equal(serializer, BYTES("jackson")))
		out->serializer = SERIALIZER_JACKSON;
	else if (bytes_equal(serializer, BYTES("fastjson")))
		out->serializer = SERIALIZER_FASTJSON;
	else
		return refuse_undo_row(
			why, E_UNSUPPORTED,
			go ? "only Go can read the serializer "
			   : "only Java can read the serializer ",
			serializer);
	if (!put_together(u, row, &info))
		return refuse_undo_row(why, E_CORRUPT,
				       "part of the record is missing",
				       BYTES(""));
	/* seata-go names the configured compressor, but does not apply it. */
	if (!(go && json_valid(buf_bytes(&info))) &&
	    !find_compressor(packed, &compressor))
		return refuse_undo_row(why, E_UNSUPPORTED,
				       "unsupported compression: ", packed);
	if (compressor != SEATA_PLAIN &&
	    seata_decompress(&plain, compressor, buf_bytes(&info), RECORD_MAX,
			     &damage) != OK)
		return refuse_undo_row(why, E_CORRUPT, damage, BYTES(""));
	out->json = buf_bytes(compressor == SEATA_PLAIN ? &info : &plain);
	return json_valid(out->json)
		       ? OK
		       : refuse_undo_row(why, E_CORRUPT, damage, BYTES(""));
}
