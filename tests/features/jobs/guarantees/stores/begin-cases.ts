/** Each option of `begin`, through each of the three ways to store a job. Every engine has separate code for `beginIn`. */
import { setTimeout } from 'node:timers/promises'
import { job, workflow } from 'holdfast/jobs'
import { all, centuryMs, dayMs, fail, idsOf, range, rich } from '../helpers.ts'
import type { Cases, Store } from './fixture.ts'

const variants = {
  async begin(_: Store, target, items) {
    const begun = []
    for (const { input, ...options } of items) begun.push(await target.begin(input, options))
    return begun
  },
  beginAll: (_: Store, target, items) => target.beginAll(items),
  beginIn: ({ transaction }: Store, target, items) =>
    transaction(items, (tx, { input, ...options }) => target.beginIn(tx, input, options)),
}

/** The engine runs on this machine, so its clock differs by rounding only. */
const roundingMs = 5

interface Variant extends Store {
  readonly mail: ReturnType<typeof job>
  readonly isRelayed: boolean
  /** Resolves when the items are in the store. */
  add(items: readonly object[], target?: object): Promise<{ id: string }[]>
}

/** Runs the jobs one at a time, and gives their ids in the order of their starts. */
async function startOrder({ mail, expect }: Variant, count: number): Promise<string[]> {
  const order = []
  mail.consume((_, { id }) => void order.push(id))
  await expect.poll(() => order.length).toBe(count)
  return order
}

