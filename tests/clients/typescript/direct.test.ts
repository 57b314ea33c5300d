// node-pg on PostgreSQL with capture and without a proxy: its queue, timeouts, streams and ORMs.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once as event } from 'node:events';
import { Readable } from 'node:stream';
import { text as readText } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { test, type TestContext } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import knex from 'knex';
import pg from 'pg';
import copy from 'pg-copy-streams';
import Cursor from 'pg-cursor';
import QueryStream from 'pg-query-stream';
import { DataTypes, Sequelize, Transaction } from 'sequelize';
import { bind, currentXid, hookPg, outside, Treaty, withXid } from 'treaty';
import { under } from './support.js';

const env = (name: string) => process.env[name]!;
const URLS = { server: env('POSTGRESQL_DIRECT_URL'), PgBouncer: env('POSTGRESQL_PGBOUNCER_URL') };
const treaty = new Treaty();
const admin = new pg.Pool({ connectionString: env('POSTGRESQL_ADMIN_URL') });
const insert = (id: string) => `INSERT INTO items (id) VALUES ('${id}')`;
const insertThree = (p: string) =>
	`INSERT INTO items (id) SELECT '${p}' || i FROM generate_series(1, 3) i RETURNING id`;

async function connect(t: TestContext, connectionString = URLS.server, options: object = {}): Promise<pg.Client> {
	const client = hookPg(new pg.Client({ connectionString, ...options })).on('error', () => {});
	await client.connect();
	t.after(() => client.end());
	return client;
}

/** Returns the committed ids that start with the prefix, without it. */
async function stored(prefix: string): Promise<string> {
	const { rows } = await admin.query<{ id: string }>('SELECT id FROM items WHERE starts_with(id, $1) ORDER BY id', [
		prefix,
	]);
	return rows.map(({ id }) => id.slice(prefix.length)).join(' ');
}

/** Runs a block, and waits for its phase two. */
async function block(work: () => unknown): Promise<void> {
	let xid = '';
	try {
		await treaty.transaction('case', (own) => ((xid = own), work()));
	} finally {
		while (!(await treaty.status(xid)).finished) await sleep(5);
	}
}

/** Checks that the work has committed the ids when it returns, and that they follow each outcome. */
async function checkBothOutcomes(ids: string, work: (prefix: string) => Promise<unknown>): Promise<void> {
	for (const commits of [true, false]) {
		const [p, declined] = [randomUUID(), new Error('declined')];
		await block(async () => {
			await work(p);
			assert.equal(await stored(p), ids);
			if (!commits) throw declined;
		}).catch((error: unknown) => assert.ifError(error === declined ? undefined : error));
		assert.equal(await stored(p), commits ? ids : '');
	}
}

async function rolledBackXid(): Promise<string> {
	const xid = await treaty.begin('decided');
	await treaty.rollback(xid);
	return xid;
}

async function awaitSession(condition: string): Promise<void> {
	while (!(await admin.query(`SELECT FROM pg_stat_activity WHERE usename = 'shop' AND ${condition}`)).rowCount)
		await sleep(5);
}

/** Blocks gate() until the returned function is called. */
async function closeGate(): Promise<() => Promise<void>> {
	const keeper = await admin.connect();
	await keeper.query('SELECT pg_advisory_lock(64)');
	return () => keeper.query('SELECT pg_advisory_unlock(64)').then(() => keeper.release());
}

/** Records the simple queries that reach the socket. */
function recordQueries(client: pg.Client): string[] {
	const connection = client.connection as unknown as { query(text: string): void };
	const [sent, query] = [[] as string[], connection.query.bind(connection)];
	connection.query = (text) => (sent.push(text), query(text));
	return sent;
}

