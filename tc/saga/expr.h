#ifndef TC_SAGA_EXPR_H
#define TC_SAGA_EXPR_H

/*
 * The language of conditions and mappings: compiled once, then evaluated over
 * JSON values. It has no loop, no assignment and no call but size(), so every
 * expression ends.
 *
 *   [a] == 'x'   [n] > 1   [order].items[0].price * 2 <= [limit]
 *   #root == null   #root.code == 'OK' and not [retried]
 *   $Exception{timeout}   [done] / [all] >= 0.4   true && (!false || [b])
 *
 *   'no. ' + [n]   [list].size() > 0   [n] > 1 ? 'many' : 'one'   [a] ?: 'none'
 *
 *   ? : ?:  <  or ||  <  and &&  <  == != < <= > >=  <  + -  <  * / %  <  not ! -  <
 *   .name [name] ['any name'] [0]
 *
 * Rules
 * -----
 *  - [name], or name alone, is a member of the root; #root is the root itself.
 *    A member or element that does not exist is absent. It reads as null, but
 *    is an error in a strict scope. On the left of ?: and in a comparison with
 *    the literal null it is expected, and neither reported nor an error.
 *  - == and != compare any two values: numbers by value (1 == 1.0), objects
 *    whatever their order; values of different types differ.
 *  - < <= > >= order two numbers or two texts (by code point); + - * / % take
 *    numbers and are exact (number.h), but + joins a text with a text or a
 *    number, all in all to 1 MiB. Anything else is an error with its position,
 *    and so is an and/or/not of what is neither true nor false.
 *  - a ?: b is b if a is null or an empty text.
 *  - and, or leave their right side alone when the left one decides.
 *  - $Exception{name} is true if the step failed with that error; *,
 *    java.lang.Throwable and java.lang.Exception stand for any.
 *
 * Pure.
 */

#include "tc/saga/val.h"

#define EXPR_DEPTH_MAX 64

struct expr; /* lives in the arena that it was compiled into */

struct expr_error {
	size_t at;        /* byte of the source, from 0 */
	const char *what; /* constant */
};

struct expr_scope {
	const struct val *root;
	struct bytes exception; /* name of the error; empty for none */
	bool strict;            /* an absent value is E_INVALID */
	/* Receives the first reference to an absent value; may be NULL. */
	const struct expr **absent;
};

/* E_INVALID: see *why; E_NOMEM. The source is copied. */
MUST_CHECK int expr_compile(struct arena *a, struct bytes source,
			    const struct expr **out, struct expr_error *why);

/* The result lives in `a` or in the scope. E_INVALID: see *why; E_NOMEM. */
MUST_CHECK int expr_eval(const struct expr *e, const struct expr_scope *scope,
			 struct arena *a, const struct val **out,
			 struct expr_error *why);

/* The same for a condition; E_INVALID also if it is neither true nor false. */
MUST_CHECK int expr_test(const struct expr *e, const struct expr_scope *scope,
			 struct arena *a, bool *out, struct expr_error *why);

/* Writes a reference as "[order].items[0]". */
void expr_put_reference(const struct expr *e, struct buf *out);

/* Visits each member of the root that an expression reads. `name` is empty for
 * #root as a whole. `required` is false if the member may be absent, or if a
 * condition decides whether it is read. */
struct expr_visitor {
	void (*visit)(void *ctx, struct bytes name, bool required);
	void *ctx;
};

void expr_visit(const struct expr *e, const struct expr_visitor *visitor);

/* Does an error of this name belong to what `pattern` stands for? */
bool expr_names_error(struct bytes pattern, struct bytes name);

#endif
