-- A change has a tag for up to three indexed columns: the hash of that column's value in its images. So a read by
-- equality finds its rivals through an index, however many holders the table has.
--
-- The layout is a hash of the table's name and its tagged columns. Each change stores the one that its trigger
-- knew, or 0, and a reader counts every change with another layout. So DDL waits for no holder, and an outdated
-- trigger only costs time. If an UPDATE changes the column, its tag is the layout, which stands for any value.

-- The first columns of indexes whose equal values have the same text. A whole primary key needs no tag.
CREATE OR REPLACE FUNCTION treaty_at.tagged_columns(rel regclass) RETURNS name[]
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN ARRAY(
    SELECT a.attname FROM pg_index i JOIN pg_attribute a ON a.attrelid = rel AND a.attnum = i.indkey[0]
    WHERE i.indrelid = rel AND a.attgenerated = '' AND ARRAY[a.attname] <> treaty_at.key_columns(rel)
      AND a.atttypid = ANY ('{int2,int4,int8,text,varchar,uuid}'::regtype[])
      AND NOT EXISTS (SELECT FROM pg_collation WHERE oid = a.attcollation AND NOT collisdeterministic)
    GROUP BY a.attname, a.attnum ORDER BY bool_or(i.indisunique) DESC, a.attnum LIMIT 3);
END $$;

CREATE OR REPLACE FUNCTION treaty_at.layout_of(rel regclass) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
  columns name[] := treaty_at.tagged_columns(rel);
BEGIN
  RETURN CASE WHEN columns = '{}' THEN 0
              ELSE hashtextextended(concat(treaty_at.names_of(rel), columns) COLLATE "C", 0) | 1 END;
END $$;

-- native/rules.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.tag_of(value text, layout bigint) RETURNS bigint LANGUAGE sql IMMUTABLE AS $$
  SELECT pg_catalog.hashtextextended(value COLLATE pg_catalog."C", layout)
$$;

-- For the row trigger: an array of the layout and the tags. A NULL equals nothing, and so has no tag.
-- native/triggers.c has this rule in C. Change both.
CREATE OR REPLACE FUNCTION treaty_at.tags_sql(rel regclass) RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
  tag CONSTANT text := $sql$,
        CASE WHEN OLD.%1$I <> NEW.%1$I THEN %2$s ELSE treaty_at.tag_of(coalesce(NEW.%1$I, OLD.%1$I)::text, %2$s) END$sql$;
  layout text := format('int8 %L', treaty_at.layout_of(rel));
BEGIN
  RETURN 'ARRAY[' || layout || array_to_string(ARRAY(
    SELECT format(tag, c, layout) FROM unnest(treaty_at.tagged_columns(rel)) c), '') || ']';
END $$;

-- Adds the columns, which rewrites no row. A writer that knows no tags leaves the layout 0.
-- set_wait_reads() adds their indexes.
CREATE OR REPLACE FUNCTION treaty_at.make_room_for_tags() RETURNS void LANGUAGE plpgsql SET lock_timeout = '100ms' AS $$
DECLARE
  attempts_max CONSTANT int := 20;
BEGIN
  IF EXISTS (SELECT FROM pg_attribute WHERE attrelid = 'treaty_at.change'::regclass AND attname = 'layout') THEN
    RETURN;
  END IF;
  -- Phase two would queue behind a long wait for this lock, and a writer that has one may wait for phase two.
  FOR attempt IN 1..attempts_max LOOP
    BEGIN
      LOCK TABLE treaty_at.change;
      EXIT;
    EXCEPTION WHEN lock_not_available THEN
      IF attempt = attempts_max THEN
        RAISE 'this upgrade must lock treaty_at.change for a moment, but that is in use; try again when no dump or long'
          ' transaction runs' USING ERRCODE = 'lock_not_available';
      END IF;
      PERFORM pg_sleep(0.1);
    END;
  END LOOP;
  ALTER TABLE treaty_at.change ADD layout bigint DEFAULT 0, ADD tag1 bigint, ADD tag2 bigint, ADD tag3 bigint;
END $$;
