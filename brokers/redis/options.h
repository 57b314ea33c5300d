#ifndef REDISCLIENT_OPTIONS_H
#define REDISCLIENT_OPTIONS_H

/*
 * The settings of a Redis client, which the relay and libtreaty-consume spell alike.
 * All texts are borrowed, and NULL if they are not set.
 */

#include "base/buf.h"

#define REDIS_SEEDS_MAX 32

struct redis_address {
	char host[256];
	int port; /* 0: `host` is the path of a Unix socket */
};

/* The size of an address as text, and of an error that includes one. */
#define REDIS_ADDRESS_SIZE 272
#define REDIS_ERROR_SIZE   512

struct redis_login {
	const char *user;
	const char *password;
};

struct redis_options {
	/* One server, some nodes of a cluster, or the Sentinels. */
	struct redis_address seeds[REDIS_SEEDS_MAX];
	size_t n_seeds;
	struct redis_login login;
	uint32_t database;

	const char *sentinel_master;
	struct redis_login sentinel_login;

	bool tls;
	const char *tls_ca_file, *tls_cert_file, *tls_key_file;
	const char *tls_server_name;

	uint32_t wait_replicas;
	uint64_t
		connect_ms; /* for the connection, and each step of the login */
	uint64_t answer_ms;
};

/* Reads the path of a socket, or a comma-separated list of host:port, each of which
 * may begin with redis:// or rediss://. E_INVALID: *why. */
MUST_CHECK int redis_options_set_address(struct redis_options *o,
					 const char *text, struct buf *why);
/* Sets sentinel.master, tls.ca_file and the like. E_NOTFOUND: there is no such
 * setting. */
MUST_CHECK int redis_options_set(struct redis_options *o, const char *name,
				 const char *value);
/* Checks that the settings fit together, and loads the TLS files on trial. It
 * contacts no server. E_INVALID: *why. */
MUST_CHECK int redis_options_check(const struct redis_options *o,
				   struct buf *why);

/* Reads host:port, [::1]:port or, as Redis writes it, ::1:port. The host may be
 * empty. */
bool redis_address_read(struct redis_address *out, struct bytes text);
/* False: the host is too long, or the port is out of range. */
bool redis_address_set(struct redis_address *out, struct bytes host,
		       long long port);
bool redis_address_equal(const struct redis_address *a,
			 const struct redis_address *b);
void redis_address_print(const struct redis_address *a,
			 char out[REDIS_ADDRESS_SIZE]);

#endif
