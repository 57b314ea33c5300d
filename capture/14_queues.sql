-- The captured tables of well-known job queues, for treaty_at.problems().
--
-- SKIP LOCKED does not skip an undecided job, so its worker waits, and fails if the job is rolled
-- back.

CREATE OR REPLACE FUNCTION treaty_at.job_queues() RETURNS TABLE (problem text, remedy text)
LANGUAGE sql STABLE AS $$
  SELECT format('%s belongs to the job queue %s, whose workers wait for a job that a global'
                ' transaction inserts, and can exit if it rolls back',
                min(c.oid::regclass::text), known.queue),
         'enqueue by a transactional message; see docs/guides/queues.md'
  FROM (VALUES ('Procrastinate', NULL, 'procrastinate_jobs'),
               ('PgQueuer', NULL, 'pgqueuer'),
               ('django-tasks', NULL, 'django_tasks_database_dbtaskresult'),
               ('pg-boss', 'pgboss', 'job'),
               ('graphile-worker', 'graphile_worker', '_private_jobs'),
               ('graphile-worker', 'graphile_worker', 'jobs'),
               ('River', NULL, 'river_job'),
               ('JobRunr', NULL, 'jobrunr_jobs'),
               ('Quartz', NULL, 'qrtz_triggers'),
               ('Oban', NULL, 'oban_jobs'),
               ('GoodJob', NULL, 'good_jobs'),
               ('Solid Queue', NULL, 'solid_queue_jobs'),
               ('Que', NULL, 'que_jobs'),
               ('Delayed Job', NULL, 'delayed_jobs')) known (queue, schema_name, table_name)
  JOIN pg_catalog.pg_class c ON c.relname = known.table_name
  JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
    AND n.nspname = coalesce(known.schema_name, n.nspname)
  WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't'
    AND NOT treaty_at.is_listed('exclude', c.oid, '')
  GROUP BY known.queue ORDER BY known.queue
$$;
