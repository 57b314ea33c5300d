#include "tc/store/remote/remote_columns.h"

#include "base/log.h"
#include "tc/store/remote/store_remote.h"

#define PAUSE_MS       200
#define COMPLAIN_EVERY 300 /* tries: a minute */

/* ---- the transaction ---- */

static void count_written(struct remote_checkpointer *m,
			  const struct remote_columns *f, uint64_t gone)
{
	m->n_archive += f->c[END_GTX].n;
	m->n_history += f->c[LINE_GTX].n + f->stories;
	m->n_audit += f->c[AUDIT_ID].n;
	m->n_history -= gone < m->n_history ? gone : m->n_history;
}

/* What one transaction does. Each statement has arguments of its own. */
struct checkpoint_sql {
	struct remote_statement s[ROW_TABLES + 8];
	struct remote_args args[ROW_TABLES + 8];
	size_t n;
};

static struct remote_args *say(struct checkpoint_sql *w, const char *sql)
{
	REQUIRE(w->n < ARRAY_LEN(w->s));
	w->s[w->n] =
		(struct remote_statement){ .sql = sql, .args = &w->args[w->n] };
	return &w->args[w->n++];
}

static void say_columns(struct checkpoint_sql *w, const char *sql,
			struct remote_column *first, int n)
{
	struct remote_args *args = first->n > 0 ? say(w, sql) : NULL;

	for (int i = 0; args && i < n; i++)
		remote_args_column(args, &first[i]);
}

static void say_gone(struct checkpoint_sql *w, const char *sql, uint64_t table,
		     struct remote_column *ids)
{
	struct remote_args *args = ids->n > 0 ? say(w, sql) : NULL;

	if (!args)
		return;
	remote_args_number(args, table);
	remote_args_column(args, ids);
}

/* The oldest attempts go first, then what is oldest. */
static void say_trim(const struct remote_checkpointer *m,
		     struct checkpoint_sql *w, const char *sql,
		     struct remote_column *gtx)
{
	struct remote_args *args = say(w, sql);

	remote_args_column(args, gtx);
	remote_args_number(args, m->options->history_per_gtx_max);
	remote_args_number(args, HISTORY_SENT);
	remote_args_number(args, HISTORY_BUSY);
	remote_args_number(args, HISTORY_FAILED);
}

/* A session that was given up may have gone on, and moved them after all. Then these
 * turns are not there any more. */
static bool is_checkpointed(struct remote_checkpointer *m)
{
	struct remote_args args = { 0 };
	struct remote_statement s = { .sql = m->link.place->kind->sql->batches,
				      .args = &args };
	bool checkpointed = false;

	remote_args_number(&args, m->checkpointed);
	remote_args_number(&args, 1);
	if (remote_link_run(&m->link, "looking for its turns", &s, 1) == OK) {
		checkpointed =
			s.result.n == 0 ||
			remote_number(&s.result, 0, 0) > m->behind->last_batch;
		m->link.why = REMOTE_FENCED;
	}
	remote_statements_clear(&s, 1);
	return checkpointed;
}

/* `last`: then the tables have the whole window, and its turns go. */
static int write_columns(struct remote_checkpointer *m,
			 struct remote_columns *f, bool last)
{
	const struct remote_sql *sql = m->link.place->kind->sql;
	uint64_t reached = last ? m->behind->last_batch : m->checkpointed;
	struct remote_column *c = f->c;
	struct checkpoint_sql w = { .n = 0 };
	struct remote_args *args = say(&w, sql->fence);
	size_t trimmed = 0;
	int rc;

	remote_args_number(args, m->epoch);
	remote_args_number(args, m->behind->last_batch);
	remote_args_number(args, m->audit);
	remote_args_number(args, reached);
	for (int i = 0; i < ROW_TABLES; i++)
		say_gone(&w, sql->gone, (uint64_t)i, &c[GONE + i]);
	say_columns(&w, sql->put_rows, &c[PUT_TABLE], 8);
	say_columns(&w, sql->put_archive, &c[END_GTX], 14);
	say_columns(&w, sql->put_history, &c[LINE_GTX], 4);
	say_columns(&w, sql->put_audits, &c[AUDIT_ID], 9);
	say_columns(&w, sql->put_long, &c[LONG_TABLE], 4);
	if (c[LINE_GTX].n > 0) {
		trimmed = w.n;
		say_trim(m, &w, sql->trim, &c[LINE_GTX]);
	}
	args = say(&w, sql->forget);
	remote_args_number(args, reached);
	remote_args_number(args, m->checkpointed);
	rc = remote_link_run(&m->link, "moving turns into its tables", w.s,
			     w.n);
	m->counted = m->counted && rc == OK;
	if (rc == OK)
		count_written(m, f,
			      trimmed > 0 ? w.s[trimmed].result.changed : 0);
	remote_statements_clear(w.s, w.n);
	return rc;
}

static int write_window(struct remote_checkpointer *m)
{
	const struct list *end = &m->behind->entries;
	struct remote_columns f;
	struct list *next;
	int rc;

	(void)pthread_mutex_lock(&m->lock);
	rc = window_look(m->behind);
	(void)pthread_mutex_unlock(&m->lock);
	if (rc != OK)
		return rc;
	next = end->next;
	do {
		rc = remote_columns_init(&f, m, &next);
		if (rc == OK)
			rc = write_columns(m, &f, next == end);
		remote_columns_fini(&f);
	} while (rc == OK && next != end);
	if (rc != OK && m->link.why == REMOTE_FENCED && is_checkpointed(m))
		rc = OK;
	return rc;
}

