/** A replicated database under writes, and the comparison of its restores with the primary and with what was acknowledged. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished } from 'vitest'
import { type Backup, backup, replication } from '../../../../src/api/data.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { type EngineServer, postgresGroup } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { freePort } from '../../../../src/testing/engines/ports.ts'
import { startPostgres } from '../../../../src/testing/engines/postgres/postgres-server.ts'
import { freshFolder, poolOf } from './databases.ts'
import { eventually } from './fixture.ts'

export const urlOf = (servers: readonly EngineServer[]): string =>
  `postgres://postgres@${servers.map(({ host, port }) => `${host}:${port}`).join(',')}/postgres`

const timing = { everyMs: 3_600_000, retainMs: 0, logEveryMs: 250, ttlMs: 600_000 }
const allOrders = 'select id, note from orders order by id'
type Order = { readonly id: number; readonly note: string }

export async function replicatedShop(
  size: number,
  options: { readonly confirmedBy: number; readonly ttlMs: number },
  source: 'replication' | 'hosts' = 'replication',
) {
  const group = await postgresGroup(size, { settings: { autovacuum: 'off' } })
  onTestFinished(() => group.stop())
  const names = [...'abc'].slice(0, size)
  const server = (name: string) => group.servers[names.indexOf(name)] as EngineServer
  const servers = Object.fromEntries(names.map((name) => [name, postgres(poolOf(server(name)))]))
  const folder = freshFolder()
  const events: Record<string, unknown>[] = []
  const node = holdfast({
    namespace: 'shop',
    otherwise: sqlite(join(folder, 'node.db')),
    observe: [{ event: (event: string, fields = {}) => void events.push({ event, ...fields }) }],
  })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  const database = replication(node, 'orders', { servers, ...options })
  const run = (sql: string) => database.transaction((tx) => tx.query(sql))
  await run('create table orders (id int primary key, note text)')
  const from = source === 'hosts' ? postgres(urlOf(group.servers)) : database
  const to = files(folder)
  const nightly = backup(node, 'orders', { from, to, ...timing, retainMs: timing.everyMs })

  const history: { id: number; beganMs: number; acknowledgedMs: number }[] = []
  let isStopped = false
  const writing = (async () => {
    for (let id = 1; !isStopped; id += 1) {
      const order = { id, beganMs: Date.now(), acknowledgedMs: Infinity }
      history.push(order)
      await run(`insert into orders values (${id}, '订单 ' || md5(random()::text))`).then(
        () => (order.acknowledgedMs = Date.now()),
        () => {}, // It may or may not be stored, which the comparison with the primary decides.
      )
      await sleep(100)
    }
  })()
  onTestFinished(() => {
    isStopped = true
  })

  return {
    group,
    server,
    node,
    database,
    nightly,
    run,
    events: (name: string) => events.filter(({ event }) => event === name),
    async moreOrders(): Promise<void> {
      const count = () => history.filter(({ acknowledgedMs }) => acknowledgedMs < Infinity).length
      const wanted = count() + 3
      await eventually('more orders are acknowledged', () => count() >= wanted)
    },
    stopWriting(): Promise<void> {
      isStopped = true
      return writing
    },
    /** The same archive, on a node that is not started. */
    reader(): Backup {
      const other = holdfast({ namespace: 'shop', otherwise: sqlite(join(folder, 'reader.db')) })
      onTestFinished(() => other.stop())
      const same = replication(other, 'orders', { servers, ...options })
      return backup(other, 'orders', { from: same, to, ...timing })
    },
    /** @returns the result of the restore, and a pool of the restored server. */
    async expectRestored(at: Date | undefined, archive: Backup = nightly) {
      const into = join(freshFolder(), 'data')
      const result = await archive.restore({ into, ...(at && { at }) })
      const restored = await startPostgres(await freePort(), into)
      onTestFinished(() => restored.stop())
      const pool = poolOf(restored)
      const { rows } = await pool.query<Order>(allOrders)
      const live = await poolOf(server(database.current().primary)).query<Order>(allOrders)
      const required = history.findLast(({ acknowledgedMs }) => acknowledgedMs < +result.reached)
      const allowed = history.findLast(({ beganMs }) => beganMs <= +result.reached)
      const lastId = rows.at(-1)?.id ?? 0
      expect(lastId).toBeGreaterThanOrEqual(required?.id ?? 1)
      expect(lastId).toBeLessThanOrEqual(allowed?.id ?? 0)
      expect(rows).toEqual(live.rows.filter(({ id }) => id <= lastId))
      return { ...result, pool, rows, liveRows: live.rows }
    },
  }
}
