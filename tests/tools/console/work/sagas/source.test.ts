import { expect, it } from 'vitest'
import { saga, tcc } from '../../../../../src/api/transactions.ts'
import { refuse } from '../../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../../src/core/ports/node.ts'
import { decisionSpace } from '../../../../../src/core/primitives/decision/conditional-write.ts'
import { indexSpace } from '../../../../../src/core/primitives/decision/status-index/format.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { openSagaSource } from '../../../../../src/tools/console/work/sagas/source.ts'
import type { WorkFilter, WorkSource } from '../../../../../src/tools/console/work/types.ts'

const quick = { baseMs: 1, capMs: 1, parkAfter: 2 }

function orders(node: HoldfastNode, faults = { undo: true }) {
  let calls = 0
  return saga<string>(node, 'order', { version: 1 })
    .step('reserve', {
      run(input) {
        if (input === 'flaky' && ++calls < 4) throw new Error(calls < 3 ? 'timeout' : 'reset')
        return { shelf: 7 }
      },
      compensate(input) {
        if (input === 'stuck' && faults.undo) throw new Error('the stock is closed')
      },
      attemptsMax: 5,
      retry: quick,
    })
    .step('pay', {
      run: (input) => ['declined', 'stuck'].includes(input) && refuse('card declined'),
      compensate() {},
    })
    .step('ship', { run() {}, compensate() {} })
}

/** Reads in pages of two. */
async function idsOf(source: WorkSource, filter: WorkFilter): Promise<string[]> {
  const ids: string[] = []
  let after: string | undefined
  do {
    const page = await source.list('order', { ...filter, after, limit: 2 })
    ids.push(...page.entries.map(({ id }) => id))
    after = page.next
  } while (after !== undefined)
  return ids
}

/** Copies of an ended saga, as release 0.2 stores them: without index entries. Their ids sort first. */
async function addUnindexed(node: HoldfastNode, id: string, count: number): Promise<void> {
  const records = await node.port('records')
  const { value = '' } = (await records.get(decisionSpace, `saga/order/${id}`)) ?? {}
  const put = (_: unknown, at: number) =>
    records.put({ space: decisionSpace, key: `saga/order/0-${at}`, expected: 'absent', value })
  await Promise.all(Array.from({ length: count }, put))
}

it(
  'another process shows results, each failed attempt, and steps that never ran',
  withNode(async ({ node, another }) => {
    const order = orders(node)
    await order.run('flaky', { id: 'a/1' })
    await order.run('declined', { id: 'b' })
    await node.stop()
    const source = await openSagaSource(another())
    expect(await source.names()).toMatchObject([
      { name: 'order', counts: { committed: 1, 'rolled-back': 1, parked: 0 } },
    ])
    expect(await source.find('b')).toMatchObject([
      { status: 'rolled-back', error: 'card declined' },
    ])
    const declined = await source.show('order', 'b')
    expect(
      declined?.timeline?.map(({ type, label, status }) => `${type} ${label} ${status}`),
    ).toEqual([
      'step reserve completed',
      'step pay refused',
      'step ship not-run',
      'compensation reserve completed',
    ])
    expect(declined?.values).toEqual([{ label: 'Input', value: { json: 'declined' } }])
    expect(declined?.facts.map(({ label }) => label)).toEqual([
      'Kind',
      'Started',
      'Ended',
      'Duration',
    ])
    const [reserve] = (await source.show('order', 'a/1'))?.timeline ?? []
    expect(reserve).toMatchObject({ status: 'completed', value: { json: { shelf: 7 } } })
    expect(reserve?.attemptList).toMatchObject(
      ['timeout', 'timeout', 'reset'].map((error, at) => ({
        attempt: at + 1,
        error,
        stack: expect.stringMatching(new RegExp(`${error}[^]*source.test.ts`)),
      })),
    )
  }),
)

