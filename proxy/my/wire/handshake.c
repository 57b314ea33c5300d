#include "proxy/my/wire/handshake.h"

#define PROTOCOL_10 10

/* Offsets from the lower half of a greeting's capabilities. */
#define GREETING_UPPER   5
#define GREETING_MARIADB 14
#define LOGIN_MARIADB    28

static bool version_contains(struct bytes version, struct bytes word)
{
	return memmem(version.data, version.len, word.data, word.len) != NULL;
}

static void read_version(struct bytes text, struct mywire_greeting *out)
{
	const struct bytes prefix = BYTES("5.5.5-");
	struct reader r = reader_of(text);

	out->mariadb = version_contains(text, BYTES("MariaDB")) ||
		       version_contains(text, BYTES("-maria-"));
	/* MariaDB before 11 prefixes its version, for old replicas. */
	if (out->mariadb && bytes_has_prefix(text, prefix))
		(void)read_raw(&r, prefix.len);
	for (int part = 0; part < 3; part++) {
		unsigned n = 0;

		for (uint8_t c; (c = read_u8(&r)) >= '0' && c <= '9';)
			n = n * 10 + (unsigned)(c - '0');
		out->version = out->version * 100 + n;
	}
}

bool mywire_read_greeting(struct bytes message, struct mywire_greeting *out)
{
	struct reader r = reader_of(message);
	uint64_t extended;

	*out = (struct mywire_greeting){ 0 };
	if (read_u8(&r) != PROTOCOL_10)
		return false;
	read_version(mywire_read_cstring(&r), out);
	out->connection_id = (uint32_t)mywire_read_int(&r, 4);
	read_into(&r, out->nonce, 8);
	(void)read_u8(&r);
	out->capabilities_at = message.len - reader_left(&r);
	out->capabilities = mywire_read_int(&r, 2);
	(void)read_raw(&r, 3); /* collation, status */
	out->capabilities |= mywire_read_int(&r, 2) << 16;
	(void)read_raw(&r, 7); /* the nonce's length, filler */
	extended = mywire_read_int(&r, 4);
	if (!(out->capabilities & MYWIRE_NOT_MARIADB))
		out->capabilities |= extended << 32;
	read_into(&r, out->nonce + 8, MYWIRE_NONCE - 8);
	return !r.failed && out->capabilities & MYWIRE_PROTOCOL_41;
}

void mywire_set_greeting_capabilities(uint8_t *message,
				      const struct mywire_greeting *greeting,
				      uint64_t capabilities)
{
	uint8_t *at = message + greeting->capabilities_at;

	mywire_set_int(at, capabilities, 2);
	mywire_set_int(at + GREETING_UPPER, capabilities >> 16, 2);
	if (!(capabilities & MYWIRE_NOT_MARIADB))
		mywire_set_int(at + GREETING_MARIADB, capabilities >> 32, 4);
}

static struct bytes read_auth(struct reader *r, uint64_t capabilities)
{
	if (capabilities & MYWIRE_LENENC_AUTH)
		return mywire_read_string(r);
	if (capabilities & MYWIRE_SECURE_CONNECTION)
		return read_raw(r, read_u8(r));
	return mywire_read_cstring(r);
}

/* Reads a copy, because only the server may reject a login for its attributes. */
static struct bytes find_attribute(struct reader r, uint64_t capabilities,
				   const char *wanted)
{
	if (!(capabilities & MYWIRE_CONNECT_ATTRS))
		return BYTES("");
	r = reader_of(mywire_read_string(&r));
	while (!r.failed && reader_left(&r) > 0) {
		const struct bytes name = mywire_read_string(&r);
		const struct bytes value = mywire_read_string(&r);

		if (bytes_equal(name, bytes_of(wanted)))
			return value;
	}
	return BYTES("");
}

bool mywire_read_login(uint64_t server_capabilities, struct bytes message,
		       struct mywire_login *out)
{
	struct reader r = reader_of(message);
	uint64_t capabilities = mywire_read_int(&r, 4), extended;

	(void)read_raw(&r, LOGIN_MARIADB - 4);
	extended = mywire_read_int(&r, 4);
	if (!((capabilities | server_capabilities) & MYWIRE_NOT_MARIADB))
		capabilities |= extended << 32;
	*out = (struct mywire_login){
		.capabilities = capabilities,
		.is_ssl_request = capabilities & MYWIRE_SSL && reader_done(&r),
	};
	if (!out->is_ssl_request) {
		out->user = mywire_read_cstring(&r);
		out->auth = read_auth(&r, capabilities);
		if (capabilities & MYWIRE_CONNECT_WITH_DB)
			out->database = mywire_read_cstring(&r);
		if (capabilities & MYWIRE_PLUGIN_AUTH)
			out->plugin = mywire_read_cstring(&r);
		out->program = find_attribute(r, capabilities, "program_name");
		out->driver = find_attribute(r, capabilities, "_client_name");
	}
	return !r.failed && capabilities & MYWIRE_PROTOCOL_41;
}

void mywire_set_login_capabilities(uint8_t *message,
				   uint64_t server_capabilities,
				   uint64_t capabilities)
{
	mywire_set_int(message, capabilities, 4);
	if (!((capabilities | server_capabilities) & MYWIRE_NOT_MARIADB))
		mywire_set_int(message + LOGIN_MARIADB, capabilities >> 32, 4);
}

bool mywire_read_change_user(uint64_t capabilities, struct bytes message,
			     struct mywire_login *out)
{
	struct reader r = reader_of(message);

	*out = (struct mywire_login){ .capabilities = capabilities };
	(void)read_u8(&r);
	out->user = mywire_read_cstring(&r);
	out->auth = read_auth(&r, capabilities & ~MYWIRE_LENENC_AUTH);
	out->database = mywire_read_cstring(&r);
	if (capabilities & MYWIRE_PLUGIN_AUTH && reader_left(&r) > 2) {
		(void)read_raw(&r, 2); /* the collation */
		out->plugin = mywire_read_cstring(&r);
		out->program = find_attribute(r, capabilities, "program_name");
		out->driver = find_attribute(r, capabilities, "_client_name");
	}
	return !r.failed;
}

bool mywire_plugin_hides_password(struct bytes plugin)
{
	/* caching_sha2_password asks for the password in a step of its own. */
	static const char *const plugins[] = {
		"",
		"mysql_native_password",
		"mysql_old_password",
		"caching_sha2_password",
		"client_ed25519",
		"parsec",
		"auth_gssapi_client",
		"authentication_kerberos_client",
	};

	for (size_t i = 0; i < ARRAY_LEN(plugins); i++)
		if (bytes_equal(plugin, bytes_of(plugins[i])))
			return true;
	return false;
}
