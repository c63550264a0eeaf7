/**
 * A scenario for aggregates and projections. Three processes book on two accounts, project and rebuild. They are killed
 * and paused; statements and commits are late, get lost, or lose their answers.
 *
 * The checkers:
 *   answer       A command is stored if it was confirmed, and is not if it was refused.
 *   read-model   No event takes effect twice, out of order or after a gap, and no balance is below zero.
 *   stale        After `wait` the read model has the command, and it never goes back.
 *   no-progress  After healing, the read model equals the aggregates.
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { OutcomeUnknownError, outcomeOf } from '../../../src/core/errors/errors.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import type { SyncSqlite } from '../../../src/core/runtime/sqlite/sqlite.ts'
import type { World } from '../../../src/testing/world.ts'
import { started, unreliable } from '../outbox/outbox.sim.ts'
import { userDatabase } from '../user-database.sim.ts'
import { bank, book } from './bank.sim.ts'

const keys = ['ann', 'bob']

export function eventSourcingScenario(world: World): void {
  const connection = userDatabase()
  const engine = world.embedded()
  const shown = new Map<string, number>()
  let isOver = false

  function check(key: string, atLeast = 0): Record<string, unknown> {
    const [row = { number: 0 }] = connection
      .prepare(`SELECT * FROM balance WHERE key = '${key}'`)
      .all()
    if (row.wrong || Number(row.cents) < 0) world.fail('read-model', JSON.stringify(row))
    const due = Math.max(atLeast, shown.get(key) ?? 0)
    if (Number(row.number) < due) world.fail('stale', `${key} is at ${row.number}, not at ${due}`)
    shown.set(key, Number(row.number))
    return row
  }

  async function open(runtime: Runtime, lostShare: number) {
    const own = sqlite(connection as unknown as SyncSqlite)
    const database = slow(unreliable(own, runtime, lostShare), runtime)
    const node = world.node(runtime, { otherwise: engine, database })
    const transaction: typeof own.transaction = async (work) => {
      await pause(runtime, 150)
      const result = await own.transaction(work)
      const [table] = connection.prepare(`SELECT 1 FROM sqlite_master WHERE name = 'balance'`).all()
      if (table !== undefined) for (const key of keys) check(key)
      if (runtime.random.fraction('commit') >= lostShare) return result
      throw new OutcomeUnknownError('the answer was lost')
    }
    const features = bank(node, { ...own, transaction }, { ttlMs: 1_000 })
    await started(node, runtime)
    return { node, ...features }
  }

  async function customer(runtime: Runtime): Promise<void> {
    const { accounts, balances } = await open(runtime, 0.05)
    const roll = (sides: number) => Math.floor(runtime.random.fraction('customer') * sides)
    while (!isOver) {
      await pause(runtime, 150)
      if (roll(8) === 0) balances.rebuild().then(() => world.reached('a rebuild'), passing)
      const [key = '', id, cents] = [keys[roll(2)], runtime.random.id('booking'), roll(20) - 11]
      const run = () => accounts.run(key, book(cents), { id }).catch(passing)
      let end = await run()
      while (end === undefined) end = await run()
      const [row] = connection
        .prepare(`SELECT revision FROM holdfast_event WHERE id = '${id}'`)
        .all()
      if ((end.status === 'committed') !== (row !== undefined)) {
        world.fail('answer', `${id} is ${end.status}, and stored as ${row?.revision}`)
      }
      if (end.status !== 'committed') continue
      balances
        .wait(end.position, { timeoutMs: 1_000 })
        .then(() => check(key, Number(row?.revision)), passing)
    }
  }

  for (const name of ['a', 'b', 'c']) world.machine(name).process('bank', customer)

  world.afterHealing('no-progress', async (runtime) => {
    isOver = true
    const { node, accounts } = await open(runtime, 0)
    for (const key of keys) {
      for (;;) {
        const state = await accounts.get(key)
        const { cents = 0, number } = check(key)
        if (cents === state.cents && number === state.number) break
        await sleep(runtime.timers, 1_000)
      }
    }
    await node.stop()
  })
}

function passing(error: unknown): undefined {
  if (outcomeOf(error) === 'invalid') throw error
}

const pause = ({ timers, random }: Runtime, maxMs: number): Promise<void> =>
  sleep(timers, Math.floor(random.fraction('latency') ** 2 * maxMs))

/** Others can write between a command's read and its append. */
function slow(driver: Driver<'database'>, runtime: Runtime): Driver<'database'> {
  return {
    ...driver,
    async open(context) {
      const { database, close } = await driver.open(context)
      const run: typeof database.run = (statement) =>
        pause(runtime, 40).then(() => database.run(statement))
      return { database: { ...database, run }, close }
    },
  }
}
