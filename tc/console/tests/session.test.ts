/* Coming and going, against a coordinator that a function plays. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { paths } from '../../../docs/openapi.json';
import { asProblem, get, send } from '../src/lib/api';
import { Events, stream, type Source } from '../src/lib/events';
import { Poller } from '../src/lib/live';
import { changePassword, login, logout, whoAmI } from '../src/lib/login';
import { expired, may, session } from '../src/lib/session';

interface Asked {
	path: string;
	method: string;
	csrf: string | undefined;
	body: unknown;
}

const ME = {
	kind: 'user', name: 'alice', role: 'operator', scopes: [], csrf: 'proof-1', must_change: true,
	may: ['own', 'read', 'operate'],
};

/* What it was asked, and what it answers: [status, body] by "METHOD path". */
function coordinator(answers: Record<string, [number, object]>): Asked[] {
	const asked: Asked[] = [];
	globalThis.fetch = (async (url: string, init: RequestInit = {}) => {
		const method = init.method ?? 'GET';
		const path = String(url).replace('/api/v1/', '');
		assert.equal(init.credentials, 'same-origin');
		asked.push({
			path, method,
			csrf: (init.headers as Record<string, string> | undefined)?.['X-Treaty-CSRF'],
			body: init.body ? JSON.parse(String(init.body)) : undefined,
		});
		const [status, body] = answers[`${method} ${path}`] ?? [404, { code: 'not_found', detail: path }];
		return new Response(JSON.stringify(body), { status });
	}) as typeof fetch;
	return asked;
}

const NOBODY: [number, object] = [401, { code: 'unauthenticated', detail: 'log in' }];

test('who comes in carries the proof with all that changes something', async () => {
	const asked = coordinator({
		'POST login': [200, { user: 'alice', role: 'operator', csrf: 'proof-1', must_change: true }],
		'GET me': [200, ME],
		'POST transactions/1/retry': [200, { status: 'Committing' }],
		'GET stats': [200, {}],
	});
	session.set(null);
	await login('alice', 'secret');
	assert.equal(session.get()?.name, 'alice');
	await send('POST', 'transactions/1/retry', { reason: 'r' });
	await get('stats');
	assert.deepEqual(asked.map((a) => [a.method, a.path, a.csrf]), [
		['POST', 'login', undefined],
		['GET', 'me', undefined],
		['POST', 'transactions/1/retry', 'proof-1'],
		['GET', 'stats', undefined],
	]);
	assert.deepEqual(asked[0].body, { user: 'alice', password: 'secret' });
});

test('a wrong password is told and changes nothing', async () => {
	coordinator({ 'POST login': [401, { code: 'login_failed', detail: 'no' }] });
	session.set(null);
	expired.set(false);
	const error = await login('alice', 'wrong').catch(asProblem);
	assert.equal((error as { code: string }).code, 'login_failed');
	assert.equal(session.get(), null);
	assert.equal(expired.get(), false);
});

test('a 401 anywhere ends the session, and says that it has ended', async () => {
	coordinator({ 'GET stats': NOBODY });
	session.set(ME as never);
	await get('stats').catch(() => {});
	assert.equal(session.get(), null);
	assert.equal(expired.get(), true);
});

test('a refusal does not end the session', async () => {
	coordinator({ 'POST transactions/1/stop': [403, { code: 'forbidden', detail: 'operator' }] });
	session.set(ME as never);
	await send('POST', 'transactions/1/stop', {}).catch(() => {});
	assert.equal(session.get()?.name, 'alice');
});

test('who goes is gone, also if the session was', async () => {
	const asked = coordinator({ 'POST logout': NOBODY });
	session.set(ME as never);
	await logout();
	assert.equal(session.get(), null);
	assert.equal(expired.get(), false);
	assert.equal(asked[0].csrf, 'proof-1');
});

test('a coordinator that is not there is not a logout', async () => {
	globalThis.fetch = (async () => {
		throw new TypeError('no connection');
	}) as typeof fetch;
	session.set(undefined);
	assert.equal((await whoAmI().catch(asProblem) as { code: string }).code, 'offline');
	assert.equal(session.get(), undefined);
});

test('a new password is told with the old one, and the duty ends', async () => {
	const asked = coordinator({
		'POST me/password': [200, {}],
		'GET me': [200, { ...ME, must_change: false, csrf: 'proof-2' }],
	});
	session.set(ME as never);
	await changePassword('old', 'new');
	assert.deepEqual(asked[0].body, { old: 'old', new: 'new' });
	assert.equal(session.get()?.must_change, false);
	assert.equal(session.get()?.csrf, 'proof-2');
});

test('what one may do is what the coordinator says', () => {
	assert.equal(may('operate', ME as never), true);
	assert.equal(may('administer', ME as never), false);
	assert.equal(may('read', null), false);
});

/* ---- events ---- */

class FakeSource implements Source {
	readyState = 0;
	onopen: ((e: Event) => void) | null = null;
	onerror: ((e: Event) => void) | null = null;
	closed = false;
	heard = new Map<string, (e: MessageEvent) => void>();
	constructor(readonly url: string) {}
	addEventListener(kind: string, heard: (e: MessageEvent) => void) {
		this.heard.set(kind, heard);
	}
	close() {
		this.closed = true;
	}
	say(kind: string, data: string) {
		this.heard.get(kind)!({ data } as MessageEvent);
	}
}

