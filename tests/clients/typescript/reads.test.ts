// Reads that wait, on each path of node-pg and postgres.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once as event } from 'node:events';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import copy from 'pg-copy-streams';
import Cursor from 'pg-cursor';
import QueryStream from 'pg-query-stream';
import postgres from 'postgres';
import postgres3 from 'postgres3';
import { hookPg, hookPostgres, isConflict, outside, Treaty, withXid } from 'treaty';

const url = process.env.POSTGRESQL_DIRECT_URL!;
const treaty = new Treaty();
const pool = hookPg(new pg.Pool({ connectionString: url }));
const client = await pool.connect();
const drivers = { 4: hookPostgres(postgres(url)), 3: hookPostgres(postgres3(url)) as unknown as postgres.Sql };
const READ = 'SELECT n FROM items WHERE id = $1';
const inline = (id: string) => READ.replace('$1', () => pg.escapeLiteral(id));

type Row = { n?: unknown };
type Reader = (id: string, see: (row: Row) => void) => Promise<unknown>;

/** Those with "whole table" in their names have no plan. */
const readers: Record<string, Reader> = {
	parameters: async (id, see) => (await client.query<Row>(READ, [id])).rows.forEach(see),
	'a prepared statement': async (id, see) =>
		(await client.query<Row>({ name: 'read', text: READ, values: [id] })).rows.forEach(see),
	'a locking read': async (id, see) => (await client.query<Row>(`${READ} FOR UPDATE`, [id])).rows.forEach(see),
	'row events': (id, see) => event(client.query(new pg.Query(READ, [id])).on('row', see), 'end'),
	async 'pg-cursor'(id, see) {
		const cursor = client.query(new Cursor<Row>(READ, [id]));
		(await cursor.read(1)).forEach(see);
		await cursor.close();
	},
	'pg-query-stream': (id, see) => client.query(new QueryStream(READ, [id], { batchSize: 1 })).forEach(see),
	async DECLARE(id, see) {
		await client.query('BEGIN');
		try {
			await client.query(`DECLARE c CURSOR FOR ${READ}`, [id]);
			(await client.query<Row>('FETCH c')).rows.forEach(see);
		} finally {
			await client.query('ROLLBACK');
		}
	},
	'several statements, whole table': (id, see) =>
		event(
			client.query(new pg.Query(`SHOW TimeZone; ${inline(id)}`)).on('row', (row: Row) => 'n' in row && see(row)),
			'end',
		),
	'COPY, whole table': (id, see) =>
		client.query(copy.to(`COPY (${inline(id)}) TO STDOUT`)).forEach((n: Buffer) => see({ n })),
};
for (const [version, sql] of Object.entries(drivers)) {
	const read = (id: string) => sql<Row[]>`SELECT ${sql(['n'])} FROM items WHERE ${sql`id IN ${sql([id])}`}`;
	readers[`postgres.js ${version}, helpers`] = async (id, see) => (await read(id)).forEach(see);
	const copied = (id: string) => ({ id: randomUUID(), n: sql`(SELECT n FROM items WHERE id = ${id})` });
	const helper = sql as unknown as (...args: unknown[]) => never; // the driver's types omit fragments
	const inserts = {
		object: (id: string) => sql<Row[]>`INSERT INTO items ${helper(copied(id))} RETURNING n`,
		rows: (id: string) => sql<Row[]>`INSERT INTO items ${helper([copied(id)], 'id', 'n')} RETURNING n`,
		list: (id: string) => sql<Row[]>`INSERT INTO items VALUES ${helper(Object.values(copied(id)))} RETURNING n`,
	};
	for (const [shape, insert] of Object.entries(inserts))
		readers[`postgres.js ${version}, a fragment in a helper's ${shape}`] = async (id, see) =>
			(await insert(id)).forEach(see);
	readers[`postgres.js ${version}, unsafe`] = async (id, see) => sql.unsafe<Row[]>(READ, [id]).forEach(see);
	readers[`postgres.js ${version}, cursor`] = async (id, see) => read(id).cursor(1, (rows) => rows.forEach(see));
	readers[`postgres.js ${version}, COPY, whole table`] = async (id, see) =>
		(await sql.unsafe(`COPY (${inline(id)}) TO STDOUT`).readable()).forEach((n: Buffer) => see({ n }));
}

