#ifndef TESTS_CONFORMANCE_CASES_H
#define TESTS_CONFORMANCE_CASES_H

/*
 * The statements of the suite, read from text files. A file is made of lines
 * that begin with "-- word:", and of the statements behind them:
 *
 *   -- section: Changing rows           heading in docs
 *   -- group: UPDATE by the key         row of the table in docs
 *   -- case: with an expression         one statement
 *   -- on: postgresql mariadb sqlite    where; all unless said
 *   -- except: mysql                    where not
 *   -- expect: protected, update, account, balance note
 *   -- expect: mysql: refused           where a database has another verdict
 *   -- because: refused: the target …   the whole message of a refusal
 *   -- because: sqlite: refused: …      the same, where a database has another
 *   -- param: int 5                     one a parameter, in order
 *   UPDATE account SET …
 *
 * The databases are postgresql, postgresql18, mariadb, mysql and sqlite. What a
 * case says of postgresql also holds for postgresql18, and what it says of
 * mariadb for mysql, unless it says otherwise for those.
 *
 * expect: the verdict, the parser's name of the kind, the table as the parser
 * names it, the columns written; from the second on they may be left out. The
 * verdict is one of
 *
 *   protected  runs and changes what it changes without Treaty; a rollback
 *              brings every byte back
 *   passed     runs as it does without Treaty; nothing to undo
 *   refused    does not run; TREATY_E_UNSUPPORTED with the reason
 *   failed     the database refuses it, with and without Treaty
 *
 * More words, all optional:
 *
 *   -- steps: yes          several statements, each ended by ";" at the end of
 *                          a line, on one connection: transactions, savepoints
 *   -- together: yes       such steps, but Treaty gets them in one text
 *   -- proxy: protected    the verdict through treaty-proxy, which gets it as one
 *                          text with several statements
 *   -- nothing: yes        protected, but changes no row
 *   -- volatile: yes       what it gives differs from run to run
 *   -- counts: yes         a version goes on when it is undone: what a rollback
 *                          leaves is not compared, except under capture
 *   -- stdin: TEXT         the row that the client sends to a COPY
 *   -- before: SQL         run before, outside of the global transaction
 *   -- after: SQL          run at the end, the same way
 *
 * A group may say "-- docs: no": it is tested, but not a row of the table.
 */

#include "base/arena.h"
#include "base/dialect.h"
#include "sqlparse/sql.h"

#include <treaty/at.h>

#define CASE_PARAMS 40

enum database {
	ON_POSTGRESQL,
	ON_POSTGRESQL_18,
	ON_MARIADB,
	ON_MYSQL,
	ON_SQLITE,
	DATABASES
};

enum expect { EXPECT_PROTECTED, EXPECT_PASSED, EXPECT_REFUSED, EXPECT_FAILED };

struct conf_case {
	const char *file;
	unsigned line;
	const char *section, *group, *name;
	bool in_docs;
	unsigned on; /* 1 << enum database */
	enum expect expect;
	const char *kind, *table, *columns; /* NULL: not said */
	const char *because;
	/* What differs on one database; case_on() applies it. */
	struct {
		bool has_expect;
		enum expect expect;
		const char *because;
	} differs[DATABASES];
	bool has_proxy_expect;
	enum expect proxy_expect;
	bool steps, together, nothing, is_volatile, counts;
	bool lifted; /* by play(): the parser refuses it, and capture must not */
	const char *before, *after, *copy_row;
	struct treaty_value params[CASE_PARAMS];
	size_t n_params;
	const char *sql;
};

struct cases {
	struct arena arena;
	struct conf_case *list;
	size_t n;
};

/* Read every *.sql of the folder, in the order of their names. False with a
 * word on standard error if a file cannot be read or makes no sense. */
bool cases_read(struct cases *out, const char *folder);
void cases_free(struct cases *c);

/* The case with the verdict and the reason that it has on this database. */
struct conf_case case_on(const struct conf_case *c, enum database database);

/* DATABASES if the name is none. */
enum database database_of(struct bytes name);
const char *database_name(enum database database);
enum dialect database_dialect(enum database database);
/* The database whose cases and schema this one shares; itself for most. */
enum database database_base(enum database database);
/* The bits of the databases in a list, and of those based on them. 0 if a word
 * names none. */
unsigned databases_in(struct bytes list);
const char *expect_name(enum expect expect);

/* ---- parsed.c ---- */

/* Compare what the parser says with what the case expects. False with a word
 * on standard error if it differs. */
bool case_is_parsed(const struct conf_case *c, enum database database);

/* ---- statements.c ---- */

/* The Markdown page of statement kinds × dialects, and of refusals. */
void cases_document(const struct cases *c, struct buf *out);

#endif
