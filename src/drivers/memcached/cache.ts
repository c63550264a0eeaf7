/**
 * A `CacheStore` on memcached's meta commands. A fill lease holds the compare-and-set id of the value, or of an empty
 * placeholder. A second item, which only one process can add, excludes other loaders. The change log is a counter with one
 * item for each number.
 *
 * A change increments the counter, and then stores its keys under the new number. A watcher's position is two numbers:
 * up to which one it has read the entries, and where the counter stood at that time. An entry that is missing from
 * below the second number is a gap, after which all keys count as changed.
 *
 * The commands are `mg` (get), `ms` (set), `md` (delete) and `ma` (add). Their flags are `v`, `t` and `c` to return the
 * value, the time left and the compare-and-set id, `T` for a time to live, `C` to compare an id, `ME` to store only a
 * missing item, and `N` to create a missing one. `ma` starts at `J`, and adds `D`. A lease's token is the connection's
 * number, the id of the item `…:right`, and the id of the value.
 */

import { Buffer } from 'node:buffer'
import { createHash } from 'node:crypto'
import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../core/errors/errors.ts'
import type {
  CacheAnswer,
  CacheCapabilities,
  CacheStore,
  FillRight,
} from '../../core/ports/data/cache-store.ts'
import { createBatcher } from '../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { type CacheEngine, type CacheKey, cacheStore } from '../shared/cache/cache-store.ts'
import { burstChangesMax, type Changes } from '../shared/cache/change-log.ts'
import type { Outages } from '../shared/connection/outages.ts'
import { scopeOf } from '../shared/names.ts'
import type { Reply } from './client.ts'
import { flagOf } from './replies.ts'
import type { MemcachedServers } from './servers.ts'

const capabilities: CacheCapabilities = {
  // As Base64, this fits into the default item size of 1 MiB.
  valueMaxBytes: 524_288,
  stepMs: 1_000,
  watchEveryMs: 250,
  revives: 'never',
  lackedChanges: true,
}

const entryWaitMs = 25

