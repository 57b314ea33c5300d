#include "rm-agent/identity/identity.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "base/os/thread.h"
#include "base/wire/capture.h"
#include "base/wire/xa_gid.h"
#include "rm-agent/call.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#define CLAIM_TIMEOUT_MS 1000
#define CLAIM_SOON_MS    100 /* until the coordinator is connected */
/* By then, the coordinator has heard from a predecessor that is still alive. */
#define SETTLE_MS (2 * MSG_CLAIM_EVERY_MS + 1000)
/* An open connection would not notice that its address leads elsewhere now. */
#define RECONNECT_CHECKS 30
/* Longer than a claim lasts, so that one delayed claim does not mark a copy. */
#define RIVAL_CONFIRMED_MS 15000
/* A possible copy yields to its original, if that comes back within this time. */
#define PROBATION_MS 3600000

enum tenure {
	TENURE_HOLDER,
	TENURE_STANDBY,
	TENURE_COPY,    /* another server holds the id, or may */
	TENURE_RENAMED, /* the database has another id now */
};

/* The result of the last check. */
struct sighting {
	struct instance in;
	uint64_t timeline; /* only for XA */
	enum tenure tenure;
	bool reachable;
	bool announced;                /* a claim was tried for .in */
	char other[INSTANCE_TEXT_MAX]; /* COPY: that server; RENAMED: the id */
};

struct identity {
	struct identity_options o;
	enum dialect dialect;
	char *id;
	struct list link;              /* in `published` */
	struct identity *_Atomic next; /* in the chain */
	struct identity *first;        /* of the chain; NULL until started */

	pthread_mutex_t checking; /* one check at a time; guards this group */
	struct lineage lineage;
	uint64_t previous; /* the last instance that held the id */
	uint64_t aliased;  /* the instance whose native id was dealt with */
	uint64_t rival_ms; /* since when claims are refused; 0: they are not */
	bool awaits_restore; /* .lineage only stands in for the rows of a dump */
	_Atomic bool had_capture;
	_Atomic uint64_t n_checks;

	pthread_mutex_t lock; /* for the rest; a check writes under both */
	pthread_cond_t stop;
	struct sighting seen;
	bool alias_denied, stopping, has_thread;
	pthread_t thread;
};

static pthread_mutex_t published_lock = PTHREAD_MUTEX_INITIALIZER;
static struct list published = { &published, &published };

static struct sighting last_sighting(struct identity *id)
{
	struct sighting s;

	pthread_mutex_lock(&id->lock);
	s = id->seen;
	pthread_mutex_unlock(&id->lock);
	return s;
}

static const char *mode_prefix(const struct identity *id)
{
	return id->o.mode == MODE_XA ? XA_PREFIX : "";
}

/* The id as the table has it. Only for a resource without a configured name. */
static const char *stored_id(const struct identity *id)
{
	return id->id + strlen(mode_prefix(id));
}

static void set_tenure(struct sighting *s, enum tenure tenure,
		       const char *other)
{
	s->tenure = tenure;
	(void)snprintf(s->other, sizeof s->other, "%s", other);
}

/* ---- the coordinator ---- */

static int call_coordinator(struct identity *id, const struct msg *m,
			    char text[INSTANCE_TEXT_MAX])
{
	struct call c = { 0 };
	int rc = handle_enter(id->o.t);

	if (rc != OK)
		return rc;
	rc = call_wait(id->o.t, m, CLAIM_TIMEOUT_MS, "claim a database", &c);
	if (rc == OK) {
		(void)snprintf(
			text, INSTANCE_TEXT_MAX, "%.*s", (int)c.reply.text.len,
			c.reply.text.len ? (const char *)c.reply.text.data
					 : "");
		rc = -(int)c.reply.err;
	} else {
		rc = E_UNKNOWN;
	}
	call_fini(&c);
	handle_leave(id->o.t);
	return rc;
}

/* MySQL after a failover: the native id differs from the stored one, and has two uses. Connections
 * to the server's other databases lock this one's rows under it, and branches that agents up to
 * 0.3.0 have stored name it as their resource. */
