#!/usr/bin/env node
/*
 * A group of two coordinators on one PostgreSQL, as an operator sees it:
 * group.mjs CONSOLE_OUT TREATYD SHOTS SERVERS
 *
 * Which node leads and which stands by; the other one is told to lead, and the
 * page that was open goes on there, still logged in. The cluster is on hold, and both show that.
 */
import { strict as assert } from 'node:assert';
import { spawn } from 'node:child_process';
import { chmodSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { Browser, login, text } from './browser.mjs';
import { folderOf, freePort, stop, until } from './world.mjs';

const [out, treatyd, shots, servers] = process.argv.slice(2).map((p) => resolve(p));
const folder = mkdtempSync(join(tmpdir(), 'treaty-group-'));
const children = [];
const PASSWORD = 'a quiet harbour at dawn';
let web;

/* Its address; it ends with this process. */
async function postgres() {
	chmodSync(folder, 0o711); // its user must get through
	const child = spawn(servers, ['run', join(folder, 'db'), String(process.pid), 'postgresql'],
		{ stdio: ['ignore', 'pipe', 'inherit'] });
	children.push([child, 'SIGTERM']);
	for await (const line of createInterface({ input: child.stdout })) {
		const url = /^postgresql (\S+)$/.exec(line);
		if (url) return url[1];
	}
	throw new Error('PostgreSQL did not start');
}

async function node(name, store) {
	const port = await freePort();
	const child = spawn(treatyd, ['--data-dir', join(folder, name), '--node', name, '--store', store,
		'--coordinator', 'shop:1', `--hold=${Math.floor(Date.now() / 1000)}`, '--agents-listen', 'tcp://127.0.0.1:0',
		'--http-listen', `127.0.0.1:${port}`, '--log-level', 'error'], { stdio: ['ignore', 'inherit', 'pipe'] });
	const it = { child, name, base: `http://127.0.0.1:${port}`, said: '' };
	child.stderr.on('data', (more) => {
		it.said += more;
	});
	children.push([child, 'SIGKILL']);
	await until(name, async () => {
		assert.equal(child.exitCode, null, it.said);
		return fetch(`${it.base}/healthz`).catch(() => null);
	});
	return it;
}

const leads = (it) => fetch(`${it.base}/readyz`).then((answer) => answer.ok, () => false);

async function logIn(page, password) {
	await page.locator('form.card').waitFor();
	await login(page, 'admin', password);
	const fields = page.locator('input[autocomplete=new-password]');
	await fields.first().waitFor();
	await page.locator('input[autocomplete=current-password]').fill(password);
	await fields.nth(0).fill(PASSWORD);
	await fields.nth(1).fill(PASSWORD);
	await page.keyboard.press('Enter');
}

async function look() {
	const store = await postgres();
	const a = await node('a', store);
	await until('a to lead', () => leads(a));
	const b = await node('b', store);
	web = new Browser('http://127.0.0.1:', folderOf(shots));
	await web.launch(out);
	const page = await web.open('en', 'light');
	const once = await until('the first password', () => readFileSync(join(folder, 'a', 'admin-password'), 'ascii'));

	await page.goto(`${a.base}/console`);
	await logIn(page, once);
	const tile = page.locator('.tile', { hasText: 'Cluster nodes' });
	await tile.filter({ hasText: '2' }).waitFor();
	await tile.click();
	const row = (it) => page.locator('tbody tr').filter({ has: page.locator(`td:first-child:text-is("${it.name}")`) });
	await row(a).locator('.badge', { hasText: 'Leader' }).waitFor();
	await row(b).locator('.badge', { hasText: 'Standby' }).waitFor();
	assert.match(await text(page, '.facts'), /No replica connected/);
	assert.equal(await page.locator('main .notice.warn').count(), 0);
	const banner = page.locator('.notice.warn', { hasText: 'on hold after a restore' });
	await banner.waitFor();
	await web.picture(page, 'group-en');
	await web.audit(page, 'group');

	web.expected = true; // the old leader refuses while the new one loads
	await row(b).locator('button').click();
	await page.locator('dialog button[type=submit]').click();
	await until('b to lead', () => leads(b));
	await page.waitForURL(`${b.base}/console/group`);
	await row(b).locator('.badge', { hasText: 'Leader' }).waitFor();
	await stop(a.child);
	await row(a).locator('.badge', { hasText: 'Unresponsive' }).waitFor();
	await page.locator('.notice.warn', { hasText: 'No standby is available' }).waitFor();
	await banner.locator('a').click();
	await page.getByLabel('In doubt').waitFor();
}

for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, () => end().then(() => process.exit(1)));

async function end() {
	await web?.close();
	for (const [child, how] of children.reverse()) await stop(child, how);
	rmSync(folder, { recursive: true, force: true });
}

try {
	await look();
	console.log(`${web.pictures} pictures in ${shots}, ${web.audited} pages audited`);
} finally {
	await end();
}
