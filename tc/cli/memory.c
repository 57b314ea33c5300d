#include "tc/cli/memory.h"

#include "tc/cli/screen.h"

#include <stdio.h>
#include <unistd.h>

#include <cJSON.h>

static void *alloc_or_exit(size_t size)
{
	void *p = mem_alloc(&mem_heap, size);

	if (p)
		return p;
	screen_give_back();
	if (isatty(STDERR_FILENO))
		(void)fputs("\r\033[K", stderr); /* erases a progress bar */
	(void)fputs("treaty: out of memory\n", stderr);
	/* A store's threads may be running, so no exit handler may. */
	_exit(EXIT_FAILED);
}

static void release(void *p)
{
	mem_free(&mem_heap, p);
}

static void *cli_alloc(void *, size_t size)
{
	return alloc_or_exit(size);
}

static void cli_free(void *, void *p)
{
	release(p);
}

const struct mem cli_mem = { cli_alloc, cli_free, nullptr };

void cli_mem_serve_cjson(void)
{
	cJSON_InitHooks(&(cJSON_Hooks){ alloc_or_exit, release });
}
