/**
 * The checkpoint primitive under faults. Two or three processes of one machine share the work of
 * carrying items from a history to a table: each claims the checkpoint when it starts (and now and
 * then, as a takeover would), handles several items at once, and lets the low watermark move the
 * checkpoint. Processes are killed and stopped, the machine loses power, the disk is slow.
 *
 * The checkers:
 *   skipped     An item at or below the checkpoint has its effect in the table. Read in the order checkpoint,
 *               then table, so that later effects cannot hide a gap.
 *   went-back   The checkpoint, as one observer reads it, never moves back, and never behind what an `advance`
 *               had returned before.
 *   two-owners  No advance of a generation succeeds after a newer generation's claim returned.
 *   stuck       After healing every item gets its effect and the checkpoint reaches the end.
 */

import { type Runtime, type SqlFile, sleep } from '../../../src/api/runtime.ts'
import {
  type Checkpoint,
  type Checkpoints,
  checkpoints,
} from '../../../src/core/primitives/checkpoint/checkpoint.ts'
import { lowWatermark } from '../../../src/core/primitives/checkpoint/low-watermark.ts'
import { openSqliteStores } from '../../../src/drivers/sqlite/stores.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { attempt, untilSuccess } from '../retries.sim.ts'

export interface PositionScenarioOptions {
  /** A bug to plant: the item counts as finished before its effect is durable. */
  readonly finishFirst?: boolean
  /** A bug to plant: wraps the position that a worker has claimed. */
  readonly position?: (position: Checkpoint, all: Checkpoints) => Checkpoint
  /** `relaxed` is a bug to plant: what returned does not survive a power cut. */
  readonly durability?: 'full' | 'relaxed'
}

const itemsCount = 80n
const concurrency = 8
const table = 'CREATE TABLE effect (item INTEGER PRIMARY KEY, times INTEGER NOT NULL)'

export function positionScenario(options: PositionScenarioOptions = {}): (world: World) => void {
  return (world) => {
    const machine = world.machine('m')
    const claims = claimsChecker(world)
    const count = 2 + (world.seed % 2)
    for (let index = 1; index <= count; index += 1) {
      machine.process(`worker-${index}`, (runtime) => carry(runtime, options, claims))
    }
    machine.process('observer', (runtime) => observe(world, runtime, options, claims))
    const verify = async (runtime: Runtime): Promise<void> => {
      const all = await openPositions(runtime, options)
      while ((await all.open('carry')).value < itemsCount) await sleep(runtime.timers, 500)
      await checkSkipped(world, itemsCount, await openEffects(runtime))
    }
    world.afterHealing('everything arrived', verify, { machine: machine.name })
  }
}

async function carry(
  runtime: Runtime,
  options: PositionScenarioOptions,
  claims: ClaimsChecker,
): Promise<void> {
  const all = await untilSuccess(runtime, () => openPositions(runtime, options))
  const effects = await untilSuccess(runtime, () => openEffects(runtime))
  for (;;) {
    const position = await attempt(all.claim('carry', runtime.identity.process))
    if (position !== undefined) {
      claims.claimed(position)
      const watched = claims.watched(options.position?.(position, all) ?? position)
      await attempt(carryOn(runtime, watched, effects, options.finishFirst ?? false))
    }
    await sleep(runtime.timers, runtime.random.fraction('rest') * 2_000)
  }
}

/** Carries items until the end, a failure, or the loss of the position. */
async function carryOn(
  runtime: Runtime,
  position: Checkpoint,
  effects: SqlFile,
  finishFirst: boolean,
): Promise<void> {
  const track = lowWatermark(runtime, position, { windowMax: 20, flushEvery: 5, flushAfterMs: 100 })
  let next = position.value
  async function hand(): Promise<void> {
    while (next < itemsCount) {
      next += 1n
      const item = next
      await track.begin(item)
      await sleep(runtime.timers, runtime.random.fraction('handle') * 60)
      if (finishFirst) track.finish(item)
      await effects.run({ statements: [effectOf(item)] })
      track.finish(item)
    }
  }
  try {
    await Promise.all(Array.from({ length: concurrency }, hand))
  } finally {
    await attempt(track.close())
  }
}

const effectOf = (item: bigint) => ({
  sql: `INSERT INTO effect VALUES (?1, 1) ON CONFLICT (item) DO UPDATE SET times = times + 1`,
  parameters: [item],
})

/** Looks at the checkpoint, then at the effects, again and again. */
async function observe(
  world: World,
  runtime: Runtime,
  options: PositionScenarioOptions,
  claims: ClaimsChecker,
): Promise<void> {
  const all = await untilSuccess(runtime, () => openPositions(runtime, options))
  const effects = await untilSuccess(runtime, () => openEffects(runtime))
  let highest = 0n
  for (;;) {
    const least = claims.furthest()
    const position = await attempt(all.open('carry'))
    if (position !== undefined) {
      const { value } = position
      if (value < least) world.fail('went-back', `from ${least}, which was told, to ${value}`)
      if (value < highest) world.fail('went-back', `from ${highest} to ${value}`)
      highest = value
      if (value > 0n && value < itemsCount) world.reached('seen half way')
      await attempt(checkSkipped(world, value, effects))
    }
    await sleep(runtime.timers, 30)
  }
}

async function checkSkipped(world: World, value: bigint, effects: SqlFile): Promise<void> {
  const sql = 'SELECT count(*) AS done, max(times) AS times FROM effect WHERE item <= ?1'
  const { results } = await effects.run({
    mode: 'read',
    statements: [{ sql, parameters: [value] }],
  })
  const { done = 0, times = 0 } = results[0]?.rows[0] ?? {}
  if (Number(times) > 1) world.reached('an effect was repeated')
  if (BigInt(Number(done)) < value) {
    world.fail('skipped', `checkpoint at ${value}, but only ${done} effects up to it`)
  }
}

interface ClaimsChecker {
  claimed(position: Checkpoint): void
  watched(position: Checkpoint): Checkpoint
  /** Where an `advance` that has returned put it. */
  furthest(): bigint
}

function claimsChecker(world: World): ClaimsChecker {
  let newest = 0n
  let furthest = 0n
  return {
    furthest: () => furthest,
    claimed({ generation }) {
      if (generation <= newest) world.fail('two-owners', `generation ${generation} came twice`)
      newest = generation
    },
    watched(position) {
      const { generation } = position
      return {
        name: position.name,
        get value() {
          return position.value
        },
        generation,
        rewind: position.rewind,
        async advance(to) {
          const stale = newest > generation && to > position.value
          const moved = await position.advance(to)
          if (stale && moved) world.fail('two-owners', `${generation} moved after ${newest}`)
          if (!moved) world.reached('an old owner was refused')
          else if (to > furthest) furthest = to
          return moved
        },
      }
    },
  }
}

async function openPositions(
  runtime: Runtime,
  { durability = 'full' }: PositionScenarioOptions,
): Promise<Checkpoints> {
  const place = { path: '/positions.db', namespace: 'trial' }
  const { records } = await openSqliteStores({ runtime, ...place, durability })
  return checkpoints(records)
}

function openEffects(runtime: Runtime): Promise<SqlFile> {
  return runtime.sql.open({ path: '/effects.db', migrations: [table] })
}
