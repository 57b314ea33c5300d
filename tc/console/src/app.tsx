/* The frame around every page, and which page is where. */
import { useCallback, useEffect, useRef, useState } from 'preact/hooks';
import { announced, Announcer, needs } from './dialog';
import { HelpDialog, placesOf, useKeys } from './help';
import { setLanguage, t, useLanguage, word } from './i18n';
import { apiUrl, asProblem, connection } from './lib/api';
import { events, stream } from './lib/events';
import { clock, number } from './lib/format';
import { useLive } from './lib/live';
import { logout, whoAmI } from './lib/login';
import { hanging, noteIncidents, openIncidents, stuck } from './lib/pulse';
import { Link, urlOf, usePlace, type Place } from './lib/router';
import { may, session, type Me, type Power } from './lib/session';
import { useStore } from './lib/store';
import type { Incidents, Stats } from './lib/types';
import { setUtc, utc } from './lib/zone';
import { AccessPage } from './pages/access';
import { Account } from './pages/account';
import { AgentPage } from './pages/agents';
import { AuditPage } from './pages/audit';
import { DeadLetters } from './pages/dead-letters';
import { GroupPage } from './pages/group';
import { JobList, JobShow } from './pages/jobs/jobs';
import { LockPage } from './pages/locks';
import { LoginPage, PasswordForm } from './pages/login';
import { MachineList, MachineShow } from './pages/machines';
import { Overview } from './pages/overview';
import { SearchBox, SearchPage } from './pages/search';
import { Topics } from './pages/topics';
import { TxList } from './pages/tx-list';
import { TxShow } from './pages/tx-show';
import { ErrorBox, Page, ThemeChoice } from './ui';

/* Pages that come later take a line here, and one in PLACES. */
function view({ parts, query }: Place, me: Me) {
	const [page = '', name, ...more] = parts;
	if (more.length > 0) return <Missing />;
	switch (page) {
		case 'transactions':
		case 'sagas':
		case 'messages':
			return name ? (
				<TxShow key={`${page} ${name}`} source={page} xid={name} />
			) : (
				<TxList key={page} source={page} query={query} />
			);
		case 'jobs':
			return name ? <JobShow key={name} id={name} query={query} /> : <JobList />;
		case 'machines':
			return name ? (
				<MachineShow key={name} name={name} version={query.version} />
			) : (
				<MachineList />
			);
	}
	if (name) return <Missing />;
	switch (page) {
		case '':
		case 'login': // where single sign-on returns to
			return <Overview />;
		case 'search':
			return <SearchPage query={query} />;
		case 'dead-letters':
			return <DeadLetters query={query} />;
		case 'topics':
			return <Topics />;
		case 'locks':
			return <LockPage query={query} />;
		case 'agents':
			return <AgentPage />;
		case 'group':
			return <GroupPage />;
		case 'account':
			return <Account me={me} />;
		case 'audit':
			return may('operate', me) ? <AuditPage query={query} /> : <NotAllowed power="operate" me={me} />;
		case 'access':
			return may('administer', me) ? <AccessPage /> : <NotAllowed power="administer" me={me} />;
		default:
			return <Missing />;
	}
}

function NotAllowed({ power, me }: { power: Power; me: Me }) {
	return (
		<Page title={t('forbidden')}>
			<p>{needs(power, me)}</p>
		</Page>
	);
}

function Missing() {
	return (
		<Page title={t('missing')}>
			<p>
				{t('missing.text')} <Link to={urlOf([])}>{t('menu.overview')}</Link>
			</p>
		</Page>
	);
}

function Offline() {
	const { up, lastAnswer } = useStore(connection);
	if (up) return null;
	return (
		<div class="notice warn offline" role="alert">
			{lastAnswer ? t('offline.since', { at: clock(lastAnswer) }) : t('offline')}
		</div>
	);
}

