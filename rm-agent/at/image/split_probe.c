#include "rm-agent/at/image/split_probe.h"

#include "base/bytes.h"
#include "base/hash.h"
#include "base/os/clock.h"

/* In a transaction, MySQL's catalog would use or start the snapshot. `outside_sql` then runs on
 * a connection of phase two, and its failure only leaves *out without rows. */
static int query_current_catalog(struct work *w, struct bytes own_sql,
				 struct bytes outside_sql, bool keep,
				 struct db_result *out)
{
	struct treaty_at *at = w->at;
	const bool outside = !db_is_mariadb(at->db) &&
			     (local_is_open(at) || db_state(at->db) != DB_IDLE);
	const struct db_stmt stmt = { .sql = outside ? outside_sql : own_sql,
				      .keep = keep };
	struct db_error error;

	if (!outside)
		return at_db_code(at, db_exec(at->db, &stmt, w->arena, out),
				  "reading the catalog");
	if (at_resource_read_committed(at->resource, &stmt, w->arena, out,
				       &error) != OK)
		out->n_rows = 0;
	return OK;
}

/* Leaves shared->list_checksum 0 unless the table's foreign keys are as described. */
static int scan_foreign_keys(struct work *w, struct foreign_list *list,
			     struct shared_table *shared)
{
	const struct catalog_table *cat = &w->target->cat;
	const uint64_t began_ms = clock_ms();
	struct db_result r = { 0 };
	struct bytes rest;
	const int rc = query_current_catalog(w, cat->foreign_scan_sql,
					     cat->foreign_scan_sql, false, &r);

	shared->list_checksum = 0;
	if (rc != OK || r.n_rows != 1)
		return rc;
	list->checksum = hash_bytes(0, db_value(&r, 0, 1).data) | 1;
	list->true_ms = began_ms;
	rest = db_value(&r, 0, 0).data;
	if (rest.len >= cat->probe.len)
		return OK;
	shared->head_len = cat->probe.len - rest.len;
	if (bytes_equal(rest, bytes_from(cat->probe, shared->head_len)))
		shared->list_checksum = list->checksum;
	return OK;
}

int split_probe_confirm(struct work *w, struct at_wait *wait,
			struct shared_table *shared, uint64_t *true_ms)
{
	struct foreign_list *list = &w->at->targets.shared->foreign_list;
	const struct catalog_table *cat = &w->target->cat;
	struct db_result r = { 0 };
	uint64_t scanned_ms;
	bool taken;
	int rc;

	*true_ms = 0;
	if (cat->foreign_scan_sql.len == 0)
		return OK;
	rc = at_wait_for_flag(wait, &list->in_use, &taken);
	if (!taken)
		return rc;
	if (clock_ms() - list->true_ms >= CACHE_EXPIRY_MS ||
	    shared->list_checksum != list->checksum)
		rc = scan_foreign_keys(w, list, shared);
	scanned_ms = list->true_ms;
	atomic_store(&list->in_use, false);
	if (rc == OK && shared->list_checksum)
		rc = query_current_catalog(w, cat->head_sql,
					   cat->head_witness_sql, true, &r);
	if (rc == OK && r.n_rows == 1 &&
	    bytes_equal(db_value(&r, 0, 0).data,
			(struct bytes){ cat->probe.data, shared->head_len }))
		*true_ms = scanned_ms;
	return rc;
}
