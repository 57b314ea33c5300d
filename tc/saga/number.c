#include "tc/saga/number.h"

#define EXPONENT_MAX 40
/* Exponents saturate here. No text is long enough to make up for that much. */
#define EXPONENT_HUGE (INT64_C(1) << 56)

__extension__ typedef unsigned __int128 wide;

static int64_t gcd(int64_t a, int64_t b)
{
	while (b != 0) {
		int64_t r = a % b;

		a = b;
		b = r;
	}
	return a < 0 ? -a : a;
}

struct number number_of(int64_t n)
{
	return (struct number){ n, 1 };
}

/* INT64_MIN is left out, so that everything can be negated. */
static int reduced(int64_t num, int64_t den, struct number *out)
{
	int64_t g;

	if (num == INT64_MIN || den == INT64_MIN)
		return E_LIMIT;
	g = gcd(num, den);
	if (den < 0)
		g = -g;
	*out = (struct number){ num / g, den / g };
	return OK;
}

/* ---- to and from text ---- */

struct digits {
	int64_t value;
	int64_t exponent; /* of ten */
};

static int take_digit(struct digits *d, uint8_t c, bool fraction)
{
	if (__builtin_mul_overflow(d->value, 10, &d->value) ||
	    __builtin_add_overflow(d->value, c - '0', &d->value))
		return E_LIMIT;
	d->exponent -= fraction;
	return OK;
}

/* 1.500 has as many digits as 1.5: zeros at the end are never taken. */
static size_t mantissa_len(struct bytes text)
{
	const uint8_t *dot;
	size_t n = 0;

	while (n < text.len && text.data[n] != 'e' && text.data[n] != 'E')
		n++;
	dot = n > 0 ? memchr(text.data, '.', n) : NULL;
	while (dot && n > 0 && text.data[n - 1] == '0')
		n--;
	return n;
}

static int exponent(struct bytes text, int64_t *out)
{
	bool minus = false;
	int64_t value = 0;
	size_t i = 0;

	while (i < text.len && text.data[i] != 'e' && text.data[i] != 'E')
		i++;
	for (i++; i < text.len; i++) {
		uint8_t c = text.data[i];

		if (c == '-')
			minus = true;
		else if (c != '+' && value < EXPONENT_HUGE)
			value = value * 10 + (c - '0');
	}
	*out = minus ? -value : value;
	return OK;
}

static int scaled(struct digits d, struct number *out)
{
	int64_t power = 1;
	int64_t steps = d.exponent < 0 ? -d.exponent : d.exponent;

	if (d.value == 0)
		steps = 0;
	if (steps > EXPONENT_MAX)
		return E_LIMIT;
	for (; steps > 0; steps--) {
		/* 100e-2: as long as it can be divided, it needs no power. */
		if (d.exponent < 0 && d.value % 10 == 0)
			d.value /= 10;
		else if (__builtin_mul_overflow(power, 10, &power))
			return E_LIMIT;
	}
	if (d.exponent < 0)
		return reduced(d.value, power, out);
	if (__builtin_mul_overflow(d.value, power, &d.value))
		return E_LIMIT;
	return reduced(d.value, 1, out);
}

int number_parse(struct bytes text, struct number *out)
{
	struct digits d = { 0 };
	size_t n = mantissa_len(text);
	bool fraction = false, minus = false;
	int64_t e;
	int rc = exponent(text, &e);

	for (size_t i = 0; rc == OK && i < n; i++) {
		uint8_t c = text.data[i];

		if (c == '-')
			minus = true;
		else if (c == '.')
			fraction = true;
		else if (c >= '0' && c <= '9')
			rc = take_digit(&d, c, fraction);
	}
	if (rc != OK)
		return rc;
	d.exponent += e;
	if (minus)
		d.value = -d.value;
	return scaled(d, out);
}

static void put_digits(uint64_t v, size_t places, struct buf *out)
{
	uint8_t digits[40];
	size_t at = sizeof digits;

	do {
		if (places > 0 && sizeof digits - at == places)
			digits[--at] = '.';
		digits[--at] = (uint8_t)('0' + v % 10);
		v /= 10;
	} while (v > 0 || (places > 0 && sizeof digits - at < places + 2));
	buf_put(out, (struct bytes){ digits + at, sizeof digits - at });
}

