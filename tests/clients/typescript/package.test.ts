// What the shared cases cannot show: Node's contexts, the drivers' queues, and JavaScript's numbers.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import http from 'node:http';
import type { AddressInfo } from 'node:net';
import { test, type TestContext } from 'node:test';
import express from 'express';
import mysql from 'mysql2/promise';
import pg from 'pg';
import Cursor from 'pg-cursor';
import {
	Barrier,
	currentXid,
	defineSaga,
	hookMysql2,
	hookPg,
	Once,
	outside,
	participant,
	RefusedError,
	Treaty,
	withXid,
	xidFetch,
	xidMiddleware,
} from 'treaty';
import { xidInCommonJs } from './commonjs.cjs';
import { styles } from './styles.js';
import { under } from './support.js';

const env = (name: string) => process.env[name]!;
const [A, B] = ['orders:1:9007199254740993', 'orders:1:9007199254740995'];
const treaty = new Treaty();
const postgresql = new pg.Pool({ connectionString: env('POSTGRESQL_URL') });
const mariadb = mysql.createPool(env('MYSQL_URL'));

await test('Once runs no DDL for a table that exists', async (t) => {
	await Once.postgresql(postgresql).createTable();
	const readOnly = new pg.Pool({
		connectionString: env('POSTGRESQL_URL'),
		options: '-c default_transaction_read_only=on',
	});
	t.after(() => readOnly.end());
	await assert.doesNotReject(Once.postgresql(readOnly).createTable());
});

