/** `invalidate` and `append` with a transaction in a copy of the node's database, which has the same stored id. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { DatabaseSync } from 'node:sqlite'
import { auditLog, cache } from 'holdfast/data'
import { engineSuiteWith } from 'holdfast/testing/engines'
import { describe, expect, onTestFinished, test } from 'vitest'
import { connect, nodeOn, serverOf } from '../jobs/guarantees/stores/servers.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const refused = { code: 'configuration', message: expect.stringContaining('another database') }

async function serve(engine: string, url: string) {
  const { node } = nodeOn(engine, url, 'shop')
  const [prices, log] = [
    cache(node, 'prices', { freshMs: 60_000, load: () => 1 }),
    auditLog(node, 'refunds'),
  ]
  await node.start()
  return async function expectOnlyOwn(own, copy): Promise<void> {
    const writes = [(tx) => prices.invalidate(tx, 'soap'), (tx) => log.append(tx, { by: 'ada' })]
    const run = (tx, sql: string) => (engine === 'sqlite' ? tx.exec(sql) : tx.query(sql))
    async function commit(tx, write): Promise<void> {
      await run(tx, engine === 'sqlite' ? 'BEGIN IMMEDIATE' : 'BEGIN')
      try {
        await write(tx)
      } finally {
        await run(tx, 'COMMIT')
      }
    }
    for (const write of writes) {
      await expect(commit(copy, write)).rejects.toMatchObject(refused)
      await commit(own, write)
    }
    expect(await log.verify()).toEqual({ entries: 1, checkpoint: expect.any(String) })
  }
}

test('a copy of a SQLite file is refused', async () => {
  const folder = mkdtempSync(`${tmpdir()}/holdfast-files-`)
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const expectOnlyOwn = await serve('sqlite', `${folder}/own.db`)
  const own = new DatabaseSync(`${folder}/own.db`, { timeout: 20_000 })
  own.exec(`VACUUM INTO '${folder}/copy.db'`)
  const copy = new DatabaseSync(`${folder}/copy.db`)
  await expectOnlyOwn(own, copy)
  expect(copy.prepare('SELECT 1 FROM holdfast_audit').all()).toEqual([])
  for (const connection of [own, copy]) connection.close()
})

for (const engine of ['postgres', 'mariadb']) {
  engineSuite(engine, `a copy on ${engine}`, () => {
    const server = serverOf(engine)

    test('is refused', async () => {
      await serve(engine, server.url)
      const own = await connect(engine, server.url)
      await own.query('CREATE DATABASE copy')
      const url = Object.assign(new URL(server.url), { pathname: '/copy' }).href
      await serve(engine, url)
      const copy = await connect(engine, url)
      for (const tx of [own, copy]) {
        await tx.query("UPDATE holdfast_database SET id = 'same' WHERE one = 1")
        await tx.query("UPDATE holdfast_audit_head SET link = 'same' WHERE name = 'database'")
      }
      await (await serve(engine, server.url))(own, copy)
    })
  })
}