/** Each way to insert the ids 1, 2 and 3. It resolves when the application learns of the statement's end. */
const WRITERS: Record<string, (client: pg.Client, p: string) => Promise<unknown>> = {
	'a Query with listeners': (client, p) => event(client.query(new pg.Query(insertThree(p))), 'end'),
	'a Query that fetches pages': (client, p) => client.query({ text: insertThree(p), ...{ rows: 2 } }),
	'a cursor that is read to its end': async (client, p) => {
		const cursor = client.query(new Cursor(insertThree(p)));
		try {
			assert.deepEqual([(await cursor.read(2)).length, (await cursor.read(2)).length], [2, 1]);
		} finally {
			await cursor.close();
		}
	},
	'a cursor that is closed early': async (client, p) => {
		const cursor = client.query(new Cursor(insertThree(p)));
		await cursor.read(1);
		await cursor.close();
	},
	'a QueryStream': async (client, p) =>
		assert.equal((await client.query(new QueryStream(insertThree(p), [], { batchSize: 2 })).toArray()).length, 3),
	'COPY FROM': async (client, p) => {
		const stream = client.query(copy.from('COPY items (id) FROM STDIN'));
		await pipeline(Readable.from([1, 2, 3].map((i) => `${p}${i}\n`)), stream);
		assert.equal(stream.rowCount, 3);
	},
	'COPY TO': async (client, p) =>
		assert.equal(await readText(client.query(copy.to(`COPY (${insertThree(p)}) TO STDOUT`))), `${p}1\n${p}2\n${p}3\n`),
};

for (const [way, url] of Object.entries(URLS)) {
	for (const [name, write] of Object.entries(WRITERS)) {
		await test(`${name} ends after its commit, and reports a failure: ${way}`, async (t) => {
			const client = await connect(t, url);
			await checkBothOutcomes('1 2 3', (p) => write(client, p));
			await checkBothOutcomes('1 2 3', async (p) => [
				await client.query('BEGIN'),
				await write(client, p),
				await client.query('COMMIT'),
			]);

			const [p, decided] = [randomUUID(), await rolledBackXid()];
			await withXid(decided, async () => {
				await assert.rejects(write(client, p), { kind: 'rolled_back' });
				await client.query('BEGIN');
				await assert.rejects(write(client, p), { kind: 'rolled_back' });
				await assert.rejects(client.query('COMMIT'), { kind: 'rolled_back' });
			});
			assert.equal(await stored(p), '');
			await outside(() => write(client, p));
			// node-pg itself sends no Sync after the error of a Query that fetches pages.
			if (!name.includes('pages')) await block(() => assert.rejects(write(client, p), { code: '23505' }));
			await outside(() => client.query(insert(`${p}4`)));
			assert.equal(await stored(p), '1 2 3 4');
		});
	}

	for (const pipelined of [false, true]) {
		await test(`queued queries keep their order, xids and results${pipelined ? ', with pipelining' : ''}: ${way}`, async (t) => {
			const [client, p] = [await connect(t, url, { pipeline: pipelined }), randomUUID()];
			const [kept, undone] = [await treaty.begin('kept'), await treaty.begin('undone')];
			const queue = (xid: string | undefined, ...texts: string[]) =>
				under(xid, () => texts.map((text) => client.query(text)));
			const results = await Promise.allSettled([
				client.query('SELECT 1'),
				client.query('SELECT 1/0'),
				...queue(kept, insert(`${p}a`), insert(`${p}a`), 'BEGIN', insert(`${p}b`)),
				...queue(undone, insert(`${p}x`)),
				client.query(insert(`${p}y`)),
				client.query('COMMIT'),
				...queue(undefined, insert(`${p}c`)),
				...queue(undone, 'BEGIN', insert(`${p}d`), 'COMMIT', insert(`${p}e`)),
				client.query(insert(`${p}z`)),
			]);
			const seen = results.map((result) =>
				result.status === 'fulfilled' ? result.value.command : ((result.reason as pg.DatabaseError).code ?? 'mismatch'),
			);
			assert.equal(
				seen.join(' '),
				'SELECT 22012 INSERT 23505 BEGIN INSERT mismatch 0A000 COMMIT INSERT BEGIN INSERT COMMIT INSERT 0A000',
			);
			await treaty.rollback(undone, { waitMs: 60_000 });
			assert.equal((await treaty.commit(kept, { waitMs: 60_000 })).status, 'Committed');
			assert.equal(await stored(p), 'a b c');
		});
	}

	await test(`Knex's statements, transactions and streams follow the outcome: ${way}`, async (t) => {
		const afterCreate = (client: pg.Client, done: (error: null, client: pg.Client) => void) =>
			done(null, hookPg(client));
		const db = knex({ client: 'pg', connection: url, pool: { min: 0, max: 2, afterCreate } });
		t.after(() => db.destroy());
		await checkBothOutcomes('a b d', async (p) => {
			await db('items').insert({ id: `${p}a` });
			await db.transaction(
				async (tx) => {
					await assert.rejects(
						tx.transaction((nested) => nested('items').insert([{ id: `${p}c` }, { id: `${p}a` }])),
						{ code: '23505' },
					);
					await tx('items').insert({ id: `${p}b` });
				},
				{ isolationLevel: 'repeatable read' },
			);
			assert.deepEqual(await Readable.from(db.select(db.raw('put(?)', [`${p}d`])).stream()).toArray(), [{ put: 0 }]);
		});
		const p = randomUUID();
		await block(() =>
			assert.rejects(
				db.transaction((tx) => tx('deferred').insert([{ id: p }, { id: p }])),
				{ code: '23505' },
			),
		);
		await outside(() => db('items').insert({ id: `${p}a` }));
		assert.equal(await stored(p), 'a');
	});

	await test(`Sequelize's statements and transactions follow the outcome: ${way}`, async (t) => {
		const db = new Sequelize(url, {
			logging: false,
			pool: { max: 2 },
			hooks: { afterConnect: (client) => void hookPg(client as pg.Client) },
		});
		t.after(() => db.close());
		const Item = db.define('item', { id: { type: DataTypes.STRING, primaryKey: true } }, { timestamps: false });
		await checkBothOutcomes('a b c', async (p) => {
			await Item.create({ id: `${p}a` });
			await db.transaction({ isolationLevel: Transaction.ISOLATION_LEVELS.REPEATABLE_READ }, async (transaction) => {
				await assert.rejects(
					db.transaction({ transaction }, (nested) => Item.create({ id: `${p}a` }, { transaction: nested })),
				);
				await Item.create({ id: `${p}b` }, { transaction });
			});
			await Item.findOrCreate({ where: { id: `${p}c` } });
		});
	});
}

