// Reads a callee's response ahead of the application. The callee may write until the body ends, and cuts it on failure.
import { finished, Readable } from 'node:stream';
import type { Scope } from './scope.js';

const READ_AHEAD_BYTES = 16 << 20;
const DRAIN_MS = 2000;

/** Makes the scope wait for the end of a successful response, and returns the response to use instead. */
export function watchBody(scope: Scope, response: Response): Response {
	const source: unknown = response.body;
	if (!response.ok || response.bodyUsed || !(source instanceof ReadableStream || source instanceof Readable))
		return response;
	const finish = scope.startStream();
	const cut = () => {
		scope.lost ??= new Error('the response of a call to a service was cut');
		finish();
	};
	if (source instanceof Readable) {
		// node-fetch pipes the body into this stream.
		finished(source, { readable: !('writable' in source) }, (error) => (error ? cut() : finish()));
		return response;
	}
	const reader = (source as ReadableStream<Uint8Array>).getReader();
	reader.closed.then(() => finish(), cut);
	const body = new ReadableStream(
		{
			type: 'bytes',
			async pull(controller) {
				let chunk = await reader.read();
				while (chunk.value?.length === 0) chunk = await reader.read();
				// A byte stream takes the chunk's memory over, so it gets a copy.
				if (chunk.value) return controller.enqueue(new Uint8Array(chunk.value));
				controller.close();
				(controller.byobRequest as { respond(bytes: number): void } | null | undefined)?.respond(0);
			},
			async cancel() {
				const timer = setTimeout(() => {
					cut();
					reader.cancel().catch(cut);
				}, DRAIN_MS);
				try {
					while (!(await reader.read()).done);
				} catch {
					cut();
				}
				clearTimeout(timer);
			},
		},
		{ highWaterMark: READ_AHEAD_BYTES },
	);
	return Object.defineProperties(new Response(body, response), {
		url: { value: response.url },
		type: { value: response.type },
	});
}
