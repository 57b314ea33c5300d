#include "tc/saga/expr_tree.h"

#include "base/bytes.h"
#include "tc/saga/number.h"

/* Depth of recursion is bounded by what the parser lets through. */

/* Bytes that one evaluation may make by joining texts. */
#define JOINED_MAX (1u << 20)

struct eval {
	size_t *joined;
	const struct expr_scope *scope;
	struct arena *a;
	struct expr_error *why;
	bool optional; /* an absent value is expected here */
};

static int run(const struct eval *v, const struct expr *e,
	       const struct val **out);

static int fail(const struct eval *v, size_t at, const char *what)
{
	*v->why = (struct expr_error){ at, what };
	return E_INVALID;
}

static const struct val *of_bool(bool b)
{
	return b ? &val_true : &val_false;
}

bool expr_names_error(struct bytes pattern, struct bytes name)
{
	if (name.len == 0)
		return false;
	return bytes_equal(pattern, name) || bytes_equal(pattern, BYTES("*")) ||
	       bytes_equal(pattern, BYTES("java.lang.Throwable")) ||
	       bytes_equal(pattern, BYTES("java.lang.Exception"));
}

static int truth(const struct eval *v, const struct expr *e, bool *out)
{
	const struct val *value;
	int rc = run(v, e, &value);

	if (rc == OK && value->type != JSON_BOOL)
		return fail(v, e->at, "this is neither true nor false");
	if (rc == OK)
		*out = value->truth;
	return rc;
}

static int from_number(const struct eval *v, size_t at, struct number n,
		       const struct val **out)
{
	struct val *value = arena_alloc(v->a, sizeof *value);
	struct buf b;

	if (!value)
		return E_NOMEM;
	buf_init(&b, &v->a->as_mem);
	if (number_write(n, &b) != OK)
		return fail(v, at, "this has no exact decimal form");
	if (buf_error(&b) != OK)
		return E_NOMEM;
	value->type = JSON_NUMBER;
	value->text = buf_bytes(&b);
	*out = value;
	return OK;
}

/* ---- arithmetic: fractions all the way, decimal only at the end ---- */

struct operand {
	const struct val *text; /* NULL: a number */
	struct number number;
	/* A number that does not fit .number. It can be compared, negated and joined
	 * to a string, but not computed with. */
	const struct val *oversized;
};

static int put_operand(const struct eval *v, const struct expr *e,
		       const struct operand *o, struct buf *out)
{
	if (o->text)
		buf_put(out, o->text->text);
	else if (o->oversized)
		buf_put(out, o->oversized->text);
	else if (number_write(o->number, out) != OK)
		return fail(v, e->at, "this has no exact decimal form");
	return buf_error(out);
}

/* "order-" + 7 */
static int join(const struct eval *v, const struct expr *e,
		const struct operand *left, const struct operand *right,
		struct operand *out)
{
	struct buf b;
	int rc;

	buf_init(&b, &v->a->as_mem);
	rc = put_operand(v, e->left, left, &b);
	if (rc == OK)
		rc = put_operand(v, e->right, right, &b);
	if (rc != OK)
		return rc;
	*v->joined += b.len;
	if (*v->joined > JOINED_MAX)
		return fail(v, e->at, "what is joined here is too long");
	out->text = val_text(v->a, buf_bytes(&b));
	return out->text ? OK : E_NOMEM;
}

static int compute(const struct eval *v, const struct expr *e,
		   struct operand *out);

static int apply(const struct eval *v, const struct expr *e,
		 const struct operand *left, struct operand *out)
{
	struct operand right;
	int rc = compute(v, e->right, &right);

	if (rc != OK)
		return rc;
	if (e->sign == '+' && (left->text || right.text))
		return join(v, e, left, &right, out);
	if (left->text || right.text)
		return fail(v, left->text ? e->left->at : e->right->at,
			    "this is not a number");
	if (left->oversized || right.oversized)
		return fail(v, left->oversized ? e->left->at : e->right->at,
			    "this number is too big or too precise for exact "
			    "arithmetic; it can only be compared");
	rc = number_compute(e->sign, left->number, right.number, &out->number);
	if (rc == E_LIMIT)
		return fail(v, e->at, "the result is too big or too precise");
	return rc == OK ? OK : fail(v, e->at, "there is no such quotient");
}

static int negate_text(const struct eval *v, struct bytes text,
		       const struct val **out)
{
	struct val *value = arena_alloc(v->a, sizeof *value);
	size_t minus = text.data[0] == '-';
	struct buf b;

	if (!value)
		return E_NOMEM;
	buf_init(&b, &v->a->as_mem);
	buf_put_text(&b, minus ? "" : "-");
	buf_put(&b, (struct bytes){ text.data + minus, text.len - minus });
	value->type = JSON_NUMBER;
	value->text = buf_bytes(&b);
	*out = value;
	return buf_error(&b);
}

