/*
 * user in AT mode: ordinary SQL. Treaty undoes it if the checkout fails.
 */

#include "samples/checkout/common/at.h"
#include "samples/checkout/user/user.h"

static int take_money(struct connection *c, const char *user, int64_t amount,
		      bool *taken)
{
	struct treaty_value p[] = { treaty_int(amount), treaty_text(user),
				    treaty_int(amount) };
	struct treaty_result *r = NULL;
	int rc = database_exec(c,
			       "UPDATE wallet SET balance = balance - ? "
			       "WHERE user_id = ? AND balance >= ?",
			       p, 3, &r);

	*taken = rc == TREATY_OK && treaty_result_affected(r) == 1;
	treaty_result_free(r);
	return rc;
}

/* Writing a row as it is waits for its global lock, and takes it. */
static int claim_wallet(struct connection *c, const char *user)
{
	struct treaty_value p = treaty_text(user);

	return database_exec(
		c, "UPDATE wallet SET balance = balance WHERE user_id = ?", &p,
		1, NULL);
}

static int deduct(struct connection *c, struct exchange *x)
{
	const char *user;
	int64_t amount;
	bool taken;
	int rc;

	if (!want_text(x, "user", &user) || !want_number(x, "amount", &amount))
		return TREATY_OK;
	rc = take_money(c, user, amount, &taken);
	if (rc != TREATY_OK || taken)
		return rc;
	/* The low balance may be undecided: wait until it is final. */
	rc = claim_wallet(c, user);
	if (rc == TREATY_OK)
		rc = take_money(c, user, amount, &taken);
	if (rc == TREATY_OK && !taken)
		answer_error(x, 409, "balance too low");
	return rc;
}

static void serve(struct app *app, struct exchange *x)
{
	at_participate(app, x, deduct);
}

const struct mode user_at = { .name = "at", .start = at_start, .serve = serve };
