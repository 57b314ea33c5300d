#include "undo/decimal.h"

#include "base/bytes.h"

/* ---- adding ---- */

/* at[PLACE(k)] is how many times 10^k there are; above the highest digit there
 * is room for what is carried. */
#define PLACE(k) (DECIMAL_DIGITS + (k))
#define PLACES   (2 * DECIMAL_DIGITS + 2)

struct sum {
	int at[PLACES];
	int scale; /* digits behind the point */
};

static size_t digits(struct bytes b)
{
	size_t n = 0;

	while (n < b.len && ascii_is_digit(b.data[n]))
		n++;
	return n;
}

static bool add(struct sum *s, struct bytes text, int sign)
{
	size_t whole, part = 0;

	if (text.len > 0 && text.data[0] == '-') {
		sign = -sign;
		text = bytes_from(text, 1);
	}
	whole = digits(text);
	if (whole == 0 || whole > DECIMAL_DIGITS)
		return false;
	for (size_t i = 0; i < whole; i++)
		s->at[PLACE((int)(whole - 1 - i))] +=
			sign * (text.data[i] - '0');
	text = bytes_from(text, whole);
	if (text.len > 0 && text.data[0] == '.') {
		text = bytes_from(text, 1);
		part = digits(text);
		if (part == 0 || part > DECIMAL_DIGITS)
			return false;
	}
	for (size_t i = 0; i < part; i++)
		s->at[PLACE(-1 - (int)i)] += sign * (text.data[i] - '0');
	if ((int)part > s->scale)
		s->scale = (int)part;
	return part == text.len;
}

/* Each place a digit. False: it is below zero, and stays as it was. */
static bool carry(const struct sum *s, struct sum *out)
{
	int over = 0;

	*out = *s;
	for (int i = 0; i < PLACES; i++) {
		int v = s->at[i] + over;
		int digit = (v % 10 + 10) % 10;

		out->at[i] = digit;
		over = (v - digit) / 10;
	}
	return over == 0;
}

static void negate(struct sum *s)
{
	for (int i = 0; i < PLACES; i++)
		s->at[i] = -s->at[i];
}

static void print(char *out, const struct sum *s, bool negative)
{
	int top = PLACES - 1;

	while (top > PLACE(0) && s->at[top] == 0)
		top--;
	if (negative)
		*out++ = '-';
	for (int i = top; i >= PLACE(-s->scale); i--) {
		if (i == PLACE(-1))
			*out++ = '.';
		*out++ = (char)('0' + s->at[i]);
	}
	*out = '\0';
}

bool decimal_give_back(char out[DECIMAL_TEXT], struct bytes now,
		       struct bytes before, struct bytes after)
{
	struct sum raw = { .scale = 0 }, sum;
	bool negative;

	if (!add(&raw, now, 1) || !add(&raw, before, 1) ||
	    !add(&raw, after, -1))
		return false;
	negative = !carry(&raw, &sum);
	if (negative) {
		negate(&raw);
		if (!carry(&raw, &sum))
			return false;
	}
	if (sum.at[PLACES - 1] != 0 || sum.at[PLACES - 2] != 0)
		return false; /* a digit more than there may be */
	print(out, &sum, negative);
	return true;
}

/* ---- ranges ---- */

static bool begins(struct bytes type, const char *word)
{
	size_t n = strlen(word);

	return type.len >= n && memcmp(type.data, word, n) == 0 &&
	       (type.len == n || type.data[n] == '(' || type.data[n] == ' ');
}

static bool is_unsigned(struct bytes type)
{
	return type.len > 0 &&
	       memmem(type.data, type.len, " unsigned", 9) != NULL;
}

/* Of a whole number; 0: it is none that we know. */
static int bits_of(struct bytes type, enum dialect dialect)
{
	static const struct {
		const char *name;
		int bits;
	} types[] = { { "tinyint", 8 }, { "smallint", 16 }, { "mediumint", 24 },
		      { "int", 32 },    { "integer", 32 },  { "bigint", 64 } };

	if (dialect == DIALECT_SQLITE)
		return 64;
	for (size_t i = 0; i < ARRAY_LEN(types); i++)
		if (begins(type, types[i].name))
			return types[i].bits;
	return 0;
}

static bool fits_bits(const char *number, int bits, bool no_sign)
{
	bool negative = *number == '-';
	uint64_t most = UINT64_MAX >> (64 - bits), n = 0;

	if (!no_sign)
		most = (most >> 1) + negative;
	for (const char *p = number + negative; *p; p++) {
		uint64_t digit = (uint64_t)(*p - '0');

		if (digit > 9 || n > (most - digit) / 10 || digit > most)
			return false;
		n = n * 10 + digit;
	}
	return !(negative && no_sign);
}

/* Takes a small number from the front. */
static int take_number(struct bytes *b)
{
	size_t n = digits(*b);
	int number = 0;

	for (size_t i = 0; i < n && i < 6; i++)
		number = number * 10 + (b->data[i] - '0');
	*b = bytes_from(*b, n);
	return number;
}

/* "numeric(10,2)": so many digits, of them so many behind the point. */
static bool fits_places(const char *number, struct bytes type)
{
	const char *first = number + (*number == '-');
	const char *point = strchr(first, '.');
	int whole = (int)(point ? (size_t)(point - first) : strlen(first));
	int part = point ? (int)strlen(point + 1) : 0;
	const uint8_t *at = memchr(type.data, '(', type.len);
	int places, scale = 0;

	if (!at)
		return true; /* PostgreSQL's numeric: any */
	type = bytes_from(type, (size_t)(at + 1 - type.data));
	places = take_number(&type);
	if (type.len > 0 && type.data[0] == ',') {
		type = bytes_from(type, 1);
		scale = take_number(&type);
	}
	if (type.len == 0 || type.data[0] != ')')
		return false; /* a scale below zero */
	if (*first == '0')
		whole--;
	return whole <= places - scale && part <= scale;
}

bool decimal_fits(const struct column *c, enum dialect dialect,
		  const char *number)
{
	int bits = bits_of(c->type, dialect);

	if (*number == '-' && is_unsigned(c->type))
		return false;
	if (bits > 0)
		return fits_bits(number, bits, is_unsigned(c->type));
	return (begins(c->type, "numeric") || begins(c->type, "decimal")) &&
	       fits_places(number, c->type);
}
