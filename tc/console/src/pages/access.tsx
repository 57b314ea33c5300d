/* Users and API tokens, below them the keys of applications, and a test of the
 * webhook: small and plain. */
import { useState } from 'preact/hooks';
import { t, word } from '../i18n';
import { path, send } from '../lib/api';
import { useLive } from '../lib/live';
import { session } from '../lib/session';
import type { Token, User } from '../lib/types';
import { Empty, Page, Shown, Table, When } from '../ui';
import { Expiry, Form, Secrets, Text } from './access-form';
import { Applications } from './access-keys';
import { Webhook } from './access-webhook';

const ROLES = ['viewer', 'operator', 'admin'];
const SCOPES = ['read', 'operate', 'admin', 'service', 'backoffice', 'metrics'];
const DAY_MS = 86_400_000;

function RoleChoice({ role, onRole }: { role: string; onRole: (role: string) => void }) {
	return (
		<fieldset class="choices">
			<legend>{t('role')}</legend>
			{ROLES.map((r) => (
				<label class="choice">
					<input type="radio" name="role" checked={role === r} onChange={() => onRole(r)} />
					<span>
						<strong>{word('role', r)}</strong>{' '}
						<span class="quiet">{word('role', `${r}.may`)}</span>
					</span>
				</label>
			))}
		</fieldset>
	);
}

/* ---- users ---- */

type UserAct =
	| { what: 'add' }
	| { what: 'role' | 'disable' | 'enable' | 'reset' | 'drop'; user: User };

interface Done {
	one_time_password?: string | null;
}

function UserDialog({ act, onDone, onClose }: {
	act: UserAct;
	onDone: (name: string, answer: Done) => void;
	onClose: () => void;
}) {
	const [name, setName] = useState('');
	const [role, setRole] = useState(act.what === 'role' ? act.user.role : 'viewer');
	if (act.what === 'add')
		return (
			<Form<Done>
				title={t('user.add')}
				verb={t('user.add')}
				explain={t('user.add.explain')}
				ready={name.trim() !== ''}
				reason
				act={(reason) => send('POST', 'users', { name: name.trim(), role, reason })}
				onDone={(answer) => onDone(name.trim(), answer)}
				onClose={onClose}
			>
				<Text label={t('user')} value={name} onInput={setName} />
				<RoleChoice role={role} onRole={setRole} />
			</Form>
		);
	const { user, what } = act;
	const body = {
		role: { role },
		disable: { disabled: true },
		enable: { disabled: false },
		reset: { reset_password: true },
		drop: {},
	}[what];
	return (
		<Form<Done>
			title={t(`user.${what}.of`, { name: user.name })}
			verb={t(`user.${what}`)}
			danger={what !== 'role' && what !== 'enable'}
			explain={t(`user.${what}.explain`)}
			reason
			act={(reason) =>
				what === 'drop'
					? send('DELETE', path(['users', user.name], { reason }))
					: send('POST', path(['users', user.name]), { ...body, reason })
			}
			onDone={(answer) => onDone(user.name, answer ?? {})}
			onClose={onClose}
		>
			{what === 'role' && <RoleChoice role={role} onRole={setRole} />}
		</Form>
	);
}

function Users() {
	const live = useLive<{ users: User[] }>('users', { every: 30_000 });
	const [act, setAct] = useState<UserAct | undefined>();
	const [secret, setSecret] = useState<[string, string] | undefined>();
	const me = session.get()?.name;
	const button = (what: 'role' | 'disable' | 'enable' | 'reset' | 'drop', user: User) => (
		<button type="button" onClick={() => setAct({ what, user })} aria-label={t(`user.${what}.of`, { name: user.name })}>
			{t(`user.${what}`)}
		</button>
	);
	return (
		<section aria-labelledby="users">
			<h2 id="users">{t('users')}</h2>
			<p>
				<button type="button" class="primary" onClick={() => setAct({ what: 'add' })}>
					{t('user.add')}
				</button>
			</p>
			<Shown live={live}>
				{({ users }) => (
					<Table label={t('users')} heads={[t('user'), t('role'), t('state'), t('actions')]}>
						{users.map((u) => (
							<tr key={u.name}>
								<td>
									{u.name} {u.name === me && <span class="tag">{t('you')}</span>}
								</td>
								<td>{word('role', u.role)}</td>
								<td>
									{u.disabled ? t('user.disabled') : u.must_change ? t('user.must_change') : t('user.active')}
								</td>
								<td>
									{button('role', u)}
									{button('reset', u)}
									{button(u.disabled ? 'enable' : 'disable', u)}
									{button('drop', u)}
								</td>
							</tr>
						))}
					</Table>
				)}
			</Shown>
			{act && (
				<UserDialog
					act={act}
					onClose={() => setAct(undefined)}
					onDone={(name, answer) => {
						setAct(undefined);
						if (answer.one_time_password) setSecret([name, answer.one_time_password]);
						live.refresh();
					}}
				/>
			)}
			{secret && (
				<Secrets
					title={t('user.secret', { name: secret[0] })}
					items={[[t('password.once'), secret[1]]]}
					onClose={() => setSecret(undefined)}
				/>
			)}
		</section>
	);
}

/* ---- tokens ---- */

