#include "tc/cli/commands.h"

#include "base/decimal.h"
#include "base/json.h"
#include "tc/cli/command/find/pages.h"
#include "tc/cli/database.h"
#include "tc/cli/progress.h"
#include "tc/cli/purge/tables.h"
#include "tc/cli/table.h"

#include <inttypes.h>

/*
 * treaty database purge: deletes the old rows of the barrier and of Once.
 *
 * Rules
 * -----
 *  - The cutoff is fixed before the coordinator is asked, so its answer holds however long
 *    the purge takes.
 *  - Results go only after their barrier rows, or a duplicate would succeed without its result.
 */

#define HOUR_MS    UINT64_C(3600000)
#define AGE_MIN_MS (HOUR_MS * 24 * 7)
/* A row can seem older than its transaction: Once uses the service's clock, and on MySQL
 * DTM's libraries use the session's time zone, up to 12 hours behind UTC. */
#define PG_MARGIN_MS HOUR_MS
#define MY_MARGIN_MS (13 * HOUR_MS)
#define ATTEMPTS_MAX 3
#define PAUSE_MAX_MS 500
#define LOG_EVERY_MS 10000

struct purge_outcome {
	bool is_selected, is_complete;
	uint64_t rows;
};

struct purge_run {
	struct cli *cli;
	struct db *db;
	bool dry_run, force;
	uint64_t age_ms, before_s;
	struct purge_tables tables;
	struct purge_outcome *outcomes; /* one for each table */
};

static const char *failure_text(const struct purge_run *p, int rc)
{
	return rc == E_NOMEM ? "out of memory" : db_error(p->db)->message;
}

/* ---- the coordinator's view ---- */

/* A dead letter keeps its transaction unfinished. A token either sees this whole list or is
 * denied it, and only a cluster's leader serves it. */
static int check_coordinator(const struct purge_run *p)
{
	const struct paged_list list = { "transactions", "after", NULL, "1" };
	const uint64_t margin_ms = db_pg(p->db) ? PG_MARGIN_MS : MY_MARGIN_MS;
	struct answer hold = { 0 }, page = { 0 };
	struct cli *c = p->cli;
	const bool json = c->json;
	char digits[DECIMAL_SIZE];
	const cJSON *found, *oldest;
	struct buf age;
	struct url u;
	bool answered;
	int rc = EXIT_REFUSED;

	c->json = false; /* or an error's body would precede the report */
	url_init(&u, c, "/api/v1/hold");
	answered = ask(c, &u, NULL, &hold) == EXIT_OK;
	url_init(&u, c, "/api/v1/transactions");
	url_param(&u, "age_ms_min",
		  decimal_text(digits, p->age_ms - margin_ms));
	answered = answered && pages_ask(c, &u, &list, &page) == EXIT_OK;
	c->json = json;
	found = json_member(page.json, list.member);
	oldest = cJSON_GetArrayItem(found, 0);
	if (!answered || !cJSON_IsArray(found) ||
	    (!oldest && !json_is_null(page.json, "next"))) {
		complain(
			"cannot ask the coordinator for its oldest unfinished transaction, so nothing was deleted; give --server and a token of scope read, or --force if no coordinator needs these rows");
	} else if (json_flag(hold.json, "held")) {
		complain(
			"the coordinator is on hold after a restore and may have lost transactions, so nothing was deleted; see treaty hold --help");
	} else if (oldest) {
		buf_init(&age, &c->arena.as_mem);
		put_span(&age, json_count(oldest, "age_ms"));
		complain(
			"transaction %.*s is unfinished after %s and may need its rows, so nothing was deleted; finish it (see treaty tx show), or let --older-than exceed its age by more than %" PRIu64
			"h",
			SPAN(json_string(oldest, "xid")), buf_text(&age),
			margin_ms / HOUR_MS);
	} else {
		rc = EXIT_OK;
	}
	answer_free(&hold);
	answer_free(&page);
	return rc;
}

static int check_age(const struct purge_run *p)
{
	if (p->force)
		return EXIT_OK;
	if (p->age_ms >= AGE_MIN_MS)
		return check_coordinator(p);
	complain(
		"--older-than is under 7d, and a purged operation can run again, so nothing was deleted; raise it, or add --force");
	return EXIT_REFUSED;
}

/* ---- tables ---- */

