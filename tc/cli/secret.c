#include "tc/cli/secret.h"

#include "tc/cli/say.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <termios.h>
#include <unistd.h>

#include <sys/stat.h>

/* One line, byte by byte: what stands behind it is for the next one. `text` has
 * room for SECRET_MAX bytes and a NUL. */
static const char *read_line(int fd, char *text)
{
	size_t len = 0;
	ssize_t n;

	while ((n = read(fd, text + len, 1)) == 1 && text[len] != '\n')
		if (++len == SECRET_MAX)
			break;
	text[len] = '\0';
	return n < 0 || (n == 0 && len == 0) ? NULL : text;
}

static volatile sig_atomic_t caught;

static void on_signal(int number)
{
	caught = number;
}

/* A whole line is there, or a signal came: those that are blocked come only while
 * this waits, so that none is missed in front of a read. */
static bool line_is_there(int tty, const sigset_t *open)
{
	struct pollfd p = { .fd = tty, .events = POLLIN };

	return ppoll(&p, 1, NULL, open) == 1 && !caught;
}

/* What is typed is not shown. A signal ends us only when the terminal shows
 * again what is typed, since not every shell sees to that. */
static const char *read_hidden(int tty, const char *prompt, char *room)
{
	static const int signals[] = { SIGINT, SIGTERM, SIGQUIT, SIGHUP };
	struct sigaction action = { .sa_handler = on_signal };
	struct sigaction before[ARRAY_LEN(signals)];
	struct termios shown, hidden;
	const char *text = NULL;
	sigset_t block, open;

	if (tcgetattr(tty, &shown) != 0)
		return NULL;
	hidden = shown;
	hidden.c_lflag &= ~(tcflag_t)ECHO;
	hidden.c_lflag |= ECHONL;
	hidden.c_cc[VSUSP] = _POSIX_VDISABLE;
	caught = 0;
	(void)sigemptyset(&block);
	for (size_t i = 0; i < ARRAY_LEN(signals); i++)
		(void)sigaddset(&block, signals[i]);
	(void)sigprocmask(SIG_BLOCK, &block, &open);
	for (size_t i = 0; i < ARRAY_LEN(signals); i++)
		(void)sigaction(signals[i], &action, &before[i]);
	if (tcsetattr(tty, TCSAFLUSH, &hidden) == 0) {
		(void)fprintf(stderr, "%s", prompt);
		(void)fflush(stderr);
		if (line_is_there(tty, &open))
			text = read_line(tty, room);
	}
	(void)tcsetattr(tty, TCSAFLUSH, &shown);
	for (size_t i = 0; i < ARRAY_LEN(signals); i++)
		(void)sigaction(signals[i], &before[i], NULL);
	(void)sigprocmask(SIG_SETMASK, &open, NULL);
	if (caught)
		(void)raise(caught);
	return text;
}

const char *read_password(struct cli *c, const char *prompt)
{
	/* Allocated now: an exit for lack of memory would leave the echo off. */
	char *room = arena_alloc(&c->arena, SECRET_MAX + 1);
	const char *text = isatty(STDIN_FILENO)
				   ? read_hidden(STDIN_FILENO, prompt, room)
				   : read_line(STDIN_FILENO, room);

	if (!text)
		complain("no password given");
	return text;
}

const char *read_new_password(struct cli *c, const char *prompt)
{
	const char *first = read_password(c, prompt), *second;

	if (!first || !isatty(STDIN_FILENO))
		return first;
	second = read_password(c, "repeat password: ");
	if (!second)
		return NULL;
	if (strcmp(first, second) == 0)
		return first;
	complain("the passwords do not match");
	return NULL;
}

int write_all(int fd, struct bytes text)
{
	while (text.len > 0) {
		ssize_t n = write(fd, text.data, text.len);

		if (n < 0 && errno != EINTR)
			return -1;
		if (n > 0) {
			text.data += n;
			text.len -= (size_t)n;
		}
	}
	return fsync(fd);
}

/* Every folder above the file, ours alone. */
static void make_folders(struct cli *c, const char *path)
{
	char *copy = arena_text(&c->arena, bytes_of(path));

	for (char *p = strchr(copy + 1, '/'); p; p = strchr(p + 1, '/')) {
		*p = '\0';
		(void)mkdir(copy, S_IRWXU);
		*p = '/';
	}
}

int write_private(struct cli *c, const char *path, struct bytes text)
{
	struct buf name;
	int fd, rc;

	make_folders(c, path);
	buf_init(&name, &c->arena.as_mem);
	buf_printf(&name, "%s.new", path);
	(void)unlink(buf_text(&name));
	fd = open(buf_text(&name),
		  O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC,
		  S_IRUSR | S_IWUSR);
	rc = fd >= 0 ? write_all(fd, text) : -1;
	if (fd >= 0)
		(void)close(fd);
	if (rc == 0 && rename(buf_text(&name), path) == 0)
		return EXIT_OK;
	complain("%s: %s", path, strerror(errno));
	return EXIT_FAILED;
}
