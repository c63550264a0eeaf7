/** What the store decides about a workflow run: its history, signals, children and statuses. */
import { setTimeout } from 'node:timers/promises'
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { aborted, all, dayMs, idsOf, latch, range, rich } from '../helpers.ts'
import { type Cases, quietMs, type Store } from './fixture.ts'

const notRunning = { code: 'not-running', outcome: 'not-applied' }

const suspended = ({ expect }: Store, made, running = 1) =>
  expect.poll(() => made.stats()).toMatchObject({ running, inFlight: 0, ready: 0 })

export const workflowCases: Cases = {
  async 'resume continues a failed run and its child, and force ends it'({ node, expect }) {
    const ran = []
    const child = workflow(node, 'child', {}, async (_, flow) => {
      await flow.step('pay', () => ran.push('pay'))
      await flow.step('mail', () => ran.push('mail') > 3 || refuse('down'))
    })
    const runs = workflow(node, 'parent', {}, async (_, flow) => {
      await flow.run('child', child, 0)
      await flow.step('done', () => ran.push('done'))
      await flow.waitForSignal('never')
    })
    await node.start()
    await runs.begin(0, { id: 'r' })
    for (const _ of range(2)) {
      expect((await runs.wait('r')).status).toBe('failed')
      await runs.pause()
      expect(await runs.resume('r')).toBe(true)
      expect(await runs.stats()).toMatchObject({ running: 1, waiting: 0, failed: 0 })
      await runs.resume()
    }
    await expect.poll(() => ran).toEqual(['pay', 'mail', 'mail', 'mail', 'done'])
    expect(await runs.force('r', 'stuck')).toBe(true)
    expect(await runs.wait('r')).toMatchObject({ error: { code: 'forced' } })
  },

  async 'another process replays a long history, and runs no step again'(store) {
    const { node, another, expect } = store
    const ran = []
    const define = (on) =>
      workflow(on, 'order', {}, async (_, flow) => {
        const first = await flow.step('first', () => ran.push('first') && rich)
        const numbers = await Promise.all(
          range(600).map((n) => flow.step(`n${n}`, () => ran.push(n) && n)),
        )
        return [first, numbers, await flow.waitForSignal('go')]
      })
    const old = await another()
    await define(old).begin(0, { id: 'r' })
    await old.start()
    await expect.poll(() => ran.length).toBe(601)
    await old.stop()
    const made = define(node)
    await node.start()
    await made.signal('r', 'go', rich)
    expect((await made.wait('r')).result).toStrictEqual([rich, range(600), rich])
    expect([ran.length, (await made.find('r')).steps.length]).toEqual([601, 602])
  },

  async 'signals are read in FIFO order, and a repeat of an id is dropped for its name'(store) {
    const { node, another, expect } = store
    const made = workflow(node, 'order', {}, async (_, flow) => {
      const got = []
      for (const name of 'aaaab') got.push(await flow.waitForSignal(name))
      return got
    })
    const web = workflow(await another(), 'order', { concurrency: 0 }, () => {})
    await web.begin(0, { id: 'r' })
    for (const id of ['z', 'a', 'z', 'Z']) await web.signal('r', 'a', id, { id })
    await node.start()
    await suspended(store, made)
    await web.signal('r', 'a', 'a', { id: 'a' })
    const reused = web.signal('r', 'a', 'other', { id: 'a' })
    await expect(reused).rejects.toMatchObject({ code: 'id-reused' })
    await web.signal('r', 'b', 'of b', { id: 'a' })
    await web.signal('r', 'unread', 1)
    await web.signal('r', 'a', 'last')
    expect((await web.wait('r')).result).toEqual(['z', 'a', 'Z', 'last', 'of b'])
    expect((await web.find('r')).signals).toMatchObject([{ name: 'unread', payload: 1 }])
    for (const id of ['r', 'unknown'])
      await expect(web.signal(id, 'a', 1)).rejects.toMatchObject(notRunning)
  },

  async 'no signal is lost while a run suspends and continues as new'({ node, another, expect }) {
    const made = workflow(node, 'order', {}, async (got, flow) => {
      for (const _ of range(10)) got.push(await flow.waitForSignal('n'))
      return got.length === 30 ? got : flow.continueAsNew(got)
    })
    const web = workflow(await another(), 'order', { concurrency: 0 }, () => {})
    await node.start()
    await made.begin([], { id: 'r' })
    for (const n of range(30)) {
      await web.signal('r', 'n', n, { id: `${n}` })
      if (n < 29) await web.signal('r', 'n', n >> 1, { id: `${n >> 1}` })
    }
    expect((await made.wait('r')).result).toEqual(range(30))
    const { input, continuations, steps } = await made.find('r')
    expect([input, continuations, steps.length]).toEqual([[], 2, 10])
  },

  async 'a signal ends neither a delay nor a sleep'(store) {
    const { node, expect } = store
    const made = workflow(node, 'order', {}, async (durationMs, flow) => {
      const fromMs = flow.now()
      await flow.sleep('nap', durationMs)
      return flow.now() - fromMs
    })
    await node.start()
    await made.beginAll([
      { id: 'delayed', input: 0, delayMs: dayMs },
      { id: 'sleeping', input: dayMs },
    ])
    await suspended(store, made)
    for (const id of ['delayed', 'sleeping']) await made.signal(id, 'unrelated')
    expect((await made.run(600)).result).toBeGreaterThanOrEqual(600)
    await suspended(store, made)
    expect(await made.find('delayed')).toMatchObject({ status: 'delayed', steps: [] })
    expect(await idsOf(made.list({ status: 'running' }))).toEqual(['sleeping'])
  },

  async 'signalOrBegin begins one run with its options, and replaces one that has ended'(store) {
    const { node, expect } = store
    const made = workflow(node, 'order', {}, async (input, flow) => [
      input,
      await flow.waitForSignal('n'),
    ])
    const options = { priority: 4, group: 'g' }
    const results = await Promise.all(
      range(4).map(() => made.signalOrBegin('r', 'n', 1, 'a', options)),
    )
    expect(results.filter(({ isNew }) => isNew)).toHaveLength(1)
    expect(await made.find('r')).toMatchObject({ ...options, signals: [{}, {}, {}, {}] })
    await node.start()
    expect((await made.wait('r')).result).toEqual(['a', 1])
    expect(await made.signalOrBegin('r', 'n', 2, 'b')).toEqual({ id: 'r', isNew: true })
    expect((await made.wait('r')).result).toEqual(['b', 2])
  },

  async 'children get their options, and report to a parent in another process'(store) {
    const { node, another, expect } = store
    const ship = job(node, 'ship', { retainMs: 0, retainFailedMs: 0 })
    const made = workflow(node, 'order', {}, (_, flow) =>
      Promise.all([
        flow.run('low', ship, rich, { group: 'g' }),
        flow.run('high', ship, 'refuse', { group: 'g', priority: 8 }).catch(({ code }) => code),
        flow.run('later', ship, 0, { delayMs: dayMs }).catch(({ code }) => code),
      ]),
    )
    await node.start()
    await made.begin(0, { id: 'r' })
    await expect.poll(() => ship.stats()).toMatchObject({ waiting: 2, delayed: 1 })
    const [later] = await all(ship.list({ status: 'delayed' }))
    expect(later.parent).toEqual({ name: 'order', id: 'r' })
    const [worker, order] = [await another(), []]
    const shipping = job(worker, 'ship', { retainMs: 0, retainFailedMs: 0 })
    shipping.consume((input, { group }) => {
      order.push([input, group])
      return input === 'refuse' ? refuse('no') : input
    })
    await shipping.cancel(later.id)
    await worker.start()
    expect((await made.wait('r')).result).toStrictEqual([rich, 'refused', 'cancelled'])
    expect(order).toEqual([
      ['refuse', 'g'],
      [rich, 'g'],
    ])
    await expect.poll(() => idsOf(ship.list())).toEqual([])
  },

  async 'a child and its parent each have their own retainMs'(store) {
    const { node, expect } = store
    const ship = job(node, 'ship')
    ship.consume((input) => input)
    const made = workflow(node, 'order', { retainMs: 0 }, async (_, flow) => {
      await flow.run('a', ship, 'shipped')
      await flow.waitForSignal('go')
    })
    await node.start()
    await made.begin(0, { id: 'r' })
    await expect.poll(async () => (await made.find('r')).steps).toHaveLength(2)
    await setTimeout(quietMs)
    expect(await all(ship.list())).toMatchObject([{ status: 'completed', result: 'shipped' }])
    await made.signal('r', 'go')
    await expect.poll(() => made.find('r')).toBeUndefined()
  },

  async 'a cancel from another process aborts the step, ends the children and compensates'(store) {
    const { node, another, expect } = store
    const [running, undoing, undone] = [latch(), latch(), []]
    const ship = job(node, 'ship')
    workflow(node, 'order', {}, async (_, flow) => {
      const compensate = (result) => undoing.opened.then(() => undone.push(result))
      await flow.step('reserve', () => 'reserved', { compensate })
      flow.run('attached', ship, 'attached')
      flow.run('detached', ship, 'detached', { detached: true })
      const work = async ({ signal }) => {
        running.open()
        await aborted(signal)
        throw signal.reason
      }
      await flow.step('charge', work, { compensate })
    })
    const web = workflow(await another(), 'order', { concurrency: 0 }, () => {})
    await node.start()
    await web.begin(0, { id: 'r' })
    await running.opened
    await expect.poll(() => ship.stats()).toMatchObject({ waiting: 2 })
    expect(await web.cancel('r')).toBe(true)
    await expect.poll(() => idsOf(web.list({ status: 'compensating' }))).toEqual(['r'])
    expect(await web.stats()).toMatchObject({ compensating: 1, running: 0 })
    await expect(web.signal('r', 'a')).rejects.toMatchObject(notRunning)
    undoing.open()
    expect(await web.wait('r')).toEqual({ status: 'cancelled' })
    expect(undone).toEqual([undefined, 'reserved'])
    expect(await all(ship.list({ status: 'waiting' }))).toMatchObject([{ input: 'detached' }])
    expect(await all(ship.list({ status: 'cancelled' }))).toMatchObject([{ input: 'attached' }])
  },

  async 'a parked run is listed, never expires, takes signals, and obeys operators'(store) {
    const { node, expect } = store
    let isBroken = true
    const define = (retainMs) =>
      workflow(node, `order-${retainMs}`, { retainMs }, async (_, flow) => {
        await flow.step('charge', () => 1, { pivot: true })
        const shipped = await flow.step('ship', () => (isBroken ? refuse('no') : 'shipped'))
        return [shipped, await flow.waitForSignal('note')]
      })
    const [made, brief] = [define(dayMs), define(0)]
    await node.start()
    const ids = ['force', 'retry', 'skip']
    await Promise.all([made.beginAll(ids.map((id) => ({ id }))), brief.begin(0, { id: 'r' })])
    await expect.poll(() => made.stats()).toMatchObject({ parked: 3, running: 0, ready: 0 })
    await expect.poll(() => brief.stats()).toMatchObject({ parked: 1 })
    for (const id of ids) await made.signal(id, 'note', id)
    await setTimeout(quietMs)
    expect((await idsOf(made.list({ status: 'parked' }))).sort()).toEqual(ids)
    expect([(await brief.find('r')).status, await brief.discard('r')]).toEqual(['parked', false])
    isBroken = false
    const results = [made.force('force', 'written off'), made.retry('retry'), made.skip('skip')]
    expect(await Promise.all(results)).toEqual([true, true, true])
    expect(await Promise.all(ids.map((id) => made.wait(id)))).toMatchObject([
      { error: { code: 'forced' } },
      { result: ['shipped', 'retry'] },
      { result: [undefined, 'skip'] },
    ])
  },

  async 'a run that waits holds no permit'(store) {
    const { node, expect } = store
    const made = workflow(node, 'order', { permits: 1 }, (_, flow) => flow.waitForSignal('go'))
    await node.start()
    await made.beginAll([{ id: 'a' }, { id: 'b' }, { id: 'c' }])
    await suspended(store, made, 3)
    await made.signal('b', 'go', 1)
    expect((await made.wait('b')).result).toBe(1)
  },
}
