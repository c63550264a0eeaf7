/**
 * Appends to the log, with one write and one sync for each group. A failed write is rolled back. After a failed sync the state
 * of the disk is unknown, so the log rejects further calls.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../errors/errors.ts'
import { requireInteger } from '../../../options/arguments.ts'
import { type Disk, type FolderLock, lockFolder } from '../../../runtime/disk.ts'
import { encodeRecord, payloadBytesMax, type RecordKind, recordBytes } from './format.ts'
import { createSegment, segmentPath, type Tail } from './new-segment.ts'
import { recoverLog } from './recovery.ts'
import type { LogOptions, WriteAheadLog } from './types.ts'

/**
 * Opens the log of a folder, or begins one. The folder is locked until the log is closed or fails.
 * @throws {ConfigurationError} the folder is in use.
 * @throws {CorruptDataError} there is damage that no crash explains; `details` has `path` and `offset`.
 * @throws {FormatTooNewError} @throws {UnavailableError} @throws {OutcomeUnknownError}
 */
export function openLog(disk: Disk, options: LogOptions): Promise<WriteAheadLog> {
  return openLogWith(() => lockFolder(disk, options.folder), disk, options)
}

/** For a caller that holds the lock of an enclosing folder. */
export function openLogWithoutLock(disk: Disk, options: LogOptions): Promise<WriteAheadLog> {
  return openLogWith(async () => ({ release: async () => {} }), disk, options)
}

async function openLogWith(
  takeLock: () => Promise<FolderLock>,
  disk: Disk,
  options: LogOptions,
): Promise<WriteAheadLog> {
  const { segmentBytes = 67_108_864 } = options
  requireInteger('segmentBytes', segmentBytes, 4_096, 2 ** 40)
  const logId = idBytes(options.logId)
  const lock = await takeLock()
  try {
    return await recoverOrBegin(disk, { ...options, segmentBytes, lock }, logId)
  } catch (error) {
    await lock.release()
    throw error
  }
}

type Settings = LogOptions & { readonly segmentBytes: number; readonly lock: FolderLock }

async function recoverOrBegin(
  disk: Disk,
  options: Settings,
  logId: Uint8Array,
): Promise<WriteAheadLog> {
  const { folder } = options
  await disk.makeDirectory(folder)
  // Names seen here may not be durable yet, and from now on they are relied upon.
  await disk.syncDirectory(folder)
  const recovered = await recoverLog(disk, options, logId)
  const tail =
    recovered?.tail ??
    (await createSegment(disk, {
      folder,
      logId,
      segment: 1,
      sequence: 1,
      chain: 0,
      opening: options.opening(),
    }))
  const sizes = recovered?.sizes ?? new Map([[tail.segment, tail.position]])
  return writableLog(disk, options, logId, tail, sizes)
}

