/* Values for the server, in PostgreSQL's binary format. */
#include "tc/store/remote/remote_link.h"

#define OID_BYTEA 17

static void put(struct far_args *a, const void *data, size_t len,
		enum far_type type)
{
	REQUIRE(a->n < FAR_ARGS_MAX && len <= INT32_MAX);
	a->types[a->n] = type;
	a->values[a->n] = data ? data : "";
	a->lengths[a->n++] = (int)len;
}

void farargs_number(struct far_args *a, uint64_t v)
{
	uint8_t *to = a->numbers[a->n];

	for (int i = 7; i >= 0; i--, v >>= 8)
		to[i] = (uint8_t)v;
	put(a, to, 8, FAR_NUMBER);
}

void farargs_bytes(struct far_args *a, struct bytes v)
{
	put(a, v.data, v.len, FAR_BYTES);
}

/* ---- columns ---- */

#define AT_SIZE 12 /* where an array says how many it has */

/* One dimension, no NULLs. */
void farcolumn_init(struct far_column *c, const struct mem *mem, bool numbers)
{
	buf_init(&c->data, mem);
	c->data.limit = INT32_MAX;
	c->n = 0;
	buf_put_u32(&c->data, 1);
	buf_put_u32(&c->data, 0);
	buf_put_u32(&c->data, numbers ? FAR_COLUMN_NUMBERS : OID_BYTEA);
	buf_put_u32(&c->data, 0);
	buf_put_u32(&c->data, 1);
}

void farcolumn_fini(struct far_column *c)
{
	buf_fini(&c->data);
}

void farcolumn_number(struct far_column *c, uint64_t v)
{
	buf_put_u32(&c->data, 8);
	buf_put_u64(&c->data, v);
	c->n++;
}

void farcolumn_bytes(struct far_column *c, struct bytes v)
{
	buf_put_bytes(&c->data, v);
	c->n++;
}

void farargs_column(struct far_args *a, struct far_column *c)
{
	REQUIRE(buf_error(&c->data) == OK);
	buf_set_u32(&c->data, AT_SIZE, c->n);
	put(a, c->data.data, c->data.len, FAR_COLUMN);
}
