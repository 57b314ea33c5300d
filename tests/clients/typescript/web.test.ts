// The adapter for Request and Response, in Hono on a real socket and through wrap(). Also two copies of the package.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once as event } from 'node:events';
import type { Server } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { dirname } from 'node:path';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { serve } from '@hono/node-server';
import { Hono } from 'hono';
import { HTTPException } from 'hono/http-exception';
import pg from 'pg';
import postgres from 'postgres';
import * as first from 'treaty';
import {
	Barrier,
	ConflictError,
	currentXid,
	hookPostgres,
	Once,
	outside,
	RolledBackError,
	Treaty,
	web,
	xidFetch,
} from 'treaty';

const treaty = new Treaty();
const sql = hookPostgres(postgres(process.env.POSTGRESQL_DIRECT_URL!));
const admin = new pg.Pool({ connectionString: process.env.POSTGRESQL_ADMIN_URL });
const plain = new pg.Pool({ connectionString: process.env.POSTGRESQL_URL });
const calls = Once.postgresql(sql);
const quiet = { onError() {} };
const insert = async (id: string) => void (await sql`INSERT INTO items (id) VALUES (${id})`);
const isStored = async (id: string) => (await admin.query('SELECT FROM items WHERE id = $1', [id])).rowCount === 1;

async function listen(t: TestContext, app: { fetch: (request: Request) => Response | Promise<Response> }) {
	const server = serve({ fetch: app.fetch, port: 0, hostname: '127.0.0.1', overrideGlobalObjects: true });
	await event(server, 'listening');
	t.after(() => (server as Server).close().closeAllConnections());
	const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
	const call = xidFetch([origin]);
	return (path: string, init: RequestInit = {}) =>
		call(origin + path, { method: 'POST', ...init, headers: { 'Idempotency-Key': 'k', ...init.headers } });
}

/** Runs a block that fails unless the response is a success. Returns whether it committed, after phase two. */
async function commits(call: () => Promise<Response>): Promise<boolean> {
	let xid = '';
	const work = async (own: string) => {
		xid = own;
		const response = await call();
		await response.arrayBuffer();
		if (response.status >= 400) throw new Error('the callee failed');
	};
	const committed = await treaty.transaction('web', work).then(
		() => true,
		() => false,
	);
	while (!(await treaty.status(xid)).finished) await sleep(5);
	return committed;
}

await test('a callee that throws does not commit, even if the error handler answers 200', async (t) => {
	const thrown: Record<string, unknown> = { error: new Error('no'), exception: new HTTPException(302), text: 'no' };
	const fail = async (url: string) => {
		const { searchParams } = new URL(url);
		await insert(searchParams.get('id')!);
		const kind = searchParams.get('throw');
		if (kind) throw thrown[kind];
		return new Response('done');
	};
	const [join, once] = [web.join(quiet), web.once(calls, quiet)];
	const wrapped = join.wrap(once.wrap((request) => fail(request.url)));
	const child = new Hono().onError((_error, c) => c.text('fine')).post('/', (c) => fail(c.req.url));
	const app = new Hono().use(web.publicRoute()).onError((_error, c) => c.text('fine'));
	app.post('/plain', join, (c) => fail(c.req.url)).post('/once', join, once, (c) => fail(c.req.url));
	app
		.post('/wrapped', (c) => wrapped(c.req.raw))
		.use('/child', join)
		.route('/child', child);
	const post = await listen(t, app);
	for (const path of ['/plain', '/once', '/wrapped', '/child']) {
		for (const kind of ['', ...Object.keys(thrown)]) {
			const id = randomUUID();
			const committed = await commits(() => post(`${path}?id=${id}&throw=${kind}`));
			assert.deepEqual([committed, await isStored(id)], [!kind, !kind], `${path} ${kind}`);
		}
	}
});

await test('a callee that returns no Response answers 500 and does not commit, also to a repeat', async (t) => {
	const results: Record<string, unknown> = {
		nothing: undefined,
		null: null,
		text: 'sold out',
		object: { status: 200 },
		error: Response.error(),
	};
	const forget = async (url: string) => {
		const { searchParams } = new URL(url);
		await insert(searchParams.get('id')!);
		return results[searchParams.get('kind')!] as Response;
	};
	const errors: unknown[] = [];
	const options = { onError: (error: unknown) => void errors.push(error) };
	const [join, once, open] = [web.join(options), web.once(calls, options), web.publicRoute()];
	const chains = { join: [join], once: [join, once], nested: [open, join, join, open], all: [open, join, once, open] };
	const app = new Hono().onError((_error, c) => c.text('fine'));
	for (const [name, chain] of Object.entries(chains)) {
		for (const layer of chain) app.use(`/hono/${name}`, layer);
		const wrapped = chain.reduceRight(
			(inner, layer) => layer.wrap(inner),
			(request: Request) => forget(request.url),
		);
		app.post(`/hono/${name}`, (c) => forget(c.req.url)).post(`/wrap/${name}`, (c) => wrapped(c.req.raw));
	}
	const post = await listen(t, app);
	for (const name of Object.keys(chains)) {
		for (const style of ['hono', 'wrap']) {
			for (const kind of Object.keys(results)) {
				const id = randomUUID();
				const path = `/${style}/${name}?id=${id}&kind=${kind}`;
				const statuses: number[] = [];
				const committed = await commits(async () => {
					if (name === 'once') statuses.push((await post(path)).status);
					const response = await post(path);
					statuses.push(response.status);
					return response;
				});
				assert.deepEqual([[...new Set(statuses)], committed, await isStored(id)], [[500], false, false], path);
				assert.match(errors.splice(0).join('\n'), /^TypeError: the handler in \S+ returned no Response.*$/, path);
			}
		}
	}
	// A public route leaves the mistake to the framework.
	const shop = new Hono().onError((_error, c) => c.text('failed', 500)).post('/', open, () => undefined as never);
	assert.equal((await shop.request('/', { method: 'POST' })).status, 500);
});

