-- Turns a condition, as EXPLAIN VERBOSE prints it, into one that a probe can test on an image.
--
-- The result holds for every row for which the original holds. Only AND, OR, patterns, and plain
-- comparisons of columns, their JSON members and constants are understood. Anything else counts as
-- true, which is written NULL.

CREATE OR REPLACE FUNCTION treaty_at.name_pattern() RETURNS text LANGUAGE sql IMMUTABLE AS $$
  SELECT '(?:[a-z_][a-z0-9_]*|(?:"[^"]*")+)'
$$;

-- 5, 'a'::text or '{1.5}'::numeric(9,2)[]. The clock counts, because it stands still in a transaction.
CREATE OR REPLACE FUNCTION treaty_at.is_constant(operand text) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
  SELECT operand ~ ('^(?:(?:[0-9.]+|(?:''[^'']*'')+)(?:::(?:' || treaty_at.name_pattern() || '[. ]?|'
    || '[(][0-9,]+[)] ?)+(?:[[][]])?)?|true|false|now[(][)]|CURRENT_DATE|CURRENT_TIMESTAMP)$')
$$;

-- The operands and operators of one bracket, in turn: (a = ANY (b)) gives {a,=,ANY (b)}.
-- The server brackets every operation, so a text with different operators stays whole.
CREATE OR REPLACE FUNCTION treaty_at.split_bracket(condition text) RETURNS text[]
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  token text;
  depth int := 0;
  parts text[] := '{}';
  part text := '';
