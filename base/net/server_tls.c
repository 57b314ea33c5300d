#include "base/net/server_tls.h"

#include "base/log.h"
#include "base/os/clock.h"
#include "base/os/secret_access.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <gnutls/gnutls.h>
#include <gnutls/x509.h>

#define FILE_MAX (1 << 20)

struct server_certs {
	gnutls_certificate_credentials_t credentials;
	gnutls_certificate_request_t ask;
	size_t users;              /* connections, and server_tls.now */
	struct server_certs *next; /* on server_tls.retired */
};

/* What tells that a file was rewritten or replaced. */
struct file_version {
	ino_t inode;
	time_t changed_s;
	long changed_ns;
};

enum tls_file { FILE_CERT, FILE_KEY, FILE_CLIENT_CA, TLS_FILES };

struct server_tls {
	char setting[TLS_FILES][32]; /* the names, for errors */
	struct file_version tried[TLS_FILES];
	uint64_t checked_s;
	const struct mem *mem;
	struct server_tls_config config;
	struct server_certs *now;
	/* Nobody's any more; kept until the session that had them last is
	 * surely gone. */
	struct server_certs *retired;
};

static bool is_set(const char *text)
{
	return text && *text;
}

/* ---- files ---- */

static int cannot_read(struct buf *error, const char *what, const char *path)
{
	buf_printf(error, "%s %s: cannot be read: %s", what, path,
		   strerror(errno));
	return E_IO;
}

static int check_key_file(int fd, bool only_warn, const char *what,
			  const char *path, struct buf *error)
{
	struct stat st;

	if (fstat(fd, &st) != 0)
		return cannot_read(error, what, path);
	if (secret_access_of(fd, path, SECRET_GROUP_READS) == SECRET_PRIVATE)
		return OK;
	if (only_warn) {
		LOG_WARN(
			"other users could read or change the TLS key; check its owner, and chmod 600 it",
			LOG_S("path", path));
		return OK;
	}
	buf_printf(error,
		   "%s %s: other users could read or change "
		   "it (mode %04o); make root or treatyd's user its "
		   "owner, and run: chmod 600 %s",
		   what, path, (unsigned)st.st_mode & 07777u, path);
	return E_DENIED;
}

static int read_all(int fd, struct buf *out)
{
	uint8_t part[4096];
	ssize_t n;

	out->limit = FILE_MAX;
	while ((n = read(fd, part, sizeof part)) > 0)
		buf_put(out, (struct bytes){ part, (size_t)n });
	explicit_bzero(part, sizeof part);
	return n < 0 ? E_IO : buf_error(out);
}

static int read_pem(const struct server_tls *tls, enum tls_file file,
		    const char *path, struct buf *out, struct buf *error)
{
	const char *what = tls->setting[file];
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK), rc = OK;

	if (fd < 0)
		return cannot_read(error, what, path);
	if (file == FILE_KEY)
		rc = check_key_file(fd, tls->config.for_proxy, what, path,
				    error);
	if (rc == OK) {
		rc = read_all(fd, out);
		if (rc == E_LIMIT)
			buf_printf(
				error,
				"%s %s: a PEM file of more than 1 MiB is refused",
				what, path);
		else if (rc != OK)
			(void)cannot_read(error, what, path);
	}
	(void)close(fd);
	return rc == E_LIMIT ? E_INVALID : rc;
}

/* ---- certificates ---- */

/* The library's own answer and what is wrong with the file. */
static int report_tls_file_error(struct buf *error, const char *what,
				 const char *path, int code)
{
	buf_printf(error, "%s %s: %s", what, path, gnutls_strerror(code));
	return code == GNUTLS_E_MEMORY_ERROR ? E_NOMEM : E_INVALID;
}

static gnutls_datum_t datum(const struct buf *b)
{
	return (gnutls_datum_t){ b->data, (unsigned)b->len };
}

