/** Keyv's own test suite on every engine. It is written for Keyv 5, so Keyv 6 has a case of its own. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Keyv } from 'keyv'
import * as vitest from 'vitest'
import { keyvStore } from '../../../src/api/stores.ts'
import * as servers from '../../../src/api/testing/engines.ts'
import { connect, engines } from '../../features/jobs/workflow/engines.mjs'

const { afterAll, beforeAll, describe, expect, it } = vitest
const cwd = join(import.meta.dirname, 'keyv-suite')
if (!existsSync(join(cwd, 'node_modules'))) execFileSync('npm', ['ci', '--ignore-scripts'], { cwd })
const load = createRequire(join(cwd, 'package.json'))
const suite = load('@keyv/test-suite')

/** One case gives the same store to two instances, which would clear each other's entries. */
function expectingRefusal(title, run) {
  if (!title.includes('from other namespaces')) return it(title, run)
  it(`refuses: ${title}`, (context) => expect(run(context)).rejects.toThrow('once for each'))
}

for (const [engine, { needs, start }] of Object.entries(engines)) {
  servers.engineSuiteWith(describe)(needs, `on ${engine}:`, () => {
    let [folder, server, connection] = []
    beforeAll(async () => {
      folder = mkdtempSync(join(tmpdir(), 'holdfast-keyv-'))
      server = await start(servers, folder)
      connection = await connect(engine, server.url)
    })
    afterAll(async () => {
      await connection?.close()
      await server?.stop()
      rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
    })
    const store = () => keyvStore(connection.node, 'keyv')

    suite.default(vitest, load('keyv').Keyv, store)
    suite.keyvIteratorTests({ ...vitest, it: expectingRefusal }, load('keyv').Keyv, store)

    it.each(['one', undefined])('refuses a second Keyv 6 beside the namespace %s', (namespace) => {
      const shared = store().on('error', () => {})
      new Keyv({ store: shared, namespace })
      expect(() => new Keyv({ store: shared, namespace: 'two' })).toThrow('once for each')
      expect(shared.namespace).toBe(namespace)
    })

    it('serves Keyv 6', async () => {
      const [one, other] = ['one', undefined].map(
        (namespace) => new Keyv({ store: store(), namespace }),
      )
      await one.setMany([
        { key: 'a', value: 1 },
        { key: 'b', value: 2n },
        { key: 'c', value: 3, ttl: 50 },
      ])
      await other.set('a', 'other')
      await expect.poll(() => one.has('c'), { timeout: 30_000 }).toBe(false)
      expect(await one.deleteMany(['a', 'c'])).toEqual([true, false])
      expect(await other.get('a')).toBe('other')
      await other.clear()
      const entries = []
      for await (const entry of one.iterator()) entries.push(entry)
      expect(entries).toEqual([['b', 2n]])
    })
  })
}
