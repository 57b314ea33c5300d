#include "tests/random/session/grammar.h"

#include "tests/random/bound.h"
#include "tests/random/session/script.h"

#include <stdio.h>

enum {
	PG = SERVER_POSTGRES | SERVER_POSTGRES_18,
	MY = SERVER_MARIADB | SERVER_MYSQL,
	LITE = SERVER_SQLITE,
	ALL = PG | MY | LITE,
};

#define T(name) TRAIT_BIT(TRAIT_##name)
/* Not a trait. Treaty may refuse the statement instead of keeping its meaning: it has
 * a side effect in its condition, or reads what Treaty's own statements overwrite. */
#define REFUSABLE TRAIT_BIT(TRAITS)

static_assert(TRAITS < 64, "REFUSABLE needs a bit");

/*
 * In a rule's text, [name] is a symbol, {a~b} a choice, ^ a digit from 1 to 9, and #
 * such a digit that may be bound. [east] and [west] come from the calendar.
 *
 * No result may depend on the plan or on the physical order of rows, which differ
 * between the sides: every ORDER BY is total, and every LIMIT has an ORDER BY.
 */
static const struct grammar_rule {
	const char *symbol;
	unsigned servers, weight;
	uint64_t traits;
	const char *text;
} rules[] = {
	/* clang-format off */
	{ "statement", PG | MY, 6, T(LOCKING_READ), "[locking read]" },
	{ "statement", ALL, 9, 0, "[write]" },
	{ "statement", PG | MY, 3, T(SIDE_EFFECT), "[side effect]" },
	{ "statement", MY | LITE, 2, T(ROW_COUNT) | REFUSABLE, "[dependent]" },
	{ "statement", MY, 2, T(WARNINGS), "[warning]" },
	{ "statement", PG | MY, 1, 0, "[execute]" },
	{ "statement", ALL, 1, T(SELECT), "SELECT [columns] FROM job WHERE [condition] ORDER BY [order]" },

	{ "condition", ALL, 2, 0, "job.id = #" },
	{ "condition", ALL, 3, 0, "[range]" },
	{ "condition", ALL, 4, T(CLOCK), "[clock]{~~ AND [range]}" },
	{ "range", ALL, 1, 0, "{job.id > #~job.id IN (#, #, #)~prio < #~note <> 'a'~job.id % 2 = 0}" },
	{ "clock", ALL, 2, 0, "due {=~=~<~>=} '2020-03-0{1~2~3} 00:00:00'" },
	{ "clock", PG, 3, 0, "day = {'today'~'today'~'yesterday'~date 'tomorrow'~current_date~now()::date}" },
	{ "clock", PG, 3, 0, "due {<~>} {'now'~'now'~'today'~timestamptz 'now'~now()~current_timestamp~localtimestamp}" },
	{ "clock", PG, 1, 0, "due < {clock~statement}_timestamp()" },
	{ "clock", PG, 1, 0, "due::date = '{2020-03-01~03/02/2020~02/03/2020}'" },
	{ "clock", MY, 3, 0, "day = {CURDATE()~CURRENT_DATE~UTC_DATE()~DATE(NOW())~CURDATE() - INTERVAL 1 DAY}" },
	{ "clock", MY, 3, 0, "due {<~>=} {NOW()~NOW(6)~CURRENT_TIMESTAMP~LOCALTIME~FROM_UNIXTIME(UNIX_TIMESTAMP())}" },
	{ "clock", MY, 1, REFUSABLE, "due < SYSDATE()" },
	{ "clock", LITE, 3, 0, "day = date('now', '{[east]~[west]} hours')" },
	{ "clock", LITE, 2, 0, "due {<~>} {CURRENT_TIMESTAMP~datetime('now')}" },

	{ "locking read", ALL, 5, 0, "SELECT [columns] FROM job[where] ORDER BY [order][page] [lock]" },
	{ "locking read", ALL, 2, 0, "SELECT [columns] FROM job[where] [lock]" },
	{ "locking read", ALL, 1, 0, "SELECT id, -prio AS prio, note FROM job[where] ORDER BY {prio~2~2 DESC}, 1[page] [lock]" },
	{ "locking read", PG, 1, 0, "(SELECT id, note FROM job[where] ORDER BY [order])[page] [lock]" },
	{ "locking read", ALL, 4, T(LOCKING_JOIN),
	  "SELECT {*~job.*, step.n~step.id, prio, note~n, step.*} FROM [join][where] "
	  "ORDER BY {~2, ~3 DESC, ~prio, }step.id{~ DESC}[page] [join lock]" },
	{ "locking read", ALL, 1, T(LOCKING_JOIN), "SELECT note, n FROM [join][where] [join lock]" },
	{ "locking read", PG | SERVER_MYSQL, 1, T(LOCKING_JOIN),
	  "SELECT note, n FROM job LEFT JOIN step ON step.job = job.id[where] ORDER BY job.id, step.id[page] FOR UPDATE OF job" },
	{ "locking read", MY, 2, 0, "SELECT {count(*)~sum(prio), max(job.id)~DISTINCT prio} FROM {job~job~[join]}[where] [inner lock]" },
	{ "locking read", MY, 1, 0, "SELECT prio, count(*) FROM job[where] GROUP BY prio ORDER BY prio[page] [inner lock]" },
	{ "locking read", ALL, 2, 0, "SELECT {~NOT }EXISTS (SELECT {*~1} FROM job WHERE [range]{~ LIMIT 1} [inner lock]) AS found" },
	{ "locking read", ALL, 1, 0, "SELECT id FROM step WHERE {~NOT }EXISTS (SELECT 1 FROM job WHERE job.id = step.job AND [range] [inner lock])" },
	{ "locking read", ALL, 2, 0,
	  "{SELECT {count(*)~max(note)} FROM ([locker]) j~WITH j AS ([locker]) SELECT * FROM j}" },
	{ "locker", ALL, 1, 0, "SELECT id, note FROM job WHERE {[range]~day = CURRENT_DATE} [inner lock]" },
	{ "inner lock", ALL, 3, 0, "FOR UPDATE{~ NOWAIT}" },
	{ "inner lock", PG | SERVER_MYSQL, 1, 0, "FOR SHARE" },
	{ "columns", ALL, 1, 0, "{*~id~id, note~note, prio + 1 AS p~due, day, note~job.*, id}" },
	{ "where", ALL, 1, 0, "{~ WHERE [condition]}" },
	{ "order", ALL, 1, 0, "{~~prio, ~prio DESC, ~day, ~prio % 3, }job.id{~ DESC}" },
	{ "join", ALL, 1, 0, "{job JOIN step~step JOIN job} ON step.job = job.id" },
	{ "page", ALL, 2, 0, "" },
	{ "page", ALL, 4, T(PAGING), " LIMIT {1~2~3~^}{~ OFFSET {1~2~3}~ OFFSET ^}" },
	{ "page", PG | SERVER_MARIADB, 1, T(PAGING), " LIMIT # OFFSET #" },
	{ "page", PG | SERVER_MARIADB, 1, T(PAGING), " OFFSET {1~3} ROWS{~ FETCH FIRST ^ ROWS ONLY}" },
	{ "page", MY, 1, T(PAGING), " LIMIT {1~2~3}, ^" },
	{ "lock", ALL, 4, 0, "FOR UPDATE{~~~ NOWAIT~ SKIP LOCKED}" },
	{ "lock", PG, 1, 0, "FOR {SHARE~NO KEY UPDATE}" },
	{ "lock", MY, 1, 0, "LOCK IN SHARE MODE" },
	{ "join lock", ALL, 1, 0, "[lock]" },
	{ "join lock", PG | SERVER_MYSQL, 1, 0, "FOR UPDATE OF {job~step~job, step}" },

	{ "write", ALL, 5, 0, "[update]" },
	{ "write", ALL, 3, 0, "[delete]" },
	{ "write", ALL, 1, T(INSERT), "INSERT INTO job (id, prio, note, due, size, price) VALUES (1^, #, '1', '2020-03-02 00:00:00', #, ^.5)" },
	{ "write", ALL, 2, T(INSERT), "INSERT INTO entry (n) VALUES (#){~, (#)}" },
	/* No tag references these keys: a new cascade would block the undo of the insert. */
	{ "write", ALL, 1, T(UPSERT), "INSERT INTO job (id, prio) VALUES ({1~3~4~1^}, #) [on conflict] prio = job.prio + 1" },
	{ "write", ALL, 3, T(UPSERT), "[upsert]" },
	{ "upsert", PG | LITE, 2, 0, "INSERT INTO entry (n, name) [names] ON CONFLICT {DO NOTHING~(lower(name)) DO UPDATE SET n = entry.n + 1}" },
	{ "upsert", SERVER_MYSQL, 2, 0, "INSERT INTO entry (n, name) [names] ON DUPLICATE KEY UPDATE n = n + 1" },
	{ "upsert", PG | LITE, 2, T(CLOCK), "INSERT INTO entry [daily] ON CONFLICT (day, page) DO UPDATE SET n = entry.n + 1" },
	{ "upsert", MY, 2, T(CLOCK), "INSERT INTO entry [daily] ON DUPLICATE KEY UPDATE n = n + 1" },
	{ "upsert", MY, 1, 0, "INSERT IGNORE INTO step VALUES (#, 1, 1), (1^, 1, 1)" },
	{ "upsert", PG, 1, 0,
	  "INSERT INTO entry (id, name) SELECT {1000 + nextval('counter')~id - length(gen_random_uuid()::text)}, note "
	  "FROM job WHERE [range] ORDER BY job.id ON CONFLICT DO NOTHING" },
	{ "names", ALL, 2, 0, "VALUES (#, '{a~A}'){~, (#, {'b'~'B'~NULL})}" },
	{ "names", PG | LITE, 1, 0, "SELECT prio, upper(note) FROM job WHERE id = #" },
	{ "daily", ALL, 1, 0, "(n, page, day) VALUES (#, {1~1~2}, [today])" },
	{ "daily", ALL, 1, 0, "(n, page) VALUES (#, {1~1~2})" },
	{ "today", PG, 1, 0, "{current_date~date_trunc('day', now())~now() - interval '1 day'}" },
	{ "today", MY, 1, 0, "LEAST({CURDATE()~DATE(NOW())~UTC_DATE - INTERVAL 1 DAY}, DATE '2020-06-01')" },
	{ "today", LITE, 1, 0, "date('now', '{[east]~[west]} hours')" },
	{ "write", PG | LITE, 1, T(UPDATE_JOIN), "UPDATE step SET n = n + prio FROM job WHERE step.job = job.id AND [condition]" },
	{ "write", MY, 1, T(UPDATE_JOIN), "UPDATE step STRAIGHT_JOIN job ON step.job = job.id SET n = n + prio WHERE [condition]" },
	{ "write", MY, 1, T(UPDATE_JOIN), "{UPDATE [outer join] SET n = n + prio~DELETE step FROM [outer join]}[where]" },
	/* sql_safe_updates judges the plan, which without hints depends on each twin's statistics. */
	{ "write", MY, 1, T(DELETE), "DELETE a, b FROM step a FORCE INDEX (PRIMARY){, step b FORCE INDEX (PRIMARY) WHERE~ LEFT JOIN step b FORCE INDEX (PRIMARY) ON} b.id = a.{id + 4~n} AND a.id {=~<} #" },
	{ "write", PG | MY, 1, T(UPDATE), "UPDATE step SET n = n + 1 WHERE job IN (SELECT id FROM job WHERE [range] [inner lock])" },
	/* These set step.job to -9 if they read the rival's value. */
	{ "write", PG | MY, 1, T(INSERT_SELECT), "INSERT INTO step SELECT ^00 + id, -length(note), 0 FROM job WHERE [range] [inner lock]" },
	{ "write", PG | MY, 1, T(UPDATE), "UPDATE step SET job = -9 WHERE id = # AND 9 IN (SELECT length(note) FROM job WHERE [range] [inner lock])" },
	{ "write", PG, 1, T(WITH), "WITH w AS (UPDATE step SET n = n + prio FROM job WHERE step.job = job.id AND [range] RETURNING {n~step.id~step.*}) SELECT * FROM w" },
	{ "write", MY, 1, T(INSERT), "INSERT INTO entry (id, n) VALUES ({0x0^~0x3^~b'11'~'^'~TRUE}, #)" },
	{ "outer join", MY, 1, 0, "{job LEFT JOIN step~step RIGHT JOIN job} ON step.job = job.id" },
	{ "update", ALL, 1, T(UPDATE), "UPDATE job SET [assignment] WHERE [condition][write tail]" },
	{ "delete", ALL, 1, T(DELETE), "DELETE FROM job WHERE [condition][write tail]" },
	{ "write tail", ALL, 4, 0, "" },
	{ "write tail", PG | LITE, 1, 0, " RETURNING {*~id, prio~due}" },
	{ "write tail", MY, 1, 0, " ORDER BY [order] LIMIT {1~2~3}" },
	{ "on conflict", PG | LITE, 1, 0, "ON CONFLICT (id) DO UPDATE SET" },
	{ "on conflict", MY, 1, 0, "ON DUPLICATE KEY UPDATE" },
	{ "assignment", ALL, 5, 0, "{prio = prio + #~prio = prio + 1~prio = #~note = '^'~prio = prio}" },
	{ "assignment", ALL, 1, T(CLOCK), "due = '2020-03-0^ 00:00:00'" },
	{ "assignment", PG, 1, T(CLOCK), "day = {'today'~'tomorrow'~current_date}" },
	{ "assignment", MY, 1, T(CLOCK), "due = LEAST(NOW(), TIMESTAMP '2020-06-01 00:00:00')" },
	{ "new column", ALL, 1, T(UPDATE), "UPDATE job SET extra = # WHERE [range]" },
	{ "call", ALL, 1, 0, "{SELECT fee(^)~UPDATE step SET n = fee(n) WHERE id = #}" },
	{ "rival", ALL, 1, T(OVERLAP), "UPDATE job SET note = '" SCRIPT_UNDECIDED "' WHERE id = ^" },

	{ "side effect", PG, 3, T(LOCKING_READ), "SELECT id, nextval('counter') FROM job[where] ORDER BY [order][page] FOR UPDATE" },
	{ "side effect", PG, 1, T(LOCKING_READ),
	  "SELECT nextval('counter') FROM job WHERE id = # ORDER BY id FOR UPDATE;"
	  "SELECT nextval('counter')" },
	{ "side effect", PG, 2, T(UPDATE), "UPDATE job SET prio = nextval('counter') WHERE id = #" },
	{ "side effect", PG, 1, T(INSERT), "INSERT INTO entry (n) VALUES (nextval('counter')) RETURNING *" },
	{ "side effect", PG, 2, REFUSABLE, "[write head] WHERE id = {# AND nextval('counter') > 0~(SELECT nextval('counter') % 9)}" },
	{ "side effect", MY, 2, T(LOCKING_READ), "SELECT id, @i := @i + 1 FROM job WHERE id > # ORDER BY id{~ LIMIT 2} FOR UPDATE" },
	{ "side effect", MY, 1, T(LOCKING_READ), "SELECT prio INTO @i FROM job WHERE id = # FOR UPDATE" },
	{ "side effect", MY, 2, T(UPDATE), "UPDATE job SET prio = {(@i := @i + 1)~LAST_INSERT_ID(ABS(prio) + 1)} WHERE [condition] ORDER BY id" },
	/* Without a column in it, the optimizer evaluates an assignment as often as it likes. */
	{ "side effect", MY, 2, REFUSABLE, "[write head] WHERE prio > # AND {(@i := @i + SIGN(id)) > 0~LAST_INSERT_ID(id)~(SELECT @i := @i + id)}" },
	{ "write head", ALL, 1, 0, "{UPDATE job SET prio = prio + 1~DELETE FROM job}" },

	{ "dependent", MY, 2, 0, "[write];UPDATE step SET n = {n + 5 WHERE id = # AND ROW_COUNT() = 1~ROW_COUNT() WHERE id = #}" },
	{ "dependent", MY, 2, 0,
	  "SELECT SQL_CALC_FOUND_ROWS id FROM job[where] ORDER BY id LIMIT 2{~ FOR UPDATE};"
	  "{SELECT FOUND_ROWS()~UPDATE step SET n = FOUND_ROWS() WHERE id = #}" },
	{ "dependent", LITE, 1, 0, "[write];UPDATE step SET n = {n + 5 WHERE id = # AND changes() = 1~changes() WHERE id = #}" },
	/* As a transaction's first write, this reads the previous transaction's count. */
	{ "dependent", LITE, 1, 0, "UPDATE step SET n = changes() WHERE id < #" },

	{ "warning", MY, 3, 0, "[write head] WHERE {note = 0~1 / (id - ^) > 0}{~ AND [condition]}" },
	{ "warning", MY, 1, T(UPDATE), "UPDATE {~IGNORE }job SET note = REPEAT('1', 20) WHERE id = #" },
	{ "warning", MY, 1, T(INSERT), "INSERT {~IGNORE }INTO step VALUES (#, 1, 1)" },
	{ "warning", MY, 1, T(LOCKING_READ), "SELECT id, note + 0 FROM job ORDER BY id[page] FOR UPDATE" },

	{ "execute", MY, 1, 0,
	  "PREPARE p FROM '{SELECT id, ? FROM job ORDER BY id~SELECT LEFT(111, ?)~"
	  "SELECT id FROM job WHERE id > ? ORDER BY id LIMIT 2 FOR UPDATE~[write head] WHERE id = ?}';"
	  "SET @i = ^;EXECUTE p USING @i" },
	{ "execute", PG, 1, 0,
	  "PREPARE p (int) AS {SELECT id FROM job WHERE id > $1 ORDER BY id LIMIT 2 FOR UPDATE~[write head] WHERE id = $1};"
	  "EXECUTE p (^);DEALLOCATE p" },

	{ "setting", PG, 12, T(CLOCK), "SET TIME ZONE {[east]~[west]~[west]}" },
	{ "setting", PG, 1, T(CLOCK), "SELECT set_config('timezone', '{[east]~[west]}', false)" },
	{ "setting", PG, 1, T(CLOCK), "SET datestyle = 'ISO, {DMY~MDY}'" },
	{ "setting", MY, 2, T(CLOCK), "SET time_zone = '{+00~+12~-12}:00'" },
	/* The last second of 2020-03-01 in UTC, the next two, and the real clock. */
	{ "setting", MY, 6, T(CLOCK), "SET timestamp = {1583107199~1583107200~1583107201.5~DEFAULT}" },
	{ "setting", MY, 1, 0, "SET sql_safe_updates = {0~1~1}" },
	{ "setting", MY, 1, 0, "SET sql_mode = '{~ERROR_FOR_DIVISION_BY_ZERO~STRICT_ALL_TABLES}'" },
	{ "setting", MY, 1, 0, "SET collation_connection = utf8mb4_{bin~unicode_ci}" },
	{ "local setting", PG, 1, T(CLOCK), "SET LOCAL TIME ZONE {[east]~[west]}" },
	{ "begin", ALL, 2, 0, "BEGIN" },
	{ "begin", PG, 1, 0, "BEGIN ISOLATION LEVEL REPEATABLE READ" },

	{ "open", ALL, 3, 0, "BEGIN{~;SAVEPOINT a}" },
	{ "open", MY, 3, 0, "SET autocommit = 0{~;SAVEPOINT a}" },
	{ "open", LITE, 2, 0, "SAVEPOINT [savepoint]" },
	{ "work", ALL, 6, T(UPDATE), "UPDATE step SET n = n + # WHERE id = {1~#}" },
	{ "work", ALL, 2, T(DELETE), "DELETE FROM step WHERE id = #" },
	{ "work", ALL, 2, T(INSERT), "INSERT INTO step VALUES (1^, 1, #){~~, (1, 1, 1)}" },
	{ "work", LITE, 1, T(INSERT) | REFUSABLE, "INSERT OR {ROLLBACK~FAIL} INTO step VALUES (1^, 1, #), (1, 1, 1)" },
	{ "work", ALL, 3, T(UPDATE), "UPDATE tag SET job = job + 1 WHERE id = 1" },
	{ "work", ALL, 1, T(UPDATE), "UPDATE step SET n = n + 1 WHERE id IN (SELECT id FROM tag)" },
	{ "work", ALL, 2, T(SELECT), "SELECT {id, n FROM step~id FROM tag}" },
	{ "work", PG | MY, 1, T(LOCKING_READ), "SELECT id FROM tag WHERE id < 3 FOR UPDATE" },
	{ "shadow", ALL, 1, 0, "CREATE TEMPORARY TABLE tag (id int PRIMARY KEY, job int);INSERT INTO tag VALUES (1, 0)" },
	{ "shadow", PG, 1, 0, "{DROP TABLE IF EXISTS pg_temp.tag~DISCARD TEMP}" },
	{ "shadow", MY, 1, 0, "DROP TEMPORARY TABLE IF EXISTS tag" },
	{ "shadow", LITE, 1, 0, "DROP TABLE IF EXISTS temp.tag" },
	{ "control", ALL, 8, 0, "SAVEPOINT [savepoint]{~;[work]}" },
	{ "control", ALL, 6, 0, "ROLLBACK TO {~SAVEPOINT }[savepoint]" },
	{ "control", ALL, 3, 0, "RELEASE SAVEPOINT [savepoint]" },
	{ "control", ALL, 3, 0, "{[commit]~ROLLBACK}" },
	{ "control", PG, 2, 0, "{BEGIN~START TRANSACTION~ABORT~SET TRANSACTION ISOLATION LEVEL REPEATABLE READ~SET CONSTRAINTS ALL IMMEDIATE}" },
	{ "control", LITE, 2, 0, "BEGIN{~ IMMEDIATE}" },
	{ "control", MY, 2, REFUSABLE, "{BEGIN~START TRANSACTION}" },
	{ "control", PG | MY, 1, REFUSABLE, "{COMMIT~ROLLBACK} AND CHAIN" },
	{ "control", MY, 4, 0, "SET [autocommit]" },
	{ "control", MY, 2, REFUSABLE, "SET {@i = 1, [autocommit]~[autocommit], @i = 1~@@session.`autocommit` = 1~autocommit = {@i~2~1 - 0}}" },
	/* The servers reject most of these. */
	{ "control", ALL, 1, REFUSABLE, "{COMMIT~ROLLBACK} {TRANSACTION~WORK~now}" },
	{ "commit", ALL, 4, 0, "COMMIT" },
	{ "commit", PG | LITE, 1, 0, "END" },
	{ "commit", PG | MY, 1, 0, "COMMIT {WORK~AND NO CHAIN}" },
	{ "autocommit", MY, 1, 0, "{{~SESSION ~@@}{autocommit~`autocommit`}~@@session.autocommit} = {0~1~1~ON~OFF~DEFAULT}" },
	{ "savepoint", ALL, 8, 0, "{a~a~A~b}" },
	{ "savepoint", PG | LITE, 1, 0, "\"{a~A}\"" },
	{ "savepoint", MY, 1, 0, "`{a~A~á}`" },

	/* These leave the table open to another session's DDL in a local transaction. */
	{ "before ddl", PG | MY, 2, 0, "SELECT count(*) FROM step" },
	{ "before ddl", PG | SERVER_MARIADB, 2, 0, "SAVEPOINT s;[update];ROLLBACK TO SAVEPOINT s" },
	{ "before ddl", PG, 1, T(LOCKING_READ), "SELECT id FROM job WHERE id = 1 FOR UPDATE" },

	/* Each of these overwrites what the others read, so a statement gets one. */
	{ "diagnostics", MY, 3, T(ROW_COUNT) | REFUSABLE, "SELECT ROW_COUNT()" },
	{ "diagnostics", MY, 1, T(ROW_COUNT) | REFUSABLE, "GET DIAGNOSTICS @rows = ROW_COUNT, @conditions = NUMBER" },
	{ "diagnostics", MY, 3, T(WARNINGS) | REFUSABLE, "{SHOW WARNINGS~SHOW WARNINGS~SELECT @@warning_count, @@error_count}" },
	{ "diagnostics", LITE, 1, T(ROW_COUNT) | REFUSABLE, "SELECT changes()" },
	{ "found rows", MY, 1, T(ROW_COUNT) | REFUSABLE, "SELECT FOUND_ROWS()" },
	{ "state", PG, 1, 0,
	  "SELECT currval('counter'), lastval(), current_setting('timezone'), current_setting('datestyle'), "
	  "current_setting('extra_float_digits'), current_setting('lock_timeout'), "
	  "current_setting('search_path'), current_setting('transaction_read_only')" },
	/* The last column tells whether the session's clock is frozen. */
	{ "state", MY, 1, 0,
	  "SELECT @i, @rows, @conditions, LAST_INSERT_ID(), @@time_zone, @@sql_mode, @@sql_safe_updates, "
	  "@@autocommit, @@foreign_key_checks, LEAST(@@timestamp, 1600000000), @clock = (@clock := @@timestamp)" },
	{ "state", LITE, 1, 0, "SELECT last_insert_rowid()" },
	/* clang-format on */
};

