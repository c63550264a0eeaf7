/**
 * Reads the holders and waiters of a lock's keys from the store.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { LeaseInfo, LeaseStore, LeaseWaiterInfo } from '../../../core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'

export interface RightHolder {
  readonly key: string
  /** The holder's machine and process. */
  readonly holder: string
  /** The time until the lease expires. Absent on engines that tie leases to a session. */
  readonly remainingMs?: number
}

/** The state of one key in the store. It may be stale when you get it. */
export interface LockState {
  /** Newest first, and empty if the key is free. `holder` is the machine and process. */
  readonly holders: readonly LeaseInfo[]
  /**
   * The waiting processes, head of the wait queue first. Calls that wait for a holder in their own process may be missing.
   * Absent if the engine cannot list waiters.
   */
  readonly waiters?: readonly LeaseWaiterInfo[]
}

export async function inspectLease(store: LeaseStore, name: string): Promise<LockState> {
  const [holders, waiters] = await Promise.all([
    store.read(name),
    store.inspection?.waiters?.(name),
  ])
  return waiters === undefined ? { holders } : { holders, waiters }
}

/** The number of concurrent reads in `list`. */
const readsAtOnce = 50

export async function requireInspection(
  node: HoldfastNode,
  subject: string,
): Promise<LeaseStore & Required<Pick<LeaseStore, 'inspection'>>> {
  const store = await node.port('leases')
  const { inspection } = store
  if (inspection !== undefined) return { ...store, inspection }
  throw new CapabilityMissingError(
    `${subject} cannot be listed or evicted: this engine cannot list its leases (inspection); use the engine's own tools`,
  )
}

export async function* listHolders(
  node: HoldfastNode,
  subject: string,
  prefix: string,
): AsyncIterable<RightHolder> {
  const store = await requireInspection(node, subject)
  let page: { readonly after?: string } | undefined = {}
  while (page !== undefined) {
    const { names, next } = await store.inspection.list(prefix, page)
    for (let from = 0; from < names.length; from += readsAtOnce) {
      yield* await readHolders(store, names.slice(from, from + readsAtOnce), prefix)
    }
    page = next === undefined ? undefined : { after: next }
  }
}

async function readHolders(
  store: LeaseStore,
  names: readonly string[],
  prefix: string,
): Promise<readonly RightHolder[]> {
  const results = await Promise.all(names.map((name) => store.read(name)))
  return results.flatMap((holders, index) =>
    holders.map(({ holder, remainingMs }) => {
      const key = names[index]?.slice(prefix.length) ?? ''
      return remainingMs === undefined ? { key, holder } : { key, holder, remainingMs }
    }),
  )
}
