#include "tc/cli/command/operator/show.h"

#include "base/shell.h"
#include "base/status.h"
#include "base/wire/capture.h"
#include "tc/cli/command/monitor/incident.h"
#include "tc/cli/command/operator/branch.h"
#include "tc/cli/command/operator/difference.h"
#include "tc/cli/command/operator/undo.h"
#include "tc/cli/commands.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"
#include "tc/cli/terms.h"

#define DATA_MAX 400 /* columns of a participant's data that are shown */

/*
 * treaty tx show, message show: the transaction, its branches, what a dirty one met, its
 * history, and what can be done about it, as commands to copy.
 */

static void label(struct cli *c, const char *name)
{
	static const char blanks[] = "              ";
	size_t len = strlen(name);

	REQUIRE(len < sizeof blanks - 1);
	paint(c, PAINT_DIM);
	buf_put_text(&c->out, name);
	paint(c, PAINT_PLAIN);
	buf_put_text(&c->out, blanks + len);
}

static void field(struct cli *c, const char *name, const cJSON *tx,
		  const char *member)
{
	struct bytes text = json_string(tx, member);

	if (text.len == 0)
		return;
	label(c, name);
	put_safe(&c->out, text);
	buf_put_char(&c->out, '\n');
}

static void print_due(struct cli *c, const cJSON *tx)
{
	static const char *const says[][3] = {
		{ "rollback", "rolls back", ", unless it is decided first" },
		{ "check", "next check", "" },
		{ "delivery", "delivery", "" },
		{ "answer", "response due", "" },
		{ "wake", "wakes up", "" },
		{ "", "next attempt", "" }, /* also if "next_due" is missing */
	};
	struct bytes next = json_string(tx, "next_due");
	size_t i = 0;

	if (json_is_null(tx, "next_due_ms"))
		return;
	while (says[i][0][0] && !bytes_equal(next, bytes_of(says[i][0])))
		i++;
	label(c, says[i][1]);
	buf_put_text(&c->out, "in ");
	put_span(&c->out, json_count(tx, "next_due_ms"));
	buf_put_text(&c->out, says[i][2]);
	buf_put_char(&c->out, '\n');
}

static void span_field(struct cli *c, const char *name, const cJSON *tx,
		       const char *member)
{
	if (json_is_null(tx, member))
		return;
	label(c, name);
	put_span(&c->out, json_count(tx, member));
	buf_put_char(&c->out, '\n');
}

/* The table of unconfirmed work says who force-completed it: an operator, or treatyd. */
static void put_end(struct cli *c, const cJSON *tx)
{
	struct bytes ended = json_string(tx, "ended");

	if (bytes_equal(ended, BYTES("given_up")))
		buf_put_text(&c->out,
			     " (force-completed: some work is unconfirmed)");
	else if (bytes_equal(ended, BYTES("deleted")))
		buf_put_text(&c->out, " (deleted by an operator: its "
				      "participants were not notified)");
	else if (json_count(tx, "skipped_count") > 0)
		buf_put_text(&c->out, " (step skipped by an operator)");
}

