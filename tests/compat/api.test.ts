/**
 * The API of 0.1 keeps its behaviour, and shares its data with the current features.
 */
import { refuse as currentRefuse, holdfast, isHoldfastError } from 'holdfast'
import { listLocks, lock, withLock } from 'holdfast/coordination'
import { sqlite } from 'holdfast/drivers/sqlite'
import { queue, RejectMessageError } from 'holdfast/messaging'
import { sleep } from 'holdfast/runtime'
import { client, procedure, serve, service } from 'holdfast/services'
import { brokerEngine, etcdEngine, inVirtualTime } from 'holdfast/testing'
import { refuse, saga } from 'holdfast/transactions'
import { describe, expect, it, vi } from 'vitest'
import { storesOf01 } from '../../src/compat/paths/compat/index.ts'
import { embeddedFile } from '../../src/compat/paths/drivers/embedded/index.ts'
import { KeyReusedError, UnavailableError } from '../../src/compat/paths/errors/index.ts'
import { seal } from '../../src/compat/paths/hosts/seal/index.ts'
import { decisions } from '../../src/compat/paths/kernels/index.ts'
import { RpcApplicationError } from '../../src/compat/paths/services/rpc/index.ts'

const ttlMs = 10_000
const failureOf = (promise) =>
  promise.then(
    () => expect.unreachable(),
    (error) => error,
  )

/** Options that only 0.1 had, and options that are valid in both releases. */
const openings = {
  'a path': () => ({ path: '/shop.db' }),
  'a driver of 0.1': () => {
    const file = embeddedFile({ path: '/shop.db' })
    return { leases: file, registry: file, records: file, work: file }
  },
  'a namespace only': () => ({}),
  'a current driver': () => ({ otherwise: sqlite('/shop.db') }),
}

const onNode = (optionsOf, body) => () =>
  inVirtualTime(async (world, runtime) => {
    const node = await holdfast({ namespace: 'shop', runtime, ...optionsOf(world) })
    await body(node, (ms) => sleep(runtime.timers, ms))
    await node.close()
  })

describe.each(Object.entries(openings))('a node opened with %s', (_name, optionsOf) => {
  const test = (name, body) => it(name, onNode(optionsOf, body))

  test('shares its locks with lock(node)', async (node) => {
    const invoices = lock(node, 'invoice', { ttlMs })
    const held = await withLock(
      node.runtime,
      node.stores.leases,
      'invoice/42',
      { ttlMs },
      async (own) => {
        expect(await invoices.tryAcquire('42')).toBeUndefined()
        expect(await listLocks(node.stores.leases)).toMatchObject([{ name: 'invoice/42' }])
        return own
      },
    )
    const current = await invoices.acquire('42')
    expect(current.token).toBeGreaterThan(held.token)
    expect(await node.tryLock('invoice/42', { ttlMs })).toBeUndefined()
    const waiting = node.lock('invoice/42', { ttlMs })
    await current.release()
    expect((await waiting).token).toBeGreaterThan(current.token)
  })

  test('delivers by priority before start(), and reports duplicates', async (node, pass) => {
    const orders = node.queue('orders')
    for (const priority of [9, 5, 0, 6, 4])
      await orders.send(priority, { id: `${priority}`, priority })
    expect(await orders.send(9, { id: '9' })).toEqual({ id: '9', status: 'duplicate' })
    await queue(node, 'orders').send('current')
    const got = []
    await orders.consume((payload) => void got.push(payload), { concurrency: 1 })
    await pass(1_000)
    expect(got).toEqual([0, 4, 5, 'current', 6, 9])
  })

  test('shares its sagas with saga(node), with the first step without compensation as the pivot', async (node) => {
    const undone = []
    const place = node
      .saga('place', { version: 1 })
      .step('reserve', {
        run: (_, { key, epoch, id, step }) => [key, typeof epoch, id, step],
        compensate: (_, { key, originalKey }) => void undone.push(key, originalKey),
      })
      .step('pay', { run: (cents) => (cents > 100 ? refuse('too dear') : 'paid') })
    await node.start()
    const results = { reserve: ['place/1/reserve', 'bigint', '1', 'reserve'], pay: 'paid' }
    expect(await place.run(5, { id: '1' })).toEqual({ status: 'completed', results })
    const cause = { kind: 'refused', step: 'pay', reason: 'too dear' }
    expect(await place.run(500, { id: '2' })).toEqual({ status: 'compensated', cause })
    expect(undone).toEqual(['place/2/reserve/undo', 'place/2/reserve'])
    expect(await failureOf(place.run(6, { id: '1' }))).toMatchObject({ code: 'key-reused' })
    expect(await node.inspectSaga('place', '1')).toMatchObject({
      cursor: 'place/1',
      steps: [{ failures: 0, doubt: false }, { status: 'done' }],
    })
    const current = saga(node, 'place', { version: 2 }).step('other', { run: () => {} })
    expect(await current.wait('1')).toEqual({ status: 'committed', results })
  })

  test('serves and calls current clients and servers', async (node) => {
    const prices = service('prices', { version: 2, procedures: { of: procedure() } })
    const stock = service('stock', { version: 3, procedures: { of: procedure() } })
    node.serve(prices, { of: (sku) => sku.length })
    serve(node, stock, { of: () => 7 })
    const former = node.client(stock, { timeoutMs: 5_000 })
    await node.start()
    expect(node.address).toMatch(/:\d+$/)
    expect(await client(node, prices, { timeoutMs: 5_000 }).of('soap')).toBe(4)
    expect(await former.of('soap')).toBe(7)
  })
})

