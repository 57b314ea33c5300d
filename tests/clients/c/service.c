/*
 * The test service of ../README.md on libtreaty, with the steps that calls between
 * services need. It reaches each database directly, by that driver's own calls.
 */

#include <treaty/at.h>
#include <treaty/call.h>
#include <treaty/mysql.h>
#include <treaty/pq.h>
#include <treaty/sqlite.h>

#include <arpa/inet.h>
#include <cjson/cJSON.h>
#include <curl/curl.h>
#include <microhttpd.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define FAILED 1 /* the application's own error */

struct connection {
	struct connection *next;
	char hook; /* its first letter */
	void *native;
	struct treaty_at *at;
};

struct run {
	const cJSON *steps;
	cJSON *results;
	const char *xid;              /* for a helper thread */
	struct connection *left_open; /* by the step `sql` with "open" */
	int rc;
	char why[1024];
};

struct text {
	char data[1 << 16];
	size_t len;
};

static struct treaty *treaty;
static struct connection *idle;
static pthread_mutex_t pool_lock = PTHREAD_MUTEX_INITIALIZER;

static int run_steps(struct run *run, const cJSON *steps);

static const char *text_of(const cJSON *object, const char *name)
{
	const char *text =
		cJSON_GetStringValue(cJSON_GetObjectItem(object, name));

	return text ? text : "";
}

static int number_of(const cJSON *object, const char *name)
{
	const cJSON *item = cJSON_GetObjectItem(object, name);

	return item ? item->valueint : 0;
}

static int env_number(const char *name)
{
	const char *value = getenv(name);

	return value ? (int)strtol(value, NULL, 10) : 0;
}

static int fail(struct run *run, int rc, const char *why)
{
	if (rc != TREATY_OK)
		(void)snprintf(run->why, sizeof run->why, "%.1000s", why);
	return rc;
}

static struct connection *connect_to(char hook)
{
	struct connection *c = calloc(1, sizeof *c);
	const struct treaty_at_options options = {
		.lock_wait_ms = (uint32_t)env_number("LOCK_WAIT_MS"),
		.retries = 1
	};
	int rc;

	if (!c)
		abort();
	c->hook = hook;
	if (hook == 'p') {
		c->native = PQconnectdb(getenv("POSTGRESQL_URL"));
		rc = treaty_at_wrap_pg(treaty, c->native, &options, &c->at);
	} else if (hook == 'm') {
		c->native = mysql_init(NULL);
		(void)mysql_real_connect(c->native, "127.0.0.1", "treaty",
					 "treaty", getenv("MYSQL_DATABASE"),
					 (unsigned)env_number("MYSQL_PORT"),
					 NULL, 0);
		rc = treaty_at_wrap_mysql(treaty, c->native, &options, &c->at);
	} else {
		sqlite3 *db = NULL;

		(void)sqlite3_open(getenv("SQLITE_PATH"), &db);
		(void)sqlite3_busy_timeout(db, 5000);
		c->native = db;
		rc = treaty_at_wrap_sqlite(treaty, db, &options, &c->at);
	}
	if (rc != TREATY_OK) {
		(void)fprintf(stderr, "%s\n", treaty_last_error());
		abort();
	}
	return c;
}

static struct connection *take_connection(char hook)
{
	struct connection **p, *c;

	pthread_mutex_lock(&pool_lock);
	for (p = &idle; *p && (*p)->hook != hook;)
		p = &(*p)->next;
	c = *p;
	if (c)
		*p = c->next;
	pthread_mutex_unlock(&pool_lock);
	return c ? c : connect_to(hook);
}

static void give_connection(struct connection *c)
{
	pthread_mutex_lock(&pool_lock);
	c->next = idle;
	idle = c;
	pthread_mutex_unlock(&pool_lock);
}

