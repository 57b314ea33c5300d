// Hashes a multipart body while its parser reads it, because parsers keep files out of `request.body`.
import { createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';

const digests = new WeakMap<IncomingMessage, () => string>();

export const isUpload = (request: IncomingMessage): boolean =>
	/^multipart\//i.test(request.headers['content-type'] ?? '');

/** Returns the hash of the parts read so far, or undefined if reading began before `watchUpload()`. */
export const uploadDigest = (request: IncomingMessage): string | undefined => digests.get(request)?.();

/** Starts the hash of an upload with an Idempotency-Key. It omits the boundary, which changes with each retry. */
export function watchUpload(request: IncomingMessage): void {
	if (!isUpload(request) || !request.headers['idempotency-key'] || request.readableDidRead || digests.has(request))
		return;
	const [, quoted, plain] = /;\s*boundary=(?:"([^"]+)"|([^;\s]+))/i.exec(request.headers['content-type'] ?? '') ?? [];
	const delimiter = `\r\n--${quoted ?? plain ?? ''}`;
	const whole = createHash('sha256');
	let part = createHash('sha256');
	// The last bytes may be the start of a delimiter.
	let tail = '\r\n';
	const emit = request.emit.bind(request) as (...args: unknown[]) => boolean;
	request.emit = (event: string | symbol, ...args: unknown[]) => {
		if (event === 'data') {
			const pieces = (tail + Buffer.from(args[0] as Uint8Array).toString('latin1')).split(delimiter);
			const last = pieces.pop() ?? '';
			for (const piece of pieces) {
				whole.update(part.update(piece, 'latin1').digest());
				part = createHash('sha256');
			}
			part.update(last.slice(0, -delimiter.length), 'latin1');
			tail = last.slice(-delimiter.length);
		}
		return emit(event, ...args);
	};
	digests.set(request, () => whole.copy().update(part.copy().update(tail, 'latin1').digest()).digest('hex'));
}
