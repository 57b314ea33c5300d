#ifndef TC_SAGA_DEF_H
#define TC_SAGA_DEF_H

/*
 * A checked definition, as the interpreter reads it. Both languages end here:
 * a machine moves along `next`, a graph starts what has all its `after` done.
 */

#include "tc/saga/expr.h"
#include "tc/saga/saga.h"

#define NO_STATE UINT32_MAX

/* While a step is in progress each pause is a fifth longer than the one before,
 * so what takes seconds is heard of soon and what takes days costs little. */
#define POLL_RATE_PERMILLE 1200
#define POLL_CEILING_MS    60000

/* The longest wait, sleep or deadline: a hundred years. */
#define DURATION_MAX_MS (UINT64_C(36525) * 24 * 60 * 60 * 1000)

enum state_type {
	STATE_SERVICE,
	STATE_CHOICE,
	STATE_SCRIPT,
	STATE_SUB,
	STATE_COMPENSATE_SUB,
	STATE_TRIGGER,
	STATE_SUCCEED,
	STATE_FAIL,
	STATE_SLEEP,
	STATE_TYPES, /* how many */
};

/* JSON in which texts "$.…" are expressions. */
struct form {
	const struct val *value; /* if it is as it stands, else … */
	const struct expr *expr; /* … this, or an array or object: */
	bool object;
	size_t n;
	const struct form **items;
	const struct bytes *keys;
};

struct errors { /* names; none stands for any */
	const struct bytes *names;
	size_t n;
};

struct retry {
	struct errors errors;
	bool never; /* what fits is not tried again; no .policy */
	struct saga_policy policy;
};

struct catch
{
	struct errors errors;
	uint32_t next;
};

enum outcome { OUTCOME_DONE, OUTCOME_FAILED, OUTCOME_UNKNOWN };

struct status_rule {
	const struct expr *when;
	enum outcome outcome;
};

struct choice {
	const struct expr *when;
	uint32_t next;
};

struct loop {
	uint32_t parallel;
	const struct expr *collection;
	struct bytes element; /* name of the variable; empty for none */
	struct bytes index;
	const struct expr *until; /* NULL: all of them */
};

/* What a definition says about a step as a point of no return. */
enum pivot_mark { PIVOT_IF_FINAL, PIVOT_YES, PIVOT_NO };

struct sleep {
	const struct form *value;
	uint32_t unit_ms; /* of a duration; 0: the value is a time */
};

struct member_names {
	const struct bytes *names;
	size_t n;
};

struct state {
	struct bytes name;
	enum state_type type;
	uint32_t next;       /* also Default of a Choice */
	uint32_t compensate; /* state that undoes this one */
	bool compensates;    /* is one */
	bool async;
	enum pivot_mark pivot;
	bool final; /* no task follows it on a way to success */
	/* The members of the data that its compensation reads and … */
	struct member_names own_inputs;  /* … its input reads */
	struct member_names own_outputs; /* … its output writes */
	struct sleep sleep;
	struct bytes service;
	struct bytes method;
	struct bytes http;         /* how a URL is called, as JSON; or empty */
	const struct form *input;  /* NULL: none */
	const struct form *output; /* NULL: none */
	bool graph_step;           /* its result is [name] of the data */
	uint64_t timeout_ms;
	uint64_t wait_ms; /* for an answer from outside; 0: none is awaited */
	const struct retry *retries;
	size_t n_retries;
	bool has_retry;                 /* even if it is empty */
	const struct saga_policy *poll; /* while in progress; NULL: as usual */
	const struct catch *catches;
	size_t n_catches;
	const struct status_rule *rules;
	size_t n_rules;
	const struct choice *choices;
	size_t n_choices;
	const struct loop *loop;
	const struct expr *script;
	const struct saga_def *sub;
	struct bytes error; /* Fail */
	struct bytes message;
	const uint32_t *after; /* graph */
	size_t n_after;
	const uint32_t *before; /* those that have it in .after, in order */
	size_t n_before;
};

struct named {
	struct bytes name;
	uint32_t state;
};

/* A member that a strict graph needs in the input of its start. */
struct needed {
	struct bytes name;
	uint32_t step;
};

struct saga_def {
	const struct mem *mem;
	struct arena arena;
	struct bytes name;
	struct bytes version;
	uint64_t fingerprint;
	bool graph;
	bool code;            /* a service chooses the steps (code.c) */
	bool forward;         /* recovery */
	bool waits;           /* a state, here or in a sub-machine, does */
	bool strict;          /* an absent value is an error */
	uint64_t deadline_ms; /* after the start; 0: none */
	const struct needed *needs;
	size_t n_needs;
	uint32_t start;
	struct state *states;
	size_t n_states;
	const struct named *by_name; /* sorted; not those that undo a step */
	size_t n_names;
};

