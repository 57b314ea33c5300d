/* Debits an account and has the receiver credit another, in one global transaction. */
#include "samples/two-services/service.h"

#include <curl/curl.h>
#include <inttypes.h>
#include <stdio.h>

#define TIMEOUT_MS 10000
#define DECLINED   1 /* our own code, beside Treaty's negative ones */

struct attempt {
	const struct service *service;
	const struct transfer *transfer;
	char xid[TREATY_XID_MAX + 1];
	const char *why_declined;
};

static int decline(struct attempt *a, const char *why)
{
	a->why_declined = why;
	return DECLINED;
}

static int debit(struct attempt *a)
{
	struct treaty_value params[] = { treaty_int(a->transfer->amount),
					 treaty_text(a->transfer->from) };
	struct treaty_result *result;
	int rc = treaty_at_exec(a->service->db,
				"UPDATE account SET balance = balance - $1 "
				"WHERE name = $2 AND balance >= $1",
				params, 2, &result);

	if (rc != TREATY_OK)
		return rc;
	if (treaty_result_affected(result) != 1)
		rc = decline(a, "no such account, or insufficient funds");
	treaty_result_free(result);
	return rc;
}

/* These two functions are all that libtreaty needs to know of libcurl. */

static void put_header(void *list, const char *name, const char *value)
{
	struct curl_slist **headers = list, *longer;
	char line[32 + TREATY_HEADER_MAX];

	(void)snprintf(line, sizeof line, "%s: %s", name, value);
	longer = curl_slist_append(*headers, line);
	if (longer) /* without the header, the call gets no receipt */
		*headers = longer;
}

static const char *get_header(void *curl, const char *name)
{
	struct curl_header *header;

	return curl_easy_header(curl, name, 0, CURLH_HEADER, -1, &header)
		       ? NULL
		       : header->value;
}

static size_t discard_body(char *data, size_t size, size_t n, void *context)
{
	(void)data, (void)context;
	return size * n;
}

/* Returns the response's status, or 0 without one. */
static int post(CURL *curl, const struct attempt *a, struct curl_slist *headers)
{
	char *from = curl_easy_escape(curl, a->transfer->from, 0);
	char *to = curl_easy_escape(curl, a->transfer->to, 0);
	long status = 0;
	char url[1024];

	if (from && to &&
	    (size_t)snprintf(url, sizeof url,
			     "%s?from=%s&to=%s&amount=%" PRId64,
			     a->service->receiver_url, from, to,
			     a->transfer->amount) < sizeof url &&
	    !curl_easy_setopt(curl, CURLOPT_URL, url) &&
	    !curl_easy_setopt(curl, CURLOPT_POSTFIELDS, "") &&
	    !curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers) &&
	    !curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, discard_body) &&
	    !curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)TIMEOUT_MS) &&
	    !curl_easy_perform(curl))
		(void)curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
	curl_free(from);
	curl_free(to);
	return (int)status;
}

static int call_receiver(struct attempt *a)
{
	struct curl_slist *headers = NULL;
	struct treaty_call *call;
	CURL *curl;
	int status;
	int rc = treaty_call_start(a->service->treaty, "POST",
				   a->service->receiver_url, put_header,
				   (void *)&headers, &call);

	if (rc != TREATY_OK)
		return rc;
	curl = curl_easy_init();
	status = curl ? post(curl, a, headers) : 0;
	rc = treaty_call_end(call, status, get_header, curl);
	curl_easy_cleanup(curl);
	curl_slist_free_all(headers);
	/* A receipt says that the handler ran, and the status whether it agreed. */
	if (rc != TREATY_OK || status == 200)
		return rc;
	return decline(a, status ? "the receiver rejected the credit"
				 : "the receiver did not respond");
}

/* One attempt. It commits if this returns TREATY_OK. */
static int move_money(struct treaty_tx *tx, void *context)
{
	struct attempt *a = context;
	int rc = debit(a);

	(void)snprintf(a->xid, sizeof a->xid, "%s", treaty_xid(tx));
	return rc == TREATY_OK ? call_receiver(a) : rc;
}

static int transfer_money(const struct service *s, struct transfer *t)
{
	const struct treaty_begin_options options = { .size = sizeof options,
						      .name = "transfer",
						      .timeout_ms =
							      TIMEOUT_MS };
	struct attempt a = { .service = s, .transfer = t };
	const int rc = treaty_retry(s->treaty, &options, 0, move_money, &a);

	if (rc == TREATY_OK)
		return reply(t, 200, "committed %s", a.xid);
	/* It may have committed, or is not undone: look the xid up before retrying. */
	if (rc == TREATY_E_UNKNOWN || rc == TREATY_E_DIRTY)
		return reply(t, 500, "outcome of %s unknown: %s", a.xid,
			     treaty_last_error());
	if (!a.xid[0])
		return reply(t, 503, "not started: %s", treaty_last_error());
	return reply(t, 409, "rolled back: %s",
		     rc == DECLINED ? a.why_declined : treaty_last_error());
}

int main(int argc, char **argv)
{
	int status;

	if (argc != 5) {
		(void)fputs(
			"usage: sender PORT COORDINATOR DATABASE RECEIVER_URL\n",
			stderr);
		return 2;
	}
	if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) {
		(void)fputs("sender: cannot initialize libcurl\n", stderr);
		return 1;
	}
	status = service_run("sender", argv, TREATY_ROUTE_PUBLIC,
			     transfer_money);
	curl_global_cleanup();
	return status;
}
