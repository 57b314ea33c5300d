#include "brokers/relay/rocket/rocket_wire.h"
#include "tests/fuzz/fuzz.h"

/*
 * Any bytes as a frame, a route and a layout. A frame stays within its input and is
 * incomplete without its last byte. In whatever is accepted as queues, every key has
 * one that exists.
 */

static void check_queues(struct rocket_queues *q, struct bytes key)
{
	uint64_t total = 0;

	for (size_t i = 0; i < q->n; i++) {
		REQUIRE(q->brokers[i].queues > 0 && q->brokers[i].name[0]);
		total += q->brokers[i].queues;
	}
	REQUIRE(q->n <= ROCKET_BROKERS_MAX && total == q->total);
	if (total > 0) {
		uint32_t queue;
		const struct rocket_broker *b = rocket_queue_at(
			q, rocket_key_position(key, q->total), &queue);

		REQUIRE(b < q->brokers + q->n && queue < b->queues);
	}
	rocket_queues_fini(q, &mem_heap);
}

void fuzz_one(struct bytes in)
{
	struct rocket_queues route, layout;
	struct rocket_frame f;

	if (rocket_read_frame(&f, &mem_heap, in) == OK) {
		REQUIRE(f.size <= in.len &&
			f.body.data + f.body.len == in.data + f.size);
		REQUIRE(memchr(f.remark, '\0', sizeof f.remark));
		REQUIRE(rocket_read_frame(
				&f, &mem_heap,
				(struct bytes){ in.data, f.size - 1 }) ==
			E_AGAIN);
	}
	if (rocket_read_route(&route, &layout, &mem_heap, in) == OK) {
		for (size_t i = 1; i < route.n; i++)
			REQUIRE(strcmp(route.brokers[i - 1].name,
				       route.brokers[i].name) < 0);
		check_queues(&route, in);
		check_queues(&layout, in);
	}
	if (rocket_read_layout(&layout, &mem_heap, in) == OK)
		check_queues(&layout, in);
}

static void put_frame(struct buf *b, uint32_t format, struct bytes header)
{
	struct rocket_frame f;

	buf_put_u32(b, (uint32_t)header.len + 6);
	buf_put_u32(b, format << 24 | (uint32_t)header.len);
	buf_put(b, header);
	buf_put_text(b, "{}");
	REQUIRE(rocket_read_frame(&f, &mem_heap, buf_bytes(b)) == OK);
	REQUIRE(f.is_reply && f.code == 17 && f.opaque == 7 &&
		strcmp(f.remark, "no") == 0);
}

void fuzz_seeds(const struct fuzz_sink *sink)
{
	static const struct rocket_field field = { "topic", "orders" };
	struct buf b;

	buf_init(&b, &mem_heap);
	rocket_put_request(&b, ROCKET_GET_ROUTE, 1, &field, 1, BYTES("body"));
	fuzz_seed(sink, &b);
	put_frame(
		&b, 0,
		BYTES("{\"code\":17,\"flag\":1,\"opaque\":7,\"remark\":\"no\\nroute\"}"));
	fuzz_seed(sink, &b);
	put_frame(&b, 1,
		  BYTES("\0\21\0\1\235\0\0\0\7\0\0\0\1\0\0\0\2no\0\0\0\0"));
	fuzz_seed(sink, &b);
	buf_put_text(&b, "broker-a:8;broker-b:4, c:1");
	fuzz_seed(sink, &b);
	buf_put_text(
		&b,
		"{\"brokerDatas\":[{\"brokerAddrs\":{0:\"a:1\",1:\"r:1\"},\"brokerName\":\"a\"},"
		"{\"brokerAddrs\":{\"1\":\"b:1\"},\"brokerName\":\"b\"}],"
		"\"orderTopicConf\":\"a:4;b:2\",\"topicQueueMappingByBroker\":{},"
		"\"queueDatas\":[{\"brokerName\":\"b\",\"perm\":4,\"writeQueueNums\":2},"
		"{\"brokerName\":\"a\",\"perm\":6,\"writeQueueNums\":4}]}");
	fuzz_seed(sink, &b);
	buf_fini(&b);
}
