/**
 * The source or the target of a move, and what the move stores in the target while it runs.
 */

import { errorMessage } from '../../core/errors/describe-error.ts'
import { CapabilityMissingError, HoldfastError, isHoldfastError } from '../../core/errors/errors.ts'
import { silentObserver } from '../../core/observability/observer.ts'
import type { Driver, TransferContext } from '../../core/ports/driver.ts'
import { joinedNamesSpace } from '../../core/ports/queue-store.ts'
import { isPlacementSpace, isRecordPort, servedNamesSpace } from '../../core/ports/record-ports.ts'
import type { Collection, TransferItem } from '../../core/ports/transfer/collection.ts'
import {
  additionSpace,
  type MovablePort,
  type MoveMark,
} from '../../core/ports/transfer/move-mark.ts'
import type { CollectionKind, Transfer } from '../../core/ports/transfer/transfer.ts'

export interface StoreAddress {
  readonly driver: Driver<never>
  /** The location as it appears in messages and marks, so it must contain no credentials. */
  readonly place: string
}

export interface Store extends StoreAddress, Transfer {
  /** `the source (data/shop.db)` */
  readonly title: string
  /** Whether it shows only the records of some ports. */
  readonly isPartial?: boolean
}

/** The document that a move keeps in its target. Beside the state of each port, it has the progress from which a repeat resumes. */
export interface TargetMark extends MoveMark {
  readonly run?: Run | undefined
}

/** A move that has not finished. */
export interface Run {
  readonly id: string
  readonly ports: readonly MovablePort[]
  /** Changes with every write of the process that works on the move. Absent if no process does. */
  readonly heartbeat?: string | undefined
  /** Absent until both sides are marked. */
  readonly checkpoint?: Checkpoint | undefined
}

export interface Checkpoint {
  /** An upper bound of the source's versions and fencing tokens, in decimal digits. Those of the target must be higher. */
  readonly highest: string
  /**
   * The target derives such numbers from its clock. If that is too far behind `highest` to wait for, this is the difference, which
   * nodes add to every number (see `markTarget`). Otherwise it is 0.
   */
  readonly gap: string
  /** Whether the target's data must be deleted first. */
  readonly mustClear: boolean
  readonly mustClearRates?: boolean
  /** Everything before this name is copied. */
  readonly position?: Position | undefined
  /** The search indexes in which the target is ahead. */
  readonly keptIndexes?: readonly string[]
  readonly searchPosition?: SearchPosition | undefined
}

export interface SearchPosition {
  /** Counts the shards of all indexes. */
  readonly shard: number
  readonly after: number
}

export interface Position {
  readonly kind: CollectionKind
  readonly name: string
  /** The cursor of the next page. Absent if the name is complete. */
  readonly after?: string | undefined
  /** What the target returned for the last page that was written. The write of the next page gets it back. */
  readonly state?: string | undefined
}

export const allKinds: readonly CollectionKind[] = ['jobs', 'queues', 'logs', 'records']

export const kindsOf = (ports: readonly MovablePort[]): readonly CollectionKind[] =>
  allKinds.filter(
    (kind) => ports.includes(kind) || (kind === 'records' && ports.some(isRecordPort)),
  )

export async function openStore(
  role: string,
  address: StoreAddress,
  {
    runtime,
    namespace,
    isErasure = false,
  }: Pick<TransferContext, 'runtime' | 'namespace' | 'isErasure'>,
): Promise<Store> {
  const { driver, place } = address
  const title = `${role} (${place})`
  if (driver.transfer === undefined) {
    throw new CapabilityMissingError(
      `${title} is on ${driver.name}; expected SQLite, Postgres, MariaDB, MySQL or Redis`,
    )
  }
  try {
    const transfer = await driver.transfer({
      runtime,
      namespace,
      observer: silentObserver,
      isErasure,
    })
    return { ...transfer, ...address, title }
  } catch (cause) {
    // Opening only reads, so nothing has happened, whatever became of its statements.
    const isKnown = isHoldfastError(cause) && cause.outcome !== 'unknown'
    const { code, outcome } = isKnown
      ? cause
      : ({ code: 'unavailable', outcome: 'not-applied' } as const)
    throw new HoldfastError(code, outcome, `${title} cannot be opened: ${errorMessage(cause)}`, {
      cause,
    })
  }
}

export function getCollection(store: Store, kind: CollectionKind): Collection<TransferItem> {
  const collection = store.collections[kind]
  if (collection !== undefined) return collection
  throw new CapabilityMissingError(`${store.title} cannot transfer ${kind}`)
}

/** Those of these names that the store takes for the queues or topics of another namespace. */
export async function findForeignNames(
  store: Store,
  kind: CollectionKind,
  names: readonly string[],
): Promise<readonly string[]> {
  const mayBeForeign = names.length > 0 && (kind === 'queues' || kind === 'logs')
  const isForeign = mayBeForeign ? await store.foreignTest?.() : undefined
  return names.filter((name) => isForeign?.(kind, name))
}

/** Returns the names sorted, which is the order of copying. */
export async function listNames(store: Store, kind: CollectionKind): Promise<readonly string[]> {
  const names = new Set(await getCollection(store, kind).names())
  for (const name of await findForeignNames(store, kind, [...names])) names.delete(name)
  const isLocal = (name: string): boolean =>
    name === joinedNamesSpace || name === servedNamesSpace || isPlacementSpace(name)
  return [...names].filter((name) => kind !== 'records' || !isLocal(name)).sort()
}

/**
 * Whether this is the record space in which a move stores the ids that deduplicate additions. Comparisons and checks for existing
 * data skip it, because the ids expire within days, and from MariaDB they include those of other namespaces, which may be running.
 */
export const isAdditionSpace = (kind: CollectionKind, name: string): boolean =>
  kind === 'records' && name === additionSpace

/** Reads the next page while the caller works on the last one. */
export async function* readPages<Item>(
  read: (
    after: string | undefined,
  ) => Promise<{ readonly items: readonly Item[]; readonly next?: string | undefined }>,
  after?: string,
): AsyncIterable<{ readonly items: readonly Item[]; readonly next?: string | undefined }> {
  for (let page = await read(after); ;) {
    const following = page.next === undefined ? undefined : read(page.next)
    following?.catch(() => {}) // awaited below, unless the caller has failed
    yield page
    if (following === undefined) return
    page = await following
  }
}

export async function* readItems<Item extends TransferItem>(
  store: Store,
  kind: CollectionKind,
  name: string,
): AsyncIterable<Item> {
  const collection = getCollection(store, kind)
  for await (const { items } of readPages((after) => collection.read(name, after)))
    yield* items as readonly Item[]
}
