/**
 * Startup cost: which modules of the package a program loads before it has asked for anything.
 */
import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { singleModule } from './toolchains.ts'

const asModule = (code: string): string => `data:text/javascript,${encodeURIComponent(code)}`

/** A loader hook that writes the address of each module of ours. */
const registered = asModule(`
  import { writeSync } from 'node:fs'
  import { registerHooks } from 'node:module'
  registerHooks({
    load(url, context, next) {
      if (url.includes('/dist/')) writeSync(1, url + '\\n')
      return next(url, context)
    },
  })`)

function loadedBy(code: string): string[] {
  // The single modules. `package.live.test.ts` checks the chunks that Node loads.
  const direct = code.replace(/(?<=')holdfast[\w/]*(?=')/g, singleModule)
  const program = ['--import', registered, '--input-type=module', '-e', direct]
  return execFileSync(process.execPath, program, { encoding: 'utf8' }).trim().split('\n')
}

it("import 'holdfast' loads neither SQLite nor the network", () => {
  const loaded = loadedBy("import 'holdfast'")
  expect(loaded).toContainEqual(expect.stringMatching(/\/dist\/index\.js$/))
  // What only some programs need is loaded when they first use it.
  expect(loaded.filter((url) => /sqlite|network/.test(url))).toEqual([])
  expect(loaded.filter((url) => /features\/rules\/(?!dynamic-rules)|resilience/.test(url))).toEqual(
    [],
  )
})

it('importing the SQLite driver loads its tables, but not its stores', () => {
  const loaded = loadedBy("import 'holdfast/drivers/sqlite'")
  expect(loaded).toContainEqual(expect.stringMatching(/sqlite\/migrations\/002-queues\.sql/))
  const stores = /sqlite\/(cache|jobs|leases|logs|queues|rates|records|registry|search)\/\1\.js$/
  expect(loaded.filter((url) => stores.test(url))).toEqual([])
})

it('a node that is never started loads the outbox as soon as it defines a job that may need it', () => {
  const loaded = loadedBy(`
    import { holdfast } from 'holdfast'
    import { sqlite } from 'holdfast/drivers/sqlite'
    import { job } from 'holdfast/jobs'
    job(holdfast({ namespace: 'web', jobs: sqlite('jobs.db'), database: sqlite('app.db') }), 'mail')`)
  expect(loaded).toContainEqual(expect.stringMatching(/messaging\/outbox\/outbox\.js$/))
})
