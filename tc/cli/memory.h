#ifndef TC_CLI_MEMORY_H
#define TC_CLI_MEMORY_H

/*
 * The command's allocator. It never returns NULL: without memory it restores the terminal, prints
 * "out of memory" and exits with EXIT_FAILED. So no caller checks an allocation from it, from an
 * arena on it, or from cJSON. A buffer can still reach its limit, and an array's size can overflow.
 *
 * Stores and database connections get mem_heap instead, because they undo their work on E_NOMEM.
 */

#include "base/base.h"

extern const struct mem cli_mem;

/* Makes cJSON allocate from cli_mem. */
void cli_mem_serve_cjson(void);

#endif
