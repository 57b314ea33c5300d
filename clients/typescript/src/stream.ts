// Reads a callee's response ahead of the application. The callee may write until the body ends, and cuts it on failure.
import { finished, Readable } from 'node:stream';

const READ_AHEAD_BYTES = 16 << 20;
const DRAIN_MS = 2000;

/**
 * Returns the response to use instead. `onEnd` runs once, when the body of a success has ended or is cut, and at once
 * for any other response. The application sees the end only after it.
 */
export function watchBody(response: Response, onEnd: (isWhole: boolean) => Promise<void>): Response {
	let ending: Promise<void> | undefined;
	const end = (isWhole: boolean) => (ending ??= onEnd(isWhole));
	const cut = () => void end(false);
	const source: unknown = response.body;
	if (!response.ok || response.bodyUsed || !(source instanceof ReadableStream || source instanceof Readable)) {
		void end(true);
		return response;
	}
	if (source instanceof Readable) {
		// node-fetch pipes the body into this stream.
		finished(source, { readable: !('writable' in source) }, (error) => void end(!error));
		return response;
	}
	const reader = (source as ReadableStream<Uint8Array>).getReader();
	reader.closed.then(() => end(true), cut);
	const body = new ReadableStream(
		{
			type: 'bytes',
			async pull(controller) {
				let chunk = await reader.read();
				while (chunk.value?.length === 0) chunk = await reader.read();
				// A byte stream takes the chunk's memory over, so it gets a copy.
				if (chunk.value) return controller.enqueue(new Uint8Array(chunk.value));
				await end(true);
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
