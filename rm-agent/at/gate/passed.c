#include "rm-agent/at/gate/passed.h"

#include "rm-agent/at/glance.h"
#include "sqlparse/sql.h"

/* Whether a semicolon is followed by more than blanks. */
static bool may_have_several(struct bytes sql)
{
	const uint8_t *end = memchr(sql.data, ';', sql.len);
	size_t at = end ? (size_t)(end - sql.data) : sql.len;

	while (at < sql.len && strchr(" \t\r\n;", sql.data[at]))
		at++;
	return at < sql.len;
}

static void note_parsed(struct passed *p, const struct mem *mem,
			struct bytes sql)
{
	const bool mysql = p->dialect == DIALECT_MYSQL;
	struct sql_script *script;

	if (sql_parse(mem, mysql ? SQL_MYSQL : SQL_POSTGRES, NULL, sql,
		      &script) != OK) {
		passed_unknown(p);
		return;
	}
	for (size_t i = 0; i < script->n_statements; i++) {
		const struct sql_statement *st = &script->statements[i];
		struct bytes text = sql_text(script, st->span);

		p->wrote |= st->verdict != SQL_PASS && st->kind != SQL_TXN &&
			    st->kind != SQL_SELECT_LOCK;
		p->changed |= glance_may_change_session(p->dialect, text);
	}
	sql_script_free(script);
}

void passed_text(struct passed *p, const struct mem *mem, struct bytes sql)
{
	static const char *const writes[] = { "INSERT",  "UPDATE", "DELETE",
					      "REPLACE", "MERGE",  NULL };
	static const char *const no_writes[] = {
		"SELECT",   "BEGIN",     "START",   "COMMIT", "END",
		"ROLLBACK", "SAVEPOINT", "RELEASE", "SHOW",   NULL
	};
	const bool changed_before = p->changed;

	sql = glance_skip(p->dialect, sql);
	if (sql.len == 0)
		return;
	p->read_committed |= glance_may_lower_isolation(p->dialect, sql);
	p->prepared |= glance_may_prepare(p->dialect, sql);
	p->changed = glance_may_change_session(p->dialect, sql);
	if (may_have_several(sql) && !p->wrote)
		note_parsed(p, mem, sql);
	else if (glance_starts(sql, writes))
		p->wrote = true;
	else if (!p->wrote && !glance_starts(sql, no_writes))
		note_parsed(p, mem, sql);
	p->set |= p->changed && p->dialect == DIALECT_POSTGRES;
	/* While .set, any text may be the rollback. */
	p->changed |= changed_before || p->set;
}

void passed_unknown(struct passed *p)
{
	p->wrote = p->changed = true;
	p->prepared = p->read_committed = p->dialect == DIALECT_MYSQL;
	p->set = p->dialect == DIALECT_POSTGRES;
}

void passed_idle(struct passed *p)
{
	p->changed |= p->set;
	p->wrote = p->set = false;
}