/* With the lock. Who comes from now on finds in the tables what was written. */
static void wait_for_readers(struct remote_checkpointer *m)
{
	int before = m->side;

	m->side = !before;
	while (m->holds[before] > 0 && !m->stop)
		(void)pthread_cond_wait(&m->work, &m->lock);
}

/* After trouble: a session that was given up may be moving them yet, for as long as a
 * slow network or replica takes. To send them all again beside it would take even longer,
 * so that has to end first. */
static int write_again(struct remote_checkpointer *m)
{
	struct remote_args epoch = { 0 };
	struct remote_statement s = { .sql = m->link.place->kind->sql->sweep,
				      .args = &epoch };
	bool checkpointed;
	int rc;

	remote_args_number(&epoch, m->epoch);
	rc = remote_link_run(&m->link, "waiting for an earlier session", &s, 1);
	remote_statements_clear(&s, 1);
	if (rc != OK)
		return rc;
	checkpointed = is_checkpointed(m);
	m->link.why = REMOTE_OTHER;
	return checkpointed ? OK : write_window(m);
}

static int move(struct remote_checkpointer *m)
{
	int rc = OK;

	if (m->behind->last_batch > m->checkpointed) {
		rc = m->counted ? write_window(m) : write_again(m);
		if (rc == OK)
			m->checkpointed = m->behind->last_batch;
	}
	if (rc == OK && !list_empty(&m->behind->batches)) {
		(void)pthread_mutex_lock(&m->lock);
		wait_for_readers(m);
		window_clear(m->behind);
		(void)pthread_mutex_unlock(&m->lock);
	}
	return rc == OK ? remote_checkpointer_prune(m) : rc;
}

/* ---- the thread ---- */

/* False: the epoch is over, or the process ends. The writer tells that. */
static bool move_all(struct remote_checkpointer *m)
{
	uint64_t tries = 0;
	int rc;

	while ((rc = move(m)) != OK) {
		if (m->link.why == REMOTE_FENCED ||
		    remote_link_rest(&m->link, PAUSE_MS))
			return false;
		if (tries++ % COMPLAIN_EVERY == 0)
			LOG_WARN("the store's tables lag behind; trying again",
				 LOG_S("error",
				       rc == E_NOMEM
					       ? "out of memory"
					       : remote_link_error(&m->link)));
	}
	return true;
}

static void *run(void *arg)
{
	struct remote_checkpointer *m = arg;
	bool go_on = true;

	(void)pthread_mutex_lock(&m->lock);
	while (!m->stop && go_on) {
		if (!atomic_load(&m->busy)) {
			(void)pthread_cond_wait(&m->work, &m->lock);
			continue;
		}
		(void)pthread_mutex_unlock(&m->lock);
		go_on = move_all(m);
		(void)pthread_mutex_lock(&m->lock);
		if (go_on)
			atomic_store(&m->busy, false);
	}
	(void)pthread_mutex_unlock(&m->lock);
	return NULL;
}

int remote_checkpointer_hold(struct remote_checkpointer *m)
{
	int side;

	(void)pthread_mutex_lock(&m->lock);
	side = m->side;
	m->holds[side]++;
	(void)pthread_mutex_unlock(&m->lock);
	return side;
}

void remote_checkpointer_release(struct remote_checkpointer *m, int side)
{
	(void)pthread_mutex_lock(&m->lock);
	m->holds[side]--;
	(void)pthread_cond_signal(&m->work);
	(void)pthread_mutex_unlock(&m->lock);
}

bool remote_checkpointer_hand_over(struct remote_checkpointer *m,
				   uint64_t wall_ms)
{
	struct window *full = m->ahead;

	if (atomic_load(&m->busy))
		return false;
	(void)pthread_mutex_lock(&m->lock);
	m->ahead = m->behind;
	m->behind = full;
	m->wall_ms = wall_ms;
	atomic_store(&m->busy, true);
	(void)pthread_cond_signal(&m->work);
	(void)pthread_mutex_unlock(&m->lock);
	return true;
}

int remote_checkpointer_init(struct remote_checkpointer *m,
			     const struct remote_place *place, int stop_fd,
			     const struct store_remote_options *options)
{
	*m = (struct remote_checkpointer){ .options = options };
	remote_link_init(&m->link, place, stop_fd);
	m->ahead = &m->windows[0];
	m->behind = &m->windows[1];
	(void)pthread_mutex_init(&m->lock, NULL);
	(void)pthread_cond_init(&m->work, NULL);
	if (window_init(m->ahead, place->mem) != OK ||
	    window_init(m->behind, place->mem) != OK)
		return E_NOMEM;
	return OK;
}

int remote_checkpointer_start(struct remote_checkpointer *m, uint64_t epoch,
			      uint64_t checkpointed)
{
	m->epoch = epoch;
	m->checkpointed = checkpointed;
	m->started = pthread_create(&m->thread, NULL, run, m) == 0;
	return m->started ? OK : E_NOMEM;
}

void remote_checkpointer_fini(struct remote_checkpointer *m)
{
	if (!m->options)
		return;
	if (m->started) {
		(void)pthread_mutex_lock(&m->lock);
		m->stop = true;
		(void)pthread_cond_signal(&m->work);
		(void)pthread_mutex_unlock(&m->lock);
		(void)pthread_join(m->thread, NULL);
	}
	window_fini(m->ahead);
	window_fini(m->behind);
	remote_link_fini(&m->link);
	(void)pthread_cond_destroy(&m->work);
	(void)pthread_mutex_destroy(&m->lock);
	*m = (struct remote_checkpointer){ 0 };
}
