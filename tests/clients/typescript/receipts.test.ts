// Each framework's receipt point, behind handlers that answer every failure with 200, and the rules that only Node has.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once as event } from 'node:events';
import http from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { getRequestListener } from '@hono/node-server';
import { type ArgumentsHost, Controller, type MiddlewareConsumer, Module, Post, Req } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import express from 'express';
import Fastify from 'fastify';
import { Hono, type MiddlewareHandler } from 'hono';
import { every } from 'hono/combine';
import { Hono as Hono4 } from 'hono4';
import { every as every4 } from 'hono4/combine';
import Koa from 'koa';
import mysql from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';
import postgres3 from 'postgres3';
import { hookMysql2, hookNest, hookPg, type Middleware, Once, outside, publicMiddleware, Treaty, web } from 'treaty';
import { hookPostgres, isConflict, withholdReceipt, withXid, xidFetch, xidHeaders, xidMiddleware } from 'treaty';

type Listener = (request: http.IncomingMessage, response: http.ServerResponse) => unknown;

const require = createRequire(import.meta.url);
// The middleware follows a client that is created after it.
const join = xidMiddleware({ required: true });
const treaty = new Treaty();
const pool = hookPg(new pg.Pool({ connectionString: process.env.POSTGRESQL_DIRECT_URL }));
const proxied = hookMysql2(mysql.createPool(process.env.MYSQL_PROXY_URL!));
const insert = (id: string) => pool.query('INSERT INTO items (id) VALUES ($1)', [id + randomUUID().slice(-12)]);
const count = async (id: string) => (await pool.query('SELECT FROM items WHERE id LIKE $1', [`${id}%`])).rowCount;

async function listen(t: TestContext, app: Listener) {
	const server = http.createServer(app).listen(0, '127.0.0.1');
	await event(server, 'listening');
	t.after(() => server.close().closeAllConnections());
	const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
	const post = (path: string, base?: typeof fetch) =>
		xidFetch([origin], base)(origin + path, { method: 'POST', headers: { 'Idempotency-Key': 'k' } });
	return { origin, post };
}

/** Sends each request twice, as a gateway does after a lost response. */
const twice: typeof fetch = async (...args) => (await (await fetch(...args)).text(), fetch(...args));

/** Runs a block that ignores every error and status. Returns "committed", or the block's error after the undo. */
async function outcome(work: () => Promise<unknown>): Promise<string> {
	let xid = '';
	try {
		await treaty.transaction('receipts', (own) => ((xid = own), work().catch(() => undefined)));
		return 'committed';
	} catch (error) {
		while (!(await treaty.status(xid)).finished) await sleep(5);
		return String(error);
	}
}

async function handle(url: string): Promise<string> {
	const id = /write=([\w-]+)/.exec(url)?.[1];
	if (id) await insert(id);
	if (url.includes('read')) await count('nobody');
	if (url.includes('crash')) throw new Error('crashed');
	return 'done';
}

function login(url: string): true {
	if (url.includes('stranger')) throw new Error('please log in');
	return true;
}

function expressApp(create: typeof express): http.RequestListener {
	const route: express.Handler = ({ url }, response, next) =>
		void handle(url).then((text) => response.send(text), next);
	const page =
		(word: string): express.Handler =>
		({ url }, response, next) =>
			url.includes(word) ? response.send('log in') : next();
	const fine: express.ErrorRequestHandler = (_error, _request, response, next) =>
		response.headersSent ? next() : response.send('fine');
	const app = create().use(publicMiddleware()).use('/joined', join);
	app.use(({ url }, _response, next) => login(url) && next(), page('page'));
	app.use('/joined', create.Router().post('/pay', page('inline'), route)).post('/public/pay', page('inline'), route);
	return app.use('/graphql', route).use(page('')).use(fine);
}

@Controller()
class PayController {
	@Post(':area/pay')
	pay(@Req() { url }: { url: string }) {
		return handle(url);
	}
}

@Module({ controllers: [PayController] })
class AppModule {
	configure(consumer: MiddlewareConsumer) {
		consumer.apply(join).forRoutes('joined/pay');
	}
}

