/**
 * `Registry` in one SQLite file, for the processes of one machine. Only the opening of a session is synced, once per process.
 * A power cut ends all sessions, but their incarnations must never repeat.
 */

import type { Registry, RegistryCapabilities } from '../../../core/ports/registry.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlOutcome, SqlStatement } from '../../../core/runtime/sql.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import { requireName } from '../../shared/names.ts'
import { createRegistry, type RegistryEngine } from '../../shared/registry-store.ts'
import { hashTopic } from '../topic.ts'
import {
  closeStatements,
  deregister,
  keepAlive,
  listEntries,
  openStatements,
  type RegistryTime,
  registerStatements,
} from './registry-statements.ts'

const pollEveryMs = 2_000
const incarnationsPerMs = 1_024

const capabilities: RegistryCapabilities = {
  ttlMinMs: 100,
  noticeMs: pollEveryMs + 500,
  consistency: 'CP',
  notes:
    'For the processes of one machine. Changes wake the watchers; the end of a session is found by polling. ' +
    'A power cut ends all sessions.',
}

export interface SqliteRegistryEngineOptions {
  /** 1 to 100 characters. */
  readonly namespace: string
  readonly runtime: Pick<Runtime, 'clock'>
}
export interface SqliteRegistryOptions extends SqliteRegistryEngineOptions {
  readonly runtime: Runtime
  readonly outages?: Outages
}

/** The file must have `002-registry.sql` among its migrations. The caller closes the file. */
export function sqliteRegistry(file: SqlFile, options: SqliteRegistryOptions): Registry {
  const { runtime } = options
  return createRegistry(
    runtime,
    sqliteRegistryEngine(file, options),
    capabilities,
    pollEveryMs,
    options.outages,
  )
}

/** For a server whose clients keep their sessions alive themselves. */
export function sqliteRegistryEngine(
  file: SqlFile,
  { namespace, runtime: { clock } }: SqliteRegistryEngineOptions,
): RegistryEngine {
  requireName('namespace', namespace, 100)
  const topic = hashTopic('registry-change', namespace, '')
  const readTime = (): RegistryTime => ({ boot: clock.bootId, nowMs: clock.monotonicMs() })
  /** Notifies watchers, unless the batch is refused. */
  const changeAndNotify = (statements: readonly SqlStatement[]): Promise<SqlOutcome> =>
    file.run({ statements, durability: 'relaxed', hints: [topic] })

  return {
    async open(ttlMs, owner) {
      const first = Math.floor(clock.wallMs()) * incarnationsPerMs
      const statements = openStatements(readTime(), owner, ttlMs, first)
      const { results } = await file.run({ statements, durability: 'full' })
      return BigInt(Number(results.at(-1)?.rows[0]?.incarnation))
    },
    async keepAlive(session, ttlMs) {
      const alive = [keepAlive(session, readTime(), ttlMs)]
      const { results } = await file.run({ statements: alive, durability: 'relaxed' })
      return results[0]?.changes === 1
    },
    async register(session, key, value) {
      const entry = { namespace, key, value }
      const { refusedAt } = await changeAndNotify(registerStatements(session, readTime(), entry))
      if (refusedAt === undefined) return 'registered'
      return refusedAt === 0 ? 'over' : 'taken'
    },
    async deregister(session, key) {
      const { refusedAt } = await changeAndNotify([deregister(session, namespace, key)])
      return refusedAt === undefined
    },
    async close(session) {
      await changeAndNotify(closeStatements(session))
    },
    async list(prefix) {
      const statements = [listEntries(namespace, prefix, readTime())]
      const { results } = await file.run({ statements, mode: 'read' })
      return (results[0]?.rows ?? []).map(({ key, value, incarnation }) => ({
        key: String(key),
        value: String(value),
        incarnation: BigInt(incarnation as bigint),
      }))
    },
    subscribe: (onChange) => file.listen(topic, onChange),
  }
}
