#!/usr/bin/env node
/*
 * The transaction list as a user with the role operator sees it at 1280 × 800, in both
 * languages and over a slow link: lists.mjs CONSOLE_OUT TREATYD SHOTS
 */
import { strict as assert } from 'node:assert';
import { join, resolve } from 'node:path';
import { Browser, login, text } from './browser.mjs';
import { holdAndWait } from './things.mjs';
import { folderOf, sleep, until, World } from './world.mjs';

const [out, treatyd, shots] = process.argv.slice(2).map((p) => resolve(p));
const PASSWORD = 'seven green umbrellas';
const WORDS = {
	en: { applied: /Applied/, changed: /has changed/, forced: /Force-completed/, partly: /Partly/, skipped: /1 step skipped/ },
	zh: { applied: /已执行/, changed: /变化/, forced: /强制结束/, partly: /部分/, skipped: /跳过 1/ },
};
const world = new World(treatyd);
let web;

async function show(page, name) {
	await page.screenshot({ path: join(shots, `lists-${name}.png`) });
	await web.audit(page, name);
}

/* Payments whose participant refuses the commit. The keys 1 and 10 to 15 share a prefix. */
async function failPayments(lang) {
	const xids = [];
	for (let i = 0; i < 16; i++) {
		const { xid } = await world.api('transactions', { name: `pay-${lang}`, application: 'billing', business_key: `invoice-${i}` });
		const url = world.at('/refuse');
		await world.api(`transactions/${xid}/branches`, { mode: 'TCC', confirm: url, cancel: url });
		await world.api(`transactions/${xid}/commit`, {});
		await until('the refusal', async () => (await world.api(`transactions/${xid}`)).hung);
		xids.push(xid);
	}
	return xids;
}

async function actOnCheckedRows(page, lang, xids) {
	await web.go(page, `/transactions?text=pay-${lang}`, 'tbody tr');
	assert.equal(await text(page, 'tbody td a'), 'invoice-0');
	for (const i of [1, 3, 4]) await page.locator(`tr[data-xid="${xids[i]}"] input`).check();
	await show(page, `checked-${lang}`);
	const bottom = await page.locator('tbody tr').nth(11).evaluate((row) => row.getBoundingClientRect().bottom + globalThis.scrollY);
	assert.ok(bottom <= 800, `the twelfth row ends at ${bottom} px`);

	await page.locator('.head button.primary').click();
	await page.locator('dialog select').selectOption('give-up');
	await page.locator('dialog textarea').fill(`written off (${lang})`);
	await page.locator('dialog button[type=submit]:enabled').waitFor();
	await world.api(`transactions/${xids[4]}/stop`, { reason: 'after the preview' });
	web.expected = true;
	await page.locator('dialog button[type=submit]').click();
	await page.locator('dialog textarea').waitFor({ state: 'detached' });
	await show(page, `applied-${lang}`);
	const results = await page.locator('dialog tbody tr').allInnerTexts();
	['applied', 'applied', 'changed'].forEach((result, i) => assert.match(results[i], WORDS[lang][result]));
	web.expected = false;
	await page.locator('dialog .buttons button').first().click(); // a fresh preview of the changed one
	await page.locator('dialog button[type=submit]:enabled').waitFor();
	assert.deepEqual(await page.locator('dialog tbody a').allInnerTexts(), ['invoice-4']);
	await until('the archive', async () => (await world.api(`transactions?state=finished&name=pay-${lang}`)).transactions.length >= 2);
	const active = (await world.api(`transactions?name=pay-${lang}`)).transactions.map((tx) => tx.xid);
	assert.deepEqual(xids.filter((xid) => !active.includes(xid)), [xids[1], xids[3]]);
}

async function findCompleted(page, lang, xids) {
	await web.go(page, `/transactions?state=finished&text=pay-${lang}`, 'tbody tr');
	await page.locator('button.count').click();
	assert.match(await text(page, '.total'), /^\D*2\D*$/);
	await show(page, `completed-${lang}`);
	const [branch] = (await world.api(`transactions/${xids[3]}`)).branches;
	for (const [path, keys] of [
		[`/transactions?state=finished&branch=${branch.id}`, ['invoice-3']],
		[`/search?q=${branch.id}`, ['invoice-3']],
		[`/transactions?state=finished&text=pay-${lang}&error=not+enough`, ['invoice-1', 'invoice-3']],
	]) {
		await web.go(page, path, 'tbody tr, .empty');
		assert.deepEqual((await page.locator('tbody a').allInnerTexts()).sort(), keys, path);
		assert.match(await text(page, 'tbody tr'), WORDS[lang].forced);
	}
	await web.go(page, '/transactions?state=finished&error=another+error', '.empty');
	await page.locator('nav a[href$="/audit"]').click();
	await page.locator('tbody tr', { hasText: `written off (${lang})` }).nth(1).waitFor();
}

