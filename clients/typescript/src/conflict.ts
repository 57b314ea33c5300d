// Passes a lock conflict from a callee to its caller, whose `retry()` then runs the block again.
//
// Frameworks turn a handler's error into a response before any middleware sees it. So the hooks note the conflict in
// the request's scope, and the middleware adds `conflictHeaders()` to whatever error response follows.
import { isConflict } from './errors.js';
import type { Scope } from './scope.js';

/** Its value is the xid that met the conflict. */
const CONFLICT_HEADER = 'TX-Conflict';

/** Notes a request's error, if it is a conflict. A block needs no note, because `retry()` sees its error. */
export function noteError(scope: Scope | undefined, error: unknown): void {
	if (scope?.kind === 'request' && isConflict(error)) scope.conflicted = true;
}

/** Notes a callee's response, if it is marked. */
export function noteResponse(scope: Scope | undefined, { status, headers }: Pick<Response, 'status' | 'headers'>): void {
	if (scope && status >= 400 && headers.get(CONFLICT_HEADER) === scope.xid) scope.conflicted = true;
}

/** The headers to set on the request's response. */
export function conflictHeaders(scope: Scope, status: number): [string, string][] {
	return scope.conflicted && status >= 400 ? [[CONFLICT_HEADER, scope.xid]] : [];
}
