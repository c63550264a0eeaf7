/**
 * Uploads a base backup a few pieces at a time, so that reading, compressing and sending overlap.
 */
import type { BaseBackup, LogFollower } from '../../../core/ports/data/backup-engine.ts'
import { type Archive, baseName } from './archive.ts'

/** Of Node's four threads for compression and files, one stays free for the service. */
const uploadsMax = 3

/** Returns when the archive has every piece. */
export async function uploadBase(
  archive: Archive,
  generation: number,
  follower: LogFollower,
  signal: AbortSignal,
): Promise<BaseBackup & { readonly pieces: number }> {
  const uploads: Promise<void>[] = []
  let pieces = 0
  async function write(bytes: Uint8Array): Promise<void> {
    pieces += 1
    const upload = archive.write(baseName(generation, pieces), {}, bytes)
    upload.catch(() => {}) // It is awaited later.
    uploads.push(upload)
    if (uploads.length === uploadsMax) await uploads.shift()
  }
  try {
    const base = await follower.copyBase(write, signal)
    await Promise.all(uploads)
    return { ...base, pieces }
  } finally {
    await Promise.allSettled(uploads)
  }
}
