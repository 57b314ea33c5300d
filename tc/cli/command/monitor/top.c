#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/client.h"
#include "tc/cli/command/monitor/top_data.h"
#include "tc/cli/command/operator/show.h"
#include "tc/cli/filter.h"
#include "tc/cli/order.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"
#include "tc/cli/screen.h"
#include "tc/cli/token.h"
#include "tc/cli/turn.h"

#include <stdlib.h>
#include <unistd.h>

/*
 * treaty top: a live view of what is unfinished, with the keys that help. Where
 * there is no terminal it prints once what it would show.
 */

#define EVERY_MS   1000
#define READ_MS    5000 /* then it is said that there is no answer */
#define HEAD_LINES 5    /* three of numbers, one of the filter, one of heads */
#define TYPED_MAX  1000

enum mode {
	MODE_LIST,
	MODE_DETAIL,
	MODE_TYPE, /* a line at the bottom */
};

struct top_view;

/* What is typed, and what becomes of it. */
struct typing {
	const char *question;
	char text[TYPED_MAX + 1];
	size_t len;
	void (*done)(struct top_view *v);
};

struct top_view {
	struct cli *cli;
	struct cli turn;
	struct screen screen;
	struct top_data data;
	struct filter filter;
	enum mode mode, mode_before; /* before typing */
	enum top_sort sort;
	size_t chosen, first; /* rows of the list */
	char xid[136];        /* of the chosen one: it keeps being it */
	struct answer detail;
	size_t scrolled;
	struct typing typing;
	const char *action;
	char text[TYPED_MAX + 1]; /* of the filter */
	char message[300];
	bool bad;     /* the message is about something that went wrong */
	bool away;    /* the coordinator does not answer: all this is old */
	bool unknown; /* it ended while an order had no answer */
	uint64_t every_ms, next_ms;
	bool over;
};

/* ---- saying ---- */

static void put_message(struct top_view *v, bool bad, const char *what,
			struct bytes text)
{
	struct buf b;

	buf_init(&b, &v->turn.arena.as_mem);
	buf_put_text(&b, what);
	put_safe(&b, text);
	v->bad = bad;
	copy_text(v->message, sizeof v->message, buf_bytes(&b));
}

/* What the coordinator says against it; or that it does not answer. */
static void put_trouble(struct top_view *v, const struct answer *a)
{
	if (a->unknown)
		put_message(v, true,
			    "no response: the outcome is unknown; check before "
			    "you retry",
			    bytes_of(""));
	else if (!a->json)
		put_message(v, true, "no response from ",
			    bytes_of(v->cli->server));
	else
		put_message(v, true, "", json_string(a->json, "detail"));
}

/* ---- reading ---- */

static const cJSON *chosen(const struct top_view *v)
{
	return v->chosen < v->data.n ? v->data.rows[v->chosen] : NULL;
}

static void choose(struct top_view *v, size_t row)
{
	if (row >= v->data.n)
		row = v->data.n ? v->data.n - 1 : 0;
	v->chosen = row;
	v->xid[0] = '\0';
	if (chosen(v))
		copy_text(v->xid, sizeof v->xid, json_string(chosen(v), "xid"));
}

/* The same one, wherever it is now; if it has gone, who is in its place. */
static void find_chosen(struct top_view *v)
{
	for (size_t i = 0; i < v->data.n; i++)
		if (bytes_equal(json_string(v->data.rows[i], "xid"),
				bytes_of(v->xid))) {
			v->chosen = i;
			return;
		}
	choose(v, v->chosen);
}

static void read_detail(struct top_view *v)
{
	struct answer a;
	struct url u;
	int rc;

	url_init(&u, &v->turn, "/api/v1/transactions");
	url_segment(&u, v->xid);
	rc = ask(&v->turn, &u, NULL, &a);
	if (rc != EXIT_OK) {
		put_trouble(v, &a);
		answer_free(&a);
		return;
	}
	answer_free(&v->detail);
	v->detail = a;
}

static int refresh(struct top_view *v)
{
	uint64_t began_ms = clock_ms(), took_ms;
	int rc = top_read(&v->data, &v->turn, &v->filter);

	/* Who waits for one that is away has time for keys in between. */
	took_ms = clock_ms() - began_ms;
	v->away = rc != EXIT_OK;
	v->next_ms = clock_ms() +
		     (v->away && took_ms > v->every_ms ? took_ms : v->every_ms);
	if (rc != EXIT_OK) {
		/* Each life of a coordinator has a local token of its own. */
		if (rc == EXIT_REFUSED)
			renew_credentials(&v->turn, v->cli);
		return rc;
	}
	top_sort(&v->data, v->sort);
	if (v->mode == MODE_DETAIL)
		read_detail(v);
	else
		find_chosen(v);
	return EXIT_OK;
}

