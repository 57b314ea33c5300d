#include "capture/native/literal.h"

#include <ctype.h>
#include <pgtime.h>

/*
 * True if record_out() would quote the field. It quotes an empty text to tell it from
 * NULL.
 */
static bool needs_quotes(const char *field)
{
	for (const char *c = field; *c; c++)
		if (*c == '"' || *c == '\\' || *c == '(' || *c == ')' ||
		    *c == ',' || isspace((unsigned char)*c))
			return true;
	return !*field;
}

text *literal_join(char *const *fields, int n_fields)
{
	StringInfoData out;

	initStringInfo(&out);
	appendStringInfoSpaces(&out, VARHDRSZ);
	appendStringInfoChar(&out, '(');
	for (int i = 0; i < n_fields; i++) {
		CHECK_FOR_INTERRUPTS();
		if (i > 0)
			appendStringInfoChar(&out, ',');
		if (!fields[i])
			continue;
		if (!needs_quotes(fields[i])) {
			appendStringInfoString(&out, fields[i]);
			continue;
		}
		appendStringInfoChar(&out, '"');
		for (const char *c = fields[i]; *c; c++) {
			if (*c == '"' || *c == '\\')
				appendStringInfoCharMacro(&out, *c);
			appendStringInfoCharMacro(&out, *c);
		}
		appendStringInfoChar(&out, '"');
	}
	appendStringInfoChar(&out, ')');
	SET_VARSIZE(out.data, out.len);
	return (text *)out.data;
}

/*
 * Reads what record_out() and literal_join() write, and not every input of record_in():
 * inside quotes, a quote or a backslash is doubled. It unquotes each field in place, in a
 * copy of the text, which works because `out` never passes `in`. A field without any
 * character, not even quotes, is NULL.
 */
List *literal_split(Datum literal)
{
	char *in = TextDatumGetCString(literal);
	List *fields = NIL;
	char separator = *in;

	if (separator != '(')
		return NIL;
	while (separator != ')') {
		char *start = ++in, *out = start;
		bool is_quoted = false;

		for (; is_quoted || (*in != ',' && *in != ')'); in++) {
			bool is_doubled = *in && in[1] == *in &&
					  (*in == '"' || *in == '\\');

			if (!*in)
				return NIL;
			if (is_quoted && is_doubled)
				*out++ = *++in;
			else if (*in == '"')
				is_quoted = !is_quoted;
			else
				*out++ = *in;
		}
		separator = *in;
		*out = '\0';
		fields = lappend(fields, in == start ? NULL : start);
	}
	return in[1] ? NIL : fields;
}

/*
 * True if dates and times already print as in an image. Keep it equal to the condition in
 * treaty_at.settings_fit_sql().
 */
static bool has_usual_times(void)
{
	const char *zone = pg_get_timezone_name(session_timezone);

	return DateStyle == USE_ISO_DATES &&
	       (!strcmp(zone, "UTC") || !strcmp(zone, "Etc/UTC") ||
		!strcmp(zone, "GMT"));
}

int literal_fix_settings(const struct rules *rules)
{
	enum { FOR_TIMES = 2 };
	/*
	 * Must equal the SET clauses of treaty_at.image(). The first FOR_TIMES settings
	 * are enough for dates and times.
	 */
	static const char *const settings[][2] = {
		{ "DateStyle", "ISO, YMD" },
		{ "TimeZone", "UTC" },
		{ "search_path", "pg_catalog, pg_temp" },
		{ "IntervalStyle", "postgres" },
		{ "extra_float_digits", "3" },
		{ "bytea_output", "hex" },
		{ "lc_monetary", "C" },
		{ "quote_all_identifiers", "off" },
	};
	int n = rules->settings == IMAGE_ANY ? lengthof(settings) : FOR_TIMES;
	int level;

	if (rules->settings == IMAGE_FIXED ||
	    (rules->settings == IMAGE_HAS_TIMES && has_usual_times()))
		return 0;
	level = NewGUCNestLevel();
	for (int i = 0; i < n; i++)
		set_config_option(settings[i][0], settings[i][1], PGC_USERSET,
				  PGC_S_SESSION, GUC_ACTION_SAVE, true, 0,
				  false);
	return level;
}

void literal_restore_settings(int level)
{
	if (level)
		AtEOXact_GUC(true, level);
}

Datum literal_of_row(const TupleTableSlot *row, const struct columns *columns)
{
	int n = columns ? columns->n : row->tts_tupleDescriptor->natts;
	char **fields = palloc0(n * sizeof(char *));
	int n_fields = 0;

	require_deformed(row);
	for (int i = 0; i < n; i++) {
		int at = columns ? columns->at[i] : i;
		Form_pg_attribute a =
			TupleDescAttr(row->tts_tupleDescriptor, at);
		bool is_varlena;
		Oid output;

		if (a->attisdropped)
			continue;
		if (!row->tts_isnull[at]) {
			getTypeOutputInfo(a->atttypid, &output, &is_varlena);
			fields[n_fields] = OidOutputFunctionCall(
				output, row->tts_values[at]);
		}
		n_fields++;
	}
	return PointerGetDatum(literal_join(fields, n_fields));
}

int32 literal_hash(Datum literal)
{
	const text *t = DatumGetTextPP(literal);

	return text_hash(VARDATA_ANY(t), VARSIZE_ANY_EXHDR(t));
}
