#include "tc/cli/client.h"

#include "tc/cli/interrupt.h"
#include "tc/cli/parse.h"
#include "tc/cli/say.h"
#include "tc/cli/token.h"

#include <stdlib.h>

#include <curl/curl.h>

#define ANSWER_MAX (64u << 20)
#define SILENCE_S  600L /* of a response that has a sink */
#define CONNECT_MS 5000L

/* ---- URLs ---- */

static void put_escaped(struct buf *out, const char *text)
{
	static const char plain[] =
		"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
		"0123456789-._~:";

	for (; *text; text++) {
		if (strchr(plain, *text))
			buf_put_char(out, *text);
		else
			buf_printf(out, "%%%02X", (unsigned)(uint8_t)*text);
	}
}

void url_init(struct url *u, struct cli *c, const char *path)
{
	*u = (struct url){ .has_query = false };
	buf_init(&u->text, &c->arena.as_mem);
	buf_put_text(&u->text, c->server);
	buf_put_text(&u->text, path);
}

void put_segment(struct buf *out, const char *segment)
{
	buf_put_char(out, '/');
	put_escaped(out, segment);
}

void url_segment(struct url *u, const char *segment)
{
	put_segment(&u->text, segment);
}

void url_param(struct url *u, const char *name, const char *value)
{
	if (!value)
		return;
	buf_printf(&u->text, "%c%s=", u->has_query ? '&' : '?', name);
	put_escaped(&u->text, value);
	u->has_query = true;
}

/* ---- asking ---- */

static size_t take_body(char *data, size_t size, size_t n, void *ctx)
{
	struct buf *body = ctx;

	buf_put(body, (struct bytes){ (const uint8_t *)data, size * n });
	return buf_error(body) == OK ? size * n : 0;
}

struct sunk_response {
	CURL *curl;
	const struct url *url;
	struct answer *answer;
};

/* An error's body is collected as usual. */
static size_t sink_body(char *data, size_t size, size_t n, void *ctx)
{
	struct sunk_response *r = ctx;
	struct bytes part = { (const uint8_t *)data, size * n };

	(void)curl_easy_getinfo(r->curl, CURLINFO_RESPONSE_CODE,
				&r->answer->status);
	if (r->answer->status != 200)
		return take_body(data, size, n, &r->answer->body);
	return r->url->sink(r->url->sink_ctx, part) ? part.len : 0;
}

static void set_up_sink(struct sunk_response *r)
{
	(void)curl_easy_setopt(r->curl, CURLOPT_TIMEOUT_MS, 0L);
	(void)curl_easy_setopt(r->curl, CURLOPT_LOW_SPEED_LIMIT, 1L);
	(void)curl_easy_setopt(r->curl, CURLOPT_LOW_SPEED_TIME, SILENCE_S);
	(void)curl_easy_setopt(r->curl, CURLOPT_WRITEFUNCTION, sink_body);
	(void)curl_easy_setopt(r->curl, CURLOPT_WRITEDATA, r);
}

/* One header more; NULL and nothing left if there is no memory. */
static struct curl_slist *with(struct curl_slist *list, const char *name,
			       const char *value)
{
	struct curl_slist *more;
	struct buf line;

	buf_init(&line, &cli_mem);
	buf_printf(&line, "%s: %s", name, value);
	more = curl_slist_append(list, buf_text(&line));
	if (line.len > 0)
		memset(line.data, 0, line.len); /* it may be a secret */
	buf_fini(&line);
	if (!more)
		curl_slist_free_all(list);
	return more;
}

/* An answer is only believed from who has a certificate for the name. */
static CURLcode set_up_tls(CURL *curl, const struct cli *c)
{
	const struct {
		CURLoption option;
		const char *given, *name;
	} files[] = {
		{ CURLOPT_CAINFO, c->ca_file, "TREATY_CA_FILE" },
		{ CURLOPT_SSLCERT, c->cert, "TREATY_CERT" },
		{ CURLOPT_SSLKEY, c->key, "TREATY_KEY" },
	};
	CURLcode rc = curl_easy_setopt(curl, CURLOPT_SSLVERSION,
				       (long)CURL_SSLVERSION_TLSv1_2);

	for (size_t i = 0; i < ARRAY_LEN(files) && rc == CURLE_OK; i++) {
		const char *file =
			files[i].given ? files[i].given : getenv(files[i].name);

		if (file && *file)
			rc = curl_easy_setopt(curl, files[i].option, file);
	}
	return rc;
}

