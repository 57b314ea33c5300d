/* Encodes statement parameters in PostgreSQL's binary format. */
#include "tc/store/remote/remote_link.h"

#define OID_BYTEA 17

static void put(struct remote_args *a, const void *data, size_t len,
		enum remote_type type)
{
	REQUIRE(a->n < REMOTE_ARGS_MAX && len <= INT32_MAX);
	a->types[a->n] = type;
	a->values[a->n] = data ? data : "";
	a->lengths[a->n++] = (int)len;
}

void remote_args_number(struct remote_args *a, uint64_t v)
{
	uint8_t *to = a->numbers[a->n];

	for (int i = 7; i >= 0; i--, v >>= 8)
		to[i] = (uint8_t)v;
	put(a, to, 8, REMOTE_NUMBER);
}

void remote_args_bytes(struct remote_args *a, struct bytes v)
{
	put(a, v.data, v.len, REMOTE_BYTES);
}

/* ---- columns ---- */

#define AT_SIZE 12 /* offset of an array's element count */

/* One dimension, no NULLs. */
void remote_column_init(struct remote_column *c, const struct mem *mem,
			bool numbers)
{
	buf_init(&c->data, mem);
	c->data.limit = INT32_MAX;
	c->n = 0;
	buf_put_u32(&c->data, 1);
	buf_put_u32(&c->data, 0);
	buf_put_u32(&c->data, numbers ? REMOTE_COLUMN_NUMBERS : OID_BYTEA);
	buf_put_u32(&c->data, 0);
	buf_put_u32(&c->data, 1);
}

void remote_column_fini(struct remote_column *c)
{
	buf_fini(&c->data);
}

void remote_column_number(struct remote_column *c, uint64_t v)
{
	buf_put_u32(&c->data, 8);
	buf_put_u64(&c->data, v);
	c->n++;
}

void remote_column_bytes(struct remote_column *c, struct bytes v)
{
	buf_put_bytes(&c->data, v);
	c->n++;
}

void remote_args_column(struct remote_args *a, struct remote_column *c)
{
	REQUIRE(buf_error(&c->data) == OK);
	buf_set_u32(&c->data, AT_SIZE, c->n);
	put(a, c->data.data, c->data.len, REMOTE_COLUMN);
}
