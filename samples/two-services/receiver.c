/* Joins the sender's global transaction and credits an account. */
#include "samples/two-services/service.h"

#include <stdio.h>

static int credit(const struct service *s, struct transfer *t)
{
	struct treaty_value params[] = { treaty_int(t->amount),
					 treaty_text(t->to) };
	struct treaty_result *result;
	uint64_t rows;

	/* After a lock conflict, this 500 makes the sender repeat the transfer. */
	if (treaty_at_exec(
		    s->db,
		    "UPDATE account SET balance = balance + $1 WHERE name = $2",
		    params, 2, &result) != TREATY_OK)
		return reply(t, 500, "%s", treaty_last_error());
	rows = treaty_result_affected(result);
	treaty_result_free(result);
	return rows == 1 ? reply(t, 200, "credited")
			 : reply(t, 404, "no such account");
}

int main(int argc, char **argv)
{
	if (argc == 4)
		return service_run("receiver", argv, TREATY_ROUTE_JOINS,
				   credit);
	(void)fputs("usage: receiver PORT COORDINATOR DATABASE\n", stderr);
	return 2;
}
