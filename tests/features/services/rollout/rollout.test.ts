import { describe, expect, it } from 'vitest'
import {
  client,
  procedure,
  type RolloutOptions,
  rollout,
  roundRobin,
  serve,
  service,
} from '../../../../src/api/services.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { type Endpoint, endpointAt } from '../../../../src/features/services/endpoint.ts'
import { healthyPicker } from '../../../../src/features/services/health/healthy-picker.ts'
import { operateRollout } from '../../../../src/features/services/rollout/operator-actions.ts'
import { releasePicker } from '../../../../src/features/services/rollout/release-picker.ts'
import {
  endCanary,
  readSplit,
  writeSplit,
} from '../../../../src/features/services/rollout/traffic-split.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'

const stock = service('stock', {
  procedures: { ask: procedure<void, string>({ idempotent: true }) },
})
const rules: RolloutOptions = {
  service: stock,
  percents: [50, 100],
  everyMs: 2_000,
  callsMin: 20,
  healthy: (next, present) =>
    next.errorShare <= present.errorShare + 0.2 && next.p99Ms <= present.p99Ms + 100,
}
const id = 'to-new'

/** The releases `old` and `new`, and a rollout that has begun. */
async function deployed(
  { node, another }: NodeFixture,
  percents: readonly number[],
  nodes: HoldfastNode[],
) {
  const pass = (ms: number) => sleep(node.runtime.timers, ms)
  const fault = { ofNew: async (): Promise<void> => {} }
  for (const release of ['old', 'new']) {
    const identity = { ...node.runtime.identity, process: release }
    const host = another({ release, runtime: { ...node.runtime, identity } })
    const ask = async () => (release === 'new' ? fault.ofNew().then(() => release) : release)
    serve(host, stock, { ask }, { reportLoad: true })
    nodes.push(host)
  }
  const controller = another()
  rollout(controller, 'stock', { ...rules, percents })
  nodes.push(controller)
  for (const one of nodes) await one.start()
  const canary = rollout(node, 'stock', { ...rules, percents })
  await canary.begin({ release: 'new' }, { id })
  await pass(1_000)
  const calls = client(node, stock, { timeoutMs: 5_000, endpointsMax: 1 })
  /** Twenty users call once a second. @returns the releases that answered. */
  async function traffic(seconds: number): Promise<string> {
    const results: Promise<string>[] = []
    for (let call = 0; call < seconds * 20; call++) {
      results.push(calls.ask(undefined, { key: `user-${call}` }).catch(() => 'failed'))
      await pass(50)
    }
    return [...new Set(await Promise.all(results))].sort().join()
  }
  const steps = async () => (await canary.find(id))?.steps.map(({ status }) => status).join()
  return { node, another, controller, canary, fault, traffic, pass, steps }
}

const released = (
  body: (made: Awaited<ReturnType<typeof deployed>>) => Promise<void>,
  percents = rules.percents,
) =>
  withNode(async (fixture) => {
    const nodes: HoldfastNode[] = []
    await body(await deployed(fixture, percents, nodes))
    for (const node of nodes) await node.stop()
  })

