#include "tc/cli/commands.h"

#include "base/decimal.h"
#include "base/wire/orphan.h"
#include "tc/cli/capture/admin.h"
#include "tc/cli/order.h"
#include "tc/cli/say.h"
#include "tc/cli/token.h"

#include <inttypes.h>
#include <stdio.h>

/*
 * treaty at resolve: ends captured rows without the coordinator's command.
 */

struct resolution {
	bool keep, overwrite;
	uint64_t transactions, changes; /* ended so far */
};

static int overrule(struct admin *a, const char *xid, struct resolution *how)
{
	struct cli *c = a->cli;
	struct db_result r = { 0 };
	uint64_t rows, dirty;
	char sql[200];
	int rc = db_begin(a->db);

	(void)snprintf(
		sql, sizeof sql,
		"SELECT row_count, treaty_at.overrule(xid, %s, %s) FROM treaty_at.holders() WHERE xid = $1",
		how->keep ? "true" : "false",
		how->overwrite ? "true" : "false");
	if (rc == OK && a->state.mode != CAPTURE_ABSENT)
		rc = capture_query(a->db, sql, xid, &c->arena, &r);
	if (rc == OK)
		rc = db_commit(a->db);
	if (rc != OK) {
		complain(
			"%s: %s: %s", xid,
			rc == E_UNKNOWN
				? "the outcome is unknown; look with \"treaty at check\""
				: "nothing has changed",
			db_error(a->db)->message);
		(void)!db_rollback(a->db);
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
	how->transactions++;
	how->changes += rows;
	return EXIT_OK;
}

static void print_changes(struct cli *c, const struct resolution *how)
{
	buf_printf(
		&c->out, "%" PRIu64 " %s %s, and their locks are released.\n",
		how->changes, how->changes == 1 ? "change is" : "changes are",
		how->keep ? "kept" : "undone");
}

static int resolve_one(struct admin *a, const char *xid, struct resolution *how)
{
	const int rc = overrule(a, xid, how);

	if (rc == EXIT_OK && a->cli->json)
		buf_printf(&a->cli->out, "{\"changes\":%" PRIu64 "}\n",
			   how->changes);
	else if (rc == EXIT_OK)
		print_changes(a->cli, how);
	return rc;
}

/* ---- all orphans ---- */

struct orphans {
	const char **xids;
	size_t n;
	size_t halves; /* of them, the half-restored ones */
	size_t others; /* holders that are no orphans */
};

static const cJSON *find_listed(const cJSON *listed, struct bytes xid,
				struct bytes resource)
{
	const cJSON *entry;

	cJSON_ArrayForEach(entry, listed)
	{
		if (bytes_equal(json_string(entry, "mode"), BYTES("AT")) &&
		    bytes_equal(json_string(entry, "xid"), xid) &&
		    bytes_equal(json_string(entry, "resource"), resource))
			return entry;
	}
	return NULL;
}

/* Finds the holders that agents have reported for this very database. In another database, the
 * same xid may be complete. */
static int find_orphans(struct admin *a, struct orphans *out)
{
	struct cli *c = a->cli;
	struct db_result holders;
	struct answer answer;
	struct url u;
	int rc;

	if (!capture_is_in_use(a->state.mode)) {
		complain("this database does not use capture");
		return EXIT_NOT_FOUND;
	}
	if (capture_query(
		    a->db,
		    "SELECT h.xid, (SELECT resource FROM treaty_at.server WHERE treaty_at.has_agent()) FROM treaty_at.holders() h",
		    NULL, &c->arena, &holders) != OK) {
		complain("nothing has changed: %s", db_error(a->db)->message);
		return EXIT_FAILED;
	}
	if (holders.n_rows > 0 && db_value(&holders, 0, 1).data.len == 0) {
		complain(
			"no agent serves this database, so its orphans are unknown; start \"treaty agent\" or a proxy, and run this again after ten seconds");
		return EXIT_REFUSED;
	}
	*out = (struct orphans){ .xids = arena_array(&c->arena,
						     holders.n_rows + 1,
						     sizeof *out->xids) };
	url_init(&u, c, "/api/v1/unfinished");
	rc = ask(c, &u, NULL, &answer);
	for (size_t i = 0; rc == EXIT_OK && i < holders.n_rows; i++) {
		const struct bytes xid = db_value(&holders, i, 0).data;
		const char *text = arena_text(&c->arena, xid);
		const cJSON *listed = find_listed(
			json_member(answer.json, "orphaned_branches"), xid,
			db_value(&holders, i, 1).data);

		if (listed) {
			out->halves +=
				bytes_equal(json_string(listed, "reason"),
					    BYTES(ORPHAN_HALF_RESTORED));
			out->xids[out->n++] = text;
		} else {
			out->others++;
		}
	}
	answer_free(&answer);
	return rc;
}

static int resolve_orphans(struct admin *a, struct order *order,
			   struct resolution *how)
{
	struct cli *c = a->cli;
	struct orphans orphans;
	char question[100];
	int rc = find_orphans(a, &orphans);

	if (rc != EXIT_OK)
		return rc;
	for (size_t i = 0; !c->json && i < orphans.n; i++) {
		put_safe(&c->out, bytes_of(orphans.xids[i]));
		buf_put_char(&c->out, '\n');
	}
	if (how->keep && orphans.halves > 0)
		complain(
			"half-restored transactions among these: %zu; after --keep, you must write their missing parts by hand",
			orphans.halves);
	(void)snprintf(question, sizeof question,
		       "%s the rows of %zu orphaned transactions?",
		       how->keep ? "Keep" : "Undo", orphans.n);
	if (orphans.n > 0 && (rc = order_confirm(order, question)) != EXIT_OK)
		return rc;
	/* Their locks kept them apart, so neither the order nor a failure affects the others. */
	for (size_t i = 0; i < orphans.n; i++) {
		const int status = overrule(a, orphans.xids[i], how);

		if (status != EXIT_OK && status != EXIT_NOT_FOUND &&
		    rc != EXIT_FAILED)
			rc = status == EXIT_REFUSED ? EXIT_PARTIAL
						    : EXIT_FAILED;
	}
	if (c->json) {
		buf_printf(&c->out,
			   "{\"orphans\":%zu,\"resolved\":%" PRIu64
			   ",\"changes\":%" PRIu64 ",\"other_holders\":%zu}\n",
			   orphans.n, how->transactions, how->changes,
			   orphans.others);
		return rc;
	}
	buf_printf(&c->out, "Resolved %" PRIu64 " of %zu orphans. ",
		   how->transactions, orphans.n);
	if (how->transactions > 0)
		print_changes(c, how);
	else
		buf_put_text(&c->out, "No lock was released.\n");
	if (rc != EXIT_OK)
		buf_put_text(&c->out,
			     "The unresolved orphans keep their locks.\n");
	if (orphans.others > 0)
		buf_printf(
			&c->out,
			"Holders that are not listed as orphans: %zu. See \"treaty at check\".\n",
			orphans.others);
	return rc;
}

int command_at_resolve(struct cli *c, const struct args *a)
{
	struct resolution how = { .keep = args_flag(a, "keep"),
				  .overwrite = args_flag(a, "overwrite") };
	const bool undo = args_flag(a, "undo"), all = args_flag(a, "orphans");
	struct order order;
	struct admin admin;
	int rc;

	order_init(&order, c, a->command, CARE_SURE);
	order.yes = args_flag(a, "yes");
	if (all == (a->n_words == 2)) {
		complain("give either an xid or --orphans");
		return EXIT_USAGE;
	}
	if (how.keep == undo || (how.keep && how.overwrite)) {
		complain(
			"give either --keep, or --undo with or without --overwrite");
		return EXIT_USAGE;
	}
	if (all && (rc = find_credentials(c)) != EXIT_OK)
		return rc;
	rc = admin_open(&admin, c, a->words[0], "0s");
	if (rc == EXIT_OK)
		rc = all ? resolve_orphans(&admin, &order, &how)
			 : resolve_one(&admin, a->words[1], &how);
	db_free(admin.db);
	return rc;
}