export function memcachedCache(
  { request, serverOf, addresses = [] }: Omit<MemcachedServers, 'close'>,
  {
    runtime,
    namespace,
    outages,
  }: { readonly runtime: Runtime; readonly namespace: string; readonly outages?: Outages },
): CacheStore {
  function itemKey({ space, key }: CacheKey): string {
    const name = scopeOf(namespace, scopeOf(space, key))
    return `holdfast:cache:${createHash('sha256').update(name).digest('base64url')}`
  }
  const changeLogKey = (space: string): string => itemKey({ space, key: '' })

  /** A lost counter restarts at a random value, which readers detect as a gap. */
  function incrementCommand(space: string, by: number): string {
    const first = Math.floor(runtime.random.fraction('cache-log') * 2 ** 52)
    return `ma ${changeLogKey(space)} N0 J${first} D${by} v`
  }
  type Change = Parameters<typeof sendChange>
  const writers = new Map<string, (change: Change) => Promise<Reply | undefined>>()
  /** Paces the changes of each server. In a burst, log entries would trail their numbers so far that watchers saw a gap. */
  function change(...given: Change): Promise<Reply | undefined> {
    const [space, [key = '']] = given
    // A change needs the servers of its key and of its log, and must not wait for any other.
    const route = scopeOf(space, serverOf?.(itemKey({ space, key })) ?? '')
    const writer =
      writers.get(route) ??
      createBatcher<Change, Reply | undefined>({
        defer: runtime.timers.defer,
        sizeMax: 32,
        inFlightMax: 8,
        failuresMax: 16,
        async send(batch) {
          const replies = batch.map((each) => sendChange(...each))
          await Promise.allSettled(replies)
          return replies
        },
      })
    writers.set(route, writer)
    return writer(given)
  }
  /**
   * Changes the items, ends their fill leases, and logs their keys.
   * @param first Commands to send before these.
   * @returns The reply to the first command.
   */
  async function sendChange(
    space: string,
    keys: readonly string[],
    command: (item: string) => string,
    first: readonly string[] = [],
  ): Promise<Reply | undefined> {
    const items = keys.map((key) => itemKey({ space, key }))
    const commands = items.flatMap((item) => [command(item), `md ${item}:right`])
    async function log(before: readonly string[] = []): Promise<Reply | undefined> {
      const replies = await request([...before, incrementCommand(space, 1)])
      const entry = `${changeLogKey(space)}:${replies.at(-1)?.value}`
      await request([setCommand(entry, JSON.stringify(keys), 60_000)]).catch(() => {}) // a number without its entry is a gap
      return replies[0]
    }
    const logServer = serverOf?.(changeLogKey(space))
    if (items.every((item) => serverOf?.(item) === logServer)) return log([...first, ...commands])
    // A failed change is logged too, so that near tiers drop its keys and keep the others.
    const [reply] = await request([...first, ...commands]).catch(async (error: unknown) => {
      await log().catch(() => {}) // the caller gets the first failure
      throw error
    })
    await log().catch((cause: unknown) => {
      const message = `only some memcached servers have the change: ${errorMessage(cause)}`
      throw new OutcomeUnknownError(message, { cause })
    })
    return reply
  }
  async function changes(space: string, after: string | undefined): Promise<Changes> {
    const [counter] = await request([incrementCommand(space, 0)])
    if (counter?.code !== 'VA')
      throw new UnavailableError('memcached did not store a counter; its memory may be full')
    const end = Number(counter.value)
    const all = { position: `${end} ${end}`, keys: 'all' } as const
    const [read = Number.NaN, endBefore = 0] = after?.split(' ').map(Number) ?? []
    // Without a position, or after the counter has restarted, the log cannot be followed.
    const canCatchUp = read <= end && end - read <= burstChangesMax
    if (!canCatchUp) return all
    if (read === end) return { ...all, keys: [] }
    const entries = Array.from(
      { length: end - read },
      (_, index) => `mg ${changeLogKey(space)}:${read + 1 + index} v`,
    )
    const texts = (await request(entries)).map((reply) => parseValue(reply).value)
    // An entry comes a moment after its number, so it is a gap only when it is missed for the second time.
    const reached = texts.includes(undefined) ? read + texts.indexOf(undefined) : end
    if (reached < endBefore) return all
    const keys = texts.flatMap((text) => JSON.parse(text ?? '[]') as string[])
    return { position: `${reached} ${end}`, keys }
  }
  /** A missing entry may be that of a completed change, so it gets a moment to arrive, and is then a gap. */
  async function completeChanges(space: string, after: string | undefined): Promise<Changes> {
    const first = await changes(space, after)
    const [reached, end] = first.position.split(' ')
    if (reached === end) return first
    await sleep(runtime.timers, entryWaitMs)
    const { position, keys } = await changes(space, first.position)
    return { position, keys: keys === 'all' ? keys : [...first.keys, ...keys] }
  }
  async function release(lease: FillRight): Promise<void> {
    const [session, leaseId] = lease.token.split(' ')
    await request([`md ${itemKey(lease)}:right C${leaseId}`], Number(session))
  }

  const engine: CacheEngine = {
    capabilities,
    changes,
    hasLaggingLog: true,
    release,
    servers: () => addresses,
    readMany: async (keys) =>
      (await request(keys.map((key) => `mg ${itemKey(key)} v t`))).map(parseValue),
    async claim(key, { ttlMs, staleMs }) {
      const item = itemKey(key)
      const seconds = toSeconds(ttlMs) + 1 // the server's current second is partly over
      const [added, current] = await request([
        `ms ${item}:right 0 T${seconds} ME c\r\n`,
        `mg ${item} v t c N${3 * seconds}`,
      ])
      const result = parseValue(current)
      if (added?.code !== 'HD' || current?.code !== 'VA') return result
      if (!(Number(flagOf(added, 'c')) > 0)) {
        throw new ConfigurationError(
          'this memcached gives no compare-and-set ids; expected version 1.6.13 or newer, without -C',
        )
      }
      const lease = {
        ...key,
        token: `${added.session} ${flagOf(added, 'c')} ${flagOf(current, 'c')}`,
      }
      if (result.leftMs <= staleMs) return { ...result, right: lease }
      await release(lease)
      return result
    },
    async fill(lease, value, retainMs) {
      const [session, leaseId, valueId] = lease.token.split(' ')
      const item = itemKey(lease)
      const commands = [
        setCommand(item, value, retainMs, ` C${valueId}`),
        `md ${item}:right C${leaseId}`,
      ]
      return (await request(commands, Number(session)))[0]?.code === 'HD'
    },
    put: async (space, key, value, retainMs) =>
      void (await change(space, [key], (item) => setCommand(item, value, retainMs))),
    drop: async (space, keys) => void (await change(space, keys, (item) => `md ${item}`)),
    take: async (entry) =>
      parseValue(
        await change(entry.space, [entry.key], (item) => `md ${item}`, [
          `mg ${itemKey(entry)} v t`,
        ]),
      ),
  }
  const open = (): CacheStore => ({
    ...cacheStore(engine, runtime, outages),
    changes: completeChanges,
  })
  return serverOf ? withReadsByServer(open, (key) => serverOf(itemKey(key))) : open()
}

/** A store batches its reads, and a batch fails as a whole. So each server has a store of its own for them. */
function withReadsByServer(
  open: () => CacheStore,
  serverOf: (key: CacheKey) => string,
): CacheStore {
  const readers = new Map<string, CacheStore>()
  return {
    ...open(),
    serverOf: (space, key) => serverOf({ space, key }),
    async read(space, key, claim) {
      const server = serverOf({ space, key })
      const reader = readers.get(server) ?? open()
      readers.set(server, reader)
      return reader.read(space, key, claim)
    },
  }
}

const toSeconds = (durationMs: number): number => Math.ceil(durationMs / 1_000)

/** Values are Base64 because the connection carries ASCII. The colon distinguishes an empty value from a placeholder. */
function setCommand(item: string, value: string, retainMs: number, condition = ''): string {
  const text = `:${Buffer.from(value).toString('base64')}`
  return `ms ${item} ${text.length} T${toSeconds(retainMs)}${condition}\r\n${text}`
}

function parseValue(reply: Reply | undefined): CacheAnswer {
  if (!reply?.value) return { leftMs: 0 }
  const value = Buffer.from(reply.value.slice(1), 'base64').toString()
  return { value, leftMs: Math.max(1, Number(flagOf(reply, 't')) * 1_000) }
}
