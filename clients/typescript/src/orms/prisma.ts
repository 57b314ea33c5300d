/**
 * Keeps each operation of Prisma in its caller's context.
 *
 * Prisma collects the `findUnique()` calls and the `$transaction` statements of one tick, and runs them all in the first
 * caller's context. So only one context may start operations in a tick. Prisma runs each operation through a global
 * tracing helper, which `@prisma/instrumentation-contract` defines, and which also reaches a bundled client.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate } from 'node:timers/promises';
import { currentPlace, currentScope, currentXid, isUnbound } from '../context.js';

/** Marks a helper, for every installed copy of the package. */
const WRAPPED = Symbol.for('treaty.prisma');
/** A client prefers the variable of its own major version. */
const VARIABLE = /^(?:V\d+_)?PRISMA_INSTRUMENTATION$/;

interface TracingHelper {
	[WRAPPED]?: true;
	runInChildSpan(span: string | { name: string }, work: () => unknown): unknown;
}

/** Does what Prisma does without a helper. */
const untraced = () => ({
	isEnabled: () => false,
	getTraceParent: () => '00-10-10-00',
	getActiveContext: () => undefined,
	createEngineSpan: () => undefined,
	dispatchEngineSpans: (_spans: unknown, logs: unknown[] = [], emit?: (log: unknown) => void) =>
		logs.forEach((log) => emit?.(log)),
	runInChildSpan: (_span: unknown, work: () => unknown) => work(),
});

const inTransaction = new AsyncLocalStorage<true>();
/** The context that has started the latest operation. */
let starter: unknown;
/** The context whose operations Prisma is collecting in this tick. */
let collector: unknown;

const contextNow = (): unknown => currentScope() ?? currentXid() ?? currentPlace() ?? isUnbound();

function startOperation(start: () => unknown): unknown {
	const context = contextNow();
	if (context === starter) return start();
	return setImmediate().then(() => ((starter = context), start()));
}

/** An extension of the application can still resume the operations of two contexts in one tick. */
function checkOperation(query: unknown): unknown {
	const { action = '' } = query as { action?: string };
	if (!inTransaction.getStore() && !action.startsWith('findUnique')) return query;
	const context = contextNow();
	if (collector === undefined) queueMicrotask(() => process.nextTick(() => (collector = undefined)));
	if ((collector ??= context) === context) return query;
	throw new Error(
		`refused: Prisma would run this ${action} of ${currentXid() ?? 'no global transaction'} in another caller's transaction,` +
			' because an extension has resumed both in one tick; let that extension "await new Promise(setImmediate)" right before query(args)',
	);
}

/** Wraps each helper, or sets one. Call it repeatedly, because an instrumentation may replace or delete its helper. */
export function hookPrisma(): void {
	const variables = globalThis as unknown as Record<string, { helper?: TracingHelper } | undefined>;
	(variables['PRISMA_INSTRUMENTATION'] ??= {}).helper ??= untraced();
	for (const name of Object.keys(variables)) {
		const helper = VARIABLE.test(name) ? variables[name]?.helper : undefined;
		if (!helper || helper[WRAPPED]) continue;
		const run = helper.runInChildSpan.bind(helper);
		helper[WRAPPED] = true;
		helper.runInChildSpan = (span, work) => {
			const step = typeof span === 'string' ? span : span.name;
			if (step === 'operation') return startOperation(() => run(span, work));
			if (step === 'transaction') return inTransaction.run(true, () => run(span, work));
			return step === 'serialize' ? checkOperation(run(span, work)) : run(span, work);
		};
	}
}
