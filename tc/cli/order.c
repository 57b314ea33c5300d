#include "tc/cli/order.h"

#include "base/json.h"
#include "tc/cli/say.h"
#include "tc/cli/terms.h"

#include <stdio.h>
#include <unistd.h>

#define REASON_MAX 1000

void order_init(struct order *o, struct cli *c, const char *command,
		enum care care)
{
	const char *space = strrchr(command, ' ');

	*o = (struct order){ .cli = c,
			     .command = command,
			     .what = space ? space + 1 : command,
			     .care = care };
	buf_init(&o->path, &c->arena.as_mem);
	buf_init(&o->more, &c->arena.as_mem);
}

void order_begin(struct order *o, struct cli *c, const struct args *a,
		 enum care care)
{
	order_init(o, c, a->command, care);
	o->reason = args_text(a, "reason");
	o->dry_run = args_flag(a, "dry-run");
	o->yes = args_flag(a, "yes");
	if (args_has(a, "revision"))
		o->revision = args_text(a, "revision");
}

void order_path(struct order *o, const char *part)
{
	put_segment(&o->path, part);
}

void order_json(struct order *o, const char *key, struct bytes value)
{
	buf_put_char(&o->more, ',');
	json_put_text(&o->more, bytes_of(key));
	buf_put_char(&o->more, ':');
	buf_put(&o->more, value);
}

void order_text(struct order *o, const char *key, const char *value)
{
	order_json(o, key, bytes_of(""));
	json_put_text(&o->more, bytes_of(value));
}

/* ---- what people are asked ---- */

static int nobody(const struct order *o, const char *option)
{
	complain("cannot ask for confirmation without a terminal: pass %s; see "
		 "treaty %s --help",
		 option, o->command);
	return EXIT_USAGE;
}

static bool read_line(char *line, int size)
{
	size_t n;

	if (!fgets(line, size, stdin))
		return false;
	n = strlen(line);
	if (n > 0 && line[n - 1] == '\n')
		line[--n] = '\0';
	else
		return false; /* too long, or cut off */
	return n > 0;
}

int order_reason(struct order *o)
{
	char line[REASON_MAX + 2];

	if (o->reason && *o->reason)
		return EXIT_OK;
	if (!isatty(STDIN_FILENO)) {
		complain("--reason TEXT is required; it is recorded in the "
			 "audit log");
		return EXIT_USAGE;
	}
	if (cli_flush(o->cli) != EXIT_OK)
		return EXIT_FAILED;
	(void)fputs("Reason: ", stderr);
	if (!read_line(line, (int)sizeof line)) {
		complain("no reason given; nothing was done");
		return EXIT_FAILED;
	}
	o->reason = arena_text(&o->cli->arena, bytes_of(line));
	return EXIT_OK;
}

int order_confirm(struct order *o, const char *question)
{
	char line[16];

	if (o->yes || o->care == CARE_NONE || o->care == CARE_ASKED)
		return EXIT_OK;
	if (!isatty(STDIN_FILENO))
		return o->care == CARE_SURE ? nobody(o, "--yes") : EXIT_OK;
	if (cli_flush(o->cli) != EXIT_OK)
		return EXIT_FAILED;
	(void)fprintf(stderr, "%s Type yes: ", question);
	if (!read_line(line, (int)sizeof line) || strcmp(line, "yes") != 0) {
		complain("cancelled; nothing was done");
		return EXIT_FAILED;
	}
	return EXIT_OK;
}

/* ---- asking the coordinator ---- */

static void put_body(struct order *o, struct buf *body)
{
	const char *revision = o->revision  ? o->revision
			       : o->seen[0] ? o->seen
					    : NULL;

	buf_put_text(body, "{\"reason\":");
	json_put_text(body, bytes_of(o->reason));
	if (revision) {
		buf_put_text(body, ",\"revision\":");
		json_put_text(body, bytes_of(revision));
	}
	buf_put(body, buf_bytes(&o->more));
	buf_put_char(body, '}');
}

