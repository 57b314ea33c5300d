// JSON that keeps large integers exact: beyond 2^53 they are read as bigints, and bigints are written as numbers.

// TypeScript 6 declares neither rawJSON() nor the reviver's third argument.
const json = JSON as unknown as {
	rawJSON(text: string): unknown;
	parse(text: string, reviver: (key: string, item: unknown, context: { source: string }) => unknown): unknown;
};

export function stringifyJson(value: unknown, check?: (item: unknown) => void): string {
	const text: string | undefined = JSON.stringify(value, (_key, item: unknown) => {
		check?.(item);
		return typeof item === 'bigint' ? json.rawJSON(String(item)) : item;
	});
	// Callers store the text, or put it into other JSON.
	if (text === undefined) throw new TypeError(`JSON cannot hold this value of type ${typeof value}`);
	return text;
}

export function parseJson(text: string): unknown {
	if (!/\d{16}/.test(text)) return JSON.parse(text); // a reviver is several times slower
	return json.parse(text, (_key, item, { source }) =>
		typeof item === 'number' && !Number.isSafeInteger(item) && /^-?\d+$/.test(source) ? BigInt(source) : item,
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
