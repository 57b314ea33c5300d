#include "rm-agent/db/my/my.h"

/* Named like the client library's own settings in its option files. */
static const struct {
	const char *name;
	enum mysql_option option;
	bool is_switch; /* 1 or 0 */
} options[MY_TLS_OPTIONS] = {
	{ "ssl", MYSQL_OPT_SSL_ENFORCE, true },
	{ "ssl_verify_server_cert", MYSQL_OPT_SSL_VERIFY_SERVER_CERT, true },
	{ "ssl_ca", MYSQL_OPT_SSL_CA, false },
	{ "ssl_capath", MYSQL_OPT_SSL_CAPATH, false },
	{ "ssl_cert", MYSQL_OPT_SSL_CERT, false },
	{ "ssl_key", MYSQL_OPT_SSL_KEY, false },
	{ "ssl_cipher", MYSQL_OPT_SSL_CIPHER, false },
	{ "ssl_crl", MYSQL_OPT_SSL_CRL, false },
	{ "ssl_crlpath", MYSQL_OPT_SSL_CRLPATH, false },
	{ "tls_version", MARIADB_OPT_TLS_VERSION, false },
	{ "tls_passphrase", MARIADB_OPT_TLS_PASSPHRASE, false },
	{ "tls_peer_fp", MARIADB_OPT_TLS_PEER_FP, false },
	{ "tls_peer_fp_list", MARIADB_OPT_TLS_PEER_FP_LIST, false },
};

const char *my_tls_name(size_t i)
{
	return options[i].name;
}

const char *my_tls_of(MYSQL *conn, size_t i)
{
	const char *text = NULL;
	my_bool on = 0;

	if (!mysql_get_ssl_cipher(conn))
		return NULL;
	/* It may be on without having been asked for. */
	if (options[i].option == MYSQL_OPT_SSL_ENFORCE)
		return "1";
	if (options[i].is_switch)
		return mysql_get_optionv(conn, options[i].option, &on) == 0 &&
				       on
			       ? "1"
			       : "0";
	if (mysql_get_optionv(conn, options[i].option, (void *)&text) != 0 ||
	    !text || !*text)
		return NULL;
	return text;
}

bool my_tls_is_value(size_t i, const char *value)
{
	return options[i].is_switch
		       ? strcmp(value, "0") == 0 || strcmp(value, "1") == 0
		       : *value != '\0';
}

int my_tls_ask(MYSQL *conn, const struct my_dsn *d)
{
	for (size_t i = 0; i < MY_TLS_OPTIONS; i++) {
		const char *value = d->tls[i];
		my_bool on = value && *value == '1';
		const void *arg = options[i].is_switch ? (const void *)&on
						       : (const void *)value;

		if (value && mysql_optionsv(conn, options[i].option, arg) != 0)
			return E_UNSUPPORTED;
	}
	return OK;
}

bool my_tls_is_missing(MYSQL *conn, const struct my_dsn *d)
{
	bool wanted = false;

	for (size_t i = 0; i < MY_TLS_OPTIONS; i++)
		wanted = wanted || (d->tls[i] && strcmp(d->tls[i], "0") != 0);
	return wanted && !mysql_get_ssl_cipher(conn);
}
