import { expect, it } from 'vitest'
import { gaplessSequence } from '../../../../../src/api/coordination.ts'
import { aggregate, projection } from '../../../../../src/api/data.ts'
import { sqlite } from '../../../../../src/api/drivers/sqlite.ts'
import { job } from '../../../../../src/api/jobs.ts'
import { outbox, queue } from '../../../../../src/api/messaging.ts'
import { StoreBusyError } from '../../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../../scenarios/user-database.sim.ts'
import { cases } from './cases.ts'
import { failsOn, shop } from './shop.ts'

function test(name, body) {
  const run = withNode(async ({ node, another }) => {
    const connection = userDatabase()
    const database = sqlite(connection)
    const nodes = []
    const sections = new Map()
    function newNode({ observe = [], ...options } = {}) {
      const snapshot = (section, read) => {
        sections.set(section, read)
        return () => {}
      }
      nodes.push(another({ ...options, database, observe: [...observe, { snapshot }] }))
      return nodes.at(-1)
    }
    const ask = async (text) => connection.prepare(text).all()
    const pause = (ms) => sleep(node.runtime.timers, ms)
    const status = () => sections.get('projections/lines')()
    await body(
      shop({
        database,
        connection,
        ask,
        pause,
        line: 'line',
        newNode,
        status,
        runtime: node.runtime,
      }),
    )
    await Promise.all(nodes.map((own) => own.stop()))
  })
  it(name, run)
}

for (const [name, body] of Object.entries(cases)) test(name, body)

test('CQ-3: a rebuild begins no job and sends no message, through tx or the connection', async (shop) => {
  const node = shop.newNode()
  const from = aggregate(node, 'order', { initial: 0, apply: (count) => count + 1 })
  const [receipts, mails, box] = [job(node, 'receipt'), queue(node, 'mail'), outbox(node, 'box')]
  const numbers = gaplessSequence(node, 'invoice')
  const seen = []
  for (const to of [receipts, mails]) to.consume((value) => void seen.push(value))
  const lines = projection(node, 'lines', {
    from,
    into: shop.database,
    tables: { line: (name) => `CREATE TABLE ${name} (n INT)` },
    apply(tx, event) {
      receipts.beginIn(tx, `job ${event}`)
      box.send(shop.connection, mails, `mail ${event}`)
      if (event === 'numbered') numbers.next(tx)
    },
  })
  await node.start()
  await lines.wait((await from.run('ann', () => ['a'])).position)
  await lines.rebuild()
  await lines.wait((await from.run('ann', () => ['numbered'])).position)
  await expect(lines.rebuild()).rejects.toThrow('next() of the gapless sequence')
  await shop.pause(3_000)
  expect(seen.sort()).toEqual(['job a', 'job numbered', 'mail a', 'mail numbered'])
})

test('CQ-3: an old process leaves a blocked new version alone, and the stall is reported', async (shop) => {
  const old = await shop.start()
  await old.show('ann')
  const next = await shop.start({ version: 2, before: failsOn('ann 2') })
  await shop.until(() => shop.hasVersion(2))
  await next.place('ann', next.orders, { id: 'second' })
  await shop.pause(45_000)
  expect(shop.named('projectionRebuilt')).toMatchObject([{ version: 2 }])
  expect(shop.named('projectionStalled')[0]).toMatchObject({ key: 'ann', id: 'second' })
  const status = await shop.status()
  expect(status).toMatchObject({
    version: 2,
    sources: [{ aggregate: 'order', position: 1, head: 2 }],
    blocked: {
      key: 'ann',
      revision: 2,
      error: expect.stringContaining('poison'),
      isRebuild: false,
    },
  })
  expect(status.lagMs).toBeGreaterThanOrEqual(45_000)
})

test('CQ-3: a rollback replaces a table that the new version has left behind', async (shop) => {
  const create = (name) => `CREATE TABLE ${name} ${shop.columns}`
  const old = await shop.start({ tables: { line: create, extra: create } })
  await old.show('ann')
  await shop.ask(`INSERT INTO extra (label) VALUES ('stale')`)
  const next = await shop.start({ version: 2 })
  await shop.until(() => shop.hasVersion(2))
  await next.node.stop()
  await shop.until(() => shop.hasVersion(1))
  expect(await shop.ask('SELECT * FROM extra')).toEqual([])
})

test('CQ-3: without tables, a new version continues from the checkpoint', async (shop) => {
  const seen = []
  const options = { tables: {}, apply: (_tx, label) => void seen.push(label) }
  const old = await shop.start(options)
  await old.show('ann')
  await old.lines.park('bob')
  await old.place('bob')
  await old.show('ann')
  await old.node.stop()
  const next = await shop.start({ ...options, version: 2, sources: ['order', 'payment'] })
  await next.show('ann', next.payments)
  await next.lines.resume('bob', { aggregate: 'order' })
  expect(seen).toEqual(['ann 1', 'ann 2', 'paid ann 1', 'bob 1'])
})

