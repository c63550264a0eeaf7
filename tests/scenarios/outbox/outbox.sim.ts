/**
 * Outbox and inbox under test. Three processes change their common database and send, in the same transaction, what they
 * did; a fifth of the transactions roll back. All three relay and consume; they are killed and paused, and both the
 * queues and the relay's way to the database lose answers.
 *
 * The checkers:
 *   phantom      What arrives was committed.
 *   order        Of one key, nothing arrives before what was sent before it.
 *   twice        The effect of a message is there at most once.
 *   no-progress  After healing, every committed message takes effect.
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { inbox, outbox, queue } from '../../../src/api/messaging.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../src/core/errors/errors.ts'
import type { DatabaseStore } from '../../../src/core/ports/database-store.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { World } from '../../../src/testing/world.ts'
import { type UserDatabase, userDatabase } from '../user-database.sim.ts'

export interface OutboxPlant {
  /** Consumers do not ask their inbox. */
  readonly careless?: boolean
  /** All encrypt, each at another stage of a key rotation; one lacks the new secret. */
  readonly rotating?: boolean
}

interface Change {
  readonly key: number
  readonly value: number
}

const keys = 4
const [older, newer] = ['o'.repeat(32), 'n'.repeat(32)]
const behind: Readonly<Record<string, readonly string[]>> = { a: [older], b: [older, newer] }
const tables = [
  'CREATE TABLE counter (key INTEGER PRIMARY KEY, value INTEGER NOT NULL)',
  'CREATE TABLE effect (key INTEGER NOT NULL, value INTEGER NOT NULL)',
]

export function outboxScenario(plant: OutboxPlant = {}): (world: World) => void {
  return (world) => {
    const database = userDatabase(...tables)
    const seen = new Map<number, number>()
    const engine = world.embedded()
    let isOver = false

    function check({ key, value }: Change): void {
      const committed = committedOf(database, key)
      if (value > committed)
        world.fail('phantom', `${key}/${value} came, ${committed} is committed`)
      const last = seen.get(key) ?? 0
      if (value > last + 1) world.fail('order', `${key}/${value} came after ${key}/${last}`)
      if (value <= last) world.reached('a repeat')
      seen.set(key, Math.max(last, value))
    }

    const open = (runtime: Runtime, share: number) => {
      const node = world.node(runtime, {
        otherwise: engine,
        secrets: plant.rotating ? (behind[runtime.identity.machine] ?? [newer, older]) : undefined,
        database: unreliable(sqlite(database as never), runtime, share),
      })
      const changes = queue<Change>(node, 'changes')
      const applied = inbox(node, 'applied')
      changes.consume(
        (change, { id }) => {
          check(change)
          database.transact((tx) => {
            if (!applied.first(tx, id) && plant.careless !== true) return
            database
              .prepare('INSERT INTO effect VALUES (?, ?)')
              .all(...([change.key, change.value] as never[]))
          })
        },
        { concurrency: 4, ttlMs: 1_000 },
      )
      return { node, changes, changed: outbox(node, 'changed') }
    }

    for (const name of ['a', 'b', 'c']) {
      world.machine(name).process('shop', async (runtime) => {
        const { node, changes, changed } = open(runtime, 0.1)
        await started(node, runtime)
        const roll = (sides: number) => Math.floor(runtime.random.fraction('change') * sides)
        for (;;) {
          await sleep(runtime.timers, roll(200))
          // The deploy ends: the process without the new secret leaves.
          if (isOver && plant.rotating && name === 'a') await node.stop()
          if (isOver) continue
          const key = roll(keys)
          const isUndone = roll(5) === 0
          try {
            database.transact((tx) => {
              const value = committedOf(database, key) + 1
              database
                .prepare('INSERT OR REPLACE INTO counter VALUES (?, ?)')
                .all(...([key, value] as never[]))
              changed.send(tx, changes, { key, value }, { key: `key-${key}` })
              if (isUndone) throw new Error('undone')
            })
          } catch (error) {
            if (!isUndone) throw error
            world.reached('a rollback')
          }
        }
      })
    }

    world.afterHealing('no-progress', async (runtime) => {
      const { node } = open(runtime, 0)
      await started(node, runtime)
      isOver = true
      const committed = Array.from({ length: keys }, (_, key) => committedOf(database, key))
      const total = committed.reduce((sum, value) => sum + value, 0)
      const sql = 'SELECT key, value, COUNT(*) AS times FROM effect GROUP BY key, value'
      for (let effects = 0; effects < total;) {
        await sleep(runtime.timers, 1_000)
        const found = database.prepare(sql).all()
        for (const { key, value, times } of found) {
          if (times !== 1) world.fail('twice', `${key}/${value} took effect ${times} times`)
        }
        effects = found.length
      }
      await node.stop()
    })
  }
}

function committedOf(database: UserDatabase, key: number): number {
  const [row] = database
    .prepare('SELECT value FROM counter WHERE key = ?')
    .all(...([key] as never[]))
  return Number(row?.value ?? 0)
}

/** Starts it, though the store may be out of reach for a while. */
export async function started(node: { start(): Promise<void> }, runtime: Runtime): Promise<void> {
  for (;;) {
    try {
      return await node.start()
    } catch {
      await sleep(runtime.timers, 100)
    }
  }
}

/** Statements of what runs by itself get lost on the way there or back, by chance. */
export function unreliable(
  driver: Driver<'database'>,
  { random }: Runtime,
  share: number,
): Driver<'database'> {
  return {
    ...driver,
    async open(context) {
      const { database, close } = await driver.open(context)
      const run: DatabaseStore['run'] = async (statement) => {
        const randomFraction = random.fraction('database')
        if (randomFraction < share / 2) throw new UnavailableError('the statement was lost')
        const result = await database.run(statement)
        if (randomFraction < share) throw new OutcomeUnknownError('the answer was lost')
        return result
      }
      return { database: { ...database, run }, close }
    },
  }
}
