#include "tc/cli/capture/report.h"

#include "base/decimal.h"
#include "base/wire/waiters.h"
#include "rm-agent/at/capture/agent/drains.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"

enum { SCHEMA, NAME, TREATMENT, TABLE_PROBLEM, TABLE_REMEDY };
enum { FATAL, PROBLEM, REMEDY };
enum { XID, ROWS, IDLE_MS };

#define HOLDERS_SHOWN 20

#define PROBLEMS "SELECT * FROM treaty_at.problems()"
#define OUTDATED                                                               \
	"SELECT false, 'the functions of capture are older than this program', 'run \"treaty at install\" again, which is safe under load'"

/* The first version of the functions with treaty_at.agent_problems(). */
#define NO_AGENT_VERSION 4
/* The first that can use the extension. */
#define NATIVE_VERSION 5
/* The first with treaty_at.undeclared(). */
#define UNDECLARED_VERSION 6

/* The treatments that leave a table out on purpose. */
static const struct omission {
	const char *code, *what;
} omissions[] = {
	{ "excluded", "it is excluded, so its writes stay after a rollback" },
	{ "extension",
	  "it belongs to an extension, so a global transaction cannot write it" },
	{ "foreign",
	  "it is a foreign table, so a global transaction cannot write it" },
};

static int read_native(struct capture_report *r, struct db *db,
		       struct arena *arena)
{
	struct db_result found;
	int rc = capture_query(db, "SELECT treaty_at.settings() ->> 'native'",
			       NULL, arena, &found);

	if (rc != OK || found.n_rows == 0)
		return rc;
	r->native_library = db_value(&found, 0, 0).data;
	if (r->native_library.len == 0)
		return OK;
	rc = capture_query(db,
			   "SELECT 1 WHERE treaty_at.native_problem() IS NULL",
			   NULL, arena, &found);
	r->is_native = rc == OK && found.n_rows > 0;
	return rc;
}

int capture_report_read(struct capture_report *out, struct db *db,
			struct arena *arena)
{
	struct capture_report r = { .in_use = false };
	struct db_result agents = { 0 };
	int rc = capture_read_state(db, &r.state);

	r.in_use = rc == OK && capture_is_in_use(r.state.mode);
	/* Without access to the schema there is no id, and only the refusal to report. */
	if (!r.in_use || !r.state.id[0]) {
		*out = r;
		return rc;
	}
	rc = capture_query(
		db,
		"SELECT schema_name, table_name, treatment, problem, remedy FROM treaty_at.coverage()"
		" WHERE treatment NOT IN ('internal', 'undo log') OR problem IS NOT NULL",
		NULL, arena, &r.tables);
	if (rc == OK)
		rc = capture_query(
			db,
			capture_is_outdated(&r.state) &&
					!capture_is_too_old(r.state.version)
				? PROBLEMS " UNION ALL " OUTDATED
				: PROBLEMS,
			NULL, arena, &r.problems);
	if (rc == OK)
		rc = capture_query(db, "SELECT * FROM treaty_at.holders()",
				   NULL, arena, &r.holders);
	if (rc == OK && r.state.version >= UNDECLARED_VERSION)
		rc = capture_query(db, "SELECT * FROM treaty_at.undeclared()",
				   NULL, arena, &r.undeclared);
	if (rc == OK && r.state.version >= CAPTURE_VERSION_DRAIN)
		rc = capture_query(db, CAPTURE_DRAINS, NULL, arena, &r.drains);
	if (rc == OK && r.state.version >= NATIVE_VERSION)
		rc = read_native(&r, db, arena);
	if (rc == OK)
		rc = capture_query(db, "SELECT 1 WHERE treaty_at.has_agent()",
				   NULL, arena, &agents);
	r.has_agent = agents.n_rows > 0;
	if (rc == OK)
		*out = r;
	return rc;
}

int capture_report_read_upkeep(struct capture_report *r, struct db *db,
			       struct arena *arena)
{
	const bool sees_agents = r->state.version >= NO_AGENT_VERSION;
	int rc;

