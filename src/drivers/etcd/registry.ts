/**
 * Registry in etcd: a session is an etcd lease, and its entries are keys that live on it. Watches are those of etcd.
 *
 * An entry's value is the session's incarnation, a space and the user's value. The incarnation comes from the revision at which
 * the session's own key was written, so it grows with every session.
 */

import { isHoldfastError, outcomeOf } from '../../core/errors/errors.ts'
import { requireLength } from '../../core/options/arguments.ts'
import type {
  Registry,
  RegistryCapabilities,
  RegistryEntry,
  RegistryNews,
} from '../../core/ports/registry.ts'
import { notifier } from '../../core/runtime/notifier.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { requireNoNul } from '../shared/names.ts'
import { registrySession, requireSession } from '../shared/registry-session.ts'
import { isLate } from '../shared/registry-watch.ts'
import type { EtcdClient } from './client.ts'
import type { EtcdStoreOptions } from './leases.ts'
import { keyPrefix, numberBase } from './names.ts'
import { type Condition, type KeyRange, type KeyValue, keysBelow } from './protocol/transaction.ts'

const capabilities: RegistryCapabilities = {
  ttlMinMs: 1_000,
  noticeMs: 1_500,
  consistency: 'CP',
  notes:
    'TTLs are whole seconds, at least 1.5 election timeouts of etcd, and restart with a new leader: so ' +
    'entries of crashed processes can stay longer.',
}

const entriesMax = 10_000
const retryMs = 200

export function etcdRegistry(
  client: EtcdClient,
  { namespace, runtime }: EtcdStoreOptions,
): Registry {
  const prefix = keyPrefix(namespace, 'registry/')
  const base = numberBase(client, namespace, runtime.clock)
  const entryOf = ({ key, value }: KeyValue): RegistryEntry => {
    const blank = value.indexOf(' ')
    const incarnation = BigInt(value.slice(0, blank))
    return { key: key.slice(prefix.length), value: value.slice(blank + 1), incarnation }
  }

  function rangeOf(keyPrefix: string): KeyRange {
    requireLength('prefix', keyPrefix, 512)
    requireNoNul('prefix', keyPrefix)
    return keysBelow(prefix + keyPrefix)
  }

  async function list(keys: KeyRange): Promise<{ entries: RegistryEntry[]; revision: bigint }> {
    const { answers, revision } = await client.get(keys, { limit: entriesMax })
    return { entries: (answers[0]?.found ?? []).map(entryOf), revision }
  }

  return {
    capabilities,

    async openSession(options) {
      requireSession(options, capabilities.ttlMinMs)
      const offset = await base()
      const sentMs = runtime.clock.monotonicMs()
      const { lease, ttlMs } = await client.grant(options.ttlMs)
      const put = {
        put: `${keyPrefix(namespace, 'sessions/')}${lease}`,
        value: options.owner,
        lease,
      }
      const { revision } = await client.transact({ compare: [], success: [put] })
      const incarnation = offset + revision
      const isOwned = (key: string): Condition => {
        return { keys: { key: prefix + key }, of: 'lease', is: 'equal', to: lease }
      }
      const session = { incarnation, ttlMs: Math.min(ttlMs, options.ttlMs), sentMs }
      return registrySession(runtime, session, {
        keepAlive: () => client.keepAlive(lease, options.ttlMs / 4),
        async register(key, value) {
          // One transaction writes the key if it does not exist, or else if it lives on this session's lease.
          const isFree: Condition = { ...isOwned(key), of: 'create', to: 0n }
          const entry = { put: prefix + key, value: `${incarnation} ${value}`, lease }
          const ifOwned = { compare: [isOwned(key)], success: [entry] }
          try {
            const result = await client.transact({
              compare: [isFree],
              success: [entry],
              failure: [ifOwned],
            })
            const isWritten = result.succeeded || result.answers[0]?.inner?.succeeded
            return isWritten ? 'registered' : 'taken'
          } catch (error) {
            if (isHoldfastError(error) && error.code === 'lease-lost') return 'over'
            throw error
          }
        },
        async deregister(key) {
          const gone = { delete: { key: prefix + key } }
          return (await client.transact({ compare: [isOwned(key)], success: [gone] })).succeeded
        },
        close: () => client.revoke(lease),
      })
    },

    list: async (keyPrefix) => (await list(rangeOf(keyPrefix))).entries,

    watch(keyPrefix, signal, silentAfterMs) {
      const keys = rangeOf(keyPrefix)
      return watchEntries(runtime, { client, keys, prefix, entryOf, list, signal, silentAfterMs })
    },
  }
}

