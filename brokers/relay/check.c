#include "brokers/relay/check.h"

#include "base/sidecar/exporter.h"
#include "base/sidecar/secret.h"
#include "brokers/relay/broker.h"
#include "brokers/relay/config.h"

#include <treaty/treaty.h>

static void report_finding(struct findings *f, int line, const char *text,
			   bool warning)
{
	struct buf all;

	buf_init(&all, &mem_heap);
	if (line > 0)
		relay_config_where(f->config, line, &all);
	else
		buf_printf(&all, "%s: ", f->config->path);
	buf_put_text(&all, text);
	f->report(f->ctx, buf_text(&all), warning);
	buf_fini(&all);
}

void finding(struct findings *f, int line, const char *fmt, ...)
{
	struct buf text;
	va_list args;

	buf_init(&text, &mem_heap);
	va_start(args, fmt);
	buf_vprintf(&text, fmt, args);
	va_end(args);
	report_finding(f, line, buf_text(&text), false);
	buf_fini(&text);
	f->n++;
}

void finding_warn(struct findings *f, int line, const char *text)
{
	report_finding(f, line, text, true);
}

/* ---- without a broker ---- */

static bool has_control_character(const char *text)
{
	for (; *text; text++)
		if ((unsigned char)*text < ' ' || *text == 0x7f)
			return true;
	return false;
}

/* A list that is written as in another format offers names that nobody sends to. */
static void check_topics(struct findings *f, const struct cluster_config *c)
{
	for (size_t i = 0; i < c->n_topics; i++) {
		const char *topic = c->topics[i];

		if (has_control_character(topic))
			finding(f, c->line,
				"topics: a name has a control character");
		else if (strpbrk(topic, ",;\"'") || strcmp(topic, "*") == 0)
			finding(f, c->line,
				"topics: %s is taken as one name; list each name, separated by spaces, without commas or quotes",
				topic);
		else if (strncmp(topic, c->name, strlen(c->name)) == 0)
			finding(f, c->line,
				"topics: %s is a target; list the name without %s/",
				topic, c->name);
	}
}

void check_sections(struct findings *f)
{
	for (size_t i = 0; i < f->config->n_clusters; i++) {
		const struct cluster_config *c = &f->config->clusters[i];

		if (*c->address != '/' && strpbrk(c->address, ";\"'"))
			finding(f, c->line,
				"address = %s: separate several with commas, without quotes",
				c->address);
		check_topics(f, c);
		if (c->kind->lint)
			c->kind->lint(c, f);
	}
}

static void check_password(struct findings *f, const struct cluster_config *c)
{
	struct buf secret, why;

	buf_init(&secret, &mem_heap);
	buf_init(&why, &mem_heap);
	if (*c->password_file &&
	    secret_read_file(c->password_file, &secret, &why) != OK)
		finding(f, c->line, "%s", buf_text(&why));
	if (secret.data)
		explicit_bzero(secret.data, secret.len);
	buf_fini(&secret);
	buf_fini(&why);
}

/* An agent that offers nothing. Without threads it says no hello before a call. */
static struct treaty *open_agent(struct findings *f)
{
	struct treaty_options o;
	struct treaty *t = NULL;

	relay_config_options(f->config, &o);
	o.threads = 0;
	o.close_wait_ms = 0;
	if (treaty_open(&t, &o) == TREATY_OK)
		return t;
	finding(f, 0, "address, application or key_file: %s",
		treaty_last_error());
	return NULL;
}

static void check_globals(struct findings *f)
{
	const struct relay_config *c = f->config;
	struct treaty *t = NULL;
	struct buf why;

	if (strncmp(c->address, "seata://", 8) == 0)
		finding(f, 0,
			"address: a server of Seata's has no messages; name a treatyd");
	else
		t = open_agent(f);
	if (t)
		(void)treaty_close(t);
	buf_init(&why, &mem_heap);
	if (*c->metrics_listen && exporter_check(c->metrics_listen, &why) != OK)
		finding(f, 0, "%s", buf_text(&why));
	buf_fini(&why);
}

void check_offline(struct findings *f)
{
	check_globals(f);
	for (size_t i = 0; i < f->config->n_clusters; i++)
		check_password(f, &f->config->clusters[i]);
	check_sections(f);
}

/* ---- with the servers ---- */

static void probe_coordinator(struct findings *f)
{
	struct treaty *t = open_agent(f);
	uint64_t id;

	if (!t)
		return;
	if (treaty_id_next(t, &id) != TREATY_OK)
		finding(f, 0, "the coordinator at %s: %s", f->config->address,
			treaty_last_error());
	(void)treaty_close(t);
}

void check_online(struct findings *f)
{
	struct buf why;

	probe_coordinator(f);
	buf_init(&why, &mem_heap);
	for (size_t i = 0; i < f->config->n_clusters; i++) {
		const struct cluster_config *c = &f->config->clusters[i];

		buf_clear(&why);
		if (c->kind->probe(c, &why) != OK)
			finding(f, c->line, "[%s]: %s", c->name,
				buf_text(&why));
	}
	buf_fini(&why);
}
