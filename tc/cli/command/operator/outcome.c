#include "tc/cli/command/operator/outcome.h"

#include "base/os/clock.h"
#include "base/status.h"
#include "tc/cli/command/operator/branch.h"
#include "tc/cli/command/operator/difference.h"
#include "tc/cli/say.h"
#include "tc/cli/turn.h"

#define POLL_MS_MAX   500
#define BUSY_MAX      20
#define BUSY_PAUSE_MS 500
/* For the older branches, whose turn comes after the resolved one. */
#define OLDER_MS 2000

int ask_patiently(struct cli *c, struct url *u, const struct buf *body,
		  struct answer *out)
{
	const bool quiet = c->quiet;
	int rc;

	c->quiet = true;
	for (int i = 0; (rc = ask(c, u, body, out)) != EXIT_OK &&
			out->status == 429 && i < BUSY_MAX;
	     i++) {
		answer_free(out);
		pause_ms(BUSY_PAUSE_MS);
	}
	c->quiet = quiet;
	return rc;
}

static bool has_completed(const cJSON *branch)
{
	const uint64_t status = json_count(branch, "status_code");

	return status == BRANCH_ROLLBACKED || status == BRANCH_COMMITTED;
}

static bool is_hung(const cJSON *branch)
{
	const uint64_t status = json_count(branch, "status_code");

	return status == BRANCH_ROLLBACK_UNRETRYABLE ||
	       status == BRANCH_COMMIT_UNRETRYABLE ||
	       status == BRANCH_STOP_RETRY;
}

/* An acknowledged XA outcome is unconfirmed too, but that is what its resolution asked for. */
static bool is_unconfirmed(const cJSON *tx, const char *id)
{
	const cJSON *entry;

	if (bytes_equal(json_string(find_branch(tx, bytes_of(id)), "mode"),
			BYTES("XA")))
		return false;
	cJSON_ArrayForEach(entry, json_member(tx, "unconfirmed"))
	{
		if (bytes_equal(json_string(entry, "branch"), bytes_of(id)))
			return true;
	}
	return json_flag(find_branch(tx, bytes_of(id)), "given_up");
}

/* Returns NULL if the branch has completed, or else why it has not. */
static const char *judge_branch(const cJSON *tx, const char *id, int *rc,
				bool *final)
{
	const cJSON *branch = find_branch(tx, bytes_of(id));

	*rc = EXIT_FAILED;
	*final = true;
	if (is_unconfirmed(tx, id))
		return "was force-completed meanwhile, so the resolution may not have been applied";
	if (json_flag(tx, "finished") || !branch || has_completed(branch) ||
	    json_flag(branch, "given_up")) {
		*rc = EXIT_OK;
		*final = json_flag(tx, "finished") || json_flag(tx, "hung");
		return NULL;
	}
	if (json_flag(tx, "stopped") || json_flag(branch, "stopped"))
		return "is paused, and the resolution will be applied when it is resumed";
	if (is_hung(branch)) {
		*rc = EXIT_HUNG;
		return "was not resolved, and needs attention again";
	}
	*final = false;
	return "has not completed yet, and the resolution stays in force (if its service is stopped on purpose, pass --wait 0)";
}

static void report_outcome(struct cli *c, const cJSON *tx, const char *xid,
			   const char *id, const char *failure)
{
	const cJSON *branch = find_branch(tx, bytes_of(id));
	struct buf error;

	if (!failure && !c->json) {
		buf_printf(&c->out, "branch %s has completed; ", id);
		put_safe(&c->out, json_string(tx, "xid"));
		buf_put_text(&c->out, json_flag(tx, "hung")
					      ? " still needs attention: "
					      : " is ");
		put_safe(&c->out, json_string(tx, "status"));
		buf_put_char(&c->out, '\n');
	}
	if (!failure)
		return;
	if (!c->json && has_difference(branch) && is_hung(branch))
		print_difference(c, json_member(branch, "detail"));
	buf_init(&error, &c->arena.as_mem);
	put_safe(&error, json_string(branch, "last_error"));
	if (cli_flush(c) == EXIT_OK)
		complain("branch %s of %s %s; see treaty tx show %s%s%s", id,
			 xid, failure, xid,
			 error.len > 0 ? "; its last error: " : "",
			 buf_text(&error));
}

int await_resolution(struct cli *c, const char *xid, const char *branch,
		     uint64_t until_ms)
{
	if (cli_flush(c) != EXIT_OK)
		return EXIT_FAILED;
	for (uint64_t poll_ms = 10;;
	     poll_ms += poll_ms < POLL_MS_MAX ? poll_ms / 2 : 0) {
		const char *failure;
		struct answer a;
		struct url u;
		bool final;
		int rc;

		url_init(&u, c, "/api/v1/transactions");
		url_segment(&u, xid);
		if (ask_patiently(c, &u, NULL, &a) != EXIT_OK) {
			answer_free(&a);
			complain(
				"the resolution of branch %s is accepted, but its result could not be read; see treaty tx show %s",
				branch, xid);
			return EXIT_FAILED;
		}
		failure = judge_branch(a.json, branch, &rc, &final);
		if (!failure && until_ms > clock_ms() + OLDER_MS)
			until_ms = clock_ms() + OLDER_MS;
		final |= clock_ms() >= until_ms;
		if (final)
			report_outcome(c, a.json, xid, branch, failure);
		answer_free(&a);
		if (final)
			return rc;
		pause_ms(poll_ms);
	}
}
