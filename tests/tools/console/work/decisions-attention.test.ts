/**
 * Failing, old and abandoned transactions, and orphaned branches, as a process without their definitions reads them.
 */
import { expect, it, vi } from 'vitest'
import { queue, transactionalMessage } from '../../../../src/api/messaging.ts'
import { saga, tcc } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { gaugeReaders } from '../../../../src/core/observability/metrics/gauges.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { readOpenDecisions } from '../../../../src/core/primitives/decision/attention/open-decisions.ts'
import { decisionSpace } from '../../../../src/core/primitives/decision/conditional-write.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { watchedTransactions } from '../../../../src/features/transactions/find-transactions/progress.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import type { ConsoleView } from '../../../../src/tools/console/page/data/view.ts'
import { assessHealth } from '../../../../src/tools/console/page/overview/health.ts'
import { openHalfMessageSource } from '../../../../src/tools/console/work/half-messages/source.ts'
import { openSagaSource } from '../../../../src/tools/console/work/sagas/source.ts'
import { createStoredWork } from '../../../../src/tools/console/work/stored-work.ts'

/** Imported here, because virtual time does not wait for a dynamic import. */
const sources = { saga: openSagaSource, 'half-message': openHalfMessageSource }

function fail(): never {
  throw new Error('billing is down')
}

const checkout = (node: HoldfastNode) =>
  tcc(node, 'checkout', { version: 1 })
    .step('stock', { try() {}, confirm() {}, cancel() {} })
    .step('pay', { try() {}, confirm: fail, cancel() {} })

const pass = (node: HoldfastNode, ms: number) => sleep(node.runtime.timers, ms)

async function attentions(node: HoldfastNode): Promise<string[]> {
  const nowMs = node.runtime.clock.wallMs()
  const { open } = await readOpenDecisions(await node.port('records'), watchedTransactions, nowMs)
  return open.map(({ name, attention }) => `${name} ${attention}`).sort()
}

async function overview(node: HoldfastNode) {
  const view = { nowMs: 0, processes: [], snapshots: {}, silentSnapshots: {}, events: [] }
  return assessHealth({
    view: view as unknown as ConsoleView,
    isLive: true,
    readsStore: true,
    kinds: ['saga'],
    answers: { saga: { output: await createStoredWork(node, sources).names('saga') } },
    stale: [],
  })
}

async function copy(node: HoldfastNode, key: string, count: number, dueInMs?: number) {
  const records = await node.port('records')
  const { value = '' } = (await records.get(decisionSpace, key)) ?? {}
  const write = {
    space: decisionSpace,
    expected: 'absent',
    value,
    ...(dueInMs && { dueInMs }),
  } as const
  const put = (_: unknown, at: number) => records.put({ ...write, key: `${key}-${at}` })
  await Promise.all(Array.from({ length: count }, put))
}

it(
  'shows the decision and the failing step of a half-confirmed TCC, and that it is abandoned later',
  withNode(async ({ node, another }) => {
    const transaction = checkout(node)
    await node.start()
    await transaction.begin({}, { id: 'order-7' })
    await pass(node, 5_000)
    await node.stop()
    const reader = another()
    const { findings, verdict } = await overview(reader)
    expect(verdict).toBeUndefined()
    expect(findings).toMatchObject([{ title: '1 failing transaction in checkout' }])
    expect(findings[0]?.why).toMatch(
      /^order-7 \(decision: committed, at pay, \d+ attempts\): billing is down\./,
    )
    const detail = await createStoredWork(reader, sources).show('saga', 'checkout', 'order-7')
    expect(detail?.status).toBe('failing')
    expect(detail?.facts).toContainEqual({ label: 'Decision', text: 'committed' })
    expect(detail?.timeline?.map(({ status }) => status)).toEqual(['completed', 'retrying'])

    await pass(reader, 70_000)
    const work = createStoredWork(reader, sources)
    const list = async (status) =>
      (await work.list('saga', 'checkout', { status, limit: 9 })).entries
    const abandoned = { id: 'order-7', status: 'abandoned', error: 'billing is down' }
    expect([await list('abandoned'), await list('running')]).toMatchObject([[abandoned], []])
    expect((await work.find('order-7')).entries).toMatchObject([abandoned])
    await reader.stop()
  }),
)

