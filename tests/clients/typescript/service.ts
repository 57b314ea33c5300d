// The test service of ../README.md, on the installed package and Express, or with the argument `fastify` or `hono` on that framework.
import type { RequestListener } from 'node:http';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { serve } from '@hono/node-server';
import axios from 'axios';
import express from 'express';
import Fastify, { type RouteHandler } from 'fastify';
import { type Context, Hono, type MiddlewareHandler } from 'hono';
import type { ContentfulStatusCode } from 'hono/utils/http-status';
import mysql from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';
import postgres3 from 'postgres3';
import { Barrier, bind, type Call, checkBack, currentXid, type Delivery, participant } from 'treaty';
import { publicMiddleware, RefusedError, Treaty, TreatyError, web, withXid, xidFetch, xidMiddleware } from 'treaty';
import { hookMysql2, hookPg, outside, type Provider, type ProviderCall } from 'treaty';
import { startSuite } from 'treaty/testing';
import { orderSaga } from './order-saga.js';
import { buy, once, order, pay, type Purchase, reserve, topUp } from './shop.js';
import { type Local, type Style, styles } from './styles.js';

/** A step has the members that its `do` needs. */
interface Step {
	do: string;
	steps: Step[];
	name: string;
	timeout_ms?: number;
	new?: boolean;
	xid: string;
	url: string;
	caller?: string;
	method?: string;
	checks?: boolean;
	body: unknown;
	data: unknown;
	hook: string;
	statements: string[];
	text: string;
	values: [kind: string, text: string][];
	local: Local;
	lock_keys?: { table: string; key: string[] }[];
	definition: object;
	input: object;
	business_key?: string;
	wait_ms?: number;
	attempts?: number;
	cancel_ms?: number;
	deliveries: Delivery[];
	delivery: Delivery;
	idempotency_key?: string;
	db: string;
	check: string;
	note: string;
	work?: string[];
	remaining?: boolean;
}

interface Order {
	result?: unknown;
	steps?: Step[];
	note?: string;
	refuse?: string[];
	fail?: string[];
	call?: string;
	work?: string[];
	sql?: Record<string, string>;
	task?: string[];
	head_start?: number;
	stopped?: string;
	provider?: string;
}

interface Queryable {
	query(sql: string, values: string[]): Promise<unknown>;
}

class ApplicationError extends Error {}

const env = (name: string) => process.env[name]!;
const onHono = process.argv.includes('hono');
if (env('TEST_MODE')) startSuite();
const peerFetch = xidFetch(env('PEERS').split(','));
const peerAxios = axios.create({ adapter: 'fetch', env: { fetch: peerFetch } });
const openers = styles(env('POSTGRESQL_PROXY_URL'), env('MYSQL_PROXY_URL'));
const hooks: Record<string, Style | Promise<Style>> = {};
const tasks: Promise<unknown>[] = [];
/** Runs work in the context of the module, which was never bound. */
const unbound = bind((work: () => Promise<void>) => work());
const barriers: Record<string, Barrier<Queryable>> = {
	postgresql: Barrier.postgresql(new pg.Pool({ connectionString: env('POSTGRESQL_URL') })),
	mysql: Barrier.mysql(mysql.createPool(env('MYSQL_URL'))),
};
const hookedBarriers: typeof barriers = {
	postgresql: Barrier.postgresql(hookPg(new pg.Pool({ connectionString: env('POSTGRESQL_PROXY_URL') }))),
	mysql: Barrier.mysql(hookMysql2(mysql.createPool(env('MYSQL_PROXY_URL')))),
};

function recordEffect(db: string, connection: Queryable, gid: string, op: string, note = '') {
	const values = db === 'mysql' ? '?, ?, ?, ?' : '$1, $2, $3, $4';
	return connection.query(`INSERT INTO effects (gid, op, note, bound) VALUES (${values})`, [
		gid,
		op,
		note,
		currentXid() ?? '',
	]);
}

