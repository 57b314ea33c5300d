/* Joins the sender's global transaction and credits an account. */
#include "samples/two-services/service.h"

#include <stdio.h>

static unsigned credit(const struct service *s, struct transfer *t)
{
	struct treaty_value params[] = { treaty_int(t->amount),
					 treaty_text(t->to) };
	struct treaty_result *result = NULL;
	struct treaty_tx *tx;
	unsigned status;

	/* Without a global transaction the UPDATE could not be undone. */
	if (!t->xid || treaty_join(s->treaty, t->xid, &tx) != TREATY_OK)
		return reply(t, 400, "a valid TX_XID header is required");
	if (treaty_at_exec(
		    s->db,
		    "UPDATE account SET balance = balance + $1 WHERE name = $2",
		    params, 2, &result) != TREATY_OK)
		status = reply(t, 500, "%s", treaty_last_error());
	else if (treaty_result_affected(result) != 1)
		status = reply(t, 404, "no such account");
	else
		status = reply(t, 200, "credited");
	treaty_result_free(result);
	treaty_release(tx); /* the sender commits or rolls back */
	return status;
}

int main(int argc, char **argv)
{
	if (argc == 4)
		return service_run("receiver", argv, credit);
	(void)fputs("usage: receiver PORT COORDINATOR DATABASE\n", stderr);
	return 2;
}
