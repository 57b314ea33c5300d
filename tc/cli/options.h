#ifndef TC_CLI_OPTIONS_H
#define TC_CLI_OPTIONS_H

/*
 * What stands behind a command's words: its options and arguments.
 *
 * An option is declared once, by its row in the command's help page (help.h).
 * The parser accepts the rows of that page and the global options, and the
 * command then reads each value by the option's name.
 */

#include "tc/cli/cli.h"

constexpr size_t ARGUMENTS_MAX = 32;

struct option {
	struct bytes name; /* without the dashes, with an alias resolved */
	char letter;       /* 0: none */
	bool is_flag;      /* it may stand without a value */
	bool takes_value;
	bool is_list; /* of names with commas; a repeat adds to it */
	bool is_given;
	const char *value;
};

struct option_set {
	struct option all[64];
	size_t n;
};

struct args {
	const char *command; /* "tx list" */
	int argc;
	char **argv; /* behind the command's words */
	/* Of a command that runs a program: what follows "--". Ends with NULL. */
	char **program;
	const char *words[ARGUMENTS_MAX]; /* what is no option */
	size_t n_words;
	struct option_set options;
};

/* Those in front of the command, which are global ones: how many words they
 * are, or -1 after saying what is wrong. */
MUST_CHECK int args_front(struct cli *c, int argc, char **argv);
/* Takes a->argv apart; the global options are known everywhere, and go to *c.
 * EXIT_OK, or EXIT_USAGE after saying what is wrong. */
MUST_CHECK int args_parse(struct cli *c, struct args *a, size_t words_min,
			  size_t words_max);

/* Whether the command has such an option. The readers below require that it
 * has, so that a misspelt name cannot pass for an option that was not given. */
bool args_has(const struct args *a, const char *name);
bool args_flag(const struct args *a, const char *name);
/* NULL if it was not given. */
const char *args_text(const struct args *a, const char *name);
const char *args_text_or(const struct args *a, const char *name,
			 const char *otherwise);

/* "a,b" or "a, b" as a list that ends with NULL; NULL for NULL. */
const char *const *args_split(struct cli *c, const char *given);

/* Ask there from now on; slashes at the end do no harm. */
void cli_server(struct cli *c, const char *server);

#endif