/* A failure is FAILED, as in a program that does not look at the driver's code. */
static int execute(struct run *run, struct connection *c, const char *sql)
{
	if (c->hook == 'p') {
		PGresult *result = treaty_PQexec(c->native, sql);
		const bool ok = PQresultStatus(result) != PGRES_FATAL_ERROR;

		PQclear(result);
		return fail(run, !ok, treaty_PQerrorMessage(c->native));
	}
	if (c->hook == 's')
		return treaty_sqlite3_exec(c->native, sql, NULL, NULL, NULL)
			       ? fail(run, FAILED,
				      treaty_sqlite3_errmsg(c->native))
			       : TREATY_OK;
	if (treaty_mysql_query(c->native, sql))
		return fail(run, FAILED, treaty_mysql_error(c->native));
	mysql_free_result(treaty_mysql_store_result(c->native));
	return TREATY_OK;
}

/* `local` is auto, commit, rollback, or open. With `neutral`, it uses treaty_at_…(). */
static int run_sql(struct run *run, const cJSON *step)
{
	const bool is_neutral = cJSON_HasObjectItem(step, "neutral");
	struct connection *c = take_connection(text_of(step, "hook")[0]);
	const char *local = text_of(step, "local");
	const bool is_explicit = strcmp(local, "auto") != 0;
	int rc = is_explicit ? execute(run, c, "BEGIN") : TREATY_OK;
	const cJSON *sql;

	cJSON_ArrayForEach(sql, cJSON_GetObjectItem(step, "statements"))
	{
		if (rc != TREATY_OK && !cJSON_HasObjectItem(step, "heedless"))
			break;
		rc = is_neutral ? treaty_at_exec(c->at, sql->valuestring, NULL,
						 0, NULL)
				: execute(run, c, sql->valuestring);
		if (is_neutral)
			(void)fail(run, rc, treaty_last_error());
	}
	if (strcmp(local, "open") == 0) {
		run->left_open = c;
		return rc;
	}
	if (cJSON_HasObjectItem(step, "heedless"))
		rc = TREATY_OK;
	if (rc == TREATY_OK && strcmp(local, "commit") == 0) {
		rc = is_neutral ? treaty_at_commit(c->at)
				: execute(run, c, "COMMIT");
		if (is_neutral)
			(void)fail(run, rc, treaty_last_error());
	}
	if (is_explicit)
		(void)treaty_at_rollback(c->at);
	give_connection(c);
	return rc;
}

static void put_curl(void *headers, const char *name, const char *value)
{
	char line[TREATY_HEADER_MAX + 32];

	(void)snprintf(line, sizeof line, "%s: %s", name, value);
	*(struct curl_slist **)headers =
		curl_slist_append(*(struct curl_slist **)headers, line);
}

static const char *get_curl(void *curl, const char *name)
{
	struct curl_header *header;

	return curl_easy_header(curl, name, 0, CURLH_HEADER, -1, &header)
		       ? NULL
		       : header->value;
}

static size_t append(const char *data, size_t size, size_t n, void *to)
{
	struct text *text = to;

	if (size * n >= sizeof text->data - text->len)
		return 0;
	memcpy(text->data + text->len, data, size * n);
	text->len += size * n;
	return size * n;
}

static int run_call(struct run *run, const cJSON *step)
{
	char *body = cJSON_PrintUnformatted(cJSON_GetObjectItem(step, "body"));
	struct text *response = calloc(1, sizeof *response);
	struct curl_slist *headers = NULL;
	CURL *curl = curl_easy_init();
	struct treaty_call *call;
	long status = 0;
	int rc = treaty_call_start(treaty, "POST", text_of(step, "url"),
				   put_curl, (void *)&headers, &call);

	if (!response)
		abort();
	if (rc == TREATY_OK) {
		put_curl((void *)&headers, "Content-Type", "application/json");
		curl_easy_setopt(curl, CURLOPT_URL, text_of(step, "url"));
		curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
		curl_easy_setopt(curl, CURLOPT_PROXY, "");
		curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
		curl_easy_setopt(curl, CURLOPT_POSTFIELDS, body);
		curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, append);
		curl_easy_setopt(curl, CURLOPT_WRITEDATA, response);
		if (curl_easy_perform(curl) == CURLE_OK)
			curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE,
					  &status);
		rc = treaty_call_end(call, (int)status, get_curl, curl);
	}
	if (fail(run, rc, treaty_last_error()) == TREATY_OK) {
		if (status == 0 ||
		    (status >= 400 && cJSON_HasObjectItem(step, "checks")))
			rc = fail(run, FAILED, response->data);
		else
			cJSON_AddItemToArray(run->results,
					     cJSON_Parse(response->data));
	}
	curl_easy_cleanup(curl);
	curl_slist_free_all(headers);
	free(response);
	free(body);
	return rc;
}

