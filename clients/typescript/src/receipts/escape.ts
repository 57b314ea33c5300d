// Refuses work that would not share the fate of the transaction around it. clients/README.md has the table.
import { currentPlace, currentScope, currentXid, isUnbound, type Place } from '../context.js';
import { RejectedError } from '../errors.js';
import type { Unjoined } from './execution.js';
import { mayWrite, READ_ONLY_ADVICE } from './wire.js';

function refuse(work: string, why: string): Error {
	return new RejectedError(`${work} is refused, because ${why}`, { xid: currentXid(), code: 'would_escape' });
}

/** Keeps the handler's response from leaving, because it may swallow the error. Returns that error. */
export function noteRefusal(place: Unjoined | undefined, refusal: Error): Error {
	if (place) Object.assign(place, { refused: true, refusal });
	return refusal;
}

/** Returns the refusal of a write or a block on a route that does not join, or beside a barrier's transaction. */
export function placeRefusal(place: Place, work: string): Error {
	if (place.kind === 'barrier') {
		const why = `it would not roll back with the barrier's transaction for ${place.gid}; use the barrier's connection, or outside()`;
		return refuse(work, why);
	}
	if (place.request.readOnly) {
		const message = `${work} is refused, because a participant has called ${place.request.route}; ${READ_ONLY_ADVICE}`;
		return noteRefusal(place, new RejectedError(message, { code: 'would_escape' }));
	}
	const why = `${place.request.route} does not join its caller's transaction; make the route join and pass the xid on, or use outside()`;
	return noteRefusal(place, refuse(work, why));
}

/** Returns the refusal of a read for a caller that is in a transaction. While the request may still join, it only notes the read. */
export function readRefusal(place: Unjoined): Error | undefined {
	place.hasRead = true;
	if (place.stage !== 'cannot join' || place.superseded) return undefined;
	const why =
		`${place.request.route} does not join its caller's transaction, so it can return a row that is then rolled back; ` +
		'make the route join, or use outside() if such a row does no harm';
	return noteRefusal(place, refuse('a read', why));
}

/** Records that the request will not join any more. Returns the refusal of its reads until then, once. */
export function cannotJoin(place: Unjoined): Error | undefined {
	if (place.stage !== 'may join') return undefined;
	place.stage = 'cannot join';
	return place.hasRead ? readRefusal(place) : undefined;
}

/** Throws if the client's method, which takes effect whatever the outcome, is called inside a transaction. */
export function checkIndependentCall(method: string, onCommit?: string): void {
	const place = currentPlace();
	const around = place?.kind === 'barrier' ? `the barrier's transaction for ${place.gid}` : currentXid();
	if (place?.kind === 'unjoined') throw placeRefusal(place, method);
	if (around === undefined) return;
	let remedy = 'send() a message to a consumer that makes this call in outside(), or use outside() here';
	if (currentScope()?.kind === 'block') remedy = 'use send(), afterCommit() or outside()';
	if (onCommit) remedy = `call ${onCommit}, or else ${remedy}`;
	if (place) remedy = "call it in outside(), with an idempotency key or a business key from the call's gid and branch";
	throw refuse(method, `it takes effect even if ${around} rolls back or is repeated; ${remedy}`);
}

/** Throws for a transaction's call that may write, and would carry no xid. It also fails the scope, because a fallback would hide the error. */
export function checkUnlistedCall(method: string, url: URL): void {
	const xid = currentXid();
	if (xid === undefined || !mayWrite(method)) return;
	const error = refuse(
		`the call ${method} ${url.origin}${url.pathname}`,
		`it would carry no xid, and take effect even if ${xid} rolls back; ` +
			'add its origin to the origins of xidFetch(), or use outside() if that is intended',
	);
	const scope = currentScope();
	if (scope) scope.lost ??= error;
	throw error;
}

/** Returns the refusal of a call that may write, if its caller has no context. */
export function unboundCallRefusal(call: string): Error | undefined {
	if (!isUnbound()) return undefined;
	const why =
		'this code is neither in a global transaction nor deliberately outside; ' +
		'pass the context on with bind(), or use outside() (for a whole process, TREATY_OUTSIDE=yes)';
	return refuse(`the call ${call}`, why);
}
