/*
 * Repeated tokens. A token belongs to the first buyer and cart that come with it.
 *
 * A row can be visible before its transaction is decided, and
 * a plain SELECT does not wait for that. So each row here carries the xid that
 * wrote it, and counts only once the coordinator has given that xid's outcome.
 */

#include "samples/checkout/common/sql.h"
#include "samples/checkout/order/order.h"

#include <string.h>

#define ASK_AGAIN "this checkout is not decided yet; ask again"

enum outcome {
	UNDECIDED, /* or unknown, or its rollback is still running */
	COMMITTED,
	ROLLED_BACK,
	FORGOTTEN, /* it ended long ago, so its rows are final */
};

static enum outcome outcome_of(struct app *app, const char *xid)
{
	int status;
	int rc = treaty_status(app->treaty, xid, &status);

	if (rc != TREATY_OK)
		return rc == TREATY_E_NOTFOUND ? FORGOTTEN : UNDECIDED;
	switch (status) {
	case TREATY_STATUS_COMMITTING:
	case TREATY_STATUS_COMMIT_RETRYING:
	case TREATY_STATUS_ASYNC_COMMITTING:
	case TREATY_STATUS_COMMITTED:
	/* As with a dead letter. Not CommitFailed, from which a saga can still turn back. */
	case TREATY_STATUS_COMMIT_RETRY_TIMEOUT:
		return COMMITTED;
	case TREATY_STATUS_ROLLBACKED:
	case TREATY_STATUS_TIMEOUT_ROLLBACKED:
		return ROLLED_BACK;
	default:
		return UNDECIDED;
	}
}

/* ---- the token's buyer and cart ---- */

/* Of two carts that arrive together, the primary key admits one. No global
 * transaction writes this table, so a row that can be seen is final. */
static bool read_first_cart(struct connection *c, const struct checkout *co,
			    struct sql_row *cart)
{
	const struct treaty_value p[] = { treaty_text(co->token),
					  treaty_text(co->user),
					  treaty_text(co->item),
					  treaty_int(co->quantity) };
	const char *insert =
		c->kind == MARIADB
			? "INSERT IGNORE INTO cart VALUES (?, ?, ?, ?)"
			: "INSERT INTO cart VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING";

	return sql_run(c, insert, p, 4, NULL) &&
	       sql_run(c,
		       "SELECT quantity, user_id, item FROM cart WHERE token = ?",
		       p, 1, cart);
}

bool order_reserve_token(struct app *app, struct exchange *x,
			 const struct checkout *co)
{
	struct connection *c = database_take(app->plain);
	struct sql_row cart;

	if (!c) {
		answer_error(x, 503, "the database cannot be reached");
		return false;
	}
	if (!read_first_cart(c, co, &cart))
		answer_error(x, 503, c->error);
	else if (sql_number(&cart) != co->quantity ||
		 strcmp(cart.text[1], co->user) != 0 ||
		 strcmp(cart.text[2], co->item) != 0)
		answer_error(x, 422,
			     "this token belongs to another buyer or cart; "
			     "send a new token");
	database_give(app->plain, c);
	return x->status == 200;
}

/* ---- the token has an order ---- */

static void answer_order(struct app *app, struct exchange *x, const char *token,
			 const char *xid)
{
	const struct treaty_value p[] = { treaty_text(token),
					  treaty_text(xid) };
	/* The outcome first: a rollback may have removed the row meanwhile. */
	const enum outcome outcome = outcome_of(app, xid);
	struct treaty_result *r = NULL;
	const char *state;

	answer_forget(x);
	cJSON_AddStringToObject(x->answer, "xid", xid);
	if (!app_exec(
		    app, x,
		    "SELECT id, state FROM orders WHERE token = ? AND xid = ?",
		    p, 2, &r)) {
		x->status = 503;
		return;
	}
	state = treaty_result_text(r, 0, 1);
	if (outcome == UNDECIDED || !state)
		answer_error(x, 503, ASK_AGAIN);
	else if (strcmp(state, "cancelled") == 0)
		answer_error(x, 409, "this checkout was cancelled");
	else if (outcome == COMMITTED ||
		 (outcome == FORGOTTEN && strcmp(state, "pending") != 0))
		put_id(x->answer, "order", treaty_result_int(r, 0, 0));
	else /* an operator has force-completed its transaction */
		answer_error(x, 503, "the outcome of this checkout is unknown");
	treaty_result_free(r);
}

bool order_answer_repeated(struct app *app, struct exchange *x,
			   const char *token, const char *own_xid)
{
	const struct treaty_value p[] = { treaty_text(token),
					  treaty_text(own_xid) };
	struct treaty_result *r = NULL;
	bool found;

	if (!app_exec(app, x,
		      "SELECT xid FROM orders WHERE token = ? AND xid <> ?", p,
		      2, &r)) {
		x->status = 503;
		return true;
	}
	found = treaty_result_rows(r) > 0;
	if (found)
		answer_order(app, x, token, treaty_result_text(r, 0, 0));
	treaty_result_free(r);
	return found;
}

/* ---- the token has no order yet ---- */

/* Of two attempts that arrive together, one fails at the primary key, or finds
 * that the xid which it wants to replace is gone. */
static bool record_attempt(struct app *app, struct exchange *x,
			   const char *token, const char *xid,
			   const char *earlier)
{
	const struct treaty_value p[] = { treaty_text(xid), treaty_text(token),
					  treaty_text(earlier) };
	const char *insert = "INSERT INTO attempt (xid, token) VALUES (?, ?)";
	const char *update =
		"UPDATE attempt SET xid = ? WHERE token = ? AND xid = ?";
	struct treaty_result *r = NULL;
	bool recorded = app_exec(app, x, earlier ? update : insert, p,
				 earlier ? 3 : 2, &r) &&
			treaty_result_affected(r) == 1;

	treaty_result_free(r);
	return recorded;
}

bool order_claim_token(struct app *app, struct exchange *x, const char *token,
		       const char *xid)
{
	const struct treaty_value p = treaty_text(token);
	struct treaty_result *r = NULL;
	struct treaty_tx *outside = NULL;
	bool claimed = false;

	/* Outside, so that other attempts see the claim at once in every mode. */
	if (treaty_outside(app->treaty, &outside) == TREATY_OK &&
	    app_exec(app, x, "SELECT xid FROM attempt WHERE token = ?", &p, 1,
		     &r)) {
		const char *earlier = treaty_result_text(r, 0, 0);
		const enum outcome outcome =
			earlier ? outcome_of(app, earlier) : FORGOTTEN;

		if (outcome == ROLLED_BACK || outcome == FORGOTTEN) {
			claimed = record_attempt(app, x, token, xid, earlier);
		} else {
			answer_forget(x);
			cJSON_AddStringToObject(x->answer, "xid", earlier);
		}
	}
	if (!claimed && x->status == 200)
		answer_error(x, 503, ASK_AGAIN);
	else if (!claimed) /* keep the database's error */
		x->status = 503;
	treaty_result_free(r);
	treaty_release(outside);
	return claimed;
}
