#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "brokers/relay/event.h"
#include "rm-agent/msg/consumer.h"

/* What a broker gets for a delivery. */

struct fixture {
	struct arena arena;
	struct consumer consumer;
	struct agent_command command;
	struct treaty_delivery *delivery;
	struct event event;
};

static int setup(void **state)
{
	static struct fixture f;

	f = (struct fixture){
		.command = { .xid = "tc:7090:42",
			     .branch = 43,
			     .resource = "msg:kafka://prod/orders",
			     .application_data = BYTES("{\"order\":7}"),
			     .message_key = "c1" }
	};
	arena_init(&f.arena, &mem_heap, 0);
	f.command.arena = &f.arena;
	*state = &f;
	return 0;
}

static int teardown(void **state)
{
	struct fixture *f = *state;

	event_fini(&f->event);
	arena_fini(&f->arena);
	return 0;
}

static void make(struct fixture *f, const char *participant, const char *topic)
{
	f->command.participant = bytes_of(participant);
	f->delivery = delivery_new(&f->consumer, &f->command);
	assert_non_null(f->delivery);
	assert_int_equal(event_init(&f->event, f->delivery, topic, "00-a-b-01"),
			 OK);
}

static void want_headers(const struct event *e, const char *want)
{
	struct buf all;

	buf_init(&all, &mem_heap);
	for (size_t i = 0; i < e->n_headers; i++)
		buf_printf(&all, "%s=%s\n", e->headers[i].name,
			   e->headers[i].value);
	assert_string_equal(buf_text(&all), want);
	buf_fini(&all);
}

static void test_the_payload_goes_as_it_is_with_the_senders_headers(
	void **state)
{
	struct fixture *f = *state;

	make(f,
	     "{\"headers\":{\"ce-type\":\"paid\",\"treaty-id\":\"mine\","
	     "\"X\":\"\\u00e9 \\\"\"}}",
	     NULL);
	assert_string_equal(f->event.payload, "{\"order\":7}");
	assert_string_equal(f->event.content_type, "application/json");
	assert_string_equal(f->event.key, "c1");
	want_headers(&f->event, "treaty-xid=tc:7090:42\n"
				"treaty-id=tc:7090:42/43/action\n"
				"traceparent=00-a-b-01\n"
				"ce-type=paid\n"
				"X=\u00e9 \"\n");
}

static void test_a_cloudevent_has_what_it_must_have(void **state)
{
	struct fixture *f = *state;

	make(f, "", "orders");
	assert_string_equal(f->event.content_type,
			    "application/cloudevents+json");
	assert_string_equal(f->event.payload,
			    "{\"specversion\":\"1.0\","
			    "\"id\":\"tc:7090:42/43/action\","
			    "\"source\":\"//tc:7090\",\"type\":\"orders\","
			    "\"partitionkey\":\"c1\","
			    "\"traceparent\":\"00-a-b-01\","
			    "\"datacontenttype\":\"application/json\","
			    "\"data\":{\"order\":7}}");
}

static void test_a_sender_gives_a_cloudevents_attributes(void **state)
{
	struct fixture *f = *state;

	f->command.message_key = "";
	make(f,
	     "{\"headers\":{\"ce-type\":\"order.paid\",\"ce-source\":\"/shop\","
	     "\"ce-id\":\"1\",\"ce-specversion\":\"9\",\"ce-a_b\":\"x\","
	     "\"shop\":\"7\",\"ce-time\":\"2026-01-02T03:04:05Z\"}}",
	     "orders");
	assert_string_equal(f->event.payload,
			    "{\"specversion\":\"1.0\","
			    "\"id\":\"tc:7090:42/43/action\","
			    "\"traceparent\":\"00-a-b-01\","
			    "\"type\":\"order.paid\",\"source\":\"/shop\","
			    "\"time\":\"2026-01-02T03:04:05Z\","
			    "\"datacontenttype\":\"application/json\","
			    "\"data\":{\"order\":7}}");
	want_headers(&f->event,
		     "treaty-xid=tc:7090:42\n"
		     "treaty-id=tc:7090:42/43/action\n"
		     "traceparent=00-a-b-01\n"
		     "ce-id=1\nce-specversion=9\nce-a_b=x\nshop=7\n");
	assert_string_equal(f->event.ignored, "ce-id");
	assert_null(f->event.invalid);
}

static void test_a_cloudevent_with_a_wrong_time_is_invalid(void **state)
{
	struct fixture *f = *state;

	make(f, "{\"headers\":{\"ce-time\":\"yesterday\"}}", "orders");
	assert_non_null(strstr(f->event.invalid, "RFC 3339"));
}

static void test_a_cloudevent_has_bytes_in_base64(void **state)
{
	struct fixture *f = *state;

	f->command.application_data = BYTES("\377payload:avro/binary\0\0\377");
	make(f, "{\"headers\":{\"Content-Type\":\"avro/binary\"}}", "orders");
	assert_non_null(strstr(
		f->event.payload,
		"\"datacontenttype\":\"avro/binary\",\"data_base64\":\"AP8=\"}"));
	assert_int_equal(f->event.payload_len, strlen(f->event.payload));
	assert_null(event_header(&f->event, "Content-Type"));
}

static void test_a_cloudevent_has_json_of_any_type_as_data(void **state)
{
	struct fixture *f = *state;

	f->command.application_data = BYTES("\377payload:a/b+JSON; v=2\0[]");
	make(f, "", "orders");
	assert_non_null(
		strstr(f->event.payload, "\"a/b+JSON; v=2\",\"data\":[]}"));
}

static void test_a_cloudevent_tombstone_is_in_binary_mode(void **state)
{
	struct fixture *f = *state;

	f->command.application_data = BYTES("\377payload:\0");
	make(f, "{\"headers\":{\"ce-type\":\"gone\"}}", "orders");
	assert_true(f->event.tombstone);
	assert_int_equal(f->event.payload_len, 0);
	want_headers(&f->event, "ce_specversion=1.0\n"
				"ce_id=tc:7090:42/43/action\n"
				"ce_source=//tc:7090\n"
				"ce_partitionkey=c1\n"
				"ce_traceparent=00-a-b-01\n"
				"treaty-xid=tc:7090:42\n"
				"treaty-id=tc:7090:42/43/action\n"
				"traceparent=00-a-b-01\n"
				"ce_type=gone\n");
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		T(test_the_payload_goes_as_it_is_with_the_senders_headers),
		T(test_a_cloudevent_has_what_it_must_have),
		T(test_a_sender_gives_a_cloudevents_attributes),
		cmocka_unit_test_setup_teardown(
			test_a_cloudevent_with_a_wrong_time_is_invalid, setup,
			teardown),
		cmocka_unit_test_setup_teardown(
			test_a_cloudevent_has_bytes_in_base64, setup, teardown),
		cmocka_unit_test_setup_teardown(
			test_a_cloudevent_has_json_of_any_type_as_data, setup,
			teardown),
		cmocka_unit_test_setup_teardown(
			test_a_cloudevent_tombstone_is_in_binary_mode, setup,
			teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
