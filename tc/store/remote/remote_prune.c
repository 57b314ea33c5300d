/* Keeps archive, history and audit log within their limits. The transactions that ended
 * first are deleted first; the history of active ones stays. */
#include "tc/store/remote/remote_checkpointer.h"

#include "tc/store/remote/store_remote.h"

#define PORTION         4096 /* rows per statement, beyond the excess */
#define COUNTED_AT_ONCE 50000

static void subtract_saturating(uint64_t *n, uint64_t gone)
{
	*n -= gone < *n ? gone : *n;
}

/* In portions, because one statement over a full archive could outlast store_timeout. */
static int count_archive(struct remote_checkpointer *m)
{
	const struct remote_sql *sql = m->link.place->kind->sql;
	uint64_t after = 0, n = COUNTED_AT_ONCE;
	size_t from = sql->by_key ? 0 : 1;

	for (m->n_archive = 0; n == COUNTED_AT_ONCE; m->n_archive += n) {
		struct remote_args args = { 0 };
		struct remote_statement s[] = { { .sql = sql->by_key },
						{ .sql = sql->count_archive,
						  .args = &args } };
		int rc;

		remote_args_number(&args, after);
		remote_args_number(&args, COUNTED_AT_ONCE);
		rc = remote_link_run(&m->link, "counting its archive", &s[from],
				     ARRAY_LEN(s) - from);
		if (rc != OK)
			return rc;
		n = remote_number(&s[1].result, 0, 0);
		m->n_history += remote_number(&s[1].result, 0, 1);
		after = remote_number(&s[1].result, 0, 2);
		remote_statements_clear(s, ARRAY_LEN(s));
	}
	return OK;
}

/* Counts the rows, at the start and after each error. It fences earlier sessions first,
 * so that none deletes rows after they were counted. */
static int count_archive_rows(struct remote_checkpointer *m)
{
	const struct remote_sql *sql = m->link.place->kind->sql;
	struct remote_args epoch = { 0 };
	struct remote_statement s[] = { { .sql = sql->sweep, .args = &epoch },
					{ .sql = sql->count } };
	int rc;

	if (m->counted)
		return OK;
	remote_args_number(&epoch, m->epoch);
	rc = remote_link_run(&m->link, "counting its archive", s, ARRAY_LEN(s));
	if (rc != OK)
		return rc;
	m->n_history = remote_number(&s[1].result, 0, 0);
	m->n_audit = remote_number(&s[1].result, 0, 1);
	remote_statements_clear(s, ARRAY_LEN(s));
	m->archive_from_ms = m->stories_from_ms = 0;
	rc = count_archive(m);
	m->counted = rc == OK;
	return rc;
}

struct prune_rule {
	const char *doing;
	const char *sql;
	uint64_t *from_ms; /* or NULL */
	uint64_t *n;
	uint64_t max;
	uint64_t keep_ms;
};

/* Prunes one portion of a table. */
static int prune_portion(struct remote_checkpointer *m,
			 const struct prune_rule *rule)
{
	uint64_t surplus = *rule->n > rule->max ? *rule->n - rule->max : 0;
	uint64_t before = m->base.prune_wall_ms > rule->keep_ms
				  ? m->base.prune_wall_ms - rule->keep_ms
				  : 0;
	struct remote_args args = { 0 };
	struct remote_statement s = { .sql = rule->sql, .args = &args };
	uint64_t gone;
	int rc;

	if (surplus == 0 && before == 0)
		return OK;
	remote_args_number(&args, surplus);
	remote_args_number(&args, before);
	remote_args_number(&args, surplus + PORTION);
	remote_args_number(&args, m->epoch);
	if (rule->from_ms)
		remote_args_number(&args, *rule->from_ms);
	rc = remote_link_run(&m->link, rule->doing, &s, 1);
	if (rc != OK) {
		m->counted = false;
		return rc;
	}
	gone = remote_number(&s.result, 0, 0);
	if (rule->n == &m->n_archive && gone > 0)
		m->index_outdated = true;
	if (rule->n != &m->n_history)
		subtract_saturating(rule->n, gone);
	subtract_saturating(&m->n_history, remote_number(&s.result, 0, 1));
	if (rule->from_ms && remote_number(&s.result, 0, 2) > *rule->from_ms)
		*rule->from_ms = remote_number(&s.result, 0, 2);
	if (gone >= surplus + PORTION)
		m->base.prune_more = true;
	remote_statements_clear(&s, 1);
	return OK;
}

int remote_checkpointer_prune(struct remote_checkpointer *m)
{
	const struct store_remote_options *o = m->options;
	const struct remote_sql *sql = m->link.place->kind->sql;
	const struct prune_rule rules[] = {
		{ "pruning the archive", sql->prune_archive,
		  &m->archive_from_ms, &m->n_archive, o->archive_max,
		  o->archive_keep_ms },
		{ "pruning the history", sql->prune_stories,
		  &m->stories_from_ms, &m->n_history, o->history_max,
		  o->history_keep_ms },
		{ "pruning the audit log", sql->prune_audits, NULL, &m->n_audit,
		  o->audit_max, o->audit_keep_ms },
	};
	int rc = count_archive_rows(m);

	m->base.prune_more = false;
	for (size_t i = 0; i < ARRAY_LEN(rules) && rc == OK; i++)
		rc = prune_portion(m, &rules[i]);
	if (rc == OK)
		rc = remote_prune_keys(m);
	return rc == OK ? remote_maintain_index(m) : rc;
}