/** Each framework's application, and the words for its login checks that answer by themselves. */
const frameworks: Record<string, [() => Listener | Promise<Listener>, ...string[]]> = {
	'Express 5': [() => expressApp(express), 'page', 'inline'],
	'Express 4': [() => expressApp(require('express4') as typeof express), 'page'],
	Fastify: [
		async () => {
			const app = Fastify().addHook('onRequest', publicMiddleware());
			app.addHook('preHandler', ({ url }, reply, done) =>
				login(url) && url.includes('page') ? void reply.send('log in') : done(),
			);
			app.setErrorHandler((_error, _request, reply) => reply.code(200).send('fine'));
			app.setNotFoundHandler((_request, reply) => reply.code(200).send('fine'));
			app.post('/joined/pay', { onRequest: join }, ({ url }) => handle(url));
			app.post(
				'/public/pay',
				({ url }, reply) => void handle(url).then(reply.send.bind(reply), reply.send.bind(reply)),
			);
			await app.ready();
			return (request, response) => app.routing(request, response);
		},
		'page',
	],
	NestJS: [
		async () => {
			const app = hookNest(await NestFactory.create(AppModule, { logger: false })).use(publicMiddleware());
			app.useGlobalGuards({ canActivate: (context) => login(context.getArgByIndex<express.Request>(0).url) });
			app.useGlobalFilters({
				catch: (_error: unknown, host: ArgumentsHost) =>
					host.getArgByIndex<express.Response>(1).status(200).send('fine'),
			});
			return (await app.init()).getHttpAdapter().getInstance() as http.RequestListener;
		},
	],
	Koa: [
		() => {
			const connect = require('koa-connect') as (middleware: Middleware) => Koa.Middleware;
			const app = new Koa().use((ctx, next) => next().catch(() => (withholdReceipt(ctx.req), (ctx.body = 'fine'))));
			app.use(connect(publicMiddleware()));
			app.use((ctx, next) => (ctx.path.startsWith('/joined') ? connect(join)(ctx, next) : next()));
			app.use(
				async (ctx) =>
					(ctx.body = login(ctx.url) && ctx.path.endsWith('/pay') ? await handle(ctx.url) : ctx.throw(404)),
			);
			return app.callback();
		},
	],
	Hono: [() => onHono(Hono, every), 'page', 'inline', 'combined'],
	'Hono 4': [() => onHono(Hono4 as never, every4 as never), 'page', 'inline', 'combined'],
};

function onHono(App: typeof Hono, combine: typeof every) {
	const page =
		(word: string): MiddlewareHandler =>
		async (c, next) =>
			c.req.url.includes(word) ? c.text('log in') : next();
	const pass: MiddlewareHandler = (_c, next) => next();
	const app = new App().use(web.publicRoute()).use('/joined/*', web.join());
	app.onError((_error, c) => c.text('fine')).notFound((c) => c.text('fine'));
	app.use(async (c, next) => (login(c.req.url) && c.req.url.includes('page') ? c.text('log in') : next()));
	app.post(
		'/:area/pay',
		// every() counts its own functions in routeIndex, up to the handler's index and beyond it.
		combine(pass, pass, pass, pass, page('combined'), pass, pass),
		page('inline'),
		async (c) => c.text(await handle(c.req.url)),
	);
	return getRequestListener(app.fetch, { overrideGlobalObjects: false });
}

for (const [name, [create, ...pages]] of Object.entries(frameworks)) {
	await test(`only a handler that has returned gives a receipt: ${name}`, async (t) => {
		const [{ post }, id] = [await listen(t, await create()), randomUUID()];
		const pay = (path: string) => outcome(async () => assert.ok((await post(path)).ok));
		for (const area of ['/joined', '/public']) {
			for (const path of ['/missing', ...['crash', 'stranger', ...pages].map((word) => `/pay?${word}`)]) {
				// web.join() turns the 200 of a caught error into a 500.
				const order = treaty.transaction('order', async () => assert.notEqual((await post(area + path)).status, 500));
				await assert.rejects(
					order,
					name.startsWith('Hono') ? /without a receipt|500/ : /without a receipt/,
					area + path,
				);
			}
			let answer = '';
			const declined = await outcome(async () => (answer = await (await post(`${area}/pay?crash`)).text()));
			assert.deepEqual([answer, declined.includes('was declined')], ['fine', true], area);
			// Koa shows no handler, and Fastify announces a preHandler's error as the handler's.
			const stranger = await pay(`${area}/pay?stranger`);
			assert.equal(stranger.includes('was declined'), name === 'Koa' || name === 'Fastify', area);
			assert.equal(await pay(`${area}/pay`), 'committed');
			assert.match(await pay(`${area}/pay?write=${id}&crash`), area === '/public' ? /does not join/ : /receipt/);
		}
		assert.match(await pay(`/public/pay?write=${id}`), /refused a read or write/);
		assert.deepEqual([await pay(`/joined/pay?write=${id}`), await count(id)], ['committed', 1]);
		await assert.rejects(
			treaty.transaction('read', () => post('/public/pay?read')),
			/refused a read/,
		);
		if (name.startsWith('Express')) assert.equal(await pay('/graphql'), 'committed');
	});
}

