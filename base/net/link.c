#include "base/net/link.h"

#include "base/log.h"
#include "base/net/server_tls.h"

#include <arpa/inet.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <poll.h>
#include <pthread.h>
#include <sys/socket.h>
#include <sys/stat.h>

#define FROM_1_2 "NORMAL:-VERS-ALL:+VERS-TLS1.3:+VERS-TLS1.2"
#define ONLY_1_3 "NORMAL:-VERS-ALL:+VERS-TLS1.3"

/* For all calls on a tls_config.server. */
static pthread_mutex_t server_lock = PTHREAD_MUTEX_INITIALIZER;
/* For every trust_watch, and tls_config.references. */
static pthread_mutex_t watch_lock = PTHREAD_MUTEX_INITIALIZER;

/* Tracks a client's CA file, CA directory and CRL. */
struct trust_watch {
	struct tls_trust trust;
	struct stat tried[3];
	struct tls_config *latest; /* NULL until the first reload */
};

struct tls_config {
	gnutls_certificate_credentials_t credentials;
	gnutls_priority_t priority;
	struct server_tls *server; /* a listener's, in place of .credentials */
	enum tls_verify verify;
	const char *host;
	struct trust_watch *watch; /* or NULL */
	size_t references; /* to a reloaded one: from its watch and its links */
};

struct tls_link {
	gnutls_session_t session;
	struct server_tls *server;
	struct server_certs *certs;  /* borrowed from .server; or NULL */
	struct tls_config *reloaded; /* a counted reference; or NULL */
	int fd;
	bool established;
	gnutls_typed_vdata_st expected[2]; /* of the server's certificate */
	bool alerted;
	bool resend; /* GnuTLS holds a record that is not completely sent */
	struct buf early;
	size_t early_at;
};

/* ---- configurations ---- */

static struct tls_config *tls_config_new(const char *priority)
{
	struct tls_config *c = mem_alloc(&mem_heap, sizeof *c);

	if (c &&
	    gnutls_certificate_allocate_credentials(&c->credentials) == 0 &&
	    gnutls_priority_init(&c->priority, priority, NULL) == 0)
		return c;
	tls_config_free(c);
	return NULL;
}

static void destroy_config(struct tls_config *c)
{
	server_tls_free(c->server);
	if (c->credentials)
		gnutls_certificate_free_credentials(c->credentials);
	if (c->priority)
		gnutls_priority_deinit(c->priority);
	mem_free(&mem_heap, c);
}

static void release_reloaded(struct tls_config *c)
{
	if (c && --c->references == 0)
		destroy_config(c);
}

void tls_config_free(struct tls_config *c)
{
	if (!c)
		return;
	if (c->watch) {
		release_reloaded(c->watch->latest);
		mem_free(&mem_heap, c->watch);
	}
	destroy_config(c);
}

bool tls_config_is_listener(const struct tls_config *c)
{
	return c->server != NULL;
}

static bool load_identity(struct tls_config *c, const char *cert_file,
			  const char *key_file, struct buf *why)
{
	int rc = gnutls_certificate_set_x509_key_file(
		c->credentials, cert_file, key_file, GNUTLS_X509_FMT_PEM);

	if (rc < 0)
		buf_printf(why,
			   "cannot use the certificate %s with the key %s: %s",
			   cert_file, key_file, gnutls_strerror(rc));
	return rc >= 0;
}

int tls_config_for_listener(struct tls_config **out, const char *cert_file,
			    const char *key_file, struct buf *why)
{
	struct tls_config *c = tls_config_new(FROM_1_2);
	const struct server_tls_config files = { .cert = cert_file,
						 .key = key_file,
						 .for_proxy = true };
	int rc;

	if (!c)
		return E_NOMEM;
	rc = server_tls_new(&c->server, &mem_heap, &files, why);
	if (rc != OK) {
		tls_config_free(c);
		return rc;
	}
	*out = c;
	return OK;
}

/* `loaded` is GnuTLS's count or error. */
static bool check_loaded(int loaded, const char *source, struct buf *why)
{
	if (loaded <= 0)
		buf_printf(why, "cannot read certificates from %s: %s", source,
			   loaded < 0 ? gnutls_strerror(loaded)
				      : "it has none in PEM format");
	return loaded > 0;
}

