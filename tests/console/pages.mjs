#!/usr/bin/env node
/*
 * The console in a real browser: pages.mjs CONSOLE_OUT TREATYD SHOTS [SERVICE…]
 *
 * Starts a treatyd and a participant, makes transactions of every kind over
 * REST, and does what people do: the first login, other users, every page in
 * both languages, and the work of an operator, once with the keyboard alone.
 * With the checkout's services (order, user, goods) it finds a dirty checkout
 * and repairs it. A picture of each page is kept. Any error of the browser's
 * console, any request that leaves the coordinator's origin, and what would
 * keep people from using it (see browser.mjs) is a failure.
 */
import { strict as assert } from 'node:assert';
import { resolve } from 'node:path';
import { answerSteps } from './answer_step.mjs';
import { Browser, login, text } from './browser.mjs';
import { repairDirty } from './dirty.mjs';
import { changeAccess, firstLogin, makeUsers, roles, sessionEnds } from './people.mjs';
import { makeThings, holdAndWait } from './things.mjs';
import { folderOf, stop, until, World } from './world.mjs';

const [out, treatyd, shots, ...services] = process.argv.slice(2).map((p) => resolve(p));
const world = new World(treatyd);
let web;

/* Every page, in one language; nothing that a reader sees is a bare key. */
async function look(lang, colours, things, [user, password]) {
	const page = await web.open(lang, colours);
	const shot = (name) => `${name}-${lang}`;
	await page.goto(`${world.base}/`);
	await page.locator('form.card').waitFor();
	await web.picture(page, shot('login'));
	await web.audit(page, 'login');
	await login(page, user, password);
	await page.locator('.tile').first().waitFor();
	assert.equal(await text(page, 'h1'), lang === 'zh' ? '概览' : 'Overview');
	assert.equal(await page.locator('html').getAttribute('lang'), lang === 'zh' ? 'zh-CN' : 'en');

	await web.go(page, '', '.incident');
	await page.locator('section:has(#census) tr.hung').first().waitFor();
	assert.match(await text(page, 'section:has(#census)'), /12\d/);
	await page.locator('.chart .line[d*=L]').first().waitFor({ state: 'attached' }); // two samples make a rate
	await page.locator('section:has(#latencies) td .num').first().waitFor();
	await web.picture(page, shot('overview'));
	await web.go(page, '/transactions', 'tbody tr', shot('transactions'));
	await web.go(page, `/transactions/${things.tcc}`, '.timeline svg', shot('transaction'));
	await web.go(page, `/transactions/${things.hung}`, '.notice.bad', shot('hung'));
	assert.match(await text(page, '.facts'), /transfer <b>"&/);
	await web.go(page, '/sagas?state=finished', 'tbody tr', shot('sagas'));
	await web.go(page, `/sagas/${things.saga}`, '.node.done', shot('saga'));
	await page.locator('.edge.taken').nth(2).waitFor({ state: 'attached' }); // with its definition
	assert.equal(await page.locator('.edge.taken').count(), 3);
	assert.match(await text(page, '.code >> nth=-1'), /"n": 2/);
	await web.go(page, `/sagas/${things.stuck}`, '.graph .node', shot('saga-under-way'));
	await web.go(page, '/machines', 'tbody tr', shot('machines'));
	await web.go(page, '/machines/reserve?version=1.0', '.node', shot('machine'));
	assert.equal(await page.locator('.node').count(), 6);
	await web.go(page, '/messages', 'tbody tr', shot('messages'));
	await web.go(page, `/messages/${things.dead}`, '.notice.bad', shot('message'));
	await web.go(page, '/dead-letters', 'tbody tr', shot('dead-letters'));
	await web.go(page, '/topics', 'tbody tr', shot('topics'));
	await web.go(page, '/agents', 'section:has(#origins) tbody tr', shot('agents'));
	await web.go(page, '/jobs', '.empty', shot('jobs'));
	await web.go(page, '/audit', 'tbody tr', shot('audit'));
	await web.go(page, '/access', 'section:has(#users) tbody tr', shot('access'));
	await web.go(page, '/account', '.facts', shot('account'));
	await locks(page, shot);
	if (lang === 'zh') await allChinese(page, things);
	await web.go(page, '/nothing', 'h1');
	assert.equal(await text(page, 'h1'), lang === 'zh' ? '页面不存在' : 'Page not found');
	await web.go(page, '/transactions/127.0.0.1:7090:1', '[role=alert]');
	await page.context().close();
}

/* The coordinator's own sentences, too: what happened, and what an action would do. */
async function allChinese(page, things) {
	for (const path of [`transactions/${things.hung}`, `transactions/${things.busy}`, `messages/${things.dead}`,
		`sagas/${things.saga}`, `sagas/${things.stuck}`]) {
		await web.go(page, `/${path}`, '.story');
		for (const told of await page.locator('.story').allInnerTexts()) assert.match(told, /[\u4e00-\u9fff]/);
	}
	await web.go(page, `/transactions/${things.busy}`, '.head .actions button');
	for (const button of await page.locator('.head .actions button').all()) {
		await button.click();
		const told = page.locator('dialog .plan li, dialog [role=alert] .mono');
		await told.first().waitFor();
		for (const text of await told.allInnerTexts()) assert.match(text, /[\u4e00-\u9fff]/);
		await page.keyboard.press('Escape');
	}
}

/* At night, on a phone: nothing is wider than the window but what scrolls by
 * itself, and a row is a card whose cells say what they are. */
async function phone(things, account) {
	const page = await web.open('en', 'dark');
	await page.setViewportSize({ width: 390, height: 844 });
	await page.goto(`${world.base}/`);
	await login(page, ...account);
	await page.locator('.tile').first().waitFor();
	for (const [path, wait, name] of [
		['', '.incident', 'overview'], ['/transactions', 'tbody tr', 'transactions'],
		[`/transactions/${things.hung}`, '.trouble', 'hung'], [`/sagas/${things.saga}`, '.node', 'saga'],
		['/dead-letters', 'tbody tr', 'dead-letters'], ['/locks', '.filters', 'locks'],
		['/agents', 'tbody tr', 'agents'], ['/audit', 'tbody tr', 'audit'], ['/access', 'tbody tr', 'access'],
	]) {
		await web.go(page, path, wait, `phone-${name}`);
		const [all, window] = await page.evaluate(() => [document.documentElement.scrollWidth, innerWidth]);
		assert.ok(all <= window, `${path || '/'} is ${all} wide in a window of ${window}`);
	}
	await web.go(page, '/transactions', 'tbody tr');
	const head = await page.locator('tbody td').nth(1).evaluate((e) => getComputedStyle(e, '::before').content);
	assert.equal(head, '"Status"');
	await page.context().close();
}

/* One has a row, another waits for it, and it is drawn. */
async function locks(page, shot) {
	const held = await holdAndWait(world);
	await web.go(page, '/locks', '.edge.wait', shot('locks'));
	assert.equal(await page.locator('.graph a').count(), 2);
	const row = page.locator('section:has(#waits) tbody tr');
	assert.equal(await row.count(), 1);
	assert.match(await row.innerText(), new RegExp(`${held.waiter}.*${held.holder}`, 's'));
	await web.go(page, '/locks?waited_for=1', 'section:has(#held) tbody tr');
	assert.equal(await page.locator('section:has(#held) tbody tr').count(), 1);
	assert.match(await text(page, 'section:has(#held) tbody tr'), new RegExp(held.holder));
	await held.end();
	await page.locator('.edge.wait').waitFor({ state: 'detached' });
}

async function names(page) {
	return page.locator('tbody tr').evaluateAll((rows) => rows.map((row) => row.dataset.xid));
}

/* Filters and pages are in the address, so they can be sent and gone back to. */
async function pageThrough(page) {
	await web.go(page, '/transactions?text=waits', 'tbody tr');
	const first = await names(page);
	assert.equal(first.length, 50);
	await page.keyboard.press('n');
	await page.waitForURL(/after=/);
	await page.waitForFunction((old) => document.querySelector('tbody tr').dataset.xid !== old, first[0]);
	const second = await names(page);
	assert.equal(new Set([...first, ...second]).size, 100);
	await page.goBack();
	await page.waitForFunction((old) => document.querySelector('tbody tr').dataset.xid === old, first[0]);
	await page.locator('main input[type=search]').fill('waits 117');
	await page.waitForURL(/text=waits\+117/);
	await page.waitForFunction(() => document.querySelectorAll('tbody tr').length === 1);
	await page.locator('h1').click();
	await page.keyboard.press('j');
	await page.keyboard.press('Enter');
	await page.waitForURL(/transactions\/127/);
	assert.match(await text(page, '.facts'), /waits 117/);
	await page.keyboard.press('g');
	await page.keyboard.press('d');
	await page.waitForURL(/dead-letters/);
	await page.keyboard.press('?');
	await page.locator('dialog[open] kbd').first().waitFor();
	await page.keyboard.press('Escape');
	await page.locator('dialog').waitFor({ state: 'detached' });
}

/* Tab until it is focused; each stop on the way must be seen. */
async function tabTo(page, selector, most = 60) {
	for (let i = 0; i < most; i++) {
		await page.keyboard.press('Tab');
		const at = await page.evaluate((wanted) => {
			const e = document.activeElement;
			const style = getComputedStyle(e);
			return {
				there: e.matches(wanted), what: e.outerHTML.slice(0, 90),
				seen: e === document.body || style.outlineStyle !== 'none' || !!e.closest('svg'),
			};
		}, selector);
		assert.ok(at.seen, `the focus is not seen on ${at.what}`);
		if (at.there) return;
	}
	assert.fail(`${selector} is not reached by Tab`);
}

/* The operator's work without a mouse: the cause is gone, so what hangs is
 * tried again, with a reason that stands in the history afterwards. */
async function retryByKeyboard(xid, [user, password]) {
	const page = await web.open('en', 'light');
	// No key may fall between the form and its focus.
	await page.addInitScript(() => new MutationObserver(() => {
		if (document.querySelector('form.card')) window.firstFocus ??= document.activeElement.outerHTML;
	}).observe(document, { childList: true, subtree: true }));
	await page.goto(`${world.base}/console/transactions?hung=1`);
	await page.locator('form.card').waitFor();
	assert.match(await page.evaluate(() => window.firstFocus), /^<input [^>]*autocomplete="username"/);
	await page.keyboard.type(user);
	await page.keyboard.press('Tab');
	await page.keyboard.type(password);
	await page.keyboard.press('Enter');
	await page.locator('tbody tr').first().waitFor(); // the page that was asked for
	assert.ok(page.url().endsWith('/console/transactions?hung=1'));
	await page.keyboard.press('j');
	while (!(await page.evaluate(() => document.activeElement.href)).endsWith(xid)) {
		await page.keyboard.press('j');
	}
	await page.keyboard.press('Enter');
	await page.locator('.notice.bad').waitFor();
	assert.equal(await page.evaluate(() => document.activeElement.tagName), 'H1');
	world.refusing = false;
	await tabTo(page, '.head .actions button');
	await page.keyboard.press('Enter');
	await page.locator('dialog .plan li').first().waitFor();
	assert.equal(await page.evaluate(() => document.activeElement.tagName), 'TEXTAREA');
	assert.ok(await page.locator('dialog button[type=submit]').isDisabled());
	await page.keyboard.type('the bank is back');
	await web.picture(page, 'retry-en');
	await web.audit(page, 'retry dialog');
	await tabTo(page, 'dialog button[type=submit]', 5);
	await page.keyboard.press('Enter');
	await page.locator('.facts .badge', { hasText: /^Committed$/ }).waitFor();
	assert.match(await text(page, 'section:has(#story) .table'), /the bank is back/);
	assert.equal(await page.locator('.notice.bad').count(), 0);
	assert.equal(await page.evaluate(() => document.activeElement.tagName), 'H1'); // the button is gone
	assert.match(await page.locator('[role=status]').allInnerTexts().then((t) => t.join()), /Retry: /);
	await page.context().close();
}

/* Stopped, and going on again; what changed meanwhile is not overridden. */
async function stopAndResume(page, xid) {
	const act = async (name) => {
		await page.locator('.head .actions button', { hasText: name }).click();
		await page.locator('dialog .plan li').first().waitFor();
		await page.locator('dialog textarea').fill(`${name} for a test`);
	};
	const verb = page.locator('dialog button[type=submit]');
	await web.go(page, `/transactions/${xid}`, '.head .actions button');
	await act('Pause');
	await world.api(`transactions/${xid}/stop`, { reason: 'somebody else was faster' });
	web.expected = true; // the browser tells of the 409, too
	await verb.click();
	await page.locator('dialog .changed').waitFor();
	await page.locator('dialog .changed button').waitFor(); // with the fresh preview
	web.expected = false;
	assert.ok(await verb.isDisabled());
	await web.picture(page, 'changed-en');
	await page.locator('dialog .changed button').click();
	await page.locator('dialog .changed').waitFor({ state: 'detached' });
	await page.keyboard.press('Escape');
	await page.locator('dialog').waitFor({ state: 'detached' });
	// Where it was, and when that is not there any more at the page's head: never
	// on another button that took its place.
	assert.ok(['Pause', 'nobody is there'].includes(await page.evaluate(() => document.activeElement.innerText)));
	await page.locator('.facts .badge', { hasText: 'Paused' }).waitFor();
	assert.equal(await page.evaluate(() => document.activeElement.innerText), 'nobody is there');
	await act('Resume');
	await verb.click();
	await page.locator('.facts .badge', { hasText: 'Paused' }).waitFor({ state: 'detached' });
	const said = await text(page, 'section:has(#story) .table');
	assert.match(said, /somebody else was faster/);
	assert.match(said, /resumed by user admin: Resume for a test/);
	await web.go(page, `/audit?xid=${xid}`, 'tbody tr');
	assert.match(await text(page, 'tbody'), /Resume for a test/);
}

/* One action for many: how many is told before, what came of each after. */
async function batch(page) {
	await web.go(page, '/transactions?text=waits+11', 'tbody tr');
	const n = await page.locator('tbody tr').count();
	await page.locator('.head .actions button').click();
	await page.locator('dialog select').first().selectOption('rollback');
	await page.locator('dialog .plan strong', { hasText: String(n) }).waitFor();
	await page.locator('dialog textarea').fill('nobody waits any more');
	await web.picture(page, 'batch-en');
	await page.locator('dialog button[type=submit]').click();
	const applied = page.locator('section:has(#results) tbody tr', { hasText: 'Applied' });
	await applied.nth(n - 1).waitFor();
	assert.equal(await applied.count(), n);
	await web.audit(page, 'batch results');
	await web.picture(page, 'batch-done-en');
	await page.goBack();
	await page.locator('.empty').waitFor();
}

/* What the coordinator refuses is told in words, and the dialog stays. */
async function refused(page, things) {
	await web.go(page, '/dead-letters', 'tbody tr');
	await page.locator('tbody button').first().click();
	await page.locator('dialog .plan li').first().waitFor();
	await page.locator('dialog textarea').fill('again');
	await page.route('**/replay', (route) => route.fulfill({
		status: 409, contentType: 'application/problem+json',
		body: '{"code":"wrong_state","detail":"it has finished"}',
	}));
	web.expected = true;
	await page.locator('dialog button[type=submit]').click();
	await page.locator('dialog [role=alert]', { hasText: 'it has finished' }).waitFor();
	await page.unroute('**/replay');
	web.expected = false;
	await page.locator('dialog button[type=submit]').click();
	await page.waitForFunction(() => !document.querySelector('dialog'));
	const history = (await world.api(`messages/${things.dead}`)).history.map((line) => line.text).join('\n');
	assert.match(history, /again/);
}

/* What happens elsewhere is seen without asking, and nothing moves: the list
 * stays where it was scrolled to, the focus on its row. */
async function live(page) {
	await web.go(page, '/transactions?text=waits', 'tbody tr');
	await page.locator('.flow.live').waitFor();
	const asked = [];
	page.on('request', (r) => asked.push(r.url()));
	const link = page.locator('tbody tr:nth-child(30) a');
	await link.focus();
	const before = await page.evaluate(() => [scrollY, document.activeElement.innerText]);
	assert.ok(before[0] > 0);
	const xid = (await names(page))[3];
	await world.api(`transactions/${xid}/rollback`, {});
	await page.locator(`tbody a[href$="${xid}"]`).waitFor({ state: 'detached' });
	const [y, focused] = await page.evaluate(() => [scrollY, document.activeElement.innerText]);
	assert.equal(focused, before[1]);
	assert.ok(Math.abs(y - before[0]) < 80, `it scrolled from ${before[0]} to ${y}`);
	assert.ok(asked.every((url) => url.includes('/api/v1/')), `it loaded ${asked}`);
}

/* While the answer to another filter is not there, the old rows don't pass for it. */
async function unanswered(page) {
	await web.go(page, '/transactions?text=waits', 'tbody tr');
	assert.equal(await page.locator('.table[aria-busy=true]').count(), 0);
	await page.route('**/transactions?*text=other*', (route) => route.abort());
	web.expected = true;
	await page.locator('main input[type=search]').fill('other');
	await page.locator('.offline').waitFor();
	assert.equal(await page.locator('.table[aria-busy=true]').count(), 1);
	await page.unroute('**/transactions?*text=other*');
	await page.locator('.empty').waitFor();
	web.expected = false;
}

/* The coordinator goes and comes back: what was shown stays, and says so. */
async function offline(account) {
	const page = await web.open('en', 'light');
	await page.goto(`${world.base}/`);
	await login(page, ...account);
	await page.locator('.tile').first().waitFor();
	web.expected = true;
	await stop(world.coordinator);
	await page.locator('.offline').waitFor();
	assert.ok((await page.locator('.tile').count()) > 5);
	await web.picture(page, 'offline-en');
	await world.start();
	await page.locator('.offline').waitFor({ state: 'detached' });
	await page.reload(); // the session has survived the restart
	await page.locator('.tile').first().waitFor();
	web.expected = false;
	await page.context().close();
}

async function settings(page) {
	await web.go(page, '/topics', 'tbody tr');
	await page.locator('.settings select').selectOption('dark');
	const dark = await page.evaluate(() => getComputedStyle(document.body).backgroundColor);
	await page.locator('.settings .language').click();
	assert.equal(await text(page, 'h1'), '主题');
	await page.reload();
	await page.locator('tbody tr').first().waitFor();
	assert.equal(await text(page, 'h1'), '主题');
	assert.equal(await page.evaluate(() => getComputedStyle(document.body).backgroundColor), dark);
	assert.ok(dark.match(/\d+/g).every((part) => Number(part) < 50), dark);
	await page.locator('.settings .language').click();
}

world.endOnSignals(() => web?.close());
try {
	await world.begin('--lock-wait-max', '60s');
	web = new Browser(world.base, folderOf(shots));
	await web.launch(out);
	const admin = await firstLogin(world, web);
	const people = await makeUsers(world, web, admin);
	const things = await makeThings(world);
	await roles(world, web, things, people);
	await look('en', 'light', things, admin);
	await look('zh', 'dark', things, admin);
	await phone(things, admin);
	await retryByKeyboard(things.hung, people.operator);
	const page = await web.open('en', 'light');
	await page.goto(`${world.base}/`);
	await login(page, ...people.operator);
	await page.locator('.tile').first().waitFor();
	await pageThrough(page);
	await live(page);
	await unanswered(page);
	await refused(page, things);
	await settings(page);
	await page.context().close();
	const boss = await web.open('en', 'light');
	await boss.goto(`${world.base}/`);
	await login(boss, ...admin);
	await boss.locator('.tile').first().waitFor();
	await stopAndResume(boss, things.busy);
	await answerSteps(world, web, boss);
	await batch(boss);
	await changeAccess(world, web, boss, people);
	await sessionEnds(world, web, boss, admin);
	await boss.context().close();
	if (services.length > 0) await repairDirty(world, web, services, people.operator);
	await offline(admin);
	assert.deepEqual(web.problems, []);
	console.log(`${web.pictures} pictures in ${shots}, ${web.audited} pages audited`);
} finally {
	await web?.close();
	await world.end();
}