test('events reach who asked for them, by kind and by what has changed', () => {
	const made: FakeSource[] = [];
	const events = new Events((url) => (made.push(new FakeSource(url)), made[made.length - 1]));
	const heard: string[] = [];
	const end = events.on(['transactions', 'transaction'], () => heard.push('list'));
	events.on(['open'], () => heard.push('open'));
	events.open(null);
	assert.equal(made[0].url, '/api/v1/events');
	assert.equal(stream.get(), 'connecting');
	made[0].onopen!({} as Event);
	assert.equal(stream.get(), 'live');
	made[0].say('changed', '{"transactions":true,"agents":false}');
	made[0].say('changed', '{"agents":true}');
	made[0].say('transaction', '{"xid":"x:1"}');
	made[0].say('changed', 'no json');
	assert.deepEqual(heard, ['open', 'list', 'list']);
	events.open(null);
	assert.equal(made.length, 1);
	events.open('x:1:7');
	assert.equal(made[1].url, '/api/v1/events?xid=x%3A1%3A7');
	assert.ok(made[0].closed);
	end();
	made[1].say('changed', '{"transactions":true}');
	assert.equal(heard.length, 3);
	made[1].readyState = 2;
	made[1].onerror!({} as Event);
	assert.equal(stream.get(), 'refused');
	events.close();
	assert.equal(stream.get(), 'closed');
});

test('however many events come, it is asked once in a while, and once more at the end', async () => {
	let n = 0;
	const poller = new Poller(async () => String(++n), () => 60_000, () => {}, () => {}, () => false);
	await poller.run();
	for (let i = 0; i < 100; i++) poller.soon();
	await new Promise((done) => setTimeout(done, 300));
	assert.equal(n, 1);
	await new Promise((done) => setTimeout(done, 900));
	assert.equal(n, 2);
	poller.close();
});

test('an event that comes while an answer is under way is not lost', async () => {
	let n = 0;
	let answer: (() => void) | undefined;
	const poller = new Poller(
		() => new Promise<string>((done) => (n++, (answer = () => done(String(n))))),
		() => 60_000, () => {}, () => {}, () => false,
	);
	const first = poller.run();
	poller.soon();
	answer!();
	await first;
	await new Promise((done) => setTimeout(done, 1100));
	assert.equal(n, 2);
	poller.close();
});

test('who has to choose a password is asked for it wherever that shows', async () => {
	coordinator({ 'GET stats': [403, { code: 'password_change_required', detail: 'choose one' }] });
	session.set({ ...ME, must_change: false } as never);
	await get('stats').catch(() => {});
	assert.equal(session.get()?.must_change, true);
});

test('a change whose reply is lost has an unknown outcome', async () => {
	const replies: [() => Promise<Response>, string, string][] = [
		[() => Promise.reject(new TypeError('connection reset')), 'outcome_unknown', 'offline'],
		[() => Promise.resolve(new Response('Gateway Timeout', { status: 504 })), 'outcome_unknown', 'http'],
		[() => Promise.resolve(new Response('{"status":')), 'outcome_unknown', 'console'],
		[() => Promise.resolve(new Response('{"code":"changed"}', { status: 409 })), 'changed', 'changed'],
	];
	const codeOf = (reply: Promise<unknown>): Promise<string> => reply.then(() => 'ok', (e) => asProblem(e).code);
	for (const [reply, ofChange, ofOthers] of replies) {
		globalThis.fetch = reply;
		for (const path of ['transactions/1/rollback', 'jobs/1/start', 'me/password', 'users/login'])
			assert.equal(await codeOf(send('POST', path)), ofChange, path);
		assert.equal(await codeOf(send('DELETE', 'tokens/1')), ofChange);
		for (const path of ['jobs?dry_run=1', 'login', 'login/oidc/callback', 'logout'])
			assert.equal(await codeOf(send('POST', path)), ofOthers, path);
		assert.equal(await codeOf(get('stats')), ofOthers);
	}
});

/* Every way in which something other than the coordinator's whole reply can arrive. */
function* lostReplies(): Generator<[string, () => Promise<Response>]> {
	for (const name of ['TypeError', 'AbortError', 'TimeoutError']) {
		const error = Object.assign(new Error(), { name });
		yield [name, () => Promise.reject(error)];
		yield [`${name} in the body`, async () => new Response(new ReadableStream({ pull: (c) => c.error(error) }))];
	}
	yield ['a redirect', async () => ({ type: 'opaqueredirect' }) as Response];
	const bodies: [number, string][] = [[200, '<html>Sign in</html>']];
	for (const [status, whole] of [[200, '{"a":[1]}'], [409, '{"code":"x"}']] as const)
		for (let n = 0; n < whole.length; n++) bodies.push([status, whole.slice(0, n)]);
	for (const status of [500, 502, 503, 504, 524])
		for (const page of ['', '<html>', 'null', '{"message":"timeout"}', '{"code":504}', '{"code":"GatewayTimeout"}',
			'{"type":"about:blank","code":"internal"}'])
			bodies.push([status, page]);
	for (const [status, body] of bodies) yield [`${status} ${body}`, async () => new Response(body, { status })];
}

test('every change in the API has an unknown outcome after every lost reply', async () => {
	const wrong = new Map<string, string>();
	for (const [template, operations] of Object.entries(paths))
		for (const method of ['POST', 'DELETE'] as const) {
			if (!(method.toLowerCase() in operations) || template.startsWith('/api/v1/log')) continue;
			const path = template.replace('/api/v1/', '').replace(/{\w+}/g, 'login');
			const outcome = () => send(method, path).then(() => 'done', (e) => asProblem(e).code);
			for (const [loss, reply] of lostReplies()) {
				globalThis.fetch = reply;
				if ((await outcome()) !== 'outcome_unknown') wrong.set(loss, path);
			}
			coordinator({ [`${method} ${path}`]: [503, { type: 'urn:treaty:problem:closing', code: 'closing' }] });
			assert.equal(await outcome(), 'closing');
		}
	assert.deepEqual([...wrong], []);
});
