// The route handlers in next/, after `next build`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import pg from 'pg';
import { Barrier, withXid, xidFetch, xidHeaders } from 'treaty';
import { admin, finished, newItem, stored, treaty } from './support.mjs';

const origin = `http://127.0.0.1:${process.env.PORT}`;
const post = (path, body, headers) =>
	fetch(origin + path, { method: 'POST', redirect: 'manual', body: JSON.stringify(body), headers: { 'Idempotency-Key': 'k', ...xidHeaders(), ...headers } });
const effects = async (xid) => (await finished(xid), (await admin.query('SELECT op FROM effects WHERE gid = $1 ORDER BY op', [xid])).rows.map(({ op }) => op));
const barrier = Barrier.postgresql(new pg.Pool({ connectionString: process.env.POSTGRESQL_URL, allowExitOnIdle: true }));
await barrier.createTable();

await test('a public route ignores an xid, and its block commits unless the callee throws', async () => {
	for (const then of [undefined, 'throw', 'redirect']) {
		const id = await newItem();
		assert.equal((await post('/buy', { id, then }, { TX_XID: 'a:1:1' })).status, then ? 500 : 200);
		assert.deepEqual(await stored(id), then ? { '': 10, '-visit': 0 } : { '': 9, '-visit': 0, '-order': 0 });
	}
});

await test('a route that joins needs an xid, applies a repeated call once, and is rolled back', async () => {
	const [id, xid] = [await newItem(), await treaty.begin('next')];
	assert.equal((await post('/take', { id })).status, 400);
	const take = () => withXid(xid, async () => (await post('/take', { id })).json());
	const [first, second] = await Promise.all([take(), take()]);
	assert.deepEqual([second, await stored(id)], [{ receipt: first.receipt }, { '': 9 }]);
	await treaty.rollback(xid, { waitMs: 60_000 });
	assert.deepEqual(await stored(id), { '': 10 });
});

await test('a lock conflict is marked', async () => {
	// The older transaction waits only briefly.
	const [id, waiter, holder] = [await newItem(), await treaty.begin('waiter'), await treaty.begin('holder')];
	assert.equal((await withXid(holder, () => post('/take', { id }))).status, 200);
	const { status, headers } = await withXid(waiter, () => post('/take', { id }));
	assert.deepEqual([status, headers.get('TX-Conflict')], [500, waiter]);
	for (const xid of [waiter, holder]) await treaty.rollback(xid, { waitMs: 60_000 });
});

await test('a participant confirms, and refuses', async () => {
	let xid;
	const pay = (refuse) => treaty.transaction('pay', (own) => ((xid = own), treaty.tcc(`${origin}/wallet`, { refuse })));
	assert.match((await pay(false)).key, /\/try$/);
	assert.deepEqual(await effects(xid), ['confirm', 'try']);
	await assert.rejects(pay(true), { code: 'NoMoney' });
	assert.deepEqual(await effects(xid), []);
});

await test('a check-back tells whether the local transaction committed', async () => {
	const message = { name: 'sale', check: `${origin}/check`, deliveries: [{ to: `${origin}/wallet`, data: {} }] };
	const xid = await treaty.sendOnCommit(barrier, message, (_db, prepared) => prepared.xid);
	assert.deepEqual(await effects(xid), ['action']);
	const check = async (gid) => (await fetch(`${origin}/check?${new URLSearchParams({ gid, branch_id: '00', op: 'msg', trans_type: 'msg' })}`)).status;
	assert.deepEqual([await check(xid), await check(`${xid}000`)], [200, 409]);
});

await test('a saga as code succeeds, or is compensated', async () => {
	for (const refuse of [false, true]) {
		const { xid } = await treaty.startSaga({ definition: { name: 'trip', code: `${origin}/trip` }, input: { refuse } });
		assert.deepEqual(await effects(xid), ['book', refuse ? 'unbook' : 'pay']);
	}
});

await test('only a handler that has returned gives a receipt, which Once replays', async () => {
	for (const then of [undefined, 'throw', 'redirect']) {
		const id = await newItem();
		const take = () => xidFetch([origin])(`${origin}/take`, { method: 'POST', body: JSON.stringify({ id, then }), headers: { 'Idempotency-Key': 'k' } });
		const order = treaty.transaction('order', () => take().then(take));
		await (then ? assert.rejects(order, /no receipt/) : order);
		assert.deepEqual(await stored(id), { '': then ? 10 : 9 });
	}
});
