#ifndef PROXY_MY_WIRE_STATEMENT_H
#define PROXY_MY_WIRE_STATEMENT_H

/*
 * The prepared statements of a session. An execution may rely on what was sent
 * long before the xid: the text, the parameter types, long data and column
 * definitions. So the proxy records all of these, also while it only passes.
 *
 * Pure. One owner at a time.
 */

#include "base/map.h"
#include "proxy/my/wire/packet.h"
#include "proxy/my/wire/text.h"

/* MariaDB: the id that stands for the statement prepared last. */
#define MYWIRE_LAST_PREPARED 0xffffffffu

struct mywire_slot {
	uint16_t type; /* as on the wire, with the flag for unsigned */
	bool is_long; /* COM_STMT_SEND_LONG_DATA came since the last execution */
	struct buf long_data;
};

struct mywire_statement {
	struct map_node node;
	const struct mem *mem;
	uint32_t id;
	struct bytes sql;
	const char *database;        /* in which it was prepared */
	struct mywire_syntax syntax; /* likewise */
	size_t n_params, n_columns;
	struct mywire_slot *slots; /* one for each parameter */
	bool has_types;
	bool asked_for_cursor; /* in any execution */
	bool has_long_data;
	bool lost_long_data; /* it was too much to keep, or for no parameter */
	/* The definitions that the server sent last, each by buf_put_bytes(). */
	struct buf columns;

	/* Where the proxy has made client and server disagree. */
	bool is_local;             /* SET treaty_xid: the server never saw it */
	bool server_lacks_types;   /* the client sent them to the proxy only */
	bool server_has_long_data; /* and no execution has used it up */
	bool client_lacks_columns; /* its cached definitions may be others */
};

/* NULL: out of memory. Copies both texts. */
struct mywire_statement *mywire_statement_new(const struct mem *mem,
					      struct bytes sql,
					      const char *database);
/* Notes the server's reply. E_NOMEM. */
MUST_CHECK int mywire_statement_prepared(struct mywire_statement *st,
					 uint32_t id, size_t n_params,
					 size_t n_columns);
void mywire_statement_free(struct mywire_statement *st);

struct mywire_statements {
	struct map by_id;
	uint32_t last_id;  /* of the last COM_STMT_PREPARE; 0 if it failed */
	size_t long_bytes; /* of all statements */
};

MUST_CHECK int mywire_statements_init(struct mywire_statements *all,
				      const struct mem *mem);
void mywire_statements_clear(struct mywire_statements *all);
void mywire_statements_fini(struct mywire_statements *all);

/* NULL: there is none. */
struct mywire_statement *mywire_statements_find(struct mywire_statements *all,
						uint32_t id);
/* Takes the statement over, in place of any that has the same id. */
void mywire_statements_add(struct mywire_statements *all,
			   struct mywire_statement *st);
void mywire_statements_close(struct mywire_statements *all,
			     struct mywire_statement *st);

/* Records a COM_STMT_SEND_LONG_DATA, while all statements together hold at most
 * `max` bytes. */
void mywire_statements_add_long(struct mywire_statements *all,
				struct mywire_statement *st,
				struct bytes message, size_t max);
/* The statement was executed or reset. */
void mywire_statements_drop_long(struct mywire_statements *all,
				 struct mywire_statement *st);

#endif
