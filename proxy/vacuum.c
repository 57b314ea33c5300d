#include "proxy/vacuum.h"

#include "base/log.h"
#include "rm-agent/at/capture/agent/state.h"
#include "rm-agent/at/capture/agent/vacuum.h"
#include "rm-agent/at/resource/resource.h"

/* Capture's tables, and those of the barrier and Once by their default names. The latter are
 * summed over all schemas, of which each tenant may have one. A size waits for VACUUM FULL, and
 * behind a pooler the session has no lock_timeout of ours. */
#define TABLES                                                                                 \
	"SELECT CASE n.nspname WHEN 'treaty_at' THEN 'treaty_at.' ELSE '' END || c.relname,"   \
	" pg_catalog.sum(pg_catalog.pg_total_relation_size(c.oid))::pg_catalog.int8,"          \
	" pg_catalog.sum(pg_catalog.pg_stat_get_dead_tuples(c.oid))::pg_catalog.int8"          \
	" FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace" \
	" WHERE c.relkind = 'r' AND (n.nspname = 'treaty_at'"                                  \
	" OR c.relname IN ('barrier', 'barrier_result', 'treaty_calls'))"                      \
	" AND (SELECT pg_catalog.set_config('lock_timeout', '200ms', true)) IS NOT NULL"       \
	" GROUP BY 1 ORDER BY 1"

#define SNAPSHOT                                                                  \
	"SELECT pg_catalog.max(blocker) FILTER (WHERE age >= " VACUUM_BLOCKER_AGE \
	"),"                                                                      \
	" greatest(pg_catalog.max(age), 0) FROM (" VACUUM_BLOCKERS                \
	" LIMIT 1) oldest"

static struct db_result read_statistics(struct at_resource *r, const char *sql,
					struct arena *arena)
{
	const struct db_stmt stmt = { .sql = bytes_of(sql) };
	struct db_error error = { 0 };
	struct db_result rows;

	if (at_resource_read_committed(r, &stmt, arena, &rows, &error) == OK)
		return rows;
	LOG_DEBUG("a query for the vacuum metrics failed",
		  LOG_S("error", error.message));
	return (struct db_result){ 0 };
}

struct vacuum_sample *vacuum_sample_new(struct at_resource *r)
{
	struct vacuum_sample *sample;

	if (!capture_is_in_use(capture_known_mode(r)))
		return NULL;
	sample = mem_alloc(&mem_heap, sizeof *sample);
	if (!sample)
		return NULL;
	arena_init(&sample->arena, &mem_heap, 0);
	sample->tables = read_statistics(r, TABLES, &sample->arena);
	sample->snapshot = read_statistics(r, SNAPSHOT, &sample->arena);
	return sample;
}

void vacuum_sample_free(struct vacuum_sample *sample)
{
	if (sample)
		arena_fini(&sample->arena);
	mem_free(&mem_heap, sample);
}
