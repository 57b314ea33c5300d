-- Keeps a locking read's row locks, and advisory locks, until the decision. README.md has the stored form.
--
-- No trigger fires for a row lock, and SQL cannot list a transaction's row locks. So the statement's
-- plan gives a query for the rows that it may have locked (reads/lock_searches.sql), and has_lock() tests each.
--
-- These settings last as long as the local transaction:
--   treaty.keeps    'on' if the client wants this; it says so when it joins
--   treaty.locking  the statements since the last wait_for_locked_rows(), as a JSON array
--   treaty.kept     'true' once it has kept a lock

-- Every kept lock has the first claim, and an exclusive one also the second.
CREATE OR REPLACE FUNCTION treaty_at.kept_claim(lock bigint, exclusive boolean) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
  SELECT (CASE WHEN exclusive THEN lock # 2 ELSE lock END) | 1
$$;

-- Notes a statement that is about to run: {"plan": …}, the result of compile_text() with its "texts",
-- or null for one without a plan. A batch never has both, so an earlier null is another statement's.
CREATE OR REPLACE FUNCTION treaty_at.note_locking(entry jsonb, may_lock boolean) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  entries jsonb := coalesce(nullif(pg_catalog.current_setting('treaty.locking', true), ''), '[]');
BEGIN
  IF entries -> -1 = 'null' THEN
    entries := entries - (-1);
  END IF;
  RETURN pg_catalog.set_config('treaty.locking', CASE
    WHEN may_lock THEN entries || pg_catalog.jsonb_build_array(entry) ELSE entries END::text, true);
END $$;

-- The tables in which this transaction has locked rows, also for a foreign key's check.
CREATE OR REPLACE FUNCTION treaty_at.row_locked_tables() RETURNS oid[] LANGUAGE sql AS $$
  SELECT ARRAY(SELECT l.relation FROM pg_catalog.pg_lock_status() l
               WHERE l.pid = pg_catalog.pg_backend_pid() AND l.mode = 'RowShareLock')
$$;

-- Whether this local transaction holds the row's lock exclusively, as after a write. NULL: not at all.
CREATE OR REPLACE FUNCTION treaty_at.keeps_exclusively(need bigint) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
BEGIN
  RETURN (SELECT bool_or(place IS NOT NULL)
          FROM (SELECT place, local_xact FROM treaty_at.change WHERE lock = need OFFSET 0) c
          WHERE local_xact = pg_current_xact_id());
END $$;

-- Waits for the kept locks that conflict, and keeps this one. `exclusive_at` is the row's place, or NULL
-- for a shared lock. The caller has the server's lock on the row, so no such holder can come later.
CREATE OR REPLACE FUNCTION treaty_at.keep_lock(target regclass, need bigint, key text, exclusive_at tid)
RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET enable_seqscan = off AS $$
DECLARE
  me text := treaty_at.current_xid();
BEGIN
  -- A SECURITY DEFINER function can lock rows that its caller cannot.
  IF me = '' OR treaty_at.branch_state() = 'sealed' OR NOT (
       has_any_column_privilege(treaty_at.caller(), target, 'UPDATE')
       OR has_any_column_privilege(treaty_at.caller(), pg_partition_root(target), 'UPDATE') IS TRUE
       OR target = ANY (treaty_at.row_locked_tables())) THEN
    RAISE 'only an open branch that may update % can keep a lock on its rows', target
      USING ERRCODE = 'insufficient_privilege';
  END IF;
  PERFORM treaty_at.store_kept_lock(me, target, need, key, exclusive_at);
END $$;

-- native/locks.c has the usual case in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.store_kept_lock(me text, target regclass, need bigint, key text, exclusive_at tid)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  holder text;
  ignored text;
BEGIN
  LOOP
    SELECT c.xid INTO holder FROM treaty_at.change c
    WHERE c.lock = need AND c.xid <> me AND treaty_at.is_kept(c.old_key) AND treaty_at.is_live(c.xmax)
      AND (exclusive_at IS NOT NULL OR c.place IS NOT NULL) LIMIT 1;
    EXIT WHEN holder IS NULL;
    PERFORM treaty_at.await_row(me, holder, target, need);
  END LOOP;
  IF treaty_at.has_old_snapshot() THEN
    ignored := treaty_at.probe(me, treaty_at.kept_claim(need, exclusive => exclusive_at IS NULL));
  END IF;
  INSERT INTO treaty_at.change (xid, local_xact, changed, rel, lock, old_key, new_key, place)
  VALUES (me, pg_current_xact_id(), clock_timestamp(), target, need, '', key, exclusive_at);
  IF treaty_at.settings() ->> 'drains' IS NOT NULL THEN -- after the INSERT; see drain_blockers()
    PERFORM treaty_at.check_pause(me);
  END IF;
  ignored := set_config('treaty.kept', 'true', true);
END $$;

-- Runs one result of lock_searches() as the caller, who sees the rows that it has locked.
CREATE OR REPLACE FUNCTION treaty_at.keep_found(search jsonb, texts text[], key_share boolean)
RETURNS void LANGUAGE plpgsql SET enable_sort = off SET jit = off AS $$
DECLARE
  -- The count is no proof. The server also locks a row that has changed, and then fails the conditions.
  further_rows CONSTANT int := 100;
  rel regclass := (search ->> 'rel')::oid;
  missing float8 := search ->> 'expected';
  since_last int := 0;
  place tid;
  need bigint;
  key text;
  parent_locks bigint[];
  is_exclusive boolean;
  was_exclusive boolean;
BEGIN
  IF NOT (pg_catalog.has_table_privilege(rel, 'SELECT') AND pg_catalog.has_any_column_privilege(rel, 'UPDATE')) THEN
    RAISE 'refused: the rows that this statement has locked in % cannot stay locked until the decision,'
      ' because % may reach them only through a view, a parent table or some columns;'
      ' grant it SELECT and UPDATE on that table, or SET LOCAL treaty.keep_locks = off',
      rel, current_user USING ERRCODE = 'feature_not_supported';
  END IF;
  IF search ->> 'scans' IS NOT NULL
     AND nullif(pg_catalog.current_setting('treaty.scan_for_locks', true), '')::boolean IS NOT TRUE THEN
    RAISE 'refused: to keep this statement''s row locks until the decision, Treaty would have to read all of %,'
      ' because %; or allow that with SET treaty.scan_for_locks = on', rel, CASE search ->> 'scans'
      WHEN 'plan' THEN 'the text has no single plan; send the locking read as a statement of its own'
      WHEN 'settings' THEN 'it cannot repeat the conditions with this session''s DateStyle, IntervalStyle,'
        ' extra_float_digits or operators; lock the rows by their key'
      WHEN 'limit' THEN 'no condition narrows that table, and it cannot count the rows under this LIMIT or'
        ' OFFSET; add a condition, or lock the rows by their key'
      ELSE 'it cannot repeat a condition, such as one with a subquery, a function of yours or a list of VALUES;'
        ' get the values first, and pass them as parameters, as in id = ANY ($1)' END
      USING ERRCODE = 'feature_not_supported';
  END IF;
  FOR place, need, key, parent_locks IN EXECUTE search ->> 'query'
    USING texts, coalesce((search ->> 'oldest')::xid, (SELECT relminmxid FROM pg_catalog.pg_class WHERE oid = rel))
  LOOP
    since_last := since_last + 1;
    EXIT WHEN missing <= 0 AND since_last > further_rows;
    CONTINUE WHEN need IS NULL;
    -- FOR UPDATE, unlike any weaker clause, also keeps new children out.
    IF parent_locks <> '{}' AND treaty_at.has_lock(rel, place, 'UPDATE') THEN
      PERFORM treaty_at.keep_lock(rel, l, key, NULL) FROM pg_catalog.unnest(parent_locks) l
      WHERE l IS NOT NULL AND treaty_at.keeps_exclusively(l) IS NULL;
    END IF;
    was_exclusive := treaty_at.keeps_exclusively(need);
    CONTINUE WHEN was_exclusive;
    is_exclusive := treaty_at.has_lock(rel, place, 'NO KEY UPDATE');
    CONTINUE WHEN NOT is_exclusive AND (was_exclusive IS NOT NULL OR NOT treaty_at.has_locked(rel, place, key_share));
    PERFORM treaty_at.keep_lock(rel, need, key, CASE WHEN is_exclusive THEN place END);
    missing := missing - 1;
    since_last := 0;
  END LOOP;
END $$;

-- Keeps the locks of the statements in treaty.locking.
CREATE OR REPLACE FUNCTION treaty_at.keep_locked_rows(key_share boolean) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
  entries jsonb := coalesce(nullif(pg_catalog.current_setting('treaty.locking', true), ''), '[]');
  entry jsonb;
  texts text[];
  searches jsonb;
  tables oid[];
  ignored text;
BEGIN
  -- A cursor locks its rows as they are fetched.
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_cursor() c
                 WHERE c.statement ~* $re$\mfor\s+(no\s+key\s+|key\s+)?(update|share)\M$re$) THEN
    ignored := pg_catalog.set_config('treaty.locking', '', true);
  END IF;
  IF pg_catalog.pg_current_xact_id_if_assigned() IS NULL OR NOT treaty_at.is_on('treaty.keep_locks') THEN
    RETURN;
  END IF;
  FOR n IN 0..pg_catalog.jsonb_array_length(entries) - 1 LOOP
    entry := entries -> n;
    texts := entry ->> 'texts';
    searches := CASE
      WHEN entry ? 'plan' THEN treaty_at.lock_searches(entry -> 'plan')
      WHEN entry = 'null' THEN treaty_at.lock_searches(NULL)
      WHEN entry -> 'searches' <> 'null' AND (entry ->> 'epoch')::bigint = treaty_at.epoch()
           AND entry ->> 'surroundings' = treaty_at.surroundings() THEN entry -> 'searches'
      ELSE treaty_at.lock_searches(treaty_at.plan_with_values(entry, treaty_at.arguments_sql(texts))) END;
    IF entry ? 'statement' AND searches @? '$[*] ? (@.scans == "plan")' THEN
      RAISE 'a table has changed since this statement was planned; roll back and try again'
        USING ERRCODE = 'serialization_failure', HINT = treaty_at.retry_hint();
    END IF;
    -- FOR UPDATE OF leaves some of a plan's tables out.
    tables := CASE WHEN pg_catalog.jsonb_array_length(searches) > 1 THEN treaty_at.row_locked_tables() END;
    FOR k IN 0..pg_catalog.jsonb_array_length(searches) - 1 LOOP
      CONTINUE WHEN searches -> k ->> 'query' IS NULL OR (searches -> k ->> 'rel')::oid <> ALL (tables);
      PERFORM treaty_at.keep_found(searches -> k, texts, key_share);
    END LOOP;
  END LOOP;
