#include "rm-agent/xa/stand_in.h"

#include "rm-agent/xa/resource.h"

struct stand_in {
	struct treaty *t;
	char dsn[];
};

static void finish_for_program(void *ctx, const struct agent_command *command,
			       struct agent_result *result)
{
	const struct stand_in *s = ctx;
	struct xa_resource *r = NULL;

	if (xa_resource_open_stand_in(s->t, s->dsn, &r) != OK) {
		buf_printf(result->error, XA_STAND_IN_FAILS "%s",
			   treaty_last_error());
		return;
	}
	xa_phase_two(r, command, result);
	xa_resource_close(r);
}

static void stand_in_free(void *ctx)
{
	mem_free(&mem_heap, ctx);
}

int xa_stand_in(struct treaty *t, const char *database, const char *dsn)
{
	static const struct agent_handler handler = { .run = finish_for_program,
						      .free = stand_in_free,
						      .withheld = true };
	struct stand_in *s = mem_alloc(&mem_heap, sizeof *s + strlen(dsn) + 1);
	struct buf id;
	int rc;

	buf_init(&id, &mem_heap);
	buf_printf(&id, XA_PREFIX "%s", database);
	if (s && buf_error(&id) == OK) {
		s->t = t;
		memcpy(s->dsn, dsn, strlen(dsn) + 1);
		rc = agent_resource_add(t, buf_bytes(&id), MODE_XA, &handler,
					s);
	} else {
		rc = agent_fail(E_NOMEM, "out of memory");
	}
	if (rc != OK)
		mem_free(&mem_heap, s);
	buf_fini(&id);
	return rc;
}