void print_head(struct cli *c, const cJSON *tx)
{
	bool hung = json_flag(tx, "hung"), at_terminal = c->width > 0;
	const cJSON *orphan;

	if (at_terminal) {
		field(c, "business key", tx, "business_key");
		field(c, "name", tx, "name");
	}
	field(c, "transaction", tx, "xid");
	label(c, "status");
	paint(c, hung ? PAINT_RED : PAINT_BOLD);
	put_safe(&c->out, json_string(tx, "status"));
	paint(c, PAINT_PLAIN);
	if (json_flag(tx, "stopped"))
		buf_put_text(&c->out, " (paused by an operator)");
	else if (hung)
		buf_put_text(&c->out, " (needs attention)");
	else if (json_flag(tx, "finished"))
		buf_put_text(&c->out, " (completed)");
	put_end(c, tx);
	cJSON_ArrayForEach(orphan, json_member(tx, "orphaned"))
	{
		paint(c, PAINT_RED);
		buf_printf(&c->out, " (%s in ", orphan_words_of(orphan).name);
		put_safe(&c->out,
			 json_string(orphan, json_member(orphan, "database")
						     ? "database"
						     : "resource"));
		buf_put_char(&c->out, ')');
		paint(c, PAINT_PLAIN);
	}
	buf_put_char(&c->out, '\n');
	if (!bytes_equal(json_string(tx, "kind"), BYTES("plain")))
		field(c, "kind", tx, "kind");
	if (!at_terminal)
		field(c, "name", tx, "name");
	field(c, "application", tx, "application");
	field(c, "owner", tx, "owner");
	field(c, "started", tx, "began_at");
	field(c, "ended", tx, "ended_at");
	span_field(c, "age", tx, "age_ms");
	span_field(c, "timeout", tx, "timeout_ms");
	print_due(c, tx);
	field(c, "machine", tx, "machine");
	field(c, "version", tx, "version");
	if (!at_terminal)
		field(c, "business key", tx, "business_key");
	field(c, "check-back", tx, "check");
	field(c, "last error", tx, "last_error");
	field(c, "why", tx, "why");
	field(c, "reason", tx, "rollback_reason");
}

void cell_next(struct table *t, const cJSON *tx, const char *)
{
	struct bytes next = json_string(tx, "next_due");
	struct buf text;

	buf_init(&text, &t->cli->arena.as_mem);
	if (json_is_null(tx, "next_due_ms")) {
		buf_put_char(&text, '-');
	} else {
		if (next.len > 0 && !bytes_equal(next, BYTES("attempt"))) {
			buf_put(&text, next);
			buf_put_char(&text, ' ');
		}
		put_span(&text, json_count(tx, "next_due_ms"));
	}
	table_cell(t, buf_bytes(&text));
}

/* ---- branches ---- */

static void cell_due(struct table *t, const cJSON *branch, const char *member)
{
	if (json_flag(branch, "in_flight"))
		table_cell(t, BYTES("in flight"));
	else if (json_is_null(branch, member))
		table_cell(t, BYTES("-"));
	else
		cell_span(t, branch, member);
}

/* What its participant is told: with it one knows whose order it is. */
static void print_data(struct cli *c, const cJSON *branch)
{
	struct bytes data = json_string(branch, "application_data");
	struct bytes type = json_string(branch, "content_type");
	struct buf safe;

	if (json_flag(branch, "tombstone"))
		buf_put_text(&c->out, "    data: tombstone\n");
	if (type.len > 0) {
		buf_put_text(&c->out, "    content type: ");
		put_safe(&c->out, type);
		buf_printf(&c->out, ", %llu bytes\n",
			   (unsigned long long)json_count(
				   branch, "application_data_len"));
	}
	/* An AT branch's data only tells its agent where the images are. */
	if (data.len == 0 ||
	    bytes_equal(json_string(branch, "mode"), BYTES("AT")))
		return;
	buf_init(&safe, &c->arena.as_mem);
	put_safe(&safe, data);
	buf_put_text(&c->out, "    data: ");
	put_cut(&c->out, buf_bytes(&safe), DATA_MAX);
	buf_put_char(&c->out, '\n');
}

/* What does not fit into a line of the table: where its participant is, and why
 * it is not finished. */
static void print_about(struct cli *c, const cJSON *branch)
{
	struct bytes address = json_string(branch, "address");
	struct bytes why = json_string(branch, "why");

	if (address.len == 0 && why.len == 0)
		return;
	buf_put_text(&c->out, "  ");
	put_safe(&c->out, json_string(branch, "id"));
	if (address.len > 0) {
		buf_put_text(&c->out, " at ");
		put_safe(&c->out, address);
	}
	if (why.len > 0) {
		buf_put_text(&c->out, ": ");
		put_safe(&c->out, why);
	}
	buf_put_char(&c->out, '\n');
	if (why.len > 0)
		print_data(c, branch);
}

static void put_if_known(struct cli *c, const char *label, struct bytes value)
{
	if (value.len == 0)
		return;
	buf_put_text(&c->out, label);
	put_safe(&c->out, value);
}

