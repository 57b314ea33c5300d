#include "base/wire/msg.h"
#include "base/wire/payload.h"
#include "tc/core/parts/record.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* Typed payloads, and that no older program is given one. */

#define CSV "\377payload:text/csv\0a;b"

static void want_encoded(struct payload p, struct bytes want)
{
	struct payload back;
	struct buf out;

	buf_init(&out, &mem_heap);
	payload_put(&out, &p);
	assert_true(bytes_equal(buf_bytes(&out), want));
	assert_true(payload_read(&back, want));
	assert_true(bytes_equal(back.content_type, p.content_type));
	assert_true(bytes_equal(back.body, p.body));
	buf_fini(&out);
}

static void test_the_stored_form(void **state)
{
	struct payload p;

	(void)state;
	want_encoded((struct payload){ BYTES("text/csv"), BYTES("a;b") },
		     BYTES(CSV));
	want_encoded((struct payload){ BYTES(""), BYTES("") },
		     BYTES("\377payload:\0"));
	want_encoded((struct payload){ BYTES("application/json"), BYTES("[]") },
		     BYTES("[]"));
	want_encoded((struct payload){ BYTES("application/json"), BYTES("[") },
		     BYTES("\377payload:application/json\0["));
	assert_false(payload_read(&p, BYTES("\377payload:text/csv")));
	assert_false(payload_read(&p, BYTES("\377payload:\0x")));
	assert_false(payload_read(&p, BYTES("\377payload:a/b\n\0x")));
}

/* Version 0.2.0 reads records up to version 4. */
static void test_version_0_2_0_is_kept_from_it(void **state)
{
	struct msg m = { .type = MSG_REGISTER,
			 .mode = MODE_MSG,
			 .application_data = BYTES(CSV) };
	struct branch_record r = { .mode = MODE_MSG,
				   .application_data = BYTES(CSV) };
	struct buf body;

	(void)state;
	assert_true(msg_has_typed_payload(&m));
	m.type = MSG_COMMAND;
	assert_true(msg_has_typed_payload(&m));
	m.mode = MODE_TCC;
	assert_false(msg_has_typed_payload(&m));

	buf_init(&body, &mem_heap);
	record_put_branch(&body, &r);
	assert_int_equal(body.data[0], 5);
	buf_clear(&body);
	r.application_data = BYTES("[]");
	record_put_branch(&body, &r);
	assert_int_equal(body.data[0], 1);
	buf_fini(&body);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_stored_form),
		cmocka_unit_test(test_version_0_2_0_is_kept_from_it),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
