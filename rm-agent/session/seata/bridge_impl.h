#ifndef RM_AGENT_SESSION_SEATA_BRIDGE_IMPL_H
#define RM_AGENT_SESSION_SEATA_BRIDGE_IMPL_H

/*
 * The inside of a bridge, for bridge.c (hello, commands, what the session hears),
 * bridge_conn.c (frames, registration, silence) and bridge_request.c (requests).
 */

#include "base/arena.h"
#include "base/heap.h"
#include "base/list.h"
#include "base/map.h"
#include "base/wire/seata/frame.h"
#include "base/xid.h"
#include "rm-agent/session/seata/bridge.h"
#include "rm-agent/session/seata/translate.h"

struct line {
	bool open;
	bool broken;
	bool in;             /* the server has let us in */
	uint32_t opened;     /* how many times; whose answer it is */
	uint32_t join;       /* number of the registration, 0: none is out */
	uint64_t said_rows;  /* RM: resources in the registration … */
	uint64_t known_rows; /* … and in the one that was answered */
	uint64_t said_ms;
	uint64_t heard_ms;
	struct buf out;
	size_t sent; /* of it */
	char ip[64]; /* ours */
};

struct server {
	struct line lines[BRIDGE_ROLES];
	char peer[XID_LEN_MAX + 1]; /* its address */
	char name[XID_LEN_MAX + 1]; /* in front of the xids that it gives out */
	uint64_t shy_until_ms;      /* it wants others to be asked */
};

enum asked_state {
	ASKED_OUT,  /* sent, not answered */
	ASKED_IDLE, /* until the session asks again */
	ASKED_WAIT, /* sent again when it is due */
};

/* One request of the session. */
struct pending_request {
	struct map_node by_id;
	struct map_node by_frame; /* if OUT */
	struct heap_node due;     /* WAIT: send it; else: forget it */
	enum asked_state state;
	enum msg_type type;
	uint64_t id;
	uint32_t frame;
	size_t server;
	enum bridge_role role;
	bool sure;  /* that server gave out the xid */
	bool doubt; /* it was sent before and may have been done */
	uint64_t wait_ms;
	uint64_t until_ms; /* for rows */
	uint64_t end_ms;   /* then the session has given it up */
	uint64_t pause_ms;
	struct buf words; /* the message, without its frame */
	char xid[XID_LEN_MAX + 1];
};

/* One command that the session has heard. */
struct pending_command {
	struct list link; /* oldest first */
	struct map_node by_id;
	uint64_t id;
	uint64_t at_ms;
	size_t server;
	uint32_t opened;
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
	struct server *servers;
	uint32_t last_frame;

	struct buf resources; /* "a,b" */
	uint64_t rows;        /* how often these have changed */
	uint64_t hello;       /* number of the hello to answer, 0: none */

	struct map asked;
	struct map frames;
	struct heap due;
	struct list told;
	struct map told_by_id;
	uint64_t last_told;

	struct list letters;
	struct queued_message *taken;
	struct arena arena;
};

/* ---- bridge.c ---- */

/* For the session. E_NOMEM: it does not hear it. */
MUST_CHECK int bridge_say(struct bridge *b, const struct msg *m);
/* Answer the hello if a server knows all that is in it. */
void bridge_welcome(struct bridge *b);
void bridge_told(struct bridge *b, size_t server, uint32_t frame,
		 const struct seata_msg *m, uint64_t now_ms);

/* ---- bridge_conn.c ---- */

bool server_is_in(const struct server *s);
uint32_t line_number(struct bridge *b);
/* A whole frame around these bytes of a message. */
void line_put(struct line *l, enum seata_kind kind, uint32_t id,
	      struct bytes words, uint64_t now_ms);
/* Register with whoever does not know our resources. */
void lines_join(struct bridge *b, uint64_t now_ms);
void lines_time(struct bridge *b, uint64_t now_ms);
uint64_t lines_deadline(const struct bridge *b);

/* ---- bridge_request.c ---- */

MUST_CHECK int asked_request(struct bridge *b, const struct msg *m,
			     uint64_t now_ms);
void asked_answered(struct bridge *b, size_t server, uint32_t frame,
		    const struct seata_msg *m, uint64_t now_ms);
/* What was sent over that line may be lost. */
void asked_lost(struct bridge *b, size_t server, enum bridge_role role);
void asked_time(struct bridge *b, uint64_t now_ms);
void asked_free_all(struct bridge *b);

#endif
