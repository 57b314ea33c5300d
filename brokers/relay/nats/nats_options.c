#include "brokers/relay/nats/nats_options.h"

#include "base/sidecar/address.h"
#include "base/sidecar/secret.h"
#include "brokers/relay/config.h"
#include "brokers/relay/nats/nats_storage.h"

#include <stdio.h>

#define CONNECT_MS  3000
#define WRITE_MS    5000
#define PING_MS     2000 /* two without an answer: the server is gone */
#define SERVERS_MAX 32

static bool check_option_status(struct buf *why, const char *what,
				const char *value, natsStatus s)
{
	const char *text = s == NATS_OK ? NULL : nats_GetLastError(NULL);

	if (s != NATS_OK)
		buf_printf(why, "%s = %s: libnats says: %s", what, value,
			   text && *text ? text : natsStatus_GetText(s));
	return s == NATS_OK;
}

/* host:port of each, perhaps with the scheme that NATS' own tools write. */
static int set_servers(natsOptions *o, const struct cluster_config *c,
		       struct buf *why)
{
	char urls[SERVERS_MAX][sizeof(struct address) + 16];
	const char *servers[SERVERS_MAX], *text = c->address;
	bool good = true, tls = false;
	struct address a;
	int n = 0;

	do {
		text += strspn(text, " \t");
		if (strncmp(text, "tls://", 6) == 0) {
			tls = true;
			text += 6;
		} else if (strncmp(text, "nats://", 7) == 0) {
			text += 7;
		}
		good = n < SERVERS_MAX && address_read(&a, &text);
		if (!good)
			break;
		(void)snprintf(urls[n], sizeof urls[n],
			       strchr(a.host, ':') ? "nats://[%s]:%d"
						   : "nats://%s:%d",
			       a.host, a.port);
		servers[n] = urls[n];
		n++;
	} while (*text);
	if (!good) {
		buf_printf(
			why,
			"address = %s: must be host:port, or tls://host:port, of at most %d servers, separated by commas; user and password_file have settings of their own",
			c->address, SERVERS_MAX);
		return E_INVALID;
	}
	good = check_option_status(why, "address", c->address,
				   natsOptions_SetServers(o, servers, n)) &&
	       (!tls || check_option_status(why, "address", c->address,
					    natsOptions_SetSecure(o, true)));
	return good ? OK : E_INVALID;
}

/* Any of them means that nothing is sent without TLS. */
static int set_tls(natsOptions *o, const struct cluster_config *c, int *line,
		   struct buf *why)
{
	const char *cert = NULL, *key = NULL;
	bool good = true;

	for (size_t i = 0; i < c->n_properties && good; i++) {
		const struct property *p = &c->properties[i];

		*line = p->line;
		if (strcmp(p->name, "tls.ca_file") == 0) {
			good = check_option_status(
				why, p->name, p->value,
				natsOptions_LoadCATrustedCertificates(
					o, p->value));
		} else if (strcmp(p->name, "tls.cert_file") == 0) {
			cert = p->value;
		} else if (strcmp(p->name, "tls.key_file") == 0) {
			key = p->value;
		} else {
			buf_printf(
				why,
				"unknown setting %s in %s; there are tls.ca_file, tls.cert_file and tls.key_file",
				p->name, c->name);
			good = false;
		}
	}
	if (good && !cert != !key) {
		buf_printf(
			why,
			"[%s] has one of tls.cert_file and tls.key_file without the other",
			c->name);
		good = false;
	}
	if (good && cert)
		good = check_option_status(
			why, "tls.cert_file", cert,
			natsOptions_LoadCertificatesChain(o, cert, key));
	if (good && c->n_properties > 0)
		good = check_option_status(why, "address", c->address,
					   natsOptions_SetSecure(o, true));
	return good ? OK : E_INVALID;
}

/* Tokens with dots between them. What begins with $ is the server's own. */
static bool is_subject(const char *text)
{
	size_t len = strlen(text);

	for (size_t i = 0; i < len; i++)
		if ((unsigned char)text[i] <= ' ' || text[i] == 127)
			return false;
	return !strpbrk(text, "*>") && !strstr(text, "..") && text[0] != '.' &&
	       text[0] != '$' && text[len - 1] != '.';
}

int nats_options_set(natsOptions *o, const struct cluster_config *c, int *line,
		     struct buf *why)
{
	int rc;