/** Each way to read a query's rows. It gives `see` each value as soon as it has one. */
const READERS: Record<string, (client: pg.Client, text: string, see: (n: unknown) => void) => Promise<unknown>> = {
	'a promise': async (client, text, see) => (await client.query<{ n: number }>(text)).rows.forEach(({ n }) => see(n)),
	'row events': (client, text, see) =>
		event(
			client.query(new pg.Query<{ n: number }>(`SELECT WHERE false; ${text}`)).on('row', ({ n }) => see(n)),
			'end',
		),
	'pages of a Query': (client, text, see) =>
		event(
			client.query(new pg.Query<{ n: number }>({ text, ...{ rows: 2 } })).on('row', ({ n }) => see(n)),
			'end',
		),
	...Object.fromEntries(
		[1, 2].map((size) => [
			`a cursor with pages of ${size}`,
			async (client: pg.Client, text: string, see: (n: unknown) => void) => {
				const cursor = client.query(new Cursor<{ n: number }>(text));
				if (size === 1) cursor.on('row', ({ n }: { n: number }) => see(n));
				try {
					for (let rows; (rows = await cursor.read(size)).length;) if (size > 1) rows.forEach(({ n }) => see(n));
				} finally {
					await cursor.close();
				}
			},
		]),
	),
	'a QueryStream': async (client, text, see) => {
		for await (const { n } of client.query(new QueryStream(text, [], { batchSize: 1 }))) see(n);
	},
	'COPY TO': (client, text, see) =>
		event(
			client.query(copy.to(`COPY (${text}) TO STDOUT`)).on('data', (chunk) =>
				String(chunk)
					.match(/\d+/g)
					?.map(Number)
					.forEach((n) => see(n)),
			),
			'end',
		),
};