/* ---- reading, shared by both languages ---- */

struct path { /* where we are in the document, innermost first */
	const struct path *up;
	struct bytes key; /* empty: [index] */
	size_t index;
};

/* The first error stands in rc, and its text in *why; later ones are silent. */
struct reading {
	struct saga_def *def;
	enum saga_edition edition;
	struct arena *a;
	const struct saga_lookup *lookup;
	struct buf *why;
	int rc;
};

void reading_fail(struct reading *r, const struct path *at, const char *fmt,
		  ...) PRINTF_LIKE(3, 4);
/* Zeroed; on no memory r->rc is set and it is NULL. */
void *reading_array(struct reading *r, size_t n, size_t size);

/* Is an object with no other keys than these (NULL behind the last), each at
 * most once. */
bool read_keys(struct reading *r, const struct path *at, const struct val *v,
	       const char *const known[]);
/* A member of a type; NULL if it isn't there (an error if it must). */
const struct val *read_member(struct reading *r, const struct path *at,
			      const struct val *v, const char *key,
			      enum json_type type, bool must);
struct bytes read_name(struct reading *r, const struct path *at,
		       const struct val *v, const char *key, bool must);
/* The same for what may be a URL, and so is longer. */
struct bytes read_service(struct reading *r, const struct path *at,
			  const struct val *v, const char *key, bool must);
bool read_flag(struct reading *r, const struct path *at, const struct val *v,
	       const char *key, bool missing);
/* A number times `by`, rounded down, less than 2^32. */
uint64_t read_number(struct reading *r, const struct path *at,
		     const struct val *v, const char *key, uint32_t by,
		     uint64_t missing);
/* The same up to DURATION_MAX_MS; 0 if it isn't there. */
uint64_t read_duration(struct reading *r, const struct path *at,
		       const struct val *v, const char *key, uint32_t by);
/* The state's service and compensation were read. */
void read_pivot(struct reading *r, const struct path *at, const struct val *v,
		const char *key, struct state *s);
/* One of two keys: a duration in units of `by` ms, or a time. */
void read_sleep(struct reading *r, const struct path *at, const struct val *v,
		const char *duration_key, uint32_t by, const char *time_key,
		struct state *s);
/* When a sleep that begins now ends. NULL, or what is wrong with the value. */
const char *sleep_end(const struct sleep *sleep, const struct val *value,
		      uint64_t now_ms, uint64_t *out);
/* How long an answer from outside is waited for, in ms; 0 if it isn't there. */
uint64_t read_wait(struct reading *r, const struct path *at,
		   const struct val *v, const char *key, uint32_t by);
const struct expr *read_expr(struct reading *r, const struct path *at,
			     struct bytes source);
/* An expression with or without "$." in front; NULL if it isn't there. */
const struct expr *read_condition(struct reading *r, const struct path *at,
				  const struct val *v, const char *key,
				  bool must);
/* NULL if there is no such member. */
const struct form *read_form(struct reading *r, const struct path *at,
			     const struct val *v, const char *key);
/* NO_STATE if it isn't there (an error if it must, or names none). */
uint32_t read_state(struct reading *r, const struct path *at,
		    const struct val *v, const char *key, bool must);
/* The first n states have their names: now def_find() finds them. The first one
 * whose name stands twice, or NO_STATE. */
uint32_t sort_names(struct reading *r, size_t n);
uint32_t def_find(const struct saga_def *def, struct bytes name);

/* ---- the languages ---- */

void read_machine(struct reading *r, const struct val *v);
/* How the service, a URL, is called; checked, and empty if it isn't there. */
struct bytes read_http(struct reading *r, const struct path *at,
		       const struct val *v, const char *key,
		       struct bytes service, bool compensation);
/* The machine that a designer's drawing means; NULL on an error. */
const struct val *read_drawing(struct reading *r, const struct val *v);
void read_machine_state(struct reading *r, const struct path *at,
			const struct val *v, struct state *s);
void read_code(struct reading *r, const struct val *v);
void read_graph(struct reading *r, const struct val *v);
/* What is only visible in the whole: unreachable, endless. */
void check_machine(struct reading *r);
void check_graph(struct reading *r);

/* ---- references.c: of a definition that passed those checks ---- */

/* Fills .own_inputs and .own_outputs of each state. */
void find_own_members(struct reading *r);
/* A strict graph reads only steps that are awaited; fills .needs. */
void check_references(struct reading *r);

#endif
