// Errors that wait, in the cursors, streams and COPY of node-pg and postgres.js.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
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
await client.query("SET treaty.lock_wait = '1ms'");
const options = { max: 1, connection: { 'treaty.lock_wait': '1ms' } };
const drivers = {
	4: hookPostgres(postgres(url, options)),
	3: hookPostgres(postgres3(url, options)) as unknown as postgres.Sql,
};
const INSERT = 'INSERT INTO renames VALUES ($1) RETURNING id';
const COPY_IN = 'COPY renames FROM STDIN';
const copyOut = (id: string) => `COPY (${INSERT.replace('$1', `'${id}'`)}) TO STDOUT`;

/** The server reports the first row's error while further rows arrive. */
function* manyRows(id: string): Generator<string> {
	yield `${id}\n`;
	for (let i = 0; i < 50; i++) yield Array.from({ length: 500 }, () => `${randomUUID()}\n`).join('');
}

/** Each gives another item that id. */
const writers: Record<string, (id: string) => Promise<unknown>> = {
	'pg-cursor': (id) => client.query(new Cursor(INSERT, [id])).read(1),
	'pg-query-stream': (id) => client.query(new QueryStream(INSERT, [id])).toArray(),
	'a query with rows': (id) => client.query({ text: INSERT, values: [id], rows: 1 } as pg.QueryConfig),
	'COPY TO': (id) => client.query(copy.to(copyOut(id))).toArray(),
	'COPY FROM': (id) => pipeline(Readable.from([`${id}\n`]), client.query(copy.from(COPY_IN))),
	'a long COPY FROM': (id) => pipeline(Readable.from(manyRows(id)), client.query(copy.from(COPY_IN))),
};
for (const [name, write] of Object.entries(writers)) {
	writers[`${name} in a savepoint`] = async (id) => {
		await client.query('BEGIN');
		await client.query('SAVEPOINT one');
		try {
			await write(id);
		} finally {
			await client.query('ROLLBACK TO one');
			await client.query('COMMIT');
		}
	};
}
for (const [version, sql] of Object.entries(drivers)) {
	const add = (name: string, write: (id: string) => Promise<unknown>) =>
		(writers[`postgres.js ${version}, ${name}`] = write);
	add('cursor', (id) => sql.unsafe(INSERT, [id]).cursor(1, () => undefined));
	add('forEach', (id) => sql.unsafe(INSERT, [id]).forEach(() => undefined));
	add('COPY TO', async (id) => (await sql.unsafe(copyOut(id)).readable()).toArray());
	add('COPY FROM', async (id) => pipeline(Readable.from([`${id}\n`]), await sql.unsafe(COPY_IN).writable()));
	add('a long COPY FROM', async (id) => pipeline(Readable.from(manyRows(id)), await sql.unsafe(COPY_IN).writable()));
}

/** Inserts an item whose n is 0 in a new transaction, and outside it an item to rename. */
async function holdItem(): Promise<{ id: string; holder: string }> {
	const [id, holder] = [randomUUID(), await treaty.begin('holder')];
	await outside(() => pool.query('INSERT INTO items VALUES ($1)', [`${id}-old`]));
	await withXid(holder, () => pool.query('INSERT INTO items VALUES ($1)', [id]));
	return { id, holder };
}

async function checkErrorWaits(code: string, write: (id: string) => Promise<unknown>): Promise<void> {
	const { id, holder } = await holdItem();
	const run = () => treaty.transaction('rival', () => write(id));
	try {
		await assert.rejects(run(), isConflict);
	} finally {
		await treaty.commit(holder, { waitMs: 60_000 });
	}
	await assert.rejects(run(), { code });
}

for (const [name, write] of Object.entries(writers))
	await test(`a duplicate counts only once it is decided: ${name}`, () => checkErrorWaits('23505', write));

for (const [version, sql] of Object.entries(drivers)) {
	await test(`capture learns of a table that a helper of postgres.js ${version} names`, () =>
		checkErrorWaits(
			'22012',
			(id) => sql`INSERT INTO ${sql('items')} AS i VALUES (${id}) ON CONFLICT (id) DO UPDATE SET n = 10 / i.n`,
		));
}

await test("a lone surrogate in the text does not spoil the error's report", () =>
	checkErrorWaits('23505', (id) => client.query(`${INSERT} -- \ud800`, [id])));

await test("a cursor's error waits on a later page, and the cursor can be closed meanwhile", async () => {
	const { id, holder } = await holdItem();
	const patient = await pool.connect();
	await patient.query("SET treaty.lock_wait = '1min'");
	const text = "SELECT CASE WHEN i = 2 THEN rename_item($1 || '-old', $1) END FROM generate_series(1, 2) i";
	const rival = treaty.transaction('rival', async () => {
		await patient.query('BEGIN');
		const cursor = patient.query(new Cursor(text, [id]));
		await cursor.read(1);
		const results = [cursor.read(1).catch((error: unknown) => error)];
		const waiters = "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND query ~ 'after_error'";
		while (!(await outside(() => pool.query(waiters))).rowCount) await sleep(5);
		results.push(cursor.close().catch((error: unknown) => error));
		await outside(() => treaty.rollback(holder, { waitMs: 60_000 }));
		assert.deepEqual((await Promise.all(results)).map(isConflict), [true, true]);
		await patient.query('ROLLBACK');
	});
	await assert.rejects(rival, isConflict);
	assert.deepEqual((await patient.query('SELECT 1 AS one')).rows, [{ one: 1 }]);
	patient.release(true);
});

await test('the error of a custom submittable is refused if it cannot wait', async () => {
	type Protocol = Record<'parse' | 'bind' | 'execute' | 'flush' | 'sync', (message?: object) => void>;
	const { id, holder } = await holdItem();
	const text = `INSERT INTO renames VALUES ('${id}')`;
	const write = () =>
		new Promise((_resolve, reject) => {
			const submit = (connection: Protocol) => {
				connection.parse({ text });
				connection.bind({});
				connection.execute({});
				connection.flush();
			};
			const handleError = (error: Error, connection: Protocol) => (connection.sync(), reject(error));
			client.query({ text, submit, handleError } as unknown as pg.Submittable);
		});
	await assert.rejects(treaty.transaction('rival', write), { code: '0A000', message: /use a query, pg-cursor/ });
	await treaty.rollback(holder, { waitMs: 60_000 });
	assert.deepEqual((await client.query('SELECT 1 AS one')).rows, [{ one: 1 }]);
});

client.release();
await Promise.all([pool.end(), drivers[3].end(), drivers[4].end()]);
