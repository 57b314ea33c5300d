#include "tc/cli/commands.h"

#include "base/json.h"
#include "base/wire/listed_tables.h"
#include "rm-agent/at/check/check.h"
#include "tc/cli/capture/report.h"
#include "tc/cli/database.h"
#include "tc/cli/doctor/checks.h"
#include "tc/cli/mysql/table_list.h"
#include "tc/cli/table.h"

/*
 * treaty at check: prints the report of rm-agent/at/check.
 */

static const char *const writes[CHECK_WRITES] = { "INSERT", "UPDATE",
						  "DELETE" };
static const char *const members[CHECK_WRITES] = { "insert", "update",
						   "delete" };
static const char *const states[] = { [CHECK_PROTECTED] = "protected",
				      [CHECK_PARTLY] = "partly",
				      [CHECK_REFUSED] = "refused" };

struct summary {
	size_t tables[ARRAY_LEN(states)]; /* by their worst verdict */
	size_t unlisted;                  /* in none of those */
	bool ready;
};

static const char *state_name(const struct check_table *t, size_t write)
{
	return t->unlisted ? "unlisted" : states[t->writes[write].state];
}

static enum check_state worst_of(const struct check_table *t)
{
	enum check_state worst = CHECK_PROTECTED;

	for (size_t w = 0; w < CHECK_WRITES; w++)
		if (t->writes[w].state > worst)
			worst = t->writes[w].state;
	return worst;
}

/* A list leaves tables out on purpose, so those count only if the user has asked about them. */
static struct summary sum_up(const struct check_report *r, bool strict,
			     bool has_named_tables)
{
	struct summary s = { .ready = false };

	for (size_t i = 0; i < r->n_tables; i++) {
		if (r->tables[i].unlisted)
			s.unlisted++;
		else
			s.tables[worst_of(&r->tables[i])]++;
	}
	s.ready = !r->missing && s.tables[CHECK_REFUSED] == 0 &&
		  !(strict && s.tables[CHECK_PARTLY] > 0) &&
		  !(has_named_tables && s.unlisted > 0);
	return s;
}

static const char *kind_of(const struct check_routine *routine)
{
	return routine->is_procedure ? "procedure" : "function";
}

/* ---- JSON ---- */

static void put_verdict(struct json *j, const struct check_table *t,
			size_t write)
{
	json_object(j, members[write]);
	json_text(j, "state", bytes_of(state_name(t, write)));
	json_array(j, "reasons");
	for (const struct check_reason *r = t->writes[write].reasons; r;
	     r = r->next) {
		json_object(j, NULL);
		json_text(j, "code", bytes_of(r->code));
		json_text_or_null(j, "when", r->when);
		json_text(j, "what", r->what);
		json_text_or_null(j, "remedy", r->remedy);
		json_end(j);
	}
	json_end(j);
	json_end(j);
}

static void print_json(struct cli *c, const struct check_report *r,
		       const struct summary *s,
		       const struct capture_report *capture,
		       const struct doctor *setup)
{
	struct json j;

	json_init(&j, &c->out);
	json_object(&j, NULL);
	json_bool(&j, "ready", s->ready);
	for (size_t i = 0; i < ARRAY_LEN(states); i++)
		json_number(&j, states[i], s->tables[i]);
	json_number(&j, "unlisted", s->unlisted);
	json_array(&j, "tables");
	for (const struct check_table *t = r->tables;
	     t < r->tables + r->n_tables; t++) {
		json_object(&j, NULL);
		json_text(&j, "schema", t->schema);
		json_text(&j, "name", t->name);
		json_bool(&j, "read_only", t->read_only);
		json_bool(&j, "id_counter", t->id_counter);
		for (size_t w = 0; w < CHECK_WRITES; w++)
			put_verdict(&j, t, w);
		json_end(&j);
	}
	json_end(&j);
	json_array(&j, "refused_routines");
	for (size_t i = 0; i < r->n_routines; i++) {
		json_object(&j, NULL);
		json_text(&j, "schema", r->routines[i].schema);
		json_text(&j, "name", r->routines[i].name);
		json_text(&j, "kind", bytes_of(kind_of(&r->routines[i])));
		json_end(&j);
	}
	json_end(&j);
	json_array(&j, "missing_privileges");
	for (const struct check_privilege *p = r->missing; p; p = p->next) {
		json_object(&j, NULL);
		json_text(&j, "what", p->what);
		json_text(&j, "remedy", p->remedy);
		json_end(&j);
	}
	json_end(&j);
	json_text_or_null(&j, "undo_table_exposed_to", r->exposed_roles);
	capture_report_put_json(&j, capture);
	doctor_put_warnings(&j, setup);
	json_end(&j);
	buf_put_char(&c->out, '\n');
}

/* ---- text ---- */

static struct bytes full_name(struct cli *c, const struct check_table *t)
{
	struct buf name;