	if (!r->in_use || !r->state.id[0])
		return OK;
	rc = capture_query(db,
			   sees_agents ? NO_AGENT " UNION ALL " VACUUM_BLOCKED
				       : VACUUM_BLOCKED,
			   NULL, arena, &r->upkeep);
	if (rc == OK || strcmp(db_error(db)->sqlstate, "42501") != 0)
		return rc;
	/* A hardened server hides pg_stat_activity, which must not fail the whole check. */
	return sees_agents
		       ? capture_query(db, NO_AGENT, NULL, arena, &r->upkeep)
		       : OK;
}

/* ---- verdicts ---- */

static bool is_fatal(const struct capture_report *r, size_t i)
{
	return bytes_equal(db_value(&r->problems, i, FATAL).data, BYTES("t"));
}

static bool has_name(const struct capture_report *r, size_t i, const char *name)
{
	const struct bytes schema = db_value(&r->tables, i, SCHEMA).data;
	const struct bytes table = db_value(&r->tables, i, NAME).data;

	return bytes_equal(bytes_of(name), table) ||
	       (bytes_has_prefix(bytes_of(name), schema) &&
		name[schema.len] == '.' &&
		bytes_equal(bytes_of(name + schema.len + 1), table));
}

static void add_table(const struct capture_report *r, size_t i,
		      struct arena *arena, struct check_report *out)
{
	struct check_reason *why = arena_alloc(arena, sizeof *why);
	struct check_table *t = &out->tables[out->n_tables++];
	struct check_verdict v = { CHECK_PROTECTED, NULL };

	*why = (struct check_reason){
		.code = "not_captured",
		.what = db_value(&r->tables, i, TABLE_PROBLEM).data,
		.remedy = db_value(&r->tables, i, TABLE_REMEDY).data,
	};
	if (why->what.len > 0)
		v = (struct check_verdict){ CHECK_REFUSED, why };
	for (size_t k = 0; k < ARRAY_LEN(omissions); k++) {
		if (!bytes_equal(db_value(&r->tables, i, TREATMENT).data,
				 bytes_of(omissions[k].code)))
			continue;
		why->code = omissions[k].code;
		why->what = bytes_of(omissions[k].what);
		v = (struct check_verdict){ CHECK_PARTLY, why };
	}
	*t = (struct check_table){
		.schema = db_value(&r->tables, i, SCHEMA).data,
		.name = db_value(&r->tables, i, NAME).data,
		.writes = { v, v, v },
	};
}

static void add_missing(struct check_report *out, struct arena *arena,
			struct bytes what, struct bytes remedy)
{
	struct check_privilege *p = arena_alloc(arena, sizeof *p);

	*p = (struct check_privilege){ out->missing, what, remedy };
	out->missing = p;
}

int capture_report_verdicts(const struct capture_report *r,
			    const char *const *only, struct arena *arena,
			    struct check_report *out)
{
	*out = (struct check_report){ .tables = arena_array(
					      arena, r->tables.n_rows + 1,
					      sizeof *out->tables) };
	for (const char *const *name = only; name && *name; name++) {
		size_t i = 0;

		while (i < r->tables.n_rows && !has_name(r, i, *name))
			i++;
		if (i == r->tables.n_rows) {
			out->unknown = *name;
			return E_NOTFOUND;
		}
	}
	for (size_t i = 0; i < r->tables.n_rows; i++) {
		const char *const *name = only;

		while (name && *name && !has_name(r, i, *name))
			name++;
		if (!name || *name)
			add_table(r, i, arena, out);
	}
	if (r->state.refusal[0] && !r->has_agent)
		add_missing(
			out, arena, bytes_of(r->state.refusal),
			BYTES("if this role only connects directly, grant it nothing, and start \"treaty agent\""));
	if (capture_is_too_old(r->state.version))
		add_missing(
			out, arena,
			BYTES("the functions of capture are older than 0.10.0, so its clients refuse the database"),
			BYTES("run \"treaty at install\" again, which is safe under load"));
	for (size_t i = 0; i < r->problems.n_rows; i++)
		if (is_fatal(r, i))
			add_missing(out, arena,
				    db_value(&r->problems, i, PROBLEM).data,
				    db_value(&r->problems, i, REMEDY).data);
	return OK;
}

