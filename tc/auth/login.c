#include "tc/auth/login.h"

#include "base/list.h"
#include "base/map.h"

/*
 *   I1  an open session is in by_hash and on `open`; an ended one is on neither
 *   I2  a session is on `changed` while the store lacks its state; an ended one is freed
 *       when it leaves that list
 */

struct session {
	struct map_node by_hash;
	struct list open, changed;
	bool ended;
	uint64_t id;
	uint8_t hash[SECRET_LEN];
	enum role role;
	uint64_t opened_ms, used_ms;
	uint64_t stored_used_ms;
	size_t user_len;
	uint8_t user[];
};

struct logins {
	const struct mem *mem;
	const struct entropy *entropy;
	struct login_config config;
	uint64_t next_id;
	struct map by_hash;
	struct list open; /* in the order of their last use since the start */
	struct list changed;
};

void login_config_default(struct login_config *config)
{
	*config = (struct login_config){
		.idle_ms = 30 * 60 * 1000,
		.absolute_ms = 12 * 3600 * 1000,
		.max = 1000,
		.per_user_max = 10,
	};
}

int logins_new(struct logins **out, const struct mem *mem,
	       const struct login_config *config, const struct entropy *entropy)
{
	struct logins *l;

	REQUIRE(config->max > 0 && config->per_user_max > 0 &&
		config->idle_ms > 0 && config->absolute_ms > 0);
	l = mem_alloc(mem, sizeof *l);
	if (!l)
		return E_NOMEM;
	if (map_init(&l->by_hash, mem) != OK) {
		mem_free(mem, l);
		return E_NOMEM;
	}
	l->mem = mem;
	l->entropy = entropy;
	l->config = *config;
	list_init(&l->open);
	list_init(&l->changed);
	*out = l;
	return OK;
}

static struct session *session_of(struct list *node)
{
	return CONTAINER_OF(node, struct session, open);
}

static struct bytes user_of(const struct session *s)
{
	return (struct bytes){ s->user, s->user_len };
}

static struct login_view view_of(const struct session *s)
{
	return (struct login_view){ .id = s->id,
				    .hash = { s->hash, SECRET_LEN },
				    .user = user_of(s),
				    .role = s->role,
				    .opened_ms = s->opened_ms,
				    .used_ms = s->used_ms };
}

static void mark_changed(struct logins *l, struct session *s)
{
	list_remove(&s->changed);
	list_append(&l->changed, &s->changed);
}

static void end_session(struct logins *l, struct session *s)
{
	map_remove(&l->by_hash, &s->by_hash);
	list_remove(&s->open);
	secret_wipe(s->hash, sizeof s->hash);
	s->ended = true;
	mark_changed(l, s);
}

void login_close_all(struct logins *l)
{
	LIST_EACH(node, &l->open)
		end_session(l, session_of(node));
}

void logins_free(struct logins *l)
{
	if (!l)
		return;
	login_close_all(l);
	LIST_EACH(node, &l->changed)
		mem_free(l->mem, CONTAINER_OF(node, struct session, changed));
	map_fini(&l->by_hash);
	mem_free(l->mem, l);
}

static bool is_over(const struct logins *l, const struct session *s,
		    uint64_t now_ms)
{
	return now_ms - s->used_ms >= l->config.idle_ms ||
	       now_ms - s->opened_ms >= l->config.absolute_ms;
}

static uint64_t bucket_of(const uint8_t hash[SECRET_LEN])
{
	uint64_t h;

	memcpy(&h, hash, sizeof h);
	return h;
}

static struct session *find(const struct logins *l, struct bytes cookie)
{
	uint8_t hash[SECRET_LEN];
	struct map_node *n;

	if (secret_derive(hash, cookie, DERIVED_SESSION) != OK)
		return NULL;
	n = map_find(&l->by_hash, bucket_of(hash));
	for (; n; n = map_find_next(n)) {
		struct session *s = CONTAINER_OF(n, struct session, by_hash);

		if (secret_equal((struct bytes){ s->hash, SECRET_LEN },
				 (struct bytes){ hash, SECRET_LEN }))
			return s;
	}
	return NULL;
}

/* Ends the sessions that a new one of this user replaces. */
static void make_room(struct logins *l, struct bytes user, enum role role,
		      uint64_t now_ms)
{
	struct session *idlest = NULL;
	size_t n = 0;

	LIST_EACH(node, &l->open) {
		struct session *s = session_of(node);

		if (!bytes_equal(user_of(s), user))
			continue;
		if (s->role != role) {
			end_session(l, s);
			continue;
		}
		if (!idlest || now_ms - s->used_ms > now_ms - idlest->used_ms)
			idlest = s;
		n++;
	}
	if (idlest && n >= l->config.per_user_max)
		end_session(l, idlest);
}

