/* Those who use the console: the first login, users with roles, and what each
 * role sees and may not do. */
import { strict as assert } from 'node:assert';
import { readFileSync } from 'node:fs';
import { login, text } from './browser.mjs';

const PASSWORDS = {
	admin: 'a quiet harbour at dawn',
	operator: 'seven green umbrellas',
	viewer: 'a lamp beside the window',
};

async function choosePassword(page, old, next) {
	await page.locator('input[autocomplete=current-password]').fill(old);
	const fields = page.locator('input[autocomplete=new-password]');
	await fields.nth(0).fill(next);
	await fields.nth(1).fill(next);
	await page.locator('button[type=submit]').click();
}

/* The one-time password stands in a file after treatyd's first start, lets
 * one in once, and has to be changed before anything else. */
export async function firstLogin(world, web) {
	const once = readFileSync(`${world.data}/admin-password`, 'ascii');
	assert.ok(!world.said.includes(once), 'the log has the password');
	const page = await web.open('en', 'light');
	await page.goto(`${world.base}/console/topics`);
	await page.locator('form.card').waitFor();
	await login(page, 'admin', 'a guess');
	await page.locator('form.card [role=alert]').waitFor();
	assert.equal(await page.locator('nav').count(), 0);
	await login(page, 'admin', once);
	await page.locator('input[autocomplete=new-password]').first().waitFor();
	await web.picture(page, 'password-en');
	await web.audit(page, 'password');
	const fields = page.locator('input[autocomplete=new-password]');
	await fields.nth(0).fill('one thing and another');
	await fields.nth(1).fill('another thing and one');
	assert.ok(await page.locator('button[type=submit]').isDisabled());
	await choosePassword(page, once, PASSWORDS.admin);
	await page.locator('.empty').waitFor(); // the page that was asked for: no topics
	assert.ok(page.url().endsWith('/console/topics'));
	assert.match(await text(page, '.person'), /admin/);
	await page.context().close();
	return ['admin', PASSWORDS.admin];
}

/* Made by the admin; each gets a one-time password that is shown once. */
export async function makeUsers(world, web, admin) {
	const page = await web.open('en', 'light');
	await page.goto(`${web.base}/console/access`);
	await login(page, ...admin);
	const made = {};
	for (const role of ['operator', 'viewer']) {
		await page.locator('section:has(#users) button.primary').click();
		await page.locator('dialog input[type=text]').fill(`${role}1`);
		await page.locator('dialog .choice', { hasText: new RegExp(`^${role}`) }).locator('input').check();
		await web.audit(page, 'add a user');
		await page.locator('dialog button[type=submit]').click();
		const once = await page.locator('dialog .secret').innerText();
		if (role === 'viewer') await web.picture(page, 'user-added-en');
		await page.keyboard.press('Escape');
		await page.locator('tbody tr', { hasText: `${role}1` }).waitFor();
		made[role] = [`${role}1`, PASSWORDS[role]];
		await enterFirst(web, `${role}1`, once, PASSWORDS[role]);
	}
	await page.locator('section:has(#tokens) button.primary').click();
	await page.locator('dialog input[type=text]').fill('ci');
	await page.locator('dialog button[type=submit]').click();
	assert.match(await page.locator('dialog .secret').innerText(), /^tty_/);
	await page.keyboard.press('Escape');
	await page.locator('section:has(#tokens) tbody tr', { hasText: 'ci' }).waitFor();
	await page.locator('section:has(#applications) button.primary').click();
	await page.locator('dialog input[type=text]').first().fill('till');
	await page.locator('dialog .notice', { hasText: 'refused without a key' }).waitFor();
	await web.picture(page, 'first-key-en');
	await page.locator('dialog button[type=submit]').click();
	await page.locator('dialog .secret').first().waitFor();
	assert.equal(await page.locator('dialog .secret').count(), 2); // its id, its secret
	await page.keyboard.press('Escape');
	await page.locator('section.sub tbody tr').first().waitFor();
	assert.match(await text(page, 'section.sub'), /till/);
	for (const [deaf, said] of [[false, /Delivered in/], [true, /Delivery failed[^]*HTTP 500/]]) {
		world.deaf = deaf;
		await page.locator('section:has(#webhook) button').click();
		await page.locator('section:has(#webhook) .notice', { hasText: said }).waitFor();
	}
	world.deaf = false;
	await web.audit(page, 'a tested webhook');
	await page.context().close();
	return made;
}

async function enterFirst(web, user, once, password) {
	const page = await web.open('en', 'light');
	await page.goto(`${web.base}/`);
	await login(page, user, once);
	await page.locator('input[autocomplete=new-password]').first().waitFor();
	await choosePassword(page, once, password);
	await page.locator('.tile').first().waitFor();
	await page.context().close();
}

/* A viewer sees what could be done and why not by them; other pages are not
 * even in the menu. */