await test('a login check may read before its route joins, and a late read cuts a stream', async (t) => {
	const app = express().use(publicMiddleware());
	app.get('/stream', async (_request, response) => {
		response.write(' ');
		response.end(await handle('read').catch(String));
	});
	app.use((_request, _response, next) => count('nobody').then(() => next())).use('/joined', join);
	app.use('/stranger', (_request, response) => void response.sendStatus(401));
	app.get('/:area', (_request, response) => response.writeHead(200).end('done'));
	const { origin } = await listen(t, app);
	const get = (path: string) =>
		treaty.transaction('read', async () => (await xidFetch([origin])(origin + path)).text());
	assert.equal(await get('/joined'), 'done');
	assert.equal(await get('/stranger'), 'Unauthorized');
	await assert.rejects(get('/public'), /refused a read.*login check/);
	await assert.rejects(get('/stream'), TypeError);
});

await test('each driver tells the repeat of a statement from one with other values', async (t) => {
	const drivers = [postgres, postgres3 as unknown as typeof postgres].map((open) =>
		hookPostgres(open(process.env.POSTGRESQL_DIRECT_URL!)),
	);
	t.after(() => Promise.all(drivers.map((sql) => sql.end())));
	const text = 'UPDATE items SET n = 7 - coalesce(n, 0) WHERE id = ';
	const updates = [
		(id: string) => proxied.query(`${text}?`, [id]),
		(id: string) => proxied.execute(`${text}?`, [id]),
		...drivers.map((sql) => (id: string) => sql`UPDATE items SET n = 7 - coalesce(n, 0) WHERE id IN ${sql([id])}`),
		...drivers.map((sql) => (id: string) => sql.unsafe(`${text}$1`, [id])),
	];
	for (const update of updates) {
		for (const repeats of [true, false]) {
			const [id, holder] = [randomUUID(), await treaty.begin('holder')];
			const create = `INSERT INTO items (id) VALUES ('${id}')`;
			await outside(() => Promise.all([pool.query(create), proxied.query(create)]));
			await withXid(holder, async () => await update(id));
			let attempts = 0;
			await treaty.retry('swallows', async () => {
				if (++attempts > 1) return;
				await assert.rejects(async () => await update(id), isConflict);
				await treaty.commit(holder, { waitMs: 30_000 });
				await update(repeats ? id : 'nobody');
			});
			assert.equal(attempts, repeats ? 1 : 2, String(update));
		}
	}
});

await test('Once replays a receipt, and the lack of one', async (t) => {
	const calls = Once.postgresql(pool);
	const onExpress = express().use(publicMiddleware(), join, calls.middleware());
	const swallow = (url: string) => handle(url).catch(() => (withholdReceipt(), 'fine'));
	onExpress.post('/pay', async ({ url }, response) => response.send(await swallow(url)));
	const wrapped = web.join().wrap(web.once(calls).wrap(async ({ url }) => new Response(await swallow(url))));
	for (const app of [onExpress, getRequestListener(wrapped, { overrideGlobalObjects: false })]) {
		const [{ post }, id] = [await listen(t, app), randomUUID()];
		assert.match(await outcome(() => post(`/pay?write=${id}&crash`, twice)), /without a receipt/);
		assert.equal(await outcome(() => post('/pay', twice)), 'committed');
		assert.deepEqual([await outcome(() => post(`/pay?write=${id}`, twice)), await count(id)], ['committed', 1]);
	}
});

await test('an explicit binding closes its keys, and cannot swallow a missing receipt', async (t) => {
	const [{ post }, id] = [await listen(t, expressApp(express)), randomUUID()];
	const [paid, unpaid] = [await treaty.begin('bound'), await treaty.begin('bound')];
	await withXid(paid, () => post(`/joined/pay?write=${id}`));
	await treaty.commit(paid);
	assert.equal(await count(id), 1);
	await assert.rejects(
		withXid(unpaid, () => post('/joined/pay?page')),
		/without a receipt/,
	);
	await assert.rejects(treaty.commit(unpaid), { kind: 'rolled_back' });
});

