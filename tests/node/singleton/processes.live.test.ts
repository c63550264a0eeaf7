import { cpSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'rolldown'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { emptyProject, packedPackage, root } from '../../package/installed-package.ts'

const timeout = 600_000
const app = emptyProject()

beforeAll(async () => {
  // Only the complete build embeds the SQLite thread.
  packedPackage()
  symlinkSync(join(root, 'node_modules'), join(app.folder, 'node_modules'))
  // Rolldown reads `sideEffects` of the root manifest only within `node_modules`.
  const source = join(app.folder, 'source')
  for (const path of ['package.json', 'dist/esm'])
    cpSync(join(root, path), join(source, 'node_modules/holdfast', path), { recursive: true })
  cpSync(join(root, 'tests/node/singleton/app.live-child.mjs'), join(source, 'app.mjs'))
  for (const [name, codeSplitting] of [
    ['a', true],
    ['b', false],
  ] as const) {
    await build({
      input: join(source, 'app.mjs'),
      platform: 'node',
      tsconfig: false,
      logLevel: 'silent',
      output: {
        dir: join(app.folder, name),
        entryFileNames: 'app.js',
        minify: true,
        codeSplitting,
      },
    })
  }
  app.write({ 'package.json': '{ "type": "module" }' })
}, timeout)
afterAll(() => app.remove())

function run(code: string) {
  app.write({
    'main.mjs': `import * as a from './a/app.js'\nimport * as b from './b/app.js'\n${code}`,
  })
  return app.run('main.mjs')
}

describe('two minified bundles, each with a copy of Holdfast', { timeout }, () => {
  it('share one singleton node, one worker, and their errors', () => {
    const { stdout, stderr, status } = run(`
      const first = await a.evaluate(() => 'old', { singleton: true })
      const second = await b.evaluate(() => 'new', { singleton: true })
      const ends = await Promise.all([first.mail, first.signup, second.signup].map(({ run }) => run('ann')))
      const error = new first.UnavailableError('down')
      console.log(first.node === second.node, ...ends.map(({ result }) => result), (await first.mail.workers()).length)
      console.log(error.name, error instanceof second.UnavailableError, error instanceof second.InvalidArgumentError)
      await second.node.stop()`)
    expect(stdout, stderr).toBe('true new new new 1\nUnavailableError true false\n')
    expect(status).toBe(0)
  })

  it('keep the payload of a dead letter', () => {
    const { stdout, stderr } = run(`
      const { node } = await a.evaluate(() => {}, { namespace: 'dead', singleton: true })
      a.api.topic(node, 'events', { partitions: 1 }).group('all')
      const events = b.api.topic(node, 'events', { partitions: 1, version: 1 })
      const group = events.group('all')
      group.consume(() => b.api.refuse('no'), { concurrency: 1 })
      await events.send('ann')
      let letter
      while (!letter) {
        await new Promise((resolve) => setTimeout(resolve, 50))
        for await (letter of group.deadLetters()) console.log(letter.payload)
      }
      await node.stop()`)
    expect(stdout, stderr).toBe('ann\n')
  })

  it('warn once without the option, unless the second node is meant', () => {
    const { stdout, stderr } = run(`
      for (const options of [{}, { singleton: false }, { process: 'other' }]) {
        let warnings = 0
        const observe = [{ event: (name) => (warnings += name === 'nodeDuplicated') }]
        const both = [await a.evaluate(() => {}, { observe }), await b.evaluate(() => {}, { observe, ...options })]
        await Promise.all(both.map(({ node }) => node.stop()))
        console.log(warnings)
      }`)
    expect(stdout, stderr).toBe('1\n0\n0\n')
  })
})

describe('SIGTERM from a file watcher', { timeout }, () => {
  const interrupted = (namespace: string, setUp: string) =>
    run(`
      process.env.WATCH_REPORT_DEPENDENCIES = '1'
      const work = (_, { signal }) => new Promise((resolve) => {
        signal.addEventListener('abort', () => console.log('released'))
        ${setUp}
        process.kill(process.pid, 'SIGTERM')
      })
      const { node, mail } = await a.evaluate(work, { namespace: '${namespace}' })
      await mail.begin('ann')`)

  it('releases the running job, and then ends the process', () => {
    expect(interrupted('a', '')).toMatchObject({ stdout: 'released\n', status: null })
  })

  it('is left to a program that handles it', () => {
    const setUp = `process.once('SIGTERM', () => { setTimeout(resolve, 50); node.stop({ drainMs: 60_000 }) })`
    expect(interrupted('b', setUp)).toMatchObject({ status: 0 })
  })
})
