// The switch of the test mode. It is global, so that it survives a test runner's reset of modules.
import type { ApiRequest } from '../transport.js';

/** Answers a request in the coordinator's place, or throws its error. */
export type StandIn = (request: ApiRequest, payload: string | undefined) => { xid: string; status: string };

const TEST_MODE = Symbol.for('treaty.testMode');
/** Only withoutCoordinator() sets its member. */
export const testMode = ((globalThis as { [TEST_MODE]?: { standIn?: StandIn } })[TEST_MODE] ??= {});

export function inTestMode(): boolean {
	return testMode.standIn !== undefined;
}
