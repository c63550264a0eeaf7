/**
 * The refusals of a move. They only read.
 */
import { ConfigurationError, LimitExceededError, StoreBusyError } from '../errors.ts'
import type { TransferItem } from '../ports/transfer/collection.ts'
import type { Activity, CollectionKind } from '../ports/transfer/transfer.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { sleep } from '../runtime/sleep.ts'
import { collectionOf, isAdditionSpace, namesOf, pagesOf, type Store } from './store.ts'

const shownMax = 10
const listed = (names: readonly string[]): string =>
  names.slice(0, shownMax).join(', ') +
  (names.length > shownMax ? ` and ${names.length - shownMax} more` : '')

/** @returns for example `jobs (mail, report)`, for each kind that has data. */
async function contentsOf(
  store: Store,
  kinds: readonly CollectionKind[],
): Promise<ReadonlyMap<CollectionKind, string>> {
  const found = new Map<CollectionKind, string>()
  for (const kind of kinds) {
    const names = (await namesOf(store, kind)).filter((name) => !isAdditionSpace(kind, name))
    if (names.length > 0) found.set(kind, `${kind} (${listed(names)})`)
  }
  return found
}

export interface Stores {
  readonly namespace: string
  readonly source: Store
  readonly target: Store
  readonly kinds: readonly CollectionKind[]
}

export async function requireSourceData({ namespace, source, kinds }: Stores): Promise<void> {
  if ((await contentsOf(source, kinds)).size > 0) return
  const all = await source.namespaces()
  if (kinds.length === 0 && all.includes(namespace)) return
  const others = [...new Set(all)].filter((one) => one !== namespace).sort()
  const hint =
    others.length > 0 ? `it has the namespaces ${listed(others)}` : 'check its address and schema'
  const what = kinds.length === 0 ? 'data' : kinds.join(', ').replace(/, (?=\w+$)/, ' or ')
  throw new ConfigurationError(
    `${source.title} has no ${what} of the namespace "${namespace}"; ${hint}`,
  )
}

export async function requireFreeTarget(stores: Stores, replace: boolean): Promise<void> {
  const { namespace, source, target, kinds } = stores
  const occupied = await contentsOf(target, kinds)
  if (occupied.size === 0) return
  if (replace) {
    // SQL servers store the queue `eu:orders` of `shop` as they store `orders` of `shop:eu`.
    const nested = (await target.namespaces()).find((one) => one.startsWith(`${namespace}:`))
    if (nested === undefined || !(occupied.has('queues') || occupied.has('logs'))) return
    throw new ConfigurationError(
      `${target.title} also has the namespace "${nested}", whose queues and topics --replace could delete; use an empty target`,
    )
  }
  const own = [...(await contentsOf(source, kinds)).keys()]
  const free = own.filter((kind) => !occupied.has(kind))
  const part =
    free.length > 0 ? ` To move only what it does not have, add --ports ${free.join(',')}.` : ''
  throw new ConfigurationError(
    `${target.title} already has data of the namespace "${namespace}": ${[...occupied.values()].join(', ')}.${part} ` +
      'To delete that data, add --replace',
  )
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
  for (const name of await namesOf(source, kind)) {
    for await (const { items } of pagesOf((after) =>
      collectionOf(source, kind).read(name, after),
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
/** For the connections of a process that has just ended. */
const closingMs = 1_500
/** Two readings of an expiry on Redis can differ a little. */
const jitterMs = 50

/**
 * A running process renews what it holds, and a crashed one does not. So this waits until that has expired, for at most `watchMs`.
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
): Promise<void> {
  let current = await store.activity()
  const first = new Map(current.map(({ id, endsAtMs }) => [id, endsAtMs]))
  const startMs = clock.monotonicMs()
  for (;;) {
    const waitedMs = clock.monotonicMs() - startMs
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
    const open = current.find(({ endsAtMs }) =>
      endsAtMs === undefined ? true : endsAtMs > nowMs && waitedMs < watchMs,
    )
    if (open === undefined) return
    waiting(`checking whether ${open.what} on ${store.title} is still alive`)
    await sleep(timers, pollMs)
    current = await store.activity()
  }
}
