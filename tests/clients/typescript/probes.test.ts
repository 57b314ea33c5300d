// Compiled probes, on node-pg and postgres.js. A holder has deleted the first of two rows, whose values are close.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { test } from 'node:test';
import pg from 'pg';
import Cursor from 'pg-cursor';
import postgres from 'postgres';
import postgres3 from 'postgres3';
import { hookPg, hookPostgres, outside, Treaty, withXid } from 'treaty';

process.env.TZ = 'Asia/Kolkata'; // node-pg sends local times, and postgres.js UTC
const url = process.env.POSTGRESQL_DIRECT_URL!;
const treaty = new Treaty();
const admin = new pg.Pool({ connectionString: process.env.POSTGRESQL_ADMIN_URL, max: 1 });
const client = hookPg(new pg.Client(url));
await client.connect();
// This serializer must apply to the application's values, and not to the hook's.
const types = { shout: { to: 25, from: [], serialize: (text: string) => text.toUpperCase(), parse: String } };
const notices: unknown[] = [];
const onnotice = ({ code }: postgres.Notice) => void notices.push(code);
const pools = [postgres, postgres3 as unknown as typeof postgres].map((open) =>
	hookPostgres(open(url, { types, onnotice })),
);
const [sql4, sql3] = await Promise.all(pools.map((pool) => pool.reserve()));

type Send = (text: string, values?: unknown[]) => Promise<Record<string, unknown>[]>;
const drivers: Record<string, Send> = {
	'node-pg': async (text, values) => (await client.query<Record<string, unknown>>(text, values)).rows,
	'postgres.js 4': async (text, values = []) => await sql4.unsafe(text, values as never[]),
	'postgres.js 3': async (text, values = []) => await sql3.unsafe(text, values as never[]),
};

const COLUMNS: [type: string, held: unknown, free: unknown][] = [
	['int', 1, 2],
	['bigint', 2n ** 53n + 1n, 2n ** 53n],
	['numeric', 1.5, '2.00'],
	['real', 0.1, 0.2],
	['text', `it's "é\\,{`, 'NULL'],
	['uuid', randomUUID(), randomUUID()],
	['boolean', true, false],
	['timestamptz', new Date(1e12 + 1), new Date(1e12)],
	['timestamp', new Date(1e12 + 1), new Date(1e12)],
	['date', '2020-01-02', '2020-01-01'],
	['bytea', Buffer.from([0, 92]), Buffer.from([0])],
];
const PASSES = { result: 1, compiled: true };
const WAITS = { result: '40001', compiled: true };

/** Runs DDL, and the agent's round after which probes are compiled again. */
async function migrate(ddl: string): Promise<void> {
	await admin.query(ddl);
	await admin.query('SELECT pg_advisory_xact_lock(treaty_at.listing_lock(), 0), treaty_at.list_uncovered()');
}

async function inTransaction<T>(work: () => Promise<T>): Promise<T> {
	const xid = await treaty.begin('probes', { timeoutMs: 600_000 });
	try {
		return await withXid(xid, work);
	} finally {
		await treaty.rollback(xid, { waitMs: 60_000 });
	}
}

/** Returns the last use's row count or SQLSTATE, and whether the session has run a compiled probe or passed its gate. */
async function outcome(send: Send, read: () => PromiseLike<unknown[]>, uses = 1, setting = '') {
	const runs = "SELECT sum(generic_plans) AS n FROM pg_prepared_statements WHERE name ~ '^treaty_at_probe'";
	const count = async () => (await outside(() => send(runs)))[0].n;
	const before = await count();
	const gated =
		"SELECT FROM pg_stat_activity WHERE state = 'idle in transaction' AND datname = current_database()" +
		" AND query ~ 'treaty_q|treaty_at[.](was_shut|after_gate|open_write)'";
	let hasPassedGate = false;
	const result = await inTransaction(async () => {
		await send('BEGIN');
		try {
			await send(`SET LOCAL treaty.lock_wait = 0; ${setting}`);
			for (let use = 1; use < uses; use++) await read();
			const { length } = await read();
			hasPassedGate = (await admin.query(gated)).rowCount === 1;
			return length;
		} catch (error) {
			return (error as { code?: string }).code ?? error;
		} finally {
			await send('ROLLBACK');
		}
	});
	return { result, compiled: hasPassedGate || (await count()) !== before };
}

async function onlyRivalWaits<T>(send: Send, read: (value: T) => PromiseLike<unknown[]>, held: T, free: T) {
	assert.deepEqual(await outcome(send, () => read(free), 3), PASSES);
	assert.deepEqual(await outcome(send, () => read(held)), WAITS);
}

