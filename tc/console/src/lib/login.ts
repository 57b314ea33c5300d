/* Coming, going, and one's own password. */
import { asProblem, get, Problem, send } from './api';
import { go, urlOf } from './router';
import { expired, session, type Me } from './session';

/* Who the cookie says we are. Throws what is not an answer to that. */
export async function whoAmI(): Promise<void> {
	try {
		session.set(await get<Me>('me'));
	} catch (e) {
		if (asProblem(e).status === 401) session.set(null);
		else throw e;
	}
}

async function enter(path: string, body: unknown): Promise<Me> {
	// What the answer leaves out is what the role may do: /me knows.
	const { csrf } = await send<{ csrf: string }>('POST', path, body);
	const me = await get<Me>('me');
	expired.set(false);
	return { ...me, csrf: me.csrf ?? csrf };
}

export async function login(user: string, password: string): Promise<void> {
	session.set(await enter('login', { user, password }));
}

/* Logs in by the link that `treaty dev` prints. A browser sends no fragment to a server. */
export async function loginFromLink(): Promise<void> {
	const password = /^#admin=([0-9a-f]+)$/.exec(location.hash)?.[1];
	if (!password || location.hostname !== '127.0.0.1') return;
	history.replaceState(null, '', location.pathname + location.search);
	// After the link of an earlier run, the login page appears.
	await login('admin', password).catch(() => undefined);
}

const RETURN_KEY = 'treaty.return';

/* Leaves for the identity provider, which redirects back to /console/login. */
export async function beginOidc(): Promise<void> {
	const { url } = await send<{ url: string }>('POST', 'login/oidc');
	try {
		sessionStorage.setItem(RETURN_KEY, location.pathname + location.search);
	} catch {
		// without storage, the login ends on the overview
	}
	location.assign(url);
}

/* Replaces the callback's URL, which has the code, with the page on which the login began. */
function leaveCallback(): void {
	let page = null;
	try {
		page = sessionStorage.getItem(RETURN_KEY);
	} catch {
		// as in beginOidc()
	}
	go(page ?? urlOf([]), true);
}

/* `query` is the provider's authorization response. */
export async function finishOidc({ code, state, iss, error }: Record<string, string>): Promise<void> {
	let me;
	try {
		if (!code) {
			// Anybody can write this URL, so the page shows no free text from it.
			const reason = /^[a-z_]{1,40}$/.test(error ?? '') ? error : 'an error';
			throw new Problem(401, 'oidc_failed', `the identity provider returned ${reason}`);
		}
		me = await enter('login/oidc/callback', { code, state, iss });
	} catch (e) {
		// After a redirect to the leader, the page reloads and needs the code again.
		if (asProblem(e).code !== 'offline') leaveCallback();
		throw e;
	}
	leaveCallback();
	session.set(me);
}

/* A session that is not there any more is as good as ended. */
export async function logout(): Promise<void> {
	try {
		await send('POST', 'logout');
	} catch (e) {
		if (asProblem(e).status !== 401) throw e;
	}
	expired.set(false);
	session.set(null);
}

export async function changePassword(old: string, next: string): Promise<void> {
	await send('POST', 'me/password', { old, new: next });
	await whoAmI();
}
