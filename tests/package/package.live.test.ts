/**
 * The package as a new user gets it: packed, installed in an empty folder, and made to run the README's
 * first program.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { basename, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { chunkName, programs } from '../../scripts/build/package/layout.mjs'
import {
  firstProgram,
  type InstalledPackage,
  installedPackage,
  modulesIn,
  npm,
  root,
} from './installed-package.ts'
import {
  everyEntry,
  expectJestPasses,
  importPaths,
  loadRecorder,
  singleModule,
  tools,
  tourFiles,
} from './toolchains.ts'

let installed: InstalledPackage
let folder = ''

beforeAll(() => {
  installed = installedPackage()
  folder = installed.folder
  writeFileSync(join(folder, 'first.mjs'), firstProgram())
}, 240_000)

afterAll(() => installed?.remove())

it('runs the first program with nothing else', () => {
  rmSync(join(folder, '.holdfast'), { recursive: true, force: true })
  expect(installed.run('first.mjs')).toEqual({
    status: 0,
    stdout: 'a parcel of soap\n',
    stderr: '',
  })
})

it('the command and npm start refuse an older Node in one line', () => {
  installed.write({
    'older.cjs': `Object.defineProperty(process.versions, 'node', { value: '24.21.0' })`,
  })
  for (const program of ['node_modules/.bin/holdfast', join(root, 'scripts/start.mjs')]) {
    expect(installed.run(program, { flags: ['--require=./older.cjs'], args: ['--help'] })).toEqual({
      status: 1,
      stdout: '',
      stderr: 'Holdfast needs Node 26 or newer; this is 24.21.0\n',
    })
  }
})

describe('esbuild, without any optional peer', () => {
  async function bundled(contents: string): Promise<string> {
    const { warnings, outputFiles } = await createRequire(import.meta.url)(tools.esbuild()).build({
      stdin: { contents, resolveDir: folder },
      bundle: true,
      minify: true,
      platform: 'node',
      format: 'esm',
      write: false,
      logLevel: 'silent',
    })
    expect(warnings).toEqual([])
    return outputFiles[0].text
  }

  it('bundles every entry point', async () => {
    await bundled(everyEntry)
  })

  it('drops the unused code of a chunk', async () => {
    const code = await bundled(`export { vectorClock } from 'holdfast/coordination'
      export { retry } from 'holdfast/resilience'`)
    expect(code.length).toBeLessThan(30_000)
  })
})

it('the README runs code by its 12th line', () => {
  const lines = readFileSync(join(root, 'README.md'), 'utf8').split('\n')
  expect(lines.indexOf('```js') + 1).toBeLessThanOrEqual(12)
})

it('has every file and image that its pages link to, and not the tools of the site', () => {
  const home = join(folder, 'node_modules/holdfast')
  const pages = readdirSync(home, { recursive: true, encoding: 'utf8' }).filter((path) =>
    /\.md$|^llms\.txt$/.test(path),
  )
  const links = pages.flatMap((page) => {
    const prose = readFileSync(join(home, page), 'utf8').replace(
      /^```[\s\S]*?^```$|`[^`\n]*`/gm,
      '',
    )
    const targets =
      prose.match(/(?<=\]\(|\b(?:src|srcset|href)="|^\[.+\]: )(?!\w+:)[^)#"\s]+/gm) ?? []
    return targets.map((target) => ({ page, target: join(page, '..', target) }))
  })
  expect(links).toContainEqual({ page: 'README.md', target: 'docs/tutorial.md' })
  expect(links.filter(({ target }) => !existsSync(join(home, target)))).toEqual([])
  const docs = readdirSync(join(home, 'docs'), { recursive: true, encoding: 'utf8' })
  expect(
    docs.filter((path) => /node_modules|\.vitepress|^reference\/api\/|\.json$/.test(path)),
  ).toEqual([])
})

it('has the files that are loaded by their path', () => {
  const dist = join(folder, 'node_modules/holdfast/dist')
  const named = readdirSync(join(dist, 'esm')).flatMap(
    (name) =>
      readFileSync(join(dist, 'esm', name), 'utf8').match(/(?<=requirePackageFile\(")[^"]+/g) ?? [],
  )
  expect(named).toContain('examples/shop/plan.js')
  expect([...named, ...programs].filter((path) => !existsSync(join(dist, path)))).toEqual([])
})

it('Jest runs the tour without configuration, and can load every chunk', {
  timeout: 240_000,
}, () => {
  const skipped = programs.map(chunkName)
  const chunks = readdirSync(join(folder, 'node_modules/holdfast/dist/esm')).filter(
    (name) => name.endsWith('.js') && !skipped.includes(chunkName(name)),
  )
  installed.write({
    ...tourFiles,
    'chunks.test.js': `const { loadEntry } = require('./node_modules/holdfast/dist/cjs/loader.js')
      test.each(${JSON.stringify(chunks)})('%s loads', (name) => void loadEntry('./' + name))`,
  })
  expect(expectJestPasses(installed, ['tour.test.js', 'chunks.test.js'])).toMatch(
    /Suites: +2 passed/,
  )
})

it('installs itself and the packages that it stands on, no more', () => {
  const listed = JSON.parse(npm(folder, 'ls', '--all', '--json'))
  expect(Object.keys(listed.dependencies)).toEqual(['holdfast'])
  // Optional peers are listed without a version while they are not installed.
  const below = Object.entries(listed.dependencies.holdfast.dependencies ?? {})
  const installed = below.filter(([, entry]) => Object.keys(entry as object).length > 0)
  expect(installed.map(([name]) => name).sort()).toEqual(['croner', 'devalue', 'jose', 'lru-cache'])
})

describe('what the build copies into the chunks', () => {
  const esm = () => join(folder, 'node_modules/holdfast/dist/esm')
  /** A module that is loaded lazily gives its chunk its name. */
  const chunkOf = (module: string) =>
    readdirSync(esm())
      .map((name) => join(esm(), name))
      .find((path) => basename(path).startsWith(`${basename(module, '.js')}-`))

  /** Runs `code` with the exports of a module as `loaded`: from its chunk, and from the checkout, which has the real packages. */
  function expectSameOutput(module: string, code: string): void {
    const [packed, single] = [chunkOf(module), join(root, 'dist', module)].map((path) => {
      installed.write({ 'copy.mjs': `import * as loaded from '${pathToFileURL(path)}'\n${code}` })
      return installed.run('copy.mjs')
    })
    expect(single.stdout, single.stderr).not.toBe('')
    expect(packed).toEqual(single)
  }

  it('stems as the stemmers do', () => {
    const words =
      'nationalities häusern continuellement hablando kitaplarımız taloissa книгами ανθρώπων المكتبات लड़कियों மரங்கள் գրքերի'
    expectSameOutput(
      'features/search/text/stemmers.js',
      `for (const stem of Object.values(loaded.stemmers)) console.log('${words}'.split(' ').map((word) => stem(word)))`,
    )
  })

  it('encodes a profile as pprof-format does', () => {
    const frames = [-1, 0].map((parent) => ({
      parent,
      name: 'main',
      file: 'a.js',
      line: 1,
      self: 5,
    }))
    const tree = JSON.stringify({ kind: 'cpu', startedAtMs: 1, durationMs: 2, frames })
    expectSameOutput(
      'core/observability/profiling/pprof.js',
      `console.log((await loaded.pprofOf(${tree})).join())`,
    )
  })

  it('reads a file in GBK, and loads the tables only then', () => {
    installed.write({
      ...loadRecorder,
      'utf-8.csv': 'word\n支付\n',
      'words.mjs': `import { holdfast } from 'holdfast'
        import { csv, mapReduce } from 'holdfast/compute'
        const encoding = process.env.ENCODING
        const node = holdfast({ namespace: 'words' })
        const words = mapReduce(node, 'words', { map: (row) => [[row.word, console.log(row.word) ?? 1]], reduce: () => 1 })
        await node.start()
        await words.run(csv(encoding + '.csv', { encoding }))
        await node.stop()`,
    })
    writeFileSync(join(folder, 'gbk.csv'), Buffer.from('word\n\xd6\xa7\xb8\xb6\n', 'latin1'))
    for (const encoding of ['utf-8', 'gbk']) {
      const program = `process.env.ENCODING = '${encoding}'; await import('./words.mjs')`
      installed.write({ 'loaded.txt': '', 'one.mjs': program })
      const { stdout, stderr } = installed.run('one.mjs', { flags: ['--import=./register.mjs'] })
      expect(stdout, stderr).toBe('支付\n')
      const hasTables = readFileSync(join(folder, 'loaded.txt'), 'utf8')
        .split('\n')
        .filter((url) => url.includes('/holdfast/dist/'))
        .some((url) => readFileSync(new URL(url), 'utf8').includes('node_modules/@exodus/bytes'))
      expect(hasTables).toBe(encoding === 'gbk')
    }
  })

  it('has their licences and notices', () => {
    const text = readFileSync(join(esm(), 'THIRD-PARTY-LICENSES.txt'), 'utf8')
    for (const file of [
      '@orama/stemmers/LICENSE.md',
      '@exodus/bytes/LICENSE',
      '@nats-io/jetstream/LICENSE',
      'pprof-format/LICENSE',
      'pprof-format/NOTICE',
    ]) {
      expect(text).toContain(readFileSync(join(root, 'node_modules', file), 'utf8').trim())
    }
  })

  it('has SQL as readable text', () => {
    const texts = readdirSync(esm()).map((name) => readFileSync(join(esm(), name), 'utf8'))
    const line = '\ncreate table if not exists holdfast_job_announcement (\n'
    expect(texts.some((text) => text.includes(line))).toBe(true)
  })
})

