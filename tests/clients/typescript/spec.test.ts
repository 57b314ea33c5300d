// The trace context of a begin.
import assert from 'node:assert/strict';
import { once as event } from 'node:events';
import { createServer, type IncomingMessage, type Server } from 'node:http';
import { test } from 'node:test';
import { context, INVALID_SPAN_CONTEXT, ROOT_CONTEXT, trace } from '@opentelemetry/api';
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks';
import { Treaty } from 'treaty';

await test('a begin joins the current trace', { timeout: 60_000 }, async (t) => {
	context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
	// The coordinator may call only the service's port, where earlier tests may have left retries.
	const participant: Server = createServer((request, response) => {
		response.setHeader('TX-Receipt', 'participant');
		response.end('{}', () => request.url?.startsWith('/traced') && participant.emit('traced', request));
	}).listen(Number(process.env.PORT), '127.0.0.1');
	await event(participant, 'listening');
	t.after(() => participant.close());
	const to = `http://127.0.0.1:${process.env.PORT}/traced`;
	const begins: ((treaty: Treaty) => Promise<unknown>)[] = [
		(treaty) => treaty.transaction('traced', () => treaty.send({ to, data: {} })),
		(treaty) =>
			treaty.startSaga({ definition: { name: 'traced', steps: [{ name: 'one', action: to, compensation: to }] } }),
		(treaty) => treaty.publish('traced', [{ to, data: {} }]),
	];
	const [traceId, spanId] = ['0af7651916cd43dd8448eb211c80319c', '00f067aa0ba902b7'];
	for (const begin of begins) {
		for (const [span, expected] of [
			[undefined, undefined],
			[INVALID_SPAN_CONTEXT, undefined],
			[{ traceId, spanId, traceFlags: 1 }, `00-${traceId}-${spanId}-01`],
			[{ traceId, spanId, traceFlags: 0 }, `00-${traceId}-${spanId}-00`],
		] as const) {
			const called = event(participant, 'traced') as Promise<IncomingMessage[]>;
			await context.with(span ? trace.setSpanContext(ROOT_CONTEXT, span) : ROOT_CONTEXT, () => begin(new Treaty()));
			assert.equal((await called)[0].headers.traceparent, expected);
		}
	}
});
