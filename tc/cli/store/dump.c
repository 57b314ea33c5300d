#include "tc/cli/commands.h"

#include "base/credential.h"
#include "base/decimal.h"
#include "base/json.h"
#include "base/lock_key.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"
#include "tc/cli/store/open.h"
#include "tc/core/parts/record.h"

#include <stdlib.h>
#include <unistd.h>

/*
 * treaty store dump: the store as lines of JSON, to be sent to whoever helps.
 * Never in it: what users, tokens and applications prove themselves with, the
 * headers and URLs that participants are called with, passwords in resource names, and data of the business
 * (their length only).
 */

struct dump {
	struct offline o;
	struct progress bar;
	struct json j;
	struct arena work;
	uint64_t number; /* of the only transaction that is asked for; 0: all */
	uint64_t seen;
	bool write_failed; /* cli_flush() has reported it */
};

static void open_line(struct dump *x, const char *is)
{
	json_init(&x->j, &x->o.cli->out);
	json_object(&x->j, NULL);
	json_text(&x->j, "is", bytes_of(is));
}

/* Lines are written as they come: a store may be larger than the memory. */
static int close_line(struct dump *x)
{
	json_end(&x->j);
	buf_put_char(&x->o.cli->out, '\n');
	progress_at(&x->bar, ++x->seen);
	if (x->o.cli->out.len > 65536 && cli_flush(x->o.cli) != EXIT_OK) {
		x->write_failed = true;
		return E_IO;
	}
	return OK;
}

static void put_len(struct dump *x, const char *key, struct bytes data)
{
	if (data.len > 0)
		json_number(&x->j, key, data.len);
}

static void put_ms(struct dump *x, const char *key, uint64_t ms)
{
	if (ms > 0)
		json_number(&x->j, key, ms);
}

/* ---- bodies ---- */

static int put_gtx(struct dump *x, const struct row *row)
{
	char trace[TRACE_TEXT];
	struct gtx_record r;
	int rc = record_get_gtx(&r, row->body);

	if (rc != OK)
		return rc;
	json_text(&x->j, "application", r.application);
	if (r.owner.len > 0)
		json_text(&x->j, "owner", r.owner);
	json_number(&x->j, "kind", (uint64_t)r.kind);
	json_number(&x->j, "began_ms", r.began_wall_ms);
	put_ms(x, "decided_ms", r.decided_wall_ms);
	json_number(&x->j, "timeout_ms", r.timeout_ms);
	json_number(&x->j, "branches", r.n_branches);
	json_bool(&x->j, "ordered", r.ordered);
	json_text_or_null(&x->j, "business_key", r.business_key);
	if (r.label.len > 0)
		json_text(&x->j, "label", r.label);
	json_text_or_null(&x->j, "traceparent", trace_format(&r.trace, trace));
	put_ms(x, "hung_since_ms", r.hung_wall_ms);
	json_bool(&x->j, "hung_told", r.told);
	json_masked_or_null(&x->j, "stopped", r.stopped);
	put_len(x, "participant_bytes", r.participant);
	return OK;
}

static void put_keys(struct dump *x, const char *name, const struct bytes *keys,
		     size_t n)
{
	struct buf text;

	json_array(&x->j, name);
	for (size_t i = 0; i < n; i++) {
		buf_init(&text, &x->work.as_mem);
		lock_key_print(&text, keys[i]);
		json_text(&x->j, NULL, buf_bytes(&text));
	}
	json_end(&x->j);
}

static int put_branch(struct dump *x, const struct row *row)
{
	struct branch_record r;
	int rc = record_get_branch(&r, &x->work.as_mem, row->body);

	if (rc != OK)
		return rc;
	json_text(&x->j, "mode", bytes_of(branch_mode_name((int)r.mode)));
	json_text(&x->j, "application", r.application);
	json_text(&x->j, "instance", r.instance);
	json_number(&x->j, "attempts", r.attempts);
	json_number(&x->j, "failures", r.failures);
	json_number(&x->j, "resolution", (uint64_t)r.resolution);
	json_masked_or_null(&x->j, "error", r.error);
	json_text_or_null(&x->j, "topic", r.topic);
	json_text_or_null(&x->j, "subscriber", r.subscriber);
	json_text_or_null(&x->j, "key", r.key);
	put_ms(x, "deliver_after_ms", r.deliver_after_ms);
	put_len(x, "detail_bytes", r.detail);
	put_len(x, "values_bytes", r.values);
	put_len(x, "application_data_bytes", r.application_data);
	put_len(x, "participant_bytes", r.participant);
	put_keys(x, "lock_keys", r.lock_keys, r.n_lock_keys);
	json_number(&x->j, "shared_lock_keys", r.n_shared_keys);
	put_keys(x, "released", r.released, r.n_released);
	json_masked_or_null(&x->j, "stopped", r.stopped);
	json_masked_or_null(&x->j, "given_up", r.given_up);
	return OK;
}

