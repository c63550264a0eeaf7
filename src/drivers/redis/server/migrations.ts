/**
 * Migrations of one namespace in Redis, also under Sentinel and on a Redis Cluster. To change stored keys, append one:
 * CONTRIBUTING.md has the rules.
 *
 * They are recorded in a hash of their own. A migration works in short batches, so the server keeps
 * answering, and its cursor is stored after each batch, so another process resumes it after a crash.
 */

import { StoreBusyError } from '../../../core/errors/errors.ts'
import type {
  MigrationContext,
  MigrationTarget,
} from '../../../core/runtime/migrations/migrator.ts'
import { scopeOf } from '../../shared/names.ts'
import type { RedisConnection } from '../client.ts'
import { allowOom } from './out-of-memory.ts'

export interface RedisMigration {
  /** The name is stored. It consists of lower-case letters, digits and `-`. */
  readonly name: string
  /**
   * Does a bounded part of the work. Must be safe to repeat with the same cursor, also by two processes at once.
   * @param cursor empty at first.
   * @returns the next cursor, or `undefined` at the end.
   */
  batch(connection: RedisConnection, namespace: string, cursor: string): Promise<string | undefined>
}

/** Append only. */
export const redisMigrations: readonly RedisMigration[] = []

/** A killed process delays the others for this long. */
const lockTtlMs = 5_000
const done = 'done'

/** A field holds `done`, or `@` and the cursor. */
const readScript = `return redis.call('HMGET', KEYS[1], unpack(ARGV))`

/** Acquires or renews the lock, and stores the progress if there is any. Returns the progress, or `busy`. */
const advanceScript = allowOom(`
local owner, name, progress = ARGV[1], ARGV[2], ARGV[3]
local stored, holder = redis.call('HGET', KEYS[1], name), redis.call('GET', KEYS[2])
if stored == '${done}' then return stored end
if holder and holder ~= owner then return 'busy' end
if progress == '' then progress = stored or '@' end
redis.call('HSET', KEYS[1], name, progress)
if progress == '${done}' then redis.call('DEL', KEYS[2]) else redis.call('SET', KEYS[2], owner, 'PX', ${lockTtlMs}) end
return progress`)

export function createMigrationTarget(
  { runtime, namespace }: MigrationContext & { readonly namespace: string },
  connection: RedisConnection,
  migrations: readonly RedisMigration[] = redisMigrations,
): MigrationTarget {
  // The hash tag puts both keys into one slot.
  const ledger = `{holdfast:migrations:${scopeOf(namespace, '')}}`
  const keys = [ledger, `${ledger}:lock`]
  let owner: string | undefined
  async function advance(name: string, progress: string): Promise<string> {
    owner ??= runtime.random.id('migration')
    const stored = String(await connection.script(advanceScript, keys, [owner, name, progress]))
    if (stored === 'busy') throw new StoreBusyError('another process is migrating')
    return stored
  }
  return {
    schema: 'stores',
    command: `npx holdfast migrate URL --namespace ${namespace}`,
    async pending() {
      const names = migrations.map(({ name }) => name)
      if (names.length === 0) return names
      const stored = (await connection.script(readScript, [ledger], names)) as readonly unknown[]
      return names.filter((_, index) => stored[index] !== done)
    },
    async apply(name) {
      const migration = migrations.find((candidate) => candidate.name === name)
      for (let progress = await advance(name, ''); progress !== done;) {
        const cursor = await migration?.batch(connection, namespace, progress.slice(1))
        progress = await advance(name, cursor === undefined ? done : `@${cursor}`)
      }
    },
    isContention: (error) => error instanceof StoreBusyError,
  }
}
