#include "base/os/library_call.h"

#include "base/base.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

static thread_local unsigned depth;
static thread_local int cancel_state; /* the application's, while depth > 0 */

void library_enter(void)
{
	if (depth++ == 0)
		(void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE,
					     &cancel_state);
}

void library_leave(void)
{
	REQUIRE(depth > 0);
	if (--depth == 0)
		(void)pthread_setcancelstate(cancel_state, NULL);
}

bool library_is_inside(void)
{
	return depth > 0;
}

void library_call_end(const bool *unused)
{
	(void)unused;
	library_leave();
}

struct application_call application_call_begin(const char *must_return)
{
	const struct application_call call = { depth, cancel_state,
					       must_return };

	depth = 0;
	if (call.depth > 0 && !must_return)
		(void)pthread_setcancelstate(cancel_state, NULL);
	return call;
}

void application_call_end(const struct application_call *call)
{
	/* Not through the log, whose function may be the one that has thrown. */
	if (call->must_return) {
		(void)fprintf(
			stderr,
			"libtreaty: an exception or pthread_exit() left %s, which must return; catch exceptions in it. The process ends now\n",
			call->must_return);
		abort();
	}
	if (call->depth > 0)
		(void)pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, NULL);
	depth = call->depth;
	cancel_state = call->cancel_state;
}
