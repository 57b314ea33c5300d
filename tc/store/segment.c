#include "tc/store/segment.h"

#include "base/decimal.h"
#include "tc/core/parts/match.h"
#include "tc/core/parts/summary.h"

#include <xxhash.h>

/* A segment with this many bytes of names and keys is full. More would fill over half of
 * its Bloom filter. */
#define TEXTS_MAX  16384
#define SHAPES_MAX 32768 /* bytes */
/* A transaction with longer texts gets the empty shape, and is a candidate in any search. */
#define ENTRY_MAX 16384
/* A segment is pruned as a whole, so it must not keep an old key for much longer. */
#define OPEN_MS (3600 * UINT64_C(1000))

/* A search by branch id tolerates a wall clock that was set back by this much. */
#define CLOCK_STEP_MS 10000

/* ---- encoding ---- */

static void put_varint(struct buf *out, uint64_t v)
{
	uint8_t bytes[10];
	size_t n = 0;

	for (; v >= 0x80; v >>= 7)
		bytes[n++] = (uint8_t)(v | 0x80);
	bytes[n++] = (uint8_t)v;
	buf_put(out, (struct bytes){ bytes, n });
}

static inline uint64_t read_varint(struct reader *r)
{
	uint64_t v = 0;

	for (unsigned shift = 0; shift < 64 && r->p < r->end; shift += 7) {
		uint8_t byte = *r->p++;

		v |= (uint64_t)(byte & 0x7f) << shift;
		if (byte < 0x80)
			return v;
	}
	r->failed = true;
	return 0;
}

/* Zigzag encoding keeps small negative differences short. */
static void put_delta(struct buf *out, uint64_t *last, uint64_t v)
{
	uint64_t delta = v - *last;

	put_varint(out, (delta << 1) ^ (0 - (delta >> 63)));
	*last = v;
}

static inline uint64_t read_delta(struct reader *r)
{
	uint64_t v = read_varint(r);

	return (v >> 1) ^ (0 - (v & 1));
}

static void put_string(struct buf *out, struct bytes text)
{
	put_varint(out, text.len);
	buf_put(out, text);
}

static inline struct bytes read_string(struct reader *r)
{
	uint64_t len = read_varint(r);
	struct bytes text = { r->p, 0 };

	if (len > (size_t)(r->end - r->p)) {
		r->failed = true;
		return text;
	}
	text.len = len;
	r->p += len;
	return text;
}

/* Appends the text in lower case, and returns that copy. */
static struct bytes put_lower_case(struct buf *out, struct bytes text)
{
	uint8_t *to = text.len > 0 ? buf_room(out, text.len) : NULL;

