#include "proxy/dev/databases.h"

#include "base/log.h"
#include "proxy/dev/capture.h"
#include "rm-agent/at/check/check.h"
#include "rm-agent/at/resource/resource.h"
#include "rm-agent/identity/identity.h"

static const char *const *split_names(struct arena *arena, const char *list)
{
	const char **names =
		arena_array(arena, strlen(list) + 1, sizeof *names);
	size_t n = 0;

	while (names && (names[n] = config_next_word(arena, &list, ", \t")))
		n++;
	return names;
}

/* One line for a table, with the first reason of its worst verdict. */
static void warn_of_table(const char *database, const struct check_table *t)
{
	static const char *const writes[CHECK_WRITES] = { "INSERT", "UPDATE",
							  "DELETE" };
	const struct check_verdict *worst = &t->writes[0];
	struct buf refused;

	buf_init(&refused, &mem_heap);
	for (size_t w = 0; w < CHECK_WRITES; w++) {
		const struct check_verdict *v = &t->writes[w];

		if (v->state > worst->state)
			worst = v;
		if (v->state != CHECK_PROTECTED)
			buf_printf(&refused, "%s%s%s",
				   refused.len > 0 ? ", " : "",
				   v->state == CHECK_PARTLY ? "some " : "",
				   writes[w]);
	}
	if (refused.len > 0 && worst->reasons && !t->read_only)
		LOG_WARN("AT cannot protect a table; see `treaty at check`",
			 LOG_S("database", database), LOG_B("table", t->name),
			 LOG_B("refused", buf_bytes(&refused)),
			 LOG_B("reason", worst->reasons->what));
	buf_fini(&refused);
}

void dev_check_schemas(const struct proxy *p, bool *captured)
{
	struct proxy_config *c = p->config;
	const struct check_options options = {
		.trusted_tables = split_names(&c->arena, c->trust_tables),
		.trusted_functions = split_names(&c->arena, c->trust_functions),
		.undo_table = c->at.undo_table,
		.safe_tables = c->safe_tables,
		.version_columns = c->version_columns,
		.data_columns = c->data_columns,
	};

	for (size_t i = 0; i < p->n_databases; i++) {
		const struct database_url *url = &p->databases[i].url;
		struct check_report report;
		struct db_error error = { 0 };
		struct db *db = NULL;
		struct arena arena;
		int rc = db_open(&db, &mem_heap, url->dsn, &error);

		captured[i] = rc == OK && dev_capture_prepare(db, url->name);
		if (captured[i]) {
			db_free(db);
			continue;
		}
		arena_init(&arena, &mem_heap, 0);
		if (rc != OK || at_check(db, &options, &arena, &report) != OK) {
			LOG_WARN("the schema was not checked",
				 LOG_S("database", url->name),
				 LOG_S("error",
				       (db ? db_error(db) : &error)->message));
			report = (struct check_report){ 0 };
		}
		for (size_t t = 0; t < report.n_tables; t++)
			warn_of_table(url->name, &report.tables[t]);
		for (const struct check_undeclared *u = report.undeclared; u;
		     u = u->next)
			LOG_WARN("a write is refused until it is declared",
				 LOG_S("database", url->name),
				 LOG_B("reason", u->what),
				 LOG_B("fix", u->remedy));
		for (const struct check_privilege *m = report.missing; m;
		     m = m->next)
			LOG_WARN("a privilege is missing",
				 LOG_S("database", url->name),
				 LOG_B("reason", m->what),
				 LOG_B("fix", m->remedy));
		db_free(db);
		arena_fini(&arena);
	}
}

static int sweep_database(const struct proxy *p, const struct database_url *url,
			  struct buf *stays, struct buf *why)
{
	const struct identity_options ours = { .owner = p->agent,
					       .mode = MODE_AT };
	struct db_error error = { 0 };
	struct db *db = NULL;
	void *resource = NULL;
	int rc = db_open(&db, &mem_heap, url->dsn, &error);

	if (rc == OK)
		rc = identity_find(&ours, db, &resource);
	if (rc == OK)
		rc = resource ? at_resource_sweep(resource, db, stays)
			      : E_NOTFOUND;
	if (rc == OK && stays->len == 0)
		rc = dev_capture_find_undecided(db, stays);
	if (rc != OK) {
		const char *text = (db ? db_error(db) : &error)->message;

		buf_clear(why);
		buf_printf(why,
			   "cannot check the undo records in database %s: %s",
			   url->name, *text ? text : err_name(rc));
	}
	db_free(db);
	return rc;
}

int dev_sweep_databases(const struct proxy *p, const struct dev_coordinator *c,
			struct buf *why)
{
	size_t len = strlen(c->name);
	int rc = OK;

	for (size_t i = 0; i < p->n_databases; i++) {
		const struct database_url *url = &p->databases[i].url;
		const char *xid, *directory;
		struct buf stays;

		buf_init(&stays, &p->config->arena.as_mem);
		if (sweep_database(p, url, &stays, why) != OK)
			return E_IO;
		if (stays.len == 0 || rc == E_STATE)
			continue;
		xid = buf_text(&stays);
		buf_clear(why);
		buf_printf(why,
			   "database %s has an undo record of transaction %s",
			   url->name, xid);
		rc = strncmp(xid, c->name, len) == 0 && xid[len] == ':'
			     ? E_STATE
			     : E_DENIED;
		directory = dev_coordinator_directory_of(c, xid);
		if (rc == E_DENIED && directory)
			buf_printf(
				why,
				", from another treaty dev. To finish it, give that run's databases and --data-dir %s",
				directory);
		else if (rc == E_DENIED)
			buf_put_text(
				why,
				", which only its own coordinator can finish. Start that one, or give its --data-dir. If its store is lost, "
				"see \"Transactions from an earlier store\" in docs/operate/backup.md");
	}
	return rc;
}