static bool has_alias(const struct identity *id, const struct instance *in)
{
	return id->dialect == DIALECT_MYSQL && !id->o.name &&
	       strncmp(stored_id(id), in->native, in->server_len - 1) != 0;
}

/* Tells the coordinator that the instance is alive, and learns of a rival. */
static void claim_id(struct identity *id, struct db *db, struct sighting *s)
{
	struct lineage *l = &id->lineage;
	const struct lineage_row *row = lineage_find(l, 0);
	const bool unverified = lineage_is_unverified(l);
	/* Claims omit the OID, or a recreated database would be its own rival. */
	const uint64_t oid_bits = INSTANCE_OID_BITS(&s->in);
	const struct msg m = {
		.type = MSG_CLAIM,
		.resource = bytes_of(id->id),
		.name = bytes_of(s->in.address),
		.client_key = s->in.id ^ oid_bits,
		.first_id = row->named_ms,
		.count = row->since_ms +
			 (unverified && s->in.now_ms <
						  row->since_ms + PROBATION_MS
				  ? PROBATION_MS
				  : 0),
		.holder_age_ms = s->in.now_ms > row->since_ms
					 ? s->in.now_ms - row->since_ms
					 : 0,
		.branch = unverified || row->event == LINEAGE_PRESUMED
				  ? row->predecessor ^ oid_bits
				  : 0,
		.existed = row->since_ms != row->named_ms || row->unsaved,
	};
	char rival[INSTANCE_TEXT_MAX];
	bool lasting = !l->rows[l->n - 1].unsaved;
	int rc = call_coordinator(id, &m, rival);

	s->announced = true;
	if (rc == OK)
		id->rival_ms = 0;
	if (rc != E_CONFLICT && rc != E_STATE)
		return;
	set_tenure(s, TENURE_COPY, rival);
	if (!id->rival_ms)
		id->rival_ms = clock_ms();
	/* After a real failover, stopping the old primary must be enough. */
	for (size_t i = 0; i < l->n && l->rows[i].instance == s->in.id; i++)
		lasting &= l->rows[i].event != LINEAGE_FOLLOWED &&
			   l->rows[i].event != LINEAGE_ADOPTED;
	if (rc == E_CONFLICT && lasting &&
	    clock_ms() - id->rival_ms > RIVAL_CONFIRMED_MS)
		(void)lineage_append(l, db, &s->in, LINEAGE_COPIED, 0, rival);
}

/* The coordinator turns an agent away that offers more than its key allows, so a lock
 * check finds out first. */
static void serve_alias(struct identity *id, const struct instance *in)
{
	char alias[sizeof XA_PREFIX + INSTANCE_TEXT_MAX],
		why[INSTANCE_TEXT_MAX];
	struct msg m = { .type = MSG_LOCK_CHECK };
	int rc;

	(void)snprintf(alias, sizeof alias, "%s%s", mode_prefix(id),
		       in->native);
	m.resource = bytes_of(alias);
	rc = call_coordinator(id, &m, why);
	if (rc != OK && rc != E_DENIED)
		return;
	if (rc == OK) {
		id->aliased = in->id;
		id->o.serve_alias(id->first->o.resource, m.resource);
	} else if (!id->alias_denied) {
		LOG_WARN(
			"the application key does not allow the database's native id",
			LOG_S("resource", id->id), LOG_S("native", alias));
	}
	pthread_mutex_lock(&id->lock);
	id->alias_denied = rc != OK;
	pthread_mutex_unlock(&id->lock);
}

/* ---- checking the server ---- */

/* Whether the rows are those of our database. A table that was emptied on our own
 * server gets the id back. */
static bool has_our_id(const struct identity *id, const struct lineage *l,
		       const struct instance *in)
{
	if (!id->id || id->o.name)
		return true;
	if (l->n > 0)
		return strcmp(l->rows[0].resource, stored_id(id)) == 0;
	return in->id == id->previous || strcmp(in->native, stored_id(id)) == 0;
}