async function listen(t: TestContext, listener: http.RequestListener): Promise<string> {
	const server = http.createServer(listener).listen(0, '127.0.0.1');
	await once(server, 'listening');
	t.after(() => {
		server.close();
		server.closeAllConnections();
	});
	return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

async function readText(request: http.IncomingMessage): Promise<string> {
	let text = '';
	for await (const chunk of request) text += String(chunk);
	return text;
}

const insert = (id: string) => `INSERT INTO items (id) VALUES ('${id}')`;

async function isStored(db: string, id: string): Promise<boolean> {
	const sql = `SELECT id FROM items WHERE id = '${id}'`;
	const rows =
		db === 'mysql' ? (await mariadb.query<mysql.RowDataPacket[]>(sql))[0] : (await postgresql.query(sql)).rows;
	return rows.length > 0;
}

await test('ES modules and CommonJS see the same xid', () => {
	assert.deepEqual([withXid(A, xidInCommonJs), xidInCommonJs()], [A, undefined]);
});

await test('TREATY_XID applies only where nothing is bound', (t) => {
	process.env.TREATY_XID = A;
	t.after(() => delete process.env.TREATY_XID);
	assert.deepEqual([currentXid(), withXid(B, currentXid), outside(currentXid)], [A, B, undefined]);
	for (const text of ['', `${A}\n`, `a'b:1`]) assert.throws(() => withXid(text, currentXid), TypeError);
});

await test('a lazy query builder that a block returns runs inside the block', async () => {
	let expected = '';
	const seen = await treaty.transaction('lazy', (xid) => {
		expected = xid;
		return { then: (resolve: (xid?: string) => void) => resolve(currentXid()) } as PromiseLike<string | undefined>;
	});
	assert.equal(seen, expected);
});

await test('the xid survives a body parser that waits for events, and does not stay with the socket', async (t) => {
	let sendBody = () => {};
	const app = express().use(xidMiddleware());
	app.use((request, _response, next) => {
		request.on('end', next).resume();
		sendBody();
	});
	const url = await listen(
		t,
		app.use((_request, response) => response.end(currentXid() ?? 'none')),
	);
	const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
	for (const xid of [A, undefined, B]) {
		const request = http.request(url, { method: 'POST', agent, headers: xid ? { 'TX-XID': xid } : {} });
		sendBody = () => request.end('late');
		request.flushHeaders();
		const [response] = (await once(request, 'response')) as [http.IncomingMessage];
		assert.equal(await readText(response), xid ?? 'none');
	}
});

await test('redirects change the method, body and credentials as they do with plain fetch', async (t) => {
	const echo: http.RequestListener = (request, response) => {
		const { authorization, 'content-type': type } = request.headers;
		void readText(request).then((body) => response.end(JSON.stringify([request.method, body, authorization, type])));
	};
	const other = await listen(t, echo);
	const url = await listen(t, (request, response) => {
		const [, status, where] = request.url!.split('/');
		if (status === 'echo') echo(request, response);
		else response.writeHead(Number(status), { location: `${where === 'far' ? other : ''}/echo` }).end();
	});
	new Treaty({ noReceipts: [url, other] }); // it applies to the whole process
	const observe = async (send: typeof fetch, path: string, method: string) => {
		const response = await send(
			new Request(url + path, { method, body: 'text', headers: { authorization: 'secret' } }),
		);
		return [response.url, response.redirected, await response.json()];
	};
	for (const path of ['/echo', '/301/near', '/302/far', '/303/near', '/307/near', '/308/far'])
		for (const method of ['POST', 'PUT'])
			assert.deepEqual(
				await withXid(A, () => observe(xidFetch([url, other]), path, method)),
				await observe(fetch, path, method),
			);
	await assert.rejects(
		withXid(A, () => observe(xidFetch([url]), '/308/far', 'POST')),
		{ code: 'would_escape' },
	);
});

await test('integers beyond 2^53 stay exact in both directions', async (t) => {
	const json =
		'{"id":9007199254740993,"text":"\\" 9007199254740993","list":[-9223372036854775808,7,0.12345678901234566]}';
	const data = {
		id: 9007199254740993n,
		text: '" 9007199254740993',
		list: [-9223372036854775808n, 7, 0.12345678901234566],
	};
	const received: unknown[] = [];
	const errors: unknown[] = [];
	const action = (_connection: unknown, body: unknown) => (received.push(body), body);
	const handler = participant(Barrier.postgresql(postgresql), { action }, { onError: (error) => errors.push(error) });
	const url = await listen(t, express().post('/raw', handler).post('/parsed', express.json(), handler));
	const call = (path: string, body: string) =>
		fetch(`${url}/${path}?gid=${randomUUID()}&branch_id=1&trans_type=saga&op=action`, {
			method: 'POST',
			headers: { 'content-type': 'application/json' },
			body,
		});
	assert.equal(await (await call('raw', json)).text(), json);
	assert.equal((await call('parsed', json)).status, 500);
	assert.match(String(errors), /rounded/);
	assert.equal(await (await call('parsed', '{"id":7}')).text(), '{"id":7}');
	assert.deepEqual(received, [data, { id: 7 }]);
});

await test('an abort during the commit is unknown, and one before it rolls back', async (t) => {
	let controller = new AbortController();
	const seen: string[] = [];
	const coordinatorUrl = await listen(t, (request, response) => {
		seen.push(request.url!.replace(/.*\//, ''));
		if (seen.at(-1) === 'commit') controller.abort();
		else response.end(JSON.stringify({ xid: A, status: 'Begin' }));
	});
	const client = new Treaty({ coordinatorUrl });
	await assert.rejects(
		client.transaction('a', () => {}, { signal: controller.signal }),
		{ kind: 'unknown', xid: A },
	);
	controller = new AbortController();
	await assert.rejects(
		client.transaction('a', () => controller.abort(), { signal: controller.signal }),
		{ name: 'AbortError' },
	);
	assert.deepEqual(seen, ['transactions', 'commit', 'transactions', 'rollback']);
});

await test('a commit of a running saga is rejected and leaves it running', async () => {
	const { xid } = await treaty.startSaga({
		definition: { name: 'wait', steps: [{ name: 'approve', wait_for_answer_ms: 3_600_000 }] },
	});
	await assert.rejects(treaty.commit(xid), { kind: 'rejected', code: 'wrong_state' });
	assert.equal((await treaty.saga(xid)).run?.status, 'running');
});

await test('a subclass of RefusedError fails a step until the code is fixed', async (t) => {
	class OutOfStock extends RefusedError {}
	const barrier = Barrier.postgresql(postgresql, { table: `barrier_${randomUUID().slice(0, 8)}` });
	await barrier.createTable();
	const refuse = async (refusal: RefusedError) => {
		const order = defineSaga({ name: 'order' }, (saga) => saga.step('a', () => Promise.reject(refusal)));
		const url = await listen(t, express().post('/', order.handler(barrier, { onError: () => {} })));
		const body = JSON.stringify({
			saga: 'order',
			version: 1,
			input: {},
			journal: [],
			step: { kind: 'step', name: 'a' },
		});
		const response = await fetch(`${url}/?gid=a&branch_id=1&trans_type=saga&op=action`, { method: 'POST', body });
		return [response.status, ((await response.json()) as { error: string }).error];
	};
	assert.deepEqual(await refuse(new OutOfStock('None')), [500, 'RefusalSubclass']);
	assert.deepEqual(await refuse(new RefusedError('SoldOut')), [409, 'SoldOut']);
});

await test('a handler that hides the end of its local transaction does not succeed', async () => {
	const key = { transType: 'tcc', gid: randomUUID(), branchId: '1', op: 'try' };
	await assert.rejects(
		Barrier.postgresql(postgresql).run(key, (db) => db.query('SELECT 1/0').catch(() => {})),
		{ code: '25P02' },
	);
	// InnoDB does this to the victim of a deadlock.
	await assert.rejects(
		Barrier.mysql(mariadb).run(key, (db) => db.query('ROLLBACK')),
		/barrier row .* is gone/,
	);
});

await test('no write of a failed handler outlives its transaction', async () => {
	type Db = { query(sql: string): Promise<unknown> };
	const gid = randomUUID();
	const key = { transType: 'saga', gid, branchId: '1', op: 'action' };
	const write = (db: Db) => db.query(`INSERT INTO items (id) VALUES ('${gid}')`);
	const barriers: Barrier<Db>[] = [Barrier.postgresql(postgresql), Barrier.mysql(mariadb)];
	for (const barrier of barriers) {
		let sibling: Promise<unknown> = Promise.resolve();
		await assert.rejects(
			barrier.run(key, (db) => {
				sibling = db.query('SELECT 1').then(() => write(db));
				return Promise.all([sibling, Promise.reject(new RefusedError('No', 'declined'))]);
			}),
			/declined/,
		);
		await assert.rejects(sibling, /was not sent/);
	}
	const deadlock = (db: Db) => db.query('CALL deadlock()');
	const pool = mysql.createPool({ uri: process.env['MYSQL_URL']!, connectionLimit: 1 });
	try {
		await assert.rejects(
			Barrier.mysql(pool).run(key, (db) => deadlock(db).catch(() => write(db))),
			/is gone/,
		);
		await assert.rejects(
			Barrier.mysql(pool).run(key, (db) => Promise.all([deadlock(db), write(db)])),
			{ sqlState: '40001' },
		);
		assert.deepEqual((await pool.query('SELECT @@autocommit AS a'))[0], [{ a: 1 }]);
	} finally {
		await pool.end();
	}
	const select = `SELECT id FROM items WHERE id = '${gid}'`;
	assert.deepEqual([(await postgresql.query(select)).rows, (await mariadb.query(select))[0]], [[], []]);
});

await test("a deadlock's victim does not take its duplicate's row for its own", async () => {
	const key = { transType: 'saga', gid: randomUUID(), branchId: '1', op: 'action' };
	const barrier = Barrier.mysql(mariadb);
	await assert.rejects(
		barrier.run(key, async (db) => {
			await assert.rejects(db.query('CALL deadlock()'));
			await barrier.run(key, () => undefined);
			await db.query(insert(key.gid));
		}),
		/was rolled back/,
	);
	assert.equal(await isStored('mysql', key.gid), false);
});

await test('a step after the return of its saga is reported', async (t) => {
	const errors: unknown[] = [];
	let late = (): unknown => undefined;
	const saga = defineSaga({ name: 'late' }, (run) => {
		late = () => run.step('ship', () => 1);
		return Promise.resolve();
	});
	const url = await listen(t, saga.handler(Barrier.postgresql(postgresql), { onError: (error) => errors.push(error) }));
	const body = JSON.stringify({ saga: 'late', version: 1, input: {}, journal: [] });
	await fetch(`${url}/?trans_type=saga&gid=a&branch_id=1&op=action`, { method: 'POST', body });
	assert.equal(errors.length, 0);
	late();
	assert.match(String(errors[0]), /saga a: step "ship" never runs/);
});

await test('a step does not commit with a result that JSON loses', async (t) => {
	const body = JSON.stringify({ saga: 'lossy', version: 1, input: {}, journal: [], step: { kind: 'step', name: 'a' } });
	for (const value of [new Map([[1, 2]]), new Set([1]), NaN, -Infinity, 1.5]) {
		const gid = randomUUID();
		const saga = defineSaga<pg.PoolClient>({ name: 'lossy' }, (run) =>
			run.step('a', async (db) => [value, await db.query(insert(gid))]),
		);
		const url = await listen(t, saga.handler(Barrier.postgresql(postgresql), { onError: () => undefined }));
		const response = await fetch(`${url}/?trans_type=saga&gid=${gid}&branch_id=1&op=action`, { method: 'POST', body });
		assert.deepEqual([response.status, await isStored('postgresql', gid)], value === 1.5 ? [200, true] : [500, false]);
	}
});

await test("replicas can create the barrier's tables at once", async () => {
	for (let round = 0; round < 10; round++) {
		const table = `barrier_${randomUUID().slice(0, 8)}`;
		await Promise.all([1, 2, 3].map(() => Barrier.postgresql(postgresql, { table }).createTable()));
		const indexes = 'SELECT FROM pg_indexes WHERE indexname LIKE $1';
		assert.equal((await postgresql.query(indexes, [`${table}%create_time`])).rowCount, 2);
		await postgresql.query(`DROP TABLE ${table}, ${table}_result`);
	}
});

await test('a barrier replays a result until it is purged, and fails if it cannot store one', async () => {
	const table = `barrier_${randomUUID().slice(0, 8)}`;
	const barriers: [Barrier<unknown>, (sql: string) => Promise<unknown>, (sql: string) => Promise<unknown>][] = [
		[
			Barrier.postgresql(postgresql, { table }),
			(sql) => postgresql.query(sql),
			async (sql) => (await postgresql.query<object>(sql)).rows,
		],
		[Barrier.mysql(mariadb, { table }), (sql) => mariadb.query(sql), async (sql) => (await mariadb.query(sql))[0]],
	];
	for (const [barrier, execute, select] of barriers) {
		const run = (gid: string, n: number) =>
			barrier.run({ transType: 'saga', gid, branchId: '1', op: 'action' }, () => n, { storeResult: true });
		await barrier.createTable();
		for (const gid of ['old', 'new']) await run(gid, 1);
		for (const name of [table, `${table}_result`])
			await execute(`UPDATE ${name} SET create_time = '2020-01-01' WHERE gid = 'old'`);
		assert.equal(await barrier.purge(3_600_000), 1);
		assert.deepEqual(await select(`SELECT gid FROM ${table}_result`), [{ gid: 'new' }]);
		assert.deepEqual(
			[await run('old', 2), await run('new', 2)],
			[
				{ verdict: 'run', result: 2 },
				{ verdict: 'duplicate', result: 1 },
			],
		);
		await assert.rejects(barrier.purge(NaN), RangeError);

		await execute(`DROP TABLE ${table}_result`);
		await execute(`CREATE VIEW ${table}_result AS SELECT 1 AS taken`);
		await assert.rejects(run('bare', 1));
		const warning = once(process, 'warning');
		await assert.rejects(run('bare', 2), /cannot store the result; create the table \w+_result/);
		assert.match(String(await warning), /cannot use the table/);
	}
});

await test('a barrier on a hooked pool is outside', async (t) => {
	const table = `barrier_${randomUUID().slice(0, 8)}`;
	const pools = [
		hookPg(new pg.Pool({ connectionString: env('POSTGRESQL_PROXY_URL') })),
		hookMysql2(mysql.createPool(env('MYSQL_PROXY_URL'))),
	] as const;
	t.after(() => Promise.all(pools.map((pool) => pool.end())));
	const barriers: Barrier<{ query(sql: string): Promise<unknown> }>[] = [
		Barrier.postgresql(pools[0], { table }),
		Barrier.mysql(pools[1], { table }),
	];
	for (const barrier of barriers) {
		const key = { transType: 'saga', gid: 'a', branchId: '1', op: 'action' };
		await barrier.createTable();
		for (const verdict of ['run', 'duplicate'])
			assert.deepEqual(await barrier.run(key, (db) => db.query(insert(table)).then(() => 1), { storeResult: true }), {
				verdict,
				result: 1,
			});
		assert.equal(await barrier.purge(3_600_000), 0);
	}
});

await test('a participant follows its options, and does not run without the body that a parser took', async (t) => {
	const errors: unknown[] = [];
	const handlers = { action: () => 1, duplicate: () => 2, confirm: () => 3 };
	const plain = participant(Barrier.postgresql(postgresql), handlers, { onError: (error) => errors.push(error) });
	const app = express()
		.post('/plain', plain)
		.post('/strict', participant(Barrier.postgresql(postgresql), handlers, { requireTry: true }))
		.post('/consumed', (request, response) => void readText(request).then(() => plain(request, response)));
	const [url, gid] = [await listen(t, app), randomUUID()];
	const call = async (path: string, op: string) => {
		const response = await fetch(`${url}/${path}?gid=${gid}&branch_id=1&trans_type=tcc&op=${op}`, {
			method: 'POST',
			body: '30',
		});
		return response.ok ? response.json() : response.status;
	};
	assert.deepEqual(
		[await call('consumed', 'action'), await call('plain', 'action'), await call('plain', 'action')],
		[500, 1, 2],
	);
	assert.match(String(errors), /consumed the body.*Fastify/);
	assert.deepEqual(
		[await call('strict', 'confirm'), await call('plain', 'confirm'), await call('plain', 'duplicate')],
		[409, 3, 400],
	);
});

await test('a message gets a delivery that its local transaction computed', async () => {
	const url = `http://127.0.0.1:${env('PORT')}/nowhere`;
	const xid = await treaty.sendOnCommit(Barrier.mysql(mariadb), { name: 'late', check: url }, async (_db, message) => {
		await message.add({ to: url, key: 'k', deliverAfterMs: 3_600_000 });
		return message.xid;
	});
	const state = (await treaty.status(xid)) as { status: string; branches?: unknown[] };
	assert.match(state.status, /Committing/);
	assert.equal(state.branches?.length, 1);
});

// A real server without capture refuses the SET. On MySQL, the hook then names the missing proxy.
for (const [name, open] of Object.entries(styles(env('POSTGRESQL_URL'), env('MYSQL_URL')))) {
	await test(`a failed SET stops its statement: ${name}`, async (t) => {
		const style = await open();
		t.after(() => style.end());
		const id = randomUUID();
		// There are more callers than connections, so a connection that is not released would block them.
		for (const local of ['auto', 'commit'] as const)
			await Promise.all(
				[A, B, undefined].map((xid) =>
					assert.rejects(
						under(xid, () => style.run([insert(id)], local)),
						style.db === 'mysql' ? /is writable, and has no proxy/ : /treaty_xid_once/,
					),
				),
			);
		assert.equal(await isStored(style.db, id), false);
	});
}

for (const pipelined of [false, true]) {
	await test(`callers that share a connection keep their own xids${pipelined ? ', with pipelining' : ''}`, async (t) => {
		const client = hookPg(new pg.Client({ connectionString: env('POSTGRESQL_PROXY_URL'), ...{ pipeline: pipelined } }));
		await client.connect();
		t.after(() => client.end());
		const connection = hookMysql2(
			await mysql.createConnection({ uri: env('MYSQL_PROXY_URL'), ...(pipelined && { pipelining: 8 }) }),
		);
		t.after(() => connection.end());
		const xids = [await treaty.begin('one'), undefined, await treaty.begin('two'), undefined];
		const ids = xids.map(() => randomUUID());
		const write = (id: string) => [
			client.query('INSERT INTO items (id) VALUES ($1)', [id]),
			connection.execute('INSERT INTO items (id) VALUES (?)', [id]),
		];
		await Promise.all(xids.flatMap((xid, i) => under<Promise<unknown>[]>(xid, () => write(ids[i]))));
		await treaty.rollback(xids[0]!, { waitMs: 60_000 });
		await treaty.commit(xids[2]!);
		for (const db of ['postgresql', 'mysql'])
			assert.deepEqual(await Promise.all(ids.map((id) => isStored(db, id))), [false, true, true, true]);
	});
}

for (const [name, hooked] of Object.entries({
	postgresql: async () => {
		const client = hookPg(new pg.Client({ connectionString: env('POSTGRESQL_PROXY_URL') }));
		await client.connect();
		return client;
	},
	mysql: async () => hookMysql2(await mysql.createConnection(env('MYSQL_PROXY_URL'))),
})) {
	await test(`a local transaction keeps the xid of its BEGIN: ${name}`, async (t) => {
		const db: { query(sql: string): Promise<unknown>; end(): Promise<void> } = await hooked();
		t.after(() => db.end());
		const [one, two, id] = [await treaty.begin('one'), await treaty.begin('two'), randomUUID()];
		for (const [atBegin, atWrite] of [
			[one, two],
			[one, undefined],
			[undefined, two],
		]) {
			await under(atBegin, () => db.query('BEGIN'));
			await assert.rejects(
				under(atWrite, () => db.query(insert(id))),
				/local transaction began/,
			);
			await db.query('COMMIT');
		}
		assert.equal(await isStored(name, id), false);
		await outside(() => db.query(insert(id)));
		assert.equal(await isStored(name, id), true);
	});
}

await test("a cursor's callbacks have their caller's xid, and a cursor that is closed early blocks nothing", async (t) => {
	const client = hookPg(new pg.Client({ connectionString: env('POSTGRESQL_PROXY_URL') }));
	await withXid(A, () => client.connect());
	t.after(() => client.end());
	await client.query(new Cursor('SELECT 1')).close();
	const seen = await treaty.transaction('cursor', (xid) => {
		const cursor = client.query(new Cursor('SELECT generate_series(1, 5)'));
		return new Promise((resolve) => {
			cursor.read(2, (error, rows) => {
				const atRead = currentXid();
				cursor.close(() => resolve([error, rows?.length, atRead === xid, currentXid() === xid]));
			});
		});
	});
	assert.deepEqual(seen, [null, 2, true, true]);
});

await test('the hooks refuse what they cannot protect', () => {
	assert.throws(() => hookPg({ query() {}, connect() {} }), TypeError);
	assert.throws(() => hookMysql2(mysql.createPoolCluster() as never), TypeError);
});

await Promise.all([postgresql.end(), mariadb.end()]);
