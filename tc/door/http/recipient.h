#ifndef TC_DOOR_HTTP_RECIPIENT_H
#define TC_DOOR_HTTP_RECIPIENT_H

/*
 * Whom a document names: an HTTP participant by its URLs, a resource that
 * agents offer, or a topic; as the core wants to be told.
 *
 * Inside of the http door only.
 */

#include "tc/door/http/body.h"

/* The member "receipt", for a struct with the flag at `member`. */
#define RECEIPT_FIELD(type, member)                                            \
	{ "receipt", FIELD_OPT_OUT, false, 0, offsetof(type, member) }

/* One URL, and the member that it stands in. */
struct recipient_url {
	const char *name;
	struct bytes url; /* empty: not given */
};

struct recipient {
	struct recipient_url commit, rollback, check;
	struct bytes headers; /* JSON object, or empty */
	struct bytes refused; /* JSON list, or empty */
};

/*
 * Check the URLs, and that they may be called; *resource becomes their origin,
 * *participant the document for the caller. False: *answer says what is wrong.
 */
bool recipient_urls(const struct http_api *api, struct http_call *call,
		    struct http_answer *answer, const struct body_path *at,
		    const struct recipient *to, struct bytes *resource,
		    struct bytes *participant);

/* `name` is an URL (of the kind that `to` has, its URL is filled in here) or
 * the name of a resource. */
bool recipient_any(const struct http_api *api, struct http_call *call,
		   struct http_answer *answer, const struct body_path *at,
		   struct recipient *to, struct recipient_url *place,
		   struct bytes name, struct bytes *resource,
		   struct bytes *participant);

/* ---- deliveries of messages ---- */

struct delivery {
	struct bytes to, topic; /* one of them */
	struct bytes key;       /* in order with others of it, or empty */
	struct bytes data, data_base64; /* one of them, or .tombstone */
	struct bytes content_type;
	bool tombstone;
	struct bytes headers, refused;
	bool gives_no_receipt;
	uint64_t deliver_after_ms;
	uint64_t timeout_ms; /* of one call */
	struct bytes schedule_ms;
};

/* Of "data_base64"; http_body_max and application_data_max are lower. */
#define BASE64_LEN_MAX 2147483647

/* Of a document that is a delivery and nothing else. */
extern const struct field delivery_members[];
extern const size_t delivery_n_members;

/* delivery_check(), with the refusal in *answer. */
bool delivery_is_valid(struct http_call *call, struct http_answer *answer,
		       const struct body_path *at, struct request *request);

/* Make a REGISTER of it; xid and client_key are the caller's business. */
bool delivery_request(const struct http_api *api, struct http_call *call,
		      struct http_answer *answer, const struct body_path *at,
		      const struct delivery *d, struct request *request);

#endif