	for (size_t i = 0; to && i < text.len; i++) {
		uint8_t c = text.data[i];

		to[i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
	}
	return to ? (struct bytes){ to, text.len } : BYTES("");
}

/* ---- the Bloom filter; its hash functions are part of the format ---- */

#define BLOOM_LOG2   15
#define BIT_ALWAYS   0 /* a probe that every segment passes */
#define BIT_NEVER    1 /* and one that none needs to pass */
#define GRAM_MAX     4
#define KEY_BITS     3
#define KEY_END_BITS 2

static_assert(1 << BLOOM_LOG2 == 8 * SEGMENT_BLOOM_BYTES, "one bit per hash");

/* What is hashed, besides the grams, whose kind is their length. */
enum {
	TOKEN_KEY = GRAM_MAX + 1,
	TOKEN_DIGITS = TOKEN_KEY + KEY_BITS,
	TOKEN_KEY_END = TOKEN_DIGITS + SEGMENT_NUMBER_PROBES
};

static inline uint32_t bit_of(unsigned kind, uint64_t value)
{
	uint64_t h = (value << 4 | kind) * UINT64_C(0x9e3779b97f4a7c15);
	uint32_t bit =
		(uint32_t)((h ^ h >> 32) * UINT64_C(0xd6e8feb86659fd93) >>
			   (64 - BLOOM_LOG2));

	return bit == BIT_NEVER ? BIT_ALWAYS : bit;
}

static inline void set_bit(uint8_t *bloom, uint32_t bit)
{
	bloom[bit / 8] |= (uint8_t)(1u << bit % 8);
}

static uint64_t gram_value(const uint8_t *gram, size_t len)
{
	uint64_t value = 0;

	for (size_t i = 0; i < len; i++)
		value = value << 8 | gram[i];
	return value;
}

/* Sets the bit of every substring of up to GRAM_MAX bytes. */
static void set_grams(uint8_t *bloom, struct bytes text)
{
	uint64_t last = 0;

	for (size_t i = 0; i < text.len; i++) {
		last = last << 8 | text.data[i];
		for (unsigned len = 1; len <= GRAM_MAX && len <= i + 1; len++)
			set_bit(bloom,
				bit_of(len,
				       last & ((UINT64_C(1) << 8 * len) - 1)));
	}
}

static void key_bits(struct bytes key, uint32_t bits[KEY_BITS])
{
	uint64_t hash = XXH3_64bits(key.data, key.len);

	for (unsigned i = 0; i < KEY_BITS; i++)
		bits[i] = bit_of(TOKEN_KEY + i, hash);
}

/* The last gram gets bits of its own. Otherwise a search for the end of a key would read every
 * segment that has the same word in a name. */
static void key_end_bits(struct bytes key, uint32_t bits[KEY_END_BITS])
{
	for (unsigned i = 0; key.len >= GRAM_MAX && i < KEY_END_BITS; i++)
		bits[i] = bit_of(
			TOKEN_KEY_END + i,
			gram_value(key.data + key.len - GRAM_MAX, GRAM_MAX));
}

/* Two bits for the last four digits and one for the last six, as far as `modulus` shows
 * them. */
static void number_bits(uint64_t number, uint64_t modulus,
			uint32_t bits[SEGMENT_NUMBER_PROBES])
{
	static const uint64_t moduli[] = { 10000, 10000, 1000000 };

	for (unsigned i = 0; i < SEGMENT_NUMBER_PROBES; i++)
		bits[i] = modulus < moduli[i] ? BIT_ALWAYS
					      : bit_of(TOKEN_DIGITS + i,
						       number % moduli[i]);
}

static bool has_bits(struct bytes bloom, const uint32_t *bits, size_t n)
{
	for (size_t i = 0; i < n; i++)
		if (!(bloom.data[bits[i] / 8] & 1u << bits[i] % 8))
			return false;
	return true;
}

bool segment_bloom_passes(struct bytes bloom, const struct segment_probe *p)
{
	return bloom.len != SEGMENT_BLOOM_BYTES ||
	       has_bits(bloom, p->bits, SEGMENT_TEXT_PROBES) ||
	       has_bits(bloom, p->bits + SEGMENT_TEXT_PROBES,
			SEGMENT_NUMBER_PROBES);
}

/* ---- writing ---- */

static void dictionary_clear(struct segment_dictionary *d)
{
	buf_clear(&d->values);
	d->n = 0;
	memset(d->slots, 0, sizeof d->slots);
}

/* Appends the value's position to `out`. True: the value is new. */
static bool dictionary_put(struct segment_dictionary *d, struct bytes value,
			   struct buf *out)
{
	size_t slot = XXH3_64bits(value.data, value.len) % ARRAY_LEN(d->slots);

