#ifndef TC_SAGA_EXPR_TREE_H
#define TC_SAGA_EXPR_TREE_H

/* A compiled expression, shared by what builds it and what evaluates it. */

#include "tc/saga/expr.h"

enum expr_op {
	EXPR_VALUE, /* value */
	EXPR_ROOT,
	EXPR_MEMBER,    /* left . value (a text) */
	EXPR_INDEX,     /* left [ index ]; value has its digits */
	EXPR_EXCEPTION, /* value (a text) */
	EXPR_NOT,
	EXPR_MINUS,
	EXPR_COMPUTE, /* sign: + - * / % */
	EXPR_EQUAL,
	EXPR_DIFFER,
	EXPR_LESS,
	EXPR_LESS_EQUAL,
	EXPR_MORE,
	EXPR_MORE_EQUAL,
	EXPR_AND,
	EXPR_OR,
	EXPR_SIZE,     /* of left */
	EXPR_ELSE,     /* left ?: right */
	EXPR_IF,       /* left ? right, which is … */
	EXPR_BRANCHES, /* … left : right */
};

struct expr {
	enum expr_op op;
	char sign;
	size_t at;
	size_t index;
	const struct val *value;
	/* EXPR_MEMBER: its value if it is absent, or NULL. */
	const struct val *fallback;
	/* EXPR_MEMBER: the name is in brackets without quotes. */
	bool unquoted;
	const struct expr *left;
	const struct expr *right;
};

/* Is it `x == null` or `x != null`, in either order? */
bool expr_tests_null(const struct expr *e);

#endif