async function post(
	send: typeof fetch,
	url: string,
	body: unknown,
	{ method = 'POST', checks = false } = {},
): Promise<unknown> {
	const response = await send(url, {
		method,
		headers: { 'content-type': 'application/json' },
		body: method === 'GET' ? null : JSON.stringify(body),
	});
	if (checks && response.status >= 400) throw new Error(`status ${response.status}: ${await response.text()}`);
	return response.json();
}

async function runScript(connection: Queryable, lines: string[] = []): Promise<void> {
	for (const line of lines)
		await (line.startsWith('http') ? post(fetch, line, {}) : connection.query(line, [])).catch(() => undefined);
}

async function runSteps(treaty: Treaty, steps: Step[], results: unknown[]): Promise<void> {
	for (const step of steps) await runStep(treaty, step, results);
}

async function runStep(treaty: Treaty, step: Step, results: unknown[]): Promise<unknown> {
	const enter = (xid: string) => {
		results.push(xid);
		return runSteps(treaty, step.steps, results);
	};
	const waiting = {
		step: 'confirmed',
		...(step.business_key ? { businessKey: step.business_key, machine: 'order' } : { xid: step.xid }),
	};
	switch (step.do) {
		case 'xid':
			return results.push(currentXid() ?? null);
		case 'bind':
			return withXid(undefined, () => runSteps(treaty, step.steps, results));
		case 'transaction':
			if (step.attempts)
				return treaty.retry(step.name, enter, {
					attempts: step.attempts,
					timeoutMs: step.timeout_ms,
					signal: step.cancel_ms ? AbortSignal.timeout(step.cancel_ms) : undefined,
				});
			return treaty.transaction(step.name, enter, {
				timeoutMs: step.timeout_ms,
				independent: step.new,
				businessKey: step.business_key,
			});
		case 'commit':
			return treaty.commit(step.xid);
		case 'fail':
			throw new ApplicationError('the application failed');
		case 'catch':
			return runSteps(treaty, step.steps, results).catch(() => undefined);
		case 'task':
			return tasks.push(runStep(treaty, { ...step, do: 'catch' }, results));
		case 'unbound':
			return unbound(() => runSteps(treaty, step.steps, results));
		case 'outside':
			return outside(() => runSteps(treaty, step.steps, results));
		case 'leave_open': {
			const db = hookPg(new pg.Client({ connectionString: env('POSTGRESQL_PROXY_URL') }));
			await db.connect();
			for (const statement of ['BEGIN', ...step.statements]) await db.query(statement);
			return undefined;
		}
		case 'sleep':
			return sleep(step.wait_ms);
		case 'call':
			return results.push(
				step.caller === 'axios'
					? (
							await peerAxios(step.url, {
								method: step.method ?? 'POST',
								data: step.method === 'GET' ? null : step.body,
							})
						).data
					: await post(peerFetch, step.url, step.body, step),
			);
		case 'sql':
			return (await (hooks[step.hook] ??= openers[step.hook]())).run(step.statements, step.local);
		case 'query': {
			let count = 0;
			const query = {
				text: step.text.replaceAll('?', () => `$${++count}`),
				values: step.values.map(([kind, text]) =>
					kind === 'time'
						? new Date(text)
						: kind === 'text' || kind === 'uuid'
							? text
							: (JSON.parse(text) as number | boolean),
				),
				onRows: ([row]: object[]) => void results.push(Object.values(row)[0]),
			};
			return (await (hooks[step.hook] ??= openers[step.hook]())).run([query], step.local);
		}
		case 'tcc':
			return results.push(await treaty.tcc(step.url, step.data, { lockKeys: step.lock_keys }));
		case 'saga': {
			const { definition, input, business_key: businessKey, wait_ms: waitMs } = step;
			const { xid, status } = await treaty.startSaga({ definition, input, businessKey, waitMs });
			return results.push({ xid, status });
		}
		case 'publish':
			return results.push(
				await treaty.publish(step.name, step.deliveries, {
					idempotencyKey: step.idempotency_key,
					businessKey: step.business_key,
				}),
			);
		case 'complete':
			return treaty.completeStep(waiting, step.data);
		case 'refuse':
			return treaty.refuseStep(waiting, 'Declined', { reason: 'no thanks' });
		case 'on_commit':
			if (step.name === 'complete') return treaty.completeStepOnCommit(waiting, step.data);
			if (step.name === 'refuse') return treaty.refuseStepOnCommit(waiting, 'Declined', { reason: 'no thanks' });
			return treaty.startSagaOnCommit({
				definition: step.definition,
				input: step.input,
				businessKey: step.business_key,
			});
		case 'cancel':
			return treaty.cancelMessage(step.xid, { remaining: step.remaining });
		case 'send':
			return treaty.send(step.delivery);
		case 'message': {
			const { name, check, deliveries, timeout_ms: timeoutMs, business_key: businessKey } = step;
			return treaty.sendOnCommit(
				barriers[step.db],
				{ name, check, deliveries, timeoutMs, businessKey },
				async (connection, { xid }) => {
					await recordEffect(step.db, connection, xid, 'sent', step.note);
					await runScript(connection, step.work);
					await enter(xid);
				},
			);
		}
		default:
			throw new Error(`no such step: ${step.do}`);
	}
}