/* In the handshake: the certificate that the client has shown. */
static int verify_shown(gnutls_session_t session)
{
	gnutls_typed_vdata_st purpose = {
		.type = GNUTLS_DT_KEY_PURPOSE_OID,
		.data = (unsigned char *)GNUTLS_KP_TLS_WWW_CLIENT,
	};
	gnutls_datum_t text = { NULL, 0 };
	unsigned status = 0;
	int rc = gnutls_certificate_verify_peers(session, &purpose, 1, &status);

	if (rc == 0 && status == 0)
		return 0;
	if (rc == 0)
		(void)gnutls_certificate_verification_status_print(
			status, GNUTLS_CRT_X509, &text, 0);
	LOG_INFO("a client's certificate is refused",
		 LOG_S("why", text.data ? (const char *)text.data
					: gnutls_strerror(rc)));
	gnutls_free(text.data);
	return GNUTLS_E_CERTIFICATE_ERROR;
}

/* It is called without one, too. */
static int verify_if_shown(gnutls_session_t session)
{
	unsigned n = 0;

	if (!gnutls_certificate_get_peers(session, &n) || n == 0)
		return 0;
	return verify_shown(session);
}

static void certs_free(const struct mem *mem, struct server_certs *certs)
{
	gnutls_certificate_free_credentials(certs->credentials);
	mem_free(mem, certs);
}

static struct server_certs *certs_new(const struct mem *mem)
{
	struct server_certs *certs = mem_alloc(mem, sizeof *certs);

	if (!certs)
		return NULL;
	certs->users = 1;
	if (gnutls_certificate_allocate_credentials(&certs->credentials) == 0)
		return certs;
	mem_free(mem, certs);
	return NULL;
}

static int load_pair(struct server_certs *certs, const struct server_tls *tls,
		     struct buf *error)
{
	const struct server_tls_config *config = &tls->config;
	struct buf cert, key;
	gnutls_datum_t c, k;
	int rc;

	buf_init(&cert, tls->mem);
	buf_init(&key, tls->mem);
	rc = read_pem(tls, FILE_CERT, config->cert, &cert, error);
	if (rc == OK)
		rc = read_pem(tls, FILE_KEY, config->key, &key, error);
	c = datum(&cert);
	k = datum(&key);
	if (rc == OK) {
		int code = gnutls_certificate_set_x509_key_mem(
			certs->credentials, &c, &k, GNUTLS_X509_FMT_PEM);

		if (code < 0) {
			buf_printf(error, "%s, ", tls->setting[FILE_CERT]);
			rc = report_tls_file_error(error,
						   tls->setting[FILE_KEY],
						   config->cert, code);
		}
	}
	if (key.data)
		explicit_bzero(key.data, key.cap);
	buf_fini(&key);
	buf_fini(&cert);
	return rc;
}

static int load_client_ca(struct server_certs *certs,
			  const struct server_tls *tls, struct buf *error)
{
	const struct server_tls_config *config = &tls->config;
	struct buf text;
	gnutls_datum_t d;
	int rc, n = 0;

	if (!is_set(config->client_ca))
		return OK;
	buf_init(&text, tls->mem);
	rc = read_pem(tls, FILE_CLIENT_CA, config->client_ca, &text, error);
	d = datum(&text);
	if (rc == OK)
		n = gnutls_certificate_set_x509_trust_mem(
			certs->credentials, &d, GNUTLS_X509_FMT_PEM);
	buf_fini(&text);
	if (rc == OK && n < 0)
		return report_tls_file_error(error,
					     tls->setting[FILE_CLIENT_CA],
					     config->client_ca, n);
	if (rc == OK && n == 0) {
		buf_printf(error, "%s %s: contains no certificate",
			   tls->setting[FILE_CLIENT_CA], config->client_ca);
		return E_INVALID;
	}
	gnutls_certificate_set_verify_function(
		certs->credentials,
		config->client_required ? verify_shown : verify_if_shown);
	certs->ask = config->client_required ? GNUTLS_CERT_REQUIRE
					     : GNUTLS_CERT_REQUEST;
	return rc;
}

