/*
 * Dialogs and filters say what happens. The world has `--late-after=500ms` and retries after an hour,
 * and each check ends with what its participant received or the API stored.
 */
import { strict as assert } from 'node:assert';
import { text } from './browser.mjs';
import { until } from './world.mjs';

const WORDS = {
	en: {
		replay: 'Replay', retrying: /still being retried/, commit: /commit/i, skip: 'Skip compensation', undone: /has been undone/,
		cancel: 'Cancel message', wakes: /Wakes in/, attention: 'Needs attention', forced: 'Force-completed',
	},
	zh: {
		replay: '重新投递', retrying: /仍在重试/, commit: /提交/, skip: '跳过补偿', undone: /已被撤销/,
		cancel: '取消消息', wakes: /距休眠结束/, attention: '待人工处理', forced: '强制结束',
	},
};
const VERB = 'dialog button[type=submit]';

async function open(page, button) {
	await button.click();
	await page.locator('dialog .plan li').first().waitFor();
	await page.locator('dialog textarea').last().fill('ticket 7');
}

async function confirm(page) {
	await page.locator(VERB).click();
	await page.locator('dialog').waitFor({ state: 'detached' });
}

async function replay({ world, web, page, lang, say }) {
	const deliveries = [{ to: world.at('/fickle'), schedule_ms: [3600000] }];
	const letter = async (key) => {
		const { xid } = await world.api('messages', { name: 'mail', business_key: key, submit: true, deliveries });
		await until('the dead letter', async () => (await world.api(`messages/${xid}`)).hung);
		await web.go(page, '/dead-letters', 'tbody tr');
		await open(page, page.locator('tbody tr', { hasText: key }).locator('button', { hasText: say.replay }));
		return xid;
	};
	// Another operator is faster.
	const lost = await letter(`lost-${lang}`);
	assert.doesNotMatch(await text(page, 'dialog .plan'), say.commit);
	await world.api(`transactions/${lost}/give-up`, { reason: 'sent by hand' });
	web.expected = true;
	await page.locator(VERB).click();
	await page.locator('dialog .changed', { hasText: say.forced }).waitFor();
	await page.locator('dialog .notice.bad').waitFor(); // the fresh dry run
	assert.ok(await page.locator(VERB).isDisabled());
	await web.picture(page, `replay-changed-${lang}`);
	web.expected = false;
	assert.deepEqual((await world.api(`audit?xid=${lost}`)).audit.filter((a) => a.outcome === 'ok').map((a) => a.action), ['give_up']);

	// The service is still down.
	const late = await letter(`late-${lang}`);
	world.down = true;
	await confirm(page);
	await page.locator(`.retrying a[href$="${late}"]`).waitFor();
	assert.match(await text(page, '.retrying'), say.retrying);
	await web.picture(page, `replay-down-${lang}`);
	await web.audit(page, 'a message that is retried');
	await until('the failed attempt', async () => (await world.api(`messages/${late}`)).next_due_ms > 60000);
	world.down = false;
	await world.api(`transactions/${late}/give-up`, { reason: 'sent by hand' });
	await web.go(page, `/audit?action=replay&xid=LATE-${lang}`, 'tbody tr');
	assert.ok((await text(page, 'tbody')).includes(say.replay));
}

async function skipCompensation({ world, web, page, lang, say }) {
	const steps = [
		{ name: '扣减用户钱包余额并且记录交易流水', action: world.at('/ok'), compensation: world.at('/refuse') },
		{ name: 'RESERVE_WAREHOUSE_MEMBERSHIP', action: world.at('/refuse') },
	];
	const { xid } = await world.api('sagas', { definition: { name: `trip-${lang}`, steps } });
	await web.go(page, '/sagas', '.filters');
	await page.getByRole('checkbox', { name: say.attention }).check();
	await page.waitForURL(/attention=1/);
	await page.locator(`.table[aria-busy=false] a[href$="${xid}"]`).click();
	await page.locator('.trouble').waitFor();
	assert.equal(await page.locator('.facts a').count(), 0, 'an inline definition has no page');
	for (const node of await page.locator('.node').all()) {
		const box = await node.locator('rect').boundingBox();
		for (const line of await node.locator('text').all()) assert.ok((await line.boundingBox()).width <= box.width, await line.textContent());
	}
	await web.picture(page, `late-compensation-${lang}`);
	await open(page, page.locator('tbody button', { hasText: say.skip }));
	assert.match(await text(page, 'dialog'), say.undone);
	assert.equal(await page.locator('dialog textarea').count(), 1, 'a compensation has no result');
	await web.picture(page, `skip-compensation-${lang}`);
	await confirm(page);
	await until('the end', async () => (await world.api(`sagas/${xid}`)).status === 'Rollbacked');

	const forced = (await world.api('sagas', { definition: { name: `forced-${lang}`, steps } })).xid;
	await until('the refusal', async () => (await world.api(`sagas/${forced}`)).status === 'RollbackRetrying');
	await world.api(`transactions/${forced}/stop`, { reason: 'test' });
	await world.api(`transactions/${forced}/give-up`, { reason: 'test' });
	await web.go(page, `/transactions/${forced}`, '.node.abandoned', `forced-saga-${lang}`); // as the audit log links to it
	assert.ok(!(await page.locator('main .badge').allInnerTexts()).includes(say.attention));
}

