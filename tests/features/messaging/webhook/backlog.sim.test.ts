import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { webhook } from '../../../../src/features/messaging/webhook/webhook.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'

const secrets = [`whsec_${'A'.repeat(32)}`]
const hosts = Array.from({ length: 11 }, (_, index) => `127.0.0.1:${8080 + index}`)
const [healthy = '', ...others] = hosts

async function setUp({ node, world }: NodeFixture) {
  const { clock, timers } = node.runtime
  const hook = webhook(node, 'paid', { secrets, allow: hosts })
  await node.start()
  let sentCount = 0
  return {
    hook,
    now: () => clock.monotonicMs(),
    pass: (ms: number) => sleep(timers, ms),
    /** @param tookMs gives `undefined` for no answer. @returns when the requests arrived. */
    receive(host: string, tookMs: (count: number) => number | undefined) {
      const arrivalsMs: number[] = []
      world.receives(host, () => {
        const afterMs = tookMs(arrivalsMs.push(clock.monotonicMs()))
        return afterMs === undefined ? undefined : { status: 200, afterMs }
      })
      return arrivalsMs
    },
    async send(host: string, count: number, payload = '') {
      const ids = Array.from({ length: count }, () => String(sentCount++))
      await Promise.all(ids.map((id) => hook.send(payload, { to: `http://${host}/`, id })))
      return ids
    },
  }
}

describe('BN-4: a backlog of webhooks', () => {
  it.each([
    ['silent', undefined, ''],
    ['slow', 8_000, ''],
    ['silent, with large payloads,', undefined, 'x'.repeat(33_000)],
  ])('ten receivers that become %s in turn do not delay a healthy one', (_, tookMs, payload) =>
    withNode(async (fixture) => {
      const { receive, send, pass } = await setUp(fixture)
      const arrivals = receive(healthy, () => 20)
      for (const host of others) {
        receive(host, (count) => (count === 1 ? 10 : tookMs))
        await send(host, 1)
        await pass(50)
        await send(host, 70, payload)
      }
      for (let round = 1; round <= 40; round += 1) {
        await send(healthy, 2, payload)
        await pass(900)
        expect(arrivals).toHaveLength(2 * round)
      }
    })(),
  )

  it(
    'drains at the pace of the slots, with one attempt each',
    withNode(async (fixture) => {
      const { hook, receive, send, pass } = await setUp(fixture)
      const arrivals = receive(healthy, () => 200)
      const ids = await send(healthy, 960)
      await pass(5_000)
      expect(arrivals).toHaveLength(960)
      await pass(60_000)
      expect(arrivals).toHaveLength(960)
      expect(await hook.find(ids.at(-1) ?? '')).toMatchObject({ status: 'delivered', attempts: 1 })
    }),
  )

  it(
    'drains as soon as a slow receiver is fast again',
    withNode(async (fixture) => {
      const { receive, send, pass } = await setUp(fixture)
      const arrivals = receive(healthy, (count) => (count <= 60 ? 3_000 : 10))
      await send(healthy, 300)
      await pass(4_000)
      expect(arrivals).toHaveLength(300)
    }),
  )

  it(
    'waits out one pause for attempts that failed together, then a doubled one, and drains after a probe',
    withNode(async (fixture) => {
      const { receive, send, pass, now } = await setUp(fixture)
      let isUp = false
      const arrivals = receive(healthy, () => (isUp ? 10 : undefined))
      const startMs = now()
      await send(healthy, 40)
      await pass(16_000)
      await send(healthy, 200)
      await pass(40_000)
      expect(arrivals).toHaveLength(41)
      expect(Math.round((Number(arrivals[40]) - startMs) / 1_000)).toBe(25)
      isUp = true
      await pass(3_000)
      expect(arrivals).toHaveLength(41)
      await pass(2_000)
      expect(arrivals).toHaveLength(41 + 240)
    }),
  )

  it(
    'is taken by another process when its own has stopped',
    withNode(async (fixture) => {
      const { receive, send, pass } = await setUp(fixture)
      const arrivals = receive(healthy, () => 500)
      await send(healthy, 200)
      await pass(100)
      await fixture.node.stop()
      const heir = fixture.another()
      webhook(heir, 'paid', { secrets, allow: hosts })
      await heir.start()
      await sleep(heir.runtime.timers, 20_000)
      expect(arrivals).toHaveLength(200)
      await heir.stop()
    }),
  )
})