	for (; d->slots[slot]; slot = (slot + 1) % ARRAY_LEN(d->slots)) {
		uint32_t at = d->slots[slot] - 1u;
		struct reader r = reader_of(
			(struct bytes){ d->values.data + d->starts[at],
					d->starts[at + 1] - d->starts[at] });

		if (bytes_equal(read_string(&r), value)) {
			put_varint(out, at);
			return false;
		}
	}
	put_string(&d->values, value);
	put_varint(out, d->n);
	d->slots[slot] = (uint16_t)++d->n;
	d->starts[d->n] = (uint32_t)d->values.len;
	return true;
}

#define INDEX_BUFFERS(ix)                                                      \
	{ &(ix)->shapes.values, &(ix)->names.values, &(ix)->entries,           \
	  &(ix)->keys,          &(ix)->name,         &(ix)->key,               \
	  &(ix)->shape,         &(ix)->room }

void archive_index_init(struct archive_index *ix, const struct mem *mem)
{
	struct buf *const buffers[] = INDEX_BUFFERS(ix);

	memset(ix, 0, sizeof *ix);
	atomic_store(&ix->indexed_from, INT64_MAX);
	list_init(&ix->unwritten);
	arena_init(&ix->arena, mem, 0);
	for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
		buf_init(buffers[i], mem);
}

void archive_index_fini(struct archive_index *ix)
{
	struct buf *const buffers[] = INDEX_BUFFERS(ix);

	arena_fini(&ix->arena);
	for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
		buf_fini(buffers[i]);
}

void archive_index_resume(struct archive_index *ix,
			  const struct archive_index_state *state)
{
	ix->last_id = state->last_id;
	if (state->archive_is_empty)
		atomic_store(&ix->indexed_from, 0);
	else if (state->is_current)
		atomic_store(&ix->indexed_from, state->indexed_from);
}

void archive_index_seal(struct archive_index *ix)
{
	ix->n = ix->n_flushed = 0;
}

void archive_index_written(struct archive_index *ix)
{
	list_init(&ix->unwritten);
	arena_reset(&ix->arena);
}

/* The table keeps the open segment as it was last written, so it is enough to seal that. */
static int drop_unwritten(struct archive_index *ix)
{
	struct buf *const buffers[] = INDEX_BUFFERS(ix);

	for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
		buf_clear(buffers[i]);
	archive_index_written(ix);
	archive_index_seal(ix);
	return E_NOMEM;
}

int archive_index_flush(struct archive_index *ix)
{
	struct segment *s;

	if (ix->n == ix->n_flushed)
		return OK;
	buf_clear(&ix->room);
	put_string(&ix->room, buf_bytes(&ix->shapes.values));
	buf_put(&ix->room, buf_bytes(&ix->entries));
	s = arena_alloc(&ix->arena, sizeof *s);
	if (!s || buf_error(&ix->room) != OK)
		return drop_unwritten(ix);
	*s = ix->open;
	s->bloom = arena_bytes(&ix->arena,
			       (struct bytes){ ix->bloom, sizeof ix->bloom });
	s->facts = arena_bytes(&ix->arena, buf_bytes(&ix->room));
	s->names = arena_bytes(&ix->arena, buf_bytes(&ix->names.values));
	s->keys = arena_bytes(&ix->arena, buf_bytes(&ix->keys));
	if (!s->bloom.data || !s->facts.data || !s->names.data || !s->keys.data)
		return drop_unwritten(ix);
	list_init(&s->link);
	list_append(&ix->unwritten, &s->link);
	ix->n_flushed = ix->n;
	return OK;
}

static bool has_room_for(const struct archive_index *ix,
			 const struct archive *a)
{
	return ix->n > 0 && ix->n < SEGMENT_ENTRIES &&
	       ix->names.values.len + ix->keys.len < TEXTS_MAX &&
	       ix->shapes.values.len < SHAPES_MAX &&
	       a->ended_wall_ms < ix->opened_ms + OPEN_MS;
}

static void open_segment(struct archive_index *ix, const struct archive *a)
{
	archive_index_seal(ix);
	ix->open = (struct segment){ .id = ++ix->last_id,
				     .low = a->gtx,
				     .began_from_ms = a->began_wall_ms };
	ix->opened_ms = a->ended_wall_ms;
	ix->last_gtx = ix->last_began_ms = 0;
	memset(ix->bloom, 0, sizeof ix->bloom);
	set_bit(ix->bloom, BIT_ALWAYS);
	dictionary_clear(&ix->shapes);
	dictionary_clear(&ix->names);
	buf_clear(&ix->entries);
	buf_clear(&ix->keys);
}

static void widen_ranges(struct segment *s, const struct archive *a)
{
	if (a->gtx < s->low)
		s->low = a->gtx;
	if (a->gtx > s->high)
		s->high = a->gtx;
	if (a->began_wall_ms < s->began_from_ms)
		s->began_from_ms = a->began_wall_ms;
	if (a->began_wall_ms > s->began_to_ms)
		s->began_to_ms = a->began_wall_ms;
	if (a->ended_wall_ms > s->ended_ms)
		s->ended_ms = a->ended_wall_ms;
}

#define SHAPE_MODES 2 /* their offset in a shape */

/* Fills .name, .key and .shape. Returns the offset of the errors in the shape. */
static size_t describe_entry(struct archive_index *ix, const struct archive *a)
{
	struct summary_reader summary;
	struct bytes resource;
	uint64_t modes = 0;
	size_t errors_at;

	buf_clear(&ix->name);
	buf_clear(&ix->key);
	buf_clear(&ix->shape);
	(void)put_lower_case(&ix->name, a->name);
	(void)put_lower_case(&ix->key,
			     summary_read(&summary, a->summary, &ix->room));
	buf_put_u8(&ix->shape, (uint8_t)a->status);
	buf_put_u8(&ix->shape, (uint8_t)a->kind);
	buf_put_u64(&ix->shape, 0);
	put_varint(&ix->shape, a->application.len);
	(void)put_lower_case(&ix->shape, a->application);
	while (summary_next_branch(&summary, &modes, &resource)) {
		put_string(&ix->shape, resource);
		resource = summary_database(&summary);
		if (resource.len > 0)
			put_string(&ix->shape, resource);
	}
	while (summary_next_resource(&summary, &resource))
		put_string(&ix->shape, resource);
	errors_at = ix->shape.len;
	for (size_t i = 0; i < SUMMARY_ERRORS; i++) {
		struct bytes error = summary_error(&summary, i);

		if (error.len > 0)
			put_varint(&ix->shape, error.len);
		(void)put_lower_case(&ix->shape, error);
	}
	if (buf_error(&ix->shape) == OK)
		buf_set_u64(&ix->shape, SHAPE_MODES, modes);
	if (ix->name.len + ix->key.len + ix->shape.len > ENTRY_MAX) {
		ix->name.len = ix->key.len = ix->shape.len = 0;
		memset(ix->bloom, 0xff, sizeof ix->bloom);
	}
	return errors_at;
}

static uint64_t age_between(uint64_t began_ms, uint64_t ended_ms)
{
	return ended_ms > began_ms ? ended_ms - began_ms : 0;
}

int archive_index_add(struct archive_index *ix, const struct archive *a)
{
	struct buf *const buffers[] = INDEX_BUFFERS(ix);
	uint32_t bits[SEGMENT_NUMBER_PROBES + KEY_BITS + KEY_END_BITS] = {
		BIT_ALWAYS
	};
	size_t errors_at;

	if (!has_room_for(ix, a)) {
		if (archive_index_flush(ix) != OK)
			return E_NOMEM;
		open_segment(ix, a);
	}
	errors_at = describe_entry(ix, a);
	widen_ranges(&ix->open, a);
	put_delta(&ix->entries, &ix->last_gtx, a->gtx);
	put_delta(&ix->entries, &ix->last_began_ms, a->began_wall_ms);
	put_varint(&ix->entries,
		   age_between(a->began_wall_ms, a->ended_wall_ms));
	if (dictionary_put(&ix->shapes, buf_bytes(&ix->shape), &ix->entries)) {
		if (ix->shape.len > errors_at)
			set_grams(ix->bloom,
				  (struct bytes){ ix->shape.data + errors_at,
						  ix->shape.len - errors_at });
		ix->shape.len = 0; /* an error stays */
		set_grams(ix->bloom,
			  put_lower_case(&ix->shape, a->application));
	}
	if (dictionary_put(&ix->names, buf_bytes(&ix->name), &ix->entries))
		set_grams(ix->bloom, buf_bytes(&ix->name));
	put_string(&ix->keys, buf_bytes(&ix->key));
	set_grams(ix->bloom, buf_bytes(&ix->key));
	number_bits(a->gtx, UINT64_MAX, bits);
	if (ix->key.len > 0)
		key_bits(buf_bytes(&ix->key), bits + SEGMENT_NUMBER_PROBES);
	key_end_bits(buf_bytes(&ix->key),
		     bits + SEGMENT_NUMBER_PROBES + KEY_BITS);
	for (size_t i = 0; i < ARRAY_LEN(bits); i++)
		set_bit(ix->bloom, bits[i]);
	ix->n++;
	for (size_t i = 0; i < ARRAY_LEN(buffers); i++)
		if (buf_error(buffers[i]) != OK)
			return drop_unwritten(ix);
	return OK;
}

/* ---- planning a search ---- */

static struct segment_digits digits_of(struct bytes text)
{
	struct segment_digits d = { .modulus = 1 };

