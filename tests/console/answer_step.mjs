/* A step of a saga that waits for a person: found on its page, and answered there. */
import { strict as assert } from 'node:assert';
import { text } from './browser.mjs';

const definition = {
	name: 'large-order',
	steps: [{ name: 'approve', wait_for_answer_ms: 3600000 }, { name: 'ship', wait_for_answer_ms: 3600000 }],
};

export async function answerSteps(world, web, page) {
	const { xid } = await world.api('sagas', { definition });
	await web.go(page, '/sagas', 'tbody tr');
	assert.match(await text(page, 'tbody'), /waiting for an answer to "approve"/);
	await web.go(page, `/sagas/${xid}`, 'section:has(#awaited) button');
	await page.locator('section:has(#awaited) button', { hasText: 'Complete' }).click();
	await page.locator('dialog .plan li').first().waitFor();
	const given = page.locator('dialog textarea');
	await given.first().fill('{"by": ');
	await page.locator('dialog .field .quiet').waitFor(); // it is no JSON yet
	await given.first().fill('{"by": "Ann"}');
	await page.locator('dialog .plan li', { hasText: 'Ann' }).first().waitFor();
	await given.last().fill('a good customer');
	await web.picture(page, 'complete-en');
	await web.audit(page, 'complete dialog');
	await page.locator('dialog button[type=submit]').click();
	await page.locator('section:has(#awaited) strong', { hasText: 'ship' }).waitFor();
	await page.locator('section:has(#awaited) button', { hasText: 'Reject' }).click();
	await page.locator('dialog input').fill('too_late');
	await page.locator('dialog .plan li', { hasText: 'too_late' }).first().waitFor();
	await page.locator('dialog textarea').fill('the customer has left');
	await page.locator('dialog button[type=submit]').click();
	await page.locator('.facts .badge', { hasText: /^Rolled back$/ }).waitFor();
	const { run } = await world.api(`sagas/${xid}`);
	assert.deepEqual([run.data.approve, run.error, run.message], [{ by: 'Ann' }, 'too_late', 'the customer has left']);
}
