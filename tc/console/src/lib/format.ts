/* Numbers, spans and instants as the reader's language writes them. */
import { language, type Lang } from '../i18n';
import { dayOf, wallClock, zoneName } from './zone';

const cache = new Map<string, Intl.NumberFormat>();

function numbers(lang: Lang, options: Intl.NumberFormatOptions): Intl.NumberFormat {
	const key = lang + JSON.stringify(options);
	let found = cache.get(key);
	if (!found) cache.set(key, (found = new Intl.NumberFormat(locale(lang), options)));
	return found;
}

function locale(lang: Lang): string {
	return lang === 'zh' ? 'zh-CN' : 'en-GB';
}

export function number(n: number, lang: Lang = language.get()): string {
	return numbers(lang, { maximumFractionDigits: 2 }).format(n);
}

export function rate(perSecond: number, lang: Lang = language.get()): string {
	const digits = perSecond >= 100 ? 0 : perSecond >= 10 ? 1 : 2;
	return numbers(lang, { maximumFractionDigits: digits }).format(perSecond);
}

const UNITS: [Intl.NumberFormatOptions['unit'], number][] = [
	['day', 86_400_000],
	['hour', 3_600_000],
	['minute', 60_000],
	['second', 1000],
];

/* The two largest units: "2h 5m"; below ten seconds with fractions. */
export function duration(ms: number, lang: Lang = language.get()): string {
	const one = (unit: string, n: number, digits = 0) =>
		numbers(lang, {
			style: 'unit',
			unit,
			unitDisplay: 'narrow',
			maximumFractionDigits: digits,
		}).format(n);
	if (ms < 10) return one('millisecond', ms, 1);
	if (ms < 1000) return one('millisecond', Math.round(ms));
	if (ms < 10_000) return one('second', Math.floor(ms / 10) / 100, 2);
	const at = UNITS.findIndex(([, size]) => ms >= size);
	const [unit, size] = UNITS[at];
	const whole = one(unit!, Math.floor(ms / size));
	const next = UNITS[at + 1];
	const rest = next ? Math.floor((ms % size) / next[1]) : 0;
	return rest > 0 ? `${whole} ${one(next[0]!, rest)}` : whole;
}

/* "19:42:24 UTC+8". */
export function clock(ms: number, precise = false): string {
	return `${wallClock(ms).slice(11, precise ? 23 : 19)} ${zoneName(ms)}`;
}

/* "2026-12-18 19:42:24 UTC+8". Today's date is left out, unless `dated`. */
export function instant(at: string, { precise = false, dated = false, now = Date.now() } = {}): string {
	const ms = Date.parse(at);
	return (dated || dayOf(ms) !== dayOf(now) ? `${dayOf(ms)} ` : '') + clock(ms, precise);
}

/* An estimate, in em: Chinese characters and emoji are twice as wide as small letters. */
function widthOf(character: string): number {
	if (/\p{Extended_Pictographic}/u.test(character)) return 1.3;
	return character >= '\u2e80' || /[MWmw@%]/.test(character) ? 1 : /\p{Lu}/u.test(character) ? 0.74 : 0.58;
}

/* For SVG, which neither wraps nor clips a text. */
export function cut(text: string, ems: number): string {
	let width = 0;
	let kept = '';
	for (const character of text) {
		width += widthOf(character);
		if (width > ems) return `${kept}…`;
		if (width <= ems - 1) kept += character;
	}
	return text;
}

/* "127.0.0.1:7090:42" is long; its number tells it apart. */
export function shortXid(xid: string): string {
	return xid.slice(xid.lastIndexOf(':') + 1);
}
