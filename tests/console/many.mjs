#!/usr/bin/env node
/*
 * The console with very many unfinished transactions:
 *
 *   many.mjs CONSOLE_OUT TREATYD CROWD SHOTS [HOW_MANY]
 *
 * What is measured is printed: how long until the first rows are there, until
 * the next page is, until a filter has found its one. What is held: neither the
 * page nor what is transferred grows with how many there are.
 */
import { strict as assert } from 'node:assert';
import { spawn } from 'node:child_process';
import { resolve } from 'node:path';
import { Browser, login } from './browser.mjs';
import { firstLogin } from './people.mjs';
import { folderOf, stop, World } from './world.mjs';

const [out, treatyd, crowd, shots] = process.argv.slice(2, 6).map((p) => resolve(p));
const MANY = Number(process.argv[6] ?? 100000);
const ELEMENTS_MAX = 3000;
const BYTES_MAX = 400_000; /* of one page: its list, stats and the like, not the program */

const world = new World(treatyd);
let web;
let agents;

async function makeMany() {
	const began = Date.now();
	agents = spawn(crowd, [world.agents, String(MANY)], { stdio: ['pipe', 'pipe', 'inherit'] });
	await new Promise((done, fail) => {
		agents.stdout.once('data', done);
		agents.once('exit', (code) => fail(new Error(`crowd ended with ${code}`)));
	});
	console.log(`${MANY} unfinished transactions made in ${((Date.now() - began) / 1000).toFixed(1)} s`);
	const stats = await world.api('stats');
	assert.ok(stats.core.transactions_now >= MANY, JSON.stringify(stats.core));
}

/* Bytes of answers, but not of the program. */
function countBytes(page) {
	const count = { bytes: 0, requests: 0 };
	page.on('response', async (response) => {
		if (!/\/api\/v1\/|\/metrics/.test(response.url()) || /\/events/.test(response.url())) return;
		count.requests++;
		count.bytes += (await response.body().catch(() => Buffer.alloc(0))).length;
	});
	return count;
}

async function timed(what, act) {
	const began = performance.now();
	await act();
	const ms = Math.round(performance.now() - began);
	console.log(`${what}: ${ms} ms`);
	return ms;
}

async function bounded(page, what, count) {
	const elements = await page.evaluate(() => document.querySelectorAll('*').length);
	console.log(`${what}: ${elements} elements, ${count.bytes} bytes in ${count.requests} answers`);
	assert.ok(elements < ELEMENTS_MAX, `${what}: ${elements} elements`);
	assert.ok(count.bytes < BYTES_MAX, `${what}: ${count.bytes} bytes`);
	count.bytes = 0;
	count.requests = 0;
}

world.endOnSignals(() => web?.close(), () => stop(agents));
try {
	await world.begin('--transactions-max', String(MANY * 2), '--locks-max', String(MANY * 2));
	web = new Browser(world.base, folderOf(shots));
	await web.launch(out);
	const admin = await firstLogin(world, web);
	await makeMany();
	const page = await web.open();
	const count = countBytes(page);
	await page.goto(`${world.base}/console/account`);
	await login(page, ...admin);
	await page.locator('.facts').waitFor();
	const first = () => page.locator('tbody tr').first().waitFor();

	await timed('first rows, from a link', async () => {
		await page.evaluate(() => document.querySelector('nav a[href="/console/transactions"]').click());
		await first();
	});
	assert.equal(await page.locator('tbody tr').count(), 50);
	await bounded(page, 'the list', count);
	for (const what of ['next page', 'the one after'])
		await timed(what, async () => {
			const before = await page.locator('tbody tr').first().getAttribute('data-xid');
			await page.keyboard.press('n');
			await page.waitForFunction((old) => document.querySelector('tbody tr').dataset.xid !== old, before);
		});
	await bounded(page, 'two more pages', count);
	await timed('newest first', async () => {
		await page.goto(`${world.base}/console/transactions?sort=-number`);
		await first();
	});
	await timed('a filter that finds few, with 0.3 s of waiting for the next letter', async () => {
		await page.locator('main input[type=search]').fill('nothing of the kind');
		await page.locator('.empty').waitFor();
	});
	await timed('locks', async () => {
		await page.goto(`${world.base}/console/locks`);
		await page.locator('section:has(#held) tbody tr').first().waitFor();
	});
	await bounded(page, 'the locks', count);
	await timed('overview', async () => {
		await page.goto(`${world.base}/`);
		await page.locator('section:has(#census) tbody tr').first().waitFor();
	});
	await web.picture(page, 'many-overview');
	await page.waitForTimeout(5000);
	await bounded(page, 'five seconds of the overview', count);
	assert.deepEqual(web.problems, []);
} finally {
	await web?.close();
	await stop(agents);
	await world.end();
}
