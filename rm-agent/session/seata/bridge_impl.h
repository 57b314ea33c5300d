#ifndef RM_AGENT_SESSION_SEATA_BRIDGE_IMPL_H
#define RM_AGENT_SESSION_SEATA_BRIDGE_IMPL_H

/*
 * Internals shared by bridge.c (hello, commands, the session's inbox), bridge_conn.c
 * (frames, registration, heartbeats) and bridge_request.c (requests).
 */

#include "base/arena.h"
#include "base/heap.h"
#include "base/list.h"
#include "base/map.h"
#include "base/wire/seata/frame.h"
#include "base/xid.h"
#include "rm-agent/session/seata/bridge.h"
#include "rm-agent/session/seata/translate.h"

struct bridge_conn {
	bool open;
	bool broken;
	bool registered;          /* the server accepted the registration */
	uint32_t generation;      /* increases with each connect */
	uint32_t registration_id; /* frame id; 0: none is pending */
	uint64_t sent_revision;   /* RM: resources_revision last sent */
	uint64_t acked_revision;  /* RM: resources_revision last acknowledged */
	uint64_t sent_ms;
	uint64_t received_ms;
	struct buf out;
	size_t sent; /* bytes of `out` already written */
	char ip[64]; /* the local address */
};

struct bridge_server {
	struct bridge_conn conns[BRIDGE_ROLES];
	char peer[XID_LEN_MAX + 1]; /* its address */
	char name[XID_LEN_MAX + 1]; /* the prefix of the xids that it issues */
	uint64_t avoid_until_ms;    /* set when it replies "not leader" */
};

enum pending_state {
	PENDING_SENT,    /* awaits the reply */
	PENDING_IDLE,    /* waits for the session to resend it */
	PENDING_BACKOFF, /* is resent when due */
};

/* One request of the session. */
struct pending_request {
	struct map_node by_id;
	struct map_node by_frame; /* only while SENT */
	struct heap_node due;     /* BACKOFF: the retry; otherwise the expiry */
	enum pending_state state;
	enum msg_type type;
	uint64_t id;
	uint32_t frame;
	size_t server;
	enum bridge_role role;
	bool at_issuer; /* `server` issued the xid */
	bool in_doubt;  /* an earlier attempt may have taken effect */
	uint64_t wait_ms;
	uint64_t lock_deadline_ms;
	uint64_t expires_ms; /* when the session stops waiting */
	uint64_t pause_ms;
	struct buf body; /* encoded, without the frame header */
	char xid[XID_LEN_MAX + 1];
};

/* A phase-two command that the session has not answered yet. */
struct pending_command {
	struct list link; /* oldest first */
	struct map_node by_id;
	uint64_t id;
	uint64_t at_ms;
	size_t server;
	uint32_t generation;
	uint32_t frame;
	uint64_t type;
};

struct queued_message {
	struct list link;
	struct buf body;
};

struct bridge {
	const struct mem *mem;
	struct bridge_config config;
	char *application;
	struct bridge_server *servers;
	uint32_t last_frame;

	struct buf resources;        /* "a,b" */
	uint64_t resources_revision; /* increases when `resources` changes */
	uint64_t hello_id;           /* of the unanswered hello; 0: none */

	struct map requests;
	struct map frames;
	struct heap due;
	struct list commands;
	struct map commands_by_id;
	uint64_t last_command_id;

	struct list inbox;
	struct queued_message *taken;
	struct arena arena;
};

/* ---- bridge.c ---- */

/* Queues a message for the session. E_NOMEM: the message is dropped. */
MUST_CHECK int bridge_enqueue(struct bridge *b, const struct msg *m);
/* Answers the pending hello once a server has acknowledged all its resources. */
void bridge_welcome(struct bridge *b);
void bridge_on_command(struct bridge *b, size_t server, uint32_t frame,
		       const struct seata_msg *m, uint64_t now_ms);

/* ---- bridge_conn.c ---- */

bool bridge_server_is_registered(const struct bridge_server *s);
uint32_t bridge_next_frame_id(struct bridge *b);
/* Frames an encoded message and appends it to the connection's output. */
void bridge_conn_send(struct bridge_conn *conn, enum seata_kind kind,
		      uint32_t id, struct bytes body, uint64_t now_ms);
/* Registers with each server that lacks the current resource list. */
void bridge_conns_register(struct bridge *b, uint64_t now_ms);
void bridge_conns_run_timers(struct bridge *b, uint64_t now_ms);
uint64_t bridge_conns_deadline(const struct bridge *b);

/* ---- bridge_request.c ---- */

MUST_CHECK int bridge_request_submit(struct bridge *b, const struct msg *m,
				     uint64_t now_ms);
void bridge_request_on_reply(struct bridge *b, size_t server, uint32_t frame,
			     const struct seata_msg *m, uint64_t now_ms);
/* Marks the unanswered requests of a closed connection as in doubt. */
void bridge_requests_on_close(struct bridge *b, size_t server,
			      enum bridge_role role);
void bridge_requests_run_timers(struct bridge *b, uint64_t now_ms);
void bridge_requests_free(struct bridge *b);

#endif