/* Loads the rows, and creates a missing table unless a restore may be about to. */
static int load_lineage(struct identity *id, struct db *db,
			const struct instance *in, struct lineage *l)
{
	/* A migration may have dropped the table since the last check. */
	const bool creates = !id->previous ||
			     (id->previous == in->id && id->lineage.table[0]);
	enum lineage_capture capture = LINEAGE_CAPTURE_NONE;
	int rc = lineage_load(l, db, in, id->o.name, LINEAGE_CREATE_NEVER);

	if (rc == OK && (l->n == 0 || !id->had_capture))
		rc = lineage_find_capture(db, &capture);
	if (rc != OK)
		return rc;
	if (capture != LINEAGE_CAPTURE_NONE)
		id->had_capture = true;
	if (id->awaits_restore && l->n > 0)
		id->lineage.n = 0;
	id->awaits_restore = l->n == 0 && id->had_capture &&
			     capture != LINEAGE_CAPTURE_WHOLE;
	if (id->awaits_restore)
		l->table[0] = '\0';
	else if (!l->table[0] && id->o.may_create && creates)
		rc = lineage_load(l, db, in, id->o.name,
				  LINEAGE_CREATE_UNPUBLISHED);
	return rc;
}

static int read_tenure(struct identity *id, struct db *db, struct sighting *s)
{
	struct lineage *l = mem_alloc(&mem_heap, sizeof *l);
	const char *original = NULL;
	int rc = l ? load_lineage(id, db, &s->in, l) : E_NOMEM;

	if (rc != OK) {
		mem_free(&mem_heap, l);
		return rc;
	}
	/* A table that has been created since gets its first row below. */
	if (l->n > 0 || !l->table[0] || s->in.id != id->previous)
		lineage_keep_unsaved(l, &id->lineage);
	if (!has_our_id(id, l, &s->in)) {
		set_tenure(s, TENURE_RENAMED,
			   l->n ? l->rows[0].resource : s->in.native);
	} else if (s->in.read_only) {
		set_tenure(s, TENURE_STANDBY, "");
		id->lineage = *l;
	} else {
		if (l->n == 0)
			(void)lineage_append(l, db, &s->in, LINEAGE_NAMED, 0,
					     id->id && !id->o.name
						     ? stored_id(id)
						     : s->in.native);
		original = lineage_enter(l, db, &s->in, id->previous);
		set_tenure(s, original ? TENURE_COPY : TENURE_HOLDER,
			   original ? original : "");
		/* Without the connection, the rows must be written again. */
		rc = db_state(db) == DB_IDLE ? OK : E_CLOSED;
		if (rc == OK)
			id->lineage = *l;
	}
	mem_free(&mem_heap, l);
	return rc;
}

static void log_copy(const struct identity *id, const struct sighting *s)
{
	LOG_ERROR("two database servers have one resource id",
		  LOG_S("resource", id->id), LOG_S("refused", s->in.address),
		  LOG_S("original", s->other));
}

enum { CHECK_NEW_CONNECTION = 1, CHECK_URGENT = 2 };

/* Under .checking. Only a new connection can show that the DSN has moved, so on an
 * old one another instance or a standby gives E_AGAIN. */