int number_write(struct number n, struct buf *out)
{
	size_t places = 0;

	while (n.den != 1) {
		int64_t by = n.den % 10 == 0 ? 1 : n.den % 2 == 0 ? 5 : 2;

		if (n.den % 2 != 0 && n.den % 5 != 0)
			return E_LIMIT;
		if (__builtin_mul_overflow(n.num, by, &n.num) || ++places > 18)
			return E_LIMIT;
		n.den = by == 1 ? n.den / 10 : by == 5 ? n.den / 2 : n.den / 5;
	}
	if (n.num < 0)
		buf_put_char(out, '-');
	put_digits((uint64_t)(n.num < 0 ? -n.num : n.num), places, out);
	return OK;
}

/* ---- comparing text ---- */

/* sign * 0.DIGITS * 10^(shift + exponent), as a view of a number's text. */
struct decimal {
	int sign;            /* -1, 0 or 1 */
	struct bytes digits; /* start with 1 to 9; may contain the point */
	int64_t shift;
	int exponent_sign;
	struct bytes exponent; /* digits only */
};

static struct decimal decimal_of(struct bytes text)
{
	struct decimal d = { .exponent_sign = 1 };
	size_t end = 0, first = 0, point = 0, at;

	while (end < text.len && (text.data[end] | 0x20) != 'e')
		end++;
	while (point < end && text.data[point] != '.')
		point++;
	while (first < end &&
	       (text.data[first] < '1' || text.data[first] > '9'))
		first++;
	if (first == end)
		return d;
	d.sign = text.data[0] == '-' ? -1 : 1;
	d.digits = (struct bytes){ text.data + first, end - first };
	d.shift = (int64_t)point - (int64_t)first + (first > point);
	for (at = end; at < text.len; at++) {
		if (text.data[at] >= '0' && text.data[at] <= '9')
			break;
		if (text.data[at] == '-')
			d.exponent_sign = -1;
	}
	d.exponent = (struct bytes){ text.data + at, text.len - at };
	return d;
}

/* Removes and returns the leading digit; 0 when none is left. */
static int decimal_next(struct decimal *d)
{
	while (d->digits.len > 0) {
		uint8_t c = *d->digits.data++;

		d->digits.len--;
		if (c != '.')
			return c - '0';
	}
	return 0;
}

/* The signed digit of the exponent at `place`, where the units are place 1. */
static int exponent_digit(const struct decimal *d, size_t place)
{
	if (place > d->exponent.len)
		return 0;
	return d->exponent_sign *
	       (d->exponent.data[d->exponent.len - place] - '0');
}

/* By how many orders of magnitude a exceeds b. The exponents are subtracted digit
 * by digit, because either may exceed 64 bits while the difference is small. */
static int64_t magnitude_gap(const struct decimal *a, const struct decimal *b)
{
	size_t place = a->exponent.len > b->exponent.len ? a->exponent.len
							 : b->exponent.len;
	int64_t gap = 0;

	for (; place > 0 && gap < EXPONENT_HUGE && gap > -EXPONENT_HUGE;
	     place--)
		gap = gap * 10 + exponent_digit(a, place) -
		      exponent_digit(b, place);
	return gap + a->shift - b->shift;
}

static int sign_of(int64_t n)
{
	return (n > 0) - (n < 0);
}

int number_compare_texts(struct bytes a, struct bytes b)
{
	struct decimal x = decimal_of(a), y = decimal_of(b);
	int64_t gap;

	if (x.sign != y.sign || x.sign == 0)
		return x.sign - y.sign;
	gap = magnitude_gap(&x, &y);
	while (gap == 0 && x.digits.len + y.digits.len > 0)
		gap = decimal_next(&x) - decimal_next(&y);
	return x.sign * sign_of(gap);
}