await test("a block around Hono's next() rolls back if the handler throws", async () => {
	const app = new Hono().use(web.publicRoute()).onError((error, c) => c.text(error.name, 500));
	app.use((_c, next) => treaty.transaction('around', next));
	app.post('/:id', async (c) => {
		await insert(c.req.param('id'));
		if (c.req.query('fail')) throw new Error('declined');
		return c.text('ok');
	});
	const [kept, undone] = [randomUUID(), randomUUID()];
	assert.equal((await app.request(`/${kept}`, { method: 'POST' })).status, 200);
	assert.equal(await (await app.request(`/${undone}?fail=1`, { method: 'POST' })).text(), RolledBackError.name);
	assert.deepEqual([await isStored(kept), await isStored(undone)], [true, false]);
});

await test('a route that joins does not run without one valid xid, and a public route ignores it', async () => {
	const app = new Hono()
		.use(web.publicRoute())
		.post('/join', web.join(), () => assert.fail())
		.post('/public', (c) => c.text(String(currentXid())));
	for (const headers of [{}, { TX_XID: '' }, { TX_XID: "a:1'" }, { TX_XID: 'a:1:1', 'TX-XID': 'a:1:2' }] as Record<
		string,
		string
	>[])
		assert.equal((await app.request('/join', { method: 'POST', headers })).status, 400);
	assert.equal(
		await (await app.request('/public', { method: 'POST', headers: { TX_XID: 'a:1:1' } })).text(),
		'undefined',
	);
});

await test('an optional route serves callers with and without an xid', async (t) => {
	const optional = { optional: true };
	const app = new Hono().use(web.publicRoute(), web.join(optional), web.once(calls, optional));
	app.post('/:id', async (c) => (await insert(c.req.param('id')), c.text('ok')));
	const [call, kept, undone] = [await listen(t, app), randomUUID(), randomUUID()];
	assert.equal((await outside(() => call(`/${kept}`))).status, 200);
	let wasStored = false;
	const decline = async () => {
		await (await call(`/${undone}`)).text();
		wasStored = await isStored(undone);
		throw new Error('declined');
	};
	assert.equal(await commits(decline), false);
	assert.deepEqual([await isStored(kept), wasStored, await isStored(undone)], [true, true, false]);
	assert.equal((await app.request('/x', { method: 'POST', headers: { TX_XID: "a:1'" } })).status, 400);
});

await test('a response waits for writes that were not awaited, and a stream for its own', async (t) => {
	const late = (id: string) =>
		sql`INSERT INTO items (id) SELECT ${id} FROM pg_sleep(0.05)`.execute().catch(() => undefined);
	const app = new Hono().use(web.join()).post('/late/:id', (c) => (void late(c.req.param('id')), c.text('ok')));
	app.post('/stream/:id', (c) => {
		const id = c.req.param('id'); // Hono 5 forgets it when the handler returns
		let pulls = 0;
		const pull = (stream: ReadableStreamDefaultController) => {
			if (pulls++ === 0) return stream.enqueue(Buffer.from('ok'));
			void late(id);
			stream.close();
		};
		return new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), { headers: { 'content-length': '2' } });
	});
	app.post('/broken', () => new Response(new ReadableStream({ pull: (stream) => stream.error(new Error('broken')) })));
	t.mock.method(console, 'error', () => undefined);
	const post = await listen(t, app);
	for (const path of ['late', 'stream']) {
		const [id, undone] = [randomUUID(), randomUUID()];
		assert.equal(await commits(() => post(`/${path}/${id}`)), true);
		assert.equal(await isStored(id), true);
		assert.equal(
			await commits(() => post(`/${path}/${id}`)),
			false,
			'the duplicate key fails after the handler has returned',
		);
		assert.equal(await commits(async () => (await (await post(`/${path}/${undone}`)).text(), post('/missing'))), false);
		assert.equal(await isStored(undone), false);
	}
	assert.equal(await commits(() => post('/broken')), false);
});