static int check_on(struct identity *id, struct db *db, unsigned flags)
{
	const bool is_new = flags & CHECK_NEW_CONNECTION,
		   urgent = flags & CHECK_URGENT;
	const struct sighting was = id->seen;
	struct sighting s = { .reachable = true };
	int rc = instance_locate(db, &s.in);

	if (rc == OK && !is_new && (s.in.id != was.in.id || s.in.read_only))
		return E_AGAIN;
	if (rc == OK && id->o.mode == MODE_XA && !s.in.read_only)
		s.timeline = s.in.id == was.in.id && !was.in.read_only
				     ? was.timeline
				     : instance_timeline(db);
	/* A server that does not tell is asked only once per connection. */
	if (rc == OK && id->o.t && !s.in.read_only &&
	    (is_new || was.in.position))
		s.in.position = instance_position(db);
	if (rc == OK)
		rc = read_tenure(id, db, &s);
	if (rc != OK)
		return rc;
	s.announced = !id->o.t || (was.announced && was.in.id == s.in.id &&
				   was.tenure == TENURE_HOLDER);
	if (s.in.id != was.in.id || s.tenure != TENURE_HOLDER)
		id->rival_ms = 0;
	if (s.tenure == TENURE_HOLDER) {
		if (id->previous && id->previous != s.in.id)
			LOG_INFO("the database has restarted or failed over",
				 LOG_S("resource", id->id),
				 LOG_S("server", s.in.address));
		id->previous = s.in.id;
	}
	if (s.tenure == TENURE_HOLDER && id->first && id->o.t &&
	    (urgent || treaty_connected(id->o.t))) {
		claim_id(id, db, &s);
		if (s.tenure == TENURE_HOLDER && id->aliased != s.in.id &&
		    has_alias(id, &s.in))
			serve_alias(id, &s.in);
	}
	if (s.tenure == TENURE_HOLDER && id->rival_ms) /* no answer this time */
		set_tenure(&s, TENURE_COPY, was.other);
	if (id->id && s.tenure == TENURE_COPY && was.tenure != TENURE_COPY)
		log_copy(id, &s);
	pthread_mutex_lock(&id->lock);
	id->seen = s;
	pthread_mutex_unlock(&id->lock);
	return OK;
}

/* Checks on *kept, which it replaces if need be, or (NULL) on a new connection.
 * Callers that wait together share one check. */
static struct sighting check_server(struct identity *id, struct db **kept)
{
	const uint64_t n_checks = id->n_checks;
	struct db *db = kept ? *kept : NULL;
	struct sighting s;

	pthread_mutex_lock(&id->checking);
	if (n_checks == id->n_checks) {
		id->n_checks++;
		if (!db || check_on(id, db, 0) != OK) {
			db_free(db);
			db = NULL;
			if (logins_open(id->o.logins, &db, NULL) != OK ||
			    check_on(id, db,
				     CHECK_NEW_CONNECTION |
					     (kept ? 0 : CHECK_URGENT)) != OK) {
				pthread_mutex_lock(&id->lock);
				id->seen.reachable = false;
				pthread_mutex_unlock(&id->lock);
			}
		}
	}
	s = id->seen;
	pthread_mutex_unlock(&id->checking);
	if (kept)
		*kept = db;
	else
		db_free(db);
	return s;
}

/* False once the identity is stopping. */
static bool pause_watcher(struct identity *id, uint64_t ms)
{
	const struct timespec until = clock_after_ms(ms);
	bool stopping;

	pthread_mutex_lock(&id->lock);
	while (!id->stopping &&
	       pthread_cond_timedwait(&id->stop, &id->lock, &until) == 0)
		;
	stopping = id->stopping;
	pthread_mutex_unlock(&id->lock);
	return !stopping;
}

static void *watch_server(void *arg)
{
	struct identity *id = arg;
	uint64_t pause_ms = 0, served = 0;
	struct db *db = NULL;

	while (!treaty_connected(id->o.t) && pause_watcher(id, CLAIM_SOON_MS))
		;
	for (unsigned n = 1; pause_watcher(id, pause_ms); n++) {
		const struct sighting s = check_server(id, &db);

		/* Inside the handle, so that no resource is freed meanwhile. */
		if (s.tenure == TENURE_RENAMED && id->o.renamed &&
		    served != s.in.id && handle_enter(id->o.t) == OK) {
			served = id->o.renamed(id->o.resource) == OK ? s.in.id
								     : 0;
			handle_leave(id->o.t);
		}
		if (n % RECONNECT_CHECKS == 0) {
			db_free(db);
			db = NULL;
		}
		pause_ms = MSG_CLAIM_EVERY_MS;
	}
	db_free(db);
	return NULL;
}

/* ---- life cycle ---- */

static int fail_identity_query(struct db *db, int rc)
{
	return agent_fail(rc, "asking which database it is: %s",
			  rc == E_NOMEM ? "out of memory"
					: db_error(db)->message);
}

