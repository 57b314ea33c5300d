/*
 * The unit tests: node run.mjs OUT, with OUT the folder that build.sh built in.
 * Each *.test.ts is bundled by esbuild and run by node's own test runner.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

const here = dirname(fileURLToPath(import.meta.url));
const out = resolve(process.argv[2]);
const { buildSync } = createRequire(join(out, 'package.json'))('esbuild');
const folder = mkdtempSync(join(tmpdir(), 'treaty-console-tests-'));
let status = 1;
try {
	const tests = readdirSync(here).filter((name) => name.endsWith('.test.ts'));
	buildSync({
		entryPoints: tests.map((name) => join(here, name)),
		outdir: folder,
		outExtension: { '.js': '.mjs' },
		bundle: true,
		platform: 'node',
		format: 'esm',
		jsx: 'automatic',
		jsxImportSource: 'preact',
		nodePaths: [join(out, 'node_modules')],
		logLevel: 'warning',
	});
	const files = readdirSync(folder).map((name) => join(folder, name));
	if (files.length === 0) throw new Error('there are no tests');
	// Node passes if a pattern matches nothing.
	const word = process.env.CASE;
	const chosen = word ? files.filter((file) => readFileSync(file, 'utf8').includes(word)) : files;
	if (chosen.length === 0) throw new Error(`no test matches "${word}"`);
	const pattern = word ? [`--test-name-pattern=${word}`] : [];
	status = spawnSync(process.execPath, ['--test', ...pattern, ...chosen], { stdio: 'inherit' }).status ?? 1;
} finally {
	rmSync(folder, { recursive: true });
}
process.exit(status);