static struct curl_slist *headers(struct cli *c)
{
	struct curl_slist *list =
		with(NULL, "Content-Type", "application/json");
	struct buf value;

	list = list ? with(list, "Accept", "application/json") : NULL;
	buf_init(&value, &c->arena.as_mem);
	if (c->token) {
		buf_printf(&value, "Bearer %s", c->token);
		list = list ? with(list, "Authorization", buf_text(&value))
			    : NULL;
	} else if (c->cookie) {
		buf_printf(&value, "treaty_session=%s", c->cookie);
		list = list ? with(list, "Cookie", buf_text(&value)) : NULL;
		list = list && c->csrf ? with(list, "X-Treaty-CSRF", c->csrf)
				       : list;
	}
	return list;
}

/* Not zero ends the request. */
static int on_progress(void *ctx, curl_off_t a, curl_off_t b, curl_off_t c,
		       curl_off_t d)
{
	const struct cli *cli = ctx;

	(void)a, (void)b, (void)c, (void)d;
	return cli->over();
}

static CURLcode set_up_end(CURL *curl, struct cli *c)
{
	CURLcode rc = CURLE_OK;

	if (c->over)
		rc = curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION,
				      on_progress);
	if (c->over && rc == CURLE_OK)
		rc = curl_easy_setopt(curl, CURLOPT_XFERINFODATA, c);
	if (c->over && rc == CURLE_OK)
		rc = curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
	return rc;
}

static CURLcode set_up(CURL *curl, struct url *u, const struct buf *body,
		       struct curl_slist *list, long timeout_ms,
		       struct buf *out)
{
	CURLcode rc = curl_easy_setopt(curl, CURLOPT_URL, buf_text(&u->text));

	if (rc == CURLE_OK)
		rc = curl_easy_setopt(curl, CURLOPT_PROTOCOLS_STR,
				      "http,https");
	/* A standby names the leader, who is as good as it; but what went by TLS
	 * does not go on without. */
	if (rc == CURLE_OK)
		rc = curl_easy_setopt(
			curl, CURLOPT_REDIR_PROTOCOLS_STR,
			strncmp(buf_text(&u->text), "https:", 6) == 0
				? "https"
				: "http,https");
	(void)curl_easy_setopt(curl, CURLOPT_FOLLOWLOCATION, 1L);
	(void)curl_easy_setopt(curl, CURLOPT_MAXREDIRS, 3L);
	(void)curl_easy_setopt(curl, CURLOPT_UNRESTRICTED_AUTH, 1L);
	/* A coordinator is named, never looked for behind a proxy. */
	(void)curl_easy_setopt(curl, CURLOPT_NOPROXY, "*");
	(void)curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT_MS, CONNECT_MS);
	(void)curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, timeout_ms);
	(void)curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, take_body);
	(void)curl_easy_setopt(curl, CURLOPT_WRITEDATA, out);
	if (rc == CURLE_OK)
		rc = curl_easy_setopt(curl, CURLOPT_HTTPHEADER, list);
	if (rc == CURLE_OK && u->drop)
		rc = curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, "DELETE");
	if (rc == CURLE_OK && body) {
		(void)curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE,
				       (curl_off_t)body->len);
		rc = curl_easy_setopt(curl, CURLOPT_COPYPOSTFIELDS,
				      body->data ? (const char *)body->data
						 : "");
	}
	return rc;
}

static int no_answer(struct cli *c, CURLcode rc, const struct answer *a)
{
	const char *why = rc == CURLE_ABORTED_BY_CALLBACK
				  ? "interrupted"
				  : curl_easy_strerror(rc);

	if (rc == CURLE_URL_MALFORMAT || rc == CURLE_UNSUPPORTED_PROTOCOL) {
		complain("\"%s\" is not a valid server URL; for example: %s",
			 c->server, SERVER_DEFAULT);
		return EXIT_USAGE;
	}
	if (!c->quiet && a->unknown)
		complain("no response from %s (%s): the outcome is unknown; "
			 "check the current state before you retry",
			 c->server, why);
	else if (!c->quiet)
		complain("cannot reach %s: %s; check that treatyd is running "
			 "and that this is its HTTP address (--server, "
			 "%s)",
			 c->server, why, server_variable());
	return a->unknown ? EXIT_FAILED : EXIT_UNREACHABLE;
}