const cases: Record<string, (variant: Variant) => Promise<void>> = {
  async 'a repeat of a unique key joins the job, whatever its input'(variant) {
    const { mail, add, expect, isRelayed } = variant
    const unique = { key: 'k' }
    const begun = await add([
      { input: 1, unique },
      { input: 2, unique },
      { input: 3, unique: { key: 'other' } },
    ])
    expect(begun.map(({ isNew }) => isNew)).toEqual(
      isRelayed ? [undefined, undefined, undefined] : [true, false, true],
    )
    await expect.poll(async () => (await mail.find(begun[1].id))?.id).toBe(begun[0].id)
    await expect.poll(async () => (await mail.stats()).waiting).toBe(2)
    mail.consume((input) => input)
    expect(await mail.wait(begun[1].id)).toEqual({ status: 'completed', result: 1 })
    const [later] = await add([{ input: 4, unique }])
    expect(await mail.wait(later.id)).toEqual({ status: 'completed', result: 4 })
  },

  async 'dueAtMs is stored exactly, and a time in the past means now'({ mail, add, expect }) {
    const dueAtMs = Date.now() + dayMs
    await add([
      { id: 'later', input: 0, dueAtMs },
      { id: 'past', input: 0, dueAtMs: 1 },
    ])
    expect(await mail.find('later')).toMatchObject({ status: 'delayed', dueAtMs })
    expect(await mail.find('past')).toMatchObject({ status: 'waiting' })
    expect((await mail.stats()).oldestMs).toBeLessThan(60_000)
  },

  async 'the attempts of a job override those of its worker'({ mail, add, expect }) {
    const backoff = { baseMs: 0, capMs: 0 }
    await add(
      [1, 4].map((attemptsMax) => ({ id: `${attemptsMax}`, input: 0, attemptsMax, backoff })),
    )
    mail.consume(fail, { attemptsMax: 2, backoff: () => dayMs })
    for (const attempt of [1, 4]) {
      await mail.wait(`${attempt}`)
      const found = await mail.find(`${attempt}`)
      expect(found).toMatchObject({ status: 'failed', attempt, attemptsMax: attempt, backoff })
      expect(found.attempts.map((one) => one.attempt)).toEqual(range(attempt).map((at) => at + 1))
    }
  },

  async 'a higher priority runs first, equal ones in FIFO order, and the default is 0'(variant) {
    const { mail, add, expect } = variant
    // Neither the order of the ids nor its reverse is the right one.
    const priorities = { m: 0, z: 5, c: undefined, k: 1_000, a: 5, x: 0, b: 1, y: 999, q: 5 }
    await add(Object.entries(priorities).map(([id, priority]) => ({ id, priority, input: 0 })))
    const listed = await all(mail.list())
    expect(Object.fromEntries(listed.map(({ id, priority }) => [id, priority]))).toEqual({
      ...priorities,
      c: 0,
    })
    expect((await startOrder(variant, 9)).join('')).toBe('kyzaqbmcx')
  },

  async 'groups are served round-robin, and priorities count only within one'(variant) {
    const { mail, add, expect } = variant
    const groups = { a: 'a', A: 'A', n: undefined }
    await add(
      Object.entries(groups).flatMap(([name, group], at) =>
        range(3).map((n) => ({ id: `${name}${n}`, group, priority: 100 * at + n, input: 0 })),
      ),
    )
    expect((await mail.find('A0')).group).toBe('A')
    expect(await mail.find('n0')).not.toHaveProperty('group')
    const order = await startOrder(variant, 9)
    const round = order.slice(0, 3).map(([name]) => name)
    expect(order).toEqual([2, 1, 0].flatMap((n) => round.map((name) => `${name}${n}`)))
  },

  async 'a job does not start before its delay, and keeps its priority and group'(variant) {
    const { mail, add, expect } = variant
    const delays = { soon: 700, tomorrow: dayMs, never: centuryMs }
    const beforeMs = Date.now()
    await add(
      Object.entries(delays).map(([id, delayMs]) => ({ id, delayMs, priority: 7, group: 'g' })),
    )
    const afterMs = Date.now()
    for (const id of ['tomorrow', 'never']) {
      const { status, dueAtMs, createdAtMs } = await mail.find(id)
      expect(status).toBe('delayed')
      for (const atMs of [dueAtMs - delays[id], createdAtMs]) {
        expect(atMs).toBeGreaterThanOrEqual(beforeMs - roundingMs)
        // The relay subtracts the time in the outbox before it stores the job.
        expect(atMs).toBeLessThanOrEqual(afterMs + roundingMs)
      }
    }
    mail.consume(() => Date.now())
    expect((await mail.wait('soon')).result).toBeGreaterThanOrEqual(beforeMs + 700 - roundingMs)
    expect(await mail.find('soon')).toMatchObject({ priority: 7, group: 'g' })
    expect(await mail.stats()).toMatchObject({ delayed: 2, completed: 1, ready: 0 })
  },

  async 'a repeat of an id joins the job in any status, and its options are ignored'(variant) {
    const { mail, add, expect, isRelayed } = variant
    const first = { id: 'x', input: { a: 1, b: 2 }, priority: 1 }
    const repeat = { id: 'x', input: { b: 2, a: 1 }, priority: 9, group: 'g', delayMs: dayMs }
    expect(await add([first, repeat])).toMatchObject([{ id: 'x' }, { id: 'x' }])
    expect(await mail.find('x')).toMatchObject({ status: 'waiting', priority: 1 })
    let runs = 0
    mail.consume(() => ++runs)
    await mail.wait('x')
    expect(await add([repeat])).toMatchObject([{ id: 'x' }])
    if (!isRelayed) {
      const reused = { code: 'id-reused', outcome: 'invalid' }
      await expect(add([{ id: 'x', input: { a: 1 } }])).rejects.toMatchObject(reused)
    }
    expect(await all(mail.list())).toMatchObject([{ status: 'completed', result: 1, ...first }])
  },

  async 'ids and groups are compared exactly, up to 200 characters'({ mail, add, expect }) {
    const ids = ['a', 'A', 'a ', 'ä', '{a}', 'a:b', '%', `'"\\`, '🙂', '€'.repeat(200)]
    await add(ids.map((id) => ({ id, group: id, input: id })))
    for (const id of ids) {
      expect(await mail.find(id)).toMatchObject({ id, group: id, input: id })
      expect(await idsOf(mail.list({ group: id }))).toEqual([id])
    }
    const made = await add([{ input: 1 }, { input: 1 }])
    expect(made[0].id).not.toBe(made[1].id)
    expect(await mail.find(made[1].id)).toMatchObject({ status: 'waiting', attempt: 0 })
  },

  async 'a debounced repeat replaces the input and restarts the delay, and nothing else'(variant) {
    const { mail, add, expect, isRelayed } = variant
    const debounce = { key: 'page', delayMs: dayMs }
    await add([
      { id: 'first', input: 1, group: 'g', priority: 3, debounce },
      { id: 'other', input: 1, debounce: { ...debounce, key: 'Page' } },
    ])
    await setTimeout(50)
    const beforeMs = Date.now()
    const [repeat] = await add([{ id: 'second', input: 2, group: 'h', priority: 9, debounce }])
    if (!isRelayed) expect(repeat.id).toBe('first')
    const found = await mail.find('first')
    expect(found).toMatchObject({ status: 'delayed', input: 2, group: 'g', priority: 3 })
    expect(found.dueAtMs - dayMs).toBeGreaterThanOrEqual(beforeMs - roundingMs)
    expect(found.dueAtMs - dayMs).toBeLessThanOrEqual(Date.now() + roundingMs)
    // Through the outbox, the id of the repeat is an alias.
    await expect
      .poll(async () => (await mail.find('second'))?.id)
      .toBe(isRelayed ? 'first' : undefined)
    expect((await mail.find('other')).input).toBe(1)
    // The key is checked before the id.
    await add([{ id: 'first', input: 3, debounce }])
    expect((await mail.find('first')).input).toBe(3)
    await mail.cancel('first')
    await add([{ id: 'third', input: 4, debounce }])
    expect(await mail.find('third')).toMatchObject({ status: 'delayed', input: 4 })
  },

  async 'delayMaxMs bounds a debounce from the first call'({ mail, add, expect }) {
    const debounce = { key: 'page', delayMs: dayMs, delayMaxMs: dayMs + 20 }
    await add([{ id: 'x', input: 1, debounce }])
    await setTimeout(50)
    await add([{ input: 2, debounce }])
    const { dueAtMs, createdAtMs, input } = await mail.find('x')
    expect([dueAtMs - createdAtMs, input]).toEqual([dayMs + 20, 2])
  },

  async 'once a debounced job is due, the next call begins another'({ mail, add, expect }) {
    const debounce = { key: 'page', delayMs: 20 }
    await add([{ id: 'a', input: 1, debounce }])
    await setTimeout(50)
    await add([{ id: 'b', input: 2, debounce }])
    mail.consume((input) => input)
    expect([(await mail.wait('a')).result, (await mail.wait('b')).result]).toEqual([1, 2])
  },

  async 'a debounced job that waits for its retry is not replaced'({ mail, add, expect }) {
    const debounce = { key: 'page', delayMs: 1 }
    await add([{ id: 'a', input: 1, debounce }])
    mail.consume(fail, { backoff: { baseMs: 3_600_000, capMs: 3_600_000 } })
    await expect.poll(() => mail.find('a')).toMatchObject({ status: 'delayed', attempt: 1 })
    await add([{ id: 'b', input: 2, debounce }])
    expect([(await mail.find('a')).input, (await mail.find('b')).input]).toEqual([1, 2])
  },

  async 'the id of an expired job is free, although no worker has deleted it'(variant) {
    const { node, add, expect } = variant
    const brief = job(node, 'brief', { retainMs: 0 })
    await brief.begin(1, { id: 'x' })
    await brief.cancel('x')
    await node.start()
    await add([{ id: 'x', input: 2 }], brief)
    expect(await all(brief.list())).toMatchObject([{ input: 2, status: 'waiting' }])
  },

  async 'inputs, progress and results keep their types and size'(variant) {
    const { mail, add, expect, isRelayed } = variant
    const large = 'é'.repeat(isRelayed ? 140_000 : 1_048_574)
    const inputs = [rich, undefined, null, '', large]
    const begun = await add(inputs.map((input) => ({ input })))
    mail.consume((input, { progress }) => progress(rich).then(() => input))
    for (const [at, input] of inputs.entries()) {
      expect(await mail.wait(begun[at].id)).toStrictEqual({ status: 'completed', result: input })
      const found = await mail.find(begun[at].id)
      expect([found.input, found.progress]).toStrictEqual([input, rich])
    }
  },

  async 'a workflow run keeps its version, priority and delay'(variant) {
    const { node, another, add, expect } = variant
    const order = []
    const define = (on, version, concurrency) =>
      workflow(on, 'order', { version, concurrency }, (_, flow) =>
        flow.step('a', () => void order.push(`${flow.id} on ${version}`)),
      )
    const client = define(node, 2, 0)
    await client.stats()
    await node.start()
    const runs = [{ id: 'low' }, { id: 'high', priority: 2 }, { id: 'later', delayMs: dayMs }]
    await add(runs, client)
    expect(await client.stats()).toMatchObject({ waiting: 2, delayed: 1 })
    const debounced = { id: 'debounced', debounce: { key: 'page', delayMs: dayMs } }
    await define(node, 1, 0).begin('old', debounced)
    await add([{ ...debounced, input: 'new' }], client)
    expect(await client.find('debounced')).toMatchObject({ input: 'new', version: 2 })
    const worker = await another()
    for (const version of [1, 2]) define(worker, version, 1)
    await worker.start()
    await client.wait('low')
    expect(order).toEqual(['high on 2', 'low on 2'])
  },
}

