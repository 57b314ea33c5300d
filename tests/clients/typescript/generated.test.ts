// Enumerates saga results, late steps, and responses behind the middleware.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import http from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { inspect } from 'node:util';
import { runInNewContext } from 'node:vm';
import mysql from 'mysql2/promise';
import pg from 'pg';
import { Barrier, defineSaga, RefusedError, type SagaRun, xidMiddleware } from 'treaty';

const DEPTH = process.env.LONG ? 3 : 1;
const pool = new pg.Pool({ connectionString: process.env.POSTGRESQL_URL });
const barrier = Barrier.postgresql(pool);
const server = http.createServer().listen(0, '127.0.0.1');
await once(server, 'listening');
await barrier.createTable();

async function post(listener: http.RequestListener, query = '', body = {}) {
	server.once('request', listener);
	const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/?${query}`;
	const response = await fetch(url, {
		method: 'POST',
		headers: { 'tx-xid': 'orders:1:5' },
		body: JSON.stringify(body),
	});
	return { status: response.status, text: await response.text() };
}

/** Runs one pass through a saga's function. */
async function pass(code: (run: SagaRun<unknown>) => Promise<unknown>, gid: string, op: string, body: object) {
	const errors: unknown[] = [];
	const handler = defineSaga({ name: 's' }, code).handler(barrier, { onError: (error) => errors.push(error) });
	const query = `trans_type=saga&gid=${gid}&branch_id=1&op=${op}`;
	return { errors, ...(await post(handler, query, { saga: 's', version: 1, input: {}, journal: [], ...body })) };
}

/** Returns what the function and the undo receive for a step's result, or nothing if the step fails. */
async function replays(value: unknown): Promise<unknown[]> {
	const [gid, seen, step] = [randomUUID(), [] as unknown[], { kind: 'undoable', name: 'a' }];
	const code = async (run: SagaRun<unknown>) =>
		seen.push(await run.step('a', () => value, { undo: (_, { result }) => seen.push(result) }));
	if ((await pass(code, gid, 'action', { step })).status === 200) await pass(code, gid, 'compensate', { step });
	else assert.equal((await pool.query('SELECT FROM barrier WHERE gid = $1', [gid])).rowCount, 0);
	return seen;
}

function nested(value: unknown, depth = DEPTH): unknown[] {
	return [value, ...(depth ? [[value], { key: value }].flatMap((outer) => nested(outer, depth - 1)) : [])];
}

await test('any plain result is replayed equal', async () => {
	for (const leaf of [
		null,
		false,
		'',
		[],
		{},
		0.1,
		1e300,
		2 ** 53 - 1,
		2n ** 53n + 1n,
		-(2n ** 70n),
		'ä😀\0\udc80\\"9007199254740993',
	])
		for (const value of nested(leaf)) assert.deepEqual(await replays(value), [value, value]);
});

await test('any result that JSON cannot hold is rejected', async () => {
	class Ticket {
		#id = 7;
		get id() {
			return this.#id;
		}
	}
	const leaves = [
		...[NaN, -Infinity, new Map([[1, 2]]), new Set([1]), new Ticket(), [Promise.resolve(7)], [7].values()],
		...[
			/a/,
			new Error('a'),
			new ArrayBuffer(1),
			new Uint8Array(1),
			new URLSearchParams('a=1'),
			runInNewContext('new Set([1])') as unknown,
		],
	];
	const accepted = [];
	for (const value of leaves.flatMap((leaf) => nested(leaf)))
		if ((await replays(value)).length) accepted.push(inspect(value));
	assert.deepEqual(accepted, []);
});

await test("a step can return a driver's result, or a value with a JSON form", async () => {
	const values = [
		undefined,
		new Date(),
		Buffer.alloc(0),
		Object.create(null) as unknown,
		runInNewContext('({})') as unknown,
	];
	const mariadb = mysql.createPool(process.env.MYSQL_URL!);
	for (const sql of ['SELECT 1, now()', "DELETE FROM items WHERE id = ''"])
		values.push(await pool.query(sql), await mariadb.query(sql), await mariadb.execute(sql));
	values.push(await pool.query("SELECT interval '0'"));
	await mariadb.end();
	for (const value of values) assert.equal((await replays(value)).length, 2, inspect(value));
});

await test('a repeated name is a warning once, and goes on', async (t) => {
	const warnings: Error[] = [];
	const listener = (warning: Error) => warnings.push(warning);
	process.on('warning', listener);
	t.after(() => process.off('warning', listener));
	const code = async (run: SagaRun<unknown>) => {
		for (;;) await run.step('item', () => 1);
	};
	for (const length of [0, 1, 2]) {
		const { status } = await pass(code, 'a', 'action', {
			journal: Array.from({ length }, () => ({ kind: 'step', name: 'item', result: 1 })),
		});
		assert.deepEqual(
			[status, warnings.splice(0).filter(({ message }) => message.includes('"item" repeats')).length],
			[200, Number(length === 1)],
		);
	}
});

await test('any late step is reported if the run succeeded without it', async () => {
	const steps: ((run: SagaRun<unknown>) => unknown)[] = [
		(run) => run.step('late', () => 1),
		(run) => run.sleep('late', 0),
		(run) => run.wait('late', { timeoutMs: 0 }),
	];
	for (const journal of [[], [{ kind: 'sleep', name: 'first' }]]) {
		for (const ending of [undefined, new RefusedError('No'), new Error()]) {
			const runs: SagaRun<unknown>[] = [];
			const code = async (run: SagaRun<unknown>) => {
				runs.push(run);
				await run.sleep('first', 0);
				if (ending) throw ending;
			};
			const { errors, text } = await pass(code, 'a', 'action', { journal });
			for (const step of steps) step(runs[0]);
			assert.equal(
				errors.filter((error) => String(error).includes('never runs')).length,
				journal.length && !ending ? steps.length : 0,
				text,
			);
		}
	}
});

await test('any response is as without the middleware', async () => {
	const acts: Record<string, (response: http.ServerResponse) => unknown> = {
		pause: () => setImmediate(),
		status: (response) => (response.statusCode = 409),
		head: (response) => response.headersSent || response.writeHead(201),
		flush: (response) => response.flushHeaders(),
		body: (response) => response.write('text'),
		timeout: (response) => response.headersSent || response.writeHead(504).end('late'),
	};
	const sequences = (length: number): string[][] =>
		length ? sequences(length - 1).flatMap((names) => Object.keys(acts).map((name) => [...names, name])) : [[]];
	for (const names of sequences(DEPTH + 1)) {
		const handle = async (response: http.ServerResponse) => {
			for (const name of names) if (!response.writableEnded) await acts[name](response);
			response.end();
		};
		const held = await post((request, response) => xidMiddleware()(request, response, () => void handle(response)));
		assert.deepEqual([names, held], [names, await post((_, response) => void handle(response))]);
	}
});

server.close();
server.closeAllConnections();
await pool.end();
