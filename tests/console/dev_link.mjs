/* The link of `treaty dev` logs in: dev_link.mjs CONSOLE_OUT TREATY */
import { strict as assert } from 'node:assert';
import { spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Browser, text } from './browser.mjs';
import { stop, until } from './world.mjs';

const [out, treaty] = process.argv.slice(2);
const folder = mkdtempSync(join(tmpdir(), 'treaty-link-'));
const dev = spawn(treaty, ['dev', '--data-dir', folder]);
let said = '';
dev.stderr.on('data', (data) => (said += data));
let web;
try {
	await until('treaty dev is ready', () => said.includes('variables'));
	const [, base, file] = /console +(\S+), .* password in (.*)/.exec(said); // only a terminal gets the link
	const link = `${base}#admin=${readFileSync(file, 'ascii').trim()}`;
	web = new Browser(new URL(link).origin);
	await web.launch(out);
	const stale = await web.open();
	await stale.goto(`${link}0`);
	await stale.locator('input[autocomplete=username]').waitFor();
	for (const page of [stale, await web.open()]) {
		await page.goto(link);
		assert.match(await text(page, '.person'), /admin/);
		assert.equal(page.url(), `${web.base}/console/`);
	}
	assert.deepEqual(web.problems, []);
} finally {
	await web?.close();
	await stop(dev, 'SIGTERM');
	rmSync(folder, { recursive: true });
}