int identity_compare(struct db *app, struct db *own)
{
	struct db *const both[] = { app, own };
	struct instance in[2];
	struct bytes native[2];
	struct arena arena;
	int rc = OK;

	arena_init(&arena, &mem_heap, 0);
	for (size_t i = 0; rc == OK && i < ARRAY_LEN(both); i++) {
		rc = db_identity(both[i], &arena, &native[i]);
		if (rc == OK)
			rc = instance_read(both[i], &in[i]);
		if (rc != OK)
			(void)fail_identity_query(both[i], rc);
	}
	if (rc == OK &&
	    (!bytes_equal(native[0], native[1]) ||
	     (in[0].id != in[1].id && !in[0].read_only && !in[1].read_only)))
		rc = agent_fail(
			E_INVALID,
			".dsn leads to another database than the connection");
	arena_fini(&arena);
	return rc;
}

static int read_first(struct identity *id, struct db *own)
{
	struct bytes stored = { 0 };
	struct arena arena;
	struct buf text;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	if (id->dialect == DIALECT_SQLITE) {
		id->seen.reachable = true;
		rc = db_identity(own, &arena, &stored);
		if (rc == OK)
			rc = instance_read(own, &id->seen.in);
	} else {
		rc = check_on(id, own, CHECK_NEW_CONNECTION);
		stored = bytes_of(id->lineage.n ? id->lineage.rows[0].resource
						: id->seen.in.native);
	}
	buf_init(&text, &arena.as_mem);
	buf_put_text(&text, id->o.name ? id->o.name : mode_prefix(id));
	if (!id->o.name)
		buf_put(&text, stored);
	if (rc == OK && buf_error(&text) == OK)
		id->id = mem_text(&mem_heap, buf_bytes(&text));
	arena_fini(&arena);
	return rc == OK && !id->id ? E_NOMEM : rc;
}

int identity_new(struct identity **out, const struct identity_options *o,
		 struct db *own)
{
	struct identity *id = mem_alloc(&mem_heap, sizeof *id);
	int rc;

	if (!id)
		return agent_fail(E_NOMEM, "out of memory");
	id->o = *o;
	id->had_capture = o->had_capture;
	id->dialect = db_dialect(own);
	list_init(&id->link);
	pthread_mutex_init(&id->checking, NULL);
	pthread_mutex_init(&id->lock, NULL);
	clock_cond_init(&id->stop);
	rc = read_first(id, own);
	if (rc != OK) {
		identity_free(id);
		return fail_identity_query(own, rc);
	}
	if (id->seen.tenure == TENURE_COPY)
		log_copy(id, &id->seen);
	if (id->o.t && id->lineage.n > 0 && id->lineage.rows[0].unsaved &&
	    !id->awaits_restore && !id->o.delegates)
		LOG_WARN(
			"the database's identity cannot be stored",
			LOG_S("resource", id->id),
			LOG_S("remedy",
			      "run `treaty database init DSN` as the database's owner (on logical subscribers first), and grant SELECT and INSERT on " LINEAGE_TABLE));
	*out = id;
	return OK;
}

void *identity_start(struct identity *id, struct identity *first)
{
	const uint64_t instance = last_sighting(id).in.id;
	struct identity *last = NULL;

	pthread_mutex_lock(&id->checking);
	id->first = first ? first : id;
	pthread_mutex_unlock(&id->checking);
	pthread_mutex_lock(&published_lock);
	for (struct identity *i = first; i; last = i, i = i->next)
		if (last_sighting(i).in.id == instance &&
		    strcmp(i->id, id->id) == 0) {
			pthread_mutex_unlock(&published_lock);
			return i->o.resource;
		}
	if (last)
		last->next = id;
	list_append(&published, &id->link);
	/* Without the thread, writes and phase two check on demand. */
	if (id->o.t && !id->o.no_thread && id->dialect != DIALECT_SQLITE) {
		id->has_thread =
			thread_start(&id->thread, watch_server, id) == 0;
	}
	pthread_mutex_unlock(&published_lock);
	return id->o.resource;
}

