#include "base/log.h"
#include "base/os/thread.h"
#include "brokers/consume/consumer.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

/* Opens and closes a consumer, and validates its options. */

static const struct source_kind *const kinds[] = { &redis_source,
						   &kafka_source };

/* ---- errors and logging ---- */

static thread_local char last_error[1024];
static void (*user_log)(void *ctx, const char *line, size_t len);

const char *treaty_consume_error(void)
{
	return last_error;
}

static int PRINTF_LIKE(2, 3) set_last_error(int err, const char *fmt, ...)
{
	va_list args;

	va_start(args, fmt);
	(void)vsnprintf(last_error, sizeof last_error, fmt, args);
	va_end(args);
	return err;
}

static void forward_log_line(void *ctx, struct bytes line)
{
	user_log(ctx, (const char *)line.data, line.len);
}

void treaty_consume_set_log(void (*log)(void *ctx, const char *line,
					size_t len),
			    void *ctx, enum treaty_log_level from)
{
	user_log = log;
	log_set_sink(log ? forward_log_line : NULL, ctx);
	log_set_level((enum log_level)from);
}

/* ---- opening ---- */

static bool is_valid_name(const char *name)
{
	size_t n = 0;

	while (name && name[n] > ' ' && name[n] < 0x7f)
		n++;
	return n > 0 && n <= 123 && name[n] == '\0';
}

static int check_options(struct treaty *t,
			 const struct treaty_consume_options *o)
{
	if (!t || !o || o->size < sizeof *o)
		return set_last_error(E_INVALID,
				      "consume: there is no handle, or the "
				      "size of the options is not set");
	if (!is_valid_name(o->name))
		return set_last_error(E_INVALID,
				      "consume: the name must be 1 to 123 "
				      "visible ASCII letters");
	if (!o->from || !o->on_event)
		return set_last_error(
			E_INVALID,
			"consumer %s: from and on_event must be given",
			o->name);
	if (o->n_schedule > 0 && !o->schedule_ms)
		return set_last_error(E_INVALID,
				      "consumer %s: n_schedule without a "
				      "schedule_ms",
				      o->name);
	return OK;
}

/* Copies a string or NULL into the arena. Clears *ok if out of memory. */
static const char *copy_option_text(struct treaty_consume *c, const char *text,
				    bool *ok)
{
	const char *copy = text ? arena_text(&c->arena, bytes_of(text)) : NULL;

	*ok = *ok && (copy || !text);
	return copy;
}

static bool copy_schedule(struct treaty_consume *c)
{
	static const uint64_t default_schedule[] = { 60000, 600000, 3600000 };
	struct treaty_consume_options *o = &c->o;
	uint64_t *copy;

	if (!o->schedule_ms) {
		o->schedule_ms = default_schedule;
		o->n_schedule = ARRAY_LEN(default_schedule);
	}
	copy = arena_array(&c->arena, o->n_schedule + 1, sizeof *copy);
	if (copy)
		memcpy(copy, o->schedule_ms, o->n_schedule * sizeof *copy);
	o->schedule_ms = copy;
	return copy != NULL;
}

static bool copy_properties(struct treaty_consume *c)
{
	const char *const *from = c->o.properties;
	const char **copy;
	size_t n = 0;
	bool ok = true;

	while (from && from[n])
		n++;
	copy = arena_array(&c->arena, n + 1, sizeof *copy);
	for (size_t i = 0; copy && i < n; i++)
		copy[i] = copy_option_text(c, from[i], &ok);
	c->config.properties = copy;
	return copy && ok;
}

static int copy_options(struct treaty_consume *c)
{
	struct treaty_consume_options *o = &c->o;
	char host[256] = "";
	bool ok = true;

	(void)gethostname(host, sizeof host - 1);
	o->name = copy_option_text(c, o->name, &ok);
	o->barrier_table = copy_option_text(c, o->barrier_table, &ok);
	if (o->attempts_max == 0)
		o->attempts_max = 10;
	if (o->pause_first_ms == 0)
		o->pause_first_ms = 100;
	if (o->pause_max_ms == 0)
		o->pause_max_ms = 10000;
	c->config = (struct source_config){
		.group = o->name,
		.user = copy_option_text(c, o->user, &ok),
		.password = copy_option_text(c, o->password, &ok),
		.member =
			copy_option_text(c, o->member ? o->member : host, &ok),
		.database = o->database,
		.takeover_ms = o->takeover_ms ? o->takeover_ms : 60000,
		.strict_order = o->attempts_max == TREATY_CONSUME_FOR_EVER,
		.health = &c->health,
	};
	ok = copy_schedule(c) && ok;
	return copy_properties(c) && ok
		       ? OK
		       : set_last_error(E_NOMEM, "consume: out of memory");
}

