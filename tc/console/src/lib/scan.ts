/*
 * A live page of a search. The coordinator bounds the rows that one request scans, so
 * a page can be empty although later ones have matches. Such pages are skipped here.
 */
import { useEffect, useRef, useState } from 'preact/hooks';
import { path } from './api';
import { useLive, type Freshness, type Live } from './live';

const SKIPPED_MAX = 50; /* then the user decides whether to search further */
const RESCAN_MS = 30_000;

export interface Scan<T> extends Live<T> {
	searching: boolean; /* `data` is an empty page, and the next one is on its way */
}

/* `cursor` names the query parameter that takes a page's `next`. */
export function useScan<T extends { next: string | null }>(
	parts: string[],
	query: Record<string, string | undefined>,
	cursor: string,
	isEmpty: (page: T) => boolean,
	fresh: Freshness,
): Scan<T> {
	const start = path(parts, query);
	const [skipped, setSkipped] = useState<{ start: string; next: string; pages: number } | undefined>();
	const here = skipped?.start === start ? skipped : undefined;
	const live = useLive<T>(here ? path(parts, { ...query, [cursor]: here.next }) : start, { ...fresh, keep: true });
	const pages = here?.pages ?? 0;
	const page = live.loading ? undefined : live.data;
	const next = page && isEmpty(page) && pages < SKIPPED_MAX ? page.next : null;

	useEffect(() => {
		if (next) setSkipped({ start, next, pages: pages + 1 });
		else if (skipped && !here) setSkipped(undefined);
	}, [start, next]);

	// The skipped pages may gain matches, so the scan is repeated behind its last result.
	const settled = useRef<{ start: string; page: T } | undefined>(undefined);
	if (page && !next) settled.current = { start, page };
	const ended = !!here && !!page && !next;
	useEffect(() => {
		if (!ended) return;
		const timer = setTimeout(() => setSkipped(undefined), RESCAN_MS);
		return () => clearTimeout(timer);
	}, [ended]);

	if (settled.current?.start === start)
		return { ...live, data: settled.current.page, loading: false, searching: false };
	// An empty page that is kept from another filter would read as "No results".
	if (live.loading && !here && live.data && isEmpty(live.data)) return { ...live, data: undefined, searching: false };
	return { ...live, searching: !!next || !!here };
}
