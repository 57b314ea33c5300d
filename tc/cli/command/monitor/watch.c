#include "tc/cli/commands.h"

#include "base/status.h"
#include "tc/cli/client.h"
#include "tc/cli/filter.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"
#include "tc/cli/terms.h"
#include "tc/cli/token.h"
#include "tc/cli/turn.h"

#include <stdlib.h>

/*
 * treaty tx watch XID: its history as it grows, to the end; the exit code says
 * which end. treaty tx watch: what changes among the unfinished ones.
 */

#define EVERY_MS 500
#define LIST_MAX 1000 /* of one page; the oldest are watched */

struct watch {
	struct cli *cli;
	const char *xid;
	struct filter filter;
	bool keep;       /* on when it hangs */
	uint64_t end_ms; /* 0: never */
	bool lost;       /* the coordinator does not answer just now */
	bool renewed;    /* who asks, at the turn before */
	bool any;        /* it has answered once */
	/* Of one: */
	int n_lines; /* of the history, that are shown */
	char status[64];
	bool hung;
	/* Of all: */
	struct known *known;
	size_t n_known;
};

/* ---- asking ---- */

/*
 * A coordinator that goes away while we look may come back: it is asked again,
 * and that is said once. At the first question it is an error.
 */
static int asked(struct watch *w, struct cli *turn, struct url *u,
		 struct answer *a)
{
	int rc;

	turn->quiet = w->lost;
	rc = ask(turn, u, NULL, a);
	turn->quiet = false;
	w->lost =
		rc == EXIT_UNREACHABLE || a->status >= 500 || a->status == 429;
	if (rc == EXIT_OK)
		w->any = true;
	/* Each life of a coordinator has a local token of its own. */
	if (a->status == 401 && w->any && !w->renewed) {
		renew_credentials(turn, w->cli);
		w->lost = true;
	}
	w->renewed = a->status == 401;
	return rc;
}

static bool over(const struct watch *w)
{
	return w->end_ms != 0 && clock_ms() >= w->end_ms;
}

static int timed_out(const struct watch *w)
{
	complain("%s%s", w->xid ? w->xid : "watching the list",
		 w->xid ? " did not complete before the timeout"
			: " ended at the timeout");
	return EXIT_FAILED;
}

/* ---- one ---- */

static void print_line(struct cli *c, const cJSON *line)
{
	paint(c, PAINT_DIM);
	put_safe(&c->out, json_string(line, "at"));
	paint(c, PAINT_PLAIN);
	buf_put_text(&c->out, "  ");
	terms_put_history(&c->out, json_string(line, "text"));
	buf_put_char(&c->out, '\n');
}

static void print_status(struct cli *c, const cJSON *tx)
{
	bool hung = json_flag(tx, "hung");

	put_safe(&c->out, json_string(tx, "xid"));
	buf_put_text(&c->out, " is ");
	paint(c, hung ? PAINT_RED : PAINT_BOLD);
	put_safe(&c->out, terms_status(c, tx));
	paint(c, PAINT_PLAIN);
	if (hung)
		buf_put_text(&c->out, " (needs attention)");
	else if (json_string(tx, "why").len > 0) {
		buf_put_text(&c->out, ": ");
		put_safe(&c->out, json_string(tx, "why"));
	}
	buf_put_char(&c->out, '\n');
}

/* What is new since the last turn. The coordinator keeps so many lines of one
 * transaction only; if the oldest went, the count is what it is. */
static void show_news(struct watch *w, struct cli *turn, const cJSON *tx)
{
	const cJSON *history = json_member(tx, "history");
	struct bytes status = json_string(tx, "status");
	int n = cJSON_GetArraySize(history);
	bool same = bytes_equal(status, bytes_of(w->status)) &&
		    json_flag(tx, "hung") == w->hung;

	if (same && n == w->n_lines)
		return;
	if (turn->json) {
		put_json_line(turn, tx);
	} else {
		for (int i = w->n_lines; i < n; i++)
			print_line(turn, cJSON_GetArrayItem(history, i));
		if (!same)
			print_status(turn, tx);
	}
	w->n_lines = n;
	w->hung = json_flag(tx, "hung");
	if (status.len < sizeof w->status) {
		memcpy(w->status, status.data, status.len);
		w->status[status.len] = '\0';
	}
}

/* Somebody has said so; the participants have not. */
static bool ended_by_hand(const cJSON *tx)
{
	struct bytes ended = json_string(tx, "ended");

	return ended.len > 0 && !bytes_equal(ended, BYTES("confirmed"));
}

/* How it ended; -1: it has not. */
static int ending(const struct watch *w, const cJSON *tx)
{
	if (json_flag(tx, "hung") && !w->keep)
		return EXIT_HUNG;
	if (!json_flag(tx, "finished"))
		return -1;
	if (ended_by_hand(tx))
		return EXIT_FAILED;
	switch (json_count(tx, "status_code")) {
	case GTX_COMMITTED:
		return EXIT_OK;
	case GTX_ROLLBACKED:
	case GTX_TIMEOUT_ROLLBACKED:
		return EXIT_ROLLED_BACK;
	default:
		return EXIT_FAILED;
	}
}

static int look_at_one(struct watch *w, struct cli *turn, int *end)
{
	struct answer a;
	struct url u;
	int rc;

	url_init(&u, turn, "/api/v1/transactions");
	url_segment(&u, w->xid);
	rc = asked(w, turn, &u, &a);
	if (rc == EXIT_OK) {
		show_news(w, turn, a.json);
		*end = ending(w, a.json);
	}
	answer_free(&a);
	return rc;
}

