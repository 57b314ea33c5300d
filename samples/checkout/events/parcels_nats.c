#include "samples/checkout/events/parcels.h"

#include <nats/nats.h>
#include <stdio.h>
#include <string.h>

/*
 * Events of a subject in JetStream: --events nats://HOST:PORT/SUBJECT
 *
 * The stream remembers how far the consumer "parcels" is. A message that it does
 * not acknowledge within ACK_WAIT comes again.
 */

#define ACK_WAIT_MS 2000

static natsConnection *nats;
static jsCtx *js;
static natsSubscription *events; /* NULL: not subscribed */

static bool works(const char *what, natsStatus s)
{
	if (s == NATS_OK)
		return true;
	fprintf(stderr, "parcels: NATS: %s: %s\n", what, natsStatus_GetText(s));
	return false;
}

static void disconnect(void)
{
	natsSubscription_Destroy(events); /* NULL is fine to all of them */
	jsCtx_Destroy(js);
	natsConnection_Destroy(nats);
	events = NULL;
	js = NULL;
	nats = NULL;
}

/* The stream is made if it is not there. */
static bool subscribe(const char *subject)
{
	const char *subjects[] = { subject };
	jsStreamConfig stream;
	jsSubOptions how;
	jsErrCode code = 0;
	natsStatus s;

	jsStreamConfig_Init(&stream);
	stream.Name = "SHOP";
	stream.Subjects = subjects;
	stream.SubjectsLen = 1;
	s = js_AddStream(NULL, js, &stream, NULL, &code);
	if (code != JSStreamNameExistErr && !works("making the stream", s))
		return false;
	jsSubOptions_Init(&how);
	how.Config.AckWait = ACK_WAIT_MS * 1000000LL;
	return works("subscribing",
		     js_PullSubscribe(&events, js, subject, "parcels", NULL,
				      &how, NULL));
}

static bool connect_to(const char *url)
{
	const char *subject = strrchr(url, '/');
	char server[200];

	snprintf(server, sizeof server, "%.*s", (int)(subject - url), url);
	return works("connecting", natsConnection_ConnectTo(&nats, server)) &&
	       works("connecting", natsConnection_JetStream(&js, nats, NULL)) &&
	       subscribe(subject + 1);
}

/* Acknowledged once it is packed, and when the stream says that it knows. */
static void handle(struct app *app, natsMsg *m)
{
	const char *id;

	if (natsMsgHeader_Get(m, "treaty-id", &id) != NATS_OK)
		id = "";
	if (parcels_pack(app, id, natsMsg_GetData(m),
			 (size_t)natsMsg_GetDataLength(m)))
		works("acknowledging", natsMsg_AckSync(m, NULL, NULL));
}

static void take(struct app *app)
{
	natsMsgList some = { 0 };
	natsStatus s;

	if (!events && !connect_to(app->events_url)) {
		disconnect();
		parcels_pause();
		return;
	}
	s = natsSubscription_Fetch(&some, events, 1, 200, NULL);
	for (int i = 0; i < some.Count; i++)
		handle(app, some.Msgs[i]);
	natsMsgList_Destroy(&some);
	if (s != NATS_OK && s != NATS_TIMEOUT)
		disconnect();
}

static bool start(struct app *app)
{
	return parcels_begin(app, "nats://", take);
}

static void stop(void)
{
	parcels_end();
	disconnect();
	nats_Close();
}

const struct mode parcels_nats = { .name = "nats",
				   .start = start,
				   .stop = stop };