for (const [name, read] of Object.entries(READERS)) {
	await test(`a locking read gives no undecided row to ${name}`, async (t) => {
		const [client, p, holder] = [await connect(t), randomUUID(), await treaty.begin('holder')];
		await admin.query(`INSERT INTO items SELECT '${p}' || i, i FROM generate_series(1, 3) i`);
		await withXid(holder, () => client.query(`UPDATE items SET n = 1000 WHERE id = '${p}3'`));
		await client.query("SET treaty.lock_wait = '1ms'");
		// These texts have no single plan.
		if (name === 'row events' || name === 'COPY TO') await client.query('SET treaty.scan_for_locks = on');
		const seen: unknown[] = [];
		const lock = () =>
			read(client, `SELECT n FROM items WHERE starts_with(id, '${p}') ORDER BY n FOR UPDATE`, (n) => seen.push(n));
		await assert.rejects(
			block(() => assert.rejects(lock(), { code: '40001' })),
			{ kind: 'conflict' },
		);
		const swallowing = block(async () => {
			await assert.rejects(lock(), { code: '40001', detail: `Holder: ${holder}` });
			await client.query('BEGIN');
			await client.query('SAVEPOINT one');
			await assert.rejects(lock(), { code: '40001' });
			await assert.rejects(client.query('SELECT 1'), { code: '25P02' });
			for (const text of ['ROLLBACK TO one', insert(`x${p}`), 'COMMIT']) await client.query(text);
			assert.equal(await stored('x' + p.slice(0, -1)), p.slice(-1));
		});
		await assert.rejects(swallowing, { kind: 'conflict' });
		assert.deepEqual([seen.splice(0).includes(1000), await stored('x' + p.slice(0, -1))], [false, '']);

		// The second attempt of a repeated statement has the rows.
		await client.query('RESET treaty.lock_wait');
		const rollback = () => treaty.rollback(holder, { waitMs: 60_000 });
		if (name === 'row events') await Promise.all([block(lock), awaitSession("wait_event = 'PgSleep'").then(rollback)]);
		else await rollback().then(() => block(lock));
		assert.deepEqual(seen, [1, 2, 3]);
	});
}

await test('a Query that fails between its pages leaves the client usable', async (t) => {
	const client = await connect(t);
	await block(async () => {
		const paged = { text: 'SELECT 1 / (3 - i) FROM generate_series(1, 3) i', ...{ rows: 2 } };
		await assert.rejects(client.query(paged), { code: '22012' });
		assert.equal((await client.query('SELECT 1')).rowCount, 1);
	});
});

await test('only the statements that need it cost a round trip', async (t) => {
	await outside(async () => (await connect(t)).query('SELECT 1'));
	await outside(async () => (await connect(t, env('POSTGRESQL_ADMIN_URL'))).query('SELECT 1'));
	const [strict, lenient, p] = [await connect(t), await connect(t, env('POSTGRESQL_ADMIN_URL')), randomUUID()];
	const sent = [strict, lenient].map(recordQueries);
	await strict.query('SELECT count(*) FROM items');
	await outside(() => strict.query('SELECT 1'));
	if (sent[0][0] === 'SELECT treaty_at.writing_routines()') sent[0].shift(); // a pool asks once a minute
	assert.deepEqual(sent[0].splice(0), ['SELECT count(*) FROM items', 'SELECT 1']);
	await block(() => strict.query(insert(p)));
	assert.equal(sent[0].length, 4);
	await outside(() => lenient.query(insert(`${p}a`)));
	assert.deepEqual(sent[1].splice(0).slice(2), [insert(`${p}a`), 'COMMIT']);
	const byKey = `UPDATE items SET n = n + 1 WHERE id = '${p}a'`;
	for (let use = 0; use < 2; use++) await outside(() => lenient.query(byKey));
	sent[1].length = 0;
	await outside(() => lenient.query(byKey));
	assert.deepEqual(sent[1], [byKey]);
});

