// Runs address_cases.txt, and the test mode of a whole suite. A level lasts, so each case has its own process.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';

const source = (name: string) => JSON.stringify(pathToFileURL(`build/src/${name}.js`).href);

const CLIENT = `
import http from 'node:http';
import https from 'node:https';
import { processCompat } from ${source('compat')};
import { Transport } from ${source('transport')};
const [coordinatorUrl, servers, compat] = process.argv.slice(2).map((cell) => (cell === '-' ? undefined : cell));
const client = new Transport({ coordinatorUrl, servers, compat, retryMs: 0 });
const level = processCompat();
let first;
http.Agent.prototype.createConnection = https.Agent.prototype.createConnection = ({ host }, fail) => {
	first ??= host;
	fail(new Error('this test opens no connection'));
};
await client.request({ action: 'begin', path: 'transactions', effect: 'none' }).catch(() => {});
console.log(first, '0.' + client.compat, '0.' + level);`;

const SUITE = `
import assert from 'node:assert/strict';
import { Treaty } from ${source('index')};
import { startSuite, withoutCoordinator } from ${source('testing/index')};
const treaty = new Treaty(); // before the setup
startSuite();
startSuite();
await assert.rejects(treaty.transaction('pay', () => treaty.publish('news', [{ topic: 'news' }])), /outside/);
const recorder = withoutCoordinator();
await treaty.transaction('own', async () => {});
recorder.stop();
await treaty.transaction('later', async () => {});
assert.deepEqual(recorder.blocks.map((block) => block.name), ['own']);`;

function runNode(script: string, env: Record<string, string | undefined>, words: string[]) {
	const argv = ['--input-type=module', '--eval', script, 'case', ...words];
	const done = spawnSync(process.execPath, argv, { env, encoding: 'utf8' });
	assert.equal(done.status, 0, done.stderr);
	return done;
}

void test('the settings select an address and a level', () => {
	const lines = readFileSync('../address_cases.txt', 'utf8').trim().split('\n');
	for (const line of lines.filter((each) => !each.startsWith('#'))) {
		const cells = line.split(/ +/);
		const [url, server, compat] = cells.map((cell) => (cell === '-' ? undefined : cell));
		const env = { TREATY_COORDINATOR_URL: url, TREATY_SERVER: server, TREATY_COMPAT: compat };
		const { stdout, stderr } = runNode(CLIENT, env, cells.slice(3, 6));
		const warnings = stderr.match(/ differ, |set TREATY_COORDINATOR_URL/g) ?? [];
		const kinds = warnings.map((text) => (text === ' differ, ' ? 'differ' : 'unset'));
		assert.deepEqual([...stdout.trim().split(' '), kinds.join() || '-'], cells.slice(6), line);
	}
});

void test('one line gives a suite the test mode and the level', () => {
	assert.equal(runNode(SUITE, {}, []).stderr, '');
});
