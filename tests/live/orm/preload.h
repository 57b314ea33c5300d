#ifndef TESTS_LIVE_ORM_PRELOAD_H
#define TESTS_LIVE_ORM_PRELOAD_H

/*
 * Preloaded into a program whose database drivers nobody changed: their calls
 * of libpq, libmariadb and SQLite go through Treaty's calls of the same shape.
 *
 * Only the first thread's calls do, and of these not the ones that Treaty makes
 * itself. Each connection is wrapped when it is opened; without a global
 * transaction Treaty passes its calls on.
 *
 * preload_begin() and preload_end() are for the program, which finds them in
 * itself by name.
 */

#include <treaty/treaty.h>

/* Begins a global transaction on the calling thread. TREATY_OK or an error. */
TREATY_API int preload_begin(const char *name);
/* Commits or rolls back and waits for the second phase; enum treaty_status, or
 * an error. */
TREATY_API int preload_end(bool commit);

/* True for the program's own calls; then preload_leave() must follow. */
bool preload_enter(void);
void preload_leave(void);

/* The agent's handle, opened at TREATY_ADDRESS when it is first asked for. Ends
 * the program when that fails. */
struct treaty *preload_treaty(void);
/* Ends the program if a connection could not be wrapped: it would go on without
 * protection. */
void preload_check(int rc);

/* The function that ours hides. */
void (*preload_real(const char *name))(void);
#define REAL(name) ((typeof(&(name)))preload_real(#name))

/* name() calls treaty_name(). */
#define THROUGH_TREATY(type, name, params, ...)                                \
	TREATY_API type name params                                            \
	{                                                                      \
		type result;                                                   \
                                                                               \
		if (!preload_enter())                                          \
			return REAL(name)(__VA_ARGS__);                        \
		result = treaty_##name(__VA_ARGS__);                           \
		preload_leave();                                               \
		return result;                                                 \
	}

#endif
