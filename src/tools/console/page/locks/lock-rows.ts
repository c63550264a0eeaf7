/**
 * The rows of the page of locks. They come from the store. Processes add what it does not record, and the locks that it does not
 * have, such as those on another engine.
 */
import { type LockName, lockLabel, parseLeaseName } from '../../work/locks/lease-names.ts'
import type { LockList, LockQuery, StoredHolder, StoredLock } from '../../work/locks/types.ts'
import { groupBy, readSections } from '../data/published.ts'
import type { ConsoleView } from '../data/view.ts'
import { byName, matches } from '../parts/rows.tsx'
import { selectLocks } from './lock-list.ts'

export interface Holder extends StoredHolder {
  /** Set if the holder is a process that reports this lease. */
  readonly instance?: string
}

export interface Waiter {
  readonly holder?: string
  readonly waitedMs?: number
  /** Only the process knows how many of its calls wait. */
  readonly calls?: number
}

export interface LockRow extends LockName {
  readonly holders: readonly Holder[]
  /** Absent if neither the store nor a process can tell. */
  readonly waiters: readonly Waiter[] | undefined
  /** `false` if only processes report it. */
  readonly isStored: boolean
}

interface PublishedWait {
  readonly name: string
  readonly calls: number
  readonly waitedMs: number
}

export function selectLockRows(
  view: ConsoleView,
  list: LockList | undefined,
  { text = '', withInternal }: Omit<LockQuery, 'limit'>,
): LockRow[] {
  const held = groupBy(
    selectLocks(view)
      .held.filter(({ old }) => !old)
      .map((lock) => ({ ...lock, heldMs: view.nowMs - lock.sinceMs })),
    ({ name }) => name,
  )
  const waits = groupBy(
    readSections<readonly PublishedWait[]>(view, 'waiters')
      .flatMap(({ instance: holder, part, old }) =>
        old ? [] : part.map((wait) => ({ ...wait, holder })),
      )
      .sort((a, b) => b.waitedMs - a.waitedMs),
    ({ name }) => name,
  )
  const fromStore = (lock: StoredLock): LockRow => ({
    ...lock,
    holders: lock.holders.map((holder) => ({
      ...held.get(lock.lease)?.find(({ token }) => token === holder.token),
      ...holder,
    })),
    waiters: mergeWaiters(lock.waiters, waits.get(lock.lease)),
    isStored: true,
  })
  const fromProcesses = (lease: string): LockRow => ({
    ...parseLeaseName(lease),
    holders: held.get(lease) ?? [],
    waiters: waits.get(lease),
    isStored: false,
  })
  const { locks = [], more = 0 } = list ?? {}
  // Of the locks beyond the store's page, only the contended ones get a row.
  const reported = new Set([...waits.keys(), ...(more > 0 ? [] : held.keys())])
  for (const { lease } of locks) reported.delete(lease)
  const others = [...reported]
    .map(fromProcesses)
    .filter(({ kind }) => withInternal || kind !== 'internal')
    .filter((row) =>
      matches(text, `${row.kind}/${lockLabel(row)}`, ...row.holders.map(({ holder }) => holder)),
    )
  return [...locks.map(fromStore), ...others].sort((a, b) => byName(a.lease, b.lease))
}

/** The store names a waiter `machine/process`. A call that waits for its own process is not in the store. */
function mergeWaiters(
  stored: readonly Waiter[] | undefined,
  published: readonly Waiter[] | undefined,
): readonly Waiter[] | undefined {
  if (stored === undefined || published === undefined) return stored ?? published
  const unmatched = new Set(published)
  const named = stored
    .filter(({ holder }) => holder)
    .map((waiter) => {
      const same = published.find(({ holder }) => waiter.holder?.endsWith(`/${holder}`))
      if (same !== undefined) unmatched.delete(same)
      return { ...same, ...waiter }
    })
  // The remaining processes account for as many unnamed entries.
  return [...named, ...unmatched, ...stored.filter(({ holder }) => !holder).slice(unmatched.size)]
}