describe('behaviour of 0.1', () => {
  const test = (name, body) => it(name, onNode(openings['a path'], body))

  test('a queue has an exact limit, and sendAll stores all or none', async (node) => {
    const orders = node.queue('orders', { lengthMax: 3 })
    await Promise.all([orders.send(1), orders.send(2)])
    const error = await failureOf(orders.sendAll([{ payload: 3 }, { payload: 4 }]))
    expect(error).toMatchObject({ code: 'limit-exceeded', outcome: 'not-applied' })
    expect(await orders.stats()).toMatchObject({ ready: 2, readyByKind: { 'orders@1': 2 } })
  })

  test('a full queue can drop its oldest message', async (node, pass) => {
    const orders = node.queue('orders', { lengthMax: 2, overflow: 'drop-oldest' })
    for (const payload of [1, 2, 3]) await orders.send(payload)
    const got = []
    await orders.consume((payload) => void got.push(payload), { concurrency: 1 })
    await pass(1_000)
    expect([got, (await orders.stats()).droppedTotal]).toEqual([[2, 3], 1])
  })

  test('a delayed message with a key holds back its followers', async (node, pass) => {
    const orders = node.queue('orders')
    const got = []
    await orders.consume((payload, { attempt }) => void got.push([payload, attempt]), {
      concurrency: 4,
    })
    await orders.send('first', { key: 'k', delayMs: 5_000 })
    await orders.send('second', { key: 'k' })
    await pass(4_900)
    expect(got).toEqual([])
    await pass(1_000)
    expect(got).toEqual([
      ['first', 1],
      ['second', 1],
    ])
  })

  test('a delayed message with a key arrives after a clock was a day behind', async (node, pass) => {
    const { clock } = node.runtime
    const orders = node.queue('orders')
    const got = []
    await orders.send('first', { key: 'k', delayMs: 5_000 })
    const behindMs = clock.wallMs() - 86_400_000
    const wallMs = vi.spyOn(clock, 'wallMs').mockReturnValue(behindMs)
    await orders.consume((payload) => void got.push(payload), { concurrency: 1 })
    await pass(1_000)
    wallMs.mockRestore()
    expect(got).toEqual([])
    await pass(15_000)
    expect(got).toEqual(['first'])
  })

  test('a rejected message is a dead letter with its headers', async (node, pass) => {
    const orders = node.queue('orders')
    const message = { headers: { 'x-request-id': '7' }, priority: 2 }
    for (const id of ['a', 'b']) await orders.send(1, { id, ...message })
    const consumer = await orders.consume(() => Promise.reject(new RejectMessageError('no')), {
      concurrency: 1,
    })
    await pass(1_000)
    await consumer.stop()
    const letters = await orders.deadLetters({ after: 'a' })
    expect(letters).toMatchObject([{ message: { id: 'b', ...message }, attempts: 1 }])
    expect(await orders.redrive(['a'])).toBe(1)
  })

  test('idempotency stores invalid errors, and frees the key after others', async (node) => {
    const keys = node.idempotency({ responseLengthMax: 100_000 })
    const run = (key, work, fingerprint = 'x') =>
      keys.run(key, { operation: 'charge', fingerprint }, work)
    const away = new UnavailableError('away')
    expect(await failureOf(run('a', () => Promise.reject(away)))).toBe(away)
    const large = 'x'.repeat(90_000)
    expect(await run('a', async () => large)).toEqual({ status: 'executed', response: large })
    expect(await run('a', async () => 1)).toEqual({ status: 'replayed', response: large })
    const reused = await failureOf(run('a', async () => 1, 'y'))
    expect([reused instanceof KeyReusedError, reused.code]).toEqual([true, 'key-reused'])
    const rejected = new RejectMessageError('no')
    expect(await failureOf(run('b', () => Promise.reject(rejected)))).toBe(rejected)
    expect(await failureOf(run('b', async () => 1))).toMatchObject({
      code: 'message-rejected',
      outcome: 'invalid',
    })
  })

  test('a saga turns back when its pivot fails with an error that says not-applied', async (node) => {
    const undone = []
    const place = node
      .saga('place', { version: 1 })
      .step('reserve', { run: () => {}, compensate: () => void undone.push('reserve') })
      .step('pay', { run: () => Promise.reject(new UnavailableError('away')) })
    await node.start()
    const cause = { kind: 'failed', step: 'pay', error: { outcome: 'not-applied' } }
    expect(await place.run(null)).toMatchObject({ status: 'compensated', cause })
    expect(undone).toEqual(['reserve'])
  })

  test('an RPC error keeps its code', async (node) => {
    const shop = service('shop', { version: 1, procedures: { buy: procedure() } })
    const errors = {
      business: new RpcApplicationError('sold-out', 'no soap', { details: { sku: 'soap' } }),
      inner: new UnavailableError('the database is away'),
      bug: new TypeError('secret'),
    }
    node.serve(shop, { buy: (name) => Promise.reject(errors[name]) })
    await node.start()
    const { buy } = node.client(shop, { timeoutMs: 5_000 })
    const business = await failureOf(buy('business'))
    expect(business).toBeInstanceOf(RpcApplicationError)
    expect([business.code, business.outcome, business.details]).toEqual([
      'sold-out',
      'invalid',
      { sku: 'soap' },
    ])
    expect(await failureOf(buy('inner'))).toMatchObject({ code: 'unavailable', outcome: 'unknown' })
    expect(await failureOf(buy('bug'))).toMatchObject({ code: 'internal', outcome: 'unknown' })
  })

  test('a caller gets the same RPC error after the handler was ported', async (node) => {
    const shop = service('shop', { version: 1, procedures: { buy: procedure() } })
    serve(node, shop, { buy: (details) => currentRefuse('no soap', details) })
    await node.start()
    const { buy } = node.client(shop, { timeoutMs: 5_000 })
    const error = await failureOf(buy({ code: 'sold-out', sku: 'soap' }))
    expect(error).toBeInstanceOf(RpcApplicationError)
    expect([error.code, error.outcome, error.details]).toEqual([
      'sold-out',
      'invalid',
      { sku: 'soap' },
    ])
    expect(await failureOf(buy({ code: 7 }))).toMatchObject({
      code: 'refused',
      details: { code: 7 },
    })
  })

  test('putAll writes all or none, and records show their due time', async (node, pass) => {
    const { records } = node.stores
    const write = (key, more = {}) => ({ space: 's', key, value: '1', expected: 'absent', ...more })
    await records.put(write('a', { dueInMs: 1_000 }))
    expect(await records.putAll([write('b'), write('a')])).toBeUndefined()
    expect(await records.get('s', 'b')).toBeUndefined()
    expect(await records.due('s', 10)).toEqual([])
    await pass(1_100)
    expect(await records.due('s', 10)).toMatchObject([{ key: 'a' }])
    expect(await records.putAll([write('b'), write('a', { expected: 'any' })])).toHaveLength(2)
    expect(await records.due('s', 10)).toEqual([])
    expect(await records.increment('s', 'a', 2n ** 60n)).toBe(2n ** 60n)
  })
})