test('CQ-3: a change of from needs a new version or a rebuild', async (shop) => {
  const old = await shop.start()
  await old.show('ann')
  await old.node.stop()
  const next = await shop.start({ sources: ['order', 'payment'] })
  await shop.until(() => shop.named('projectionFailed').length > 0)
  expect(shop.named('projectionFailed')[0].error).toContain('expected a higher version')
  await next.lines.rebuild()
  await next.show('ann', next.payments)
  await shop.expectExact()
})

test('CQ-4: onFailure parks a key, and retries it until it succeeds', async (shop) => {
  let before = failsOn('ann 1')
  const own = await shop.start({ onFailure: 'park', before: (label) => before(label) })
  await own.place('ann')
  const last = await own.place('ann')
  await own.show('bob')
  await shop.pause(5_000)
  expect((await shop.status()).parked).toMatchObject([
    { key: 'ann', waiting: 2, isAutomatic: true, error: expect.stringContaining('poison') },
  ])
  const version = async () => (await shop.ask('SELECT version FROM holdfast_projection'))[0].version
  expect(await version(), 'which marks the waiting events').toBe(-1)
  before = failsOn()
  await own.lines.wait(last)
  expect([await shop.sent(), await version()]).toEqual([['bob 1', 'ann 1', 'ann 2'], 1])
})

test('CQ-4: a key that is resumed during a rebuild is complete at the swap', async (shop) => {
  const old = await shop.start()
  await old.lines.park('ann')
  await old.place('ann')
  await old.show('bob')
  let before = failsOn('bob 1')
  const next = await shop.start({ version: 2, before: (label) => before(label) })
  await shop.until(() => shop.named('projectionBlocked').length > 0)
  expect((await shop.status()).rebuild).toEqual({ version: 2, done: 1, total: 2, percent: 50 })
  await expect(next.lines.resume('ann')).rejects.toThrow('in a process of version 1')
  await old.lines.resume('ann')
  before = failsOn()
  await shop.until(() => shop.hasVersion(2))
  await shop.expectExact()
})

test('CQ-2: a projection without erase and tables refuses an erasure, or waits at it', async (shop) => {
  const first = await shop.start()
  await first.show('ann')
  await first.node.stop()
  const apply = () => {}
  const { orders, lines, node } = await shop.start({
    version: 2,
    tables: {},
    erase: undefined,
    apply,
  })
  await expect(orders.erase('ann')).rejects.toThrow('the option erase')
  const { position } = await shop.define().orders.erase('ann')
  await expect(lines.wait(position)).rejects.toThrow('the option erase')
  await shop.until(() => shop.named('projectionBlocked').length > 0)
  await node.stop()
  const erased = []
  const erase = (_tx, key) => void erased.push(key)
  await (await shop.start({ version: 2, tables: {}, erase, apply })).lines.wait(position)
  expect(erased).toEqual(['ann'])
})

test('CQ-2: a version without erase is rebuilt again after an erasure during its rebuild', async (shop) => {
  const old = await shop.start()
  for (const key of ['ann', 'bob']) await old.show(key)
  let before = failsOn('bob 1')
  const next = await shop.start({ version: 2, erase: undefined, before: (label) => before(label) })
  await shop.until(() => shop.named('projectionBlocked').length > 0)
  const { position } = await old.orders.erase('ann')
  await old.show('bob')
  before = failsOn()
  await next.lines.wait(position, { timeoutMs: 120_000 })
  expect(await shop.labels()).toEqual(['bob 1', 'bob 2'])
})

test('CQ-3: a checkpoint of 0.5 is matched with its aggregate', async (shop) => {
  const old = await shop.start()
  await old.place('ann', old.payments)
  await old.show('ann')
  await old.node.stop()
  await shop.ask('DELETE FROM holdfast_projection_source')
  const next = shop.define({ version: 2, sources: ['payment', 'order'] })
  const position = await next.place('ann')
  await next.node.start()
  await next.lines.wait(position)
  expect(await shop.labels()).toEqual(shop.placed.toSorted())
  expect(await shop.sent()).toEqual(['ann 1', 'ann 2'])
})

/** Options for a process by whose clock each event takes ten seconds. `batchSizes` counts the events of each transaction. */
function slowShop(shop, onEvent, batchSizes = [0]) {
  const { clock } = shop.runtime
  let spentMs = 0
  const monotonicMs = () => clock.monotonicMs() + spentMs
  function transaction(...args) {
    batchSizes.push(0)
    return shop.database.transaction(...args)
  }
  return {
    runtime: { ...shop.runtime, clock: { ...clock, monotonicMs } },
    ttlMs: 3_600_000,
    into: { ...shop.database, transaction },
    before(label) {
      onEvent(label)
      spentMs += 10_000
      batchSizes[batchSizes.length - 1] += 1
    },
  }
}

