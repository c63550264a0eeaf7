/**
 * The read-only checks that can reject a move, and that find what it skips.
 */
import { ConfigurationError, LimitExceededError, StoreBusyError } from '../../core/errors/errors.ts'
import { exclusiveKeysName } from '../../core/ports/jobs/job-store.ts'
import type { TransferItem } from '../../core/ports/transfer/collection.ts'
import type { StoredJobItem } from '../../core/ports/transfer/job-items.ts'
import type { MoveMark } from '../../core/ports/transfer/move-mark.ts'
import type {
  Activity,
  CollectionKind,
  Leftover,
  RecordItem,
} from '../../core/ports/transfer/transfer.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { portsIn } from './plan.ts'
import {
  findForeignNames,
  getCollection,
  isAdditionSpace,
  listNames,
  readPages,
  type Store,
} from './store.ts'

const shownMax = 10
export const formatList = (names: readonly string[]): string =>
  names.slice(0, shownMax).join(', ') +
  (names.length > shownMax ? ` and ${names.length - shownMax} more` : '')

/** @returns for example `jobs (mail, report)`, for each kind that has data. */
async function describeContents(
  store: Store,
  kinds: readonly CollectionKind[],
): Promise<ReadonlyMap<CollectionKind, string>> {
  const contents = new Map<CollectionKind, string>()
  for (const kind of kinds) {
    const names = (await listNames(store, kind)).filter((name) => !isAdditionSpace(kind, name))
    if (names.length > 0) contents.set(kind, `${kind} (${formatList(names)})`)
  }
  return contents
}

export interface Stores {
  readonly namespace: string
  readonly source: Store
  readonly target: Store
  readonly kinds: readonly CollectionKind[]
}

export async function requireSourceData({ namespace, source, kinds }: Stores): Promise<void> {
  if ((await describeContents(source, kinds)).size > 0) return
  const all = await source.namespaces()
  if (kinds.length === 0 && all.includes(namespace)) return
  const others = [...new Set(all)].filter((name) => name !== namespace).sort()
  const hint =
    others.length > 0
      ? `it has the namespaces ${formatList(others)}`
      : 'check its address and schema'
  const what = kinds.length === 0 ? 'data' : kinds.join(', ').replace(/, (?=\w+$)/, ' or ')
  throw new ConfigurationError(
    `${source.title} has no ${what} of the namespace "${namespace}"; ${hint}`,
  )
}

const countedPagesMax = 20

/** A lower bound of the unfinished jobs, runs and messages, from the first pages of each name. */
async function countUnfinished(store: Store, kinds: readonly CollectionKind[]): Promise<number> {
  let count = 0
  for (const kind of kinds.filter((candidate) => candidate === 'jobs' || candidate === 'queues')) {
    for (const name of await listNames(store, kind)) {
      if (name === exclusiveKeysName) continue
      let pages = 0
      for await (const page of readPages((after) => getCollection(store, kind).read(name, after))) {
        count += page.items.filter(isUnfinished).length
        pages += 1
        if (pages === countedPagesMax) break
      }
    }
  }
  return count
}

const isUnfinished = (item: TransferItem): boolean =>
  item.type === 'message' || (item.type === 'job' && (item as StoredJobItem).state !== 'ended')

/** @returns the data that `replace` deletes. */
export async function requireEmptyTarget(
  stores: Stores,
  replace: boolean,
): Promise<readonly string[]> {
  const { namespace, source, target, kinds } = stores
  const occupied = await describeContents(target, kinds)
  if (occupied.size === 0 || replace) return [...occupied.values()]
  const sourceKinds = [...(await describeContents(source, kinds)).keys()]
  const free = sourceKinds.filter((kind) => !occupied.has(kind))
  const part =
    free.length > 0 ? ` To move only what it does not have, add --ports ${free.join(',')}.` : ''
  const unfinished = await countUnfinished(target, [...occupied.keys()])
  const advice =
    unfinished === 0
      ? 'To delete that data, add --replace'
      : `Its unfinished jobs, runs and messages (at least ${unfinished}) would be lost with --replace, and a move cannot merge two stores. ` +
        'Let a service finish the work of one side first'
  throw new ConfigurationError(
    `${target.title} already has data of the namespace "${namespace}": ${[...occupied.values()].join(', ')}.${part} ${advice}`,
  )
}

