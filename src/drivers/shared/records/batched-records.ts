/**
 * `get`, `put` and `add` of a `RecordStore` on a SQL server. The calls of one event loop tick share a statement and a commit.
 *
 * The changes of one record are sent one run at a time (`key-runs.ts`). A run is a series of calls that can travel as
 * one request, and later calls may join it until its batch is sent and closes it.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type {
  Addition,
  RecordCapabilities,
  RecordStore,
  RecordWrite,
} from '../../../core/ports/record-store.ts'
import { createBatcher, type SendBatch } from '../../../core/primitives/calls/batcher.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { batchedReads, type ReadBatch } from '../connection/batched-reads.ts'
import { requireAddition, requireRecordName, requireWrite } from '../record-arguments.ts'
import { KeyRuns, type Run } from './key-runs.ts'

export interface RecordName {
  readonly space: string
  readonly key: string
}

export interface RecordAddition extends RecordName {
  readonly addition: Addition
}

/** A new version or a sum, in decimal. `null` is a conflict or a sum out of range, and `notNumber` a value that is no counter. */
export type WriteReply = string | null
export const notNumber = ''

/** What an engine does with a batch. No record is written twice in one, or in two that are in flight. */
export interface RecordBatches {
  readonly read: ReadBatch<RecordName, { readonly value: string; readonly version: string }>
  readonly write: SendBatch<RecordWrite, WriteReply>
  /** For writes without a value. They extend claims, so they must not wait behind other statements. */
  readonly touch: SendBatch<RecordWrite, WriteReply>
  /** A request has the additions to one record, in order. Their ids differ. */
  readonly add: SendBatch<readonly RecordAddition[], readonly WriteReply[]>
}

export interface BatchedRecordsOptions {
  readonly timers: Timers
  readonly capabilities: RecordCapabilities
  /** The most records in a batch. */
  readonly sizeMax: number
  readonly scheduleSweep: () => void
}

export const batchesInFlightMax = 4
/** A longer value is sent alone, so that other writes do not wait for it. */
export const batchedLengthMax = 16_384
/** A batch of writes is full once its values have this many characters. */
const batchLengthMax = 262_144
/** For a run, and a batch is full once it has as many. */
const additionsMax = 100

export const recordId = ({ space, key }: RecordName): string => `${space}\0${key}`

export function batchedRecords(
  batches: RecordBatches,
  { timers, capabilities, sizeMax, scheduleSweep }: BatchedRecordsOptions,
): Pick<RecordStore, 'get' | 'put' | 'add'> {
  const limits = { sizeMax, inFlightMax: batchesInFlightMax, failuresMax: 3, defer: timers.defer }
  const read = batchedReads(limits, batches.read)
  const writes = writeRuns(batches, limits)
  const additions = additionRuns(batches, limits)

  return {
    async get(space, key) {
      requireRecordName(space, key)
      const found = await read({ space, key })
      return found && { key, value: found.value, version: BigInt(found.version) }
    },

    async put(write) {
      requireWrite(write, capabilities)
      if (write.expiresInMs !== undefined) scheduleSweep()
      const version = await writes.enqueue(recordId(write), write)
      return version === null ? undefined : BigInt(version)
    },

    async add(space, key, addition) {
      requireRecordName(space, key)
      requireAddition(addition)
      scheduleSweep()
      const change = { space, key, addition }
      const sum = await additions.enqueue(recordId(change), change)
      if (sum === notNumber) {
        throw new InvalidArgumentError(
          `the record ${shownValue(key)} of ${space} does not hold a number`,
        )
      }
      return sum === null ? undefined : BigInt(sum)
    },
  }
}

type Limits = Parameters<typeof batchedReads>[0]
type WriteRun = Run<RecordWrite, WriteReply>
type AdditionRun = Run<RecordAddition, WriteReply>

/** Of consecutive writes that expect the same version, only the first can succeed. The others conflict without being sent. */
function writeRuns(batches: RecordBatches, limits: Limits): KeyRuns<RecordWrite, WriteReply> {
  const firstOf = (run: WriteRun) => run.changes[0] as RecordWrite
  const batcherOf = (send: RecordBatches['write']) =>
    createBatcher<WriteRun, WriteReply>({
      ...limits,
      weight: { of: (run) => firstOf(run).value?.length ?? 0, max: batchLengthMax },
      send: (runs) => send(runs.map((run) => run.close()[0] as RecordWrite)),
    })
  const write = batcherOf(batches.write)
  const touch = batcherOf(batches.touch)

  async function sendFirst(run: WriteRun): Promise<WriteReply> {
    const first = firstOf(run)
    if (first.value === undefined) return touch(run)
    if (first.value.length <= batchedLengthMax) return write(run)
    run.close()
    return (await batches.write([first]))[0] as WriteReply
  }

  return new KeyRuns({
    canJoin([first], { expected }) {
      const leavesAbsent = expected === 'absent' && first?.expiresInMs === 0
      return first?.expected === expected && !leavesAbsent
    },
    async send(run) {
      const reply = await sendFirst(run)
      return run.changes.map((_, index) => (index === 0 ? reply : null))
    },
    laterError(cause) {
      if (outcomeOf(cause) !== 'unknown') return cause
      const message = `an earlier write of the record failed: ${errorMessage(cause)}`
      return new UnavailableError(message, { cause })
    },
  })
}

function additionRuns(batches: RecordBatches, limits: Limits): KeyRuns<RecordAddition, WriteReply> {
  return new KeyRuns({
    canJoin(changes, { addition: { id } }) {
      if (changes.length === additionsMax) return false
      return id === undefined || changes.every(({ addition }) => addition.id !== id)
    },
    send: createBatcher<AdditionRun, readonly WriteReply[]>({
      ...limits,
      weight: { of: (run) => run.changes.length, max: additionsMax },
      send: (runs) => batches.add(runs.map((run) => run.close())),
    }),
  })
}

/** A row of a response, with the position of its request, from 1. */
export interface Placed {
  readonly place: number
}

/** @returns the row of each of `count` requests, if it has one. */
export function byPlace<Row extends Placed>(
  rows: readonly Row[],
  count: number,
): (Row | undefined)[] {
  const placed = new Array<Row | undefined>(count).fill(undefined)
  for (const row of rows) placed[row.place - 1] = row
  return placed
}
