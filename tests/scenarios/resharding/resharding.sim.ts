/**
 * Resharding under faults: buckets move between three databases, and some reshardings are cancelled, while processes
 * write and read. The databases answer late, lose answers, and get some transactions after their time limit.
 *
 * Each user has one row, which every write replaces by one with the next number, and a history of the last numbers, whose rows
 * move one by one through the row log. One writer has no guard, so it logs whole keys. The checkers:
 *   lost    A transaction finds exactly the rows that the last ones have written.
 *   stale   A query gives each user once, at least as new as when it began.
 *   placed  After each resharding each row is there once, in a database that the last committed one named.
 */
import { byHash, type Shards, shards } from '../../../src/api/data.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { OutcomeUnknownError, outcomeOf } from '../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { Database } from '../../../src/core/ports/transaction.ts'
import type { SyncSqlite } from '../../../src/core/runtime/sqlite/sqlite.ts'
import { loadBuilder } from '../../../src/features/sharding/query/builder.ts'
import type { World } from '../../../src/testing/world.ts'
import { type UserDatabase, userDatabase } from '../user-database.sim.ts'

// Virtual time does not wait for an import.
await loadBuilder('sqlite')

const goals = [['a'], ['b', 'c'], ['a', 'b', 'c']]

const direct = (connection: UserDatabase) => sqlite(connection as never as SyncSqlite)

function remote(connection: UserDatabase, { timers, random }: Runtime): Database<SyncSqlite> {
  const database = direct(connection)
  const travel = (longestMs = 10) => sleep(timers, longestMs * random.fraction('latency'))
  return {
    dialect: 'sqlite',
    session: () => travel().then(database.session),
    async transaction(work) {
      const luck = random.fraction('late')
      // Some outlast the pause that is allowed, and a few the time limit too.
      if (luck < 0.1) await travel(luck < 0.015 ? 3_000 : 280)
      await travel()
      const result = await database.transaction(work)
      if (random.fraction('lost') < 0.005) throw new OutcomeUnknownError('the answer was lost')
      return result
    },
  }
}

export function reshardingScenario(): (world: World) => void {
  return (world) => {
    const table =
      'CREATE TABLE visits (user_id INT, number INT); CREATE TABLE history (user_id INT, number INT, PRIMARY KEY (user_id, number))'
    const files = Object.entries({
      a: userDatabase(table),
      b: userDatabase(table),
      c: userDatabase(table),
    })
    const numbers = new Map<number, number>()
    let holders = ['a', 'b', 'c']
    let round = 0

    const define = (node: HoldfastNode, connect = remote, hasGuard = true): Shards<SyncSqlite> =>
      shards(node, 'visits', {
        databases: Object.fromEntries(
          files.map(([name, file]) => [name, connect(file, node.runtime)]),
        ),
        placement: byHash({ buckets: 6 }),
        tables: { visits: 'user_id', history: 'user_id' },
        ...(!hasGuard && { guard: false }),
        timeoutMs: 300,
      })

    const write = ({ shard }: Shards<SyncSqlite>, user: number) =>
      shard(user).transaction((tx) => {
        const found = tx.prepare('DELETE FROM visits WHERE user_id = ? RETURNING number').all(user)
        const last = numbers.get(user)
        if (found.length > 1 || found[0]?.number !== last) {
          world.fail('lost', `user ${user} has ${JSON.stringify(found)}, not ${last}`)
        }
        tx.prepare('INSERT INTO visits VALUES (?, ?)').run(user, (last ?? 0) + 1)
        const kept = tx
          .prepare('SELECT number FROM history WHERE user_id = ? ORDER BY number')
          .all(user)
          .map(({ number }) => number)
        const expected = [(last ?? 0) - 1, last ?? 0].filter((number) => number > 0)
        if (String(kept) !== String(expected))
          world.fail('lost', `user ${user} has the history ${kept}, not ${expected}`)
        tx.prepare('DELETE FROM history WHERE user_id = ? AND number < ?').run(user, last ?? 0)
        tx.prepare('INSERT INTO history VALUES (?, ?)').run(user, (last ?? 0) + 1)
        numbers.set(user, (last ?? 0) + 1)
      })

    async function read({ query }: Shards<SyncSqlite>, user?: number): Promise<void> {
      const before = [...numbers].filter(([one]) => one === (user ?? one))
      const rows = await query((tables) => {
        const all = tables.selectFrom('visits').select(['user_id', 'number']).limit(100)
        return user === undefined ? all : all.where('user_id', '=', user)
      })
      for (const [one, number] of before) {
        const own = rows.filter((row) => row.user_id === one)
        if (own.length === 1 && Number(own[0]?.number) >= number) continue
        world.fail('stale', `user ${one} had ${number}, and a query gave ${JSON.stringify(own)}`)
      }
    }

    for (const name of ['one', 'two']) {
      world.process(name, async (node) => {
        const { random, timers } = node.runtime
        const visits = define(node, remote, name === 'one')
        await node.start()
        while (round < goals.length) {
          await sleep(timers, 100 * random.fraction('think'))
          const [choice, user] = [random.fraction('kind'), Math.floor(12 * random.fraction('user'))]
          const request =
            choice < 0.7 ? write(visits, user) : read(visits, choice < 0.85 ? user : undefined)
          await request.catch((error: unknown) => {
            if (outcomeOf(error) !== 'not-applied' && !(error instanceof OutcomeUnknownError))
              throw error
          })
        }
      })
    }

    world.afterHealing('stale', async (runtime) => {
      const node = world.node(runtime)
      await read(define(node, direct))
      await node.stop()
    })

    world.process('operator', async (node) => {
      const { random, timers } = node.runtime
      const { resharding } = define(node)
      await node.start()
      for (const databases of goals.slice(round)) {
        const { id } = await resharding.begin({ databases, pauseMaxMs: 50 }, { id: String(round) })
        if (random.fraction('cancel') < 0.3) {
          await sleep(timers, 1_500 * random.fraction('cancel'))
          await resharding.cancel(id, 'cancelled')
        }
        const end = await resharding.wait(id)
        world.reached(end.status)
        if (end.status === 'committed') holders = databases
        else if (end.reason !== 'cancelled') world.fail('placed', end.reason)
        const places = files.flatMap(([name, file]) =>
          file
            .prepare('SELECT 1 FROM visits')
            .all()
            .map(() => name),
        )
        if (places.length !== numbers.size || places.some((name) => !holders.includes(name))) {
          world.fail('placed', `${numbers.size} rows belong in ${holders}, and are in ${places}`)
        }
        round += 1
      }
    })
  }
}