static const struct grammar_rule *choose_rule(struct grammar *g,
					      struct bytes symbol)
{
	const struct grammar_rule *chosen = NULL;
	unsigned total = 0;
	bool defined = false;

	for (size_t i = 0; i < ARRAY_LEN(rules); i++) {
		const struct grammar_rule *r = &rules[i];

		if (!bytes_equal(symbol, bytes_of(r->symbol)))
			continue;
		defined = true;
		if (!(r->servers & (unsigned)g->source->server) ||
		    r->traits & g->source->without)
			continue;
		total += r->weight;
		if (dice_of_n(&g->dice, total) < r->weight)
			chosen = r;
	}
	REQUIRE(defined);
	return chosen;
}

/* Returns the text that replaces the symbol. */
static const char *enter_symbol(struct grammar *g, struct bytes symbol,
				struct expansion *out)
{
	const bool east = bytes_equal(symbol, BYTES("east"));
	const struct grammar_rule *rule;

	if (east || bytes_equal(symbol, BYTES("west"))) {
		buf_printf(&out->sql, "%d",
			   east ? g->calendar.east : g->calendar.west);
		return "";
	}
	rule = choose_rule(g, symbol);
	if (!rule)
		return "";
	out->traits |= rule->traits & ~REFUSABLE;
	out->may_refuse |= (rule->traits & REFUSABLE) != 0;
	return rule->text;
}

