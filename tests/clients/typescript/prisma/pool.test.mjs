// The pool test through Prisma, which runs the operations of one tick in the context of the first.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { PrismaPg } from '@prisma/adapter-pg';
import { Prisma, PrismaClient } from '@prisma/client';
import pg from 'pg';
import { hookPg, isConflict, outside, Treaty, withXid } from 'treaty';

const treaty = new Treaty();
const direct = new pg.Pool({ connectionString: process.env.POSTGRESQL_URL });
const connectionString = process.env.POSTGRESQL_PROXY_URL;
const example = /^```js\n(const prisma.*?)^```/ms.exec(readFileSync(process.env.GUIDE, 'utf8'))[1];

function clientOfTheGuide() {
	const scope = { PrismaClient, PrismaPg, hookPg, pg, connectionString };
	return new Function(...Object.keys(scope), `${example}; return prisma;`)(...Object.values(scope));
}

/** Returns a function that makes `size` callers wait for each other, so that they continue in one tick. */
function gate(size) {
	let waiting = [];
	return () =>
		new Promise((resolve) => {
			if (waiting.push(resolve) < size) return;
			waiting.forEach((release) => release());
			waiting = [];
		});
}

const forms = {
	plain: (prisma, id) => prisma.items.create({ data: { id } }),
	interactive: (prisma, id, together) =>
		prisma.$transaction(async (tx) => {
			await together();
			await tx.items.create({ data: { id } });
		}),
	array: (prisma, id) => prisma.$transaction([prisma.items.count({ where: { id } }), prisma.items.create({ data: { id } })]),
};

/** Runs 30 requests at once, and checks that each rollback removes its own row and no other. Returns their errors. */
async function runRequests(prisma, write) {
	const prefix = randomUUID();
	const stored = async () => new Set((await direct.query('SELECT id FROM items WHERE id LIKE $1', [`${prefix}%`])).rows.map((row) => row.id));
	const xids = await Promise.all(Array.from({ length: 30 }, (_, i) => (i % 3 ? treaty.begin('prisma', { timeoutMs: 600_000 }) : undefined)));
	const together = gate(2);
	const under = (xid, work) => (xid ? withXid(xid, work) : outside(work));
	const results = await Promise.allSettled(xids.map((xid, i) => under(xid, async () => await write(prisma, `${prefix}-${i}`, together))));
	const left = new Set(results.flatMap(({ status }, i) => (status === 'fulfilled' ? [`${prefix}-${i}`] : [])));
	assert.deepEqual(await stored(), left);
	for (const [i, xid] of xids.entries()) {
		if (xid === undefined) continue;
		await treaty.rollback(xid, { waitMs: 60_000 });
		left.delete(`${prefix}-${i}`);
		assert.deepEqual(await stored(), left);
	}
	return results.flatMap(({ reason }) => reason ?? []);
}

const awaiting = (before) => ({ query: { $allOperations: async ({ args, query }) => (await before(), query(args)) } });
const clients = {
	"the guide's client": clientOfTheGuide,
	'a client with an extension that awaits': () => clientOfTheGuide().$extends(awaiting(() => new Promise(setImmediate))),
};
for (const [kind, client] of Object.entries(clients))
	for (const [name, write] of Object.entries(forms))
		await test(`${kind} keeps each request in its own transaction: ${name}`, async () => {
			assert.deepEqual(await runRequests(client(), write), []);
		});

await test("findUnique() runs in its caller's transaction", async () => {
	const [prisma, id] = [clientOfTheGuide(), randomUUID()];
	const xids = [await treaty.begin('first'), await treaty.begin('second')];
	for (const xid of xids) await withXid(xid, () => prisma.items.create({ data: { id: id + xids.indexOf(xid) } }));
	// In the other transaction, the read would wait for its row.
	const found = await Promise.all(xids.map((xid) => withXid(xid, async () => await prisma.items.findUnique({ where: { id: id + xids.indexOf(xid) } }))));
	assert.deepEqual(found.map((row) => row.id), [id + 0, id + 1]);
	for (const xid of xids) await treaty.rollback(xid, { waitMs: 60_000 });
});

await test('an extension that resumes two requests in one tick is refused only where Prisma would mix them', async () => {
	const shared = () => {
		const answer = sleep(300);
		return clientOfTheGuide().$extends(awaiting(() => answer));
	};
	const errors = await runRequests(shared(), forms.array);
	assert.notEqual(errors.length, 0);
	for (const error of errors) assert.match(error.message, /await new Promise\(setImmediate\)/);
	assert.deepEqual(await runRequests(shared(), forms.plain), []);
});

await test("an instrumentation's helper gets its spans, and mixes no requests", async () => {
	const spans = new Set();
	const helper = { isEnabled: () => true, getTraceParent: () => '00-10-10-00', getActiveContext() {}, runInChildSpan: (span, work) => (spans.add(span.name ?? span), work()) };
	globalThis[`V${Prisma.prismaVersion.client.split('.')[0]}_PRISMA_INSTRUMENTATION`] = { helper };
	assert.deepEqual(await runRequests(clientOfTheGuide(), forms.array), []);
	for (const name of ['transaction', 'operation', 'serialize', 'db_query']) assert.ok(spans.has(name), name);
});

await test("Prisma's errors for a lock conflict are recognised", async () => {
	const [prisma, id] = [clientOfTheGuide(), randomUUID()];
	await direct.query('INSERT INTO items (id) VALUES ($1)', [id]);
	// The older transaction waits only briefly.
	const [waiter, holder] = [await treaty.begin('waiter'), await treaty.begin('holder')];
	const update = (db) => db.items.update({ where: { id }, data: { n: { increment: 1 } } });
	await withXid(holder, () => update(prisma));
	for (const write of [update, (db) => db.$executeRaw`UPDATE items SET n = 7 WHERE id = ${id}`])
		await assert.rejects(withXid(waiter, () => prisma.$transaction(write)), isConflict);
	const lock = (db) => db.$queryRaw`SELECT n FROM items WHERE id = ${id} FOR UPDATE`;
	await assert.rejects(withXid(waiter, () => prisma.$transaction(lock)), isConflict);
	for (const xid of [waiter, holder]) await treaty.rollback(xid, { waitMs: 60_000 });
});

await test('more buyers of one row than the pool has connections all succeed', async () => {
	const [prisma, id, shop] = [clientOfTheGuide(), randomUUID(), new Treaty()];
	await direct.query('INSERT INTO items (id) VALUES ($1)', [id]);
	async function buy(n) {
		await prisma.$transaction((tx) => tx.items.update({ where: { id }, data: { n: { increment: 1 } } }));
		await sleep(300);
		await prisma.items.create({ data: { id: `${id}-${n}` } });
	}
	await Promise.all(Array.from({ length: 20 }, (_, n) => shop.retry('buy', () => buy(n))));
	const { rows } = await direct.query('SELECT sum(n)::int AS taken, count(*)::int - 1 AS orders FROM items WHERE id LIKE $1', [`${id}%`]);
	assert.deepEqual(rows, [{ taken: 20, orders: 20 }]);
});

await direct.end();
