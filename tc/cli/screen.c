#include "tc/cli/screen.h"

#include "tc/cli/table.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#define ESCAPE_MS 50 /* then it was the key, not the start of a sequence */

static volatile sig_atomic_t resized, paused, quit;
static struct termios before;
static struct sigaction actions_before[5];
static const int signals[5] = { SIGWINCH, SIGTSTP, SIGINT, SIGTERM, SIGHUP };
static bool taken;

static void on_signal(int number)
{
	if (number == SIGWINCH)
		resized = 1;
	else if (number == SIGTSTP)
		paused = 1;
	else
		quit = 1;
}

bool screen_over(void)
{
	return quit;
}

/* ---- the terminal ---- */

static void measure(struct screen *s)
{
	struct winsize size = { .ws_row = 0 };

	if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || !size.ws_row)
		size = (struct winsize){ .ws_row = 24, .ws_col = 80 };
	s->rows = size.ws_row;
	s->columns = size.ws_col ? size.ws_col : 80;
}

static void say(const char *text)
{
	(void)fputs(text, stdout);
	(void)fflush(stdout);
}

static int take_keys(void)
{
	struct termios raw;

	if (tcgetattr(STDIN_FILENO, &before) != 0)
		return -1;
	raw = before;
	raw.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
	raw.c_iflag &= ~(tcflag_t)(IXON | ICRNL);
	raw.c_cc[VMIN] = 1;
	raw.c_cc[VTIME] = 0;
	return tcsetattr(STDIN_FILENO, TCSAFLUSH, &raw);
}

static int take(struct screen *s)
{
	struct sigaction action = { .sa_handler = on_signal };

	if (take_keys() != 0)
		return -1;
	for (size_t i = 0; i < ARRAY_LEN(signals); i++) {
		/* A failed write ends the program, so a signal that it survives
		 * must not interrupt one. poll() returns in either case. */
		bool survives = signals[i] == SIGWINCH || signals[i] == SIGTSTP;

		action.sa_flags = survives ? SA_RESTART : 0;
		(void)sigaction(signals[i], &action, &actions_before[i]);
	}
	taken = true;
	measure(s);
	say("\033[?1049h\033[?25l\033[2J");
	return 0;
}

void screen_give_back(void)
{
	if (!taken)
		return;
	say("\033[0m\033[?25h\033[?1049l");
	(void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &before);
	for (size_t i = 0; i < ARRAY_LEN(signals); i++)
		(void)sigaction(signals[i], &actions_before[i], NULL);
	taken = false;
}

int screen_open(struct screen *s, bool color)
{
	*s = (struct screen){ .color = color };
	buf_init(&s->frame, &cli_mem);
	resized = paused = quit = 0;
	if (take(s) == 0)
		return EXIT_OK;
	complain("cannot read from the terminal: %s", strerror(errno));
	return EXIT_FAILED;
}

void screen_close(struct screen *s)
{
	screen_give_back();
	buf_fini(&s->frame);
}

/* Control-Z: the shell has its terminal as it was, until it says "fg". */
static void pause_here(struct screen *s)
{
	paused = 0;
	screen_give_back();
	(void)raise(SIGTSTP);
	if (take(s) != 0)
		quit = 1;
}

/* ---- pages ---- */

void screen_begin(struct screen *s)
{
	buf_clear(&s->frame);
	buf_put_text(&s->frame, "\033[H");
	s->line = 0;
}

static const char *code_of(const struct screen *s, enum paint paint)
{
	static const char *const codes[] = {
		[PAINT_PLAIN] = "",         [PAINT_BOLD] = "\033[1m",
		[PAINT_RED] = "\033[1;31m", [PAINT_YELLOW] = "\033[33m",
		[PAINT_DIM] = "\033[2m",    [PAINT_CHOSEN] = "\033[7m",
	};

	/* Without colours there is still a cursor to be seen. */
	return s->color || paint == PAINT_CHOSEN ? codes[paint] : "";
}

void screen_line(struct screen *s, enum paint paint, struct bytes text)
{
	const char *code = code_of(s, paint);

	if (s->line + s->kept >= s->rows)
		return;
	if (s->line++ > 0)
		buf_put_text(&s->frame, "\r\n");
	buf_put_text(&s->frame, code);
	put_cut(&s->frame, text, s->columns);
	buf_put_text(&s->frame, *code ? "\033[0m\033[K" : "\033[K");
}

void screen_skip(struct screen *s, size_t line)
{
	while (s->line < line && s->line + s->kept < s->rows)
		screen_line(s, PAINT_PLAIN, bytes_of(""));
}

void screen_show(struct screen *s)
{
	struct bytes frame;

	buf_put_text(&s->frame, "\033[J");
	frame = buf_bytes(&s->frame);
	(void)fwrite(frame.data, 1, frame.len, stdout);
	(void)fflush(stdout);
	if (ferror(stdout))
		quit = 1;
}

/* ---- keys ---- */

/* A byte, or -1 if none comes in time. */
static int next_byte(uint64_t ms)
{
	struct pollfd p = { .fd = STDIN_FILENO, .events = POLLIN };
	unsigned char byte;
	int n = poll(&p, 1, (int)ms);

	if (n <= 0)
		return -1;
	if (read(STDIN_FILENO, &byte, 1) == 1)
		return byte;
	quit = 1; /* the terminal is gone */
	return -1;
}

/* What stands behind ESC [ (or ESC O). */
static int sequence(void)
{
	int number = 0, byte;

	while ((byte = next_byte(ESCAPE_MS)) >= '0' && byte <= '9')
		number = number * 10 % 1000 + (byte - '0');
	switch (byte == '~' ? number : byte) {
	case 'A':
		return KEY_UP;
	case 'B':
		return KEY_DOWN;
	case 'H':
	case 1:
	case 7:
		return KEY_HOME;
	case 'F':
	case 4:
	case 8:
		return KEY_END;
	case 5:
		return KEY_PAGE_UP;
	case 6:
		return KEY_PAGE_DOWN;
	default:
		return KEY_NONE;
	}
}

int screen_key(struct screen *s, uint64_t ms)
{
	int byte;

	if (!quit && !resized && !paused) {
		byte = next_byte(ms);
		if (byte == '\033') {
			byte = next_byte(ESCAPE_MS);
			return byte == '[' || byte == 'O' ? sequence()
							  : KEY_ESCAPE;
		}
		if (byte >= 0)
			return byte == 4 ? KEY_QUIT : byte; /* Control-D */
	}
	if (paused && !quit) {
		pause_here(s);
		resized = 1;
	}
	if (quit)
		return KEY_QUIT;
	if (!resized)
		return KEY_NONE;
	resized = 0;
	measure(s);
	return KEY_RESIZE;
}