function writableLog(
  disk: Disk,
  options: Settings,
  logId: Uint8Array,
  end: Tail,
  sizes: Map<number, number>,
): WriteAheadLog {
  const { folder, segmentBytes } = options
  let tail = end
  /** Every record up to this sequence is durable. */
  let durable = end.sequence - 1
  let failure: OutcomeUnknownError | undefined
  let closed = false
  let lastOperation: Promise<unknown> = Promise.resolve()

  function serialize(work: () => Promise<void>): Promise<void> {
    const done = lastOperation.then(work)
    lastOperation = done.catch(() => undefined)
    return done
  }

  function requireUsable(): void {
    if (closed) throw new UnavailableError(`${folder}: the log is closed`)
    if (failure === undefined) return
    throw new UnavailableError(`${folder}: the log has failed before`, { cause: failure })
  }

  function markFailed(what: string, cause: unknown): OutcomeUnknownError {
    failure = new OutcomeUnknownError(
      `${folder}: ${what} (${errorMessage(cause)}); open the log again`,
      { cause },
    )
    // A failed log writes nothing more, and its owner may open it again without closing it.
    void options.lock.release()
    return failure
  }

  async function append(records: readonly Uint8Array[], sync: boolean): Promise<void> {
    requireUsable()
    for (const { length } of records) requirePayload(length)
    const size = sizeOf(records)
    // A group larger than a segment gets one of its own.
    // A large opening does not count, or a state beyond the size of a segment would be written again with every append.
    const usedBytes = tail.position - (tail.start > 524_288 ? tail.start : 0)
    if (usedBytes + size > segmentBytes && size > 0 && tail.position > tail.start) await roll()
    if (size > 0) await writeGroup('data', records, size, sync)
    if (sync) await syncTail()
  }

  async function writeGroup(
    kind: RecordKind,
    records: readonly Uint8Array[],
    size: number,
    syncsNext = false,
  ): Promise<void> {
    const group = new Uint8Array(size)
    const chain = encodeGroup(group, kind, records, { tail, logId, durable })
    try {
      await tail.file.writeAt(tail.position, group, { syncsNext })
    } catch (cause) {
      if (outcomeOf(cause) !== 'not-applied') await rollBack(cause)
      throw new UnavailableError(`${folder}: nothing was written: ${errorMessage(cause)}`, {
        cause,
      })
    }
    const { position, sequence } = tail
    tail = { ...tail, position: position + size, sequence: sequence + records.length, chain }
    sizes.set(tail.segment, tail.position)
  }

  /** Truncates a partly written group. If that fails, the log has failed. */
  async function rollBack(error: unknown): Promise<void> {
    try {
      await tail.file.truncate(tail.position)
      await tail.file.sync()
    } catch {
      throw markFailed('a write failed and could not be taken back', error)
    }
    durable = tail.sequence - 1
  }

  async function syncTail(): Promise<void> {
    if (durable === tail.sequence - 1) return
    try {
      await tail.file.sync()
    } catch (cause) {
      throw markFailed('a sync failed, and what it covered may or may not be durable', cause)
    }
    durable = tail.sequence - 1
  }

  /** The old segment is durable to its last byte before the name of the new one exists. */
  async function roll(): Promise<void> {
    await syncTail()
    const { file, sequence, chain } = tail
    const segment = tail.segment + 1
    const opening = options.opening()
    try {
      tail = await createSegment(disk, { folder, logId, segment, sequence, chain, opening })
    } catch (cause) {
      if (outcomeOf(cause) === 'not-applied') throw cause
      throw markFailed('a new segment may or may not be there', cause)
    }
    sizes.set(segment, tail.position)
    durable = tail.sequence - 1
    await file.close()
  }

  async function removeBefore(segment: number): Promise<void> {
    requireUsable()
    for (const number of [...sizes.keys()].sort((a, b) => a - b)) {
      if (number >= Math.min(segment, tail.segment)) break
      await disk.remove(segmentPath(folder, number))
      // One by one, so that no crash can leave a hole among those that stay.
      await disk.syncDirectory(folder)
      sizes.delete(number)
    }
  }

  /** The mark only helps to detect later corruption. Acknowledged records are durable without it. */
  async function writeMark(): Promise<void> {
    const mark = [new Uint8Array(0)]
    await syncTail()
    await writeGroup('mark', mark, sizeOf(mark))
    await syncTail()
  }

  async function close(): Promise<void> {
    if (closed) return
    if (failure === undefined) await writeMark().catch(() => undefined)
    closed = true
    await tail.file.close().finally(() => options.lock.release())
  }

  return {
    append: (records, { sync }) => serialize(() => append(records, sync)),
    segment: () => tail.segment,
    removeBefore: (segment) => serialize(() => removeBefore(segment)),
    sizeBytes: () => [...sizes.values()].reduce((sum, size) => sum + size, 0),
    close: () => serialize(close),
  }
}

interface GroupContext {
  readonly tail: Tail
  readonly logId: Uint8Array
  readonly durable: number
}

/** @returns the checksum of the last record. */
function encodeGroup(
  group: Uint8Array,
  kind: RecordKind,
  records: readonly Uint8Array[],
  { tail, logId, durable }: GroupContext,
): number {
  let { sequence, chain } = tail
  let at = 0
  for (const payload of records) {
    const location = { logId, segment: tail.segment, offset: tail.position + at }
    chain = encodeRecord(group, at, { kind, sequence, durable, chain }, payload, location)
    at += recordBytes(payload.length)
    sequence++
  }
  return chain
}

function sizeOf(records: readonly Uint8Array[]): number {
  return records.reduce((sum, { length }) => sum + recordBytes(length), 0)
}

function requirePayload(length: number): void {
  requireInteger('the size of a record', length, 0, payloadBytesMax)
}

function idBytes(logId: string): Uint8Array {
  if (!/^[0-9a-f]{32}$/.test(logId)) {
    throw new InvalidArgumentError(`logId is ${JSON.stringify(logId)}; expected 32 hex digits`)
  }
  const digits = logId.match(/../g) ?? []
  return Uint8Array.from(digits, (pair) => Number.parseInt(pair, 16))
}
