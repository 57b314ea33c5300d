// JSON that keeps large integers exact: beyond 2^53 they are read as bigints, and bigints are written as numbers.
import { randomUUID } from 'node:crypto';

// Node 18 can neither read nor write a number's source text, so the digits travel in a marked string.
const MARK = randomUUID();
const MARKED = new RegExp(`"${MARK}(-?\\d+)"`, 'g');

export function stringifyJson(value: unknown, check?: (item: unknown) => void): string {
	const text = JSON.stringify(value, (_key, item: unknown) => {
		check?.(item);
		return typeof item === 'bigint' ? `${MARK}${item}` : item;
	});
	return text.replace(MARKED, '$1');
}

export function parseJson(text: string): unknown {
	const plain: unknown = JSON.parse(text);
	if (!/\d{16}/.test(text)) return plain;
	let inString = false;
	const marked = text.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
		if (token === '"') inString = !inString;
		const large = !inString && /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
		return large ? `"${MARK}${token}"` : token;
	});
	return JSON.parse(marked, (_key, item: unknown) =>
		typeof item === 'string' && item.startsWith(MARK) ? BigInt(item.slice(MARK.length)) : item,
	);
}

/** Returns the members of a JSON object, or undefined if the text is anything else. */
export function parseObject(text: string): Record<string, unknown> | undefined {
	try {
		const value = parseJson(text);
		return typeof value === 'object' && value && !Array.isArray(value) ? (value as Record<string, unknown>) : undefined;
	} catch {
		return undefined;
	}
}

export function asString(value: unknown): string | undefined {
	return typeof value === 'string' ? value : undefined;
}