static void print_sql(struct cli *c, const cJSON *branch)
{
	const cJSON *sql = json_member(branch, "sql"), *statement;
	unsigned long long omitted;

	if (!cJSON_IsObject(sql))
		return;
	put_if_known(c, "\nbranch ", json_string(branch, "id"));
	put_if_known(c, " on ", json_string(branch, "database"));
	put_if_known(c, ", user ", json_string(sql, "user"));
	put_if_known(c, ", application ", json_string(sql, "application_name"));
	buf_put_char(&c->out, '\n');
	cJSON_ArrayForEach(statement, json_member(sql, "statements"))
	{
		const unsigned long long rows = json_count(statement, "rows");
		const unsigned long long count = json_count(statement, "count");

		put_if_known(c, "  ", json_string(statement, "verb"));
		put_if_known(c, " ", json_string(statement, "table"));
		buf_printf(&c->out, ": %llu row%s", rows, rows == 1 ? "" : "s");
		if (count > 1)
			buf_printf(&c->out, " in %llu statements", count);
		buf_put_char(&c->out, '\n');
	}
	omitted = json_count(sql, "omitted");
	if (omitted > 0)
		buf_printf(&c->out, "  and %llu more statement%s\n", omitted,
			   omitted == 1 ? "" : "s");
}

static enum paint branch_paint(const cJSON *branch)
{
	return has_difference(branch) ? PAINT_RED : PAINT_PLAIN;
}

static void print_branches(struct cli *c, const cJSON *branches)
{
	static const struct table_column columns[] = {
		{ "BRANCH", "id", cell_text },
		{ "MODE", "mode", cell_text },
		{ "STATUS", "status", cell_text },
		{ "RESOURCE", "resource", cell_text },
		{ "APPLICATION", "application", cell_text },
		{ "ATTEMPTS", "attempts", cell_count },
		{ "NEXT", "next_due_ms", cell_due },
		{ "LAST ERROR", "last_error", cell_text },
	};
	const cJSON *branch;

	if (cJSON_GetArraySize(branches) == 0)
		return;
	buf_put_char(&c->out, '\n');
	print_table(c, columns, ARRAY_LEN(columns), branches, branch_paint);
	cJSON_ArrayForEach(branch, branches) print_about(c, branch);
	cJSON_ArrayForEach(branch, branches) print_sql(c, branch);
}

static void print_locks(struct cli *c, const cJSON *branch)
{
	if (cJSON_GetArraySize(json_member(branch, "lock_keys")) == 0)
		return;
	buf_put_text(&c->out, "\nbranch ");
	put_safe(&c->out, json_string(branch, "id"));
	buf_put_text(&c->out, " locks: ");
	put_safe(&c->out, json_joined(c, branch, "lock_keys", ", "));
	buf_put_char(&c->out, '\n');
}

/* Seata's clients give up a rollback for this reason only. */
static bool is_seata_dirty(const cJSON *branch)
{
	return is_seata_at(branch) &&
	       json_count(branch, "status_code") == BRANCH_ROLLBACK_UNRETRYABLE;
}

static void print_dirty(struct cli *c, const cJSON *branch)
{
	if (!has_difference(branch) && !is_seata_dirty(branch))
		return;
	buf_put_text(&c->out, "\nbranch ");
	put_safe(&c->out, json_string(branch, "id"));
	buf_put_text(&c->out, " has dirty rows (changed outside Treaty); "
			      "nothing was overwritten");
	if (!has_difference(branch)) {
		buf_put_text(&c->out,
			     ". Its Seata client does not report which.\n");
		return;
	}
	buf_put_text(&c->out, ":\n");
	print_difference(c, json_member(branch, "detail"));
}

