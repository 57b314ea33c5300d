#include "sqlparse/parser.h"
#include "sqlparse/traits.h"

/*
 * Which functions may answer differently to the same question within one
 * transaction, and which are known to be free of surprises. Anything in
 * neither list is merely a call.
 */

enum { P = 1 << SQL_POSTGRES, M = 1 << SQL_MYSQL, S = 1 << SQL_SQLITE };

struct function {
	const char *name;
	unsigned dialects;
	unsigned traits;
};

static const struct function volatiles[] = {
	{ "random", P | S, SQL_RANDOM },
	{ "rand", M, SQL_RANDOM },
	{ "setseed", P, SQL_VARIES },
	{ "random_normal", P, SQL_RANDOM },
	{ "array_sample", P, SQL_RANDOM },
	{ "array_shuffle", P, SQL_RANDOM },
	{ "gen_random_uuid", P, SQL_RANDOM | SQL_NEW_UUID },
	{ "uuidv4", P, SQL_RANDOM | SQL_NEW_UUID },
	{ "uuidv7", P, SQL_RANDOM | SQL_NEW_UUID },
	{ "uuid_generate_v1", P, SQL_RANDOM | SQL_NEW_UUID },
	{ "uuid_generate_v1mc", P, SQL_RANDOM | SQL_NEW_UUID },
	{ "uuid_generate_v4", P, SQL_RANDOM | SQL_NEW_UUID },
	{ "gen_random_bytes", P, SQL_RANDOM },
	{ "nextval", P | M, SQL_USES_SEQUENCE | SQL_IRREVERSIBLE },
	{ "setval", P | M, SQL_USES_SEQUENCE | SQL_IRREVERSIBLE },
	{ "currval", P, SQL_USES_SEQUENCE | SQL_VARIES | SQL_READS_LAST_VALUE },
	{ "lastval", P | M,
	  SQL_USES_SEQUENCE | SQL_VARIES | SQL_READS_LAST_VALUE },
	{ "clock_timestamp", P, SQL_VARIES },
	{ "timeofday", P, SQL_VARIES },
	{ "statement_timestamp", P, SQL_VARIES },
	{ "pg_advisory_lock", P, SQL_IRREVERSIBLE },
	{ "pg_advisory_xact_lock", P, SQL_VARIES },
	{ "pg_try_advisory_lock", P, SQL_IRREVERSIBLE },
	{ "pg_try_advisory_xact_lock", P, SQL_VARIES },
	{ "pg_advisory_lock_shared", P, SQL_IRREVERSIBLE },
	{ "pg_advisory_xact_lock_shared", P, SQL_VARIES },
	{ "pg_try_advisory_lock_shared", P, SQL_IRREVERSIBLE },
	{ "pg_try_advisory_xact_lock_shared", P, SQL_VARIES },
	{ "pg_advisory_unlock", P, SQL_IRREVERSIBLE },
	{ "pg_advisory_unlock_shared", P, SQL_IRREVERSIBLE },
	{ "pg_sleep", P, SQL_VARIES },
	{ "set_config", P, SQL_WRITES },
	{ "current_setting", P, SQL_VARIES },
	{ "txid_current", P, SQL_VARIES },
	{ "pg_notify", P, SQL_WRITES },
	{ "uuid", M, SQL_RANDOM },
	{ "uuid_short", M, SQL_RANDOM },
	{ "sys_guid", M, SQL_RANDOM },
	{ "random_bytes", M, SQL_RANDOM },
	{ "now", M, SQL_READS_TIMESTAMP },
	{ "sysdate", M, SQL_VARIES },
	{ "curdate", M, SQL_READS_TIMESTAMP },
	{ "curtime", M, SQL_READS_TIMESTAMP },
	{ "current_timestamp", M, SQL_READS_TIMESTAMP },
	{ "current_timestamp", S, SQL_VARIES },
	{ "current_date", M, SQL_READS_TIMESTAMP },
	{ "current_date", S, SQL_VARIES },
	{ "current_time", M, SQL_READS_TIMESTAMP },
	{ "current_time", S, SQL_VARIES },
	{ "localtime", M, SQL_READS_TIMESTAMP },
	{ "localtimestamp", M, SQL_READS_TIMESTAMP },
	{ "utc_timestamp", M, SQL_READS_TIMESTAMP },
	{ "utc_date", M, SQL_READS_TIMESTAMP },
	{ "utc_time", M, SQL_READS_TIMESTAMP },
	{ "unix_timestamp", M, SQL_READS_TIMESTAMP },
	{ "last_insert_id", M, SQL_READS_VARIABLE | SQL_SETS_INSERT_ID },
	{ "row_count", M, SQL_VARIES },
	{ "found_rows", M, SQL_VARIES },
	{ "get_lock", M, SQL_IRREVERSIBLE },
	{ "release_lock", M, SQL_IRREVERSIBLE },
	{ "is_free_lock", M, SQL_VARIES },
	{ "is_used_lock", M, SQL_VARIES },
	{ "release_all_locks", M, SQL_IRREVERSIBLE },
	{ "sleep", M, SQL_VARIES },
	{ "benchmark", M, SQL_VARIES },
	{ "connection_id", M, SQL_READS_VARIABLE },
	{ "load_file", M, SQL_VARIES },
	{ "randomblob", S, SQL_RANDOM },
	{ "last_insert_rowid", S, SQL_VARIES },
	{ "changes", S, SQL_VARIES },
	{ "total_changes", S, SQL_VARIES },
	/* SQLite's take 'now', in the text or from a parameter. */
	{ "date", S, SQL_VARIES },
	{ "time", S, SQL_VARIES },
	{ "datetime", S, SQL_VARIES },
	{ "julianday", S, SQL_VARIES },
	{ "unixepoch", S, SQL_VARIES },
	{ "strftime", S, SQL_VARIES },
	{ "timediff", S, SQL_VARIES },
};

