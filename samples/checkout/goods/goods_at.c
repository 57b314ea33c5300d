/*
 * goods in AT mode, in SQLite, written with SQLite's own calls: it differs from
 * a program without Treaty by the prefix treaty_ only. pick_on_server() is the
 * same for a shelf that has moved to a database server, as XA needs.
 */

#include "samples/checkout/common/at.h"
#include "samples/checkout/goods/goods.h"

#include <treaty/sqlite.h>

/* One UPDATE of an item's row. Returns SQLite's code: SQLITE_DONE if it ran. */
static int update(sqlite3 *db, const char *sql, const char *item,
		  int64_t quantity)
{
	sqlite3_stmt *s = NULL;
	int rc = treaty_sqlite3_prepare_v2(db, sql, -1, &s, NULL);

	if (rc != SQLITE_OK)
		return rc;
	treaty_sqlite3_bind_text(s, 1, item, -1, SQLITE_STATIC);
	if (sqlite3_bind_parameter_count(s) > 1)
		treaty_sqlite3_bind_int64(s, 2, quantity);
	rc = treaty_sqlite3_step(s);
	treaty_sqlite3_finalize(s);
	return rc;
}

static int pick(struct connection *c, struct exchange *x)
{
	const char *take = "UPDATE stock SET quantity = quantity - ?2 "
			   "WHERE item = ?1 AND quantity >= ?2";
	/* Writing a row as it is waits for its global lock, and takes it. */
	const char *claim =
		"UPDATE stock SET quantity = quantity WHERE item = ?1";
	sqlite3 *db = c->native;
	const char *item;
	int64_t quantity;
	int rc;

	if (!want_text(x, "item", &item) ||
	    !want_number(x, "quantity", &quantity))
		return TREATY_OK;
	rc = update(db, take, item, quantity);
	if (rc == SQLITE_DONE && treaty_sqlite3_changes(db) == 0) {
		/* The low stock may be undecided: wait until it is final. */
		rc = update(db, claim, item, 0);
		if (rc == SQLITE_DONE)
			rc = update(db, take, item, quantity);
	}
	if (rc != SQLITE_DONE)
		answer_error(x, rc == SQLITE_BUSY ? 409 : 500,
			     treaty_sqlite3_errmsg(db));
	else if (treaty_sqlite3_changes(db) == 0)
		answer_error(x, 409, "out of stock");
	return TREATY_OK;
}

static int pick_on_server(struct connection *c, struct exchange *x)
{
	const char *take = "UPDATE stock SET quantity = quantity - ? "
			   "WHERE quantity >= ? AND item = ?";
	const char *claim =
		"UPDATE stock SET quantity = quantity WHERE item = ?";
	struct treaty_result *r = NULL;
	struct treaty_value p[3];
	const char *item;
	int64_t quantity;
	int rc;

	if (!want_text(x, "item", &item) ||
	    !want_number(x, "quantity", &quantity))
		return TREATY_OK;
	p[0] = p[1] = treaty_int(quantity);
	p[2] = treaty_text(item);
	rc = database_exec(c, take, p, 3, &r);
	if (rc == TREATY_OK && treaty_result_affected(r) == 0) {
		treaty_result_free(r);
		r = NULL;
		rc = database_exec(c, claim, &p[2], 1, NULL);
		if (rc == TREATY_OK)
			rc = database_exec(c, take, p, 3, &r);
	}
	if (rc == TREATY_OK && treaty_result_affected(r) == 0)
		answer_error(x, 409, "out of stock");
	treaty_result_free(r);
	return rc;
}

static void serve(struct app *app, struct exchange *x)
{
	if (goods_answer_price(app, x))
		at_participate(app, x,
			       database_kind_of(app->dsn) == SQLITE
				       ? pick
				       : pick_on_server);
}

const struct mode goods_at = { .name = "at",
			       .start = at_start,
			       .serve = serve };
