import { readdirSync } from 'node:fs'
import { defineConfig, type UserConfig } from 'tsdown'

/** Everything in a folder but its tests and pages. */
function sources(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && /\.tsx?$/.test(entry.name))
    .map((entry) => `${entry.parentPath}/${entry.name}`)
    .filter((path) => !/\.(test|sim|bench|d)\.tsx?$/.test(path) && !path.includes('/page/'))
}

/** The pages and the shop. `scripts/transpile.mjs` compiles the library. */
const config: UserConfig[] = defineConfig([
  {
    entry: { page: 'src/console/page/page.tsx' },
    outDir: 'dist/console/page',
    format: 'esm',
    platform: 'browser',
    target: 'es2022',
    dts: false,
    minify: true,
    deps: { alwaysBundle: [/.*/] },
    copy: [
      { from: 'src/console/page/**/*.{html,css,svg}', to: 'dist/console/page', flatten: true },
    ],
    logLevel: 'warn',
  },
  {
    // `scripts/lab-page.mjs` puts it into the Lab's one file.
    entry: { page: 'src/lab/page/page.tsx' },
    outDir: 'build/lab',
    format: 'esm',
    platform: 'browser',
    target: 'es2022',
    dts: false,
    minify: true,
    deps: { alwaysBundle: [/.*/] },
    logLevel: 'warn',
  },
  {
    // The shop is a user: it imports `holdfast/…` by its public name, resolved by package.json.
    entry: sources('examples/shop'),
    outDir: 'build/shop',
    format: 'esm',
    platform: 'node',
    target: 'node20',
    unbundle: true,
    root: 'examples/shop',
    dts: false,
    deps: {
      neverBundle: [
        /^node:/,
        /^holdfast/,
        /^@?hono/,
        /^@opentelemetry/,
        'zod',
        'pg',
        'ioredis',
        'prom-client',
        '@photostructure/sqlite',
      ],
    },
    fixedExtension: false,
    logLevel: 'warn',
  },
  {
    entry: { page: 'examples/shop/page/page.tsx' },
    outDir: 'build/shop/page',
    format: 'esm',
    platform: 'browser',
    target: 'es2022',
    dts: false,
    deps: { alwaysBundle: [/.*/] },
    copy: [{ from: 'examples/shop/page/*.{html,css}', to: 'build/shop/page', flatten: true }],
    logLevel: 'warn',
  },
  {
    // The shop's trial goes with the package, for `holdfast simulate shop`: one file, with the one library
    // that the shop has beside us, and that library's licence.
    entry: { scenario: 'examples/shop/simulation/scenario.ts' },
    outDir: 'dist/examples/shop',
    format: 'esm',
    platform: 'node',
    target: 'node20',
    dts: false,
    deps: { alwaysBundle: ['zod'], neverBundle: [/^node:/, /^holdfast/] },
    copy: [{ from: 'node_modules/zod/LICENSE', to: 'dist/examples/shop', rename: 'LICENSE.zod' }],
    fixedExtension: false,
    logLevel: 'warn',
  },
])

export default config
