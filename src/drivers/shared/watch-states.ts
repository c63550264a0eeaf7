/**
 * A registry watch for engines that do not report what has changed. It lists the entries on each notification and
 * periodically, and yields the difference. Changes made while the reader is busy are merged.
 */
import { outcomeOf } from '../../errors.ts'
import type { RegistryEntry, RegistryNews } from '../../ports/registry.ts'
import { spreadMs } from '../../runtime/backoff.ts'
import { notifier } from '../../runtime/notifier.ts'
import type { Runtime } from '../../runtime/runtime.ts'

export interface WatchedStates {
  /** @throws if the engine is unreachable. */
  look(): Promise<readonly RegistryEntry[]>
  /** @returns a function that unsubscribes. */
  subscribe(changed: () => void): () => void
  /** The poll interval. It is needed because sessions expire without a notification. */
  readonly everyMs: number
  readonly signal: AbortSignal
}

const retryMs = 200

export async function* watchStates(
  { random, timers }: Pick<Runtime, 'random' | 'timers'>,
  { look, subscribe, everyMs, signal }: WatchedStates,
): AsyncGenerator<RegistryNews> {
  const changed = notifier(timers)
  const stop = subscribe(changed.notify)
  let known: ReadonlyMap<string, RegistryEntry> | undefined
  let silent = false
  try {
    while (!signal.aborted) {
      changed.clear()
      const entries = await look().catch(unlessInvalid)
      if (signal.aborted) return
      if (entries === undefined) {
        if (!silent) yield { kind: 'silence' }
        silent = true
        known = undefined
      } else {
        silent = false
        const news = difference(known, entries)
        known = new Map(entries.map((entry) => [entry.key, entry]))
        if (news) yield news
      }
      const timeoutMs = silent ? retryMs : spreadMs(everyMs, 0.2, random, 'registry-watch')
      await changed.wait({ timeoutMs, signal, background: true })
    }
  } finally {
    stop()
  }
}

/** The reader gets an outage as `silence` and reports it. A permanent error would recur on every poll. */
function unlessInvalid(error: unknown): undefined {
  const { code } = Object(error) as { code?: string }
  if (outcomeOf(error) === 'invalid' || code === 'closed') throw error
}

function difference(
  known: ReadonlyMap<string, RegistryEntry> | undefined,
  entries: readonly RegistryEntry[],
): RegistryNews | undefined {
  if (known === undefined) return { kind: 'snapshot', entries }
  const put = entries.filter(({ key, value, incarnation }) => {
    const before = known.get(key)
    return before?.value !== value || before.incarnation !== incarnation
  })
  const present = new Set(entries.map(({ key }) => key))
  const gone = [...known.keys()].filter((key) => !present.has(key))
  return put.length + gone.length === 0 ? undefined : { kind: 'changes', put, gone }
}
