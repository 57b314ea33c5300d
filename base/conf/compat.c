#include "base/conf/compat.h"

#include "base/log.h"

#include <stdlib.h>
#include <strings.h>

#define URL_SEPARATORS ", \t\r\n"

/* The first level of each behaviour. A test compares this with the upgrade page. */
static const enum compat since[BEHAVIOURS] = {
	[REFUSES_UNBOUND_WRITES] = COMPAT_0_9,
	[WAITS_FOR_KEYS] = COMPAT_0_9,
	[RELIES_ON_DETECTOR] = COMPAT_0_9,
	[KEEPS_ROW_LOCKS] = COMPAT_0_9,
	[INHERITS_WAITING_READS] = COMPAT_0_9,
	[ACCEPTS_LOCAL_STORE] = COMPAT_0_9,
	[RUNS_TRIES_OUTSIDE] = COMPAT_0_9,
	[OUTSIDE_RESPECTS_LOCKS] = COMPAT_0_9,
	[CONFLICTS_BEHIND_WAITING_DDL] = COMPAT_0_8,
	[ASKS_FOR_RECEIPTS] = COMPAT_0_7,
	[KEEPS_XA_SETTINGS] = COMPAT_0_7,
	[REFUSES_SECOND_XA_BRANCH] = COMPAT_0_7,
	[CLOSES_OPEN_XA_BRANCH] = COMPAT_0_7,
	[FREES_DETACHED_XA_CONNECTION] = COMPAT_0_7,
	[LEAVES_FORGOTTEN_XA_BRANCH] = COMPAT_0_7,
	[SPARES_OTHER_WRITERS] = COMPAT_0_6,
	[HANGS_ON_EARLY_COMPLETION] = COMPAT_0_5,
	[AWAITS_RESOLUTION] = COMPAT_0_5,
	[REVOKES_DEFAULT_PRIVILEGES] = COMPAT_0_5,
	[STOPS_ON_READ_ONLY_SERVERS] = COMPAT_0_5,
	[BOUNDS_WAIT_WITH_LOCKS] = COMPAT_0_5,
	[KEEPS_ID_COUNTERS] = COMPAT_0_5,
	[BOUNDS_WAIT_FOR_REPEATS] = COMPAT_0_5,
	[COMPARES_SAGA_STARTS] = COMPAT_0_4,
};

bool compat_has(enum compat level, enum behaviour behaviour)
{
	/* Without a row, every level would have it. */
	REQUIRE(behaviour < BEHAVIOURS && since[behaviour] > COMPAT_0_3);
	return level >= since[behaviour];
}

bool compat_has_all(enum compat level)
{
	return level >= compat_parse(bytes_of(COMPAT_NEWEST_NAME));
}

enum compat compat_parse(struct bytes value)
{
	static const char *const names[] = {
		[COMPAT_0_3] = "0.3", [COMPAT_0_4] = "0.4",
		[COMPAT_0_5] = "0.5", [COMPAT_0_6] = "0.6",
		[COMPAT_0_7] = "0.7", [COMPAT_0_8] = "0.8",
		[COMPAT_0_9] = "0.9"
	};

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (bytes_equal(value, bytes_of(names[i])))
			return (enum compat)i;
	return COMPAT_0_5;
}

static const char *nonempty_variable(const char *name)
{
	const char *value = getenv(name);

	return value && *value ? value : NULL;
}

static bool cut_suffix(struct bytes *text, const char *suffix)
{
	const size_t len = strlen(suffix);

	if (text->len < len ||
	    memcmp(text->data + text->len - len, suffix, len) != 0)
		return false;
	text->len -= len;
	return true;
}

/* Takes the next URL off a list, without a final slash or a default port. */
static struct bytes take_url(const char **list)
{
	const char *start = *list;
	struct bytes url = { (const uint8_t *)start,
			     strcspn(start, URL_SEPARATORS) };

	*list += url.len + strspn(start + url.len, URL_SEPARATORS);
	while (cut_suffix(&url, "/"))
		;
	(void)cut_suffix(&url,
			 strncasecmp(start, "https:", 6) == 0 ? ":443" : ":80");
	return url;
}

static bool lists_all_urls(const char *list, const char *wanted)
{
	for (wanted += strspn(wanted, URL_SEPARATORS); *wanted;) {
		const struct bytes url = take_url(&wanted);
		bool found = false;

		for (const char *rest = list; *rest && !found;) {
			const struct bytes other = take_url(&rest);

			found = other.len == url.len &&
				strncasecmp((const char *)other.data,
					    (const char *)url.data,
					    url.len) == 0;
		}
		if (!found)
			return false;
	}
	return true;
}

static bool is_level_implied;

void compat_imply_level(void)
{
	is_level_implied = true;
}

struct compat_environment compat_read_environment(void)
{
	const char *named = nonempty_variable("TREATY_COMPAT");
	const char *server = nonempty_variable("TREATY_SERVER");
	const char *url = nonempty_variable("TREATY_COORDINATOR_URL");
	struct compat_environment e = { .url = server,
					.url_variable = "TREATY_SERVER",
					.level = COMPAT_0_5 };

	e.urls_differ =
		url && server &&
		!(lists_all_urls(url, server) && lists_all_urls(server, url));
	if (!server || (url && !e.urls_differ)) {
		e.url = url;
		e.url_variable = "TREATY_COORDINATOR_URL";
	}
	if (named && !compat_ignored_value()) {
		e.level = compat_parse(bytes_of(named));
		e.source = COMPAT_BY_VARIABLE;
	} else if (is_level_implied || (url && !e.urls_differ)) {
		e.level = compat_strict();
		e.source = COMPAT_BY_URL;
	}
	return e;
}

enum compat compat_from_env(void)
{
	return compat_read_environment().level;
}

enum compat compat_strict(void)
{
	return COMPAT_0_9;
}

const char *compat_ignored_value(void)
{
	const char *value = getenv("TREATY_COMPAT");

	if (!value || !*value || strcmp(value, "0.5") == 0)
		return NULL;
	return compat_parse(bytes_of(value)) == COMPAT_0_5 ? value : NULL;
}

void compat_log_ignored(void)
{
	const char *value = compat_ignored_value();

	if (value)
		LOG_WARN(COMPAT_IGNORED, LOG_S("value", value));
	if (compat_read_environment().urls_differ)
		LOG_WARN(COMPAT_URLS_DIFFER,
			 LOG_S("variable", "TREATY_COORDINATOR_URL"));
}
