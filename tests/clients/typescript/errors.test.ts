// The errors that end a block, in production and in the test mode.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import mysql from 'mysql2/promise';
import pg from 'pg';
import postgres from 'postgres';
import postgres3 from 'postgres3';
import { ConflictError, hookMysql2, hookPg, hookPostgres, Treaty } from 'treaty';
import { withoutCoordinator } from 'treaty/testing';

const env = (name: string) => process.env[name]!;
const treaty = new Treaty();
const insert = () => `INSERT INTO items (id) VALUES ('${randomUUID()}')`;

await test("a driver's conflict becomes a cause, but the application's error passes", async () => {
	const cause = Object.assign(new pg.DatabaseError('held', 0, 'error'), { severity: 'ERROR', code: '40001' });
	const own = Object.assign(new Error('sold out', { cause }), { code: '40001' });
	const failWith = (error: Error) => treaty.transaction('fails', () => Promise.reject(error));
	await assert.rejects(failWith(cause), (error) => error instanceof ConflictError && error.cause === cause);
	await assert.rejects(failWith(own), (error) => error === own);
	const joined = () => assert.rejects(failWith(cause), (error) => error === cause);
	await assert.rejects(treaty.transaction('outer', joined), { name: 'RolledBackError' });
});

await test('a body above the limit is rejected with that limit', async () => {
	const deliveries = [{ to: 'msg:reports', data: 'x'.repeat(16 << 20) }];
	// A failed write and the response would race.
	for (let i = 0; i < 10; i++)
		await assert.rejects(treaty.publish('export', deliveries), { kind: 'rejected', message: /at most 1048576 bytes/ });
	// The coordinator reads a large body within the limit.
	await assert.rejects(treaty.begin('x'.repeat(512 << 10)), { kind: 'rejected', message: /name/ });
});

interface Connection {
	query(sql: string): PromiseLike<unknown>;
	end(): Promise<unknown>;
}

async function reserve(connect: typeof postgres): Promise<Connection> {
	const sql = hookPostgres(connect(env('POSTGRESQL_URL'), { onnotice() {} }));
	const reserved = await sql.reserve();
	return { query: (text) => reserved.unsafe(text), end: () => (reserved.release(), sql.end()) };
}

const OPENERS: Record<string, () => Promise<Connection>> = {
	async pg() {
		const client = hookPg(new pg.Client({ connectionString: env('POSTGRESQL_URL') }));
		await client.connect();
		return client;
	},
	mysql2: async () => hookMysql2(await mysql.createConnection(env('MYSQL_URL'))),
	'postgres.js 4': () => reserve(postgres),
	'postgres.js 3': () => reserve(postgres3 as unknown as typeof postgres),
};
const STILL_OPEN = { name: 'RolledBackError', message: /still open/ };

await test("the test mode fails only a block's own open transaction", { concurrency: true }, async (t) => {
	t.after(withoutCoordinator().stop);
	const checks = Object.entries(OPENERS).map(([name, open]) =>
		t.test(name, async (own) => {
			const db = await open();
			own.after(() => db.end());
			const block = async (statements: string[]) => {
				try {
					await treaty.transaction(name, async () => {
						for (const statement of statements) await db.query(statement);
					});
				} finally {
					await db.query('ROLLBACK');
				}
			};
			await db.query('BEGIN');
			await block(['SAVEPOINT fixture', insert()]);
			await block(['BEGIN', insert(), 'COMMIT']);
			await block(['BEGIN', 'SELECT 1']);
			await assert.rejects(block(['BEGIN', insert()]), STILL_OPEN);
		}),
	);
	const unawaited = t.test("postgres.js's begin()", async () => {
		const sql = hookPostgres(postgres(env('POSTGRESQL_URL')));
		await treaty.transaction('awaited', () => sql.begin((tx) => tx.unsafe(insert())));
		let finish = () => {};
		const leaveOpen = (hasWritten: () => void) =>
			void sql.begin(async (tx) => {
				await tx.unsafe(insert());
				await new Promise<void>((resolve) => ((finish = resolve), hasWritten()));
			});
		await assert.rejects(
			treaty.transaction('unawaited', () => new Promise<void>(leaveOpen)).finally(() => finish()),
			STILL_OPEN,
		);
		await sql.end();
	});
	await Promise.all([...checks, unawaited]);
});
