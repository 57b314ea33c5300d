// Runs clients/savepoint_cases.txt against a direct session's list of savepoints.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { classify } from '../src/pg-text.js';
import { Savepoints } from '../src/probes/failures.js';

const cases = readFileSync('../savepoint_cases.txt', 'utf8').match(/^\w.*/gm) ?? [];
assert.ok(cases.length > 0);

for (const line of cases) {
	void test(line, () => {
		const [expected, ...statements] = line.split(' | ');
		const savepoints = new Savepoints();
		const sent: string[] = [];
		for (const sql of statements.filter((one) => !one.startsWith('+'))) {
			const { kind } = classify(sql);
			const own = savepoints.prepare(kind, sql);
			sent.push(...(own ? [`+${own}`] : []), sql);
			savepoints.note(kind, sql);
		}
		assert.deepEqual([savepoints.rewind ?? 'nothing', sent], [expected, statements]);
	});
}

void test("only the server's error proves that no savepoint was set", () => {
	const savepoints = new Savepoints();
	savepoints.note('savepoint', 'SAVEPOINT a', { severity: 'ERROR', code: '25P02' });
	assert.equal(savepoints.rewind, 'ROLLBACK AND CHAIN');
	savepoints.note('savepoint', 'SAVEPOINT a', new Error('Query read timeout'));
	assert.equal(savepoints.rewind, undefined);
});
