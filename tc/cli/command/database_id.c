#include "tc/cli/commands.h"

#include "base/json.h"
#include "rm-agent/identity/lineage.h"
#include "tc/cli/database.h"
#include "tc/cli/options.h"
#include "tc/cli/say.h"

/*
 * treaty database init, rename and adopt: an operator's rows in a database's lineage.
 */

enum decree { DECREE_INIT, DECREE_RENAME, DECREE_ADOPT };

static int append_decree(struct lineage *l, struct db *db,
			 const struct instance *in, enum decree decree)
{
	char id[INSTANCE_TEXT_MAX];
	int rc = OK;

	if (decree == DECREE_RENAME) {
		/* A repeated command must not void the locks under the new id. */
		for (size_t i = 0; i < l->n; i++)
			if (l->rows[i].event == LINEAGE_NAMED &&
			    l->rows[i].seq > 1 &&
			    l->rows[i].instance == in->id &&
			    l->rows[0].event != LINEAGE_COPIED)
				return OK;
		lineage_new_id(l, in, id);
		return lineage_append(l, db, in, LINEAGE_NAMED, 0, id);
	}
	if (l->n == 0)
		rc = lineage_append(l, db, in, LINEAGE_NAMED, 0, in->native);
	if (rc == OK && decree == DECREE_ADOPT)
		rc = lineage_append(l, db, in, LINEAGE_ADOPTED, 0, NULL);
	return rc;
}

static int record_decree(struct cli *c, struct db *db, const char *name,
			 enum decree decree)
{
	struct lineage *l = arena_alloc(&c->arena, sizeof *l);
	struct instance in;
	struct json j;
	int rc;

	if (db_dialect(db) == DIALECT_SQLITE) {
		complain(
			"a SQLite database is identified by its path; move a copy, or set the option resource");
		return EXIT_USAGE;
	}
	rc = l ? instance_locate(db, &in) : E_NOMEM;
	if (rc == OK && in.read_only) {
		complain("the server at %s is read-only; promote it first",
			 in.address);
		return EXIT_FAILED;
	}
	if (rc == OK)
		rc = lineage_load(l, db, &in, name, true);
	if (rc == OK && !l->table[0]) {
		complain("this user can neither read nor create " LINEAGE_TABLE
			 "; connect as the database's owner");
		return EXIT_FAILED;
	}
	if (rc == OK)
		rc = append_decree(l, db, &in, decree);
	if (rc != OK) {
		complain("the database's identity was not recorded: %s",
			 rc == E_NOMEM ? "out of memory"
				       : db_error(db)->message);
		return EXIT_FAILED;
	}
	name = name ? name : l->rows[0].resource;
	if (c->json) {
		json_init(&j, &c->out);
		json_object(&j, NULL);
		json_text(&j, "resource", bytes_of(name));
		json_end(&j);
	} else {
		put_safe(&c->out, bytes_of(name));
	}
	buf_put_char(&c->out, '\n');
	return EXIT_OK;
}

static int run_decree(struct cli *c, int argc, char **argv, const char *command,
		      enum decree decree)
{
	const char *name = NULL;
	const struct option options[] = { { "resource", 0, &name, NULL } };
	struct args a = { .argc = argc,
			  .argv = argv,
			  .options = options,
			  .n_options = decree == DECREE_ADOPT,
			  .words_min = 1,
			  .words_max = 1,
			  .anonymous = true };
	struct db *db = NULL;
	int rc;

	if (!args_begin(c, command, &a, &rc))
		return rc;
	rc = database_open(c, a.words[0], "the database", &db);
	if (rc == EXIT_OK)
		rc = record_decree(c, db, name, decree);
	db_free(db);
	return rc;
}

int command_database_init(struct cli *c, int argc, char **argv)
{
	return run_decree(c, argc, argv, "database init", DECREE_INIT);
}

int command_database_rename(struct cli *c, int argc, char **argv)
{
	return run_decree(c, argc, argv, "database rename", DECREE_RENAME);
}

int command_database_adopt(struct cli *c, int argc, char **argv)
{
	return run_decree(c, argc, argv, "database adopt", DECREE_ADOPT);
}