/** Going back after a move of some ports must not delete the others, which have stayed in use. */
export async function requireOnlyOldCopy(
  { target, kinds }: Stores,
  targetMark: MoveMark,
): Promise<void> {
  const old = [...portsIn(targetMark, 'left'), ...portsIn(targetMark, 'arriving')]
  if (old.length === 0) return
  const current = await describeContents(
    target,
    kinds.filter((kind) => !old.includes(kind)),
  )
  if (current.size === 0) return
  throw new ConfigurationError(
    `${target.title} has ${[...current.values()].join(', ')} that no move has copied, and --replace would delete them. ` +
      `To replace only the old copy, add --ports ${old.join(',')}; to delete them too, name their ports as well`,
  )
}

const messageKinds = (kinds: readonly CollectionKind[]): readonly CollectionKind[] =>
  kinds.filter((kind) => kind === 'queues' || kind === 'logs')

/** SQL servers store the queue `eu:orders` of `shop` as they store `orders` of `shop:eu`. Redis does so for `shop:queue` and `shop:log`. */
export async function requireUnambiguousNames({
  namespace,
  source,
  target,
  kinds,
}: Stores): Promise<void> {
  for (const kind of messageKinds(kinds)) {
    const names = await listNames(source, kind)
    const taken = await findForeignNames(target, kind, names)
    const ambiguous = (await listNames(target, kind)).filter(
      (name) => name.includes(':') && !names.includes(name),
    )
    const canShare = async (): Promise<boolean> =>
      target.foreignTest !== undefined ||
      (await target.namespaces()).some((other) => other.startsWith(`${namespace}:`))
    const shared = ambiguous.length > 0 && (await canShare()) ? [...taken, ...ambiguous] : taken
    if (shared.length === 0) continue
    throw new ConfigurationError(
      `in ${target.title}, the ${kind} (${formatList(shared)}) of "${namespace}" cannot be told from those of another namespace, ` +
        `which the move could damage; use another database or schema`,
    )
  }
}

/** Finds the queues and topics that `listNames` skips in the source. */
export async function foreignLeftovers({
  namespace,
  source,
  kinds,
}: Stores): Promise<readonly Leftover[]> {
  const leftovers: Leftover[] = []
  for (const kind of messageKinds(kinds)) {
    const names = await findForeignNames(source, kind, await getCollection(source, kind).names())
    if (names.length === 0) continue
    leftovers.push({
      what: `${kind} of other namespaces (${formatList(names.map((name) => `${namespace}:${name}`))})`,
      count: names.length,
      consequence: 'they move with those namespaces',
    })
  }
  return leftovers
}

/** The features that need records which are never forgotten, by their spaces. */
const needLastingRecords = new Map([
  ['sequence', 'sequences'],
  ['snowflake', 'snowflake ids'],
  ['http-fence', 'HTTP fences'],
])

export async function unsupportedFeatures({ target, kinds }: Stores): Promise<readonly string[]> {
  const spaces =
    target.forgetsRecords && kinds.includes('records') ? await listNames(target, 'records') : []
  const features = spaces.flatMap((space) => needLastingRecords.get(space) ?? [])
  const hasCommits = spaces.includes('decision') && (await hasCommitRecords(target))
  return hasCommits ? [...features, 'TCC transactions and commit protocols'] : features
}

/** They share their space with sagas, which run on any engine. */
async function hasCommitRecords(store: Store): Promise<boolean> {
  const records = getCollection(store, 'records')
  for await (const { items } of readPages((after) => records.read('decision', after)))
    if (items.some((item) => (item as RecordItem).key.startsWith('commit/'))) return true
  return false
}

