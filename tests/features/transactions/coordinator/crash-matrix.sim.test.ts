/** The crash matrix: one fault before and after each durable write of each way to commit; and where the ways differ. */
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import type { End } from '../../../../src/core/ports/durable.ts'
import type { Process } from '../../../../src/testing/simulator/world.ts'
import { inVirtualTime, type World } from '../../../../src/testing/world.ts'
import {
  type Banks,
  banksOf,
  faultInBooks,
  logWith,
  type Protocol,
  type Transfers,
  transfers,
} from '../../../scenarios/commit/transfers.sim.ts'
import { isLongRun } from '../../../scenarios/seed-budget.sim.ts'

interface Fixture {
  readonly world: World
  readonly banks: Banks
  readonly coordinator: Process
  /** The same definition in another process, on the machine `machine`. */
  readonly successor: Transfers
  readonly labels: Set<string>
  readonly heard: End['status'][]
  passMs(durationMs: number): Promise<void>
}
interface Cell {
  readonly protocol: Protocol
  readonly isRefused?: boolean
  readonly at?: string
  strike?(fixture: Fixture): void
}

function afterFault<Value>(
  { protocol, isRefused = false, at, strike }: Cell,
  check: (fixture: Fixture) => Promise<Value>,
): Promise<Value> {
  return inVirtualTime(async (world, runtime) => {
    const banks = banksOf(world)
    const node = world.node(runtime)
    const successor = transfers(node, protocol, banks)
    await node.start()
    const coordinator = world.machine('first').process('coordinator', async (own) => {
      async function point(label: string): Promise<void> {
        if (label === at && !fixture.labels.has(label)) strike?.(fixture)
        fixture.labels.add(label)
        await sleep(own.timers, 1)
      }
      const first = world.node(own, { records: logWith(world.embedded(), point) })
      const end = await transfers(first, protocol, banks, point)
        .run({ id: 't', isRefused }, { id: 't' })
        .catch(() => undefined)
      if (end !== undefined) fixture.heard.push(end.status)
      await sleep(own.timers, 86_400_000)
    })
    const passMs = (durationMs: number) => sleep(runtime.timers, durationMs)
    const fixture: Fixture = {
      world,
      banks,
      coordinator,
      successor,
      passMs,
      labels: new Set(),
      heard: [],
    }
    await passMs(5_000)
    return check(fixture).finally(() => node.stop())
  })
}

const strikes = {
  'the coordinator dies': ({ coordinator }: Fixture) => coordinator.kill(),
  'the coordinator stands still': ({ coordinator }: Fixture) => coordinator.pause(3_000),
  'the source crashes': ({ banks }: Fixture) => banks[0].model.crash(500),
  'the target crashes': ({ banks }: Fixture) => banks[1].model.crash(500),
}

describe.each([
  ['tcc', 14, 12],
  ['two-phase', 14, 10],
  ['last-resource', 14, 13],
  ['three-phase', 20, 10],
  ['saga', 12, 20],
  ['saga-branches', 14, 22],
] as const)('TP-2, TC-8, TH-1, SG-1: %s', (protocol, ofCommit, ofRefusal) => {
  it.each([false, true])('one end at every fail point; refused: %s', async (isRefused) => {
    const { labels, heard } = await afterFault({ protocol, isRefused }, async (fixture) => fixture)
    expect(heard).toEqual([isRefused ? 'rolled-back' : 'committed'])
    expect(labels.size).toBe(isRefused ? ofRefusal : ofCommit)
    const cells = [...labels].flatMap((at) =>
      Object.entries(strikes).map(([fault, strike]) => ({ at, fault, strike })),
    )
    const stride = isLongRun ? 1 : 7
    for (const { at, fault, strike } of cells.filter((_, index) => index % stride === 0)) {
      await afterFault({ protocol, isRefused, at, strike }, async (fixture) => {
        const { status } = await fixture.successor.run({ id: 't', isRefused }, { id: 't' })
        expect(fixture.labels).toContain(at)
        expect(faultInBooks(fixture.banks, 't', status), `${fault} ${at}`).toBeUndefined()
        expect(fixture.heard.filter((end) => end !== status)).toEqual([])
      })
    }
  })
})

it('TC-2: the try of a paused coordinator comes after its cancel, and reserves nothing', () =>
  afterFault(
    { protocol: 'tcc', at: 'before source apply', strike: strikes['the coordinator stands still'] },
    async ({ banks, heard }) => {
      expect([heard, faultInBooks(banks, 't', 'rolled-back')]).toEqual([['rolled-back'], undefined])
    },
  ))

describe('the coordinator dies, and nobody reaches its log', () => {
  function strike({ world, coordinator }: Fixture): void {
    coordinator.kill()
    world.faults.partition('machine', 'store')
  }

  it('TP-5, TP-6: two-phase commit blocks until the log is back', () =>
    afterFault(
      { protocol: 'two-phase', at: 'after log resolved', strike },
      async ({ world, banks, passMs, successor }) => {
        await passMs(60_000)
        expect(banks.map(({ model }) => model.prepared.size)).toEqual([1, 1])
        world.faults.heal()
        await successor.wait('t')
        expect(faultInBooks(banks, 't', 'committed')).toBeUndefined()
      },
    ))

  it.each([
    ['before source note', 'rolled-back'],
    ['after source note', 'committed'],
  ] as const)('TH-1, TH-3: three-phase commit ends without it; %s: %s', (at, status) =>
    afterFault({ protocol: 'three-phase', at, strike }, async ({ world, banks, successor }) => {
      expect(faultInBooks(banks, 't', status)).toBeUndefined()
      world.faults.heal()
      expect((await successor.wait('t')).status).toBe(status)
    }),
  )
})

describe('the network splits: the coordinator and the source on one side, all else on the other', () => {
  function strike({ world, banks: [source, target] }: Fixture): void {
    world.faults.partition('first', 'store')
    source.model.cutOff.add('machine')
    target.model.cutOff.add('first')
  }
  function heal({ world, banks, successor }: Fixture): Promise<End<unknown>> {
    world.faults.heal()
    for (const { model } of banks) model.cutOff.clear()
    return successor.wait('t')
  }

  it('TH-2: three-phase commit loses money, and says mixed', () =>
    afterFault({ protocol: 'three-phase', at: 'after source note', strike }, async (fixture) => {
      const reason = 'the decision is rolled-back, but step "source" is committed'
      expect(await heal(fixture)).toEqual({ status: 'mixed', reason })
      expect(fixture.banks.map(({ model }) => model.journal.length)).toEqual([1, 0])
    }))

  it('TH-2: two-phase commit waits, and loses nothing', () =>
    afterFault({ protocol: 'two-phase', at: 'before log resolved', strike }, async (fixture) => {
      expect(faultInBooks(fixture.banks, 't', (await heal(fixture)).status)).toBeUndefined()
    }))
})
