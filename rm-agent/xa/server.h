#ifndef RM_AGENT_XA_SERVER_H
#define RM_AGENT_XA_SERVER_H

/*
 * What XA needs of a database, in the dialects of PostgreSQL and of MySQL and
 * MariaDB.
 *
 * Rules
 * -----
 *  - Connections are those of rm-agent/db; on failure db_error() says why, and
 *    codes are those of db_exec() where nothing else is said.
 *  - "Done" is judged by the answer to the very command (the command tag), not
 *    by the absence of an error. E_UNKNOWN: the connection was lost meanwhile.
 */

#include "base/wire/xa_gid.h"
#include "rm-agent/db/db.h"
#include "rm-agent/xa/verdict.h"

/* What the trace of a branch is looked up by. */
struct xa_mark {
	struct bytes stamp; /* identity_stamp(); empty: unknown */
	/* PostgreSQL's 64-bit transaction id; "" unknown. In MySQL's phase two, the thread id
	 * of a session that detaches its branches. */
	char xact[24];
	/* PostgreSQL: when the transaction began, by the server's clock. Phase two has
	 * it only if .xact may not be durable, so that a crash can reassign that id. */
	uint64_t began_us;
	const char *table; /* MySQL: `schema`.`table` */
	bool read_only;    /* the branch was started so */
	/* PostgreSQL's phase two: the gid's pid is known to be a backend's, not a pooler's. */
	bool real_pid;
};

/* MySQL: stands for the thread id of a session that its own application must not wait for or
 * end, because it is behind a pooler or detaches its branches. */
#define XA_NO_THREAD 0xffffffffu

static inline bool xa_has_thread(const struct xa_gid *gid)
{
	return (uint32_t)gid->session != XA_NO_THREAD;
}

/* A branch's error at an agent that stands in for its program (stand_in.h). */
#define XA_SESSION_LIVES                                                       \
	"its program is not connected to treatyd, but its database session lives; if the program is dead, end the session "
#define XA_SESSION_UNKNOWN                                                     \
	"its program is not connected to treatyd, but may live: a pooler or libtreaty 0.9 hides its database session; start the program, or if it is dead, run the statement that `treaty tx show` gives"

struct xa_server {
	/* Id of the session: backend pid; start of the server and thread id.
	 * *detaching: the pid or thread id if the session detaches its branches, and is not pooled; else 0. */
	int (*session)(struct db *db, uint64_t *out, uint32_t *detaching);
	int (*begin)(struct db *db, const struct xa_gid *gid, bool read_only);
	/*
	 * Leave the trace by which the branch is found out about later; fills
	 * mark->xact. *wrote: false if the branch has certainly written nothing.
	 * E_ROLLED_BACK: the open transaction is not the one that begin() started.
	 */
	int (*mark)(struct db *db, const struct xa_gid *gid,
		    struct xa_mark *mark, bool *wrote);
	/* On any code but OK and E_UNKNOWN the branch is rolled back, or is so
	 * by undo(). */
	int (*prepare)(struct db *db, const struct xa_gid *gid);
	/* Both, for a branch that may write; codes as prepare(). NULL if mark() must
	 * first tell whether there is anything to prepare. */
	int (*mark_and_prepare)(struct db *db, const struct xa_gid *gid,
				struct xa_mark *mark);
	int (*commit)(struct db *db, const struct xa_gid *gid); /* one phase */
	/* Roll back what is not prepared; fine if there is nothing. */
	int (*undo)(struct db *db, const struct xa_gid *gid);

	/* Phase two. OK and *answer; any other code: later again. */
	int (*finish)(struct db *db, const struct xa_gid *gid, bool commit,
		      enum xa_answer *answer);
	/* The test for a fence, the commit and its proof in one round trip. False: the
	 * server has not confirmed a commit. Without *proven, trace() must still tell. */
	bool (*commit_unless_fenced)(struct db *db, const struct xa_gid *gid,
				     const struct xa_mark *mark, bool *proven);
	/* Whether the branch was prepared before the server's last start. */
	int (*predates_start)(struct db *db, const struct xa_gid *gid,
			      bool *yes);
	int (*listed)(struct db *db, const struct xa_gid *gid, bool *listed);
	int (*trace)(struct db *db, const struct xa_gid *gid,
		     const struct xa_mark *mark, enum xa_trace *out);
	/* Whether an OK of finish() must be checked by the trace. */
	bool verify;
	/* The preparing session must finish, or be gone first, unless the server has
	 * detached the branch. */
	bool pinned;
	/* Is that session certainly gone? */
	int (*session_gone)(struct db *db, uint64_t session, bool *gone);
	/* End that session, so that others may finish its branch. */
	int (*evict)(struct db *db, uint64_t session);
	/* Prepares a connection that is used only once to finish another program's branch.
	 * Appends to *obstacle if it must not. NULL if session_gone() is the only test. */
	int (*stand_in)(struct db *db, const struct xa_gid *gid,
			struct buf *obstacle);

	/* All branches that are prepared in this database and ours. */
	int (*list)(struct db *db, struct arena *arena, struct xa_gid **out,
		    size_t *n);
	/* Old traces; *n of them. */
	int (*purge)(struct db *db, const struct xa_mark *mark, uint32_t days,
		     size_t *n);
	/* Settings of a connection of the agent's own. */
	int (*set_up)(struct db *db);
};

extern const struct xa_server xa_pg;
extern const struct xa_server xa_my;

/* The server for this dialect; NULL: it does not support XA. */
const struct xa_server *xa_server_of(enum dialect dialect);

/* ---- what must be so before the first branch (gate_pg.c, gate_my.c) ---- */

/*
 * `app` is the application's connection (NULL: none), `own` the agent's. OK, or
 * a code with the text of treaty_last_error() that says what to set.
 */
MUST_CHECK int xa_gate_pg(struct db *app, struct db *own);
MUST_CHECK int xa_gate_my(struct db *own, bool weak_durability);
/* Find or make the table of traces. *out is `schema`.`table`, owned by the
 * caller. */
MUST_CHECK int xa_table_my(struct db *own, const char *name, bool may_create,
			   char **out);

/* ---- shared ---- */

/* Fail with the text of db_error() behind `what`. Returns rc. */
int xa_fail_db(struct db *db, int rc, const char *what);
/* One row of text: the values of a query without parameters, in the arena. */
MUST_CHECK int xa_row(struct db *db, const char *sql, struct arena *arena,
		      const char **values, size_t n);

#endif