/* After a restore, until an operator releases the hold. */
function Hold() {
	const stats = useLive<Stats>('stats', { every: 10_000 });
	if (!stats.data?.held) return null;
	return (
		<div class="notice warn offline" role="alert">
			{t('hold')} <Link to={urlOf(['transactions'], { in_doubt: '1' })}>{t('hold.list')}</Link>
		</div>
	);
}

function Flow() {
	const is = useStore(stream);
	if (is === 'closed') return null;
	return (
		<span class={`flow ${is}`} title={t(`stream.${is}`)}>
			<span class="sr">{t(`stream.${is}`)}</span>
		</span>
	);
}

function Person({ me }: { me: Me }) {
	const [error, setError] = useState<string | undefined>();
	// An admin may change the role at any time.
	const { data: now } = useLive<Me>('me', { on: ['me'] });
	useEffect(() => {
		const known = session.get();
		if (now && known?.name === now.name && known.role !== now.role) session.set({ ...known, role: now.role, may: now.may });
	}, [now]);
	return (
		<>
			<Link class="person" to={urlOf(['account'])} title={`${t('account')}: ${me.name}`}>
				<span class="name">{me.name}</span> <span class="tag">{word('role', me.role ?? 'none')}</span>
			</Link>
			<button
				type="button"
				title={error}
				onClick={() => {
					setError(undefined);
					logout().catch((e) => setError(asProblem(e).message));
				}}
			>
				{t('logout')}
			</button>
		</>
	);
}

function Settings({ showHelp, me }: { showHelp: () => void; me: Me | null | undefined }) {
	const lang = useLanguage();
	return (
		<div class="settings">
			<button type="button" class="zone" aria-pressed={utc.get()} title={t('zone.utc')} onClick={() => setUtc(!utc.get())}>
				UTC
			</button>
			<ThemeChoice />
			<button
				type="button"
				class="language"
				lang={lang === 'en' ? 'zh' : 'en'}
				onClick={() => setLanguage(lang === 'en' ? 'zh' : 'en')}
			>
				{lang === 'en' ? '中文' : 'English'}
			</button>
			<button type="button" class="help" aria-label={t('keys')} title={t('keys')} onClick={showHelp}>
				?
			</button>
			{me && <Person me={me} />}
		</div>
	);
}

/* In a narrow window it is one line that scrolls: to where one is. */
function Menu({ page, me }: { page: string; me: Me }) {
	const nav = useRef<HTMLElement>(null);
	useEffect(() => {
		const here = nav.current?.querySelector<HTMLElement>('[aria-current]');
		if (here) nav.current!.scrollLeft = here.offsetLeft - 60;
	}, [page]);
	return (
		<nav aria-label={t('menu')} ref={nav}>
			{placesOf(me).map(([, path, label]) => (
				<Link
					to={urlOf(path ? [path] : [])}
					aria-current={page === path ? 'page' : undefined}
				>
					{t(label)}
				</Link>
			))}
		</nav>
	);
}

/* The coordinator's name, for those who have several open. */
function Where() {
	const stats = useLive<Stats>('stats', { every: 60_000 });
	return (
		<span class="where mono" title={t('coordinator')}>
			{stats.data?.coordinator}
		</span>
	);
}

/* From every page one step to what needs somebody. */
function Hanging() {
	const n = useStore(hanging);
	const before = useRef(n);
	useEffect(() => {
		if (before.current !== undefined && (n ?? 0) > before.current)
			announced.set(t('hanging.n', { n: number(n!) }));
		before.current = n;
	}, [n]);
	const live = useLive<Incidents>('incidents', { every: 5000 });
	useEffect(() => noteIncidents(live.error ? undefined : live.data), [live.data, live.error]);
	useEffect(() => () => noteIncidents(undefined), []);
	const open = useStore(openIncidents);
	const nStuck = Math.max(useStore(stuck), n ?? 0);
	if (open > 0)
		return (
			<Link class="badge bad alarm" to={urlOf([])}>
				{t('incidents.n', { n: number(open) })}
				{nStuck > 0 && ` · ${t('stuck.n', { n: number(nStuck) })}`}
			</Link>
		);
	// An incident opens a few seconds after its first transaction has hung.
	if (!n) return null;
	return (
		<Link class="badge bad alarm" to={urlOf(['transactions'], { hung: '1' })}>
			{t('hanging.n', { n: number(n) })}
		</Link>
	);
}