it(
  'a node runs on drivers that implement the ports of 0.1',
  onNode(
    (world) => {
      const etcd = etcdEngine(world)
      return { leases: etcd, registry: etcd, records: etcd, work: brokerEngine(world) }
    },
    async (node, pass) => {
      await pass(5_000)
      const prices = service('prices', { version: 1, procedures: { of: procedure() } })
      node.serve(prices, { of: () => 4 })
      const of = node.client(prices, { timeoutMs: 5_000 }).of
      const place = node.saga('place', { version: 1 }).step('price', { run: () => of('soap') })
      await node.start()
      const ended = []
      await node
        .queue('orders')
        .consume(async (id) => void ended.push(await place.run(null, { id })), { concurrency: 1 })
      await node.withLock('a', { ttlMs }, () => node.queue('orders').send('1'))
      await pass(10_000)
      expect(ended).toEqual([{ status: 'completed', results: { price: 4 } }])
      // A current feature must not fall back to another store.
      const error = await failureOf(lock(node, 'a', { ttlMs }).acquire('b'))
      expect(isHoldfastError(error) && error.code).toBe('capability-missing')
    },
  ),
)

it('holdfast({ namespace }) has then(), and resolves to the same node', () =>
  inVirtualTime(async (_world, runtime) => {
    const node = holdfast({ namespace: 'shop', runtime })
    expect(await node.then((opened) => [opened === node, 'then' in opened])).toEqual([true, false])
  }))

