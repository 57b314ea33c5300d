// The switch of the test mode. It is global, so that it survives a test runner's reset of modules.
import type { ApiRequest } from '../transport.js';

/** Answers a request in the coordinator's place, or throws its error. */
export type StandIn = (request: ApiRequest, payload: string | undefined) => { xid: string; status: string };

const TEST_MODE = Symbol.for('treaty.testMode');
/** Only the functions of `treaty/testing` set its members. `suite` is the stand-in that a test's own may replace. */
export const testMode = ((
	globalThis as { [TEST_MODE]?: { standIn?: StandIn | undefined; suite?: StandIn | undefined } }
)[TEST_MODE] ??= {});

export function inTestMode(): boolean {
	return testMode.standIn !== undefined;
}

/** Whether a hook may leave an object alone that is not its driver's. A module hooks its pool before any test starts. */
export function isMock(query: unknown): boolean {
	// The mock functions of Jest, Vitest and node:test have this property.
	return inTestMode() || (typeof query === 'function' && Reflect.get(query, 'mock') !== undefined);
}

/** A test's `fetch` may return a plain object, such as `{ ok, json }`. */
export function isMockResponse(response: Partial<Response> | undefined): boolean {
	return inTestMode() && (typeof response?.headers?.get !== 'function' || response.body === undefined);
}
