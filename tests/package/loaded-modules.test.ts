/**
 * Startup cost: how many modules of the package a program loads before it has asked for anything.
 */
import { execFileSync } from 'node:child_process'
import { expect, it } from 'vitest'
import { singleModule } from './toolchains.ts'

const asModule = (code: string): string => `data:text/javascript,${encodeURIComponent(code)}`

/** A loader hook that writes the address of each module of ours. */
const hook = asModule(`
  import { writeSync } from 'node:fs'
  export async function load(url, context, next) {
    if (url.includes('/dist/')) writeSync(1, url + '\\n')
    return next(url, context)
  }`)
const registered = asModule(`
  import { register } from 'node:module'
  register(${JSON.stringify(hook)})`)

function loadedBy(code: string): string[] {
  // The single modules. `package.live.test.ts` counts the chunks that Node loads.
  const direct = code.replace(/(?<=')holdfast[\w/]*(?=')/g, singleModule)
  const program = ['--import', registered, '--input-type=module', '-e', direct]
  return execFileSync(process.execPath, program, { encoding: 'utf8' }).trim().split('\n')
}

it("import 'holdfast' loads fewer than 73 modules", () => {
  const loaded = loadedBy("import 'holdfast'")
  expect(loaded).toContainEqual(expect.stringMatching(/\/dist\/index\.js$/))
  expect(loaded.length).toBeLessThan(73)
  // What only some programs need is loaded when they first use it.
  expect(loaded.filter((url) => /sqlite|network/.test(url))).toEqual([])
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

it.each([
  ['holdfast', 3],
  ['holdfast/coordination', 2],
  ['holdfast/messaging', 3],
  ['holdfast/services', 0],
  ['holdfast/resilience', 6],
  ['holdfast/transactions', 9],
  ['holdfast/drivers/cluster', 3],
  ['holdfast/testing', 6],
])("import '%s' loads at most %i modules of the API of 0.1", (path, peak) => {
  const loaded = loadedBy(`import '${path}'`).filter((url) =>
    /\/dist\/(legacy\/|compat\/(?!workflows))/.test(url),
  )
  expect(loaded.length, loaded.join('\n')).toBeLessThanOrEqual(peak)
})

it('a running program loads none of the code behind the API of 0.1', () => {
  const loaded = loadedBy(`
    import { holdfast } from 'holdfast'
    import { lock } from 'holdfast/coordination'
    import { sqlite } from 'holdfast/drivers/sqlite'
    import { queue } from 'holdfast/messaging'
    import { mkdtempSync, rmSync } from 'node:fs'
    import { tmpdir } from 'node:os'
    const folder = mkdtempSync(tmpdir() + '/holdfast-modules-')
    const node = await holdfast({ namespace: 'new', otherwise: sqlite(folder + '/new.db') })
    await node.start()
    await queue(node, 'orders').send(1)
    await lock(node, 'invoice', { ttlMs: 10_000 }).run('42', () => {})
    await node.stop()
    rmSync(folder, { recursive: true })`)
  expect(loaded).toContainEqual(expect.stringMatching(/sqlite\/queues/))
  const heavy = /dist\/(legacy\/|compat\/(stores|services|node\/methods|restored\/coordination))/
  expect(loaded.filter((url) => heavy.test(url))).toEqual([])
})
