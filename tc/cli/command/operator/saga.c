#include "tc/cli/commands.h"

#include "base/json.h"
#include "base/shell.h"
#include "base/status.h"
#include "tc/cli/client.h"
#include "tc/cli/command/given.h"
#include "tc/cli/command/operator/show.h"
#include "tc/cli/order.h"
#include "tc/cli/say.h"
#include "tc/cli/send.h"
#include "tc/cli/table.h"

/*
 * treaty saga show, start, forward, compensate, skip.
 */

/* ---- show ---- */

static void put_raw(struct cli *c, const char *name, const cJSON *value)
{
	char *text = value ? cJSON_PrintUnformatted(value) : NULL;

	if (!text)
		return;
	buf_printf(&c->out, "\n%s\n  ", name);
	put_safe(&c->out, bytes_of(text));
	buf_put_char(&c->out, '\n');
	cJSON_free(text);
}

/* "12", or nothing where there is none. */
static void cell_task(struct table *t, const cJSON *entry, const char *member)
{
	if (cJSON_IsNumber(json_member(entry, member)))
		table_count(t, json_count(entry, member));
	else
		table_cell(t, json_string(entry, member));
}

/* The step's name, and the argument that a saga's code gave it. */
static void cell_state(struct table *t, const cJSON *entry, const char *)
{
	const cJSON *argument = json_member(entry, "argument");
	char *json = argument ? cJSON_PrintUnformatted(argument) : NULL;
	struct buf text;

	buf_init(&text, &t->cli->arena.as_mem);
	buf_put(&text, json_string(entry, "state"));
	if (json)
		buf_printf(&text, "(%s)", json);
	cJSON_free(json);
	table_cell(t, buf_bytes(&text));
}

static void cell_error(struct table *t, const cJSON *entry, const char *)
{
	struct bytes error = json_string(entry, "error");
	struct bytes message = json_string(entry, "message");
	struct buf text;

	buf_init(&text, &t->cli->arena.as_mem);
	buf_put(&text, error);
	if (error.len > 0 && message.len > 0)
		buf_put_text(&text, ": ");
	buf_put(&text, message);
	table_cell(t, buf_bytes(&text));
}

static void print_path(struct cli *c, const cJSON *path)
{
	static const struct table_column columns[] = {
		{ "TASK", "task", cell_task },
		{ "STATE", NULL, cell_state },
		{ "COMPENSATES", "of", cell_task },
		{ "STATUS", "is", cell_text },
		{ "ATTEMPTS", "attempts", cell_task },
		{ "ERROR", NULL, cell_error },
	};

	if (cJSON_GetArraySize(path) == 0)
		return;
	buf_put_char(&c->out, '\n');
	print_table(c, columns, ARRAY_LEN(columns), path, NULL);
}

static void advise_answer(struct cli *c, const cJSON *tx)
{
	static const char *const ways[][3] = {
		{ "complete the step, optionally with a result:",
		  "saga complete", "[--result JSON]" },
		{ "reject the step:", "saga reject", "[--error NAME]" },
	};
	struct bytes step = json_string(json_member(tx, "awaited"), "step");
	struct buf word;

	buf_init(&word, &c->arena.as_mem);
	shell_put_word(&word, step);
	buf_put_text(&c->out, "\nsuggested actions\n");
	for (size_t i = 0; i < ARRAY_LEN(ways); i++) {
		buf_printf(&c->out, "  %s\n", ways[i][0]);
		put_command(c, ways[i][1], tx);
		buf_put_char(&c->out, ' ');
		put_safe(&c->out, buf_bytes(&word));
		buf_printf(&c->out, " %s --reason TEXT\n", ways[i][2]);
	}
}

static void advise_way(struct cli *c, const cJSON *tx, const char *what,
		       const char *command)
{
	buf_printf(&c->out, "  %s\n", what);
	put_command(c, command, tx);
	buf_put_text(&c->out, " --reason TEXT\n");
}

