// A TCC participant's calls to an outside service, which run after the barrier's local transaction.
import type { Barrier, BarrierKey } from '../barrier.js';
import { outside } from '../context.js';
import { RefusedError } from '../errors.js';
import { stringifyJson } from '../json.js';

export interface ProviderCall extends BarrierKey {
	/** The same in all calls of a branch. Pass it as the payment's reference and idempotency key. */
	key: string;
	/** Aborts at the provider's `timeoutMs`. Pass it to `fetch()` and the like. */
	signal: AbortSignal;
}

/** Each function runs with no local transaction open, and again for a repeated call. */
export interface Provider<Data = unknown> {
	/** Follows the try, and its result, if any, is the try's response. It declines by throwing RefusedError. */
	authorize(data: Data, call: ProviderCall): unknown;
	/** Follows the confirm. */
	capture(data: Data, call: ProviderCall): unknown;
	/** Follows the cancel, and an `authorize` that a cancel has overtaken. It must succeed for an unknown key. */
	release(data: Data, call: ProviderCall): unknown;
	/** Default: a minute. It may outlast the try, because a late authorization can be released only after its answer. */
	timeoutMs?: number | undefined;
}

const TIMEOUT_MS = 60_000;

export function idempotencyKey({ gid, branchId }: BarrierKey): string {
	return `${gid}/${branchId}`;
}

/** Follows a call that has passed the barrier with the response `json`. Returns the final response. */
export async function callProvider<Connection, Data>(
	barrier: Barrier<Connection>,
	provider: Provider<Data>,
	branch: BarrierKey,
	data: Data,
	json: string,
): Promise<string> {
	const key = idempotencyKey(branch);
	const run = (hook: 'authorize' | 'capture' | 'release') =>
		outside(async () => {
			const signal = AbortSignal.timeout(provider.timeoutMs ?? TIMEOUT_MS);
			return await provider[hook](data, { ...branch, key, signal });
		});
	if (branch.op === 'confirm') await run('capture');
	if (branch.op === 'cancel') await run('release');
	if (branch.op !== 'try') return json;

	const late = () => new RefusedError('suspended', 'try arrived after its branch was undone');
	if (await barrier.isCancelled(branch)) throw late();
	const [outcome] = await Promise.allSettled([run('authorize')]);
	// A cancel commits its row before it releases. So without that row, its release follows the authorization.
	let cancelled: boolean;
	try {
		cancelled = await barrier.isCancelled(branch);
		if (cancelled) await run('release');
	} catch (cause) {
		throw new Error(`the authorization ${key} may be held after its cancel; check it at the provider`, { cause });
	}
	if (cancelled) throw late();
	if (outcome.status === 'rejected') throw outcome.reason;
	return outcome.value === undefined || outcome.value === null ? json : stringifyJson(outcome.value);
}