	/* A number has at most 19 digits, and 10^19 still fits. */
	if (text.len > 19 || !decimal_read(text, UINT64_MAX, &d.remainder))
		return (struct segment_digits){ 0 };
	for (size_t i = 0; i < text.len; i++)
		d.modulus *= 10;
	return d;
}

/* Half of the probes are the last grams, where serial numbers differ. The others are spread
 * over the rest. */
static void probe_grams(struct bytes text, uint32_t *bits, size_t n)
{
	size_t len = text.len < GRAM_MAX ? text.len : GRAM_MAX;
	size_t grams = text.len - len + 1, spread = n / 2;

	for (size_t i = 0; text.len > 0 && i < n && i < grams; i++) {
		size_t at = grams <= n   ? i
			    : i < spread ? i * (grams - (n - spread)) / spread
					 : grams - (n - i);

		bits[i] =
			bit_of((unsigned)len, gram_value(text.data + at, len));
	}
}

static void plan_probes(struct segment_scan *scan)
{
	const struct gtx_filter *f = &scan->folded;
	uint32_t *text = scan->probe.bits, *number = text + SEGMENT_TEXT_PROBES;
	const struct segment_digits *d = &scan->text_digits;

	number[0] = BIT_NEVER;
	if (f->business_key.len > 0) {
		key_bits(f->business_key, text);
		probe_grams(f->business_key, text + KEY_BITS,
			    SEGMENT_TEXT_PROBES - KEY_BITS);
	} else if (f->key_end.len > 0) {
		key_end_bits(f->key_end, text);
		probe_grams(f->key_end, text + KEY_END_BITS,
			    SEGMENT_TEXT_PROBES - KEY_END_BITS);
	} else if (f->digits.len > 0) {
		number_bits(scan->digits.remainder, scan->digits.modulus, text);
	} else if (f->text.len > 0) {
		probe_grams(f->text, text, SEGMENT_TEXT_PROBES);
		if (d->modulus)
			number_bits(d->remainder, d->modulus, number);
	} else if (f->error.len > 0) {
		probe_grams(f->error, text, SEGMENT_TEXT_PROBES);
	} else {
		probe_grams(f->name.len > 0 ? f->name : f->application, text,
			    SEGMENT_TEXT_PROBES);
	}
}

static uint64_t at_most_int64(uint64_t v)
{
	return v < INT64_MAX ? v : INT64_MAX;
}

struct segment_scan *segment_scan_new(struct arena *arena,
				      const struct gtx_filter *filter)
{
	struct segment_scan *scan = arena_alloc(arena, sizeof *scan);
	struct gtx_filter f = *filter;
	struct bytes *const texts[] = { &f.text,        &f.name,
					&f.application, &f.business_key,
					&f.key_end,     &f.error };

	if (!scan)
		return NULL;
	for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
		struct buf lower;

		buf_init(&lower, &arena->as_mem);
		*texts[i] = put_lower_case(&lower, *texts[i]);
		if (buf_error(&lower) != OK)
			return NULL;
	}
	f.verbatim = false;
	scan->filter = filter;
	scan->folded = f;
	scan->digits = digits_of(f.digits);
	scan->text_digits = digits_of(f.text);
	scan->probe = (struct segment_probe){
		.since_ms = at_most_int64(f.since_wall_ms),
		.until_ms = f.until_wall_ms ? at_most_int64(f.until_wall_ms)
					    : INT64_MAX,
		.needs_names = f.text.len + f.name.len > 0,
		.needs_keys =
			f.text.len + f.business_key.len + f.key_end.len > 0,
	};
	plan_probes(scan);
	return scan;
}