	buf_init(&name, &c->arena.as_mem);
	buf_put(&name, t->schema);
	buf_put_text(&name, t->schema.len ? "." : "");
	buf_put(&name, t->name);
	return buf_bytes(&name);
}

static const char *remark_of(const struct check_table *t)
{
	if (t->read_only)
		return "read-only for this user";
	return t->id_counter
		       ? "id counter: like a sequence, Hibernate's refills are not undone"
		       : "";
}

static void print_tables(struct cli *c, const struct check_report *r)
{
	static const char *const heads[] = { "TABLE", "INSERT", "UPDATE",
					     "DELETE", "" };
	static const enum paint paints[] = { PAINT_PLAIN, PAINT_YELLOW,
					     PAINT_RED };
	struct table table;

	table_init(&table, c, heads, ARRAY_LEN(heads));
	for (const struct check_table *t = r->tables;
	     t < r->tables + r->n_tables; t++) {
		table_cell(&table, full_name(c, t));
		for (size_t w = 0; w < CHECK_WRITES; w++)
			table_cell(&table, bytes_of(state_name(t, w)));
		table_cell(&table, bytes_of(remark_of(t)));
		table_row_paint(&table, paints[worst_of(t)]);
	}
	table_print(&table);
}

static bool has_reason(const struct check_verdict *v,
		       const struct check_reason *like)
{
	for (const struct check_reason *r = v->reasons; r; r = r->next)
		if (bytes_equal(r->what, like->what) &&
		    bytes_equal(r->when, like->when))
			return true;
	return false;
}

static void print_problem(struct cli *c, struct bytes what, struct bytes remedy)
{
	put_safe(&c->out, what);
	buf_put_text(&c->out, remedy.len ? "\n    fix: " : "");
	put_safe(&c->out, remedy);
	buf_put_char(&c->out, '\n');
}

/* A reason is printed once, with all the writes that share it. */
static void print_reason(struct cli *c, const struct check_table *t,
			 size_t first, const struct check_reason *r)
{
	for (size_t w = 0; w < first; w++)
		if (has_reason(&t->writes[w], r))
			return;
	buf_printf(&c->out, "  %s", writes[first]);
	for (size_t w = first + 1; w < CHECK_WRITES; w++)
		if (has_reason(&t->writes[w], r))
			buf_printf(&c->out, ", %s", writes[w]);
	buf_put_text(&c->out, r->when.len ? " refused " : " refused");
	put_safe(&c->out, r->when);
	buf_put_text(&c->out, ": ");
	print_problem(c, r->what, r->remedy);
}

static void print_heading(struct cli *c, struct bytes text)
{
	buf_put_char(&c->out, '\n');
	paint(c, PAINT_BOLD);
	put_safe(&c->out, text);
	paint(c, PAINT_PLAIN);
	buf_put_char(&c->out, '\n');
}

static void print_routines(struct cli *c, const struct check_report *r,
			   enum dialect dialect)
{
	print_heading(c,
		      BYTES("Routines that a global transaction cannot call"));
	for (size_t i = 0; i < r->n_routines; i++) {
		buf_printf(&c->out, "  %s ", kind_of(&r->routines[i]));
		put_safe(&c->out, r->routines[i].schema);
		buf_put_char(&c->out, '.');
		put_safe(&c->out, r->routines[i].name);
		buf_put_char(&c->out, '\n');
	}
	buf_put_text(
		&c->out,
		dialect == DIALECT_POSTGRES
			? "    fix: use capture (\"treaty at install\"), which undoes their writes; or declare a function that only reads STABLE\n"
			: "    fix: run their statements directly, or use XA or TCC; declare a function that only reads READS SQL DATA\n");
}

static void print_exposure(struct cli *c, const struct check_report *r)
{
	print_heading(c, BYTES("The undo table is open to other roles"));
	buf_put_text(&c->out, "  ");
	put_safe(&c->out, r->exposed_roles);
	buf_put_text(
		&c->out,
		" may not read all rows of the tables, but can reach their images in the undo table"
		"\n    fix: unless a service writes with such a role: REVOKE ALL ON ");
	put_safe(&c->out, r->undo_table);
	buf_put_text(&c->out, " FROM ");
	put_safe(&c->out, r->exposed_roles);
	buf_put_char(&c->out, '\n');
}

/* The doctor's findings have the columns, because it knows the proxy's declarations. */
static void print_queues(struct cli *c, const struct check_report *r)
{
	bool has_heading = false;

	for (const struct check_undeclared *u = r->undeclared; u; u = u->next) {
		if (!u->is_queue)
			continue;
		if (!has_heading)
			print_heading(
				c,
				BYTES("Inserts that are refused unless their table is declared safe"));
		has_heading = true;
		buf_put_text(&c->out, "  ");
		print_problem(c, u->what, u->remedy);
	}
}

