#include "rm-agent/net/tls_client.h"

#include "base/os/clock.h"
#include "base/os/secret_access.h"

#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#define HANDSHAKE_MS 5000

static int copy_path(const char **out, const char *given, const char *variable)
{
	const char *path = given ? given : getenv(variable);

	if (!path || !*path)
		return OK;
	*out = mem_text(&mem_heap, bytes_of(path));
	return *out ? OK : E_NOMEM;
}

int tls_files_init(struct tls_files *f, const struct tls_files *given)
{
	int rc;

	*f = (struct tls_files){ 0 };
	rc = copy_path(&f->ca, given->ca, "TREATY_TLS_CA_FILE");
	if (rc == OK)
		rc = copy_path(&f->cert, given->cert, "TREATY_TLS_CERT_FILE");
	if (rc == OK)
		rc = copy_path(&f->key, given->key, "TREATY_TLS_KEY_FILE");
	return rc;
}

void tls_files_fini(struct tls_files *f)
{
	mem_free(&mem_heap, (void *)f->ca);
	mem_free(&mem_heap, (void *)f->cert);
	mem_free(&mem_heap, (void *)f->key);
}

/* A file that cannot be opened is reported when it is loaded. */
static bool key_is_exposed(const char *path)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	bool exposed;

	if (fd < 0)
		return false;
	exposed = secret_access_of(fd, path, SECRET_GROUP_READS) !=
		  SECRET_PRIVATE;
	(void)close(fd);
	return exposed;
}

static int load_tls_files(struct tls_config **out, const struct tls_files *f,
			  const char *host, struct buf *why)
{
	const struct tls_trust trust = { .verify = TLS_VERIFY_HOST,
					 .host = host,
					 .ca_file = f->ca,
					 .cert_file = f->cert,
					 .key_file = f->key };

	if (!f->cert != !f->key) {
		buf_put_text(why, "a client certificate and its key must be "
				  "given together");
		return E_INVALID;
	}
	if (f->key && key_is_exposed(f->key)) {
		buf_printf(why,
			   "other users could read or change the TLS key; make "
			   "this user its owner, and run: chmod 600 %s",
			   f->key);
		return E_DENIED;
	}
	return tls_config_for_client(out, &trust, why);
}

int tls_files_check(const struct tls_files *f, struct buf *why)
{
	struct tls_config *config = NULL;
	int rc = load_tls_files(&config, f, NULL, why);

	tls_config_free(config);
	return rc;
}

struct handshake_wait {
	struct pollfd socket, stop;
	uint64_t until_ms;
};

/* E_AGAIN: the socket is ready. */
static int wait_for_socket(const struct handshake_wait *w, struct buf *why)
{
	struct pollfd both[] = { w->socket, w->stop };
	uint64_t now = clock_ms();

	if (now >= w->until_ms) {
		buf_put_text(why, "the TLS handshake timed out");
		return E_IO;
	}
	(void)poll(both, ARRAY_LEN(both), (int)(w->until_ms - now));
	return both[1].revents ? E_CLOSED : E_AGAIN;
}

static int shake_hands(struct tls_client *c, struct handshake_wait *w,
		       struct buf *why)
{
	int rc = tls_handshake(c->link, &w->socket.events, why);

	if (rc == E_AGAIN)
		return wait_for_socket(w, why);
	if (rc != OK && rc != E_DENIED && !tls_alert(c->link))
		buf_put_text(why, " Is this a tls:// address in treatyd's "
				  "agents_listen?");
	return rc == OK ? OK : E_IO;
}

static int read_first_bytes(struct tls_client *c, struct handshake_wait *w,
			    struct buf *why)
{
	uint8_t record[TLS_RECORD_MAX];
	size_t n = 0;
	int rc = tls_recv(c->link, record, sizeof record, &n);

	w->socket.events = POLLIN;
	if (rc == E_AGAIN)
		return wait_for_socket(w, why);
	if (rc == OK) {
		buf_put(&c->first, (struct bytes){ record, n });
		return buf_error(&c->first);
	}
	buf_printf(why,
		   "treatyd ended the TLS handshake (%s); it may require a "
		   "client certificate that agents_tls_client_ca has signed",
		   tls_alert(c->link) ? tls_alert(c->link) : "no alert");
	return E_IO;
}

int tls_client_start(struct tls_client *c, const struct tls_files *f,
		     const char *host, int fd, int stop, struct buf *why)
{
	struct handshake_wait w = { .socket = { .fd = fd },
				    .stop = { .fd = stop, .events = POLLIN },
				    .until_ms = clock_ms() + HANDSHAKE_MS };
	int rc;

	*c = (struct tls_client){ 0 };
	buf_init(&c->first, &mem_heap);
	rc = load_tls_files(&c->config, f, host, why);
	if (rc == OK) {
		c->link = tls_link_new(c->config, fd, BYTES(""));
		rc = c->link ? E_AGAIN : E_NOMEM;
	}
	while (rc == E_AGAIN)
		rc = shake_hands(c, &w, why);
	if (rc == OK)
		do
			rc = read_first_bytes(c, &w, why);
		while (rc == E_AGAIN);
	if (rc == OK)
		return OK;
	if (rc == E_NOMEM)
		buf_put_text(why, "out of memory");
	tls_client_end(c);
	return rc == E_CLOSED ? E_CLOSED : E_IO;
}

void tls_client_end(struct tls_client *c)
{
	if (!c->config)
		return;
	tls_link_free(c->link);
	tls_config_free(c->config);
	buf_fini(&c->first);
	*c = (struct tls_client){ 0 };
}
