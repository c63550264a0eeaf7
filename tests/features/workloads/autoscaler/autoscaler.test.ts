import { expect, it } from 'vitest'
import {
  autoscaler,
  cpuLoad,
  customLoad,
  queueLoad,
  workload,
} from '../../../../src/api/compute.ts'
import type { MeasuredLoad } from '../../../../src/features/workloads/autoscaler/loads.ts'
import { createStabilizer } from '../../../../src/features/workloads/autoscaler/stabilization.ts'
import { withAgents } from '../../../scenarios/workload/fixture.sim.ts'

const definition = { command: ['web'], copies: 2, needs: { cpu: 0.25 } }
const bounds = { copiesMin: 1, copiesMax: 12, everyMs: 2_000, stabilizationMs: 6_000 }

it(
  'AS-1, AS-4: of two processes one scales by processor time, and says why',
  withAgents(async ({ node, another, addAgent, behave, running, heard, pass }) => {
    let cores = 0.7
    behave((_, ageMs) => {
      let [cpuMs, atMs] = [0, 0]
      return {
        usage() {
          cpuMs += ((ageMs() - atMs) * cores) / running().length
          atMs = ageMs()
          return { cpuMs, memoryMb: 1 }
        },
      }
    })
    await addAgent('a')
    for (const own of [node, another()]) {
      autoscaler(own, 'web', {
        ...bounds,
        workload: workload(own, 'web', definition),
        target: [cpuLoad({ share: 0.5 })],
      })
      await own.start()
    }
    await pass(15_000)
    expect(heard('workloadScaled')).toMatchObject([
      { from: 2, to: 6, reason: 'the copies use 0.70 cpu' },
    ])
    cores = 0.01
    await pass(20_000)
    expect(running()).toHaveLength(1)
  }),
)

it('AS-1: a copy without a measurement neither adds to the need nor lets it shrink', async () => {
  const meter = (cpuLoad({ share: 0.5 }) as MeasuredLoad).meter()
  async function need(cpu: number) {
    const copies = [
      { id: 'a', restarts: 0, state: 'ready', cpu },
      { id: 'b', restarts: 0, state: 'starting', cpu: 9 },
      undefined,
    ] as const
    return (await meter({ nowMs: 0, wanted: 3, cpu: 1, copies }))?.copies
  }
  expect([await need(0.25), await need(1), await need(2)]).toEqual([2.5, 3, 4])
})

it.for([
  ['is absent', (): undefined => undefined],
  ['is no number', () => Number.NaN],
  ['throws', () => Promise.reject(new Error('down'))],
  ['hangs', () => new Promise<number>(() => {})],
] as const)(
  'AS-4: while a measurement %s it grows by the others, but does not shrink',
  ([, read]) =>
    withAgents(async ({ node, heard, pass }) => {
      let visits = 50
      const target = [
        customLoad('broken', { read, perCopy: 1 }),
        customLoad('visits', { read: () => visits, perCopy: 10 }),
      ]
      autoscaler(node, 'web', { ...bounds, workload: workload(node, 'web', definition), target })
      await node.start()
      await pass(8_000)
      visits = 0
      await pass(20_000)
      expect(heard('workloadScaled')).toMatchObject([{ to: 5 }])
      expect(heard('measurementMissed')).toMatchObject([{ load: 'broken' }])
    })(),
)

it(
  'AS-3: it scales to zero, and wakes for a message that is due',
  withAgents(async ({ node, addAgent, running, pass }) => {
    await addAgent('a')
    const stats = { waiting: 5, delayed: 5, inFlight: 0, oldestMs: 0 }
    const target = [queueLoad({ stats: async () => stats }, { oldestMs: 60_000 })]
    autoscaler(node, 'web', {
      ...bounds,
      copiesMin: 0,
      workload: workload(node, 'web', definition),
      target,
    })
    await node.start()
    await pass(13_000)
    expect(running()).toEqual([])
    stats.delayed = 4
    await pass(3_000)
    expect(running()).toEqual(['a:web'])
  }),
)

