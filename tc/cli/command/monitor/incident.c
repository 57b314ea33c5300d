#include "tc/cli/command/monitor/incident.h"

#include "base/command.h"
#include "base/wire/orphan.h"
#include "tc/cli/commands.h"
#include "tc/cli/say.h"

/*
 * treaty incidents, treaty lock blockers.
 */

#define STATUS_INCIDENTS 10 /* treaty incidents shows all */
#define STATUS_RESOLVED  3

/* ---- incidents ---- */

static void print_incident_advice(struct cli *c, const cJSON *incident)
{
	const struct bytes action = json_string(incident, "action");
	const struct bytes cause = json_string(incident, "cause");

	if (bytes_equal(cause, BYTES("in_doubt"))) {
		buf_put_text(&c->out, "    treaty hold\n");
	} else if (json_flag(incident, "no_agent") &&
		   json_flag(incident, "captured")) {
		buf_put_text(&c->out, "    treaty agent --database URL\n");
	} else if (json_flag(incident, "no_agent") &&
		   !json_is_null(incident, "filter")) {
		/* A retry reaches no agent either. */
		buf_put_text(&c->out, "    treaty tx list --incident ");
		put_safe(&c->out, json_string(incident, "id"));
		buf_put_char(&c->out, '\n');
	} else if (bytes_equal(cause, BYTES("blocking"))) {
		buf_put_text(&c->out, "    treaty lock blockers\n");
	} else if (bytes_equal(cause, BYTES("failing_agents")) ||
		   bytes_equal(cause, BYTES("hashed_lock_keys"))) {
		buf_put_text(&c->out, "    treaty agent list\n");
	} else if (bytes_equal(cause, BYTES("dirty_rows")) &&
		   !bytes_has_prefix(json_string(incident, "resource"),
				     BYTES(SEATA_PREFIX))) {
		buf_put_text(&c->out, "    treaty tx list --incident ");
		put_safe(&c->out, json_string(incident, "id"));
		buf_put_text(
			&c->out,
			"\n    treaty tx resolve --all-matching --incident ");
		put_safe(&c->out, json_string(incident, "id"));
		buf_put_text(&c->out, " --give-back --dry-run\n");
	} else if (!json_is_null(incident, "filter")) {
		buf_put_text(&c->out, "    treaty tx ");
		put_safe(&c->out, action.len > 0 ? action : BYTES("list"));
		buf_put_text(&c->out, action.len > 0
					      ? " --all-matching --incident "
					      : " --incident ");
		put_safe(&c->out, json_string(incident, "id"));
		buf_put_char(&c->out, '\n');
	}
}

static void print_incident(struct cli *c, const cJSON *incident, bool open)
{
	const struct bytes error = json_string(incident, "error");

	buf_put_text(&c->out, "  ");
	paint(c, open ? PAINT_RED : PAINT_DIM);
	put_safe(&c->out, json_string(incident, "summary"));
	paint(c, PAINT_PLAIN);
	buf_put_text(&c->out, open ? ", for " : ", at ");
	if (!open) {
		put_safe(&c->out, json_string(incident, "resolved"));
		buf_put_text(&c->out, " after ");
	}
	put_span(&c->out, json_count(incident, "age_ms"));
	if (open) {
		buf_put_text(&c->out, ", ");
		put_safe(&c->out, json_string(incident, "trend"));
	}
	buf_put_char(&c->out, '\n');
	if (open && error.len > 0) {
		buf_put_text(&c->out, "    ");
		put_safe(&c->out, error);
		buf_put_char(&c->out, '\n');
	}
	if (open)
		print_incident_advice(c, incident);
}