static int compute(const struct eval *v, const struct expr *e,
		   struct operand *out)
{
	const struct val *value;
	struct operand left;
	int rc;

	*out = (struct operand){ .text = NULL };
	if (e->op != EXPR_COMPUTE && e->op != EXPR_MINUS) {
		rc = run(v, e, &value);
		if (rc != OK)
			return rc;
		if (value->type == JSON_TEXT)
			out->text = value;
		else if (value->type != JSON_NUMBER)
			return fail(v, e->at, "this is not a number");
		else if (number_parse(value->text, &out->number) != OK)
			out->oversized = value;
		return OK;
	}
	rc = compute(v, e->left, &left);
	if (rc != OK)
		return rc;
	if (e->op == EXPR_COMPUTE)
		return apply(v, e, &left, out);
	if (left.text)
		return fail(v, e->left->at, "this is not a number");
	if (left.oversized)
		return negate_text(v, left.oversized->text, &out->oversized);
	out->number = (struct number){ -left.number.num, left.number.den };
	return OK;
}

static bool is_arithmetic(const struct expr *e)
{
	return e->op == EXPR_COMPUTE || e->op == EXPR_MINUS;
}

/* ---- comparing ---- */

static int order_numbers(const struct operand *a, const struct operand *b)
{
	if (a->oversized && b->oversized)
		return number_compare_texts(a->oversized->text,
					    b->oversized->text);
	if (a->oversized)
		return number_compare_text(a->oversized->text, b->number);
	if (b->oversized)
		return -number_compare_text(b->oversized->text, a->number);
	return number_compare(a->number, b->number);
}

static int order_computed(const struct eval *v, const struct expr *e, int *out)
{
	struct operand left, right;
	int rc = compute(v, e->left, &left);

	if (rc == OK)
		rc = compute(v, e->right, &right);
	if (rc != OK)
		return rc;
	if (!left.text != !right.text)
		return fail(v, left.text ? e->left->at : e->right->at,
			    "this is not a number");
	*out = left.text ? bytes_compare(left.text->text, right.text->text)
			 : order_numbers(&left, &right);
	return OK;
}

/* One side may be a fraction that no decimal can hold: 1 / 3 < 0.4 */
static int order(const struct eval *v, const struct expr *e, int *out)
{
	const struct val *left, *right;
	int rc;

	if (is_arithmetic(e->left) || is_arithmetic(e->right))
		return order_computed(v, e, out);
	rc = run(v, e->left, &left);
	if (rc == OK)
		rc = run(v, e->right, &right);
	if (rc != OK)
		return rc;
	if (left->type == JSON_NUMBER && right->type == JSON_NUMBER)
		return order_computed(v, e, out);
	if (left->type != JSON_TEXT || right->type != JSON_TEXT)
		return fail(v, e->at,
			    "only two numbers or two texts have an "
			    "order");
	*out = bytes_compare(left->text, right->text);
	return OK;
}

static int equal(const struct eval *v, const struct expr *e, bool *out)
{
	const struct val *left, *right;
	int sign, rc;

	if (is_arithmetic(e->left) && is_arithmetic(e->right)) {
		rc = order_computed(v, e, &sign);
		if (rc == OK)
			*out = sign == 0;
		return rc;
	}
	rc = run(v, e->left, &left);
	if (rc == OK)
		rc = run(v, e->right, &right);
	if (rc != OK)
		return rc;
	*out = val_equal(left, right);
	return OK;
}

static int compare(const struct eval *v, const struct expr *e,
		   const struct val **out)
{
	bool same = false;
	int sign = 0;
	int rc;

	if (e->op == EXPR_EQUAL || e->op == EXPR_DIFFER) {
		struct eval sides = *v;

		sides.optional |= expr_tests_null(e);
		rc = equal(&sides, e, &same);
		if (rc == OK)
			*out = of_bool(same == (e->op == EXPR_EQUAL));
		return rc;
	}
	rc = order(v, e, &sign);
	if (rc != OK)
		return rc;
	*out = of_bool(e->op == EXPR_LESS         ? sign < 0
		       : e->op == EXPR_LESS_EQUAL ? sign <= 0
		       : e->op == EXPR_MORE       ? sign > 0
						  : sign >= 0);
	return OK;
}

static int logic(const struct eval *v, const struct expr *e,
		 const struct val **out)
{
	bool decides = e->op == EXPR_OR;
	bool side;
	int rc = truth(v, e->left, &side);

	if (rc == OK && e->op == EXPR_NOT)
		side = !side;
	else if (rc == OK && side != decides)
		rc = truth(v, e->right, &side);
	if (rc == OK)
		*out = of_bool(side);
	return rc;
}

/* Detects an absent member that was meant as an expression: [items][i + 1], [items][-1]
 * or [rates][#root.currency]. The parser cannot, because these are valid names. */
