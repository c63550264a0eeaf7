/** What the store decides about the requests, streams, tags and forks of a workflow run. All values are encrypted. */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { all, idsOf, range, rich } from '../helpers.ts'
import type { Cases, Store } from './fixture.ts'

const secrets = ['a secret that is long enough to be accepted here']

/** Starts a worker. @returns the same workflow in a process that does not execute it. */
async function deployed({ another }: Store, run, options = {}) {
  const [worker, web] = [await another({ secrets }), await another({ secrets })]
  workflow(worker, 'order', options, run)
  await worker.start()
  return workflow(web, 'order', { ...options, concurrency: 0 }, run)
}

export const messageCases: Cases = {
  async 'each request gets its own reply while the run continues as new'(store) {
    const web = await deployed(store, async (total, flow) => {
      for (const _ of range(7)) {
        const { payload, reply } = await flow.waitForRequest('add')
        total += 1
        reply([payload, total])
      }
      return flow.continueAsNew(total)
    })
    await web.begin(0, { id: 'r' })
    const request = (n) => web.ask('r', 'add', n, { id: `request-${n}` })
    const senders = range(4).map(async (sender) => {
      const replies = []
      for (const n of range(10)) replies.push(await request(10 * sender + n))
      return replies
    })
    const replies = (await Promise.all(senders)).flat()
    store.expect(replies.map(([payload]) => payload)).toEqual(range(40))
    store.expect(new Set(replies.map(([, total]) => total)).size).toBe(40)
    store.expect(await request(3)).toEqual(replies[3])
  },

  async 'a request that a forced run has not read is handled once if it is repeated after resume'(
    store,
  ) {
    const web = await deployed(store, async (_, flow) => {
      await flow.waitForSignal('open')
      for (let count = 1; ; count++) (await flow.waitForRequest('add')).reply(count)
    })
    await web.begin(0, { id: 'r' })
    const request = (id) => web.ask('r', 'add', 0, { id })
    const unread = ['a', 'b'].map((id) => request(id).catch(({ outcome }) => outcome))
    const listKeyed = async () => (await web.export())[0]?.entries.filter(({ key }) => key)
    await store.expect.poll(listKeyed, { timeout: 20_000 }).toHaveLength(2)
    await web.force('r', 'stuck')
    store.expect(await Promise.all(unread)).toEqual(['not-applied', 'not-applied'])
    await web.resume('r')
    await web.signal('r', 'open')
    store.expect([await request('b'), await request('b'), await request('c')]).toEqual([1, 1, 2])
  },

  async 'concurrent senders that replace ended runs deliver each id once'(store) {
    const got = new Map()
    const run = async (_, flow) => {
      const payload = await flow.waitForSignal('paid')
      await flow.step('credit', ({ id }) => void got.set(id, payload))
    }
    const web = await deployed(store, run)
    const other = workflow(await store.another({ secrets }), 'order', { concurrency: 0 }, run)
    const send = (runs, n, more?) => runs.signalOrBegin('r', 'paid', n, n, { id: `${n}`, ...more })
    for (const n of range(4)) {
      await Promise.all([web, other].flatMap((runs) => [send(runs, n), send(runs, 0)]))
      await web.wait('r')
    }
    store.expect(await web.find('r')).toMatchObject({ input: 3, continuations: 0 })
    for (const n of [4, 1]) await send(web, n, { group: 'another' }).then(() => web.wait('r'))
    store.expect([...got.values()]).toEqual(range(5))
  },

  async 'a stream is read in order from another process, and goes with its run'(store) {
    const web = await deployed(store, async (count, flow) => {
      if (count === 0) return
      flow.emit('n', rich)
      await flow.step('many', ({ emit }) => {
        for (const n of range(count)) emit('n', n)
      })
      await flow.waitForSignal('read')
      return flow.continueAsNew(0)
    })
    await web.begin(1_500, { id: 'r' })
    const values = []
    for await (const { value } of web.stream('r', 'n')) {
      if (values.push(value) === 1_501) await web.signal('r', 'read')
    }
    store.expect(values).toStrictEqual([rich, ...range(1_500)])
    await web.discard('r')
    await web.run(0, { id: 'r' })
    store.expect(await all(web.stream('r', 'n'))).toEqual([])
  },

  async 'a fork past its pivot cannot be cancelled before a worker takes it'(store) {
    const web = await deployed(store, async (_, flow) => {
      await flow.step('charge', () => {}, { pivot: true })
      await flow.step('ship', () => {})
    })
    await web.run(0, { id: 'r' })
    await web.pause()
    for (const before of ['charge', 'ship']) await web.fork('r', { before, id: before })
    store.expect(await web.stats()).toMatchObject({ delayed: 0, waiting: 1, running: 1, ready: 2 })
    store.expect([await web.cancel('charge'), await web.cancel('ship')]).toEqual([true, false])
    await web.resume()
    store.expect((await web.wait('ship')).status).toBe('completed')
  },

  async 'one of the forks of an ended run compensates its step'(store) {
    const refunds = []
    const web = await deployed(store, async (_, flow) => {
      await flow.step('charge', () => {}, { compensate: (_, { id }) => void refunds.push(id) })
      ;(await flow.waitForRequest('charged')).reply()
      await flow.waitForSignal('never')
    })
    await web.begin(0, { id: 'r' })
    await web.ask('r', 'charged')
    await web.force('r', 'replaced')
    const ended = await web.find('r')
    const forks = await Promise.all(range(3).map(() => web.fork('r', { before: 'charged' })))
    await Promise.all(forks.map(({ id }) => web.cancel(id).then(() => web.wait(id))))
    store.expect(refunds.map((id) => id.split('@')[0])).toEqual(['order/r/charge'])
    await store.expect(web.resume('r')).rejects.toMatchObject({ code: 'cannot-resume' })
    store.expect(await web.find('r')).toEqual(ended)
  },

  async 'a run is found by the tags that it has set, and its fork has them too'(store) {
    const web = await deployed(store, async (_, flow) => {
      const ids = await Promise.all(range(600).map((n) => flow.step(`n${n}`, ({ id }) => id)))
      flow.tag({ stage: 'packed', draft: undefined })
      await flow.step('ship', () => (flow.id === 'r' ? refuse('no carrier') : undefined))
      return ids[599]
    })
    await web.run(0, { id: 'r', tags: { draft: 'yes' } })
    await web.fork('r', { before: 'ship', id: 'again' })
    store.expect((await web.wait('again')).result).toMatch(/^order\/r\/n599@/)
    store.expect(await idsOf(web.list({ tags: { stage: 'packed' } }))).toEqual(['again', 'r'])
    store.expect(await idsOf(web.list({ tags: { draft: 'yes' } }))).toEqual([])
  },
}
