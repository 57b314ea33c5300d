#include "brokers/consume/redis_trim.h"

#include "base/log.h"

#include <hiredis/hiredis.h>

/* The start of both scripts. */
#define FIND_GROUP                                                             \
	"local function map(t) local m = {} "                                  \
	"for i = 1, #t, 2 do m[t[i]] = t[i + 1] end return m end "             \
	"local k, g = KEYS[1] "                                                \
	"if redis.call('EXISTS', k) == 0 then return {0, 0, '', 0} end "       \
	"for _, x in ipairs(redis.call('XINFO', 'GROUPS', k)) do "             \
	"x = map(x) if x.name == ARGV[1] then g = x end end "                  \
	"if not g then return {0, 0, '', 0} end "                              \
	"local last, read = g['last-delivered-id'], g['entries-read'] "

/*
 * lost = entries ever added - entries the group has read - entries it can still
 * read. The last term is known without a scan in the two cases that matter: the
 * group is at the end, or every remaining entry is unread.
 *
 * It runs before every read, because later versions of Redis correct the counter when
 * a read skips entries. It avoids XINFO STREAM where it can: that copies the stream's
 * first and last entries, however large they are.
 *
 * The script then corrects the group's counter, so that one member reports a loss,
 * once. A counter that is too low after a failover would look like a loss; so until
 * one check has verified it on this server, a difference only counts if the last
 * delivered entry is gone.
 *
 * Returns {difference, 1 if the counter is verified, last delivered id, 1 if that entry
 * is gone}, or {-1} before Redis 7.0.
 */
static const char check_script[] = FIND_GROUP
	"local function none(from, to) "
	"return #redis.call('XRANGE', k, from, to, 'COUNT', 1) == 0 end "
	"local gone = none(last, last) and none('-', last) "
	"local lost, passed, known = 0, read, g.lag == 0 "
	"if gone or not read or (not known and none('(' .. last, '+')) then "
	"local s = map(redis.call('XINFO', 'STREAM', k)) "
	"if not s['entries-added'] then return {-1} end "
	"known = gone or last == s['last-generated-id'] "
	"if known then "
	"passed = s['entries-added'] - (gone and s.length or 0) "
	"if read and passed > read then lost = passed - read end end end "
	"if passed and passed ~= read then "
	"redis.call('XGROUP', 'SETID', k, ARGV[1], last, 'ENTRIESREAD', "
	"string.format('%d', passed)) end "
	"return {lost, known and 1 or 0, last, gone and 1 or 0}";

/*
 * Redis 7.0 passes a read to replicas and the AOF without the group's counter, so this
 * script rewrites the counter. It shares the read's pipeline: if it waited until the
 * entry is done, a restart or a close in between would leave the counter too low. A
 * member without a pending entry has read nothing, and writes nothing.
 */
static const char save_script[] = FIND_GROUP
	"if read and #redis.call('XPENDING', k, ARGV[1], '-', '+', 1, ARGV[2]) > 0 then "
	"redis.call('XGROUP', 'SETID', k, ARGV[1], last, 'ENTRIESREAD', "
	"string.format('%d', read)) end";

static void disable_detection(struct redis_trim *t,
			      const struct source_config *c,
			      const redisReply *r)
{
	t->unavailable = true;
	if (!t->warned)
		LOG_WARN("trimmed entries cannot be detected",
			 LOG_S("consumer", c->group),
			 LOG_S("stream", c->stream),
			 LOG_S("error", r->type == REDIS_REPLY_ERROR
						? r->str
						: "Redis is older than 7.0"));
	t->warned = true;
}

void redis_trim_queue_check(const struct redis_trim *t, struct redis_link *l,
			    const struct source_config *c)
{
	const char *const argv[] = { "EVAL",    check_script, "1",
				     c->stream, c->group,     NULL };

	if (!t->unavailable)
		redis_link_queue(l, argv);
}

bool redis_trim_read_check(struct redis_trim *t, struct redis_link *l,
			   const struct source_config *c)
{
	redisReply *r;

	if (t->unavailable)
		return true;
	r = redis_link_read_raw(l);
	if (!r)
		return false;
	t->calibrated = t->calibrated && !l->switched;
	l->switched = false;
	if (r->type != REDIS_REPLY_ARRAY || r->elements != 4) {
		disable_detection(t, c, r);
	} else {
		const long long lost = t->calibrated || r->element[3]->integer
					       ? r->element[0]->integer
					       : 0;

		t->calibrated = t->calibrated || r->element[1]->integer;
		if (lost > 0) {
			LOG_ERROR(
				"entries were trimmed before they were consumed",
				LOG_S("consumer", c->group),
				LOG_S("stream", c->stream),
				LOG_U("entries", (uint64_t)lost),
				LOG_S("last_delivered", r->element[2]->str));
			consumer_health_lost(c->health, (uint64_t)lost);
		}
	}
	freeReplyObject(r);
	return true;
}

void redis_trim_queue_save(struct redis_trim *t, struct redis_link *l,
			   const struct source_config *c)
{
	const char *const argv[] = { "EVAL",   save_script, "1", c->stream,
				     c->group, c->member,   NULL };

	t->saving = !t->unavailable;
	if (t->saving)
		redis_link_queue(l, argv);
}

bool redis_trim_read_save(struct redis_trim *t, struct redis_link *l,
			  const struct source_config *c)
{
	redisReply *r;

	if (!t->saving)
		return true;
	t->saving = false;
	r = redis_link_read_raw(l);
	if (!r)
		return false;
	if (r->type == REDIS_REPLY_ERROR)
		disable_detection(t, c, r);
	freeReplyObject(r);
	return true;
}
