// postgres.js 4 (in the long form also 3), through the proxy and under capture: the calls that the shared cases do not make.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { Readable } from 'node:stream';
import { text as readText } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import postgres from 'postgres';
import postgres3 from 'postgres3';
import { currentXid, hookPostgres, outside, Treaty, withXid } from 'treaty';
import { under } from './support.js';

type Sql = postgres.Sql;
const env = (name: string) => process.env[name]!;
const treaty = new Treaty();
const folder = mkdtempSync(`${tmpdir()}/treaty-postgres-`);
const ids = (p: string) => [1, 2, 3].map((i) => p + i);
const three = (sql: postgres.ISql, p: string) =>
	sql`INSERT INTO items ${sql(ids(p).map((id) => ({ id })))} RETURNING id`;

/** Each way to insert the ids 1, 2 and 3. It resolves when the application learns of the end. */
const WRITERS: Record<string, (sql: Sql, p: string) => Promise<unknown>> = {
	'a template': async (sql, p) => assert.deepEqual((await three(sql, p).values()).flat(), ids(p)),
	'a fragment': (sql, p) => sql`${three(sql, p)}`,
	'statements at once': (sql, p) =>
		Promise.all(ids(p).map((id) => sql.unsafe('INSERT INTO items (id) VALUES ($1)', [id]))),
	'begin() with an array': (sql, p) =>
		sql.begin('isolation level read committed', (tx) => ids(p).map((id) => tx`INSERT INTO items (id) VALUES (${id})`)),
	savepoints: (sql, p) =>
		sql.begin(async (tx) => {
			await assert.rejects(
				tx.savepoint(async (inner) => [await three(inner, `${p}x`), await inner`SELECT 1 / 0`]),
				{ code: '22012' },
			);
			await tx.savepoint('kept', (inner) => three(inner, p));
		}),
	'a file': (sql, p) => {
		writeFileSync(`${folder}/insert.sql`, 'INSERT INTO items (id) VALUES ($1), ($2), ($3)');
		return sql.file(`${folder}/insert.sql`, ids(p));
	},
	'forEach()': async (sql, p) => {
		const xids: unknown[] = [];
		await three(sql, p).forEach(() => xids.push(currentXid()));
		assert.deepEqual(xids, Array(3).fill(currentXid()));
	},
	'a cursor': async (sql, p) => {
		const pages: number[] = [];
		for await (const rows of three(sql, p).cursor(2)) pages.push(rows.length);
		assert.deepEqual(pages, [2, 1]);
	},
	'a batch': (sql, p) => sql.batch(ids(p).map((id) => sql`INSERT INTO items (id) VALUES (${id})`)),
	'COPY FROM': async (sql, p) =>
		pipeline(Readable.from(ids(p).map((id) => `${id}\n`)), await sql`COPY items (id) FROM STDIN`.writable()),
	'COPY TO': async (sql, p) => {
		const copy = sql.unsafe(
			`COPY (INSERT INTO items (id) SELECT '${p}' || i FROM generate_series(1, 3) i RETURNING id) TO STDOUT`,
		);
		assert.equal(await readText(await copy.readable()), `${ids(p).join('\n')}\n`);
	},
};

/** Each way to read a query's rows. It gives `see` each value as soon as it has one. */
const READERS: Record<string, (sql: postgres.ISql, text: string, see: (n: unknown) => void) => Promise<unknown>> = {
	'forEach()': (sql, text, see) => sql.unsafe(text).forEach(({ n }) => see(n)),
	'a cursor with a callback': (sql, text, see) => sql.unsafe(text).cursor(2, (rows) => rows.forEach(({ n }) => see(n))),
	'a cursor that ends early': async (sql, text, see) => {
		for await (const [{ n }] of sql.unsafe(text).cursor()) if ((see(n), n === 3)) break;
	},
	'COPY TO': async (sql, text, see) => {
		for await (const chunk of await sql.unsafe(`COPY (${text}) TO STDOUT`).readable())
			String(chunk)
				.match(/\d+/g)
				?.forEach((n) => see(Number(n)));
	},
};

