/*
 * Shows Unicode's direction controls as escapes, as the command line does. A name
 * such as "pay\u202eecila" would otherwise read "payalice" and reverse the text after it.
 */
import { options } from 'preact';

const CONTROLS = /\p{Bidi_Control}/gu;
const SHOWN_ATTRIBUTES = ['title', 'aria-label'];

export function escapeBidi(text: string): string {
	return text.replace(CONTROLS, (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/* Applies the rule to everything that is rendered, so no page can omit it. The data
 * is unchanged: links, requests and form fields carry the original text. */
export function escapeRenderedBidi(): void {
	const previous = options.vnode;
	options.vnode = (vnode) => {
		// The props of a text node are its text.
		const node = vnode as { type: unknown; props: unknown };
		if (typeof node.props === 'string') node.props = escapeBidi(node.props);
		else if (typeof node.type === 'string') {
			const props = node.props as Record<string, unknown>;
			for (const name of SHOWN_ATTRIBUTES) {
				const value = props[name];
				if (typeof value === 'string') props[name] = escapeBidi(value);
			}
		}
		previous?.(vnode);
	};
}