/* ---- drawing ---- */

static struct bytes next_line(struct bytes *rest)
{
	const uint8_t *end =
		rest->len ? memchr(rest->data, '\n', rest->len) : NULL;
	struct bytes line = { rest->data,
			      end ? (size_t)(end - rest->data) : rest->len };

	rest->data += line.len + (end != NULL);
	rest->len -= line.len + (end != NULL);
	return line;
}

static void draw_head(struct top_view *v)
{
	struct bytes rest;

	buf_clear(&v->turn.out);
	top_print_head(&v->turn, &v->data);
	rest = buf_bytes(&v->turn.out);
	for (int i = 0; i < 3; i++)
		screen_line(&v->screen, i == 0 ? PAINT_BOLD : PAINT_PLAIN,
			    next_line(&rest));
}

static void draw_filter(struct top_view *v)
{
	struct buf line;

	buf_init(&line, &v->turn.arena.as_mem);
	buf_printf(&line, "%zu shown%s, sorted by %s", v->data.n,
		   v->data.more ? " (more match)" : "", top_sort_name(v->sort));
	if (v->filter.hung)
		buf_put_text(&line, ", needs attention only");
	if (v->filter.text) {
		buf_put_text(&line, ", matching \"");
		put_safe(&line, bytes_of(v->filter.text));
		buf_put_char(&line, '"');
	}
	screen_line(&v->screen, PAINT_DIM, buf_bytes(&line));
}

static size_t list_rows(const struct top_view *v)
{
	return v->screen.rows > HEAD_LINES + 2 ? v->screen.rows - HEAD_LINES - 1
					       : 1;
}

static enum paint paint_of(const struct top_view *v, size_t row)
{
	const cJSON *tx = v->data.rows[row];

	return row == v->chosen        ? PAINT_CHOSEN
	       : json_flag(tx, "hung") ? PAINT_RED
				       : PAINT_PLAIN;
}

static void draw_list(struct top_view *v)
{
	size_t rows = list_rows(v);
	struct bytes rest;

	if (v->chosen < v->first)
		v->first = v->chosen;
	if (v->chosen >= v->first + rows)
		v->first = v->chosen - rows + 1;
	draw_head(v);
	draw_filter(v);
	buf_clear(&v->turn.out);
	top_print_rows(&v->turn, &v->data, v->first, rows, true);
	rest = buf_bytes(&v->turn.out);
	screen_line(&v->screen, PAINT_BOLD, next_line(&rest));
	for (size_t i = v->first; rest.len > 0; i++)
		screen_line(&v->screen, paint_of(v, i), next_line(&rest));
}

static void draw_detail(struct top_view *v)
{
	size_t rows = v->screen.rows > 2 ? v->screen.rows - 1 : 1, lines = 0;
	struct bytes rest;

	buf_clear(&v->turn.out);
	print_transaction(&v->turn, v->detail.json);
	rest = buf_bytes(&v->turn.out);
	for (size_t i = 0; i < rest.len; i++)
		lines += rest.data[i] == '\n';
	if (v->scrolled + rows > lines)
		v->scrolled = lines > rows ? lines - rows : 0;
	for (size_t i = 0; i < v->scrolled; i++)
		(void)next_line(&rest);
	while (rest.len > 0 && v->screen.line < rows)
		screen_line(&v->screen, PAINT_PLAIN, next_line(&rest));
}

static void draw_bottom(struct top_view *v)
{
	static const char list[] = "q quit  enter show  r retry  t pause  c "
				   "resume  h attention  s sort  / filter";
	static const char detail[] = "q back  r retry  t pause  c resume";
	struct buf line;

	buf_init(&line, &v->turn.arena.as_mem);
	screen_skip(&v->screen, v->screen.rows - 1);
	v->screen.kept = 0;
	if (v->mode == MODE_TYPE) {
		buf_put_text(&line, v->typing.question);
		put_safe(&line, (struct bytes){ (uint8_t *)v->typing.text,
						v->typing.len });
		buf_put_char(&line, '_');
		screen_line(&v->screen, PAINT_BOLD, buf_bytes(&line));
	} else if (v->message[0]) {
		screen_line(&v->screen, v->bad ? PAINT_RED : PAINT_BOLD,
			    bytes_of(v->message));
	} else if (v->away) {
		buf_put_text(&line, "cannot refresh from ");
		put_safe(&line, bytes_of(v->cli->server));
		screen_line(&v->screen, PAINT_RED, buf_bytes(&line));
	} else {
		screen_line(&v->screen, PAINT_DIM,
			    v->mode == MODE_DETAIL ? bytes_of(detail)
						   : bytes_of(list));
	}
}

