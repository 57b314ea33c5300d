#include "tc/cli/commands.h"

#include "base/status.h"
#include "tc/cli/client.h"
#include "tc/cli/help.h"
#include "tc/cli/say.h"
#include "tc/cli/terms.h"
#include "tc/cli/token.h"

#include <fcntl.h>
#include <unistd.h>

/*
 * treaty __complete WORD…: which words may stand in place of the last one, for
 * the scripts of completion.c. Commands, options and what is no option are read
 * from the help pages; xids and branches come from the coordinator.
 */

#define PATIENCE_MS 2000L /* somebody waits with a finger on the key */
#define XIDS_MAX    "100"

struct completion {
	struct cli *cli;
	char **words; /* without the program; the last one is half typed */
	int n;
	const char *typed;   /* the last one */
	const char *command; /* "tx show"; "" if it is not complete yet */
	const char *page;    /* its help */
	const char *group;   /* the first of two words, or NULL */
	const char *first;   /* what is no option, the first of it, or NULL */
	size_t n_plain;      /* how much of it is there */
};

static void offer(struct completion *x, struct bytes word, struct bytes about)
{
	struct buf *out = &x->cli->out;
	struct bytes typed = bytes_of(x->typed);

	if (word.len < typed.len ||
	    (typed.len > 0 && memcmp(word.data, typed.data, typed.len) != 0))
		return;
	put_safe(out, word);
	if (about.len > 0) {
		buf_put_char(out, '\t');
		put_safe(out, about);
	}
	buf_put_char(out, '\n');
}

/* ---- options, from a page ---- */

static bool spells(const struct help_option *o, const char *word)
{
	return bytes_equal(o->name, bytes_of(word)) ||
	       (o->letter && word[0] == '-' && word[1] == o->letter &&
		word[2] == '\0');
}

/* The value that the option wants; empty: none, or it isn't one. */
static struct bytes wants(const char *page, const char *word)
{
	const char *const pages[] = { page, help_text("") };
	struct help_option o;

	for (size_t i = 0; i < ARRAY_LEN(pages); i++) {
		const char *at = pages[i];

		while (at && help_next_option(&at, &o))
			if (spells(&o, word))
				return o.value;
	}
	return bytes_of("");
}

static void offer_options(struct completion *x)
{
	const char *const pages[] = { x->page, help_text("") };
	struct help_option o;

	for (size_t i = 0; i < ARRAY_LEN(pages); i++) {
		const char *at = pages[i];

		while (at && help_next_option(&at, &o))
			offer(x, o.name, o.about);
	}
}

/* ---- commands ---- */

static struct bytes about_page(struct completion *x, const char *page)
{
	struct buf text;

	buf_init(&text, &x->cli->arena.as_mem);
	put_about(&text, page);
	return buf_bytes(&text);
}

static bool in_group(const char *command, const char *group)
{
	size_t len = strlen(group);

	return strncmp(command, group, len) == 0 && command[len] == ' ';
}

static void offer_commands(struct completion *x)
{
	struct bytes last = { NULL, 0 };

	for (size_t i = 0; i < help_pages(); i++) {
		const char *name = help_command(i);
		struct bytes word = help_until(name, " ");

		if (!*name || (x->group && !in_group(name, x->group)))
			continue;
		if (x->group)
			word = bytes_of(name + word.len + 1);
		else if (bytes_equal(word, last))
			continue; /* one line a group */
		last = word;
		offer(x, word,
		      x->group || word.len == strlen(name)
			      ? about_page(x, help_text(name))
			      : bytes_of(""));
	}
	if (!x->group)
		offer(x, BYTES("help"), BYTES("show help for a command"));
}

/* ---- values ---- */

static void offer_statuses(struct completion *x)
{
	for (int i = 1; i < GTX_STATUSES; i++)
		offer(x, bytes_of(gtx_status_name(i)), bytes_of(""));
}

/* Whoever asks is no transaction: the page is short, complaints are not seen. */
static void offer_xids(struct completion *x)
{
	const char *of = x->group && strcmp(x->group, "saga") == 0
				 ? "/api/v1/sagas"
			 : x->group && strcmp(x->group, "message") == 0
				 ? "/api/v1/messages"
				 : "/api/v1/transactions";
	struct answer a;
	const cJSON *tx;
	struct url u;

	if (find_credentials(x->cli) != EXIT_OK)
		return;
	url_init(&u, x->cli, of);
	url_param(&u, "limit", XIDS_MAX);
	if (ask(x->cli, &u, NULL, &a) == EXIT_OK)
		cJSON_ArrayForEach(tx, json_member(a.json, "transactions"))
			offer(x, json_string(tx, "xid"),
			      json_string(tx, "status"));
	answer_free(&a);
}

