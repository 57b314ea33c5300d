#include "brokers/redis/options.h"

#include "base/bytes.h"
#include "base/decimal.h"
#include "brokers/redis/tls.h"

#include <stdio.h>
#include <sys/un.h>

bool redis_address_set(struct redis_address *out, struct bytes host,
		       long long port)
{
	if (host.len >= sizeof out->host || port < 1 || port > 65535)
		return false;
	if (host.len > 0)
		memcpy(out->host, host.data, host.len);
	out->host[host.len] = '\0';
	out->port = (int)port;
	return true;
}

bool redis_address_read(struct redis_address *out, struct bytes text)
{
	const uint8_t *colon = memrchr(text.data, ':', text.len);
	struct bytes host = text;
	uint64_t port;

	if (!colon)
		return false;
	host.len = (size_t)(colon - text.data);
	if (!decimal_read(bytes_from(text, host.len + 1), UINT16_MAX, &port))
		return false;
	if (host.len > 2 && host.data[0] == '[' && colon[-1] == ']')
		host = (struct bytes){ host.data + 1, host.len - 2 };
	return redis_address_set(out, host, (long long)port) &&
	       !strpbrk(out->host, " \t/@[]");
}

bool redis_address_equal(const struct redis_address *a,
			 const struct redis_address *b)
{
	return a->port == b->port && strcmp(a->host, b->host) == 0;
}

void redis_address_print(const struct redis_address *a,
			 char out[REDIS_ADDRESS_SIZE])
{
	if (a->port == 0)
		(void)snprintf(out, REDIS_ADDRESS_SIZE, "%s", a->host);
	else
		(void)snprintf(out, REDIS_ADDRESS_SIZE,
			       strchr(a->host, ':') ? "[%s]:%d" : "%s:%d",
			       a->host, a->port);
}

static bool read_seeds(struct redis_options *o, const char *text)
{
	if (*text == '/') {
		o->n_seeds = 1;
		o->seeds[0].port = 0;
		(void)snprintf(o->seeds[0].host, sizeof o->seeds[0].host, "%s",
			       text);
		return strlen(text) <
		       sizeof((struct sockaddr_un){ 0 }).sun_path;
	}
	o->n_seeds = 0;
	do {
		struct redis_address *a = &o->seeds[o->n_seeds];
		size_t len;

		text += strspn(text, " \t");
		if (strncmp(text, "rediss://", 9) == 0) {
			o->tls = true;
			text += 9;
		} else if (strncmp(text, "redis://", 8) == 0) {
			text += 8;
		}
		len = strcspn(text, ",");
		if (o->n_seeds == REDIS_SEEDS_MAX ||
		    !redis_address_read(
			    a, (struct bytes){ (const uint8_t *)text, len }) ||
		    !a->host[0])
			return false;
		o->n_seeds++;
		text += len + (text[len] == ',');
	} while (*text);
	return true;
}

int redis_options_set_address(struct redis_options *o, const char *text,
			      struct buf *why)
{
	if (read_seeds(o, text))
		return OK;
	/* The text may contain a password. */
	if (strchr(text, '@'))
		buf_put_text(why, "the address must not contain a user or a "
				  "password; they have settings of their own");
	else
		buf_printf(
			why,
			"the address \"%.200s\" is not valid: it must be host:port, "
			"rediss://host:port, a comma-separated list of at "
			"most %d of those, or the path of a socket",
			text, REDIS_SEEDS_MAX);
	return E_INVALID;
}

int redis_options_set(struct redis_options *o, const char *name,
		      const char *value)
{
	const struct {
		const char *name, **value;
	} all[] = {
		{ "sentinel.master", &o->sentinel_master },
		{ "sentinel.user", &o->sentinel_login.user },
		{ "sentinel.password", &o->sentinel_login.password },
		{ "tls.ca_file", &o->tls_ca_file },
		{ "tls.cert_file", &o->tls_cert_file },
		{ "tls.key_file", &o->tls_key_file },
		{ "tls.server_name", &o->tls_server_name },
	};

	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		if (strcmp(all[i].name, name) != 0)
			continue;
		*all[i].value = *value ? value : NULL;
		o->tls = o->tls || strncmp(name, "tls.", 4) == 0;
		return OK;
	}
	return E_NOTFOUND;
}

static const char *find_contradiction(const struct redis_options *o)
{
	const struct redis_login *sentinel = &o->sentinel_login;

	if (o->login.user && !o->login.password)
		return "there is a user and no password";
	if (sentinel->user && !sentinel->password)
		return "there is a sentinel.user and no password for it";
	if (sentinel->password && !o->sentinel_master)
		return "there is a password for Sentinel and no sentinel.master";
	if (o->sentinel_master && strpbrk(o->sentinel_master, " \t"))
		return "sentinel.master must be one name";
	if (o->n_seeds > 1 && !o->sentinel_master && o->database != 0)
		return "several addresses without sentinel.master mean a "
		       "cluster, which has only database 0";
	if (!o->tls_cert_file != !o->tls_key_file)
		return "tls.cert_file and tls.key_file must be given together";
	if (o->tls && o->seeds[0].port == 0)
		return "Redis has no TLS on a Unix socket";
	return NULL;
}

int redis_options_check(const struct redis_options *o, struct buf *why)
{
	const char *contradiction = find_contradiction(o);
	struct redis_tls *tls = NULL;
	int rc;

	if (contradiction) {
		buf_put_text(why, contradiction);
		return E_INVALID;
	}
	rc = o->tls ? redis_tls_new(&tls, o, why) : OK;
	redis_tls_free(tls);
	return rc;
}
