#include "rm-agent/at/capture/cause.h"

#include "base/bytes.h"
#include "base/os/clock.h"
#include "rm-agent/at/capture/probe.h"
#include "rm-agent/at/session/error_field.h"
#include "rm-agent/at/session/wrapped.h"

#include <stdio.h>

/* The letters of the fields, in the order of this statement's parameters. With the message, the
 * last step repeats the error, so that PQerrorMessage() still has it. */
static const char letters[CAUSE_FIELDS + 1] = "CstnDWM";
#define REPORT                                                                       \
	"pg_catalog.json_object("                                                    \
	"'{state,schema,table,constraint,detail,context,message,age_ms,statement}'," \
	" ARRAY[$1, $2, $3, $4, $5, $6, $7, $8, $9]::pg_catalog.text[])::pg_catalog.text"
static const char after_error[] =
	"SELECT treaty_at.after_error(" REPORT ")::pg_catalog.text";
static const char after_failed_commit[] =
	"SELECT treaty_at.after_failed_commit($10, " REPORT
	")::pg_catalog.text";

static bool has_class(const char *sqlstate, const char *const *classes)
{
	for (; *classes; classes++)
		if (bytes_has_prefix(bytes_of(sqlstate), bytes_of(*classes)))
			return true;
	return false;
}

bool cause_may_be_a_row(const char *sqlstate)
{
	static const char *const others[] = { "08", "0A", "25", "26", "27",
					      "28", "34", "3B", "3D", "3F",
					      "40", "42", "5",  "XX", NULL };

	return sqlstate[0] && !has_class(sqlstate, others);
}

static bool ends_the_wait(const char *sqlstate)
{
	static const char *const classes[] = { "08", "25", "40",
					       "55", "57", NULL };

	return has_class(sqlstate, classes);
}

static void put_rewind(struct buf *sql, const struct local *l)
{
	if (l->n_saves == 0) {
		buf_put_text(sql, "ROLLBACK AND CHAIN");
		return;
	}
	buf_put_text(sql, "ROLLBACK TO \"");
	for (const char *c = l->saves[l->n_saves - 1].name; *c; c++) {
		if (*c == '"')
			buf_put_char(sql, *c);
		buf_put_char(sql, *c);
	}
	buf_put_char(sql, '"');
}

int cause_prepare(struct treaty_at *at)
{
	int rc;

	if (at->local.n_saves > 0 || !at->local.saved_outside)
		return OK;
	rc = at_db_code(at, db_command(at->db, "SAVEPOINT treaty_rewind"),
			"setting a savepoint");
	return rc == OK ? local_savepoint(at, BYTES("treaty_rewind")) : rc;
}

static void save_error(struct treaty_at *at, struct cause *out)
{
	for (size_t i = 0; i < CAUSE_FIELDS; i++) {
		const struct bytes text = error_field(at->db, &at->call_arena,
						      (uint8_t)letters[i]);

		out->fields[i] =
			(struct value){ text.len > 0 ? VALUE_TEXT : VALUE_NULL,
					text };
	}
}

/* `own` is NULL except for after_failed_commit. */
static int report(struct treaty_at *at, const struct cause *error,
		  struct bytes text, uint64_t sent_us, const char *own)
{
	struct value params[CAUSE_FIELDS + 3];
	const struct db_stmt stmt = { .sql = bytes_of(own ? after_failed_commit
							  : after_error),
				      .params = params,
				      .n_params = ARRAY_LEN(params) - !own };
	struct db_result none;
	char age[24];

	memcpy(params, error->fields, sizeof error->fields);
	(void)snprintf(age, sizeof age, "%llue-3",
		       (unsigned long long)(clock_us() - sent_us));
	params[CAUSE_FIELDS] = (struct value){ VALUE_TEXT, bytes_of(age) };
	params[CAUSE_FIELDS + 1] =
		(struct value){ text.len > 0 ? VALUE_TEXT : VALUE_NULL, text };
	params[CAUSE_FIELDS + 2] =
		(struct value){ VALUE_TEXT, bytes_of(own ? own : "") };
	return db_exec(at->db, &stmt, &at->call_arena, &none);
}

bool cause_rewind(struct treaty_at *at, struct cause *out)
{
	const struct local *l = &at->local;
	struct db_result none;
	struct buf sql;

	/* A rollback of the whole transaction would destroy a savepoint that the engine has not seen. */
	if (db_state(at->db) != DB_FAILED ||
	    (l->n_saves == 0 && l->saved_outside) ||
	    !cause_may_be_a_row(db_error(at->db)->sqlstate))
		return false;
	save_error(at, out);
	buf_init(&sql, &at->call_arena.as_mem);
	put_rewind(&sql, l);
	return buf_error(&sql) == OK &&
	       db_exec(at->db,
		       &(struct db_stmt){ .sql = buf_bytes(&sql),
					  .even_failed = true },
		       &at->call_arena, &none) == OK;
}

bool cause_await(struct treaty_at *at, const struct cause *error,
		 const struct at_run *run, struct bytes text, uint64_t sent_us,
		 int *rc)
{
	*rc = report(at, error, text, sent_us, NULL);
	if (*rc == OK && run)
		*rc = probe_again(at, run, text);
	if (*rc == OK)
		*rc = db_command(at->db, "SELECT treaty_at.fail_again()");
	if (db_state(at->db) == DB_GONE ||
	    ends_the_wait(db_error(at->db)->sqlstate))
		return false;
	db_abort(at->db);
	return true;
}

bool cause_await_after_commit(struct treaty_at *at, const char *own,
			      uint64_t sent_us, int *rc)
{
	struct cause error;

	if (db_state(at->db) != DB_IDLE ||
	    !cause_may_be_a_row(db_error(at->db)->sqlstate))
		return true;
	save_error(at, &error);
	*rc = report(at, &error, BYTES(""), sent_us, own);
	return db_state(at->db) != DB_GONE &&
	       !ends_the_wait(db_error(at->db)->sqlstate);
}
