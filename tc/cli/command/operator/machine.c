#include "tc/cli/commands.h"

#include "tc/cli/client.h"
#include "tc/cli/say.h"
#include "tc/cli/send.h"
#include "tc/cli/table.h"

/*
 * treaty machine list, show, put, drop.
 */

static void print_machines(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "NAME", "name", cell_text },
		{ "VERSION", "version", cell_text },
		{ "ACTIVE SAGAS", "runs", cell_count },
		{ "DEPLOYED", "added_at", cell_text },
	};
	const cJSON *machines = json_member(answer, "machines");

	if (cJSON_GetArraySize(machines) == 0)
		buf_put_text(&c->out, "no state machines\n");
	else
		print_table(c, columns, ARRAY_LEN(columns), machines, NULL);
}

int command_machine_list(struct cli *c, const struct args *)
{
	return show_path(c, "/api/v1/machines", print_machines);
}

/* cJSON indents by tabs, which put_safe() would escape; what stands in texts is
 * escaped by cJSON. */
static void print_line(struct cli *c, struct bytes line)
{
	struct buf plain;
	bool indent = true;

	buf_init(&plain, &c->arena.as_mem);
	for (size_t i = 0; i < line.len; i++) {
		indent = indent && line.data[i] == '\t';
		if (line.data[i] == '\t')
			buf_put_text(&plain, indent ? "  " : " ");
		else
			buf_put_u8(&plain, line.data[i]);
	}
	put_safe(&c->out, buf_bytes(&plain));
	buf_put_char(&c->out, '\n');
}

/* The document alone, so that it can be put again. */
static void print_document(struct cli *c, const cJSON *machine)
{
	char *text = cJSON_Print(json_member(machine, "document"));

	for (const char *line = text; line;) {
		const char *end = strchr(line, '\n');
		struct bytes b = bytes_of(line);

		if (end)
			b.len = (size_t)(end - line);
		print_line(c, b);
		line = end ? end + 1 : NULL;
	}
	cJSON_free(text);
}

int command_machine_show(struct cli *c, const struct args *a)
{
	struct url u;

	url_init(&u, c, "/api/v1/machines");
	url_segment(&u, a->words[0]);
	url_param(&u, "version", args_text(a, "version"));
	return show_answer(c, &u, print_document);
}

static void say(struct cli *c, const cJSON *machine, const char *what)
{
	put_safe(&c->out, json_string(machine, "name"));
	buf_put_text(&c->out, ", version ");
	put_safe(&c->out, json_string(machine, "version"));
	buf_put_text(&c->out, what);
}

static void print_deployed(struct cli *c, const cJSON *machine)
{
	say(c, machine,
	    json_flag(machine, "existed") ? " was already deployed\n"
					  : " deployed\n");
}

int command_machine_put(struct cli *c, const struct args *a)
{
	int rc;
	struct buf body;
	struct url u;

	buf_init(&body, &c->arena.as_mem);
	rc = read_object(a->words[0], &body);
	if (rc != EXIT_OK)
		return rc;
	url_init(&u, c, "/api/v1/machines");
	return show_result(c, &u, &body, print_deployed);
}

static void print_deleted(struct cli *c, const cJSON *machine)
{
	say(c, machine, " deleted\n");
}

int command_machine_drop(struct cli *c, const struct args *a)
{
	const char *version = args_text(a, "version");
	struct url u;

	if (!version) {
		complain("--version V is required; see treaty machine list");
		return EXIT_USAGE;
	}
	url_init(&u, c, "/api/v1/machines");
	url_segment(&u, a->words[0]);
	url_param(&u, "version", version);
	u.drop = true;
	return show_answer(c, &u, print_deleted);
}