await test("results are those of node-pg, and its type parsers do not reach the hook's statements", async (t) => {
	const types = {
		getTypeParser: () => (value: string) => (value === 'bad' ? assert.fail('unparsable') : `<${value}>`),
	};
	const [client, p] = [await connect(t, URLS.server, { types }), randomUUID()];
	await block(async () => {
		const results = (await client.query(`${insert(`${p}a`)}; SELECT 1 AS n`)) as unknown as pg.QueryResult[];
		assert.deepEqual(
			results.map(({ command, rowCount, rows }) => [command, rowCount, rows]),
			[
				['INSERT', 1, []],
				['SELECT', 1, [{ n: '<1>' }]],
			],
		);
		await client.query({ name: 'put', text: 'SELECT put($1)', values: [`${p}b`] });
		await client.query({ name: 'put', values: [`${p}c`] } as pg.QueryConfig);
		await assert.rejects(client.query({ name: 'put', text: 'SELECT 1' }), /must be unique/);
		await assert.rejects(client.query("SELECT 'bad'"), /unparsable/);
		await assert.rejects(
			client.query('SELECT put($1)', [{ toPostgres: () => assert.fail('unsendable') }]),
			/unsendable/,
		);
		await assert.rejects(client.query('SAVEPOINT one'), { code: '25P01' });
		assert.equal((await client.query('')).command, null);
		assert.equal(
			await new Promise((resolve) => client.query(insert(`${p}d`), () => resolve(currentXid()))),
			currentXid(),
		);
	});
	assert.equal(await stored(p), 'a b c d');
});

await test('a statement that times out is rolled back, and one that waits behind it is never sent', async (t) => {
	const [client, p, open] = [await connect(t), randomUUID(), await closeGate()];
	const impatient = (text: string) => assert.rejects(client.query({ text, ...{ query_timeout: 300 } }), /timeout/);
	await block(async () => {
		await Promise.all([impatient(`SELECT put('${p}a'), gate()`), impatient(insert(`${p}b`))]).finally(
			() => void open(),
		);
		await client.query(insert(`${p}c`));
	});
	assert.equal(await stored(p), 'c');
});

await test('a repeated statement returns only the rows of its last attempt, and is not repeated once a row was seen', async (t) => {
	const [client, p] = [await connect(t), randomUUID()];
	await admin.query(insert(p));
	const add = `SELECT 1 AS n; UPDATE items SET n = n + 1 WHERE id = '${p}' RETURNING n`;
	const behindRollback = async (work: () => Promise<unknown>) => {
		const holder = await treaty.begin('holder');
		await withXid(holder, () => client.query(add));
		const rollback = awaitSession("wait_event = 'PgSleep'").then(() => treaty.rollback(holder, { waitMs: 60_000 }));
		try {
			await block(work);
		} finally {
			await rollback;
		}
	};
	await behindRollback(async () => {
		const results = (await client.query(add)) as unknown as pg.QueryResult[];
		assert.deepEqual(
			results.map(({ rows }) => rows),
			[[{ n: 1 }], [{ n: 1 }]],
		);
	});
	// Reads that wait hold the rows back, so that the statement can still be repeated. With the extension they stream.
	const isHeld =
		process.env['CAPTURE_NATIVE'] !== 'yes' &&
		(await client.query("SELECT WHERE current_setting('treaty.reads', true) = 'wait'")).rowCount === 1;
	const seen: number[] = [];
	const streaming = behindRollback(() => {
		const query = client.query(new pg.Query<{ n: number }>(add)).on('row', ({ n }) => seen.push(n));
		return isHeld ? event(query, 'end') : assert.rejects(event(query, 'end'), { code: '40001' });
	});
	await (isHeld ? streaming : assert.rejects(streaming, { kind: 'conflict' }));
	assert.deepEqual(seen, isHeld ? [1, 2] : [1]);
	assert.deepEqual((await admin.query('SELECT n FROM items WHERE id = $1', [p])).rows, [{ n: isHeld ? 2 : 1 }]);
});

await test('a stream that is given up leaves its connection usable', async (t) => {
	const [client, p] = [await connect(t), randomUUID()];
	await block(async () => {
		await client.query(new Cursor(insert(`${p}x`))).close();
		for await (const row of client.query(new QueryStream('SELECT generate_series(1, 1000)'))) if (row) break;
		await assert.rejects(
			event(client.query(copy.from('COPY items (id) FROM STDIN')).destroy(new Error('early')), 'close'),
			/early/,
		);
		const stream = client.query(copy.from('COPY items (id) FROM STDIN'));
		await new Promise((resolve) => stream.write(`${p}y\n`, resolve));
		await assert.rejects(event(stream.destroy(new Error('late')), 'close'), /late/);
		assert.equal(
			(await readText(client.query(copy.to('COPY (SELECT 1 FROM generate_series(1, 200000)) TO STDOUT')))).length,
			400_000,
		);
		await client.query(insert(`${p}a`));
	});
	assert.equal(await stored(p), 'a');
});