static void draw(struct top_view *v)
{
	enum mode mode = v->mode == MODE_TYPE ? v->mode_before : v->mode;

	v->turn.width = v->screen.columns;
	screen_begin(&v->screen);
	v->screen.kept = 1;
	if (mode == MODE_DETAIL)
		draw_detail(v);
	else
		draw_list(v);
	draw_bottom(v);
	screen_show(&v->screen);
	buf_clear(&v->turn.out);
	arena_reset(&v->turn.arena);
}

/* ---- typing ---- */

static void type(struct top_view *v, const char *question,
		 void (*done)(struct top_view *v))
{
	v->typing = (struct typing){ .question = question, .done = done };
	v->mode_before = v->mode;
	v->mode = MODE_TYPE;
	v->message[0] = '\0';
}

static void type_key(struct top_view *v, int key)
{
	struct typing *t = &v->typing;

	if (key == KEY_ESCAPE) {
		v->mode = v->mode_before;
	} else if (key == '\r' || key == '\n') {
		t->text[t->len] = '\0';
		v->mode = v->mode_before;
		t->done(v);
	} else if (key == 127 || key == 8) {
		/* All bytes of a character. */
		while (t->len > 0 && (t->text[--t->len] & 0xc0) == 0x80)
			;
	} else if (key >= ' ' && key < 256 && t->len < TYPED_MAX) {
		t->text[t->len++] = (char)key;
	}
}

static void set_filter(struct top_view *v)
{
	copy_text(v->text, sizeof v->text, bytes_of(v->typing.text));
	v->filter.text = v->text[0] ? v->text : NULL;
	v->chosen = v->first = 0;
	(void)refresh(v);
}

/* ---- orders ---- */

/* With the revision that is on the screen: whoever moved on is left alone. */
static void give_order(struct top_view *v)
{
	const cJSON *tx = v->mode == MODE_DETAIL ? v->detail.json : chosen(v);
	struct order o;
	struct answer a;
	int rc;

	if (!v->typing.len || !tx) {
		put_message(v, true, "no reason given; nothing was done",
			    bytes_of(""));
		return;
	}
	order_init(&o, &v->turn, v->action, CARE_ASKED);
	o.reason = v->typing.text;
	order_saw(&o, tx);
	order_path(&o, "transactions");
	order_path(&o, v->xid);
	order_path(&o, o.what);
	v->turn.timeout_ms = 0;
	rc = order_ask(&o, false, &a);
	v->turn.timeout_ms = READ_MS;
	v->unknown = a.unknown && screen_over();
	if (rc == EXIT_OK)
		put_message(v, false, "done; status is now ",
			    json_string(a.json, "status"));
	else
		put_trouble(v, &a);
	answer_free(&a);
	v->next_ms = clock_ms() + 200; /* soon, and the message is read first */
}

static void ask_why(struct top_view *v, const char *action,
		    const char *question)
{
	if (v->mode == MODE_LIST && !chosen(v))
		return;
	v->action = action;
	type(v, question, give_order);
}

static bool order_key(struct top_view *v, int key)
{
	if (key == 'r')
		ask_why(v, "tx retry", "Reason for retrying: ");
	else if (key == 't')
		ask_why(v, "tx stop", "Reason for pausing: ");
	else if (key == 'c')
		ask_why(v, "tx resume", "Reason for resuming: ");
	else
		return false;
	return true;
}

/* ---- keys ---- */

static void open_detail(struct top_view *v)
{
	if (!chosen(v))
		return;
	read_detail(v);
	v->scrolled = 0;
	if (v->detail.json)
		v->mode = MODE_DETAIL;
}

static size_t moved(size_t at, int key, size_t page)
{
	switch (key) {
	case KEY_UP:
	case 'k':
		return at > 0 ? at - 1 : 0;
	case KEY_DOWN:
	case 'j':
		return at + 1;
	case KEY_PAGE_UP:
		return at > page ? at - page : 0;
	case KEY_PAGE_DOWN:
	case ' ':
		return at + page;
	case KEY_HOME:
		return 0;
	case KEY_END:
		return SIZE_MAX / 2;
	default:
		return at;
	}
}

