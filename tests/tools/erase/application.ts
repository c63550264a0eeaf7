/** An application on an empty store, with the cases of `cases.ts`. */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { onTestFinished } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { ensureSchema } from '../../../src/core/runtime/migrations/sql-target.ts'
import { responseSchema } from '../../../src/features/transactions/idempotency/response-table.ts'
import { holdfast } from '../../../src/index.ts'
import { drivers, newDatabase, serverUrl } from '../../contract/harness/servers.ts'
import { cli } from '../move/stores.ts'
import type { Case, Customer } from './cases.ts'

export const engines = ['sqlite', 'postgres', 'mysql', 'redis'] as const
export const ann: Customer = { id: 'an', email: 'ann@mail.test' }
export const joann: Customer = { id: 'jo', email: 'joann@mail.test' }

let redisDatabases = 0

/** @returns a URL or a path. */
export async function newStore(engine: (typeof engines)[number]): Promise<string> {
  if (engine === 'redis') return new URL(`/${++redisDatabases}`, await serverUrl('redis')).href
  if (engine !== 'sqlite') return newDatabase(engine)
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-erase-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  return join(folder, 'shop.db')
}

const engineOf = (store: string): string => /^(\w+):\/\//.exec(store)?.[1] ?? 'sqlite'

export function nodeOn(store: string, options = {}) {
  const otherwise = (drivers[engineOf(store)] ?? sqlite)(store)
  const node = holdfast({ namespace: 'shop', otherwise, observe: [], singleton: false, ...options })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  return node
}

async function startReceiver(): Promise<string> {
  const server = createServer((request, response) => {
    request.resume().on('end', () => response.writeHead(Number(request.url?.slice(1, 4))).end('{}'))
  })
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => void server.close().closeAllConnections())
  return `http://127.0.0.1:${server.address().port}`
}

/** Plants every case for both customers. */
export async function startApplication(store: string, cases: Record<string, Case>, options = {}) {
  const engine = engineOf(store)
  const connection = engine === 'sqlite' ? new DatabaseSync(`${store}.app`) : undefined
  onTestFinished(() => connection?.close())
  const ownDatabase = connection && sqlite(connection)
  const node = nodeOn(store, { ...(ownDatabase && { database: ownDatabase }), ...options })
  const database = ownDatabase ?? (await node.driverOf('database'))
  const calls = { count: 0 }
  function ran(result) {
    calls.count += 1
    return result
  }
  const setup = { node, database, receiver: await startReceiver(), ran }
  const chosen = Object.values(cases).filter((one) => one.engines?.includes(engine) ?? true)
  const features = chosen.map((one) => one.define(setup))
  if (database) await ensureSchema(node, await node.port('database'), responseSchema)
  await node.start()
  await Promise.all(features.map((feature) => feature.plant(ann).then(() => feature.plant(joann))))
  const expected = Object.assign({}, ...chosen.map((one) => one.expected))
  return { node, features, expected, calls, stores: connection ? [store, `${store}.app`] : [store] }
}

export function command(words: readonly string[], input: string | Buffer = '', env = {}) {
  return new Promise<{ code: unknown; output: string }>((resolve) => {
    const options = { env: { ...process.env, ...env } }
    const child = execFile(process.execPath, [cli, ...words], options, (error, stdout, stderr) =>
      resolve({ code: error ? (error.code ?? error.signal) : 0, output: stdout + stderr }),
    )
    child.stdin?.end(input)
  })
}
