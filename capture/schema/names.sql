-- Names for capture's advisory locks and transaction state. The planner inlines these functions,
-- so they cost nothing at run time.
--
-- These settings last as long as the local transaction, and follow its savepoints:
--   treaty.xid       the global transaction that it has joined
--   treaty.branch    '' at first, then 'written', then 'sealed'. In a rollback it is 'undoing'
--                    (restore()), or 'reverting' or 'deleting' and a table's oid (revert_table())
--   treaty.internal  'true' while capture runs its own DDL
--   treaty.large_images  in a rollback, where the large images are stored (map_large_images())
--   treaty.ended_renames  the renames that had no stale writer at the join (note_ended_renames())
--   treaty.voided_floor  'true' once a restore has done that (on_restored_change())
--   treaty.default_reads  'wait' if the join has found that waits_by_default()
--   treaty.row_lock  a query that is_free() keeps
--   treaty.nowait    'on' while the client probes for a statement with NOWAIT
--   treaty.reserved  how many locks reserve_values() has taken

-- Each function below is the first key of an advisory lock; pg_locks shows it as `classid`.
-- Unless its comment says otherwise, the second key is hashtext() of an xid.

-- Shared by each session that has joined the global transaction.
-- JOIN_LOCK in native/branch.h must be the same key.
CREATE OR REPLACE FUNCTION treaty_at.join_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7090 $$;

-- Shared by the transaction's rollback. It tells waiters to give way.
CREATE OR REPLACE FUNCTION treaty_at.undo_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7091 $$;

-- Shared from a seal to the local commit. Phase two takes it exclusively.
-- SEAL_LOCK in native/branch.h must be the same key.
CREATE OR REPLACE FUNCTION treaty_at.seal_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7092 $$;

-- Held by the agent that renews the tables `uncovered`, `floor` or `renaming`. The second key is 0.
CREATE OR REPLACE FUNCTION treaty_at.listing_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7093 $$;

-- Shared by each session that waits for the global transaction.
CREATE OR REPLACE FUNCTION treaty_at.awaited_holder_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7094 $$;

-- Shared by each session that waits for a row. The second key is the table's oid.
CREATE OR REPLACE FUNCTION treaty_at.awaited_table_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7095 $$;

-- Shared by each session that waits for a single lock. The second key is that lock's low (0) or
-- high (1) half.
CREATE OR REPLACE FUNCTION treaty_at.awaited_row_lock(half int) RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7097 + half $$;

-- Held by a rename, and shared from a seal to the local commit. The second key is the table's oid.
-- RENAME_LOCK in native/branch.h must be the same key.
CREATE OR REPLACE FUNCTION treaty_at.rename_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7096 $$;

-- Held by DDL that generates a table's functions. The second key is the table's oid.
CREATE OR REPLACE FUNCTION treaty_at.generator_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7099 $$;

-- Shared by each local transaction whose statements wait without an xid. The second key is the minute_of() its start.
-- OUTSIDE_LOCK in native/branch.h must be the same key.
CREATE OR REPLACE FUNCTION treaty_at.outside_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7100 $$;

-- native/join.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.minute_of(moment timestamptz) RETURNS int LANGUAGE sql STABLE AS $$
  SELECT pg_catalog.floor(pg_catalog.date_part('epoch', moment) / 60)::int
$$;

-- Shared by each session that has joined. The second key is the low (0) or high (1) half of the
-- xid's number. To the high half's first key, the session adds its client_kind().
-- NUMBER_LOCK in native/branch.h must be the same key.
CREATE OR REPLACE FUNCTION treaty_at.number_lock(half int) RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7110 + half $$;

-- Shared by each session whose local transaction has joined the global one, and then left it.
CREATE OR REPLACE FUNCTION treaty_at.left_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7114 $$;

-- Held by an agent while it ends a wait in await_row(). The second key is the waiter's pid.
CREATE OR REPLACE FUNCTION treaty_at.victim_lock(has_ended boolean) RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7115 + has_ended::int $$;

-- Held by each session that is inserting a unique value. The second key is the high half of its `freed` lock.
-- NEW_VALUE_LOCK in native/branch.h must be the same key.
CREATE OR REPLACE FUNCTION treaty_at.new_value_lock() RETURNS int
LANGUAGE sql IMMUTABLE AS $$ SELECT 7117 $$;