static const char *const aggregates[] = {
	"any_value",
	"array_agg",
	"avg",
	"bit_and",
	"bit_or",
	"bit_xor",
	"bool_and",
	"bool_or",
	"count",
	"every",
	"group_concat",
	"json_agg",
	"json_agg_strict",
	"json_arrayagg",
	"json_group_array",
	"json_group_object",
	"json_object_agg",
	"json_objectagg",
	"jsonb_agg",
	"jsonb_agg_strict",
	"jsonb_object_agg",
	"max",
	"min",
	"std",
	"stddev",
	"stddev_pop",
	"stddev_samp",
	"string_agg",
	"sum",
	"total",
	"var_pop",
	"var_samp",
	"variance",
	"xmlagg",
};

/* Of every dialect that has them, these depend on nothing but their arguments
 * (or, count() and its like, on the rows). Types that look like calls too. */
static const char *const plain[] = {
	"abs",
	"any",
	"all",
	"some",
	"array",
	"bigint",
	"bit",
	"cast",
	"ceil",
	"ceiling",
	"char",
	"char_length",
	"coalesce",
	"concat",
	"concat_ws",
	"convert",
	"dec",
	"decimal",
	"dense_rank",
	"exists",
	"extract",
	"first_value",
	"floor",
	"greatest",
	"if",
	"ifnull",
	"iif",
	"instr",
	"int",
	"integer",
	"lag",
	"last_value",
	"lead",
	"least",
	"length",
	"lower",
	"lpad",
	"ltrim",
	"mod",
	"not",
	"ntile",
	"nullif",
	"numeric",
	"octet_length",
	"overlay",
	"position",
	"pow",
	"power",
	"rank",
	"replace",
	"reverse",
	"round",
	"row",
	"row_number",
	"rpad",
	"rtrim",
	"sign",
	"sqrt",
	"substr",
	"substring",
	"trim",
	"trunc",
	"truncate",
	"upper",
	"values",
	"varchar",
	"date_trunc",
	"date_part",
	"in",
	"and",
	"or",
	"over",
	"filter",
	"left",
	"right",
	"date_add",
	"date_sub",
	"datediff",
	"timestampdiff",
	"repeat",
	"hex",
	"unhex",
	"md5",
	"sha1",
	"sha2",
	"to_char",
	"to_date",
	"typeof",
	"json_extract",
	"generate_series",
	"unnest",
	"when",
	"then",
	"else",
	"between",
	"like",
	"is",
	"interval",
	"partition",
	"by",
	"on",
	"from",
	"where",
	"as",
	"distinct",
	"using",
	"regexp",
	"union",
	"select",
	"rows",
	"within",
};

static uint8_t lower(uint8_t c)
{
	return c >= 'A' && c <= 'Z' ? (uint8_t)(c - 'A' + 'a') : c;
}

static bool same(struct bytes name, const char *known)
{
	for (size_t i = 0; i < name.len; i++) {
		if (lower(name.data[i]) != (uint8_t)known[i])
			return false; /* its NUL too */
	}
	return known[name.len] == 0;
}

unsigned function_traits(enum sql_dialect dialect, struct bytes name)
{
	for (size_t i = 0; i < ARRAY_LEN(volatiles); i++) {
		if ((volatiles[i].dialects & (1u << dialect)) &&
		    same(name, volatiles[i].name))
			return volatiles[i].traits;
	}
	return 0;
}

static bool in_list(struct bytes name, const char *const list[], size_t n)
{
	for (size_t i = 0; i < n; i++) {
		if (same(name, list[i]))
			return true;
	}
	return false;
}

unsigned function_flags(enum sql_dialect dialect, struct bytes name)
{
	if (function_traits(dialect, name))
		return SQL_HAS_VOLATILE | SQL_HAS_CALL;
	if (in_list(name, aggregates, ARRAY_LEN(aggregates)))
		return SQL_HAS_AGGREGATE;
	if (in_list(name, plain, ARRAY_LEN(plain)))
		return 0;
	return SQL_HAS_CALL;
}

bool is_deterministic(const struct parser *p, struct bytes name)
{
	static const char *const both[] = {
		"ascii",         "binary",
		"conv",          "crc32",
		"date",          "date_format",
		"day",           "from_base64",
		"from_unixtime", "inet6_aton",
		"inet6_ntoa",    "inet_aton",
		"inet_ntoa",     "json_unquote",
		"last_day",      "lcase",
		"month",         "sha",
		"str_to_date",   "substring_index",
		"to_base64",     "to_days",
		"ucase",         "year",
	};
	/* On MariaDB these would be stored functions. */
	static const char *const mysql[] = { "bin_to_uuid", "uuid_to_bin" };

	return p->dialect == SQL_MYSQL &&
	       (in_list(name, both, ARRAY_LEN(both)) ||
		(!p->options->mariadb &&
		 in_list(name, mysql, ARRAY_LEN(mysql))));
}

unsigned bare_word_flags(enum sql_dialect dialect, struct bytes name)
{
	static const char *const bare[] = {
		"current_timestamp", "current_date",   "current_time",
		"localtime",         "localtimestamp", "utc_timestamp",
		"utc_date",          "utc_time",       "sysdate",
	};

	if (in_list(name, bare, ARRAY_LEN(bare)))
		return function_flags(dialect, name);
	return SQL_HAS_COLUMN;
}
