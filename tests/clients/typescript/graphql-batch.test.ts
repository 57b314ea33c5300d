// The guard against GraphQL batches. The oracle is whether the route ran. ../frameworks tests Apollo itself.
import assert from 'node:assert/strict';
import { once as event } from 'node:events';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import express from 'express';
import { outside, publicMiddleware, Treaty, xidFetch, xidHeaders, xidMiddleware } from 'treaty';

const warnings: string[] = [];
process.on('warning', ({ message }) => message.includes('batched GraphQL') && warnings.push(message));

let served = 0;
const server = express()
	.use(publicMiddleware())
	.use('/joins', express.json(), xidMiddleware())
	.post(['/', '/joins'], (_request, response) => response.json(++served))
	.listen(0, '127.0.0.1');
await event(server, 'listening');
const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const call = xidFetch([origin]);
const treaty = new Treaty();
const post = (body: unknown, headers = {}) => ({
	method: 'POST',
	headers: { 'content-type': 'application/json', ...headers },
	body: JSON.stringify(body),
});
const assertServed = async (response: Promise<Response>) => assert.equal(await (await response).json(), served);

const pay = { query: 'mutation Pay($id: Int) {\n  pay(id: $id)\n}', variables: { id: 1 } };
const batches = [
	[pay, pay],
	[pay],
	[{ query: '# stock\n{ n }' }],
	[{ extensions: { persistedQuery: { version: 1, sha256Hash: 'ab' } } }],
];

await test('single operations, other arrays and batches that carry no xid pass', async () => {
	await assertServed(outside(() => call(`${origin}/joins`, post([pay]))));
	await treaty.transaction('pay', async () => {
		for (const body of [
			pay,
			[],
			[null, pay],
			[{ query: 'query shoes' }],
			[{ query: '{"match":1}' }],
			[{ query: { match: 1 } }],
		])
			await assertServed(call(`${origin}/joins`, post(body)));
		await assertServed(call(origin, { method: 'POST', body: '[{"query"' }));
	});
	assert.deepEqual(warnings, []);
});

await test('either side refuses a batch under an xid, and logs that once', () =>
	treaty.transaction('pay', async () => {
		const [before, refusal] = [served, /refused: a batched GraphQL request/];
		for (const batch of batches) {
			await assert.rejects(call(origin, post(batch)), refusal);
			await assert.rejects(call(new Request(origin, post(batch))), refusal);
			const response = await fetch(`${origin}/joins`, post(batch, xidHeaders()));
			assert.equal(response.status, 400);
			assert.match(await response.text(), refusal);
		}
		assert.deepEqual([served, warnings.length], [before, 1]);
	}));

server.close().closeAllConnections();
