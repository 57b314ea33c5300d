/* What several pages are made of. */
import type { ComponentChildren } from 'preact';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { hasKey, t, word, type Key } from './i18n';
import { said } from './i18n/said';
import type { Problem } from './lib/api';
import { escapeBidi } from './lib/bidi';
import { duration, instant, number, shortXid } from './lib/format';
import { pretty, printJson, type Json } from './lib/json';
import type { Live } from './lib/live';
import { hanging, stuck } from './lib/pulse';
import { arrived, Link, urlOf } from './lib/router';
import { useStore } from './lib/store';
import type { RefusedValue } from './lib/types';
import { setTheme, theme, type Theme } from './lib/theme';

export type Tone = 'good' | 'bad' | 'warn' | 'info' | 'mute';

export function toneOfStatus(status: string, hung: boolean): Tone {
	if (hung || /Unretryable|Failed$|STOP|^refused$|^failed$/.test(status)) return 'bad';
	if (/Retry|Timeout(?!Rollbacked$)|^unknown$|^abandoned$/.test(status)) return 'warn';
	if (/Committed$|RDONLY|PhaseOne_Done|^done$|^succeeded$/.test(status)) return 'good';
	if (/Rollbacked$|Finished|^compensated$|^skipped$|^dropped$/.test(status)) return 'mute';
	return 'info';
}

/* The API reports a delayed message as AsyncCommitting, as it does an AT commit. */
export function statusText(kind: string, status: string, due?: string | null): string {
	return status === 'AsyncCommitting' && due === 'delivery' ? t('scheduled') : word(kind, status);
}

export function Status({ status, hung = false, kind = 'status', due, waits = false }: {
	status: string;
	hung?: boolean;
	kind?: 'status' | 'branch' | 'run' | 'is';
	due?: string | null;
	waits?: boolean; /* for an agent, so even a good status is a warning */
}) {
	const tone = toneOfStatus(status, hung);
	return (
		<span class={`badge ${waits && tone !== 'bad' ? 'warn' : tone}`} title={status}>
			{hung && <span class="sr">{t('hung')}: </span>}
			{statusText(kind, status, due)}
		</span>
	);
}

export function When({ at, precise }: { at: string | null; precise?: boolean }) {
	if (!at) return <span class="none">–</span>;
	// A narrow column may break the line after the date, and nowhere else.
	const [, day, time] = /^(\d+-\S+ )?(.*)$/.exec(instant(at, { precise }))!;
	return (
		<time dateTime={at} title={at}>
			{day && <span>{day.trim()}</span>}
			{day && ' '}
			<span>{time}</span>
		</time>
	);
}

export function Span({ ms }: { ms: number | null }) {
	return ms === null ? <span class="none">–</span> : <span class="num">{duration(ms)}</span>;
}

/* A text whose {names} are elements. Each is isolated, so that a name in a
 * right-to-left script cannot reorder the words and numbers around it. */
export function Sentence({ text, n = 0, parts }: { text: Key; n?: number; parts: Record<string, ComponentChildren> }) {
	const pieces = t(text, { n: number(n) }).split(/\{(\w+)\}/);
	return <>{pieces.map((piece, i) => (i % 2 ? <bdi>{parts[piece]}</bdi> : piece))}</>;
}

export function pageOf(kind?: string | null): string {
	return kind === 'saga' ? 'sagas' : kind === 'message' ? 'messages' : 'transactions';
}

const XID_ON_ONE_LINE = 36; /* characters */

/* The xid of a coordinator with a long name wraps, but not inside its number. */
export function XidLink({ xid, kind }: { xid: string; kind?: string | null }) {
	const to = urlOf([pageOf(kind), xid]);
	if (xid.length <= XID_ON_ONE_LINE) return <Link class="mono" to={to}>{xid}</Link>;
	const digits = shortXid(xid);
	return (
		<Link class="mono wrap" to={to}>
			{xid.slice(0, -digits.length)}
			<wbr />
			<span class="num">{digits}</span>
		</Link>
	);
}