END $$;

-- Keeps the session's advisory locks, apart from capture's own, as locks on rows of pg_locks. Their keys are
-- the arguments of the function that took them. If code may have run on behind a lock since the snapshot
-- `seen`, a wait for its holder comes too late, and is a conflict.
CREATE OR REPLACE FUNCTION treaty_at.keep_advisory_locks(seen pg_snapshot) RETURNS boolean
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
  me text := treaty_at.current_xid();
  own_seen text := coalesce(current_setting('treaty.seen', true), '');
  held record;
  has_checked boolean := false;
  ignored text;
BEGIN
  IF NOT treaty_at.wants_kept_locks() OR treaty_at.branch_state() = 'sealed' OR NOT treaty_at.is_on('treaty.keep_locks') THEN
    RETURN false;
  END IF;
  FOR held IN
    SELECT key, hashtextextended(key, 0) & -2 AS need, bool_or(mode = 'ExclusiveLock') AS is_exclusive
    FROM pg_lock_status(), LATERAL (SELECT CASE objsubid
      WHEN 1 THEN format('(%s)', classid::bigint << 32 | objid::bigint)
      ELSE format('(%s,%s)', classid::int, objid::int) END) k (key)
    WHERE pid = pg_backend_pid() AND locktype = 'advisory'
      AND (objsubid = 1 OR classid::bigint NOT BETWEEN treaty_at.join_lock() AND treaty_at.new_value_lock())
    GROUP BY key
  LOOP
    CONTINUE WHEN pg_current_xact_id_if_assigned() IS NOT NULL AND treaty_at.keeps_exclusively(held.need) >= held.is_exclusive;
    IF NOT has_checked AND (current_setting('transaction_read_only')::boolean
                            OR NOT treaty_at.may_write(to_regrole(quote_ident(treaty_at.caller())))) THEN
      RAISE 'refused: the advisory lock % cannot last until the decision of %, because this session cannot write;'
        ' take it in one that can, or let it end earlier by SET LOCAL treaty.keep_locks = off', held.key, me
        USING ERRCODE = 'feature_not_supported';
    END IF;
    has_checked := true;
    PERFORM treaty_at.store_kept_lock(me, 'pg_locks', held.need, held.key, CASE WHEN held.is_exclusive THEN tid '(0,1)' END);
  END LOOP;
  IF has_checked AND seen IS NOT NULL AND treaty_at.keeps_former_rows() THEN
    ignored := set_config('treaty.seen', seen::text, true);
    ignored := treaty_at.require_free_since(ARRAY['pg_locks'::regclass::oid]);
    ignored := set_config('treaty.seen', own_seen, true);
  END IF;
  RETURN true;