it(
  'another service reports an abandoned transaction in its gauges, although its polls reserve the record',
  withNode(async ({ node, another }) => {
    const transaction = checkout(node)
    await node.start()
    await transaction.begin({})
    await pass(node, 1_000)
    await node.stop()
    const { gauges, snapshot } = gaugeReaders({ ...node.runtime, seriesMax: 10 }, () => {})
    const other = another({ observe: [{ snapshot }] })
    saga(other, 'signup', { version: 1 }).step('mail', { run() {} })
    await other.start()
    const read = (name: string) => gauges.find((gauge) => gauge.name === name)?.collect()
    const abandoned = (value: number) => ({
      labels: { name: 'checkout', state: 'abandoned' },
      value,
    })
    expect(await read('transactions')).toContainEqual(abandoned(0))
    await pass(other, 61_000)
    for (let time = 0; time < 20; time += 1) {
      await pass(other, 370)
      expect(await attentions(other)).toEqual(['checkout abandoned'])
    }
    expect(await read('transactions')).toContainEqual(abandoned(1))
    expect(await read('transactions_partial')).toEqual([{ labels: {}, value: 0 }])
    await other.stop()
  }),
)

it(
  'a slow step, the wait for its slot and a long backoff are not abandoned, and a parked saga is found',
  withNode(async ({ node }) => {
    const slow = saga(node, 'slow', { version: 1, concurrency: 1 }).step('export', {
      run: (_, { signal }) => sleep(node.runtime.timers, 900_000, { signal }),
      timeoutMs: 1_000_000,
    })
    const retry = { baseMs: 3_600_000, capMs: 3_600_000 }
    const patient = saga(node, 'patient', { version: 1 }).step('pay', { run: fail, retry })
    const stuck = saga(node, 'stuck', { version: 1 })
      .step('book', {
        run() {},
        compensate: () => refuse('no'),
        retry: { baseMs: 1, capMs: 1, parkAfter: 2 },
      })
      .step('pay', { run: fail, compensate() {}, attemptsMax: 1 })
    await node.start()
    for (const transaction of [slow, slow, patient, stuck]) await transaction.begin({})
    await pass(node, 195_000)
    for (let time = 0; time < 40; time += 1) {
      await pass(node, 300)
      expect(await attentions(node)).toEqual([
        'patient failing',
        'slow old',
        'slow old',
        'stuck parked',
      ])
    }
    await node.stop({ drainMs: 0 })
  }),
)

it(
  'reads no ended transaction, and does not call a reading healthy that was cut or has failed',
  withNode(async ({ node, another }) => {
    const order = saga(node, 'order', { version: 1 }).step('pay', { run() {} })
    const transaction = checkout(node)
    await node.start()
    await order.run({}, { id: 'ended' })
    expect((await overview(node)).verdict).toBe('Nothing needs you now.')
    await transaction.begin({}, { id: 'open' })
    await node.stop()
    const reader = another()
    await copy(reader, 'saga/order/ended', 50)
    const records = await reader.port('records')
    const listDue = vi.spyOn(records, 'listDue')
    expect(await attentions(reader)).toEqual(['checkout undefined'])
    expect(listDue.mock.settledResults.flatMap(({ value }) => value)).toHaveLength(1)

    await copy(reader, 'commit/checkout/open', 1_000, 10_000)
    expect((await overview(reader)).verdict).toMatch(/^Not all transactions have been checked/)
    const query = { status: 'failing', limit: 1 }
    expect(
      (await createStoredWork(reader, sources).list('saga', 'checkout', query)).isPartial,
    ).toBe(true)
    listDue.mockRejectedValue(new Error('the store is down'))
    await expect(overview(reader)).rejects.toThrow('the store is down')
    await reader.stop()
  }),
)

it(
  'finds a half message that no process checks back',
  withNode(async ({ node, another }) => {
    const placed = transactionalMessage(node, 'placed', {
      to: queue(node, 'orders'),
      checkBack: () => 'commit',
    })
    await node.start()
    await placed.send({}, fail, { id: 'm-1' }).catch(() => {})
    await node.stop()
    const reader = another()
    const work = createStoredWork(reader, sources)
    expect((await work.names('half-message')).names).toMatchObject([{ counts: { abandoned: 0 } }])
    await pass(reader, 600_000)
    expect((await work.names('half-message')).names).toMatchObject([{ counts: { abandoned: 1 } }])
    expect(await work.show('half-message', 'placed', 'm-1')).toMatchObject({ status: 'abandoned' })
    await reader.stop()
  }),
)
