#include "tc/door/seata/impl.h"

#include "base/log.h"
#include "tc/door/seata/signature.h"

/* Registers a client: authenticates it, names its instance and announces it to the core. */

#define SERVER_VERSION                                                         \
	"2.3.0" /* the Seata version that this listener emulates */
#define INSTANCES_MAX 64

/* ---- names ---- */

/* The client's address without the port. */
static struct bytes host_of(const struct client *c)
{
	const char *address = stream_address(c->conn.stream);
	const char *colon = strrchr(address, ':');

	return (struct bytes){ (const uint8_t *)address,
			       colon ? (size_t)(colon - address)
				     : strlen(address) };
}

static bool is_instance(const struct client *c, struct bytes application,
			struct bytes prefix, unsigned *number)
{
	const char *end;

	if (!c->conn.up ||
	    !bytes_equal(bytes_of(c->application), application) ||
	    strncmp(c->instance, (const char *)prefix.data, prefix.len) != 0)
		return false;
	end = c->instance + prefix.len;
	*number = 0;
	for (; *end >= '0' && *end <= '9' && *number < INSTANCES_MAX; end++)
		*number = *number * 10 + (unsigned)(*end - '0');
	return *end == '\0' && *number >= 1 && *number <= INSTANCES_MAX;
}

/* Builds a name such as "10.0.0.7/rm1", with the lowest number that is free for this
 * application and host. */
static void name_instance(const struct client *c, struct bytes application,
			  bool is_tm, struct buf *out)
{
	uint64_t taken = 0;
	unsigned number;

	buf_put(out, host_of(c));
	buf_put_text(out, is_tm ? "/tm" : "/rm");
	if (buf_error(out) != OK)
		return;
	for (struct map_node *n = map_next(&c->door->base.connections, NULL); n;
	     n = map_next(&c->door->base.connections, n))
		if (is_instance(CONTAINER_OF(n, struct client, conn.node),
				application, buf_bytes(out), &number))
			taken |= UINT64_C(1) << (number - 1);
	for (number = 1; number <= INSTANCES_MAX && (taken & 1); number++)
		taken >>= 1;
	buf_printf(out, "%llu",
		   number <= INSTANCES_MAX ? (unsigned long long)number
					   : (unsigned long long)c->conn.peer);
}

static int assign_names(struct client *c, const struct seata_msg *m)
{
	const struct mem *mem = c->door->base.mem;
	struct buf instance, saga;

	if (c->application)
		return OK;
	buf_init(&instance, &c->door->base.arena.as_mem);
	name_instance(c, m->application, m->type == SEATA_JOIN_TM, &instance);
	/* The client's saga engine registers this resource name. */
	buf_init(&saga, &c->door->base.arena.as_mem);
	buf_put(&saga, m->application);
	buf_put_char(&saga, '#');
	buf_put(&saga, m->group);
	if (buf_error(&instance) != OK || buf_error(&saga) != OK)
		return E_NOMEM;
	c->instance = mem_text(mem, buf_bytes(&instance));
	c->saga = mem_text(mem, buf_bytes(&saga));
	c->application = mem_text(mem, m->application);
	return c->instance && c->saga && c->application ? OK : E_NOMEM;
}

/* ---- authentication ---- */

const struct app_key_record *client_key(const struct client *c)
{
	return agent_id_key(&c->conn.id, c->door->base.port->auth,
			    listener_wall(&c->door->base));
}

/* Finds the key of an authenticated TM connection from the same application and host. */
static const struct book_entry *sibling_connection_key(const struct client *c,
						       struct bytes application)
{
	const struct auth *auth = c->door->base.port->auth;
	struct bytes host = host_of(c);

	for (struct map_node *n = map_next(&c->door->base.connections, NULL);
	     n && auth; n = map_next(&c->door->base.connections, n)) {
		const struct client *o =
			CONTAINER_OF(n, struct client, conn.node);

		if (o->conn.up && o->is_tm && client_key(o) &&
		    bytes_equal(bytes_of(o->application), application) &&
		    bytes_equal(host_of(o), host))
			return book_key(auth->book, application,
					bytes_of(o->conn.id.key_id));
	}
	return NULL;
}