/* ---- all ---- */

struct known {
	char xid[136];
	char status[64];
	bool hung, seen;
};

static struct known *find_known(struct watch *w, struct bytes xid)
{
	for (size_t i = 0; i < w->n_known; i++)
		if (bytes_equal(xid, bytes_of(w->known[i].xid)))
			return &w->known[i];
	return NULL;
}

static void say(struct cli *turn, struct bytes xid, const char *what,
		const cJSON *tx)
{
	if (turn->json) {
		put_json_line(turn, tx);
		return;
	}
	paint(turn, PAINT_DIM);
	put_clock(&turn->out);
	paint(turn, PAINT_PLAIN);
	buf_put_text(&turn->out, "  ");
	put_safe(&turn->out, xid);
	buf_printf(&turn->out, "  %s", what);
	if (json_flag(tx, "hung"))
		paint(turn, PAINT_RED);
	put_safe(&turn->out, terms_status(turn, tx));
	if (json_flag(tx, "hung"))
		paint(turn, PAINT_PLAIN);
	if (json_string(tx, "name").len > 0) {
		buf_put_text(&turn->out, "  ");
		put_safe(&turn->out, json_string(tx, "name"));
	}
	if (json_string(tx, "last_error").len > 0) {
		buf_put_text(&turn->out, "  ");
		put_safe(&turn->out, json_string(tx, "last_error"));
	}
	buf_put_char(&turn->out, '\n');
}

static void meet(struct watch *w, struct cli *turn, const cJSON *tx)
{
	struct bytes xid = json_string(tx, "xid");
	struct bytes status = json_string(tx, "status");
	struct known *k = find_known(w, xid);

	if (!k && w->n_known == LIST_MAX)
		return;
	if (!k || !bytes_equal(status, bytes_of(k->status)))
		say(turn, xid, k ? "is now " : "", tx);
	if (!k) {
		k = &w->known[w->n_known++];
		copy_text(k->xid, sizeof k->xid, xid);
	}
	copy_text(k->status, sizeof k->status, status);
	k->seen = true;
}

/* Whoever is not in the list any more has finished, or does not match it any
 * more. */
static int part(struct watch *w, struct cli *turn, struct known *k)
{
	struct answer a;
	struct url u;
	int rc;

	url_init(&u, turn, "/api/v1/transactions");
	url_segment(&u, k->xid);
	turn->quiet = true;
	rc = ask(turn, &u, NULL, &a);
	turn->quiet = false;
	if (rc == EXIT_OK)
		say(turn, bytes_of(k->xid),
		    json_flag(a.json, "finished") ? "completed: " : "is now ",
		    a.json);
	if (a.status == 410) /* it had no branch, and a restart lost it */
		rc = EXIT_NOT_FOUND;
	answer_free(&a);
	w->lost = rc != EXIT_OK && rc != EXIT_NOT_FOUND; /* asked again */
	if (w->lost)
		return rc;
	*k = w->known[--w->n_known];
	return EXIT_OK;
}

static int look_at_all(struct watch *w, struct cli *turn, int *end)
{
	const cJSON *tx;
	struct answer a;
	struct url u;
	int rc;

	*end = -1;
	url_init(&u, turn, "/api/v1/transactions");
	rc = filter_put(&u, &w->filter);
	if (rc != EXIT_OK)
		return rc;
	url_param(&u, "limit", "1000");
	rc = asked(w, turn, &u, &a);
	for (size_t i = 0; i < w->n_known; i++)
		w->known[i].seen = false;
	if (rc == EXIT_OK)
		cJSON_ArrayForEach(tx, json_member(a.json, "transactions"))
			meet(w, turn, tx);
	for (size_t i = w->n_known; i > 0 && rc == EXIT_OK; i--)
		if (!w->known[i - 1].seen)
			rc = part(w, turn, &w->known[i - 1]);
	answer_free(&a);
	return rc;
}

/* ---- the loop ---- */

static int watch(struct watch *w)
{
	struct cli turn;
	int rc, end = -1;

	turn_init(&turn, w->cli);
	for (;;) {
		rc = w->xid ? look_at_one(w, &turn, &end)
			    : look_at_all(w, &turn, &end);
		if (turn_end(&turn) != EXIT_OK)
			rc = end = EXIT_FAILED;
		else if (rc == EXIT_OK && end >= 0)
			rc = end;
		else if (rc == EXIT_OK || (w->any && w->lost))
			end = -1;
		else
			end = rc;
		if (end >= 0)
			break;
		if (over(w)) {
			rc = timed_out(w);
			break;
		}
		pause_ms(EVERY_MS);
	}
	turn_fini(&turn);
	return rc;
}

int command_watch(struct cli *c, const struct args *a)
{
	struct watch w = { .cli = c,
			   .filter = filter_of(a),
			   .keep = args_flag(a, "keep") };
	const char *timeout = args_text(a, "timeout");
	uint64_t ms = 0;

	if (timeout && !parse_span(timeout, &ms))
		return refuse_span(timeout);
	w.end_ms = timeout ? clock_ms() + ms + 1 : 0;
	w.xid = a->n_words ? a->words[0] : NULL;
	if (!w.xid)
		w.known = arena_array(&c->arena, LIST_MAX, sizeof *w.known);
	return watch(&w);
}
