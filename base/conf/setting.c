#include "base/conf/setting.h"

#include "base/log.h"

#include <inttypes.h>

/* ---- numbers in a struct ---- */

static uint64_t number_get(const void *config, const struct setting *s)
{
	const uint8_t *p = (const uint8_t *)config + s->offset;
	uint64_t u64;
	uint32_t u32;

	if (s->size == sizeof(bool))
		return *p;
	if (s->size == sizeof u32) {
		memcpy(&u32, p, sizeof u32);
		return u32;
	}
	memcpy(&u64, p, sizeof u64);
	return u64;
}

static void number_set(void *config, const struct setting *s, uint64_t v)
{
	uint8_t *p = (uint8_t *)config + s->offset;
	uint32_t u32 = (uint32_t)v;

	if (s->size == sizeof(bool))
		*p = (uint8_t)v;
	else if (s->size == sizeof u32)
		memcpy(p, &u32, sizeof u32);
	else
		memcpy(p, &v, sizeof v);
}

bool setting_is_text(const struct setting *s)
{
	return s->type == SET_TEXT || s->type == SET_WORDS;
}

static const char *text_get(const void *config, const struct setting *s)
{
	const char *text;

	memcpy(&text, (const uint8_t *)config + s->offset,
	       sizeof(const char *));
	return text;
}

/* ---- units ---- */

struct unit {
	const char *name;
	uint64_t factor;
};

static const struct unit byte_units[] = {
	{ "GiB", GIB }, { "MiB", MIB }, { "KiB", KIB }, { "", 1 }, { NULL, 0 }
};
static const struct unit time_units[] = {
	{ "d", DAY },    { "h", HOUR }, { "min", MINUTE },
	{ "s", SECOND }, { "ms", 1 },   { NULL, 0 },
};
static const struct unit no_units[] = { { "", 1 }, { NULL, 0 } };

static const struct unit *units_of(const struct setting *s)
{
	if (s->type == SET_BYTES)
		return byte_units;
	return s->type == SET_TIME ? time_units : no_units;
}

static int parse_number(const struct setting *s, const char *text,
			uint64_t *out)
{
	uint64_t n = 0;
	const char *p = text;

	for (; *p >= '0' && *p <= '9'; p++) {
		if (n > (UINT64_MAX - 9) / 10)
			return E_INVALID;
		n = n * 10 + (uint64_t)(*p - '0');
	}
	if (p == text)
		return E_INVALID;
	for (const struct unit *u = units_of(s); u->name; u++) {
		if (strcmp(p, u->name) != 0 &&
		    !(s->type == SET_TIME && n == 0 && *p == '\0'))
			continue;
		if (n > UINT64_MAX / u->factor)
			return E_INVALID;
		*out = n * u->factor;
		return *out >= s->min && *out <= s->max ? OK : E_INVALID;
	}
	return E_INVALID;
}

static void print_number(struct buf *out, const struct setting *s, uint64_t n)
{
	const struct unit *u = units_of(s);

	while (n % u->factor != 0 || (n == 0 && u[1].name))
		u++;
	buf_printf(out, "%" PRIu64 "%s", n / u->factor, u->name);
}

/* ---- any value ---- */

void setting_print_allowed(struct buf *out, const struct setting *s)
{
	switch (s->type) {
	case SET_TEXT:
		buf_put_text(out, "a text");
		return;
	case SET_WORDS:
		buf_put_text(out, "a list");
		return;
	case SET_YES_NO:
		buf_put_text(out, "yes or no");
		return;
	case SET_REQUIRED:
		buf_put_text(out, "required or optional");
		return;
	case SET_LEVEL:
		buf_put_text(out, "debug, info, warn, error or off");
		return;
	case SET_NUMBER:
	case SET_BYTES:
	case SET_TIME:
		break;
	}
	buf_put_text(out, s->type == SET_TIME    ? "a time from "
			  : s->type == SET_BYTES ? "a size from "
						 : "a number from ");
	print_number(out, s, s->min);
	buf_put_text(out, " to ");
	print_number(out, s, s->max);
	if (s->type == SET_TIME)
		buf_put_text(out, " (units ms, s, min, h, d)");
	if (s->type == SET_BYTES)
		buf_put_text(out, " (units KiB, MiB, GiB)");
}

