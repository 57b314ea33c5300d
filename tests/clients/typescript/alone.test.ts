// The packed package in an empty folder, with nothing but what it declares.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';

const packed = fileURLToPath(new URL('../../package', import.meta.url));
const manifest = JSON.parse(readFileSync(`${packed}/package.json`, 'utf8')) as Record<string, Record<string, string>>;
const folder = mkdtempSync(`${tmpdir()}/treaty-alone-`);

/** For each entry point, a function that it exports, and its optional peer. Those without a peer come first. */
const ENTRY_POINTS: Record<string, { call: string; peer?: string }> = {
	'.': { call: 'publicMiddleware' },
	'./testing': { call: 'withoutCoordinator' },
	'./grpc': { call: 'clientInterceptor', peer: '@grpc/grpc-js' },
};

function run(program: string, ...args: string[]): void {
	const env = { ...process.env, NODE_PATH: '' };
	const { status, stdout, stderr } = spawnSync(program, args, { cwd: folder, env, encoding: 'utf8' });
	assert.equal(status, 0, `${program} ${args.join(' ')}\n${stdout}${stderr}`);
}

const install = (what: string) => run('npm', 'install', '--no-audit', '--no-fund', '--prefer-offline', what);
const installPinned = (name: string) => install(`${name}@${manifest.devDependencies[name]}`);
const nameOf = (entry: string) => `treaty${entry.slice(1)}`;

function load(entry: string): void {
	const [name, { call }] = [nameOf(entry), ENTRY_POINTS[entry]];
	run(process.execPath, '-e', `require('${name}').${call}()`);
	run(process.execPath, '--input-type=module', '-e', `import { ${call} } from '${name}'; ${call}()`);
}

/** It also checks the package's own declarations, where an undeclared import would otherwise become `any`. */
function checkTypes(entries: string[]): void {
	const uses = entries.map((entry) => {
		const { call } = ENTRY_POINTS[entry];
		return `import { ${call} } from '${nameOf(entry)}';\n${call}();\n`;
	});
	const files = ['use.mts', 'use.cts'];
	for (const file of files) writeFileSync(`${folder}/${file}`, uses.join(''));
	const options = '--noEmit --strict --module nodenext --target es2025 --lib es2025 --types node'.split(' ');
	run(`${packed}/node_modules/.bin/tsc`, ...options, ...files);
}

await test('the entry points that need no peer load and type-check without any', () => {
	assert.deepEqual(Object.keys(manifest.exports).sort(), [...Object.keys(ENTRY_POINTS), './package.json'].sort());
	writeFileSync(`${folder}/package.json`, '{}');
	install(`${packed}/${readdirSync(packed).find((name) => name.endsWith('.tgz'))}`);
	assert.deepEqual(readdirSync(`${folder}/node_modules`).sort(), ['.package-lock.json', 'treaty']);
	// A node_modules above the folder would lend its packages.
	assert.throws(() => load('./grpc'), /Cannot find module '@grpc\/grpc-js'/);
	const entries = Object.keys(ENTRY_POINTS).filter((entry) => !ENTRY_POINTS[entry].peer);
	entries.forEach(load);
	installPinned('@types/node'); // the reference asks for it
	checkTypes(entries);
});

for (const [entry, { peer }] of Object.entries(ENTRY_POINTS)) {
	if (!peer) continue;
	await test(`${nameOf(entry)} loads and type-checks with only ${peer}`, () => {
		assert.ok(manifest.peerDependencies[peer]);
		installPinned(peer);
		load(entry);
		checkTypes([entry]);
	});
}

rmSync(folder, { recursive: true });
