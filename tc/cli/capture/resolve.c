#include "tc/cli/commands.h"

#include "base/decimal.h"
#include "tc/cli/capture/admin.h"
#include "tc/cli/options.h"
#include "tc/cli/say.h"

#include <inttypes.h>
#include <stdio.h>

/*
 * treaty at resolve: ends a transaction's captured rows without the coordinator.
 */

static int overrule(struct admin *a, const char *xid, bool keep, bool overwrite)
{
	struct cli *c = a->cli;
	struct db_result r = { 0 };
	uint64_t rows, dirty;
	char sql[200];
	int rc = db_begin(a->db);

	(void)snprintf(
		sql, sizeof sql,
		"SELECT row_count, treaty_at.overrule(xid, %s, %s) FROM treaty_at.holders() WHERE xid = $1",
		keep ? "true" : "false", overwrite ? "true" : "false");
	if (rc == OK && a->state.mode != CAPTURE_ABSENT)
		rc = capture_query(a->db, sql, xid, &c->arena, &r);
	if (rc == OK)
		rc = db_commit(a->db);
	if (rc != OK) {
		complain(
			"%s: %s",
			rc == E_UNKNOWN
				? "the outcome is unknown; look with \"treaty at check\""
				: "nothing has changed",
			db_error(a->db)->message);
		return EXIT_FAILED;
	}
	if (r.n_rows == 0) {
		complain("this database has no captured rows of %s", xid);
		return EXIT_NOT_FOUND;
	}
	rows = decimal_prefix(db_value(&r, 0, 0).data);
	dirty = decimal_prefix(db_value(&r, 0, 1).data);
	if (dirty > 0) {
		complain(
			"nothing is undone, because %" PRIu64
			" of the rows changed since; compare them with SELECT * FROM treaty_at.images('%s'), then give --overwrite or --keep",
			dirty, xid);
		return EXIT_REFUSED;
	}
	if (c->json)
		buf_printf(&c->out, "{\"changes\":%" PRIu64 "}\n", rows);
	else
		buf_printf(&c->out,
			   "%" PRIu64 " %s %s, and the locks are released.\n",
			   rows, rows == 1 ? "change is" : "changes are",
			   keep ? "kept" : "undone");
	return EXIT_OK;
}

int command_at_resolve(struct cli *c, int argc, char **argv)
{
	bool keep = false, undo = false, overwrite = false;
	const struct option options[] = {
		{ "keep", 0, NULL, &keep },
		{ "undo", 0, NULL, &undo },
		{ "overwrite", 0, NULL, &overwrite },
	};
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = ARRAY_LEN(options),
			  .words_min = 2,
			  .words_max = 2,
			  .anonymous = true };
	struct admin admin;
	int rc;

	if (!args_begin(c, "at resolve", &a, &rc))
		return rc;
	if (keep == undo || (keep && overwrite)) {
		complain(
			"give either --keep, or --undo with or without --overwrite");
		return EXIT_USAGE;
	}
	rc = admin_open(&admin, c, a.words[0], "0s");
	if (rc == EXIT_OK)
		rc = overrule(&admin, a.words[1], keep, overwrite);
	db_free(admin.db);
	return rc;
}