-- The session's global transaction, or ''. Other functions call this value `me`.
CREATE OR REPLACE FUNCTION treaty_at.current_xid() RETURNS text LANGUAGE sql STABLE AS $$
  SELECT coalesce(pg_catalog.current_setting('treaty.xid', true), '')
$$;

-- Whether the local transaction has no xid, and its statements wait all the same (reads/outside.sql).
CREATE OR REPLACE FUNCTION treaty_at.is_outside() RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT treaty_at.current_xid() = ''
     AND coalesce(pg_catalog.current_setting('treaty.outside', true), '') IN ('writes', 'reads')
$$;

-- Whether that includes its plain reads, as it does for a participant.
CREATE OR REPLACE FUNCTION treaty_at.is_behind_barrier() RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT treaty_at.current_xid() = '' AND pg_catalog.current_setting('treaty.outside', true) IS NOT DISTINCT FROM 'reads'
$$;

-- The global transaction for whose changes no read of this session waits, or ''.
-- native/session.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.own_xid() RETURNS text LANGUAGE sql STABLE AS $$
  SELECT coalesce(nullif(pg_catalog.current_setting('treaty.xid', true), ''),
                  pg_catalog.current_setting('treaty.outside_of', true), '')
$$;

-- Whether its locking reads leave kept locks (reads/kept_locks.sql).
CREATE OR REPLACE FUNCTION treaty_at.wants_kept_locks() RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT pg_catalog.current_setting('treaty.keeps', true) IS NOT DISTINCT FROM 'on' AND treaty_at.current_xid() <> ''
$$;

CREATE OR REPLACE FUNCTION treaty_at.branch_state() RETURNS text LANGUAGE sql STABLE AS $$
  SELECT coalesce(pg_catalog.current_setting('treaty.branch', true), '')
$$;

-- The session's treaty.reads, or else 'wait' for outside code, or the value that its join has taken from
-- waits_by_default().
-- The join leaves treaty.reads alone, so that a RESET of it returns to that value.
-- native/session.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.reads_setting() RETURNS text LANGUAGE sql STABLE AS $$
  SELECT coalesce(nullif(pg_catalog.current_setting('treaty.reads', true), ''),
                  CASE WHEN treaty_at.is_outside() THEN 'wait' END,
                  pg_catalog.current_setting('treaty.default_reads', true), '')
$$;

-- A boolean setting of the session that is on by default.
CREATE OR REPLACE FUNCTION treaty_at.is_on(setting text) RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT coalesce(nullif(pg_catalog.current_setting(setting, true), '')::boolean, true)
$$;

-- The first hint is protocol, and must never be reworded: the client packages compare it, and then
-- repeat a statement in autocommit. Outside code may have taken that statement's values from a read
-- that has not waited, so only its caller can repeat it.
CREATE OR REPLACE FUNCTION treaty_at.retry_hint() RETURNS text LANGUAGE sql STABLE AS $$
  SELECT CASE WHEN treaty_at.current_xid() <> '' OR treaty_at.is_behind_barrier()
    THEN 'Repeating the local transaction can succeed.' ELSE 'Repeat the work from its first read.' END
$$;

-- True under REPEATABLE READ and SERIALIZABLE, where a query misses the latest commits.
CREATE OR REPLACE FUNCTION treaty_at.has_old_snapshot() RETURNS boolean LANGUAGE sql STABLE AS $$
  SELECT pg_catalog.current_setting('transaction_isolation') NOT LIKE 'read %'
$$;

-- Whether a lock of treaty_at.change has a copy in treaty_at.claim. lock_sql() sets this bit.
-- native/rules.c, triggers.c and release.c use this bit in C. Change all.
CREATE OR REPLACE FUNCTION treaty_at.has_claim(lock bigint) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
  SELECT lock & 1 = 1
$$;

-- Whether a row of treaty_at.change is the lock of a locking read. No key has an empty literal.
-- native/seal.c, release.c and locks.c use this mark in C. Change all.
CREATE OR REPLACE FUNCTION treaty_at.is_kept(old_key text) RETURNS boolean LANGUAGE sql IMMUTABLE AS $$
  SELECT old_key IS NOT DISTINCT FROM ''
$$;

-- False for the objects that initdb has created.
CREATE OR REPLACE FUNCTION treaty_at.is_user_object(object oid) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
  SELECT object >= 16384
$$;
