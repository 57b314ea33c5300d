import { defineConfig } from 'vite';

// `npm run dev` serves the sources and asks a treatyd on its default address.
export default defineConfig({
	base: '/',
	// treatyd puts its base path in front of the URLs in index.html. It serves the other files
	// unchanged, so they must refer to each other relatively.
	experimental: {
		renderBuiltUrl: (file, { hostType }) => (hostType === 'html' ? `/${file}` : { relative: true }),
	},
	build: {
		target: 'es2025',
		outDir: 'dist',
		emptyOutDir: true,
		modulePreload: false,
		cssCodeSplit: false,
		assetsInlineLimit: 0,
		reportCompressedSize: false,
	},
	server: { proxy: { '/api': 'http://127.0.0.1:7091' } },
});
