import { readdirSync } from 'node:fs'
import { resolve } from 'node:path'
import { defineConfig, type UserConfig } from 'tsdown'
import { licences } from './scripts/build/licences.mjs'

/** Everything in a folder but its simulations and pages. */
function sources(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && /\.tsx?$/.test(entry.name))
    .map((entry) => `${entry.parentPath}/${entry.name}`)
    .filter((path) => !/\.(sim|d)\.tsx?$/.test(path) && !path.includes('/page/'))
}

/** The shop loads each of these packages only when a flag or a variable asks for it. */
const shopExternals = [
  /^node:/,
  /^holdfast/,
  /^@opentelemetry/,
  'pg',
  'ioredis',
  'kysely',
  'prom-client',
]

/** The timings of plugins would be a warning on every busy machine. */
const quiet: UserConfig = { logLevel: 'warn', checks: { bundlerTimings: false } }

const browserSha256 = {
  name: 'browser-sha256',
  resolveId: (id: string) =>
    id.endsWith('/sha256.ts') ? resolve('src/tools/lab/page/sha256.ts') : null,
}

/** The pages and the shop. `scripts/build/transpile.mjs` compiles the library. */
const config: UserConfig[] = defineConfig([
  {
    entry: { page: 'src/tools/console/page/page.tsx' },
    outDir: 'dist/tools/console/page',
    format: 'esm',
    platform: 'browser',
    target: 'es2022',
    dts: false,
    minify: true,
    deps: { alwaysBundle: [/.*/] },
    copy: [
      {
        from: 'src/tools/console/page/**/*.{html,css,svg}',
        to: 'dist/tools/console/page',
        flatten: true,
      },
    ],
    ...quiet,
  },
  {
    // `scripts/build/lab-page.mjs` puts it into the Lab's one file.
    entry: { page: 'src/tools/lab/page/page.tsx' },
    outDir: 'build/lab',
    format: 'esm',
    platform: 'browser',
    target: 'es2022',
    dts: false,
    minify: true,
    deps: { alwaysBundle: [/.*/] },
    plugins: [browserSha256],
    ...quiet,
  },
  {
    // The shop is a user: it imports `holdfast/…` by its public name, resolved by package.json.
    entry: sources('examples/shop'),
    outDir: 'build/shop',
    format: 'esm',
    platform: 'node',
    target: 'node26',
    unbundle: true,
    root: 'examples/shop',
    dts: false,
    deps: { neverBundle: [...shopExternals, /^@?hono/, 'zod'] },
    fixedExtension: false,
    ...quiet,
  },
  ...['build/shop/page', 'dist/examples/shop/page'].map(
    (outDir): UserConfig => ({
      entry: { page: 'examples/shop/page/page.tsx' },
      outDir,
      format: 'esm',
      platform: 'browser',
      target: 'es2022',
      dts: false,
      minify: true,
      deps: { alwaysBundle: [/.*/] },
      plugins: [licences()],
      copy: [{ from: 'examples/shop/page/*.{html,css}', to: outDir, flatten: true }],
      ...quiet,
    }),
  ),
  {
    // The shop ships in the package, for `holdfast demo` and `holdfast simulate shop`, with Hono and Zod bundled.
    entry: {
      plan: 'examples/shop/plan.ts',
      scenario: 'examples/shop/simulation/scenario.ts',
      ...Object.fromEntries(
        sources('examples/shop')
          .filter((path) => path.endsWith('/main.ts'))
          .map((path) => [path.slice('examples/shop/'.length, -'.ts'.length), path]),
      ),
    },
    outDir: 'dist/examples/shop',
    format: 'esm',
    platform: 'node',
    target: 'node26',
    dts: false,
    deps: { alwaysBundle: [/^zod/, /^@?hono/], neverBundle: shopExternals },
    // As deep as the sources, which find the page and the resizer by `../`.
    outputOptions: {
      chunkFileNames: 'chunks/[name].js',
      codeSplitting: {
        groups: [
          { debugName: 'frameworks', name: (id) => /node_modules.@?(zod|hono)/.exec(id)?.[1] },
        ],
      },
    },
    plugins: [licences()],
    fixedExtension: false,
    ...quiet,
  },
])

export default config
