// The package as a CommonJS program sees it.
import treaty = require('treaty');

export const xidInCommonJs = (): string | undefined => treaty.currentXid();
