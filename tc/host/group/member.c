#include "tc/host/group/member.h"

#include "base/log.h"

#include <unistd.h>

int member_init(struct member *m, const struct mem *mem,
		const struct config *config)
{
	char host[65] = "localhost";

	*m = (struct member){ .watch = NULL };
	buf_init(&m->node, mem);
	buf_init(&m->agents, mem);
	buf_init(&m->http, mem);
	buf_init(&m->next, mem);
	(void)gethostname(host, sizeof host - 1);
	buf_put_text(&m->node, config->node[0] ? config->node : host);
	(void)buf_text(&m->node);
	return buf_error(&m->node);
}

void member_close(struct member *m)
{
	if (!m->node.mem)
		return; /* never initialised */
	election_free(m->watch);
	buf_fini(&m->node);
	buf_fini(&m->agents);
	buf_fini(&m->http);
	buf_fini(&m->next);
	m->watch = NULL;
}

/* Writes the first bound address, with the host name in place of a wildcard:
 * "SCHEME://0.0.0.0:7090 …" becomes "SCHEME://HOST:7090". */
static void put_advertised_address(struct buf *out, const char *scheme,
				   const char *bound)
{
	static const char *const wildcards[] = { "0.0.0.0:", "[::]:" };
	size_t len = strcspn(bound, " ");
	char host[65] = "localhost";

	buf_put_text(out, scheme);
	for (size_t i = 0; i < ARRAY_LEN(wildcards); i++) {
		size_t n = strlen(wildcards[i]);

		if (strncmp(bound, wildcards[i], n) != 0)
			continue;
		(void)gethostname(host, sizeof host - 1);
		buf_printf(out, "%s:", host);
		bound += n;
		len -= n;
	}
	buf_put(out, (struct bytes){ (const uint8_t *)bound, len });
}

static int find_addresses(struct member *m, const struct config *config,
			  const char *agents, const char *http)
{
	if (config->advertise_agents[0])
		buf_put_text(&m->agents, config->advertise_agents);
	else if (strncmp(agents, "tcp://", 6) == 0)
		put_advertised_address(&m->agents, "tcp://", agents + 6);
	else if (strncmp(agents, "tls://", 6) == 0)
		put_advertised_address(&m->agents, "tls://", agents + 6);
	else
		put_advertised_address(&m->agents, "", agents);
	if (config->advertise_http[0])
		buf_put_text(&m->http, config->advertise_http);
	else if (http[0])
		put_advertised_address(&m->http,
				       config->http.tls.cert[0] ? "https://"
								: "http://",
				       http);
	return buf_error(&m->agents) ? E_NOMEM : buf_error(&m->http);
}

int member_join(struct member *m, const struct source *source,
		const struct config *config, const char *coordinator,
		const char *agents, const char *http, struct loop *loop,
		struct buf *error)
{
	struct election_config own = { .version = TREATY_VERSION,
				       .coordinator = coordinator,
				       .lease_ms = config->lease_ms };
	struct store_group *group;
	int rc;

	if (source->kind == STORE_SQLITE)
		return OK;
	rc = find_addresses(m, config, agents, http);
	if (rc == OK)
		rc = source_group(source, &group, error);
	if (rc != OK)
		return rc;
	own.node = buf_text(&m->node);
	own.agents = buf_text(&m->agents);
	own.http = buf_text(&m->http);
	rc = election_new(&m->watch, source->mem, group, &own);
	if (rc == OK)
		rc = loop_join(loop, m->watch);
	if (rc != OK)
		buf_put_text(error, "cannot start the cluster thread");
	return rc;
}

uint64_t member_epoch(struct member *m)
{
	return m->watch ? election_epoch(m->watch) : 0;
}

void member_lead(struct member *m)
{
	if (m->watch)
		election_on_event(m->watch, LEASE_EV_LOADED);
}

static void transfer_leadership(struct member *m, struct loop *loop,
				struct bytes node)
{
	struct door_lead next = election_node_address(m->watch, node);
	int rc;

	election_on_event(m->watch, LEASE_EV_RELEASED);
	rc = election_transfer(m->watch, node);
	if (rc != OK)
		LOG_WARN(
			"cannot release leadership; another node takes over when the lease expires",
			LOG_S("code", err_name(rc)));
	else
		loop_part(loop, next.agents, next.http);
}

void member_leave(struct member *m)
{
	if (m->watch)
		election_leave(m->watch);
}

bool member_part(struct member *m, struct loop *loop, int rc)
{
	enum lease_state state;
	struct bytes node;
	bool was_leader;

	if (!m->watch)
		return false;
	state = watch_state(m->watch);
	if (state == LEASE_LEADER && rc == OK) {
		(void)loop_moves(loop, &node);
		transfer_leadership(m, loop, node);
		return true;
	}
	was_leader = state == LEASE_LEADER || state == LEASE_LOADING;
	if (was_leader && rc != OK)
		election_on_event(m->watch, LEASE_EV_LOST);
	if (rc == E_CORRUPT)
		election_report_lost_batches(m->watch);
	if (!was_leader)
		return false;
	if (rc == E_IO)
		return state == LEASE_LOADING ||
		       (state == LEASE_LEADER && loop_moves(loop, &node));
	/* This node was fenced, while leading or while loading. */
	return rc == E_STATE || rc == E_CONFLICT;
}