/* Returns the '~' or '}' that ends the alternative. */
static const char *skip_alternative(const char *p)
{
	for (int depth = 0; depth > 0 || (*p != '~' && *p != '}'); p++) {
		REQUIRE(*p);
		depth += (*p == '{') - (*p == '}');
	}
	return p;
}

void grammar_expand(struct grammar *g, const char *symbol,
		    struct expansion *out)
{
	const char *pending[32]; /* where the enclosing texts continue */
	size_t depth = 0;
	char start[32];
	const char *p = start;

	(void)snprintf(start, sizeof start, "[%s]", symbol);
	while (*p || depth > 0) {
		const char c = *p++;

		REQUIRE(depth < ARRAY_LEN(pending));
		if (c == '\0' || c == '~' || c == '}') {
			REQUIRE(depth > 0);
			p = pending[--depth];
		} else if (c == '{') {
			const char *next = p;

			for (unsigned n = 1; next[-1] != '}'; n++) {
				if (dice_one_in(&g->dice, n))
					p = next;
				next = skip_alternative(next) + 1;
			}
			pending[depth++] = next;
		} else if (c == '[') {
			const struct bytes name = { (const uint8_t *)p,
						    strcspn(p, "]") };

			pending[depth++] = p + name.len + 1;
			p = enter_symbol(g, name, out);
		} else if (c == '#' && out->binds) {
			buf_printf(&out->sql, "%c%u%c", BOUND_FROM,
				   1 + dice_of_n(&g->dice, 9), BOUND_TO);
		} else if (c == '#' || c == '^') {
			buf_printf(&out->sql, "%u", 1 + dice_of_n(&g->dice, 9));
		} else {
			buf_put_char(&out->sql, c);
		}
	}
}
