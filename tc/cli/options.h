#ifndef TC_CLI_OPTIONS_H
#define TC_CLI_OPTIONS_H

/*
 * What stands behind a command's words: its options and arguments.
 */

#include "tc/cli/cli.h"

struct option {
	const char *name;   /* without the dashes */
	char letter;        /* 0: none */
	const char **value; /* with a flag too, "=VALUE" is optional */
	bool *flag;
};

struct args {
	int argc;
	char **argv; /* behind the command's words */
	const struct option *options;
	size_t n_options;
	size_t words_min, words_max;
	const char *words[32]; /* what is no option */
	size_t n_words;
	/* The names of the options that take a list separated by commas, with blanks between
	 * them; or NULL. Repeating such an option adds to its list. */
	const char *lists;
	uint64_t given; /* a bit for each of .options */
	bool anonymous; /* nobody wants to know who asks */
};

/* Those in front of the command, which are global ones: how many words they
 * are, or -1 after saying what is wrong. */
MUST_CHECK int args_front(struct cli *c, int argc, char **argv);
/* Take the options apart; the global ones are known everywhere. EXIT_OK, or
 * EXIT_USAGE after saying what is wrong. */
MUST_CHECK int args_parse(struct cli *c, const char *command, struct args *a);
/* The same, and the command's help if that is asked for. True: go on. If not,
 * *rc is the exit code. */
MUST_CHECK bool args_begin(struct cli *c, const char *command, struct args *a,
			   int *rc);

/* "a,b" or "a, b" as a list that ends with NULL; NULL leaves *out alone. False: out of memory. */
bool args_split(struct cli *c, const char *given, const char *const **out);

/* Ask there from now on; slashes at the end do no harm. */
void cli_server(struct cli *c, const char *server);

#endif
