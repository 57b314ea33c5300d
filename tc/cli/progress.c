#include "tc/cli/progress.h"

#include "tc/cli/say.h"

#include <stdio.h>
#include <unistd.h>

#define EVERY_MS 100
#define BLOCKS   30

void progress_begin(struct progress *p, const struct cli *c, const char *what,
		    uint64_t total)
{
	uint64_t now = clock_ms();

	*p = (struct progress){ .what = what,
				.total = total,
				.on = !c->json && isatty(STDERR_FILENO),
				.began_ms = now,
				.shown_ms = now };
}

static void draw(const struct progress *p, uint64_t now)
{
	uint64_t done = p->done < p->total ? p->done : p->total;
	struct buf text;

	buf_init(&text, &cli_mem);
	buf_printf(&text, "\r\033[K%s ", p->what);
	if (p->total > 0) {
		buf_put_char(&text, '[');
		for (uint64_t i = 0; i < BLOCKS; i++)
			buf_put_char(&text,
				     i * p->total < done * BLOCKS ? '#' : ' ');
		buf_printf(&text, "] %u %%", (unsigned)(done * 100 / p->total));
	} else {
		buf_printf(&text, "%llu", (unsigned long long)p->done);
	}
	buf_put_text(&text, ", ");
	put_span(&text, now - p->began_ms);
	(void)fputs(buf_text(&text), stderr);
	(void)fflush(stderr);
	buf_fini(&text);
}

void progress_at(struct progress *p, uint64_t done)
{
	uint64_t now;

	p->done = done;
	if (!p->on)
		return;
	now = clock_ms();
	if (now - p->shown_ms < EVERY_MS)
		return;
	p->shown_ms = now;
	p->drawn = true;
	draw(p, now);
}

void progress_end(struct progress *p)
{
	if (p->drawn)
		(void)fputs("\r\033[K", stderr);
	p->on = p->drawn = false;
}
