#include "rm-agent/at/session/behind_barrier.h"

#include "base/bytes.h"
#include "base/decimal.h"
#include "rm-agent/at/session/wrapped.h"
#include "rm-agent/at/text/scan.h"
#include "rm-agent/barrier/barrier_conflict.h"

void behind_barrier_enter(struct treaty_at *at, struct bytes gid,
			  uint64_t began_us)
{
	const size_t len = gid.len <= XID_LEN_MAX ? gid.len : 0;

	at->behind_barrier = true;
	if (len > 0)
		memcpy(at->barrier_gid, gid.data, len);
	at->barrier_gid[len] = '\0';
	if (!began_us || at->local.images)
		return;
	/* Native calls may have ended the last local transaction, and begun this one. */
	local_reset(at);
	at->waits.snapshot_us = began_us;
	BACKEND_DO(at, note, at, NOTE_BARRIER);
}

/* ---- the barrier's SQL ---- */

static bool has_word(struct bytes sql, const char *word)
{
	return sql.len > 0 && memmem(sql.data, sql.len, word, strlen(word));
}

static bool names_barrier_key(struct bytes sql)
{
	return has_word(sql, "barrier_id") && has_word(sql, "branch_id") &&
	       has_word(sql, "gid");
}

/* The place of the first "(trans_type, gid," or s->n. */
static size_t find_columns(const struct scan *s)
{
	size_t i = 0;

	while (i < s->n &&
	       !(s->t[i].kind == T_LEFT && scan_is(s, i + 1, "trans_type") &&
		 scan_is(s, i + 3, "gid")))
		i++;
	return i;
}

/* The first constant or parameter in the second of the values that follow those columns, or s->n.
 * They are the INSERT's own, or those of a WITH query that feeds it. */
static size_t find_gid(const struct scan *s)
{
	size_t i = find_columns(s), depth = 0;

	while (i < s->n && s->t[i].kind != T_RIGHT)
		i++;
	do
		i++;
	while (i < s->n &&
	       (s->t[i].kind == T_LEFT || scan_is(s, i, "AS VALUES SELECT")));
	for (; i < s->n && (depth > 0 || s->t[i].kind != T_COMMA); i++) {
		depth += s->t[i].kind == T_LEFT;
		depth -= s->t[i].kind == T_RIGHT && depth > 0;
	}
	while (i < s->n && s->t[i].kind != T_STRING && s->t[i].kind != T_PARAM)
		i++;
	return i < s->n ? i : s->n;
}

/* An xid has no quote and no backslash, so a string needs no decoding. */
static struct bytes read_gid(const struct scan *s, size_t place,
			     const struct at_run *run)
{
	const struct bytes token = { s->sql.data + s->t[place].at,
				     s->t[place].len };
	size_t number = 0;

	if (s->t[place].kind == T_STRING) {
		const uint8_t *end = token.data + token.len - 1;
		const uint8_t *quote = memchr(token.data, *end, token.len - 1);

		return quote ? (struct bytes){ quote + 1,
					       (size_t)(end - quote) - 1 }
			     : BYTES("");
	}
	if (token.len > 1)
		number = decimal_prefix(bytes_from(token, 1));
	for (size_t i = 0; token.len == 1 && i <= place; i++)
		number += s->t[i].kind == T_PARAM;
	return run->params && number > 0 && number <= run->n_params
		       ? run->params[number - 1].data
		       : BYTES("");
}

/* With `run`, it also sets *gid. */
static bool read_insert(const struct treaty_at *at, struct bytes sql,
			const struct at_run *run, struct bytes *gid)
{
	struct scan s;
	bool is_insert;

	if (!names_barrier_key(sql))
		return false;
	is_insert = scan_init_as(&s, at->scripts.dialect, &at->scripts.options,
				 sql) == OK &&
		    scan_next(&s) && scan_is(&s, 0, "INSERT WITH") &&
		    scan_has(&s, "INSERT") && find_gid(&s) < s.n;
	if (is_insert && run)
		*gid = read_gid(&s, find_gid(&s), run);
	/* The engine runs several statements one by one, and then sees each. */
	is_insert = is_insert && !scan_next(&s);
	scan_fini(&s);
	return is_insert;
}

bool behind_barrier_is_insert(const struct treaty_at *at, struct bytes sql)
{
	return read_insert(at, sql, NULL, NULL);
}

bool behind_barrier_is_own_sql(const struct treaty_at *at, struct bytes sql)
{
	return at->behind_barrier ? names_barrier_key(sql) &&
					    !memchr(sql.data, ';', sql.len)
				  : behind_barrier_is_insert(at, sql);
}

void behind_barrier_follow(struct treaty_at *at, const struct at_run *run)
{
	struct bytes gid;

	if (local_is_open(at) && read_insert(at, run->sql, run, &gid))
		behind_barrier_enter(at, gid, 0);
}

/* ---- conflicts ---- */

void behind_barrier_note_failure(struct treaty_at *at, const struct at_run *run,
				 int rc)
{
	const struct db_error *e = db_error(at->db);
	const bool is_native = run->result.native;

	if (!(is_native ? db_error_is_conflict(e)
			: at->error.holder[0] || rc == E_CONFLICT ||
				  rc == E_DEADLOCK) ||
	    glance_has_nowait(at->scripts.dialect, &at->scripts.options,
			      run->sql))
		return;
	barrier_conflict_note(is_native ? e->message : at->error.shown.message);
	if ((!is_native || at->captured) && local_is_open(at) &&
	    at->local.state != LOCAL_STAND_IN)
		local_fail(at);
}