for (const [name, send] of Object.entries(drivers)) {
	await migrate(`SET ROLE shop; CREATE TYPE mood AS ENUM ('held', 'free');
		CREATE TABLE typed (${COLUMNS.map(([type]) => `a_${type} ${type}`).join()}, mood mood, PRIMARY KEY (a_int));
		CREATE VIEW typed_view AS SELECT a_int AS n FROM typed; RESET ROLE`);
	const insert = `INSERT INTO typed VALUES (${[...COLUMNS, 'mood'].map((_, i) => `$${i + 1}`).join()})`;
	await outside(async () => {
		await send(insert, [...COLUMNS.map(([, held]) => held), 'held']);
		await send(insert, [...COLUMNS.map(([, , free]) => free), 'free']);
	});
	const besideHolder = (work: () => Promise<unknown>) =>
		inTransaction(() => send('DELETE FROM typed WHERE a_int = 1').then(work));
	const reader = (text: string) => (value: unknown) => send(text, [value]);

	await besideHolder(async () => {
		for (const [i, [type, held, free]] of COLUMNS.entries()) {
			// A probe follows a plain SELECT, and precedes one that computes.
			const read = reader(`SELECT a_int ${i % 2 ? '+ 1' : ''} FROM typed WHERE a_${type} = $1`);
			await test(`${name}: only a rival waits, by ${type}`, () => onlyRivalWaits(send, read, held, free));
		}
		await test(`${name}: only a rival waits, by a list and a NULL`, () => {
			const text = 'UPDATE typed SET a_real = $1 WHERE a_text = ANY ($2) RETURNING 1';
			return onlyRivalWaits(send, (item) => send(text, [null, ['', null, item]]), COLUMNS[4][1], 'NULL');
		});
		await test(`${name}: only a rival waits, with helpers and cursors, and gets no row`, async () => {
			const [sql, text] = [name.endsWith('3') ? sql3 : sql4, 'SELECT 1 FROM typed WHERE a_int = $1'];
			const tagged = (id: number) => sql`SELECT ${sql(['mood'])} FROM typed WHERE ${sql`a_int IN ${sql([id, 9])}`}`;
			const fetch = async (id: number) => {
				if (name === 'node-pg') return client.query(new Cursor<unknown>(text, [id])).read(9);
				const rows: unknown[] = [];
				await tagged(id).cursor(1, (page) => void rows.push(...page));
				return rows;
			};
			await onlyRivalWaits(send, fetch, 1, 2);
			const [seen, count] = [[] as unknown[], 'SELECT count(*) FROM typed WHERE a_int = $1'];
			const stream = async (id: number) => {
				const see = (row: object) => void seen.push(Object.values(row)[0]);
				if (name !== 'node-pg') await sql.unsafe(count, [id]).forEach(see);
				else await once(client.query(new pg.Query<object>(count, [id])).on('row', see), 'end');
				return [id];
			};
			await onlyRivalWaits(send, stream, 1, 2);
			assert.deepEqual(seen, ['1', '1', '1']);
		});
		await test(`${name}: a doubtful value, and treaty.compiled_probes = off, take the plan`, async () => {
			const read = reader('SELECT 2 FROM typed WHERE a_int = $1');
			const planned = async (free: unknown, held: unknown, setting?: string) => {
				assert.deepEqual(await outcome(send, () => read(free), 3, setting), { ...PASSES, compiled: false });
				assert.deepEqual(await outcome(send, () => read(held), 1, setting), { ...WAITS, compiled: false });
			};
			await planned('2'.padEnd(17_000), '1'.padEnd(17_000));
			if (name === 'node-pg') {
				await planned({ toPostgres: () => 2 }, { toPostgres: () => 1 });
				await planned(Buffer.from([0, 0, 0, 2]), Buffer.from([0, 0, 0, 1]));
			}
			await onlyRivalWaits(send, read, 1, 2);
			await planned(2, 1, 'SET LOCAL treaty.compiled_probes = off');
			assert.equal(
				(await outcome(send, () => send('SELECT a_int + 1 FROM typed WHERE a_bigint = $1', [1.5]))).result,
				'22P02',
			);
		});
	});

	await test(`${name}: a type may change or be renamed between two uses`, async () => {
		const [byMood, byNumber] = [
			reader('SELECT 1 FROM typed WHERE mood = $1'),
			reader('SELECT -n FROM typed_view WHERE n = $1'),
		];
		assert.deepEqual(await outcome(send, () => byMood('free'), 3), PASSES);
		assert.deepEqual(await outcome(send, () => byNumber(2), 3), PASSES);
		await migrate(`SET ROLE shop; ALTER TYPE mood RENAME TO temper; DROP VIEW typed_view;
			CREATE VIEW typed_view AS SELECT a_numeric AS n FROM typed; RESET ROLE`);
		await besideHolder(async () => {
			assert.equal((await outcome(send, () => byMood('free'))).result, 1);
			assert.equal((await outcome(send, () => byNumber(1.5))).result, '40001');
		});
	});
	if (name !== 'node-pg') {
		const sql = name.endsWith('3') ? sql3 : sql4;
		await test(`${name}: after DDL a gated write sends no notice, and a changed result fails only once`, async () => {
			await migrate(`SET ROLE shop; CREATE TABLE widened (id int PRIMARY KEY, n int); RESET ROLE;
				INSERT INTO widened VALUES (1, 7)`);
			const read = () => sql`SELECT n FROM widened WHERE id = ${1}`;
			const write = () => sql`UPDATE widened SET n = n + 1 WHERE id = ${1} RETURNING id`;
			for (const use of [read, write]) assert.deepEqual(await outcome(send, use, 4), PASSES);
			notices.length = 0;
			await migrate('ALTER TABLE widened ALTER n TYPE bigint');
			assert.equal((await outcome(send, write)).result, 1);
			assert.deepEqual(notices, []);
			await outcome(send, read); // fails, as it does without Treaty
			for (let use = 0; use < 4; use++) assert.equal((await outcome(send, read)).result, 1);
			await admin.query('DROP TABLE widened');
		});
	}
	await admin.query('DROP TABLE typed CASCADE; DROP TYPE IF EXISTS mood, temper');
}

for (const sql of [sql3, sql4]) sql.release();
await Promise.all([admin.end(), client.end(), ...pools.map((pool) => pool.end({ timeout: 0 }))]);