describe('rollout', () => {
  it(
    'BG-1, BG-3: holds without calls, goes on in another process, and commits',
    released(async ({ node, controller, canary, traffic, pass, steps }) => {
      await pass(5_000)
      expect(await steps()).toBe('running,pending')
      await controller.stop()
      await node.start()
      expect(await traffic(8)).toBe('new,old')
      expect(await canary.run({ release: 'new' }, { id })).toEqual({ status: 'committed' })
      expect(await canary.cancel(id, 'too late')).toBe(false)
      expect(await traffic(1)).toBe('new')
      await expect(canary.begin({ release: 'other' }, { id })).rejects.toMatchObject({
        code: 'id-reused',
      })
    }),
  )

  it.each(['committed', 'rolled-back'])(
    'ends as %s for the service that it began with, after the option has changed',
    (status) =>
      released(async ({ another, controller, traffic }) => {
        await controller.stop()
        const successor = another()
        const canary = rollout(successor, 'stock', { ...rules, service: 'stock@2' })
        if (status === 'committed') await successor.start().then(() => traffic(8))
        else await canary.cancel(id, 'no')
        const seen = [(await canary.find(id))?.end?.status, await traffic(1).then(() => traffic(1))]
        await successor.stop()
        expect(seen).toEqual([status, status === 'committed' ? 'new' : 'old'])
      })(),
  )

  it(
    'BG-4: a release that fails goes back, and the present one answers its retries',
    released(async ({ canary, fault, traffic }) => {
      fault.ofNew = () => Promise.reject(new Error('a bug'))
      expect(await traffic(4)).toBe('old')
      expect((await canary.find(id))?.end).toMatchObject({
        reason: expect.stringContaining('new had 100.0 % errors'),
      })
    }),
  )

  it(
    'BG-6: blue-green measures the present release, switches all, and switches back if slow',
    released(
      async ({ fault, traffic, pass, steps }) => {
        expect(await traffic(1)).toBe('old')
        await pass(1_000)
        fault.ofNew = () => pass(500)
        expect(await traffic(1)).toBe('new')
        await pass(1_000)
        expect([await steps(), await traffic(1)]).toEqual(['done,undone', 'old'])
      },
      [100],
    ),
  )

  it(
    'BG-1: one at a time; cancelling needs no controller, and works before the beginning',
    released(async ({ controller, canary, traffic, pass }) => {
      expect(await canary.run({ release: 'third' })).toMatchObject({
        reason: 'the rollout of new is under way',
      })
      expect(await canary.cancel('early', 'no')).toBe(true)
      expect(await canary.run({ release: 'third' }, { id: 'early' })).toMatchObject({
        reason: 'no',
      })
      expect(await traffic(1)).toBe('new,old')
      await controller.stop()
      expect(await canary.cancel(id, 'by hand')).toBe(true)
      await pass(1_000)
      expect(await traffic(1)).toBe('old')
    }),
  )

  it(
    'BG-3: an operator holds it; old measurements promote nothing; two clicks are one step',
    released(async ({ node, traffic, pass, steps }) => {
      await operateRollout(node, { name: 'stock', id, action: 'hold' })
      await traffic(4)
      await pass(1_000)
      await operateRollout(node, { name: 'stock', id, action: 'resume' })
      await pass(1_000)
      expect(await steps()).toBe('running,pending')
      for (const _ of [1, 2]) {
        await operateRollout(node, { name: 'stock', id, action: 'promote', step: 0 })
        await pass(1_000)
      }
      expect(await steps()).toBe('done,running')
    }),
  )

  it(
    'a commit keeps what callers know about the health of the new release',
    withNode(async ({ node }) => {
      const { runtime, observer } = node
      const records = await node.port('records')
      const canary = { release: 'new', percent: 100, window: 'w', reportMs: 50 }
      const split = { present: 'old', rollout: 'r', canary }
      await writeSplit(records, 's', { ...(await readSplit(records, 's')), split })
      const probe = ({ id }: Endpoint) => sleep(runtime.timers, 2_000).then(() => id !== 'sick')
      const options = { runtime, observer, service: 's', checks: { probe, everyMs: 60_000 } }
      const picker = releasePicker(
        node,
        's',
        (isCanary) => healthyPicker(roundRobin().picker(runtime), { ...options, isCanary }),
        { hasChecks: true },
      )
      const releases = Object.entries({ old: 'old', well: 'new', sick: 'new' })
      picker.update(releases.map(([id, release]) => ({ ...endpointAt(id), metadata: { release } })))
      await sleep(runtime.timers, 3_000)
      await endCanary(records, 's', 'r', true)
      await sleep(runtime.timers, 1_500)
      const picks = Array.from({ length: 4 }, () => picker.pick())
      picker.close()
      expect(picks.map((choice) => choice?.endpoint.id)).toEqual(['well', 'well', 'well', 'well'])
      expect(picks[0]?.release).toBeUndefined()
      await sleep(runtime.timers, 2_000)
    }),
  )

  it(
    'BG-2: every caller chooses the same users, as many as it says, and they stay chosen',
    withNode(async ({ node }) => {
      const { runtime, observer } = node
      const records = await node.port('records')
      const users = Array.from({ length: 10_000 }, (_, index) => `user-${index}`)
      async function chosenAt(percent: number): Promise<string[]> {
        const split = {
          present: 'old',
          rollout: 'r',
          canary: { release: 'new', percent, window: 'w', reportMs: 50 },
        }
        await writeSplit(records, 's', { ...(await readSplit(records, 's')), split })
        const picker = releasePicker(node, 's', () =>
          healthyPicker(roundRobin().picker(runtime), { runtime, observer, service: 's' }),
        )
        picker.update(
          ['old', 'new', 'dark'].map((release) => ({
            ...endpointAt(release),
            metadata: { release },
          })),
        )
        expect(picker.pick()).toBeUndefined()
        await picker.reading
        picker.close()
        return users.filter((user) => picker.pick(undefined, user)?.endpoint.id !== 'old')
      }
      const [one, ten] = [await chosenAt(1), await chosenAt(10)]
      // Three standard deviations.
      expect(Math.abs(one.length - 100)).toBeLessThan(30)
      expect(Math.abs(ten.length - 1_000)).toBeLessThan(90)
      expect(one.filter((user) => !ten.includes(user))).toEqual([])
      expect(await chosenAt(10)).toEqual(ten)
    }),
  )
})