static void offer_branches(struct completion *x)
{
	struct answer a;
	const cJSON *b;
	struct url u;

	if (!x->first || find_credentials(x->cli) != EXIT_OK)
		return;
	url_init(&u, x->cli, "/api/v1/transactions");
	url_segment(&u, x->first);
	if (ask(x->cli, &u, NULL, &a) == EXIT_OK)
		cJSON_ArrayForEach(b, json_member(a.json, "branches")) offer(
			x, json_string(b, "id"), json_string(b, "status"));
	answer_free(&a);
}

static void offer_alternatives(struct completion *x, struct bytes words)
{
	while (words.len > 0) {
		size_t n = 0;

		while (n < words.len && words.data[n] != '|')
			n++;
		offer(x, (struct bytes){ words.data, n }, bytes_of(""));
		n += n < words.len;
		words.data += n;
		words.len -= n;
	}
}

/* False: nothing is known about such a value. */
static bool offer_value(struct completion *x, struct bytes value)
{
	if (bytes_equal(value, BYTES("FILE")) ||
	    bytes_equal(value, BYTES("DIR")))
		buf_put_text(&x->cli->out, ":files\n");
	else if (bytes_equal(value, BYTES("STATUS")))
		offer_statuses(x);
	else if (bytes_equal(value, BYTES("XID")))
		offer_xids(x);
	else if (bytes_equal(value, BYTES("BRANCH")))
		offer_branches(x);
	else if (memchr(value.data, '|', value.len))
		offer_alternatives(x, value);
	else
		return false;
	return true;
}

/* "usage: treaty tx resolve XID BRANCH WAY …": the words behind the command. */
static struct bytes usage_word(const struct completion *x, size_t i)
{
	const char *p = x->page + strlen("usage: treaty ");

	p += strlen(x->command);
	for (;; i--) {
		struct bytes word;

		p += strspn(p, " [");
		word = help_until(p, " ]\n");
		if (word.len == 0 || *p == '-')
			return bytes_of("");
		if (i == 0)
			return word;
		p += word.len + strspn(p + word.len, "]");
	}
}

/* ---- what was typed before ---- */

static void take_plain(struct completion *x, const char *word)
{
	struct buf name;

	if (x->page) {
		if (x->n_plain++ == 0)
			x->first = word;
		return;
	}
	if (!x->group && strcmp(word, "help") == 0)
		return; /* what comes behind it is a command again */
	buf_init(&name, &x->cli->arena.as_mem);
	if (x->group)
		buf_printf(&name, "%s ", x->group);
	buf_put_text(&name, word);
	x->page = help_text(terms_command(buf_text(&name)));
	if (x->page)
		x->command = terms_command(buf_text(&name));
	else
		x->group = x->group ? x->group : word;
}

/* Who is to be asked for xids and branches. */
static void take_server(struct cli *c, const char *option, const char *value)
{
	if (strcmp(option, "--data-dir") == 0)
		c->data_dir = value;
	else if (strcmp(option, "--token-file") == 0)
		c->token_file = value;
	else if (strcmp(option, "--ca-file") == 0)
		c->ca_file = value;
	else if (strcmp(option, "--server") == 0 || strcmp(option, "-s") == 0)
		cli_server(c, value);
}

/* Everything in front of the last word. The value that is wanted now, if an
 * option stands there. */
static struct bytes take_words(struct completion *x)
{
	struct bytes value = bytes_of("");

	for (int i = 0; i < x->n - 1; i++) {
		const char *word = x->words[i];

		if (value.len > 0)
			take_server(x->cli, x->words[i - 1], word);
		if (value.len > 0)
			value = bytes_of("");
		else if (word[0] == '-')
			value = wants(x->page, word);
		else
			take_plain(x, word);
	}
	return value;
}

int command_complete(struct cli *c, const struct args *a)
{
	struct completion x = { .cli = c, .words = a->argv, .n = a->argc };
	int null = open("/dev/null", O_WRONLY | O_CLOEXEC);
	struct bytes value;

	if (null >= 0)
		(void)dup2(null, STDERR_FILENO);
	c->timeout_ms = PATIENCE_MS;
	x.command = "";
	x.typed = x.n > 0 ? x.words[x.n - 1] : "";
	value = take_words(&x);
	if (value.len > 0)
		(void)offer_value(&x, value);
	else if (x.typed[0] == '-')
		offer_options(&x);
	else if (!x.page)
		offer_commands(&x);
	else if (!offer_value(&x, usage_word(&x, x.n_plain)))
		offer_options(&x);
	return EXIT_OK;
}
