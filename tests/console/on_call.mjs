#!/usr/bin/env node
/*
 * The tasks of an operator on call, each done in at most three steps from the
 * overview, in both languages: on_call.mjs CONSOLE_OUT TREATYD SHOTS
 *
 * A step is one click, one choice, or one text with Enter. The wallet is a server of
 * this test; what it received decides whether a retry reached every payment.
 */
import { strict as assert } from 'node:assert';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join, resolve } from 'node:path';
import { checkActions } from './actions.mjs';
import { Browser, login, text } from './browser.mjs';
import { folderOf, freePort, until, World } from './world.mjs';

const [out, treatyd, shots] = process.argv.slice(2).map((p) => resolve(p));
const PASSWORD = 'a quiet harbour at dawn';
const WORDS = {
	en: {
		payments: 250,
		waiting: /^250 messages \(pay\) wait for http:\/\/127/, refused: /connection failed/, retryAll: 'Retry all',
		blocked: /^stocktaking has blocked 4 others for /, rollBack: 'Roll back', audit: 'Audit log', jobs: 'Jobs',
		locks: 'Locks', transactions: 'Transactions', reach: /reaches back to \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC/,
	},
	zh: {
		payments: 120,
		waiting: /^120 条消息.*pay.*正在等待 http:\/\/127/, refused: /连接失败/, retryAll: '全部重试',
		blocked: /^stocktaking 已阻塞 4 个事务/, rollBack: '强制回滚', audit: '审计日志', jobs: '批量任务',
		locks: '全局锁', transactions: '事务', reach: /最早可查到 \d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC/,
	},
};
const world = new World(treatyd);
const begun = new Set(); // every xid that this test has created
let web;
let walletPort;
let wallet;

async function create(path, body) {
	const { xid } = await world.api(path, body);
	begun.add(xid);
	return xid;
}

/* A time zone in which it is now `hour` o'clock, and its offset from UTC. */
function zoneWhereItIs(hour) {
	const east = ((hour - new Date().getUTCHours() + 35) % 24) - 11;
	return { east, id: `Etc/GMT${east > 0 ? '-' : '+'}${Math.abs(east)}` };
}

async function enter(lang, zone) {
	const page = await web.open(lang, 'light', { timezoneId: zone.id });
	await page.goto(`${world.base}/`);
	await login(page, 'admin', PASSWORD);
	await page.locator('#incidents').waitFor();
	return page;
}

/* Goes to the overview and takes the steps. */
async function task(page, ...steps) {
	assert.ok(steps.length <= 3);
	await page.locator('a.brand').click();
	for (const step of steps) await step();
}

async function show(page, name) {
	await web.picture(page, `on-call-${name}`);
	await web.audit(page, name);
}

const menu = (page, name) => page.locator('nav').getByRole('link', { name, exact: true }).click();

async function search(page, words) {
	await page.locator('header input[type=search]').fill(words);
	await page.keyboard.press('Enter');
}

async function download(page, format) {
	const [file] = await Promise.all([page.waitForEvent('download'), page.locator('a[download]', { hasText: format }).click()]);
	return readFileSync(await file.path(), 'utf8');
}

async function findOrder(page, lang, order) {
	await task(
		page,
		() => search(page, '4711'),
		async () => {
			const row = page.locator('tbody tr', { hasText: 'order-4711' });
			await row.waitFor();
			await show(page, `search-${lang}`);
			await row.locator('a').click();
		},
	);
	await page.locator('.facts', { hasText: 'order-4711' }).waitFor();
	assert.equal(await text(page, 'h1'), 'order-4711');
	assert.equal(await text(page, '.head .xid'), order);

	await search(page, 'order-0');
	await page.locator('.empty .reach', { hasText: WORDS[lang].reach }).waitFor();
	await show(page, `not-found-${lang}`);
	await search(page, ` ${order} `);
	await page.getByRole('heading', { name: 'order-4711', exact: true }).waitFor();
}

