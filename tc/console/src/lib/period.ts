/* The periods that lists can be filtered by, as the API's `since` and `until`. */
import { dayOf, fromWallClock } from './zone';

export type Period = { since: string | undefined; until: string | undefined };

export const PRESETS = ['15m', '1h', '1d', 'today', 'night', 'yesterday'] as const;
export type Preset = (typeof PRESETS)[number];

/* Calendar arithmetic: a day is not always 24 hours long. */
function addDays(day: string, days: number): string {
	return new Date(Date.parse(day) + days * 86_400_000).toISOString().slice(0, 10);
}

/* From the midnight of "2026-12-18" to the next. */
export function periodOfDay(day: string): Period {
	const since = fromWallClock(`${day}T00:00`);
	return { since, until: since && fromWallClock(`${addDays(day, 1)}T00:00`) };
}

export function periodOf(preset: Preset, now = Date.now()): Period {
	const today = dayOf(now);
	const yesterday = addDays(today, -1);
	if (preset === 'today') return periodOfDay(today);
	if (preset === 'yesterday') return periodOfDay(yesterday);
	if (preset === 'night') return { since: fromWallClock(`${yesterday}T18:00`), until: fromWallClock(`${today}T09:00`) };
	return { since: preset, until: undefined };
}

/* Milliseconds since the epoch; undefined for a duration such as "15m". */
export function absolute(bound: string | undefined): number | undefined {
	const ms = bound && /^\d{4}-/.test(bound) ? Date.parse(bound) : NaN;
	return Number.isNaN(ms) ? undefined : ms;
}

function samePeriod(a: Period, b: Period): boolean {
	return a.since === b.since && a.until === b.until;
}

export function presetOf(period: Period, now = Date.now()): Preset | undefined {
	return PRESETS.find((preset) => samePeriod(periodOf(preset, now), period));
}

/* The day, if the period is exactly one. */
export function wholeDayOf(period: Period): string | undefined {
	const since = absolute(period.since);
	return since !== undefined && samePeriod(periodOfDay(dayOf(since)), period) ? dayOf(since) : undefined;
}