/* Who is here? Asked until there is an answer. */
function useMe(): { me: Me | null | undefined; error: ReturnType<typeof asProblem> | undefined } {
	const me = useStore(session);
	const [error, setError] = useState<ReturnType<typeof asProblem> | undefined>();
	const unknown = me === undefined;
	useEffect(() => {
		if (!unknown) return;
		let timer: ReturnType<typeof setTimeout> | undefined;
		let gone = false;
		const look = () =>
			whoAmI().then(
				() => gone || setError(undefined),
				(e) => {
					if (gone) return;
					setError(asProblem(e));
					timer = setTimeout(look, 2000);
				},
			);
		void look();
		return () => {
			gone = true;
			clearTimeout(timer);
		};
	}, [unknown]);
	return { me, error };
}

/* The stream flows while somebody is here and looks; of one transaction it
 * tells more while that is on the page. */
function useStream(me: Me | null | undefined, place: Place): void {
	const open = !!me && !me.must_change;
	const [page, name] = place.parts;
	const watched = name && /^(transactions|sagas|messages)$/.test(page) ? name : null;
	const [hidden, setHidden] = useState(false);
	useEffect(() => {
		let timer: ReturnType<typeof setTimeout> | undefined;
		const look = () => {
			clearTimeout(timer);
			if (document.hidden) timer = setTimeout(() => setHidden(true), 60_000);
			else setHidden(false);
		};
		document.addEventListener('visibilitychange', look);
		return () => {
			clearTimeout(timer);
			document.removeEventListener('visibilitychange', look);
		};
	}, []);
	useEffect(() => {
		if (open && !hidden) events.open(watched);
		else events.close();
	}, [open, hidden, watched]);
}

function Body({ me, error, place }: {
	me: Me | null | undefined;
	error: ReturnType<typeof asProblem> | undefined;
	place: Place;
}) {
	if (me === undefined) return error && error.code !== 'offline' ? <ErrorBox error={error} /> : null;
	if (me === null) return <LoginPage />;
	if (me.must_change)
		return (
			<Page title={t('password.change')}>
				<PasswordForm forced />
			</Page>
		);
	return view(place, me);
}

export function App() {
	const lang = useLanguage();
	useStore(utc); // every time on the page follows the switch
	const place = usePlace();
	const { me, error } = useMe();
	const [help, setHelp] = useState(false);
	const showHelp = useCallback(() => setHelp(true), []);
	const inside = !!me && !me.must_change;
	useStream(me, place);
	useKeys(showHelp, inside ? me : null);
	useEffect(() => {
		document.documentElement.lang = lang === 'zh' ? 'zh-CN' : 'en';
	}, [lang]);
	return (
		<>
			<a class="skip" href="#main">
				{t('skip')}
			</a>
			<header>
				<Link class="brand" to={urlOf([])}>
					<img src={apiUrl('/favicon.svg')} alt="" width="22" height="22" /> Treaty
				</Link>
				{inside && <Flow />}
				{inside && <Where />}
				{inside && <Hanging />}
				{inside && <SearchBox searched={(place.parts[0] === 'search' && place.query.q) || ''} />}
				<Settings showHelp={showHelp} me={me} />
			</header>
			{inside && <Menu page={place.parts[0] ?? ''} me={me} />}
			<Offline />
			{inside && <Hold />}
			<main id="main" tabIndex={-1}>
				<Body me={me} error={error} place={place} />
			</main>
			<Announcer />
			{help && <HelpDialog onClose={() => setHelp(false)} me={me ?? null} />}
		</>
	);
}
