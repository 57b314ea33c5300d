#include "tc/cli/filter.h"

#include "tc/cli/say.h"

void filter_init(struct filter *f)
{
	*f = (struct filter){ .status = NULL };
}

bool filter_given(const struct filter *f)
{
	return f->status || f->kind || f->mode || f->application ||
	       f->resource || f->name || f->business_key || f->text ||
	       f->min_age || f->max_age || f->hung || f->late || f->stopped ||
	       f->in_doubt;
}

/* A parameter that is not needed is not sent: an older treatyd refuses what it
 * does not know. */
static int put_max_age(struct url *u, const char *span)
{
	char digits[24];
	struct buf text;
	uint64_t ms;

	if (!span)
		return EXIT_OK;
	if (!parse_span(span, &ms) || ms == 0) {
		complain("\"%s\" is not a duration; for example: 500ms, 30s, "
			 "5m, 2h, 1d",
			 span);
		return EXIT_USAGE;
	}
	buf_init(&text, u->text.mem);
	buf_printf(&text, "%llu", (unsigned long long)ms);
	copy_text(digits, sizeof digits, buf_bytes(&text));
	buf_fini(&text);
	url_param(u, "age_ms_max", digits);
	return EXIT_OK;
}

int filter_put(struct url *u, const struct filter *f)
{
	url_param(u, "status", f->status);
	url_param(u, "kind", f->kind);
	url_param(u, "mode", f->mode);
	url_param(u, "application", f->application);
	url_param(u, "resource", f->resource);
	url_param(u, "name", f->name);
	url_param(u, "business_key", f->business_key);
	url_param(u, "text", f->text);
	url_param(u, "min_age", f->min_age);
	url_param(u, "hung", f->hung ? "true" : NULL);
	url_param(u, "late", f->late ? "true" : NULL);
	url_param(u, "stopped", f->stopped ? "true" : NULL);
	url_param(u, "in_doubt", f->in_doubt ? "true" : NULL);
	return put_max_age(u, f->max_age);
}