/* On its way back there is nothing to go forward to. */
static void advise_undo(struct cli *c, const cJSON *tx)
{
	advise_way(c, tx,
		   json_flag(tx, "hung") ? "retry the compensation:"
					 : "retry the compensation now:",
		   "saga resume");
	if (json_member(tx, "can_skip"))
		advise_way(
			c, tx,
			"skip the compensation (undo the step manually first):",
			"saga skip");
}

static void advise(struct cli *c, const cJSON *tx)
{
	enum gtx_status status = (enum gtx_status)json_count(tx, "status_code");

	if (cJSON_IsObject(json_member(tx, "awaited")) &&
	    !json_flag(tx, "stopped"))
		advise_answer(c, tx);
	if (!json_flag(tx, "hung") && !json_flag(tx, "stopped") &&
	    status != GTX_ROLLBACK_RETRYING)
		return;
	buf_put_text(&c->out, "\nsuggested actions\n");
	if (json_flag(tx, "stopped")) {
		advise_way(c, tx, "resume it:", "tx resume");
	} else if (status == GTX_ROLLBACK_RETRYING ||
		   status == GTX_ROLLBACK_FAILED) {
		advise_undo(c, tx);
	} else {
		advise_way(c, tx, "retry the failing step:", "saga resume");
		advise_way(
			c, tx,
			json_member(json_member(tx, "run"),
				    "point_of_no_return")
				? "roll the saga back (verify first that its point of no return "
				  "had no effect, or undo it by hand):"
				: "roll the saga back:",
			"saga compensate");
		advise_way(c, tx,
			   "skip the failing step (verify first that its work "
			   "is done):",
			   "saga skip");
	}
}

static void print_remark(struct cli *c, struct bytes step, const char *says,
			 struct bytes value)
{
	buf_put_text(&c->out, "step ");
	put_safe(&c->out, step);
	buf_put_text(&c->out, says);
	put_safe(&c->out, value);
	buf_put_char(&c->out, '\n');
}

static void print_remarks(struct cli *c, const cJSON *run)
{
	struct bytes pivot = json_string(run, "point_of_no_return");
	const cJSON *entry;

	if (pivot.len > 0)
		print_remark(c, pivot,
			     " is a point of no return, and may have run",
			     BYTES(""));
	cJSON_ArrayForEach(entry, json_member(run, "path"))
	{
		if (bytes_equal(json_string(entry, "is"), BYTES("sleeping")))
			print_remark(c, json_string(entry, "step"),
				     " sleeps until ",
				     json_string(entry, "until"));
	}
	cJSON_ArrayForEach(entry, json_member(run, "uncompensated"))
	{
		print_remark(
			c, json_string(entry, "step"),
			" was not compensated: ", json_string(entry, "is"));
	}
	cJSON_ArrayForEach(entry, json_member(run, "early_answers"))
	{
		print_remark(
			c, json_string(entry, "step"),
			" was answered in advance: ", json_string(entry, "is"));
	}
}

/* The inputs of the steps that have failed and not ended. */
static void print_failing_inputs(struct cli *c, const cJSON *run)
{
	const cJSON *entry, *sent;

	cJSON_ArrayForEach(entry, json_member(run, "path"))
	{
		const struct bytes is = json_string(entry, "is");
		struct buf title;

		if (!json_member(entry, "error") ||
		    !(bytes_equal(is, BYTES("hung")) ||
		      bytes_equal(is, BYTES("waiting"))))
			continue;
		buf_init(&title, &c->arena.as_mem);
		buf_printf(&title, "input of task %llu",
			   (unsigned long long)json_count(entry, "task"));
		cJSON_ArrayForEach(sent, json_member(run, "inputs"))
		{
			if (json_count(sent, "task") ==
			    json_count(entry, "task"))
				put_raw(c, buf_text(&title),
					json_member(sent, "input"));
		}
	}
}

static void print_saga(struct cli *c, const cJSON *tx)
{
	const cJSON *run = json_member(tx, "run");

	print_head(c, tx);
	print_path(c, json_member(run, "path"));
	print_remarks(c, run);
	print_failing_inputs(c, run);
	put_raw(c, "data", json_member(run, "data"));
	print_unconfirmed(c, json_member(tx, "unconfirmed"));
	print_history(c, json_member(tx, "history"));
	advise(c, tx);
}