await test('redirects, copied receipts, xidHeaders() and late work', async (t) => {
	let late: Promise<unknown> | undefined;
	const app = express().use(publicMiddleware());
	const { origin, post } = await listen(t, app);
	app.post(
		'/public',
		async ({ url }, response) => response.write(' ') && response.end(await handle(url).catch(String)),
	);
	app.use(join).get('/done', (_request, response) => response.end());
	app.post('/moved', ({ url }, response) => response.redirect(307, url.replace('moved', 'pay')));
	app.post('/pay', async ({ url }, response) => response.set('TX-Receipt', 'copied').redirect(303, await handle(url)));
	app.post('/relay', async ({ url }, response) => {
		await fetch(origin + url.replace('relay', 'pay'), { method: 'POST', headers: xidHeaders() });
		response.end();
	});
	app.post(
		'/late',
		({ url }, response) =>
			(late = event(response.end(), 'finish')
				.then(() => handle(url))
				.catch(String)),
	);
	for (const path of ['/moved', '/relay']) {
		const id = randomUUID();
		assert.match(await outcome(() => post(`${path}?write=${id}`, twice)), /no receipt/);
		assert.deepEqual([await outcome(() => post(`${path}?write=${id}`)), await count(id)], ['committed', 1]);
	}
	const id = randomUUID();
	await outcome(() => post(`/late?write=${id}`).then(() => late));
	assert.match(String(await late), /has already responded/);
	await assert.rejects(treaty.transaction('public', () => post(`/public?write=${id}`)));
	assert.equal(await count(id), 0);
});

await test('a stream that fails rolls back, even if a gateway hides the cut', async (t) => {
	const app = express().post('/pay', join, async ({ url }, response) => {
		response.write(await handle(url));
		await event(response.req, 'head received');
		withholdReceipt();
		response.end();
	});
	let request: http.IncomingMessage;
	const [{ post }, id] = [await listen(t, (incoming, response) => app((request = incoming), response)), randomUUID()];
	const hide: typeof fetch = async (...args) => {
		const response = await fetch(...args);
		request.emit('head received');
		return new Response(await response.text().catch(() => ''), response);
	};
	assert.match(await outcome(() => post(`/pay?write=${id}`, hide)), /RolledBackError/);
	assert.equal(await count(id), 0);
});

await test('mysql2 keeps the order of the statements that wait for the key', async (t) => {
	const id = randomUUID();
	const app = express().post('/pay', join, async (_request, response) => {
		const db = await proxied.getConnection();
		const [, , [rows]] = await Promise.all([
			db.query('BEGIN'),
			db.execute('INSERT INTO items (id) VALUES (?)', [id]),
			db.query('SELECT id FROM items WHERE id = ?', [id]),
			db.query('COMMIT'),
		]).finally(() => db.release());
		response.json(rows);
	});
	const { post } = await listen(t, app);
	assert.deepEqual(await treaty.transaction('order', async () => (await post('/pay')).json()), [{ id }]);
});

await test('through the proxy, a statement that runs code opens the key, and a plain read does not', async (t) => {
	const db = hookPg(new pg.Pool({ connectionString: process.env.POSTGRESQL_PROXY_URL }));
	t.after(() => db.end());
	const app = express().post('/', join, async ({ query }, response) =>
		response.json(await db.query(query.sql as string)),
	);
	const { post } = await listen(t, app);
	for (const [sql, keys] of Object.entries({
		"SELECT md5('any function may write')": 1,
		"SELECT * FROM md5('')": 1,
		'SELECT now()': 0,
		'SELECT EXISTS (SELECT 1 FROM items)': 0,
		'SELECT id FROM items WHERE n IN (1) LIMIT 1': 0,
	})) {
		const { headers } = await treaty.transaction('code', () => post(`/?sql=${encodeURIComponent(sql)}`));
		assert.equal(headers.get('TX-Receipt')?.split(' ').length, 1 + keys, sql);
	}
});

await test('noReceipts takes whole path segments, and refuses a malformed entry', async (t) => {
	const { origin, post } = await listen(t, (_request, response) => response.end());
	new Treaty({ noReceipts: [`${origin}/old`, 'shop.Wallet', 'shop.Stock/Take'] });
	for (const path of ['/old', '/old/pay?card=1']) assert.equal(await outcome(() => post(path)), 'committed');
	assert.match(await outcome(() => post('/older')), /without a receipt/);
	for (const noReceipts of [
		'wallet:8080',
		'*',
		'http://ann:secret@wallet',
		'http://wallet/?a',
		'http://wallet:x',
		'a/b/c',
	])
		assert.throws(() => new Treaty({ noReceipts }), /^(?!.*secret).*TREATY_NO_RECEIPTS/);
});

await test('a handler that answers inside its block gets one warning', async (t) => {
	const warnings: string[] = [];
	process.on('warning', ({ message }) => warnings.push(message));
	const app = express().use(publicMiddleware());
	app.post('/after', async (_request, response) => response.json(await treaty.transaction('after', () => 1)));
	app.post('/inside', (_request, response) => treaty.transaction('inside', () => response.json(1)));
	const { post } = await listen(t, app);
	for (const [path, expected] of [
		['/after', 0],
		['/inside', 1],
		['/inside', 1],
	] as const) {
		await outside(() => post(path));
		assert.equal(warnings.filter((text) => text.includes('answered inside the block')).length, expected);
	}
});

await Promise.all([pool.end(), proxied.end()]);
