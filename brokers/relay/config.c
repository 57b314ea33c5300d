#include "brokers/relay/config.h"

#include "base/conf/conf_line.h"
#include "base/hash.h"
#include "base/os/conf_file.h"
#include "base/sidecar/address.h"
#include "brokers/relay/broker.h"
#include "brokers/relay/setting.h"

#include <ctype.h>

#define CLUSTERS_MAX   64
#define PROPERTIES_MAX 64
#define TOPICS_MAX     4000 /* an agent offers no more */
#define TARGET_MAX     123  /* so does a consumer's name */

struct state {
	struct relay_config *c;
	struct cluster_config *cluster; /* NULL: at the head of the file */
	struct buf *why;
	const char *name; /* of the last setting, or NULL */
	int line;
	bool goes_on;  /* with the setting before it */
	uint64_t seen; /* settings of this section, a bit for each */
	int rc;
};

void relay_config_where(const struct relay_config *c, int line, struct buf *why)
{
	buf_clear(why);
	buf_printf(why, "%s:%d: ", c->path, line);
}

/* The first thing that is wrong is the one that is told. */
static int config_error(struct state *st, const char *fmt, ...)
	PRINTF_LIKE(2, 3);
static int config_error(struct state *st, const char *fmt, ...)
{
	va_list args;

	if (st->rc != OK)
		return st->rc;
	relay_config_where(st->c, st->line, st->why);
	va_start(args, fmt);
	buf_vprintf(st->why, fmt, args);
	va_end(args);
	return st->rc = E_INVALID;
}

static int set_defaults(struct state *st, void *config,
			const struct relay_setting *all, size_t n,
			const char *scheme)
{
	int rc = OK;

	for (size_t i = 0; i < n && rc == OK; i++) {
		const struct relay_setting *r = &all[i];

		if (relay_setting_applies(r, scheme))
			rc = setting_parse(config, &st->c->arena, &r->s,
					   r->value ? r->value : "", st->why);
	}
	return rc;
}

/* ---- sections ---- */

/* What must be given is. */
static void end_section(struct state *st)
{
	for (size_t i = 0; st->cluster && i < n_cluster_settings; i++) {
		if (cluster_settings[i].value || (st->seen & 1ull << i))
			continue;
		if (cluster_settings[i].s.type == SET_WORDS)
			continue; /* split_topics() knows if any are needed */
		st->line = st->cluster->line;
		(void)config_error(
			st, "[%s] has no %s; add: %s = …", st->cluster->name,
			cluster_settings[i].s.name, cluster_settings[i].s.name);
	}
	st->seen = 0;
}

static bool good_name(const char *name)
{
	size_t n = strspn(name, "abcdefghijklmnopqrstuvwxyz"
				"ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._");

	return n > 0 && n <= 64 && name[n] == '\0';
}

static void begin_section(struct state *st, char *text)
{
	char *end = strchr(text, ']'), *slashes;
	const struct broker_kind *kind = NULL;
	struct relay_config *c = st->c;

	end_section(st);
	if (!end) {
		(void)config_error(st, "the ] of [section] is missing");
		return;
	}
	*end = '\0';
	slashes = strstr(text, "://");
	if (slashes)
		kind = broker_kind_find((struct bytes){
			(uint8_t *)text, (size_t)(slashes - text) });
	if (!kind || !good_name(slashes + 3)) {
		(void)config_error(
			st,
			"[%s]: a section is a cluster, e.g. [redis://cache] or [kafka://prod]; its name has letters, digits and -._",
			text);
		return;
	}
	for (size_t i = 0; i < c->n_clusters; i++)
		if (strcmp(c->clusters[i].name, text) == 0)
			(void)config_error(st, "[%s] is in line %d already",
					   text, c->clusters[i].line);
	if (c->n_clusters == CLUSTERS_MAX)
		(void)config_error(st, "more than %d sections", CLUSTERS_MAX);
	if (st->rc != OK)
		return;
	st->cluster = &c->clusters[c->n_clusters++];
	st->cluster->name = arena_text(&c->arena, bytes_of(text));
	st->cluster->kind = kind;
	st->cluster->line = st->line;
	st->cluster->properties =
		arena_array(&c->arena, PROPERTIES_MAX, sizeof(struct property));
	if (!st->cluster->name || !st->cluster->properties)
		st->rc = E_NOMEM;
	else
		st->rc = set_defaults(st, st->cluster, cluster_settings,
				      n_cluster_settings, kind->scheme);
}