/* `s` is zeroed, and has room for the user's name. */
static void add_session(struct logins *l, struct session *s,
			const struct login_view *v)
{
	REQUIRE(v->hash.len == SECRET_LEN);
	s->id = v->id;
	memcpy(s->hash, v->hash.data, SECRET_LEN);
	s->role = v->role;
	s->opened_ms = v->opened_ms;
	s->used_ms = v->used_ms;
	s->user_len = v->user.len;
	if (v->user.len > 0)
		memcpy(s->user, v->user.data, v->user.len);
	list_init(&s->open);
	list_init(&s->changed);
	list_append(&l->open, &s->open);
	map_insert(&l->by_hash, &s->by_hash, bucket_of(s->hash));
	mark_changed(l, s);
	if (s->id >= l->next_id)
		l->next_id = s->id + 1;
}

int login_open(struct logins *l, struct bytes user, enum role role,
	       uint64_t now_ms, char cookie[SECRET_TEXT_LEN + 1])
{
	uint8_t hash[SECRET_LEN];
	struct session *s = mem_alloc(l->mem, sizeof *s + user.len);

	if (!s)
		return E_NOMEM;
	(void)login_sweep(l, now_ms);
	make_room(l, user, role, now_ms);
	if (l->by_hash.count >= l->config.max) {
		mem_free(l->mem, s);
		return E_LIMIT;
	}
	secret_draw_text(cookie, l->entropy);
	REQUIRE(secret_derive(hash, bytes_of(cookie), DERIVED_SESSION) == OK);
	add_session(l, s,
		    &(struct login_view){ .id = l->next_id,
					  .hash = { hash, SECRET_LEN },
					  .user = user,
					  .role = role,
					  .opened_ms = now_ms,
					  .used_ms = now_ms });
	return OK;
}

int login_find(struct logins *l, struct bytes cookie, uint64_t now_ms,
	       struct login_view *out)
{
	struct session *s = find(l, cookie);

	if (!s)
		return E_DENIED;
	if (is_over(l, s, now_ms)) {
		end_session(l, s);
		return E_DENIED;
	}
	s->used_ms = now_ms;
	list_remove(&s->open);
	list_append(&l->open, &s->open);
	if (now_ms - s->stored_used_ms >= LOGIN_USED_MS)
		mark_changed(l, s);
	*out = view_of(s);
	return OK;
}

int login_look(const struct logins *l, struct bytes cookie, uint64_t now_ms,
	       struct login_view *out)
{
	struct session *s = find(l, cookie);

	if (!s || is_over(l, s, now_ms))
		return E_DENIED;
	*out = view_of(s);
	return OK;
}

int login_csrf(struct bytes cookie, char token[SECRET_TEXT_LEN + 1])
{
	return secret_derive_text(token, cookie, DERIVED_CSRF);
}

bool login_csrf_good(struct bytes cookie, struct bytes token)
{
	char wanted[SECRET_TEXT_LEN + 1];
	bool good;

	if (login_csrf(cookie, wanted) != OK)
		return false;
	good = secret_equal(bytes_of(wanted), token);
	secret_wipe(wanted, sizeof wanted);
	return good;
}

void login_close(struct logins *l, struct bytes cookie)
{
	struct session *s = find(l, cookie);

	if (s)
		end_session(l, s);
}

size_t login_close_user(struct logins *l, struct bytes user,
			struct bytes but_cookie)
{
	struct session *but = find(l, but_cookie);
	size_t n = 0;

	LIST_EACH(node, &l->open) {
		struct session *s = session_of(node);

		if (s == but || !bytes_equal(user_of(s), user))
			continue;
		end_session(l, s);
		n++;
	}
	return n;
}

size_t login_sweep(struct logins *l, uint64_t now_ms)
{
	LIST_EACH(node, &l->open) {
		struct session *s = session_of(node);

		if (is_over(l, s, now_ms))
			end_session(l, s);
	}
	return l->by_hash.count;
}

enum login_change login_next_change(struct logins *l, struct login_view *out)
{
	struct list *node = list_first(&l->changed);
	struct session *s;

	if (!node)
		return LOGIN_NO_CHANGE;
	s = CONTAINER_OF(node, struct session, changed);
	list_remove(node);
	if (s->ended) {
		*out = (struct login_view){ .id = s->id };
		mem_free(l->mem, s);
		return LOGIN_DELETE;
	}
	s->stored_used_ms = s->used_ms;
	*out = view_of(s);
	return LOGIN_WRITE;
}

int login_restore(struct logins *l, const struct login_view *stored, bool valid)
{
	struct session *s = mem_alloc(l->mem, sizeof *s + stored->user.len);

	if (!s)
		return E_NOMEM;
	add_session(l, s, stored);
	if (!valid)
		end_session(l, s);
	return OK;
}
