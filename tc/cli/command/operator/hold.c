#include "tc/cli/commands.h"

#include "tc/cli/options.h"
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

static int show(struct cli *c, const char *command, int argc, char **argv)
{
	char in_doubt[] = "--in-doubt", *filter[] = { in_doubt };
	struct args args = { .argc = argc, .argv = argv };
	struct answer a;
	struct url u;
	bool list;
	int rc;

	if (!args_begin(c, command, &args, &rc))
		return rc;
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
	return command_list(c, ARRAY_LEN(filter), filter);
}

int command_hold_show(struct cli *c, int argc, char **argv)
{
	return show(c, "hold show", argc, argv);
}

int command_hold(struct cli *c, int argc, char **argv)
{
	return show(c, "hold", argc, argv);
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

int command_hold_release(struct cli *c, int argc, char **argv)
{
	struct order o;
	const struct option options[] = { { "reason", 'r', &o.reason, NULL },
					  { "dry-run", 0, NULL, &o.dry_run },
					  { "yes", 'y', NULL, &o.yes } };
	struct args args = { .argc = argc,
			     .argv = argv,
			     .options = options,
			     .n_options = ARRAY_LEN(options) };
	struct answer a;
	bool held;
	int rc;

	order_init(&o, c, "hold release", CARE_SURE);
	if (!args_begin(c, o.command, &args, &rc))
		return rc;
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
