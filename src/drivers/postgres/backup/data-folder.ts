/**
 * The files that a restore adds to a data folder.
 */
import { chown, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import process from 'node:process'

/** The file is synced, and belongs to the owner of the folder. */
export async function writeDataFile(data: string, name: string, text: string): Promise<void> {
  const path = join(data, name)
  await writeFile(path, text, { mode: 0o600, flush: true })
  const { uid, gid } = await stat(data)
  if (process.getuid?.() === 0) await chown(path, uid, gid)
}