/* Payments to a wallet that is down. Returns their ids. */
async function outage(lang) {
	const ids = Array.from({ length: WORDS[lang].payments }, (_, i) => `${lang}-${i}`);
	for (let i = 0; i < ids.length; i += 50) await Promise.all(ids.slice(i, i + 50).map(pay));
	return ids;
}

function pay(id) {
	return create('messages', {
		name: 'pay', business_key: `payment-${id}`, submit: true,
		deliveries: [{ to: `http://127.0.0.1:${walletPort}/pay?payment=${id}` }],
	});
}

async function seeWhatIsStuck(page, lang, refund) {
	await task(page);
	const line = page.locator('.incident', { hasText: WORDS[lang].waiting });
	await line.waitFor();
	assert.match(await line.innerText(), WORDS[lang].refused);
	const lone = page.locator('.incident', { hasText: 'refund' });
	assert.match(await lone.innerText(), /409/);
	assert.ok((await lone.locator('a').getAttribute('href')).endsWith(refund));
	const { y, height } = await lone.boundingBox();
	assert.ok(y + height < 400, `the last incident ends ${y + height} px down`);
	await show(page, `overview-${lang}`);

	await line.locator('a').click();
	await page.locator('.total', { hasText: WORDS[lang].payments.toString() }).waitFor();
	await show(page, `incident-${lang}`);
}

async function retryAll(page, lang, ids) {
	const received = new Set();
	wallet = createServer((request, response) => {
		received.add(new URL(request.url, 'http://wallet').searchParams.get('payment'));
		request.resume().on('end', () => response.setHeader('TX-Receipt', 'participant').end('{}'));
	}).listen(walletPort, '127.0.0.1');
	await once(wallet, 'listening');
	await task(
		page,
		() => page.locator('.incident', { hasText: WORDS[lang].waiting }).getByRole('button', { name: WORDS[lang].retryAll }).click(),
		() => page.locator('dialog textarea').fill(`the wallet is back (${lang})`),
		async () => {
			await page.locator('dialog .plan strong', { hasText: String(ids.length) }).waitFor();
			assert.equal(received.size, 0, 'a dry run sends nothing');
			await show(page, `retry-${lang}`);
			await pay('late'); // new traffic does not invalidate the preview
			await page.locator('dialog button[type=submit]').click();
		},
	);
	await page.waitForURL(/\/jobs\/\d+$/);
	await until('every payment', () => ids.every((id) => received.has(id)));

	const job = page.url();
	await page.reload();
	await page.locator(`progress[max="${ids.length}"][value="${ids.length}"]`).waitFor();
	await page.locator('section:has(#results) tbody tr').nth(49).waitFor();
	await show(page, `job-${lang}`);
	await menu(page, WORDS[lang].jobs);
	const row = page.locator('tbody tr', { hasText: `the wallet is back (${lang})` });
	assert.ok(job.endsWith(await row.locator('a').getAttribute('href')));
	await show(page, `jobs-${lang}`);

	await task(page);
	await page.locator('.resolved').waitFor();
	await page.locator('.incident', { hasText: 'pay' }).waitFor({ state: 'detached' });
	wallet.close();
	wallet.closeAllConnections();
}

async function seeWhoBlocks(page, lang) {
	const branch = {
		mode: 'TCC', confirm: world.at('/ok'), cancel: world.at('/ok'), lock_wait_ms: 60000,
		lock_keys: [{ table: 'stock', key: [`globe-${lang}`] }],
	};
	const holder = await create('transactions', { name: 'stocktaking', application: 'stock', timeout_ms: 600000 });
	await world.api(`transactions/${holder}/branches`, branch);
	const buyers = [];
	for (let i = 0; i < 4; i++) {
		const xid = await create('transactions', { name: 'checkout', timeout_ms: 600000 });
		// A waiter is refused as soon as the holder rolls back.
		buyers.push(world.ask(`transactions/${xid}/branches`, branch).then(() => world.api(`transactions/${xid}/rollback`, {})));
	}
	const line = page.locator('.blocker', { hasText: WORDS[lang].blocked });
	await task(page, () => menu(page, WORDS[lang].locks));
	assert.match(await line.innerText(), new RegExp(`globe-${lang}`));
	await line.getByRole('button', { name: WORDS[lang].rollBack }).waitFor();
	await show(page, `locks-${lang}`);

	await line.locator('a').click();
	await page.locator('.head .xid', { hasText: holder }).waitFor();
	await line.waitFor();
	await show(page, `holder-${lang}`);
	await line.getByRole('button', { name: WORDS[lang].rollBack }).click();
	await page.locator('dialog textarea').fill('it blocks the checkout');
	await page.locator('dialog button[type=submit]').click();
	await Promise.all(buyers);
	await until('the rollback', async () => (await world.api(`transactions/${holder}`)).status === 'Rollbacked');
}

