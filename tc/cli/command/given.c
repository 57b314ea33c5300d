#include "tc/cli/command/given.h"

#include "base/json.h"
#include "tc/cli/say.h"
#include "tc/cli/send.h"

int give_json(struct order *o, const char *member, const char *given)
{
	struct buf text;
	int rc;

	if (!given)
		return EXIT_OK;
	buf_init(&text, &o->cli->arena.as_mem);
	if (*given != '@') {
		buf_put_text(&text, given);
	} else {
		rc = read_file(given + 1, &text);
		if (rc != EXIT_OK)
			return rc;
	}
	if (!json_valid(buf_bytes(&text))) {
		complain("the %s is not valid JSON; quote a string as "
			 "'\"Ann\"', or read a file with @FILE",
			 member);
		return EXIT_USAGE;
	}
	order_json(o, member, buf_bytes(&text));
	return EXIT_OK;
}

bool give_task(struct order *o, const char *task)
{
	if (!task)
		return true;
	if (!*task || strlen(task) > 10 ||
	    task[strspn(task, "0123456789")] != '\0') {
		complain("\"%s\" is not a task number", task);
		return false;
	}
	order_json(o, "task", bytes_of(task));
	return true;
}
