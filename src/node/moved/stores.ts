/**
 * Wraps the stores of a namespace that `holdfast move` has marked. A port that was moved away throws. A port that was moved
 * here continues the source's versions, fencing tokens and deduplication ids.
 *
 * A new engine counts versions, tokens and incarnations from the start again. So the mark has an offset, which the wrappers
 * add to every number that leaves the store, and subtract from every number that enters it.
 */

import type { DriverContext, NodePort, NodeStores } from '../../core/ports/driver.ts'
import type { Lease, LeaseAnswer, LeaseStore } from '../../core/ports/lease-store.ts'
import { isRecordPort } from '../../core/ports/record-ports.ts'
import type { DuePage, RecordStore, StoredRecord } from '../../core/ports/record-store.ts'
import type { Registry, RegistryEntry } from '../../core/ports/registry.ts'
import {
  additionSpace,
  type MovablePort,
  markOf,
  movedError,
  parseMark,
} from '../../core/ports/transfer/move-mark.ts'
import { additionDigest } from '../../drivers/shared/transfer/addition-digest.ts'

/** @throws {ConfigurationError} the port was moved away, or its move is unfinished. */
export function wrapMovedStore<Name extends NodePort>(
  context: DriverContext,
  mark: string,
  name: Name,
  store: NodeStores[Name],
): NodeStores[Name] {
  const portMark = markOf(parseMark(mark), name as MovablePort)
  if (portMark === undefined) return store
  const refusal = movedError(context.namespace, name, portMark)
  if (refusal) throw refusal
  const { earlierEngines } = portMark
  // Not a copy, because a job store has getters.
  if (name === 'jobs') return Object.assign(store, { wasMoved: true, earlierEngines })
  if (name === 'queues' || name === 'logs') return Object.assign(store, { earlierEngines })
  let result: NodeStores[NodePort] = store
  if (portMark.additionsUntilMs !== undefined) {
    result = withAdditions(context, result as RecordStore, portMark.additionsUntilMs)
  }
  if (portMark.offset !== undefined) {
    const offset = BigInt(portMark.offset)
    if (name === 'records' || isRecordPort(name))
      result = offsetRecords(result as RecordStore, offset)
    if (name === 'leases') result = offsetLeases(result as LeaseStore, offset)
    if (name === 'registry') result = offsetRegistry(result as Registry, offset)
  }
  return result as NodeStores[Name]
}

/** Until `untilMs`, an addition that the source had applied gets its earlier result, and is not applied again. */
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
  const listDue = inner.listDue?.bind(inner)
  const addOffset = <Read extends StoredRecord>(record: Read): Read => ({
    ...record,
    version: record.version + offset,
  })
  return {
    ...inner,
    async get(space, key) {
      const record = await inner.get(space, key)
      return record && addOffset(record)
    },
    async put(write) {
      const { expected } = write
      // Such a version was read from the source, so no record here has it.
      if (typeof expected === 'bigint' && expected <= offset) return undefined
      const version = await inner.put(
        typeof expected === 'bigint' ? { ...write, expected: expected - offset } : write,
      )
      return version === undefined ? undefined : version + offset
    },
    async take(space, options) {
      const taken = await inner.take(space, options)
      return { ...taken, records: taken.records.map(addOffset) }
    },
    list: async (space, page) => (await inner.list(space, page)).map(addOffset),
    ...(listDue && {
      listDue: async (space: string, page: DuePage) => (await listDue(space, page)).map(addOffset),
    }),
  }
}

function offsetLeases(inner: LeaseStore, offset: bigint): LeaseStore {
  /** Drivers may compare leases by identity, so they get their original objects back. */
  const originals = new WeakMap<Lease, Lease>()
  const shiftToken = <Held extends { readonly token?: bigint }>(held: Held, by: bigint): Held =>
    held.token === undefined ? held : { ...held, token: held.token + by }
  function addOffset(lease: Lease): Lease {
    const copy = shiftToken(lease, offset)
    originals.set(copy, lease)
    return copy
  }
  const removeOffset = (lease: Lease): Lease => originals.get(lease) ?? shiftToken(lease, -offset)
  const offsetResult = (result: LeaseAnswer): LeaseAnswer =>
    result.lease === undefined ? result : { lease: addOffset(result.lease) }
  return {
    ...inner,
    acquire: async (request) => offsetResult(await inner.acquire(request)),
    renew: async (lease, ttlMs) => addOffset(await inner.renew(removeOffset(lease), ttlMs)),
    async release(lease, next) {
      const released = await inner.release(removeOffset(lease), next)
      return released.next ? { ...released, next: offsetResult(released.next) } : released
    },
    read: async (name) => (await inner.read(name)).map((held) => shiftToken(held, offset)),
  }
}

function offsetRegistry(inner: Registry, offset: bigint): Registry {
  const addOffset = (entries: readonly RegistryEntry[]): readonly RegistryEntry[] =>
    entries.map((entry) => ({ ...entry, incarnation: entry.incarnation + offset }))
  return {
    ...inner,
    async openSession(options) {
      const session = await inner.openSession(options)
      return { ...session, incarnation: session.incarnation + offset }
    },
    list: async (prefix) => addOffset(await inner.list(prefix)),
    async *watch(prefix, signal, silentAfterMs) {
      for await (const update of inner.watch(prefix, signal, silentAfterMs)) {
        if (update.kind === 'snapshot') yield { ...update, entries: addOffset(update.entries) }
        else yield update.kind === 'changes' ? { ...update, put: addOffset(update.put) } : update
      }
    },
  }
}
