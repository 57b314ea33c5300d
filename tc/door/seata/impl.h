#ifndef TC_DOOR_SEATA_IMPL_H
#define TC_DOOR_SEATA_IMPL_H

/*
 * The inside of the door for Seata's clients: seata.c is the door, register.c who
 * comes, resources.c which commands a client gets, dispatch.c what is said on a
 * connection, request.c what the core was asked and command.c what clients were told to do.
 */

#include "base/list.h"
#include "base/wire/seata/frame.h"
#include "base/wire/seata/msg.h"
#include "tc/door/listener.h"
#include "tc/door/seata/seata.h"
#include "tc/door/seata/wire.h"

struct seata {
	struct listener base;
	struct seata_config config;
	struct map asks;    /* by their id in the core */
	struct map calls;   /* by their id on the wire */
	struct list called; /* the same, oldest first */
	struct buf body;    /* unpacked */
	uint64_t last_ask;
	uint32_t last_call;
	uint64_t opened_ms;
	uint64_t clean_due_ms;  /* undo logs */
	uint64_t assume_due_ms; /* resources_assume(); UINT64_MAX: not needed */
};

struct client {
	struct connection conn;
	struct seata *door;
	bool ends;       /* begins and ends transactions */
	uint8_t version; /* of the protocol, as it speaks it */
	/* It registered as the Go client does, which has one connection for both roles. */
	bool is_go;
	bool has_pinged;
	bool has_named; /* any resource, in a registration on this connection */
	enum seata_heed heed;
	char *application; /* owned */
	char *instance;    /* owned */
	char *saga;        /* owned; what its processes have for sagas */
	/* In these three, each entry has a NUL behind it. */
	struct buf resources;
	struct buf assumed; /* resources that it may have */
	struct buf
		lists; /* of resources, as it sent them, if they have a comma */
	size_t n_resources;
	struct list asks;
};

struct client *client_find(const struct seata *d, uint64_t peer);
/* A frame of its own. */
void client_send(struct client *c, const struct seata_frame *head,
		 const struct seata_msg *m);
/* The connection ends, when what is in the output went out. */
void client_bye(struct client *c, const char *why);

/* ---- register.c ---- */

/* JOIN_TM or JOIN_RM. */
void client_join(struct client *c, const struct seata_frame *f,
		 const struct seata_msg *m);
/* Its key; NULL: it did not sign. */
const struct app_key_record *client_key(const struct client *c);

/* ---- resources.c ---- */

void resources_init(struct client *c);
void resources_fini(struct client *c);
/* The next of its resources behind `last` (no bytes: the first); false at the
 * end. */
bool client_resource(const struct client *c, struct bytes *last);
/* Adds the list of a registration. OK, E_LIMIT or E_NOMEM. */
MUST_CHECK int resources_add(struct client *c, struct bytes list);
/* Tells the core of the client and all its resources. OK, E_LIMIT, E_NOMEM, or E_DENIED
 * with *why, which is in the door's arena. */
MUST_CHECK int resources_announce(struct client *c, const char **why);
/* The client is registering a branch on this resource. May close the connection. */
void resources_note_branch(struct client *c, struct bytes name);
/* A client came or went: schedules resources_assume(). */
void resources_changed(struct seata *d);
/* If it is due, finds clients for the resources that no client has named. */
void resources_assume(struct seata *d);

/* ---- dispatch.c ---- */

/* The stream's: what arrived. */
int client_on_input(void *ctx, struct stream *s, struct bytes in, size_t *used);

/* ---- request.c ---- */

/* Where an answer goes: a frame of its own, or a place among others. */
struct reply_slot {
	struct seata_frame head;     /* of the request */
	struct merged_reply *merged; /* NULL: alone */
	size_t index;
	uint32_t id; /* of a request that came with others, answered alone */
	bool batch;
};

/* Hand a request to the core, or refuse it. */
void ask_core(struct client *c, const struct reply_slot *place,
	      const struct seata_msg *m);
/* Without the core. */
void ask_refuse(struct client *c, const struct reply_slot *place, uint64_t type,
		const char *why);
/* The core's answer. */
void ask_reply(struct seata *d, const struct reply *r);
/* Its connection is gone. */
void asks_forget(struct client *c);

/* Answers that go in one frame. n > 0; NULL: no memory. Whoever has a place in it
 * must fill it. */
struct merged_reply *merged_reply_new(struct client *c,
				      const struct seata_frame *head, size_t n);

/* ---- command.c ---- */

void call_command(struct seata *d, const struct command *c);
/* BRANCH_…_DONE. */
void call_answered(struct client *c, const struct seata_frame *f,
		   const struct seata_msg *m);
void calls_forget(struct seata *d);
/* Have what was left in undo logs deleted, if it is time. */
void call_clean(struct seata *d);

#endif