for (const [name, read] of Object.entries(readers)) {
	await test(`a value that is rolled back is never seen: ${name}`, async () => {
		const [held, free, holder] = [`${randomUUID()}'\\é$$`, randomUUID(), await treaty.begin('holder')];
		await outside(() => pool.query('INSERT INTO items VALUES ($1, 1), ($2, 2)', [held, free]));
		await withXid(holder, () => pool.query('UPDATE items SET n = 0 WHERE id = $1', [held]));
		const seen: number[] = [];
		// After a short wait in the database, an attempt ends, and the next one queues at the coordinator.
		const ended = new Set<string>();
		const run = (id: string) =>
			treaty.retry('reader', () => read(id, ({ n }) => seen.push(Number(n))).finally(() => ended.add(id)));
		const hasPlan = !name.includes('whole table');
		if (hasPlan) await run(free);
		const reading = run(held).finally(() => ended.add(held));
		const waiters =
			"SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type IN ('Lock', 'Timeout')";
		while (!ended.has(held) && !(await pool.query(waiters)).rowCount) await sleep(5);
		// The server logs the text of a statement that fails.
		const { rows: texts } = await pool.query<{ query: string }>('SELECT query FROM pg_stat_activity');
		await Promise.all([treaty.rollback(holder, { waitMs: 60_000 }), reading]);
		assert.deepEqual(seen, hasPlan ? [2, 1] : [1]);
		if (hasPlan) assert.ok(!texts.some(({ query }) => query.includes(held.slice(0, 36))));
	});
}

await test('a probe runs nothing twice, keeps the position of an error, and refuses rows that it cannot hold', () =>
	treaty.transaction('reader', async () => {
		const id = randomUUID();
		await client.query('SET standard_conforming_strings = off');
		await client.query(`SELECT '\\''; INSERT INTO items (id) VALUES ('${id}')`);
		await client.query('RESET standard_conforming_strings');
		assert.equal((await drivers[4].unsafe(READ).describe()).columns.length, 1);
		await assert.rejects(client.query('SELECT missing FROM items'), { code: '42703', position: '8' });
		if (process.env['CAPTURE_NATIVE'] === 'yes') return; // the extension's hook waits before each row
		const custom = new Promise((_resolve, handleError) =>
			client.query({ text: inline(id), submit: () => assert.fail('sent'), handleError }),
		);
		await assert.rejects(custom, { code: '0A000' });
	}));

for (const [version, sql] of Object.entries(drivers)) {
	await test(`an error waits inside savepoint() of postgres.js ${version}`, async () => {
		const [id, holder] = [randomUUID(), await treaty.begin('holder')];
		await withXid(holder, () => pool.query('INSERT INTO items VALUES ($1)', [`${id}-held`]));
		const codes: unknown[] = [];
		const rename = (tx: postgres.TransactionSql, to: string) =>
			tx
				.savepoint((inner) => inner`UPDATE items SET id = ${id + to} WHERE id = ${id}`)
				.catch((error: { code: string }) => codes.push(error.code));
		const work = async (tx: postgres.TransactionSql) => {
			await tx`SET LOCAL treaty.lock_wait = 0`;
			await tx`INSERT INTO items (id) VALUES (${id}), (${`${id}-own`})`;
			for (const to of ['-own', '-held']) await rename(tx, to);
			codes.push((await tx`SELECT FROM items WHERE id = ${id}`).count);
		};
		await assert.rejects(
			treaty.transaction('rival', () => sql.begin(work)),
			isConflict,
		);
		assert.deepEqual(codes, ['23505', '40001', 1]);
		await treaty.rollback(holder, { waitMs: 60_000 });
	});
}

await test('after a timeout in the wait of an error, the local transaction cannot commit', async () => {
	const [id, holder] = [randomUUID(), await treaty.begin('holder')];
	await withXid(holder, () => pool.query('INSERT INTO items VALUES ($1)', [`${id}-held`]));
	await treaty.transaction('rival', async () => {
		await client.query('BEGIN');
		await client.query('INSERT INTO items VALUES ($1)', [id]);
		await client.query('SAVEPOINT one');
		const rename = { text: "UPDATE items SET id = id || '-held' WHERE id = $1", values: [id], query_timeout: 1000 };
		await assert.rejects(client.query(rename), /timeout/);
		await outside(() => treaty.commit(holder));
		await assert.rejects(client.query('COMMIT'), /was interrupted/);
	});
	assert.equal((await outside(() => pool.query(READ, [id]))).rowCount, 0);
});

client.release();
await Promise.all([pool.end(), drivers[3].end(), drivers[4].end()]);
