#include "proxy/pg/wire/startup.h"

#include "base/bytes.h"
#include "proxy/pg/wire/message.h"

#define AUTH_SASL 10

/* In an option, the server takes a dash for an underscore. */
static bool names_xid(struct bytes name, bool is_option)
{
	static const char wanted[] = "treaty_xid";

	if (name.len != sizeof wanted - 1)
		return false;
	for (size_t i = 0; i < name.len; i++) {
		uint8_t c = ascii_lower(name.data[i]);

		if ((is_option && c == '-' ? '_' : c) != (uint8_t)wanted[i])
			return false;
	}
	return true;
}

static bool is_blank(uint8_t c)
{
	return c == ' ' || (c >= '\t' && c <= '\r');
}

/* The next word from *at on, as pg_split_opts() of the server reads it. */
static bool next_option(struct bytes options, size_t *at, struct buf *word)
{
	buf_clear(word);
	while (*at < options.len && is_blank(options.data[*at]))
		++*at;
	if (*at == options.len)
		return false;
	while (*at < options.len && !is_blank(options.data[*at])) {
		if (options.data[*at] == '\\' && ++*at == options.len)
			break;
		buf_put_u8(word, options.data[(*at)++]);
	}
	return true;
}

/* Whether `word`, from `skip` on, is treaty_xid=VALUE. */
static bool take_assignment(struct bytes word, size_t skip, struct buf *xid)
{
	const uint8_t *sign =
		word.len > skip ? memchr(word.data, '=', word.len) : NULL;
	size_t end = sign ? (size_t)(sign - word.data) : 0;

	if (end <= skip ||
	    !names_xid((struct bytes){ word.data + skip, end - skip }, true))
		return false;
	buf_clear(xid);
	buf_put(xid, (struct bytes){ sign + 1, word.len - end - 1 });
	return true;
}

/* Appends the options without ours, and returns whether it was there. */
static bool strip_options(struct bytes options, struct buf *out,
			  struct buf *xid)
{
	size_t at = 0, copied = 0;
	bool found = false;
	struct buf word;

	buf_init(&word, out->mem);
	while (next_option(options, &at, &word)) {
		struct bytes w = buf_bytes(&word);
		bool ours;

		if (bytes_equal(w, BYTES("-c")))
			ours = next_option(options, &at, &word) &&
			       take_assignment(buf_bytes(&word), 0, xid);
		else
			ours = (bytes_has_prefix(w, BYTES("-c")) ||
				bytes_has_prefix(w, BYTES("--"))) &&
			       take_assignment(w, 2, xid);
		if (!ours)
			buf_put(out, (struct bytes){ options.data + copied,
						     at - copied });
		found = found || ours;
		copied = at;
	}
	pg_put_string(out, (struct bytes){ options.data + copied,
					   options.len - copied });
	buf_fini(&word);
	return found;
}

/* The spellings of false that parse_bool() of the server knows. */
static bool is_false(struct bytes value)
{
	uint8_t first = value.len > 0 ? ascii_lower(value.data[0]) : 0;

	return first == 'f' || first == 'n' || first == '0' ||
	       (first == 'o' && value.len > 1 &&
		ascii_lower(value.data[1]) == 'f');
}

bool pg_startup_rewrite(struct bytes packet, struct buf *out, struct buf *xid,
			struct pg_startup *found)
{
	struct reader r = reader_of(packet);
	struct bytes name, parameter = { 0 };
	const size_t begun = out->len;

	*found = (struct pg_startup){ 0 };
	if (packet.len < PG_STARTUP_MIN)
		return false;
	buf_put(out, read_raw(&r, PG_STARTUP_MIN));
	while ((name = pg_read_string(&r)).len > 0) {
		struct bytes value = pg_read_string(&r);

		if (names_xid(name, false)) {
			parameter = value;
			continue;
		}
		if (bytes_equal(name, BYTES("user")))
			found->user = value;
		if (bytes_equal(name, BYTES("database")))
			found->database = value;
		if (bytes_equal(name, BYTES("replication")))
			found->replication |= !is_false(value);
		pg_put_string(out, name);
		if (bytes_equal(name, BYTES("options")))
			found->has_xid |= strip_options(value, out, xid);
		else
			pg_put_string(out, value);
	}
	buf_put_u8(out, 0);
	pg_end(out, begun);
	if (parameter.data) { /* the server applies parameters after options */
		found->has_xid = true;
		buf_clear(xid);
		buf_put(xid, parameter);
	}
	return reader_done(&r);
}

void pg_startup_add_options(struct bytes packet, const char *defaults,
			    struct buf *out)
{
	struct reader r = reader_of(packet);
	struct bytes name, own = BYTES("");
	const size_t begun = out->len;

	buf_put(out, read_raw(&r, PG_STARTUP_MIN));
	while ((name = pg_read_string(&r)).len > 0) {
		if (bytes_equal(name, BYTES("options"))) {
			own = pg_read_string(&r);
		} else {
			pg_put_string(out, name);
			pg_put_string(out, pg_read_string(&r));
		}
	}
	pg_put_string(out, BYTES("options"));
	buf_printf(out, "%s ", defaults);
	pg_put_string(out, own);
	buf_put_u8(out, 0);
	pg_end(out, begun);
}

void pg_put_without_channel_binding(struct buf *out, struct bytes body)
{
	struct reader r = reader_of(body);
	struct bytes mechanism;
	size_t begun;

	if (read_u32(&r) != AUTH_SASL) {
		pg_put_message(out, 'R', body);
		return;
	}
	begun = pg_begin(out, 'R');
	buf_put_u32(out, AUTH_SASL);
	while ((mechanism = pg_read_string(&r)).len > 0)
		if (mechanism.len < 5 ||
		    memcmp(mechanism.data + mechanism.len - 5, "-PLUS", 5) != 0)
			pg_put_string(out, mechanism);
	buf_put_u8(out, 0);
	pg_end(out, begun);
}
