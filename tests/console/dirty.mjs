/* The demo's dirty checkout: a wallet was written by hand while an order waited
 * for its decision, so its undo hangs. Found, read, resolved and seen to end. */
import { strict as assert } from 'node:assert';
import { login } from './browser.mjs';
import { until } from './world.mjs';

const WORDS = {
	en: { overview: /found dirty rows/, resolve: 'Resolve', rolled: /^Rolled back$/, reason: 'the wallet was written by mistake' },
	zh: { overview: /发现脏数据/, resolve: '处理', rolled: /^已回滚$/, reason: '钱包被误改' },
};

const GIVE_BACK = 0;
const USE_UNDO = 1;

/* `way`: which of the choices; `left`: what the wallet has then. */
async function repair(world, web, lang, colours, way, left, account) {
	const user = `dirty-${lang}`;
	const say = WORDS[lang];
	const xid = await world.dirtyCheckout(user, 77);
	assert.equal(await world.balance(user), 77);
	const page = await web.open(lang, colours);
	await page.goto(`${world.base}/`);
	await login(page, ...account);

	const link = page.locator('.incident', { hasText: say.overview }).locator(`a[href$="${xid}"]`);
	await link.waitFor();
	await web.picture(page, `dirty-overview-${lang}`);
	await link.click();

	// The difference: what was, what the branch left, what is there now.
	const cells = page.locator('.difference tr.outside td');
	await cells.first().waitFor();
	assert.deepEqual(await cells.allInnerTexts().then((t) => t.map((c) => c.replace(/\s*\(.*\)$/s, ''))), ['10000', '9940', '77']);
	await web.picture(page, `dirty-${lang}`);
	await web.audit(page, 'a dirty checkout');

	await page.locator('.trouble .next button', { hasText: say.resolve }).click();
	const verb = page.locator('dialog button[type=submit]');
	await verb.waitFor();
	// Space on a focused choice would select it, and the focus ring looks like a selection.
	assert.equal(await page.locator('dialog .choice input:is(:checked, :focus)').count(), 0);
	await web.picture(page, `dirty-undecided-${lang}`);
	await page.locator('dialog textarea').fill(say.reason);
	assert.ok(await verb.isDisabled(), 'nothing was decided yet');
	await page.locator('dialog .choice input').nth(way).check();
	await page.locator('dialog .plan li').first().waitFor();
	assert.match(await page.locator('dialog .reverted').first().innerText(), new RegExp(`^${left} `));
	assert.equal(await world.balance(user), 77, 'a dry run changes nothing');
	await web.picture(page, `dirty-resolve-${lang}`);
	await web.audit(page, 'the decision about a dirty row');
	await verb.click();

	await page.locator('.facts .badge', { hasText: say.rolled }).waitFor();
	await page.locator('.difference').waitFor({ state: 'detached' });
	await until('the wallet', async () => (await world.balance(user)) === left);
	assert.match(await page.locator('section:has(#story) .table').innerText(), new RegExp(say.reason));
	await web.picture(page, `dirty-done-${lang}`);
	await page.context().close();
}

export async function repairDirty(world, web, services, account) {
	await world.checkout(services);
	await repair(world, web, 'en', 'light', GIVE_BACK, 137, account);
	await repair(world, web, 'zh', 'dark', USE_UNDO, 10000, account);
}