/* ---- settings ---- */

static int add_property(struct state *st, const char *name, const char *value)
{
	struct cluster_config *k = st->cluster;
	struct property *p = &k->properties[k->n_properties];

	if (k->n_properties == PROPERTIES_MAX)
		return config_error(st, "more than %d properties",
				    PROPERTIES_MAX);
	p->name = arena_text(&st->c->arena, bytes_of(name));
	p->value = value;
	p->line = st->line;
	k->n_properties++;
	return p->name ? OK : E_NOMEM;
}

static bool is_address(const char *text)
{
	struct address address;

	return address_read(&address, &text) && *text == '\0';
}

static int apply_setting(struct state *st, const char *name, const char *value)
{
	const struct relay_setting *all =
		st->cluster ? cluster_settings : head_settings;
	size_t n = st->cluster ? n_cluster_settings : n_head_settings;
	const struct relay_setting *r = relay_setting_find(all, n, name);
	void *base = st->cluster ? (void *)st->cluster : st->c;
	const char *scheme = st->cluster ? st->cluster->kind->scheme : "";
	struct buf why;
	uint64_t bit;
	int rc;

	if (!r && st->cluster && strchr(name, '.') && !st->goes_on)
		return add_property(st, name, value);
	if (!r || !relay_setting_applies(r, scheme))
		return config_error(
			st,
			"unknown setting %s %s%s; see treaty-relay --print-config",
			name,
			st->cluster ? "in " : "before the first [section]",
			st->cluster ? st->cluster->name : "");
	bit = 1ull << (r - all);
	if (r->s.type != SET_WORDS && (st->goes_on || (st->seen & bit)))
		return config_error(
			st, "%s is given twice, or a line begins with a blank",
			name);
	if (strcmp(name, "metrics_listen") == 0 && *value && !is_address(value))
		return config_error(st, "%s = %s: must be host:port", name,
				    value);
	/* Other errors would print the address, and the password with it. */
	if (st->cluster && strcmp(name, "address") == 0 && *value != '/' &&
	    strchr(value, '@'))
		return config_error(
			st,
			"address must be host:port; user and password_file have settings of their own");
	buf_init(&why, &mem_heap);
	rc = st->seen & bit
		     ? setting_add(base, &st->c->arena, &r->s, value)
		     : setting_parse(base, &st->c->arena, &r->s, value, &why);
	st->seen |= bit;
	if (rc == E_INVALID)
		(void)config_error(st, "%s", buf_text(&why));
	buf_fini(&why);
	return rc;
}

/* ---- lines ---- */

static int read_line(void *ctx, char *text, bool indented)
{
	struct state *st = ctx;
	const char *equals = strchr(text, '='), *why = NULL, *kept;
	struct bytes name;
	struct buf value;

	if (*text == '[') {
		begin_section(st, text + 1);
		return st->rc;
	}
	text += strspn(text, " \t\r\n\f\v"); /* a form feed is blank here */
	if (*text == '\0' || *text == '#' || *text == ';')
		return OK;
	name = (struct bytes){ (const uint8_t *)text, strcspn(text, "=:") };
	buf_init(&value, &st->c->arena.as_mem);
	if (conf_value(&value, equals ? equals + 1 : text, &why) != OK)
		return config_error(st, "%s", why);
	st->goes_on = indented && !equals;
	if (!st->goes_on || !st->name) {
		if (text[name.len] == '\0')
			return config_error(
				st, "neither a comment nor name = value");
		while (name.len > 0 && isspace(name.data[name.len - 1]))
			name.len--;
		st->name = arena_text(&st->c->arena, name);
	}
	kept = buf_text(&value);
	return st->name && buf_error(&value) == OK
		       ? apply_setting(st, st->name, kept)
		       : E_NOMEM;
}

