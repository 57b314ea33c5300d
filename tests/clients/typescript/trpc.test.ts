// tRPC's batch links merge the calls of several transactions into one request. The oracle is the table.
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { once as event } from 'node:events';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { createTRPCClient, httpBatchLink, httpBatchStreamLink, httpLink, splitLink, type TRPCLink } from '@trpc/client';
import { initTRPC } from '@trpc/server';
import { createExpressMiddleware } from '@trpc/server/adapters/express';
import { fetchRequestHandler } from '@trpc/server/adapters/fetch';
import express from 'express';
import pg from 'pg';
import { currentXid, hookPg, Treaty, web, xidFetch, xidHeaders, xidMiddleware } from 'treaty';

const db = hookPg(new pg.Pool({ connectionString: process.env.POSTGRESQL_DIRECT_URL }));
const admin = new pg.Pool({ connectionString: process.env.POSTGRESQL_ADMIN_URL });
const isStored = async (id: string) => (await admin.query('SELECT FROM items WHERE id = $1', [id])).rowCount === 1;
const warnings: string[] = [];
process.on('warning', ({ message }) => message.includes('tRPC') && warnings.push(message));

const trpc = initTRPC.create();
const router = trpc.router({
	reserve: trpc.procedure
		.input((id) => id as string)
		.mutation(async ({ input }) => void (await db.query('INSERT INTO items (id) VALUES ($1)', [input]))),
	conflict: trpc.procedure.mutation(async () => void (await db.query("DO $$BEGIN RAISE SQLSTATE '40001'; END$$"))),
	xid: trpc.procedure.query(() => currentXid() ?? 'none'),
});
const server = express()
	.use('/trpc', xidMiddleware(), createExpressMiddleware({ router }))
	.post('/import', xidMiddleware(), (_request, response) => response.send(currentXid()))
	.listen(0, '127.0.0.1');
await event(server, 'listening');
const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const options = { url: `${origin}/trpc`, fetch: xidFetch([origin]) };
const treaty = new Treaty();
const clientOf = (link: TRPCLink<typeof router>) => createTRPCClient<typeof router>({ links: [link] });
const batchLinks = [httpBatchLink<typeof router>, httpBatchStreamLink<typeof router>];
/** The guide's recipe. */
const recipe = (batchLink = batchLinks[0]) =>
	clientOf(
		splitLink({ condition: () => currentXid() !== undefined, true: httpLink(options), false: batchLink(options) }),
	);

await test(
	'with the recipe, exactly the buyers who paid have a seat, and other calls have no xid',
	{ timeout: 120_000 },
	async () => {
		for (const batchLink of batchLinks) {
			const api = recipe(batchLink);
			// All calls start in one iteration of the event loop, where a batch link merges them.
			let [waiting, open] = [0, () => {}];
			const gate = new Promise<void>((resolve) => (open = resolve));
			const buy = async (_: unknown, buyer: number) => {
				const [seat, pays] = [randomUUID(), buyer % 5 !== 0];
				let xid = '';
				const block = treaty.transaction('buy', async (own) => {
					xid = own;
					if (++waiting === 20) open();
					await gate;
					await api.reserve.mutate(seat);
					if (!pays) throw new Error('declined');
				});
				const [browsed] = await Promise.all([
					gate.then(() => api.xid.query()),
					pays ? block : assert.rejects(block, /declined/),
				]);
				while (!(await treaty.status(xid)).finished) await sleep(20);
				assert.deepEqual([await isStored(seat), browsed], [pays, 'none']);
			};
			await Promise.all(Array.from({ length: 20 }, buy));
		}
		assert.deepEqual(warnings, []);
	},
);

await test("with the recipe, retry sees a callee's conflict", async () => {
	let attempts = 0;
	await treaty.retry('buy', () => (++attempts === 1 ? recipe().conflict.mutate() : undefined));
	assert.equal(attempts, 2);
});

await test('another API may have the parameter batch=1', () =>
	treaty.transaction('import', async (xid) => {
		assert.equal(
			await (await options.fetch(`${origin}/import?batch=1`, { method: 'POST', body: '{"rows":[]}' })).text(),
			xid,
		);
		assert.deepEqual(warnings, []);
	}));

await test('either side refuses a batch under an xid, and logs that once', async () => {
	const handler = web.join().wrap((req) => fetchRequestHandler({ endpoint: '/api', req, router }));
	for (const batchLink of batchLinks) {
		const seat = randomUUID();
		await treaty.transaction('buy', async () => {
			await assert.rejects(clientOf(batchLink(options)).reserve.mutate(seat), /refused: a batched tRPC request/);
			await assert.rejects(clientOf(batchLink({ url: options.url, headers: xidHeaders })).reserve.mutate(seat));
			const toHandler: typeof fetch = (url, init) => handler(new Request(url, init));
			const api = clientOf(batchLink({ url: `${origin}/api`, headers: xidHeaders, fetch: toHandler }));
			await Promise.all([seat, randomUUID()].map((id) => assert.rejects(api.reserve.mutate(id))));
		});
		assert.equal(await isStored(seat), false);
	}
	assert.equal(warnings.length, 1);
});

server.close().closeAllConnections();
await Promise.all([db.end(), admin.end()]);
