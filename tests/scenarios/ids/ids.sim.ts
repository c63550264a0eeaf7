/**
 * Snowflakes, segments of a sequence and a counter under faults. Processes of one machine take ids and buy from one
 * stock, over a connection to the records that loses answers. They are killed and stopped, the machine loses power, its
 * clock is set forwards and back.
 *   came-twice    No id comes twice, wherever it was made.
 *   shrank        The ids of one process grow.
 *   oversold      As many pieces are gone as buyers were told yes, and never more than there were.
 *   two-answers   A buyer who asks again hears the same.
 *   no-progress   After healing there are ids, and every buyer has an answer.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { OutcomeUnknownError } from '../../../src/core/errors/errors.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import { snowflakeIds } from '../../../src/features/coordination/ids/snowflake.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { openUnreliableRecords } from '../decision/unreliable-store.sim.ts'
import { attempt, untilSuccess } from '../retries.sim.ts'

/** A mutant, which shows that the scenario detects such a bug. */
export interface IdsPlant {
  readonly store?: (store: RecordStore) => RecordStore
  readonly durability?: 'full' | 'relaxed'
  /** A buyer who has no answer asks again as if he were another. */
  readonly forgetful?: boolean
}

interface Checkers {
  made(kind: string, process: string, id: bigint): void
  asks(buyer: string): void
  answered(buyer: string, got: boolean): void
  readonly buyers: ReadonlyMap<string, boolean | undefined>
}

const stock = 40n
const segment = 5
/** Before the faults end, so that the last checker finds nobody who is just buying. */
const shopClosesMs = 3_500
const place = ['counter', 'stock'] as const
/** Longer than the wall clock may be set forward: a step counts as time that has passed. */
const buying = { by: -1, min: -Number(stock), retainMs: 604_800_000 }

export function idsScenario(plant: IdsPlant = {}): (world: World) => void {
  return (world) => {
    const machine = world.machine('m')
    const checkers = createCheckers(world)
    for (const name of ['a', 'b', 'c']) {
      machine.process(name, async (runtime) => {
        const records = await untilSuccess(runtime, () => open(runtime, plant, 0.15))
        await Promise.all([
          makeIds(world, runtime, records, checkers),
          takeSegments(runtime, records, checkers),
          buy(world, runtime, records, checkers, plant),
        ])
      })
    }
    const verify = (runtime: Runtime): Promise<void> => checkAll(world, runtime, plant, checkers)
    world.afterHealing('no-progress', verify, { machine: 'm' })
  }
}

function createCheckers(world: World): Checkers {
  const ids = new Set<string>()
  const last = new Map<string, bigint>()
  const buyers = new Map<string, boolean | undefined>()
  return {
    buyers,
    made(kind, process, id) {
      const name = `${kind} ${id}`
      if (ids.has(name)) world.fail('came-twice', name)
      ids.add(name)
      const before = last.get(`${kind} ${process}`) ?? 0n
      if (id <= before) world.fail('shrank', `${kind} from ${before} to ${id}`)
      last.set(`${kind} ${process}`, id)
    },
    asks: (buyer) => void buyers.set(buyer, buyers.get(buyer)),
    answered(buyer, got) {
      const before = buyers.get(buyer)
      if (before !== undefined && before !== got) {
        world.fail('two-answers', `${buyer} heard ${before} and ${got}`)
      }
      buyers.set(buyer, got)
    },
  }
}

async function makeIds(
  world: World,
  runtime: Runtime,
  records: RecordStore,
  checkers: Checkers,
): Promise<void> {
  // Few numbers and short reservations, so that processes meet.
  const ids = snowflakeIds(runtime, records, { name: 'order', workers: 5, reserveMs: 300 })
  for (;;) {
    for (let count = roll(runtime, 20); count > 0; count -= 1) {
      const id = await attempt(ids.next())
      if (id === undefined) world.reached('no id for now')
      else checkers.made('snowflake', runtime.identity.incarnation, id)
    }
    await sleep(runtime.timers, roll(runtime, 200))
  }
}

/** As `sequence` does. */
async function takeSegments(
  runtime: Runtime,
  records: RecordStore,
  checkers: Checkers,
): Promise<void> {
  for (;;) {
    const last = await attempt(records.add('sequence', 'customer', { by: segment }))
    for (let behind = segment - 1; last !== undefined && behind >= 0; behind -= 1) {
      checkers.made('sequence', runtime.identity.incarnation, last - BigInt(behind))
    }
    await sleep(runtime.timers, roll(runtime, 300))
  }
}

async function buy(
  world: World,
  runtime: Runtime,
  records: RecordStore,
  checkers: Checkers,
  { forgetful = false }: IdsPlant,
): Promise<void> {
  while (world.nowMs() < shopClosesMs) {
    const buyer = runtime.random.id('buyer').slice(0, 12)
    checkers.asks(buyer)
    for (let tries = 0; checkers.buyers.get(buyer) === undefined; tries += 1) {
      const id = forgetful ? `${buyer}-${tries}` : buyer
      const sold = await untilSuccess(runtime, async () => ({
        left: await records.add(...place, { ...buying, id }),
      }))
      checkers.answered(buyer, sold.left !== undefined)
      world.reached(sold.left === undefined ? 'sold out' : 'sold')
    }
    await sleep(runtime.timers, roll(runtime, 300))
  }
}

async function checkAll(
  world: World,
  runtime: Runtime,
  plant: IdsPlant,
  checkers: Checkers,
): Promise<void> {
  const records = await open(runtime, plant, 0)
  // With all numbers: those of the scenario are taken until a clock that was set back has caught up.
  const ids = snowflakeIds(runtime, records, { name: 'order' })
  checkers.made(
    'snowflake',
    runtime.identity.incarnation,
    await untilSuccess(runtime, () => ids.next()),
  )
  for (const buyer of [...checkers.buyers.keys()].sort()) {
    const left = await records.add(...place, { ...buying, id: buyer })
    checkers.answered(buyer, left !== undefined)
  }
  const sold = [...checkers.buyers.values()].filter((got) => got).length
  const found = await records.get(...place)
  const gone = -Number(found?.value ?? 0)
  if (gone !== sold || gone > Number(stock)) {
    world.fail('oversold', `${gone} of ${stock} pieces are gone, and ${sold} were sold`)
  }
}

async function open(
  runtime: Runtime,
  { store, durability = 'full' }: IdsPlant,
  share: number,
): Promise<RecordStore> {
  const records = await openUnreliableRecords(runtime, { share, durability })
  const random = (): number => runtime.random.fraction('bad-line-of-additions')
  const unreliable: RecordStore = {
    ...records,
    async add(...addition) {
      if (random() >= share) return records.add(...addition)
      if (random() < 0.5) await records.add(...addition)
      throw new OutcomeUnknownError('the request or its answer got lost')
    },
  }
  return store?.(unreliable) ?? unreliable
}

const roll = (runtime: Runtime, sides: number): number =>
  Math.floor(runtime.random.fraction('rolls') * sides)