BEGIN
  IF condition NOT LIKE '(%)' THEN
    RETURN ARRAY[condition];
  END IF;
  FOR token IN
    SELECT (regexp_matches(substr(condition, 2, length(condition) - 2) COLLATE "C",
      '''[^'']*''|"[^"]*"| (?:AND|OR|IS|=|<>|<=?|>=?|@>|<@|&&|~~[*]?|[-#]>>?) |[^''"() ]+|.', 'g'))[1]
  LOOP
    depth := depth + CASE token WHEN '(' THEN 1 WHEN ')' THEN -1 ELSE 0 END;
    IF depth < 0 THEN
      RETURN ARRAY[condition];
    ELSIF depth = 0 AND token LIKE ' _% ' THEN
      IF btrim(token) <> parts[2] THEN
        RETURN ARRAY[condition];
      END IF;
      parts := parts || ARRAY[part, btrim(token)];
      part := '';
    ELSE
      part := part || token;
    END IF;
  END LOOP;
  RETURN parts || part;
END $$;

-- The column that an operand is, or whose JSON member it is, perhaps with a cast, if an image has its
-- value. `type` is NULL for a derived value. `scans` maps the plan's aliases to their tables.
CREATE OR REPLACE FUNCTION treaty_at.column_of(
  operand text, scans jsonb, OUT alias text, OUT name name, OUT type regtype, OUT is_text boolean)
LANGUAGE plpgsql STABLE AS $$
DECLARE
  bare text := operand;
  names text[];
  parts text[];
  whole record;
BEGIN
  IF operand ~ ('^[(].*[)]::(?:text|bpchar|character varying|numeric|bigint|integer'
                || '|double precision|boolean|jsonb?)$') THEN
    bare := regexp_replace(substr(operand, 2), '[)]::[a-z ]+$', '');
  END IF;
  IF bare ~ ('^' || treaty_at.name_pattern() || '[.]' || treaty_at.name_pattern() || '$') THEN
    names := parse_ident(bare);
    SELECT names[1], a.attname,
           CASE WHEN bare = operand OR a.atttypid = 'varchar'::regtype AND operand LIKE '%::text'
                THEN a.atttypid END,
           a.attcollation <> 0 OR operand LIKE '%::text' OR operand LIKE '%::bpchar'
             OR operand LIKE '%::character varying'
    INTO alias, name, type, is_text FROM pg_attribute a
    WHERE a.attrelid = (scans -> names[1] ->> 'rel')::oid AND a.attname = names[2]::name
      AND a.attnum > 0 AND a.attgenerated = '';
    RETURN;
  ELSIF bare <> operand THEN
    whole := treaty_at.column_of(bare, scans);
    is_text := operand ~ '::(?:text|bpchar|character varying)$';
  ELSE
    parts := CASE WHEN operand LIKE '(%>%)' THEN treaty_at.split_bracket(operand)
                  WHEN operand LIKE '%]' THEN regexp_match(operand, '^(.*)([[])([^][]*)[]]$') END;
    IF (cardinality(parts) = 3 AND parts[2] IN ('->', '->>', '#>', '#>>', '[')
        AND treaty_at.is_constant(parts[3])) IS NOT TRUE THEN
      RETURN;
    END IF;
    whole := treaty_at.column_of(parts[1], scans);
    PERFORM FROM pg_attribute WHERE attrelid = (scans -> whole.alias ->> 'rel')::oid
      AND attname = whole.name AND atttypid IN ('json'::regtype, 'jsonb'::regtype);
    IF NOT FOUND THEN
      RETURN;
    END IF;
    is_text := parts[2] LIKE '%>>';
  END IF;
  alias := whole.alias;
  name := whole.name;
END $$;

-- What no collation's lower() or upper() changes about a text in UTF-8: its ASCII, and the letters of
-- the common scripts, without case and accents. Other characters are left out, and so is the backslash.
CREATE OR REPLACE FUNCTION treaty_at.without_case(value text) RETURNS text LANGUAGE plpgsql STABLE AS $$
DECLARE
  -- Cyrillic, Greek, the final sigma, the dotless i, and old forms of Cyrillic letters.
  variants CONSTANT text := unistr(
    $u$\0410\0411\0412\0413\0414\0415\0416\0417\0418\0419\041A\041B\041C\041D\041E\041F\0420$u$
    || $u$\0421\0422\0423\0424\0425\0426\0427\0428\0429\042A\042B\042C\042D\042E\042F\0391\0392$u$
    || $u$\0393\0394\0395\0396\0397\0398\0399\039A\039B\039C\039D\039E\039F\03A0\03A1\03A3\03A4$u$
    || $u$\03A5\03A6\03A7\03A8\03A9\03C2\0131\1C80\1C81\1C82\1C83\1C84\1C85\1C86$u$);
  letters CONSTANT text := unistr(
    $u$\0430\0431\0432\0433\0434\0435\0436\0437\0438\0439\043A\043B\043C\043D\043E\043F\0440$u$
    || $u$\0441\0442\0443\0444\0445\0446\0447\0448\0449\044A\044B\044C\044D\044E\044F\03B1\03B2$u$
    || $u$\03B3\03B4\03B5\03B6\03B7\03B8\03B9\03BA\03BB\03BC\03BD\03BE\03BF\03C0\03C1\03C3\03C4$u$
    || $u$\03C5\03C6\03C7\03C8\03C9\03C3\0069\0432\0434\043E\0441\0442\0442\044A$u$);
  -- Iota is left out, because it is also the capital of an accent.
  others CONSTANT text := $re$[^ -\u005B\u005D-~\u03B1-\u03B8\u03BA-\u03C9\u0430-\u044F\u05D0-\u05EA$re$
    || $re$\u0621-\u064A\u0905-\u0939\u0E01-\u0E30\u1100-\u11FF\u3041-\u3096\u30A1-\u30FA\u3400-\u9FFF]$re$;
BEGIN
  value := regexp_replace(normalize(value, NFKD) COLLATE "C", $re$[\u00DF\u1E9E]$re$, 'ss', 'g');
  RETURN regexp_replace(translate(lower(value COLLATE "C"), variants, letters), others, '', 'g');
END $$;

-- False only if no deterministic collation lets a value match a pattern, whatever lower(), upper()
-- or ILIKE do to either side. Without `has_wildcards`, the two must be equal.
CREATE OR REPLACE FUNCTION treaty_at.may_match(value text, patterns text[], has_wildcards boolean)
RETURNS boolean LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  pattern text COLLATE "C";
  subject text COLLATE "C";
BEGIN
  FOREACH pattern IN ARRAY array_remove(patterns, NULL) LOOP
    subject := value;
    IF subject || pattern ~ '[^[:ascii:]]' THEN
      IF getdatabaseencoding() <> 'UTF8' THEN
        RETURN true;
      END IF;
      subject := translate(treaty_at.without_case(subject), '%_', '');
      -- A change of case can change the number of characters, so _ stands for any number.
      pattern := CASE WHEN has_wildcards
        THEN replace(treaty_at.without_case(regexp_replace(pattern, $re$\\[%_\\]$re$, '', 'g')), '_', '%')
        ELSE translate(treaty_at.without_case(pattern), '%_', '') END;
    END IF;
    IF (CASE WHEN has_wildcards THEN subject ILIKE pattern ELSE lower(subject) = lower(pattern) END) THEN
      RETURN true;
    END IF;
  END LOOP;
  RETURN false;
END $$;

-- The test for a LIKE or ILIKE, or for an equality with lower() or upper(); otherwise NULL.
CREATE OR REPLACE FUNCTION treaty_at.pattern_test(
  operand text, operator text, value text, is_list boolean, alias text, scans jsonb) RETURNS text
LANGUAGE plpgsql STABLE AS $$
DECLARE
  change_of_case CONSTANT text := '^(?:lower|upper)[(](.*)[)]$';
  subject text := coalesce(substring(operand, change_of_case), operand);
  pattern text := coalesce(substring(value, change_of_case), value);
  own record := treaty_at.column_of(subject, scans);
BEGIN
  -- Another type, such as citext, has its own operators. A nondeterministic collation can ignore anything.
  IF (own.alias = alias AND treaty_at.is_constant(pattern) AND pattern ~ '''::text(?:[[][]])?$'
      AND (own.type = 'text'::regtype OR subject LIKE '%::text' OR own.is_text AND subject LIKE '%)'))
     IS NOT TRUE
     OR EXISTS (SELECT FROM pg_collation WHERE treaty_at.is_user_object(oid) AND NOT collisdeterministic)
  THEN
    RETURN NULL;
  END IF;
  RETURN format(
    CASE WHEN operator = '~~' AND subject = operand AND pattern = value
         THEN '(%s COLLATE pg_catalog."C" ~~ ANY (%s))' ELSE 'treaty_at.may_match(%s, %s, %L)' END,
    subject, CASE WHEN is_list THEN pattern ELSE 'ARRAY[' || pattern || ']' END, operator <> '=');
END $$;

-- What a condition says about the rows of one scan:
--   test  an expression of that scan's columns
--   keys  for each column that must be one of some constants, a query of those
--   ties  for each other scan, the equalities between its columns and this one's
CREATE OR REPLACE FUNCTION treaty_at.read_condition(
  condition text, alias text, scans jsonb, OUT test text, OUT keys jsonb, OUT ties jsonb)
LANGUAGE plpgsql STABLE AS $$
DECLARE
  parts text[] := treaty_at.split_bracket(condition);
  is_list boolean := parts[3] LIKE 'ANY (%)';
  value text := CASE WHEN is_list THEN substr(parts[3], 6, length(parts[3]) - 6) ELSE parts[3] END;
  loose text;
  part record;
  own record;
  other record;
BEGIN
  keys := '{}';
  ties := '[]';
  IF parts[2] IN ('AND', 'OR') THEN
    FOR n IN 1..cardinality(parts) BY 2 LOOP
      part := treaty_at.read_condition(parts[n], alias, scans);
      IF parts[2] = 'AND' THEN
        keys := keys || part.keys;
        ties := ties || part.ties;
      ELSIF part.test IS NULL THEN
        test := NULL;
        RETURN;
      END IF;
      test := concat_ws(' ' || parts[2] || ' ', nullif(test, ''), part.test);
    END LOOP;
    test := '(' || nullif(test, '') || ')';
    RETURN;
  END IF;

  IF cardinality(parts) = 1 OR cardinality(parts) = 3 AND parts[2] = 'IS'
                               AND parts[3] ~ '^(?:NOT )?(?:NULL|TRUE|FALSE)$' THEN
    own := treaty_at.column_of(regexp_replace(parts[1], '^NOT ', ''), scans);
    test := CASE WHEN own.alias = alias THEN condition END;
    RETURN;
  ELSIF cardinality(parts) <> 3 OR parts[2] IN ('IS', '->', '->>', '#>', '#>>') THEN
    RETURN;
  ELSIF parts[2] LIKE '~~%'
        OR parts[2] = '=' AND ARRAY[left(parts[1], 6), left(value, 6)] && '{lower(,upper(}' THEN
    test := treaty_at.pattern_test(parts[1], parts[2], value, is_list, alias, scans);
    IF test IS NULL AND parts[2] = '=' AND NOT is_list THEN
      test := treaty_at.pattern_test(value, '=', parts[1], false, alias, scans);
    END IF;
    RETURN;
  END IF;
  own := treaty_at.column_of(parts[1], scans);
  IF own.alias IS DISTINCT FROM alias AND NOT is_list THEN
    own := treaty_at.column_of(value, scans);
    value := parts[1];
  END IF;
  other := treaty_at.column_of(value, scans);
  IF own.alias IS DISTINCT FROM alias OR other.alias IS NULL AND NOT treaty_at.is_constant(value) THEN
    RETURN;
  END IF;

  -- A plan does not show a column's COLLATE clause. So only the equality of texts is understood,
  -- which is the same in all collations but the nondeterministic ones.
  IF own.is_text THEN
    IF parts[2] <> '=' THEN
      RETURN;
    END IF;
    SELECT string_agg(format(' OR %s COLLATE %s = %s', parts[1], oid::regcollation, parts[3]), '')
    INTO loose FROM pg_collation WHERE treaty_at.is_user_object(oid) AND NOT collisdeterministic;
    condition := concat('(', condition, loose, ')');
  END IF;
  IF other.alias <> alias THEN
    IF parts[2] = '=' AND NOT is_list THEN
      ties := jsonb_build_array(jsonb_build_object('alias', other.alias, 'test', condition));
    END IF;
    RETURN;
  END IF;
  test := condition;
  -- Equal values of these types have the same text.
  IF parts[2] = '=' AND loose IS NULL AND (
       own.type = ANY ('{int2,int4,int8}'::regtype[])
         AND value ~ '^[0-9]+$|''::(?:smallint|integer|bigint)(?:[[][]])?$'
       OR own.type = ANY ('{text,varchar,uuid}'::regtype[]) AND value ~ '''::(?:text|uuid)(?:[[][]])?$')
  THEN
    keys := jsonb_build_object(own.name, format(
      CASE WHEN is_list THEN 'SELECT pg_catalog.unnest(%s)' ELSE 'SELECT %s' END, value));
  END IF;
END $$;

-- The kind of the first part of a condition that concerns a scan, and that read_condition() leaves
-- out. It is for a message, and so has no value.
CREATE OR REPLACE FUNCTION treaty_at.kind_left_out(condition text, alias text, scans jsonb)
RETURNS text LANGUAGE plpgsql STABLE STRICT AS $$
DECLARE
  parts text[] := treaty_at.split_bracket(condition);
  shape text := regexp_replace(condition, '''[^'']*''|"[^"]*"', 'x', 'g');
  read record;
BEGIN
  IF parts[2] = 'AND' THEN
    RETURN (SELECT kind FROM unnest(parts) part, treaty_at.kind_left_out(part, alias, scans) kind
            WHERE kind IS NOT NULL LIMIT 1);
  END IF;
  read := treaty_at.read_condition(condition, alias, scans);
  RETURN CASE
    WHEN read.test IS NOT NULL OR read.ties <> '[]' THEN NULL
    WHEN shape ~ 'SubPlan|InitPlan|[$][0-9]' THEN 'the result of a subquery'
    WHEN strpos(translate(condition, '(', ' '), ' ' || translate(quote_ident(alias), '(', ' ') || '.') = 0
      THEN NULL
    WHEN parts[2] = 'OR' THEN 'one of the alternatives of an OR'
    WHEN shape ~ '[a-zA-Z0-9_][(]' THEN 'a function'
    WHEN parts[2] LIKE '~~%' THEN 'this pattern'
    WHEN parts[2] = '=' AND shape ~ '[.][a-z_].* = .*[.][a-z_]' THEN 'this kind of join'
    ELSE 'this operator or expression' END;
END $$;

-- False if a constant or an image might be read back as another value, or if a comparison might
-- run a function of the application's that is not a plain operator.
CREATE OR REPLACE FUNCTION treaty_at.can_test_conditions() RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  RETURN current_setting('DateStyle') LIKE 'ISO%' AND current_setting('extra_float_digits')::int > 0
    AND current_setting('IntervalStyle') <> 'sql_standard' AND current_setting('array_nulls') = 'on'
    AND current_setting('standard_conforming_strings') = 'on'
    AND NOT EXISTS (
      SELECT FROM (
        SELECT oprcode FROM pg_operator WHERE treaty_at.is_user_object(oid)
          AND oprname::text IN ('=', '<>', '<', '<=', '>', '>=', '@>', '<@', '&&',
                                '~~', '->', '->>', '#>', '#>>')
        UNION ALL
        SELECT castfunc FROM pg_cast WHERE treaty_at.is_user_object(oid)) code (routine)
      WHERE (SELECT provolatile = 'v' OR NOT proisstrict FROM pg_proc WHERE oid = routine));
END $$;

-- Whether the caller may see a table's images, and can parse them without a surprise: money depends
-- on the locale, and a type of the application's may contain it, or a domain with a volatile check.
CREATE OR REPLACE FUNCTION treaty_at.can_test_images(rel regclass) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
  IF NOT treaty_at.may_read_images(rel) THEN
    RETURN false;
  END IF;
  PERFORM FROM pg_attribute WHERE attrelid = rel AND attnum > 0
    AND (treaty_at.is_user_object(atttypid) OR atttypid = ANY ('{money,_money}'::regtype[]));
  IF NOT FOUND THEN
    RETURN true;
  END IF;
  RETURN NOT EXISTS (
    WITH RECURSIVE used (type) AS (
      SELECT reltype FROM pg_class WHERE oid = rel
      UNION
      SELECT unnest(ARRAY[t.typbasetype, t.typelem]
        || ARRAY(SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0)
        || ARRAY(SELECT rngsubtype FROM pg_range WHERE t.oid IN (rngtypid, rngmultitypid)))
      FROM used, LATERAL (SELECT * FROM pg_type WHERE oid = used.type OFFSET 0) t)
    SELECT FROM used WHERE type = 'money'::regtype OR type <> 0 AND EXISTS (
      SELECT FROM pg_constraint c, regexp_matches(c.conbin, 'funcid ([0-9]+)', 'g') m
      WHERE c.contypid = used.type
        AND (SELECT provolatile = 'v' FROM pg_proc WHERE oid = m[1]::oid) OFFSET 0));
END $$;
