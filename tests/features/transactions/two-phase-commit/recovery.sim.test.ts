/** A coordinator is lost in the middle of a transaction, and its successor has another log or other definitions. */
import { expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { findTransactions, remoteBranch, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { SyncSqlite } from '../../../../src/core/runtime/sqlite/sqlite.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { BankModel } from '../../../scenarios/commit/bank-model.sim.ts'
import {
  type Bank,
  banksOf,
  faultInBooks,
  type Protocol,
  transfers,
} from '../../../scenarios/commit/transfers.sim.ts'
import { fakeServices } from '../coordinator/fake-services.ts'

type Context = Parameters<Parameters<typeof withNode>[0]>[0]
const id = 'order 1'

/** The databases stop at the fail point `at`, and the log is as it was at `copiedAt`. */
async function interrupted(
  { node, another, world }: Context,
  protocol: Protocol,
  at: string,
  copiedAt = at,
) {
  const pass = (ms: number) => sleep(node.runtime.timers, ms)
  const banks = banksOf(world)
  const records = await node.port('records')
  const key = `commit/${protocol}/${id}`
  const first = another()
  let value = ''
  let isDead = false
  await transfers(first, protocol, banks, async (label) => {
    if (label === copiedAt) value ||= (await records.get('decision', key))?.value ?? ''
    if (label === at) await pass(600)
    if (isDead) throw new Error('dead')
  }).begin({ id }, { id })
  await pass(500)
  isDead = true
  await first.stop({ drainMs: 0 })
  await pass(1_000)
  const expected = (await records.get('decision', key))?.version ?? 0n
  await records.put({ space: 'decision', key, expected, value, dueInMs: 0, expiresInMs: 1e9 })
  const prepared = () => banks[0].model.prepared.size + banks[1].model.prepared.size
  expect(prepared()).toBeGreaterThan(0)
  return { banks, pass, prepared, view: async () => (await findTransactions(node, id))[0] }
}

const stepOn = ({ model }: Bank) => ({ database: model.database(async () => {}), run() {} })
const release = (node: HoldfastNode, name: string, version = 2) =>
  twoPhaseCommit(node, name, { version, ttlMs: 1_000 })

it(
  'another log reports a prepared branch, and leaves it to its own',
  withNode(async (context) => {
    const { banks, pass, prepared } = await interrupted(
      context,
      'two-phase',
      'before target finish',
    )
    const reports: unknown[] = []
    const event = (name: string, fields: unknown) =>
      name === 'branchOrphaned' && reports.push(fields)
    const stranger = context.another({ records: sqlite('/other.db'), observe: [{ event }] })
    transfers(stranger, 'two-phase', banks)
    await stranger.start()
    await pass(6_000)
    expect(prepared()).toBe(1)
    expect(reports).toMatchObject([
      { branch: expect.stringMatching(/:order$/), ageMs: expect.any(Number) },
    ])
    await transfers(context.node, 'two-phase', banks).run({ id }, { id })
    expect(faultInBooks(banks, id, 'committed')).toBeUndefined()
    await stranger.stop()
  }),
)

it.each(['two-phase', 'last-resource', 'three-phase'] as const)(
  '%s: a copy of the log from before the decision follows the branch that has committed',
  (protocol) =>
    withNode(async (context) => {
      const { banks } = await interrupted(
        context,
        protocol,
        'before source finish',
        'before source prepare',
      )
      const end = await transfers(context.node, protocol, banks).run({ id }, { id })
      expect([end.status, faultInBooks(banks, id, 'committed')]).toEqual(['committed', undefined])
    })(),
)

it.each([
  ['two-phase', 'before target finish', 'two-phase', 2, 'committed'],
  ['two-phase', 'before target finish', 'two-phase', 1, 'committed'],
  ['two-phase', 'before target finish', 'renamed', 1, 'committed'],
  ['two-phase', 'before target prepare', 'two-phase', 2, 'rolled-back'],
  ['two-phase', 'after target prepare', 'renamed', 1, 'rolled-back'],
  ['three-phase', 'before target note', 'three-phase', 2, 'committed'],
  ['last-resource', 'after target commit', 'last-resource', 2, 'committed'],
] as const)(
  '%s, lost %s: other steps under %s@%i finish it',
  (protocol, at, name, version, status) =>
    withNode(async (context) => {
      const { banks, pass, prepared, view } = await interrupted(context, protocol, at)
      release(context.node, name, version)
        .step('target', stepOn(banks[1]))
        .step('from', stepOn(banks[0]))
        .step('file', { database: sqlite(banks[1].file as unknown as SyncSqlite), run() {} })
      await context.node.start()
      await pass(6_000)
      expect(await view()).toMatchObject({ end: { status } })
      expect([prepared(), faultInBooks(banks, id, status)]).toEqual([0, undefined])
    })(),
)

it.each(['committed', 'mixed'])(
  'without the database it is parked, and then ends as %s',
  (status) =>
    withNode(async (context) => {
      const { banks, pass, view } = await interrupted(context, 'two-phase', 'before target finish')
      const next = release(context.node, 'two-phase').step('target', stepOn(banks[0]))
      await context.node.start()
      await pass(3_000)
      expect(await view()).toMatchObject({
        status: 'parked',
        reason: expect.stringContaining('"target"'),
      })
      if (status === 'mixed') expect(await next.force(id, 'gone')).toBe(true)
      else release(context.node, 'two-phase', 3).step('back', stepOn(banks[1]))
      expect(await next.wait(id)).toMatchObject({ status })
    })(),
)

it(
  'a copy of the log from while the transaction waited for a slot does not apply it again',
  withNode(async ({ node, world }) => {
    const [{ model }] = banksOf(world)
    const book = twoPhaseCommit<string>(node, 'book', { version: 1, concurrency: 1 }).step('a', {
      database: model.database(() => sleep(node.runtime.timers, 500)),
      run: (entry, { tx }) => void tx.push({ id: entry, cents: 1 }),
    })
    const records = await node.port('records')
    const key = 'commit/book/queued'
    for (const entry of ['first', 'queued']) await book.begin(entry, { id: entry })
    const value = (await records.get('decision', key))?.value ?? ''
    await book.wait('queued')
    const expected = (await records.get('decision', key))?.version ?? 0n
    await records.put({ space: 'decision', key, expected, value, dueInMs: 0, expiresInMs: 1e9 })
    expect(await book.wait('queued')).toMatchObject({ status: 'committed' })
    expect(model.journal).toHaveLength(2)
  }),
)

it(
  'force follows the pre-commit of a three-phase commit',
  withNode(async (context) => {
    const { banks, pass } = await interrupted(context, 'three-phase', 'before target note')
    const next = release(context.node, 'three-phase').step('source', stepOn(banks[0]))
    await context.node.start()
    await pass(3_000)
    expect(await next.force(id, 'gone')).toBe(true)
    await pass(10_000)
    expect(banks[0].model.journal).toHaveLength(1)
  }),
)

it(
  'a copy of the log without inputs commits a remote step, and reports its lost items',
  withNode(async (context) => {
    const { node, calls, writes } = await fakeServices(context)
    const remote = remoteBranch('http://127.0.0.1/stock')
    const place = release(node, 'place')
      .step('a', stepOn(banksOf(context.world)[0]))
      .step('b', { remote, input: (_, { results }) => results })
      .each('c', { remote, items: () => [1] })
    await place.run(1, { id })
    calls.length = 0
    const records = await node.port('records')
    const [key, value] = [`commit/place/${id}`, writes[0] ?? '']
    const expected = (await records.get('decision', key))?.version ?? 0n
    await records.put({ space: 'decision', key, expected, value, dueInMs: 0, expiresInMs: 1e9 })
    expect(await place.wait(id)).toMatchObject({ status: 'mixed' })
    expect(calls).toEqual(['commit 020000 null'])
    await node.stop()
  }),
)

it.each(['its own', 'another'])(
  'with a copy of the log, %s version waits for a database that may have committed',
  (version) =>
    withNode(async (context) => {
      const { banks, pass, prepared, view } = await interrupted(
        context,
        'two-phase',
        'before source finish',
        'before source prepare',
      )
      banks[1].model.crash(5_000)
      if (version === 'its own') transfers(context.node, 'two-phase', banks)
      else
        release(context.node, 'two-phase')
          .step('source', stepOn(banks[0]))
          .step('target', stepOn(banks[1]))
      await context.node.start()
      await pass(4_000)
      expect(prepared()).toBe(1)
      await pass(15_000)
      expect(await view()).toMatchObject({ end: { status: 'committed' } })
      expect(faultInBooks(banks, id, 'committed')).toBeUndefined()
    })(),
)

it(
  'does not wait for a database if another shows that the vote failed',
  withNode(async (context) => {
    const { banks } = await interrupted(context, 'two-phase', 'before target prepare')
    banks[0].model.crash(1e9)
    const transfer = transfers(context.node, 'two-phase', banks)
    await context.node.start()
    expect(await transfer.wait(id, { until: 'decided' })).toMatchObject({ status: 'rolled-back' })
  }),
)

it(
  'a copy of the log does not roll back a local branch beside a committed remote one',
  withNode(async (context) => {
    const [{ model }] = banksOf(context.world)
    const [first, second] = [await fakeServices(context), await fakeServices(context)]
    const define = (node: HoldfastNode) =>
      release(node, 'place')
        .step('a', {
          database: model.database(async (at) => {
            if (node === first.node && at === 'before source finish') throw new Error('down')
          }),
          run() {},
        })
        .step('b', { remote: remoteBranch('http://127.0.0.1/stock') })
    await define(first.node).begin(1, { id })
    await sleep(context.node.runtime.timers, 1_000)
    await first.crash()
    const records = await context.node.port('records')
    const [key, value] = [`commit/place/${id}`, first.writes[0] ?? '']
    const expected = (await records.get('decision', key))?.version ?? 0n
    await records.put({ space: 'decision', key, expected, value, dueInMs: 0 })
    expect(await define(second.node).run(1, { id })).toMatchObject({ status: 'rolled-back' })
    expect([...first.calls, ...second.calls]).toEqual(['action 020000 1', 'rollback 020000 1'])
    await second.node.stop()
  }),
)

it(
  'while recovery waits, cancel is too late and force follows a database that is back',
  withNode(async (context) => {
    const { banks, pass, view } = await interrupted(
      context,
      'two-phase',
      'before source finish',
      'before source prepare',
    )
    banks[1].model.crash(1e9)
    const transfer = transfers(context.node, 'two-phase', banks)
    await context.node.start()
    while ((await view())?.status !== 'parked') await pass(5_000)
    expect.soft(await transfer.cancel(id, 'stuck')).toBe(false)
    await pass(1_000)
    banks[1].model.crash(0)
    expect(await transfer.force(id, 'stuck')).toBe(true)
    await pass(10_000)
    expect(faultInBooks(banks, id, 'committed')).toBeUndefined()
  }),
)

it(
  'does not roll back a prepared step in another database that has taken its name',
  withNode(async ({ node, another, world }) => {
    const [old, moved] = banksOf(world)
    const first = another()
    const place = release(first, 'place', 1)
    const database = old.model.database(async (at) => {
      if (at === 'after source prepare') await release(another(), 'place').cancel(id, 'unwanted')
      if (at === 'before source finish') throw new Error('down')
    })
    await place.step('a', { database, run() {} }).run(1, { id, until: 'decided' })
    await first.stop()
    const next = release(node, 'place').step('a', stepOn(moved))
    await node.start()
    await sleep(node.runtime.timers, 5_000)
    expect(await next.find(id)).toMatchObject({ status: 'parked' })
  }),
)

it.each([1, 2])(
  'without a decision, version %i does not roll a step back in a database that has taken its name',
  (version) =>
    withNode(async (context) => {
      const { node, another } = context
      const { banks, pass, prepared, view } = await interrupted(
        context,
        'two-phase',
        'before target prepare',
      )
      const moved = new BankModel('moved', () => node.runtime.clock.monotonicMs())
      release(node, 'two-phase', version)
        .step('source', { database: moved.database(async () => {}), run() {} })
        .step('target', stepOn(banks[1]))
      await node.start()
      while ((await view())?.status === 'running') await pass(5_000)
      expect(await view()).toMatchObject({ status: 'parked' })
      await node.stop()
      const old = another()
      const end = await transfers(old, 'two-phase', banks).run({ id }, { id })
      expect([end.status, prepared()]).toEqual(['rolled-back', 0])
      await old.stop()
    })(),
)

it.each([
  ['before source finish', false, 'committed'],
  ['before target prepare', true, 'rolled-back'],
] as const)('lost %s, with a copy of the log: cancel returns %s', (at, isCancelled, status) =>
  withNode(async (context) => {
    const { banks } = await interrupted(context, 'two-phase', at, 'before source prepare')
    const transfer = transfers(context.node, 'two-phase', banks)
    expect(await transfer.cancel(id, 'unwanted')).toBe(isCancelled)
    expect(await transfer.run({ id }, { id })).toMatchObject({ status })
  })(),
)