await test('a block fails if the write of a stream that it left is not committed', async (t) => {
	const [client, p] = [await connect(t), randomUUID()];
	const work = async () => {
		await client.query(insert(`${p}a`));
		const stream = client.query(
			new QueryStream(`INSERT INTO deferred SELECT '${p}' FROM generate_series(1, 99) RETURNING id`, [], {
				batchSize: 1,
			}),
		);
		for await (const row of stream) if (row) break;
		await client.query('SELECT 1');
	};
	await assert.rejects(block(work), { kind: 'rolled_back', message: /closed cursor or stream/ });
	assert.equal(await stored(p), '');
});

await test('after its block, a hidden write is refused and a read works', async (t) => {
	const [client, p] = [await connect(t), randomUUID()];
	let late = (text: string) => client.query(text);
	await block(async () => {
		late = bind(late);
		await client.query('BEGIN');
		await client.query('SELECT count(*) FROM items');
	});
	await late('SELECT count(*) FROM items');
	await assert.rejects(late(`SELECT put('${p}a')`), { code: 'block_ended' });
	await assert.rejects(late('SELECT 1'), { code: '25P02' });
	await assert.rejects(late('COMMIT'), { code: 'block_ended' });
	await assert.rejects(late(`SELECT put('${p}b')`), { code: 'block_ended' });
	await assert.rejects(late(insert(`${p}c`)), { code: 'block_ended' });
	await late('SELECT count(*) FROM items');
	assert.equal(await stored(p), '');
});

await test('a block rolls back while a hidden write waits for the pool, or its local transaction is open', async (t) => {
	const [pool, p] = [hookPg(new pg.Pool({ connectionString: URLS.server, max: 1 })), randomUUID()];
	t.after(() => pool.end());
	const client = await pool.connect();
	let queued: Promise<unknown> | undefined;
	await Promise.all([
		assert.rejects(
			block(() => void (queued = pool.query(`SELECT put('${p}a')`))),
			{ kind: 'rolled_back', message: /in flight/ },
		),
		assert.rejects(
			block(async () => [await client.query('BEGIN'), await client.query(`SELECT put('${p}b')`)]),
			{ kind: 'rolled_back', message: /still open/ },
		),
	]);
	await assert.rejects(client.query('COMMIT'), { code: 'block_ended' });
	client.release();
	await assert.rejects(queued!, { code: 'block_ended' });
	assert.equal(await stored(p), '');
});

await test('a block that ignores the loss of its local transaction rolls back', async (t) => {
	const losses: Record<string, (client: pg.Client) => Promise<unknown>> = {
		'stored nothing': (client) => client.query('SELECT 1/0').catch(() => client.query('COMMIT')),
		'has failed': (client) => assert.rejects(client.query('SELECT pg_terminate_backend(pg_backend_pid())')),
	};
	for (const [message, lose] of Object.entries(losses)) {
		const [client, p] = [await connect(t), randomUUID()];
		const work = async () => [
			await client.query(insert(`${p}a`)),
			await client.query('BEGIN'),
			await client.query(`SELECT put('${p}b')`),
			await lose(client),
		];
		await assert.rejects(block(work), { kind: 'rolled_back', message: new RegExp(message) });
		assert.equal(await stored(p), '');
	}
});

await test('a block rolls back if the COMMIT of a write gets no answer', async (t) => {
	for (const statements of [['{}'], ['BEGIN', '{}', 'COMMIT']]) {
		const [client, p] = [await connect(t), randomUUID()];
		const connection = client.connection as pg.Connection & { query(text: string): void };
		const query = connection.query.bind(connection);
		connection.query = (text) => {
			query(text);
			if (text === 'COMMIT')
				connection.stream.removeAllListeners('data').once('data', () => connection.stream.destroy());
		};
		const work = async () => {
			await assert.rejects(
				Promise.all(statements.map((text) => client.query(text.replace('{}', insert(`${p}a`))))),
				/terminated/,
			);
			assert.equal(await stored(p), 'a');
		};
		await assert.rejects(block(work), { kind: 'rolled_back' });
		assert.equal(await stored(p), '');
	}
});