static void list_key(struct top_view *v, int key)
{
	switch (key) {
	case 'q':
		v->over = true;
		break;
	case '\r':
	case '\n':
		open_detail(v);
		break;
	case 's':
		v->sort = (v->sort + 1) % SORTS;
		top_sort(&v->data, v->sort);
		find_chosen(v);
		break;
	case 'h':
		v->filter.hung = !v->filter.hung;
		(void)refresh(v);
		break;
	case '/':
		type(v, "Filter by name or application: ", set_filter);
		break;
	default:
		if (!order_key(v, key))
			choose(v, moved(v->chosen, key, list_rows(v)));
	}
}

static void detail_key(struct top_view *v, int key)
{
	if (key == 'q' || key == KEY_ESCAPE || key == 127)
		v->mode = MODE_LIST;
	else if (!order_key(v, key))
		v->scrolled = moved(v->scrolled, key, v->screen.rows);
}

static void take_key(struct top_view *v, int key)
{
	if (key == KEY_QUIT) {
		v->over = true;
		return;
	}
	if (key == KEY_NONE || key == KEY_RESIZE)
		return;
	if (v->mode != MODE_TYPE)
		v->message[0] = '\0';
	if (v->mode == MODE_TYPE)
		type_key(v, key);
	else if (v->mode == MODE_DETAIL)
		detail_key(v, key);
	else
		list_key(v, key);
}

static int watch(struct top_view *v)
{
	int rc = screen_open(&v->screen, v->cli->color);

	v->turn.color = false; /* the screen paints */
	v->turn.quiet = true;  /* complaints would be drawn over */
	v->turn.over = screen_over;
	while (rc == EXIT_OK && !v->over) {
		uint64_t now;

		draw(v);
		now = clock_ms();
		take_key(v,
			 screen_key(&v->screen,
				    v->next_ms > now ? v->next_ms - now : 0));
		if (clock_ms() >= v->next_ms && v->mode != MODE_TYPE)
			(void)refresh(v);
	}
	screen_close(&v->screen);
	if (!v->unknown)
		return rc;
	complain("the outcome of the last action is unknown: check %s", v->xid);
	return EXIT_FAILED;
}

/* ---- once ---- */

static void pass(struct top_view *v)
{
	struct json j;

	json_init(&j, &v->turn.out);
	json_object(&j, NULL);
	json_raw(&j, "stats", buf_bytes(&v->data.stats.body));
	json_raw(&j, "unfinished", buf_bytes(&v->data.unfinished.body));
	json_array(&j, "transactions");
	for (size_t i = 0; i < v->data.n; i++) {
		char *text = cJSON_PrintUnformatted(v->data.rows[i]);

		json_raw(&j, NULL, bytes_of(text ? text : "null"));
		cJSON_free(text);
	}
	json_end(&j);
	json_bool(&j, "more", v->data.more);
	json_end(&j);
	buf_put_char(&v->turn.out, '\n');
}

static int print_once(struct top_view *v)
{
	if (v->cli->json) {
		pass(v);
		return turn_end(&v->turn);
	}
	top_print_head(&v->turn, &v->data);
	if (v->data.n > 0) {
		buf_put_char(&v->turn.out, '\n');
		top_print_rows(&v->turn, &v->data, 0, v->data.n, false);
	}
	if (v->data.more)
		buf_put_text(&v->turn.out,
			     "more transactions match: see treaty tx list\n");
	return turn_end(&v->turn);
}

static int top(struct top_view *v, bool once)
{
	int rc;

	turn_init(&v->turn, v->cli);
	v->turn.timeout_ms = READ_MS;
	rc = refresh(v);
	if (rc == EXIT_OK)
		rc = once || v->cli->json || !isatty(STDIN_FILENO) ||
				     !isatty(STDOUT_FILENO)
			     ? print_once(v)
			     : watch(v);
	top_free(&v->data);
	answer_free(&v->detail);
	turn_fini(&v->turn);
	return rc;
}

int command_top(struct cli *c, const struct args *a)
{
	struct top_view v = { .cli = c,
			      .filter.hung = args_flag(a, "hung"),
			      .filter.text = args_text(a, "text"),
			      .every_ms = EVERY_MS };
	const char *interval = args_text(a, "interval");

	if (interval &&
	    (!parse_span(interval, &v.every_ms) || v.every_ms < 100)) {
		complain("\"%s\" is not a duration of at least 100ms; for "
			 "example: 500ms, 2s",
			 interval);
		return EXIT_USAGE;
	}
	return top(&v, args_flag(a, "once"));
}
