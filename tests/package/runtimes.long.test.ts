/**
 * The packed package under each runtime, module system, Jest and TypeScript.
 */
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { type InstalledPackage, installedPackage, root } from './installed-package.ts'
import {
  everyEntry,
  expectJestPasses,
  expectTour,
  importPaths,
  programText,
  tools,
  tourFiles,
} from './toolchains.ts'

let app: InstalledPackage

beforeAll(() => {
  app = installedPackage()
  app.write(tourFiles)
}, 240_000)

afterAll(() => app?.remove())

const runtimes = {
  Node: () => ({}),
  Bun: () => ({ node: tools.bun(), flags: ['--no-install'] }),
  Deno: () => ({ node: tools.deno(), flags: ['run', '--allow-all', '--cached-only'] }),
}

describe.each(Object.entries(runtimes))('%s', (_name, runtime) => {
  it.each(['tour.mjs', 'tour.cjs'])('runs %s and exits', (file) => {
    expectTour(app.run(file, runtime()))
  })

  it('has one copy for require and import', () => {
    app.write({
      'same.mjs': `import { createRequire } from 'node:module'
        import { holdfast } from 'holdfast'
        console.log(createRequire(import.meta.url)('holdfast').holdfast === holdfast)`,
    })
    expect(app.run('same.mjs', runtime())).toEqual({ status: 0, stdout: 'true\n', stderr: '' })
  })
})

describe('the CommonJS copy beside the ES modules', () => {
  // With this flag, `require` resolves as in Jest, and `import` still works.
  const flags = ['--no-require-module']

  it.each(['node-required.mjs', 'node-imported.mjs'])('runs %s', (file) => {
    expectTour(app.run(file, { flags }))
  })

  it('has the same names in both builds', () => {
    app.write({
      'names.cjs': `const names = (module) => Object.keys(module).sort().join()
        for (const path of ${JSON.stringify(importPaths)}) {
          import(path).then((imported) => names(imported) === names(require(path)) || console.log(path))
        }`,
    })
    expect(app.run('names.cjs', { flags })).toEqual({ status: 0, stdout: '', stderr: '' })
  })

  it('shares state between the builds', () => {
    app.write({
      'two.cjs': `import('holdfast/coordination').then((imported) => {
          const required = require('holdfast/coordination')
          console.log(imported.vectorClock === required.vectorClock)
          console.log(String(imported.vectorClock('a:1').merge(required.vectorClock('b:2'))))
        })`,
    })
    expect(app.run('two.cjs', { flags })).toEqual({
      status: 0,
      stdout: 'false\na:1,b:2\n',
      stderr: '',
    })
  })
})

it('Jest runs the tour on the ES modules, with --experimental-vm-modules', () => {
  expectJestPasses(app, ['tour.test.js'], ['--experimental-vm-modules'])
})

it('Jest can mock Holdfast and fs, and its stack traces name the real lines', () => {
  app.write({
    'mocks.test.js': `jest.mock('fs')
      jest.mock('holdfast/jobs')
      test('mocks', () => {
        expect(jest.isMockFunction(require('holdfast/jobs').job)).toBe(true)
        jest.spyOn(require('holdfast/messaging'), 'queue').mockReturnValue(1)
        expect(require('holdfast/messaging').queue()).toBe(1)
      })
      test('stack', async () => {
        const { stack } = await (async () => require('holdfast').holdfast({ namespace: 1 }))().catch((error) => error)
        const [, file, line] = /\\((.*dist.esm.*):(\\d+):\\d+\\)/.exec(stack)
        expect(jest.requireActual('fs').readFileSync(file, 'utf8').split('\\n')[line - 1]).toMatch(/new \\w+Error/)
      })`,
  })
  expectJestPasses(app, ['mocks.test.js'])
})

describe('testNode and crashAtEveryStep', () => {
  const tests = programText('unit-tests.cjs')

  it('work under Jest, also with its fake timers', () => {
    app.write({ 'unit.test.js': tests, 'unit-faked.test.js': `jest.useFakeTimers()\n${tests}` })
    const report = expectJestPasses(app, [
      'unit.test.js',
      'unit-faked.test.js',
      '--testTimeout=100000',
    ])
    expect(report).toMatch(/Tests: +6 passed/)
  })

  it('work under node:test', () => {
    app.write({ 'unit.cjs': `const { test } = require('node:test')\n${tests}` })
    const { status, stdout } = app.run('unit.cjs')
    expect(status, stdout).toBe(0)
    expect(stdout).toMatch(/pass 3\b/)
  })
})

describe('TypeScript, without any optional peer', () => {
  const compilers = {
    5: tools.typescript5,
    7: () => join(root, 'node_modules/typescript-7/bin/tsc'),
  }
  const program = `${everyEntry}
    import { holdfast } from 'holdfast'
    import { queue } from 'holdfast/messaging'
    const orders = queue<string>(holdfast({ namespace: 'shop' }), 'orders')
    export const sent = orders.send(42)
    declare module 'holdfast' { interface Events { shipped: { parcel: string } } }
    export const node = holdfast({ namespace: 'shop' })
    node.on('shipped', ({ parcel }) => void parcel.length)`

  it('emits declarations for inferred types that are not public, with moduleResolution node', () => {
    app.write({
      'driver.ts': `import { postgres } from 'holdfast/drivers/postgres'\nexport const driver = postgres('')`,
    })
    const args = [
      '--declaration',
      '--skipLibCheck',
      '--target',
      'es2022',
      '--module',
      'commonjs',
      'driver.ts',
    ]
    expect(app.run(compilers[5](), { args })).toMatchObject({
      status: 0,
      stdout: '',
    })
  })

  it.each([
    [5, 'node', 'commonjs', ['orders.ts']],
    [5, 'node16', 'node16', ['orders.cts', 'orders.mts']],
    [7, 'nodenext', 'nodenext', ['orders.cts', 'orders.mts']],
    [7, 'bundler', 'esnext', ['orders.ts']],
  ])(
    '%i checks every declaration with moduleResolution %s',
    (version, resolution, module, files) => {
      app.write(Object.fromEntries(files.map((file) => [file, program])))
      const args = [
        '--noEmit',
        '--strict',
        '--target',
        'es2022',
        '--module',
        module,
        '--moduleResolution',
        resolution,
        '--types',
        'node',
        '--typeRoots',
        join(root, 'node_modules/@types'),
        ...files,
      ]
      const { stdout } = app.run(compilers[version](), { args })
      // The one error shows that the types are real.
      expect(stdout.trim().split('\n')).toEqual(
        files.map((file) =>
          expect.stringMatching(`^${file}.*'number' is not assignable.*'string'`),
        ),
      )
    },
  )
})