void identity_stop(struct identity *id)
{
	if (!id)
		return;
	pthread_mutex_lock(&published_lock);
	list_remove(&id->link);
	pthread_mutex_unlock(&published_lock);
	pthread_mutex_lock(&id->lock);
	id->stopping = true;
	pthread_cond_broadcast(&id->stop);
	pthread_mutex_unlock(&id->lock);
	if (id->has_thread)
		pthread_join(id->thread, NULL);
	id->has_thread = false;
}

void identity_free(struct identity *id)
{
	if (!id)
		return;
	pthread_mutex_destroy(&id->checking);
	pthread_mutex_destroy(&id->lock);
	pthread_cond_destroy(&id->stop);
	mem_free(&mem_heap, id->id);
	mem_free(&mem_heap, id);
}

const char *identity_resource_id(const struct identity *id)
{
	return id->id;
}

bool identity_had_capture(const struct identity *id)
{
	return id->had_capture;
}

void *identity_next(const struct identity *id)
{
	const struct identity *next = id ? id->next : NULL;

	return next ? next->o.resource : NULL;
}

/* ---- finding a connection's resource ---- */

/* The identities of an open handle stay published, so `after` is still listed. */
static struct identity *next_published(const struct identity_options *like,
				       struct identity *after)
{
	struct identity *found = NULL;

	pthread_mutex_lock(&published_lock);
	for (struct list *node = after ? after->link.next : published.next;
	     !found && node != &published; node = node->next) {
		struct identity *id = CONTAINER_OF(node, struct identity, link);

		if (id->o.owner == like->owner && id->o.mode == like->mode &&
		    (!like->dsn ||
		     bytes_equal(bytes_of(id->o.name), bytes_of(like->name))))
			found = id;
	}
	pthread_mutex_unlock(&published_lock);
	return found;
}

static void *find_instance(const struct identity_options *like, struct db *db,
			   const struct instance *in, bool check)
{
	/* One configured name can stand for several databases of a MySQL server. */
	const bool whole_server = like->name && in->dialect == DIALECT_MYSQL;

	for (struct identity *id = NULL; (id = next_published(like, id));) {
		struct sighting s = last_sighting(id);

		if (check && id->dialect != DIALECT_SQLITE &&
		    s.in.database == in->database &&
		    (!like->dsn ||
		     logins_same_target(id->o.logins, like->dsn))) {
			logins_add_dsn(id->o.logins, like->dsn);
			s = check_server(id, NULL);
			/* The new resource is listed last, so the loop meets it. */
			if (s.tenure == TENURE_RENAMED && !like->dsn)
				(void)id->o.renamed(id->o.resource);
		}
		if ((whole_server ? s.in.run == in->run : s.in.id == in->id) &&
		    s.tenure != TENURE_RENAMED &&
		    (check || s.tenure != TENURE_COPY)) {
			instance_set_cached(db, s.in.id);
			logins_add_dsn(id->o.logins, like->dsn);
			return id->o.resource;
		}
	}
	return NULL;
}

int identity_find(const struct identity_options *like, struct db *db,
		  void **resource)
{
	struct instance in;
	int rc = instance_read(db, &in);

	if (rc != OK)
		return fail_identity_query(db, rc);
	*resource = find_instance(like, db, &in, false);
	if (!*resource)
		*resource = find_instance(like, db, &in, true);
	return OK;
}

bool identity_is_holder(struct identity *id)
{
	return last_sighting(id).tenure == TENURE_HOLDER;
}

bool identity_is_copy(struct identity *id)
{
	return last_sighting(id).tenure == TENURE_COPY;
}

bool identity_is_standby(struct identity *id)
{
	return last_sighting(id).tenure == TENURE_STANDBY;
}

bool identity_is_reachable(struct identity *id)
{
	return last_sighting(id).reachable;
}

uint64_t identity_version(struct identity *id)
{
	const struct sighting s = last_sighting(id);

	if (!s.reachable || s.tenure == TENURE_STANDBY ||
	    s.tenure == TENURE_RENAMED)
		return 0;
	return s.in.id << 1 | (s.tenure == TENURE_HOLDER);
}

bool identity_is_outdated(struct identity *id, const struct db *db)
{
	return id && instance_cached(db) &&
	       instance_cached(db) != last_sighting(id).in.id;
}

