/*
 * The application of prepared.mjs.
 *
 *   payout COORDINATOR DSN AMOUNT   prepares an XA branch that books AMOUNT, prints its xid, and dies
 *   payout COORDINATOR DSN          serves phase two and recovery until it is killed
 */
#include <stdio.h>
#include <treaty/xa.h>
#include <unistd.h>

static int fail(void)
{
	(void)fprintf(stderr, "payout: %s\n", treaty_last_error());
	return 1;
}

int main(int argc, char **argv)
{
	const struct treaty_xa_options eager = { .recover_every_ms = 100,
						 .recover_after_ms = 100 };
	struct treaty_options options;
	struct treaty_xa *xa;
	struct treaty_tx *tx;
	struct treaty *t;
	char sql[100];

	if (argc < 3)
		return 2;
	treaty_options_init(&options, sizeof options);
	options.address = argv[1];
	options.application = "payout";
	if (treaty_open(&t, &options) ||
	    treaty_xa_connect(t, argv[2], argc == 3 ? &eager : NULL, &xa))
		return fail();
	if (argc == 3)
		return pause();
	(void)snprintf(sql, sizeof sql,
		       "INSERT INTO journal (amount) VALUES (%s)", argv[3]);
	if (treaty_begin(t, "payout", 3600000, &tx) || treaty_xa_start(xa) ||
	    treaty_xa_run(xa, sql) || treaty_xa_end(xa))
		return fail();
	(void)puts(treaty_xid(tx));
	(void)fflush(stdout);
	_exit(0);
}