for (const [version, connect] of [
	[4, postgres],
	[3, postgres3 as unknown as typeof postgres],
] as const) {
	if (version === 3 && !env('LONG')) continue;
	for (const [way, url, adminUrl] of [
		['proxy', 'POSTGRESQL_PROXY_URL', 'POSTGRESQL_URL'],
		['capture', 'POSTGRESQL_DIRECT_URL', 'POSTGRESQL_ADMIN_URL'],
	]) {
		// A COPY has no plan, so capture must scan for the rows that it has locked.
		const connection: Record<string, string> = way === 'capture' ? { 'treaty.scan_for_locks': 'on' } : {};
		const sql = hookPostgres(connect(env(url), { max: 2, onnotice() {}, connection }));
		const admin = new pg.Pool({ connectionString: env(adminUrl) });
		const check = (name: string, work: (p: string) => Promise<void>) =>
			test(`postgres.js ${version}, ${way}: ${name}`, { timeout: 60_000 }, () => work(randomUUID()));
		const stored = async (p: string) =>
			(await admin.query<{ id: string }>('SELECT id FROM items WHERE starts_with(id, $1) ORDER BY id', [p])).rows.map(
				({ id }) => id,
			);

		/** Checks that the work has stored the ids when it returns, and that a rollback removes them. */
		const checkUndone = async (p: string, work: () => PromiseLike<unknown>) => {
			const xid = await treaty.begin('postgres');
			await withXid(xid, work);
			assert.deepEqual(await stored(p), ids(p));
			await treaty.rollback(xid, { waitMs: 60_000 });
			assert.deepEqual(await stored(p), []);
		};

		for (const [name, write] of Object.entries(WRITERS)) {
			// The parser refuses COPY, and version 3 has no batches.
			if ((way === 'proxy' && name.startsWith('COPY')) || (version === 3 && name === 'a batch')) continue;
			await check(`a rollback undoes ${name}`, (p) => checkUndone(p, () => write(sql, p)));
			await check(`a decided transaction refuses ${name}`, async (p) => {
				const xid = await treaty.begin('decided');
				await treaty.rollback(xid);
				await assert.rejects(withXid(xid, async () => await write(sql, p)));
				assert.deepEqual(await stored(p), []);
			});
			await check(`outside() stores ${name}`, async (p) => {
				await outside(() => write(sql, p));
				assert.deepEqual(await stored(p), ids(p));
			});
		}

		for (const [name, read] of way === 'capture' ? Object.entries(READERS) : []) {
			await check(`a locking read gives no undecided row to ${name}`, async (p) => {
				const [holder, seen] = [await treaty.begin('holder'), [] as unknown[]];
				const lock = (db: postgres.ISql) =>
					read(db, `SELECT n FROM items WHERE starts_with(id, '${p}') ORDER BY n FOR UPDATE`, (n) => seen.push(n));
				await admin.query(`INSERT INTO items SELECT '${p}' || i, i FROM generate_series(1, 3) i`);
				await withXid(holder, () => sql`UPDATE items SET n = 1000 WHERE id = ${`${p}3`}`);
				const swallow = () =>
					sql.begin(async (tx) => {
						await tx`SET LOCAL treaty.lock_wait = '1ms'`;
						await assert.rejects(tx.savepoint(lock), { code: '40001' });
					});
				await assert.rejects(treaty.transaction('impatient', swallow), { kind: 'conflict' });
				const rollback = async () => {
					while (!(await admin.query("SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'")).rowCount)
						await sleep(5);
					await treaty.rollback(holder, { waitMs: 60_000 });
				};
				await Promise.all([treaty.transaction('repeated', () => lock(sql)), rollback()]);
				assert.deepEqual(seen, [1, 2, 3]);
			});
		}

		await check('callers that share two connections keep their own transactions', async (p) => {
			const xids = await Promise.all(
				Array.from({ length: 12 }, (_, i) => (i % 3 ? treaty.begin('shared') : Promise.resolve(undefined))),
			);
			await Promise.all(
				xids.map((xid, i) =>
					under(xid, () => (i % 2 ? three(sql, `${p}${i}-`) : sql.begin((tx) => three(tx, `${p}${i}-`)))),
				),
			);
			for (const [i, xid] of xids.entries()) {
				assert.equal((await stored(`${p}${i}-`)).length, 3);
				if (xid) await treaty.rollback(xid, { waitMs: 60_000 });
				assert.equal((await stored(`${p}${i}-`)).length, xid ? 0 : 3);
			}
		});

		await check('a statement with a stale plan stays in its transaction', async (p) => {
			const table = `t${p.slice(0, 8)}`;
			await admin.query(`CREATE TABLE ${table} (id text PRIMARY KEY); GRANT ALL ON ${table} TO PUBLIC`);
			const write = (id: string) => sql`INSERT INTO ${sql(table)} (id) VALUES (${id}) RETURNING *`;
			await outside(() => Promise.all([write('a'), write('b')]));
			await admin.query(`ALTER TABLE ${table} ADD COLUMN n int`);
			const xid = await treaty.begin('stale');
			assert.deepEqual({ ...(await withXid(xid, () => write('c')))[0] }, { id: 'c', n: null });
			await treaty.rollback(xid, { waitMs: 60_000 });
			assert.equal((await admin.query(`DELETE FROM ${table}`)).rowCount, 2);
		});

		await check('no open transaction reaches the next caller', async (p) => {
			await assert.rejects(sql`BEGIN`, { code: 'UNSAFE_TRANSACTION' });
			await assert.rejects(sql.unsafe('COMMIT; BEGIN; SAVEPOINT a'), { code: 'UNSAFE_TRANSACTION' });
			await outside(async () => {
				const reserved = await sql.reserve();
				await reserved`BEGIN`;
				await three(reserved, `${p}x`);
				reserved.release();
				await assert.rejects(reserved`COMMIT`, { code: 'UNSAFE_TRANSACTION' });
			});
			await checkUndone(p, () => WRITERS['statements at once'](sql, p));
		});

		await check('a statement whose xid differs from that of its BEGIN fails, and so does a caught error', async (p) => {
			await treaty.transaction('mismatch', () =>
				assert.rejects(
					sql.begin((tx) => outside(() => three(tx, p))),
					/local transaction began/,
				),
			);
			const ignoring = (tx: postgres.TransactionSql) => three(tx, p).then(() => three(tx, p).catch(() => undefined));
			await assert.rejects(
				treaty.transaction('caught', () => sql.begin(ignoring)),
				{ code: '23505' },
			);
			assert.deepEqual(await stored(p), []);
		});

		await check('the pool survives a cancel, a bad value and a lost connection', async (p) => {
			const sleeping = outside(() => sql.unsafe(`SELECT pg_sleep(30) -- ${p}`).execute());
			const sessions = `FROM pg_stat_activity WHERE query LIKE '%${p}' AND wait_event = 'PgSleep'`;
			while (!(await admin.query(`SELECT ${sessions}`)).rowCount) await sleep(5);
			void sleeping.cancel();
			await assert.rejects(sleeping, { code: '57014' });
			await assert.rejects(
				treaty.transaction('undefined', () => sql`SELECT ${undefined as never}`),
				{ code: 'UNDEFINED_VALUE' },
			);
			const lose = async (tx: postgres.TransactionSql) => {
				await three(tx, p);
				await admin.query('SELECT pg_terminate_backend($1, 10000)', [
					(await tx`SELECT pg_backend_pid() AS pid`)[0].pid,
				]);
			};
			await assert.rejects(treaty.transaction('lost', () => sql.begin(lose)));
			await checkUndone(p, () => WRITERS['statements at once'](sql, p));
		});

		await Promise.all([sql.end(), admin.end()]);
	}
}

