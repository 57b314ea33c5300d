import { type Compat, outside, Treaty, withXid } from 'treaty';

/** Runs the work under the xid, or without one deliberately outside. */
export const under = <T>(xid: string | undefined, work: () => T) => (xid ? withXid(xid, work) : outside(work));

/** Returns a client with that level. The option `compat` would also change the level of the process. */
export function clientWith(compat: Compat): Treaty {
	const earlier = process.env.TREATY_COMPAT ?? '';
	process.env.TREATY_COMPAT = compat;
	const client = new Treaty();
	process.env.TREATY_COMPAT = earlier;
	return client;
}
