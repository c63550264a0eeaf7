/**
 * Keeps the data of the live tests' servers in memory, where there is room. Copying, syncing and deleting it on a disk takes
 * time and proves nothing, because no test cuts a server's power.
 */
import { existsSync, statfsSync } from 'node:fs'
import { totalmem } from 'node:os'
import process from 'node:process'

const folder = '/dev/shm'
/** The contract suite alone creates hundreds of databases. */
const neededBytes = 6 * 2 ** 30

function hasRoom(): boolean {
  if (!existsSync(folder)) return false
  const { bavail, bsize } = statfsSync(folder)
  const memoryBytes = Math.min(totalmem(), process.constrainedMemory() || totalmem())
  return bavail * bsize >= neededBytes && memoryBytes >= 2 * neededBytes
}

if (hasRoom()) process.env.HOLDFAST_ENGINE_DATA ??= folder
