#include "base/wire/wait_report.h"

#include "base/xid.h"

#include <inttypes.h>

void wait_row_put(struct buf *out, const struct wait_row *row)
{
	const struct bytes table =
		row->table.len <= WAIT_TABLE_MAX ? row->table : BYTES("");

	buf_put_u32(out, (uint32_t)(2 + 5 * 8 + 3 * 4 + row->xid.len +
				    row->holder.len + table.len));
	buf_put_u8(out, (uint8_t)row->state);
	buf_put_u8(out, (uint8_t)row->flags);
	buf_put_u64(out, row->session);
	buf_put_u64(out, row->statement);
	buf_put_u64(out, row->blocker);
	buf_put_u64(out, row->wait);
	buf_put_u64(out, row->for_ms);
	buf_put_bytes(out, row->xid);
	buf_put_bytes(out, row->holder);
	buf_put_bytes(out, table);
}

bool wait_row_read(struct reader *r, struct wait_row *out)
{
	struct reader fields = reader_of(read_bytes(r));

	out->state = (enum wait_state)read_u8(&fields);
	out->flags = read_u8(&fields);
	out->session = read_u64(&fields);
	out->statement = read_u64(&fields);
	out->blocker = read_u64(&fields);
	out->wait = read_u64(&fields);
	out->for_ms = read_u64(&fields);
	out->xid = read_bytes(&fields);
	out->holder = read_bytes(&fields);
	out->table = read_bytes(&fields);
	return !fields.failed && out->xid.len <= XID_LEN_MAX &&
	       out->holder.len <= XID_LEN_MAX &&
	       out->table.len <= WAIT_TABLE_MAX;
}

void wait_verdict_put(struct buf *out, const struct wait_verdict *verdict)
{
	buf_put_u32(out, (uint32_t)(1 + 2 * 8 + 4 + verdict->holder.len));
	buf_put_u8(out, (uint8_t)verdict->reason);
	buf_put_u64(out, verdict->session);
	buf_put_u64(out, verdict->statement);
	buf_put_bytes(out, verdict->holder);
}

bool wait_verdict_read(struct reader *r, struct wait_verdict *out)
{
	struct reader fields = reader_of(read_bytes(r));

	out->reason = (enum wait_reason)read_u8(&fields);
	out->session = read_u64(&fields);
	out->statement = read_u64(&fields);
	out->holder = read_bytes(&fields);
	return !fields.failed && out->reason >= WAIT_DEADLOCK &&
	       out->reason <= WAIT_ENDED && out->holder.len <= XID_LEN_MAX;
}

void wait_reason_put_text(struct buf *out, enum wait_reason reason,
			  struct bytes xid, struct bytes holder)
{
	if (holder.len == 0)
		holder = BYTES("a session outside global transactions");
	if (reason == WAIT_DEADLOCK)
		buf_printf(
			out,
			"deadlock: the global transaction %.*s waits for a lock of %.*s, which in turn waits for it; roll back and try again",
			(int)xid.len, (const char *)xid.data, (int)holder.len,
			(const char *)holder.data);
	else if (reason == WAIT_OWN_CALLER)
		buf_printf(
			out,
			"the statement waits for a lock of its own caller, or of a parallel call: another local transaction of %.*s has it, and has been idle for three seconds; a retry would meet it again, so commit that local transaction before its call or pause",
			(int)xid.len, (const char *)xid.data);
	else
		buf_printf(
			out,
			"the global transaction %.*s has ended, by a decision, its timeout or a restart of treatyd, while this statement waited for a lock; roll back",
			(int)xid.len, (const char *)xid.data);
}

void wait_victim_put_row(struct buf *out, struct bytes holder)
{
	buf_printf(out, WAIT_VICTIMS_TABLE "/0@%.*s", (int)holder.len,
		   (const char *)holder.data);
}
