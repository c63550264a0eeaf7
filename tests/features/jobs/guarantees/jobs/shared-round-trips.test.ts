/** Names share round trips, and no failure. */
import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { onExchange, range } from '../helpers.ts'
import { between } from '../matchers.ts'
import { test } from '../virtual-time.ts'

describe('names', () => {
  const consumeAll = (count) => (own) =>
    range(count).map((at) => job(own, `name-${at}`).consume(() => {}))

  test('share their polls', async ({ deploy, pass }) => {
    const polls = []
    for (const count of [1, 100]) {
      const { node } = await deploy(consumeAll(count))
      await pass(1_000)
      let calls = 0
      await onExchange(node, (_requests, _options, send) => ++calls && send())
      await pass(20_000)
      polls.push(calls)
      await node.stop()
    }
    const [ofOneName, ofAllNames] = polls
    expect(ofOneName).toEqual(between(4, 20))
    expect(ofAllNames).toBeLessThanOrEqual(2 * ofOneName)
  })

  test('take turns at being first while they have more due jobs than a call promotes', async (fixture) => {
    const { node } = await fixture.deploy(consumeAll(3))
    const firsts = []
    await onExchange(node, async (requests, _options, send) => {
      const hasMoreDue = firsts.push(requests[0].name) < 6
      return (await send()).map((result) => ({ ...result, hasMoreDue }))
    })
    await fixture.pass(6_000)
    expect(new Set(firsts.slice(0, 6)).size).toBe(3)
  })

  test('go on while the exchanges of one of them fail', async ({ node, deploy, events }) => {
    const worker = await deploy(consumeAll(3))
    await onExchange(worker.node, async (requests, _options, send) => {
      if (requests.some(({ name }) => name === 'name-1')) throw new Error('a damaged page')
      return send()
    })
    const ends = range(3).map((at) =>
      job(worker.node, `name-${at}`)
        .run(at)
        .catch(() => {}),
    )
    expect([await ends[0], await ends[2]]).toMatchObject(Array(2).fill({ status: 'completed' }))
    expect(await job(node, 'name-1').stats()).toMatchObject({ waiting: 1 })
    expect(events('backgroundFailed').map(({ name }) => name)).toContain('name-1')
  })
})