/** Reads all values of a kind that the target limits. */
export async function requireValuesFit(
  { source, target }: Stores,
  kind: CollectionKind,
): Promise<void> {
  const limitBytes = target.valueBytesMax[kind]
  if (
    limitBytes === undefined ||
    limitBytes >= (source.valueBytesMax[kind] ?? Number.POSITIVE_INFINITY)
  )
    return
  const encoder = new TextEncoder()
  const sizeOf = (text: unknown): number =>
    typeof text === 'string' && text.length * 3 > limitBytes ? encoder.encode(text).length : 0
  for (const name of await listNames(source, kind)) {
    for await (const { items } of readPages((after) =>
      getCollection(source, kind).read(name, after),
    )) {
      for (const item of items) {
        const sizeBytes = Math.max(...Object.values(item).map(sizeOf))
        if (sizeBytes <= limitBytes) continue
        const { id, key = id } = item as TransferItem & { id?: string; key?: string }
        throw new LimitExceededError(
          `the ${item.type} ${JSON.stringify(key ?? '')} in ${kind} "${name}" has ${sizeBytes} bytes, and ${target.title} stores at ` +
            `most ${limitBytes}; delete or shorten it, or use a target with a higher limit`,
          { details: { kind, name, sizeBytes, limitBytes } },
        )
      }
    }
  }
}

const pollMs = 250
/** The time allowed for the connections of a process that has just exited to close. */
const closingMs = 1_500
/** Two readings of an expiry on Redis can differ a little. */
const jitterMs = 50

/**
 * A running process renews its leases and a crashed one does not, so this waits up to `watchMs` for them to expire.
 * @param earlier the result of an earlier call, which is not waited for again.
 * @returns what crashed processes have left.
 * @throws {StoreBusyError}
 */
export async function requireStopped(
  { clock, timers }: Runtime,
  store: Store,
  {
    namespace,
    watchMs,
    waiting,
  }: { readonly namespace: string; readonly watchMs: number; waiting(what: string): void },
  earlier: readonly Activity[] = [],
): Promise<readonly Activity[]> {
  let current = await store.activity()
  const first = new Map([...current, ...earlier].map(({ id, endsAtMs }) => [id, endsAtMs]))
  const watched = new Set(earlier.map(({ id }) => id))
  const startMs = clock.monotonicMs()
  for (;;) {
    const waitedMs = clock.monotonicMs() - startMs
    // A connection shows a process if it stays open, and a lease does if it is new or has been renewed.
    const isRunning = ({ id, endsAtMs }: Activity): boolean =>
      endsAtMs === undefined
        ? waitedMs >= closingMs
        : endsAtMs > (first.get(id) ?? Number.NEGATIVE_INFINITY) + jitterMs
    const running = current.find(isRunning)
    if (running !== undefined) {
      throw new StoreBusyError(
        `"${namespace}" is in use on ${store.title}: found ${running.what}. Stop all its processes, and run this again`,
      )
    }
    const nowMs = await store.nowMs()
    const open = current.find(({ id, endsAtMs }) => {
      if (endsAtMs === undefined) return true
      const mayBeRenewed = endsAtMs > nowMs && !watched.has(id)
      return mayBeRenewed && waitedMs < watchMs
    })
    if (open === undefined) return current
    waiting(`checking whether ${open.what} on ${store.title} is still alive`)
    await sleep(timers, pollMs)
    current = await store.activity()
  }
}

/**
 * A node on the user's pool or behind a pooler shows no activity. It reads the mark again within `validMs`, and what it writes
 * until then is copied.
 */
export async function waitUntilMarkIsSeen(
  { timers }: Runtime,
  source: Store,
  { validMs, waiting }: { readonly validMs: number; waiting(what: string): void },
): Promise<void> {
  if (validMs === 0) return
  for (let waitedMs = 0; await source.hasOtherSessions?.(); waitedMs += pollMs) {
    if (waitedMs >= closingMs) {
      waiting(
        `waiting ${validMs / 1_000} s until all processes on ${source.title} have seen the move`,
      )
      return sleep(timers, validMs)
    }
    await sleep(timers, pollMs)
  }
}