it('the stores of a current driver answer as in 0.1 through storesOf01', () =>
  inVirtualTime(async (world, runtime) => {
    const stores = world.embedded().connect(runtime)
    await sleep(runtime.timers, 1_000)
    const request = (attemptId) => ({ name: 'a', ttlMs, attemptId })
    const granted = await stores.leases.acquire(request('1'))
    const refused = await stores.leases.acquire(request('2'))
    expect(granted.token).toBe(granted.lease.token)
    expect(() => refused.token).toThrow(/was refused/)
    expect(await storesOf01(runtime, stores).leases.acquire(request('3'))).toBeUndefined()
    const instances = decisions(runtime, stores.records, { space: 's' })
    await instances.open('a', 'state', { claim: { owner: 'one', holdMs: 1_000 } })
    const claim = { owner: 'two', holdMs: 1_000 }
    expect(await instances.claim('a', claim)).toMatchObject({ status: 'held' })
    await sleep(runtime.timers, 1_500)
    expect(await instances.claim('a', claim)).toMatchObject({ status: 'claimed' })
    await stores.close()
  }))

it('a sealed stream carries bytes between holders of one secret only', () =>
  inVirtualTime(async (_world, runtime) => {
    const sealOf = (byte) =>
      seal(runtime, { secrets: [new Uint8Array(32).fill(byte)], clusterId: 'shop' })
    const got = []
    const { address } = await runtime.network.listen('127.0.0.1:0', async (raw) => {
      const stream = await sealOf(1)
        .accept(raw)
        .catch(() => undefined)
      stream?.receive({ data: (bytes) => got.push(...bytes), end() {}, close() {} })
    })
    const connect = async (byte) =>
      sealOf(byte).connect(await runtime.network.connect(address, { timeoutMs: 1_000 }))
    const stream = await connect(1)
    stream.write(Uint8Array.of(1, 2, 3))
    await sleep(runtime.timers, 100)
    expect(got).toEqual([1, 2, 3])
    expect(await failureOf(connect(2))).toMatchObject({ name: 'SealError' })
  }))