static void print_some_incidents(struct cli *c, const cJSON *answer,
				 size_t open_max, size_t resolved_max)
{
	const uint64_t unlisted = json_count(answer, "unlisted");
	const cJSON *incident;
	size_t n = 0;

	buf_put_text(&c->out,
		     cJSON_GetArraySize(json_member(answer, "incidents")) > 0
			     ? "incidents\n"
			     : "no open incidents\n");
	cJSON_ArrayForEach(incident, json_member(answer, "incidents"))
	{
		if (n++ < open_max)
			print_incident(c, incident, true);
	}
	if (n > open_max)
		buf_printf(&c->out, "  and %zu more: treaty incidents\n",
			   n - open_max);
	if (unlisted > 0)
		buf_printf(&c->out,
			   "  stuck transactions with further causes: %llu\n",
			   (unsigned long long)unlisted);
	n = 0;
	cJSON_ArrayForEach(incident, json_member(answer, "resolved"))
	{
		if (n++ < resolved_max)
			print_incident(c, incident, false);
	}
}

static void print_all_incidents(struct cli *c, const cJSON *answer)
{
	print_some_incidents(c, answer, SIZE_MAX, SIZE_MAX);
}

int command_incidents(struct cli *c, const struct args *)
{
	return show_path(c, "/api/v1/incidents", print_all_incidents);
}

/* A service's token may not read the route. */
static bool request_optional(struct cli *c, struct url *u, struct answer *a)
{
	const bool quiet = c->quiet;
	int rc;

	c->quiet = true;
	rc = ask(c, u, NULL, a);
	c->quiet = quiet;
	return rc == EXIT_OK;
}

void print_incidents_of_server(struct cli *c)
{
	struct answer a;
	struct url u;

	url_init(&u, c, "/api/v1/incidents");
	if (request_optional(c, &u, &a))
		print_some_incidents(c, a.json, STATUS_INCIDENTS,
				     STATUS_RESOLVED);
	answer_free(&a);
}

/* ---- lock holders ---- */

static void print_blocker(struct cli *c, const cJSON *blocker)
{
	const struct bytes name = json_string(blocker, "name");
	const uint64_t blocked = json_count(blocker, "blocked");
	const uint64_t waiting = json_count(blocker, "waiting");

	paint(c, waiting > 0 ? PAINT_RED : PAINT_YELLOW);
	put_safe(&c->out, name.len > 0 ? name : json_string(blocker, "xid"));
	buf_printf(&c->out, " has blocked %llu other%s for ",
		   (unsigned long long)blocked, blocked == 1 ? "" : "s");
	put_span(&c->out, json_count(blocker, "blocking_ms"));
	paint(c, PAINT_PLAIN);
	if (waiting > 0) {
		buf_printf(&c->out, "; %llu waiting now",
			   (unsigned long long)waiting);
	} else {
		buf_put_text(&c->out, "; the last one ");
		put_span(&c->out, json_count(blocker, "last_blocked_ms"));
		buf_put_text(&c->out, " ago");
	}
	if (!json_is_null(blocker, "key")) {
		buf_put_text(&c->out, "\n  on ");
		put_safe(&c->out, json_string(blocker, "key"));
		buf_put_text(&c->out, " in ");
		put_safe(&c->out, json_resource(c, blocker));
	} else if (!json_is_null(blocker, "resource")) {
		buf_put_text(&c->out, "\n  in ");
		put_safe(&c->out, json_resource(c, blocker));
		buf_put_text(&c->out, "; treaty lock waits lists the sessions");
	}
	buf_put_char(&c->out, '\n');
}

static void print_blocker_advice(struct cli *c, const cJSON *blocker)
{
	buf_put_text(&c->out, json_is_null(blocker, "action")
				      ? "  treaty tx show "
				      : "  treaty tx rollback ");
	put_safe(&c->out, json_string(blocker, "xid"));
	buf_put_char(&c->out, '\n');
}

