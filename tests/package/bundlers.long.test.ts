/**
 * Programs bundled from the packed package, with no optional peer installed. Each bundle runs after the project that it
 * was built in has moved, as on another machine.
 */
import { renameSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { emptyProject, type InstalledPackage, installedPackage } from './installed-package.ts'
import { everyEntry, expectTour, programText, tools, tourFiles } from './toolchains.ts'

const require = createRequire(import.meta.url)
type Format = 'cjs' | 'esm'
const endings = { cjs: 'cjs', esm: 'mjs' }

let app: InstalledPackage

beforeAll(() => {
  app = installedPackage()
  app.write({
    ...tourFiles,
    'files.mjs': programText('files.mjs'),
    'everything.mjs': everyEntry,
  })
}, 240_000)

afterAll(() => app?.remove())

const bundlers = {
  async esbuild(
    entry: string,
    format: Format,
    folder: string,
    conditions?: string[],
  ): Promise<void> {
    const { warnings } = await require(tools.esbuild()).build({
      entryPoints: [join(app.folder, entry)],
      outfile: join(folder, `main.${endings[format]}`),
      bundle: true,
      minify: true,
      platform: 'node',
      format,
      conditions,
      logLevel: 'silent',
    })
    expect(warnings).toEqual([])
  },
  esbuildWithoutConditions: (entry: string, format: Format, folder: string): Promise<void> =>
    bundlers.esbuild(entry, format, folder, []),
  async webpack(entry: string, format: Format, folder: string): Promise<void> {
    const module = format === 'esm'
    const options = {
      mode: 'production',
      target: 'node26',
      context: app.folder,
      entry: `./${entry}`,
      output: { path: folder, filename: `[name].${endings[format]}`, module },
      experiments: { outputModule: module },
      optimization: { minimize: false },
    }
    const { errors, warnings } = await new Promise((resolve, reject) =>
      require(tools.webpack())(options, (error, stats) =>
        error ? reject(error) : resolve(stats.toJson('errors-warnings')),
      ),
    )
    expect(errors.map(({ message }) => message)).toEqual([])
    const others = warnings.filter(({ message }) => !/^Module not found/.test(message))
    expect(
      others.map(({ moduleName, loc, message }) => `${moduleName} ${loc}: ${message}`),
    ).toEqual([])
  },
}

async function deployed(bundler: keyof typeof bundlers, entry: string, format: Format) {
  const server = emptyProject()
  await bundlers[bundler](entry, format, server.folder)
  return {
    ...server,
    start() {
      renameSync(app.folder, `${app.folder}-moved`)
      try {
        return server.run(`main.${endings[format]}`)
      } finally {
        renameSync(`${app.folder}-moved`, app.folder)
      }
    },
    [Symbol.dispose]: server.remove,
  }
}

describe.each(['esbuild', 'webpack'] as const)('%s', (bundler) => {
  it('bundles every entry point', async () => {
    using _server = await deployed(bundler, 'everything.mjs', 'cjs')
  })

  describe.each(['cjs', 'esm'] as const)('with %s output', (format) => {
    it('runs the tour alone', async () => {
      using server = await deployed(bundler, `tour.${endings[format]}`, format)
      expectTour(server.start())
    })

    it('runs worker threads and DNS, and says what must stay external', async () => {
      using server = await deployed(bundler, 'files.mjs', format)
      server.write({ 'work.mjs': 'export const double = (n) => 2 * n' })
      const { stdout, stderr } = server.start()
      expect(stdout.split('\n'), stderr).toEqual([
        'thread 42',
        'dns 10.0.0.5',
        expect.stringMatching(
          /^configuration .*child processes.*keep the package "holdfast" external/,
        ),
        '',
      ])
    })
  })
})

it('a bundler without the condition `module` finds the code behind `require`', async () => {
  using server = await deployed('esbuildWithoutConditions', 'tour.cjs', 'cjs')
  expectTour(server.start())
})
