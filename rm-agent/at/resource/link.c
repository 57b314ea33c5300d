#include "rm-agent/at/resource/link.h"

#include "rm-agent/calls/scope.h"
#include "rm-agent/handle.h"
#include "rm-agent/tx.h"

/* A forked child keeps the binding, so that .check refuses its writes. */
static struct treaty_tx *current(void *ctx)
{
	return bound_find(ctx);
}

static int enlist(void *ctx, struct treaty_tx *tx,
		  const struct agent_branch *branch, uint64_t *branch_id,
		  struct agent_conflict *conflict)
{
	(void)ctx;
	return agent_register(tx, branch, branch_id, conflict);
}

static void failed(void *ctx, struct treaty_tx *tx, uint64_t branch_id)
{
	(void)ctx;
	agent_report_later(tx, branch_id, BRANCH_PHASE_ONE_FAILED);
}

static int lock_check(void *ctx, struct treaty_tx *tx, struct bytes resource,
		      const struct bytes *keys, size_t n_keys, size_t n_shared,
		      uint64_t wait_ms, struct agent_conflict *conflict)
{
	return agent_lock_check(ctx, tx, resource, keys, n_keys, n_shared,
				wait_ms, conflict);
}

static int lock_wait(void *ctx, struct treaty_tx *tx, struct bytes resource,
		     const struct bytes *keys, size_t n_keys, size_t n_shared,
		     uint64_t wait_ms, const struct agent_pause *pause,
		     struct agent_conflict *conflict)
{
	return agent_lock_wait(ctx, tx, resource, keys, n_keys, n_shared,
			       wait_ms, pause, conflict);
}

static uint64_t lock_keys_max(void *ctx)
{
	return agent_lock_keys_max(ctx);
}

static bool beside_seata(void *ctx, struct bytes resource)
{
	return agent_beside_seata(ctx, resource);
}

static bool coordinator(void *ctx, char *out)
{
	return agent_coordinator(ctx, out);
}

static int status(void *ctx, const char *id, int *out)
{
	return treaty_status(ctx, id, out);
}

static int offer(void *ctx, struct bytes resource,
		 const struct agent_handler *handler, void *handler_ctx)
{
	return agent_resource_add(ctx, resource, MODE_AT, handler, handler_ctx);
}

static void *offered(void *ctx, struct bytes resource)
{
	return agent_resource_find(ctx, resource);
}

struct at_link at_link_to(struct treaty *t)
{
	return (struct at_link){
		.ctx = t,
		.handle = t,
		.treatyd = agent_joins_seata(t) ? NULL : t,
		.current = current,
		.serial = agent_tx_serial,
		.xid = agent_tx_xid,
		.began = treaty_tx_began,
		.check = agent_tx_check,
		.begin = agent_tx_begin,
		.check_fork = handle_check_fork,
		.enlist = enlist,
		.failed = failed,
		.announce = pending_start,
		.is_watched = scope_is_watched,
		.lock_check = lock_check,
		.lock_wait = lock_wait,
		.lock_keys_max = lock_keys_max,
		.beside_seata = beside_seata,
		.coordinator = coordinator,
		.status = status,
		.seata = agent_joins_seata(t),
		.weak_durability = agent_weak_durability(t),
		.undo_columns = agent_lists(t).undo_columns,
		.version_columns = agent_lists(t).version_columns,
		.data_columns = agent_lists(t).data_columns,
		.safe_tables = agent_lists(t).safe_tables,
		.offer = offer,
		.offered = offered,
	};
}
