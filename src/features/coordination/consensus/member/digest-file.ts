/**
 * The file `digests` of a member's folder: the last checkpoints on which it agreed with its group, which a replay of its log
 * must reproduce. It is synced only when it is closed. A file that a power cut has torn counts as empty.
 */
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { digestOf } from '../digest.ts'
import type { Checkpoint } from './digests.ts'
import type { Definition } from './replica.ts'

export interface DigestFile {
  /** Oldest first. */
  checkpoints(): readonly Checkpoint[]
  /** Adds to the checkpoints, or with `replaces` discards the earlier ones. Never rejects. */
  store(checkpoints: readonly Checkpoint[], options?: { readonly replaces: boolean }): Promise<void>
  /** Never rejects. */
  close(): Promise<void>
}

/** A member that restarts without a leader replays a little less than it had applied, so the last one is not enough. */
const checkpointsMax = 4
const fileBytes = 1_024

export async function openDigestFile(
  node: HoldfastNode,
  { kind, name, subject }: Definition,
  folder: string,
): Promise<DigestFile> {
  const context = [kind, name, 'digests']
  const file = await node.runtime.disk.open(`${folder}/digests`, 'create')
  const writes = trackOutage(node, { task: `storing the digests of ${subject}` })
  let stored = await file
    .readAt(0, fileBytes)
    .then(decode)
    .catch(async (error: unknown) => {
      await file.close()
      throw error
    })
  let lastWrite = Promise.resolve()
  let isQueued = false
  let isClosed = false

  function decode(bytes: Uint8Array): readonly Checkpoint[] {
    const [checksum, text = ''] = new TextDecoder().decode(bytes).split('\n')
    if (checksum !== digestOf(node, text)) return []
    try {
      return JSON.parse(node.encryption.decrypt(text, context))
    } catch {
      // Its secret has been retired. If the log needs that secret too, the replay says so.
      return []
    }
  }

  async function write(): Promise<void> {
    isQueued = false
    const text = node.encryption.encrypt(JSON.stringify(stored), context)
    const content = `${digestOf(node, text)}\n${text}\n`.padEnd(fileBytes)
    await file.writeAt(0, new TextEncoder().encode(content))
  }

  return {
    checkpoints: () => stored,
    store(checkpoints, options) {
      if (isClosed) return lastWrite
      const all = [...(options?.replaces ? [] : stored), ...checkpoints]
      const sorted = [...new Map(all.map((one) => [one.applied, one])).values()].sort(
        (one, other) => one.applied - other.applied,
      )
      const withState = sorted.findLast(({ state }) => state !== undefined)
      stored = sorted.filter((one, at) => one === withState || at >= sorted.length - checkpointsMax)
      if (!isQueued) lastWrite = lastWrite.then(write).then(writes.recovered, writes.failed)
      isQueued = true
      return lastWrite
    },
    async close() {
      isClosed = true
      await lastWrite
      await file.sync().catch(writes.failed)
      await file.close().catch(writes.failed)
    },
  }
}
