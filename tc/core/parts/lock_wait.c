#include "tc/core/parts/lock_wait.h"

static int seeker_reserve(struct lock_party *p, const struct mem *mem)
{
	struct lock_seeker *seeker;

	if (p->seeker)
		return OK;
	seeker = mem_alloc(mem, sizeof *seeker);
	if (!seeker)
		return E_NOMEM;
	seeker->party = p;
	list_init(&seeker->waiting);
	list_init(&seeker->claimed);
	p->seeker = seeker;
	return OK;
}

int lock_wait_init(struct lock_wait *w, const struct mem *mem,
		   struct lock_party *party, struct lock_set *set)
{
	struct lock_slot *slots;

	if (seeker_reserve(party, mem) != OK)
		return E_NOMEM;
	for (size_t i = 0; i < set->n; i++)
		if (lock_crowd_reserve(lock_set_at(set, i), mem) != OK)
			return E_NOMEM;
	slots = mem_array(mem, set->n, sizeof *slots);
	if (!slots)
		return E_NOMEM;
	*w = (struct lock_wait){ .set = set, .slots = slots };
	list_init(&w->of_party);
	for (size_t i = 0; i < set->n; i++) {
		list_init(&slots[i].in_queue);
		slots[i].wait = w;
	}
	return OK;
}

void lock_wait_fini(struct lock_wait *w, struct lock_table *t)
{
	if (w->party)
		lock_wait_leave(w, t);
	mem_free(t->mem, w->slots);
	*w = (struct lock_wait){ 0 };
}

static struct lock_slot *slot_at(struct list *in_queue)
{
	return CONTAINER_OF(in_queue, struct lock_slot, in_queue);
}

bool lock_wait_precedes(uint32_t rank, const struct lock_party *party,
			const struct lock_wait *other)
{
	return other->rank > 0 &&
	       (rank == other->rank ? party->number < other->party->number
				    : rank > other->rank);
}

void lock_wait_join(struct lock_wait *w, struct lock_table *t,
		    struct lock_party *party, bool takes)
{
	REQUIRE(!w->party && party);
	w->party = party;
	w->takes = takes;
	list_append(&party->waits, &w->of_party);
	lock_party_list(party, t);
	for (size_t i = 0; i < w->set->n; i++) {
		struct lock_crowd *crowd = lock_set_at(w->set, i)->crowd;
		struct list *next = &crowd->queue;

		while (next->prev != &crowd->queue &&
		       lock_wait_precedes(w->rank, party,
					  slot_at(next->prev)->wait))
			next = next->prev;
		crowd->n_alone += !lock_set_shares(w->set, i);
		list_append(next, &w->slots[i].in_queue);
		if (next != &crowd->queue) /* it may be the first now */
			lock_table_touch(t, crowd->lock);
	}
}

void lock_wait_leave(struct lock_wait *w, struct lock_table *t)
{
	REQUIRE(w->party);
	for (size_t i = 0; i < w->set->n; i++) {
		struct lock *l = lock_set_at(w->set, i);

		list_remove(&w->slots[i].in_queue);
		l->crowd->n_alone -= !lock_set_shares(w->set, i);
		/* Who wanted it shared kept only those waiting who want it
		 * alone. */
		if (!lock_set_shares(w->set, i) || l->crowd->n_alone > 0)
			lock_table_touch(t, l);
	}
	list_remove(&w->of_party);
	lock_party_list(w->party, t);
	w->party = NULL;
}

bool lock_slot_shared(const struct lock_slot *slot)
{
	const struct lock_wait *w = slot->wait;

	return lock_set_shares(w->set, (size_t)(slot - w->slots));
}

static bool may_go(const struct lock_wait *w, const struct lock_table *t)
{
	struct lock_block block;

	return !lock_set_blocked(w->set, t, w->party, w, &block);
}

/* The first wait of this party that may go on; NULL if there's none. */
static struct lock_wait *first_of_party(const struct lock_party *p,
					const struct lock_table *t)
{
	LIST_EACH(node, &p->waits) {
		struct lock_wait *w =
			CONTAINER_OF(node, struct lock_wait, of_party);

		if (may_go(w, t))
			return w;
	}
	return NULL;
}

/* The same for a queue. */
static struct lock_wait *first_of_queue(const struct lock_crowd *crowd,
					const struct lock_table *t)
{
	LIST_EACH(node, &crowd->queue) {
		const struct lock_slot *slot = slot_at(node);

		if (may_go(slot->wait, t))
			return slot->wait;
		/* First come, first served: it holds up whoever is behind, but
		 * for its own party. */
		if (slot->wait->takes && !lock_slot_shared(slot))
			return first_of_party(slot->wait->party, t);
	}
	return NULL;
}

struct lock_wait *lock_wait_grantable(struct lock_table *t)
{
	struct lock_wait *w;

	LIST_EACH(node, &t->claimed) {
		w = first_of_party(
			CONTAINER_OF(node, struct lock_seeker, claimed)->party,
			t);
		if (w)
			return w;
		list_remove(node);
	}
	LIST_EACH(node, &t->freed) {
		w = first_of_queue(CONTAINER_OF(node, struct lock_crowd, freed),
				   t);
		if (w)
			return w;
		list_remove(node);
	}
	return NULL;
}

/* Does `before` hold up who wants the key behind it? */
static bool holds_up(const struct lock_slot *before,
		     const struct lock_party *who, bool shared)
{
	return before->wait->takes && before->wait->party != who &&
	       !(shared && lock_slot_shared(before));
}

