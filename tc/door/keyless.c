#include "tc/door/keyless.h"

#include "base/tagged.h"
#include "tc/door/auth.h"

#define VERSION 1
#define ROW_ID  (UINT64_C(1) << 59)

enum keyless_tag {
	KEYLESS_SURVEYS =
		1, /* only read: 0.10.0 was still admitting every application */
	KEYLESS_APPLICATION = 2, /* once for each */
};

/* ---- the list ---- */

/* Returns k->n if it is not listed. */
static size_t find_name(const struct keyless *k, struct bytes application)
{
	size_t i = 0;

	while (i < k->n && !bytes_equal(k->names[i], application))
		i++;
	return i;
}

/* E_CONFLICT: it is listed already. E_LIMIT, E_NOMEM. */
static int add_name(struct keyless *k, struct bytes application)
{
	char *copy;

	if (find_name(k, application) < k->n)
		return E_CONFLICT;
	if (k->n == KEYLESS_MAX || application.len > APP_KEY_NAME_MAX)
		return E_LIMIT;
	copy = mem_text(&mem_heap, application);
	if (!copy)
		return E_NOMEM;
	k->names[k->n++] =
		(struct bytes){ (const uint8_t *)copy, application.len };
	return OK;
}

static void remove_name(struct keyless *k, size_t i)
{
	mem_free(&mem_heap, (void *)(uintptr_t)k->names[i].data);
	k->names[i] = k->names[--k->n];
}

void keyless_fini(struct keyless *k)
{
	while (k && k->n > 0)
		remove_name(k, 0);
}

bool keyless_admits(const struct keyless *k, const struct auth *auth,
		    struct bytes application)
{
	if (!auth || book_count(auth->book, BOOK_KEY) == 0)
		return true;
	return k && !agent_has_key(auth, application) &&
	       find_name(k, application) < k->n;
}

void keyless_put_json(struct json *j, const struct door_port *port)
{
	const struct keyless *k = port->keyless;

	json_bool(j, "has_keys",
		  port->auth && book_count(port->auth->book, BOOK_KEY) > 0);
	json_array(j, "keyless_applications");
	for (size_t i = 0; k && i < k->n; i++)
		if (!agent_has_key(port->auth, k->names[i]))
			json_text(j, NULL, k->names[i]);
	json_end(j);
}

/* ---- its row ---- */

int keyless_load(struct keyless *k, const struct row *row)
{
	struct reader r;
	struct tagged t;
	int rc;

	if (!k || row->table != ROW_META || row->id != ROW_ID)
		return E_NOTFOUND;
	k->is_stored = true;
	rc = tagged_open(&r, row->body, VERSION);
	while (rc == OK && tagged_next(&r, &t)) {
		if (t.tag == KEYLESS_SURVEYS)
			k->is_stored = false;
		else if (t.tag == KEYLESS_APPLICATION)
			rc = add_name(k, t.bytes);
	}
	return rc == OK && r.failed ? E_CORRUPT : rc;
}

/* A write fails only without memory, or when treatyd is exiting. The next change repeats it. */
static void store_list(const struct door_port *port)
{
	struct keyless *k = port->keyless;
	struct effect fx = { .type = FX_PUT,
			     .row = { .table = ROW_META, .id = ROW_ID } };
	struct buf body;

	buf_init(&body, &mem_heap);
	tagged_begin(&body, VERSION);
	for (size_t i = 0; i < k->n; i++)
		tagged_put_bytes(&body, KEYLESS_APPLICATION, k->names[i]);
	fx.row.body = buf_bytes(&body);
	k->is_stored =
		buf_error(&body) == OK && port->keep(port->ctx, &fx, 1) == OK;
	buf_fini(&body);
}

void keyless_start(const struct door_port *port)
{
	struct keyless *k = port->keyless;

	if (!k)
		return;
	if (book_count(port->auth->book, BOOK_KEY) == 0) {
		/* A leader of 0.9.0 may have revoked the last key, and left the row. */
		keyless_fini(k);
		k->is_stored = false;
	} else if (!k->is_stored) {
		store_list(
			port); /* or a leader of 0.10.0 would admit strangers again */
	}
}

void keyless_note_key(const struct door_port *port, struct bytes application,
		      bool admit)
{
	struct keyless *k = port->keyless;
	size_t i;

	if (!k)
		return;
	i = find_name(k, application);
	if (book_count(port->auth->book, BOOK_KEY) == 0) {
		/* The next key is a first one again, and makes no exception. */
		keyless_fini(k);
	} else if (admit) {
		(void)add_name(k, application);
	} else if (i < k->n) {
		remove_name(k, i);
	} else if (k->is_stored) {
		return;
	}
	store_list(port);
}
