/* Asking the coordinator. Every error is a Problem with a stable code. */
import { parseJson, writeJson } from './json';
import { mustChange, proof, signedOut } from './session';
import { store } from './store';

export class Problem extends Error {
	constructor(
		readonly status: number,
		readonly code: string,
		readonly detail: string,
		/* Other members, such as the present revision; empty if none came. */
		readonly body: Record<string, unknown> = {},
	) {
		super(detail);
	}
}

/* No answer at all: which of our requests was the last that had one? */
export interface Connection {
	up: boolean;
	lastAnswer: number | null;
}

export const connection = store<Connection>({ up: true, lastAnswer: null });

export function problemOf(status: number, text: string, retryAfter: string | null = null): Problem {
	try {
		const body = JSON.parse(text);
		// A gateway's error may have a code too, but says nothing about the outcome.
		const foreign = status >= 500 && !String(body.type).startsWith('urn:treaty:');
		if (typeof body.code === 'string' && !foreign)
			return new Problem(status, body.code, String(body.detail ?? body.title ?? ''),
				retryAfter ? { ...body, retry_after: retryAfter } : body);
	} catch {
		// something between us and the coordinator answered
	}
	return new Problem(status, 'http', `HTTP ${status}`);
}

/* Anything that was thrown, as what can be shown. */
export function asProblem(e: unknown): Problem {
	return e instanceof Problem ? e : new Problem(0, 'console', String(e));
}

/* Another node of the group leads now, and an answer of it may not be read by this
 * page. A new look at the same address ends there. Not again and again, if who sends
 * us away is something else. */
let left = false;
export function follow(): void {
	const key = 'treaty.followed';
	try {
		if (left || Date.now() - Number(sessionStorage.getItem(key)) < 10_000) return;
		sessionStorage.setItem(key, String(Date.now()));
	} catch {
		return; // nothing can be kept here, so nothing would stop us
	}
	left = true;
	location.reload();
}

/*
 * The path below which a reverse proxy serves Treaty: "" or, for example, "/treaty".
 * treatyd writes its setting http_base_path into the page.
 */
export const BASE_PATH =
	typeof document === 'undefined'
		? ''
		: (document.querySelector<HTMLMetaElement>('meta[name=treaty-base]')?.content ?? '').replace(/\/$/, '');

/* The URL of an API path such as "stats", or of another one such as "/metrics". */
export function apiUrl(path: string): string {
	return BASE_PATH + (path.startsWith('/') ? path : `/api/v1/${path}`);
}

async function ask(path: string, init: RequestInit): Promise<string> {
	let response: Response;
	let text: string;
	try {
		response = await fetch(apiUrl(path), {
			cache: 'no-store',
			credentials: 'same-origin',
			redirect: 'manual',
			...init,
		});
		if (response.type === 'opaqueredirect') {
			follow();
			throw new Error('another node leads');
		}
		text = await response.text();
	} catch (e) {
		if (init.signal?.aborted) throw e;
		connection.set({ ...connection.get(), up: false });
		throw new Problem(0, 'offline', '');
	}
	connection.set({ up: true, lastAnswer: Date.now() });
	if (response.ok) return text;
	const problem = problemOf(response.status, text, response.headers.get('Retry-After'));
	if (problem.status === 401 && problem.code === 'unauthenticated') signedOut();
	if (problem.code === 'password_change_required') mustChange();
	throw problem;
}

export async function getText(path: string, signal?: AbortSignal): Promise<string> {
	return ask(path, { signal });
}

export async function get<T>(path: string, signal?: AbortSignal): Promise<T> {
	return parseJson(await ask(path, { signal })) as T;
}

async function request<T>(method: 'POST' | 'DELETE', path: string, body?: unknown): Promise<T> {
	const text = await ask(path, {
		method,
		headers: {
			...proof(),
			...(method === 'POST' ? { 'Content-Type': 'application/json' } : {}),
		},
		body: method === 'POST' ? writeJson(body ?? {}) : undefined,
	});
	return parseJson(text) as T;
}

/* Without a response from the coordinator itself, a change may have been applied, so its
 * outcome is unknown. Dry runs and logins are safe to repeat, and keep their error. */
export async function send<T>(method: 'POST' | 'DELETE', path: string, body?: unknown): Promise<T> {
	try {
		return await request<T>(method, path, body);
	} catch (e) {
		const { status, code, detail } = asProblem(e);
		const lost = status === 0 || code === 'http';
		const repeatable = /^log(in|out)\b|[?&]dry_run=1/.test(path);
		throw lost && !repeatable ? new Problem(status, 'outcome_unknown', detail) : e;
	}
}

/* "a/b" with each part escaped; undefined and empty parameters are left out. */
export function path(parts: string[], query: Record<string, string | undefined> = {}): string {
	return withQuery(parts.map(encodeURIComponent).join('/'), query);
}

export function withQuery(path: string, query: Record<string, string | undefined>): string {
	const search = Object.entries(query)
		.filter(([, value]) => value)
		.map(([name, value]) => `${name}=${encodeURIComponent(value!)}`)
		.join('&');
	return path + (search ? `?${search}` : '');
}