END $$;

-- Each kept lock that phase two deletes leaves a former row of the table 1. `kept` has "XID LOCK IS_EXCLUSIVE".
CREATE OR REPLACE FUNCTION treaty_at.note_released(kept text[]) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO treaty_at.former SELECT 1, pg_current_xact_id(), split_part(k, ' ', 1), substring(k, ' (.*)')
  FROM unnest(kept) k;
END $$;

-- Fails if one of this local transaction's locks in these tables was another's at any time since treaty.seen.
CREATE OR REPLACE FUNCTION treaty_at.require_free_since(tables oid[]) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
  rival record;
BEGIN
  SELECT f.holder, c.rel INTO rival FROM treaty_at.former_since_seen(1) f,
    LATERAL (SELECT * FROM treaty_at.change WHERE lock = split_part(f.image, ' ', 1)::bigint OFFSET 0) c
  WHERE c.local_xact = pg_current_xact_id_if_assigned() AND c.rel = ANY (tables)
    AND (c.place IS NOT NULL OR split_part(f.image, ' ', 2)::boolean) LIMIT 1;
  IF FOUND THEN
    RAISE 'a function has locked a row of % that the global transaction % was keeping locked, and has not waited;'
      ' roll back and try again', rival.rel, rival.holder
      USING ERRCODE = 'serialization_failure', DETAIL = 'Holder: ' || rival.holder, HINT = treaty_at.retry_hint();
  END IF;
  RETURN true;
