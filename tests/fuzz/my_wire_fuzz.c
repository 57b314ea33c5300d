#include "proxy/my/wire/binary.h"
#include "proxy/my/wire/diagnostics.h"
#include "proxy/my/wire/handshake.h"
#include "proxy/my/wire/reply.h"
#include "rm-agent/at/previous/previous.h"
#include "tests/fuzz/fuzz.h"

/*
 * Any bytes as each of MySQL's messages, and as a stream of replies. The first byte
 * chooses capabilities and the second a command and a count of parameters. What is
 * accepted lies within the input, and means the same after it is encoded again.
 */

static bool lies_within(struct bytes part, struct bytes whole)
{
	return part.len == 0 ||
	       (part.data >= whole.data &&
		part.data + part.len <= whole.data + whole.len);
}

static void check_handshake(struct bytes in, struct arena *arena)
{
	uint8_t *copy = (uint8_t *)arena_text(arena, in);
	struct mywire_greeting greeting, changed;
	struct mywire_login login;

	if (mywire_read_greeting(in, &greeting)) {
		uint64_t offered = greeting.capabilities & MYWIRE_FOLLOWED;

		mywire_set_greeting_capabilities(copy, &greeting, offered);
		REQUIRE(mywire_read_greeting((struct bytes){ copy, in.len },
					     &changed) &&
			changed.capabilities == offered);
	}
	if (mywire_read_login(0, in, &login)) {
		REQUIRE(in.len >= MYWIRE_SSL_REQUEST &&
			lies_within(login.auth, in) &&
			lies_within(login.database, in));
		mywire_set_login_capabilities(copy, 0, login.capabilities);
	}
	if (mywire_read_change_user(UINT64_MAX, in, &login))
		REQUIRE(lies_within(login.plugin, in));
}

static void check_execute(uint64_t capabilities, struct bytes in,
			  struct mywire_statement *st, struct arena *arena)
{
	struct mywire_execute first, second;
	struct mywire_bulk bulk;
	struct mywire_value row[8];
	struct mywire_time time;
	struct buf again;

	buf_init(&again, &arena->as_mem);
	if (mywire_read_execute(capabilities, in, st, arena, &first) == OK) {
		mywire_put_execute(&again, capabilities, 1, &first);
		REQUIRE(mywire_read_execute(capabilities, buf_bytes(&again), st,
					    arena, &second) == OK &&
			second.n_values == first.n_values);
		for (size_t i = 0; i < first.n_values; i++) {
			const struct mywire_value *a = &first.values[i];
			const struct mywire_value *b = &second.values[i];

			REQUIRE(a->type == b->type &&
				a->is_null == b->is_null &&
				bytes_equal(a->data, b->data) &&
				mywire_value_bits(a) == mywire_value_bits(b));
			(void)mywire_value_time(a, &time);
		}
	}
	if (mywire_read_bulk(in, st, &bulk))
		while (reader_left(&bulk.rows) > 0 &&
		       mywire_read_bulk_row(&bulk.rows, st, row) == OK)
			REQUIRE(lies_within(row[0].data, in));
}

static void check_message(const struct mywire_reply *reply,
			  enum mywire_part part, struct bytes message,
			  struct arena *arena)
{
	struct mywire_value cells[2] = { { .type = MYWIRE_TYPE_LONG },
					 { .type = MYWIRE_TYPE_TIME } };
	struct mywire_column column;
	struct mywire_ok again;
	struct bytes database;
	struct buf out;

	buf_init(&out, &arena->as_mem);
	if (part == MYWIRE_PART_OK) {
		mywire_put_ok(&out, &reply->ok);
		REQUIRE(mywire_read_ok(buf_bytes(&out), &again) &&
			again.affected == reply->ok.affected &&
			again.status == reply->ok.status &&
			bytes_equal(again.info, reply->ok.info));
		if (mywire_ok_database(&reply->ok, &database))
			REQUIRE(lies_within(database, message));
	}
	if (mywire_read_column(reply->capabilities, message, &column))
		REQUIRE(lies_within(column.name, message));
	buf_put(&out, message);
	REQUIRE(previous_restore_name((char *)out.data, out.len) <= out.len);
	for (int binary = 0; binary <= 1; binary++)
		if (mywire_read_row(message, binary, cells, 2))
			REQUIRE(lies_within(cells[1].data, message));
}

/* The fast path for rows agrees with the general one. */
static void check_replies(uint64_t capabilities, uint8_t command,
			  struct bytes in, struct arena *arena)
{
	struct mywire_reply reply;

	mywire_reply_init(&reply, capabilities, command, true);
	while (mywire_has_message(in)) {
		const struct bytes message = { in.data + MYWIRE_HEADER,
					       mywire_length(in.data) };
		struct mywire_reply fast = reply;
		uint8_t seq = in.data[3];
		size_t rows = mywire_reply_take_rows(&fast, in, &seq);
		enum mywire_part part = mywire_reply_next(&reply, message);

		REQUIRE(rows <= in.len &&
			(rows > 0) == (part == MYWIRE_PART_ROW));
		if (part == MYWIRE_PART_BAD)
			return;
		check_message(&reply, part, message, arena);
		in.data += MYWIRE_HEADER + message.len;
		in.len -= MYWIRE_HEADER + message.len;
	}
}