static int meaning(long status)
{
	switch (status) {
	case 200:
	case 201:
	case 202:
		return EXIT_OK;
	case 400:
		return EXIT_USAGE;
	case 404:
		return EXIT_NOT_FOUND;
	default:
		return status >= 500 ? EXIT_FAILED : EXIT_REFUSED;
	}
}

static int judge(struct cli *c, struct answer *a, bool order)
{
	struct bytes detail;
	struct buf safe;
	int rc = meaning(a->status);

	a->json = parse_json(&a->body);
	if (!a->json) {
		/* A proxy says so of who is behind it. */
		a->unknown = order && (rc == EXIT_OK || rc == EXIT_FAILED);
		if (!c->quiet)
			complain("%s returned HTTP %ld without JSON; is it a "
				 "treatyd?%s",
				 c->server, a->status,
				 a->unknown
					 ? " The outcome is unknown; check the "
					   "current state before you retry"
					 : "");
		return EXIT_FAILED;
	}
	a->unknown = order && a->status == 504;
	if (rc == EXIT_OK)
		return rc;
	detail = json_string(a->json, "detail");
	buf_init(&safe, &c->arena.as_mem);
	put_safe(&safe, detail);
	if (c->quiet)
		return rc;
	complain("%s", detail.len > 0 ? buf_text(&safe) : "refused");
	if (a->status == 401 && !c->token && !c->cookie)
		complain("log in with `treaty login USER`; on the "
			 "coordinator's host, you can instead pass --data-dir "
			 "as the user that runs treatyd");
	if (a->status == 403 && c->token)
		complain(
			"to use another token, pass --token-file; the administrator's is the file `token` in treatyd's data_dir");
	if (a->status == 401 && a->led && c->token)
		complain("%s is a standby, and the cluster's leader does not "
			 "accept this token: log in (treaty login USER), or "
			 "use an API token (treaty token create)",
			 c->server);
	if (c->json)
		answer_pass(c, a);
	return rc;
}

/* "#HttpOnly_HOST	…	NAME	VALUE", as curl lists them. */
static const char *session_cookie(struct cli *c, CURL *curl)
{
	static const char name[] = "\ttreaty_session\t";
	struct curl_slist *list = NULL;
	const char *value = NULL;

	(void)curl_easy_getinfo(curl, CURLINFO_COOKIELIST, &list);
	for (struct curl_slist *l = list; l; l = l->next) {
		const char *at = strstr(l->data, name);

		if (at)
			value = arena_text(&c->arena,
					   bytes_of(at + sizeof name - 1));
	}
	curl_slist_free_all(list);
	return value;
}

static bool changes(const struct url *u, const struct buf *body)
{
	return (body || u->drop) && !u->dry;
}

static CURLcode perform(struct cli *c, struct url *u, const struct buf *body,
			struct answer *out)
{
	CURL *curl = curl_easy_init();
	struct curl_slist *list = headers(c);
	struct sunk_response sunk = { curl, u, out };
	CURLcode rc = CURLE_OUT_OF_MEMORY;
	curl_off_t us = 0;
	long sent = 0, led = 0;

	if (curl && list)
		rc = set_up(curl, u, body, list,
			    c->timeout_ms ? c->timeout_ms : REPLY_MS,
			    &out->body);
	if (rc == CURLE_OK && u->sink)
		set_up_sink(&sunk);
	if (rc == CURLE_OK)
		rc = set_up_tls(curl, c);
	if (rc == CURLE_OK)
		rc = set_up_end(curl, c);
	if (rc == CURLE_OK && c->wants_cookie)
		rc = curl_easy_setopt(curl, CURLOPT_COOKIEFILE, "");
	if (rc == CURLE_OK)
		rc = curl_easy_perform(curl);
	if (rc == CURLE_OK) {
		(void)curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE,
					&out->status);
		(void)curl_easy_getinfo(curl, CURLINFO_TOTAL_TIME_T, &us);
		out->ms = (double)us / 1000;
		(void)curl_easy_getinfo(curl, CURLINFO_REDIRECT_COUNT, &led);
		out->led = led > 0;
		if (c->wants_cookie)
			out->cookie = session_cookie(c, curl);
	} else if (curl && changes(u, body)) {
		(void)curl_easy_getinfo(curl, CURLINFO_REQUEST_SIZE, &sent);
		out->unknown = sent > 0;
	}
	curl_slist_free_all(list);
	curl_easy_cleanup(curl);
	return rc;
}

