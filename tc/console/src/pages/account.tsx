/* One's own name, role and password. */
import { t, word } from '../i18n';
import type { Me } from '../lib/session';
import { Facts, Page, ThemeChoice } from '../ui';
import { PasswordForm } from './login';

export function Account({ me }: { me: Me }) {
	return (
		<Page title={t('account')}>
			<Facts
				items={[
					[t('user'), me.name],
					[t('role'), word('role', me.role ?? 'none')],
					[t('role.may'), t(`role.${me.role === 'admin' || me.role === 'operator' ? me.role : 'viewer'}.may`)],
					[t('theme'), <ThemeChoice />],
				]}
			/>
			{me.oidc && <p>{t('account.oidc')}</p>}
			{me.kind === 'user' && !me.oidc && (
				<section aria-labelledby="password">
					<h2 id="password">{t('password.change')}</h2>
					<PasswordForm forced={!!me.must_change} />
				</section>
			)}
		</Page>
	);
}
