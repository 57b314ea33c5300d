/* Parses a PostgreSQL URL in the setting `store`. */
#include "tc/store/remote/pg/pg.h"

#include <ctype.h>
#include <libpq-fe.h>

#define SCHEMA     "schema="
#define SCHEMA_MAX 63

/* The URL without its parameter schema=NAME, which is ours and not libpq's. */
static void split(const char *url, struct buf *rest, struct buf *schema)
{
	size_t n = strcspn(url, "?");
	const char *at = url + n;
	char glue = '?';

	buf_put(rest, (struct bytes){ (const uint8_t *)url, n });
	while (*at) {
		at++; /* ? or & */
		n = strcspn(at, "&");
		if (strncmp(at, SCHEMA, strlen(SCHEMA)) == 0) {
			buf_put(schema, (struct bytes){ (const uint8_t *)at +
								strlen(SCHEMA),
							n - strlen(SCHEMA) });
		} else {
			buf_put_char(rest, glue);
			buf_put(rest, (struct bytes){ (const uint8_t *)at, n });
			glue = '&';
		}
		at += n;
	}
	if (schema->len == 0)
		buf_put_text(schema, "treaty");
}

static bool is_name(const char *text)
{
	size_t n = 0;

	while (islower((unsigned char)text[n]) || text[n] == '_' ||
	       (n > 0 && isdigit((unsigned char)text[n])))
		n++;
	return n > 0 && n <= SCHEMA_MAX && text[n] == '\0';
}

static const char *option(const PQconninfoOption *all, const char *name)
{
	while (all->keyword && strcmp(all->keyword, name) != 0)
		all++;
	return all->val ? all->val : "";
}

/* An unescaped / or @ moves parts of a password into the port, database or host. */
static bool has_split_password(const PQconninfoOption *all)
{
	const char *port = option(all, "port"), *host = option(all, "host");
	const char *at = strchr(option(all, "dbname"), '@');

	return port[strspn(port, "0123456789, ")] || (at && strchr(at, '/')) ||
	       (*host != '@' && host[strcspn(host, "@/,")] == '@');
}

/* libpq's message about a bad URL could contain a password. */
static int check(const PQconninfoOption *all, struct buf *error)
{
	const char *wrong = NULL;

	if (!all || has_split_password(all))
		wrong = "not a URL of the form "
			"postgresql://USER@HOST,HOST/DATABASE, or it has a "
			"parameter that libpq does not know; write special "
			"characters as %XX";
	else if (option(all, "password")[0])
		wrong = "others can read the configuration; put the password "
			"into a file of its own and name it in "
			"store_password_file";
	else if (!option(all, "dbname")[0])
		wrong = "name the database: postgresql://HOST/DATABASE";
	if (!wrong)
		return OK;
	buf_printf(error, "store: %s", wrong);
	return E_INVALID;
}

static char *name_of(const struct mem *mem, const PQconninfoOption *all)
{
	const char *host = option(all, "host");
	struct buf name;
	char *text;

	if (!host[0])
		host = option(all, "hostaddr");
	buf_init(&name, mem);
	buf_printf(&name, "database %s on %s", option(all, "dbname"),
		   host[0] ? host : "this machine");
	text = buf_error(&name) == OK ? mem_text(mem, buf_bytes(&name)) : NULL;
	buf_fini(&name);
	return text;
}

static int read_url(struct remote_place *p, const char *url, struct buf *error)
{
	PQconninfoOption *all = PQconninfoParse(url, NULL);
	int rc = check(all, error);

	if (rc == OK) {
		p->url = mem_text(p->mem, bytes_of(url));
		p->name = name_of(p->mem, all);
	}
	PQconninfoFree(all);
	return rc;
}

int pg_read_url(struct remote_place *p, const char *text, struct buf *error)
{
	struct buf url, schema;
	int rc = E_INVALID;

	buf_init(&url, p->mem);
	buf_init(&schema, p->mem);
	split(text, &url, &schema);
	if (buf_error(&url) != OK || buf_error(&schema) != OK)
		rc = E_NOMEM;
	else if (is_name(buf_text(&schema)))
		rc = read_url(p, buf_text(&url), error);
	else
		buf_put_text(error, "store: a schema's name has lower-case "
				    "letters, digits and _, at most 63");
	if (rc == OK)
		p->schema = mem_text(p->mem, buf_bytes(&schema));
	buf_fini(&url);
	buf_fini(&schema);
	return rc;
}