/** Leaves a rebuild in version 2 that has applied `ann 1` but not `bob 1`. */
async function interruptRebuild(shop) {
  const old = await shop.start()
  for (const key of ['ann', 'bob']) await old.show(key)
  const stop = new AbortController()
  const slow = slowShop(shop, () => stop.abort())
  const { lines } = shop.define({ version: 2, ...slow })
  await expect(lines.rebuild({ signal: stop.signal })).rejects.toThrow()
  await shop.pause(100)
  expect(await shop.ask('SELECT label FROM line_rebuild2')).toEqual([{ label: 'ann 1' }])
  return old
}

/** @returns the labels that a new process of version 2 applies until its swap. */
async function finishRebuild(shop, options = {}) {
  const seen = []
  await shop.start({ version: 2, before: (label) => seen.push(label), ...options })
  await shop.until(() => shop.hasVersion(2))
  await shop.expectExact()
  return seen
}

test('CQ-3: a rebuild that a restart has interrupted resumes', async (shop) => {
  await interruptRebuild(shop)
  await shop.pause(45_000)
  expect(await finishRebuild(shop)).toEqual(['bob 1'])
})

test('CQ-3: a rebuild begins anew if the text of tables differs', async (shop) => {
  await interruptRebuild(shop)
  const tables = { line: (name) => `CREATE TABLE ${name} ${shop.columns} WITHOUT ROWID` }
  expect(await finishRebuild(shop, { tables })).toEqual(['ann 1', 'bob 1'])
})

test('CQ-3: a rebuild is abandoned a minute after its version has gone', async (shop) => {
  await interruptRebuild(shop)
  await shop.pause(75_000)
  expect(await shop.rebuildTables()).toEqual([])
  expect(await finishRebuild(shop)).toEqual(['ann 1', 'bob 1'])
})

test('CQ-3: processes do not take turns at beginning a blocked rebuild anew', async (shop) => {
  const old = await shop.start()
  for (const key of ['ann', 'bob']) await old.show(key)
  for (const _ of [1, 2]) await shop.start({ version: 2, before: failsOn('bob 1') })
  await shop.pause(200_000)
  expect(await shop.rebuildTables()).toEqual(['line_rebuild2'])
})

test('CQ-3: a rebuild that has got past its failure resumes in another process', async (shop) => {
  const old = await shop.start()
  for (const key of ['ann', 'bob', 'cy', 'di']) await old.show(key)
  let fails = failsOn('ann 1')
  const slow = slowShop(shop, (label) => {
    fails(label)
    if (label === 'cy 1') void first.node.stop()
  })
  const first = await shop.start({ version: 2, ...slow })
  await shop.until(() => shop.named('projectionBlocked').length > 0)
  fails = failsOn()
  await shop.pause(5_000)
  expect(await finishRebuild(shop)).not.toContain('ann 1')
})

test('CQ-3: a rebuild() that waits for its swap is not abandoned', async (shop) => {
  const old = await shop.start()
  await old.show('ann')
  let isLocked = true
  const busy = () => {
    if (isLocked) throw new StoreBusyError('locked')
  }
  const rebuild = shop.define({ version: 2, before: busy }).lines.rebuild()
  await shop.pause(200_000)
  isLocked = false
  await rebuild
  expect(shop.named('projectionRebuildAbandoned')).toEqual([])
})

test('CQ-2: slow events are committed in short batches: live, in a rebuild and in resume', async (shop) => {
  const batchSizes = [0]
  const slow = slowShop(shop, (label) => fails(label), batchSizes)
  let fails = failsOn('bob 2')
  const own = shop.define(slow)
  await own.lines.park('cy')
  for (const key of ['ann', 'cy', 'bob', 'cy', 'bob', 'cy', 'ann', 'ann']) await own.place(key)
  await own.node.start()
  await shop.until(() => shop.named('projectionBlocked').length > 0)
  expect(await shop.labels()).toEqual(['ann 1', 'bob 1'])
  fails = failsOn()
  await own.show('ann')
  await own.lines.rebuild()
  expect(await own.lines.parked()).toMatchObject([{ key: 'cy', revision: 1, waiting: 3 }])
  await own.lines.resume('cy')
  await shop.expectExact()
  expect(Math.max(...batchSizes)).toBe(1)
})

const secondForm = { version: 2, upgrade: [(label) => label] }

test('CQ-5: an old process gives way at an event of a newer version, and parks nothing', async (shop) => {
  const old = await shop.start({ onFailure: 'park' })
  await old.show('ann')
  const next = await shop.start({ onFailure: 'park', form: secondForm })
  await next.show('bob')
  expect(shop.named('projectionKeyParked')).toEqual([])
})

test('CQ-5: an old process gives way at a newer event of a parked key', async (shop) => {
  let before = failsOn('ann 1')
  const old = await shop.start({ onFailure: 'park', before: (label) => before(label) })
  await old.place('ann')
  await old.show('bob')
  const next = await shop.start({ onFailure: 'park', form: secondForm })
  const position = await next.place('ann')
  await old.show('bob')
  before = failsOn()
  await next.lines.wait(position)
  await shop.expectExact()
})
