#include "tc/door/http/server/capacity.h"

#include "base/log.h"
#include "tc/door/budget.h"
#include "tc/door/http/routes.h"

#include <sys/ioctl.h>
#include <sys/socket.h>

#define IDLE_MIN_MS 1000
#define DEFER_MS    1000

size_t capacity_limit(const struct http_door *d)
{
	return d->port->budget ? budget_http_limit(d->port->budget)
			       : d->connections_max;
}

size_t capacity_spare(const struct http_door *d)
{
	return d->port->budget ? d->port->budget->http_spare
			       : HTTP_SPARE_CONNECTIONS;
}

bool capacity_accepts(const struct http_door *d)
{
	return d->stats.connections_now < capacity_limit(d) + capacity_spare(d);
}

static bool is_over_limit(const struct http_door *d)
{
	return d->stats.connections_now - d->n_evicted > capacity_limit(d);
}

const char *capacity_remedy(const struct http_door *d)
{
	return capacity_limit(d) < d->connections_max
		       ? RAISE_OPEN_FILES
		       : "raise http_connections_max";
}

static void warn_of_limit(const struct http_door *d, uint64_t *quiet_until_ms,
			  const char *text)
{
	if (http_warning_is_due(d, quiet_until_ms))
		LOG_WARN(text, LOG_U("limit", capacity_limit(d)),
			 LOG_U("in_progress", d->busy),
			 LOG_S("remedy", capacity_remedy(d)));
}

void capacity_mark_idle(struct http_door *d, struct conn *c)
{
	if (c->evicted)
		return;
	c->idle_since_ms = http_now_ms(d);
	list_remove(&c->evictable);
	list_append(&d->evictable, &c->evictable);
}

static void mark_evicted(struct http_door *d, struct conn *c)
{
	REQUIRE(!c->evicted);
	list_remove(&c->evictable);
	c->evicted = true;
	d->n_evicted++;
	d->stats.evicted++;
}

static struct conn *longest_idle(const struct http_door *d)
{
	return CONTAINER_OF(d->evictable.next, struct conn, evictable);
}

uint64_t capacity_deadline(const struct http_door *d)
{
	if (!is_over_limit(d) || list_empty(&d->evictable))
		return UINT64_MAX;
	return longest_idle(d)->idle_since_ms + IDLE_MIN_MS;
}

void capacity_evict(struct http_door *d)
{
	if (!is_over_limit(d))
		return;
	warn_of_limit(
		d, &d->quiet_until_ms.evicted,
		"http_connections_max is reached; idle connections are closed");
	while (capacity_deadline(d) <= http_now_ms(d)) {
		struct conn *c = longest_idle(d);
		int unread = 0;

		/* A request has arrived, and the library has not read it yet. */
		if (ioctl(c->fd, FIONREAD, &unread) == 0 && unread > 0) {
			capacity_mark_idle(d, c);
			continue;
		}
		mark_evicted(d, c);
		(void)shutdown(c->fd, SHUT_RDWR);
	}
}

bool capacity_closes_after(struct call *call)
{
	struct conn *c = call->conn;

	if (!c || c->evicted || call->answer.stream ||
	    !is_over_limit(call->door))
		return false;
	mark_evicted(call->door, c);
	return true;
}

bool capacity_has_room(const struct call *call)
{
	const struct http_door *d = call->door;
	const struct http_route *route = call->http.route;
	const struct list *first = list_first(&d->deferred);

	if (route->action != ACTION_SERVE && route->serve != http_seata_watch)
		return true;
	if (route->serve == http_commit || route->serve == http_rollback)
		return d->busy < capacity_limit(d) + capacity_spare(d) / 2;
	return d->busy < capacity_limit(d) && (!first || first == &call->on);
}

bool capacity_defers(struct call *call)
{
	struct http_door *d = call->door;

	if (http_now_ms(d) < d->refuses_until_ms)
		return false;
	call->due_ms = http_now_ms(d) + DEFER_MS;
	list_append(&d->deferred, &call->on);
	if (call->conn)
		list_remove(&call->conn->on);
	call->suspended = true;
	MHD_suspend_connection(call->connection);
	return true;
}

void capacity_refuse(struct call *call)
{
	struct http_door *d = call->door;

	call->state = CALL_REFUSED;
	d->refuses_until_ms = http_now_ms(d) + DEFER_MS;
	d->stats.overloaded++;
	warn_of_limit(
		d, &d->quiet_until_ms.overloaded,
		"http_connections_max is reached and no connection is idle; services' requests are refused");
	http_problem(
		&call->answer, PROBLEM_LIMIT,
		"all %zu HTTP connections of the coordinator are busy, so the request was not applied; retry, or %s",
		capacity_limit(d), capacity_remedy(d));
	call->answer.retry_after_s = 1;
}
