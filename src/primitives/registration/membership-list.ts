/**
 * Computes who is registered under a prefix from the registry's updates. Keys are `<name>/<registration id>`, and only the
 * newest registration of a name counts. A replaced one must not come back when its replacement leaves.
 *
 * The registry does not say why an entry is gone, so a process that leaves gracefully first writes `leftValue`. One that
 * vanishes without it may have crashed, or may only be cut off from the registry. The list is pure: callers pass the time.
 */
import type { RegistryEntry, RegistryNews } from '../../ports/registry.ts'

/** The last value of an entry whose owner leaves gracefully. It differs from every other value that Holdfast registers. */
export const leftValue = 'left'

/** Identifies a registration by the session that created it and a sequence number. */
export interface Life {
  readonly incarnation: bigint
  readonly turn: number
}

/** A snapshot or a list of changes. */
export type HeardNews = Exclude<RegistryNews, { readonly kind: 'silence' }>

export interface MembershipListOptions<Value> {
  readonly prefix: string
  /** @returns `undefined` if it is not readable: damaged, or written in a newer format. */
  read(text: string, name: string, life: string): Value | undefined
}

/** An anomaly in an update. Each value is the name of an event. */
export type MembershipListDoubt = 'entryUnreadable' | 'resurrectionRefused'

export interface MembershipList<Value> {
  apply(news: HeardNews, nowMs: number): readonly MembershipListDoubt[]
  present(): readonly Value[]
  /** Returns the members that disappeared without leaving gracefully, and were not replaced. */
  vanished(): readonly { readonly value: Value; readonly sinceMs: number }[]
  /** Returns the entries of present and vanished members, from which a later list can start. */
  entries(): readonly RegistryEntry[]
}

interface Row {
  readonly entry: RegistryEntry
  readonly life: Life
}
interface PresentRow<Value> extends Row {
  readonly value: Value
}
interface GoneRow<Value> extends Row {
  /** Absent if the member left gracefully. */
  readonly vanished?: { readonly value: Value; readonly sinceMs: number }
}

/** Names remembered after they are gone; the oldest are forgotten first. */
const goneMax = 20_000

export function membershipList<Value>({
  prefix,
  read,
}: MembershipListOptions<Value>): MembershipList<Value> {
  const present = new Map<string, PresentRow<Value>>()
  /** In order of departure. */
  const gone = new Map<string, GoneRow<Value>>()

  function went(name: string, row: GoneRow<Value>): void {
    present.delete(name)
    gone.delete(name)
    gone.set(name, row)
    const [oldest] = gone.keys()
    if (gone.size > goneMax && oldest !== undefined) gone.delete(oldest)
  }

  function put(entry: RegistryEntry): MembershipListDoubt | undefined {
    const place = placeOf(prefix, entry.key)
    if (place === undefined) return 'entryUnreadable'
    const { name, life, lifeText } = place
    const here = present.get(name)
    const away = gone.get(name)
    const known = here ?? away
    if (known !== undefined && isOlder(life, known.life)) return undefined
    const isSame = known?.entry.key === entry.key
    const hasLeft = isSame && away !== undefined && away.vanished === undefined
    if (entry.value === leftValue) {
      if (!hasLeft) went(name, { entry, life })
      return undefined
    }
    if (hasLeft) return 'resurrectionRefused'
    if (here?.entry.key === entry.key && here.entry.value === entry.value) return undefined
    const value = read(entry.value, name, lifeText)
    if (value === undefined) return 'entryUnreadable'
    gone.delete(name)
    present.set(name, { entry, life, value })
    return undefined
  }

  function remove(key: string, sinceMs: number): void {
    const name = placeOf(prefix, key)?.name ?? ''
    const row = present.get(name)
    if (row?.entry.key !== key) return
    const { entry, life, value } = row
    went(name, { entry, life, vanished: { value, sinceMs } })
  }

  return {
    apply(news, nowMs) {
      if (news.kind === 'changes') {
        for (const key of news.gone) remove(key, nowMs)
      } else {
        const keys = new Set(news.entries.map(({ key }) => key))
        const missing = [...present.values()].filter(({ entry }) => !keys.has(entry.key))
        for (const { entry } of missing) remove(entry.key, nowMs)
      }
      const entries = news.kind === 'changes' ? news.put : news.entries
      return entries.flatMap((entry) => put(entry) ?? [])
    },
    present: () => Array.from(present.values(), ({ value }) => value),
    vanished: () => [...gone.values()].flatMap(({ vanished }) => vanished ?? []),
    entries: () =>
      [...present.values(), ...[...gone.values()].filter((row) => row.vanished !== undefined)].map(
        ({ entry }) => entry,
      ),
  }
}

export function registrationKey(prefix: string, name: string, life: Life): string {
  return `${prefix}${name}/${life.incarnation}.${life.turn}`
}

const lifeForm = /^(\d{1,20})\.(\d{1,9})$/

export function placeOf(
  prefix: string,
  key: string,
): { readonly name: string; readonly life: Life; readonly lifeText: string } | undefined {
  const slash = key.lastIndexOf('/')
  if (!key.startsWith(prefix) || slash <= prefix.length) return undefined
  const lifeText = key.slice(slash + 1)
  const [, incarnation, turn] = lifeForm.exec(lifeText) ?? []
  if (incarnation === undefined) return undefined
  const life = { incarnation: BigInt(incarnation), turn: Number(turn) }
  return { name: key.slice(prefix.length, slash), life, lifeText }
}

export function isOlder(left: Life, right: Life): boolean {
  return (
    left.incarnation < right.incarnation ||
    (left.incarnation === right.incarnation && left.turn < right.turn)
  )
}
