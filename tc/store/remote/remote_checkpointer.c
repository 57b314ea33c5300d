#include "tc/store/remote/remote_columns.h"

#include "base/log.h"
#include "tc/store/remote/store_remote.h"

#define PAUSE_MS       200
#define COMPLAIN_EVERY 300 /* tries: a minute */

/* ---- the transaction ---- */

static void count_moved(struct far_mover *m, const struct far_columns *f,
			uint64_t gone)
{
	m->n_archive += f->c[END_GTX].n;
	m->n_history += f->c[LINE_GTX].n + f->stories;
	m->n_audit += f->c[AUDIT_ID].n;
	m->n_history -= gone < m->n_history ? gone : m->n_history;
}

/* What one transaction does. Each statement has arguments of its own. */
struct moving {
	struct far_statement s[ROW_TABLES + 8];
	struct far_args args[ROW_TABLES + 8];
	size_t n;
};

static struct far_args *say(struct moving *w, const char *sql)
{
	REQUIRE(w->n < ARRAY_LEN(w->s));
	w->s[w->n] =
		(struct far_statement){ .sql = sql, .args = &w->args[w->n] };
	return &w->args[w->n++];
}

static void say_columns(struct moving *w, const char *sql,
			struct far_column *first, int n)
{
	struct far_args *args = first->n > 0 ? say(w, sql) : NULL;

	for (int i = 0; args && i < n; i++)
		farargs_column(args, &first[i]);
}

static void say_gone(struct moving *w, const char *sql, uint64_t table,
		     struct far_column *ids)
{
	struct far_args *args = ids->n > 0 ? say(w, sql) : NULL;

	if (!args)
		return;
	farargs_number(args, table);
	farargs_column(args, ids);
}

/* The oldest attempts go first, then what is oldest. */
static void say_trim(const struct far_mover *m, struct moving *w,
		     const char *sql, struct far_column *gtx)
{
	struct far_args *args = say(w, sql);

	farargs_column(args, gtx);
	farargs_number(args, m->options->history_per_gtx_max);
	farargs_number(args, HISTORY_SENT);
	farargs_number(args, HISTORY_BUSY);
	farargs_number(args, HISTORY_FAILED);
}

/* A session that was given up may have gone on, and moved them after all. Then these
 * turns are not there any more. */
static bool is_moved(struct far_mover *m)
{
	struct far_args args = { 0 };
	struct far_statement s = { .sql = m->link.place->kind->sql->turns,
				   .args = &args };
	bool moved = false;

	farargs_number(&args, m->moved);
	farargs_number(&args, 1);
	if (farlink_run(&m->link, "looking for its turns", &s, 1) == OK) {
		moved = s.result.n == 0 ||
			far_number(&s.result, 0, 0) > m->behind->last_turn;
		m->link.why = FAR_FENCED;
	}
	farstatements_clear(&s, 1);
	return moved;
}

/* `last`: then the tables have the whole window, and its turns go. */
static int write_columns(struct far_mover *m, struct far_columns *f, bool last)
{
	const struct far_sql *sql = m->link.place->kind->sql;
	uint64_t reached = last ? m->behind->last_turn : m->moved;
	struct far_column *c = f->c;
	struct moving w = { .n = 0 };
	struct far_args *args = say(&w, sql->fence);
	size_t trimmed = 0;
	int rc;

	farargs_number(args, m->epoch);
	farargs_number(args, m->behind->last_turn);
	farargs_number(args, m->audit);
	farargs_number(args, reached);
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
	farargs_number(args, reached);
	farargs_number(args, m->moved);
	rc = farlink_run(&m->link, "moving turns into its tables", w.s, w.n);
	m->counted = m->counted && rc == OK;
	if (rc == OK)
		count_moved(m, f,
			    trimmed > 0 ? w.s[trimmed].result.changed : 0);
	farstatements_clear(w.s, w.n);
	return rc;
}

static int write_window(struct far_mover *m)
{
	const struct list *end = &m->behind->entries;
	struct far_columns f;
	struct list *next;
	int rc;

	(void)pthread_mutex_lock(&m->lock);
	rc = window_look(m->behind);
	(void)pthread_mutex_unlock(&m->lock);
	if (rc != OK)
		return rc;
	next = end->next;
	do {
		rc = farcolumns_init(&f, m, &next);
		if (rc == OK)
			rc = write_columns(m, &f, next == end);
		farcolumns_fini(&f);
	} while (rc == OK && next != end);
	if (rc != OK && m->link.why == FAR_FENCED && is_moved(m))
		rc = OK;
	return rc;
}

