// The address's precedence, and the refusal of settings that the package does not have.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test, type TestContext } from 'node:test';
import * as treaty from '../src/index.js';
import { clientInterceptor, serverInterceptor } from '../src/rpc/grpc.js';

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

const TAKE_OPTIONS: ((options: object) => unknown)[] = [
	(options) => new treaty.Treaty(options),
	(options) => treaty.xidMiddleware(options),
	(options) => treaty.web.join(options),
	(options) => serverInterceptor({ join: [], ...options }),
];

void test('each entry point refuses a TREATY_COMPAT that is gone', (t) => {
	t.after(() => delete process.env['TREATY_COMPAT']);
	const mock = Object.assign(() => {}, { mock: {} });
	const pool = Object.assign(mock, { query: mock, connect: mock, execute: mock, unsafe: mock, reserve: 0, begin: 0 });
	const starts = [
		...TAKE_OPTIONS.map((start) => () => start({})),
		() => treaty.publicMiddleware(),
		() => treaty.web.publicRoute(),
		() => treaty.xidFetch([]),
		() => treaty.xidHeaders(),
		() => clientInterceptor(),
		() => treaty.hookPg(pool),
		() => treaty.hookMysql2(pool),
		() => treaty.hookPostgres(pool),
		() => treaty.Barrier.postgresql(pool as never),
		() => treaty.Once.postgresql(pool as never),
	];
	const message =
		'TREATY_COMPAT asks for a behaviour that Treaty no longer has; follow the upgrade steps in the changelog, and unset it';
	for (const start of starts) {
		for (process.env['TREATY_COMPAT'] of ['', '0.9', ' 0.9\n']) assert.doesNotThrow(start, String(start));
		for (process.env['TREATY_COMPAT'] of ['0.8', '0.10', 'yes']) assert.throws(start, { message }, String(start));
	}
});

void test('the options servers and compat are refused with their remedies', () => {
	assert.throws(() => new treaty.Treaty({ servers: 'http://127.0.0.1:1' } as object), /as coordinatorUrl/);
	for (const start of TAKE_OPTIONS) assert.throws(() => start({ compat: '0.9' }), /no option compat; follow/);
});