export interface Named {
	xid: string;
	kind?: string | null;
	name?: string | null;
	machine?: string | null;
	business_key?: string | null;
}

/* The name by which people know a transaction. */
export function labelOf(tx: Named): string {
	return [tx.business_key, tx.machine, tx.name].find((label) => label?.trim()) ?? tx.xid;
}

export function TxLink({ tx }: { tx: Named }) {
	const label = labelOf(tx);
	return (
		<Link class="label" to={urlOf([pageOf(tx.kind), tx.xid])} title={label}>
			{label}
		</Link>
	);
}

/* For tables without a column for the xid. */
export function TxCell({ tx, children }: { tx: Named; children?: ComponentChildren }) {
	return (
		<td class="wrap business">
			<TxLink tx={tx} />
			{labelOf(tx) !== tx.xid && <small class="below quiet mono wrap">{tx.xid}</small>}
			{children}
		</td>
	);
}

/* A database by host and name, above its id; any other resource by its id alone. */
export function Resource({ id, database }: { id: string; database?: string | null }) {
	return (
		<>
			<span class="mono wrap">{database || id}</span>
			{database && <small class="below quiet mono wrap">{id}</small>}
		</>
	);
}

/* Under capture, one key of each transaction counts the waiters whose row is unknown. */
export const OTHER_ROWS = '(other rows)';

export function lockName(key: string): string {
	return key === OTHER_ROWS ? t('lock.other.rows') : key;
}

export function sentence(error: Problem): string {
	const key = `problem.${error.code}`;
	return hasKey(key) ? t(key) : t('problem.http', { status: error.status });
}

export function refusal({ column, type, why }: RefusedValue): string {
	return t('refused', { column: type ? `${column} (${type})` : column, why: word('refused', why) });
}

export function ErrorBox({ error, retry }: { error: Problem; retry?: () => void }) {
	const refused = error.body.refused as RefusedValue | undefined;
	return (
		<div class="notice bad" role="alert">
			<p>
				<strong>{sentence(error)}</strong>
			</p>
			{refused ? <p class="wrap">{refusal(refused)}</p> : error.detail && <p class="mono wrap">{said(error.detail)}</p>}
			{retry && !refused && (
				<button type="button" onClick={retry}>
					{t('again')}
				</button>
			)}
		</div>
	);
}

export function Loading() {
	return (
		<p class="loading" role="status">
			{t('loading')}
		</p>
	);
}

/* `good`: that there is nothing is good news. */
export function Empty({ good, children }: { good?: boolean; children: ComponentChildren }) {
	return <p class={`empty ${good ? 'good' : ''}`}>{children}</p>;
}

/* Loading, an error, or what came; an error beside older data is a notice. */
export function Shown<T>({ live, children }: {
	live: Live<T>;
	children: (data: T) => ComponentChildren;
}) {
	if (live.data === undefined)
		return live.error ? <ErrorBox error={live.error} retry={live.refresh} /> : <Loading />;
	return (
		<>
			{live.error && live.error.code !== 'offline' && (
				<ErrorBox error={live.error} retry={live.refresh} />
			)}
			{children(live.data)}
		</>
	);
}

export function Page({ title, after, aside, children }: {
	title: string;
	after?: ComponentChildren;
	aside?: ComponentChildren;
	children: ComponentChildren;
}) {
	const heading = useRef<HTMLHeadingElement>(null);
	const hung = Math.max(useStore(hanging) ?? 0, useStore(stuck));
	useEffect(() => {
		document.title = `${hung ? `(${hung}) ` : ''}${escapeBidi(title)} · Treaty`;
	}, [title, hung]);
	// A reader that hears the page is told where the link has led.
	useLayoutEffect(() => {
		if (arrived()) heading.current?.focus({ preventScroll: true });
	}, []);
	return (
		<>
			<div class="head">
				<h1 ref={heading} tabIndex={-1}>
					{title}
				</h1>
				{after}
				{aside && <div class="actions">{aside}</div>}
			</div>
			{children}
		</>
	);
}

