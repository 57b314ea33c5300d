#include "tc/cli/doctor/findings.h"

#include "base/shell.h"
#include "tc/cli/say.h"

static const char *const code_names[DOCTOR_CODES] = {
	[DOCTOR_TOKEN] = "token",
	[DOCTOR_OUTSIDE] = "outside",
	[DOCTOR_COORDINATOR] = "coordinator",
	[DOCTOR_TLS] = "tls",
	[DOCTOR_RECEIPT_TARGETS] = "receipt_targets",
	[DOCTOR_UNMATCHED_RECEIPT_TARGET] = "unmatched_receipt_target",
	[DOCTOR_AGENTS_AUTH] = "agents_auth",
	[DOCTOR_WEBHOOK] = "webhook",
	[DOCTOR_HOLD] = "hold",
	[DOCTOR_STORE_REPLICATION] = "store_replication",
	[DOCTOR_DATABASE] = "database",
	[DOCTOR_URL_PARAMETERS] = "url_parameters",
	[DOCTOR_CAPTURE] = "capture",
	[DOCTOR_CAPTURE_VERSION] = "capture_version",
	[DOCTOR_NATIVE] = "native",
	[DOCTOR_TABLES] = "tables",
	[DOCTOR_SCHEMA] = "schema",
	[DOCTOR_STRICT] = "strict",
	[DOCTOR_SERVICE_ROLE] = "service_role",
	[DOCTOR_OTHER_WRITERS] = "other_writers",
	[DOCTOR_WAITING_READS] = "waiting_reads",
	[DOCTOR_OLD_SESSIONS] = "old_sessions",
	[DOCTOR_WIDE_WAITS] = "wide_waits",
	[DOCTOR_DEADLOCKS] = "deadlocks",
	[DOCTOR_VERSION_COLUMNS] = "version_columns",
	[DOCTOR_DURABLE_COMMITS] = "durable_commits",
	[DOCTOR_FAILOVER] = "failover",
	[DOCTOR_VACUUM_BLOCKED] = "vacuum_blocked",
	[DOCTOR_PURGE] = "purge",
	[DOCTOR_NO_AGENT] = "no_agent",
	[DOCTOR_SEATA_DATABASES] = "seata_databases",
	[DOCTOR_AGENTS] = "agents",
};

static const struct finding_style {
	const char *name, *label;
	enum paint paint;
} styles[FOUND_STATUSES] = {
	[FOUND_OK] = { "ok", "ok", PAINT_PLAIN },
	[FOUND_WARNING] = { "warning", "warning", PAINT_YELLOW },
	[FOUND_PROBLEM] = { "problem", "problem", PAINT_RED },
	[FOUND_UNCHECKED] = { "not_checked", "not checked", PAINT_DIM },
};

bool doctor_ignore(struct doctor *d, const char *name)
{
	for (size_t i = 0; i < DOCTOR_CODES; i++) {
		if (strcmp(name, code_names[i]) == 0) {
			d->ignored[i] = true;
			return true;
		}
	}
	/* No check has these codes any more, but a deployment may still name them. */
	return strcmp(name, "compat") == 0 ||
	       strcmp(name, "inherited_grant") == 0;
}

const char *doctor_shell_word(struct doctor *d, struct bytes text)
{
	struct buf word;

	buf_init(&word, &d->cli->arena.as_mem);
	shell_put_word(&word, text);
	return buf_text(&word);
}

void doctor_add(struct doctor *d, enum finding_code code,
		enum finding_status status, const char *fmt, ...)
{
	struct finding *f = arena_alloc(&d->cli->arena, sizeof *f);
	struct buf what;
	va_list args;

	buf_init(&what, &d->cli->arena.as_mem);
	va_start(args, fmt);
	buf_vprintf(&what, fmt, args);
	va_end(args);
	*f = (struct finding){ .code = code,
			       .status = status,
			       .subject = d->subject,
			       .what = buf_text(&what) };
	*(d->last ? &d->last->next : &d->first) = f;
	d->last = f;
}

void doctor_add_unused(struct doctor *d, enum finding_code code,
		       const char *what)
{
	const struct finding *before = d->last;

	doctor_add(d, code, FOUND_OK, "%s", what);
	if (d->last != before)
		d->last->is_unused = true;
}

void doctor_fix(struct doctor *d, const char *remedy, const char *command)
{
	if (!d->last)
		return;
	d->last->remedy = remedy;
	d->last->command = command;
}

size_t doctor_count(const struct doctor *d, enum finding_status status)
{
	size_t n = 0;

	for (const struct finding *f = d->first; f; f = f->next)
		n += f->status == status && !d->ignored[f->code];
	return n;
}

/* ---- output ---- */

static bool is_fault(const struct finding *f)
{
	return f->status == FOUND_WARNING || f->status == FOUND_PROBLEM;
}

