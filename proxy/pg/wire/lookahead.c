#include "proxy/pg/wire/lookahead.h"

/* Whether a whole message of this type starts at *at, which then moves behind it. */
static enum pg_outlook take_message(struct bytes input, size_t *at,
				    size_t limit, uint8_t type,
				    struct pg_message *out)
{
	enum pg_framing framing = pg_frame(
		(struct bytes){ input.data + *at, input.len - *at }, out);

	if (framing == PG_FRAME_NO_HEADER)
		return *at + PG_HEADER_SIZE <= limit ? PG_AHEAD_WAIT
						     : PG_AHEAD_NO;
	if (framing == PG_FRAME_BAD || out->type != type)
		return PG_AHEAD_NO;
	if (framing == PG_FRAME_PARTIAL)
		return *at + out->size <= limit ? PG_AHEAD_WAIT : PG_AHEAD_NO;
	*at += out->size;
	return PG_AHEAD_YES;
}

static enum pg_outlook yes_if(bool condition)
{
	return condition ? PG_AHEAD_YES : PG_AHEAD_NO;
}

enum pg_outlook pg_ahead_binds(struct bytes input, size_t at, size_t limit,
			       struct bytes statement)
{
	struct pg_message m;
	struct pg_bind bind;
	enum pg_outlook found = take_message(input, &at, limit, 'B', &m);

	if (found != PG_AHEAD_YES)
		return found;
	return yes_if(pg_read_bind(m.body, &bind) &&
		      bytes_equal(bind.statement, statement));
}

enum pg_outlook pg_ahead_executes(struct bytes input, size_t at, size_t limit,
				  struct pg_execution *out)
{
	struct pg_execute execute;
	struct pg_target target;
	struct pg_message m;
	enum pg_outlook found = take_message(input, &at, limit, 'B', &m);

	if (found != PG_AHEAD_YES)
		return found;
	if (!pg_read_bind(m.body, &out->bind))
		return PG_AHEAD_NO;
	found = take_message(input, &at, limit, 'D', &m);
	if (found == PG_AHEAD_WAIT)
		return found;
	out->describes = found == PG_AHEAD_YES;
	if (out->describes &&
	    !(pg_read_target(m.body, &target) && target.portal &&
	      bytes_equal(target.name, out->bind.portal)))
		return PG_AHEAD_NO;
	found = take_message(input, &at, limit, 'E', &m);
	if (found != PG_AHEAD_YES)
		return found;
	if (!pg_read_execute(m.body, &execute))
		return PG_AHEAD_NO;
	out->row_limit = execute.row_limit;
	out->end = at;
	return yes_if(bytes_equal(execute.portal, out->bind.portal));
}

enum pg_outlook pg_ahead_syncs(struct bytes input, size_t at, size_t limit)
{
	bool flushed = false;

	for (;;) {
		struct pg_target target;
		struct pg_message m;
		enum pg_outlook found =
			take_message(input, &at, limit, 'S', &m);

		if (found != PG_AHEAD_NO)
			return found == PG_AHEAD_WAIT && flushed ? PG_AHEAD_NO
								 : found;
		if (take_message(input, &at, limit, 'H', &m) == PG_AHEAD_YES)
			flushed = true;
		else if (take_message(input, &at, limit, 'C', &m) !=
				 PG_AHEAD_YES ||
			 !pg_read_target(m.body, &target))
			return PG_AHEAD_NO;
	}
}
