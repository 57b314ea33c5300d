#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"
#include "tc/cli/store/open.h"

#include <sys/stat.h>

/*
 * treaty store compact: the file anew, without the gaps that finished
 * transactions left.
 */

struct compact {
	struct offline o;
	struct progress bar;
	struct buf path; /* of the file that grows */
	uint64_t ticks;
};

static bool tick(void *ctx)
{
	struct compact *x = ctx;
	struct stat st;

	if (x->bar.on && stat(buf_text(&x->path), &st) == 0)
		progress_at(&x->bar, (uint64_t)st.st_size);
	return true;
}

static void report(struct compact *x, uint64_t before, uint64_t after)
{
	struct cli *c = x->o.cli;
	struct json j;

	if (!c->json) {
		buf_printf(&c->out, "%s: %llu KiB before, %llu KiB after\n",
			   buf_text(&x->o.path),
			   (unsigned long long)before / 1024,
			   (unsigned long long)after / 1024);
		return;
	}
	json_init(&j, &c->out);
	json_object(&j, NULL);
	json_text(&j, "file", buf_bytes(&x->o.path));
	json_number(&j, "bytes_before", before);
	json_number(&j, "bytes", after);
	json_end(&j);
	buf_put_char(&c->out, '\n');
}

static int compact(struct compact *x)
{
	const struct store_watch watch = { tick, x };
	uint64_t before = 0, after = 0;
	int rc;

	buf_printf(&x->path, "%s.compact", buf_text(&x->o.path));
	progress_begin(&x->bar, x->o.cli, "compacting",
		       x->o.size.bytes - x->o.size.free);
	rc = store_reader_compact(x->o.reader, &watch, &before, &after);
	progress_end(&x->bar);
	if (rc != OK)
		return offline_complain(&x->o, rc);
	report(x, before, after);
	return EXIT_OK;
}

int command_store_compact(struct cli *c, const struct args *a)
{
	struct compact x = { .ticks = 0 };
	int rc;

	buf_init(&x.path, &c->arena.as_mem);
	rc = offline_open(&x.o, c, a->n_words ? a->words[0] : NULL,
			  args_text(a, "data-dir"), true);
	if (rc == EXIT_OK)
		rc = compact(&x);
	offline_close(&x.o);
	return rc;
}
