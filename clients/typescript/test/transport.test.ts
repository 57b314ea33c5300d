// A large body, which waits for the server's consent.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { test } from 'node:test';
import { Treaty } from '../src/index.js';

for (const consents of [true, false]) {
	void test(`a large body arrives whole at a server that ${consents ? 'answers' : 'ignores'} Expect`, async (t) => {
		const names: string[] = [];
		const server = createServer().on('checkContinue', (request, response) => {
			if (consents) response.writeContinue();
			void json(request).then((body) => {
				names.push((body as { name: string }).name);
				response.end('{"xid": "tc:1:5", "status": "Begin"}');
			});
		});
		await once(server.listen(0, '127.0.0.1'), 'listening');
		t.after(() => server.close().closeAllConnections());
		const coordinatorUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
		const name = 'é'.repeat(100_000);
		assert.equal(await new Treaty({ coordinatorUrl, token: 'tty_test', retryMs: 0 }).begin(name), 'tc:1:5');
		assert.deepEqual(names, [name]);
	});
}