int command_saga_show(struct cli *c, const struct args *a)
{
	return show_one(c, a, "/api/v1/sagas", print_saga);
}

/* ---- start ---- */

static int put_file(struct cli *c, struct json *j, const char *name,
		    const char *file)
{
	struct buf text;
	int rc;

	if (!file)
		return EXIT_OK;
	buf_init(&text, &c->arena.as_mem);
	rc = read_object(file, &text);
	if (rc == EXIT_OK)
		json_raw(j, name, buf_bytes(&text));
	return rc;
}

static int put_wait(struct json *j, const char *name, const char *span,
		    uint64_t *ms)
{
	*ms = 0;
	if (!span)
		return EXIT_OK;
	if (!parse_span(span, ms))
		return refuse_span(span);
	json_number(j, name, *ms);
	return EXIT_OK;
}

static int make_body(struct cli *c, const struct args *a, struct buf *body)
{
	const char *version = args_text(a, "version");
	const char *key = args_text(a, "key");
	uint64_t deadline_ms, wait_ms = 0;
	struct json j;
	int rc;

	json_init(&j, body);
	json_object(&j, NULL);
	if (a->n_words == 1)
		json_text(&j, "machine", bytes_of(a->words[0]));
	if (version)
		json_text(&j, "version", bytes_of(version));
	if (key)
		json_text(&j, "business_key", bytes_of(key));
	rc = put_file(c, &j, "input", args_text(a, "input"));
	if (rc == EXIT_OK)
		rc = put_file(c, &j, "definition", args_text(a, "definition"));
	if (rc == EXIT_OK)
		rc = put_wait(&j, "deadline_ms", args_text(a, "deadline"),
			      &deadline_ms);
	if (rc == EXIT_OK)
		rc = put_wait(&j, "wait_ms", args_text(a, "wait"), &wait_ms);
	c->timeout_ms = REPLY_MS + (long)wait_ms;
	json_end(&j);
	return rc;
}

static void print_started(struct cli *c, const cJSON *saga)
{
	put_safe(&c->out, json_string(saga, "xid"));
	buf_put_text(&c->out, json_flag(saga, "existed")
				      ? " was already started, now "
				      : " started, now ");
	put_safe(&c->out, json_string(saga, "status"));
	buf_put_char(&c->out, '\n');
}

int command_saga_start(struct cli *c, const struct args *a)
{
	struct buf body;
	struct url u;
	int rc;

	if ((a->n_words == 1) == (args_text(a, "definition") != NULL)) {
		complain("pass either a MACHINE or --definition FILE; see "
			 "treaty saga start --help");
		return EXIT_USAGE;
	}
	buf_init(&body, &c->arena.as_mem);
	rc = make_body(c, a, &body);
	url_init(&u, c, "/api/v1/sagas");
	return rc == EXIT_OK ? show_result(c, &u, &body, print_started) : rc;
}

/* ---- forward, compensate, skip ---- */

/* `member` names both the option and the member of the body that takes its JSON. */
static int move(struct cli *c, const struct args *a, enum care care,
		const char *member)
{
	const char *task = member ? args_text(a, "task") : NULL;
	const char *given = member ? args_text(a, member) : NULL;
	struct order o;
	int rc;

	order_begin(&o, c, a, care);
	order_path(&o, "sagas");
	order_path(&o, a->words[0]);
	order_path(&o, o.what);
	if (!give_task(&o, task))
		return EXIT_USAGE;
	rc = give_json(&o, member, given);
	return rc == EXIT_OK ? order_run(&o) : rc;
}

int command_saga_forward(struct cli *c, const struct args *a)
{
	if (!args_text(a, "task") != !args_text(a, "input")) {
		complain("--task N and --input JSON must be used together");
		return EXIT_USAGE;
	}
	return move(c, a, CARE_NONE, "input");
}

int command_saga_compensate(struct cli *c, const struct args *a)
{
	return move(c, a, CARE_SEEN, NULL);
}

int command_saga_skip(struct cli *c, const struct args *a)
{
	return move(c, a, CARE_SEEN, "result");
}
