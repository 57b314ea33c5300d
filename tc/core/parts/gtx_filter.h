#ifndef TC_CORE_PARTS_GTX_FILTER_H
#define TC_CORE_PARTS_GTX_FILTER_H

/*
 * The filter of a list of transactions, for the core (core_view.h) and the archive.
 */

#include "base/base.h"

struct gtx_filter {
	unsigned kinds;  /* bits 1 << enum gtx_kind; 0: any */
	int status;      /* -1: any */
	bool or_timeout; /* GTX_TIMEOUT_ROLLBACKED passes as well */
	/* Only those that need an operator: stopped as a whole, too. */
	bool hung;
	bool late;         /* only those that are late (gtx_view.late_ms) */
	bool attention;    /* only those that are .hung or .late */
	bool in_doubt;     /* only those in doubt */
	bool stopped;      /* only those of which something is stopped */
	uint64_t modes;    /* has a branch of one; bits 1 << enum branch_mode */
	uint64_t incident; /* has this cause; 0: any */
	/* Texts are compared as parts/match.h says, unless this is set. Then they are
	 * compared byte for byte, and only a whole number matches .text. */
	bool verbatim;
	bool whole_number; /* the last digits of a number do not match .text */
	/* Part of name, application or business key, or its xid or the last digits
	 * of that; empty: any. */
	struct bytes text;
	struct bytes name; /* empty: any */
	struct bytes application;
	struct bytes business_key; /* all of it; empty: any */
	struct bytes key_end;      /* its last words; empty: any */
	struct bytes digits;       /* the last ones of its number; empty: any */
	struct bytes resource;     /* has a branch or step on it; empty: any */
	/* For the archive: the resources whose database has .resource as its name, each ended by
	 * a NUL (core_resources_named). */
	struct bytes resource_ids;
	/* .resource must be the whole name or the masked one. Otherwise it also selects
	 * the names that differ from it only in their masked part. */
	bool exact_resource;
	/* Part of a last error or of the reason for the rollback; empty: any. */
	struct bytes error;
	uint64_t branch;   /* has the branch with this id; 0: any */
	bool numbers_only; /* for counting: the store may omit a record's texts */
	uint64_t age_ms_min;
	uint64_t age_ms_max; /* 0: any */
	/* It began at or after the first and before the second; 0: any. */
	uint64_t since_wall_ms, until_wall_ms;
	bool newest_first;
	/* The paging cursor: only numbers behind this one. 0: from the first */
	uint64_t after;
	size_t limit; /* at most this many */
	/* core_list() looks at no more than .scan_max transactions (0: all). If that
	 * ends the walk, it sets *cut_at to the last one's number, the next cursor. */
	size_t scan_max;
	uint64_t *cut_at;
};

#endif
