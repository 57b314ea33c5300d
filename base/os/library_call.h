#ifndef BASE_OS_LIBRARY_CALL_H
#define BASE_OS_LIBRARY_CALL_H

/*
 * Tracks whether a thread runs the library's code or the application's, and keeps C++
 * exceptions and pthread_cancel() from leaving the library's state half changed.
 *
 * Rules
 * -----
 *  - Cancellation is disabled inside the library, which waits with locks held and with
 *    requests that live on its stack.
 *  - The application's code runs under APPLICATION_CALL or APPLICATION_CALLBACK. Each
 *    frame that the former can unwind releases what it holds with ON_EXIT, which needs
 *    -fexceptions.
 *  - The three macros are declarations, and last until the end of their block.
 */

/* Calls `function` with the variable's address when its block is left in any way. */
#define ON_EXIT(function) __attribute__((cleanup(function), unused))

/* These nest. */
void library_enter(void);
void library_leave(void);
bool library_is_inside(void);

#define LIBRARY_CALL                                                           \
	const bool library_call ON_EXIT(library_call_end) =                    \
		(library_enter(), true)

/* The application's function may throw, and its thread may be cancelled. */
#define APPLICATION_CALL                                                       \
	const struct application_call application_call ON_EXIT(                \
		application_call_end) = application_call_begin(NULL)

/* It must return, and then APPLICATION_RETURNED must follow. Otherwise the process aborts
 * with a message about `what`. Cancellation stays as it is. */
#define APPLICATION_CALLBACK(what)                                             \
	struct application_call application_call ON_EXIT(                      \
		application_call_end) = application_call_begin(what)
#define APPLICATION_RETURNED (application_call.must_return = NULL)

/* ---- for the macros ---- */

struct application_call {
	unsigned depth;
	int cancel_state;
	const char *must_return;
};

void library_call_end(const bool *unused);
struct application_call application_call_begin(const char *must_return);
void application_call_end(const struct application_call *call);

#endif
