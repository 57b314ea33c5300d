#include "rm-agent/listed/list_copy.h"

#include "base/decimal.h"
#include "base/os/clock.h"
#include "base/wire/msg.h"

#include <inttypes.h>
#include <stdio.h>

enum { LIST_VERSION, LIST_STATE, LIST_NAMES };

void list_copy_init(struct list_copy *c)
{
	*c = (struct list_copy){ .state = LIST_ABSENT };
	pthread_mutex_init(&c->lock, NULL);
	buf_init(&c->names, &mem_heap);
}

void list_copy_fini(struct list_copy *c)
{
	buf_fini(&c->names);
	pthread_mutex_destroy(&c->lock);
}

static enum list_state state_of_row(const struct db_result *r)
{
	struct bytes state;

	if (r->n_rows != 1 || db_value(r, 0, LIST_NAMES).data.len == 0)
		return LIST_ABSENT;
	state = db_value(r, 0, LIST_STATE).data;
	if (bytes_equal(state, BYTES(LISTED_ENFORCED)))
		return LIST_ENFORCED;
	return bytes_equal(state, BYTES(LISTED_PENDING)) ? LIST_PENDING
							 : LIST_CHANGING;
}

int list_copy_read(struct list_copy *c, struct db *db)
{
	const struct db_stmt stmt = {
		.sql = BYTES("SELECT version, state, names FROM " LISTED_TABLE
			     " WHERE id = 1 LIMIT 1")
	};
	const uint64_t sent_ms = clock_ms();
	struct db_result r = { 0 };
	struct arena arena;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	rc = db_exec(db, &stmt, &arena, &r);
	if (rc != OK && (db_table_is_missing(db_error(db)) ||
			 db_error(db)->class == DB_PERMISSION)) {
		r.n_rows = 0;
		rc = OK;
	}
	pthread_mutex_lock(&c->lock);
	if (rc == OK && sent_ms >= c->read_ms) {
		c->read_ms = sent_ms;
		c->state = state_of_row(&r);
		buf_clear(&c->names);
		if (c->state != LIST_ABSENT) {
			c->version = decimal_prefix(
				db_value(&r, 0, LIST_VERSION).data);
			buf_put(&c->names, db_value(&r, 0, LIST_NAMES).data);
		}
		if (buf_error(&c->names) != OK)
			c->state = LIST_CHANGING;
	}
	pthread_mutex_unlock(&c->lock);
	arena_fini(&arena);
	return rc;
}

bool list_copy_is_old(struct list_copy *c)
{
	bool is_old;

	pthread_mutex_lock(&c->lock);
	is_old = c->state != LIST_ABSENT &&
		 clock_ms() - c->read_ms >= LIST_COPY_REFRESH_MS;
	pthread_mutex_unlock(&c->lock);
	return is_old;
}

bool list_copy_is_unreported(struct list_copy *c, struct treaty *t)
{
	const uint64_t welcome = agent_welcomes(t);
	bool is_due;

	pthread_mutex_lock(&c->lock);
	is_due = welcome != 0 && c->state >= LIST_PENDING &&
		 (c->answered_version != c->version ||
		  c->answered_welcome != welcome);
	pthread_mutex_unlock(&c->lock);
	return is_due;
}

/* A higher `version` than the row's means that the database was restored, or has failed over to a
 * replica that lagged. Proxies go by the row, so its list must replace treatyd's. */
static int store_answer(struct db *db, uint64_t was, uint64_t version,
			bool is_enforced)
{
	char sql[200];
	int rc;

	(void)snprintf(sql, sizeof sql,
		       "UPDATE " LISTED_TABLE " SET version = %" PRIu64
		       ", state = '%s' WHERE id = 1 AND version = %" PRIu64
		       " AND state <> '" LISTED_CHANGING "'",
		       version, is_enforced ? LISTED_ENFORCED : LISTED_PENDING,
		       was);
	rc = db_command(db, sql);
	return rc == OK ? OK
			: agent_fail(rc, "updating " LISTED_TABLE ": %s",
				     db_error(db)->message);
}

int list_copy_report(struct list_copy *c, struct db *db, struct treaty *t,
		     const char *database, const char *const *resources)
{
	const uint64_t welcome = agent_welcomes(t);
	struct msg report = { .type = MSG_WAITERS, .name = bytes_of(database) };
	bool is_confirmed = true, is_answered;
	enum list_state state;
	struct arena arena;
	uint64_t next;
	int rc = OK;

	arena_init(&arena, &mem_heap, 0);
	pthread_mutex_lock(&c->lock);
	state = c->state;
	next = report.count = c->version;
	report.input = arena_bytes(&arena, buf_bytes(&c->names));
	pthread_mutex_unlock(&c->lock);
	is_answered =
		welcome != 0 && state >= LIST_PENDING && report.input.data;
	for (; is_answered && *resources; resources++) {
		struct msg reply = { .type = MSG_REPLY };

		report.resource = bytes_of(*resources);
		rc = agent_ask_detector(t, &report, &arena, &reply);
		is_answered = rc == OK || rc == E_STATE;
		is_confirmed &= reply.count == report.count && reply.existed;
		if (reply.count > next)
			next = reply.count + 1;
	}
	arena_fini(&arena);
	if (!is_answered)
		return OK;
	pthread_mutex_lock(&c->lock);
	c->answered_version = report.count;
	c->answered_welcome = welcome;
	c->is_confirmed = is_confirmed;
	pthread_mutex_unlock(&c->lock);
	rc = OK;
	if (is_confirmed != (state == LIST_ENFORCED) || next != report.count) {
		rc = store_answer(db, report.count, next, is_confirmed);
		if (rc == OK && list_copy_read(c, db) != OK)
			rc = agent_fail(E_IO, "reading " LISTED_TABLE ": %s",
					db_error(db)->message);
	}
	return rc;
}

uint64_t list_copy_get(struct list_copy *c, struct treaty *t,
		       struct arena *arena, struct bytes *names)
{
	const uint64_t welcome = agent_welcomes(t);
	uint64_t until_ms = 0;
	bool is_answered;

	pthread_mutex_lock(&c->lock);
	is_answered = c->answered_version == c->version;
	/* Without a connection, the last treatyd that has answered anybody counts. */
	if (c->state == LIST_ENFORCED &&
	    (welcome == 0 ? !is_answered || c->is_confirmed
			  : is_answered && c->is_confirmed &&
				    c->answered_welcome == welcome)) {
		*names = arena_bytes(arena, buf_bytes(&c->names));
		until_ms = names->data ? c->read_ms + LISTED_VALID_MS : 0;
	}
	pthread_mutex_unlock(&c->lock);
	return until_ms;
}