static int attempt(struct treaty_tx *tx, void *ctx)
{
	struct run *run = ctx;

	cJSON_AddItemToArray(run->results, cJSON_CreateString(treaty_xid(tx)));
	return run_steps(run, run->steps);
}

static int run_block(struct run *run, const cJSON *step)
{
	const struct treaty_begin_options options = {
		.size = sizeof options,
		.name = text_of(step, "name"),
		.timeout_ms = (uint32_t)number_of(step, "timeout_ms")
	};
	const int attempts = number_of(step, "attempts");
	int rc;

	run->steps = cJSON_GetObjectItem(step, "steps");
	rc = treaty_retry(treaty, &options, attempts ? (unsigned)attempts : 1,
			  attempt, run);
	return rc == FAILED ? rc : fail(run, rc, treaty_last_error());
}

static void *run_helper(void *ctx)
{
	struct run *run = ctx;
	struct treaty_tx *tx = NULL;

	run->rc = run->xid ? treaty_join(treaty, run->xid, &tx) : TREATY_OK;
	if (fail(run, run->rc, treaty_last_error()) == TREATY_OK)
		run->rc = run_steps(run, run->steps);
	(void)treaty_release(tx);
	return NULL;
}

static int run_step(struct run *run, const cJSON *step)
{
	const cJSON *steps = cJSON_GetObjectItem(step, "steps");
	const char *action = text_of(step, "do");
	struct treaty_tx *outside;
	pthread_t thread;
	int rc;

	if (strcmp(action, "sql") == 0)
		return run_sql(run, step);
	if (strcmp(action, "call") == 0)
		return run_call(run, step);
	if (strcmp(action, "transaction") == 0)
		return run_block(run, step);
	if (strcmp(action, "sleep") == 0)
		return poll(NULL, 0, number_of(step, "wait_ms"));
	if (strcmp(action, "catch") == 0) {
		(void)run_steps(run, steps);
		return TREATY_OK;
	}
	if (strcmp(action, "outside") == 0) {
		if (treaty_outside(treaty, &outside) != TREATY_OK)
			abort();
		rc = run_steps(run, steps);
		(void)treaty_release(outside);
		return rc;
	}
	if (strcmp(action, "thread") == 0 || strcmp(action, "unbound") == 0) {
		run->steps = steps;
		run->xid = action[0] == 't' ? treaty_current_xid(treaty) : NULL;
		if (pthread_create(&thread, NULL, run_helper, run) != 0 ||
		    pthread_join(thread, NULL) != 0)
			abort();
		return run->rc;
	}
	if (strcmp(action, "fail") != 0)
		abort();
	return fail(run, FAILED, "the step `fail`");
}

static int run_steps(struct run *run, const cJSON *steps)
{
	const cJSON *step;
	int rc = TREATY_OK;

	cJSON_ArrayForEach(step, steps)
	{
		if (rc == TREATY_OK)
			rc = run_step(run, step);
	}
	return rc;
}

static const char *kind_of(int rc)
{
	switch (rc) {
	case TREATY_E_ROLLED_BACK:
		return "rolled_back";
	case TREATY_E_UNKNOWN:
		return "unknown";
	case TREATY_E_CONFLICT:
		return "conflict";
	case TREATY_E_DIRTY:
		return "hung";
	default:
		return rc == FAILED ? "application" : "other";
	}
}

