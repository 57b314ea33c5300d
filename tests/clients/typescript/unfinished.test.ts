// Blocks and responses whose work is unfinished, against real proxies, Express, Fastify and NestJS.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { EventEmitter, once as event } from 'node:events';
import http from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, type MiddlewareConsumer, Module, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import express from 'express';
import Fastify from 'fastify';
import mysql from 'mysql2/promise';
import PQueue from 'p-queue';
import pg from 'pg';
import postgres from 'postgres';
import {
	afterCommit,
	afterRollback,
	Barrier,
	bind,
	ConflictError,
	currentXid,
	hookMysql2,
	hookPg,
	Once,
	outside,
} from 'treaty';
import { publicMiddleware, rollbackHung, Treaty, withXid, xidFetch, xidHeaders, xidMiddleware } from 'treaty';
import { styles } from './styles.js';

type Db = { query(sql: string): Promise<unknown> };

const env = (name: string) => process.env[name]!;
const treaty = new Treaty();
const direct = {
	postgresql: new pg.Pool({ connectionString: env('POSTGRESQL_URL') }),
	mysql: mysql.createPool(env('MYSQL_URL')),
};
const pools = {
	postgresql: hookPg(new pg.Pool({ connectionString: env('POSTGRESQL_PROXY_URL') })),
	mysql: hookMysql2(mysql.createPool(env('MYSQL_PROXY_URL'))),
};
const connect = (db: string): Promise<Db & { release(): void }> =>
	db === 'mysql' ? pools.mysql.getConnection() : pools.postgresql.connect();
const DATABASES = ['postgresql', 'mysql'] as const;
const insert = (db: Db, id: string) => db.query(`/* add */ INSERT INTO items (id) VALUES ('${id}')`);
const post = (url: string, init: RequestInit = {}) =>
	fetch(url, {
		method: 'POST',
		body: '{}',
		headers: { ...xidHeaders(), 'content-type': 'application/json', 'idempotency-key': 'call' },
		...init,
	});

/** Returns the ids that start with the prefix, without it. */
async function stored(db: string, prefix: string): Promise<string> {
	const sql = `SELECT id FROM items WHERE id LIKE '${prefix}%' ORDER BY id`;
	const rows = db === 'mysql' ? (await direct.mysql.query(sql))[0] : (await direct.postgresql.query(sql)).rows;
	return (rows as { id: string }[]).map(({ id }) => id.slice(prefix.length)).join(' ');
}

/** Runs a block, and waits for its phase two. */
async function block(work: () => unknown): Promise<void> {
	let xid = '';
	try {
		await treaty.transaction('case', (own) => ((xid = own), work()));
	} finally {
		while (!(await treaty.status(xid)).finished) await sleep(20);
	}
}

const declined = (work: () => unknown) =>
	assert.rejects(
		block(async () => (await work(), assert.fail('declined'))),
		/declined/,
	);