it('AS-2: a queue that hides what is in flight is not taken for idle when nothing waits', async () => {
  async function needAfterBacklog(inFlight: number) {
    let stats = { waiting: 90, inFlight, oldestMs: 2_000 }
    const load = queueLoad({ stats: async () => stats }, { oldestMs: 1_000 }) as MeasuredLoad
    const meter = load.meter()
    const copies = Array(10).fill({ id: 'a', restarts: 0, state: 'ready' })
    const need = (nowMs: number) => meter({ nowMs, wanted: 10, cpu: 1, copies })
    for (const nowMs of [0, 1_000]) await need(nowMs)
    stats = { waiting: 0, inFlight: 0, oldestMs: 0 }
    return (await need(2_000))?.copies
  }
  expect([await needAfterBacklog(10), await needAfterBacklog(0)]).toEqual([0, 8])
})

it('AS-2: steps are limited, an oscillation is ridden out, and a new leader waits a window', () => {
  function course(start: number, needs: readonly number[]): number[] {
    const decide = createStabilizer({ copiesMin: 3, copiesMax: 40, stabilizationMs: 3 })
    const copies = [start]
    for (const [at, need] of needs.entries()) copies.push(decide(at, copies[at] ?? 0, [need]))
    return copies.slice(1)
  }
  expect(course(3, [99, 99, 99, 99])).toEqual([7, 14, 28, 40])
  expect(course(20, [20, 4, 21.9, 4, 18.1, 4])).toEqual([20, 20, 20, 20, 20, 20])
  expect(course(20, [0, 0, 0, 0, 0, 0])).toEqual([20, 20, 20, 10, 5, 3])
})

it(
  'a second autoscaler of one workload is refused, because its loads would never count',
  withAgents(async ({ node }) => {
    const target = [customLoad('visits', { read: () => 1, perCopy: 1 })]
    const options = { ...bounds, workload: workload(node, 'web', definition), target }
    const first = autoscaler(node, 'one', options)
    expect(autoscaler(node, 'one', options)).toBe(first)
    expect(() => autoscaler(node, 'two', options)).toThrow('has the autoscaler "one"')
    await first.stop()
    autoscaler(node, 'two', options)
  }),
)

it(
  'cpuLoad needs a copy and a reservation to measure',
  withAgents(async ({ node }) => {
    const options = {
      ...bounds,
      workload: workload(node, 'web', { command: ['web'], copies: 1 }),
      target: [cpuLoad({ share: 0.5 })],
    }
    expect(() => autoscaler(node, 'web', options)).toThrow('needs.cpu of the workload "web" is 0')
    expect(() => autoscaler(node, 'web', { ...options, copiesMin: 0 })).toThrow(
      'copiesMin of the autoscaler "web" is 0',
    )
  }),
)

it(
  'AS-4: a measurement that fails now and then is reported, and does not keep the workload at its peak',
  withAgents(async ({ node, heard, pass }) => {
    let readings = 0
    const read = () => (++readings % 3 === 0 ? Promise.reject(new Error('timeout')) : 0)
    const web = workload(node, 'web', definition)
    const target = [customLoad('visits', { read, perCopy: 1 })]
    autoscaler(node, 'web', { ...bounds, workload: web, target })
    await node.start()
    await pass(20_000)
    expect((await web.status()).wanted).toBe(1)
    expect(heard('measurementMissed')).toMatchObject([{ error: 'Error: timeout' }])
  }),
)

it(
  'AS-4: a measurement that hangs is called ten times at most, and reported each minute',
  withAgents(async ({ node, heard, pass }) => {
    let calls = 0
    const read = () => new Promise<number>(() => void calls++)
    const target = [customLoad('visits', { read, perCopy: 1 })]
    autoscaler(node, 'web', { ...bounds, workload: workload(node, 'web', definition), target })
    await node.start()
    await pass(70_000)
    expect(calls).toBe(10)
    expect(heard('measurementMissed').map(({ error }) => error)).toEqual([
      'no answer within 2000 ms',
      '10 calls have not returned',
    ])
  }),
)

it('queueLoad reads statistics of jobs, and names a field that is missing', async () => {
  const needOf = (stats: object) =>
    (
      queueLoad(
        { begin() {}, consume() {}, stats: async () => stats as never },
        { oldestMs: 1_000 },
      ) as MeasuredLoad
    ).meter()({ nowMs: 0, wanted: 0, cpu: 1, copies: [] })
  const stats = { ready: 1, waiting: 0, delayed: 5, running: 9, inFlight: 0, oldestMs: 10 }
  expect((await needOf(stats))?.copies).toBe(1)
  expect((await needOf({ ...stats, ready: 0 }))?.copies).toBe(0)
  await expect(needOf({ waiting: 1 })).rejects.toThrow('inFlight of stats()')
})
