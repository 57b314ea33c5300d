#include "rm-agent/db/pg/pg.h"

/* SQLSTATE by its beginning; the first that fits. */
static const struct {
	const char *prefix;
	int err;
	enum db_class class;
} states[] = {
	{ "40P01", E_DEADLOCK, DB_DEADLOCK },
	{ "40003", E_CLOSED, DB_LOST }, /* statement completion unknown */
	{ "40", E_CONFLICT, DB_SERIALIZATION },
	{ "55P03", E_TIMEOUT, DB_LOCK_TIMEOUT },
	{ "57014", E_TIMEOUT, DB_CANCELLED },
	{ "57P", E_CLOSED, DB_LOST },
	{ "08", E_CLOSED, DB_LOST },
	{ "25006", E_UNSUPPORTED, DB_READONLY },
	{ "25P02", E_STATE, DB_ABORTED },
	{ "25P03", E_CLOSED, DB_LOST }, /* idle in transaction too long */
	{ "25", E_STATE, DB_OTHER },
	{ "26", E_AGAIN, DB_STALE },
	/* A cached plan met a changed table: as stale as if it were gone. By
	 * the function that says so, because the text is translated. */
	{ "0A000!RevalidateCachedQuery", E_AGAIN, DB_STALE },
	{ "0A", E_UNSUPPORTED, DB_OTHER },
	{ "23", E_INVALID, DB_CONSTRAINT },
	{ "42501", E_DENIED, DB_PERMISSION },
	{ "28", E_DENIED, DB_PERMISSION },
	{ "3D000", E_NOTFOUND, DB_OTHER },
	{ "53", E_LIMIT, DB_FULL },
	{ "54", E_LIMIT, DB_OTHER },
	{ "42", E_INVALID, DB_SYNTAX },
	{ "3F", E_INVALID, DB_SYNTAX },
	{ "22", E_INVALID, DB_DATA },
	{ "21", E_INVALID, DB_DATA },
	{ "44", E_INVALID, DB_CONSTRAINT },
	{ "", E_IO, DB_OTHER },
};

static bool fits(const char *prefix, const char *state, const char *function)
{
	const char *bang = strchr(prefix, '!');
	size_t len = bang ? (size_t)(bang - prefix) : strlen(prefix);

	return strncmp(prefix, state, len) == 0 &&
	       (!bang || (function && strcmp(function, bang + 1) == 0));
}

/* The message comes first. A position is left out, because it may be one in
 * Treaty's SQL. */
static void keep_fields(struct pg_db *p, const struct pg_error_report *report)
{
	buf_clear(&p->error_fields);
	for (const char *f = "MSVCDHWstcdnFLR"; *f; f++) {
		const char *text = report->field[(int)*f];

		if (text)
			buf_printf(&p->error_fields, "%c%s%c", *f, text, 0);
	}
}

struct bytes pg_error_fields(const struct pg_db *p)
{
	const struct buf *fields = &p->error_fields;
	const struct db_error *e = &p->db.error;
	size_t len = strlen(e->message);

	/* The driver may have reported an error of its own since. */
	if (buf_error(fields) != OK || !e->sqlstate[0] || fields->len <= len ||
	    memcmp(fields->data + 1, e->message, len) != 0)
		return (struct bytes){ 0 };
	return buf_bytes(fields);
}

/* The server analyses the statement again after DDL, but keeps the types that it first
 * inferred for the parameters. An error with a context comes from a function's body. */
int pg_error_of_kept(struct pg_db *p)
{
	const struct bytes fields = pg_error_fields(p);
	struct db_error *e = &p->db.error;

	/* An internal error, whose message is never translated. */
	if (strcmp(e->sqlstate, "XX000") == 0 &&
	    strstr(e->message, "cache lookup failed for type")) {
		e->err = E_AGAIN;
		e->class = DB_STALE;
	}
	if ((strcmp(e->sqlstate, "42883") == 0 ||  /* no such operator */
	     strcmp(e->sqlstate, "42804") == 0) && /* datatype mismatch */
	    fields.len > 0 &&
	    !memmem(fields.data, fields.len, "\0W", 2)) {
		e->err = E_AGAIN;
		e->class = DB_STALE;
	}
	return e->err;
}

int pg_fail(struct pg_db *p, const struct pg_error_report *report)
{
	const char *state = report->field['C'], *text = report->field['M'];
	const char *function = report->field['R'];

	if (!state && pg_state(p) == DB_GONE)
		return driver_fail(&p->db, E_CLOSED, DB_LOST, "", 0, text);
	if (!state)
		return driver_fail(&p->db, E_IO, DB_OTHER, "", 0, text);
	keep_fields(p, report);
	for (size_t i = 0; i < ARRAY_LEN(states); i++)
		if (fits(states[i].prefix, state, function))
			return driver_fail(&p->db, states[i].err,
					   states[i].class, state, 0, text);
	return driver_fail(&p->db, E_IO, DB_OTHER, state, 0, text);
}
