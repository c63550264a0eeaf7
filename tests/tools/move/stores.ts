/** Empty stores on shared servers, and the command `holdfast move`. */
import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { holdfast } from 'holdfast'
import { afterAll, describe } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import * as kit from '../../../src/api/testing/engines.ts'
import { silentObserver } from '../../../src/core/observability/observer.ts'
import { resolveAddress } from '../../../src/tools/cli/move/address.ts'
import type { MoveOptions } from '../../../src/tools/move/context.ts'
import { moveNamespace } from '../../../src/tools/move/move.ts'
import { runSql } from '../../golden/stores.mjs'

export const kinds = ['sqlite', 'postgres', 'mariadb', 'mysql', 'redis', 'redis-cluster'] as const
export type Kind = (typeof kinds)[number] | 'postgres-schema'
export const pairs = kinds.flatMap((from) => kinds.map((to) => [from, to] as const))

export const cli = fileURLToPath(new URL('../../../dist/tools/cli/main.js', import.meta.url))
const engineOf = (kind: Kind) => kind.replace(/-.*/, '')

/** Runs `body` in a suite that needs the servers of these stores. */
export function suiteOn(used: readonly Kind[], title: string, body: () => void): void {
  const engines = [...new Set(used.map(engineOf))].filter((engine) => engine !== 'sqlite')
  kit.engineSuiteWith(describe.concurrent, { controlled: true })(engines, title, body)
}

export interface TestStore {
  readonly engine: string
  /** For the programs in `tests/golden`. */
  readonly address: { readonly url?: string; readonly folder: string }
  readonly schema?: string
  /** For the command line. */
  readonly store: string
}

/** Call it once in a test file. Each server starts at its first use. */
export function storeFactory(): (kind: Kind) => Promise<TestStore> {
  const servers = new Map()
  const root = mkdtempSync(join(tmpdir(), 'holdfast-move-'))
  let count = 0
  afterAll(async () => {
    await Promise.all([...servers.values()].map(async (server) => (await server).stop()))
    rmSync(root, { recursive: true, force: true })
  })
  return async (kind) => {
    count += 1
    const [engine, name] = [engineOf(kind), `move_${count}`]
    const folder = mkdtempSync(join(root, 'store-'))
    if (kind === 'sqlite')
      return { engine, address: { folder }, store: join(folder, 'holdfast.db') }
    const key = kind === 'redis-cluster' ? kind : engine
    const start =
      key === engine ? Reflect.get(kit, `${engine}Server`) : () => kit.redisCluster({ replicas: 0 })
    if (!servers.has(key)) servers.set(key, start())
    const server = await servers.get(key)
    const url = new URL(server.url ?? server.servers[0].url)
    if (engine === 'redis') url.searchParams.set('keyPrefix', `${name}:`)
    else {
      await runSql({ engine, address: { url: url.href } }, `CREATE DATABASE ${name}`)
      url.pathname = `/${name}`
    }
    const schema = kind === 'postgres-schema' ? 'Moved-here' : undefined
    return { engine, address: { url: url.href, folder }, schema, store: url.href }
  }
}

export const addressIn = ({ store, schema }: TestStore) => resolveAddress('to', store, schema)

export async function transferOf(store: TestStore) {
  const { driver } = await addressIn(store)
  return driver.transfer({ runtime: nodeRuntime(), namespace: 'shop', observer: silentObserver })
}

/** Runs `work` on a node, which it then stops. */
export async function withNode(store: TestStore, work, options = {}) {
  const { driver } = await addressIn(store)
  const node = holdfast({ namespace: 'shop', otherwise: driver, observe: [], ...options })
  try {
    return await work(node)
  } finally {
    await node.stop({ drainMs: 0 })
  }
}

/** In this process, and without waiting for the leases of a stopped node. */
export async function move(from: TestStore, to: TestStore, options: Partial<MoveOptions> = {}) {
  const [source, target] = [await addressIn(from), await addressIn(to)]
  const defaults = { runtime: nodeRuntime(), namespace: 'shop', watchMs: 0, markValidMs: 0 }
  return moveNamespace({ ...defaults, from: source, to: target, ...options })
}

export function wordsOf(from: TestStore, to: TestStore, namespace = 'shop'): string[] {
  const side = (name, { store, schema }) => [
    `--${name}`,
    store,
    ...(schema ? [`--${name}-schema`, schema] : []),
  ]
  return [...side('from', from), ...side('to', to), '--namespace', namespace]
}

export function command(words: readonly string[], options = {}) {
  return new Promise<{ code: unknown; stdout: string; stderr: string }>((resolve) => {
    execFile(process.execPath, [cli, 'move', ...words], options, (error, stdout, stderr) =>
      resolve({ code: error?.code ?? 0, stdout, stderr }),
    )
  })
}
