import { web } from 'treaty';
import { barrier } from '../../shared.js';

export const GET = web.checkBack(barrier);
