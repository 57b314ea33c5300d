/*
 * A repair stores what its preview shows, or nothing. Ann pays Bob 100, and another writer
 * changes Bob's row before the rollback. `direct` bypasses Treaty, and is the oracle.
 */
import { strict as assert } from 'node:assert';
import { text } from './browser.mjs';
import { until } from './world.mjs';

const VERB = 'dialog button[type=submit]';
const [REVERT, RESTORE, KEEP, VALUES] = [0, 1, 2, 3];

export class Repairs {
	/* `direct` and `proxied` run SQL statements, and return their output. */
	constructor(world, web, direct, proxied) {
		Object.assign(this, { world, web, direct, proxied });
	}

	wallets() {
		return this.direct("SELECT string_agg(owner || '=' || balance, ' ' ORDER BY owner) FROM wallets");
	}

	async transfer() {
		await this.direct(
			'CREATE TABLE IF NOT EXISTS wallets (owner text PRIMARY KEY, balance bigint NOT NULL CHECK (balance >= 0), fee numeric(6,2), memo varchar(5))',
			'DELETE FROM wallets', "INSERT INTO wallets VALUES ('Ann', 1000, 1, 'a'), ('Bob', 1000, 1, 'b')");
		const { xid } = await this.world.api('transactions', { name: 'transfer', timeout_ms: 600000 });
		await this.proxied(`SET treaty_xid = '${xid}'`,
			"UPDATE wallets SET balance = balance + CASE owner WHEN 'Bob' THEN 100 ELSE -100 END, fee = 2, memo = 'paid'");
		return xid;
	}

	async hang(xid, outside) {
		await this.direct(outside);
		await this.world.api(`transactions/${xid}/rollback`, {});
		await until('the dirty rows', async () => (await this.world.api(`transactions/${xid}`)).hung);
		return xid;
	}

	async dirtyTransfer(outside = "UPDATE wallets SET balance = 1105 WHERE owner = 'Bob'") {
		return this.hang(await this.transfer(), outside);
	}

	async choose(page, xid, way) {
		await this.web.go(page, `/transactions/${xid}`, '.trouble');
		await page.locator('.trouble .next button').click();
		await page.locator('dialog textarea').fill('refund');
		await page.locator('dialog .choice input').nth(way).check();
		await page.locator(`${VERB}:enabled`).waitFor();
	}

	async confirm(page, xid) {
		await page.locator(VERB).click();
		await until('the rollback', async () => (await this.world.api(`transactions/${xid}`)).finished);
	}

	newValue(page, column) {
		return text(page, `dialog .plan tr:has(th:text-matches("^${column}")) td:last-child`);
	}

	async typeValues(page, lang) {
		const xid = await this.dirtyTransfer();
		await this.choose(page, xid, VALUES);
		const field = (name) => page.locator('.value-field', { hasText: name });
		const refused = async (name, type) => {
			await field(name).locator('.refusal', { hasText: type }).waitFor();
			if (lang === 'zh') assert.match(await text(page, '.refusal'), /[\u4e00-\u9fff]/);
			assert.ok(await page.locator(VERB).isDisabled());
			assert.equal(await page.locator('dialog .reverted').count(), 0, 'a refused value has a preview');
		};
		this.web.expected = true;
		for (const [name, typed, type, right] of [
			['fee', '7.999', 'numeric', '7.99'], ['memo', 'refund', /varchar|character varying/, 'back'],
			...['', '1000.6', '9'.repeat(20), '9,940'].map((wrong) => ['balance', wrong, /bigint|int8/, '9940']),
		]) {
			await field(name).locator('[type=text]').fill(typed);
			await refused(name, type);
			if (typed === '9,940') await this.web.picture(page, `refused-value-${lang}`);
			await field(name).locator('[type=text]').fill(right);
			await page.locator(`${VERB}:enabled`).waitFor();
		}
		await field('balance').locator('[type=checkbox]').check();
		await refused('balance', 'NULL');
		await this.web.audit(page, 'a refused value');
		await field('balance').locator('[type=checkbox]').uncheck();
		await page.locator(`${VERB}:enabled`).waitFor();
		this.web.expected = false;
		assert.match(await this.newValue(page, 'balance'), /^9940\b/);
		await this.confirm(page, xid);
		assert.equal(await this.direct('SELECT * FROM wallets ORDER BY 1'), 'Ann|1000|1.00|a\nBob|9940|7.99|back');
	}

