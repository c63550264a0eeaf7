/**
 * A member's folder holds `identity`, `log/` and `snapshots/`. The member acknowledges nothing before the log exists, and the
 * log discards only entries that a durable snapshot covers.
 */
import { errorMessage } from '../../../../errors/describe-error.ts'
import {
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../../errors/errors.ts'
import { type Disk, openLocked } from '../../../../runtime/disk.ts'
import type { Runtime } from '../../../../runtime/runtime.ts'
import type { SnapshotMark } from '../../../raft/log/entry.ts'
import type { RaftWrite } from '../../../raft/types.ts'
import type { WriteAheadLog } from '../../wal/types.ts'
import { type IncomingFile, incomingFile } from './incoming-snapshot.ts'
import { requireNoGap } from './log-image.ts'
import { encodeRecord, encodeWrite, type StoredRecord } from './record-codec.ts'
import { type RecoveredStorage, recoverStorage } from './recovery.ts'
import { checkSnapshot, openSnapshot, removeOlder, snapshotPath } from './snapshot-files.ts'
import { writeSnapshot } from './snapshot-format.ts'
import type { RaftStorage, RaftStorageOptions, SnapshotReceiver, StoredSnapshot } from './types.ts'

/**
 * Opens a member's folder, or begins in an empty one.
 * @throws {CorruptDataError} what is there cannot all be believed; `details` may have `path` and `offset`.
 * @throws {ConfigurationError} the folder is another member's, or in use. @throws {FormatTooNewError}
 */
export async function raftStorage(
  runtime: Runtime,
  options: RaftStorageOptions,
): Promise<RaftStorage> {
  return openLocked(runtime.disk, options.folder, async () =>
    createStorage(runtime, await recoverStorage(runtime, options)),
  )
}

function createStorage(runtime: Runtime, recovered: RecoveredStorage): RaftStorage {
  const { disk } = runtime
  const { image, log, segmentEnds, folders, restored, diskId } = recovered
  let snapshot: SnapshotMark = restored.snapshot
  let incoming: IncomingFile | undefined
  let failure: OutcomeUnknownError | undefined

  function requireUsable(): void {
    if (failure === undefined) return
    throw new UnavailableError('the storage has failed before', { cause: failure })
  }

  async function append(
    records: readonly StoredRecord[],
    encoded: Uint8Array[],
    sync: boolean,
  ): Promise<void> {
    const segment = log.segment()
    const lastIndex = image.lastIndex()
    try {
      await log.append(encoded, { sync })
    } finally {
      if (log.segment() !== segment) segmentEnds.set(segment, lastIndex)
    }
    for (const record of records) image.apply(record)
  }

  async function write(batch: readonly RaftWrite[]): Promise<void> {
    requireUsable()
    requireNoGap(image, batch)
    const records = batch.map((item): StoredRecord => ({ kind: 'write', ...item }))
    const sync = batch.some((item) => item.sync)
    await append(records, batch.flatMap(encodeWrite), sync)
  }

  /** Logs that a received snapshot replaces the log, unless that is already recorded. */
  async function reset({ index, term }: SnapshotMark): Promise<void> {
    const last = image.reset()
    if (last?.index === index && last.term === term) return
    const record: StoredRecord = { kind: 'reset', index, term }
    await append([record], [encodeRecord(record)], true)
  }

  /** Makes the file the current snapshot. After a failure, either snapshot may be current. */
  async function installFile(source: string, mark: SnapshotMark): Promise<void> {
    try {
      await disk.rename(source, snapshotPath(folders.snapshots, mark))
      await disk.syncDirectory(folders.snapshots)
    } catch (cause) {
      failure = new OutcomeUnknownError(
        `a snapshot may or may not be in place: ${errorMessage(cause)}`,
        { cause },
      )
      throw failure
    }
    snapshot = mark
    // A leftover snapshot only wastes space.
    await removeOlder(disk, folders.snapshots, mark.index).catch(() => undefined)
  }

  async function saveSnapshot(mark: SnapshotMark, pieces: Iterable<Uint8Array>): Promise<void> {
    requireUsable()
    if (mark.index <= snapshot.index) return
    if (image.termAt(mark.index) !== mark.term) {
      throw new InvalidArgumentError(
        `the log has no entry ${mark.index} of term ${mark.term}; it ends at ${image.lastIndex()}`,
      )
    }
    const path = snapshotPath(folders.snapshots, mark, '.new')
    try {
      await writeNew(disk, path, mark, pieces, runtime.random.bytes('raft snapshot', 16))
    } catch (cause) {
      await disk.remove(path).catch(() => undefined)
      if (cause instanceof InvalidArgumentError) throw cause
      throw new UnavailableError(
        `no snapshot at ${mark.index} could be saved: ${errorMessage(cause)}`,
        { cause },
      )
    }
    // A received one may have been adopted meanwhile.
    if (mark.index > snapshot.index) await installFile(path, mark)
    else await disk.remove(path)
  }

  async function receiveSnapshot(mark: SnapshotMark): Promise<SnapshotReceiver> {
    requireUsable()
    if (incoming === undefined || !incoming.isOpen() || !sameMark(incoming.mark, mark)) {
      // A finished file belongs to its receiver, which adopts or abandons it.
      if (incoming?.isOpen()) await incoming.drop()
      incoming = undefined
      incoming = await incomingFile(disk, folders.snapshots, mark)
    }
    return receiver(incoming)
  }

  function receiver(file: IncomingFile): SnapshotReceiver {
    const epoch = file.takeOver()
    return {
      position: file.position(),
      accept: (position, bytes) => file.accept(epoch, position, bytes),
      finish: (sizeBytes) => file.finish(epoch, sizeBytes),
      abandon: () => file.drop(),
      async adopt() {
        requireUsable()
        const source = await file.release(epoch)
        if (file.mark.index <= snapshot.index) {
          await disk.remove(source)
          return
        }
        // The reset is logged first, so that recovery can finish the rename after a crash.
        await reset(file.mark)
        await installFile(source, file.mark)
      },
    }
  }

  return {
    restored,
    diskId,
    write,
    saveSnapshot,
    receiveSnapshot,
    async readSnapshot(): Promise<StoredSnapshot | undefined> {
      if (snapshot.index === 0) return undefined
      return openSnapshot(disk, snapshotPath(folders.snapshots, snapshot))
    },
    async compact(mark, keepFrom) {
      requireUsable()
      if (mark.index > snapshot.index || keepFrom > mark.index + 1) {
        throw new InvalidArgumentError(
          `compact(${mark.index}, ${keepFrom}): the snapshot in place is at ${snapshot.index}`,
        )
      }
      await removeSegments(log, segmentEnds, keepFrom)
    },
    async resetLog(mark) {
      requireUsable()
      if (mark.index > snapshot.index) {
        throw new InvalidArgumentError(`no snapshot at ${mark.index} is in place`)
      }
      if (image.termAt(mark.index) !== mark.term) await reset(mark)
    },
    sizeBytes: () => log.sizeBytes(),
    async close() {
      await incoming?.drop()
      await log.close()
    },
  }
}

/** A segment may go if what the log held at its end was all below `keepFrom`. */
async function removeSegments(
  log: WriteAheadLog,
  segmentEnds: Map<number, number>,
  keepFrom: number,
): Promise<void> {
  const segments = [...segmentEnds].sort(([a], [b]) => a - b)
  const kept = segments.find(([, lastIndex]) => lastIndex >= keepFrom)?.[0] ?? log.segment()
  if (segments.every(([segment]) => segment >= kept)) return
  await log.removeBefore(kept)
  for (const [segment] of segments) if (segment < kept) segmentEnds.delete(segment)
}

async function writeNew(
  disk: Disk,
  path: string,
  mark: SnapshotMark,
  pieces: Iterable<Uint8Array>,
  id: Uint8Array,
): Promise<void> {
  const file = await disk.open(path, 'create')
  try {
    await file.truncate(0)
    await writeSnapshot(file, mark, pieces, id)
    await file.sync()
  } finally {
    await file.close()
  }
  await checkSnapshot(disk, path, mark)
}

function sameMark(a: SnapshotMark, b: SnapshotMark): boolean {
  return a.index === b.index && a.term === b.term
}
