/**
 * Registry in ZooKeeper: a session of the registry is a session there, and its entries are ephemeral nodes. Those who
 * watch keep a copy, and read again only what has changed.
 */
import { requireLength } from '../../core/options/arguments.ts'
import type { Registry, RegistryCapabilities, RegistryEntry } from '../../core/ports/registry.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { requireNoNul } from '../shared/names.ts'
import { registrySession, requireSession } from '../shared/registry-session.ts'
import { watchRegistry } from '../shared/registry-watch.ts'
import type { ZookeeperClient } from './client.ts'
import { createBelow, decodeName, encodeName, ensure, rootOf } from './names.ts'
import { fallbackOn, fallbackOnExpiry } from './protocol/errors.ts'
import type { Node } from './protocol/requests.ts'
import type { ZookeeperSessions } from './sessions.ts'
import { remove } from './wait-queue.ts'

const capabilities: RegistryCapabilities = {
  ttlMinMs: 1_000,
  noticeMs: 2_500,
  consistency: 'CP',
  notes:
    'Entries of crashed processes stay for a third longer than their time to live, and for up to two ticks of the servers. All names ' +
    'of a registry are read in one answer, which holds 64 MiB.',
}

const entriesMax = 10_000
/** Watches report changes. Polling only detects a connection that died silently. */
const pollEveryMs = 20_000

export interface ZookeeperRegistryOptions {
  readonly namespace: string
  readonly runtime: Runtime
}

export function zookeeperRegistry(
  sessions: ZookeeperSessions,
  { namespace, runtime }: ZookeeperRegistryOptions,
): Registry {
  const root = `${rootOf(namespace)}/registry`
  const pathOf = (key: string): string => `${root}/${encodeName(key)}`

  function requirePrefix(prefix: string): void {
    requireLength('prefix', prefix, 512)
    requireNoNul('prefix', prefix)
  }

  return {
    capabilities,

    async openSession(options) {
      requireSession(options, capabilities.ttlMinMs)
      const { ttlMs, owner } = options
      const base = await sessions.base()
      const sentMs = runtime.clock.monotonicMs()
      const client = sessions.open(ttlMs)
      const place = { create: `${rootOf(namespace)}/sessions/`, value: owner }
      const creation = { ...place, kind: 'ephemeral-sequential' } as const
      const created = await createBelow(client, creation).catch(async (error: unknown) => {
        await client.close()
        throw error
      })
      const incarnation = base + (created.stat?.created ?? 0n)
      const isOwned = (node: Node | undefined): boolean => node?.stat.owner === client.sessionId

      async function register(key: string, value: string): Promise<'registered' | 'taken'> {
        const path = pathOf(key)
        const text = `${incarnation} ${value}`
        const creating = createBelow(client, { create: path, value: text, kind: 'ephemeral' })
        if (await creating.catch(fallbackOn('node-exists', undefined))) return 'registered'
        const node = await client.get(path)
        if (node === undefined) return register(key, value) // it has gone meanwhile
        if (!isOwned(node)) return 'taken'
        await client.change({ set: path, value: text, version: -1 })
        return 'registered'
      }

      return registrySession(
        runtime,
        { incarnation, ttlMs, sentMs },
        {
          keepAlive: () => client.exists(root).then(() => true, fallbackOnExpiry(false)),
          register: (key, value) => register(key, value).catch(fallbackOnExpiry('over' as const)),
          async deregister(key) {
            const node = await client.get(pathOf(key)).catch(fallbackOnExpiry(undefined))
            return (
              isOwned(node) && (await remove(client, pathOf(key)).catch(fallbackOnExpiry(false)))
            )
          },
          close: client.close,
        },
      )
    },

    async list(prefix) {
      requirePrefix(prefix)
      const client = sessions.main()
      const [, names = []] = await Promise.all([client.sync(root), client.children(root)])
      const matching = names
        .filter((name) => decodeName(name).startsWith(prefix))
        .slice(0, entriesMax)
      const nodes = await Promise.all(matching.map((name) => client.get(`${root}/${name}`)))
      return nodes.flatMap((node, index) => (node ? [parseEntry(matching[index] ?? '', node)] : []))
    },

    watch(prefix, signal, silentAfterMs) {
      requirePrefix(prefix)
      const { poll, subscribe } = registryCache(sessions, root, prefix)
      return watchRegistry(runtime, {
        poll,
        subscribe,
        everyMs: pollEveryMs,
        signal,
        silentAfterMs,
      })
    },
  }
}

function parseEntry(name: string, { value }: Node): RegistryEntry {
  const blank = value.indexOf(' ')
  const incarnation = BigInt(value.slice(0, blank))
  return { key: decodeName(name), value: value.slice(blank + 1), incarnation }
}

interface RegistryCache {
  poll(): Promise<readonly RegistryEntry[]>
  subscribe(changed: () => void): () => void
}

/**
 * A copy of the entries with a prefix. A watch of ZooKeeper fires once, so whatever is not marked stale has a watch, and each read
 * sets a new one. A mark is cleared before its read, so that a change during the read marks it again.
 */
function registryCache(sessions: ZookeeperSessions, root: string, prefix: string): RegistryCache {
  const entries = new Map<string, RegistryEntry>()
  /** Names of nodes that have changed since they were read. */
  const stale = new Set<string>()
  let areNamesStale = true
  let client: ZookeeperClient | undefined
  let changed = (): void => {}
  let unsubscribe = (): void => {}

  /** Watches end with their session, so with another client everything is stale. */
  async function useClient(): Promise<ZookeeperClient> {
    const current = sessions.main()
    if (current === client) return current
    unsubscribe()
    client = current
    unsubscribe = current.onInterruption(() => changed())
    areNamesStale = true
    for (const name of entries.keys()) stale.add(name)
    await ensure(current, root)
    return current
  }

  async function readNames(from: ZookeeperClient): Promise<void> {
    areNamesStale = false
    const names = await from.children(root, () => {
      areNamesStale = true
      changed()
    })
    const matching = new Set(names?.filter((name) => decodeName(name).startsWith(prefix)))
    for (const name of entries.keys()) if (!matching.has(name)) entries.delete(name)
    for (const name of matching) if (!entries.has(name)) stale.add(name)
  }

  async function readEntry(from: ZookeeperClient, name: string): Promise<void> {
    stale.delete(name)
    const node = await from.get(`${root}/${name}`, () => {
      stale.add(name)
      changed()
    })
    if (node) entries.set(name, parseEntry(name, node))
    else entries.delete(name)
  }

  return {
    async poll() {
      try {
        const from = await useClient()
        await from.sync(root) // fails if ZooKeeper is unreachable
        if (areNamesStale) await readNames(from)
        await Promise.all([...stale].map((name) => readEntry(from, name)))
        return [...entries.values()].slice(0, entriesMax)
      } catch (error) {
        client = undefined // whatever was being read is read again
        throw error
      }
    },
    subscribe(listener) {
      changed = listener
      return () => {
        changed = () => {}
        unsubscribe()
      }
    },
  }
}