struct lock_party *lock_wait_before(const struct lock_wait *w,
				    const struct lock_table *t, size_t i)
{
	const struct lock *l = lock_set_at(w->set, i);
	bool shared = lock_set_shares(w->set, i);

	if (lock_held_by(l, t, w->party))
		return NULL;
	for (struct list *node = w->slots[i].in_queue.prev;
	     node != &l->crowd->queue; node = node->prev)
		if (holds_up(slot_at(node), w->party, shared))
			return slot_at(node)->wait->party;
	return NULL;
}

struct search {
	struct lock_table *t;
	struct lock_party *start;
	struct lock_seeker *last; /* of those still to be looked at */
};

/* Note that `from` waits for `to`. True if that closes a cycle. Who never waited
 * is part of none. */
static bool visit(struct search *s, struct lock_party *from,
		  struct lock_party *to, struct lock_wait *via)
{
	struct lock_seeker *seeker = to->seeker;

	if (!seeker || (to != s->start && seeker->mark == s->t->marks))
		return false;
	seeker->from = from;
	seeker->via = via;
	if (to == s->start)
		return true;
	seeker->mark = s->t->marks;
	seeker->next = NULL;
	s->last->next = seeker;
	s->last = seeker;
	return false;
}

/*
 * w wants a key alone: go to those who share it. Only who waits itself can be
 * part of a cycle, so it is enough to look at the shorter of the two lists. Who
 * was there first has seen them all but itself, and `start` may be that one.
 */
static bool visit_shares(struct search *s, struct lock_wait *w, struct lock *l)
{
	const bool seen = l->mark == s->t->marks;

	if (l->crowd->n_shares == 0)
		return false;
	if (w->party != s->start && lock_held_by(l, s->t, s->start))
		return visit(s, w->party, s->start, w);
	l->mark = s->t->marks;
	if (!seen && l->crowd->n_shares <= s->t->n_waiting)
		LIST_EACH(node, &l->crowd->shares) {
			struct lock_party *to =
				CONTAINER_OF(node, struct lock_share, of_lock)
					->party;

			if (to != w->party)
				(void)visit(s, w->party, to, w);
		}
	else if (!seen)
		LIST_EACH(node, &s->t->waiting) {
			struct lock_party *to =
				CONTAINER_OF(node, struct lock_seeker, waiting)
					->party;

			if (to != w->party && lock_held_by(l, s->t, to))
				(void)visit(s, w->party, to, w);
		}
	return false;
}

/*
 * Go to those who hold w up in a queue, from the nearest to the first who waits
 * for all before it: the others are reached through that one. What is passed is
 * marked, so that who stands there need not go the same way again: with the
 * search's number by who wants the key shared, with the next one by who wants it
 * alone and so looked at everybody. `start` looks past its own waits, which are
 * no way to itself; so it marks nothing if it has several.
 */
static bool visit_queue(struct search *s, struct lock_wait *w, size_t i)
{
	const struct lock *l = lock_set_at(w->set, i);
	const bool shared = lock_set_shares(w->set, i);
	const uint64_t mark = s->t->marks + !shared;
	const bool marks = w->party != s->start ||
			   w->party->waits.next == w->party->waits.prev;

	for (struct lock_slot *at = &w->slots[i]; at->mark < mark;) {
		struct list *prev = at->in_queue.prev;

		if (marks)
			at->mark = mark;
		if (prev == &l->crowd->queue)
			break;
		at = slot_at(prev);
		if (!holds_up(at, w->party, shared))
			continue;
		if (visit(s, w->party, at->wait->party, w))
			return true;
		if (!lock_slot_shared(at) &&
		    !lock_held_by(l, s->t, at->wait->party))
			break;
	}
	return false;
}

/* Look at everybody whom `p` waits for. True if that closes a cycle. */
static bool expand(struct search *s, struct lock_party *p)
{
	LIST_EACH(node, &p->waits) {
		struct lock_wait *w =
			CONTAINER_OF(node, struct lock_wait, of_party);

		for (size_t i = 0; i < w->set->n; i++) {
			struct lock *l = lock_set_at(w->set, i);

			if (l->owner == p)
				continue;
			if (l->owner && visit(s, p, l->owner, w))
				return true;
			if (!lock_set_shares(w->set, i) &&
			    visit_shares(s, w, l))
				return true;
			if (!lock_held_by(l, s->t, p) && visit_queue(s, w, i))
				return true;
		}
	}
	return false;
}

struct lock_wait *lock_wait_cycle(struct lock_table *t,
				  struct lock_party *start,
				  struct lock_party **next)
{
	struct lock_seeker *seeker = start->seeker;
	struct search s = { t, start, seeker };
	struct lock_wait *victim;

	if (!seeker)
		return NULL;
	t->marks += 2; /* see visit_queue() */
	seeker->mark = t->marks;
	seeker->next = NULL;
	while (seeker && !expand(&s, seeker->party))
		seeker = seeker->next;
	if (!seeker)
		return NULL;
	/* Walk the cycle back: .from waits for p by .via. */
	victim = start->seeker->via;
	*next = start;
	for (struct lock_party *p = start->seeker->from; p != start;
	     p = p->seeker->from) {
		if (p->seeker->via->party->number > victim->party->number) {
			victim = p->seeker->via;
			*next = p;
		}
	}
	return victim;
}
