#include "tests/live/orm/preload.h"

#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static struct treaty *handle;
static struct treaty_tx *tx;
static thread_local bool inside;

bool preload_enter(void)
{
	if (inside || gettid() != getpid())
		return false;
	inside = true;
	return true;
}

void preload_leave(void)
{
	inside = false;
}

void preload_check(int rc)
{
	if (rc == TREATY_OK)
		return;
	(void)fprintf(stderr, "preload: %s\n", treaty_last_error());
	_exit(1);
}

struct treaty *preload_treaty(void)
{
	struct treaty_options o;

	if (handle)
		return handle;
	treaty_options_init(&o, sizeof o);
	o.address = getenv("TREATY_ADDRESS");
	o.application = "orm";
	o.data_columns = "*.version"; /* a rollback must restore whole tables */
	o.commit_wait_ms = 20000;
	o.rollback_wait_ms = 20000;
	preload_check(treaty_open(&handle, &o));
	return handle;
}

void (*preload_real(const char *name))(void)
{
	void (*real)(void);

	*(void **)&real = dlsym(RTLD_NEXT, name);
	if (real)
		return real;
	(void)fprintf(stderr, "preload: no library has %s\n", name);
	_exit(1);
}

int preload_begin(const char *name)
{
	return treaty_begin(preload_treaty(), name, 60000, &tx);
}

int preload_end(bool commit)
{
	int rc = commit ? treaty_commit(tx) : treaty_rollback(tx, "as asked");
	int status = treaty_tx_status(tx);

	preload_check(treaty_release(tx));
	tx = NULL;
	return rc == TREATY_OK ? status : rc;
}

__attribute__((destructor)) static void close_handle(void)
{
	(void)treaty_close(handle);
}