/* True if a file has changed since the last call. */
static bool note_file_versions(struct server_tls *tls)
{
	const char *const paths[TLS_FILES] = { tls->config.cert,
					       tls->config.key,
					       tls->config.client_ca };
	bool changed = false;

	for (size_t i = 0; i < TLS_FILES; i++) {
		struct file_version *v = &tls->tried[i];
		struct stat st;

		if (!is_set(paths[i]) || stat(paths[i], &st) != 0)
			continue;
		changed = changed || v->inode != st.st_ino ||
			  v->changed_s != st.st_ctim.tv_sec ||
			  v->changed_ns != st.st_ctim.tv_nsec;
		*v = (struct file_version){ st.st_ino, st.st_ctim.tv_sec,
					    st.st_ctim.tv_nsec };
	}
	return changed;
}

int server_tls_reload(struct server_tls *tls, struct buf *error)
{
	struct server_certs *certs = certs_new(tls->mem);
	int rc;

	if (!certs)
		return E_NOMEM;
	(void)note_file_versions(tls);
	rc = load_pair(certs, tls, error);
	if (rc == OK)
		rc = load_client_ca(certs, tls, error);
	if (rc != OK) {
		certs_free(tls->mem, certs);
		return rc;
	}
	server_tls_end(tls, tls->now);
	tls->now = certs;
	return OK;
}

int server_tls_new(struct server_tls **out, const struct mem *mem,
		   const struct server_tls_config *config, struct buf *error)
{
	static const char *const names[TLS_FILES] = { "cert", "key",
						      "client_ca" };
	struct server_tls *tls = mem_alloc(mem, sizeof *tls);
	int rc;

	if (!tls)
		return E_NOMEM;
	tls->mem = mem;
	tls->config = *config;
	for (size_t i = 0; i < TLS_FILES; i++)
		if (config->for_proxy)
			(void)snprintf(tls->setting[i], sizeof tls->setting[i],
				       "tls_%s_file", names[i]);
		else
			(void)snprintf(tls->setting[i], sizeof tls->setting[i],
				       "%s_tls_%s",
				       config->listener ? config->listener
							: "http",
				       names[i]);
	rc = server_tls_reload(tls, error);
	if (rc == OK)
		*out = tls;
	else
		mem_free(mem, tls);
	return rc;
}

static void free_retired(struct server_tls *tls)
{
	while (tls->retired) {
		struct server_certs *certs = tls->retired;

		tls->retired = certs->next;
		certs_free(tls->mem, certs);
	}
}

void server_tls_free(struct server_tls *tls)
{
	if (!tls)
		return;
	server_tls_end(tls, tls->now);
	free_retired(tls);
	mem_free(tls->mem, tls);
}

/* Checks once a second at most. Nobody sends SIGHUP when Kubernetes renews a secret. */
static void reload_if_changed(struct server_tls *tls)
{
	const uint64_t now_s = clock_ms() / 1000;
	struct buf error;

	if (now_s == tls->checked_s)
		return;
	tls->checked_s = now_s;
	if (!note_file_versions(tls))
		return;
	buf_init(&error, tls->mem);
	if (server_tls_reload(tls, &error) == OK)
		LOG_INFO("changed TLS files reloaded",
			 LOG_S("path", tls->config.cert));
	else
		LOG_ERROR(
			"TLS files not reloaded; the previous ones stay in use",
			LOG_S("error", buf_text(&error)));
	buf_fini(&error);
}

struct server_certs *server_tls_begin(struct server_tls *tls, void *session)
{
	struct server_certs *certs;

	reload_if_changed(tls);
	certs = tls->now;
	free_retired(tls);
	if (gnutls_credentials_set(session, GNUTLS_CRD_CERTIFICATE,
				   certs->credentials) < 0)
		return NULL;
	gnutls_certificate_server_set_request(session, certs->ask);
	certs->users++;
	return certs;
}

void server_tls_end(struct server_tls *tls, struct server_certs *certs)
{
	if (!certs || --certs->users > 0)
		return;
	certs->next = tls->retired;
	tls->retired = certs;
}
