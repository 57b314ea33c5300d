#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/fakes/coordinator.h"

#include <treaty/call.h>

#include <cjson/cJSON.h>
#include <stdio.h>
#include <stdlib.h>

/* Runs clients/receipt_cases.txt, which explains the inputs and events. */

#define XID "tc:1:5"

static struct fake_coordinator fake;
static pthread_mutex_t events_lock = PTHREAD_MUTEX_INITIALIZER;
static cJSON *events; /* their counts, by name */
static struct treaty *t;

static void count(cJSON *counts, const char *event, int n)
{
	cJSON *known = cJSON_GetObjectItem(counts, event);

	if (known)
		cJSON_SetNumberValue(known, known->valueint + n);
	else if (n > 0)
		cJSON_AddNumberToObject(counts, event, n);
}

static void note(const char *event, int n)
{
	pthread_mutex_lock(&events_lock);
	count(events, event, n);
	pthread_mutex_unlock(&events_lock);
}

static enum fake_verdict answer(void *ctx, const struct msg *m,
				struct msg *reply)
{
	(void)ctx;
	if (m->type == MSG_BEGIN) {
		reply->xid = BYTES(XID);
		return FAKE_REPLY;
	}
	if (m->type == MSG_WORK)
		note(m->status == BRANCH_REGISTERED       ? "open"
		     : m->status == BRANCH_PHASE_ONE_DONE ? "committed"
							  : "failed",
		     1);
	else if (m->type == MSG_COMMIT || m->type == MSG_ROLLBACK)
		note(msg_type_name(m->type), 1);
	note("presented", (int)m->receipts.len / 8);
	return FAKE_DEFAULT;
}

/* A message is a JSON object, whose lookup ignores case. */
static const char *get(void *message, const char *name)
{
	return cJSON_GetStringValue(cJSON_GetObjectItem(message, name));
}

static void put(void *message, const char *name, const char *value)
{
	assert_true(strlen(value) <= TREATY_HEADER_MAX);
	cJSON_AddStringToObject(message, name, value);
}

static int number(cJSON *inputs, const char *name)
{
	return cJSON_GetObjectItem(inputs, name)->valueint;
}

static void put_with_token(struct buf *out, const char *text, const char *token)
{
	const bool has_token = strncmp(text, "TOKEN", 5) == 0;

	buf_printf(out, "%s%s", has_token ? token : "",
		   has_token ? text + 5 : text);
}

/* Repeated headers are joined, as in HTTP. */
static void add_header(cJSON *message, const char *name, const cJSON *values,
		       const char *token, int n_keys)
{
	static unsigned serial;
	const cJSON *value;
	struct buf text;

	buf_init(&text, &mem_heap);
	cJSON_ArrayForEach(value, values)
	{
		buf_put_text(&text, text.len > 0 ? ", " : "");
		put_with_token(&text, value->valuestring, token);
		for (int i = 0; i < n_keys; i++)
			buf_printf(&text, " tx-call.%016x", ++serial);
	}
	if (text.len > 0)
		cJSON_AddStringToObject(message, name, buf_text(&text));
	buf_fini(&text);
}

static void make_call(cJSON *inputs)
{
	cJSON *request = cJSON_CreateObject(), *response = cJSON_CreateObject();
	const char *token, *read_only;
	struct treaty_call *call;
	const cJSON *header;

	assert_int_equal(treaty_call_start(t, get(inputs, "method"),
					   "http://stock/take", put, request,
					   &call),
			 OK);
	token = get(request, "TX-Call");
	read_only = get(request, "TX-Read-Only");
	note(!token ? "unasked" : token[0] == 'w' ? "w" : "r", 1);
	note("read_only", token && read_only && strcmp(token, read_only) == 0);
	token = token ? token : "";
	add_header(response, "TX-Receipt",
		   cJSON_GetObjectItem(inputs, "receipts"), token,
		   number(inputs, "keys"));
	cJSON_ArrayForEach(header, cJSON_GetObjectItem(inputs, "headers"))
		put(response, header->string,
		    strcmp(header->valuestring, "TOKEN") == 0
			    ? token
			    : header->valuestring);
	note("raises", treaty_call_end(call, number(inputs, "status"), get,
				       response) != OK);
	cJSON_Delete(request);
	cJSON_Delete(response);
}

static void make_calls(cJSON *inputs)
{
	for (int i = 0; i < number(inputs, "calls"); i++)
		make_call(inputs);
}

static void serve(enum treaty_route route, cJSON *inputs)
{
	cJSON *request = cJSON_CreateObject(), *response = cJSON_CreateObject();
	const char *read_only = get(inputs, "read_only"), *receipt, *token;
	struct treaty_tx *tx;

	put(request, read_only[0] ? "TX-Read-Only" : "TX-XID",
	    read_only[0] ? read_only : XID);
	add_header(request, "TX-Call", cJSON_GetObjectItem(inputs, "tokens"),
		   "", 0);
	token = get(request, "TX-Call");
	assert_int_equal(treaty_serve_start(t, route, get(inputs, "request"),
					    "/pay", get, request, &tx),
			 OK);
	make_calls(inputs);
	(void)treaty_serve_end(tx, number(inputs, "responds"), put, response);
	if ((receipt = get(response, "TX-Receipt"))) {
		assert_memory_equal(receipt, token, 17);
		note("receipt", 1);
		for (; (receipt = strchr(receipt, ' ')); receipt++)
			note("passed", 1);
	}
	note("conflict", get(response, "TX-Conflict") != NULL);
	for (int refused = 0; refused <= 1; refused++) {
		const char *mark =
			get(response, refused ? "TX-Refused" : "TX-Thrown");

		note(refused ? "refused" : "thrown",
		     mark && token && strcmp(mark, token) == 0);
	}
	cJSON_Delete(request);
	cJSON_Delete(response);
}

