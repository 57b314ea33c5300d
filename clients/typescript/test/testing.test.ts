// The test mode, as an application's unit tests use it.
import assert from 'node:assert/strict';
import { EventEmitter } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test, type TestContext } from 'node:test';
import {
	ConflictError,
	hookMysql2,
	hookPg,
	hookPostgres,
	Once,
	RolledBackError,
	Treaty,
	xidFetch,
	xidMiddleware,
} from '../src/index.js';
import { withoutCoordinator } from '../src/testing/index.js';

const treaty = new Treaty();

function start(t: TestContext) {
	const recorder = withoutCoordinator();
	t.after(recorder.stop);
	return recorder;
}

void test('only a commit sends, and a conflict is not retried', async (t) => {
	const { blocks, messages } = start(t);
	const order = { topic: 'orders', data: { order_id: 7 }, deliverAfterMs: 5 };
	await treaty.transaction('pay', () => treaty.transaction('nested', () => treaty.send(order)));
	const conflict = async () => {
		await treaty.send({ topic: 'lost' });
		throw new ConflictError('held', {});
	};
	await assert.rejects(treaty.retry('held', conflict), ConflictError);
	for (let i = 0; i < 2; i++) await treaty.publish('news', [{ to: 'msg:mail' }], { idempotencyKey: 'k' });
	await treaty.commit(blocks[0]!.xid);
	await assert.rejects(treaty.commit(blocks[1]!.xid), RolledBackError);
	assert.deepEqual(
		blocks.map(({ name, outcome }) => `${name} ${outcome}`),
		['pay committed', 'held rolled back'],
	);
	assert.deepEqual(messages, [order, { to: 'msg:mail' }]);
});

void test('statements pass unchanged only in the mode', async (t) => {
	const sent: string[] = [];
	class Connection {
		static createQuery = ({ sql }: { sql: string }) =>
			Object.assign(new EventEmitter(), { sql, start: undefined, onResult: undefined });
		addCommand = ({ sql }: { sql: string }) => sent.push(sql);
		query = (sql: string) => this.addCommand(Connection.createQuery({ sql }));
		execute = this.query;
	}
	const db = hookMysql2(new Connection());
	const { stop } = start(t);
	db.query('BEGIN');
	await treaty.transaction('pay', () => Promise.resolve(db.query('UPDATE t')));
	stop();
	db.query('SELECT 1');
	// This server never answers, so the check for a replica stays queued.
	assert.match(sent.splice(3, 1)[0]!, /^SET @treaty_replica/);
	assert.deepEqual(sent, ['BEGIN', 'UPDATE t', "SET treaty_xid_once = '' /* unbound */", 'SELECT 1']);
});

void test('a mocked call needs no receipt', async (t) => {
	start(t);
	t.mock.method(globalThis, 'fetch', (...args: Parameters<typeof fetch>) =>
		Promise.resolve(new Response(new Request(...args).headers.get('TX-XID'))),
	);
	const call = async () =>
		(await xidFetch(['http://stock.invalid'])('http://stock.invalid/take', { method: 'POST' })).text();
	await treaty.transaction('pay', async (xid) => assert.equal(await call(), xid));
	assert.equal(await call(), '');
});

void test('the rest is refused', async (t) => {
	start(t);
	await assert.rejects(treaty.startSaga({ machine: 'trip' }), { code: 'test_mode', message: /treaty dev/ });
	await assert.rejects(treaty.commit('tc:1:5'), /no block with that xid/);
	assert.throws(withoutCoordinator, /already on/);
});

void test('a mock may be a plain object', async (t) => {
	const pool = { query: t.mock.fn(), connect() {}, execute() {} };
	const sql = Object.assign(t.mock.fn(), { unsafe: null, reserve: null, begin: null });
	assert.deepEqual([hookPg(pool), hookMysql2(pool), hookPostgres(sql)], [pool, pool, sql]);
	const handMade = { query() {}, connect() {} };
	assert.throws(() => hookPg(handMade), /takes a Pool/);
	start(t);
	assert.equal(hookPg(handMade), handMade);
	for (const response of [{ ok: true }, { ok: false, status: 402, headers: new Headers() }, undefined]) {
		const call = xidFetch(['http://stock.invalid'], () => Promise.resolve(response as Response));
		for (const [url, method] of Object.entries({ 'http://stock.invalid': 'POST', 'http://other.invalid': 'GET' }))
			assert.equal(await treaty.transaction('pay', () => call(url, { method })), response);
	}
});

void test('Once needs no database', async (t) => {
	start(t);
	const once = Once.postgresql({ query: () => assert.fail() });
	await once.createTable();
	let runs = 0;
	const server = createServer((request, response) =>
		xidMiddleware()(request, response, () => once.middleware()(request, response, () => response.end(`${++runs}`))),
	);
	await EventEmitter.once(server.listen(0, '127.0.0.1'), 'listening');
	t.after(() => server.close().closeAllConnections());
	const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
	const post = async (key: string, query = '') =>
		(await xidFetch([url])(url + query, { method: 'POST', headers: { 'Idempotency-Key': key } })).text();
	for (const expected of ['112', '334'])
		await treaty.transaction('pay', async () => {
			assert.equal((await post('a')) + (await post('a')) + (await post('b')), expected);
			assert.match(await post('a', '?other'), /KeyReused/);
		});
});