function describe(error: Error) {
	const text = error.stack;
	if (error instanceof TreatyError) return { kind: error.kind, code: error.code ?? null, xid: error.xid ?? null, text };
	if (
		error instanceof pg.DatabaseError ||
		error instanceof postgres.PostgresError ||
		error instanceof postgres3.PostgresError
	)
		return { kind: 'database', code: error.code, xid: null, text };
	if ('sqlState' in error && 'errno' in error) return { kind: 'database', code: String(error.errno), xid: null, text };
	return { kind: error instanceof ApplicationError ? 'application' : 'other', code: null, xid: null, text };
}

function info() {
	// In the long form too, postgres.js runs only in the service on Hono.
	const all = Object.keys(openers).filter((name) => name.startsWith('postgres') === onHono);
	const offered = env('LONG')
		? all
		: onHono
			? ['postgres']
			: ['pg-promise', 'pg-callback', 'mysql2-promise-execute', 'mysql2-callback-query'];
	const names = offered.map((name) => [name, name.startsWith('mysql') ? 'mysql' : 'postgresql']);
	return {
		hooks: Object.fromEntries(names),
		barriers: Object.keys(barriers),
		callers: ['fetch', 'axios'],
		shop: 'postgresql',
		once: 'postgresql',
		shares_connections: true,
		unbound: true,
		cancels: true,
		receipts: true,
		hooked_barriers: !onHono,
	};
}

async function run(body: unknown) {
	const { client, steps, throws } = body as {
		throws?: boolean;
		client?: { coordinator_url?: string[]; token?: string; retry_ms?: number };
		steps: Step[];
	};
	const options = { coordinatorUrl: client?.coordinator_url, token: client?.token, retryMs: client?.retry_ms };
	const results: unknown[] = [];
	const error = await (async () => runSteps(new Treaty(options), steps, results))().then(
		() => null,
		throws ? undefined : describe,
	);
	while (tasks.length) await tasks.pop();
	return { results, error };
}

const DECLINED = { declined: true };
const declines = (body: unknown) => (body as { declines?: boolean } | undefined)?.declines;
const statusOf = (body: unknown) => (body as { status?: number }).status ?? 200;

async function* runStreamed(body: unknown) {
	yield Buffer.from(' ');
	yield Buffer.from(JSON.stringify(await run(body)));
}

