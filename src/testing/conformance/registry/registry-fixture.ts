/**
 * Helpers for the registry cases. A follower mirrors a watch as a consumer does: it replaces its entries on a snapshot,
 * applies changes, and otherwise keeps what it has.
 */
import type { Registry, RegistryEntry, Session } from '../../../core/ports/registry.ts'
import type { ConformanceCase } from '../conformance.ts'
import { eventually, type NetworkContext } from '../network-fixture.ts'

export interface RegistryContext extends NetworkContext<Registry> {
  /** Kills the engine and starts it with the same data. Absent: not possible here. */
  restart?(): Promise<void>
}

export interface RegistryCase extends Omit<ConformanceCase<Registry>, 'run'> {
  run(fixture: RegistryContext): Promise<void>
}

/** The shortest TTL that is reliable on a busy machine. */
export const shortMs = ({ capabilities }: Registry): number => Math.max(600, capabilities.ttlMinMs)

export const openSession = (registry: Registry, ttlMs = 60_000): Promise<Session> =>
  registry.openSession({ ttlMs, owner: 'conformance' })

export interface Follower {
  readonly kinds: readonly string[]
  /** Formats the follower's current entries, as in `a=1 b=2`. */
  shows(): string
  /** Waits until `shows()` returns the expected text. */
  untilShows(expected: string, withinMs: number): Promise<void>
  /** Aborts, and waits for the end; throws what the watch threw. */
  stop(): Promise<void>
}

export function follow(fixture: RegistryContext, registry: Registry, prefix: string): Follower {
  const controller = new AbortController()
  const entries = new Map<string, RegistryEntry>()
  const kinds: string[] = []
  let state: 'going' | 'ended' | { readonly error: unknown } = 'going'
  fixture.runtime.tasks.spawn('conformance-watch', async () => {
    try {
      for await (const update of registry.watch(prefix, controller.signal)) {
        kinds.push(update.kind)
        if (update.kind === 'silence') continue
        if (update.kind === 'snapshot') entries.clear()
        for (const entry of update.kind === 'snapshot' ? update.entries : update.put) {
          entries.set(entry.key, entry)
        }
        for (const key of update.kind === 'changes' ? update.gone : []) entries.delete(key)
      }
      state = 'ended'
    } catch (error) {
      state = { error }
    }
  })
  const shows = (): string => {
    if (typeof state === 'object') throw state.error
    const pairs = [...entries.values()].map(
      ({ key, value }) => `${key.slice(prefix.length)}=${value}`,
    )
    return pairs.toSorted().join(' ')
  }
  return {
    kinds,
    shows,
    async untilShows(expected, withinMs) {
      await eventually(
        fixture,
        withinMs,
        `the watch shows "${expected}"`,
        () => shows() === expected,
      )
    },
    async stop() {
      controller.abort()
      await eventually(fixture, 5_000, 'the watch ends', () => {
        shows()
        return state === 'ended'
      })
    },
  }
}