static const char *get_mhd(void *connection, const char *name)
{
	return MHD_lookup_connection_value(connection, MHD_HEADER_KIND, name);
}

static void put_mhd(void *response, const char *name, const char *value)
{
	(void)MHD_add_response_header(response, name, value);
}

static enum MHD_Result respond(struct MHD_Connection *c, const char *path,
			       const char *method, const cJSON *request)
{
	cJSON *answer = cJSON_CreateObject();
	struct run run = { .results =
				   cJSON_AddArrayToObject(answer, "results") };
	int status = number_of(request, "status");
	struct MHD_Response *response;
	struct treaty_tx *tx = NULL;
	enum MHD_Result queued;
	char *body;
	int rc = treaty_serve_start(treaty,
				    strcmp(path, "/public/run") == 0
					    ? TREATY_ROUTE_PUBLIC
					    : TREATY_ROUTE_MAY_JOIN,
				    method, path, get_mhd, c, &tx);

	if (fail(&run, rc, treaty_last_error()) == TREATY_OK)
		rc = run_steps(&run, cJSON_GetObjectItem(request, "steps"));
	if (rc == TREATY_OK) {
		cJSON_AddNullToObject(answer, "error");
	} else {
		cJSON *error = cJSON_AddObjectToObject(answer, "error");

		cJSON_AddStringToObject(error, "kind", kind_of(rc));
		cJSON_AddStringToObject(error, "text", run.why);
	}
	if (!tx)
		status = 400;
	else if (rc != TREATY_OK &&
		 cJSON_IsTrue(cJSON_GetObjectItem(request, "throws")))
		status = 500;
	body = cJSON_PrintUnformatted(answer);
	response = MHD_create_response_from_buffer(strlen(body), body,
						   MHD_RESPMEM_MUST_FREE);
	put_mhd(response, "Content-Type", "application/json");
	if (tx)
		status = treaty_serve_end(tx, status ? status : 200, put_mhd,
					  response);
	if (run.left_open) {
		(void)treaty_at_rollback(run.left_open->at);
		give_connection(run.left_open);
	}
	queued = MHD_queue_response(c, (unsigned)status, response);
	MHD_destroy_response(response);
	cJSON_Delete(answer);
	return queued;
}

static enum MHD_Result on_request(void *ctx, struct MHD_Connection *c,
				  const char *path, const char *method,
				  const char *version, const char *data,
				  size_t *size, void **state)
{
	struct text *body = *state;
	enum MHD_Result result;
	cJSON *request;

	(void)ctx, (void)version;
	if (!body)
		return (*state = calloc(1, sizeof *body)) ? MHD_YES : MHD_NO;
	if (*size > 0) {
		*size -= append(data, 1, *size, body);
		return *size == 0 ? MHD_YES : MHD_NO;
	}
	request = cJSON_Parse(body->data);
	free(body);
	*state = NULL;
	result = respond(c, path, method, request);
	cJSON_Delete(request);
	return result;
}

int main(void)
{
	struct sockaddr_in address = {
		.sin_family = AF_INET,
		.sin_port = htons((uint16_t)env_number("PORT")),
		.sin_addr.s_addr = htonl(INADDR_LOOPBACK),
	};
	struct treaty_options options;

	treaty_options_init(&options, sizeof options);
	options.address = getenv("COORDINATOR");
	options.application = "c-service";
	if (curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK ||
	    treaty_open_strict(&treaty, &options) != TREATY_OK)
		return 1;
	/* Phase two needs each database after a restart. */
	for (const char *hook = "pms"; *hook; hook++)
		give_connection(connect_to(*hook));
	if (!MHD_start_daemon(MHD_USE_AUTO_INTERNAL_THREAD |
				      MHD_USE_THREAD_PER_CONNECTION,
			      0, NULL, NULL, on_request, NULL,
			      MHD_OPTION_SOCK_ADDR, &address, MHD_OPTION_END))
		return 1;
	for (;;)
		(void)pause();
}