static bool load_trust(gnutls_certificate_credentials_t to,
		       const struct tls_trust *t, struct buf *why)
{
	const gnutls_x509_crt_fmt_t pem = GNUTLS_X509_FMT_PEM;

	if (t->ca_file && !check_loaded(gnutls_certificate_set_x509_trust_file(
						to, t->ca_file, pem),
					t->ca_file, why))
		return false;
	if (t->ca_dir && !check_loaded(gnutls_certificate_set_x509_trust_dir(
					       to, t->ca_dir, pem),
				       t->ca_dir, why))
		return false;
	if (!t->ca_file && !t->ca_dir &&
	    !check_loaded(gnutls_certificate_set_x509_system_trust(to),
			  "the system's trust store", why))
		return false;
	return !t->crl_file ||
	       check_loaded(gnutls_certificate_set_x509_crl_file(
				    to, t->crl_file, pem),
			    t->crl_file, why);
}

/* A pipe or a removed file cannot be read again, so it prevents a reload. */
static bool trust_files_changed(struct trust_watch *w)
{
	const char *const paths[ARRAY_LEN(w->tried)] = { w->trust.ca_file,
							 w->trust.ca_dir,
							 w->trust.crl_file };
	struct stat now[ARRAY_LEN(w->tried)] = { 0 };
	bool changed = false;

	for (size_t i = 0; i < ARRAY_LEN(paths); i++) {
		const struct stat *old = &w->tried[i];

		if (paths[i] &&
		    (stat(paths[i], &now[i]) != 0 || S_ISFIFO(now[i].st_mode)))
			return false;
		changed |= old->st_ino != now[i].st_ino ||
			   old->st_size != now[i].st_size ||
			   old->st_ctim.tv_sec != now[i].st_ctim.tv_sec ||
			   old->st_ctim.tv_nsec != now[i].st_ctim.tv_nsec;
	}
	memcpy(w->tried, now, sizeof now);
	return changed;
}

static bool watch_trust(struct tls_config *c, const struct tls_trust *trust)
{
	c->watch = mem_alloc(&mem_heap, sizeof *c->watch);
	if (!c->watch)
		return false;
	c->watch->trust = *trust;
	c->watch->trust.reload = false;
	(void)trust_files_changed(c->watch);
	return true;
}

int tls_config_for_client(struct tls_config **out,
			  const struct tls_trust *trust, struct buf *why)
{
	struct tls_config *c =
		tls_config_new(trust->only_1_3 ? ONLY_1_3 : FROM_1_2);

	if (!c || (trust->reload && !watch_trust(c, trust))) {
		tls_config_free(c);
		return E_NOMEM;
	}
	c->verify = trust->verify;
	c->host = trust->host;
	if ((c->verify != TLS_VERIFY_NONE &&
	     !load_trust(c->credentials, trust, why)) ||
	    (trust->cert_file &&
	     !load_identity(c, trust->cert_file, trust->key_file, why))) {
		tls_config_free(c);
		return E_INVALID;
	}
	*out = c;
	return OK;
}

static void reload_trust(struct trust_watch *w)
{
	struct tls_config *fresh;
	struct buf why;

	buf_init(&why, &mem_heap);
	if (tls_config_for_client(&fresh, &w->trust, &why) == OK) {
		release_reloaded(w->latest);
		fresh->references = 1;
		w->latest = fresh;
	} else {
		LOG_ERROR(
			"TLS files not reloaded; the previous ones stay in use",
			LOG_S("error", buf_text(&why)));
	}
	buf_fini(&why);
}

/* NULL while the files from the start are in use. */
static struct tls_config *acquire_reloaded(struct trust_watch *w)
{
	struct tls_config *latest;

	(void)pthread_mutex_lock(&watch_lock);
	if (trust_files_changed(w))
		reload_trust(w);
	latest = w->latest;
	if (latest)
		latest->references++;
	(void)pthread_mutex_unlock(&watch_lock);
	return latest;
}

/* ---- connections ---- */