static struct purge_outcome *outcome_of(const struct purge_run *p,
					const struct purge_table *t)
{
	return &p->outcomes[t - p->tables.items];
}

static bool select_named(struct purge_run *p, const char *name)
{
	bool found = false;

	for (size_t i = 0; i < p->tables.n; i++) {
		const struct purge_table *t = &p->tables.items[i];
		const struct purge_table *named = t->barrier ? t->barrier : t;

		if (named->kind != PURGE_RESULTS &&
		    (strcmp(named->full_name, name) == 0 ||
		     (named->is_visible &&
		      bytes_equal(named->name, bytes_of(name)))))
			found = p->outcomes[i].is_selected = true;
	}
	return found;
}

static int select_tables(struct purge_run *p, const char *const *names)
{
	bool found = false;

	for (size_t i = 0; names && names[i]; i++)
		if (!select_named(p, names[i])) {
			complain(
				"--tables: this user sees no table \"%s\" of the barrier or of Once, so nothing was deleted; check the name, and leave result tables out",
				names[i]);
			return EXIT_NOT_FOUND;
		}
	if (names)
		return EXIT_OK;
	for (size_t i = 0; i < p->tables.n; i++)
		if (purge_is_default(&p->tables.items[i]))
			found = p->outcomes[i].is_selected = true;
		else if (p->tables.items[i].kind != PURGE_RESULTS)
			complain(
				"%s looks like one of Treaty's tables, but is purged only if --tables names it",
				p->tables.items[i].full_name);
	if (found)
		return EXIT_OK;
	complain(
		"this user sees no table barrier or treaty_calls; check the DSN, or give --tables");
	return EXIT_NOT_FOUND;
}

/* Codes as purge_portion(). *deleted is also set after a failure. */
static int delete_old_rows(const struct purge_run *p,
			   const struct purge_table *t, uint64_t total,
			   uint64_t *deleted)
{
	struct purge_cursor cursor = { .is_done = total == 0 };
	struct arena
		arenas[2]; /* one has the cursor's key, the other is free */
	uint64_t logged_ms = clock_ms();
	unsigned portions = 0, failures = 0;
	struct progress bar;
	struct buf label;
	int rc = OK;

	buf_init(&label, &p->cli->arena.as_mem);
	put_safe(&label, bytes_of(t->full_name));
	progress_begin(&bar, p->cli, buf_text(&label), total);
	arena_init(&arenas[0], &cli_mem, 0);
	arena_init(&arenas[1], &cli_mem, 0);
	while (!cursor.is_done) {
		struct arena *arena = &arenas[portions % 2];
		const uint64_t began_ms = clock_ms();
		uint64_t took_ms;

		arena_reset(arena);
		rc = purge_portion(p->db, t, p->before_s, arena, &cursor);
		if (rc == OK) {
			portions++;
			failures = 0;
		} else if ((rc != E_TIMEOUT && rc != E_DEADLOCK &&
			    rc != E_CONFLICT) ||
			   ++failures == ATTEMPTS_MAX) {
			break;
		}
		progress_at(&bar, cursor.deleted);
		if (!bar.on && clock_ms() - logged_ms >= LOG_EVERY_MS) {
			complain("%s: deleted %" PRIu64 " of %" PRIu64 " rows",
				 t->full_name, cursor.deleted, total);
			logged_ms = clock_ms();
		}
		/* Leaves half of the time to the services and to replication. */
		took_ms = clock_ms() - began_ms;
		clock_sleep_ms(took_ms < PAUSE_MAX_MS ? (unsigned)took_ms
						      : PAUSE_MAX_MS);
	}
	progress_end(&bar);
	arena_fini(&arenas[0]);
	arena_fini(&arenas[1]);
	*deleted = cursor.deleted;
	return rc;
}

static bool purge_one_table(struct purge_run *p, const struct purge_table *t)
{
	struct purge_outcome *outcome = outcome_of(p, t);
	int rc;

	if (t->barrier && !outcome_of(p, t->barrier)->is_complete) {
		complain(
			"%s is skipped, because the rows of %s need their results",
			t->full_name, t->barrier->full_name);
		return false;
	}
	rc = purge_count(p->db, t, p->before_s, &p->cli->arena, &outcome->rows);
	if (rc == OK && !p->dry_run)
		rc = delete_old_rows(p, t, outcome->rows, &outcome->rows);
	if (rc != OK)
		complain("the purge of %s stopped after %s%" PRIu64
			 " rows: %s; %srun the command again",
			 t->full_name, rc == E_UNKNOWN ? "at least " : "",
			 outcome->rows, failure_text(p, rc),
			 rc == E_DENIED ? "grant SELECT and DELETE on it, and "
					: "");
	outcome->is_complete = rc == OK;
	return outcome->is_complete;
}