static void print_text(struct cli *c, const struct check_report *r,
		       const struct summary *s, enum dialect dialect,
		       const struct doctor *setup)
{
	print_tables(c, r);
	for (const struct check_table *t = r->tables;
	     t < r->tables + r->n_tables; t++) {
		if (worst_of(t) != CHECK_PROTECTED)
			print_heading(c, full_name(c, t));
		for (size_t w = 0; w < CHECK_WRITES; w++)
			for (const struct check_reason *why =
				     t->writes[w].reasons;
			     why; why = why->next)
				print_reason(c, t, w, why);
	}
	if (r->n_routines > 0)
		print_routines(c, r, dialect);
	print_queues(c, r);
	if (r->exposed_roles.len > 0)
		print_exposure(c, r);
	if (r->missing)
		print_heading(c, BYTES("Missing privileges"));
	for (const struct check_privilege *p = r->missing; p; p = p->next) {
		buf_put_text(&c->out, "  ");
		print_problem(c, p->what, p->remedy);
	}
	doctor_print_warnings(setup);
	buf_printf(
		&c->out,
		"\n%s for AT mode. Tables: %zu protected, %zu partly, %zu with a refused write.\n",
		s->ready ? "Ready" : "Not ready", s->tables[CHECK_PROTECTED],
		s->tables[CHECK_PARTLY], s->tables[CHECK_REFUSED]);
	if (s->unlisted > 0)
		buf_printf(
			&c->out,
			"%zu more %s unlisted, so global transactions cannot write or lock %s.\n"
			"    to allow one: " TABLE_LIST_REMEDY "\n",
			s->unlisted, s->unlisted == 1 ? "is" : "are",
			s->unlisted == 1 ? "it" : "them");
	if (r->hides_list)
		buf_put_text(
			&c->out,
			"This user may not read " LISTED_TABLE
			". If the database has that list, the tables that it leaves out are refused.\n");
	if (r->undeclared)
		buf_put_text(
			&c->out,
			"Some other writes are refused until they are declared; see above.\n");
	if (r->n_routines > 0)
		buf_printf(&c->out,
			   "Calls of %zu routine%s are refused; see above.\n",
			   r->n_routines, r->n_routines == 1 ? "" : "s");
}

/* ---- the command ---- */

static int check_database(struct cli *c, struct db *db,
			  const struct check_options *o, bool strict)
{
	struct check_report report = { 0 };
	struct capture_report capture;
	struct doctor setup = { .cli = c };
	struct summary summary;
	struct exam exam;
	int rc = capture_report_read(&capture, db, &c->arena);

	if (rc == OK)
		rc = capture_report_read_upkeep(&capture, db, &c->arena);
	if (rc == OK)
		rc = capture.in_use
			     ? capture_report_verdicts(&capture, o->tables,
						       &c->arena, &report)
			     : at_check(db, o, &c->arena, &report);
	if (rc == OK)
		rc = table_list_apply(db, &c->arena, &report);
	if (rc == E_NOTFOUND && report.unknown) {
		complain("this user sees no table \"%s\" in the database",
			 report.unknown);
		return EXIT_NOT_FOUND;
	}
	if (rc != OK) {
		complain("the database was not checked: %s",
			 rc == E_NOMEM ? "out of memory"
				       : db_error(db)->message);
		return EXIT_FAILED;
	}
	if (report.n_tables == 0 && !capture.in_use) {
		complain(
			"this user sees no table in the database; check the DSN and the user's privileges");
		return EXIT_NOT_FOUND;
	}
	summary = sum_up(&report, strict, o->tables != NULL);
	exam_init(&exam, &setup, db);
	exam.capture = &capture;
	exam_safeguards(&exam);
	exam_data(&exam);
	if (c->json) {
		print_json(c, &report, &summary, &capture, &setup);
	} else if (capture.in_use) {
		capture_report_print(c, &capture, &report, BYTES(""));
		doctor_print_warnings(&setup);
		buf_printf(
			&c->out, "\n%s for AT mode, with capture%s.\n",
			summary.ready ? "Ready" : "Not ready",
			capture.drains.n_rows > 0
				? "; new global transactions fail until the drain ends"
				: "");
	} else {
		print_text(c, &report, &summary, db_dialect(db), &setup);
		if (capture.state.mode != CAPTURE_ABSENT)
			buf_put_text(
				&c->out,
				"Capture is installed but not in use; finish with \"treaty at install\" or \"treaty at uninstall\".\n");
	}
	return summary.ready ? EXIT_OK : EXIT_NOT_READY;
}

int command_at_check(struct cli *c, const struct args *a)
{
	struct check_options o = {
		.tables = args_split(c, args_text(a, "tables")),
		.trusted_tables = args_split(c, args_text(a, "trust-tables")),
		.trusted_functions =
			args_split(c, args_text(a, "trust-functions")),
		.undo_table = args_text(a, "undo-table"),
	};
	struct db *db = NULL;
	int rc;

	rc = database_open(c, a->words[0], "the database", &db);
	if (rc == EXIT_OK)
		rc = check_database(c, db, &o, args_flag(a, "strict"));
	db_free(db);
	return rc;
}
