/**
 * A lock table with deadlock detection: shared and exclusive locks by key, first come, first served. Each new wait
 * searches the wait-for graph, and the youngest transaction of a cycle is its victim. A transaction keeps its age
 * when it begins again, so the oldest always gets through.
 */
import { Conflict } from './scheduler.ts'

export type LockMode = 'shared' | 'exclusive'

/** Waits for one lock at a time. */
export interface Locker {
  /** A greater number is a younger transaction. */
  readonly birth: number
  readonly held: Set<Lock>
}

export interface LockTable {
  /** @throws {Conflict} it is the victim of a deadlock. */
  acquire(locker: Locker, key: string, mode: LockMode): Promise<void>
  /** Also ends its wait. */
  releaseAll(locker: Locker): void
}

interface Lock {
  readonly key: string
  readonly holders: Map<Locker, LockMode>
  readonly queue: Request[]
}

interface Request {
  readonly locker: Locker
  readonly lock: Lock
  readonly mode: LockMode
  grant(): void
  reject(conflict: Conflict): void
}

export function createLockTable(): LockTable {
  /** Only the locks that have a holder. One that has waiters always has a holder too. */
  const locks = new Map<string, Lock>()
  /** A request is here exactly while it is in the queue of its lock. */
  const waiting = new Map<Locker, Request>()

  /** Grants requests from the head of the queue, until one must wait. */
  function grantNext(lock: Lock): void {
    for (let next = lock.queue[0]; next && blockers(next).length === 0; next = lock.queue[0]) {
      lock.queue.shift()
      waiting.delete(next.locker)
      lock.holders.set(next.locker, next.mode)
      next.locker.held.add(lock)
      next.grant()
    }
    if (lock.holders.size === 0) locks.delete(lock.key)
  }

  function cancelWait(locker: Locker, reason: string): void {
    const request = waiting.get(locker)
    if (request === undefined) return
    const { lock } = request
    waiting.delete(locker)
    lock.queue.splice(lock.queue.indexOf(request), 1)
    request.reject(new Conflict(`${reason} while it waited for "${lock.key}"`))
    grantNext(lock)
  }

  return {
    acquire: (locker, key, mode) =>
      new Promise((grant, reject) => {
        const lock: Lock = locks.get(key) ?? { key, holders: new Map(), queue: [] }
        locks.set(key, lock)
        const held = lock.holders.get(locker)
        if (held === mode || held === 'exclusive') return grant()
        const request = { locker, lock, mode, grant, reject }
        // An upgrade goes first: those in the queue wait for its shared lock.
        if (held === undefined) lock.queue.push(request)
        else lock.queue.unshift(request)
        waiting.set(locker, request)
        grantNext(lock)
        // Only this wait is new, so every cycle passes through it. There can be several, if it waits for several holders.
        for (let cycle = findCycle(waiting, locker); cycle; cycle = findCycle(waiting, locker)) {
          const victim = cycle.reduce((a, b) => (b.birth > a.birth ? b : a))
          cancelWait(victim, 'the transaction was the victim of a deadlock')
        }
      }),
    releaseAll(locker) {
      cancelWait(locker, 'the transaction ended')
      for (const lock of locker.held) {
        lock.holders.delete(locker)
        grantNext(lock)
      }
      locker.held.clear()
    },
  }
}

/** The edges of the wait-for graph: holders that exclude the request, and the one before it in the queue. */
function blockers(request: Request): Locker[] {
  const { locker, lock, mode } = request
  const holders = [...lock.holders]
    .filter(([holder, held]) => holder !== locker && (mode === 'exclusive' || held === 'exclusive'))
    .map(([holder]) => holder)
  const before = lock.queue[lock.queue.indexOf(request) - 1]
  return before === undefined ? holders : [...holders, before.locker]
}

/** A depth-first search for a chain of waits that leads from `start` back to it. @returns the lockers on that chain. */
function findCycle(waiting: ReadonlyMap<Locker, Request>, start: Locker): Locker[] | undefined {
  const seen = new Set<Locker>()
  function pathFrom(locker: Locker): Locker[] | undefined {
    const request = waiting.get(locker)
    if (request === undefined || seen.has(locker)) return undefined
    seen.add(locker)
    for (const next of blockers(request)) {
      const rest = next === start ? [] : pathFrom(next)
      if (rest !== undefined) return [locker, ...rest]
    }
    return undefined
  }
  // A locker that holds nothing has just joined the end of a queue, so nobody waits for it.
  return start.held.size === 0 ? undefined : pathFrom(start)
}
