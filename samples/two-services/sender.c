/* Begins a global transaction, debits an account, has the receiver credit
 * another, and commits or rolls back. */
#include "samples/two-services/service.h"

#include <curl/curl.h>
#include <inttypes.h>
#include <stdio.h>

#define TIMEOUT_MS 10000

/* Each step returns NULL, or why it failed. */

static const char *debit(const struct service *s, const struct transfer *t)
{
	struct treaty_value params[] = { treaty_int(t->amount),
					 treaty_text(t->from) };
	struct treaty_result *result;
	uint64_t rows;

	if (treaty_at_exec(s->db,
			   "UPDATE account SET balance = balance - $1 "
			   "WHERE name = $2 AND balance >= $1",
			   params, 2, &result) != TREATY_OK)
		return treaty_last_error();
	rows = treaty_result_affected(result);
	treaty_result_free(result);
	return rows == 1 ? NULL : "no such account, or insufficient funds";
}

static size_t discard_body(char *data, size_t size, size_t n, void *context)
{
	(void)data, (void)context;
	return size * n;
}

static const char *call_receiver(const struct service *s,
				 const struct transfer *t, const char *xid)
{
	char url[1024], header[sizeof TREATY_XID_HEADER + 2 + TREATY_XID_MAX];
	CURL *curl = curl_easy_init();
	char *from = curl_easy_escape(curl, t->from, 0);
	char *to = curl_easy_escape(curl, t->to, 0);
	struct curl_slist *headers;
	long status = 0;
	bool answered;

	/* The receiver needs only the xid to join. It travels in two headers,
	 * because nginx drops the one with an underscore. */
	(void)snprintf(header, sizeof header, TREATY_XID_HEADER ": %s", xid);
	headers = curl_slist_append(NULL, header);
	(void)snprintf(header, sizeof header, "TX-XID: %s", xid);
	answered =
		curl && from && to && headers &&
		curl_slist_append(headers, header) &&
		(size_t)snprintf(
			url, sizeof url, "%s?from=%s&to=%s&amount=%" PRId64,
			s->receiver_url, from, to, t->amount) < sizeof url &&
		!curl_easy_setopt(curl, CURLOPT_URL, url) &&
		!curl_easy_setopt(curl, CURLOPT_POSTFIELDS, "") &&
		!curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers) &&
		!curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, discard_body) &&
		!curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)TIMEOUT_MS) &&
		!curl_easy_perform(curl) &&
		!curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
	curl_free(from);
	curl_free(to);
	curl_easy_cleanup(curl);
	curl_slist_free_all(headers);
	if (!answered)
		return "the receiver did not respond";
	return status == 200 ? NULL : "the receiver rejected the credit";
}

static unsigned transfer_money(const struct service *s, struct transfer *t)
{
	struct treaty_tx *tx;
	const char *error;
	unsigned status;
	int rc = treaty_begin(s->treaty, "transfer", TIMEOUT_MS, &tx);

	if (rc != TREATY_OK)
		return reply(t, 503, "not started: %s", treaty_last_error());
	error = debit(s, t);
	if (!error)
		error = call_receiver(s, t, treaty_xid(tx));

	if (error) {
		status = reply(t, 409, "rolled back: %s", error);
		/* If this request fails, the timeout rolls back. */
		if (treaty_rollback(tx, t->reply) != TREATY_OK)
			(void)fprintf(stderr, "%s\n", treaty_last_error());
	} else if ((rc = treaty_commit(tx)) == TREATY_OK) {
		status = reply(t, 200, "committed %s", treaty_xid(tx));
	} else if (rc == TREATY_E_ROLLED_BACK) {
		status = reply(t, 409, "rolled back: %s", treaty_last_error());
	} else {
		/* It may have committed: look the xid up before retrying. */
		status = reply(t, 500, "outcome of %s unknown: %s",
			       treaty_xid(tx), treaty_last_error());
	}
	treaty_release(tx);
	return status;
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
	status = service_run("sender", argv, transfer_money);
	curl_global_cleanup();
	return status;
}
