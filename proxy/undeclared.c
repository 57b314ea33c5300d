#include "proxy/undeclared.h"

#include "rm-agent/at/check/check.h"
#include "rm-agent/at/resource/capture_state.h"

static void put_refusal(struct buf *out, const char *database,
			struct bytes what, struct bytes remedy)
{
	buf_printf(out, "database %s: refused: %.*s\n    fix: %.*s\n", database,
		   SPAN(what), SPAN(remedy));
}

static int put_database(struct buf *out, const struct proxy_config *c,
			const char *name, struct db *db, struct arena *arena)
{
	const struct check_options options = {
		.undo_table = c->at.undo_table,
		.safe_tables = c->safe_tables,
		.version_columns = c->version_columns,
		.data_columns = c->data_columns,
	};
	struct check_report report = { 0 };
	struct db_result rows = { 0 };
	struct capture_state state;
	int rc = capture_read_state(db, &state);

	if (rc != OK)
		return rc;
	if (!capture_is_in_use(state.mode))
		rc = at_check(db, &options, arena, &report);
	else if (capture_is_outdated(&state))
		buf_printf(
			out,
			"database %s: its upgrade by \"treaty at install\" lists the writes that need a declaration\n",
			name);
	else
		rc = capture_query(db, "SELECT * FROM treaty_at.undeclared()",
				   NULL, arena, &rows);
	if (rc != OK)
		return rc;
	for (const struct check_undeclared *u = report.undeclared; u;
	     u = u->next)
		put_refusal(out, name, u->what, u->remedy);
	for (size_t i = 0; i < rows.n_rows; i++)
		put_refusal(out, name, db_value(&rows, i, 0).data,
			    db_value(&rows, i, 1).data);
	return OK;
}

void undeclared_put_report(struct buf *out, const struct proxy *p)
{
	for (size_t i = 0; i < p->n_databases; i++) {
		const struct database_url *url = &p->databases[i].url;
		struct db_error error = { 0 };
		struct db *db = NULL;
		struct arena arena;
		int rc = db_open(&db, &mem_heap, url->dsn, &error);

		arena_init(&arena, &mem_heap, 0);
		if (rc == OK)
			rc = put_database(out, p->config, url->name, db,
					  &arena);
		if (rc != OK)
			buf_printf(
				out,
				"database %s: its tables were not checked: %s\n",
				url->name,
				rc == E_NOMEM ? "out of memory"
					      : (db ? db_error(db) : &error)
							->message);
		arena_fini(&arena);
		db_free(db);
	}
}
