/* The time zone in which the console shows and reads times: the browser's, or UTC. */
import { remember, remembered, store } from './store';

export const utc = store(remembered('zone') === 'utc');

export function setUtc(on: boolean): void {
	remember('zone', on ? 'utc' : 'local');
	utc.set(on);
}

/* Minutes east of UTC at this instant; daylight saving time changes it. */
function offsetAt(ms: number): number {
	return utc.get() ? 0 : -new Date(ms).getTimezoneOffset();
}

/* "UTC", "UTC+8" or "UTC-3:30". */
export function zoneName(ms: number): string {
	const offset = offsetAt(ms);
	if (offset === 0) return 'UTC';
	const minutes = Math.abs(offset) % 60;
	const hours = Math.floor(Math.abs(offset) / 60);
	return `UTC${offset < 0 ? '-' : '+'}${hours}${minutes ? `:${String(minutes).padStart(2, '0')}` : ''}`;
}

/* The date and time in the zone, as "2026-12-18T19:42:24.000". */
export function wallClock(ms: number): string {
	return new Date(ms + offsetAt(ms) * 60_000).toISOString().slice(0, -1);
}

export function dayOf(ms: number): string {
	return wallClock(ms).slice(0, 10);
}

/* The instant of "2026-12-18T19:42" in the zone, in RFC 3339; undefined if that is no time. */
export function fromWallClock(text: string): string | undefined {
	const ms = /^\d{4}-\d\d-\d\dT/.test(text) ? Date.parse(utc.get() ? `${text}Z` : text) : NaN;
	return Number.isNaN(ms) ? undefined : new Date(ms).toISOString();
}