static void look_up_target(cJSON *inputs)
{
	cJSON *request = cJSON_CreateObject();
	struct treaty_call *call;
	const int rc = treaty_call_start(t, "POST", get(inputs, "to"), put,
					 request, &call);

	assert_null(strstr(treaty_last_error(), "secret"));
	if (rc == OK)
		assert_int_equal(treaty_call_end(call, 0, NULL, NULL), OK);
	note(rc == E_INVALID           ? "malformed"
	     : get(request, "TX-Call") ? "asked"
				       : "exempt",
	     1);
	cJSON_Delete(request);
}

static void run_case(const char *kind, cJSON *inputs)
{
	struct treaty_options o;
	struct treaty_tx *tx = NULL;
	int status;

	treaty_options_init(&o, sizeof o);
	o.address = fake.address;
	o.application = "shop";
	assert_int_equal(
		setenv("TREATY_NO_RECEIPTS", get(inputs, "no_receipts"), 1), 0);
	assert_int_equal(treaty_open(&t, &o), OK);
	assert_int_equal(treaty_status(t, XID, &status),
			 OK); /* it is connected */
	if (strcmp(kind, "joined") == 0) {
		serve(TREATY_ROUTE_JOINS, inputs);
	} else if (strcmp(kind, "public") == 0) {
		serve(TREATY_ROUTE_PUBLIC, inputs);
	} else if (strcmp(kind, "block") == 0) {
		assert_int_equal(treaty_begin(t, "case", 0, &tx), OK);
		make_calls(inputs);
		(void)treaty_commit(tx);
	} else {
		assert_int_equal(treaty_join(t, XID, &tx), OK);
		(strcmp(kind, "target") == 0 ? look_up_target
					     : make_calls)(inputs);
	}
	assert_int_equal(treaty_release(tx), OK);
	assert_int_equal(treaty_close(t), OK);
}

static bool agrees(const char *name, char *expected_text)
{
	cJSON *expected = cJSON_CreateObject();
	char *rest = NULL;
	bool same;

	for (char *word = strtok_r(expected_text, " \n", &rest); word;
	     word = strtok_r(NULL, " \n", &rest)) {
		char *star = strchr(word, '*');

		if (star)
			*star = '\0';
		count(expected, word,
		      star ? (int)strtol(star + 1, NULL, 10) : 1);
	}
	same = cJSON_Compare(events, expected, true);
	if (!same) {
		char *got = cJSON_PrintUnformatted(events);

		print_error("%s gives %s\n", name, got);
		cJSON_free(got);
	}
	cJSON_Delete(expected);
	return same;
}

static bool names_c(const char *languages)
{
	return strcmp(languages, "c:") == 0 || strstr(languages, ",c:");
}

static void test_receipts_agree_with_the_shared_cases(void **state)
{
	char line[1024], name[1024] = "", expected[1024];
	FILE *file = fopen(CASES, "re");
	int n_cases = 0, n_wrong = 0;
	cJSON *defaults = NULL;

	(void)state;
	assert_non_null(file);
	fake.answer = answer;
	fake_start(&fake);
	for (bool more = true; more;) {
		char *rest, *bar;
		cJSON *inputs;
		const cJSON *item;

		more = fgets(line, sizeof line, file);
		if (more && (line[0] == '#' || line[0] == '\n'))
			continue;
		rest = line + strcspn(line, " \n");
		*rest++ = '\0';
		if (more && strchr(line, ':')) {
			if (names_c(line))
				(void)snprintf(expected, sizeof expected, "%s",
					       rest);
			continue;
		}
		n_wrong += name[0] && !agrees(name, expected);
		cJSON_Delete(events);
		events = NULL;
		if (!more)
			break;
		inputs = cJSON_Parse(rest);
		if (strcmp(line, "defaults") == 0) {
			defaults = inputs;
			continue;
		}
		assert_non_null(bar = strstr(rest, " |"));
		*bar = '\0';
		(void)snprintf(name, sizeof name, "%.20s %.900s", line, rest);
		(void)snprintf(expected, sizeof expected, "%s", bar + 2);
		cJSON_ArrayForEach(item, defaults)
		{
			if (!cJSON_HasObjectItem(inputs, item->string))
				cJSON_AddItemToObject(inputs, item->string,
						      cJSON_Duplicate(item, 1));
		}
		events = cJSON_CreateObject();
		run_case(line, inputs);
		cJSON_Delete(inputs);
		n_cases++;
	}
	fake_stop(&fake);
	cJSON_Delete(defaults);
	(void)fclose(file);
	assert_true(n_cases > 100);
	assert_int_equal(n_wrong, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_receipts_agree_with_the_shared_cases),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
