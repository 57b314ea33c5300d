// Statements without an xid that wait, in the parts of node-pg and postgres.js that the shared cases do not reach.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import Cursor from 'pg-cursor';
import postgres from 'postgres';
import postgres3 from 'postgres3';
import { hookPg, hookPostgres, outside, Treaty, withXid } from 'treaty';

type Run = (text: string, values?: string[]) => PromiseLike<unknown>;

const treaty = new Treaty();
const pool = hookPg(new pg.Pool({ connectionString: process.env.POSTGRESQL_DIRECT_URL }));
after(() => pool.end());
const INCREMENT = 'UPDATE items SET n = n + 1 WHERE id = $1 AND n >= 100 RETURNING n';

/** Each gives the work a function that runs statements outside, on one connection. */
const drivers: Record<string, (url: string, work: (run: Run) => Promise<void>) => Promise<void>> = {
	async 'node-pg'(url, work) {
		const client = hookPg(new pg.Client(url));
		await client.connect();
		await work((text, values) => outside(() => client.query(text, values))).finally(() => client.end());
	},
};
for (const [version, connect] of Object.entries({ 4: postgres, 3: postgres3 as unknown as typeof postgres })) {
	drivers[`postgres.js ${version}`] = async (url, work) => {
		const sql = hookPostgres(connect(url, { max: 1 }));
		const reserved = await sql.reserve();
		try {
			await work((text, values) => outside(() => reserved.unsafe(text, values)));
		} finally {
			reserved.release();
			await sql.end();
		}
	};
}

async function itemsLike(id: string): Promise<number[]> {
	const { rows } = await pool.query<{ n: number }>('SELECT n FROM items WHERE id LIKE $1 ORDER BY id', [`${id}%`]);
	return rows.map(({ n }) => n);
}

/** Increments three times, and then while a holder that rolls back hides the item. Each call must count once. */
async function checkIncrements(increment: (id: string) => PromiseLike<unknown>): Promise<void> {
	const [id, holder] = [randomUUID(), await treaty.begin('holder')];
	await outside(() => pool.query('INSERT INTO items VALUES ($1, 100)', [id]));
	for (let i = 0; i < 3; i++) await increment(id);
	await withXid(holder, () => pool.query('UPDATE items SET n = 0 WHERE id = $1', [id]));
	const [first] = await Promise.allSettled([increment(id), sleep(100).then(() => treaty.rollback(holder))]);
	if (first.status === 'rejected') {
		assert.equal((first.reason as { code: string }).code, '40001');
		await increment(id);
	}
	assert.deepEqual(await itemsLike(id), [104]);
}

for (const [name, withConnection] of Object.entries(drivers)) {
	const [strictUrl, adminUrl] = [process.env.POSTGRESQL_DIRECT_URL!, process.env.POSTGRESQL_ADMIN_URL!];
	for (const [role, url] of Object.entries({ strict: strictUrl, 'not strict': adminUrl })) {
		void test(`${name}, ${role}: an outside write by key counts once`, () =>
			withConnection(url, async (run) => {
				await checkIncrements((id) => run(INCREMENT, [id]));
				await checkIncrements((id) => run(`${INCREMENT}, '; 1'`, [id]));
			}));

		void test(`${name}, ${role}: the wait of an outside error keeps the savepoints`, () =>
			withConnection(url, async (run) => {
				for (const begin of [['BEGIN', 'SAVEPOINT a'], ['BEGIN; SAVEPOINT a']]) {
					const id = randomUUID();
					const insert = (suffix: string) => run('INSERT INTO items VALUES ($1, 1)', [id + suffix]);
					await insert('');
					for (const text of begin) await run(text);
					await insert('undone');
					await assert.rejects(async () => insert(''), { code: '23505' });
					await run('ROLLBACK TO a');
					await insert('kept');
					await run('COMMIT');
					assert.deepEqual(await itemsLike(id), [1, 1]);
				}
			}));
	}

	void test(`${name}: outside code controls its own transactions only with the extension`, () =>
		withConnection(adminUrl, async (run) => {
			const isHooked = (await pool.query('SELECT WHERE treaty_at.is_native()')).rowCount === 1;
			for (const form of ['DO $$BEGIN ?; COMMIT; END$$', 'BEGIN; ?; COMMIT']) {
				const id = randomUUID();
				const running = Promise.resolve(run(form.replace('?', `INSERT INTO items VALUES ('${id}', 1)`)));
				await (isHooked ? running : assert.rejects(running, /controls its own transactions/));
				assert.deepEqual(await itemsLike(id), isHooked ? [1] : []);
			}
		}));
}

void test("an outside cursor's locking read waits for a holder's decision", async () => {
	const [id, holder] = [randomUUID(), await treaty.begin('holder')];
	await withXid(holder, () => pool.query('INSERT INTO items VALUES ($1, 5)', [id]));
	const client = await pool.connect();
	const cursor = outside(() => client.query(new Cursor('SELECT n FROM items WHERE id = $1 FOR UPDATE', [id])));
	const reading = cursor.read(2);
	assert.equal(await Promise.race([reading, sleep(200, 'waits')]), 'waits');
	await treaty.commit(holder);
	assert.deepEqual(await reading, [{ n: 5 }]);
	await cursor.close();
	client.release();
});