bool print_unwatched(struct cli *c, const cJSON *answer)
{
	const cJSON *all = json_member(answer, "unwatched"), *database;
	const cJSON *prepared = json_member(answer, "prepared");

	cJSON_ArrayForEach(database, all)
	{
		paint(c, PAINT_YELLOW);
		buf_put_text(&c->out, "rows are locked in ");
		put_safe(&c->out, json_resource(c, database));
		buf_put_text(&c->out, ", and who waits for them is unknown");
		paint(c, PAINT_PLAIN);
		buf_put_text(
			&c->out,
			json_flag(database, "no_agent")
				? "\n  no agent is connected: treaty agent --database URL\n"
				: "\n  its agents send no report: if they share the writers' PgBouncer pool, give them their own"
				  "\n  if capture's functions are outdated, run \"treaty at install\" again\n");
	}
	cJSON_ArrayForEach(database, prepared)
	{
		paint(c, PAINT_YELLOW);
		buf_put_text(&c->out, "prepared XA branch ");
		put_safe(&c->out, json_string(database, "branch"));
		buf_put_text(&c->out, " holds locks in ");
		put_safe(&c->out, json_resource(c, database));
		buf_put_text(&c->out, ", and who waits for them is unknown");
		paint(c, PAINT_PLAIN);
		buf_put_text(&c->out, "\n  treaty tx show ");
		put_safe(&c->out, json_string(database, "xid"));
		buf_put_char(&c->out, '\n');
	}
	return cJSON_GetArraySize(all) + cJSON_GetArraySize(prepared) > 0;
}

struct orphan_words orphan_words_of(const cJSON *orphan)
{
	const struct bytes reason = json_string(orphan, "reason");

	if (bytes_equal(reason, BYTES(ORPHAN_HALF_RESTORED)))
		return (struct orphan_words){
			"half-restored",
			"it committed, but this database has only some of its local transactions; undo them and correct its other databases, or keep them and write the missing part by hand"
		};
	if (bytes_equal(reason, BYTES(ORPHAN_NOT_UNDONE)))
		return (struct orphan_words){
			"not undone",
			"it counts as rolled back, but its rows are dirty or cannot be restored"
		};
	return (struct orphan_words){
		"outcome unknown",
		"no agent can tell whether these rows belong to the outcome"
	};
}

bool print_orphan_count(struct cli *c, const cJSON *answer)
{
	const uint64_t orphaned = json_count(answer, "orphaned");

	if (orphaned > 0)
		buf_printf(
			&c->out,
			"orphaned branches that hold locks: %llu; see treaty status and treaty lock waits\n",
			(unsigned long long)orphaned);
	return orphaned > 0;
}

static void print_blockers(struct cli *c, const cJSON *answer)
{
	const uint64_t total = json_count(answer, "total");
	const bool has_orphans = print_orphan_count(c, answer);
	const cJSON *blocker;
	uint64_t n = 0;

	if (!print_unwatched(c, answer) && total == 0 && !has_orphans)
		buf_put_text(&c->out, "no lock holder blocks others\n");
	cJSON_ArrayForEach(blocker, json_member(answer, "blockers"))
	{
		print_blocker(c, blocker);
		print_blocker_advice(c, blocker);
		n++;
	}
	if (n < total)
		buf_printf(&c->out, "%llu of %llu: raise --limit for more\n",
			   (unsigned long long)n, (unsigned long long)total);
}

int command_lock_blockers(struct cli *c, const struct args *a)
{
	struct url u;

	url_init(&u, c, "/api/v1/blockers");
	url_param(&u, "limit", args_text(a, "limit"));
	return show_answer(c, &u, print_blockers);
}

void print_blocking_of(struct cli *c, const cJSON *tx)
{
	const cJSON *blocker = NULL;
	struct answer a;
	struct url u;

	if (json_count(tx, "lock_count") == 0)
		return;
	url_init(&u, c, "/api/v1/blockers");
	url_param(&u, "xid", cJSON_GetStringValue(json_member(tx, "xid")));
	if (request_optional(c, &u, &a))
		blocker =
			cJSON_GetArrayItem(json_member(a.json, "blockers"), 0);
	if (blocker) {
		buf_put_char(&c->out, '\n');
		print_blocker(c, blocker);
	}
	if (blocker && !json_is_null(blocker, "action"))
		print_blocker_advice(c, blocker);
	answer_free(&a);
}
