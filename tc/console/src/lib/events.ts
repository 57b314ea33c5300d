/*
 * The coordinator's events: what has changed, so that it is asked for again.
 * One stream for the whole console. While it flows, pages ask only when they
 * are told to; if it is refused, they poll slowly.
 */
import { apiUrl } from './api';
import { store } from './store';

/* What pages can be told about: the kinds of events, and the members of
 * "changed" that are true. */
export type Topic = string;

export type Stream = 'closed' | 'connecting' | 'live' | 'refused';

export const stream = store<Stream>('closed');

type Heard = (data: unknown) => void;

const KINDS = ['overview', 'changed', 'transaction', 'gone', 'me'];
const AGAIN_MS = 30_000;

/* What is used of an EventSource; tests have another. */
export interface Source {
	readyState: number;
	onopen: ((e: Event) => void) | null;
	onerror: ((e: Event) => void) | null;
	addEventListener(kind: string, heard: (e: MessageEvent) => void): void;
	close(): void;
}

export class Events {
	private readonly listeners = new Map<Topic, Set<Heard>>();
	private source: Source | undefined;
	private timer: ReturnType<typeof setTimeout> | undefined;
	private xid: string | null = null;
	private wanted = false;

	constructor(private readonly connect: (url: string) => Source) {}

	/* Listen, also to this transaction; what is open already stays. */
	open(xid: string | null): void {
		if (this.wanted && this.xid === xid) return;
		this.wanted = true;
		this.xid = xid;
		this.again();
	}

	close(): void {
		this.wanted = false;
		this.drop();
		stream.set('closed');
	}

	on(topics: readonly Topic[], heard: Heard): () => void {
		for (const topic of topics) {
			if (!this.listeners.has(topic)) this.listeners.set(topic, new Set());
			this.listeners.get(topic)!.add(heard);
		}
		return () => {
			for (const topic of topics) this.listeners.get(topic)?.delete(heard);
		};
	}

	private drop(): void {
		clearTimeout(this.timer);
		this.source?.close();
		this.source = undefined;
	}

	private again(): void {
		this.drop();
		const source = this.connect(
			apiUrl('events') + (this.xid ? `?xid=${encodeURIComponent(this.xid)}` : ''),
		);
		this.source = source;
		stream.set('connecting');
		source.onopen = () => {
			stream.set('live');
			this.tell('open', null); // something may have been missed
		};
		source.onerror = () => this.failed(source);
		for (const kind of KINDS)
			source.addEventListener(kind, (e) => this.heard(kind, e.data));
	}

	/* The browser connects again by itself, unless it was refused. */
	private failed(source: Source): void {
		if (source !== this.source) return;
		if (source.readyState !== 2) return stream.set('connecting');
		stream.set('refused');
		clearTimeout(this.timer);
		this.timer = setTimeout(() => this.again(), AGAIN_MS);
	}

	private heard(kind: string, text: string): void {
		let data: unknown;
		try {
			data = JSON.parse(text);
		} catch {
			return; // of a newer coordinator's, in a form that we don't know
		}
		this.tell(kind, data);
		if (kind === 'changed' && data && typeof data === 'object')
			for (const [topic, is] of Object.entries(data)) if (is === true) this.tell(topic, data);
	}

	private tell(topic: Topic, data: unknown): void {
		for (const heard of [...(this.listeners.get(topic) ?? [])]) heard(data);
	}
}

export const events = new Events((url) => new EventSource(url));
