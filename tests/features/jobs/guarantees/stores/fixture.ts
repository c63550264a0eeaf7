/** Runs cases against one real engine, through the public API. They run concurrently, each in a namespace of its own. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { type HoldfastNode, holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import * as servers from 'holdfast/testing/engines'
import { afterAll, beforeAll, describe, type ExpectStatic, test } from 'vitest'
import { engines } from '../../workflow/engines.mjs'

export interface Store {
  readonly node: HoldfastNode
  readonly expect: ExpectStatic
  /** Whether `beginIn` goes through the outbox, so that its job is stored only after the commit. */
  readonly hasOutbox: boolean
  /** A node with connections of its own, as in another process. */
  another(options?: object): Promise<HoldfastNode>
  /** Calls `write` for each item in one transaction of the application, and gives the results. */
  transaction<Item>(
    items: readonly Item[],
    write: (tx: never, item: Item) => unknown,
    end?: 'COMMIT' | 'ROLLBACK',
  ): Promise<unknown[]>
}

export type Cases = Readonly<Record<string, (store: Store) => Promise<void>>>

/** How long a test watches for something that must not happen. Idle workers on MySQL poll every 250 ms. */
export const quietMs = 600

const engineSuite = servers.engineSuiteWith(describe, { controlled: true })

function onSqlite(connection: DatabaseSync): Store['transaction'] {
  return async (items, write, end = 'COMMIT') => {
    connection.exec('BEGIN IMMEDIATE')
    try {
      const results = items.map((item) => write(connection as never, item))
      connection.exec(end)
      return results
    } catch (error) {
      connection.exec('ROLLBACK')
      throw error
    }
  }
}

function onServer(database): Store['transaction'] {
  return async (items, write, end = 'COMMIT') => {
    const results = []
    const rollback = new Error('rollback')
    await database
      .transaction(async (tx) => {
        for (const item of items) results.push(await write(tx as never, item))
        if (end === 'ROLLBACK') throw rollback
      })
      .catch((error) => (error === rollback ? undefined : Promise.reject(error)))
    return results
  }
}

export function runOn(engine: string, cases: Cases): void {
  const { needs, start, connect } = engines[engine]
  const hasOutbox = engine.startsWith('redis')
  engineSuite(needs, `on ${engine}:`, () => {
    let folder: string
    let server: { url: string; stop(): unknown }
    beforeAll(async () => {
      folder = mkdtempSync(join(tmpdir(), 'holdfast-guarantees-'))
      server = await start(servers, folder)
    })
    afterAll(async () => {
      await server?.stop()
      rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
    })

    for (const [at, [name, run]] of Object.entries(cases).entries()) {
      test.concurrent(name, { timeout: 120_000 }, async ({ expect, onTestFinished }) => {
        // A synchronous transaction blocks this thread, so each case has a file of its own.
        const path = join(folder, `${at}.db`)
        const isFile = hasOutbox || engine === 'sqlite'
        const connection = isFile ? new DatabaseSync(path, { timeout: 30_000 }) : undefined
        onTestFinished(() => connection?.close())
        const drivers = []
        const events = []
        async function another(options = {}) {
          const { driver, end } = await connect(engine === 'sqlite' ? path : server.url)
          const node = holdfast({
            namespace: `case-${at}`,
            otherwise: driver,
            ...(hasOutbox && { database: sqlite(connection) }),
            observe: [{ event: (...event) => void events.push(event) }],
            ...options,
          })
          drivers.push(driver)
          onTestFinished(() => node.stop({ drainMs: 0 }).finally(end))
          return node
        }
        const node = await another()
        const transaction = connection ? onSqlite(connection) : onServer(drivers[0])
        await run({ node, expect, hasOutbox, another, transaction }).catch((error) => {
          const lastOfEach = JSON.stringify(Object.fromEntries(events), (_, value) =>
            typeof value === 'bigint' ? String(value) : value,
          )
          throw Object.assign(error, {
            message: `${error.message}\nLast event of each kind: ${lastOfEach}`,
          })
        })
      })
    }
  })
}
