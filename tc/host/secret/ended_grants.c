#include "tc/host/secret/ended_grants.h"

#include "base/log.h"
#include "base/shell.h"
#include "tc/auth/auth.h"

/* `ctx` points to the wall clock's time. */
static bool log_token(void *ctx, const struct book_entry *e)
{
	const struct api_token_record *token = &e->token;
	struct buf command;

	if (!token->predates_owners || api_token_over(token, *(uint64_t *)ctx))
		return true;
	buf_init(&command, &mem_heap);
	buf_printf(&command, "treaty token set %llu --scope backoffice",
		   (unsigned long long)e->id);
	if (token->scopes & SCOPE_READ)
		buf_put_text(&command, ",read");
	LOG_WARN(
		"this token's inherited grant has ended, so it steers only its own service's work; run the command, with the scope service in place of backoffice unless it needs all work",
		LOG_B("label", token->label),
		LOG_B("command", buf_bytes(&command)));
	buf_fini(&command);
	return true;
}

/* A key cannot be changed, so the command creates one with the same resources. */
static bool log_key(void *ctx, const struct book_entry *e)
{
	const struct app_key_record *key = &e->key;
	struct buf command;

	/* A key for its own transactions has lost nothing, and cannot have the grant. */
	if (!key->predates_owners || key->own_only ||
	    app_key_over(key, *(uint64_t *)ctx))
		return true;
	buf_init(&command, &mem_heap);
	buf_put_text(&command, "treaty key create ");
	shell_put_word(&command, key->application);
	buf_put_text(&command, " --backoffice --out treaty.key");
	for (size_t i = 0; i < key->n_rules; i++) {
		buf_put_text(&command, i == 0 ? " --resources " : ",");
		shell_put_word(&command, key->rules[i]);
	}
	LOG_WARN(
		"this key's inherited grant has ended, so it reaches only its own application's work; run the command, with --backoffice only if it needs all work, then deploy the new key and revoke this one",
		LOG_B("application", key->application),
		LOG_B("key_id", key->key_id),
		LOG_B("command", buf_bytes(&command)));
	buf_fini(&command);
	return true;
}

void ended_grants_log(const struct door_port *port)
{
	uint64_t wall_ms = port->wall_ms(port->ctx);

	book_each(port->auth->book, BOOK_TOKEN, log_token, &wall_ms);
	book_each(port->auth->book, BOOK_KEY, log_key, &wall_ms);
}
