-- A rollback turns back no version: a counter of optimistic locking, or a time of change that an incremental copy
-- follows. Others may have seen the undone value, so the next one must be higher. rm-agent/at/resource/versions.c has
-- the same rules for the parser.

-- Whether a trigger sets this column to the present time at every UPDATE that changes the row. The function's
-- conditions may test only the operation, the whole row, and whether the statement has set that column itself.
CREATE OR REPLACE FUNCTION treaty_at.sets_time(g pg_trigger, target name) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
DECLARE
  clock CONSTANT text := $re$[^;]*\m(now|current_timestamp|localtimestamp|(clock|statement|transaction)_timestamp)\M$re$;
  is_target CONSTANT text := '"?' || regexp_replace(target, '\W', E'\\\\\\&', 'g') || '"?';
  routine pg_proc := (SELECT p FROM pg_proc p WHERE oid = g.tgfoid);
  code text := treaty_at.without_strings(regexp_replace(routine.prosrc COLLATE "C",
    $re$\mif[\s(]*?tg_op\s*=\s*'insert'[\s)]*then\M.*\m(else|elsif|end\s+if)\M$re$, E'\\1', 'gi'));
  conditions text := concat(
    substring(CASE WHEN g.tgqual IS NOT NULL THEN pg_get_triggerdef(g.oid) END, ' WHEN (.*) EXECUTE '),
    (SELECT string_agg(m[1], ' ') FROM regexp_matches(code, $re$\m(?:if|elsif|when)\M(?!\s*;)(.*?)\mthen\M$re$, 'gi') m));
BEGIN
  RETURN regexp_replace(conditions, $re$\m(new|old)[.]$re$ || is_target || $re$(?!\w)$re$
                        || $re$|\m(new|old|row|is|not|distinct|from|and|or|in|tg_op)\M$re$, '', 'gi') !~ '\w'
    AND CASE WHEN routine.prosrc = 'moddatetime' THEN g.tgargs = textsend(target) || '\x00'::bytea
             ELSE code ~* ($re$(;|\m(begin|then|else))\s*new[.]$re$ || is_target || $re$\s*:?=$re$ || clock) END;
END $$;

-- Whether a column is declared as data. That overrules a pattern such as *.version among the counters.
CREATE OR REPLACE FUNCTION treaty_at.is_data(rel regclass, column_name name) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF treaty_at.settings() -> 'data_columns' <> '[]' THEN
    RETURN treaty_at.is_listed('data_columns', rel, '.' || column_name);
  END IF;
  RETURN false;
END $$;

-- Whether a foreign key, a unique index or a partition's bounds have the column.
CREATE OR REPLACE FUNCTION treaty_at.places_rows(a pg_attribute) RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN EXISTS (SELECT FROM pg_constraint WHERE conrelid = a.attrelid AND contype = 'f' AND a.attnum = ANY (conkey))
    OR EXISTS (SELECT FROM pg_index
               WHERE indrelid = a.attrelid AND (indisunique OR indisexclusion) AND a.attnum = ANY (indkey))
    OR strpos(concat(pg_get_partition_constraintdef(a.attrelid)), a.attname) > 0;
END $$;

-- A table's versions: the declared counters and times, the counters that frameworks name so, and the times that
-- a trigger keeps. Only a declaration makes one of a column that identifies or places rows.
CREATE OR REPLACE FUNCTION treaty_at.find_versions(rel regclass) RETURNS name[] LANGUAGE plpgsql STABLE AS $$
DECLARE
  numbers CONSTANT regtype[] := '{int2,int4,int8,numeric}';
  times CONSTANT regtype[] := '{timestamp,timestamptz}';
  declared name[] := '{}';
  known name[] := ARRAY(
    SELECT attname FROM pg_attribute
    WHERE attrelid = rel AND attnum > 0 AND NOT attisdropped AND CASE
      WHEN atttypid = ANY (times) THEN EXISTS (
        SELECT FROM pg_trigger g
        WHERE tgrelid = rel AND CASE WHEN tgtype & 19 = 19 AND tgenabled IN ('O', 'A') AND tgattr = ''
          THEN treaty_at.sets_time(g, attname) END) -- BEFORE each row of any UPDATE
      ELSE translate(lower(attname), '_', '') IN ('lockversion', 'rowversion', 'optlock') END);
