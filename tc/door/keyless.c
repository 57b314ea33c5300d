#include "tc/door/keyless.h"

#include "base/log.h"
#include "base/tagged.h"
#include "tc/door/auth.h"

#define VERSION 1
#define ROW_ID  (UINT64_C(1) << 59)

/* The archive is read in pages, beside the coordinator's work. */
#define PAGE_RECORDS 1000
#define PAGE_MS      50
#define RETRY_MS     5000

/* `treaty store dump` reads the tag 1 of every meta row as a number. */
enum keyless_tag {
	KEYLESS_SURVEYS = 1,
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
	       (k->surveys || find_name(k, application) < k->n);
}

void keyless_put_json(struct json *j, const struct door_port *port)
{
	const struct keyless *k = port->keyless;

	json_bool(j, "has_keys",
		  port->auth && book_count(port->auth->book, BOOK_KEY) > 0);
	json_bool(j, "keyless_survey", k && k->surveys);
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
			k->surveys = true;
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
	tagged_put_number(&body, KEYLESS_SURVEYS, k->surveys);
	for (size_t i = 0; i < k->n; i++)
		tagged_put_bytes(&body, KEYLESS_APPLICATION, k->names[i]);
	fx.row.body = buf_bytes(&body);
	k->is_stored =
		buf_error(&body) == OK && port->keep(port->ctx, &fx, 1) == OK;
	buf_fini(&body);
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
		keyless_stop(port);
		keyless_fini(k);
		k->surveys = false;
	} else if (admit) {
		(void)add_name(k, application);
	} else if (i < k->n) {
		remove_name(k, i);
	} else if (k->is_stored) {
		return;
	}
	store_list(port);
}

/* ---- the survey ---- */

static void list_served(const struct door_port *port, struct bytes application)
{
	struct keyless *k = port->keyless;

	if (application.len == 0 || find_name(k, application) < k->n ||
	    agent_has_key(port->auth, application) ||
	    add_name(k, application) != OK)
		return;
	LOG_WARN(
		"an application may go on connecting without a key; give it one with treaty key create",
		LOG_B("application", application));
	k->is_stored = false;
}

/* HTTP clients choose any name, so transactions must leave room for the agents that connect. */
static void list_recorded(const struct door_port *port,
			  struct bytes application)
{
	if (port->keyless->n < KEYLESS_MAX / 2)
		list_served(port, application);
}

void keyless_note_connection(const struct door_port *port,
			     struct bytes application)
{
	if (!port->keyless || !port->keyless->surveys)
		return;
	list_served(port, application);
	if (!port->keyless->is_stored)
		store_list(port);
}

struct survey_page {
	const struct door_port *port;
	struct buf name;
	size_t n;
	uint64_t last;
};

static void survey_branch(void *ctx, struct branch_view branch)
{
	list_recorded(((struct survey_page *)ctx)->port, branch.application);
}

static bool survey_active(void *ctx, struct gtx_view gtx)
{
	const struct door_port *port = ((struct survey_page *)ctx)->port;

	list_recorded(port, gtx.application);
	return core_show(port->core(port->ctx), gtx.number,
			 port->now_ms(port->ctx), &gtx, survey_branch,
			 ctx) == OK;
}

/* Empty if the object has no such member. `name` has its quotes. */
static struct bytes summary_member(struct bytes object, struct bytes name)
{
	struct bytes key, value;
	struct json_walk w;

	json_walk_init(&w, object);
	while (json_walk(&w, &key, &value))
		if (bytes_equal(key, name))
			return value;
	return BYTES("");
}

static bool survey_archived(void *ctx, const struct archive *gtx)
{
	struct survey_page *page = ctx;
	struct bytes key, branch;
	struct json_walk w;

	list_recorded(page->port, gtx->application);
	json_walk_init(&w, summary_member(gtx->summary, BYTES("\"branches\"")));
	while (json_walk(&w, &key, &branch)) {
		const struct bytes text =
			summary_member(branch, BYTES("\"application\""));

		buf_clear(&page->name);
		if (text.len > 0 && text.data[0] == '"')
			json_get_text(&page->name, text);
		if (buf_error(&page->name) == OK)
			list_recorded(page->port, buf_bytes(&page->name));
	}
	page->n++;
	page->last = gtx->gtx;
	return true;
}

/* OK or E_AGAIN: go on soon. Otherwise the store's error. */
static int survey_archive_page(const struct door_port *port)
{
	struct store *store = port->store(port->ctx);
	struct keyless *k = port->keyless;
	const struct gtx_filter filter = { .status = -1,
					   .after = k->archive_cursor,
					   .limit = PAGE_RECORDS };
	struct survey_page page = { .port = port };
	int rc;

	if (store_inquiry_waits(store, k->inquiry))
		return E_AGAIN;
	buf_init(&page.name, &mem_heap);
	store_inquire(store, &k->inquiry, false);
	rc = store_search(store, &filter, survey_archived, &page);
	buf_fini(&page.name);
	if (store_inquired(store))
		return E_AGAIN;
	store_inquiry_end(store, &k->inquiry);
	if (rc == OK) {
		k->archive_cursor = page.last;
		k->has_read_archive = page.n < PAGE_RECORDS;
	}
	return rc;
}

void keyless_start(const struct door_port *port, bool keys_required)
{
	const struct gtx_filter all = { .status = -1, .limit = SIZE_MAX };
	const uint64_t now_ms = port->now_ms(port->ctx);
	struct survey_page page = { .port = port };
	struct keyless *k = port->keyless;

	if (!k)
		return;
	if (book_count(port->auth->book, BOOK_KEY) == 0) {
		/* A 0.9.0 leader may have revoked the last key, and left the row. */
		keyless_fini(k);
		k->surveys = k->is_stored = false;
		return;
	}
	if (k->is_stored && !k->surveys)
		return;
	k->surveys = !keys_required;
	if (k->surveys) {
		LOG_WARN(
			"this store has keys from an older release; applications that connect without a key in the next minutes stay admitted, and later ones are refused",
			LOG_U("minutes", KEYLESS_SURVEY_MS / 60000));
		k->due_ms = now_ms;
		k->ends_ms = now_ms + KEYLESS_SURVEY_MS;
		(void)core_list(port->core(port->ctx), &all, now_ms,
				survey_active, &page);
	}
	store_list(port);
}

uint64_t keyless_deadline(const struct keyless *k)
{
	return k && k->surveys && k->ends_ms ? k->due_ms : UINT64_MAX;
}

void keyless_process(const struct door_port *port, uint64_t now_ms)
{
	struct keyless *k = port->keyless;
	bool reads = false;

	if (now_ms < keyless_deadline(k))
		return;
	k->due_ms = k->ends_ms;
	if (!k->has_read_archive) {
		const int rc = survey_archive_page(port);

		/* An archive that cannot be read must not keep the store open. */
		reads = !k->has_read_archive && (rc == OK || rc == E_AGAIN);
		k->due_ms = now_ms + (reads ? PAGE_MS : RETRY_MS);
	}
	if (now_ms >= k->ends_ms && !reads) {
		LOG_INFO("new applications need a key from now on",
			 LOG_U("admitted_without", k->n));
		k->surveys = k->is_stored = false;
	}
	if (!k->is_stored)
		store_list(port);
}

void keyless_stop(const struct door_port *port)
{
	if (port->keyless && port->keyless->inquiry)
		store_inquiry_end(port->store(port->ctx),
				  &port->keyless->inquiry);
}
