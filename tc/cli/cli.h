#ifndef TC_CLI_CLI_H
#define TC_CLI_CLI_H

/*
 * The treaty command: what its parts share.
 *
 * Rules
 * -----
 *  - Results go to standard output, complaints to standard error.
 *  - What a server or a database row says never reaches the terminal raw: see
 *    put_safe() in say.h.
 *  - Nothing is retried here. An answer that did not come is "unknown".
 */

#include "base/arena.h"
#include "base/buf.h"
#include "tc/cli/memory.h"

#define SERVER_DEFAULT "http://127.0.0.1:7091"

/* Part of the interface; also in treaty(1). */
enum exit_code {
	EXIT_OK = 0,
	EXIT_FAILED = 1, /* also: the outcome is not known */
	EXIT_USAGE = 2,
	EXIT_NOT_FOUND = 3,
	EXIT_UNREACHABLE = 4,
	EXIT_REFUSED = 5,
	EXIT_PARTIAL = 6,     /* of many, some were refused */
	EXIT_ROLLED_BACK = 7, /* tx watch: how it ended */
	EXIT_HUNG = 8, /* tx watch, tx resolve: it waits for an operator */
	EXIT_NOT_READY =
		9, /* at check, at install, doctor: the setup lacks a step */
};

struct cli {
	const char *server; /* without a slash at the end */
	bool server_given;
	const char *ca_file, *cert, *key; /* PEM files, as given, or NULL */
	const char *token_file;           /* as given, or NULL */
	const char *data_dir;             /* the same */
	/* Who asks; NULL: nobody. See token.h. */
	const char *token, *cookie, *csrf;
	bool wants_cookie; /* the answer's, into struct answer */
	bool json;
	bool help;
	bool quiet; /* what a coordinator refuses is not complained about */
	bool color;
	size_t width;       /* columns of the terminal; 0: no limit */
	long timeout_ms;    /* of a question; 0: longer than a reply can take */
	bool (*over)(void); /* nobody waits for an answer any more; or NULL */
	struct arena arena;
	struct buf out; /* written to standard output at the end */
};

/* Write out what is there so far. EXIT_OK, or EXIT_FAILED after complaining. */
MUST_CHECK int cli_flush(struct cli *c);

/* Formats a text in the arena. */
const char *cli_format(struct cli *c, const char *fmt, ...) PRINTF_LIKE(2, 3);

/* The whole program. */
int cli_main(int argc, char **argv);

#endif
