#include "tc/store/remote/remote_kind.h"

#ifdef TREATY_STORE_PG
#define PG &pg_kind
#else
#define PG NULL
#endif

#ifdef TREATY_STORE_MY
#define MY &my_kind
#else
#define MY NULL
#endif

static const struct {
	const char *scheme;
	const struct remote_kind *kind; /* NULL: not in this build */
	const char *missing;
} kinds[] = {
	{ "postgresql://", PG,
	  "PostgreSQL; install libpq 14 or newer (Debian: libpq-dev) and build "
	  "it with -DTREATY_STORE_PG=ON" },
	{ "postgres://", PG, "PostgreSQL" },
	{ "mysql://", MY,
	  "MariaDB and MySQL; install libmariadb (Debian: libmariadb-dev) and "
	  "build it with -DTREATY_STORE_MY=ON" },
	{ "mariadb://", MY, "MariaDB and MySQL" },
};

int remote_kind_find(const char *url, const struct remote_kind **kind,
		     struct buf *error)
{
	size_t i = 0;

	while (i < ARRAY_LEN(kinds) &&
	       strncmp(url, kinds[i].scheme, strlen(kinds[i].scheme)) != 0)
		i++;
	if (i == ARRAY_LEN(kinds)) {
		buf_put_text(error, "store: must be sqlite, or a URL as "
				    "postgresql://USER@HOST,HOST/DATABASE, "
				    "or mysql://…");
		return E_INVALID;
	}
	*kind = kinds[i].kind;
	if (*kind)
		return OK;
	buf_printf(error, "store: this treatyd was built without %s",
		   kinds[i].missing);
	return E_UNSUPPORTED;
}