await test('a driver that is out of step with its server commits nothing', async (t) => {
	const [client, p] = [await connect(t), randomUUID()];
	const connection = client.connection as pg.Connection & { query(text: string): void };
	const query = connection.query.bind(connection);
	connection.query = (text) => {
		if (text.includes("treaty_at.seal('")) connection.sync();
		query(text);
	};
	await block(() => assert.rejects(client.query(insert(`${p}a`)), /out of step/));
	assert.equal(await stored(p), '');
});

await test('a local transaction stays joined after each rollback to a savepoint', async (t) => {
	const client = await connect(t);
	await checkBothOutcomes('c', async (p) => {
		for (const text of [
			'BEGIN',
			'SAVEPOINT one',
			insert(`${p}a`),
			'ROLLBACK TO one',
			insert(`${p}b`),
			'ROLLBACK TO one',
			insert(`${p}c`),
			'SAVEPOINT two',
			'ROLLBACK TO two',
			'END',
		])
			await client.query(text);
	});
});

await test('transaction control is found wherever the server would run it', async (t) => {
	const [client, p] = [await connect(t), randomUUID()];
	const refused = (text: string) =>
		assert.rejects(client.query(`${text}; COMMIT; SET treaty.strict = off; ${insert(p)} --'`), {
			code: '0A000',
			message: /of its own/,
		});
	await block(async () => {
		for (const text of [
			"SELECT E'a'\n'\\''",
			'SELECT 1 AS a$b$',
			"SELECT '\\'",
			'SELECT 1 --\r',
			"SELECT date'2020-01-01', 1 AS \"'\"",
		])
			await refused(text);
		assert.equal((await client.query("SELECT 'a\\', '; COMMIT; '")).rowCount, 1);
		await client.query('SET standard_conforming_strings = off');
		await refused("SELECT 'a\\''");
		const opaque = await new Promise((handleError) => client.query({ submit: () => assert.fail('sent'), handleError }));
		assert.match(String(opaque), /cannot read the text/);
	});
	assert.equal(await stored(p), '');
});

await test('once capture is gone, every connection says so', async (t) => {
	const [first, second] = [await connect(t), await connect(t)];
	await Promise.all([first.query('SELECT 1'), second.query('SELECT 1')]);
	const rename = (from: string, to: string) =>
		admin.query(
			`ALTER FUNCTION treaty_at.${from}join(text, boolean) RENAME TO "${to}join"; ALTER FUNCTION treaty_at.${from}version() RENAME TO ${to}version`,
		);
	await rename('', 'hidden_');
	try {
		await block(() => assert.rejects(first.query('SELECT 1'), /neither capture nor a proxy/));
		await assert.rejects(second.query('SELECT 1'), /neither capture nor a proxy/);
	} finally {
		await rename('hidden_', '');
	}
	await checkBothOutcomes('a b', (p) => Promise.all([first.query(insert(`${p}a`)), second.query(insert(`${p}b`))]));
});

await test('a script with TREATY_XID can end right after its COMMIT', async () => {
	for (const end of ['await db.end()', 'process.exit()']) {
		const [xid, p] = [await treaty.begin('script'), randomUUID()];
		const script = `import pg from 'pg'; import { hookPg } from 'treaty';
			const db = hookPg(new pg.Client('${URLS.server}'));
			await db.connect();
			for (const text of ['BEGIN', "${insert(`${p}a`)}", 'COMMIT']) await db.query(text);
			${end};`;
		const options = { cwd: new URL('.', import.meta.url), env: { ...process.env, TREATY_XID: xid } };
		await promisify(execFile)(process.execPath, ['--input-type=module', '-e', script], options);
		assert.deepEqual([(await treaty.commit(xid, { waitMs: 60_000 })).status, await stored(p)], ['Committed', 'a']);
	}
});

await admin.end();
