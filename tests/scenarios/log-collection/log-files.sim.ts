/**
 * Log files on a simulated disk, as an application and logrotate treat them.
 */

import type { Disk } from '../../../src/core/runtime/disk.ts'
import type { Logs } from '../../../src/features/logs/logs.ts'

export async function append(disk: Disk, path: string, text: string | Uint8Array): Promise<void> {
  const file = await disk.open(path, 'create')
  const bytes = typeof text === 'string' ? new TextEncoder().encode(text) : text
  await file.writeAt(await file.sizeBytes(), bytes)
}

export async function truncate(disk: Disk, path: string): Promise<void> {
  await (await disk.open(path, 'update')).truncate(0)
}

export async function contentOf(disk: Disk, path: string): Promise<Uint8Array> {
  const file = await disk.open(path, 'read')
  return file.readAt(0, await file.sizeBytes())
}

/** The oldest first. */
export async function textsOf(found: ReturnType<Logs['find']>): Promise<string[]> {
  const texts: string[] = []
  for await (const { text } of found) texts.push(text)
  return texts.reverse()
}