/* SCHEME://SERVERS/STREAM */
static int parse_source_url(struct treaty_consume *c)
{
	const char *from = c->o.from, *rest = strstr(from, "://");
	const char *slash = rest ? strchr(rest + 3, '/') : NULL;

	for (size_t i = 0; slash && i < ARRAY_LEN(kinds); i++)
		if (bytes_equal(bytes_of(kinds[i]->scheme),
				(struct bytes){ (const uint8_t *)from,
						(size_t)(rest - from) }))
			c->kind = kinds[i];
	c->config.tls = strncmp(from, "rediss://", 9) == 0;
	if (c->config.tls)
		c->kind = &redis_source;
	if (!slash || !c->kind || slash == rest + 3 || !slash[1])
		return set_last_error(E_INVALID,
				      "consumer %s: \"%.200s\" is not "
				      "redis://HOST:PORT/STREAM or "
				      "kafka://HOST:PORT/TOPIC",
				      c->o.name, from);
	c->config.servers = arena_text(
		&c->arena, (struct bytes){ (const uint8_t *)rest + 3,
					   (size_t)(slash - rest) - 3 });
	c->config.stream = arena_text(&c->arena, bytes_of(slash + 1));
	return c->config.servers && c->config.stream
		       ? OK
		       : set_last_error(E_NOMEM, "consume: out of memory");
}

static int open_source(struct treaty_consume *c)
{
	struct buf why;
	int rc;

	buf_init(&why, &mem_heap);
	rc = c->kind->open(&c->source, &c->config, &why);
	if (rc != OK)
		(void)set_last_error(rc, "consumer %s: %s", c->o.name,
				     why.len ? buf_text(&why)
					     : "out of memory");
	buf_fini(&why);
	return rc;
}

static int start_thread(struct treaty_consume *c)
{
	const char *why;
	int rc = redelivery_queue_open(&c->redeliveries, c->t, c->o.name, &why);

	if (rc != OK)
		return set_last_error(rc, "consumer %s: %s", c->o.name, why);
	rc = thread_start(&c->thread, consumer_thread, c);
	if (rc == 0)
		return OK;
	redelivery_queue_close(c->redeliveries);
	redelivery_queue_release(c->redeliveries);
	return set_last_error(E_IO, "consumer %s: no thread: %s", c->o.name,
			      strerror(rc));
}

static void consume_free(struct treaty_consume *c)
{
	if (c->source)
		c->kind->close(c->source);
	consumer_health_fini(&c->health);
	consume_event_fini(&c->event);
	consume_event_fini(&c->redelivered);
	arena_wipe(&c->arena); /* the password */
	arena_fini(&c->arena);
	mem_free(&mem_heap, c);
}

int treaty_consume_open(struct treaty *t,
			const struct treaty_consume_options *options,
			struct treaty_consume **out)
{
	struct treaty_consume *c;
	int rc = check_options(t, options);

	if (rc != OK)
		return rc;
	c = mem_alloc(&mem_heap, sizeof *c);
	if (!c)
		return set_last_error(E_NOMEM, "consume: out of memory");
	arena_init(&c->arena, &mem_heap, 0);
	c->t = t;
	c->o = *options;
	rc = copy_options(c);
	consumer_health_init(&c->health, t, c->o.name ? c->o.name : "");
	consume_event_init(&c->event, c->o.name, c->o.barrier_table);
	consume_event_init(&c->redelivered, c->o.name, c->o.barrier_table);
	if (rc == OK)
		rc = parse_source_url(c);
	if (rc == OK)
		rc = open_source(c);
	if (rc == OK)
		rc = start_thread(c);
	if (rc == OK)
		*out = c;
	else
		consume_free(c);
	return rc;
}

void treaty_consume_close(struct treaty_consume *c)
{
	if (!c)
		return;
	redelivery_queue_close(c->redeliveries);
	(void)pthread_join(c->thread, NULL);
	redelivery_queue_release(c->redeliveries);
	consume_free(c);
}

int treaty_consume_get_health(const struct treaty_consume *c,
			      struct treaty_consume_health *health)
{
	size_t size;

	if (!c || !health || health->size < sizeof *health)
		return set_last_error(E_INVALID,
				      "consume: there is no consumer, or the "
				      "size of the health is not set");
	size = health->size;
	consumer_health_read(&c->health, health);
	health->size = size;
	return OK;
}
