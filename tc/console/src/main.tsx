import { render } from 'preact';
import { App } from './app';
import './style.css';
import { escapeRenderedBidi } from './lib/bidi';
import { applyTheme } from './lib/theme';

applyTheme();
escapeRenderedBidi();
render(<App />, document.getElementById('app')!);
