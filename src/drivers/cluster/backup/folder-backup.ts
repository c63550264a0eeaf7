/**
 * A backup from the folder of a stopped member, for a cluster that has lost its majority.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireObject, requireRuntime, requireText } from '../../../core/options/arguments.ts'
import { replayFolder } from '../../../core/protocols/hosts/raft/storage/replay-folder.ts'
import type { MemberId } from '../../../core/protocols/raft/log/entry.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { raftFolder, upgradeCode } from '../member.ts'
import { clusterMachine } from '../state-machine/state-machine.ts'
import { withSavedAt } from './backup-age.ts'
import { writeBackup } from './backup-file.ts'

export interface FolderBackupOptions {
  /** The `folder` of a member that is stopped. */
  readonly folder: string
  /** The file to write. */
  readonly path: string
}

/** Of several survivors, the best has the highest `term`, and among those the highest `lastIndex`. */
export interface FolderBackup {
  /** The member that the folder belongs to. */
  readonly id: MemberId
  /** The term of the last entry in its log. */
  readonly term: number
  readonly lastIndex: number
  /** The entries after this one are in the backup too, although the member did not know whether they were committed. */
  readonly commitIndex: number
  readonly namespaces: number
  /** The size of the file. */
  readonly sizeBytes: number
}

/**
 * Writes a backup from the folder of a stopped member, with every entry of its log, and changes none of the member's data. It
 * needs no leader and no majority, but a heap that holds the state. Restore the file with `ClusterOperator.restore`.
 *
 * The backup lacks the writes that this member never received, and may hold writes whose callers saw an unknown outcome.
 * @throws {ConfigurationError} A process holds the folder.
 * @throws {InvalidArgumentError} The folder holds no state of a cluster.
 * @throws {CorruptDataError} The data in the folder is damaged.
 * @example
 * const { term, lastIndex } = await backupClusterFolder(runtime, { folder: '/var/lib/holdfast', path: '/backups/survivor' })
 */
export async function backupClusterFolder(
  runtime: Runtime,
  options: FolderBackupOptions,
): Promise<FolderBackup> {
  requireRuntime(runtime)
  requireObject('options of the backup', options, ['folder', 'path'])
  const { folder, path } = options
  requireText('folder', folder, 4_096)
  requireText('path', path, 4_096)
  const machine = clusterMachine()
  const upgrading = (await upgradeCode()).upgradingMachine(machine)
  const position = await replayFolder(runtime, await raftFolder(runtime, folder), upgrading)
  upgrading.convert()
  if (position === undefined || machine.state.clusterId === '') {
    throw new InvalidArgumentError(
      `${folder} holds no state of a cluster; expected the folder of a member that has been part of one`,
    )
  }
  const pieces = withSavedAt(machine.texts(), runtime.clock.wallMs())
  const sizeBytes = await writeBackup(runtime.disk, path, pieces)
  return { ...position, namespaces: machine.state.keyspaces.size, sizeBytes }
}
