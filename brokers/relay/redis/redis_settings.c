#include "brokers/relay/redis/redis_settings.h"

#include "base/sidecar/secret.h"
#include "brokers/relay/config.h"

#define CONNECT_MS_MAX 3000

static int read_password(const char *path, struct buf *text,
			 struct redis_login *login, struct buf *why)
{
	int rc;

	if (!*path)
		return OK;
	buf_clear(text);
	rc = secret_read_file(path, text, why);
	login->password = buf_text(text);
	return rc == OK ? buf_error(text) : rc;
}

static int read_property(struct redis_settings *s,
			 const struct cluster_config *c,
			 const struct property *p, struct buf *why)
{
	if (strcmp(p->name, "sentinel.password_file") == 0)
		return read_password(p->value, &s->sentinel_password,
				     &s->options.sentinel_login, why);
	/* The relay's file holds no passwords. */
	if (strcmp(p->name, "sentinel.password") != 0 &&
	    redis_options_set(&s->options, p->name, p->value) == OK)
		return OK;
	buf_printf(why,
		   "unknown setting %s in %s; there are sentinel.master, "
		   "sentinel.user, sentinel.password_file, tls.ca_file, "
		   "tls.cert_file, tls.key_file and tls.server_name",
		   p->name, c->name);
	return E_INVALID;
}

int redis_settings_init(struct redis_settings *s,
			const struct cluster_config *c, int *line,
			struct buf *why)
{
	struct redis_options *o = &s->options;
	int rc;

	*o = (struct redis_options){
		.login.user = *c->user ? c->user : NULL,
		.database = (uint32_t)c->database,
		.wait_replicas = (uint32_t)c->wait_replicas,
		.connect_ms = c->timeout_ms < CONNECT_MS_MAX ? c->timeout_ms
							     : CONNECT_MS_MAX,
		.answer_ms = c->timeout_ms /
			     2, /* as inflight_set_deadline() divides it */
	};
	buf_init(&s->password, &mem_heap);
	buf_init(&s->sentinel_password, &mem_heap);
	for (size_t i = 0; i < c->n_properties; i++) {
		rc = read_property(s, c, &c->properties[i], why);
		if (rc != OK) {
			*line = c->properties[i].line;
			return rc;
		}
	}
	if (*c->user && !*c->password_file) {
		buf_printf(why, "[%s] has a user and no password_file",
			   c->name);
		return E_INVALID;
	}
	rc = redis_options_set_address(o, c->address, why);
	if (rc == OK)
		rc = read_password(c->password_file, &s->password, &o->login,
				   why);
	return rc == OK ? redis_options_check(o, why) : rc;
}

static void wipe(struct buf *secret)
{
	if (secret->data)
		explicit_bzero(secret->data, secret->len);
	buf_fini(secret);
}

void redis_settings_fini(struct redis_settings *s)
{
	wipe(&s->password);
	wipe(&s->sentinel_password);
}