static int authenticate(struct client *c, const struct seata_msg *m,
			const char **why)
{
	struct seata *d = c->door;
	const struct seata_auth context = { .auth = d->base.port->auth,
					    .keyless = d->base.port->keyless,
					    .required = d->config.auth_required,
					    .wall_ms = listener_wall(&d->base),
					    .arena = &d->base.arena };
	const struct book_entry *e;

	if (client_key(c) || seata_auth_is_optional(&context, m->application))
		return OK;
	if (m->type == SEATA_JOIN_TM)
		return seata_auth_check(&context, m, &c->conn.id, why);
	e = sibling_connection_key(c, m->application);
	*why = "this application needs a key (treaty key create): its connection "
	       "for transactions must sign, from the same host, before the one "
	       "for branches";
	return e ? agent_id_take(&c->conn.id, e) : E_DENIED;
}

/* ---- registration ---- */

static void send_registration_reply(struct client *c,
				    const struct seata_frame *f,
				    const struct seata_msg *m, const char *why)
{
	const struct seata_msg out = { .type = seata_answer_type(m->type),
				       .ok = why == NULL,
				       .text = bytes_of(why),
				       .yes = why == NULL,
				       .version = BYTES(SERVER_VERSION) };
	struct seata_frame head = *f;

	head.kind = SEATA_ANSWER;
	head.compressor = 0;
	client_send(c, &head, &out);
}

static const char *registration_error_text(int err)
{
	switch (err) {
	case E_LIMIT:
		return "more clients than peers_max, or more than 4096 "
		       "resources in one process";
	default:
		return "the coordinator is out of memory";
	}
}

static void reject_client(struct client *c, const struct seata_frame *f,
			  const struct seata_msg *m, const char *why)
{
	LOG_WARN("Seata client refused", LOG_U("peer", c->conn.peer),
		 LOG_B("application", m->application),
		 LOG_S("address", stream_address(c->conn.stream)),
		 LOG_S("error", why));
	send_registration_reply(c, f, m, why);
	client_disconnect(c, why);
}

static const char *check_registration(const struct client *c,
				      const struct seata_msg *m)
{
	if (m->application.len == 0)
		return "a client without an application: set "
		       "seata.application-id in its configuration";
	if (c->application &&
	    !bytes_equal(bytes_of(c->application), m->application))
		return "this connection is another application's";
	return NULL;
}

void client_register(struct client *c, const struct seata_frame *f,
		     const struct seata_msg *m)
{
	const char *why = check_registration(c, m);
	int rc = why ? E_INVALID : authenticate(c, m, &why);

	if (rc == OK)
		rc = assign_names(c, m);
	if (rc == OK)
		rc = resources_add(c, m->resources);
	if (rc == OK)
		rc = resources_announce(c, &why);
	if (rc != OK) {
		reject_client(c, f, m,
			      rc == E_INVALID || rc == E_DENIED
				      ? why
				      : registration_error_text(rc));
		return;
	}
	if (!c->conn.up) {
		c->conn.up_ms = listener_now(&c->door->base);
		LOG_INFO("Seata client connected", LOG_U("peer", c->conn.peer),
			 LOG_S("application", c->application),
			 LOG_S("instance", c->instance),
			 LOG_S("address", stream_address(c->conn.stream)),
			 LOG_B("version", m->version),
			 LOG_S("key", c->conn.id.is_signed ? c->conn.id.key_id
							   : "none"));
	}
	c->conn.up = true;
	stream_know(c->conn.stream);
	if (m->type == SEATA_JOIN_TM) {
		c->is_tm = true;
		c->failure_signal = seata_failure_signal_of(m);
		c->is_go = c->failure_signal == SEATA_SIGNAL_NO_REPLY &&
			   m->extra.len == 0;
	}
	resources_changed(c->door);
	c->version = f->version;
	connection_set_version(&c->conn, &c->door->base, m->version);
	send_registration_reply(c, f, m, NULL);
}
