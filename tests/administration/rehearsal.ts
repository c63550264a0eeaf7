/** Runs an administrator's operation on the shop's database, while another program writes to it. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished } from 'vitest'
import { query } from '../contract/harness/servers.ts'
import { articleIds, connect, createShop, createTables } from './shop.ts'

/**
 * @param stopWriters stops the service and the other program. The operation must call it.
 * @returns the URL of the database that takes over.
 */
export type Operation = (url: string, stopWriters: () => Promise<void>) => Promise<string>

let cents = 0

/** Inserts, updates and deletes in a followed, a sharded and a broadcast table, without Holdfast. */
function startWriter(url: string, ids: readonly number[]) {
  const { run, end } = connect(url)
  const failures: unknown[] = []
  let isStopping = false
  async function writeAll(): Promise<void> {
    const statements = ids.flatMap((id) => [
      `DELETE FROM articles WHERE id = ${id}`,
      `INSERT INTO articles (id, cents) VALUES (${id}, 0)`,
      `UPDATE articles SET cents = ${++cents} WHERE id = ${id}`,
    ])
    for (const table of ['orders', 'regions'])
      statements.push(`UPDATE ${table} SET note = 'note ${cents}'`)
    for (const text of statements) await run(text).catch((error) => failures.push(error))
  }
  const writing = (async () => {
    while (!isStopping) await writeAll().then(() => sleep(200))
    // These writes come after whatever the operation has copied so far.
    await writeAll()
    await end()
  })()
  async function stop(): Promise<unknown[]> {
    isStopping = true
    await writing
    return failures
  }
  onTestFinished(async () => void (await stop()))
  return { stop }
}

/** @returns the events of the first process after the operation. */
export async function rehearse(url: string, operation: Operation): Promise<string[]> {
  await createTables(url)
  const shop = createShop()
  const first = await shop.start(url)
  first.work()
  await first.sell()
  await first.expectWorkDoneOnce()

  const before = await shop.start(url)
  await before.sell()
  await before.sell({ stopsRelay: true })
  const writer = startWriter(url, articleIds)
  const newUrl = await operation(url, async () => {
    expect(await writer.stop()).toEqual([])
    await before.expectCopiesToEqualTable()
    await before.stop()
    // These changes wait for a process.
    await query(url, 'DELETE FROM articles WHERE id = 5')
    await query(url, 'UPDATE articles SET cents = -1 WHERE id = 6')
  })
  expect(await query(newUrl, 'SELECT seq FROM holdfast_outbox')).toHaveLength(1)

  // It leaves the other articles alone, so that it cannot hide a stale copy of them.
  const newWriter = startWriter(newUrl, articleIds.slice(0, 2))
  const after = await shop.start(newUrl)
  await after.sell()
  after.work()
  expect(await newWriter.stop()).toEqual([])
  await after.expectCopiesToEqualTable()
  await after.expectWorkDoneOnce()
  return after.events
}