	/* On a phone, every value is in view, and the verb comes after the preview. */
	async keepOnPhone(page, lang) {
		const size = page.viewportSize();
		await page.setViewportSize({ width: 360, height: 640 });
		const xid = await this.dirtyTransfer();
		await this.choose(page, xid, KEEP);
		assert.match(await text(page, 'dialog .plan .dirty-rows > :first-child'), /Ann.*balance: 900 → 1000/s);
		for (const cell of await page.locator('.difference td').all()) {
			const { x, width } = await cell.boundingBox();
			assert.ok(x >= 0 && x + width <= 360, `${await cell.innerText()} is cut off`);
		}
		await page.locator('dialog').evaluate((dialog) => dialog.scrollTo(0, 0));
		const plan = await page.locator('dialog .plan').boundingBox();
		assert.ok((await page.locator(VERB).boundingBox()).y > plan.y + plan.height);
		await page.locator('dialog .plan').evaluate((e) => e.scrollIntoView());
		await this.web.picture(page, `phone-keep-${lang}`);
		await this.confirm(page, xid);
		assert.equal(await this.wallets(), 'Ann=1000 Bob=1105');
		await page.setViewportSize(size);
	}

	/* Only the database knows its constraints. Its error is shown, and there is another chance. */
	async refusedByDatabase(page) {
		const xid = await this.dirtyTransfer();
		await this.choose(page, xid, VALUES);
		await page.locator('.value-field [type=text]').first().fill('-5');
		await page.locator('dialog .plan .reverted').waitFor();
		await page.locator(VERB).click();
		await page.locator('.trouble', { hasText: 'wallets_balance_check' }).waitFor();
		await this.web.picture(page, 'refused-by-database');
		assert.equal(await this.wallets(), 'Ann=900 Bob=1105');
		await this.choose(page, xid, REVERT);
		await this.confirm(page, xid);
		assert.equal(await this.wallets(), 'Ann=1000 Bob=1005');
	}

	async revertAfterAnotherChange(page) {
		const xid = await this.dirtyTransfer();
		await this.direct("UPDATE wallets SET balance = 2000 WHERE owner = 'Bob'");
		await this.choose(page, xid, REVERT);
		assert.match(await this.newValue(page, 'balance'), /-100$/);
		assert.match(await text(page, 'dialog .plan'), /were read at \d.*the difference is applied/s);
		await this.confirm(page, xid);
		assert.equal(await this.wallets(), 'Ann=1000 Bob=1900');
		await page.locator('.story', { hasText: /2000 (->|→) 1900/ }).waitFor();
	}

	/* Another operator's retry brings a new report while the dialog is open. */
	async changedReport(page) {
		const xid = await this.dirtyTransfer();
		await this.choose(page, xid, RESTORE);
		await this.direct("UPDATE wallets SET balance = 4242 WHERE owner = 'Bob'");
		await this.world.api(`transactions/${xid}/retry`, { reason: 'test' });
		await page.locator('.trouble .dirty', { hasText: '4242' }).waitFor();
		this.web.expected = true;
		await page.locator(VERB).click();
		await page.locator('dialog .plan .dirty', { hasText: '4242' }).waitFor();
		assert.ok(await page.locator(VERB).isDisabled());
		assert.equal(await this.wallets(), 'Ann=900 Bob=4242');
		await this.web.picture(page, 'changed-report');
		await page.locator('dialog .changed button').click();
		this.web.expected = false;
		await this.confirm(page, xid);
		assert.equal(await this.wallets(), 'Ann=1000 Bob=1000');
	}

	/* The preview names the earlier branch, whose rollback changes the row once more. */
	async twoBranches(page) {
		const xid = await this.transfer();
		await this.proxied(`SET treaty_xid = '${xid}'`, "UPDATE wallets SET balance = balance + 100 WHERE owner = 'Bob'");
		const [first] = (await this.world.api(`transactions/${xid}`)).branches;
		await this.choose(page, await this.hang(xid, "UPDATE wallets SET balance = 5 WHERE owner = 'Bob'"), RESTORE);
		await this.web.picture(page, 'two-branches');
		assert.match(await text(page, 'dialog .rest'), /Ann/);
		assert.match(await this.newValue(page, 'balance'), /^1100\b/);
		assert.match(await text(page, 'dialog .again'), new RegExp(`not final: branch ${first.id} .*Bob`));
		await this.confirm(page, xid);
		assert.equal(await this.wallets(), 'Ann=1000 Bob=1000');
	}