/* ---- the whole ---- */

static bool has_topic(const struct cluster_config *k, const char *topic)
{
	for (size_t i = 0; i < k->n_topics; i++)
		if (strcmp(k->topics[i], topic) == 0)
			return true;
	return false;
}

static int split_topics(struct state *st, struct cluster_config *k)
{
	char *rest = arena_text(&st->c->arena, bytes_of(k->words));

	k->topics = arena_array(&st->c->arena, TOPICS_MAX, sizeof *k->topics);
	if (!rest || !k->topics)
		return E_NOMEM;
	st->line = k->line;
	while (*(rest += strspn(rest, " \t")) != '\0') {
		char *topic = rest;

		rest += strcspn(rest, " \t");
		if (*rest != '\0')
			*rest++ = '\0';
		if (strlen(k->name) + 1 + strlen(topic) > TARGET_MAX)
			return config_error(
				st, "%s/%s is longer than %d characters",
				k->name, topic, TARGET_MAX);
		if (has_topic(k, topic))
			continue;
		if (k->n_topics == TOPICS_MAX)
			return config_error(st, "[%s] has more than %d topics",
					    k->name, TOPICS_MAX);
		k->topics[k->n_topics++] = topic;
	}
	if (k->n_topics > 0 || (k->barrier_tags && *k->barrier_tags))
		return OK;
	return config_error(st, "[%s] has no topics; add: topics = …", k->name);
}

static void check_clusters(struct state *st)
{
	struct relay_config *c = st->c;

	for (size_t i = 0; i < c->n_clusters && st->rc == OK; i++) {
		struct cluster_config *k = &c->clusters[i];
		struct buf why;
		int line = k->line;

		st->rc = split_topics(st, k);
		if (st->rc != OK)
			return;
		buf_init(&why, &mem_heap);
		if (k->kind->check(k, &line, &why) != OK) {
			st->line = line;
			(void)config_error(st, "%s", buf_text(&why));
		}
		buf_fini(&why);
	}
	if (st->rc == OK && c->n_clusters == 0)
		(void)config_error(
			st,
			"there is no cluster; add a section, e.g. [redis://cache] with address and topics");
}

static int read_file(struct state *st)
{
	const int rc =
		conf_file_read(st->c->path, &st->line, read_line, st, st->why);

	if (rc != OK)
		return rc;
	end_section(st);
	check_clusters(st);
	return st->rc;
}

int relay_config_load(struct relay_config **out, const char *path,
		      struct buf *why)
{
	struct relay_config *c = mem_alloc(&mem_heap, sizeof *c);
	struct state st = { .c = c, .why = why };
	int rc = E_NOMEM;

	if (!c)
		return E_NOMEM;
	arena_init(&c->arena, &mem_heap, 0);
	c->path = arena_text(&c->arena, bytes_of(path));
	c->clusters = arena_array(&c->arena, CLUSTERS_MAX, sizeof *c->clusters);
	if (c->path && c->clusters)
		rc = set_defaults(&st, c, head_settings, n_head_settings, "");
	if (rc == OK)
		rc = read_file(&st);
	if (rc == OK)
		*out = c;
	else
		relay_config_free(c);
	return rc;
}

void relay_config_free(struct relay_config *c)
{
	if (!c)
		return;
	arena_fini(&c->arena);
	mem_free(&mem_heap, c);
}

void relay_config_options(const struct relay_config *c,
			  struct treaty_options *o)
{
	treaty_options_init(o, sizeof *o);
	o->address = c->address;
	o->application = c->application;
	if (*c->key_file)
		o->key_file = c->key_file;
	o->tls_ca_file =
		*c->coordinator_ca_file ? c->coordinator_ca_file : NULL;
	o->tls_cert_file =
		*c->coordinator_cert_file ? c->coordinator_cert_file : NULL;
	o->tls_key_file =
		*c->coordinator_key_file ? c->coordinator_key_file : NULL;
}