BEGIN
  IF treaty_at.settings() -> 'version_columns' <> '[]' THEN
    declared := ARRAY(SELECT attname FROM pg_attribute
                      WHERE attrelid = rel AND attnum > 0 AND EXISTS (
                          SELECT FROM jsonb_array_elements_text(treaty_at.settings() -> 'version_columns') entry
                          WHERE right(entry, length(attname)) = attname)
                        AND treaty_at.is_listed('version_columns', rel, '.' || attname));
  END IF;
  IF known || declared = '{}' THEN
    RETURN '{}';
  END IF;
  RETURN ARRAY(
    SELECT attname FROM pg_attribute a
    WHERE attrelid = rel AND attname = ANY (known || declared) AND attgenerated = '' AND attidentity <> 'a'
      AND treaty_at.base_type(atttypid) = ANY (numbers || times)
      AND attname <> ALL (nullif(treaty_at.key_columns(rel), '{}'))
      AND (attname = ANY (declared) OR NOT treaty_at.places_rows(a))
      AND NOT treaty_at.is_data(rel, attname));
END $$;

-- find_versions(), which a session keeps until the next DDL in the setting treaty.versions: a JSON object with the
-- epoch, and the names for each table's oid. A rollback that silences triggers must plan each query anew.
CREATE OR REPLACE FUNCTION treaty_at.version_columns(rel regclass) RETURNS name[] LANGUAGE plpgsql AS $$
DECLARE
  epoch jsonb := jsonb_build_object('epoch', treaty_at.epoch());
  known jsonb := nullif(current_setting('treaty.versions', true), '');
  ignored text;
BEGIN
  IF (known @> epoch AND epoch ->> 'epoch' IS NOT NULL) IS NOT TRUE THEN
    known := epoch;
  END IF;
  IF NOT known ? rel::oid::text THEN
    known := known || jsonb_build_object(rel::oid, treaty_at.find_versions(rel)::text);
    ignored := set_config('treaty.versions', known::text, false);
  END IF;
  RETURN known ->> rel::oid::text;
END $$;

-- The value that a rollback gives a version, from the rows `old` and `new` of a write; times_sql() gives `times`.
-- It is the old value unless the write has raised it, or a counter has reached the end of its type.
--
-- A time has whole milliseconds, which an ORM can hold. Without a zone it keeps that of its writer, whose distance
-- from UTC is a multiple of 15 minutes. Two writes within a second set the same coarse time, which counts as raised.
CREATE OR REPLACE FUNCTION treaty_at.advanced_sql(times text[], a pg_attribute, old text, new text) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
  counter CONSTANT text := $sql$
    CASE WHEN ({new} > {old} OR {old} IS NULL) AND {new} < {highest} THEN ({new} + 1)::{type} ELSE {old} END$sql$;
  clock CONSTANT text := $sql$
    CASE WHEN {new} > {old} OR {old} IS NULL AND {new} IS NOT NULL
           OR {is_coarse} AND {new} = {old} AND pg_catalog.abs({ahead} - {zone}) <= 60
      THEN greatest({new}, pg_catalog.date_trunc({unit}, {now}::{base}) + {zone} * interval '1s')::{type} ELSE {old} END$sql$;
  base regtype := treaty_at.base_type(a.atttypid);
  has_zone boolean := base = 'timestamptz'::regtype;
  is_coarse boolean := coalesce(nullif(a.atttypmod, -1), (SELECT typtypmod FROM pg_type WHERE oid = a.atttypid))
                       BETWEEN 0 AND 2;
  ahead text := format($sql$(pg_catalog.date_part('epoch', %s.%I) - %s)$sql$, new, a.attname, times[1]);
BEGIN
  RETURN treaty_at.fill(CASE WHEN has_zone OR base = 'timestamp'::regtype THEN clock ELSE counter END,
    'old', format('%s.%I', old, a.attname), 'new', format('%s.%I', new, a.attname),
    'type', format_type(a.atttypid, a.atttypmod), 'base', base::text,
    'highest', CASE base WHEN 'int2'::regtype THEN '32767' WHEN 'int4'::regtype THEN '2147483647'
                         ELSE '9223372036854775807' END,
    'is_coarse', is_coarse::text, 'unit', quote_literal(CASE WHEN is_coarse THEN 'second' ELSE 'millisecond' END),
    'ahead', ahead,
    'zone', CASE WHEN has_zone THEN '0' ELSE format(
      '(CASE WHEN pg_catalog.abs(%1$s) < 14.125 * 3600 THEN 900 * pg_catalog.round(%1$s / 900) ELSE 0 END)', ahead) END,
    'now', times[2]);
END $$;

-- The `times` of advanced_sql() as literals: that of the write in seconds, and the present one.
CREATE OR REPLACE FUNCTION treaty_at.times_sql(written timestamptz) RETURNS text[] LANGUAGE sql AS $$
  SELECT ARRAY[coalesce(EXTRACT(epoch FROM written)::text, 'NULL'),
               quote_literal(to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD HH24:MI:SS.US+00'))]
$$;
