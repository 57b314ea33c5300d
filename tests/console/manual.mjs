/*
 * The manual's site builds, and works from files without a network: its search, its navigation
 * on a phone, and every diagram. A broken link or anchor fails the build.
 *
 *     node manual.mjs CONSOLE_OUT SOURCE TOOLS
 */
import { strict as assert } from 'node:assert';
import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Browser } from './browser.mjs';

const [out, source, tools] = process.argv.slice(2).map((path) => resolve(path));
const build = (root, site) => spawnSync(join(root, 'scripts/manual/build'), [tools, site], { encoding: 'utf8' });

const built = build(source, join(tools, 'html'));
assert.equal(built.status, 0, built.stderr);

// The API references have the source's names and comments.
for (const [page, ...texts] of [
	['python', 'id="treaty.retry"', 'The most runs of work()', 'id="treaty.Barrier.ddl"', 'id="treaty.django.Once"'],
	['typescript', 'href="typescript-api/index.html"'],
	['typescript-api/index', 'id="hookpg"', 'The most transactions to begin', 'TREATY_TOKEN_FILE'],
]) {
	const html = readFileSync(join(tools, `html/reference/${page}.html`), 'utf8');
	for (const text of texts) assert.ok(html.includes(text), `${page} lacks ${text}`);
}

const small = mkdtempSync(join(tmpdir(), 'treaty-manual-'));
try {
	cpSync(join(source, 'scripts/manual'), join(small, 'scripts/manual'), { recursive: true });
	mkdirSync(join(small, 'docs'));
	writeFileSync(join(small, 'NOTES.md'), '# Notes\n');
	writeFileSync(join(small, 'docs', 'unlisted.md'), '# Unlisted\n');
	const broken = ['gone.md', '#gone', '../gone.c', '../NOTES.md#gone'];
	const links = [...broken, '../NOTES.md#notes'].map((link) => `[link](${link})`);
	writeFileSync(join(small, 'docs/README.md'), `# Index\n\n${links.join('\n')}\n`);
	const failed = build(small, join(small, 'html'));
	assert.equal(failed.status, 1);
	assert.match(failed.stdout, /Aborted with 5 warnings/, failed.stderr);
	for (const name of [...broken, 'unlisted.md']) assert.ok(failed.stderr.includes(name.replace('../', '')), name);
} finally {
	rmSync(small, { recursive: true });
}

const base = pathToFileURL(join(tools, 'html')).href;
const browser = new Browser(base);
await browser.launch(out);
try {
	const phone = await browser.open('en', 'light', { viewport: { width: 375, height: 740 }, offline: true });
	let diagrams = 0;
	for (const [, name] of readFileSync(join(source, 'docs/README.md'), 'utf8').matchAll(/^- .*?\]\((\w.*?)\.md\)/gm)) {
		const count = readFileSync(join(source, `docs/${name}.md`), 'utf8').split('```mermaid').length - 1;
		if (count === 0) continue;
		await phone.goto(`${base}/${name}.html`);
		await phone.locator('.diagram svg[aria-roledescription]').nth(count - 1).waitFor();
		assert.equal(await phone.locator('svg[aria-roledescription=error]').count(), 0, `${name}: a diagram is invalid`);
		assert.ok(await phone.evaluate(() => document.documentElement.scrollWidth <= 375), `${name} is too wide`);
		diagrams += count;
	}
	assert.ok(diagrams > 0);

	await phone.goto(`${base}/index.html`);
	await phone.locator('header label[for=__drawer]').click();
	await phone.locator('.md-nav--primary label.md-nav__link', { hasText: 'Reference' }).click();
	await phone.locator('.md-nav--primary a', { hasText: 'Command line' }).click();
	await phone.locator('h3#tx-list').waitFor();

	await phone.locator('header label[for=__search]').first().click();
	await phone.locator('input[name=query]').pressSequentially('wal_pages_idle');
	await phone.locator('.md-search-result a[href*="reference/settings.html"]').first().waitFor();
	assert.deepEqual(browser.problems, []);
} finally {
	await browser.close();
}