function Scopes({ scopes, setScopes }: { scopes: string[]; setScopes: (scopes: string[]) => void }) {
	return (
		<fieldset class="choices">
			<legend>{t('scopes')}</legend>
			{SCOPES.map((s) => (
				<label class="choice">
					<input
						type="checkbox"
						checked={scopes.includes(s)}
						onChange={(e) =>
							setScopes(e.currentTarget.checked ? [...scopes, s] : scopes.filter((o) => o !== s))
						}
					/>
					<span>
						<strong>{s}</strong> <span class="quiet">{word('scope', s)}</span>
					</span>
				</label>
			))}
		</fieldset>
	);
}

function ScopesDialog({ token, onDone, onClose }: { token: Token; onDone: () => void; onClose: () => void }) {
	const [scopes, setScopes] = useState(token.scopes);
	return (
		<Form
			title={t('token.set.of', { label: token.label })}
			verb={t('token.set')}
			ready={scopes.length > 0}
			reason
			act={(reason) => send('POST', path(['tokens', token.id]), { reason, scopes })}
			onDone={onDone}
			onClose={onClose}
		>
			<Scopes scopes={scopes} setScopes={setScopes} />
		</Form>
	);
}

function TokenDialog({ onDone, onClose }: {
	onDone: (label: string, answer: { token: string }) => void;
	onClose: () => void;
}) {
	const [label, setLabel] = useState('');
	const [scopes, setScopes] = useState<string[]>(['read']);
	const [days, setDays] = useState('90');
	return (
		<Form<{ token: string }>
			title={t('token.add')}
			verb={t('token.add')}
			ready={label.trim() !== '' && scopes.length > 0}
			reason
			act={(reason) =>
				send('POST', 'tokens', {
					reason,
					label: label.trim(),
					scopes,
					...(days ? { expires_in_ms: Number(days) * DAY_MS } : {}),
				})
			}
			onDone={(answer) => onDone(label.trim(), answer)}
			onClose={onClose}
		>
			<Text label={t('token.label')} value={label} onInput={setLabel} />
			<Scopes scopes={scopes} setScopes={setScopes} />
			<label class="field">
				<span>{t('expires')}</span>
				<select value={days} onChange={(e) => setDays(e.currentTarget.value)}>
					{['1', '30', '90', '365'].map((n) => (
						<option value={n}>{t('days.n', { n })}</option>
					))}
					<option value="">{t('never')}</option>
				</select>
			</label>
		</Form>
	);
}

function Tokens() {
	const live = useLive<{ tokens: Token[] }>('tokens', { every: 30_000 });
	const [adding, setAdding] = useState(false);
	const [changing, setChanging] = useState<Token | undefined>();
	const [dropping, setDropping] = useState<Token | undefined>();
	const [secret, setSecret] = useState<[string, string] | undefined>();
	return (
		<section aria-labelledby="tokens">
			<h2 id="tokens">{t('tokens')}</h2>
			<p>
				<button type="button" class="primary" onClick={() => setAdding(true)}>
					{t('token.add')}
				</button>
			</p>
			<Shown live={live}>
				{({ tokens }) =>
					tokens.length === 0 ? (
						<Empty>{t('none')}</Empty>
					) : (
						<Table
							label={t('tokens')}
							heads={[t('token.label'), t('scopes'), t('made.by'), t('made'), t('expires'), t('used'), t('actions')]}
						>
							{tokens.map((k) => (
								<tr key={k.id}>
									<td>{k.label}</td>
									<td>{k.scopes.join(', ')}</td>
									<td>{k.created_by}</td>
									<td>
										<When at={k.created_at} />
									</td>
									<td><Expiry of={k} /></td>
									<td>
										<When at={k.used_at} />
									</td>
									<td>
										<button type="button" onClick={() => setChanging(k)}>
											{t('token.set')}
										</button>{' '}
										<button type="button" onClick={() => setDropping(k)}>
											{t('token.drop')}
										</button>
									</td>
								</tr>
							))}
						</Table>
					)
				}
			</Shown>
			{adding && (
				<TokenDialog
					onClose={() => setAdding(false)}
					onDone={(label, answer) => {
						setAdding(false);
						setSecret([label, answer.token]);
						live.refresh();
					}}
				/>
			)}
			{changing && (
				<ScopesDialog
					token={changing}
					onClose={() => setChanging(undefined)}
					onDone={() => {
						setChanging(undefined);
						live.refresh();
					}}
				/>
			)}
			{dropping && (
				<Form
					title={t('token.drop.of', { label: dropping.label })}
					verb={t('token.drop')}
					danger
					explain={t('token.drop.explain')}
					reason
					act={(reason) => send('DELETE', path(['tokens', dropping.id], { reason }))}
					onClose={() => setDropping(undefined)}
					onDone={() => {
						setDropping(undefined);
						live.refresh();
					}}
				/>
			)}
			{secret && (
				<Secrets
					title={t('token.secret', { label: secret[0] })}
					items={[[t('token'), secret[1]]]}
					onClose={() => setSecret(undefined)}
				/>
			)}
		</section>
	);
}

export function AccessPage() {
	return (
		<Page title={t('menu.access')}>
			<Users />
			<Tokens />
			<Applications />
			<Webhook />
		</Page>
	);
}