interface WatchOptions {
  readonly client: EtcdClient
  readonly keys: KeyRange
  readonly prefix: string
  readonly signal: AbortSignal
  readonly silentAfterMs: number | undefined
  entryOf(stored: KeyValue): RegistryEntry
  list(keys: KeyRange): Promise<{ entries: RegistryEntry[]; revision: bigint }>
}

/** Yields a snapshot and then its changes, and begins again whenever the watch fails. An outage yields `silence` once. */
async function* watchEntries(
  runtime: Runtime,
  options: WatchOptions,
): AsyncGenerator<RegistryNews> {
  const { keys, list, signal } = options
  const pause = notifier(runtime.timers)
  for (let isSilent = false; !signal.aborted;) {
    const snapshot = await list(keys).catch((error: unknown) => {
      if (outcomeOf(error) === 'invalid' || (error as { code?: string }).code === 'closed')
        throw error
    })
    if (signal.aborted) return
    if (snapshot === undefined) {
      if (!isSilent) yield { kind: 'silence' }
      isSilent = true
      await pause.wait({ timeoutMs: retryMs, signal, background: true })
      continue
    }
    isSilent = false
    yield { kind: 'snapshot', entries: snapshot.entries }
    yield* changesSince(runtime, options, snapshot.revision)
    // A server that allows reads but refuses watches must not be asked in a tight loop.
    if (!signal.aborted) await pause.wait({ timeoutMs: retryMs, signal, background: true })
  }
}

/** Yields changes until the watch fails. Changes that arrive while the reader is busy are merged. */
async function* changesSince(
  { tasks, timers }: Runtime,
  { client, keys, prefix, entryOf, list, signal, silentAfterMs }: WatchOptions,
  revision: bigint,
): AsyncGenerator<RegistryNews> {
  // `follow` fills these in the background, and the loop below empties them. A key is in at most one, by its latest change.
  const put = new Map<string, RegistryEntry>()
  const gone = new Set<string>()
  const changed = notifier(timers)
  const stopped = new AbortController()
  const stop = (): void => stopped.abort()
  let hasEnded = false
  async function follow(): Promise<void> {
    const from = { revision: revision + 1n }
    for await (const changes of client.watch(keys, from, stopped.signal)) {
      for (const name of changes.deleted) {
        const key = name.slice(prefix.length)
        put.delete(key)
        gone.add(key)
      }
      for (const entry of changes.put.map(entryOf)) {
        gone.delete(entry.key)
        put.set(entry.key, entry)
      }
      changed.notify()
    }
  }
  signal.addEventListener('abort', stop, { once: true })
  tasks.spawn('etcd-registry-watch', async () => {
    await follow().catch(() => {}) // the client has reported it, and the reader lists again
    hasEnded = true
    changed.notify()
  })
  try {
    while (!signal.aborted) {
      if (put.size + gone.size > 0) {
        const news = { put: [...put.values()], gone: [...gone] }
        put.clear()
        gone.clear()
        yield { kind: 'changes', ...news }
      } else if (hasEnded) {
        return
      } else if (silentAfterMs === undefined) {
        await changed.wait({ signal })
      } else {
        await changed.wait({ signal, timeoutMs: silentAfterMs, background: true })
        if (signal.aborted || hasEnded || put.size + gone.size > 0) continue
        // A watch without changes looks the same as a silent server.
        if (!(await isLate(timers, list(keys), silentAfterMs, signal))) continue
        yield { kind: 'silence' }
        return
      }
    }
  } finally {
    signal.removeEventListener('abort', stop)
    stop()
  }
}
