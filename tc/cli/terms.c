#include "tc/cli/terms.h"

#include "tc/cli/say.h"

struct synonym {
	const char *plain, *api;
};

static const struct synonym command_aliases[] = {
	{ "tx pause", "tx stop" },
	{ "tx force-complete", "tx give-up" },
	{ "message force-complete", "message give-up" },
	{ "saga resume", "saga forward" },
	{ "saga reject", "saga refuse" },
	{ "machine deploy", "machine put" },
	{ "machine delete", "machine drop" },
	{ "user delete", "user remove" },
	{ "group transfer", "group move" },
};

static const struct synonym option_aliases[] = {
	{ "needs-attention", "hung" }, { "overdue", "late" },
	{ "paused", "stopped" },       { "completed", "finished" },
	{ "older-than", "min-age" },   { "newer-than", "max-age" },
	{ "revert", "give-back" },     { "restore", "use-undo" },
};

static const struct synonym branch_statuses[] = {
	{ "phase one done", "PhaseOne_Done" },
	{ "phase one failed", "PhaseOne_Failed" },
	{ "phase one timed out", "PhaseOne_Timeout" },
	{ "read-only", "PhaseOne_RDONLY" },
	{ "prepare failed", "PhaseOne_PrepareFailed" },
	{ "committed", "PhaseTwo_Committed" },
	{ "retrying commit", "PhaseTwo_CommitFailed_Retryable" },
	{ "commit failed", "PhaseTwo_CommitFailed_Unretryable" },
	{ "rolled back", "PhaseTwo_Rollbacked" },
	{ "retrying rollback", "PhaseTwo_RollbackFailed_Retryable" },
	{ "rollback failed", "PhaseTwo_RollbackFailed_Unretryable" },
	{ "retrying commit (XA branch not found)",
	  "PhaseTwo_CommitFailed_XAER_NOTA_Retryable" },
	{ "retrying rollback (XA branch not found)",
	  "PhaseTwo_RollbackFailed_XAER_NOTA_Retryable" },
	{ "retries stopped", "STOP_RETRY" },
};

const char *terms_command(const char *command)
{
	for (size_t i = 0; i < ARRAY_LEN(command_aliases); i++)
		if (strcmp(command, command_aliases[i].plain) == 0)
			return command_aliases[i].api;
	return command;
}

const char *terms_audit_action(const char *action)
{
	static const struct synonym actions[] = {
		{ "pause", "stop" },
		{ "force-complete", "give_up" },
	};

	for (size_t i = 0; action && i < ARRAY_LEN(actions); i++)
		if (strcmp(action, actions[i].plain) == 0)
			return actions[i].api;
	return action;
}

const char *terms_alias_of(const char *command)
{
	for (size_t i = 0; i < ARRAY_LEN(command_aliases); i++)
		if (strcmp(command, command_aliases[i].api) == 0)
			return command_aliases[i].plain;
	return NULL;
}

struct bytes terms_option(struct bytes name)
{
	for (size_t i = 0; i < ARRAY_LEN(option_aliases); i++)
		if (bytes_equal(name, bytes_of(option_aliases[i].plain)))
			return bytes_of(option_aliases[i].api);
	return name;
}

const char *terms_forced_end(const cJSON *tx)
{
	struct bytes ended = json_string(tx, "ended");

	if (bytes_equal(ended, BYTES("deleted")))
		return "deleted";
	if (ended.len > 0 && !bytes_equal(ended, BYTES("confirmed")))
		return "force-completed";
	if (json_count(tx, "given_up_count") > 0)
		return "partly force-completed";
	return json_count(tx, "skipped_count") > 0 ? "step skipped" : "";
}

struct bytes terms_status(struct cli *c, const cJSON *tx)
{
	struct buf text;

	buf_init(&text, &c->arena.as_mem);
	buf_put(&text, json_string(tx, "status"));
	if (*terms_forced_end(tx))
		buf_printf(&text, " (%s)", terms_forced_end(tx));
	return buf_bytes(&text);
}

/* Only the first status is the coordinator's. A later one is part of an error text. */
void terms_put_history(struct buf *out, struct bytes text)
{
	for (size_t at = 0; at < text.len; at++) {
		const struct bytes rest = { text.data + at, text.len - at };

		for (size_t i = 0; i < ARRAY_LEN(branch_statuses); i++) {
			struct bytes name = bytes_of(branch_statuses[i].api);

			if (!bytes_has_prefix(rest, name))
				continue;
			put_safe(out, (struct bytes){ text.data, at });
			buf_put_text(out, branch_statuses[i].plain);
			put_safe(out, (struct bytes){ rest.data + name.len,
						      rest.len - name.len });
			return;
		}
	}
	put_safe(out, text);
}