it('every export resolves and loads', () => {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  const names = Object.keys(exports)
    .filter((name) => name !== './package.json')
    .map((name) => name.replace(/^\./, 'holdfast'))
  const program = names.map((name) => `await import(${JSON.stringify(name)})`).join('\n')
  writeFileSync(join(folder, 'all.mjs'), program)
  const { status, stderr } = spawnSync(process.execPath, ['all.mjs'], {
    cwd: folder,
    encoding: 'utf8',
  })
  expect(stderr).toBe('')
  expect(status).toBe(0)
})

describe('the chunks that Node loads', () => {
  it('export what the single modules do, under the same function and class names', () => {
    const listing = (specifierOf: (path: string) => string) =>
      `for (const [path, specifier] of ${JSON.stringify(importPaths.map((path) => [path, specifierOf(path)]))}) {
        for (const [key, value] of Object.entries(await import(specifier))) console.log(path, key, value?.name)
      }`
    installed.write({ 'names.mjs': listing((path) => path), 'single.mjs': listing(singleModule) })
    const single = installed.run('single.mjs')
    expect(single.stdout, single.stderr).toContain('ports UnavailableError UnavailableError\n')
    expect(installed.run('names.mjs')).toEqual(single)
  })

  it('are all that the first program needs', () => {
    installed.write({ ...loadRecorder, 'loaded.txt': '' })
    const { status, stderr } = installed.run('first.mjs', { flags: ['--import=./register.mjs'] })
    expect(status, stderr).toBe(0)
    const loaded = readFileSync(join(folder, 'loaded.txt'), 'utf8')
      .split('\n')
      .filter((url) => url.includes('/holdfast/dist/'))
    expect(loaded.filter((url) => !url.includes('/dist/esm/'))).toEqual([])
    expect(loaded).toContainEqual(expect.stringMatching(/\/esm\/jobs\.js$/))
  })

  it('of sharding and search are loaded by the first call, so a cache needs neither', () => {
    const program = `
      import { readFileSync } from 'node:fs'
      import { holdfast } from 'holdfast'
      import { byHash, cache, searchIndex } from 'holdfast/data'
      const loaded = () => readFileSync('loaded.txt', 'utf8').match(/^file:.*/gm).map((url) => readFileSync(new URL(url), 'utf8')).join()
      const report = () => console.log(['caches', 'search', 'sharding'].filter((name) => loaded().includes('// dist/features/' + name)).join())
      const node = holdfast({ namespace: 'deferred', observe: [] })
      await cache(node, 'prices', { freshMs: 1_000, load: () => 1 }).get('soap')
      report()
      const products = searchIndex(node, 'products', { fields: { name: 'text' }, language: 'german' })
      await products.set('1', { name: 'Häuser' })
      console.log((await products.find('Haus')).hits.length)
      report()
      byHash({ buckets: 8 })
      report()
      await node.stop()`
    installed.write({ ...loadRecorder, 'loaded.txt': '', 'cache.mjs': program })
    const { stdout, stderr } = installed.run('cache.mjs', { flags: ['--import=./register.mjs'] })
    expect(stdout.trim().split('\n'), stderr).toEqual([
      'caches',
      '1',
      'caches,search',
      'caches,search,sharding',
    ])
  })

  it.each(['cli', 'drivers/cluster', 'hono', 'observability', 'resilience'])(
    'for holdfast/%s hold no feature of which it only uses a helper',
    (path) => {
      const program = `import 'holdfast/${path}'`
      installed.write({ ...loadRecorder, 'loaded.txt': '', 'one.mjs': program })
      const { status, stderr } = installed.run('one.mjs', { flags: ['--import=./register.mjs'] })
      expect(status, stderr).toBe(0)
      const modules = readFileSync(join(folder, 'loaded.txt'), 'utf8')
        .split('\n')
        .filter((url) => url.includes('/holdfast/dist/'))
        .flatMap((url) => modulesIn(new URL(url)))
      expect(modules).toContain('core/errors/errors.js')
      const features =
        /^features\/(batch\/map-reduce|jobs\/schedules|services\/gateway|sharding\/routing|transactions\/saga)\//
      expect(modules.filter((module) => features.test(module))).toEqual([])
    },
  )
})

