/** `allJobs` and timed pauses, with the worker in another node. */
import { allJobs, job } from 'holdfast/jobs'
import { dayMs, idsOf, range } from '../helpers.ts'
import type { Cases } from './fixture.ts'

export const searchCases: Cases = {
  async 'allJobs neither skips nor repeats while jobs change their status'(store) {
    const { node, expect } = store
    const tags = { customer: 'c7' }
    const ids = range(1_100).map((at) => String(at).padStart(4, '0'))
    const mail = job(node, 'mail')
    await mail.beginAll(ids.map((id) => ({ id, input: 0, tags })))
    await job(node, 'sms').begin(0, { id: 'last', tags })
    const all = allJobs(await store.another())
    const cancelling = mail.cancelAll({ limit: 300 })
    for (const filter of [{}, { tags }]) {
      expect(await all.count(filter)).toBe(1_101)
      expect(await idsOf(all.list(filter))).toEqual([...ids, 'last'].reverse())
    }
    await cancelling
    expect(await idsOf(all.list({ order: 'oldest', offset: 1_099 }))).toEqual(['1099', 'last'])
    expect(await mail.count({ tags, status: 'cancelled' })).toBe(300)
  },

  async 'a timed pause outlasts its caller, and holds back only its name'(store) {
    const { node, expect } = store
    const caller = await store.another()
    await job(caller, 'held').pause({ forMs: dayMs })
    await job(caller, 'plain').pause({ forMs: 700 })
    await job(caller, 'limited').pause({ forMs: 700 })
    const names = await allJobs(caller).names()
    await caller.stop()
    const all = [job(node, 'held'), job(node, 'limited', { permits: 1 }), job(node, 'plain')]
    for (const one of all) one.consume(() => {})
    await Promise.all(all.map((one) => one.begin(0, { id: 'a' })))
    await node.start()
    for (const at of [1, 2]) {
      await all[at].wait('a')
      expect((await all[at].find('a')).startedAtMs).toBeGreaterThanOrEqual(
        names[at].pausedUntilMs ?? 0,
      )
    }
    expect(await all[0].stats()).toMatchObject({
      waiting: 1,
      pausedUntilMs: names[0].pausedUntilMs,
    })
    await all[0].resume()
    await all[0].wait('a')
  },
}
