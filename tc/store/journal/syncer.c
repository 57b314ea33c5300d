#include "tc/store/journal/syncer.h"

#include <errno.h>
#include <unistd.h>

#include <sys/eventfd.h>

static void *run(void *arg)
{
	struct syncer *s = arg;
	int rc;

	(void)pthread_mutex_lock(&s->lock);
	while (s->state != SYNCER_STOP) {
		if (s->state == SYNCER_IDLE) {
			(void)pthread_cond_wait(&s->changed, &s->lock);
			continue;
		}
		(void)pthread_mutex_unlock(&s->lock);
		rc = journal_sync(s->journal);
		(void)pthread_mutex_lock(&s->lock);
		s->rc = rc;
		s->state = SYNCER_IDLE;
		(void)pthread_cond_signal(&s->changed);
		(void)eventfd_write(s->fd, 1);
	}
	(void)pthread_mutex_unlock(&s->lock);
	return NULL;
}

int syncer_start(struct syncer *s, struct journal *j)
{
	int rc;

	*s = (struct syncer){ .journal = j,
			      .fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK) };
	if (s->fd < 0)
		return errno;
	(void)pthread_mutex_init(&s->lock, NULL);
	(void)pthread_cond_init(&s->changed, NULL);
	rc = pthread_create(&s->thread, NULL, run, s);
	if (rc != 0) {
		(void)close(s->fd);
		s->fd = -1;
	}
	return rc;
}

static void tell(struct syncer *s, enum syncer_state state)
{
	(void)pthread_mutex_lock(&s->lock);
	s->state = state;
	(void)pthread_cond_signal(&s->changed);
	(void)pthread_mutex_unlock(&s->lock);
}

void syncer_stop(struct syncer *s)
{
	if (s->fd < 0)
		return;
	REQUIRE(!s->pending);
	tell(s, SYNCER_STOP);
	(void)pthread_join(s->thread, NULL);
	(void)pthread_cond_destroy(&s->changed);
	(void)pthread_mutex_destroy(&s->lock);
	(void)close(s->fd);
	s->fd = -1;
}

void syncer_begin(struct syncer *s)
{
	REQUIRE(!s->pending);
	s->pending = true;
	tell(s, SYNCER_WORK);
}

int syncer_end(struct syncer *s)
{
	eventfd_t n;
	int rc;

	REQUIRE(s->pending);
	(void)pthread_mutex_lock(&s->lock);
	while (s->state == SYNCER_WORK)
		(void)pthread_cond_wait(&s->changed, &s->lock);
	rc = s->rc;
	(void)pthread_mutex_unlock(&s->lock);
	(void)eventfd_read(s->fd, &n);
	s->pending = false;
	return rc;
}
