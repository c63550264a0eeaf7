/**
 * The names that live processes serve. Each process announces its parts in a record that expires after a crash. The key is the digest
 * of the value, so all replicas of a service share one record. The records are not encrypted, and a move does not copy them.
 */
import { servedNamesSpace as space } from '../../core/ports/record-ports.ts'
import type { RecordStore } from '../../core/ports/record-store.ts'
import { sha256Hex } from '../../core/runtime/sha256.ts'

/** The keys of parts, such as `schedule "report"`. Stored format. */
export type PartKeys = readonly string[]

/** Workers of jobs have a registry of their own. */
const announcedKinds =
  /^(consumer|outbox|schedules?|global transaction|choreography|webhook|transactional-message) "/
const destinationKinds = /^(queue|topic) "/

export function announcedParts(keys: PartKeys): PartKeys {
  const hasRelay = keys.some((key) => key.startsWith('outbox "'))
  const parts = keys.filter(
    (key) => announcedKinds.test(key) || (hasRelay && destinationKinds.test(key)),
  )
  // A second consumer of a queue has a number after the queue's name.
  const unnumbered = parts.map((key) => key.replace(/^(consumer ".*) \d+"$/s, '$1"'))
  return [...new Set([...parts, ...unnumbered])].sort()
}

export class ServedNames {
  readonly #processes: readonly ReadonlySet<string>[]

  constructor(processes: readonly PartKeys[]) {
    this.#processes = processes.map((keys) => new Set(keys))
  }

  static async read(records: RecordStore | undefined, own: PartKeys): Promise<ServedNames> {
    const stored = (await records?.list(space, { limit: 1_000 })) ?? []
    return new ServedNames([own, ...stored.map(({ value }) => JSON.parse(value) as PartKeys)])
  }

  /** Whether one process has all these parts. */
  has(...parts: readonly (readonly [kind: string, name: string])[]): boolean {
    const keys = parts.map(([kind, name]) => `${kind} "${name}"`)
    return this.#processes.some((process) => keys.every((key) => process.has(key)))
  }
}

/** A `ttlMs` of 0 withdraws the announcement. Another replica then renews it at its next check. */
export async function announce(
  records: RecordStore,
  parts: PartKeys,
  ttlMs: number,
): Promise<void> {
  const value = JSON.stringify(parts)
  const key = sha256Hex(value)
  const stored = await records.get(space, key)
  if (stored === undefined && ttlMs === 0) return
  const write = stored ? { expected: stored.version } : ({ expected: 'absent', value } as const)
  // On a conflict, another replica has just done the same.
  await records.put({ space, key, ...write, expiresInMs: ttlMs, evenIfFull: true })
}
