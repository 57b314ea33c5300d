#include "tc/store/remote/remote_identity.h"

#include "tc/store/remote/remote_group.h"

static int select_identity(struct remote_link *l,
			   struct store_identity *identity,
			   struct remote_digest *digest)
{
	struct remote_statement s = { .sql = l->place->kind->sql->identity };
	const struct remote_result *r = &s.result;
	int rc = remote_link_run(l, "reading its identity", &s, 1);

	*identity = (struct store_identity){ .id = 0 };
	*digest = (struct remote_digest){ 0 };
	if (rc != OK)
		return l->why == REMOTE_NO_TABLES ? OK : rc;
	if (r->n == 1) {
		identity->id = remote_number(r, 0, 0);
		identity->generation = remote_number(r, 0, 1);
		identity->state = (enum store_state)remote_number(r, 0, 2);
		identity->moved_generation = remote_number(r, 0, 3);
		store_location(identity->moved_to, remote_bytes(r, 0, 4));
		digest->mark = remote_number(r, 0, 5);
		digest->batch = remote_number(r, 0, 6);
		digest->sum = remote_number(r, 0, 7);
		if (remote_number(r, 0, 8) == 0)
			rc = remote_link_refuse(
				l, E_CORRUPT, "reading its identity",
				"the row of treaty_group or treaty_moved is missing",
				"; restore a backup");
	}
	remote_statements_clear(&s, 1);
	return rc;
}

int remote_identity_read(struct remote_link *l, struct store_identity *identity,
			 struct remote_digest *digest)
{
	int rc = select_identity(l, identity, digest);

	if (rc != OK || l->place->any_state)
		return rc;
	return store_identity_check(identity, l->place->name, &l->error);
}

/* Several nodes may do this at once; the first row stays. */
static int create_identity(struct remote_link *l,
			   const struct store_identity *wanted)
{
	static const char doing[] = "creating the table treaty_identity";
	const struct remote_sql *sql = l->place->kind->sql;
	struct remote_args args = { 0 };
	struct remote_statement table = { .sql = sql->make_identity };
	struct remote_statement row = { .sql = sql->add_identity,
					.args = &args };
	int rc = remote_link_run(l, doing, &table, 1);

	remote_args_number(&args,
			   wanted->id ? wanted->id : store_identity_draw().id);
	remote_args_number(&args, wanted->generation);
	if (rc == OK)
		rc = remote_link_run(l, doing, &row, 1);
	remote_statements_clear(&table, 1);
	remote_statements_clear(&row, 1);
	return rc;
}

/* *identity is as the guard left it. */
static int check_identity(struct remote_link *l,
			  struct store_identity *identity, bool *stored)
{
	struct store_guard *guard = l->place->guard;
	struct remote_digest digest;
	int rc = remote_identity_read(l, identity, &digest);

	*stored = identity->id != 0;
	return rc == OK && guard ? guard->check(guard, identity, &l->error)
				 : rc;
}

int remote_identity_admit(struct remote_link *l, enum remote_admission how)
{
	struct store_guard *guard = l->place->guard;
	struct store_identity identity;
	bool stored;
	int rc = check_identity(l, &identity, &stored);

	if (rc == OK && !stored && how == ADMIT_TAKE) {
		rc = create_identity(l, &identity);
		if (rc == OK)
			rc = check_identity(l, &identity, &stored);
	}
	if (rc == OK && stored && guard && how != ADMIT_CHECK)
		rc = guard->bind(guard, &identity, &l->error);
	return rc;
}

static int taken_over(struct remote_link *l, const char *doing)
{
	return remote_link_refuse(l, E_STATE, doing,
				  "another coordinator took over", "");
}

int remote_identity_write(struct remote_link *l, uint64_t epoch, uint64_t mark,
			  const struct store_identity *identity)
{
	static const char doing[] = "writing its identity";
	struct remote_args args = { 0 };
	struct remote_statement s = { .sql = l->place->kind->sql->relabel,
				      .args = &args };
	struct store_identity stored;
	struct remote_digest digest;
	int rc;

	remote_args_number(&args, epoch);
	remote_args_number(&args, mark);
	remote_args_number(&args,
			   (uint64_t)store_format_for(STORE_REMOTE_FORMAT,
						      identity->state));
	remote_args_number(&args, identity->id);
	remote_args_number(&args, identity->generation);
	remote_args_number(&args, (uint64_t)identity->state);
	remote_args_number(&args, identity->moved_generation);
	remote_args_bytes(&args, bytes_of(identity->moved_to));
	rc = remote_link_run(l, doing, &s, 1);
	remote_statements_clear(&s, 1);
	if (rc == OK && l->warned)
		return remote_link_refuse(
			l, E_IO, doing,
			"the commit may not have reached a replica", "");
	/* On Galera a takeover may abort the statement and still let COMMIT succeed. */
	if (rc == OK)
		rc = select_identity(l, &stored, &digest);
	if (rc == OK && (stored.id != identity->id ||
			 stored.generation != identity->generation ||
			 stored.state != identity->state))
		return taken_over(l, doing);
	return rc;
}

int remote_digest_write(struct remote_link *l, uint64_t epoch,
			const struct remote_digest *digest)
{
	static const char doing[] = "writing the digest of its rows";
	const struct remote_sql *sql = l->place->kind->sql;
	struct remote_args fence = { 0 }, args = { 0 };
	/* A takeover ends a frozen session only if it has locked a fence row. */
	struct remote_statement s[] = {
		{ .sql = sql->sweep, .args = &fence },
		{ .sql = sql->digest_set, .args = &args },
	};
	int rc;

	remote_args_number(&fence, epoch);
	remote_args_number(&args, epoch);
	remote_args_number(&args, digest->mark);
	remote_args_number(&args, digest->batch);
	remote_args_number(&args, digest->sum);
	rc = remote_link_run(l, doing, s, ARRAY_LEN(s));
	remote_statements_clear(s, ARRAY_LEN(s));
	return rc != OK && l->why == REMOTE_FENCED ? taken_over(l, doing) : rc;
}