async function listen(t: TestContext, server: http.Server, port = 0): Promise<string> {
	await event(server.listen(port, '127.0.0.1'), 'listening');
	t.after(() => server.close().closeAllConnections());
	return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

await test('a block rolls back while a local transaction is open or a try is in flight', async (t) => {
	const openLocal = async (db: (typeof DATABASES)[number]) => {
		const [p, connection] = [randomUUID(), await connect(db)];
		await block(() => Promise.all([connection.query('BEGIN'), connection.query('SELECT 1')]));
		await connection.query('COMMIT');
		const work = async () => [
			await insert(pools[db], `${p}payment`),
			await connection.query('BEGIN'),
			await insert(connection, `${p}order`),
		];
		await assert.rejects(block(work), { kind: 'rolled_back', message: /still open/ });
		await assert.rejects(connection.query('COMMIT'));
		await connection.query('ROLLBACK');
		connection.release();
		assert.equal(await stored(db, p), '');
	};
	const operations: unknown[] = [];
	const participant = http.createServer((request, response) => {
		// Earlier cases used this port, and the coordinator may still be calling their routes.
		if (!request.url!.startsWith('/slow-try')) return void response.writeHead(503).end();
		participant.emit('operation');
		operations.push(/op=(\w+)/.exec(request.url!)?.[1]);
		if (operations.at(-1) !== 'try') response.setHeader('TX-Receipt', 'participant').end('{}');
	});
	const url = await listen(t, participant, Number(env('PORT')));
	const slowTry = block(() => Promise.race([treaty.tcc(`${url}/slow-try`), event(participant, 'operation')]));
	await Promise.all([
		...DATABASES.map(openLocal),
		assert.rejects(slowTry, { kind: 'rolled_back', message: /a try is still in flight/ }),
	]);
	assert.deepEqual(operations, ['try', 'cancel']);
});

await test('a call that is not awaited is part of the outcome, unless it fails before the block ends', async (t) => {
	const url = await listen(
		t,
		http.createServer((_request, response) => response.writeHead(402).end()),
	);
	const [p, call] = [randomUUID(), xidFetch([url])];
	const order = (id: string, pay: () => unknown) => block(() => insert(pools.postgresql, p + id).then(pay));
	await assert.rejects(
		order('unpaid', () => void call(url, { method: 'POST' })),
		{ kind: 'rolled_back', message: /a call to a service/ },
	);
	await order('handled', () => call(url, { method: 'POST' }));
	await order('read', () => void call(url).catch(() => {}));
	await order(
		'early',
		() => new Promise((resolve) => void call(url, { method: 'POST' }).finally(() => resolve(undefined))),
	);
	assert.equal(await stored('postgresql', p), 'early handled read');
});

await test('a call or a write that is not awaited, and fails, rolls the block back', async (t) => {
	const app = express()
		.post('/down', (request) => void request.socket.destroy())
		.post('/endless', xidMiddleware(), (_request, response) => void response.write('a'));
	const url = await listen(t, http.createServer(app.post('/slow', () => {})));
	const [p, call] = [randomUUID(), xidFetch([url])];
	const forget = async () => {
		await call(`${url}/endless`, { method: 'POST' });
		for (const path of ['/slow', '/down']) call(url + path, { method: 'POST' }).catch(() => {});
		insert(pools.postgresql, `${p}taken`).catch(() => {});
	};
	await insert(direct.postgresql, `${p}taken`);
	const order = treaty.transaction('case', () => insert(pools.postgresql, `${p}order`).then(forget));
	await assert.rejects(order, { kind: 'rolled_back', message: /still in flight has failed/ });
	assert.equal(await stored('postgresql', p), 'taken');
});

await test('a call lasts until its body ends, also through a relay', async (t) => {
	const [app, events] = [express().use(xidMiddleware()), new EventEmitter()];
	const url = await listen(t, http.createServer(app));
	const call = (path: string) => xidFetch([url])(url + path, { method: 'POST' });
	app.post('/callee', async (_request, response) => {
		response.write('a');
		await insert(pools.postgresql, String(await event(events, 'proceed'))).catch(() => {});
		response.end('b');
	});
	app.post('/relay', async (_request, response) => {
		await call('/callee');
		response.write('a');
		await event(events, 'proceed');
		response.end('b');
	});
	for (const use of [
		(r: Response) => r.ok,
		(r: Response) => r.body?.cancel(),
		(r: Response) =>
			r.text().then(
				(text) => assert.equal(text, 'ab'),
				() => {},
			),
	]) {
		const p = randomUUID();
		const order = async () => {
			const response = await call('/relay');
			events.emit('proceed', `${p}late`);
			await use(response);
		};
		await block(order);
		assert.equal(await stored('postgresql', p), 'late');
		// The key is a duplicate now.
		await assert.rejects(block(order), { kind: 'rolled_back', message: /was cut/ });
	}
});

await test('Once compares uploaded files, whatever their boundary', async (t) => {
	const once = Once.postgresql(pools.postgresql);
	await once.createTable();
	let runs = 0;
	// Like multer, this parser keeps files out of the body.
	const parser: express.RequestHandler = (request, _response, next) =>
		void request.resume().on('end', () => ((request.body = {}), next()));
	const app = express().post('/late', parser, xidMiddleware(), once.middleware());
	app.post(
		'/',
		publicMiddleware(),
		xidMiddleware(),
		parser,
		once.middleware(),
		(_request, response) => void response.json(++runs),
	);
	const url = await listen(t, http.createServer(app));
	const upload = async (text: string, path = '/') => {
		const body = new FormData();
		body.set('file', new Blob([text.padEnd(300_000)]));
		return (await post(url + path, { body, headers: { ...xidHeaders(), 'idempotency-key': 'call' } })).status;
	};
	await block(async () =>
		assert.deepEqual(
			[await upload('a'), await upload('a'), await upload('b'), await upload('a', '/late'), runs],
			[200, 200, 422, 415, 1],
		),
	);
});

await test('a block waits for a read, and for the write that follows it', async () => {
	for (const db of DATABASES) {
		const [p, pool]: [string, Db] = [randomUUID(), pools[db]];
		const work = async () => [
			await insert(pool, p + 'a'),
			void pool
				.query('SELECT 1')
				.then(() => insert(pool, p + 'a'))
				.catch(() => {}),
		];
		await assert.rejects(block(work), { kind: 'rolled_back' });
		await block(async () => [await insert(pool, p + 'b'), void pool.query('SELECT 1 FROM nowhere').catch(() => {})]);
		assert.equal(await stored(db, p), 'b');
	}
});

await test('a query builder runs in the transaction of the function that returned it', async () => {
	const p = randomUUID();
	const builder = (id: string): PromiseLike<unknown> => ({
		then: (...handlers) => insert(pools.postgresql, p + id).then(...handlers),
	});
	await declined(async () => {
		const [xid, task] = [currentXid(), bind(() => builder('bound'))];
		await outside(async () => [await task(), await withXid(xid, () => builder('named'))]);
		await outside(() => builder('audit')).then(() => insert(pools.postgresql, `${p}next`));
		assert.equal(await stored('postgresql', p), 'audit bound named next');
	});
	assert.equal(await stored('postgresql', p), 'audit');
});

await test('the listeners that a block adds to its request run in the block', async (t) => {
	const p = randomUUID();
	const app = express().use(publicMiddleware());
	app.post('/', async (request, response) => {
		await declined(async () => {
			const writes: Promise<unknown>[] = [];
			const [chunk, end, removed] = ['chunk', 'end', 'removed'].map(
				(id) => () => void writes.push(insert(pools.postgresql, p + id)),
			);
			await event(request.once('data', chunk!).on('end', end!).once('end', removed!).off('end', removed!), 'end');
			await Promise.all(writes);
			response.locals.seen = [await stored('postgresql', p), request.listenerCount('data')];
		});
		response.json(response.locals.seen);
	});
	assert.deepEqual(await (await post(await listen(t, http.createServer(app)))).json(), ['chunk end', 0]);
	assert.equal(await stored('postgresql', p), '');
});

for (const [name, open] of Object.entries(styles(env('POSTGRESQL_PROXY_URL'), env('MYSQL_PROXY_URL')))) {
	await test(`finished work commits, and a write after the block is refused: ${name}`, async (t) => {
		const [style, p] = [await open(), randomUUID()];
		t.after(() => style.end());
		const sql = (id: string) => [`INSERT INTO items (id) VALUES ('${p}${id}')`];
		let late = (statements: string[]) => style.run(statements, 'auto');
		await block(async () => {
			late = bind(late);
			for (const local of ['auto', 'commit', 'rollback'] as const) await style.run(sql(local), local);
			await assert.rejects(style.run(sql('auto'), 'commit'));
			await assert.rejects(style.run(['INSERT INTO nowhere VALUES (1)'], 'auto'));
		});
		await assert.rejects(late(sql('late')), { code: 'block_ended' });
		await late(['SELECT count(*) FROM items']);
		assert.equal(await stored(style.db, p), 'auto commit');
	});
}

for (const db of DATABASES) {
	await test(`a write that is not awaited is part of the outcome: ${db}`, async () => {
		const p = randomUUID();
		const forget = (id: string) => void insert(pools[db], p + id).catch(() => {});
		// A slow machine may exceed the block's wait.
		const expected = await block(() => forget('a')).then(
			() => 'a',
			() => '',
		);
		await assert.rejects(
			block(async () => [await insert(pools[db], `${p}b`), forget('b')]),
			{ kind: 'rolled_back' },
		);
		assert.equal(await stored(db, p), expected);
	});

	await test(`a write of code that was never bound is refused: ${db}`, async (t) => {
		const p = randomUUID();
		await assert.rejects(insert(pools[db], `${p}lost`), /nor deliberately outside/);
		await outside(() => insert(pools[db], `${p}job`));
		process.env.TREATY_OUTSIDE = 'yes';
		t.after(() => delete process.env.TREATY_OUTSIDE);
		await insert(pools[db], `${p}migration`);
		assert.equal(await stored(db, p), 'job migration');
	});

	await test(`a call that timed out is applied once: ${db}`, async (t) => {
		const once = db === 'mysql' ? Once.mysql(pools.mysql) : Once.postgresql(pools.postgresql);
		await once.createTable();
		const [p, impatient] = [randomUUID(), new AbortController()];
		let calls = 0;
		const app = express().post('/', xidMiddleware(), express.json(), once.middleware(), async (_request, response) => {
			await insert(pools[db], p + ++calls);
			impatient.abort();
			await event(response, 'close');
			response.status(201).cookie('a', '1').cookie('b', '2').send('paid');
		});
		const url = await listen(t, http.createServer(app));
		await block(async () => {
			await assert.rejects(post(url, { signal: impatient.signal }));
			const repeat = await post(url);
			assert.deepEqual(
				[repeat.status, repeat.headers.get('set-cookie'), await repeat.text()],
				[201, 'a=1; Path=/, b=2; Path=/', 'paid'],
			);
			assert.equal((await post(url, { body: '{"other":1}' })).status, 422);
		});
		assert.equal(await stored(db, p), '1');
		await (direct[db] as Db).query(`INSERT INTO treaty_calls (id, xid, request, created) VALUES ('${p}', '', '', 1)`);
		assert.equal(await once.purge(86_400_000), 1);
	});
}

await test("a migration tool without a hook writes with the manual's URL options", async (t) => {
	for (const [url, refusal, options] of [
		[env('POSTGRESQL_PROXY_URL'), '25000', '-ctreaty_xid%3D'],
		[env('POSTGRESQL_DIRECT_URL'), '0A000', '-ctreaty.strict%3Doff'],
	] as const) {
		const drivers = (address: string): Db[] => {
			const [pool, sql] = [new pg.Pool({ connectionString: address }), postgres(address)];
			t.after(() => Promise.all([pool.end(), sql.end()]));
			return [pool, { query: (text) => sql.unsafe(text) }];
		};
		for (const db of drivers(url)) await assert.rejects(insert(db, randomUUID()), { code: refusal });
		for (const db of drivers(`${url}${url.includes('?') ? '&' : '?'}options=${options}`)) {
			const id = randomUUID();
			await insert(db, id);
			await assert.rejects(insert(db, id), { code: '23505' });
		}
	}
});

await test('a COMMIT that PostgreSQL turns into a rollback fails the block', async () => {
	const [p, db] = [randomUUID(), await connect('postgresql')];
	const work = async () => {
		await insert(db, `${p}payment`);
		await db.query('BEGIN');
		await insert(db, `${p}order`);
		await insert(db, `${p}order`).catch(() => {});
		await db.query('COMMIT');
	};
	await assert.rejects(
		block(work).finally(() => db.release()),
		{ kind: 'rolled_back', message: /stored nothing/ },
	);
	assert.equal(await stored('postgresql', p), '');
});

await test('bind() keeps 20 blocks apart in a shared queue', async () => {
	const [p, queue] = [randomUUID(), new PQueue({ concurrency: 1, autoStart: false })];
	queue.addEventListener('add', () => queue.size === 20 && queue.start());
	await Promise.all(
		[...'abcdefghijklmnopqrst'].map((id, i) =>
			(i % 2 ? declined : block)(() => queue.add(bind(() => insert(pools.postgresql, p + id)))),
		),
	);
	assert.equal(await stored('postgresql', p), 'a c e g i k m o q s');
});

await test('callbacks and retries follow the outcome', async (t) => {
	const xid = 'tc:1:5';
	const cases: { thrown?: Error; answers?: Record<string, [number, object]>; expected: string }[] = [
		{ expected: 'commit' },
		{ thrown: new RangeError(), expected: 'rollback RangeError' },
		{ thrown: new Error('', { cause: { code: '40001' } }), expected: 'rollback rollback rollback Error' },
		{
			thrown: new ConflictError(''),
			answers: { rollback: [200, { xid, status: 'RollbackFailed', hung: true }] },
			expected: 'rollback hung',
		},
		{
			answers: { commit: [409, { code: 'wrong_state', transaction_status: 'Rollbacked' }] },
			expected: 'rollback RolledBackError',
		},
		{ answers: { commit: [504, {}] }, expected: 'UnknownOutcomeError' },
	];
	for (const { thrown, answers, expected } of cases) {
		const coordinator = http.createServer((request, response) => {
			const [status, body] = answers?.[request.url!.replace(/.*\//, '')] ?? [200, { xid, status: 'Begin' }];
			response.writeHead(status).end(JSON.stringify(body));
		});
		const [client, seen] = [new Treaty({ coordinatorUrl: await listen(t, coordinator), retryMs: 100 }), [] as string[]];
		const work = () => {
			afterCommit(() => assert.fail('no mail'));
			afterCommit(() => seen.push(currentXid() ?? 'commit'));
			afterRollback(() => seen.push(currentXid() ?? 'rollback'));
			if (thrown) throw thrown;
		};
		await client
			.retry('outer', () => client.retry('nested', work), { attempts: 3 })
			.catch((error: Error) => seen.push(rollbackHung(error) ? 'hung' : error.name));
		assert.equal(seen.join(' '), expected);
	}
	assert.throws(() => withXid(xid, () => afterCommit(() => {})), /send\(\)/);
});

/** Writes, and ends its local transaction only after its caller has responded. */
async function finishLate(id: string, end: string): Promise<object> {
	const db = await connect('postgresql');
	await db.query('BEGIN');
	await insert(db, id);
	void sleep(50)
		.then(() => db.query(end))
		.finally(() => db.release());
	return { xid: currentXid() ?? null };
}

@Controller()
class LateController {
	@Post(':area/:id/:end')
	write(@Param('id') id: string, @Param('end') end: string) {
		return finishLate(id, end);
	}
}

@Module({ controllers: [LateController] })
class AppModule {
	configure(consumer: MiddlewareConsumer) {
		consumer.apply(xidMiddleware({ required: true })).forRoutes('internal');
	}
}

const frameworks: Record<string, () => http.Server | Promise<http.Server>> = {
	Express() {
		const app = express()
			.use(publicMiddleware(), express.json())
			.use('/internal', xidMiddleware({ required: true }));
		return http.createServer(
			app.post('/:area/:id/:end', async ({ params }, response) =>
				response.status(201).json(await finishLate(params.id, params.end)),
			),
		);
	},
	async Fastify() {
		const app = Fastify().addHook('onRequest', publicMiddleware());
		for (const [area, onRequest] of Object.entries({ public: [], internal: [xidMiddleware({ required: true })] }))
			app.post<{ Params: { id: string; end: string } }>(
				`/${area}/:id/:end`,
				{ onRequest },
				async ({ params }, reply) => {
					reply.code(201).send(await finishLate(params.id, params.end));
				},
			);
		await app.ready();
		return app.server;
	},
	async NestJS() {
		const app = await NestFactory.create(AppModule, { logger: false });
		await app.use(publicMiddleware()).init();
		return app.getHttpServer() as http.Server;
	},
};

for (const [name, create] of Object.entries(frameworks)) {
	await test(`only a route that asks joins, and it succeeds only after its local commit: ${name}`, async (t) => {
		const [url, p] = [await listen(t, await create()), randomUUID()];
		await declined(async () => {
			const response = await post(`${url}/internal/${p}a/COMMIT`);
			assert.deepEqual(
				[await stored('postgresql', p), response.status, await response.json()],
				['a', 201, { xid: currentXid() }],
			);
			const lost = await post(`${url}/internal/${p}b/ROLLBACK`);
			assert.deepEqual([lost.status, ((await lost.json()) as { error: string }).error], [500, 'Unfinished']);
			assert.deepEqual(await (await post(`${url}/public/${p}c/ROLLBACK`)).json(), { xid: null });
			assert.equal((await outside(() => post(`${url}/internal/${p}d/COMMIT`))).status, 400);
		});
		assert.equal(await stored('postgresql', p), '');
	});
}

await test('streams flow, and an open local transaction fails a response in bounded time', async (t) => {
	const [client, db] = [new EventEmitter(), await connect('mysql')];
	t.after(() => db.release());
	const app = express().use(xidMiddleware({ holdMs: 50 }));
	app.post('/large', (_request, response) =>
		Readable.from(Array.from({ length: 48 }, () => Buffer.alloc(1 << 16))).pipe(response),
	);
	app.post('/:kind', async ({ params }, response) => {
		if (params.kind === 'stream') {
			response.write('first');
			await event(client, 'received');
		}
		await db.query('BEGIN');
		await insert(db, randomUUID());
		response.end();
	});
	const url = await listen(t, http.createServer(app));
	await declined(async () => {
		assert.equal((await (await post(`${url}/large`)).arrayBuffer()).byteLength, 3 << 20);
		assert.equal((await post(`${url}/plain`)).status, 500);
		await db.query('ROLLBACK');
		const stream = await post(`${url}/stream`);
		client.emit('received');
		await assert.rejects(stream.text());
		await db.query('ROLLBACK');
	});
});

const actionKey = (gid: string) => ({ transType: 'saga', gid, branchId: '1', op: 'action' });

await test("a prepared statement cannot write outside its barrier's transaction", async () => {
	await Barrier.mysql(direct.mysql).createTable();
	for (const pool of [direct.mysql, pools.mysql]) {
		for (const failure of ['throw', 'deadlock', 'prepared deadlock', 'none']) {
			const p = randomUUID();
			let writes: Promise<void> | undefined;
			const run = Barrier.mysql(pool).run(actionKey(p), async (db) => {
				const [write, deadlock] = [
					await db.prepare('INSERT INTO items (id) VALUES (?)'),
					await db.prepare('CALL deadlock()'),
				];
				if (failure.endsWith('deadlock'))
					await assert.rejects(failure === 'deadlock' ? db.query('CALL deadlock()') : deadlock.execute([]));
				writes = (async () => {
					for (const name of 'abcd') await write.execute([p + name]);
				})();
				await Promise.all([writes, failure === 'throw' ? Promise.reject(new Error('declined')) : Promise.resolve()]);
			});
			await (failure === 'none' ? run : assert.rejects(run));
			await writes?.catch(() => undefined);
			assert.equal(await stored('mysql', p), failure === 'none' ? 'a b c d' : '', failure);
		}
	}
});

await test('work that commits keeps its result, or blocks its branch', async () => {
	const barrier = Barrier.mysql(direct.mysql);
	for (const result of [7, { toJSON: () => assert.fail('unstorable') }]) {
		const key = actionKey(randomUUID());
		for (const verdict of ['run', 'duplicate']) {
			const run = barrier.run(key, (db) => db.commit().then(() => result), { storeResult: true });
			if (result === 7) assert.deepEqual(await run, { verdict, result });
			else await assert.rejects(run, /partly applied/);
		}
	}
});

await Promise.all([direct, pools].flatMap((both) => [both.postgresql.end(), both.mysql.end()]));
