-- Builds the SQL that capture generates.

-- Replaces each {name} in a template. `holes` has names and values in turn. A value is SQL text, so
-- the caller quotes it; NULL is the empty text. Values are never searched for holes, so a column
-- may be named "{table}". '{}' is no hole.
CREATE OR REPLACE FUNCTION treaty_at.fill(template text, VARIADIC holes text[]) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
DECLARE
  value_of jsonb := jsonb_object(holes || ARRAY['', '{}']);
  parts text[] := string_to_array(template, '{');
  filled text := parts[1];
  part text;
  hole text;
BEGIN
  FOREACH part IN ARRAY parts[2:] LOOP
    hole := split_part(part, '}', 1);
    IF value_of -> hole IS NULL THEN
      RAISE 'a template of capture has no value for {%}', hole;
    END IF;
    filled := concat(filled, value_of ->> hole, substr(part, length(hole) + 2));
  END LOOP;
  RETURN filled;
END $$;
