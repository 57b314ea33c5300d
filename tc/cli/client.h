#ifndef TC_CLI_CLIENT_H
#define TC_CLI_CLIENT_H

/*
 * One question to the coordinator's HTTP door, and the exit code that its
 * answer means.
 */

#include "tc/cli/cli.h"

#include <cJSON.h>

#define REPLY_MS 45000L /* longer than the coordinator waits for a reply */

struct url {
	struct buf text;
	bool has_query;
	bool drop;  /* DELETE it */
	bool dry;   /* a POST that changes nothing */
	bool plain; /* the answer is no JSON */
	/* With .plain: takes the body of a 200 piece by piece, however long that
	 * lasts. False ends the transfer. The caller reports one that broke off. */
	bool (*sink)(void *ctx, struct bytes part);
	void *sink_ctx;
};

/* Path segments and parameters are escaped here. */
void url_init(struct url *u, struct cli *c, const char *path);
void url_segment(struct url *u, const char *segment);
void url_param(struct url *u, const char *name, const char *value); /* NULL:
								       none */

/* "/SEGMENT", escaped. */
void put_segment(struct buf *out, const char *segment);

struct answer {
	long status; /* 0: none came */
	/* An order left, and nobody has said whether it was carried out. */
	bool unknown;
	bool led; /* a standby sent us on to the leader of its group */
	struct buf body;
	double ms;
	cJSON *json;        /* of the body */
	const char *cookie; /* the session's, if it was wanted and set */
};

/*
 * GET, or POST of `body` (JSON) if it is given, or DELETE. EXIT_OK: status 200
 * to 202 and valid JSON. Anything else has been complained about already;
 * EXIT_UNREACHABLE: surely nothing was done. answer_free() it in any case.
 */
MUST_CHECK int ask(struct cli *c, struct url *u, const struct buf *body,
		   struct answer *out);
/* Fine on a zeroed one. */
void answer_free(struct answer *a);
/* The body as it came, and a newline. For --json. */
void answer_pass(struct cli *c, const struct answer *a);

typedef void print_fn(struct cli *c, const cJSON *answer);

/* GET it; print it for people, or pass it on. The whole of a command. */
MUST_CHECK int show_answer(struct cli *c, struct url *u, print_fn *print);
/* The same for a path without parameters. */
MUST_CHECK int show_path(struct cli *c, const char *path, print_fn *print);
/* The same with the `body` of ask(). */
MUST_CHECK int show_result(struct cli *c, struct url *u, const struct buf *body,
			   print_fn *print);
/* "more: add --OPTION CURSOR", if there is a page behind. */
void print_next(struct cli *c, const cJSON *answer, const char *option);
/* A part of an answer, as one line of JSON. */
void put_json_line(struct cli *c, const cJSON *value);

/* ---- reading it; what is not there is "", 0, false ---- */

struct bytes json_string(const cJSON *object, const char *name);
/* Its "resource", and its "database" in brackets if it has one. In the arena. */
struct bytes json_resource(struct cli *c, const cJSON *object);
/* The strings of an array, with `between` between them. In the arena. */
struct bytes json_joined(struct cli *c, const cJSON *object, const char *name,
			 const char *between);
uint64_t json_count(const cJSON *object, const char *name);
bool json_flag(const cJSON *object, const char *name);
bool json_is_null(const cJSON *object, const char *name);
const cJSON *json_member(const cJSON *object, const char *name);

#endif