it('declares the type of every exported value', () => {
  installed.write({
    'values.mjs': `for (const [index, path] of ${JSON.stringify(importPaths)}.entries()) {
      console.log('import * as entry' + index + ' from ' + JSON.stringify(path))
      for (const name of Object.keys(await import(path))) console.log('void entry' + index + '.' + name)
    }`,
  })
  const { stdout, stderr } = installed.run('values.mjs')
  expect(stdout, stderr).toMatch(/^void entry\d+\.workflow$/m)
  installed.write({ 'values.mts': stdout })
  const types = ['--types', 'node', '--typeRoots', join(root, 'node_modules/@types')]
  const args = ['--noEmit', '--module', 'nodenext', ...types, 'values.mts']
  expect(installed.run(join(root, 'node_modules/typescript-7/bin/tsc'), { args })).toEqual({
    status: 0,
    stdout: '',
    stderr: '',
  })
})

// All exports have the same form. `types.long.test.ts` checks every one, which takes minutes.
it('types resolve (attw) and the manifest is sound (publint)', () => {
  const bin = join(root, 'node_modules/.bin')
  const entries = ['--entrypoints', '.', './messaging', './drivers/postgres']
  const attw = spawnSync(join(bin, 'attw'), [installed.tarball, '--format', 'ascii', ...entries], {
    encoding: 'utf8',
  })
  expect(attw.status, `${attw.stdout}${attw.stderr}`).toBe(0)
  const publint = spawnSync(join(bin, 'publint'), [installed.tarball, '--strict'], {
    encoding: 'utf8',
  })
  expect(publint.status, `${publint.stdout}${publint.stderr}`).toBe(0)
})

