#include "samples/checkout/common/call.h"

#include <curl/curl.h>
#include <poll.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define ANSWER_MAX      65536
#define CALL_TIMEOUT_MS 30000L
#define TRIES           3
#define NOT_NOW_MS      200 /* pause before who said 503 is asked again */

struct text {
	size_t len;
	char data[ANSWER_MAX + 1];
};

/* Each thread keeps its connection for the next call, until it ends. */
static pthread_key_t mine;
static pthread_once_t once = PTHREAD_ONCE_INIT;

static void forget(void *curl)
{
	curl_easy_cleanup(curl);
}

static void make_key(void)
{
	curl_global_init(CURL_GLOBAL_DEFAULT);
	pthread_key_create(&mine, forget);
}

/* `fresh`: not on a connection whose last answer was lost. */
static CURL *my_curl(bool fresh)
{
	CURL *curl;

	pthread_once(&once, make_key);
	curl = pthread_getspecific(mine);
	if (curl && fresh) {
		curl_easy_cleanup(curl);
		curl = NULL;
	}
	if (!curl)
		curl = curl_easy_init();
	pthread_setspecific(mine, curl);
	return curl;
}

static size_t collect(char *data, size_t size, size_t n, void *to)
{
	struct text *t = to;

	if (size * n > ANSWER_MAX - t->len)
		return 0;
	memcpy(t->data + t->len, data, size * n);
	t->len += size * n;
	return size * n;
}

static void put_header(void *list, const char *name, const char *value)
{
	struct curl_slist **headers = list;
	char line[64 + TREATY_HEADER_MAX];

	snprintf(line, sizeof line, "%s: %s", name, value);
	*headers = curl_slist_append(*headers, line);
}

static size_t collect_header(char *data, size_t size, size_t n, void *headers)
{
	char *line = strndup(data, size * n);
	char *value = line ? strchr(line, ':') : NULL;

	if (value) {
		*value++ = 0;
		value[strcspn(value, "\r\n")] = 0;
		cJSON_AddStringToObject(headers, line,
					value + strspn(value, " \t"));
	}
	free(line);
	return size * n;
}

static const char *get_header(void *headers, const char *name)
{
	return cJSON_GetStringValue(cJSON_GetObjectItem(headers, name));
}

static long post_once(CURL *curl, const char *url, struct curl_slist *list,
		      const char *body, struct text *answer, cJSON *headers)
{
	long status = 0;

	answer->len = 0;
	curl_easy_reset(curl);
	curl_easy_setopt(curl, CURLOPT_URL, url);
	curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
	curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, CALL_TIMEOUT_MS);
	curl_easy_setopt(curl, CURLOPT_PROXY, "");
	curl_easy_setopt(curl, CURLOPT_HTTPHEADER, list);
	curl_easy_setopt(curl, CURLOPT_POSTFIELDS, body);
	curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, collect);
	curl_easy_setopt(curl, CURLOPT_WRITEDATA, answer);
	curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, collect_header);
	curl_easy_setopt(curl, CURLOPT_HEADERDATA, headers);
	if (curl_easy_perform(curl) != CURLE_OK)
		return 0;
	curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
	return status;
}

/* TREATY_OK: *status can be believed. */
static int call_once(struct treaty *t, CURL *curl, const char *url,
		     const char *body, struct text *answer, long *status)
{
	struct curl_slist *list = NULL;
	struct treaty_call *call;
	int rc = treaty_call_start(t, "POST", url, put_header, &list, &call);

	if (rc == TREATY_OK) {
		cJSON *headers = cJSON_CreateObject();

		put_header(&list, "Content-Type", "application/json");
		*status =
			curl ? post_once(curl, url, list, body, answer, headers)
			     : 0;
		rc = treaty_call_end(call, (int)*status, get_header, headers);
		cJSON_Delete(headers);
	}
	curl_slist_free_all(list);
	return rc;
}

long call_post(struct treaty *t, const char *base, const char *path,
	       const cJSON *body, cJSON **answer)
{
	struct text *text = calloc(1, sizeof *text);
	char *body_text = cJSON_PrintUnformatted(body);
	char url[512];
	long status = 0;
	int rc = TREATY_OK;

	*answer = NULL;
	snprintf(url, sizeof url, "%s%s", base, path);
	for (int i = 0; i < TRIES && text && body_text; i++) {
		if (status == 503)
			(void)poll(NULL, 0, NOT_NOW_MS);
		rc = call_once(t, my_curl(i > 0 && status == 0), url, body_text,
			       text, &status);
		if (rc != TREATY_OK || (status != 0 && status != 503))
			break;
	}
	if (rc != TREATY_OK && status < 400) {
		status = 0;
		*answer = cJSON_CreateObject();
		cJSON_AddStringToObject(*answer, "error", treaty_last_error());
	} else if (status) {
		text->data[text->len] = 0;
		*answer = cJSON_Parse(text->data);
	}
	free(body_text);
	free(text);
	return status;
}
