#include "tc/cli/commands.h"

#include "tc/cli/order.h"
#include "tc/cli/say.h"

/*
 * treaty hold [show], release: the hold of a coordinator whose store was restored.
 */

static void print_hold(struct cli *c, const cJSON *hold)
{
	paint(c, PAINT_RED);
	buf_put_text(&c->out, "on hold since ");
	put_safe(&c->out, json_string(hold, "since"));
	if (!json_is_null(hold, "backup_taken")) {
		buf_put_text(&c->out, ", restored from a backup of ");
		put_safe(&c->out, json_string(hold, "backup_taken"));
	}
	paint(c, PAINT_PLAIN);
	buf_printf(&c->out,
		   "\nNo transaction begins or times out. In doubt: %llu\n"
		   "Decide each with treaty tx commit or rollback, then run "
		   "treaty hold release;\nsee docs/operate/backup.md.\n",
		   (unsigned long long)json_count(hold, "in_doubt"));
}

int command_hold_show(struct cli *c, const struct args *)
{
	struct answer a;
	struct url u;
	bool list;
	int rc;

	url_init(&u, c, "/api/v1/hold");
	rc = ask(c, &u, NULL, &a);
	if (rc == EXIT_OK && c->json)
		answer_pass(c, &a);
	else if (rc == EXIT_OK && json_flag(a.json, "held"))
		print_hold(c, a.json);
	else if (rc == EXIT_OK)
		buf_put_text(&c->out, "not on hold\n");
	list = rc == EXIT_OK && !c->json && json_count(a.json, "in_doubt") > 0;
	answer_free(&a);
	if (!list)
		return rc;
	buf_put_char(&c->out, '\n');
	return list_in_doubt(c);
}

/* Prints what a release would do. *held: there is a hold to release. */
static int preview(struct order *o, bool *held)
{
	struct cli *c = o->cli;
	struct answer a;
	int rc = order_ask(o, true, &a);

	*held = json_flag(a.json, "held");
	if (rc == EXIT_OK && c->json && (o->dry_run || !*held)) {
		answer_pass(c, &a);
	} else if (rc == EXIT_OK && !c->json) {
		buf_put_text(&c->out,
			     *held ? "After the release:\n" : "not on hold\n");
		order_print(c, a.json);
	}
	answer_free(&a);
	return rc;
}

int command_hold_release(struct cli *c, const struct args *args)
{
	struct order o;
	struct answer a;
	bool held;
	int rc;

	order_begin(&o, c, args, CARE_SURE);
	order_path(&o, "hold");
	order_path(&o, "release");
	rc = preview(&o, &held);
	if (rc != EXIT_OK || o.dry_run || !held)
		return rc;
	rc = order_confirm(&o, "Release the hold?");
	if (rc == EXIT_OK)
		rc = order_reason(&o);
	if (rc != EXIT_OK)
		return rc;
	rc = order_ask(&o, false, &a);
	if (rc == EXIT_OK && c->json)
		answer_pass(c, &a);
	else if (rc == EXIT_OK)
		buf_put_text(&c->out, "released the hold\n");
	answer_free(&a);
	return rc;
}