	*line = c->line;
	for (size_t i = 0; i < c->n_topics; i++)
		if (!is_subject(c->topics[i])) {
			buf_printf(
				why,
				"topics: %s is no subject to send to; it has words with single dots between them, no * or >, and no $ in front",
				c->topics[i]);
			return E_INVALID;
		}
	if (*c->user && !*c->password_file) {
		buf_printf(why, "[%s] has a user and no password_file",
			   c->name);
		return E_INVALID;
	}
	rc = set_tls(o, c, line, why);
	if (rc != OK)
		return rc;
	*line = c->line;
	(void)natsOptions_SetName(o, "treaty-relay");
	(void)natsOptions_SetAllowReconnect(o, false);
	(void)natsOptions_SetTimeout(o, CONNECT_MS);
	(void)natsOptions_SetWriteDeadline(o, WRITE_MS);
	(void)natsOptions_SetPingInterval(o, PING_MS);
	return set_servers(o, c, why);
}

int nats_options_password(natsOptions *o, const struct cluster_config *c,
			  struct buf *why)
{
	struct buf secret;
	natsStatus s;
	int rc;

	buf_init(&secret, &mem_heap);
	rc = secret_read_file(c->password_file, &secret, why);
	if (rc == OK) {
		const char *text = buf_text(&secret);

		if (*c->user)
			s = natsOptions_SetUserInfo(o, c->user, text);
		else if (strstr(text, "BEGIN NATS USER JWT"))
			s = natsOptions_SetUserCredentialsFromFiles(
				o, c->password_file, NULL);
		else
			s = natsOptions_SetToken(o, text);
		if (!check_option_status(why, "password_file", c->password_file,
					 s))
			rc = E_INVALID;
	}
	if (secret.data)
		explicit_bzero(secret.data, secret.len);
	buf_fini(&secret);
	return rc;
}

/* ---- checks ---- */

/* The library reads a credentials file only when a server asks for a signature. */
void nats_lint(const struct cluster_config *c, struct findings *f)
{
	FILE *file = *c->password_file ? fopen(c->password_file, "re") : NULL;
	bool jwt = false, seed = false;
	char line[256];

	if (!file)
		return;
	while (fgets(line, sizeof line, file)) {
		jwt = jwt || strstr(line, "BEGIN NATS USER JWT");
		seed = seed || strstr(line, "BEGIN USER NKEY SEED");
	}
	explicit_bzero(line, sizeof line);
	(void)fclose(file);
	if (jwt != seed)
		finding(f, c->line,
			"password_file %s: a credentials file needs both the user's JWT and its seed",
			c->password_file);
	else if (jwt && *c->user)
		finding(f, c->line,
			"password_file %s is a credentials file; remove the setting user",
			c->password_file);
}

static int probe_subject(natsConnection *nats, const struct cluster_config *c,
			 const char *subject, struct buf *why)
{
	const enum nats_storage storage =
		nats_storage_find(nats, subject, CONNECT_MS);

	if (storage == NATS_STORAGE_NO_JETSTREAM)
		buf_put_text(why, "JetStream does not answer; enable it");
	else if (storage == NATS_STORAGE_NO_STREAM)
		buf_printf(why, "no JetStream stream has the subject %s",
			   subject);
	else if (storage != NATS_STORAGE_FILE && !c->weak_durability)
		buf_printf(why, "events for %s would be held: %s", subject,
			   nats_storage_problem(storage));
	else /* Each further subject would wait for its timeout too. */
		return storage == NATS_STORAGE_UNKNOWN ? E_DENIED : OK;
	return E_NOTFOUND;
}

int nats_probe(const struct cluster_config *c, struct buf *why)
{
	natsConnection *nats = NULL;
	natsOptions *o = NULL;
	int line, rc = E_NOMEM;

	if (natsOptions_Create(&o) == NATS_OK)
		rc = nats_options_set(o, c, &line, why);
	if (rc == OK && *c->password_file)
		rc = nats_options_password(o, c, why);
	if (rc == OK && !check_option_status(why, "address", c->address,
					     natsConnection_Connect(&nats, o)))
		rc = E_IO;
	for (size_t i = 0; i < c->n_topics && rc == OK; i++)
		rc = probe_subject(nats, c, c->topics[i], why);
	natsConnection_Destroy(nats);
	natsOptions_Destroy(o);
	return rc == E_DENIED ? OK : rc;
}
