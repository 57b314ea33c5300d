/* What the pages about access ask with, and tell secrets with. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { announced, Buttons, Frame, Reason } from '../dialog';
import { t } from '../i18n';
import { asProblem, type Problem } from '../lib/api';
import { Copy, ErrorBox, When } from '../ui';

/* What is told once and never again. */
export function Secrets({ title, items, onClose }: {
	title: string;
	items: [string, string][];
	onClose: () => void;
}) {
	return (
		<Frame title={title} onClose={onClose} onSubmit={onClose}>
			<p class="notice warn">{t('secret.once')}</p>
			<dl class="facts">
				{items.map(([name, value]) => (
					<div>
						<dt>{name}</dt>
						<dd>
							<code class="secret">{value}</code> <Copy text={value} label={t('copy.of', { what: name })} />
						</dd>
					</div>
				))}
			</dl>
			<div class="buttons">
				<button type="submit" class="primary">
					{t('close')}
				</button>
			</div>
		</Frame>
	);
}

interface FormProps<T> {
	title: string;
	verb: string;
	danger?: boolean;
	explain?: string;
	reason?: boolean; /* it takes one, for the audit log */
	ready?: boolean;
	children?: ComponentChildren;
	act: (reason: string | undefined) => Promise<T>;
	onDone: (answer: T) => void;
	onClose: () => void;
}

export function Form<T>(p: FormProps<T>) {
	const [reason, setReason] = useState('');
	const [busy, setBusy] = useState(false);
	const [error, setError] = useState<Problem | undefined>();
	const act = async () => {
		setBusy(true);
		setError(undefined);
		try {
			const answer = await p.act(reason.trim() || undefined);
			announced.set(p.title);
			p.onDone(answer);
		} catch (e) {
			setBusy(false);
			setError(asProblem(e));
		}
	};
	return (
		<Frame title={p.title} busy={busy} onSubmit={() => void act()} onClose={p.onClose}>
			{p.explain && <p>{p.explain}</p>}
			{p.children}
			{p.reason && <Reason value={reason} onInput={setReason} focus={!p.children} optional />}
			{error && <ErrorBox error={error} />}
			<Buttons
				verb={p.verb}
				danger={p.danger}
				busy={busy}
				ready={p.ready !== false}
				onClose={p.onClose}
			/>
		</Frame>
	);
}

export function Expiry({ of }: { of: { expires_at: string | null; expired: boolean } }) {
	if (!of.expires_at) return <>{t('never')}</>;
	return (
		<>
			<When at={of.expires_at} /> {of.expired && <span class="badge bad">{t('expired')}</span>}
		</>
	);
}

export function Text({ label, value, onInput }: {
	label: string;
	value: string;
	onInput: (text: string) => void;
}) {
	return (
		<label class="field">
			<span>{label}</span>
			<input
				type="text" value={value} required autocomplete="off" spellcheck={false}
				onInput={(e) => onInput(e.currentTarget.value)}
			/>
		</label>
	);
}
