/**
 * What needs the real event loop: async context, and handlers that compute.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause, setImmediate } from 'node:timers/promises'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { election, lock } from '../../src/api/coordination.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { client, procedure, serve, service, streamOf } from '../../src/api/services.ts'
import { type HoldfastNode, holdfast } from '../../src/index.ts'

const user = new AsyncLocalStorage<string>()
const numbers = Array.from({ length: 8 }, (_, index) => index)
let folder: string
let node: HoldfastNode

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'holdfast-liveness-'))
  node = holdfast({ namespace: 'test', otherwise: sqlite(join(folder, 'test.db')), observe: [] })
})
afterEach(async () => {
  await node.stop({ drainMs: 0 })
  rmSync(folder, { recursive: true })
})

async function served(definition, handler, options = {}) {
  const own = service('own', { procedures: { call: procedure(definition) } })
  serve(node, own, { call: handler }, { ttlMs: 60_000, ...options })
  await node.start()
  return client(node, own, { timeoutMs: 30_000 }).call
}

/** Records the context that it finds, and enters one of its own. */
function entering(found: unknown[]) {
  return async () => {
    found.push(user.getStore())
    user.enterWith('ada')
    await pause(1)
  }
}

it.each([1, 256])(
  'no handler inherits the context of another, at concurrency %i',
  async (concurrency) => {
    const found: unknown[] = []
    const call = await served({}, entering(found), { concurrency })
    await Promise.all(numbers.map(() => call()))
    await call()
    expect(new Set(found)).toEqual(new Set([undefined]))
  },
)

it('a service and a leader that a request has started do not keep its context', async () => {
  const found: unknown[] = []
  const call = await user.run('ada', () => {
    election(node, 'own', { ttlMs: 60_000 }).lead(entering(found))
    return served({}, entering(found))
  })
  await expect.poll(() => found.length).toBeGreaterThan(0)
  await call()
  expect(new Set(found)).toEqual(new Set([undefined]))
})

it('an input stream runs in the context of its own call', async () => {
  const call = await served({ input: streamOf() }, async (items) => {
    for await (const item of items) return item
  })
  async function* callerOf() {
    yield user.getStore()
  }
  const names = ['ada', 'bob']
  expect(await Promise.all(names.map((name) => user.run(name, () => call(callerOf()))))).toEqual(
    names,
  )
})

it('no lock holder and no term of a leader inherits the context of the one before', async () => {
  const found: unknown[] = []
  const work = entering(found)
  await Promise.all(numbers.map(() => lock(node, 'own', { ttlMs: 60_000 }).run('1', work)))
  election(node, 'own', { ttlMs: 60_000 }).lead(work)
  await node.start()
  await expect.poll(() => found.length).toBeGreaterThan(numbers.length + 1)
  expect(new Set(found)).toEqual(new Set([undefined]))
})

/** Computes for longer than a time slice, and records whether the event loop has run timers since the last call. */
function computing() {
  const starved: boolean[] = []
  let isTimerDue = false
  function compute(): number {
    starved.push(isTimerDue)
    isTimerDue = true
    setTimeout(() => {
      isTimerDue = false
    })
    for (const endMs = performance.now() + 25; performance.now() < endMs;);
    return 1
  }
  return { compute, calls: () => starved.length, starved: () => starved.filter(Boolean).length }
}

it('timers run between handlers that compute', async () => {
  const { compute, starved } = computing()
  const call = await served({}, compute)
  await Promise.all(numbers.map(() => call()))
  expect(starved()).toBe(0)
})

it('timers run between the items of a stream whose two ends compute', async () => {
  const [writer, reader] = [computing(), computing()]
  const call = await served({ output: streamOf() }, async function* () {
    for (const _ of numbers) yield writer.compute()
  })
  const items = await call()
  await expect.poll(() => writer.calls()).toBe(numbers.length)
  // From a timer, the first item would run in the same iteration of the event loop as the second.
  await setImmediate()
  for await (const _ of items) reader.compute()
  expect([writer.starved(), reader.starved()]).toEqual([0, 0])
})