/* What was ended by hand: whose data somebody must have looked at. */
void print_unconfirmed(struct cli *c, const cJSON *list)
{
	static const char *const heads[] = { "UNCONFIRMED", "MODE",   "STATUS",
					     "RESOURCE",    "REASON", "ERROR" };
	const cJSON *one;
	struct table t;

	if (cJSON_GetArraySize(list) == 0)
		return;
	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(one, list)
	{
		bool saga = json_member(one, "saga") != NULL;

		table_cell(&t,
			   saga ? BYTES("saga") : json_string(one, "branch"));
		table_cell(&t, json_string(one, "mode"));
		table_cell(&t, json_string(one, saga ? "saga" : "status"));
		table_noted(&t, json_string(one, "resource"),
			    json_string(one, "database"));
		table_cell(&t, json_string(one, "why"));
		table_cell(&t, json_string(one, "error"));
		table_row_paint(&t, PAINT_YELLOW);
	}
	buf_put_char(&c->out, '\n');
	table_print(&t);
}

void print_history(struct cli *c, const cJSON *history)
{
	const cJSON *line;

	if (cJSON_GetArraySize(history) == 0)
		return;
	buf_put_text(&c->out, "\nhistory\n");
	cJSON_ArrayForEach(line, history)
	{
		buf_put_text(&c->out, "  ");
		paint(c, PAINT_DIM);
		put_safe(&c->out, json_string(line, "at"));
		paint(c, PAINT_PLAIN);
		buf_put_text(&c->out, "  ");
		terms_put_history(&c->out, json_string(line, "text"));
		buf_put_char(&c->out, '\n');
	}
}

/* ---- what can be done ---- */

/* With what was given on the command line to reach this coordinator. */
void put_command(struct cli *c, const char *command, const cJSON *tx)
{
	const char *const given[][2] = {
		{ "--server", c->server_given ? c->server : NULL },
		{ "--ca-file", c->ca_file },
		{ "--cert", c->cert },
		{ "--key", c->key },
		{ "--token-file", c->token_file },
		{ "--data-dir", c->data_dir },
	};

	buf_put_text(&c->out, "    treaty ");
	for (size_t i = 0; i < ARRAY_LEN(given); i++) {
		if (!given[i][1])
			continue;
		buf_printf(&c->out, "%s ", given[i][0]);
		shell_put_word(&c->out, bytes_of(given[i][1]));
		buf_put_char(&c->out, ' ');
	}
	buf_put_text(&c->out, command);
	buf_put_char(&c->out, ' ');
	put_safe(&c->out, json_string(tx, "xid"));
}

static bool is_dead_letter(const cJSON *branch)
{
	struct bytes status = json_string(branch, "status");

	return bytes_equal(json_string(branch, "mode"), BYTES("MSG")) &&
	       !json_flag(branch, "stopped") &&
	       (bytes_equal(status, BYTES("STOP_RETRY")) ||
		bytes_equal(status,
			    BYTES("PhaseTwo_CommitFailed_Unretryable")));
}

enum way {
	WAY_GIVE_BACK,
	WAY_COLUMNS,
	WAY_USE_UNDO,
	WAY_KEEP,
	WAY_VALUES,
	WAYS
};

static enum way first_way(const cJSON *difference)
{
	if (can_give_back(difference))
		return WAY_GIVE_BACK;
	return can_give_back_columns(difference) ? WAY_COLUMNS : WAY_USE_UNDO;
}

/* Suggests the resolutions from `first` up to `end`, each with the options in `more`. */
static void advise_dirty(struct cli *c, const cJSON *tx, struct bytes branch,
			 enum way first, enum way end, const char *more)
{
	static const char *const ways[WAYS][2] = {
		{ "revert only the branch's own change (writes NEW VALUE):",
		  "--give-back" },
		{ "revert the change of some columns, and keep the others (a status, a version):",
		  "--give-back=COLUMN,..." },
		{ "restore the before image, overwriting the current values:",
		  "--use-undo" },
		{ "keep the current values:", "--keep-current" },
		{ "write custom values (a JSON file, see treaty(1)):",
		  "--values FILE" },
	};

	for (size_t i = first; i < end; i++) {
		buf_printf(&c->out, "  %s\n", ways[i][0]);
		put_command(c, "tx resolve", tx);
		buf_put_char(&c->out, ' ');
		put_safe(&c->out, branch);
		buf_printf(&c->out, " %s%s --reason TEXT\n", ways[i][1], more);
	}
}