int order_ask(struct order *o, bool dry_run, struct answer *answer)
{
	struct buf body;
	struct url u;

	url_init(&u, o->cli, "/api/v1");
	buf_put(&u.text, buf_bytes(&o->path));
	url_param(&u, "dry_run", dry_run ? "1" : NULL);
	u.dry = dry_run;
	buf_init(&body, &o->cli->arena.as_mem);
	put_body(o, &body);
	return ask(o->cli, &u, &body, answer);
}

void order_print(struct cli *c, const cJSON *answer)
{
	const cJSON *changes =
		json_member(json_member(answer, "change"), "changes");
	const cJSON *sentence;

	cJSON_ArrayForEach(sentence, changes)
	{
		buf_put_text(&c->out, "  ");
		put_safe(&c->out, bytes_of(cJSON_GetStringValue(sentence)));
		buf_put_char(&c->out, '\n');
	}
	cJSON_ArrayForEach(sentence, json_member(json_member(answer, "change"),
						 "warnings"))
	{
		paint(c, PAINT_YELLOW);
		buf_put_text(&c->out, "  warning: ");
		put_safe(&c->out, bytes_of(cJSON_GetStringValue(sentence)));
		paint(c, PAINT_PLAIN);
		buf_put_char(&c->out, '\n');
	}
}

static void print_would(struct order *o, const cJSON *answer)
{
	struct cli *c = o->cli;
	const cJSON *after =
		json_member(json_member(answer, "change"), "after");
	const char *alias = terms_alias_of(o->command);

	put_safe(&c->out, json_string(answer, "xid"));
	buf_put_text(&c->out, " is ");
	put_safe(&c->out, json_string(answer, "status"));
	buf_printf(&c->out, "; %s would make it ",
		   alias ? strrchr(alias, ' ') + 1 : o->what);
	put_safe(&c->out, json_string(after, "status"));
	buf_put_text(&c->out, ":\n");
	order_print(c, answer);
}

void order_saw(struct order *o, const cJSON *tx)
{
	struct bytes seen = json_string(tx, "revision");

	if (seen.len == 0 || seen.len >= sizeof o->seen || seen.data[0] == '0')
		return;
	memcpy(o->seen, seen.data, seen.len);
	o->seen[seen.len] = '\0';
}

/* What would be done; it is remembered to what. */
static int preview(struct order *o)
{
	struct answer a;
	int rc = order_ask(o, true, &a);

	if (rc == EXIT_OK && o->cli->json && o->dry_run)
		answer_pass(o->cli, &a);
	else if (rc == EXIT_OK && !o->cli->json)
		print_would(o, a.json);
	if (rc == EXIT_OK)
		order_saw(o, a.json);
	answer_free(&a);
	return rc;
}

/* ---- the whole ---- */

static const char *outcome(const struct order *o, const cJSON *answer)
{
	if (json_flag(answer, "hung") && strcmp(o->what, "stop") == 0)
		return " is paused: ";
	return json_flag(answer, "finished") ? " has completed: "
	       : json_flag(answer, "hung")   ? " still needs attention: "
					     : " is now ";
}

static int carry_out(struct order *o)
{
	struct cli *c = o->cli;
	struct answer a;
	int rc = order_ask(o, false, &a);

	if (rc == EXIT_OK && c->json) {
		answer_pass(c, &a);
	} else if (rc == EXIT_OK) {
		put_safe(&c->out, json_string(a.json, "xid"));
		buf_put_text(&c->out, outcome(o, a.json));
		put_safe(&c->out, json_string(a.json, "status"));
		buf_put_char(&c->out, '\n');
		order_print(c, a.json);
	}
	answer_free(&a);
	return rc;
}

static int look_first(struct order *o)
{
	int rc = preview(o);

	if (rc != EXIT_OK || o->dry_run)
		return rc;
	return order_confirm(
		o, cli_format(o->cli, "Proceed with %s?", o->command));
}

int order_run(struct order *o)
{
	bool asks = !o->yes && isatty(STDIN_FILENO) &&
		    (o->care == CARE_SEEN || o->care == CARE_SURE);
	int rc = EXIT_OK;

	if (o->dry_run || asks)
		rc = look_first(o);
	else
		rc = order_confirm(o, "");
	if (rc != EXIT_OK || o->dry_run)
		return rc;
	rc = order_reason(o);
	return rc == EXIT_OK ? carry_out(o) : rc;
}
