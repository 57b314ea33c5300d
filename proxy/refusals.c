#include "proxy/refusals.h"

#include "base/conf/proxy_report.h"
#include "base/log.h"
#include "base/os/clock.h"
#include "base/utf8.h"
#include "proxy/proxy.h"
#include "sqlparse/token.h"

#define WINDOW_MS        10000
#define LINES_PER_WINDOW 10
#define LEXED_MAX        4096 /* bytes of a statement */
#define SHOWN_MAX        300

enum { REASON_NO_XID, REASON_OTHER = REFUSAL_REASONS - 1 };

/* The first row whose prefix the SQLSTATE has. */
static const struct {
	const char *name, *prefix;
} reasons[REFUSAL_REASONS] = {
	[REASON_NO_XID] = { "no_xid",
			    "25000" }, /* if the session may not write */
	{ "transaction_state", "25000" },
	{ "aborted", "25P02" },
	{ "unsupported", "0A" },
	{ "limit", "54" },
	{ "concurrent_change", "40" },
	{ "denied", "42501" },
	{ "unavailable", "58" },
	[REASON_OTHER] = { "other", "" },
};

const char *refusals_reason(size_t reason)
{
	return reasons[reason].name;
}

/* Literals become "?", and comments are dropped. */
static void put_without_literals(struct buf *out, enum dialect dialect,
				 const struct sql_options *options,
				 struct bytes sql)
{
	struct bytes head = { sql.data, 0 };
	struct sql_options limited = *options;
	struct tokens cut;
	size_t end = 0, i = 0, n;
	uint32_t code;

	limited.tokens_max = LEXED_MAX + 4;
	/* In other encodings, the second byte of a character may look like a backslash. */
	while (head.len < LEXED_MAX &&
	       (n = utf8_decode((struct bytes){ sql.data + head.len,
						sql.len - head.len },
				&code)) > 0)
		head.len += n;
	if (tokens_cut(&cut, &mem_heap,
		       dialect == DIALECT_MYSQL ? SQL_MYSQL : SQL_POSTGRES,
		       &limited, head) != OK) {
		tokens_fini(&cut);
		return;
	}
	for (; i + 1 < cut.n; i++) {
		const struct token *t = &cut.items[i];
		struct bytes text = { sql.data + t->at, t->len };

		if (t->kind == T_STRING || t->kind == T_NUMBER ||
		    t->kind == T_BYTES)
			text = BYTES("?");
		if (out->len + text.len > SHOWN_MAX)
			break;
		if (i > 0 && t->at > end)
			buf_put_char(out, ' ');
		buf_put(out, text);
		end = t->at + t->len;
	}
	if (cut.items[i].kind != T_END || head.len < sql.len)
		buf_put_text(out, " ...");
	tokens_fini(&cut);
}

/* Counts the refusal. False: the rate limit suppresses its log line. */
static bool count_refusal(struct session *s, size_t reason,
			  uint64_t *suppressed)
{
	struct refusal_tally *t =
		&proxy_totals_of(s->proxy, s->upstream->dialect)
			 ->refusals[reason];
	const uint64_t now_ms = clock_ms();
	bool logs;

	(void)pthread_mutex_lock(&s->proxy->lock);
	if (now_ms >= t->window_end_ms) {
		t->window_end_ms = now_ms + WINDOW_MS;
		t->logged = 0;
	}
	logs = t->logged < LINES_PER_WINDOW ||
	       s->proxy->config->action == ACTION_DEV;
	t->total++;
	t->logged += logs;
	*suppressed = t->suppressed;
	t->suppressed = logs ? 0 : t->suppressed + 1;
	(void)pthread_mutex_unlock(&s->proxy->lock);
	return logs;
}

void refusals_note(struct session *s, const char *sqlstate, const char *message,
		   struct bytes sql, const struct sql_options *options)
{
	const struct at_gate_scope scope = session_scope(s);
	size_t reason = scope.refuse_writes ? REASON_NO_XID : REASON_NO_XID + 1;
	struct buf database, statement;
	uint64_t suppressed;

	if (bytes_has_prefix(bytes_of(message), BYTES(PROXY_REPORT_PREFIX)))
		return;
	while (!bytes_has_prefix(bytes_of(sqlstate),
				 bytes_of(reasons[reason].prefix)))
		reason++;
	/* Under `treaty run`, the command prints the error to the same terminal. */
	if (!count_refusal(s, reason, &suppressed) || s->proxy->pinned_xid)
		return;
	buf_init(&database, &mem_heap);
	buf_init(&statement, &mem_heap);
	db_client_put_database(&database, &s->login);
	if (sql.len > 0)
		put_without_literals(&statement, s->upstream->dialect, options,
				     sql);
	if (s->proxy->config->action == ACTION_DEV)
		LOG_WARN("statement refused",
			 LOG_B("statement", buf_bytes(&statement)),
			 LOG_S("error", message),
			 LOG_B("database", buf_bytes(&database)),
			 LOG_S("xid", scope.xid));
	else
		LOG_WARN("statement refused",
			 LOG_S("reason", reasons[reason].name),
			 LOG_S("xid", scope.xid),
			 LOG_B("database", buf_bytes(&database)),
			 LOG_S("user", s->login.user),
			 LOG_S("application_name", s->login.application),
			 LOG_S("client", s->peer), LOG_U("connection", s->id),
			 LOG_U("suppressed", suppressed),
			 LOG_B("statement", buf_bytes(&statement)),
			 LOG_S("error", message));
	buf_fini(&database);
	buf_fini(&statement);
}
