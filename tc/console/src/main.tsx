import { render } from 'preact';
import { App } from './app';
import './style.css';
import { escapeRenderedBidi } from './lib/bidi';
import { loginFromLink } from './lib/login';
import { applyTheme } from './lib/theme';

applyTheme();
escapeRenderedBidi();
addEventListener('hashchange', () => void loginFromLink());
void loginFromLink().then(() => render(<App />, document.getElementById('app')!));