static void print_finding(struct buf *out, const struct finding *f, int indent)
{
	put_safe(out, bytes_of(f->what));
	if (f->remedy && *f->remedy) {
		buf_printf(out, "\n%*sfix: ", indent, "");
		put_safe(out, bytes_of(f->remedy));
	}
	if (f->command) {
		buf_printf(out, ":\n%*s", indent + 2, "");
		put_safe(out, bytes_of(f->command));
	}
	buf_put_char(out, '\n');
}

static void print_unchecked(const struct doctor *d)
{
	const char *before = " Still to check: ";
	bool named[DOCTOR_CODES] = { false };

	for (const struct finding *f = d->first; f; f = f->next) {
		if (f->status != FOUND_UNCHECKED || d->ignored[f->code] ||
		    named[f->code])
			continue;
		named[f->code] = true;
		buf_printf(&d->cli->out, "%s%s", before, code_names[f->code]);
		before = ", ";
	}
	buf_printf(
		&d->cli->out, ". %s by hand, with docs/operate/doctor.md.",
		d->needs_token
			? "Add --token-file with a token of scope admin, and check the rest"
			: "Do that");
}

void doctor_print(const struct doctor *d)
{
	struct cli *c = d->cli;
	const char *subject = NULL;
	const size_t n_unchecked = doctor_count(d, FOUND_UNCHECKED);
	const char *verdict = n_unchecked ? "Partly checked"
			      : doctor_count(d, FOUND_WARNING)
				      ? "No problem found"
				      : "This setup is safe";
	size_t n_ignored = 0;

	for (const struct finding *f = d->first; f; f = f->next) {
		if (d->ignored[f->code]) {
			n_ignored++;
			continue;
		}
		if (f->is_unused)
			continue;
		if (f->subject != subject) {
			buf_put_text(&c->out, subject ? "\n" : "");
			subject = f->subject;
			paint(c, PAINT_BOLD);
			put_safe(&c->out, bytes_of(subject));
			paint(c, PAINT_PLAIN);
			buf_put_char(&c->out, '\n');
		}
		paint(c, styles[f->status].paint);
		buf_printf(&c->out, "  %-13s", styles[f->status].label);
		paint(c, PAINT_PLAIN);
		buf_printf(&c->out, "%s: ", code_names[f->code]);
		print_finding(&c->out, f, 15);
	}
	buf_printf(
		&c->out,
		"\n%s. Problems: %zu, warnings: %zu, not checked: %zu, ignored: %zu.",
		doctor_count(d, FOUND_PROBLEM) ? "This setup is not safe"
					       : verdict,
		doctor_count(d, FOUND_PROBLEM), doctor_count(d, FOUND_WARNING),
		n_unchecked, n_ignored);
	if (n_unchecked)
		print_unchecked(d);
	buf_put_char(&c->out, '\n');
}

static void put_finding(struct json *j, const struct finding *f)
{
	json_text(j, "code", bytes_of(code_names[f->code]));
	json_text(j, "what", bytes_of(f->what));
	json_text_or_null(j, "remedy", bytes_of(f->remedy));
	json_text_or_null(j, "command", bytes_of(f->command));
}

void doctor_print_json(const struct doctor *d)
{
	struct json j;

	json_init(&j, &d->cli->out);
	json_object(&j, NULL);
	json_object(&j, "counts");
	for (enum finding_status s = 0; s < FOUND_STATUSES; s++)
		json_number(&j, styles[s].name, doctor_count(d, s));
	json_end(&j);
	json_array(&j, "findings");
	for (const struct finding *f = d->first; f; f = f->next) {
		json_object(&j, NULL);
		json_text(&j, "subject", bytes_of(f->subject));
		json_text(&j, "status", bytes_of(styles[f->status].name));
		json_bool(&j, "ignored", d->ignored[f->code]);
		put_finding(&j, f);
		json_end(&j);
	}
	json_end(&j);
	json_end(&j);
	buf_put_char(&d->cli->out, '\n');
}

void doctor_print_warnings(const struct doctor *d)
{
	const char *heading =
		"\nThe setup, which \"treaty doctor\" checks in full\n";

	for (const struct finding *f = d->first; f; f = f->next) {
		if (!is_fault(f))
			continue;
		buf_printf(&d->cli->out, "%s  warning: ", heading);
		print_finding(&d->cli->out, f, 4);
		heading = "";
	}
}

void doctor_put_warnings(struct json *j, const struct doctor *d)
{
	json_array(j, "warnings");
	for (const struct finding *f = d->first; f; f = f->next) {
		if (!is_fault(f))
			continue;
		json_object(j, NULL);
		put_finding(j, f);
		json_end(j);
	}
	json_end(j);
}
