/**
 * Transactional messages under test. Three processes pay orders in their common database and send a message with each
 * payment. Some roll back, some take longer than they may, and all are killed and paused between the commit and its
 * answer. The check-back's way to the database loses statements and answers.
 *
 * The checkers:
 *   phantom      What arrives was committed.
 *   lost         After healing, every committed message arrives.
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { type HalfMessage, queue, transactionalMessage } from '../../../src/api/messaging.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { isHoldfastError } from '../../../src/core/errors/errors.ts'
import type { SyncTransaction } from '../../../src/core/ports/transaction.ts'
import type { World } from '../../../src/testing/world.ts'
import { started, unreliable } from '../outbox/outbox.sim.ts'
import { type UserDatabase, userDatabase } from '../user-database.sim.ts'

export interface TransactionalMessagePlant {
  /** The user commits, though `message.commit` has refused. */
  readonly stubborn?: boolean
}

const undone = 'undone'
/** Longer than all pauses of the check-back together. */
const patienceS = 200

export function transactionalMessageScenario(
  plant: TransactionalMessagePlant = {},
): (world: World) => void {
  return (world) => {
    const database = userDatabase('CREATE TABLE payment (id TEXT PRIMARY KEY)')
    const received = new Set<string>()
    const engine = world.embedded()
    let isOver = false

    const open = (runtime: Runtime, share: number) => {
      const node = world.node(runtime, {
        otherwise: engine,
        database: unreliable(sqlite(database as never), runtime, share),
      })
      const orders = queue<string>(node, 'orders')
      orders.consume(
        (id) => {
          if (!isPaid(database, id)) world.fail('phantom', `${id} came and was never committed`)
          received.add(id)
        },
        { concurrency: 4, ttlMs: 1_000 },
      )
      return { node, paid: transactionalMessage(node, 'paid', { to: orders, timeoutMs: 1_000 }) }
    }

    function pay(tx: SyncTransaction, message: HalfMessage, id: string, isUndone: boolean): void {
      tx.prepare('INSERT INTO payment VALUES (?)').all(...([id] as never[]))
      try {
        message.commit(tx)
      } catch (error) {
        world.reached('a late commit')
        if (plant.stubborn !== true) throw error
      }
      if (isUndone) throw new Error(undone)
    }

    for (const name of ['a', 'b', 'c']) {
      world.machine(name).process('shop', async (runtime) => {
        const { node, paid } = open(runtime, 0.1)
        await started(node, runtime)
        const roll = (sides: number) => Math.floor(runtime.random.fraction('payment') * sides)
        while (!isOver) {
          const id = runtime.random.id('order')
          const [beforeMs, afterMs, isUndone] = [
            roll(roll(3) === 0 ? 8_000 : 300),
            roll(200),
            roll(5) === 0,
          ]
          const work = async (message: HalfMessage): Promise<void> => {
            await sleep(runtime.timers, beforeMs)
            if (isOver) throw new Error(undone)
            database.transact((tx) => pay(tx, message, id, isUndone))
            await sleep(runtime.timers, afterMs) // who dies here has committed and said nothing
          }
          await paid.send(id, work, { id }).catch((error: unknown) => {
            if (!isHoldfastError(error) && !String(error).includes(undone)) throw error
          })
        }
        await sleep(runtime.timers, 86_400_000)
      })
    }

    world.afterHealing('lost', async (runtime) => {
      const { node } = open(runtime, 0)
      await started(node, runtime)
      isOver = true
      let missing = idsOf(database)
      for (let seconds = 0; missing.length > 0; seconds += 1) {
        if (seconds === patienceS) world.fail('lost', `${missing[0]} is committed and never came`)
        await sleep(runtime.timers, 1_000)
        missing = missing.filter((id) => !received.has(id))
      }
      await node.stop()
    })
  }
}

const idsOf = (database: UserDatabase): readonly string[] =>
  database
    .prepare('SELECT id FROM payment')
    .all()
    .map(({ id }) => String(id))

function isPaid(database: UserDatabase, id: string): boolean {
  const found = database.prepare('SELECT 1 FROM payment WHERE id = ?').all(...([id] as never[]))
  return found.length === 1
}