/* Two of a message's three dead letters are checked, and another one arrives while the dialog is open. */
async function actOnCheckedLetters(page, lang) {
	const letters = async () => (await world.api('dead-letters')).dead_letters.map((letter) => letter.branch);
	const send = async (key, n) => {
		const deliveries = Array(n).fill({ to: world.at('/refuse') });
		await world.api('messages', { name: 'mail', business_key: key, submit: true, deliveries });
		await page.locator('main tbody tr', { hasText: key }).nth(n - 1).waitFor();
	};
	await web.go(page, '/dead-letters', 'tbody tr, .empty');
	await send(`receipt-${lang}`, 3);
	const [first, , third] = (await letters()).slice(-3);
	for (const id of [first, third]) await page.locator(`input[aria-label$=" ${id}"]`).check();
	await show(page, `letters-${lang}`);
	await page.locator('.head button.primary').click();
	await page.locator('dialog select').selectOption('give-up');
	await page.locator('dialog textarea').fill('sent by hand');
	await send(`late-${lang}`, 1);
	const before = await letters();
	await page.locator('dialog button[type=submit]:enabled').click();
	await page.locator('dialog textarea').waitFor({ state: 'detached' });
	await show(page, `letters-applied-${lang}`);
	assert.deepEqual(await letters(), before.filter((id) => id !== first && id !== third));
	await web.go(page, `/messages?text=receipt-${lang}`, 'tbody tr');
	assert.match(await text(page, 'tbody tr'), WORDS[lang].partly);
}

async function seeSkippedStep(page, lang) {
	const definition = { name: `ship-${lang}`, recovery: 'forward', steps: [{ name: 'label', action: world.at('/busy') }] };
	const { xid } = await world.api('sagas', { definition });
	await until('the failure', async () => (await world.api(`sagas/${xid}`)).last_error);
	await world.api(`sagas/${xid}/skip`, { reason: 'printed by hand' });
	await web.go(page, `/sagas?state=finished&text=ship-${lang}`, 'tbody tr');
	assert.match(await text(page, 'tbody tr'), WORDS[lang].skipped);
}

async function seeLockWait(page, lang) {
	const held = await holdAndWait(world);
	await web.go(page, '/locks', 'section:has(#waits) tbody tr');
	assert.deepEqual(await page.locator('section:has(#waits) tbody a').allInnerTexts(), ['waits', 'holds']);
	await show(page, `waits-${lang}`);
	await held.end();
}

/* Each response takes 1.5 s, and transactions keep beginning until the list has loaded and refreshed. */
async function loadOverSlowLink(page) {
	await page.route('**/api/v1/transactions?*', (route) => sleep(1500).then(() => route.continue()).catch(() => {}));
	await page.goto(`${world.base}/console/transactions?sort=-number`);
	await page.locator('.flow.live').waitFor();
	for (const name of ['first wave', 'second wave'])
		await until(`the ${name} in the list`, async () => {
			await world.api('transactions', { name });
			await sleep(200);
			return page.locator('tbody a', { hasText: name }).count();
		});
}

world.endOnSignals(() => web?.close());
try {
	await world.begin();
	await world.api('users', { name: 'ann', role: 'operator', password: PASSWORD });
	web = new Browser(world.base, folderOf(shots));
	await web.launch(out);
	for (const lang of ['en', 'zh']) {
		const xids = await failPayments(lang);
		const page = await web.open(lang, 'light', { viewport: { width: 1280, height: 800 } });
		await page.goto(`${world.base}/console/account`);
		await login(page, 'ann', PASSWORD);
		await page.locator('.facts').waitFor();
		await actOnCheckedRows(page, lang, xids);
		await findCompleted(page, lang, xids);
		await actOnCheckedLetters(page, lang);
		await seeSkippedStep(page, lang);
		await seeLockWait(page, lang);
		if (lang === 'en') await loadOverSlowLink(page);
		await page.context().close();
	}
	assert.deepEqual(web.problems, []);
} finally {
	await web?.close();
	await world.end();
}
