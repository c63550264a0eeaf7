/**
 * Adds deduplication, coalescing and cancellation to brokers without message ids, with one record for each id.
 *
 * A broker cannot be asked whether it stored a message whose confirmation was lost. Each publish attempt is therefore a *copy*
 * with its own token. Of the copies that may be stored, the first to arrive is delivered, and the others are dropped.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import { OutcomeUnknownError } from '../../errors.ts'
import type { QueueMessage } from '../../ports/queue-store.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import type { Runtime } from '../../runtime/index.ts'
import { sleep } from '../../runtime/index.ts'
import { tombstones } from './tombstones.ts'

export type Once = NonNullable<QueueMessage['once']>

export interface IdNotes {
  /**
   * Registers a copy before it is published.
   * @returns `false` if the message is a duplicate.
   */
  claim(key: string, copy: string, once: Once, expiresInMs: number): Promise<boolean>
  /** These two record the result of the publish. They are best effort: without them, the next sender of the id waits. */
  stored(key: string, copy: string): Promise<void>
  notStored(key: string, copy: string): Promise<void>
  /** Records that the publish had an unknown outcome, so that the next sender of the id need not wait. */
  unknown(key: string, copy: string): Promise<void>
  /**
   * Decides whether to deliver a copy that has arrived.
   * @returns `false` if it was cancelled, or another copy won.
   */
  admit(key: string, copy: string): Promise<boolean>
  returned(key: string, copy: string): Promise<void>
  /** @returns `false` if the message is not waiting. */
  cancel(key: string): Promise<boolean>
  cancelledAgoMs(key: string): Promise<number | undefined>
}

/**
 * The stored entry of an id. In the state `storing` a publish is in flight, and in `unknown` its outcome is unknown. In `free`
 * no live copy exists, but cancelled ones may still arrive.
 */
interface Note {
  readonly state: 'storing' | 'unknown' | 'waiting' | 'taken' | 'cancelled' | 'free'
  /** The copies that the broker may have. After a delivery, only the delivered one remains. */
  readonly copies: readonly string[]
  readonly dropped: readonly string[]
  /** The retention of the entry, which covers the delay of its copies. */
  readonly keptMs?: number
  /** Wall time. Absent in 0.2. */
  readonly cancelledAtMs?: number
}

const space = 'queue-ids'
/** A sender that has not finished in this time is presumed dead. If it is alive, its copy competes with the next one. */
const storingMsMax = 2_000
const lookEveryMs = 20
const droppedMax = 50

