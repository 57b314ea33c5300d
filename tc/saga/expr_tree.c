#include "tc/saga/expr_tree.h"

/* The references of a compiled expression: which data it reads. */

static bool is_null(const struct expr *e)
{
	return e->op == EXPR_VALUE && e->value->type == JSON_NULL;
}

bool expr_tests_null(const struct expr *e)
{
	return (e->op == EXPR_EQUAL || e->op == EXPR_DIFFER) &&
	       (is_null(e->left) || is_null(e->right));
}

void expr_put_reference(const struct expr *e, struct buf *out)
{
	bool top;

	if (e->op != EXPR_MEMBER && e->op != EXPR_INDEX) {
		buf_put_text(out, e->op == EXPR_ROOT ? "#root" : "(…)");
		return;
	}
	top = e->op == EXPR_MEMBER && e->left->op == EXPR_ROOT;
	if (!top)
		expr_put_reference(e->left, out);
	if (e->op == EXPR_INDEX) {
		buf_printf(out, "[%zu]", e->index);
		return;
	}
	buf_put_char(out, top ? '[' : '.');
	buf_put(out, e->value->text);
	if (top)
		buf_put_char(out, ']');
}

static void visit_tree(const struct expr *e, const struct expr_visitor *v,
		       bool required)
{
	bool conditional =
		e->op == EXPR_AND || e->op == EXPR_OR || e->op == EXPR_IF;

	if (e->op == EXPR_ROOT) {
		v->visit(v->ctx, (struct bytes){ 0 }, required);
		return;
	}
	if (e->op == EXPR_MEMBER && e->left->op == EXPR_ROOT) {
		v->visit(v->ctx, e->value->text, required && !e->fallback);
		return;
	}
	if (e->op == EXPR_ELSE || expr_tests_null(e))
		required = false;
	if (e->left)
		visit_tree(e->left, v, required);
	if (e->right)
		visit_tree(e->right, v, required && !conditional);
}

void expr_visit(const struct expr *e, const struct expr_visitor *visitor)
{
	visit_tree(e, visitor, true);
}
