/*
 * libtreaty-paths.so replaces the paths that Debian compiles into the bundled libraries:
 * the CA store, and the folder of libmariadb's login plugins.
 *
 * The portable programs load it first, so its functions wrap those of the same name. They
 * change only defaults; a CA file that the user names still replaces the host's store.
 * Environment variables cannot do this: libcurl and GnuTLS read none, and the command of
 * `treaty dev` would inherit them.
 */
#include <curl/curl.h>
#include <dlfcn.h>
#include <gnutls/gnutls.h>
#include <limits.h>
#include <mysql.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define EXPORT        __attribute__((visibility("default")))
#define WRAPPED(name) (__extension__(typeof(name) *) dlsym(RTLD_NEXT, #name))

static char plugin_dir[PATH_MAX];

__attribute__((constructor)) static void find_plugin_dir(void)
{
	Dl_info self;
	const char *slash =
		dladdr(plugin_dir, &self) ? strrchr(self.dli_fname, '/') : NULL;

	if (slash)
		(void)snprintf(plugin_dir, sizeof plugin_dir, "%.*s/mariadb",
			       (int)(slash - self.dli_fname), self.dli_fname);
}

/* Returns NULL if the host has no CA store. */
static const char *find_ca_bundle(void)
{
	static const char *const bundles[] = {
		"/etc/ssl/certs/ca-certificates.crt", /* Debian, Arch */
		"/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* RHEL */
		"/etc/pki/tls/certs/ca-bundle.crt",
		"/etc/ssl/ca-bundle.pem", /* SUSE */
		"/etc/ssl/cert.pem",
	};

	for (size_t i = 0; i < sizeof bundles / sizeof *bundles; i++)
		if (access(bundles[i], R_OK) == 0)
			return bundles[i];
	return NULL;
}

static void set_curl_ca(CURL *curl)
{
	const char *bundle = find_ca_bundle();

	if (curl && bundle)
		(void)curl_easy_setopt(curl, CURLOPT_CAINFO, bundle);
}

EXPORT CURL *curl_easy_init(void)
{
	CURL *curl = WRAPPED(curl_easy_init)();

	set_curl_ca(curl);
	return curl;
}

EXPORT void curl_easy_reset(CURL *curl)
{
	WRAPPED(curl_easy_reset)(curl);
	set_curl_ca(curl);
}

EXPORT int gnutls_certificate_set_x509_system_trust(
	gnutls_certificate_credentials_t cred)
{
	const char *bundle = find_ca_bundle();

	if (!bundle)
		return GNUTLS_E_FILE_ERROR;
	return gnutls_certificate_set_x509_trust_file(cred, bundle,
						      GNUTLS_X509_FMT_PEM);
}

/* libmariadb calls this if a URL names no CA. */
EXPORT int SSL_CTX_set_default_verify_paths(SSL_CTX *ctx)
{
	const char *bundle = find_ca_bundle();

	if (!bundle || secure_getenv("SSL_CERT_FILE"))
		return WRAPPED(SSL_CTX_set_default_verify_paths)(ctx);
	return SSL_CTX_load_verify_file(ctx, bundle) &&
	       SSL_CTX_set_default_verify_dir(ctx);
}

EXPORT MYSQL *mysql_init(MYSQL *mysql)
{
	MYSQL *conn = WRAPPED(mysql_init)(mysql);

	if (conn)
		(void)mysql_options(conn, MYSQL_PLUGIN_DIR, plugin_dir);
	return conn;
}