/* What `tx show --undo` was given and has found. */
struct undo_view {
	const struct undo_options *options;
	const cJSON *records;
};

/* For a record that has been compared with the current rows. */
static void advise_repair(struct cli *c, const cJSON *tx, const cJSON *record,
			  const struct undo_view *undo)
{
	const cJSON *difference = json_member(record, "difference");
	struct buf more;

	buf_init(&more, &c->arena.as_mem);
	/* A DSN itself may hold a password. */
	buf_put_text(&more, " --undo ");
	shell_put_word(&more, bytes_of(undo->options->database[0] == '@'
					       ? undo->options->database
					       : "DSN"));
	if (undo->options->reading.time_zone)
		buf_printf(&more, " --time-zone %s",
			   undo->options->reading.time_zone);
	buf_put_text(&more, undo->options->reading.accept_lossy
				    ? " --accept-lossy --seen "
				    : " --seen ");
	buf_put(&more, json_string(record, "seen"));
	if (json_string(record, "doubt").len > 0)
		advise_dirty(c, tx, json_string(record, "branch"), WAY_VALUES,
			     WAYS, buf_text(&more));
	else if (cJSON_IsNull(difference))
		advise_dirty(c, tx, json_string(record, "branch"), WAY_USE_UNDO,
			     WAY_KEEP, buf_text(&more));
	else
		advise_dirty(c, tx, json_string(record, "branch"),
			     first_way(difference), WAYS, buf_text(&more));
}

/* Returns whether the branch is known to have dirty rows. */
static bool advise_seata(struct cli *c, const cJSON *tx, const cJSON *branch,
			 const struct undo_view *undo)
{
	const cJSON *record;

	if (!is_seata_at(branch) || !is_failed_rollback(tx, branch))
		return false;
	cJSON_ArrayForEach(record, undo->records)
	{
		if (!json_member(record, "difference") ||
		    !bytes_equal(json_string(record, "branch"),
				 json_string(branch, "id")))
			continue;
		advise_repair(c, tx, record, undo);
		return !json_is_null(record, "difference");
	}
	buf_put_text(&c->out, "  compare the rows of branch ");
	put_safe(&c->out, json_string(branch, "id"));
	buf_put_text(&c->out,
		     " with its undo record (DSN: the service's database):\n");
	put_command(c, "tx show", tx);
	buf_put_text(&c->out, " --undo DSN\n");
	return is_seata_dirty(branch);
}

/* See is_rolled_back(). Only the newest of these records has been compared. */
static void advise_left_behind(struct cli *c, const cJSON *tx,
			       const struct undo_view *undo)
{
	const cJSON *record;

	cJSON_ArrayForEach(record, undo->records)
	{
		if (!json_member(record, "difference"))
			continue;
		buf_put_text(&c->out, "\nsuggested actions\n  branch ");
		put_safe(&c->out, json_string(record, "branch"));
		buf_put_text(
			&c->out,
			" counts as rolled back, but its undo record was never applied\n");
		advise_repair(c, tx, record, undo);
	}
}

static void advise_orphans(struct cli *c, const cJSON *tx)
{
	const cJSON *orphan;

	cJSON_ArrayForEach(orphan, json_member(tx, "orphaned"))
	{
		buf_put_text(&c->out, "\nrows are still locked in ");
		put_safe(&c->out, json_resource(c, orphan));
		buf_printf(
			&c->out,
			"\n  %s\n  compare the rows with the branches above, then end them:\n",
			orphan_words_of(orphan).explanation);
		put_command(c, "tx show", tx);
		buf_put_text(&c->out,
			     " --undo DSN\n    treaty at resolve DSN ");
		put_safe(&c->out, json_string(tx, "xid"));
		buf_put_text(&c->out, " --undo    # or --keep\n");
	}
}

