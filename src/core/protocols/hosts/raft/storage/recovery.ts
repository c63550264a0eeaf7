/**
 * Recovers the newest intact snapshot and the log after it. Any inconsistency is an error, because a member that has lost a
 * vote or an acknowledged entry endangers the whole group, while one that stays down does not.
 */
import { CorruptDataError } from '../../../../errors/errors.ts'
import type { Disk } from '../../../../runtime/disk.ts'
import type { Runtime } from '../../../../runtime/runtime.ts'
import type { Entry, SnapshotMark } from '../../../raft/log/entry.ts'
import type { RestoredState } from '../../../raft/types.ts'
import { openLogWithoutLock } from '../../wal/log.ts'
import type { WriteAheadLog } from '../../wal/types.ts'
import { type Identity, readIdentity, writeIdentity } from './identity.ts'
import { type LogImage, logImage } from './log-image.ts'
import { decodeRecord, encodeRecord } from './record-codec.ts'
import { checkSnapshot, listSnapshots, removeLeftovers, snapshotPath } from './snapshot-files.ts'
import type { RaftStorageOptions } from './types.ts'

export interface RecoveredStorage {
  readonly diskId: string
  readonly folders: Folders
  readonly restored: RestoredState
  readonly image: LogImage
  readonly log: WriteAheadLog
  /** For each segment that is no longer written: the last index of the log when it ended. */
  readonly segmentEnds: Map<number, number>
}

interface Folders {
  readonly log: string
  readonly snapshots: string
}

export async function recoverStorage(
  runtime: Runtime,
  { folder, id, bootstrap, segmentBytes }: RaftStorageOptions,
): Promise<RecoveredStorage> {
  const { disk } = runtime
  const folders: Folders = { log: `${folder}/log`, snapshots: `${folder}/snapshots` }
  await disk.makeDirectory(folder)
  await disk.syncDirectory(parentOf(folder))
  await disk.syncDirectory(folder)
  let identity = await readIdentity(disk, folder, id)
  if (identity === undefined) {
    identity = { id, diskId: runtime.random.id('raft disk'), bootstrap, begun: false }
    await writeIdentity(disk, folder, identity)
  }
  await disk.makeDirectory(folders.log)
  await disk.makeDirectory(folders.snapshots)
  await disk.syncDirectory(folder)
  await disk.syncDirectory(folders.snapshots)
  if (!identity.begun) await removeAll(disk, folders.log)

  const best = await newestSnapshot(disk, folders.snapshots, identity)
  const image = logImage(best.mark.index)
  const segmentEnds = new Map<number, number>()
  let currentSegment = 0
  const log = await openLogWithoutLock(disk, {
    folder: folders.log,
    logId: identity.diskId,
    mustExist: identity.begun,
    ...(segmentBytes === undefined ? {} : { segmentBytes }),
    opening: () => encodeRecord(image.opening()),
    replay({ payload, segment }) {
      if (currentSegment > 0 && currentSegment !== segment)
        segmentEnds.set(currentSegment, image.lastIndex())
      currentSegment = segment
      image.apply(decodeRecord(payload))
    },
  })
  try {
    if (!identity.begun) await writeIdentity(disk, folder, { ...identity, begun: true })
    const snapshot = await finishAdoption(disk, folders.snapshots, image, best.mark)
    const restored = restoredState(image, snapshot, best.needsIndex, folders)
    return { diskId: identity.diskId, folders, restored, image, log, segmentEnds }
  } catch (error) {
    await log.close()
    throw error
  }
}

interface BestSnapshot {
  readonly mark: SnapshotMark
  /** The log must reach this: a newer snapshot was there, and is damaged. */
  readonly needsIndex: number
}

async function newestSnapshot(
  disk: Disk,
  folder: string,
  { bootstrap }: Identity,
): Promise<BestSnapshot> {
  const positions = await listSnapshots(disk, folder)
  const [newest] = positions
  if (newest === undefined) {
    return { mark: { index: 0, term: 0, configuration: bootstrap }, needsIndex: 0 }
  }
  let damage: unknown
  for (const position of positions) {
    try {
      const mark = await checkSnapshot(disk, snapshotPath(folder, position), position)
      return { mark, needsIndex: newest.index }
    } catch (error) {
      if (!(error instanceof CorruptDataError)) throw error
      damage ??= error
    }
  }
  throw damage
}

/** Completes an adoption that was logged, but crashed before the file was renamed. */
async function finishAdoption(
  disk: Disk,
  folder: string,
  image: LogImage,
  best: SnapshotMark,
): Promise<SnapshotMark> {
  const reset = image.reset()
  const received = reset && snapshotPath(folder, reset, '.received')
  await removeLeftovers(disk, folder, (name) => received === `${folder}/${name}`)
  if (reset === undefined || received === undefined || reset.index <= best.index) return best
  const exists = (await disk.list(folder)).some((name) => received === `${folder}/${name}`)
  if (!exists) {
    throw new CorruptDataError(
      `${folder}: the log goes on after a snapshot at ${reset.index}, and that is not there`,
    )
  }
  const mark = await checkSnapshot(disk, received, reset)
  await disk.rename(received, snapshotPath(folder, reset))
  await disk.syncDirectory(folder)
  return mark
}

function restoredState(
  image: LogImage,
  snapshot: SnapshotMark,
  needsIndex: number,
  folders: Folders,
): RestoredState {
  const last = image.lastIndex()
  const entries = image.takeEntries().filter(({ index }) => index > snapshot.index)
  if (last < Math.max(snapshot.index, needsIndex)) {
    throw logGapError(folders, `ends at ${last}, before what it must reach`, snapshot, needsIndex)
  }
  requireContiguous(entries, snapshot, last, folders, needsIndex)
  const term = image.termAt(snapshot.index)
  if (term !== undefined && term !== snapshot.term) {
    throw logGapError(folders, `has entry ${snapshot.index} of term ${term}`, snapshot, needsIndex)
  }
  const commit = Math.max(snapshot.index, Math.min(image.commit(), last))
  return { term: image.term(), vote: image.vote(), snapshot, entries, commit }
}

function requireContiguous(
  entries: readonly Entry[],
  snapshot: SnapshotMark,
  last: number,
  folders: Folders,
  needsIndex: number,
): void {
  const isContiguous = entries.every(({ index }, order) => index === snapshot.index + 1 + order)
  if (isContiguous && entries.length === last - snapshot.index) return
  const first = entries[0]?.index ?? last + 1
  throw logGapError(folders, `begins at ${first}`, snapshot, needsIndex)
}

function logGapError(
  folders: Folders,
  what: string,
  { index, term }: SnapshotMark,
  needsIndex: number,
): CorruptDataError {
  const damaged = needsIndex > index ? `; a newer one at ${needsIndex} is damaged` : ''
  return new CorruptDataError(
    `${folders.log}: the log ${what}. The newest whole snapshot is at ${index} of term ${term}` +
      `${damaged}. The member must rejoin as a new one, with an empty folder`,
    { details: { path: folders.log, snapshot: index, needsIndex } },
  )
}

async function removeAll(disk: Disk, folder: string): Promise<void> {
  for (const name of await disk.list(folder)) await disk.remove(`${folder}/${name}`)
  await disk.syncDirectory(folder)
}

export function parentOf(folder: string): string {
  const slash = folder.replace(/\/+$/, '').lastIndexOf('/')
  if (slash < 0) return '.'
  return slash === 0 ? '/' : folder.slice(0, slash)
}
