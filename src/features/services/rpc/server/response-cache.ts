/**
 * Caches the responses to calls whose caller chose the id, so that a retry that reaches the same process does not run again.
 * This is best effort, because other processes and restarts do not share it. Use `idempotency` for effects that must happen
 * once.
 */
import { KeyReusedError } from '../../../../core/errors/errors.ts'
import { requireInteger } from '../../../../core/options/arguments.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'

/** What a server needs in order to execute a keyed call once. */
export interface CallHistory {
  /**
   * Runs `work` unless this key was run before; then gives that answer, or waits for it.
   * @throws {KeyReusedError} the key came before with another `fingerprint`.
   */
  once(key: string, fingerprint: string, work: () => Promise<Uint8Array>): Promise<Uint8Array>
}

export interface RecentCallsOptions {
  /** 1 to 1_000_000. Default 10_000. The oldest ended call is forgotten first. */
  readonly entriesMax?: number
  /** Answers kept, in bytes. Default 64 MiB. */
  readonly bytesMax?: number
  /** How long an answer is kept. Default 10 minutes. */
  readonly ttlMs?: number
}

interface Entry {
  readonly fingerprint: string
  readonly response: Promise<Uint8Array>
  bytes: number
  /** Monotonic; infinite while it runs. */
  expiresAtMs: number
}

export function recentCalls(runtime: Runtime, options: RecentCallsOptions = {}): CallHistory {
  const { entriesMax = 10_000, bytesMax = 67_108_864, ttlMs = 600_000 } = options
  requireInteger('entriesMax', entriesMax, 1, 1_000_000)
  requireInteger('bytesMax', bytesMax, 1, 2 ** 40)
  requireInteger('ttlMs', ttlMs, 1, 604_800_000)
  const { clock } = runtime
  /** In the order in which they ended; those that run are in `running`. */
  const ended = new Map<string, Entry>()
  const running = new Map<string, Entry>()
  let bytes = 0

  function evict(): void {
    const nowMs = clock.monotonicMs()
    for (const [key, entry] of ended) {
      if (ended.size <= entriesMax && bytes <= bytesMax && entry.expiresAtMs > nowMs) return
      ended.delete(key)
      bytes -= entry.bytes
    }
  }

  function keep(key: string, entry: Entry, sizeBytes: number): void {
    running.delete(key)
    entry.bytes = sizeBytes
    entry.expiresAtMs = clock.monotonicMs() + ttlMs
    ended.set(key, entry)
    bytes += sizeBytes
    evict()
  }

  return {
    once(key, fingerprint, work) {
      evict()
      const existing = running.get(key) ?? ended.get(key)
      if (existing !== undefined) {
        if (existing.fingerprint === fingerprint) return existing.response
        throw new KeyReusedError('the id of this call was already used for a different request')
      }
      const entry: Entry = {
        fingerprint,
        response: work(),
        bytes: 0,
        expiresAtMs: Number.POSITIVE_INFINITY,
      }
      running.set(key, entry)
      entry.response.then(
        (response) => keep(key, entry, key.length + response.length),
        // Failures are not cached, because only the handler knows what it has done.
        () => void running.delete(key),
      )
      return entry.response
    },
  }
}

/** Detects an id that is reused by mistake. It is FNV-1a with 2 × 32 bits, and does not resist an attacker. */
export function fingerprintOf(route: string, payload: Uint8Array): string {
  let low = 0x811c9dc5
  let high = 0x01000193
  for (const byte of payload) {
    low = Math.imul(low ^ byte, 0x01000193)
    high = Math.imul(high ^ byte, 0x85ebca6b)
  }
  return `${route} ${payload.length} ${low >>> 0} ${high >>> 0}`
}
