// The address's precedence.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test, type TestContext } from 'node:test';
import * as treaty from '../src/index.js';

for (const name of Object.keys(process.env)) if (name.startsWith('TREATY_')) delete process.env[name];

async function coordinatorNamed(t: TestContext, name: string): Promise<string> {
	const server = createServer((_request, response) => response.end(`{"xid": "${name}:1:5", "status": "Begin"}`));
	await once(server.listen(0, '127.0.0.1'), 'listening');
	t.after(() => server.close().closeAllConnections());
	return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

void test('the option wins over both variables, and TREATY_COORDINATOR_URL over TREATY_SERVER', async (t) => {
	process.env['TREATY_SERVER'] = await coordinatorNamed(t, 'server');
	assert.equal(await new treaty.Treaty().begin('case'), 'server:1:5');
	process.env['TREATY_COORDINATOR_URL'] = await coordinatorNamed(t, 'url');
	assert.equal(await new treaty.Treaty().begin('case'), 'url:1:5');
	const coordinatorUrl = await coordinatorNamed(t, 'option');
	assert.equal(await new treaty.Treaty({ coordinatorUrl }).begin('case'), 'option:1:5');
});