static int parse_word(const struct setting *s, const char *text, uint64_t *out)
{
	const char *yes = s->type == SET_REQUIRED ? "required" : "yes";
	const char *no = s->type == SET_REQUIRED ? "optional" : "no";
	enum log_level level;

	if (s->type == SET_LEVEL) {
		if (log_level_parse(text, &level) != OK)
			return E_INVALID;
		*out = (uint64_t)level;
		return OK;
	}
	if (s->type == SET_YES_NO && strcmp(text, "true") == 0)
		text = yes;
	if (s->type == SET_YES_NO && strcmp(text, "false") == 0)
		text = no;
	if (strcmp(text, yes) != 0 && strcmp(text, no) != 0)
		return E_INVALID;
	*out = strcmp(text, yes) == 0;
	return OK;
}

static int parse_text(void *config, struct arena *arena,
		      const struct setting *s, const char *value)
{
	const char *copy = arena_text(arena, bytes_of(value));

	if (!copy)
		return E_NOMEM;
	memcpy((uint8_t *)config + s->offset, &copy, sizeof(const char *));
	return OK;
}

int setting_add(void *config, struct arena *arena, const struct setting *s,
		const char *value)
{
	struct buf both;
	int rc;

	buf_init(&both, arena->mem);
	buf_printf(&both, "%s %s", text_get(config, s), value);
	rc = buf_error(&both);
	if (rc == OK)
		rc = parse_text(config, arena, s, buf_text(&both));
	buf_fini(&both);
	return rc;
}

int setting_parse(void *config, struct arena *arena, const struct setting *s,
		  const char *value, struct buf *error)
{
	uint64_t n = 0;
	int rc;

	if (setting_is_text(s))
		return parse_text(config, arena, s, value);
	rc = s->type == SET_YES_NO || s->type == SET_REQUIRED ||
			     s->type == SET_LEVEL
		     ? parse_word(s, value, &n)
		     : parse_number(s, value, &n);
	if (rc == OK) {
		number_set(config, s, n);
		return OK;
	}
	buf_printf(error, "%s = %s: must be ", s->name, value);
	setting_print_allowed(error, s);
	return rc;
}

void setting_print(struct buf *out, const void *config, const struct setting *s)
{
	static const char *const levels[] = { "debug", "info", "warn", "error",
					      "off" };

	switch (s->type) {
	case SET_TEXT:
	case SET_WORDS:
		buf_put_text(out, text_get(config, s));
		break;
	case SET_YES_NO:
		buf_put_text(out, number_get(config, s) ? "yes" : "no");
		break;
	case SET_REQUIRED:
		buf_put_text(out,
			     number_get(config, s) ? "required" : "optional");
		break;
	case SET_LEVEL:
		buf_put_text(out, levels[number_get(config, s)]);
		break;
	case SET_NUMBER:
	case SET_BYTES:
	case SET_TIME:
		print_number(out, s, number_get(config, s));
		break;
	}
}

void setting_print_lines(struct buf *out, const void *config,
			 const struct setting *s)
{
	const char *word = s->type == SET_WORDS ? text_get(config, s) : "";

	word += strspn(word, " \t");
	if (*word == '\0') {
		buf_printf(out, "%s = ", s->name);
		setting_print(out, config, s);
		buf_put_char(out, '\n');
		return;
	}
	while (*word != '\0') {
		size_t n = strcspn(word, " \t");

		buf_printf(out, "%s = %.*s\n", s->name, (int)n, word);
		word += n;
		word += strspn(word, " \t");
	}
}

bool setting_equal(const struct setting *s, const void *a, const void *b)
{
	if (setting_is_text(s))
		return strcmp(text_get(a, s), text_get(b, s)) == 0;
	return number_get(a, s) == number_get(b, s);
}

int setting_copy(void *to, struct arena *arena, const struct setting *s,
		 const void *from)
{
	if (setting_is_text(s))
		return parse_text(to, arena, s, text_get(from, s));
	number_set(to, s, number_get(from, s));
	return OK;
}

void setting_print_help(struct buf *out, const struct setting *s)
{
	buf_put_text(out, "# ");
	for (const char *p = s->help; *p; p++) {
		buf_put_char(out, *p);
		if (*p == '\n')
			buf_put_text(out, "# ");
	}
	buf_put_char(out, '\n');
}
