#include "brokers/relay/nats/nats_storage.h"

#include "base/json.h"
#include "brokers/relay/config.h"

/* Empty if `object` lacks it. The name has its quotes. */
static struct bytes find_member(struct bytes object, const char *name)
{
	struct bytes key, value;
	struct json_walk w;

	json_walk_init(&w, object.len > 0 ? object : BYTES("{}"));
	while (json_walk(&w, &key, &value))
		if (bytes_equal(key, bytes_of(name)))
			return value;
	return BYTES("");
}

/* {"streams":[{"config":{"storage":"file",…},…}],…}. No two streams share a subject. */
static enum nats_storage read_stream_list(struct bytes text)
{
	struct bytes streams, key, stream, storage;
	struct json_walk w;

	if (!json_valid(text) || find_member(text, "\"error\"").len > 0)
		return NATS_STORAGE_UNKNOWN;
	streams = find_member(text, "\"streams\"");
	if (streams.len == 0)
		return NATS_STORAGE_UNKNOWN;
	json_walk_init(&w, streams);
	if (!json_walk(&w, &key, &stream))
		return NATS_STORAGE_NO_STREAM;
	storage = find_member(find_member(stream, "\"config\""), "\"storage\"");
	if (bytes_equal(storage, BYTES("\"file\"")))
		return NATS_STORAGE_FILE;
	return bytes_equal(storage, BYTES("\"memory\"")) ? NATS_STORAGE_MEMORY
							 : NATS_STORAGE_UNKNOWN;
}

enum nats_storage nats_storage_find(natsConnection *nats, const char *subject,
				    uint64_t timeout_ms)
{
	enum nats_storage storage = NATS_STORAGE_UNKNOWN;
	natsMsg *answer = NULL;
	struct buf request;
	struct json j;
	natsStatus s;

	buf_init(&request, &mem_heap);
	json_init(&j, &request);
	json_object(&j, NULL);
	json_text(&j, "subject", bytes_of(subject));
	json_end(&j);
	s = natsConnection_RequestString(&answer, nats, "$JS.API.STREAM.LIST",
					 buf_text(&request),
					 (int64_t)timeout_ms);
	if (s == NATS_NO_RESPONDERS)
		storage = NATS_STORAGE_NO_JETSTREAM;
	else if (s == NATS_OK && natsMsg_GetDataLength(answer) > 0)
		storage = read_stream_list(bytes_of(natsMsg_GetData(answer)));
	natsMsg_Destroy(answer);
	buf_fini(&request);
	return storage;
}

/* The API shows no stream of another account or JetStream domain. */
#define ELSEWHERE                                                              \
	"; the storage of another account's or domain's stream is hidden, and needs weak_durability = yes"

const char *nats_storage_problem(enum nats_storage storage)
{
	switch (storage) {
	case NATS_STORAGE_UNKNOWN:
		return "JetStream does not tell whether a restart would lose events; allow publishing to $JS.API.STREAM.LIST, " RELAY_ACCEPT_LOSS;
	case NATS_STORAGE_NO_JETSTREAM:
		return "JetStream does not answer: enable it" ELSEWHERE;
	case NATS_STORAGE_NO_STREAM:
		return "no JetStream stream has this subject: make one, or wait until it is up" ELSEWHERE;
	case NATS_STORAGE_MEMORY:
		return "a restart of NATS would lose events, because the stream is in memory; create it with file storage, " RELAY_ACCEPT_LOSS;
	case NATS_STORAGE_FILE:
		break;
	}
	return NULL;
}