async function sleepAndCancel({ world, web, page, lang, say }) {
	const saga = (await world.api('sagas', { definition: { name: `nap-${lang}`, steps: [{ name: 'nap', sleep_ms: 3600000 }] } })).xid;
	await web.go(page, `/sagas?text=nap-${lang}`, 'tbody tr');
	assert.match(await text(page, 'tbody tr'), say.wakes);
	assert.doesNotMatch(await text(page, 'tbody tr'), /\dT\d/);
	await web.go(page, `/sagas/${saga}`, '.node');
	assert.doesNotMatch((await page.locator('.facts').allInnerTexts()).join(), /\dT\d/);

	const deliveries = [{ to: world.at('/ok'), deliver_after_ms: 3600000 }];
	const { xid } = await world.api('messages', { name: 'reminder', submit: true, deliveries });
	await web.go(page, `/messages/${xid}`, '.facts');
	await open(page, page.locator('.head button', { hasText: say.cancel }));
	await web.picture(page, `cancel-${lang}`);
	assert.equal((await world.api(`messages/${xid}`)).finished, false);
	await confirm(page);
	await until('the end', async () => (await world.api(`messages/${xid}`)).status === 'Rollbacked');
}

/* A dead letter beside a confirm that is still retried. */
async function twoFailures({ world, web, page }) {
	const { xid } = await world.api('transactions', { name: 'two failures' });
	await world.api(`transactions/${xid}/branches`, { mode: 'MSG', to: world.at('/refuse') });
	await world.api(`transactions/${xid}/branches`, { mode: 'TCC', confirm: world.at('/busy'), cancel: world.at('/ok') });
	await world.api(`transactions/${xid}/commit`, {});
	await until('both errors', async () => (await world.api(`transactions/${xid}`)).branches.every((b) => b.last_error));
	await web.go(page, `/transactions/${xid}`, '.trouble');
	const shown = await text(page, '.trouble');
	for (const part of [/\/refuse/, /Replay/]) assert.match(shown, part);
	for (const part of [/\/busy/, /permanent/]) assert.doesNotMatch(shown, part);
	await world.api(`transactions/${xid}/give-up`, { reason: 'test' });
}

async function filters({ world, web, page, lang }) {
	const name = `invoice-${lang}`;
	const begin = async (application, timeout_ms = 600000) => (await world.api('transactions', { name, application, timeout_ms })).xid;
	const xids = [await begin('billing'), await begin('billing'), await begin('billing-eu')];
	const listed = async () => {
		await page.locator('.table[aria-busy=false]').waitFor();
		return page.locator('tbody tr').evaluateAll((rows) => rows.map((row) => row.dataset.xid).sort());
	};
	const expectListed = (wanted) => until(`the rows ${wanted}`, async () => `${await listed()}` === `${[...wanted].sort()}`);

	await web.go(page, `/transactions?text=${name}`, 'tbody tr');
	await page.locator('.head .actions button').click();
	await page.locator('dialog select').selectOption('rollback');
	await until('a count for each application', async () =>
		`${await page.locator('dialog tbody td').allInnerTexts()}` === 'billing,2,2,billing-eu,1,1');
	await web.picture(page, `bulk-applications-${lang}`);
	await page.keyboard.press('Escape');

	await page.locator('main input[type=search]').fill(await text(page, `tr[data-xid="${xids[1]}"] td:last-child`));
	await expectListed([xids[1]]);

	const expired = await begin('billing', 1000);
	await world.api(`transactions/${xids[0]}/rollback`, { wait_ms: 60000 });
	await web.go(page, `/transactions?text=${name}&status=Begin`, 'tbody tr');
	await page.locator('.filters select').first().selectOption('finished');
	await expectListed([xids[0], expired]);
	assert.doesNotMatch(page.url(), /status=/);
	await page.locator('.filters select').nth(1).selectOption('rolled-back');
	await page.waitForURL(/status=rolled-back/);
	await expectListed([xids[0], expired]);
}

export async function checkActions(world, web, page, lang) {
	const worded = [replay, skipCompensation, sleepAndCancel];
	for (const check of lang === 'en' ? [...worded, twoFailures, filters] : worded)
		await check({ world, web, page, lang, say: WORDS[lang] });
}