void identity_lock_prefix(struct identity *id, char out[INSTANCE_TEXT_MAX])
{
	const struct instance *in = &id->seen.in;
	const char *whole;
	size_t len;

	out[0] = '\0';
	if (id->dialect != DIALECT_MYSQL)
		return;
	pthread_mutex_lock(&id->lock);
	whole = has_alias(id, in) && !id->alias_denied ? in->native : id->id;
	len = strlen(whole);
	if ((!id->o.name || strcmp(whole, in->native) == 0) &&
	    len > in->name_len) {
		memcpy(out, whole, len - in->name_len);
		out[len - in->name_len] = '\0';
	}
	pthread_mutex_unlock(&id->lock);
}

/* ---- phase one ---- */

int identity_admit(struct identity *id, struct db *app, struct buf *why)
{
	struct sighting s = last_sighting(id);
	struct instance theirs = { .id = 0 };
	int rc = OK;

	if (id->dialect == DIALECT_SQLITE ||
	    (s.tenure == TENURE_HOLDER && s.announced &&
	     s.in.id == instance_cached(app)))
		return OK;
	s = check_server(id, NULL);
	/* Behind a pooler, a connection outlives its instance. */
	if (s.in.id != instance_cached(app))
		rc = instance_read(app, &theirs);
	if (rc != OK) {
		buf_printf(why, "asking which database it is: %s",
			   db_error(app)->message);
		return rc;
	}
	if (s.tenure == TENURE_COPY)
		buf_printf(
			why,
			"refused: the server at %s has the same resource id as the server at %s, %s. If it is a copy, %s; if it has replaced that server, run `treaty database adopt`",
			s.in.address, s.other, id->id,
			id->o.name ? "configure another resource name for it"
				   : "run `treaty database rename` on it");
	else if (s.tenure == TENURE_RENAMED)
		buf_printf(
			why,
			"refused: the resource id of the database at %s has changed from %s to %s; reconnect",
			s.in.address, id->id, s.other);
	else if (s.reachable && s.in.id != instance_cached(app))
		buf_printf(
			why,
			"refused: this connection is not to the server at %s, which holds %s now; reconnect",
			s.in.address, id->id);
	else
		return OK;
	return E_DENIED;
}

struct bytes identity_stamp(struct identity *id, const struct db *app,
			    char out[IDENTITY_STAMP_MAX])
{
	const struct sighting s = last_sighting(id);
	const uint64_t instance = instance_cached(app);
	const bool same = instance == s.in.id;

	(void)snprintf(out, IDENTITY_STAMP_MAX,
		       STAMP_PREFIX "%" PRIx64 ".%" PRIx64 ".%" PRIx64
				    ".%" PRIx64 ".%" PRIx64 ".%" PRIx64
				    ".%" PRIx64 "\"}}",
		       instance, s.in.endpoint, same ? s.in.machine : 0,
		       same ? s.timeline : 0,
		       same && !s.in.read_only ? s.in.now_ms : 0,
		       same ? s.in.position : 0, s.in.oid);
	return bytes_of(out);
}

/* ---- phase two ---- */

/* All zero for the branch of an older agent. */
static struct server_stamp parse_stamp(struct bytes participant)
{
	struct server_stamp stamp = { 0 };
	uint64_t *const fields[] = { &stamp.instance, &stamp.endpoint,
				     &stamp.machine,  &stamp.timeline,
				     &stamp.seen_ms,  &stamp.position,
				     &stamp.oid };
	char text[IDENTITY_STAMP_MAX], *p = text + strlen(STAMP_PREFIX);

	if (!bytes_has_prefix(participant, BYTES(STAMP_PREFIX)))
		return stamp;
	(void)snprintf(text, sizeof text, "%.*s", (int)participant.len,
		       (const char *)participant.data);
	for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
		*fields[i] = strtoull(p, &p, 16);
		p += *p == '.';
	}
	return stamp;
}

bool identity_has_changed(struct identity *id, const struct db *own,
			  struct bytes participant)
{
	const uint64_t instance = parse_stamp(participant).instance;

