/*
 * A page in Chromium that remembers what must not happen: errors, requests that
 * leave the coordinator, breaches of the content security policy. And what is
 * asked of every page, so that eyes, ears and keyboards can use it.
 */
import { strict as assert } from 'node:assert';
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';

// The headless shell is the same engine without the browser's own windows, which cost a third of the time.
const BROWSERS = ['/usr/bin/chromium-headless-shell', '/usr/bin/chromium', '/usr/bin/chromium-browser', '/usr/bin/google-chrome'];

export class Browser {
	constructor(base, shots) {
		this.base = base;
		this.shots = shots;
		this.problems = [];
		this.expected = false; // failing requests are what is tested right now
		this.pictures = 0;
		this.audited = 0;
	}

	async launch(out) {
		const { chromium } = createRequire(join(out, 'package.json'))('playwright-core');
		const executablePath = process.env.CHROMIUM ?? BROWSERS.find(existsSync);
		assert.ok(executablePath, 'Chromium is needed (scripts/packages)');
		this.browser = await chromium.launch({ executablePath, args: ['--no-sandbox', '--disable-gpu'] });
	}

	async close() {
		await this.browser?.close();
	}

	/* A window of its own, with its own cookies. */
	async open(lang = 'en', colours = 'light', options = {}) {
		const context = await this.browser.newContext({
			locale: lang === 'zh' ? 'zh-CN' : 'en-GB', colorScheme: colours,
			viewport: { width: 1280, height: 900 }, ...options,
		});
		await context.addInitScript(() =>
			addEventListener('securitypolicyviolation', (e) =>
				console.error(`policy ${e.violatedDirective}: ${e.blockedURI}`)));
		const page = await context.newPage();
		page.setDefaultTimeout(120000);
		page.on('console', (m) => {
			// Asking who is here is answered by a 401 before the login.
			const usual = /status of 4(01|04|10)/.test(m.text());
			if (m.type() === 'error' && !this.expected && !usual) this.problems.push(`${lang}: ${m.text()}`);
		});
		page.on('pageerror', (e) => this.problems.push(`${lang}: ${e}`));
		page.on('request', (r) => {
			if (!r.url().startsWith(this.base)) this.problems.push(`${lang}: asks ${r.url()}`);
		});
		return page;
	}

	async go(page, path, wait, name) {
		await page.goto(`${this.base}/console${path}`);
		await page.locator(wait).first().waitFor();
		if (name) await this.picture(page, name);
		await this.audit(page, path);
	}

	async picture(page, name) {
		await page.screenshot({ path: join(this.shots, `${name}.png`), fullPage: true });
		this.pictures++;
	}

	async audit(page, path) {
		const found = await page.evaluate(faults);
		this.audited++;
		assert.deepEqual(found, [], `${path}: ${found.join('; ')}`);
	}
}

export async function text(page, selector) {
	return (await page.locator(selector).first().innerText()).trim();
}

export async function login(page, user, password) {
	await page.locator('input[autocomplete=username]').fill(user);
	await page.locator('input[autocomplete=current-password]').fill(password);
	await page.keyboard.press('Enter');
}

/* Runs in the page: what is wrong with it. */
function faults() {
	const found = [];
	const seen = (e) => e.getClientRects().length > 0 && getComputedStyle(e).visibility !== 'hidden';
	const short = (e) => e.outerHTML.slice(0, 90);

	// names
	const nameOf = (e) =>
		e.getAttribute('aria-label') ||
		(e.getAttribute('aria-labelledby') ?? '').split(' ').map((id) => document.getElementById(id)?.textContent ?? '').join('') ||
		[...(e.labels ?? [])].map((l) => l.textContent).join('') ||
		(/^(INPUT|SELECT|TEXTAREA)$/.test(e.tagName) ? '' : e.textContent) || e.title || '';
	for (const e of document.querySelectorAll('a, button, input, select, textarea, summary, [role=region], [role=img], dialog'))
		if (seen(e) && !nameOf(e).trim()) found.push(`no name: ${short(e)}`);
	for (const e of document.querySelectorAll('img')) if (!e.hasAttribute('alt')) found.push(`no alt: ${short(e)}`);
	for (const e of document.querySelectorAll('table'))
		if (!e.caption && !e.getAttribute('aria-label') && !e.classList.contains('keys')) found.push(`no caption: ${short(e)}`);
	for (const e of document.querySelectorAll('th')) if (!e.scope) found.push(`no scope: ${short(e)}`);

	// structure
	const ids = [...document.querySelectorAll('[id]')].map((e) => e.id);
	for (const id of new Set(ids.filter((id, i) => ids.indexOf(id) !== i))) found.push(`id twice: ${id}`);
	if (document.querySelectorAll('h1').length !== 1) found.push('there should be one h1');
	if (!document.querySelector('main') || !document.documentElement.lang) found.push('no main, or no language');
	let level = 1;
	for (const e of document.querySelectorAll('main h1, main h2, main h3, main h4')) {
		const next = Number(e.tagName[1]);
		if (next > level + 1) found.push(`heading jumps: ${short(e)}`);
		level = next;
	}
	for (const e of document.querySelectorAll('[tabindex]')) if (e.tabIndex > 0) found.push(`tabindex: ${short(e)}`);
	for (const e of document.querySelectorAll('[aria-describedby]'))
		if (!document.getElementById(e.getAttribute('aria-describedby'))) found.push(`describes nothing: ${short(e)}`);

	// From 1280 px on, nothing needs scrolling sideways.
	if (window.innerWidth >= 1280)
		for (const e of document.querySelectorAll('html, .table, .dirty-rows, dialog'))
			if (seen(e) && e.scrollWidth > e.clientWidth + 1) found.push(`${e.scrollWidth - e.clientWidth} px cut off: ${short(e)}`);

	// direction controls
	const titles = [...document.querySelectorAll('[title], [aria-label]')].map((e) => e.title + e.ariaLabel);
	for (const shown of [document.documentElement.textContent, ...titles])
		if (/[\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/.test(shown)) found.push('a direction control is not escaped');

	// contrast: WCAG 2 AA
	const parse = (text) => (text.match(/[\d.]+/g) ?? []).map(Number);
	const luminance = ([r, g, b]) => {
		const [x, y, z] = [r, g, b].map((c) => ((c /= 255) <= 0.03928 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4));
		return 0.2126 * x + 0.7152 * y + 0.0722 * z;
	};
	const backgroundOf = (e) => {
		for (let at = e; at; at = at.parentElement) {
			const colour = getComputedStyle(at).backgroundColor;
			const c = parse(colour);
			if (/^rgb/.test(colour) && (c.length === 3 || c[3] === 1)) return c;
		}
		return [255, 255, 255];
	};
	const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	const looked = new Set();
	while (walker.nextNode()) {
		const e = walker.currentNode.parentElement;
		if (!walker.currentNode.data.trim() || looked.has(e) || !seen(e)) continue;
		looked.add(e);
		if (e.closest('svg, .sr, :disabled, [aria-disabled=true], [aria-busy=true], option, noscript, .skip')) continue;
		const style = getComputedStyle(e);
		const a = luminance(parse(style.color));
		const b = luminance(backgroundOf(e));
		const ratio = (Math.max(a, b) + 0.05) / (Math.min(a, b) + 0.05);
		const size = parseFloat(style.fontSize);
		const large = size >= 24 || (size >= 18.66 && Number(style.fontWeight) >= 700);
		if (ratio < (large ? 3 : 4.5)) found.push(`contrast ${ratio.toFixed(2)}: ${short(e)}`);
	}
	return [...new Set(found)].slice(0, 12);
}
