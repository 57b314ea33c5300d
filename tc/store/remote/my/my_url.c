/* Checks the setting store = mysql://USER@HOST:PORT,HOST/DATABASE?ssl_ca=FILE. */
#include "tc/store/remote/my/my.h"

/* Returns NULL, or why this valid URL cannot name a store. */
static const char *check_store_url(const struct mysql_url *u)
{
	if (u->password)
		return "other users can read the configuration; put the "
		       "password into a file and name it in store_password_file";
	if (u->has_secret)
		return "other users can read the configuration; use an ssl_key "
		       "that needs no tls_passphrase";
	if (!u->user || !*u->user)
		return "name the user: mysql://USER@HOST/DATABASE";
	if (!u->database)
		return "name the database: mysql://USER@HOST/DATABASE";
	for (size_t i = 0; i < u->n_hosts; i++)
		if (!u->hosts[i].name)
			return "name each host: mysql://USER@HOST,HOST/DATABASE";
	return NULL;
}

static char *name_of(const struct mem *mem, const struct mysql_url *u)
{
	struct buf name;
	char *text;

	buf_init(&name, mem);
	buf_printf(&name, "database %s on ", u->database);
	for (size_t i = 0; i < u->n_hosts; i++)
		buf_printf(&name, "%s%s", i > 0 ? "," : "", u->hosts[i].name);
	text = buf_error(&name) == OK ? mem_text(mem, buf_bytes(&name)) : NULL;
	buf_fini(&name);
	return text;
}

int my_read_url(struct remote_place *p, const char *url, struct buf *error)
{
	const char *wrong = NULL;
	struct mysql_url u;
	struct arena arena;
	int rc;

	arena_init(&arena, p->mem, 1024);
	rc = mysql_url_parse(&u, &arena, url, MYSQL_URL_STORE, &wrong);
	if (rc == OK)
		wrong = check_store_url(&u);
	if (wrong) {
		buf_printf(error, "store: %s", wrong);
		rc = E_INVALID;
	}
	if (rc == OK) {
		p->url = mem_text(p->mem, bytes_of(url));
		p->schema = mem_text(p->mem, bytes_of(u.database));
		p->name = name_of(p->mem, &u);
	}
	arena_fini(&arena);
	return rc;
}