END $$;

-- For the seal: drops the kept locks of the rows that the local transaction has also written, and gives
-- the others their claims. Returns how many rows of each table have one left.
-- native/seal.c has the usual case in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.seal_kept_locks(me text) RETURNS TABLE (target regclass, n bigint)
LANGUAGE plpgsql AS $$
DECLARE
  kept record;
  tables regclass[] := '{}';
  keys text[] := '{}';
BEGIN
  FOR kept IN
    SELECT c.ctid, c.rel, c.lock, c.new_key, c.place IS NOT NULL AS is_exclusive FROM treaty_at.change c
    WHERE c.xid = me AND c.local_xact = pg_current_xact_id() AND treaty_at.is_kept(c.old_key)
  LOOP
    DELETE FROM treaty_at.change WHERE ctid = kept.ctid AND EXISTS (
      SELECT FROM (SELECT * FROM treaty_at.change WHERE lock = kept.lock OFFSET 0) w
      WHERE w.xid = me AND w.new_image IS NOT NULL);
    CONTINUE WHEN FOUND;
    PERFORM treaty_at.add_claim(me, treaty_at.kept_claim(kept.lock, exclusive => false));
    IF kept.is_exclusive THEN
      PERFORM treaty_at.add_claim(me, treaty_at.kept_claim(kept.lock, exclusive => true));
    END IF;
    tables := array_append(tables, kept.rel);
    keys := array_append(keys, kept.new_key);
  END LOOP;
  IF tables = '{}' THEN
    RETURN;
  ELSIF NOT treaty_at.has_kept_any() THEN
    PERFORM setval('treaty_at.has_kept', 1);
  END IF;
  RETURN QUERY SELECT t, count(DISTINCT k) FROM unnest(tables, keys) r (t, k) GROUP BY t;