export function idNotes(records: RecordStore, { clock, timers }: Runtime): IdNotes {
  const cancelled = tombstones(records)
  /** A compare-and-set loop. If `change` returns `undefined`, nothing is written. */
  async function update(
    key: string,
    change: (note: Note) => Note | 'gone' | undefined,
  ): Promise<boolean> {
    for (;;) {
      const found = await records.get(space, key)
      const next = found && change(JSON.parse(found.value) as Note)
      if (found === undefined || next === undefined) return false
      const how = next === 'gone' ? { expiresInMs: 0 } : { value: JSON.stringify(next) }
      const version = await records.put({ space, key, expected: found.version, ...how })
      if (version !== undefined) return true
    }
  }
  /** Changes the state if it is one of `from` and this copy is a candidate. */
  const move = (
    key: string,
    copy: string,
    from: readonly Note['state'][],
    state: Note['state'],
  ): Promise<boolean> =>
    update(key, (note) =>
      note.copies.includes(copy) && from.includes(note.state) ? { ...note, state } : undefined,
    )

  /** Verifies that the entry still exists afterwards, so that an arriving copy always finds the entry or its tombstone. */
  async function bury(key: string, { copies, keptMs = 0 }: Note): Promise<void> {
    await Promise.all(copies.map((copy) => cancelled.add(`${key}:${copy}`, keptMs)))
    const found = await records.get(space, key)
    const note = found && (JSON.parse(found.value) as Note)
    const known = note ? [...note.copies, ...note.dropped] : []
    if (!copies.every((copy) => known.includes(copy)))
      throw new Error('the deduplication record of the message expired while it was being sent')
  }

  return {
    async claim(key, copy, once, expiresInMs) {
      const write = { space, key, expiresInMs }
      const first = JSON.stringify({ ...next(undefined, copy), keptMs: expiresInMs })
      if (await records.put({ ...write, expected: 'absent', value: first })) return true
      let seen: bigint | undefined
      let sinceMs = clock.monotonicMs()
      for (;;) {
        const found = await records.get(space, key)
        if (found?.version !== seen) sinceMs = clock.monotonicMs()
        seen = found?.version
        const note = found && (JSON.parse(found.value) as Note)
        if (note?.state === 'storing' && clock.monotonicMs() - sinceMs < storingMsMax) {
          await sleep(timers, lookEveryMs)
          continue
        }
        if (note !== undefined && isTaken(note, once)) return false
        const keptMs = Math.max(expiresInMs, note?.keptMs ?? 0)
        const value = JSON.stringify({ ...next(note, copy), keptMs })
        if (await records.put({ ...write, expected: found?.version ?? 'absent', value }))
          return true
      }
    },
    async stored(key, copy) {
      await move(key, copy, ['storing', 'unknown'], 'waiting')
    },
    async unknown(key, copy) {
      await move(key, copy, ['storing'], 'unknown')
    },
    async notStored(key, copy) {
      await update(key, (note) => {
        if (!note.copies.includes(copy)) return undefined
        const copies = note.copies.filter((other) => other !== copy)
        if (copies.length === 0 && note.dropped.length === 0) return 'gone'
        const state = copies.length === 0 ? 'free' : 'unknown'
        return { ...note, copies, state: note.state === 'storing' ? state : note.state }
      })
    },
    async admit(key, copy) {
      let isWanted = true
      const isFirst = await update(key, (note) => {
        const { copies, dropped, state } = note
        const counts = copies.includes(copy)
        isWanted = !dropped.includes(copy) && !(counts && state === 'cancelled')
        // An unlisted copy is the redelivery of an earlier message with the same id.
        if (!isWanted || !counts || state === 'taken') return undefined
        const others = copies.filter((other) => other !== copy)
        return {
          ...note,
          state: 'taken',
          copies: [copy],
          dropped: bounded([...dropped, ...others]),
        }
      })
      return isFirst || (!(await cancelled.arrived(`${key}:${copy}`)) && isWanted)
    },
    async returned(key, copy) {
      await move(key, copy, ['taken'], 'waiting')
    },
    async cancel(key) {
      let last: Note | undefined
      const isCancelled = await update(key, (note) => {
        last = note
        const waits = ['waiting', 'storing', 'unknown'].includes(note.state)
        return waits
          ? { ...note, state: 'cancelled', cancelledAtMs: Math.floor(clock.wallMs()) }
          : undefined
      })
      if (!isCancelled || last === undefined) return false
      await bury(key, last).catch((cause: unknown) => {
        throw new OutcomeUnknownError(
          `the message may not have been cancelled: ${errorMessage(cause)}`,
          { cause },
        )
      })
      return true
    },
    async cancelledAgoMs(key) {
      const found = await records.get(space, key)
      const atMs = found && (JSON.parse(found.value) as Note).cancelledAtMs
      return atMs === undefined ? undefined : Math.max(0, clock.wallMs() - atMs)
    },
  }
}

const bounded = (copies: readonly string[]): readonly string[] => copies.slice(-droppedMax)

function isTaken({ state }: Note, once: Once): boolean {
  if (state === 'waiting') return true
  return once === 'remembered' && state === 'taken'
}

function next(note: Note | undefined, copy: string): Note {
  const { state = 'free', copies = [], dropped = [] } = note ?? {}
  if (state === 'storing' || state === 'unknown') {
    return { state: 'storing', copies: bounded([...copies, copy]), dropped }
  }
  const cancelled = state === 'cancelled' ? copies : []
  return { state: 'storing', copies: [copy], dropped: bounded([...dropped, ...cancelled]) }
}