/* No retry can change what the database has decided by itself. */
static bool advise_heuristic(struct cli *c, const cJSON *tx,
			     const cJSON *branch)
{
	const uint64_t status = json_count(branch, "status_code");

	if (!bytes_equal(json_string(branch, "mode"), BYTES("XA")))
		return false;
	if (is_seata_branch(branch) && status == BRANCH_COMMIT_NOTA) {
		buf_put_text(
			&c->out,
			"  if the database does not list it as prepared, check the data and redo missing work; then:\n");
		put_command(c, "tx give-up", tx);
		buf_put_text(&c->out, " --branch ");
		put_safe(&c->out, json_string(branch, "id"));
		buf_put_text(&c->out, " --reason TEXT\n");
		return true;
	}
	if (is_seata_branch(branch) || (status != BRANCH_COMMIT_UNRETRYABLE &&
					status != BRANCH_ROLLBACK_UNRETRYABLE))
		return false;
	buf_put_text(
		&c->out,
		"  correct the data by hand, then acknowledge the heuristic outcome:\n");
	put_command(c, "tx resolve", tx);
	buf_put_char(&c->out, ' ');
	put_safe(&c->out, json_string(branch, "id"));
	buf_put_text(&c->out, " --keep-current --reason TEXT\n");
	return true;
}

/* Deliveries that were given up are replayed one by one, except those that a saga has
 * refused. Returns whether only such refusals are left, so that a retry is of no use. */
static bool advise_letters(struct cli *c, const cJSON *tx)
{
	bool has_refusal = false, has_other = false;
	const cJSON *branch;

	cJSON_ArrayForEach(branch, json_member(tx, "branches"))
	{
		const struct bytes target = json_string(branch, "resource");
		const bool refused =
			is_dead_letter(branch) &&
			bytes_has_prefix(target, BYTES("sagas:")) &&
			json_count(branch, "status_code") ==
				BRANCH_COMMIT_UNRETRYABLE;

		has_refusal |= refused;
		has_other |= !refused && !json_is_null(branch, "why") &&
			     !json_flag(branch, "given_up");
		if (!is_dead_letter(branch))
			continue;
		buf_put_text(
			&c->out,
			refused ? "  the transaction has committed, but the saga did not get this start or answer\n"
				  "  repair the data by hand (runbook: Dead letter), then force-complete the delivery:\n"
				: "  fix the cause, then redeliver it:\n");
		put_command(c, refused ? "tx give-up" : "message replay", tx);
		buf_put_text(&c->out, refused ? " --branch " : " ");
		put_safe(&c->out, json_string(branch, "id"));
		buf_put_text(&c->out, " --reason TEXT\n");
	}
	return has_refusal && !has_other;
}

/* For a branch, or an entry of "unconfirmed". */
static void advise_prepared(struct cli *c, const cJSON *branch, struct bytes id,
			    bool halted)
{
	const cJSON *prepared = json_member(branch, "prepared");
	const struct bytes decision = json_string(prepared, "decision");
	const struct bytes name = json_string(prepared, "name");
	const bool commits = bytes_equal(decision, BYTES("commit"));

	put_if_known(c, "\nbranch ", id);
	buf_put_text(&c->out, " stays prepared in ");
	put_safe(&c->out, json_string(branch, json_member(branch, "database")
						      ? "database"
						      : "resource"));
	buf_put_text(
		&c->out,
		", unless it has already ended; its locks block other writers\n"
		"  do not redo or undo its work by hand\n");
	put_if_known(c, "  name in the database: ", name);
	buf_put_text(&c->out, name.len > 0 ? "\n" : "");
	if (decision.len == 0) {
		put_if_known(
			c,
			"  to end it, decide the transaction and start the application ",
			json_string(branch, "application"));
	} else if (name.len == 0) {
		buf_printf(
			&c->out,
			"  if pg_prepared_xacts or XA RECOVER lists it, and its participant will not end it, %s there",
			commits ? "commit it" : "roll it back");
	} else {
		buf_printf(&c->out, "  either %slet an agent",
			   halted ? "resume or retry the transaction and "
				  : "");
		put_if_known(c, " of ", json_string(branch, "application"));
		buf_printf(&c->out,
			   " connect, which %s, or run this in that database:",
			   commits ? "commits it" : "rolls it back");
		put_if_known(c, "\n    ", json_string(prepared, "statement"));
		if (commits)
			put_if_known(
				c,
				"\n  an agent would roll it back if treatyd has forgotten the commit, so do either before ",
				json_string(prepared, "remembered_until"));
	}
	buf_put_char(&c->out, '\n');
}