/* With the lock. Who comes from now on finds in the tables what was written. */
static void wait_for_readers(struct far_mover *m)
{
	int before = m->side;

	m->side = !before;
	while (m->holds[before] > 0 && !m->stop)
		(void)pthread_cond_wait(&m->work, &m->lock);
}

/* After trouble: a session that was given up may be moving them yet, for as long as a
 * slow network or replica takes. To send them all again beside it would take even longer,
 * so that has to end first. */
static int write_again(struct far_mover *m)
{
	struct far_args epoch = { 0 };
	struct far_statement s = { .sql = m->link.place->kind->sql->sweep,
				   .args = &epoch };
	bool moved;
	int rc;

	farargs_number(&epoch, m->epoch);
	rc = farlink_run(&m->link, "waiting for an earlier session", &s, 1);
	farstatements_clear(&s, 1);
	if (rc != OK)
		return rc;
	moved = is_moved(m);
	m->link.why = FAR_OTHER;
	return moved ? OK : write_window(m);
}

static int move(struct far_mover *m)
{
	int rc = OK;

	if (m->behind->last_turn > m->moved) {
		rc = m->counted ? write_window(m) : write_again(m);
		if (rc == OK)
			m->moved = m->behind->last_turn;
	}
	if (rc == OK && !list_empty(&m->behind->batches)) {
		(void)pthread_mutex_lock(&m->lock);
		wait_for_readers(m);
		window_clear(m->behind);
		(void)pthread_mutex_unlock(&m->lock);
	}
	return rc == OK ? farmover_prune(m) : rc;
}

/* ---- the thread ---- */

/* False: the epoch is over, or the process ends. The writer tells that. */
static bool move_all(struct far_mover *m)
{
	uint64_t tries = 0;
	int rc;

	while ((rc = move(m)) != OK) {
		if (m->link.why == FAR_FENCED ||
		    farlink_rest(&m->link, PAUSE_MS))
			return false;
		if (tries++ % COMPLAIN_EVERY == 0)
			LOG_WARN("the store's tables lag behind; trying again",
				 LOG_S("error",
				       rc == E_NOMEM
					       ? "out of memory"
					       : farlink_error(&m->link)));
	}
	return true;
}

static void *run(void *arg)
{
	struct far_mover *m = arg;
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

int farmover_hold(struct far_mover *m)
{
	int side;

	(void)pthread_mutex_lock(&m->lock);
	side = m->side;
	m->holds[side]++;
	(void)pthread_mutex_unlock(&m->lock);
	return side;
}

void farmover_release(struct far_mover *m, int side)
{
	(void)pthread_mutex_lock(&m->lock);
	m->holds[side]--;
	(void)pthread_cond_signal(&m->work);
	(void)pthread_mutex_unlock(&m->lock);
}

bool farmover_hand_over(struct far_mover *m, uint64_t wall_ms)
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

int farmover_init(struct far_mover *m, const struct far_place *place,
		  int stop_fd, const struct store_far_options *options)
{
	*m = (struct far_mover){ .options = options };
	farlink_init(&m->link, place, stop_fd);
	m->ahead = &m->windows[0];
	m->behind = &m->windows[1];
	(void)pthread_mutex_init(&m->lock, NULL);
	(void)pthread_cond_init(&m->work, NULL);
	if (window_init(m->ahead, place->mem) != OK ||
	    window_init(m->behind, place->mem) != OK)
		return E_NOMEM;
	return OK;
}

int farmover_start(struct far_mover *m, uint64_t epoch, uint64_t moved)
{
	m->epoch = epoch;
	m->moved = moved;
	m->started = pthread_create(&m->thread, NULL, run, m) == 0;
	return m->started ? OK : E_NOMEM;
}

void farmover_fini(struct far_mover *m)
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
	farlink_fini(&m->link);
	(void)pthread_cond_destroy(&m->work);
	(void)pthread_mutex_destroy(&m->lock);
	*m = (struct far_mover){ 0 };
}
