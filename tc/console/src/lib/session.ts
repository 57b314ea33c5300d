/*
 * Who is at the console. undefined: not known yet; null: nobody, so that the
 * login is shown in place of the page, and the address stays what it was.
 */
import { store } from './store';

/* As the coordinator names them: tc/auth/role.h. */
export type Power = 'own' | 'read' | 'status' | 'serve' | 'operate' | 'administer';

export interface Me {
	kind: 'user' | 'token';
	name: string;
	role?: string; /* of a user */
	oidc?: boolean; /* logged in through the identity provider */
	scopes?: string[]; /* of a token */
	csrf?: string;
	must_change?: boolean;
	may: string[];
}

export const session = store<Me | null | undefined>(undefined);

/* Somebody was there, and the coordinator knows nothing of it any more. */
export const expired = store(false);

export function may(power: Power, me: Me | null | undefined = session.get()): boolean {
	return !!me && me.may.includes(power);
}

/* What a request that changes something must carry besides the cookie. */
export function proof(): Record<string, string> {
	const csrf = session.get()?.csrf;
	return csrf ? { 'X-Treaty-CSRF': csrf } : {};
}

/* A password was given, and none of one's own chosen yet. */
export function mustChange(): void {
	const me = session.get();
	if (me && !me.must_change) session.set({ ...me, must_change: true });
}

/* A 401: whoever was here is here no more. */
export function signedOut(): void {
	if (session.get()) expired.set(true);
	session.set(null);
}
