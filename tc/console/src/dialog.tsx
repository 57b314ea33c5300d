/*
 * What changes something is asked for in a dialog. That of an operator's action
 * first tells what the coordinator would do, wants a reason, and sends the
 * revision that was shown: what changed meanwhile is not overridden unseen.
 */
import type { ComponentChildren } from 'preact';
import { useCallback, useEffect, useId, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { t, word } from './i18n';
import { said } from './i18n/said';
import { asProblem, Problem, send, withQuery } from './lib/api';
import { parseJson, writeJson } from './lib/json';
import { may, session, type Me, type Power } from './lib/session';
import { store, useStore } from './lib/store';
import type { Acted } from './lib/types';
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
export function Reason({ value, onInput, focus = true }: {
	value: string;
	onInput: (text: string) => void;
	focus?: boolean;
}) {
	return (
		<label class="field">
			<span>{t('reason')}</span>
			<textarea
				rows={2}
				maxLength={1000}
				required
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
	const [plan, setPlan] = useState<{ looking: boolean; answer?: T; error?: Problem }>({ looking: false });
	const [round, setRound] = useState(0);
	const text = body && writeJson(body);
	useEffect(() => {
		if (text === null) return setPlan({ looking: false });
		let gone = false;
		setPlan((old) => ({ ...old, looking: true, error: undefined }));
		// While somebody types, not for every letter.
		const timer = setTimeout(() => {
			send<T>('POST', withQuery(path, { dry_run: '1' }), parseJson(text)).then(
				(answer) => gone || setPlan({ looking: false, answer }),
				(e) => gone || setPlan({ looking: false, error: asProblem(e) }),
			);
		}, PAUSE_MS);
		return () => {
			gone = true;
			clearTimeout(timer);
		};
	}, [path, text, round]);
	return { ...plan, again: useCallback(() => setRound((n) => n + 1), []) };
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

function Changes({ plan }: { plan: Plan }) {
	const change = plan.answer?.change;
	const before = change?.before?.status;
	const after = change?.after?.status;
	return (
		<div class="plan" aria-live="polite" aria-busy={plan.looking}>
			<h3>{t('plan')}</h3>
			{!change && !plan.error && <p class="quiet">{plan.looking ? t('loading') : t('plan.choose')}</p>}
			{before && after && before !== after && (
				<p>
					{word('status', before)} → <strong>{word('status', after)}</strong>
				</p>
			)}
			<Warnings texts={warningsOf(plan.answer)} />
			{change && (
				<ul>
					{change.changes.map((text) => (
						<li class="wrap">{said(text)}</li>
					))}
					{change.changes.length === 0 && <li>{t('plan.nothing')}</li>}
				</ul>
			)}
		</div>
	);
}

/* It is not any more what was shown. */
function Changed({ error, again }: { error: Problem; again: () => void }) {
	const now = error.body.transaction_status ?? error.body.status_now;
	return (
		<div class="notice warn changed" role="alert">
			<p>
				<strong>{t('problem.changed')}</strong>
				{typeof now === 'string' && ` ${t('changed.now', { status: word('status', now) })}`}
			</p>
			{error.detail && <p class="mono wrap">{said(error.detail)}</p>}
			<button type="button" onClick={again}>
				{t('look.again')}
			</button>
		</div>
	);
}

export function ActDialog({ title, explain, verb, danger, path, body = {}, extra, onClose }: {
	title: string;
	explain?: string;
	verb: string;
	danger?: boolean;
	path: string;
	body?: object | null; /* null: something is still to be chosen */
	extra?: ComponentChildren;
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
			setBusy(false);
			setError(asProblem(e));
		}
	};
	const ready = body !== null && !plan.looking && !!plan.answer && error?.code !== 'changed';
	return (
		<Frame title={title} busy={busy} onSubmit={() => void act()} onClose={() => onClose(false)}>
			{explain && <p>{explain}</p>}
			{extra}
			<Changes plan={plan} />
			{plan.error && <ErrorBox error={plan.error} retry={again} />}
			<div class="foot">
				<Reason value={reason} onInput={setReason} focus={chosen} />
				{error?.code === 'changed' ? (
					<Changed error={error} again={again} />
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