static ssize_t pull_ciphertext(gnutls_transport_ptr_t link, void *to, size_t n)
{
	struct tls_link *l = link;
	size_t left = l->early.len - l->early_at;

	if (left == 0)
		return recv(l->fd, to, n, 0);
	n = n < left ? n : left;
	memcpy(to, l->early.data + l->early_at, n);
	l->early_at += n;
	return (ssize_t)n;
}

static ssize_t push_ciphertext(gnutls_transport_ptr_t link, const giovec_t *iov,
			       int n)
{
	const struct tls_link *l = link;
	const struct msghdr message = { .msg_iov = (struct iovec *)iov,
					.msg_iovlen = (size_t)n };

	return sendmsg(l->fd, &message, MSG_NOSIGNAL);
}

static bool is_ip_address(const char *host)
{
	struct in6_addr address;

	return inet_pton(AF_INET, host, &address) == 1 ||
	       inet_pton(AF_INET6, host, &address) == 1;
}

static struct tls_link *start_session(int fd, unsigned role)
{
	struct tls_link *l = mem_alloc(&mem_heap, sizeof *l);

	if (!l)
		return NULL;
	if (gnutls_init(&l->session,
			role | GNUTLS_NONBLOCK | GNUTLS_NO_TICKETS) != 0) {
		mem_free(&mem_heap, l);
		return NULL;
	}
	l->fd = fd;
	buf_init(&l->early, &mem_heap);
	gnutls_transport_set_ptr(l->session, l);
	gnutls_transport_set_pull_function(l->session, pull_ciphertext);
	gnutls_transport_set_vec_push_function(l->session, push_ciphertext);
	/* The owner has a deadline. */
	gnutls_handshake_set_timeout(l->session, 0);
	return l;
}

/* The purpose keeps a client's certificate from the same CA from passing for a server's. */
static void verify_server(struct tls_link *l, const char *host)
{
	l->expected[0] = (gnutls_typed_vdata_st){
		GNUTLS_DT_KEY_PURPOSE_OID,
		(unsigned char *)GNUTLS_KP_TLS_WWW_SERVER, 0
	};
	l->expected[1] = (gnutls_typed_vdata_st){ GNUTLS_DT_DNS_HOSTNAME,
						  (unsigned char *)host, 0 };
	gnutls_session_set_verify_cert2(l->session, l->expected, host ? 2 : 1,
					0);
}

static bool configure_session(struct tls_link *l, const struct tls_config *c)
{
	static unsigned char name[] = "postgresql";
	const gnutls_datum_t alpn = { name, sizeof name - 1 };

	if (c->verify != TLS_VERIFY_NONE)
		verify_server(l, c->verify == TLS_VERIFY_HOST ? c->host : NULL);
	/* For libpq's sslnegotiation=direct. A client that offers none gets none. */
	if (c->server &&
	    gnutls_alpn_set_protocols(l->session, &alpn, 1, 0) != 0)
		return false;
	if (c->host && !is_ip_address(c->host) &&
	    gnutls_server_name_set(l->session, GNUTLS_NAME_DNS, c->host,
				   strlen(c->host)) != 0)
		return false;
	if (gnutls_priority_set(l->session, c->priority) != 0)
		return false;
	if (!c->server)
		return gnutls_credentials_set(l->session,
					      GNUTLS_CRD_CERTIFICATE,
					      c->credentials) == 0;
	l->server = c->server;
	(void)pthread_mutex_lock(&server_lock);
	l->certs = server_tls_begin(c->server, l->session);
	(void)pthread_mutex_unlock(&server_lock);
	return l->certs != NULL;
}

struct tls_link *tls_link_new(const struct tls_config *c, int fd,
			      struct bytes early)
{
	struct tls_link *l =
		start_session(fd, c->server ? GNUTLS_SERVER : GNUTLS_CLIENT);

	if (!l)
		return NULL;
	buf_put(&l->early, early);
	if (c->watch)
		l->reloaded = acquire_reloaded(c->watch);
	if (buf_error(&l->early) == OK &&
	    configure_session(l, l->reloaded ? l->reloaded : c))
		return l;
	tls_link_free(l);
	return NULL;
}