/* Those that phase two is not about to end. */
static void advise_all_prepared(struct cli *c, const cJSON *tx)
{
	const cJSON *one;

	cJSON_ArrayForEach(one, json_member(tx, "branches"))
	{
		if (json_member(one, "prepared") &&
		    (json_flag(one, "no_agent") || json_flag(one, "given_up") ||
		     json_flag(one, "stopped") || json_flag(tx, "hung")))
			advise_prepared(c, one, json_string(one, "id"),
					json_flag(tx, "hung"));
	}
	cJSON_ArrayForEach(one, json_member(tx, "unconfirmed"))
	{
		if (json_member(one, "prepared"))
			advise_prepared(c, one, json_string(one, "branch"),
					false);
	}
}

/* Returns whether a retry could reach none of the open branches. */
static bool advise_missing_agents(struct cli *c, const cJSON *tx)
{
	bool missing = false, reachable = false;
	const cJSON *branch;

	cJSON_ArrayForEach(branch, json_member(tx, "branches"))
	{
		if (!json_flag(branch, "no_agent")) {
			reachable |= !json_is_null(branch, "why") &&
				     !json_flag(branch, "given_up");
			continue;
		}
		missing = true;
		buf_put_text(&c->out, "  start an agent");
		put_if_known(c, " of ", json_string(branch, "application"));
		put_if_known(c, " for branch ", json_string(branch, "id"));
		buf_put_text(
			&c->out,
			": none is connected, and it would repeat work done by hand\n");
	}
	return missing && !reachable;
}

/* Nobody has decided; the time-out may be far away, and others wait. */
static void advise_undecided(struct cli *c, const cJSON *tx)
{
	bool message = bytes_equal(json_string(tx, "kind"), BYTES("message"));

	if (message && json_string(tx, "check").len == 0)
		return;
	buf_put_text(&c->out, "\nsuggested actions\n");
	buf_put_text(&c->out, message ? "  repeat the check-back now:\n"
				      : "  roll it back, if its application "
					"will never end it:\n");
	put_command(c, message ? "tx retry" : "tx rollback", tx);
	buf_put_text(&c->out, " --reason TEXT\n");
}

static void print_advice(struct cli *c, const cJSON *tx,
			 const struct undo_view *undo)
{
	bool dirty = false, heuristic = false, failed = false;
	bool captured =
		false; /* a bypassed row stays dirty even with its after image */
	const cJSON *branch;

	if (json_flag(tx, "status_only")) {
		buf_put_text(
			&c->out,
			"\nit belongs to another service; to see more, use a token of scope read\n");
		return;
	}
	advise_all_prepared(c, tx);
	if (json_flag(tx, "finished")) {
		advise_orphans(c, tx);
		advise_left_behind(c, tx, undo);
		return;
	}
	if (bytes_has_prefix(json_string(tx, "last_error"),
			     BYTES("BadAnswer:")) &&
	    bytes_equal(json_string(tx, "kind"), BYTES("saga")) &&
	    !json_flag(tx, "stopped")) {
		buf_put_text(
			&c->out,
			"\nsuggested actions\n  correct the answer to the step that the last error names:\n");
		put_command(c, "saga complete", tx);
		buf_put_text(&c->out, " STEP --result JSON --reason TEXT\n");
		return;
	}
	if (json_count(tx, "status_code") == GTX_BEGIN) {
		advise_undecided(c, tx);
		return;
	}
	buf_put_text(&c->out, "\nsuggested actions\n");
	cJSON_ArrayForEach(branch, json_member(tx, "branches"))
	{
		if (advise_heuristic(c, tx, branch)) {
			heuristic = true;
			continue;
		}
		if (has_difference(branch))
			advise_dirty(c, tx, json_string(branch, "id"),
				     first_way(json_member(branch, "detail")),
				     WAYS, "");
		captured |= has_difference(branch) &&
			    bytes_has_prefix(
				    json_string(branch, "application_data"),
				    BYTES(CAPTURE_DATA_PREFIX));
		dirty = advise_seata(c, tx, branch, undo) ||
			has_difference(branch) || dirty;
		failed = failed || (json_string(branch, "last_error").len > 0 &&
				    json_string(branch, "why").len > 0);
	}
	if (advise_letters(c, tx) && !json_flag(tx, "stopped"))
		return;
	if (advise_missing_agents(c, tx) && !json_flag(tx, "hung") &&
	    !json_flag(tx, "stopped"))
		return;
	if (heuristic && !failed && !json_flag(tx, "stopped"))
		return;
	buf_put_text(
		&c->out,
		captured
			? "  retry, once you have restored the before image by hand:\n"
		: dirty ? "  retry, once the rows match the after image again:\n"
		: json_flag(tx, "stopped") ? "  resume it:\n"
					   : "  retry now:\n");
	put_command(c, json_flag(tx, "stopped") ? "tx resume" : "tx retry", tx);
	buf_put_text(&c->out, " --reason TEXT\n");
}

