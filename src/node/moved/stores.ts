/**
 * Wraps the stores of a namespace that `holdfast move` has marked. A port that was moved away throws. A port that was moved
 * here continues the source's versions, fencing tokens and deduplication ids.
 */
import { additionDigest } from '../../drivers/shared/transfer/addition-digest.ts'
import type { DriverContext, Port, Stores } from '../../ports/driver.ts'
import type { Lease, LeaseAnswer, LeaseStore } from '../../ports/lease-store.ts'
import type { RecordStore, StoredRecord } from '../../ports/record-store.ts'
import type { Registry, RegistryEntry } from '../../ports/registry.ts'
import {
  additionSpace,
  type MovablePort,
  movedError,
  parseMark,
} from '../../ports/transfer/move-mark.ts'

/** @throws {ConfigurationError} the port was moved away, or its move is unfinished. */
export function movedStore<Name extends Port>(
  context: DriverContext,
  mark: string,
  name: Name,
  store: Stores[Name],
): Stores[Name] {
  const own = parseMark(mark).ports[name as MovablePort]
  if (own === undefined) return store
  const refusal = movedError(context.namespace, name, own)
  if (refusal) throw refusal
  let result: Stores[Port] = store
  if (own.additionsUntilMs !== undefined) {
    result = withAdditions(context, result as RecordStore, own.additionsUntilMs)
  }
  if (own.offset !== undefined) {
    const offset = BigInt(own.offset)
    if (name === 'records') result = offsetRecords(result as RecordStore, offset)
    if (name === 'leases') result = offsetLeases(result as LeaseStore, offset)
    if (name === 'registry') result = offsetRegistry(result as Registry, offset)
  }
  return result as Stores[Name]
}

function withAdditions(
  { runtime, namespace }: DriverContext,
  inner: RecordStore,
  untilMs: number,
): RecordStore {
  return {
    ...inner,
    async add(space, key, addition) {
      if (typeof addition?.id === 'string' && runtime.clock.wallMs() < untilMs) {
        const digest = additionDigest(namespace, space, key, addition.id)
        const earlier = await inner.get(additionSpace, digest)
        if (earlier !== undefined) return BigInt(earlier.value)
      }
      return inner.add(space, key, addition)
    },
  }
}

function offsetRecords(inner: RecordStore, offset: bigint): RecordStore {
  const raised = (record: StoredRecord): StoredRecord => ({
    ...record,
    version: record.version + offset,
  })
  return {
    ...inner,
    async get(space, key) {
      const record = await inner.get(space, key)
      return record && raised(record)
    },
    async put(write) {
      const { expected } = write
      if (typeof expected === 'bigint' && expected <= offset) return undefined
      const version = await inner.put(
        typeof expected === 'bigint' ? { ...write, expected: expected - offset } : write,
      )
      return version === undefined ? undefined : version + offset
    },
    async take(space, options) {
      const taken = await inner.take(space, options)
      return { ...taken, records: taken.records.map(raised) }
    },
    list: async (space, page) => (await inner.list(space, page)).map(raised),
  }
}

function offsetLeases(inner: LeaseStore, offset: bigint): LeaseStore {
  /** Drivers may compare leases by identity, so they get their original objects back. */
  const originals = new WeakMap<Lease, Lease>()
  const shifted = <Held extends { readonly token?: bigint }>(held: Held, by: bigint): Held =>
    held.token === undefined ? held : { ...held, token: held.token + by }
  function raised(lease: Lease): Lease {
    const copy = shifted(lease, offset)
    originals.set(copy, lease)
    return copy
  }
  const lowered = (lease: Lease): Lease => originals.get(lease) ?? shifted(lease, -offset)
  const answerOf = (answer: LeaseAnswer): LeaseAnswer =>
    answer.lease === undefined ? answer : { lease: raised(answer.lease) }
  return {
    ...inner,
    acquire: async (request) => answerOf(await inner.acquire(request)),
    renew: async (lease, ttlMs) => raised(await inner.renew(lowered(lease), ttlMs)),
    async release(lease, next) {
      const released = await inner.release(lowered(lease), next)
      return released.next ? { ...released, next: answerOf(released.next) } : released
    },
    read: async (name) => (await inner.read(name)).map((held) => shifted(held, offset)),
  }
}

function offsetRegistry(inner: Registry, offset: bigint): Registry {
  const raised = (entries: readonly RegistryEntry[]): readonly RegistryEntry[] =>
    entries.map((entry) => ({ ...entry, incarnation: entry.incarnation + offset }))
  return {
    ...inner,
    async openSession(options) {
      const session = await inner.openSession(options)
      return { ...session, incarnation: session.incarnation + offset }
    },
    list: async (prefix) => raised(await inner.list(prefix)),
    async *watch(prefix, signal) {
      for await (const news of inner.watch(prefix, signal)) {
        if (news.kind === 'snapshot') yield { ...news, entries: raised(news.entries) }
        else yield news.kind === 'changes' ? { ...news, put: raised(news.put) } : news
      }
    },
  }
}