it(
  'in a large store the index lists by status and time at once, and the scan adds what has no entry',
  withNode(async ({ node, another }) => {
    const { timers, clock } = node.runtime
    const order = orders(node)
    await order.run('good', { id: 'good' })
    await addUnindexed(node, 'good', 1_050)
    const times: number[] = []
    for (const id of ['r1', 'r2', 'r3', 'r4', 'r5']) {
      await sleep(timers, 700)
      times.push(Math.floor(clock.wallMs()))
      await order.run('declined', { id })
    }
    await order.begin('stuck', { id: 'parked' })
    await sleep(timers, 500)
    await node.stop()

    const reader = another()
    const records = await reader.port('records')
    const { value = '' } = (await records.get(decisionSpace, 'saga/order/r1')) ?? {}
    await records.put({ space: decisionSpace, key: 'saga/order/r1-old', expected: 'absent', value })
    // The scan gets no further than its first page until it is let go.
    const { list } = records
    let letGo = (): void => {}
    const held = new Promise<void>((resolve) => {
      letGo = resolve
    })
    records.list = async (space, page) => {
      if (page.limit === 1_000 && page.after?.includes('/0-')) await held
      return list(space, page)
    }
    const source = await openSagaSource(reader)
    const status = 'rolled-back'
    expect(await idsOf(source, { status })).toEqual(['r5', 'r4', 'r3', 'r2', 'r1'])
    expect(await idsOf(source, { status, fromMs: times[1], toMs: (times[4] ?? 0) - 1 })).toEqual([
      'r4',
      'r3',
      'r2',
    ])
    expect(await idsOf(source, { status: 'running' })).toEqual([])
    expect(await source.names()).toMatchObject([
      { counts: { parked: 1 }, facts: [{ text: '1,000 records read so far' }] },
    ])
    expect((await source.list('order', { status, limit: 1 })).isPartial).toBe(true)
    letGo()
    expect(await idsOf(source, { status, isExhaustive: true })).toEqual([
      'r5',
      'r4',
      'r3',
      'r2',
      'r1',
      'r1-old',
    ])

    // An operator's decision writes no index entry.
    await source.act('order', 'force', { ids: ['parked'], reason: 'by hand' })
    expect((await source.names())[0]?.counts).toEqual({
      parked: 0,
      abandoned: 0,
      failing: 0,
      old: 0,
    })
    expect(await idsOf(source, { status: 'mixed' })).toEqual(['parked'])
    await reader.stop()
  }),
)

it(
  'sagas that end within one second share one write of the index, and a young running one has no entry',
  withNode(async ({ node }) => {
    const order = orders(node)
    await Promise.all(Array.from({ length: 16 }, () => order.run('good')))
    const slow = saga(node, 'slow', { version: 1 })
    await slow.step('wait', { run: () => sleep(node.runtime.timers, 4_000) }).begin(null)
    await sleep(node.runtime.timers, 3_000)
    const batches = await (await node.port('records')).list(indexSpace, { limit: 100 })
    expect(batches.length).toBeLessThanOrEqual(2)
    expect(batches.flatMap(({ value }) => JSON.parse(value).ids)).toHaveLength(16)
  }),
)

it(
  'retries all parked sagas, and acts on nothing that has ended or never began',
  withNode(async ({ node, another }) => {
    const faults = { undo: true }
    const order = orders(node, faults)
    for (const id of ['p1', 'p2', 'p3']) await order.begin('stuck', { id })
    await order.run('good', { id: 'good' })
    await sleep(node.runtime.timers, 1_000)
    const source = await openSagaSource(another())
    const parked = await source.show('order', 'p1')
    expect(parked?.actions).toEqual(['retry', 'skip', 'force'])
    expect(parked?.timeline?.at(-1)).toMatchObject({
      type: 'compensation',
      status: 'failed',
      attemptList: [{ attempt: 1 }, { attempt: 2 }],
    })
    expect(await source.act('order', 'cancel', { ids: ['good', 'unknown'] })).toMatchObject({
      applied: 0,
      skipped: 2,
    })
    expect(await source.find('unknown')).toEqual([])
    faults.undo = false
    expect(await source.act('order', 'retry', { filter: { status: 'parked' } })).toMatchObject({
      applied: 3,
    })
    await sleep(node.runtime.timers, 6_000)
    expect((await idsOf(source, { status: 'rolled-back' })).sort()).toEqual(['p1', 'p2', 'p3'])
  }),
)

it(
  'lists a TCC transaction, with the phase of each failure',
  withNode(async ({ node }) => {
    let confirms = 0
    function confirm(): void {
      if (++confirms === 1) throw new Error('the bank is busy')
    }
    await tcc(node, 'order', { version: 1 })
      .step('card', { try: () => 'held', confirm, cancel() {} })
      .run(1, { id: 't' })
    const source = await openSagaSource(node)
    expect(await idsOf(source, { status: 'committed' })).toEqual(['t'])
    expect((await source.show('order', 't'))?.timeline).toMatchObject([
      {
        status: 'completed',
        value: { json: 'held' },
        attemptList: [{ error: 'finish: the bank is busy' }],
      },
    ])
  }),
)

