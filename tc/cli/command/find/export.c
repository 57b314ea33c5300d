#include "tc/cli/commands.h"

#include "tc/cli/command/find/pages.h"
#include "tc/cli/filter.h"
#include "tc/cli/parse.h"
#include "tc/cli/say.h"

#include <errno.h>
#include <stdio.h>
#include <strings.h>
#include <unistd.h>

#include <sys/stat.h>

/*
 * treaty export transactions, treaty export audit: passes the coordinator's export on as
 * it arrives, and checks the mark at its end. A file is written as FILE.partial, and gets
 * its name when it is complete.
 */

#define TAIL_BYTES 256

struct export_run {
	const char *format, *path;
	bool as_json;
	struct buf partial; /* the file's name until then; empty: it has none */
	FILE *out;
	int write_errno;
	bool begun;
	char tail[TAIL_BYTES + 1];
	size_t tail_len;
};

static bool write_export_part(void *ctx, struct bytes part)
{
	struct export_run *x = ctx;
	size_t fresh = part.len < TAIL_BYTES ? part.len : TAIL_BYTES;
	size_t kept = x->tail_len < TAIL_BYTES - fresh ? x->tail_len
						       : TAIL_BYTES - fresh;

	x->begun = true;
	memmove(x->tail, x->tail + x->tail_len - kept, kept);
	memcpy(x->tail + kept, part.data + part.len - fresh, fresh);
	x->tail_len = kept + fresh;
	if (fwrite(part.data, 1, part.len, x->out) == part.len)
		return true;
	x->write_errno = errno;
	return false;
}

static int open_export_file(struct cli *c, struct export_run *x)
{
	struct stat st;

	buf_init(&x->partial, &c->arena.as_mem);
	x->out = stdout;
	if (!x->path && isatty(STDOUT_FILENO)) {
		complain(
			"an export is not written to a terminal; give --out FILE, or redirect the output");
		return EXIT_USAGE;
	}
	if (!x->path)
		return EXIT_OK;
	/* A device, a pipe or a link must not be replaced. */
	if (lstat(x->path, &st) != 0 || S_ISREG(st.st_mode))
		buf_printf(&x->partial, "%s.partial", x->path);
	x->out = fopen(x->partial.len > 0 ? buf_text(&x->partial) : x->path,
		       "we");
	if (x->out)
		return EXIT_OK;
	complain("cannot write %s: %s", x->path, strerror(errno));
	return EXIT_FAILED;
}

/* What follows the last occurrence of `mark` in the tail; NULL: there is none. */
static const char *behind_last(struct export_run *x, const char *mark)
{
	size_t len = strlen(mark);

	x->tail[x->tail_len] = '\0';
	for (size_t at = x->tail_len; at >= len; at--)
		if (memcmp(x->tail + at - len, mark, len) == 0)
			return x->tail + at;
	return NULL;
}

/* Whether the document ends as a complete one. *note gets what else its end says. */
static bool read_export_end(struct export_run *x, struct buf *note)
{
	const char *end = behind_last(x, x->as_json ? "\n]," : ",");
	struct buf object;
	bool complete;
	cJSON *json;

	if (!end)
		return false;
	if (!x->as_json) {
		complete = strncmp(end, "complete", strlen("complete")) == 0 &&
			   x->tail[x->tail_len - 1] == '\n';
		if (complete && end[strlen("complete")] == ' ')
			buf_put_text(
				note,
				"the store has no older records, so the export is ");
		if (note->len > 0 ||
		    strncmp(end, "incomplete", strlen("incomplete")) == 0)
			put_safe(note, (struct bytes){ (const uint8_t *)end,
						       strcspn(end, "\r\n") });
		return complete;
	}
	buf_init(&object, note->mem);
	buf_printf(&object, "{%s%s", end, strstr(end, "\"error\"") ? "}" : "");
	json = parse_json(&object);
	complete = json_flag(json, "complete");
	put_safe(note, json_string(json, "error"));
	pages_put_reach(note, json);
	note->len -= note->len > 0 && note->data[note->len - 1] == '\n';
	cJSON_Delete(json);
	return complete;
}

/* `rc` is that of the transfer. */
static int finish_export(struct cli *c, struct export_run *x, int rc)
{
	const char *partial = x->partial.len > 0 ? buf_text(&x->partial) : NULL;
	struct buf note;
	bool complete;

	buf_init(&note, &c->arena.as_mem);
	complete = read_export_end(x, &note) && rc == EXIT_OK;
	if (fflush(x->out) != 0 || (partial && fsync(fileno(x->out)) != 0))
		x->write_errno = errno;
	if (x->path && fclose(x->out) != 0)
		x->write_errno = errno;
	if (complete && !x->write_errno && partial &&
	    rename(partial, x->path) != 0)
		x->write_errno = errno;
	if (note.len > 0)
		complain("%s", buf_text(&note));
	if (complete && !x->write_errno)
		return EXIT_OK;
	if (partial)
		(void)unlink(partial);
	if (x->write_errno)
		complain("cannot write %s: %s",
			 x->path ? x->path : "the output",
			 strerror(x->write_errno));
	if (!x->begun && rc != EXIT_OK)
		return rc;
	complain("the export is incomplete; %s",
		 partial ? "no file was written, so run it again"
			 : "discard its output and run it again");
	return EXIT_FAILED;
}

static int run_export(struct cli *c, const struct args *args, struct url *u)
{
	struct export_run x = { .format = args_text(args, "format"),
				.path = args_text(args, "out") };
	const char *dot = x.path ? strrchr(x.path, '.') : NULL;
	struct answer a;
	int rc;

	x.as_json = x.format
			    ? strcasecmp(x.format, "json") == 0
			    : c->json || (dot && strcasecmp(dot, ".json") == 0);
	url_param(u, "format", x.as_json ? "json" : x.format);
	rc = open_export_file(c, &x);
	if (rc != EXIT_OK)
		return rc;
	u->plain = true;
	u->sink = write_export_part;
	u->sink_ctx = &x;
	rc = ask(c, u, NULL, &a);
	answer_free(&a);
	rc = finish_export(c, &x, rc);
	if (rc == EXIT_OK &&
	    behind_last(&x, x.as_json ? "\"count\":0,\"complete\""
				      : "end_of_export\r\n,"))
		filter_report_range(c, args_text(args, "since"),
				    args_text(args, "until"), true);
	return rc;
}

int command_export_transactions(struct cli *c, const struct args *a)
{
	const bool active = args_flag(a, "active");
	const struct filter filter = filter_of(a);
	struct url u;
	int rc;

	if (filter.limit) {
		complain(
			"an export has no --limit; narrow it with --since and --until");
		return EXIT_USAGE;
	}
	url_init(&u, c, "/api/v1/export/transactions");
	if (active != args_flag(a, "finished"))
		url_param(&u, "state", active ? "unfinished" : "finished");
	rc = filter_put(&u, &filter);
	return rc == EXIT_OK ? run_export(c, a, &u) : rc;
}

int command_export_audit(struct cli *c, const struct args *a)
{
	struct url u;
	int rc;

	url_init(&u, c, "/api/v1/export/audit");
	rc = filter_put_audit(&u, a);
	return rc == EXIT_OK ? run_export(c, a, &u) : rc;
}