for (const url of ['POSTGRESQL_PROXY_URL', 'POSTGRESQL_DIRECT_URL']) {
	const uses: Record<string, (sql: Sql) => PromiseLike<unknown>> = {
		'a query': (sql) => sql`SELECT 1`,
		'a query with a parameter': (sql) => sql`SELECT ${1}::int`,
		'a query that fails': (sql) => assert.rejects(sql`SELECT 1 / 0`, { code: '22012' }),
		'begin()': (sql) => sql.begin((tx) => tx`SELECT 1`),
		'close()': (sql) => sql`SELECT 1`.then(() => (sql as unknown as { close(): Promise<void> }).close()),
		'reserve()': async (sql) => (await sql.reserve()).release(),
	};
	for (const [name, use] of Object.entries(uses))
		await test(`postgres.js 3, ${url}: end() returns right after ${name}`, { timeout: 30_000 }, async () => {
			const sql = hookPostgres((postgres3 as unknown as typeof postgres)(env(url)));
			await use(sql);
			await sql.end();
		});
	await test(`postgres.js 3, ${url}: end() lets a running query finish`, { timeout: 30_000 }, async () => {
		const sql = hookPostgres((postgres3 as unknown as typeof postgres)(env(url)));
		await sql`SELECT 1`;
		const [[row]] = await Promise.all([sql`SELECT ${7}::int AS n, pg_sleep(0.05)`.execute(), sql.end()]);
		assert.equal(row.n, 7);
	});
	await test(
		`postgres.js 3, ${url}: end() keeps its timeout, and takes no more queries`,
		{ timeout: 30_000 },
		async () => {
			const sql = hookPostgres((postgres3 as unknown as typeof postgres)(env(url)));
			await sql.reserve();
			await Promise.all([sql.end({ timeout: 0.05 }), assert.rejects(sql`SELECT 1`, { code: 'CONNECTION_ENDED' })]);
		},
	);
}
rmSync(folder, { recursive: true });