const lastNight = (page, lang) => [
	() => menu(page, WORDS[lang].audit),
	async () => {
		await page.locator('select[name=period]').selectOption('night');
		await page.locator('.table[aria-busy=false], .empty').waitFor();
	},
];

/* It is two o'clock at night in this window. */
async function seeLastNight(page, lang) {
	await task(page, ...lastNight(page, lang));
	await page.waitForURL(/since=.*until=/);
	const job = page.locator('tbody tr', { hasText: `the wallet is back (${lang})` });
	await job.locator('a[href*="/jobs/"]').waitFor();
	assert.equal(await job.count(), 1);
	await page.locator('tbody tr', { hasText: 'it blocks the checkout' }).first().waitFor();
	await show(page, `night-${lang}`);
	assert.ok(JSON.parse(await download(page, 'JSON')).audit.some((entry) => entry.reason === 'it blocks the checkout'));
}

async function exportDay(page, lang, zone) {
	const day = (days) => new Date(Date.now() + (zone.east + 24 * days) * 3_600_000).toISOString().slice(0, 10);
	let csv;
	await task(
		page,
		() => menu(page, WORDS[lang].transactions),
		() => page.locator('input[type=date]').fill(day(0)),
		async () => (csv = await download(page, 'CSV')),
	);
	const xids = (document) => document.match(/treaty[a-z.]+:7090:\d+/g) ?? [];
	assert.deepEqual(new Set(xids(csv)), begun);
	await show(page, `day-${lang}`);
	assert.equal(JSON.parse(await download(page, 'JSON')).transactions.length, begun.size);
	await page.locator('input[type=date]').fill(day(-1));
	await page.locator('.empty .reach').waitFor();
	assert.deepEqual(xids(await download(page, 'CSV')), []);
}

/* In the afternoon, nothing that this test did was done last night. */
async function zones(order) {
	const page = await enter('en', zoneWhereItIs(14));
	await task(page, ...lastNight(page, 'en'));
	await page.locator('.empty .reach', { hasText: WORDS.en.reach }).waitFor();
	await page.context().close();

	const india = await enter('en', { id: 'Asia/Kolkata' });
	const began = Date.parse((await world.api(`transactions/${order}`)).began_at);
	const time = (ms) => new Date(ms).toISOString().slice(11, 19);
	await web.go(india, `/transactions/${order}`, '.facts time');
	assert.ok((await text(india, '.facts time')).endsWith(`${time(began + 5.5 * 3_600_000)} UTC+5:30`));
	await india.getByRole('button', { name: 'UTC' }).click();
	const inUtc = india.locator('.facts time', { hasText: new RegExp(`${time(began)} UTC$`) }).first();
	await inUtc.waitFor();
	await india.reload();
	await inUtc.waitFor();
	return india;
}