/* ---- output ---- */

static void print_problem(struct cli *c, struct bytes what, struct bytes remedy)
{
	put_safe(&c->out, what);
	buf_put_text(&c->out, remedy.len ? "\n    fix: " : "");
	put_safe(&c->out, remedy);
	buf_put_char(&c->out, '\n');
}

static void print_holders(struct cli *c, const struct db_result *holders)
{
	static const char *const heads[] = { "XID", "ROWS", "LAST WRITE" };
	struct table t;

	buf_printf(&c->out, "\n%zu %s undecided rows:\n", holders->n_rows,
		   holders->n_rows == 1 ? "transaction has"
					: "transactions have");
	table_init(&t, c, heads, ARRAY_LEN(heads));
	for (size_t i = 0; i < holders->n_rows && i < HOLDERS_SHOWN; i++) {
		table_cell(&t, db_value(holders, i, XID).data);
		table_cell(&t, db_value(holders, i, ROWS).data);
		table_span(&t,
			   decimal_prefix(db_value(holders, i, IDLE_MS).data));
	}
	table_print(&t);
	buf_put_text(
		&c->out,
		"If one stays, see \"treaty status\"; \"treaty at resolve\" ends an orphan, as after a restore.\n");
}

static void print_drain(struct cli *c, const struct db_result *drains, size_t i)
{
	buf_put_text(&c->out,
		     "  warning: a drain has paused new global transactions");
	if (db_value(drains, i, DRAIN_ROLE).data.len > 0) {
		buf_put_text(&c->out, " for ");
		put_span(
			&c->out,
			decimal_prefix(db_value(drains, i, DRAIN_AGE_MS).data));
		buf_put_text(&c->out, ": process ");
		put_safe(&c->out, db_value(drains, i, DRAIN_PROCESS).data);
		buf_put_text(&c->out, ", role ");
		put_safe(&c->out, db_value(drains, i, DRAIN_ROLE).data);
		buf_put_text(&c->out, ", backend pid ");
		put_safe(&c->out, db_value(drains, i, DRAIN_PID).data);
	}
	buf_put_text(
		&c->out,
		"\n    fix: wait for the command of \"treaty at drain\", or end that process\n");
}

void capture_report_print(struct cli *c, const struct capture_report *r,
			  const struct check_report *verdicts,
			  struct bytes installed_in)
{
	size_t covered = 0;

	for (size_t i = 0; i < verdicts->n_tables; i++)
		covered += !verdicts->tables[i].writes[0].reasons;
	if (!r->state.id[0]) {
		buf_put_text(
			&c->out,
			"Capture is installed, but this role cannot use its schema.\n");
	} else if (installed_in.len > 0) {
		buf_put_text(&c->out, "Installed capture in \"");
		put_safe(&c->out, installed_in);
		buf_printf(&c->out,
			   "\": %zu of %zu tables, and all later ones.\n",
			   covered, verdicts->n_tables);
	} else {
		buf_printf(
			&c->out,
			"Capture (format %s) covers %zu of %zu tables, and will cover later ones.\n",
			r->state.format, covered, verdicts->n_tables);
	}
	if (r->native_library.len > 0) {
		buf_put_text(&c->out, "Its extension ");
		put_safe(&c->out, r->native_library);
		buf_put_text(
			&c->out,
			r->is_native
				? " is active.\n"
				: " is not active, so capture runs in PL/pgSQL.\n");
	}
	for (size_t i = 0; i < verdicts->n_tables; i++) {
		const struct check_table *t = &verdicts->tables[i];

		if (!t->writes[0].reasons)
			continue;
		buf_put_text(&c->out, "  not covered: ");
		put_safe(&c->out, t->schema);
		buf_put_char(&c->out, '.');
		put_safe(&c->out, t->name);
		buf_put_text(&c->out, ": ");
		print_problem(c, t->writes[0].reasons->what,
			      t->writes[0].reasons->remedy);
	}
	for (const struct check_privilege *p = verdicts->missing; p;
	     p = p->next) {
		buf_put_text(&c->out, "  problem: ");
		print_problem(c, p->what, p->remedy);
	}
	for (size_t i = 0; i < r->problems.n_rows; i++) {
		if (is_fatal(r, i))
			continue;
		buf_put_text(&c->out, "  warning: ");
		print_problem(c, db_value(&r->problems, i, PROBLEM).data,
			      db_value(&r->problems, i, REMEDY).data);
	}
	for (size_t i = 0; i < r->undeclared.n_rows; i++) {
		buf_put_text(&c->out, "  refused: ");
		print_problem(c, db_value(&r->undeclared, i, 0).data,
			      db_value(&r->undeclared, i, 1).data);
	}
	for (size_t i = 0; i < r->upkeep.n_rows; i++) {
		buf_put_text(&c->out, "  warning: ");
		print_problem(c, db_value(&r->upkeep, i, UPKEEP_PROBLEM).data,
			      db_value(&r->upkeep, i, UPKEEP_REMEDY).data);
	}
	for (size_t i = 0; i < r->drains.n_rows; i++)
		print_drain(c, &r->drains, i);
	if (r->holders.n_rows > 0)
		print_holders(c, &r->holders);
}

