/**
 * The mark on a folder that the group has refused, because it knows the member by another disk. It keeps the member from
 * starting again at a moment when those who know are down.
 */
import { ConfigurationError } from '../../../../errors/errors.ts'
import type { Disk } from '../../../../runtime/disk.ts'
import type { MemberId } from '../../../raft/log/entry.ts'

const fileName = 'refused-by-the-group'

export function lostFolderError(id: MemberId, folder: string): ConfigurationError {
  return new ConfigurationError(
    `the group knows the member "${id}" with another folder than ${folder}, so its log and votes are lost. Start it with its own folder, or give it a new name and add that to the group (changeMembers, or holdfast cluster add)`,
    { details: { reason: 'lost-folder' } },
  )
}

export async function markSuperseded(disk: Disk, folder: string): Promise<void> {
  await (await disk.open(`${folder}/${fileName}`, 'create')).close()
  await disk.syncDirectory(folder)
}

/** @throws {ConfigurationError} */
export async function requireNotSuperseded(
  disk: Disk,
  folder: string,
  id: MemberId,
): Promise<void> {
  if ((await disk.list(folder)).includes(fileName)) throw lostFolderError(id, folder)
}