static int put_tombstone(struct dump *x, const struct row *row)
{
	struct tombstone_record r;
	int rc = record_get_tombstone(&r, row->body);

	if (rc != OK)
		return rc;
	json_number(&x->j, "ended_ms", r.ended_wall_ms);
	json_text(&x->j, "ended", bytes_of(end_mark_name((int)r.mark)));
	json_text_or_null(&x->j, "business_key", r.business_key);
	return OK;
}

static int put_saga(struct dump *x, const struct row *row)
{
	struct saga_record r;
	int rc = record_get_saga(&r, row->body);

	if (rc != OK)
		return rc;
	if (r.part) {
		json_number(&x->j, "part", r.part);
		put_len(x, "state_bytes", r.state);
		return OK;
	}
	json_id(&x->j, "machine", r.machine);
	json_text_or_null(&x->j, "business_key", r.business_key);
	put_len(x, "state_bytes", r.state);
	put_len(x, "participant_bytes", r.participant);
	return OK;
}

static int put_machine(struct dump *x, const struct row *row)
{
	struct machine_record r;
	int rc = record_get_machine(&r, row->body);

	if (rc != OK)
		return rc;
	json_number(&x->j, "added_ms", r.added_wall_ms);
	put_len(x, "document_bytes", r.document);
	return OK;
}

static int put_topic(struct dump *x, const struct row *row)
{
	struct topic_record r;
	int rc = record_get_topic(&r, row->body);

	if (rc != OK)
		return rc;
	json_text(&x->j, "subscriber", r.subscriber);
	json_masked(&x->j, "resource", r.resource);
	put_len(x, "participant_bytes", r.participant);
	return OK;
}

static int put_meta(struct dump *x, const struct row *row)
{
	uint64_t number;
	int rc = record_get_number(&number, row->body);

	if (rc == OK)
		json_id(&x->j, "value", number);
	return rc;
}

/* What is not here has no body in a dump: users, tokens, keys, and whatever
 * comes later and may be secret. */
static int (*const bodies[ROW_TABLES])(struct dump *x,
				       const struct row *row) = {
	[ROW_META] = put_meta,     [ROW_GTX] = put_gtx,
	[ROW_BRANCH] = put_branch, [ROW_TOMBSTONE] = put_tombstone,
	[ROW_SAGA] = put_saga,     [ROW_MACHINE] = put_machine,
	[ROW_TOPIC] = put_topic,
};

static void put_status(struct dump *x, const struct row *row)
{
	if (row->table == ROW_BRANCH)
		json_text(&x->j, "status",
			  bytes_of(branch_status_name(row->status)));
	else if (row->table == ROW_GTX || row->table == ROW_TOMBSTONE ||
		 (row->table == ROW_SAGA && row->id == row->gtx))
		json_text(&x->j, "status",
			  bytes_of(gtx_status_name(row->status)));
}

static bool wanted(const struct dump *x, uint64_t number)
{
	return x->number == 0 || x->number == number;
}

static int dump_row(void *ctx, const struct row *row, bool sound)
{
	struct dump *x = ctx;
	int rc = OK;

	if (!wanted(x, row->table == ROW_GTX || row->table == ROW_TOMBSTONE
			       ? row->id
			       : row->gtx))
		return OK;
	open_line(x, store_table_name(row->table));
	json_id(&x->j, "id", row->id);
	if (row->gtx)
		json_id(&x->j, "gtx", row->gtx);
	json_masked(&x->j, "name", row->name);
	put_status(x, row);
	json_number(&x->j, "body_bytes", row->body.len);
	if (!sound)
		json_text(&x->j, "problem", BYTES("checksum mismatch"));
	else if (bodies[row->table])
		rc = bodies[row->table](x, row);
	if (rc != OK)
		json_text(&x->j, "problem", bytes_of(err_name(rc)));
	arena_reset(&x->work);
	return close_line(x);
}

/* ---- what is kept for people ---- */

static int dump_archive(void *ctx, const struct archive *a)
{
	struct dump *x = ctx;

	if (!wanted(x, a->gtx))
		return OK;
	open_line(x, "archive");
	json_id(&x->j, "gtx", a->gtx);
	json_text(&x->j, "status", bytes_of(gtx_status_name((int)a->status)));
	json_text(&x->j, "name", a->name);
	json_text(&x->j, "application", a->application);
	json_number(&x->j, "kind", (uint64_t)a->kind);
	json_number(&x->j, "began_ms", a->began_wall_ms);
	json_number(&x->j, "ended_ms", a->ended_wall_ms);
	json_number(&x->j, "branches", a->n_branches);
	json_text(&x->j, "ended", bytes_of(end_mark_name((int)a->mark)));
	if (json_valid(a->summary))
		json_masked_raw(&x->j, "summary", a->summary);
	if (json_valid(a->unconfirmed))
		json_masked_raw(&x->j, "unconfirmed", a->unconfirmed);
	put_len(x, "detail_bytes", a->detail);
	return close_line(x);
}