void number_write_canonical(struct bytes text, struct buf *out)
{
	struct decimal d = decimal_of(text);
	int64_t point = magnitude_gap(&d, &(struct decimal){ 0 });
	bool plain = point >= 0 && point <= 40;
	int64_t whole = plain ? point : 0;

	if (point > INT32_MAX || point < INT32_MIN) { /* it may be inexact */
		buf_put(out, text);
		return;
	}
	while (d.digits.len > 0 && (d.digits.data[d.digits.len - 1] == '0' ||
				    d.digits.data[d.digits.len - 1] == '.'))
		d.digits.len--;
	if (d.sign < 0)
		buf_put_char(out, '-');
	if (whole == 0)
		buf_put_char(out, '0');
	for (int64_t i = 0; i < whole || d.digits.len > 0; i++) {
		if (i == whole)
			buf_put_char(out, '.');
		buf_put_char(out, (char)('0' + decimal_next(&d)));
	}
	if (!plain)
		buf_printf(out, "e%lld", (long long)point);
}

/* Long division yields the fraction's digits, as many as the text has. */
int number_compare_text(struct bytes a, struct number b)
{
	struct decimal x = decimal_of(a), y = { .sign = sign_of(b.num) };
	wide rest = (uint64_t)(b.num < 0 ? -b.num : b.num);
	wide den = (uint64_t)b.den;
	int64_t gap;

	if (x.sign != y.sign || x.sign == 0)
		return x.sign - y.sign;
	for (; rest >= den; y.shift++)
		den *= 10;
	for (; rest * 10 < den; y.shift--)
		rest *= 10;
	gap = magnitude_gap(&x, &y);
	while (gap == 0 && x.digits.len > 0) {
		gap = decimal_next(&x);
		for (rest *= 10; rest >= den; rest -= den)
			gap--;
	}
	return x.sign * (gap == 0 && rest > 0 ? -1 : sign_of(gap));
}

/* ---- computing ---- */

static wide product(int64_t a, int64_t b)
{
	return (wide)(uint64_t)(a < 0 ? -a : a) * (uint64_t)b;
}

int number_compare(struct number a, struct number b)
{
	wide left = product(a.num, b.den), right = product(b.num, a.den);
	int by_size = left < right ? -1 : left > right;

	if ((a.num < 0) != (b.num < 0))
		return a.num < 0 ? -1 : 1;
	return a.num < 0 ? -by_size : by_size;
}

static int sum(struct number a, struct number b, struct number *out)
{
	int64_t g = gcd(a.den, b.den);
	int64_t left, right, den;

	if (__builtin_mul_overflow(a.num, b.den / g, &left) ||
	    __builtin_mul_overflow(b.num, a.den / g, &right) ||
	    __builtin_mul_overflow(a.den, b.den / g, &den) ||
	    __builtin_add_overflow(left, right, &left))
		return E_LIMIT;
	return reduced(left, den, out);
}

static int times(struct number a, struct number b, struct number *out)
{
	int64_t g = gcd(a.num, b.den), h = gcd(b.num, a.den);
	int64_t num, den;

	if (__builtin_mul_overflow(a.num / g, b.num / h, &num) ||
	    __builtin_mul_overflow(a.den / h, b.den / g, &den))
		return E_LIMIT;
	return reduced(num, den, out);
}

static int divided(struct number a, struct number b, struct number *out)
{
	struct number inverse = { b.den, b.num };

	if (b.num == 0)
		return E_INVALID;
	if (b.num < 0)
		inverse = (struct number){ -b.den, -b.num };
	return times(a, inverse, out);
}

int number_compute(char op, struct number a, struct number b,
		   struct number *out)
{
	switch (op) {
	case '-':
		b.num = -b.num;
		return sum(a, b, out);
	case '+':
		return sum(a, b, out);
	case '*':
		return times(a, b, out);
	case '/':
		return divided(a, b, out);
	default:
		if (b.num == 0 || a.den != 1 || b.den != 1)
			return E_INVALID;
		*out = number_of(a.num % b.num);
		return OK;
	}
}

int number_scale(struct number n, uint32_t by, uint64_t *out)
{
	wide v = product(n.num, by);

	if (n.num < 0 || v > UINT64_MAX)
		return E_LIMIT;
	*out = (uint64_t)v / (uint64_t)n.den;
	return OK;
}
