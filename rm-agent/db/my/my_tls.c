#include "rm-agent/db/my/my.h"

static const enum mysql_option options[] = { MYSQL_URL_TLS(MYSQL_URL_OPTION) };

const char *my_tls_of(MYSQL *conn, size_t i)
{
	const char *text = NULL;
	my_bool on = 0;

	if (!mysql_get_ssl_cipher(conn))
		return NULL;
	/* It may be on without having been asked for. */
	if (options[i] == MYSQL_OPT_SSL_ENFORCE)
		return "1";
	if (mysql_url_tls[i].is_switch)
		return mysql_get_optionv(conn, options[i], &on) == 0 && on
			       ? "1"
			       : "0";
	if (mysql_get_optionv(conn, options[i], (void *)&text) != 0 || !text ||
	    !*text)
		return NULL;
	return text;
}

int my_tls_ask(MYSQL *conn, const struct mysql_url *d)
{
	for (size_t i = 0; i < MYSQL_URL_TLS_COUNT; i++) {
		const char *value = d->tls[i];
		my_bool on = value && *value == '1';
		const void *arg = mysql_url_tls[i].is_switch
					  ? (const void *)&on
					  : (const void *)value;

		if (value && mysql_optionsv(conn, options[i], arg) != 0)
			return E_UNSUPPORTED;
	}
	return OK;
}
