#include "tests/random/case.h"

void case_init(struct random_case *c, struct arena *arena,
	       const struct case_source *source, uint64_t number)
{
	*c = (struct random_case){ .seed = source->seed,
				   .number = number,
				   .dialect = server_dialect(source->server) };
	c->steps = arena_array(arena, CASE_STEPS, sizeof *c->steps);
	REQUIRE(c->steps);
}

void case_list_add(struct case_list *l, struct arena *arena, const char *fmt,
		   ...)
{
	struct buf text;
	va_list args;

	if (!l->at)
		l->at = arena_array(arena, CASE_STEPS, sizeof *l->at);
	REQUIRE(l->at && l->n < CASE_STEPS);
	buf_init(&text, &mem_heap);
	va_start(args, fmt);
	buf_vprintf(&text, fmt, args);
	va_end(args);
	l->at[l->n] = arena_text(arena, buf_bytes(&text));
	REQUIRE(buf_error(&text) == OK && l->at[l->n]);
	l->n++;
	buf_fini(&text);
}