static void check_text(struct bytes sql, struct arena *arena)
{
	const struct sql_options options = { .tokens_max = 1000 };
	struct mywire_diagnostics d = { 0 };
	struct mywire_text text = { 0 };
	struct previous previous = { 0 };
	const char *why = NULL;
	struct buf out;

	buf_init(&out, &arena->as_mem);
	buf_init(&d.rows, &arena->as_mem);
	mywire_diagnostics_begin(&d);
	mywire_diagnostics_add_row(&d, sql);
	previous_note_error(&previous);
	if (previous_pin(&previous, &options, sql, &out, &why) != OK)
		REQUIRE(why);
	previous_note(&previous, &options, sql, NULL);
	mywire_read_text(&text, &mem_heap, &options, true, sql);
	REQUIRE(memchr(text.database, '\0', sizeof text.database));
	mywire_diagnostics_show(&d, &text, true, &out);
	(void)mywire_inserts_from_query(&mem_heap, &options, sql);
}

void fuzz_one(struct bytes in)
{
	static const uint64_t choices[] = { MYWIRE_DEPRECATE_EOF,
					    MYWIRE_QUERY_ATTRIBUTES,
					    MYWIRE_OPTIONAL_METADATA,
					    MYWIRE_EXTENDED_METADATA };
	static const uint8_t commands[] = { MYWIRE_QUERY, MYWIRE_STMT_PREPARE,
					    MYWIRE_STMT_FETCH, MYWIRE_PING };
	struct mywire_statement *st = mywire_statement_new(&mem_heap, in, "");
	struct reader r = reader_of(in);
	const uint8_t first = read_u8(&r), second = read_u8(&r);
	struct mywire_statements all;
	uint64_t capabilities = 0;
	struct arena arena;
	struct bytes sql;

	for (size_t i = 0; i < ARRAY_LEN(choices); i++)
		capabilities |= first >> i & 1 ? choices[i] : 0;
	in = read_raw(&r, reader_left(&r));
	arena_init(&arena, &mem_heap, 0);
	REQUIRE(st &&
		mywire_statement_prepared(st, 1, second >> 2 & 7, 0) == OK &&
		mywire_statements_init(&all, &mem_heap) == OK);
	mywire_statements_add(&all, st);
	check_handshake(in, &arena);
	check_execute(capabilities, in, st, &arena);
	mywire_statements_add_long(&all, st, in, 64);
	REQUIRE(all.long_bytes <= 64);
	check_execute(capabilities, in, st, &arena);
	check_replies(capabilities, commands[second & 3], in, &arena);
	if (mywire_read_query(capabilities, in, &sql)) {
		REQUIRE(lies_within(sql, in));
		check_text(sql, &arena);
	}
	mywire_statements_fini(&all);
	REQUIRE(all.long_bytes == 0);
	arena_fini(&arena);
}

#define COLUMN "\x17\0\0\2\3def\0\0\0\1a\0\x0c\x3f\0\0\0\0\0\3\0\0\0\0\0"
#define EOF_41 "\5\0\0\3\xfe\0\0\2\0"

void fuzz_seeds(const struct fuzz_sink *sink)
{
	const struct bytes seeds[] = {
		BYTES("\0\0\x0a"
		      "5.5.5-10.11.6-MariaDB\0\7\0\0\0noncenon\0\xfe\xff\x2d\2\0\xff\x81\x15"
		      "\0\0\0\0\0\0\x3d\0\0\0cenoncenonce\0mysql_native_password\0"),
		BYTES("\0\0\x88\xa2\x2e\0\0\0\0\1\x2d\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
		      "\x1d\0\0\0user\0\2pwshop\0client_ed25519\0"),
		BYTES("\0\0\1\0\0\1\1" COLUMN EOF_41 "\2\0\0\4\1x" EOF_41),
		BYTES("\0\5\x0c\0\0\1\0\1\0\0\0\1\0\1\0\0\0\0" COLUMN EOF_41
			      COLUMN EOF_41),
		BYTES("\1\0\x0f\0\0\1\0\1\2\x0a\x40\0\0\1i\5\1\3\2db\4\0\0\2\xff\1\1x"),
		BYTES("\0\x08\x17\1\0\0\0\0\1\0\0\0\0\1\1\x80\x0c\0\7\4\xea\7\1\2"),
		BYTES("\2\4\x17\1\0\0\0\x08\1\0\0\0\2\0\1\xfe\0\0\xfe\0\1k\1v\1w"),
		BYTES("\0\4\xfa\1\0\0\0\x80\0\3\0\0\1\0\0\0\1"),
		BYTES("\2\0\3\1\1\0\1\xfe\0\1k\1vSELECT ROW_COUNT(), @@session.error_count"),
		BYTES("\0\0\3SHOW WARNINGS LIMIT 1, 2"),
		BYTES("\0\0\3ROLLBACK; KILL QUERY 7; USE `a``b`"),
	};

	for (size_t i = 0; i < ARRAY_LEN(seeds); i++)
		sink->seed(sink->ctx, seeds[i]);
}