function through(name: string, run: (variant: Variant) => Promise<void>) {
  return async (store: Store): Promise<void> => {
    const { node, expect } = store
    const isRelayed = store.hasOutbox && name === 'beginIn'
    const [mail, marker] = [job(node, 'mail'), job(node, 'marker')]
    await node.start()
    async function add(items, target = mail) {
      const begun = await variants[name](store, target, items)
      if (!isRelayed) return begun
      const [{ id }] = await variants.beginIn(store, marker, [{}])
      await expect.poll(() => marker.find(id)).toBeDefined()
      return begun
    }
    await run({ ...store, mail, add, isRelayed })
  }
}

export const beginCases: Cases = {
  ...Object.fromEntries(
    Object.keys(variants).flatMap((variant) =>
      Object.entries(cases).map(([name, run]) => [`${variant}: ${name}`, through(variant, run)]),
    ),
  ),

  'beginIn: a rollback stores nothing, and replaces no input': through(
    'beginIn',
    async (variant) => {
      const { mail, add, transaction, expect } = variant
      const debounce = { key: 'page', delayMs: dayMs }
      await add([{ id: 'kept', input: 1, debounce }])
      const write = (tx, options) => mail.beginIn(tx, 2, options)
      await transaction([{ id: 'gone' }, { debounce }], write, 'ROLLBACK')
      await add([{ id: 'later', input: 3 }])
      expect(await all(mail.list({ order: 'oldest' }))).toMatchObject([{ input: 1 }, { input: 3 }])
    },
  ),

  'beginAll: a reused id stores the others, and is named': through('beginAll', async (variant) => {
    const { mail, expect } = variant
    await mail.begin(0, { id: 'b' })
    await expect(mail.beginAll([...'abc'].map((id) => ({ id, input: 1 })))).rejects.toMatchObject({
      code: 'outcome-unknown',
      details: { indexes: [1], ids: ['b'] },
      cause: { code: 'id-reused' },
    })
    expect((await idsOf(mail.list())).sort()).toEqual(['a', 'b', 'c'])
  }),

  'beginAll: a job sees the input that an earlier one has replaced': through(
    'beginAll',
    async (variant) => {
      const { mail, expect } = variant
      const debounce = { key: 'page', delayMs: dayMs }
      await mail.begin(1, { id: 'x', debounce })
      const x = { id: 'x', isNew: false }
      expect(
        await mail.beginAll([
          { input: 2, debounce },
          { input: 2, id: 'x' },
        ]),
      ).toEqual([x, x])
      expect(
        await mail.beginAll([
          { input: 2, id: 'x' },
          { input: 3, debounce },
        ]),
      ).toEqual([x, x])
      await expect(
        mail.beginAll([
          { input: 4, debounce },
          { input: 3, id: 'x' },
        ]),
      ).rejects.toMatchObject({
        cause: { code: 'id-reused' },
      })
    },
  ),
}