/* Every audit looks for raw direction controls and for columns that are cut off. */
async function hostileText(page) {
	const key = `${'k'.repeat(120)}\u2067`;
	const xid = await create('messages', {
		name: `pay\u202eecila${'n'.repeat(100)}`, business_key: key, submit: true, wait_ms: 60000,
		deliveries: [{ to: world.at(`/refuse?${'u'.repeat(200)}`), data: { note: '\u200f' } }],
	});
	await world.api(`transactions/${xid}/stop`, { reason: 'held\u202eback' });
	for (const path of ['', '/transactions', `/messages/${xid}`, `/search?q=${encodeURIComponent(key)}`])
		await web.go(page, path, 'main :text("pay\\\\u202eecila")', `on-call-long${/^\/[a-z]+/.exec(path)?.[0].replace('/', '-') ?? ''}`);
	assert.match(await page.title(), /k\\u2067 · Treaty$/);
	await web.go(page, '/audit', 'td:text("held\\\\u202eback")');
}

/* A real job ends too soon to be cancelled by hand, so the page is shown one that is under way. */
async function cancelJob(page) {
	const [job] = (await world.api('jobs')).jobs;
	const stands = { ...job, done: 20, pending: job.matched - 20, finished: false, state: 'running', ended: null };
	await page.route(`**/api/v1/jobs/${job.id}`, (route) => route.fulfill({ json: stands }));
	await web.go(page, `/jobs/${job.id}`, 'progress[value="20"]', 'on-call-running-en');
	const [answer] = await Promise.all([
		page.waitForResponse(`**/api/v1/jobs/${job.id}/cancel`),
		page.getByRole('button', { name: 'Cancel job' }).click(),
	]);
	assert.equal(answer.status(), 200);
	Object.assign(stands, { cancelled: stands.pending, pending: 0, finished: true, state: 'cancelled' });
	await page.locator('.panel', { hasText: 'The job was cancelled' }).waitFor();
}

/* Pages that ended with the scan budget are followed; "No results" waits for the last one. */
async function searchFurther(page, order) {
	const found = await world.api('search?q=4711');
	await page.route('**/api/v1/search?*', (route) => {
		const pages = Number(new URL(route.request().url()).searchParams.get('after'));
		return route.fulfill({ json: pages < 3 ? { ...found, transactions: [], cut_short: true, next: `${pages + 1}` } : found });
	});
	await search(page, '4711');
	await page.locator(`tbody a[href$="${order}"]`).waitFor();
}

world.endOnSignals(() => web?.close());
try {
	world.name = 'treaty.payments.svc.cluster.local:7090'; // long xids must fit too
	walletPort = await freePort();
	world.targets.push(`http://127.0.0.1:${walletPort}/`);
	writeFileSync(join(world.folder, 'password'), PASSWORD, { mode: 0o600 });
	// With this backoff only an operator's retry delivers a payment.
	await world.begin('--admin-password-file', join(world.folder, 'password'), '--late-after=500ms',
		'--retry-first=1h', '--retry-max=1h', '--lock-wait-max=60s');
	web = new Browser(world.base, folderOf(shots));
	await web.launch(out);
	const order = await create('transactions', { name: 'checkout', application: 'shop', business_key: 'order-4711' });
	await world.api(`transactions/${order}/commit`, { wait_ms: 60000 });
	const refund = await create('messages', { name: 'refund', submit: true, deliveries: [{ to: world.at('/refuse') }] });
	const zone = zoneWhereItIs(2);
	for (const lang of ['en', 'zh']) {
		const ids = await outage(lang);
		const page = await enter(lang, zone);
		await findOrder(page, lang, order);
		await seeWhatIsStuck(page, lang, refund);
		await retryAll(page, lang, ids);
		await seeWhoBlocks(page, lang);
		await seeLastNight(page, lang);
		await exportDay(page, lang, zone);
		await page.context().close();
	}
	const page = await zones(order);
	await hostileText(page);
	await cancelJob(page);
	await searchFurther(page, order);
	for (const lang of ['en', 'zh']) {
		const own = await enter(lang, zone);
		await checkActions(world, web, own, lang);
		await own.context().close();
	}
	assert.deepEqual(web.problems, []);
	console.log(`${web.pictures} pictures in ${shots}, ${web.audited} pages audited`);
} finally {
	await web?.close();
	wallet?.close();
	await world.end();
}
