#include "rm-agent/at/capture/agent/publish.h"

#include "base/wire/capture.h"
#include "rm-agent/at/resource/resource_impl.h"

/* It checks the server again in the transaction that publishes, because a pooler may change it. */
static int publish_on(struct at_resource *r, struct db *db, struct arena *arena)
{
	const struct db_client client = db_client(db);
	struct value params[4];
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT treaty_at.publish($1, $2, $3, $4)::pg_catalog.text"),
		.params = params,
		.n_params = ARRAY_LEN(params),
	};
	char document[IDENTITY_STAMP_MAX];
	const char *stamp = document + strlen(STAMP_PREFIX);
	struct buf label, refusal;
	struct db_result none;
	struct instance admitted, in;
	int rc = instance_read(db, &admitted);

	buf_init(&label, &arena->as_mem);
	buf_init(&refusal, &arena->as_mem);
	if (rc != OK)
		return resource_fail(db, rc, "identifying the server");
	/* This may need a second connection, so no transaction may hold a pooler's last one. */
	rc = identity_admit(r->identity, db, &refusal);
	/* Any other refusal is about this connection or this agent. */
	if (rc != OK && !(rc == E_DENIED && identity_is_copy(r->identity)))
		return agent_fail(rc, "%s", buf_text(&refusal));
	rc = db_begin(db);
	if (rc == OK)
		rc = instance_read(db, &in);
	if (rc != OK)
		return resource_fail(db, rc, "identifying the server");
	if (in.id != admitted.id)
		return agent_fail(E_AGAIN,
				  "the connection has moved to another server");
	(void)identity_stamp(r->identity, db, document);
	db_client_put_database(&label, &client);
	if (buf_error(&label) != OK || buf_error(&refusal) != OK)
		return agent_fail(E_NOMEM, "out of memory");
	params[0] = (struct value){ VALUE_TEXT, bytes_of(r->id) };
	params[1] = (struct value){
		VALUE_TEXT, { (const uint8_t *)stamp, strcspn(stamp, "\"") }
	};
	params[2] = (struct value){ VALUE_TEXT, buf_bytes(&label) };
	params[3] = (struct value){ VALUE_TEXT, bytes_of(buf_text(&refusal)) };
	rc = db_exec(db, &stmt, arena, &none);
	if (rc == OK)
		rc = db_commit(db);
	return rc == OK ? OK : resource_fail(db, rc, "publishing the identity");
}

int capture_publish(struct at_resource *r, bool again)
{
	const struct capture_state state = capture_state_of(r, false);
	const uint64_t version = identity_version(r->identity);
	const uint64_t wanted = instance_hash(version, bytes_of(state.id));
	struct db_error error;
	struct arena arena;
	struct db *db;
	int rc;

	if (!capture_is_in_use(state.mode) || state.refusal[0] ||
	    r->link.seata || version == 0 ||
	    (wanted == r->capture_published && !again))
		return OK;
	db = resource_take(r, &error, &rc);
	if (db) {
		arena_init(&arena, &mem_heap, 0);
		rc = publish_on(r, db, &arena);
		arena_fini(&arena);
		resource_give(r, db);
	} else {
		(void)agent_fail(rc, "connecting: %s", error.message);
	}
	/* After a restart, the pool's connections fail one by one. */
	r->capture_published = rc == E_CLOSED && db ? 0 : wanted;
	return rc;
}
