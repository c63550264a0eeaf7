/**
 * Builds a `CacheStore` on an engine. It validates arguments, batches the reads of one event loop tick, and follows the
 * engine's log of changed keys.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireLength,
  requireList,
  requireWellFormed,
} from '../../../core/options/arguments.ts'
import type { CacheAnswer, CacheClaim, CacheStore } from '../../../core/ports/data/cache-store.ts'
import {
  createBatcher,
  type SendBatch,
  splitOnRefusal,
} from '../../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { type Outages, unreported } from '../connection/outages.ts'
import { requireName, requireNoNul } from '../names.ts'
import type { CacheKey } from './batched-leases.ts'
import { type ChangeLog, followChangeLog } from './change-log.ts'

export type { CacheKey }

export interface CacheEngine
  extends Omit<CacheStore, 'read' | 'readAll' | 'prepare' | 'queueProgress' | 'watch' | 'changes'>,
    ChangeLog {
  /** Whether `changes` can omit a completed change until a later call. */
  readonly hasLaggingLog?: boolean
  /** Drops a key, and returns what it held. */
  take?(key: CacheKey): Promise<CacheAnswer>
  /** Returns the results in the order of the keys. Keys on different servers have a promise each, and fail separately. */
  readonly readMany: SendBatch<CacheKey, CacheAnswer>
  /** For an engine on which reading a single key is cheaper. It must reject, never throw. */
  readOne?(key: CacheKey): Promise<CacheAnswer>
  claim(key: CacheKey, claim: CacheClaim): Promise<CacheAnswer>
}

/** For Redis, Postgres and SQLite. They could hold more, but each read of such a value would stall the process. */
export const valueMaxBytes = 16_777_216
const retainMaxMs = 2_592_000_000

export function cacheStore(
  engine: CacheEngine,
  runtime: Pick<Runtime, 'clock' | 'timers'>,
  outages: Outages = unreported,
): CacheStore {
  const { capabilities, take, clear, trim, sweep, changes, servers, serverOf } = engine
  const batchedRead = createBatcher({
    defer: runtime.timers.defer,
    sizeMax: 32,
    inFlightMax: 64,
    send: splitOnRefusal(engine.readMany),
    ...(engine.readOne && { sendAlone: engine.readOne }),
  })
  return {
    capabilities: { ...capabilities, reportsDrops: take !== undefined },
    ...(clear && { clear }),
    ...(trim && { trim }),
    ...(servers && { servers }),
    ...(serverOf && { serverOf }),
    ...(sweep && { sweep }),
    ...(!engine.hasLaggingLog && { changes }),
    async readAll(space, keys) {
      requireList('keys', keys, 1_000)
      for (const key of keys) requireKey(space, key)
      const answers = await engine.readMany(keys.map((key) => ({ space, key })))
      return answers[0] instanceof Promise ? Promise.all(answers) : (answers as CacheAnswer[])
    },
    async read(space, key, claim) {
      requireKey(space, key)
      if (claim === undefined) return await batchedRead({ space, key })
      requireInteger('ttlMs', claim.ttlMs, 1, 86_400_000)
      requireInteger('staleMs', claim.staleMs, 0, retainMaxMs)
      return engine.claim({ space, key }, claim)
    },
    async fill(lease, value, retainMs) {
      requireValue(value, retainMs, capabilities.valueMaxBytes)
      return engine.fill(lease, value, retainMs)
    },
    release: engine.release,
    async put(space, key, value, retainMs) {
      requireKey(space, key)
      requireValue(value, retainMs, capabilities.valueMaxBytes)
      return engine.put(space, key, value, retainMs)
    },
    async drop(space, keys, onDropped) {
      requireList('keys', keys, 100)
      for (const key of keys) requireKey(space, key)
      if (!onDropped || !take) return engine.drop(space, keys)
      for (const key of keys) onDropped(key, await take({ space, key }))
    },
    watch(space, onChange, polls) {
      requireName('space', space, 100)
      const outage = outages(`the watch for invalidations of the cache "${space}"`)
      return followChangeLog(
        engine,
        { runtime, space, outage, polls, everyMs: capabilities.watchEveryMs },
        onChange,
      )
    },
  }
}

function requireKey(space: string, key: string): void {
  requireName('space', space, 100)
  requireName('key', key, 512)
}

function requireValue(value: string, retainMs: number, bytesMax: number): void {
  requireInteger('retainMs', retainMs, 1, retainMaxMs)
  requireLength('value', value, bytesMax)
  requireWellFormed('value', value)
  requireNoNul('value', value)
  // A UTF-16 code unit takes at most three bytes of UTF-8, so most values need no encoding.
  if (value.length * 3 <= bytesMax) return
  const { length } = new TextEncoder().encode(value)
  if (length <= bytesMax) return
  throw new InvalidArgumentError(`value has ${length} bytes; expected at most ${bytesMax}`, {
    details: { bytes: length, bytesMax },
  })
}