int ask(struct cli *c, struct url *u, const struct buf *body,
	struct answer *out)
{
	int code = EXIT_OK;
	bool held;
	CURLcode rc;

	*out = (struct answer){ .status = 0 };
	buf_init(&out->body, &cli_mem);
	out->body.limit = ANSWER_MAX;
	held = changes(u, body) && interrupt_begin(c);
	rc = perform(c, u, body, out);
	if (rc != CURLE_OK && u->sink && out->status == 200)
		code = EXIT_FAILED;
	else if (rc != CURLE_OK)
		code = no_answer(c, rc, out);
	else if (!u->plain || out->status != 200)
		code = judge(c, out, changes(u, body));
	if (held)
		interrupt_end(c, rc != CURLE_OK);
	return code;
}

void answer_free(struct answer *a)
{
	cJSON_Delete(a->json);
	a->json = NULL;
	if (a->body.mem) /* it was asked for */
		buf_fini(&a->body);
}

void answer_pass(struct cli *c, const struct answer *a)
{
	buf_put(&c->out, buf_bytes(&a->body));
	buf_put_char(&c->out, '\n');
}

int show_result(struct cli *c, struct url *u, const struct buf *body,
		print_fn *print)
{
	struct answer a;
	int rc = ask(c, u, body, &a);

	if (rc == EXIT_OK && c->json)
		answer_pass(c, &a);
	else if (rc == EXIT_OK)
		print(c, a.json);
	answer_free(&a);
	return rc;
}

int show_answer(struct cli *c, struct url *u, print_fn *print)
{
	return show_result(c, u, NULL, print);
}

int show_path(struct cli *c, const char *path, print_fn *print)
{
	struct url u;

	url_init(&u, c, path);
	return show_answer(c, &u, print);
}

void print_next(struct cli *c, const cJSON *answer, const char *option)
{
	if (json_is_null(answer, "next"))
		return;
	buf_printf(&c->out, "more: add --%s ", option);
	put_safe(&c->out, json_string(answer, "next"));
	buf_put_char(&c->out, '\n');
}

void put_json_line(struct cli *c, const cJSON *value)
{
	char *text = cJSON_PrintUnformatted(value);

	buf_put(&c->out, bytes_of(text));
	buf_put_char(&c->out, '\n');
	cJSON_free(text);
}

/* ---- reading ---- */

const cJSON *json_member(const cJSON *object, const char *name)
{
	return cJSON_GetObjectItemCaseSensitive(object, name);
}

struct bytes json_string(const cJSON *object, const char *name)
{
	return bytes_of(cJSON_GetStringValue(json_member(object, name)));
}

struct bytes json_resource(struct cli *c, const cJSON *object)
{
	const struct bytes database = json_string(object, "database");
	struct buf text;

	buf_init(&text, &c->arena.as_mem);
	buf_put(&text, json_string(object, "resource"));
	if (database.len > 0) {
		buf_put_text(&text, " (");
		buf_put(&text, database);
		buf_put_char(&text, ')');
	}
	return buf_bytes(&text);
}

struct bytes json_joined(struct cli *c, const cJSON *object, const char *name,
			 const char *between)
{
	const cJSON *list = json_member(object, name), *item;
	struct buf text;

	buf_init(&text, &c->arena.as_mem);
	cJSON_ArrayForEach(item, list)
	{
		buf_put_text(&text, item == list->child ? "" : between);
		buf_put(&text, bytes_of(cJSON_GetStringValue(item)));
	}
	return buf_bytes(&text);
}

uint64_t json_count(const cJSON *object, const char *name)
{
	const cJSON *item = json_member(object, name);

	if (!cJSON_IsNumber(item) || item->valuedouble < 0 ||
	    item->valuedouble > 9007199254740992.0)
		return 0;
	return (uint64_t)item->valuedouble;
}

bool json_flag(const cJSON *object, const char *name)
{
	return cJSON_IsTrue(json_member(object, name));
}

bool json_is_null(const cJSON *object, const char *name)
{
	const cJSON *item = json_member(object, name);

	return !item || cJSON_IsNull(item);
}
