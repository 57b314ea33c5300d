#include "tc/store/remote/high_water.h"

#include "base/hash.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <unistd.h>

#define HIGH_WATER_MAGIC 0x547254796e656553u /* "TrTyneeS" */

struct high_water {
	const struct mem *mem;
	int fd;
	pthread_mutex_t lock;
	struct high_water_batch last;
};

/* The whole file, in native byte order: it never leaves the machine. */
struct high_water_file {
	uint64_t magic;
	struct high_water_batch last;
	uint64_t checksum;
};

static uint64_t checksum(const struct high_water_batch *t)
{
	return hash_bytes(HIGH_WATER_MAGIC,
			  (struct bytes){ (const uint8_t *)t, sizeof *t });
}

/* An empty file has just been created. */
static int read_file(struct high_water *s, const char *path, struct buf *error)
{
	struct high_water_file file;
	ssize_t n = pread(s->fd, &file, sizeof file, 0);

	if (n == 0)
		return OK;
	if (n == (ssize_t)sizeof file && file.magic == HIGH_WATER_MAGIC &&
	    file.checksum == checksum(&file.last)) {
		s->last = file.last;
		return OK;
	}
	buf_printf(error,
		   "%s: this file records the last batch of the store "
		   "that this node saw, and it is damaged; if you are "
		   "sure that the store has lost nothing, remove the "
		   "file",
		   path);
	return E_CORRUPT;
}

int high_water_open(struct high_water **out, const struct mem *mem,
		    const char *path, struct buf *error)
{
	struct high_water *s = mem_alloc(mem, sizeof *s);
	int rc;

	if (!s)
		return E_NOMEM;
	s->mem = mem;
	(void)pthread_mutex_init(&s->lock, NULL);
	s->fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (s->fd < 0) {
		buf_printf(error, "%s: cannot be opened: %s", path,
			   strerror(errno));
		rc = E_IO;
	} else {
		rc = read_file(s, path, error);
	}
	if (rc != OK) {
		high_water_close(s);
		return rc;
	}
	*out = s;
	return OK;
}

void high_water_close(struct high_water *s)
{
	if (!s)
		return;
	if (s->fd >= 0)
		(void)close(s->fd);
	(void)pthread_mutex_destroy(&s->lock);
	mem_free(s->mem, s);
}

struct high_water_batch high_water_last(struct high_water *s)
{
	struct high_water_batch last = { 0 };

	if (!s)
		return last;
	(void)pthread_mutex_lock(&s->lock);
	last = s->last;
	(void)pthread_mutex_unlock(&s->lock);
	return last;
}

static bool is_later(const struct high_water_batch *a,
		     const struct high_water_batch *b)
{
	return a->epoch > b->epoch ||
	       (a->epoch == b->epoch && a->mark == b->mark &&
		a->batch > b->batch);
}

/* With the lock. */
static int write_mark(struct high_water *s,
		      const struct high_water_batch *batch)
{
	const struct high_water_file file = { HIGH_WATER_MAGIC, *batch,
					      checksum(batch) };

	s->last = *batch;
	return pwrite(s->fd, &file, sizeof file, 0) == (ssize_t)sizeof file
		       ? OK
		       : E_IO;
}

int high_water_raise(struct high_water *s, const struct high_water_batch *batch)
{
	int rc = OK;

	if (!s)
		return OK;
	(void)pthread_mutex_lock(&s->lock);
	if (is_later(batch, &s->last))
		rc = write_mark(s, batch);
	(void)pthread_mutex_unlock(&s->lock);
	return rc;
}

int high_water_reset(struct high_water *s)
{
	const struct high_water_batch none = { 0 };
	int rc;

	if (!s)
		return OK;
	(void)pthread_mutex_lock(&s->lock);
	rc = write_mark(s, &none);
	if (rc == OK && fsync(s->fd) != 0)
		rc = E_IO;
	(void)pthread_mutex_unlock(&s->lock);
	return rc;
}
