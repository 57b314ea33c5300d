#include "brokers/redis/tls.h"

#include <hiredis/hiredis.h>

#ifdef TREATY_REDIS_TLS

#include <hiredis/hiredis_ssl.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <stdio.h>

struct redis_tls {
	SSL_CTX *context;
	const char *server_name; /* NULL: the host that is connected to */
};

/* The setting whose file OpenSSL does not accept, or NULL. */
static const char *load_files(SSL_CTX *context, const struct redis_options *o,
			      const char **file)
{
	*file = o->tls_ca_file ? o->tls_ca_file : "(the system's)";
	if ((o->tls_ca_file
		     ? SSL_CTX_load_verify_locations(context, *file, NULL)
		     : SSL_CTX_set_default_verify_paths(context)) != 1)
		return "tls.ca_file";
	if (!o->tls_cert_file)
		return NULL;
	*file = o->tls_cert_file;
	if (SSL_CTX_use_certificate_chain_file(context, *file) != 1)
		return "tls.cert_file";
	*file = o->tls_key_file;
	if (SSL_CTX_use_PrivateKey_file(context, *file, SSL_FILETYPE_PEM) !=
		    1 ||
	    SSL_CTX_check_private_key(context) != 1)
		return "tls.key_file";
	return NULL;
}

int redis_tls_new(struct redis_tls **out, const struct redis_options *o,
		  struct buf *why)
{
	static char no_passphrase[] = "";
	struct redis_tls *tls = mem_alloc(&mem_heap, sizeof *tls);
	const char *setting, *file;
	char reason[256];

	if (tls)
		tls->context = SSL_CTX_new(TLS_client_method());
	if (!tls || !tls->context) {
		redis_tls_free(tls);
		return E_NOMEM;
	}
	tls->server_name = o->tls_server_name;
	(void)SSL_CTX_set_min_proto_version(tls->context, TLS1_2_VERSION);
	SSL_CTX_set_verify(tls->context, SSL_VERIFY_PEER, NULL);
	/* OpenSSL would otherwise prompt at the terminal. */
	SSL_CTX_set_default_passwd_cb_userdata(tls->context, no_passphrase);
	ERR_clear_error();
	setting = load_files(tls->context, o, &file);
	if (!setting) {
		*out = tls;
		return OK;
	}
	ERR_error_string_n(ERR_peek_error(), reason, sizeof reason);
	ERR_clear_error();
	buf_printf(why, "%s %s cannot be loaded: %s", setting, file, reason);
	redis_tls_free(tls);
	return E_INVALID;
}

void redis_tls_free(struct redis_tls *tls)
{
	if (tls)
		SSL_CTX_free(tls->context);
	mem_free(&mem_heap, tls);
}

bool redis_tls_start(const struct redis_tls *tls, struct redisContext *redis,
		     const char *host)
{
	const char *name = tls->server_name ? tls->server_name : host;
	SSL *ssl = SSL_new(tls->context);
	char sni[256];

	(void)snprintf(sni, sizeof sni, "%s", name);
	if (!ssl ||
	    (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), name) != 1 &&
	     (SSL_set1_host(ssl, name) != 1 ||
	      SSL_set_tlsext_host_name(ssl, sni) != 1))) {
		(void)snprintf(redis->errstr, sizeof redis->errstr,
			       "OpenSSL cannot set up a connection");
	} else if (redisInitiateSSL(redis, ssl) == REDIS_OK) {
		return true; /* hiredis owns `ssl` */
	} else if (SSL_get_verify_result(ssl) != X509_V_OK) {
		(void)snprintf(redis->errstr, sizeof redis->errstr,
			       "its certificate is not valid for %.50s: %.40s",
			       name,
			       X509_verify_cert_error_string(
				       SSL_get_verify_result(ssl)));
	}
	SSL_free(ssl);
	ERR_clear_error();
	return false;
}

#else

int redis_tls_new(struct redis_tls **out, const struct redis_options *o,
		  struct buf *why)
{
	(void)out;
	(void)o;
	buf_printf(why,
		   "this build has no TLS for Redis, because its hiredis "
		   "%d.%d.%d came without hiredis_ssl. Rebuild Treaty with "
		   "hiredis 1.0 or later and OpenSSL, or use a TLS tunnel",
		   HIREDIS_MAJOR, HIREDIS_MINOR, HIREDIS_PATCH);
	return E_INVALID;
}

void redis_tls_free(struct redis_tls *tls)
{
	REQUIRE(!tls);
}

bool redis_tls_start(const struct redis_tls *tls, struct redisContext *redis,
		     const char *host)
{
	(void)redis;
	(void)host;
	REQUIRE(!tls);
	return false;
}

#endif
