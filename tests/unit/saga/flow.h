#ifndef TESTS_UNIT_SAGA_FLOW_H
#define TESTS_UNIT_SAGA_FLOW_H

/*
 * Drives one run of tc/saga for a test. Each event starts from the stored bytes,
 * as after a restart.
 */

#include "tc/saga/saga.h"
#include "tests/fakes/saga_limits.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

static const struct saga_def *found; /* the machine that another one contains */

static inline const struct saga_def *find_machine(void *ctx, struct bytes name)
{
	(void)ctx;
	return found && bytes_equal(saga_def_name(found), name) ? found : NULL;
}

static enum saga_edition documents_edition = SAGA_EDITIONS - 1;

static inline struct saga_def *define(const char *json)
{
	static const struct saga_lookup lookup = { find_machine, NULL };
	struct saga_def *def = NULL;
	struct buf why;

	buf_init(&why, &mem_heap);
	if (saga_def_load(&def, &mem_heap, bytes_of(json), documents_edition,
			  &lookup, &why) != OK)
		fail_msg("%s", buf_text(&why));
	buf_fini(&why);
	return def;
}

static struct flow {
	struct saga_def *def;
	struct saga_limits limits;
	struct saga_turn turns[2];
	size_t now;
	uint64_t now_ms;
} f;

static inline struct saga_turn *turn(void)
{
	return &f.turns[f.now];
}

static inline void begin(const char *json, const char *input)
{
	struct saga_start start = { .now_ms = 1000, .input = bytes_of(input) };

	f = (struct flow){ .def = define(json),
			   .limits = saga_limits_default(),
			   .now_ms = 1000 };
	saga_turn_init(&f.turns[0], &mem_heap);
	saga_turn_init(&f.turns[1], &mem_heap);
	assert_int_equal(saga_begin(f.def, &f.limits, &start, turn()), OK);
}

static inline void end(void)
{
	saga_turn_fini(&f.turns[0]);
	saga_turn_fini(&f.turns[1]);
	saga_def_free(f.def);
}

static inline int step(struct saga_event e)
{
	int rc;

	e.now_ms = f.now_ms;
	rc = saga_step(f.def, &f.limits, turn()->state, &e, &f.turns[!f.now]);
	if (rc == OK)
		f.now = !f.now;
	return rc;
}

static inline int happens(enum saga_event_type type)
{
	return step((struct saga_event){ .type = type, .task = SAGA_NO_TASK });
}

/* The service's answer to the call under way. */
static inline void called(enum saga_answer how, const char *output)
{
	assert_int_equal(turn()->n_calls, 1);
	assert_int_equal(
		step((struct saga_event){ .type = SAGA_EV_ANSWER,
					  .task = turn()->calls[0].task,
					  .attempt = turn()->calls[0].attempt,
					  .answer = how,
					  .output = bytes_of(output) }),
		OK);
}

static inline int complete(const char *name, const char *result)
{
	return step((struct saga_event){ .type = SAGA_EV_OUTSIDE,
					 .task = SAGA_NO_TASK,
					 .step = bytes_of(name),
					 .answer = SAGA_DONE,
					 .output = bytes_of(result) });
}

static inline int refuse_step(const char *name, const char *error)
{
	return step((struct saga_event){ .type = SAGA_EV_OUTSIDE,
					 .task = SAGA_NO_TASK,
					 .step = bytes_of(name),
					 .answer = SAGA_REFUSED,
					 .error = bytes_of(error),
					 .message = BYTES("too much") });
}

static inline void expect_no(int rc, int err, const char *part)
{
	const struct saga_turn *failed = &f.turns[!f.now];

	assert_int_equal(rc, err);
	if (!failed->no.data || !strstr((const char *)failed->no.data, part))
		fail_msg("%.*s", (int)failed->no.len,
			 (const char *)failed->no.data);
}

static inline void expect_path(const char *part)
{
	struct buf b;

	buf_init(&b, &mem_heap);
	assert_int_equal(saga_path(f.def, turn()->state, &mem_heap, &b), OK);
	if (!strstr(buf_text(&b), part))
		fail_msg("%s is not in %s", part, buf_text(&b));
	buf_fini(&b);
}

static inline void expect_text(struct bytes text, const char *wanted)
{
	if (!bytes_equal(text, bytes_of(wanted)))
		fail_msg("%.*s is not %s", (int)text.len,
			 (const char *)text.data, wanted);
}

/* The turn makes exactly this call; `input` may be NULL for any. */
static inline void expect_call(const char *service, const char *input)
{
	assert_int_equal(turn()->n_calls, 1);
	expect_text(turn()->calls[0].service, service);
	if (input)
		expect_text(turn()->calls[0].input, input);
}

static inline void answer_task(uint32_t task, enum saga_answer how)
{
	assert_int_equal(step((struct saga_event){ .type = SAGA_EV_ANSWER,
						   .task = task,
						   .attempt = 1,
						   .answer = how }),
			 OK);
}

static inline void time_is(uint64_t now_ms)
{
	f.now_ms = now_ms;
	assert_int_equal(happens(SAGA_EV_TIME), OK);
}

static inline void expect_invalid(const char *json, const char *part)
{
	struct saga_def *def;
	struct buf why;

	buf_init(&why, &mem_heap);
	assert_int_equal(
		saga_def_new(&def, &mem_heap, bytes_of(json), NULL, &why),
		E_INVALID);
	if (!strstr(buf_text(&why), part))
		fail_msg("%s is not in %s", part, buf_text(&why));
	buf_fini(&why);
}

#endif
