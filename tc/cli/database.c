#include "tc/cli/database.h"

#include "base/conf/conf_line.h"
#include "tc/cli/say.h"
#include "tc/cli/send.h"

/* Removes the blanks that an editor leaves around a file's only line. */
static const char *trim_dsn(struct buf *dsn)
{
	const char *text = buf_text(dsn);
	size_t n = 0;

	while (*conf_skip_blanks(text + n))
		n = (size_t)(conf_skip_blanks(text + n) - text) + 1;
	dsn->len = n;
	return conf_skip_blanks(buf_text(dsn));
}

int database_read_dsn(struct cli *c, const char *given, const char **out)
{
	struct buf dsn;
	int rc = EXIT_OK;

	buf_init(&dsn, &c->arena.as_mem);
	if (*given == '@')
		rc = read_file(given + 1, &dsn);
	else
		buf_put_text(&dsn, given);
	if (rc != EXIT_OK)
		return rc;
	while (dsn.len > 0 &&
	       (dsn.data[dsn.len - 1] == '\n' || dsn.data[dsn.len - 1] == '\r'))
		dsn.len--;
	*out = *given == '@' ? trim_dsn(&dsn) : buf_text(&dsn);
	return EXIT_OK;
}

int database_open(struct cli *c, const char *given, const char *what,
		  struct db **out)
{
	struct db_error error = { 0 };
	const char *dsn = NULL;
	const int rc = database_read_dsn(c, given, &dsn);

	if (rc != EXIT_OK || db_open(out, &mem_heap, dsn, &error) == OK)
		return rc;
	complain("cannot open %s: %s", what, error.message);
	return EXIT_FAILED;
}
