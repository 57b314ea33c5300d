// The headers of receipts, as docs/reference/http-api.md specifies them, and the targets that give none.
import { randomBytes } from 'node:crypto';

export const CALL_HEADER = 'tx-call';
export const RECEIPT_HEADER = 'tx-receipt';
/** On a try or a delivery: the milliseconds for which its sender waits. */
export const TIMEOUT_HEADER = 'tx-timeout';
// The value of each of these marks is the call's token.
export const READ_ONLY_HEADER = 'tx-read-only';
export const THROWN_HEADER = 'tx-thrown';
export const REFUSED_HEADER = 'tx-refused';
/** A response has at most one of these. The application may have copied them from its own callee. */
export const RESULT_HEADERS = [RECEIPT_HEADER, THROWN_HEADER, REFUSED_HEADER];
export const PARTICIPANT_RECEIPT = 'participant';
export const RECEIPT_KEYS_MAX = 32;
export const COMMIT_KEYS_MAX = 256;
/** Of the text that names a key's call at the coordinator. */
export const RESOURCE_MAX_CHARS = 120;

export const mayWrite = (method: string) => !/^(?:GET|HEAD|OPTIONS)$/i.test(method);
/** Tells whether a client follows the status with a GET. */
export const changesMethod = (status: number) => status >= 301 && status <= 303;
export const newKey = () => `tx-call.${randomBytes(8).toString('hex')}`;
export const newToken = (writes: boolean) => (writes ? 'w' : 'r') + randomBytes(8).toString('hex');

export function parseToken(header: unknown): string | undefined {
	return typeof header === 'string' && /^[rw][0-9a-f]{16}$/.test(header) ? header : undefined;
}

export function parseReceipt(header: string | null | undefined): { token: string; keys: string[] } | undefined {
	const [first, ...keys] = header?.split(' ') ?? [];
	const token = parseToken(first);
	const areValid = keys.length <= RECEIPT_KEYS_MAX && keys.every((key) => /^tx-call\.[0-9a-f]{16}$/.test(key));
	return token && areValid ? { token, keys } : undefined;
}

// `xidFetch()` and the interceptors belong to no client, so a client's option applies to the whole process.
const LISTED = Symbol.for('treaty.noReceipts');
const listed = ((globalThis as { [LISTED]?: Set<string> })[LISTED] ??= new Set<string>());

/** Returns the prefix of an entry's targets, with a final slash. */
function parseEntry(entry: string, index: number): string {
	if (/^\/?[A-Za-z_][\w.$]*(?:\/[\w$]*)?$/.test(entry)) return entry.replace(/^\/?(.*?)\/?$/, '/$1/');
	try {
		if (/^https?:\/\/[^/@?#*\s]+(?:\/[^?#*\s]*)?$/i.test(entry)) return new URL(entry).href.replace(/\/?$/, '/');
	} catch {
		// The error of URL would show the entry, which may hold a password.
	}
	throw new TypeError(
		`entry ${index + 1} of noReceipts (TREATY_NO_RECEIPTS) must be http(s)://HOST:PORT[/PATH], an RPC service, or SERVICE/METHOD`,
	);
}

/** Adds the targets of TREATY_NO_RECEIPTS and of a client's option, and throws if one is malformed. */
export function listNoReceipts(option: string | readonly string[] = []): void {
	for (const list of [process.env['TREATY_NO_RECEIPTS'] ?? '', option]) {
		const entries = (typeof list === 'string' ? list.split(',') : list).map((entry) => entry.trim());
		for (const prefix of entries.filter(Boolean).map(parseEntry)) listed.add(prefix);
	}
}

/** `target` is a URL without its query, or `/package.Service/Method`. */
export function givesReceipts(target: string): boolean {
	return ![...listed].some((prefix) => `${target}/`.startsWith(prefix));
}

export const MISSING_ADVICE =
	"a gateway, a login check or an error handler may have answered in the handler's place; " +
	'if that service gives no receipts, list it in TREATY_NO_RECEIPTS';

export const READ_ONLY_ADVICE =
	"a participant can run again, and its barrier cannot undo another service's write; " +
	'make that service a participant too, or call it in outside() with an idempotency key';
