#include "tc/door/http/route/waiting.h"

#include "base/credential.h"
#include "tc/door/http/view.h"

#include <stdlib.h>

static bool grow_rows(struct waiting *w)
{
	size_t cap = w->cap ? w->cap * 2 : 16;
	struct resource_view *rows = arena_array(w->arena, cap, sizeof *rows);

	if (!rows)
		return false;
	if (w->n > 0)
		memcpy(rows, w->rows, w->n * sizeof *rows);
	w->rows = rows;
	w->cap = cap;
	return true;
}

static bool collect_waiting_resource(void *ctx, struct resource_view v)
{
	struct waiting *w = ctx;

	if (v.n_waiting == 0 && !v.lacks_agent)
		return true;
	w->failed = w->n == w->cap && !grow_rows(w);
	if (w->failed)
		return false;
	w->rows[w->n++] = v;
	return true;
}

static int by_name(const void *pa, const void *pb)
{
	return bytes_compare(((const struct resource_view *)pa)->name,
			     ((const struct resource_view *)pb)->name);
}

int waiting_read(struct waiting *out, const struct http_api *api,
		 struct arena *arena)
{
	const struct door_port *port = api->port;

	*out = (struct waiting){ .arena = arena };
	core_resources(port->core(port->ctx), port->now_ms(port->ctx),
		       collect_waiting_resource, out);
	if (out->failed)
		return E_NOMEM;
	if (out->n > 0)
		qsort(out->rows, out->n, sizeof *out->rows, by_name);
	return OK;
}

size_t waiting_for(const struct waiting *w, struct bytes resource)
{
	const struct resource_view key = { .name = resource };
	const struct resource_view *found =
		w->n ? bsearch(&key, w->rows, w->n, sizeof key, by_name) : NULL;

	return found ? found->n_waiting : 0;
}

void waiting_put_missing(struct json *j, const char *key,
			 const struct waiting *w)
{
	json_array(j, key);
	for (size_t i = 0; i < w->n; i++) {
		const struct resource_view *v = &w->rows[i];

		if (v->served || v->n_waiting == 0)
			continue;
		json_object(j, NULL);
		json_masked(j, "resource", v->name);
		view_database(j, v->database);
		json_number(j, "waiting", v->n_waiting);
		json_number(j, "late", v->n_late);
		json_end(j);
	}
	json_end(j);
}

void waiting_put_unserved(struct json *j, const char *key,
			  const struct waiting *w)
{
	json_array(j, key);
	for (size_t i = 0; i < w->n; i++) {
		const struct resource_view *v = &w->rows[i];

		if (v->served && !v->lacks_agent)
			continue;
		json_object(j, NULL);
		json_masked(j, "resource", v->name);
		view_database(j, v->database);
		json_text_or_null(j, "application", v->application);
		view_when(j, "since", v->gone_wall_ms);
		json_number(j, "waiting", v->n_waiting);
		json_number(j, "late", v->n_late);
		json_end(j);
	}
	json_end(j);
}
