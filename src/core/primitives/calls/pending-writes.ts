/**
 * The unfinished writes of a queue, job or schedule. A graceful shutdown waits for them, and those with one id take effect in
 * the order of the calls. Unlike `orderByKey`, it lets consecutive writes of one kind overlap, so that they still share a batch.
 *
 * The writes of an id form a chain of groups. A write joins the last group if it has the same kind, and otherwise appends a
 * new one, which becomes ready when the one before it is empty. Only the last group of each id is in the map. A paged write
 * has too many ids for that, so it is kept apart, and each later write asks whether it concerns its id.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import { type RunningCalls, trackCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { catchRejection } from '../../runtime/lifecycle/guarded-call.ts'

export interface PendingWrite {
  /** Resolves when the earlier writes of its id have ended. It is `undefined` if there were none. */
  readonly ready: Promise<void> | undefined
  /** Idempotent. */
  end(): void
}

export interface PendingWrites {
  /** For calls that need no order. */
  readonly calls: RunningCalls
  has(id: string): boolean
  /**
   * Call it before any `await`.
   * @param id `undefined` if no other call can know it yet.
   * @param kind names writes that keep their order by themselves. A write without one runs alone.
   * @throws {ClosedError} the node takes no new calls.
   */
  begin(id: string | undefined, kind?: string): PendingWrite
  /**
   * As `begin`, for one write of very many ids that is sent in pages. It keeps no state for each id. Every later write of its
   * kind waits for it, which would otherwise overtake the later pages.
   */
  beginMany(ids: readonly string[], kind: string): PendingWrite
  /** Whether a write of `beginMany` is pending. */
  hasMany(): boolean
  /** Runs `write` in its turn. It may call `end` early, before an open-ended wait. */
  run<Value, Result>(
    id: string | undefined,
    kind: string | undefined,
    value: Value | Promise<Value>,
    write: (value: Value, end: () => void) => Promise<Result>,
  ): Promise<Result>
  /** Wraps a method, so that each call runs alone among the writes of its id. */
  ordered<Rest extends unknown[], Result>(
    method: (id: string, ...rest: Rest) => Promise<Result>,
  ): (id: string, ...rest: Rest) => Promise<Result>
}

/** Consecutive writes of one id and kind. */
interface Group {
  readonly kind: string | undefined
  readonly ready: Promise<void> | undefined
  /** The writes that have not ended. */
  size: number
  /** Makes the following group ready. The last group has none. */
  startNext: (() => void) | undefined
}

interface PagedWrite {
  has(id: string): boolean
  readonly kind: string
  readonly ended: Promise<void>
}

/** A binary search, because a `Set` takes five times the memory. Most lists are never searched, so it sorts on demand. */
function createLookup(ids: readonly string[]): (id: string) => boolean {
  let sorted: readonly string[] | undefined
  return (id) => {
    sorted ??= ids.toSorted()
    let low = 0
    let high = sorted.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((sorted[middle] as string) < id) low = middle + 1
      else high = middle
    }
    return sorted[low] === id
  }
}

/** The write, which also waits for `earlier`. */
function after(write: PendingWrite, earlier: readonly PagedWrite[]): PendingWrite {
  if (earlier.length === 0) return write
  const ready = Promise.all([write.ready, ...earlier.map(({ ended }) => ended)]).then(() => {})
  return { ready, end: write.end }
}

export function trackWrites(node: HoldfastNode, subject: string): PendingWrites {
  const calls = trackCalls(node, subject)
  const lastGroups = new Map<string, Group>()
  const paged = new Set<PagedWrite>()

  function groupFor(id: string, kind: string | undefined): Group {
    const last = lastGroups.get(id)
    if (kind !== undefined && last?.kind === kind) return last
    const ready =
      last &&
      new Promise<void>((resolve) => {
        last.startNext = resolve
      })
    const group: Group = { kind, ready, size: 0, startNext: undefined }
    lastGroups.set(id, group)
    return group
  }

  const joinGroup: PendingWrites['begin'] = (id, kind) => {
    const endCall = calls.begin()
    if (id === undefined) return { ready: undefined, end: endCall }
    const group = groupFor(id, kind)
    let hasEnded = false
    group.size += 1
    return {
      ready: group.ready,
      end() {
        if (hasEnded) return
        hasEnded = true
        endCall()
        group.size -= 1
        if (group.size > 0) return
        if (group.startNext === undefined) lastGroups.delete(id)
        else group.startNext()
      },
    }
  }

  const pagedBefore = (id: string | undefined, kind?: string): PagedWrite[] =>
    [...paged].filter((write) => write.kind === kind || (id !== undefined && write.has(id)))

  const begin: PendingWrites['begin'] = (id, kind) =>
    paged.size === 0 ? joinGroup(id, kind) : after(joinGroup(id, kind), pagedBefore(id, kind))

  const beginMany: PendingWrites['beginMany'] = (ids, kind) => {
    const has = createLookup(ids)
    // It waits for the earlier writes of its ids by joining their chains. The entry without an id counts it as a running call.
    const busyIds = [...lastGroups.keys()].filter(has)
    const writes = [undefined, ...busyIds].map((id) => joinGroup(id))
    const waits = [...writes.map(({ ready }) => ready), ...[...paged].map(({ ended }) => ended)]
    const { promise: ended, resolve: notify } = Promise.withResolvers<void>()
    const write = { has, kind, ended }
    paged.add(write)
    return {
      ready: Promise.all(waits).then(() => {}),
      end() {
        paged.delete(write)
        notify()
        for (const { end } of writes) end()
      },
    }
  }

  const run: PendingWrites['run'] = async (id, kind, value, write) => {
    // An asynchronous schema takes any time, so a later write could overtake this one. Its failure is thrown below.
    const isLate = value instanceof Promise
    if (isLate) catchRejection(value, () => {})
    const { ready, end } = begin(id, isLate ? undefined : kind)
    try {
      if (ready !== undefined) await ready
      return await write(value instanceof Promise ? await value : value, end)
    } finally {
      end()
    }
  }

  return {
    calls,
    has: (id) => lastGroups.has(id) || pagedBefore(id).length > 0,
    begin,
    beginMany,
    hasMany: () => paged.size > 0,
    run,
    ordered:
      (method) =>
      (id, ...rest) =>
        run(id, undefined, id, () => method(id, ...rest)),
  }
}