export async function roles(world, web, things, people) {
	const page = await web.open('en', 'light');
	await page.goto(`${world.base}/console/transactions/${things.hung}`);
	await login(page, ...people.viewer);
	const button = page.locator('.head .actions button').first();
	await button.waitFor();
	assert.equal(await button.getAttribute('aria-disabled'), 'true');
	const why = page.locator(`#${(await button.getAttribute('aria-describedby')).replace(/:/g, '\\:')}`);
	assert.match(await why.textContent(), /operator or admin; yours is viewer/);
	await button.click({ force: true });
	assert.equal(await page.locator('dialog').count(), 0);
	assert.match(await text(page, '.trouble'), /operator or admin; yours is viewer/);
	await web.picture(page, 'viewer-en');
	assert.equal(await page.locator('nav a', { hasText: 'Audit' }).count(), 0);
	await web.go(page, '/access', 'h1');
	assert.match(await text(page, 'main'), /Requires the role admin/);
	// It is not the page alone that refuses.
	const status = await page.evaluate(async (xid) => {
		const { csrf } = await (await fetch('/api/v1/me')).json();
		const answer = await fetch(`/api/v1/transactions/${xid}/retry`, {
			method: 'POST', body: '{"reason":"x"}',
			headers: { 'Content-Type': 'application/json', 'X-Treaty-CSRF': csrf },
		});
		return answer.status;
	}, things.hung);
	assert.equal(status, 403);
	web.problems = web.problems.filter((p) => !/status of 403/.test(p));
	await page.locator('.settings button', { hasText: 'Log out' }).click();
	await page.locator('form.card').waitFor();
	assert.equal((await page.evaluate(async () => (await fetch('/api/v1/me')).status)), 401);
	await page.context().close();
}

/* Each change takes a reason, has the effect that its dialog names, and is in the audit log with its values. */
export async function changeAccess(world, web, page, people) {
	const confirm = async (reason) => {
		await page.locator('dialog textarea').fill(reason);
		await page.locator('dialog button[type=submit]').click();
	};
	const viewer = await web.open('zh', 'light');
	await viewer.goto(`${world.base}/`);
	await login(viewer, ...people.viewer);
	await viewer.locator('.flow.live').waitFor();
	await world.api('tokens', { label: 'old', scopes: ['read'], expires_in_ms: 1 });

	await web.go(page, '/access', 'section.sub tbody tr');
	await page.locator('section:has(#tokens) tr', { hasText: 'old' }).locator('.badge', { hasText: 'Expired' }).waitFor();
	await page.getByRole('button', { name: 'Change the role of viewer1' }).click();
	await page.locator('dialog .choice input').last().check();
	await confirm('on call');
	await viewer.locator('nav a[href$="/access"]').click();
	await viewer.locator('section:has(#users) button.primary').click();
	await viewer.locator('dialog input[type=text]').fill('张三');
	web.expected = true;
	await viewer.keyboard.press('Enter');
	assert.match(await text(viewer, 'dialog [role=alert] .mono'), /用户名/);
	web.expected = false;

	await page.locator('section.sub', { hasText: 'till' }).getByRole('button', { name: 'Revoke' }).click();
	assert.match(await text(page, 'dialog'), /disconnected immediately.*only key of till/s);
	assert.ok(await page.locator('dialog button[type=submit]').isDisabled());
	await page.locator('dialog input[type=checkbox]').check();
	await web.picture(page, 'revoke-only-key-en');
	await confirm('the till is sold');
	await page.locator('dialog').waitFor({ state: 'detached' });
	assert.deepEqual((await world.api('applications/till/keys')).keys, []);

	await world.api('users', { name: 'forgetful', role: 'viewer' });
	await world.api('users/forgetful', { reset_password: true, reason: 'lost it' });
	await web.go(page, '/audit', 'tbody tr', 'audit-changes-en');
	for (const [entry, shown] of [
		['on call', /Role: viewer → admin/], ['the till is sold', /without a key: allowed/], ['Create token', /Scopes: read/],
		['Denied request', /viewer1.*Permission denied/s], ['lost it', /Password reset: yes/i],
	])
		assert.match(await page.locator('tbody tr', { hasText: entry }).first().innerText(), shown);
	await web.go(viewer, '/audit', 'tbody tr', 'audit-changes-zh');
	await viewer.context().close();
}

/* A session that ends while one looks: the login comes, and then the same page. */
export async function sessionEnds(world, web, page, account) {
	await web.go(page, '/machines/reserve?version=1.0', '.node');
	await page.context().clearCookies();
	await page.evaluate(() => document.querySelector('nav a[href="/console/topics"]').click());
	await page.locator('form.card').waitFor();
	await page.locator('.notice.warn').waitFor();
	await login(page, ...account);
	await page.locator('tbody tr').first().waitFor();
	assert.ok(page.url().endsWith('/console/topics'));
}