static bool is_computed_index(const struct eval *v, const struct expr *e,
			      const struct val *of)
{
	const struct val *variable;
	struct bytes text, first;

	if (!e->unquoted || e->left->op == EXPR_ROOT)
		return false;
	text = e->value->text;
	first = (struct bytes){ text.data, 0 };
	while (first.len < text.len &&
	       !strchr(" \t\r\n?.+-*/%", text.data[first.len]))
		first.len++;
	if (bytes_equal(first, BYTES("#root")) ||
	    (bytes_starts(first, "#") &&
	     val_find(v->scope->root, bytes_from(first, 1))))
		return true;
	if (of->type != JSON_ARRAY || of->n == 0)
		return false;
	if (memchr(text.data, '(', text.len) ||
	    memchr(text.data, '?', text.len))
		return true;
	variable = val_find(v->scope->root, first);
	if (variable && first.len < text.len && text.data[first.len] == '.')
		return true;
	return strchr("-0123456789", text.data[0]) ||
	       (variable && variable->type == JSON_NUMBER);
}

static int part(const struct eval *v, const struct expr *e,
		const struct val **out)
{
	const struct val *of;
	int rc = run(v, e->left, &of);

	if (rc != OK)
		return rc;
	if (e->op == EXPR_MEMBER || of->type == JSON_OBJECT)
		*out = val_find(of, e->value->text);
	else if (of->type == JSON_ARRAY && e->index < of->n)
		*out = of->items[e->index];
	else
		*out = NULL;
	if (!*out)
		*out = e->fallback;
	if (*out)
		return OK;
	if (is_computed_index(v, e, of))
		return fail(v, e->at,
			    "an index must be a constant, and not negative");
	*out = &val_null;
	if (v->optional)
		return OK;
	if (v->scope->absent && !*v->scope->absent)
		*v->scope->absent = e;
	return v->scope->strict ? fail(v, e->at, "this value is absent") : OK;
}

static int size(const struct eval *v, const struct expr *e,
		const struct val **out)
{
	const struct val *of;
	int rc = run(v, e->left, &of);
	size_t n = 0;

	if (rc != OK)
		return rc;
	if (of->type == JSON_TEXT) /* characters: all but what goes on */
		for (size_t i = 0; i < of->text.len; i++)
			n += (of->text.data[i] & 0xc0) != 0x80;
	else if (of->type == JSON_ARRAY || of->type == JSON_OBJECT)
		n = of->n;
	else
		return fail(v, e->at,
			    "only a list, an object or a text has a size");
	*out = val_number(v->a, (int64_t)n);
	return *out ? OK : E_NOMEM;
}

static int choose(const struct eval *v, const struct expr *e,
		  const struct val **out)
{
	struct eval left = *v;
	bool yes;
	int rc;

	if (e->op == EXPR_IF) {
		rc = truth(v, e->left, &yes);
		if (rc != OK)
			return rc;
		return run(v, yes ? e->right->left : e->right->right, out);
	}
	left.optional = true;
	rc = run(&left, e->left, out);
	if (rc == OK && ((*out)->type == JSON_NULL ||
			 ((*out)->type == JSON_TEXT && (*out)->text.len == 0)))
		return run(v, e->right, out);
	return rc;
}

static int run(const struct eval *v, const struct expr *e,
	       const struct val **out)
{
	struct operand o;
	int rc;

	switch (e->op) {
	case EXPR_VALUE:
		*out = e->value;
		return OK;
	case EXPR_ROOT:
		*out = v->scope->root;
		return OK;
	case EXPR_MEMBER:
	case EXPR_INDEX:
		return part(v, e, out);
	case EXPR_EXCEPTION:
		*out = of_bool(
			expr_names_error(e->value->text, v->scope->exception));
		return OK;
	case EXPR_MINUS:
	case EXPR_COMPUTE:
		rc = compute(v, e, &o);
		if (rc != OK || (!o.text && !o.oversized))
			return rc ? rc : from_number(v, e->at, o.number, out);
		*out = o.text ? o.text : o.oversized;
		return OK;
	case EXPR_NOT:
	case EXPR_AND:
	case EXPR_OR:
		return logic(v, e, out);
	case EXPR_SIZE:
		return size(v, e, out);
	case EXPR_ELSE:
	case EXPR_IF:
		return choose(v, e, out);
	default:
		return compare(v, e, out);
	}
}

int expr_eval(const struct expr *e, const struct expr_scope *scope,
	      struct arena *a, const struct val **out, struct expr_error *why)
{
	size_t joined = 0;
	struct eval v = { &joined, scope, a, why, false };

	return run(&v, e, out);
}

int expr_test(const struct expr *e, const struct expr_scope *scope,
	      struct arena *a, bool *out, struct expr_error *why)
{
	size_t joined = 0;
	struct eval v = { &joined, scope, a, why, false };

	return truth(&v, e, out);
}
