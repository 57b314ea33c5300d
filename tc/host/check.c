#include "tc/host/server.h"

#include "tc/host/people.h"
#include "tc/host/source.h"
#include "tc/store/sqlite/store_reader.h"

/* The file is only read when there is no user yet. While a treatyd has the
 * store there is one. */
static bool has_user(const struct config *config)
{
	struct store_reader *reader = NULL;
	struct store_size size = { .bytes = 0 };
	struct buf path, error;
	int rc;

	if (strcmp(config->store_url, "sqlite") != 0)
		return true; /* perhaps; the start looks */
	buf_init(&path, &mem_heap);
	buf_init(&error, &mem_heap);
	buf_printf(&path, "%s/treaty.db", config->data_dir);
	rc = buf_error(&path);
	if (rc == OK)
		rc = store_reader_open(&reader, &mem_heap, buf_text(&path),
				       &error);
	if (rc == OK)
		rc = store_reader_size(reader, &size);
	store_reader_close(reader);
	buf_fini(&error);
	buf_fini(&path);
	return rc == E_CONFLICT || size.rows[ROW_USER] > 0;
}

static int check_tls(const struct server_tls_config *config, struct buf *error)
{
	struct server_tls *tls;
	int rc = server_tls_new(&tls, &mem_heap, config, error);

	if (rc == OK)
		server_tls_free(tls);
	return rc;
}

int server_check(const struct config *config, struct buf *error)
{
	const bool http = strcmp(config->http_listen, "off") != 0;
	int rc = data_dir_check(&mem_heap, config->data_dir, error);

	if (rc == OK)
		rc = source_check(config, error);
	if (rc == OK)
		rc = outlets_check_files(&config->outlets, &mem_heap, error);
	if (rc == OK)
		rc = registry_files_check(&config->registry, &mem_heap, error);
	if (rc == OK && http)
		rc = oidc_check_files(&config->oidc, error);
	if (rc == OK && http && config->http.tls.cert[0] != '\0')
		rc = check_tls(&config->http.tls, error);
	if (rc == OK && config->agents.tls.cert[0] != '\0')
		rc = check_tls(&config->agents.tls, error);
	if (rc == OK &&
	    (config->admin_password_file[0] != '\0' ||
	     config->credentials_dir[0] != '\0') &&
	    !has_user(config))
		rc = people_check(config, error);
	return rc;
}