/* ---- the command ---- */

static void print_outcomes_json(const struct purge_run *p)
{
	struct json j;

	json_init(&j, &p->cli->out);
	json_object(&j, NULL);
	json_bool(&j, "dry_run", p->dry_run);
	json_array(&j, "tables");
	for (size_t i = 0; i < p->tables.n; i++) {
		if (!p->outcomes[i].is_selected)
			continue;
		json_object(&j, NULL);
		json_text(&j, "table", bytes_of(p->tables.items[i].full_name));
		json_number(&j, "rows", p->outcomes[i].rows);
		json_bool(&j, "complete", p->outcomes[i].is_complete);
		json_end(&j);
	}
	json_end(&j);
	json_end(&j);
	buf_put_char(&p->cli->out, '\n');
}

static void print_outcomes(const struct purge_run *p)
{
	const char *const heads[] = { "TABLE",
				      p->dry_run ? "OLD ROWS" : "DELETED",
				      "STATE" };
	const char *complete = p->dry_run ? "dry run" : "done";
	struct table t;

	table_init(&t, p->cli, heads, ARRAY_LEN(heads));
	for (size_t i = 0; i < p->tables.n; i++) {
		if (!p->outcomes[i].is_selected)
			continue;
		table_cell(&t, bytes_of(p->tables.items[i].full_name));
		table_count(&t, p->outcomes[i].rows);
		table_cell(&t,
			   bytes_of(p->outcomes[i].is_complete ? complete
							       : "incomplete"));
	}
	table_print(&t);
}

static int purge_database(struct purge_run *p, const char *tables)
{
	struct arena *arena = &p->cli->arena;
	const uint64_t age_s = (p->age_ms + 999) / 1000;
	uint64_t now_s = 0;
	int rc;

	if (db_dialect(p->db) == DIALECT_SQLITE) {
		complain(
			"this command needs PostgreSQL, MySQL or MariaDB; on SQLite, call the barrier's purge in the service");
		return EXIT_USAGE;
	}
	rc = purge_prepare_session(p->db);
	if (rc == OK)
		rc = purge_read_clock(p->db, arena, &now_s);
	if (rc == OK)
		rc = purge_find_tables(p->db, tables && strchr(tables, '.'),
				       arena, &p->tables);
	p->outcomes = arena_array(arena, p->tables.n + 1, sizeof *p->outcomes);
	if (rc != OK) {
		complain("cannot list the tables, so nothing was deleted: %s",
			 failure_text(p, rc));
		return EXIT_FAILED;
	}
	p->before_s = now_s > age_s ? now_s - age_s : 0;
	rc = select_tables(p, args_split(p->cli, tables));
	if (rc != EXIT_OK)
		return rc;
	rc = check_age(p);
	if (rc != EXIT_OK && !p->dry_run)
		return rc;
	for (size_t i = 0; i < p->tables.n; i++)
		if (p->outcomes[i].is_selected &&
		    !purge_one_table(p, &p->tables.items[i]))
			rc = EXIT_FAILED;
	if (p->cli->json)
		print_outcomes_json(p);
	else
		print_outcomes(p);
	return rc;
}

int command_database_purge(struct cli *c, const struct args *a)
{
	struct purge_run p = { .cli = c,
			       .dry_run = args_flag(a, "dry-run"),
			       .force = args_flag(a, "force") };
	const char *age = args_text(a, "older-than");
	const char *tables = args_text(a, "tables");
	int rc;

	if (!age || !parse_span(age, &p.age_ms) || p.age_ms < 1000) {
		complain(
			"give --older-than with a time from 1s to 365d, such as 30d");
		return EXIT_USAGE;
	}
	if (tables && !tables[strspn(tables, ", ")]) {
		complain(
			"--tables is empty; name a table, or leave the option out");
		return EXIT_USAGE;
	}
	rc = database_open(c, a->words[0], "the database", &p.db);
	if (rc == EXIT_OK)
		rc = purge_database(&p, tables);
	db_free(p.db);
	return rc;
}
