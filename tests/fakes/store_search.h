#ifndef TESTS_FAKES_STORE_SEARCH_H
#define TESTS_FAKES_STORE_SEARCH_H

/*
 * A brute-force oracle for store_search() and store_search_audits(). It draws transactions,
 * audit entries and filters, and decides each case with the C library's string functions.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tc/store/store.h"

#define ORACLE_MAX 6000

struct oracle_tx {
	uint64_t number, began_ms, ended_ms;
	enum gtx_status status;
	enum gtx_kind kind;
	char name[32], key[48];
	const char *application;
	unsigned n_branches;
	struct {
		enum branch_mode mode;
		const char *resource;
	} branches[3];
	bool is_kept;
};

/* Zero it, and set .random to any seed. */
struct search_oracle {
	uint64_t random;
	struct oracle_tx all[ORACLE_MAX]; /* by number */
	size_t n_ended;
	struct audit audits[ORACLE_MAX];
	size_t n_audits;
};

/* Archives `n` more transactions, some of them long after their neighbours, and adds an audit
 * entry for every fourth. */
void oracle_archive(struct search_oracle *o, struct store *s, uint64_t epoch,
		    size_t n);
/* Marks those that the store's plain list lacks as pruned. Returns how many are left. */
size_t oracle_note_pruned(struct search_oracle *o, struct store *s);
/* Compares that many searches of each kind, and the reach. */
void oracle_check(struct search_oracle *o, struct store *s, int searches);

#endif