/* ---- scanning a segment ---- */

enum shape_verdict { SHAPE_FAILS, SHAPE_PASSES, SHAPE_UNKNOWN };

static bool column_has(struct bytes column, struct bytes part)
{
	return part.len == 0 ||
	       (column.len > 0 &&
		memmem(column.data, column.len, part.data, part.len));
}

static enum shape_verdict judge_shape(const struct gtx_filter *f,
				      struct bytes shape,
				      struct bytes *application)
{
	struct reader r = reader_of(shape);
	int status = read_u8(&r);
	unsigned kind = read_u8(&r) % 32u;
	uint64_t modes = read_u64(&r);
	/* The index has no topics. */
	bool on_resource =
		f->resource.len == 0 ||
		((modes & UINT64_C(1) << MODE_MSG) && match_any_subscriber(f));

	*application = read_string(&r);
	if (r.failed)
		return SHAPE_UNKNOWN;
	if (!match_status(f, status) ||
	    (f->kinds && !(f->kinds & 1u << kind)) ||
	    (f->modes && !(f->modes & modes)) || (f->branch && !modes) ||
	    !match_contains(shape, f->error) ||
	    (f->application.len > 0 &&
	     !match_equal(*application, f->application)))
		return SHAPE_FAILS;
	while (!on_resource && !r.failed && r.p < r.end)
		on_resource = match_resource(f, read_string(&r));
	return on_resource ? SHAPE_PASSES : SHAPE_FAILS;
}

