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
export interface RegistrationId {
  readonly incarnation: bigint
  readonly sequence: number
}

/** A snapshot or a list of changes. */
export type RegistryUpdate = Exclude<RegistryNews, { readonly kind: 'silence' }>

export interface MembershipListOptions<Value> {
  readonly prefix: string
  /** @returns `undefined` if it is not readable: damaged, or written in a newer format. */
  read(text: string, name: string, id: string): Value | undefined
}

/** An anomaly in an update. Each value is the name of an event. */
export type MembershipAnomaly = 'entryUnreadable' | 'resurrectionRefused'

export interface MembershipList<Value> {
  apply(update: RegistryUpdate, nowMs: number): readonly MembershipAnomaly[]
  present(): readonly Value[]
  /** Returns the members that disappeared without leaving gracefully, and were not replaced. */
  vanished(): readonly { readonly value: Value; readonly sinceMs: number }[]
  /** Returns the entries of present and vanished members, from which a later list can start. */
  entries(): readonly RegistryEntry[]
}

interface Row {
  readonly entry: RegistryEntry
  readonly id: RegistrationId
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

  function markGone(name: string, row: GoneRow<Value>): void {
    present.delete(name)
    gone.delete(name)
    gone.set(name, row)
    const [oldest] = gone.keys()
    if (gone.size > goneMax && oldest !== undefined) gone.delete(oldest)
  }

  function put(entry: RegistryEntry): MembershipAnomaly | undefined {
    const parsed = parseRegistrationKey(prefix, entry.key)
    if (parsed === undefined) return 'entryUnreadable'
    const { name, id, idText } = parsed
    const presentRow = present.get(name)
    const goneRow = gone.get(name)
    const previous = presentRow ?? goneRow
    if (previous !== undefined && isOlder(id, previous.id)) return undefined
    const isSame = previous?.entry.key === entry.key
    const hasLeft = isSame && goneRow !== undefined && goneRow.vanished === undefined
    if (entry.value === leftValue) {
      if (!hasLeft) markGone(name, { entry, id })
      return undefined
    }
    // A registration that has left never returns, so this value is a stale one.
    if (hasLeft) return 'resurrectionRefused'
    if (presentRow?.entry.key === entry.key && presentRow.entry.value === entry.value)
      return undefined
    const value = read(entry.value, name, idText)
    if (value === undefined) return 'entryUnreadable'
    gone.delete(name)
    present.set(name, { entry, id, value })
    return undefined
  }

  function remove(key: string, sinceMs: number): void {
    const name = parseRegistrationKey(prefix, key)?.name ?? ''
    const row = present.get(name)
    if (row?.entry.key !== key) return
    const { entry, id, value } = row
    markGone(name, { entry, id, vanished: { value, sinceMs } })
  }

  return {
    apply(update, nowMs) {
      if (update.kind === 'changes') {
        for (const key of update.gone) remove(key, nowMs)
      } else {
        const keys = new Set(update.entries.map(({ key }) => key))
        const missing = [...present.values()].filter(({ entry }) => !keys.has(entry.key))
        for (const { entry } of missing) remove(entry.key, nowMs)
      }
      const entries = update.kind === 'changes' ? update.put : update.entries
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

export function registrationKey(prefix: string, name: string, id: RegistrationId): string {
  return `${prefix}${name}/${id.incarnation}.${id.sequence}`
}

const idPattern = /^(\d{1,20})\.(\d{1,9})$/

export function parseRegistrationKey(
  prefix: string,
  key: string,
): { readonly name: string; readonly id: RegistrationId; readonly idText: string } | undefined {
  const slash = key.lastIndexOf('/')
  if (!key.startsWith(prefix) || slash <= prefix.length) return undefined
  const idText = key.slice(slash + 1)
  const [, incarnation, sequence] = idPattern.exec(idText) ?? []
  if (incarnation === undefined) return undefined
  const id = { incarnation: BigInt(incarnation), sequence: Number(sequence) }
  return { name: key.slice(prefix.length, slash), id, idText }
}

export function isOlder(left: RegistrationId, right: RegistrationId): boolean {
  return (
    left.incarnation < right.incarnation ||
    (left.incarnation === right.incarnation && left.sequence < right.sequence)
  )
}
