/* Converts the row checksums of formats 1 to 7: verifies the old one and computes the new
 * one. The upgrade's transaction calls these as SQL functions. */
#include "tc/store/sqlite/sqlite_impl.h"

int sqlite_renew_row(struct renewal *r, const struct row *row, uint64_t was)
{
	r->was += was;
	if (was == row_checksum_7(row))
		return SQLITE_OK;
	r->damaged = *row;
	r->is_damaged = true;
	return SQLITE_CORRUPT;
}

/* renewed(table, id, gtx, status, name, body, checksum) */
static void renew_row(sqlite3_context *ctx, int n, sqlite3_value **v)
{
	struct renewal *r = sqlite3_user_data(ctx);
	struct row row = {
		.table = (enum row_table)sqlite3_value_int(v[0]),
		.id = (uint64_t)sqlite3_value_int64(v[1]),
		.gtx = (uint64_t)sqlite3_value_int64(v[2]),
		.status = sqlite3_value_int(v[3]),
	};
	uint64_t sum;

	(void)n;
	row.name.data = sqlite3_value_blob(v[4]);
	row.name.len = (size_t)sqlite3_value_bytes(v[4]);
	row.body.data = sqlite3_value_blob(v[5]);
	row.body.len = (size_t)sqlite3_value_bytes(v[5]);
	if (sqlite_renew_row(r, &row, (uint64_t)sqlite3_value_int64(v[6])) !=
	    SQLITE_OK) {
		sqlite3_result_error_code(ctx, SQLITE_CORRUPT);
		return;
	}
	sum = row_checksum(&row);
	r->sum += sum;
	sqlite3_result_int64(ctx, (sqlite3_int64)sum);
}

/* renewed(digest), after all rows */
static void renew_digest(sqlite3_context *ctx, int n, sqlite3_value **v)
{
	struct renewal *r = sqlite3_user_data(ctx);

	(void)n;
	r->is_incomplete = (uint64_t)sqlite3_value_int64(v[0]) != r->was;
	if (r->is_incomplete)
		sqlite3_result_error_code(ctx, SQLITE_CORRUPT);
	else
		sqlite3_result_int64(ctx, (sqlite3_int64)r->sum);
}

int sqlite_renew(struct store_sqlite *s, struct renewal *r)
{
	if (sqlite3_create_function(s->db, "renewed", 7, SQLITE_UTF8, r,
				    renew_row, NULL, NULL) != SQLITE_OK ||
	    sqlite3_create_function(s->db, "renewed", 1, SQLITE_UTF8, r,
				    renew_digest, NULL, NULL) != SQLITE_OK)
		return sqlite_refuse(s, "preparing statements");
	return OK;
}

int sqlite_renewed(struct store_sqlite *s, const struct renewal *r, int rc)
{
	/* Nothing may point to `r` any more. */
	(void)sqlite3_create_function(s->db, "renewed", 7, SQLITE_UTF8, NULL,
				      NULL, NULL, NULL);
	(void)sqlite3_create_function(s->db, "renewed", 1, SQLITE_UTF8, NULL,
				      NULL, NULL, NULL);
	if (r->is_damaged)
		return sqlite_row_damaged(s, &r->damaged);
	return r->is_incomplete ? sqlite_rows_missing(s) : rc;
}