/* The state of the scan of one segment. */
struct segment_reading {
	struct reader entries, keys;
	size_t n_shapes, n_names;
	bool has_candidates;
	bool has_text; /* otherwise only a number can match the filter's .text */
};

/* Reads both dictionaries, and rules out what a look at whole columns can. */
static void begin_reading(struct segment_scan *scan, const struct segment *s,
			  struct segment_reading *r)
{
	const struct gtx_filter *f = &scan->folded;
	struct reader shapes, names = reader_of(s->names);
	bool may_pass;

	*r = (struct segment_reading){ .entries = reader_of(s->facts),
				       .keys = reader_of(s->keys) };
	shapes = reader_of(read_string(&r->entries));
	r->has_text =
		column_has(s->keys, f->text) || column_has(s->names, f->text) ||
		column_has((struct bytes){ shapes.p, reader_left(&shapes) },
			   f->text);
	may_pass = (r->has_text || scan->text_digits.modulus) &&
		   column_has(s->names, f->name) &&
		   column_has(s->keys, f->business_key) &&
		   column_has(s->keys, f->key_end);
	while (shapes.p < shapes.end && r->n_shapes < SEGMENT_ENTRIES) {
		struct bytes shape = read_string(&shapes);
		size_t at = r->n_shapes++;

		scan->verdicts[at] =
			may_pass || shape.len == 0
				? (uint8_t)judge_shape(scan->filter, shape,
						       &scan->applications[at])
				: SHAPE_FAILS;
		r->has_candidates |= scan->verdicts[at] != SHAPE_FAILS;
	}
	while (r->has_candidates && names.p < names.end &&
	       r->n_names < SEGMENT_ENTRIES)
		scan->names[r->n_names++] = read_string(&names);
	r->entries.failed |= shapes.failed || names.failed;
}

static bool ends_in(uint64_t number, struct segment_digits d)
{
	return d.modulus && number % d.modulus == d.remainder;
}

/* The cheap conditions come first. */
static bool entry_passes(const struct segment_scan *scan,
			 const struct segment_reading *r,
			 const struct match_subject *subject, uint64_t age_ms)
{
	const struct gtx_filter *f = &scan->folded;

	return age_ms >= f->age_ms_min &&
	       (f->age_ms_max == 0 || age_ms <= f->age_ms_max) &&
	       (f->digits.len == 0 || ends_in(subject->number, scan->digits)) &&
	       (r->has_text || ends_in(subject->number, scan->text_digits)) &&
	       match_filter(f, subject);
}

/* The index has no branch ids. But a branch was registered after every transaction with a lower
 * number had begun, and before its own transaction ended. */
static bool may_have_branch(struct segment_scan *scan, uint64_t began_ms,
			    uint64_t age_ms)
{
	if (began_ms > scan->branch_after_ms)
		scan->branch_after_ms = began_ms;
	return began_ms + age_ms + CLOCK_STEP_MS >= scan->branch_after_ms;
}

int segment_scan(struct segment_scan *scan, const struct segment *s,
		 void (*each)(void *ctx, uint64_t gtx), void *ctx)
{
	const struct segment_probe *p = &scan->probe;
	struct match_subject subject = { .number = 0 };
	struct segment_reading r;

	begin_reading(scan, s, &r);
	while (r.has_candidates && r.entries.p < r.entries.end) {
		uint64_t age_ms, shape, name;

		subject.number += read_delta(&r.entries);
		subject.began_wall_ms += read_delta(&r.entries);
		age_ms = read_varint(&r.entries);
		shape = read_varint(&r.entries);
		name = read_varint(&r.entries);
		if (p->needs_keys)
			subject.business_key = read_string(&r.keys);
		if (r.entries.failed || r.keys.failed || shape >= r.n_shapes ||
		    (p->needs_names && name >= r.n_names))
			return E_CORRUPT;
		if (scan->verdicts[shape] == SHAPE_FAILS ||
		    subject.number < p->from || subject.number >= p->before)
			continue;
		if (scan->filter->branch &&
		    !may_have_branch(scan, subject.began_wall_ms, age_ms))
			continue;
		subject.application = scan->applications[shape];
		if (p->needs_names)
			subject.name = scan->names[name];
		if (scan->verdicts[shape] == SHAPE_UNKNOWN ||
		    entry_passes(scan, &r, &subject, age_ms))
			each(ctx, subject.number);
	}
	return r.entries.failed ? E_CORRUPT : OK;
}