it(
  'discards all user data of an ended transaction, and keeps its outcome against a repeat',
  withNode(async ({ node }) => {
    const secret = 'ann@mail.test'
    let calls = 0
    function echo(input: { refuses?: boolean }) {
      calls += 1
      return input.refuses ? refuse(secret) : secret
    }
    const order = saga<object>(node, 'order')
      .each('lines', { items: () => [{ secret }], run: echo, compensate() {} })
      .step('pay', { run: echo, compensate() {} })
    const pay = tcc<object>(node, 'pay')
      .each('lines', {
        items: () => Array(40).fill({ secret }),
        try: echo,
        confirm() {},
        cancel() {},
      })
      .step('card', { try: echo, confirm() {}, cancel() {} })
    const inputs = { small: { secret }, large: { text: secret.repeat(500) }, no: { refuses: true } }
    const source = await openSagaSource(node)
    for (const [name, transaction] of Object.entries({ order, pay })) {
      await transaction.cancel('early', secret)
      for (const [id, input] of Object.entries(inputs)) await transaction.run(input, { id })
      const ids = [...Object.keys(inputs), 'early']
      expect((await source.act(name, 'discard', { ids })).applied).toBe(4)
      calls = 0
      for (const id of ids)
        await expect(transaction.run(inputs[id] ?? {}, { id })).rejects.toThrow('was discarded')
      expect(calls).toBe(0)
      expect((await transaction.wait('small')).status).toBe('committed')
      expect((await transaction.wait('no')).status).toBe('rolled-back')
      expect(await source.show(name, 'large')).toMatchObject({ status: 'discarded', values: [] })
    }
    const records = await node.port('records')
    for (const space of [decisionSpace, 'saga-input', 'commit-result'])
      for (const { value } of await records.list(space, { limit: 1_000 }))
        expect(value).not.toContain(secret)
  }),
)

it(
  'stores no request if the transaction changes between the check and the write',
  withNode(async ({ node, another }) => {
    const order = orders(node)
    await order.begin('stuck', { id: 'p' })
    await sleep(node.runtime.timers, 1_000)
    const operator = another()
    const source = await openSagaSource(operator)
    const { revision } = await source.show('order', 'p')
    const records = await operator.port('records')
    const { put } = records
    records.put = async (write) => {
      records.put = put
      // Another operator retries it, and it is parked again.
      await order.retry('p')
      await sleep(node.runtime.timers, 10_000)
      return put(write)
    }
    const target = { ids: ['p'], revisions: [revision], reason: 'by hand' }
    expect(await source.act('order', 'force', target)).toMatchObject({ applied: 0, skipped: 1 })
    expect((await order.find('p'))?.status).toBe('parked')
    await operator.stop()
  }),
)

it(
  'finds transactions by a tag, keeps a parked one in the index, and writes no index without tags',
  withNode(async ({ node }) => {
    const order = orders(node)
    const records = await node.port('records')
    await order.run('good', { id: 'plain' })
    expect(await records.list('transaction-tags', { limit: 1 })).toEqual([])
    const tags = { order: '7' }
    await order.run('declined', { id: 'first', tags })
    await order.run('good', { id: 'second', tags: { customer: '7' } })
    await order.begin('stuck', { id: 'third', tags })
    await expect(order.begin('good', { tags: { order: '' } })).rejects.toThrow('tags of saga')
    await sleep(node.runtime.timers, 1_000)
    const source = await openSagaSource(node)
    const find = async (text: string) => (await source.find(text)).map(({ id }) => id)
    expect([await find('7'), await find('order=7')]).toEqual([
      ['first', 'second', 'third'],
      ['first', 'third'],
    ])
    await source.act('order', 'discard', { ids: ['first'] })
    expect(await find('order=7')).toEqual(['third'])
    const entries = await records.list('transaction-tags', { limit: 9 })
    const days = entries.map(
      ({ value }) => (Number(value) - node.runtime.clock.wallMs()) / 86_400_000,
    )
    expect(days.filter((count) => count > 365)).toHaveLength(1)
  }),
)