function providerOf(timeoutMs?: number): Provider<Order | undefined> {
	const ask =
		(hook: string) =>
		async (order: Order | undefined, { key, signal }: ProviderCall) => {
			const response = await fetch(order?.provider ?? '', {
				method: 'POST',
				body: JSON.stringify({ hook, key }),
				signal,
			});
			if (response.status === 402) throw new RefusedError('Declined', 'by the provider');
			if (!response.ok) throw new Error('secret');
			return response.json();
		};
	return { authorize: ask('authorize'), capture: ask('capture'), release: ask('release'), timeoutMs };
}

/** The routes that read their own bodies. */
const endpoints = new Map<string, RequestListener>();
const webEndpoints = new Map<string, web.Handler>();
for (const [db, barrier] of Object.entries(barriers)) {
	const handle = async (connection: Queryable, order: Order | undefined, { gid, op, signal }: Call<unknown>) => {
		await recordEffect(db, connection, gid, op, order?.note);
		await runScript(connection, order?.work);
		if (order?.sql?.[op]) await connection.query(order.sql[op], []);
		void runScript(connection, order?.task);
		for (let i = 0; i < (order?.head_start ?? 0); i++) await setImmediate();
		if (order?.call) await post(fetch, order.call, {});
		if (order?.stopped) {
			await sleep(3_600_000, undefined, { signal }).catch(() => undefined);
			await post(fetch, order.stopped, {});
		}
		if (order?.refuse?.includes(op)) throw new RefusedError('NoMoney', 'too little');
		if (order?.fail?.includes(op)) throw new Error('secret');
		if (order?.steps) return run({ steps: order.steps });
		return order?.result ?? { did: op };
	};
	await barrier.createTable();
	const handlers = { try: handle, confirm: handle, cancel: handle, action: handle, compensate: handle };
	const saga = orderSaga<Queryable>((...effect) => recordEffect(db, ...effect));
	endpoints
		.set(`/participant/${db}`, participant(barrier, handlers))
		.set(`/participant/${db}-provider`, participant(barrier, { ...handlers, provider: providerOf() }))
		.set(`/participant/${db}-impatient`, participant(barrier, { provider: providerOf(200) }))
		.set(`/participant/${db}-hooked`, participant(hookedBarriers[db], handlers))
		.set(`/saga/${db}`, saga.handler(barrier))
		.set(`/check/${db}`, checkBack(barrier));
	webEndpoints
		.set(`/participant/${db}`, web.participant(barrier, handlers))
		.set(`/participant/${db}-provider`, web.participant(barrier, { ...handlers, provider: providerOf() }))
		.set(`/participant/${db}-impatient`, web.participant(barrier, { provider: providerOf(200) }))
		.set(`/saga/${db}`, web.saga(saga, barrier))
		.set(`/check/${db}`, web.checkBack(barrier));
}