static void put_drains(struct json *j, const struct db_result *drains)
{
	json_array(j, "drains");
	for (size_t i = 0; i < drains->n_rows; i++) {
		json_object(j, NULL);
		if (db_value(drains, i, DRAIN_ROLE).data.len > 0) {
			json_number(
				j, "age_ms",
				decimal_prefix(db_value(drains, i, DRAIN_AGE_MS)
						       .data));
			json_text(j, "role",
				  db_value(drains, i, DRAIN_ROLE).data);
			json_number(
				j, "pid",
				decimal_prefix(
					db_value(drains, i, DRAIN_PID).data));
			json_text(j, "process",
				  db_value(drains, i, DRAIN_PROCESS).data);
		}
		json_end(j);
	}
	json_end(j);
}

void capture_report_put_json(struct json *j, const struct capture_report *r)
{
	json_object(j, "capture");
	json_bool(j, "installed", r->state.mode != CAPTURE_ABSENT);
	json_bool(j, "in_use", r->in_use);
	if (r->state.version > 0)
		json_number(j, "version", r->state.version);
	if (r->native_library.len > 0) {
		json_object(j, "native");
		json_text(j, "library", r->native_library);
		json_bool(j, "active", r->is_native);
		json_end(j);
	}
	json_array(j, "warnings");
	for (size_t i = 0; i < r->problems.n_rows; i++) {
		if (is_fatal(r, i))
			continue;
		json_object(j, NULL);
		json_text(j, "what", db_value(&r->problems, i, PROBLEM).data);
		json_text(j, "remedy", db_value(&r->problems, i, REMEDY).data);
		json_end(j);
	}
	for (size_t i = 0; i < r->upkeep.n_rows; i++) {
		json_object(j, NULL);
		json_text(j, "code", db_value(&r->upkeep, i, UPKEEP_CODE).data);
		json_text(j, "what",
			  db_value(&r->upkeep, i, UPKEEP_PROBLEM).data);
		json_text(j, "remedy",
			  db_value(&r->upkeep, i, UPKEEP_REMEDY).data);
		json_end(j);
	}
	json_end(j);
	if (r->undeclared.n_rows > 0) {
		json_array(j, "undeclared");
		for (size_t i = 0; i < r->undeclared.n_rows; i++) {
			json_object(j, NULL);
			json_text(j, "what",
				  db_value(&r->undeclared, i, 0).data);
			json_text(j, "remedy",
				  db_value(&r->undeclared, i, 1).data);
			json_end(j);
		}
		json_end(j);
	}
	if (r->drains.n_rows > 0)
		put_drains(j, &r->drains);
	json_array(j, "undecided");
	for (size_t i = 0; i < r->holders.n_rows; i++) {
		json_object(j, NULL);
		json_text(j, "xid", db_value(&r->holders, i, XID).data);
		json_number(
			j, "rows",
			decimal_prefix(db_value(&r->holders, i, ROWS).data));
		json_number(
			j, "idle_ms",
			decimal_prefix(db_value(&r->holders, i, IDLE_MS).data));
		json_end(j);
	}
	json_end(j);
	json_end(j);
}