/* Where a window is too narrow for columns, a cell stands beside its head. */
function nameCells(table: HTMLTableElement | null): void {
	const heads = [...(table?.tHead?.rows[0].cells ?? [])].map((th) => th.textContent ?? '');
	for (const row of table?.tBodies[0].rows ?? [])
		if (row.cells.length === heads.length)
			heads.forEach((head, i) => {
				if (row.cells[i].dataset.head !== head) row.cells[i].dataset.head = head;
			});
}

/* A table that is wider than the window scrolls by itself, by keys too; in a
 * narrow window each row is a card, unless the table is `small`. */
export function Table({ label, heads, busy, small, dense, children }: {
	label: string;
	heads: (string | { text: ComponentChildren; class: string })[];
	busy?: boolean;
	small?: boolean;
	dense?: boolean; /* rows have two lines at most */
	children: ComponentChildren;
}) {
	const table = useRef<HTMLTableElement>(null);
	useLayoutEffect(() => {
		if (!small) nameCells(table.current);
	});
	return (
		<div class={`table ${small ? '' : 'cards'} ${dense ? 'dense' : ''}`} role="region" aria-label={label} tabIndex={0} aria-busy={busy}>
			<table ref={table}>
				<caption class="sr">{label}</caption>
				<thead>
					<tr>
						{heads.map((h) => (
							<th scope="col" class={typeof h === 'string' ? '' : h.class}>
								{typeof h === 'string' ? h : h.text}
							</th>
						))}
					</tr>
				</thead>
				<tbody>{children}</tbody>
			</table>
		</div>
	);
}

export const right = (text: string) => ({ text, class: 'right' });

/* Left out where there is no room for all; so are its cells, of the same class. */
export const wide = (text: string, more = '') => ({ text, class: `wide ${more}` });

export function ThemeChoice() {
	return (
		<select
			class="theme"
			aria-label={t('theme')}
			value={useStore(theme)}
			onChange={(e) => setTheme(e.currentTarget.value as Theme)}
		>
			<option value="system">{t('theme.system')}</option>
			<option value="light">{t('theme.light')}</option>
			<option value="dark">{t('theme.dark')}</option>
		</select>
	);
}

/* Names and values of one thing. */
export function Facts({ items }: { items: [string, ComponentChildren][] }) {
	return (
		<dl class="facts">
			{items
				.filter(([, value]) => value !== null && value !== undefined && value !== false && value !== '')
				.map(([name, value]) => (
					<div>
						<dt>{name}</dt>
						<dd>{value}</dd>
					</div>
				))}
		</dl>
	);
}

/* Text that is needed elsewhere. Where the browser gives no clipboard (plain
 * HTTP from afar), it can still be marked by hand. */
export function Copy({ text, label }: { text: string; label: string }) {
	const [done, setDone] = useState(false);
	useEffect(() => {
		if (!done) return;
		const timer = setTimeout(() => setDone(false), 2000);
		return () => clearTimeout(timer);
	}, [done]);
	if (typeof navigator === 'undefined' || !navigator.clipboard) return null;
	return (
		<button
			type="button"
			class="copy"
			aria-label={label}
			title={label}
			onClick={() => void navigator.clipboard.writeText(text).then(() => setDone(true), () => {})}
		>
			<span aria-live="polite">{done ? t('copied') : t('copy')}</span>
		</button>
	);
}

export function Code({ text }: { text: string }) {
	return <pre class="code">{pretty(text)}</pre>;
}

export function CodeOf({ value }: { value: Json }) {
	return <pre class="code">{printJson(value)}</pre>;
}