	return instance != instance_cached(own) ||
	       instance != last_sighting(id).in.id;
}

void *identity_route(struct identity *first, struct bytes participant)
{
	struct identity *holder = NULL;
	uint64_t instance;

	if (!first->next)
		return first->o.resource;
	instance = parse_stamp(participant).instance;
	for (struct identity *id = first; id; id = id->next) {
		const struct sighting s = last_sighting(id);

		if (!s.reachable || s.tenure == TENURE_STANDBY)
			continue;
		if (s.in.id == instance)
			return id->o.resource;
		if (s.tenure == TENURE_HOLDER)
			holder = id;
	}
	return (holder ? holder : first)->o.resource;
}

static void judge_successor(struct identity *id, const struct sighting *s,
			    const struct server_stamp *stamp,
			    struct standing *out)
{
	const struct lineage_row *origin, *own;
	const char *remedy =
		"; connect an agent to that server or, if this one has replaced it, run `treaty database adopt` (after pg_upgrade, give it and an agent the branch's resource)";

	pthread_mutex_lock(&id->checking);
	origin = lineage_find(&id->lineage, stamp->instance);
	own = lineage_find(&id->lineage, s->in.id);
	out->succession =
		s->tenure == TENURE_HOLDER && own
			? lineage_succession(&id->lineage, &s->in, stamp)
			: SUCCESSION_NONE;
	if (out->succession != SUCCESSION_NONE && id->o.t &&
	    stamp->machine != s->in.machine && own->event != LINEAGE_ADOPTED &&
	    s->in.now_ms < own->since_ms + SETTLE_MS) {
		out->succession = out->succession == SUCCESSION_PROVEN
					  ? SUCCESSION_PRESUMED
					  : SUCCESSION_NONE;
		remedy = " yet; it took over seconds ago";
	} else if (stamp->oid != s->in.oid) {
		remedy =
			"; another database has taken the name: give it back to the original, or run `treaty database adopt`";
	}
	(void)snprintf(
		out->why, sizeof out->why,
		"the branch ran on %s%s, and the server at %s is not known to be its successor%s",
		origin ? "the server at " : "another server",
		origin ? origin->address : "", s->in.address, remedy);
	pthread_mutex_unlock(&id->checking);
}

int identity_judge(struct identity *id, struct db *own,
		   struct bytes participant, struct standing *out)
{
	const struct server_stamp stamp = parse_stamp(participant);
	struct sighting s = last_sighting(id);
	struct instance in;
	int rc = OK;

	*out = (struct standing){ .succession = SUCCESSION_PROVEN };
	if (!stamp.instance) {
		if (s.tenure == TENURE_COPY || s.tenure == TENURE_RENAMED) {
			out->succession = SUCCESSION_NONE;
			(void)snprintf(
				out->why, sizeof out->why,
				"the database at %s is a copy; connect an agent to the original",
				s.in.address);
		}
		return OK;
	}
	/* Behind a pooler, a connection outlives its instance. */
	if (instance_cached(own) != stamp.instance || db_facts(own).pooled)
		rc = instance_read(own, &in);
	if (rc != OK || instance_cached(own) == stamp.instance)
		return rc;
	if (id->dialect == DIALECT_SQLITE) {
		*out = (struct standing){
			.succession = SUCCESSION_PRESUMED,
			.why = "the branch ran on another file with this path; connect an agent to that file",
		};
		return OK;
	}
	s = check_server(id, NULL);
	if (!s.reachable || s.in.id != instance_cached(own)) {
		*out = (struct standing){
			.why = "the server has restarted or changed since the branch ran, and the agent could not check it yet",
		};
		return OK;
	}
	out->other_machine = stamp.machine != s.in.machine;
	out->other_timeline = stamp.timeline != s.timeline;
	/* MariaDB's creation times are those of files, which a start script may chown. */
	out->other_catalog =
		id->dialect == DIALECT_MYSQL || stamp.oid != s.in.oid;
	judge_successor(id, &s, &stamp, out);
	return OK;
}
