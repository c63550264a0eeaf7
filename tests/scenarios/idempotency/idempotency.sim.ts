/**
 * Idempotency keys under test. Callers on one machine send the same few payments again and again, over a
 * connection to the records that loses answers; the work is done in a second database, under the key.
 * Processes are killed and stopped, the machine loses power.
 *   two-answers   Everyone who gets an answer to a key gets the same one.
 *   twice         The effect of a key is there at most once, and if it was answered, exactly once.
 *   forgotten     Once `save` has returned, every later attempt goes on from there.
 *   no-progress   After healing, every key gets its answer.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { HoldfastError } from '../../../src/core/errors/errors.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import type { SqlDatabase } from '../../../src/core/ports/sql-database.ts'
import { openDatabase } from '../../../src/drivers/sqlite/sql-database.ts'
import { IdempotentKeys } from '../../../src/features/transactions/idempotency/idempotent-keys.ts'
import type { KeyAttempt } from '../../../src/features/transactions/idempotency/key-attempt.ts'
import { markerTable } from '../../../src/features/transactions/participant/batch-marker.ts'
import { participant } from '../../../src/features/transactions/participant/participant.ts'
import type { World } from '../../../src/testing/simulator/world.ts'
import { openUnreliableRecords } from '../decision/unreliable-store.sim.ts'
import { untilSuccess } from '../retries.sim.ts'

/** A mutant, which shows that the scenario detects such a bug. */
export interface IdempotencyPlant {
  readonly store?: (store: RecordStore) => RecordStore
  readonly durability?: 'full' | 'relaxed'
  /** The effect is not tied to the key. */
  readonly careless?: boolean
  /** `save` returns before anything is stored. */
  readonly hasty?: boolean
}

interface Checkers {
  /** Somebody got this answer. */
  told(key: string, response: string): void
  /** An attempt begins, or has saved `progress`. */
  began(key: string, attempt: KeyAttempt): void
  saved(key: string, attempt: KeyAttempt, progress: number): void
}

const tables = 'CREATE TABLE payment (key TEXT NOT NULL, attempt INTEGER NOT NULL)'
const holdMs = 800
/** Longer than the wall clock may be set forward: a step counts as time that has passed. */
const retainMs = 7 * 86_400_000
const options = { name: 'pay', holdMs, retainMs }
const keysMax = 6

export function idempotencyScenario(plant: IdempotencyPlant = {}): (world: World) => void {
  return (world) => {
    const results = new Map<string, string>()
    const checkers = createCheckers(world, results)
    const machine = world.machine('m')
    for (const name of ['a', 'b', 'c']) {
      machine.process(name, (runtime) => call(world, runtime, plant, checkers))
    }
    world.afterHealing(
      'no-progress',
      (runtime) => verify(world, runtime, plant, results, checkers),
      {
        machine: 'm',
      },
    )
  }
}

function createCheckers(world: World, results: Map<string, string>): Checkers {
  const saves = new Map<string, { readonly attempts: number; readonly progress: number }[]>()
  return {
    told(key, response) {
      const first = results.get(key)
      if (first !== undefined && first !== response) {
        world.fail('two-answers', `${key} was answered by ${first} and by ${response}`)
      }
      results.set(key, response)
    },
    began(key, { record }) {
      for (const { attempts, progress } of saves.get(key) ?? []) {
        if (attempts >= record.attempts || progress <= Number(record.saved ?? 0)) continue
        const found = `attempt ${record.attempts} found ${record.saved}`
        world.fail('forgotten', `${key}: attempt ${attempts} had saved ${progress}, ${found}`)
      }
    },
    saved(key, { record }, progress) {
      saves.set(key, [...(saves.get(key) ?? []), { attempts: record.attempts, progress }])
    },
  }
}

async function open(runtime: Runtime, plant: IdempotencyPlant, share: number) {
  const { durability = 'full' } = plant
  const [records, db] = await untilSuccess(runtime, () =>
    Promise.all([
      openUnreliableRecords(runtime, { share, durability }),
      openDatabase(runtime, { path: '/bank.db', migrations: [markerTable, tables] }),
    ]),
  )
  return {
    keys: new IdempotentKeys(runtime, plant.store?.(records) ?? records, options),
    db,
  }
}

async function call(
  world: World,
  runtime: Runtime,
  plant: IdempotencyPlant,
  checkers: Checkers,
): Promise<void> {
  const { keys, db } = await open(runtime, plant, 0.15)
  const roll = (sides: number): number => Math.floor(runtime.random.fraction('calls') * sides)
  for (;;) {
    await sleep(runtime.timers, roll(300))
    const key = `pay-${Math.floor(world.nowMs() / 2_000)}-${roll(keysMax)}`
    try {
      const result = await keys.run(key, requested(roll(2) * 1_000), async (attempt) => {
        checkers.began(key, attempt)
        if (attempt.record.attempts > 1) world.reached('a takeover')
        await save(key, attempt, plant, checkers)
        await sleep(runtime.timers, Math.floor(runtime.random.fraction('think') ** 3 * 2 * holdMs))
        return work(runtime, db, key, attempt, plant)
      })
      if (result.status !== 'in-progress') checkers.told(key, result.response)
      world.reached(result.status)
    } catch (error) {
      if (!(error instanceof HoldfastError) || error.outcome === 'invalid') throw error
    }
  }
}

function requested(waitMs: number) {
  return { request: 'x', waitMs }
}

async function save(
  key: string,
  attempt: KeyAttempt,
  { hasty = false }: IdempotencyPlant,
  checkers: Checkers,
): Promise<void> {
  const progress = Number(attempt.record.saved ?? 0) + 1
  const saving = attempt.save(progress)
  if (hasty) saving.catch(() => {})
  else await saving
  checkers.saved(key, attempt, progress)
}

/** Pays once. @returns an answer that tells attempts apart, so that everyone must get the stored one. */
async function work(
  runtime: Runtime,
  db: SqlDatabase,
  key: string,
  { record: { attempts } }: KeyAttempt,
  { careless = false }: IdempotencyPlant,
): Promise<string> {
  const id = careless ? `${key} ${attempts}` : key
  await participant(db, { scope: 'pay' }).apply(id, [
    { sql: 'INSERT INTO payment VALUES (?1, ?2)', parameters: [key, attempts] },
  ])
  return `${attempts} ${runtime.random.id('answer').slice(0, 8)}`
}

async function verify(
  world: World,
  runtime: Runtime,
  plant: IdempotencyPlant,
  responses: ReadonlyMap<string, string>,
  checkers: Checkers,
): Promise<void> {
  const { keys, db } = await open(runtime, plant, 0)
  for (const key of [...responses.keys()].sort()) {
    const result = await keys.run(key, requested(60_000), (attempt) => {
      checkers.began(key, attempt)
      return work(runtime, db, key, attempt, plant)
    })
    if (result.status === 'in-progress') return world.fail('no-progress', `${key} has no answer`)
    checkers.told(key, result.response)
  }
  const sql = 'SELECT key, COUNT(*) AS times FROM payment GROUP BY key ORDER BY key'
  const { results } = await db.run({ mode: 'read', statements: [{ sql }] })
  const times = new Map((results[0]?.rows ?? []).map((row) => [String(row.key), row.times]))
  for (const [key, count] of times) {
    if (count !== 1) return world.fail('twice', `${key} was paid ${count} times`)
  }
  for (const key of responses.keys()) {
    if (!times.has(key)) return world.fail('twice', `${key} was answered, but not paid`)
  }
}