if (onHono) {
	const shop = (work: typeof buy) => async (c: Context) => {
		const [status, body] = await work(await c.req.json<Purchase>());
		return c.json(body, status as ContentfulStatusCode);
	};
	const join = web.join();
	const mayJoin: MiddlewareHandler = (c, next) =>
		(c.req.header('TX_XID') ?? c.req.header('TX-XID')) === undefined ? next() : join(c, next);
	const app = new Hono().use(web.publicRoute());
	for (const [path, handler] of webEndpoints) app.all(path, handler);
	app.get('/info', (c) => c.json(info()));
	app.post('/required', join, (c) => c.json({ xid: currentXid() }));
	const runRoute = async (c: Context) =>
		Response.json(await run(await c.req.json()), { status: statusOf(await c.req.json()) });
	app.onError(async (error, c) => {
		if (declines(await c.req.json())) return c.json(DECLINED);
		console.error(error);
		return c.text('Internal Server Error', 500);
	});
	app.post('/once/run', mayJoin, web.once(once, { optional: true }), runRoute);
	app.post('/run', mayJoin, runRoute).post('/public/run', runRoute);
	app.post(
		'/stream/run',
		join,
		async (c) => new Response(Readable.toWeb(Readable.from(runStreamed(await c.req.json())))),
	);
	app.post('/shop/buy', shop(buy)).post('/shop/top-up', shop(topUp));
	app.post('/shop/order', shop(order)).post('/shop/reserve', join, shop(reserve));
	app.post('/shop/pay/reserve', join, web.once(once), shop(reserve));
	app.post('/shop/pay', join, web.once(once), shop(pay));
	serve({ fetch: app.fetch, port: Number(env('PORT')), hostname: '127.0.0.1' });
} else if (process.argv.includes('fastify')) {
	const shop =
		(work: typeof buy): RouteHandler =>
		async (request, reply) => {
			const [status, body] = await work(request.body as Purchase);
			return reply.code(status).send(body);
		};
	const app = Fastify().addHook('onRequest', publicMiddleware());
	app.get('/info', info);
	app.post('/required', { onRequest: xidMiddleware({ required: true }) }, () => ({ xid: currentXid() }));
	const runRoute: RouteHandler = async ({ body }, reply) => reply.code(statusOf(body)).send(await run(body));
	app.setErrorHandler((error, { body }, reply) =>
		declines(body) ? reply.code(200).send(DECLINED) : reply.send(error),
	);
	app.post('/once/run', { onRequest: xidMiddleware(), preHandler: once.middleware({ optional: true }) }, runRoute);
	app.post('/run', { onRequest: xidMiddleware() }, runRoute).post('/public/run', runRoute);
	app.post('/stream/run', { onRequest: xidMiddleware() }, ({ body }) => Readable.from(runStreamed(body)));
	app.post('/shop/buy', shop(buy)).post('/shop/top-up', shop(topUp));
	app.post('/shop/order', shop(order)).post('/shop/reserve', { onRequest: xidMiddleware() }, shop(reserve));
	app.post('/shop/pay/reserve', { onRequest: xidMiddleware(), preHandler: once.middleware() }, shop(reserve));
	app.post('/shop/pay', { onRequest: xidMiddleware({ required: true }), preHandler: once.middleware() }, shop(pay));
	for (const [path, handler] of endpoints)
		app.all(path, { onRequest: (request, reply) => handler(request.raw, reply.hijack().raw) }, () => {});
	await app.listen({ port: Number(env('PORT')), host: '127.0.0.1' });
} else {
	const shop =
		(work: typeof buy): express.Handler =>
		async (request, response) => {
			const [status, body] = await work(request.body as Purchase);
			response.status(status).json(body);
		};
	const app = express().use(publicMiddleware());
	for (const [path, handler] of endpoints) app.all(path, xidMiddleware(), handler);
	app.get('/info', (_request, response) => response.json(info()));
	app.post('/required', xidMiddleware({ required: true }), (_request, response) =>
		response.json({ xid: currentXid() }),
	);
	const runRoute: express.Handler = async ({ body }, response) => {
		const answer = await run(body);
		response.status(statusOf(body)).json(answer);
	};
	app.post('/run', xidMiddleware(), express.json(), runRoute).post('/public/run', express.json(), runRoute);
	app.post('/stream/run', xidMiddleware(), express.json(), ({ body }, response) =>
		pipeline(runStreamed(body), response),
	);
	app.use(express.json()).post('/shop/buy', shop(buy)).post('/shop/top-up', shop(topUp));
	app.post('/shop/order', shop(order)).post('/shop/reserve', xidMiddleware(), shop(reserve));
	app.post('/shop/pay/reserve', xidMiddleware(), once.middleware(), shop(reserve));
	app.post('/shop/pay', xidMiddleware({ required: true }), once.middleware(), shop(pay));
	app.post('/once/run', xidMiddleware(), once.middleware({ optional: true }), runRoute);
	const decline: express.ErrorRequestHandler = (error, { body }, response, next) =>
		declines(body) ? response.json(DECLINED) : next(error);
	app.use(decline).listen(Number(env('PORT')), '127.0.0.1');
}
