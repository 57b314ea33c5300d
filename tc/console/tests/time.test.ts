import assert from 'node:assert/strict';
import { test } from 'node:test';
import { instant } from '../src/lib/format';
import { periodOf, periodOfDay, presetOf, wholeDayOf } from '../src/lib/period';
import { fromWallClock, utc } from '../src/lib/zone';

function inZone(zone: string, showUtc = false): void {
	process.env.TZ = zone;
	utc.set(showUtc);
}

test('a time names its zone, and its date unless that is today', () => {
	const at = '2026-02-03T20:05:06.007Z';
	const now = Date.parse(at);
	inZone('Asia/Shanghai');
	assert.equal(instant(at, { now }), '04:05:06 UTC+8');
	assert.equal(instant(at, { now, precise: true }), '04:05:06.007 UTC+8');
	assert.equal(instant(at, { now, dated: true }), '2026-02-04 04:05:06 UTC+8');
	assert.equal(instant(at, { now: now + 86_400_000 }), '2026-02-04 04:05:06 UTC+8');
	inZone('America/St_Johns');
	assert.equal(instant(at, { now }), '16:35:06 UTC-3:30');
	assert.equal(instant('2026-07-03T20:05:06Z', { now }), '2026-07-03 17:35:06 UTC-2:30');
	inZone('Asia/Shanghai', true);
	assert.equal(instant(at, { now }), '20:05:06 UTC');
});

test('a day runs from midnight to midnight in the chosen zone, also when the clocks change', () => {
	inZone('Europe/Berlin');
	const short = { since: '2026-03-28T23:00:00.000Z', until: '2026-03-29T22:00:00.000Z' };
	assert.deepEqual(periodOfDay('2026-03-29'), short);
	assert.equal(wholeDayOf(short), '2026-03-29');
	inZone('Europe/Berlin', true);
	assert.equal(wholeDayOf(short), undefined);
	assert.deepEqual(periodOfDay('2026-12-31'), { since: '2026-12-31T00:00:00.000Z', until: '2027-01-01T00:00:00.000Z' });
});

test('last night is from 18:00 yesterday to 09:00 today', () => {
	inZone('Asia/Shanghai');
	const now = Date.parse('2026-03-01T02:00:00Z');
	const night = { since: '2026-02-28T10:00:00.000Z', until: '2026-03-01T01:00:00.000Z' };
	assert.deepEqual(periodOf('night', now), night);
	assert.equal(presetOf(night, now), 'night');
	assert.equal(presetOf(night, now + 86_400_000), undefined);
	assert.deepEqual(periodOf('1h', now), { since: '1h', until: undefined });
});

test('an empty or broken date is no bound', () => {
	assert.deepEqual(periodOfDay(''), { since: undefined, until: undefined });
	assert.equal(fromWallClock('2026-13-40T00:00'), undefined);
	assert.equal(wholeDayOf({ since: '15m', until: undefined }), undefined);
});
