/**
 * Finds runs that wait for each other's keys. A run is stuck if every call that it waits for is a request without `waitMs`
 * for a key whose holders are all stuck, or a child that is stuck. A step, a timer or a wait for a signal can still end.
 */
import { hasEnded } from '../../../../core/ports/jobs/stored-job.ts'
import type { CallRecord } from '../replay/call-record.ts'
import type { History } from '../replay/history.ts'
import type { KeyQueue, RunAddress } from './key-queue.ts'
import { type KeyStore, keyOf } from './key-store.ts'

/** A search gives up after reading so many runs. */
const runsMax = 200

const describeRun = ({ workflow, id }: RunAddress): string => `run "${id}" of "${workflow}"`

/** @returns the cycle in words, if the holders of this key wait, through other runs, for the key itself. */
export async function findDeadlock(
  store: KeyStore,
  key: string,
  queue: KeyQueue,
): Promise<string | undefined> {
  const search = new Search(store, key)
  return (await search.isKeyStuck(key, queue, `"${key}"`)) ? search.cycle : undefined
}

class Search {
  cycle: string | undefined
  readonly #store: KeyStore
  readonly #origin: string
  /** Any run that can go on ends the whole search, so a key that is met again counts as stuck. */
  readonly #keys = new Set<string>()
  #runsRead = 0

  constructor(store: KeyStore, origin: string) {
    this.#store = store
    this.#origin = origin
  }

  /** @param path how the search has come here. */
  async isKeyStuck(key: string, queue: KeyQueue, path: string): Promise<boolean> {
    this.#keys.add(key)
    const [next] = queue.waiters.values()
    const holders = [...queue.holders.values()]
    const isFull = [next, ...holders].some((one) => one && holders.length >= one.permits)
    if (next === undefined || !isFull) return false
    for (const holder of holders) {
      const held = `${path}, which is held by ${describeRun(holder)}`
      if (!(await this.#isRunStuck(holder, held, holder.ticket))) return false
    }
    return true
  }

  /** @param ticket of a holder. */
  async #isRunStuck(run: RunAddress, path: string, ticket?: string): Promise<boolean> {
    this.#runsRead += 1
    if (this.#runsRead > runsMax) return false
    const { job, history } = (await this.#store.readRun(run)) ?? {}
    if (job === undefined || history === undefined || hasEnded(job.status)) return false
    // A short step has no entry while it runs.
    if (job.state !== 'delayed' || history.parked !== undefined) return false
    const held = ticket === undefined ? undefined : history.tickets.open.get(ticket)
    if (ticket !== undefined && held?.state !== 'granted') return false
    const calls = listAwaitedCalls(history, held?.changedAt ?? -1)
    for (const call of calls) if (!(await this.#isCallStuck(history, call, path))) return false
    return calls.length > 0
  }

  async #isCallStuck(history: History, call: CallRecord, path: string): Promise<boolean> {
    if (call.child !== undefined) {
      const child = { workflow: call.child.name, id: call.child.id }
      return this.#isRunStuck(child, `${path}, which waits for its child, ${describeRun(child)}`)
    }
    const ticket = history.tickets.byCall.get(call.key)
    if (ticket?.state !== 'requested' || ticket.dueAtMs !== undefined) return false
    const key = keyOf(ticket)
    const waiting = `${path}, which waits for "${key}"`
    if (key === this.#origin) this.cycle ??= waiting
    return this.#keys.has(key) || this.isKeyStuck(key, await this.#store.readQueue(key), waiting)
  }
}

/** @param grantedAt the calls that were open before this position belong to other branches than the section. */
function listAwaitedCalls(history: History, grantedAt: number): CallRecord[] {
  const records = [...history.records.values()]
  const { awaitedForUndo } = history.tickets
  if (awaitedForUndo !== undefined) return records.filter(({ key }) => key === awaitedForUndo.call)
  const open = records.filter((record) => isOpen(history, record))
  const later = open.filter(({ lastAt }) => lastAt > grantedAt)
  // A run that is stopping keeps its keys until the children of all branches have ended.
  return later.length === 0 && history.stop !== undefined ? open : later
}

/** A run that is stopping has abandoned the calls of its function, but waits for its children. */
function isOpen({ stop }: History, record: CallRecord): boolean {
  if (record.end !== undefined || record.kind === 'begin') return false
  return stop === undefined || record.isCleanup || record.isUndo || record.kind === 'child'
}
