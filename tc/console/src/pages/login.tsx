/* In place of the page that was asked for, which is there once one is in. */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { t } from '../i18n';
import { asProblem, get, type Problem } from '../lib/api';
import { beginOidc, changePassword, finishOidc, login } from '../lib/login';
import { usePlace } from '../lib/router';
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
				{...(type === 'password' ? { type: 'password' } : { type: 'text' })}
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

/* Whether the coordinator offers single sign-on. Asks until it gets an answer. */
function useOidc(): boolean {
	const [offered, setOffered] = useState(false);
	useEffect(() => {
		const abort = new AbortController();
		let timer: ReturnType<typeof setTimeout> | undefined;
		const ask = () =>
			get<{ oidc: boolean }>('login/methods', abort.signal).then(
				({ oidc }) => setOffered(oidc),
				() => {
					if (!abort.signal.aborted) timer = setTimeout(() => void ask(), 2000);
				},
			);
		void ask();
		return () => {
			abort.abort();
			clearTimeout(timer);
		};
	}, []);
	return offered;
}

export function LoginPage() {
	const { parts, query } = usePlace();
	const [returning, setReturning] = useState(parts[0] === 'login' && !!(query.code || query.error));
	const oidc = useOidc();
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
	const leave = () => {
		setError(undefined);
		beginOidc().catch((e) => setError(asProblem(e)));
	};
	useEffect(() => {
		if (!returning) return;
		finishOidc(query).catch((e) => {
			setError(asProblem(e));
			setReturning(false);
		});
	}, []);
	if (returning)
		return (
			<div class="entry">
				<Page title={t('login')}>
					<p role="status">{t('login.oidc.busy')}</p>
				</Page>
			</div>
		);
	return (
		<div class="entry">
			<Page title={t('login')}>
				<form class="card" onSubmit={(e) => void enter(e)}>
					{gone && !error && (
						<p class="notice warn" role="status">
							{t('login.expired')}
						</p>
					)}
					{error && <ErrorBox error={error} />}
					{oidc && (
						<>
							<p>
								<button type="button" class="primary" onClick={leave}>
									{t('login.oidc')}
								</button>
							</p>
							<p class="quiet">{t('login.local')}</p>
						</>
					)}
					<Field label={t('user')} type="text" value={user} onInput={setUser} autocomplete="username" focus />
					<Field
						label={t('password')}
						type="password"
						value={password}
						onInput={setPassword}
						autocomplete="current-password"
					/>
					<div class="buttons">
						<button type="submit" class={oidc ? undefined : 'primary'} disabled={busy || !user.trim() || !password}>
							{busy ? t('busy') : t('login')}
						</button>
					</div>
					{!oidc && <p class="quiet">{t('login.first')}</p>}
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
