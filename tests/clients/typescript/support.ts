import { outside, withXid } from 'treaty';

/** Runs the work under the xid, or without one deliberately outside. */
export const under = <T>(xid: string | undefined, work: () => T) => (xid ? withXid(xid, work) : outside(work));