struct tls_link *tls_link_accept(int fd, const char *priorities)
{
	struct tls_link *l = start_session(fd, GNUTLS_SERVER);

	if (l && gnutls_priority_set_direct(l->session, priorities, NULL) == 0)
		return l;
	tls_link_free(l);
	return NULL;
}

void *tls_link_session(struct tls_link *l)
{
	return l->session;
}

void tls_link_free(struct tls_link *l)
{
	if (!l)
		return;
	if (l->established && !l->resend)
		(void)gnutls_bye(l->session, GNUTLS_SHUT_WR);
	gnutls_deinit(l->session);
	if (l->certs) {
		(void)pthread_mutex_lock(&server_lock);
		server_tls_end(l->server, l->certs);
		(void)pthread_mutex_unlock(&server_lock);
	}
	if (l->reloaded) {
		(void)pthread_mutex_lock(&watch_lock);
		release_reloaded(l->reloaded);
		(void)pthread_mutex_unlock(&watch_lock);
	}
	buf_fini(&l->early);
	mem_free(&mem_heap, l);
}

static void put_verify_error(struct tls_link *l, struct buf *why)
{
	gnutls_datum_t text;

	buf_put_text(why, "the server's certificate is not accepted");
	if (gnutls_certificate_verification_status_print(
		    gnutls_session_get_verify_cert_status(l->session),
		    GNUTLS_CRT_X509, &text, 0) != 0)
		return;
	buf_printf(why, ": %s", (const char *)text.data);
	gnutls_free(text.data);
}

static bool is_hang_up(ssize_t code)
{
	return code == GNUTLS_E_PREMATURE_TERMINATION ||
	       code == GNUTLS_E_PULL_ERROR || code == GNUTLS_E_PUSH_ERROR;
}

int tls_handshake(struct tls_link *l, short *events, struct buf *why)
{
	int rc = gnutls_handshake(l->session);

	l->established = rc == 0;
	if (rc == 0)
		return OK;
	if (!gnutls_error_is_fatal(rc)) {
		*events = gnutls_record_get_direction(l->session) ? POLLOUT
								  : POLLIN;
		return E_AGAIN;
	}
	l->alerted = rc == GNUTLS_E_FATAL_ALERT_RECEIVED;
	(void)gnutls_alert_send_appropriate(l->session, rc);
	if (rc == GNUTLS_E_CERTIFICATE_VERIFICATION_ERROR) {
		put_verify_error(l, why);
		return E_DENIED;
	}
	buf_printf(why, "the TLS handshake failed: %s",
		   tls_alert(l) ? tls_alert(l) : gnutls_strerror(rc));
	return is_hang_up(rc) ? E_CLOSED : E_IO;
}

const char *tls_alert(const struct tls_link *l)
{
	return l->alerted ? gnutls_alert_get_name(gnutls_alert_get(l->session))
			  : NULL;
}

static int transfer_result(struct tls_link *l, ssize_t result, size_t *n)
{
	if (result > 0) {
		*n = (size_t)result;
		return OK;
	}
	if (result == GNUTLS_E_AGAIN || result == GNUTLS_E_INTERRUPTED ||
	    result == GNUTLS_E_WARNING_ALERT_RECEIVED)
		return E_AGAIN;
	l->alerted = result == GNUTLS_E_FATAL_ALERT_RECEIVED;
	return result == 0 || is_hang_up(result) ? E_CLOSED : E_IO;
}

int tls_recv(struct tls_link *l, uint8_t *to, size_t room, size_t *n)
{
	return transfer_result(l, gnutls_record_recv(l->session, to, room), n);
}

int tls_send(struct tls_link *l, struct bytes data, size_t *n)
{
	int rc = transfer_result(
		l,
		l->resend ? gnutls_record_send(l->session, NULL, 0)
			  : gnutls_record_send(l->session, data.data, data.len),
		n);

	l->resend = rc != OK;
	return rc;
}

bool tls_pending(const struct tls_link *l)
{
	return l->early_at < l->early.len ||
	       gnutls_record_check_pending(l->session) > 0;
}