static int dump_history(void *ctx, const struct history *h)
{
	struct dump *x = ctx;

	if (!wanted(x, h->gtx))
		return OK;
	open_line(x, "history");
	json_id(&x->j, "gtx", h->gtx);
	json_number(&x->j, "at_ms", h->wall_ms);
	json_text(&x->j, "kind", bytes_of(history_kind_name((int)h->kind)));
	if (h->branch)
		json_id(&x->j, "branch", h->branch);
	if (h->task)
		json_number(&x->j, "task", h->task - 1);
	if (h->attempt)
		json_number(&x->j, "attempt", h->attempt);
	json_masked(&x->j, "text", h->text);
	return close_line(x);
}

static int dump_audit(void *ctx, const struct audit *a)
{
	struct dump *x = ctx;

	open_line(x, "audit");
	json_id(&x->j, "id", a->id);
	json_number(&x->j, "at_ms", a->wall_ms);
	json_text(&x->j, "actor", a->actor);
	json_text(&x->j, "action", a->action);
	json_text_or_null(&x->j, "xid", a->xid);
	if (a->branch)
		json_id(&x->j, "branch", a->branch);
	json_masked(&x->j, "reason", a->reason);
	json_text(&x->j, "answer", bytes_of(a->err ? err_name(a->err) : "OK"));
	put_len(x, "detail_bytes", a->detail);
	return close_line(x);
}

static int dump_key(void *ctx, const struct row *key, bool sound)
{
	struct dump *x = ctx;

	if (!wanted(x, key->id))
		return OK;
	open_line(x, "caller_key");
	json_id(&x->j, "gtx", key->id);
	if (!sound)
		json_text(&x->j, "problem", BYTES("checksum mismatch"));
	else if (put_tombstone(x, key) != OK)
		json_text(&x->j, "problem", BYTES("cannot be decoded"));
	return close_line(x);
}

/* ---- the whole ---- */

static void dump_head(struct dump *x)
{
	open_line(x, "store");
	json_number(&x->j, "format",
		    (uint64_t)store_reader_format(x->o.reader));
	json_id(&x->j, "epoch", x->o.size.epoch);
	json_number(&x->j, "bytes", x->o.size.bytes);
	json_end(&x->j);
	buf_put_char(&x->o.cli->out, '\n');
}

static uint64_t total(const struct store_size *s)
{
	uint64_t n = s->archived + s->history + s->audits + s->keys;

	for (int t = 0; t < ROW_TABLES; t++)
		n += s->rows[t];
	return n;
}

static int dump(struct dump *x)
{
	bool whole = true;
	int rc;

	arena_init(&x->work, &cli_mem, 0);
	progress_begin(&x->bar, x->o.cli, "dumping",
		       x->number ? 0 : total(&x->o.size));
	if (isatty(STDOUT_FILENO))
		x->bar.on = false; /* the lines go where it would be */
	dump_head(x);
	rc = store_reader_rows(x->o.reader, dump_row, x, &whole);
	if (rc == OK)
		rc = store_reader_archive(x->o.reader, dump_archive, x);
	if (rc == OK)
		rc = store_reader_history(x->o.reader, dump_history, x);
	if (rc == OK)
		rc = store_reader_keys(x->o.reader, dump_key, x);
	if (rc == OK && x->number == 0)
		rc = store_reader_audits(x->o.reader, dump_audit, x);
	progress_end(&x->bar);
	arena_fini(&x->work);
	if (x->write_failed)
		return EXIT_FAILED;
	if (rc != OK)
		return offline_complain(&x->o, rc);
	if (!whole)
		complain("the store's total checksum does not match: see "
			 "treaty store check");
	return whole ? EXIT_OK : EXIT_FAILED;
}

static int take_number(struct dump *x, const char *xid)
{
	const char *digits = xid ? strrchr(xid, ':') : NULL;

	if (!xid)
		return EXIT_OK;
	digits = digits ? digits + 1 : xid;
	if (*digits != '0' &&
	    decimal_read(bytes_of(digits), INT64_MAX, &x->number))
		return EXIT_OK;
	complain("\"%s\" is neither an xid nor a transaction number", xid);
	return EXIT_USAGE;
}

int command_store_dump(struct cli *c, const struct args *a)
{
	struct dump x = { .seen = 0 };
	int rc;

	rc = take_number(&x, args_text(a, "xid"));
	if (rc != EXIT_OK)
		return rc;
	rc = offline_open(&x.o, c, a->n_words ? a->words[0] : NULL,
			  args_text(a, "data-dir"), false);
	if (rc == EXIT_OK)
		rc = dump(&x);
	offline_close(&x.o);
	return rc;
}