await test('a thrown lock conflict is marked, and no other error', async () => {
	const handler = web
		.join(quiet)
		.wrap((request) => Promise.reject(request.method === 'PUT' ? new ConflictError('locked') : new Error('other')));
	const mark = async (method: string) =>
		(await handler(new Request('http://callee/', { method, headers: { TX_XID: 'a:1:1' } }))).headers.get('TX-Conflict');
	assert.deepEqual([await mark('PUT'), await mark('POST')], ['a:1:1', null]);
});

await test('once() replays the response to an upload, with its cookies, and refuses another upload', async (t) => {
	const app = new Hono()
		.use(web.join())
		.use('/parsed', async (c, next) => (await c.req.parseBody(), next()))
		.use(web.once(calls));
	app.post('/empty', (c) => c.body(null, 204)).post('/large', (c) => c.text('x'.repeat((1 << 20) + 1)));
	app.on('POST', ['/raw', '/parsed'], async (c) => {
		for (const cookie of ['a=1', 'b=2']) c.header('set-cookie', cookie, { append: true });
		return c.text(`${await ((await c.req.parseBody()).file as Blob).text()} ${randomUUID()}`, 201);
	});
	const post = await listen(t, app);
	await treaty.transaction('upload', async () => {
		for (const path of ['/raw', '/parsed']) {
			const upload = async (content: string) => {
				const body = new FormData();
				body.set('file', new Blob([content]), 'f.txt');
				const response = await post(path, { body });
				return [response.status, response.headers.get('set-cookie'), await response.text()];
			};
			const original = await upload('one');
			assert.match(original.join(), /^201,a=1, b=2,one /);
			assert.deepEqual(await upload('one'), original);
			assert.equal((await upload('two'))[0], 422);
		}
		for (const [path, status] of [
			['/empty', 204],
			['/empty', 204],
			['/large', 500],
		] as const)
			assert.equal((await post(path)).status, status);
	});
});

await test('a function for the other kind of framework names the right one', async () => {
	const barrier = Barrier.postgresql(plain);
	const wrong = {
		'web.publicRoute()': first.publicMiddleware(),
		'web.join()': first.xidMiddleware(),
		'web.once()': calls.middleware(),
		'web.participant()': first.participant(barrier, {}),
		'web.checkBack()': first.checkBack(barrier),
		'web.saga()': first.defineSaga<pg.PoolClient>({ name: 's' }, () => sleep(0)).handler(barrier),
	} as unknown as Record<string, (...args: unknown[]) => never>;
	for (const [name, handler] of Object.entries(wrong)) {
		const app = new Hono().onError((error, c) => c.text(error.message, 500)).use(handler);
		assert.ok((await (await app.request('/')).text()).endsWith(name), name);
		assert.throws(
			() => handler(new Request('http://next/'), { params: {} }),
			(error: Error) => error.message.endsWith(name),
		);
	}
	assert.throws(() => web.join()(new Request('http://next/') as never, {} as never), /wrap\(\)/);
});

await test('a second copy of the package recognises the errors of the first', async () => {
	const require = createRequire(import.meta.url);
	for (const path of Object.keys(require.cache))
		if (path.startsWith(dirname(require.resolve('treaty')))) delete require.cache[path];
	const second = require('treaty') as typeof first;
	assert.notEqual(second.TreatyError, first.TreatyError);
	const names = [
		'ConflictError',
		'RefusedError',
		'RejectedError',
		'RolledBackError',
		'UnavailableError',
		'UnknownOutcomeError',
	] as const;
	for (const name of names) {
		const error = new first[name]('x');
		assert.deepEqual(
			names.filter((other) => error instanceof second[other]),
			[name],
		);
		assert.ok(error instanceof second.TreatyError);
		assert.equal(second.isConflict(error), name === 'ConflictError');
	}
	class Own extends second.RefusedError {}
	assert.deepEqual(
		[
			new Own('x') instanceof first.RefusedError,
			new first.RefusedError('x') instanceof Own,
			new Own('x') instanceof Own,
		],
		[true, false, true],
	);
	for (const other of [null, 'x', new Error('x')] as unknown[]) assert.ok(!(other instanceof second.TreatyError));

	const barrier = Barrier.postgresql(plain);
	await outside(() => barrier.createTable());
	const refuse = () => Promise.reject(new first.RefusedError('NoMoney'));
	const call = (body: unknown) =>
		new Request(`http://callee/?gid=${randomUUID()}&branch_id=1&trans_type=saga&op=action`, {
			method: 'POST',
			body: JSON.stringify(body),
		});
	assert.equal((await second.web.participant(barrier, { action: refuse })(call({}))).status, 409);
	const saga = second.defineSaga<pg.PoolClient>({ name: 's' }, (run) => run.step('pay', refuse));
	assert.equal(
		(await second.web.saga(saga, barrier)(call({ saga: 's', journal: [], step: { kind: 'step', name: 'pay' } })))
			.status,
		409,
	);
});

await Promise.all([sql.end(), admin.end(), plain.end()]);
