// Runs clients/sql_cases.txt against the classifier.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { classify, scansOf } from '../src/pg-text.js';

const cases = readFileSync('../sql_cases.txt', 'utf8').match(/^(?:\w+|scans:) .*/gm) ?? [];
assert.ok(cases.length > 0);

for (const line of cases) {
	void test(line, () => {
		const [, expected = '', quoted = ''] = /^(.*?) \| (.*)/.exec(line)!;
		const sql = JSON.parse(quoted) as string;
		if (line.startsWith('scans:')) return assert.equal(`scans: ${scansOf(sql)}`, expected);
		const { kind, ...properties } = classify(sql, expected.includes('backslashes'));
		const words = Object.entries(properties)
			.filter(([name, value]) => value && name !== 'opens' && kind !== 'escape')
			.map(
				([name, value]) =>
					name.replace(/[A-Z]/, '_$&').toLowerCase() + (value === 1 ? '=rows' : value === 2 ? '=key_share' : ''),
			);
		assert.deepEqual([kind, ...words].sort(), expected.replace(' backslashes', '').split(' ').sort());
	});
}