static void print_with_undo(struct cli *c, const cJSON *tx,
			    const struct undo_view *undo)
{
	const cJSON *branches = json_member(tx, "branches"), *branch;

	print_head(c, tx);
	print_branches(c, branches);
	cJSON_ArrayForEach(branch, branches) print_locks(c, branch);
	cJSON_ArrayForEach(branch, branches)
	{
		if (!undo->records || has_difference(branch))
			print_dirty(c, branch);
	}
	if (undo->records)
		undo_print(c, undo->records);
	print_unconfirmed(c, json_member(tx, "unconfirmed"));
	print_history(c, json_member(tx, "history"));
	print_advice(c, tx, undo);
}

void print_transaction(struct cli *c, const cJSON *tx)
{
	print_with_undo(c, tx, &(struct undo_view){ 0 });
}

/* What the coordinator says, and what is in the database. */
static int show_undo(struct cli *c, const struct answer *answer,
		     const struct undo_options *options)
{
	struct bytes body = buf_bytes(&answer->body);
	struct buf records;
	cJSON *parsed;
	int rc;

	buf_init(&records, &c->arena.as_mem);
	rc = undo_read(c, options, answer->json, &records);
	if (rc != EXIT_OK)
		return rc;
	if (c->json) {
		while (body.len > 0 && body.data[body.len - 1] != '}')
			body.len--;
		body.len -= body.len > 0;
		buf_put(&c->out, body);
		buf_put_text(&c->out, ",\"undo\":");
		buf_put(&c->out, buf_bytes(&records));
		buf_put_text(&c->out, "}\n");
		return EXIT_OK;
	}
	parsed = cJSON_Parse(buf_text(&records));
	print_with_undo(c, answer->json,
			&(struct undo_view){ options, parsed });
	cJSON_Delete(parsed);
	return EXIT_OK;
}

int show_one(struct cli *c, const struct args *a, const char *path,
	     print_fn *print)
{
	const struct undo_options undo = args_has(a, "undo")
						 ? undo_options_of(a)
						 : (struct undo_options){};
	int rc;
	struct answer answer;
	struct url u;

	url_init(&u, c, path);
	url_segment(&u, a->words[0]);
	rc = ask(c, &u, NULL, &answer);
	if (rc == EXIT_OK && undo.database)
		rc = show_undo(c, &answer, &undo);
	else if (rc == EXIT_OK && c->json)
		answer_pass(c, &answer);
	else if (rc == EXIT_OK)
		print(c, answer.json);
	if (rc == EXIT_OK && !c->json)
		print_blocking_of(c, answer.json);
	answer_free(&answer);
	return rc;
}

int command_show(struct cli *c, const struct args *a)
{
	return show_one(c, a, "/api/v1/transactions", print_transaction);
}

int command_message_show(struct cli *c, const struct args *a)
{
	return show_one(c, a, "/api/v1/messages", print_transaction);
}