	async deletedRow(page) {
		const xid = await this.dirtyTransfer("DELETE FROM wallets WHERE owner = 'Bob'");
		await this.choose(page, xid, VALUES);
		assert.doesNotMatch((await page.locator('.dirty-rows').allInnerTexts()).join(), /NULL/);
		await page.getByRole('checkbox', { name: 'Insert' }).check();
		await page.locator('.value-field', { hasText: 'balance' }).locator('[type=text]').fill('1001');
		await page.locator('dialog .plan .reverted', { hasText: '1001' }).waitFor();
		await this.web.picture(page, 'deleted-row');
		await this.confirm(page, xid);
		assert.equal(await this.direct("SELECT * FROM wallets WHERE owner = 'Bob'"), 'Bob|1001|2.00|paid');
	}

	async manyRows(page) {
		await this.direct('CREATE TABLE points (id int PRIMARY KEY, n int)', 'INSERT INTO points SELECT generate_series(1, 150), 0');
		const { xid } = await this.world.api('transactions', { name: 'bonus', timeout_ms: 600000 });
		await this.proxied(`SET treaty_xid = '${xid}'`, 'UPDATE points SET n = 1');
		await this.choose(page, await this.hang(xid, 'UPDATE points SET n = 2'), VALUES);
		const id = /id = (\d+)/.exec(await text(page, '.values legend'))[1];
		await page.locator('.value-field [type=text]').first().fill('7');
		await page.locator('dialog .plan .reverted').waitFor();
		assert.match(await text(page, 'dialog .plan'), /\d+ more dirty rows are not listed, and will keep/);
		await this.confirm(page, xid);
		assert.equal(await this.direct('SELECT * FROM points WHERE n <> 2'), `${id}|7`);
	}

	async paused(page) {
		const xid = await this.dirtyTransfer();
		await this.world.api(`transactions/${xid}/stop`, { reason: 'test' });
		await this.choose(page, xid, KEEP);
		assert.match(await text(page, 'dialog .warnings'), /only when it is resumed/);
		await page.locator(VERB).click();
		await page.locator('.trouble .next button', { hasText: 'Resume' }).click();
		await page.locator('dialog .plan li', { hasText: 'keep the current rows' }).waitFor();
		assert.match(await text(page, 'dialog .rest'), /Ann/);
		await page.locator('dialog textarea').fill('go on');
		await this.web.picture(page, 'resume-resolution');
		await this.confirm(page, xid);
		assert.equal(await this.wallets(), 'Ann=1000 Bob=1105');
	}

	/* What a page shows can be pasted into its filter. */
	async findLock(page) {
		const xid = await this.transfer();
		await this.web.go(page, '/search?q=+bob+', `section:has(#held) a[href$="${xid}"]`, 'search-lock');
		const cell = (n) => `section:has(#held) tbody td:nth-child(${n})`;
		const [database, key] = [await text(page, `${cell(3)} span`), await text(page, cell(4))];
		for (const path of [`/locks?${new URLSearchParams({ resource: database, key })}`, `/transactions?resource=${encodeURIComponent(database)}`]) {
			await this.web.go(page, path, '.filters ~ .table, .filters ~ .empty');
			assert.equal(await page.locator(`.filters ~ .table a[href$="${xid}"]`).count(), 1, path);
		}
		await this.world.api(`transactions/${xid}/rollback`, { wait_ms: 60000 });
	}

	async run(page, lang) {
		await this.typeValues(page, lang);
		await this.keepOnPhone(page, lang);
		if (lang !== 'en') return;
		await this.refusedByDatabase(page);
		await this.revertAfterAnotherChange(page);
		await this.changedReport(page);
		await this.twoBranches(page);
		await this.deletedRow(page);
		await this.manyRows(page);
		await this.paused(page);
		await this.findLock(page);
	}
}
