#!/usr/bin/env node
/*
 * The five-minute tour of docs/operate/console.md, walked: tour.mjs CONSOLE_OUT DEMO BUILD
 * PAGE PICTURES
 *
 * Runs the demo so that it stays up, and does in a browser what the page tells
 * its reader to do. A picture is taken where the page shows one, and its name
 * must be one of the page's. To renew the pictures of the page copy them from
 * PICTURES to docs/operate/tour/, and shrink them with pngquant.
 */
import { strict as assert } from 'node:assert';
import { spawn } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { Browser, login } from './browser.mjs';

const [out, demo, build, tour, pictures] = process.argv.slice(2).map((p) => resolve(p));
const PASSWORD = 'five minutes of patience';
let child;
let said = '';
let web;

function started() {
	child = spawn(demo, ['--build', build, '--only', 'success', '--keep', '--report', join(pictures, 'report.json')],
		{ stdio: ['ignore', 'pipe', 'inherit'], env: { ...process.env, PYTHONUNBUFFERED: '1' } });
	return new Promise((done, fail) => {
		child.stdout.on('data', (text) => {
			said += text;
			if (/end this process to stop/.test(said)) done();
		});
		child.on('exit', (code) => fail(new Error(`the demo ended with ${code}:\n${said}`)));
	});
}

function ended() {
	return new Promise((done) => {
		if (!child || child.exitCode !== null) return done(child?.exitCode);
		child.removeAllListeners('exit');
		child.on('exit', done);
		child.kill('SIGTERM');
	});
}

function found(pattern) {
	const match = pattern.exec(said);
	assert.ok(match, `${pattern} is not in:\n${said}`);
	return match[1];
}

/* What the reader sees, without what is scrolled away. */
async function picture(page, name) {
	assert.ok(readFileSync(tour, 'utf8').includes(`tour/${name}.png`), `the page has no picture ${name}`);
	await page.screenshot({ path: join(pictures, `${name}.png`) });
	assert.ok(existsSync(join(dirname(tour), 'tour', `${name}.png`)), `docs/operate/tour/${name}.png is not there; copy it`);
}

async function menu(page, name, wait) {
	await page.locator('nav a', { hasText: new RegExp(`^${name}$`) }).click();
	await page.locator(wait).first().waitFor();
}

async function enter(page) {
	await page.goto(web.base);
	const once = readFileSync(found(/one-time password in (.*)/), 'ascii');
	await login(page, 'admin', once);
	const fields = page.locator('input[autocomplete=new-password]');
	await fields.first().waitFor();
	await page.locator('input[autocomplete=current-password]').fill(once);
	await fields.nth(0).fill(PASSWORD);
	await fields.nth(1).fill(PASSWORD);
	await page.locator('button[type=submit]').click();
	await page.locator('.incident', { hasText: 'dirty rows' }).waitFor();
	await page.locator('.incident', { hasText: 'could not be delivered' }).waitFor();
	await picture(page, 'overview');
}

async function dirty(page) {
	const xid = found(/(\S+)  hung: a row was changed/);
	await page.locator(`.incident a[href$="${xid}"]`).click();
	await page.locator('.difference tr.outside').first().waitFor();
	await picture(page, 'dirty');
	await page.locator('.trouble .next button', { hasText: 'Resolve' }).click();
	await page.locator('dialog .choice', { hasText: 'Restore the before image' }).locator('input').check();
	await page.locator('dialog .plan li').first().waitFor();
	await picture(page, 'resolve');
	await page.locator('dialog textarea').fill('the wallet was written by mistake');
	await page.locator('dialog button[type=submit]').click();
	await page.locator('.facts .badge', { hasText: 'Rolled back' }).waitFor();
	await page.evaluate(() => document.getElementById('story').scrollIntoView());
	await picture(page, 'timeline');
}

async function waiting(page) {
	await menu(page, 'Locks', '.edge.wait');
	await page.locator('.blocker').waitFor();
	await picture(page, 'locks');
}

async function letter(page) {
	const notify = found(/notify +(http:\/\/\S+)/);
	await fetch(`${notify}/down`, { method: 'POST', body: '{"down":0}' });
	await menu(page, 'Dead letters', 'tbody tr');
	await page.locator('td.acts button', { hasText: 'Replay' }).click();
	await page.locator('dialog .plan li').first().waitFor();
	await page.locator('dialog textarea').fill('notify is back');
	await picture(page, 'replay');
	await page.locator('dialog button[type=submit]').click();
	await page.locator('dialog').waitFor({ state: 'detached' });
	await page.locator('.empty').waitFor(); // delivered
	await menu(page, 'Transactions', 'tbody .badge:text-is("Scheduled")');
}

async function saga(page) {
	await page.goto(`${web.base}/console/sagas?state=finished`);
	await page.locator('tbody tr', { hasText: 'checkout' }).first().waitFor();
	await page.locator('tbody tr a').first().click();
	await page.locator('.graph .node').first().waitFor();
	await page.locator('.graph').first().evaluate((graph) => graph.closest('section').scrollIntoView());
	await picture(page, 'saga');
}

async function audit(page) {
	await menu(page, 'Audit log', 'tbody tr');
	assert.match(await page.locator('tbody').innerText(), /the wallet was written by mistake/);
	await picture(page, 'audit');
}

async function main() {
	rmSync(pictures, { recursive: true, force: true });
	mkdirSync(pictures, { recursive: true });
	await started();
	web = new Browser(found(/The console is at (http:\S+?)\/?\n/), pictures);
	await web.launch(out);
	const page = await web.open();
	await page.setViewportSize({ width: 1280, height: 800 });
	for (const step of [enter, dirty, waiting, letter, saga, audit]) {
		await step(page).catch(async (e) => {
			await page.screenshot({ path: join(pictures, 'failed.png') });
			throw e;
		});
	}
	assert.deepEqual(web.problems, []);
}

let code = 0;
try {
	await main();
} catch (e) {
	console.error(e);
	code = 1;
} finally {
	await web?.close();
	if ((await ended()) !== 0) code = 1;
}
process.exit(code);