it('the tarball has the simulator and the contract cases, but not the scenarios of the repository', () => {
  const files = execFileSync('tar', ['-tzf', installed.tarball], { encoding: 'utf8' }).split('\n')
  const modules = files
    .filter((file) => /dist\/esm\/.*\.c?js$/.test(file))
    .flatMap((file) => modulesIn(join(folder, file.replace('package', 'node_modules/holdfast'))))
  expect(modules).toContainEqual(expect.stringMatching(/^testing\/simulator\//))
  expect(modules).toContain('testing/driver-conformance.js')
  const code = [...modules, ...files.filter((file) => !file.startsWith('package/docs/'))]
  expect(code.filter((file) => /scenarios[/-]|\.sim\.|mutants|mutant/.test(file))).toEqual([])
})

it("a user's scenario and the shop's run; without one the command says what it wants", () => {
  const scenario = `
    import { lock } from 'holdfast/coordination'
    import { sleep } from 'holdfast/runtime'
    export function scenario(world) {
      world.process('greeter', (node) =>
        lock(node, 'door', { ttlMs: 5_000 }).run('front', () => sleep(node.runtime.timers, 1_000)))
    }`
  writeFileSync(join(folder, 'mine.mjs'), scenario)
  const simulate = (target: string, seeds = '4') => {
    const command = [
      'node_modules/.bin/holdfast',
      'simulate',
      target,
      '--seeds',
      seeds,
      '--workers',
      '2',
    ]
    const { stdout, stderr } = spawnSync(process.execPath, command, {
      cwd: folder,
      encoding: 'utf8',
    })
    return `${stdout}${stderr}`
  }
  expect(simulate('./mine.mjs')).toMatch(/^ok$/m)
  expect(simulate('shop', '1')).toMatch(/^ok$/m)
  expect(simulate('lock')).toContain('a module that exports a function named `scenario`')
})
