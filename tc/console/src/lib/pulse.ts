/* How many transactions hang: shown on every page, and in the window's title. */
import { events, stream } from './events';
import { store } from './store';
import type { Incidents, Unfinished } from './types';

/* undefined: not known. */
export const hanging = store<number | undefined>(undefined);

/* The open incidents and their transactions, from the header's poll or the overview's. */
export const openIncidents = store(0);
export const stuck = store(0);

export function noteIncidents(answer: Incidents | undefined): void {
	const n = answer?.incidents.length ?? 0;
	openIncidents.set(n);
	stuck.set(answer && n > 0 ? answer.stuck : 0);
}

export function hungOf(unfinished: Unfinished): number {
	return unfinished.statuses.reduce((sum, s) => sum + (s.hung ? s.count : 0), 0);
}

events.on(['overview'], (data) => {
	const { unfinished } = (data ?? {}) as { unfinished?: Unfinished };
	if (unfinished) hanging.set(hungOf(unfinished));
});

/* Rather nothing than an old number. */
stream.follow(() => {
	if (stream.get() === 'closed' || stream.get() === 'refused') hanging.set(undefined);
});
