#include "tc/door/door.h"

#include "base/arena.h"
#include "tc/core/parts/document.h"

#define DOOR_SHIFT 56

struct door_lead door_lead(const struct door_port *port)
{
	return port->lead ? port->lead(port->ctx)
			  : (struct door_lead){ .ours = true, .sure = true };
}

int door_find_old_node(const struct door_port *port, struct arena *arena,
		       struct bytes *name)
{
	struct bytes none, node;
	struct json_walk nodes;
	struct buf group;
	int rc = E_UNKNOWN;

	*name = BYTES("");
	if (!port->group)
		return OK;
	buf_init(&group, &arena->as_mem);
	port->group(port->ctx, &group);
	if (buf_error(&group) != OK)
		return E_NOMEM;
	json_walk_init(&nodes, json_member_of(buf_bytes(&group), "nodes"));
	while (name->len == 0 && json_walk(&nodes, &none, &node)) {
		rc = OK;
		if (bytes_equal(json_member_of(node, "version"),
				BYTES("\"0.9.0\"")) &&
		    !bytes_equal(json_member_of(node, "state"),
				 BYTES("\"stopped\"")))
			*name = json_member_of(node, "node");
	}
	return rc;
}

struct door_kept door_kept(const struct door_port *port)
{
	return port->kept ? port->kept(port->ctx) : (struct door_kept){ 0 };
}

uint64_t door_peer(enum door_number door, uint64_t serial)
{
	REQUIRE(serial != 0 && serial >> DOOR_SHIFT == 0);
	return (uint64_t)door << DOOR_SHIFT | serial;
}

enum door_number door_of_peer(uint64_t peer)
{
	if (peer_is_url(peer))
		return DOOR_CALLER;
	return (enum door_number)(peer >> DOOR_SHIFT);
}
