/* In place of the page that was asked for, which is there once one is in. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { t } from '../i18n';
import { asProblem, type Problem } from '../lib/api';
import { changePassword, login } from '../lib/login';
import { expired } from '../lib/session';
import { useStore } from '../lib/store';
import { ErrorBox, Page } from '../ui';

function Field({ label, type, value, onInput, autocomplete, focus }: {
	label: string;
	type: 'text' | 'password';
	value: string;
	onInput: (text: string) => void;
	autocomplete: string;
	focus?: boolean;
}) {
	const input = useRef<HTMLInputElement>(null);
	// Not a moment later than it is there, or the first letters are lost.
	useLayoutEffect(() => {
		if (focus) input.current?.focus();
	}, []);
	return (
		<label class="field">
			<span>{label}</span>
			<input
				ref={input}
				type={type}
				value={value}
				required
				autocomplete={autocomplete}
				autocapitalize="none"
				spellcheck={false}
				onInput={(e) => onInput(e.currentTarget.value)}
			/>
		</label>
	);
}

export function LoginPage() {
	const [user, setUser] = useState('');
	const [password, setPassword] = useState('');
	const [busy, setBusy] = useState(false);
	const [error, setError] = useState<Problem | undefined>();
	const gone = useStore(expired);
	const enter = async (e: Event) => {
		e.preventDefault();
		if (busy) return;
		setBusy(true);
		setError(undefined);
		try {
			await login(user.trim(), password);
		} catch (e) {
			setError(asProblem(e));
			setPassword('');
			setBusy(false);
		}
	};
	return (
		<div class="entry">
			<Page title={t('login')}>
				<form class="card" onSubmit={(e) => void enter(e)}>
					{gone && !error && (
						<p class="notice warn" role="status">
							{t('login.expired')}
						</p>
					)}
					<Field label={t('user')} type="text" value={user} onInput={setUser} autocomplete="username" focus />
					<Field
						label={t('password')}
						type="password"
						value={password}
						onInput={setPassword}
						autocomplete="current-password"
					/>
					{error && <ErrorBox error={error} />}
					<div class="buttons">
						<button type="submit" class="primary" disabled={busy || !user.trim() || !password}>
							{busy ? t('busy') : t('login')}
						</button>
					</div>
					<p class="quiet">{t('login.first')}</p>
				</form>
			</Page>
		</div>
	);
}

/* Of one's own free will, or because a password was given by somebody else. */
export function PasswordForm({ forced }: { forced: boolean }) {
	const [old, setOld] = useState('');
	const [next, setNext] = useState('');
	const [again, setAgain] = useState('');
	const [busy, setBusy] = useState(false);
	const [done, setDone] = useState(false);
	const [error, setError] = useState<Problem | undefined>();
	const differs = again !== '' && next !== again;
	const change = async (e: Event) => {
		e.preventDefault();
		if (busy) return;
		setBusy(true);
		setDone(false);
		setError(undefined);
		try {
			await changePassword(old, next);
			setDone(true);
			setOld('');
			setNext('');
			setAgain('');
		} catch (e) {
			setError(asProblem(e));
		}
		setBusy(false);
	};
	return (
		<form class="card" onSubmit={(e) => void change(e)}>
			{forced && <p class="notice warn">{t('password.must')}</p>}
			<Field
				label={t('password.old')} type="password" value={old} onInput={setOld}
				autocomplete="current-password" focus={forced}
			/>
			<Field
				label={t('password.new')} type="password" value={next} onInput={setNext}
				autocomplete="new-password"
			/>
			<Field
				label={t('password.again')} type="password" value={again} onInput={setAgain}
				autocomplete="new-password"
			/>
			{differs && (
				<p class="notice warn" role="status">
					{t('password.differ')}
				</p>
			)}
			{error && <ErrorBox error={error} />}
			{done && (
				<p class="notice good" role="status">
					{t('password.done')}
				</p>
			)}
			<div class="buttons">
				<button type="submit" class="primary" disabled={busy || !old || !next || next !== again}>
					{busy ? t('busy') : t('password.change')}
				</button>
			</div>
		</form>
	);
}
