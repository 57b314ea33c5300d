// Decides which statements a compiled probe can serve. The values' texts are always the driver's own.

/** For the text, and for all values together. */
export const BYTES_MAX = 16 * 1024;
/** PostgreSQL's limit for an array. */
const DIMENSIONS_MAX = 6;

/** A statement as its driver sends it. */
export interface BoundText {
	text: string;
	values: unknown[];
	/** The oids that the driver declares, with 0 for none. */
	declared: number[];
	/** A further `send()` drops the rows that the last one has held back. */
	canDropRows: boolean;
	/** Sends another text with the same parameters, unseen by the application, and returns its first value. */
	sendWith(text: string): Promise<string | null>;
	/** Returns a text[] for `Wire.query()`, or undefined if a value has no sure text as its type. */
	textsAs(types: number[]): unknown;
}

/** Roughly the size of a value's text. It is infinite if making that text could run the value's own code, or fail. */
function bytesOf(value: unknown, depth: number): number {
	if (typeof value === 'string') return value.includes('\0') ? Infinity : Buffer.byteLength(value) + 1;
	if (typeof value === 'number' || typeof value === 'bigint' || typeof value === 'boolean') return `${value},`.length;
	if (value === null || value === undefined) return 'NULL,'.length;
	if (value instanceof Uint8Array) return 2 * value.length + 1;
	if (value instanceof Date && value.constructor === Date && !isNaN(value.getTime())) return value.toISOString().length;
	if (!Array.isArray(value) || depth > DIMENSIONS_MAX) return Infinity;
	let sum = 0;
	for (const item of value) sum += bytesOf(item, depth + 1);
	return sum;
}

/** Whether the text may have a string or a number, which an EXPLAIN would leave in pg_stat_statements. */
export function hasLiteral(text: string): boolean {
	return /'|\$\D|(?<![\w$])\d/.test(text);
}

/** Whether the server accepts the text and its types as arguments. */
export function isSendable({ text, declared }: BoundText): boolean {
	return !text.includes('\0') && Array.from(declared).every((oid) => oid === oid >>> 0);
}

export function isCompilable(bound: BoundText): boolean {
	return bytesOf(bound.text, 0) <= BYTES_MAX && bytesOf(bound.values, 0) <= BYTES_MAX && isSendable(bound);
}
