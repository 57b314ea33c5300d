/*
 * Answers that stay fresh. Views say which path they show and what it depends
 * on; whether events or a clock have it asked again is known here alone.
 */
import { useCallback, useEffect, useRef, useState } from 'preact/hooks';
import { asProblem, getText, type Problem } from './api';
import { events, stream, type Topic } from './events';
import { parseJson } from './json';

export interface Live<T> {
	data?: T;
	error?: Problem;
	loading: boolean; /* nothing to show for this path yet */
	at?: number; /* when `data` came */
	refresh(): void;
}

const DELAY_MAX = 30_000;
const EVENTS_APART = 1000; /* so long, or longer, between two that events caused */

/* How long to wait after so many failures in a row; some jitter keeps many
 * consoles apart. */
export function nextDelay(every: number, failures: number, jitter = Math.random()): number {
	if (failures === 0) return every;
	const delay = Math.min(DELAY_MAX, 1000 * 2 ** (failures - 1));
	return Math.max(every, Math.round(delay * (0.8 + 0.4 * jitter)));
}

/* Asks again and again until it is closed; not while nobody looks. */
export class Poller {
	private failures = 0;
	private timer: ReturnType<typeof setTimeout> | undefined;
	private due = 0; /* when the timer fires; 0: it is not set */
	private ran = 0;
	private abort: AbortController | undefined;
	private outdated = false; /* an event came during the request in flight */
	private closed = false;

	constructor(
		private readonly fetchText: (signal: AbortSignal) => Promise<string>,
		private readonly every: () => number,
		private readonly onText: (text: string) => void,
		private readonly onError: (error: Problem) => void,
		private readonly isHidden: () => boolean = () => document.hidden,
	) {}

	/* Now, and then at its intervals. */
	async run(): Promise<void> {
		this.stop();
		this.abort?.abort();
		this.outdated = false;
		this.ran = Date.now();
		const abort = (this.abort = new AbortController());
		try {
			const text = await this.fetchText(abort.signal);
			if (this.closed || abort.signal.aborted) return;
			this.failures = 0;
			this.onText(text);
		} catch (e) {
			if (this.closed || abort.signal.aborted) return;
			this.failures++;
			this.onError(asProblem(e));
		}
		this.abort = undefined;
		if (this.every() > 0 || this.failures > 0) this.after(nextDelay(this.every(), this.failures));
		if (this.outdated) this.soon();
	}

	/* It has changed: ask, but however often this is called not more often than
	 * is good. A request in flight is never aborted, or a slow link would deliver
	 * nothing. Its response may predate the change, so another request follows it. */
	soon(): void {
		this.outdated = true;
		if (this.closed || this.abort) return;
		const wait = Math.max(0, this.ran + EVENTS_APART - Date.now());
		if (this.due === 0 || this.due > Date.now() + wait) this.after(wait);
	}

	/* The interval is another one now. */
	reschedule(): void {
		if (this.closed || this.failures > 0 || this.abort) return;
		if (this.every() > 0) this.after(this.every());
	}

	private after(ms: number): void {
		this.stop();
		this.due = Date.now() + ms;
		this.timer = setTimeout(() => {
			this.due = 0;
			if (this.isHidden()) this.after(Math.max(1000, this.every()));
			else void this.run();
		}, ms);
	}

	private stop(): void {
		clearTimeout(this.timer);
		this.due = 0;
	}

	close(): void {
		this.closed = true;
		this.stop();
		this.abort?.abort();
	}
}

export interface Freshness {
	on?: readonly Topic[]; /* the events that change it */
	every?: number; /* ms, without events; 0: never again by itself */
	quiet?: number; /* ms, while events flow */
	keep?: boolean; /* what the path before showed stays until there is more */
	text?: boolean; /* it is no JSON: the data is its text */
}

const EVERY = 5000;
const QUIET = 30_000;

interface Shown<T> {
	path: string | null;
	of?: string; /* the path that `data` answers; with `keep` maybe one before */
	text?: string;
	data?: T;
	error?: Problem;
	at?: number;
}

/* A null path asks nothing. `fresh` is read when the path changes. */
export function useLive<T>(path: string | null, fresh: Freshness = {}): Live<T> {
	const [shown, setShown] = useState<Shown<T>>({ path });
	const poller = useRef<Poller | undefined>(undefined);
	const { every = EVERY, quiet = QUIET, keep = false, text: plain = false } = fresh;
	const on = (fresh.on ?? []).join(' ');

	useEffect(() => {
		if (path === null) return;
		const topics = on ? on.split(' ') : [];
		const p = (poller.current = new Poller(
			(signal) => getText(path, signal),
			() => (every > 0 && topics.length > 0 && stream.get() === 'live' ? quiet : every),
			(text) =>
				setShown((old) =>
					old.of === path && old.text === text
						? { ...old, path, error: undefined, at: Date.now() }
						: { path, of: path, text, data: (plain ? text : parseJson(text)) as T, at: Date.now() },
				),
			(error) =>
				setShown((old) =>
					old.path === path || keep ? { ...old, path, error } : { path, error },
				),
		));
		const look = () => {
			if (!document.hidden && every > 0) void p.run();
		};
		const ends = [
			topics.length > 0 ? events.on([...topics, 'open'], () => p.soon()) : () => {},
			stream.follow(() => p.reschedule()),
		];
		void p.run();
		document.addEventListener('visibilitychange', look);
		return () => {
			document.removeEventListener('visibilitychange', look);
			ends.forEach((end) => end());
			p.close();
		};
	}, [path, every, quiet, keep, on, plain]);

	const refresh = useCallback(() => void poller.current?.run(), []);
	const fits = shown.path === path;
	return {
		data: fits || keep ? shown.data : undefined,
		error: fits ? shown.error : undefined,
		loading: shown.data === undefined ? !fits || !shown.error : shown.of !== path,
		at: shown.at,
		refresh,
	};
}
