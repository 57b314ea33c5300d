// Likely bugs, no style. tests/tidy/lint.py runs this on new files.
import eslint from '@eslint/js';
import { defineConfig } from 'eslint/config';
import { parser, plugin } from 'typescript-eslint';

const readonly = (names) => Object.fromEntries(names.map((name) => [name, 'readonly']));

const javascript = {
	languageOptions: { globals: readonly([...Object.getOwnPropertyNames(globalThis), 'require', 'module', '__dirname']) },
	rules: { 'no-unused-vars': ['error', { argsIgnorePattern: '^_' }] },
};

// These tests also have functions that run in the browser.
const browserTests = {
	files: ['repository/tests/console/*'],
	languageOptions: { globals: readonly(['document', 'location', 'window']) },
};

export default defineConfig(eslint.configs.recommended, javascript, browserTests, {
	files: ['**/*.{ts,tsx,cts,mts}'],
	plugins: { ts: plugin },
	languageOptions: {
		parser,
		parserOptions: {
			// what tsconfig.json leaves out
			projectService: { allowDefaultProject: ['*.ts', 'tests/*.ts', 'repository/tests/live/clients/*.ts'] },
			tsconfigRootDir: import.meta.dirname,
		},
	},
	rules: {
		// the compiler reports these two, and knows types and globals
		'no-undef': 'off',
		'no-unused-vars': 'off',
		'array-callback-return': 'error',
		'no-self-compare': 'error',
		'no-unmodified-loop-condition': 'error',
		'ts/await-thenable': 'error',
		'ts/no-array-delete': 'error',
		'ts/no-base-to-string': 'error',
		'ts/no-floating-promises': 'error',
		'ts/no-for-in-array': 'error',
		'ts/no-implied-eval': 'error',
		'ts/no-misused-promises': 'error',
		'ts/restrict-plus-operands': 'error',
	},
});
