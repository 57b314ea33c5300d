// Runs clients/sql_cases.txt against the classifier.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { classify, scansOf } from '../src/pg-text.js';

const cases = readFileSync('../sql_cases.txt', 'utf8').match(/^(?:\w+|scans:) .*/gm) ?? [];
assert.ok(cases.length > 0);
/** The shared cases do not list these. */
const OWN_PROPERTIES = ['opens', 'accessesRows', 'writesOrLocks', 'isSingleChange'];

for (const line of cases) {
	void test(line, () => {
		const [, expected = '', quoted = ''] = /^(.*?) \| (.*)/.exec(line)!;
		const sql = JSON.parse(quoted) as string;
		if (line.startsWith('scans:')) return assert.equal(`scans: ${scansOf(sql)}`, expected);
		const { kind, ...properties } = classify(sql, expected.includes('backslashes'));
		const words = Object.entries(properties)
			.filter(([name, value]) => value && !OWN_PROPERTIES.includes(name) && kind !== 'escape')
			.map(
				([name, value]) =>
					name.replace(/[A-Z]/, '_$&').toLowerCase() + (value === 1 ? '=rows' : value === 2 ? '=key_share' : ''),
			);
		assert.deepEqual([kind, ...words].sort(), expected.replace(' backslashes', '').split(' ').sort());
	});
}

void test('outside code waits for a write or a lock, but never for DDL', () => {
	for (const [sql, ...expected] of [
		['SELECT * FROM t', true, false, false],
		['SELECT * FROM t FOR SHARE', true, true, false],
		['COPY t TO STDOUT', true, false, false],
		['COPY t FROM STDIN', true, true, false],
		['CALL p()', true, true, false],
		['DELETE FROM t', true, true, true],
		['DELETE FROM t; DELETE FROM u', true, true, false],
		['WITH gone AS (DELETE FROM t) SELECT 1', true, true, false],
		['CREATE POLICY p ON t FOR UPDATE USING (true)', false, false, false],
		['BEGIN; DELETE FROM t', false, false, false],
	] as const) {
		const { accessesRows, writesOrLocks, isSingleChange } = classify(sql);
		assert.deepEqual([accessesRows, writesOrLocks, isSingleChange], expected, sql);
	}
});
