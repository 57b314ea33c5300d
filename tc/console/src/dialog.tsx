/*
 * What changes something is asked for in a dialog. That of an operator's action
 * first tells what the coordinator would do, wants a reason, and sends the
 * revision that was shown: what changed meanwhile is not overridden unseen.
 */
import type { ComponentChildren } from 'preact';
import { useCallback, useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { t, word } from './i18n';
import { said } from './i18n/said';
import { asProblem, path, Problem, send, withQuery } from './lib/api';
import { parseJson, writeJson } from './lib/json';
import { useLive } from './lib/live';
import { may, session, type Me, type Power } from './lib/session';
import { store, useStore } from './lib/store';
import type { Acted, Tx } from './lib/types';
import { ResolutionPreview } from './rows';
import { ErrorBox } from './ui';

/* Said to those who do not see the page change; one thing at a time. */
export const announced = store('');

export function Announcer() {
	return (
		<div class="sr" role="status" aria-live="polite">
			{useStore(announced)}
		</div>
	);
}

/* What had the focus is gone: one is still on this page, not at its very top. */
function focusHeading(): void {
	document.querySelector<HTMLElement>('h1')?.focus({ preventScroll: true });
}

export function needs(power: Power, me: Me | null | undefined): string {
	return t(`needs.${power === 'administer' ? 'admin' : 'operator'}`, { role: word('role', me?.role ?? 'none') });
}

/* A button of what not everybody may do: then it says why not. */
export function Act({ power = 'operate', children, ...rest }: {
	power?: Power;
	children: ComponentChildren;
	class?: string;
	disabled?: boolean;
	onClick: () => void;
}) {
	const me = useStore(session);
	const id = useId();
	const button = useRef<HTMLButtonElement>(null);
	useLayoutEffect(() => {
		const own = button.current;
		return () => {
			if (own && own === document.activeElement) focusHeading();
		};
	}, []);
	if (may(power, me))
		return (
			<button type="button" ref={button} {...rest}>
				{children}
			</button>
		);
	const why = needs(power, me);
	return (
		<>
			<button type="button" class={rest.class} aria-disabled="true" aria-describedby={id} title={why}>
				{children}
			</button>
			<span class="sr" id={id}>
				{why}
			</span>
		</>
	);
}

/* The frame: focus goes in when it opens, which <dialog> does by itself, and back
 * where it was when it closes. */
export function Frame({ title, busy, onSubmit, onClose, children }: {
	title: string;
	busy?: boolean;
	onSubmit?: () => void;
	onClose: () => void;
	children: ComponentChildren;
}) {
	const dialog = useRef<HTMLDialogElement>(null);
	const heading = useRef<HTMLHeadingElement>(null);
	const id = useId();
	// Not a moment later than it is there, or a key pressed at once is lost.
	useLayoutEffect(() => {
		const before = document.activeElement;
		dialog.current?.showModal();
		// A focused radio button looks chosen, and Space would choose it.
		if (document.activeElement?.matches('[type=radio]:not(:checked)')) heading.current?.focus();
		return () => {
			dialog.current?.close(); // what is behind it takes no focus before
			if (before instanceof HTMLElement && before.isConnected) before.focus();
			else focusHeading();
		};
	}, []);
	return (
		<dialog
			ref={dialog}
			aria-labelledby={id}
			onCancel={(e) => {
				e.preventDefault();
				if (!busy) onClose();
			}}
			// A second Escape closes it whatever the first was told.
			onClose={(e) => {
				if (!e.currentTarget.isConnected) return; // we closed it
				if (busy) e.currentTarget.showModal();
				else onClose();
			}}
		>
			<form
				onSubmit={(e) => {
					e.preventDefault();
					if (!busy) onSubmit?.();
				}}
			>
				<h2 id={id} ref={heading} tabIndex={-1}>
					{title}
				</h2>
				{children}
			</form>
		</dialog>
	);
}

/* Not focused where something is to be chosen before. */
export function Reason({ value, onInput, focus = true, optional = false }: {
	value: string;
	onInput: (text: string) => void;
	focus?: boolean;
	optional?: boolean;
}) {
	return (
		<label class="field">
			<span>{t(optional ? 'reason.optional' : 'reason')}</span>
			<textarea
				rows={2}
				maxLength={1000}
				required={!optional}
				autofocus={focus}
				value={value}
				onInput={(e) => onInput(e.currentTarget.value)}
			/>
		</label>
	);
}

export function Buttons({ verb, danger, busy, ready, onClose }: {
	verb: string;
	danger?: boolean;
	busy: boolean;
	ready: boolean;
	onClose: () => void;
}) {
	return (
		<div class="buttons">
			<button type="button" disabled={busy} onClick={onClose}>
				{t('cancel')}
			</button>
			<button type="submit" class={danger ? 'danger' : 'primary'} disabled={busy || !ready}>
				{busy ? t('busy') : verb}
			</button>
		</div>
	);
}

/* ---- an operator's action ---- */

interface Plan {
	looking: boolean;
	answer?: Acted;
	error?: Problem;
}

const PAUSE_MS = 150;

/* What the coordinator would do with this body; asked again when it changes.
 * NULL: nothing can be asked yet. */
export function usePlan<T extends object>(path: string, body: object | null): {
	looking: boolean;
	answer?: T;
	error?: Problem;
	again: () => void;
} {
	const [plan, setPlan] = useState<{ of?: string; answer?: T; error?: Problem }>({});
	const [round, setRound] = useState(0);
	const text = body && writeJson(body);
	const of = `${round} ${path} ${text}`;
	useEffect(() => {
		if (text === null) return setPlan({});
		let gone = false;
		// While somebody types, not for every letter.
		const timer = setTimeout(() => {
			send<T>('POST', withQuery(path, { dry_run: '1' }), parseJson(text)).then(
				(answer) => gone || setPlan({ of, answer }),
				(e) => gone || setPlan({ of, error: asProblem(e) }),
			);
		}, PAUSE_MS);
		return () => {
			gone = true;
			clearTimeout(timer);
		};
	}, [of]);
	// Derived, so that the preview of another body never counts, not even for one render.
	const looking = text !== null && plan.of !== of;
	const again = useCallback(() => setRound((n) => n + 1), []);
	return { looking, answer: plan.answer, error: plan.of === of ? plan.error : undefined, again };
}

export function Warnings({ texts }: { texts: string[] }) {
	if (texts.length === 0) return null;
	return (
		<div class="notice warn warnings">
			{texts.map((text) => (
				<p class="wrap">{text}</p>
			))}
		</div>
	);
}

export function warningsOf(answer: Acted | undefined): string[] {
	return (answer?.change?.warnings ?? []).map((text) => said(text).replace(/^./, (first) => first.toUpperCase()));
}

function Changes({ plan, statuses }: { plan: Plan; statuses: boolean }) {
	const change = plan.answer?.change;
	const preview = plan.answer?.preview;
	// The preview opens with this sentence, and adds the rows.
	const lines = change?.changes.filter((text) => !preview || !text.startsWith('the rest of the transaction ')) ?? [];
	const before = change?.before?.status;
	const after = change?.after?.status;
	if (plan.error) return null;
	return (
		<div class="plan" aria-live="polite" aria-busy={plan.looking}>
			<h3>{t('plan')}</h3>
			{!change && <p class="quiet">{plan.looking ? t('loading') : t('plan.choose')}</p>}
			{preview && <ResolutionPreview preview={preview} />}
			{statuses && before && after && before !== after && (
				<p>
					{word('status', before)} → <strong>{word('status', after)}</strong>
				</p>
			)}
			<Warnings texts={warningsOf(plan.answer)} />
			{change && (
				<ul>
					{lines.map((text) => (
						<li class="wrap">{said(text)}</li>
					))}
					{lines.length === 0 && <li>{t('plan.nothing')}</li>}
				</ul>
			)}
		</div>
	);
}

/* The action was refused, and the preview is a fresh one. It takes a click of its own to
 * go on, so that a double click cannot confirm a preview that nobody has read. */
function Changed({ error, onSeen }: { error: Problem; onSeen?: () => void }) {
	const now = error.body.transaction_status ?? error.body.status_now;
	// "Committed" alone would read as delivered, although another operator has given up.
	const { xid } = error.body;
	const ended = useLive<Tx>(typeof xid === 'string' ? path(['transactions', xid]) : null, { every: 0 }).data?.ended;
	const notice = useRef<HTMLDivElement>(null);
	useEffect(() => void notice.current?.parentElement?.scrollIntoView({ block: 'end' }), [!onSeen]);
	return (
		<div class="notice warn changed" role="alert" ref={notice}>
			<p>
				<strong>{t('problem.changed')}</strong>
				{typeof now === 'string' && ` ${t('changed.now', { status: word('status', now) })}`}
				{ended && ended !== 'confirmed' && ` ${word('end', ended)}`}
			</p>
			<p>{t('changed.explain')}</p>
			{onSeen && (
				<button type="button" onClick={onSeen}>
					{t('changed.seen')}
				</button>
			)}
		</div>
	);
}

export function ActDialog({ title, explain, verb, danger, path, body = {}, extra, below, statuses = true, onChanged, onClose }: {
	title: string;
	explain?: string;
	verb: string;
	danger?: boolean;
	path: string;
	body?: object | null; /* null: something is still to be chosen */
	extra?: ComponentChildren | ((plan: Plan) => ComponentChildren);
	below?: ComponentChildren; /* the preview */
	onChanged?: () => void; /* the body may rest on an old state */
	statuses?: boolean; /* false: their names would mislead, as "commit failed" does for a delivery */
	onClose: (done: boolean) => void;
}) {
	const plan = usePlan<Acted>(path, body);
	const [reason, setReason] = useState('');
	const [chosen] = useState(body !== null); // when it opened
	const [busy, setBusy] = useState(false);
	const [error, setError] = useState<Problem | undefined>();
	const again = () => {
		setError(undefined);
		plan.again();
	};
	const stale = [plan.error, error].find((problem) => problem?.code === 'changed');
	useEffect(() => {
		if (!stale) return;
		setError(stale);
		onChanged?.();
	}, [stale]);
	const act = async () => {
		setBusy(true);
		setError(undefined);
		try {
			const done = await send<Acted>('POST', path, {
				...body,
				reason: reason.trim(),
				...(plan.answer?.revision ? { revision: plan.answer.revision } : {}),
			});
			announced.set(`${title}: ${word('status', done.status)}`);
			onClose(true);
		} catch (e) {
			const problem = asProblem(e);
			setBusy(false);
			setError(problem);
			if (problem.code === 'changed') plan.again();
		}
	};
	const ready = body !== null && !plan.looking && !!plan.answer && error?.code !== 'changed';
	return (
		<Frame title={title} busy={busy} onSubmit={() => void act()} onClose={() => onClose(false)}>
			{explain && <p>{explain}</p>}
			{typeof extra === 'function' ? extra(plan) : extra}
			<Changes plan={plan} statuses={statuses} />
			{plan.error && <ErrorBox error={plan.error} retry={again} />}
			{below}
			<div class="foot">
				<Reason value={reason} onInput={setReason} focus={chosen} />
				{error?.code === 'changed' ? (
					<Changed error={error} onSeen={plan.answer && !plan.looking ? () => setError(undefined) : undefined} />
				) : (
					error && <ErrorBox error={error} />
				)}
				<Buttons
					verb={verb}
					danger={danger}
					busy={busy}
					ready={ready && reason.trim() !== ''}
					onClose={() => onClose(false)}
				/>
			</div>
		</Frame>
	);
}
