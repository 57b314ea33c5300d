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
		return; /* it was never begun */
	watch_free(m->watch);
	buf_fini(&m->node);
	buf_fini(&m->agents);
	buf_fini(&m->http);
	buf_fini(&m->next);
	m->watch = NULL;
}

/* "SCHEME://0.0.0.0:7090 …" to "SCHEME://HOST:7090": an address by which others
 * reach us, as far as we can know it. */
static void advertise(struct buf *out, const char *scheme, const char *bound)
{
	static const char *const everywhere[] = { "0.0.0.0:", "[::]:" };
	size_t len = strcspn(bound, " ");
	char host[65] = "localhost";

	buf_put_text(out, scheme);
	for (size_t i = 0; i < ARRAY_LEN(everywhere); i++) {
		size_t n = strlen(everywhere[i]);

		if (strncmp(bound, everywhere[i], n) != 0)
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
		advertise(&m->agents, "tcp://", agents + 6);
	else if (strncmp(agents, "tls://", 6) == 0)
		advertise(&m->agents, "tls://", agents + 6);
	else
		advertise(&m->agents, "", agents);
	if (config->advertise_http[0])
		buf_put_text(&m->http, config->advertise_http);
	else if (http[0])
		advertise(&m->http,
			  config->http.tls.cert[0] ? "https://" : "http://",
			  http);
	return buf_error(&m->agents) ? E_NOMEM : buf_error(&m->http);
}

int member_join(struct member *m, const struct source *source,
		const struct config *config, const char *coordinator,
		const char *agents, const char *http, struct loop *loop,
		struct buf *error)
{
	struct watch_config own = { .version = TREATY_VERSION,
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
	rc = watch_new(&m->watch, source->mem, group, &own);
	if (rc == OK)
		rc = loop_join(loop, m->watch);
	if (rc != OK)
		buf_put_text(error, "cannot start the cluster thread");
	return rc;
}

uint64_t member_epoch(struct member *m)
{
	return m->watch ? watch_epoch(m->watch) : 0;
}

void member_lead(struct member *m)
{
	if (m->watch)
		election_on_event(m->watch, LEASE_EV_LOADED);
}

static void hand_over(struct member *m, struct loop *loop, struct bytes node)
{
	struct door_lead next = watch_address(m->watch, node);
	int rc;

	election_on_event(m->watch, LEASE_EV_GIVEN);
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
		watch_leave(m->watch);
}

bool member_part(struct member *m, struct loop *loop, int rc)
{
	enum lease_state state;
	struct bytes node;
	bool led;

	if (!m->watch)
		return false;
	state = watch_state(m->watch);
	if (state == LEASE_LEADER && rc == OK) {
		(void)loop_moves(loop, &node);
		hand_over(m, loop, node);
		return true;
	}
	led = state == LEASE_LEADER || state == LEASE_LOADING;
	if (led && rc != OK)
		election_on_event(m->watch, LEASE_EV_LOST);
	if (rc == E_CORRUPT)
		watch_warn(m->watch);
	if (!led)
		return false;
	if (rc == E_IO)
		return state == LEASE_LOADING ||
		       (state == LEASE_LEADER && loop_moves(loop, &node));
	/* Our turns are refused, or the epoch was over before it was loaded. */
	return rc == E_STATE || rc == E_CONFLICT;
}
