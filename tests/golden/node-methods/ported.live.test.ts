/** What 0.6 stored through `node.queue()`, `node.idempotency()` and `node.saga()` continues in a program that was ported. */
import { holdfast } from 'holdfast'
import { queue } from 'holdfast/messaging'
import { nodeRuntime } from 'holdfast/runtime/nodejs'
import { engineSuiteWith } from 'holdfast/testing/engines'
import { idempotency, saga } from 'holdfast/transactions'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { loadDump } from '../dumps.mjs'
import { openEngine } from '../program/engines.mjs'
import { newStore } from '../stores.mjs'

const options = { ttlMs: 1_000 }
const runsAgain = async () => 'the work ran again'

function cases(engine: string): void {
  let store: Awaited<ReturnType<typeof newStore>>
  let written: Awaited<ReturnType<typeof loadDump>>
  let drivers: object

  beforeAll(async () => {
    store = await newStore(engine)
    written = await loadDump('node-methods', store)
    const { url } = store.address
    const driverOf = async (name) => (await import(`../../../src/api/drivers/${name}.ts`))[name]
    drivers = url
      ? { otherwise: (await driverOf(engine))(url) }
      : (await openEngine(engine, store.address, {})).drivers
  })
  afterAll(() => store?.stop())

  /** Its clock starts a minute after the writer stopped. */
  function newNode() {
    const real = nodeRuntime()
    const offsetMs = written.writtenAtMs + 60_000 - Date.now()
    const runtime = { ...real, clock: { ...real.clock, wallMs: () => Date.now() + offsetMs } }
    const node = holdfast({ namespace: 'shop', runtime, observe: [], ...drivers })
    onTestFinished(() => node.stop())
    return node
  }

  test('a keyed message keeps its delay, its place and its attempts', async () => {
    const node = newNode()
    const orders = queue(node, 'orders')
    const got = new Map()
    orders.consume(
      (text, { attempt }) => void got.set(text, { attempt, atMs: node.runtime.clock.wallMs() }),
      { concurrency: 4, attemptsMax: 1 },
    )
    await node.start()
    await expect.poll(() => got.has('after soon')).toBe(true)
    expect([...got.keys()].sort()).toEqual(['after soon', 'now', 'soon'])
    expect(got.get('soon').attempt).toBe(1)
    expect(got.get('soon').atMs).toBeGreaterThanOrEqual(written.facts.soonDueMs)
    await expect.poll(() => orders.stats()).toMatchObject({ waiting: 2, delayed: 1, dead: 0 })
  })

  test('a program that would miss a response does not start, and one that finds all does', async () => {
    const partial = newNode()
    idempotency(partial, 'charge', options)
    await expect(partial.start()).rejects.toMatchObject({
      code: 'configuration',
      details: { names: ['POST /refunds', 'charge/tenants'] },
    })

    const node = newNode()
    const charges = idempotency(node, 'charge', options)
    const ofTenants = idempotency(node, 'charge/tenants', options)
    const refunds = idempotency(node, 'POST /refunds', options)
    await node.start()
    const replayed = (response) => ({ status: 'replayed', response })
    expect(await charges.run('answered', 'cents=5', runsAgain)).toEqual(replayed({ receipt: 7 }))
    expect(await ofTenants.run('4:acme/answered', 'cents=5', runsAgain)).toEqual(
      replayed({ receipt: 8 }),
    )
    expect(await refunds.run('a/b', 'Grüße 肥皂', runsAgain)).toEqual(replayed('refunded'))
    await expect(charges.run('answered', 'cents=6', runsAgain)).rejects.toMatchObject({
      code: 'id-reused',
    })
    const resume = async ({ id, attempt, saved }) => ({ id, attempt, saved })
    expect(await charges.run('open', 'cents=5', resume, { waitMs: 60_000 })).toEqual({
      status: 'executed',
      response: { id: written.facts.openKey, attempt: 2, saved: { step: 2 } },
    })
  })

  test('a saga continues, and its step keeps its idempotency key', async () => {
    const node = newNode()
    const place = saga(node, 'place', { version: 1 })
      .step('reserve', { run: () => 'reserved again', compensate: () => {} })
      .step('pay', { run: (_, { id }) => id, pivot: true })
    await node.start()
    expect(await place.wait('half-way')).toEqual({
      status: 'committed',
      results: { reserve: 'reserved on 0.6', pay: written.facts.payKey },
    })
  })
}

describe('sqlite', () => cases('sqlite'))
const engineSuite = engineSuiteWith(describe, { controlled: true })
for (const engine of ['redis', 'postgres', 'mariadb'] as const) {
  engineSuite(engine, 'data of the methods of a node', () => cases(engine))
}