END $$;

-- Gives up the kept locks of a local transaction that has not written: when it leaves its global
-- transaction, or after its seal if the coordinator has refused the branch, because that is decided.
CREATE OR REPLACE FUNCTION treaty_at.drop_kept_locks() RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
DECLARE
  me text := treaty_at.current_xid();
  locks bigint[];
BEGIN
  IF EXISTS (SELECT FROM treaty_at.own_changes(me)) THEN
    RAISE 'the local transaction has written in %, so its branch must be registered; roll it back', me
      USING ERRCODE = 'invalid_transaction_state';
  END IF;
  WITH dropped AS (DELETE FROM treaty_at.change WHERE xid = me AND local_xact = pg_current_xact_id()
                   RETURNING lock)
  SELECT array_agg(treaty_at.kept_claim(lock, exclusive)) INTO locks
  FROM dropped, unnest('{false,true}'::boolean[]) exclusive;
  DELETE FROM treaty_at.branch WHERE xid = me AND local_xact = pg_current_xact_id();
  IF FOUND THEN
    DELETE FROM treaty_at.claim WHERE xid = me AND upper(lock) IN (SELECT unnest(locks));
  END IF;
  PERFORM set_config('treaty.kept', '', true);
END $$;

-- Whether the holder has only kept what a waiter needs: this lock, or without one its locks in the table.
-- Its rollback then changes nothing for the waiter.
CREATE OR REPLACE FUNCTION treaty_at.only_keeps(holder text, target regclass, need bigint)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN (SELECT bool_and(treaty_at.is_kept(old_key)) IS TRUE
          FROM (SELECT * FROM treaty_at.change WHERE xid = holder OFFSET 0) c
          WHERE CASE WHEN need IS NULL THEN rel = target ELSE lock = need END);
END $$;

-- Fails a write without an xid if the holder cannot end before it does. The client names the transaction
-- around an outside block or a participant in treaty.outside_of. A try has also inserted its barrier's row.
CREATE OR REPLACE FUNCTION treaty_at.refuse_own_holder(holder text, target regclass, need bigint)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
  barrier regclass;
  is_own boolean := current_setting('treaty.outside_of', true) IS NOT DISTINCT FROM holder;
BEGIN
  FOR barrier IN
    SELECT l.relation FROM pg_lock_status() l
    WHERE NOT is_own AND treaty_at.only_keeps(holder, target, need)
      AND l.pid = pg_backend_pid() AND l.mode = 'RowExclusiveLock'
      AND (SELECT count(*) = 3 FROM pg_attribute WHERE attrelid = l.relation
             AND attname IN ('gid', 'op', 'barrier_id') AND atttypid IN ('varchar'::regtype, 'text'::regtype))
  LOOP
    CONTINUE WHEN is_own OR treaty_at.treatment(barrier) IS DISTINCT FROM 'internal'
      OR NOT treaty_at.admin_can_read(barrier);
    EXECUTE format('SELECT EXISTS (SELECT FROM ONLY %s WHERE gid = $1 AND op = ''try'' AND age(xmin) <= 0)',
                   barrier) INTO is_own USING holder;
  END LOOP;
  IF is_own THEN
    RAISE 'refused: a row of % is locked by the global transaction % until its decision, which waits for'
      ' this write, because it comes from that transaction''s own outside block or TCC try or cancel;'
      ' write the row inside the transaction or after it, or do not lock it', target, holder
      USING ERRCODE = 'feature_not_supported';
  END IF;
END $$;
