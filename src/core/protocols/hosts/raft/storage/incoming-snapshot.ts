/**
 * Receives the bytes of a snapshot file in order. Each complete block is verified, which reveals damage or a different
 * snapshot of the same state early. Received data survives a lost connection, so the transfer can resume.
 */
import { CorruptDataError, InvalidArgumentError } from '../../../../errors/errors.ts'
import type { Disk, DiskFile } from '../../../../runtime/disk.ts'
import type { SnapshotMark } from '../../../raft/log/entry.ts'
import { encodeMark } from '../../../raft/log/entry-codec.ts'
import { checkOpenSnapshot, snapshotPath } from './snapshot-files.ts'
import {
  blockBytes,
  checkBlock,
  damagedSnapshot,
  parseSnapshotId,
  syncEveryBytes,
} from './snapshot-format.ts'

export interface IncomingFile {
  readonly mark: SnapshotMark
  /** The number of bytes received, including a partial block that is not yet verified. */
  position(): number
  isOpen(): boolean
  /** Starts an epoch for a new sender. Calls with an earlier epoch are rejected. */
  takeOver(): number
  /** @throws {CorruptDataError} it does not fit; the file is gone, and the next attempt starts over. */
  accept(epoch: number, position: number, bytes: Uint8Array): Promise<void>
  /** Checks all, syncs it, and names it `.received`. @throws {CorruptDataError} and the file is gone. */
  finish(epoch: number, sizeBytes: number): Promise<void>
  /**
   * Hands the finished file to the caller.
   * @returns Its path.
   */
  release(epoch: number): Promise<string>
  /** Removes it, unless it was released. */
  drop(): Promise<void>
}

const acceptBytesMax = 16_777_216

/** A transfer cannot resume after a crash, because the end of the file was not synced. */
export async function incomingFile(
  disk: Disk,
  folder: string,
  mark: SnapshotMark,
): Promise<IncomingFile> {
  const path = snapshotPath(folder, mark, '.incoming')
  const received = snapshotPath(folder, mark, '.received')
  const file: DiskFile = await disk.open(path, 'create')
  await file.truncate(0)
  let id: Uint8Array | undefined
  let blocks = 0
  let partial = new Uint8Array(blockBytes)
  let partialLength = 0
  let state: 'open' | 'finished' | 'gone' = 'open'
  let epoch = 0

  async function drop(): Promise<void> {
    if (state === 'gone') return
    const last = state === 'finished' ? received : path
    state = 'gone'
    await file.close()
    await disk.remove(last)
  }

  function requireEpoch(senderEpoch: number, wanted: typeof state): void {
    if (state === wanted && senderEpoch === epoch) return
    const why = senderEpoch === epoch ? `it is ${state}` : 'another sender has taken over'
    throw new InvalidArgumentError(`${path} takes no more: ${why}`)
  }

  async function dropOnError(work: () => Promise<void>): Promise<void> {
    try {
      await work()
    } catch (error) {
      await drop().catch(() => undefined)
      throw error
    }
  }

  async function writeBlock(block: Uint8Array): Promise<void> {
    if (id === undefined) id = parseSnapshotId(block, path)
    else checkBlock(block, id, blocks, path)
    await file.writeAt(blocks * blockBytes, block)
    blocks++
    if ((blocks * blockBytes) % syncEveryBytes === 0) await file.sync()
  }

  async function append(bytes: Uint8Array): Promise<void> {
    for (let done = 0; done < bytes.length;) {
      const part = bytes.subarray(done, done + blockBytes - partialLength)
      partial.set(part, partialLength)
      partialLength += part.length
      done += part.length
      if (partialLength < blockBytes) continue
      await writeBlock(partial)
      partial = new Uint8Array(blockBytes)
      partialLength = 0
    }
  }

  async function complete(sizeBytes: number): Promise<void> {
    if (partialLength > 0) await writeBlock(partial.subarray(0, partialLength))
    const storedMark = await checkOpenSnapshot(file, path, mark)
    if ((await file.sizeBytes()) !== sizeBytes) {
      throw damagedSnapshot(path, sizeBytes, 'it has another size')
    }
    if (!sameBytes(encodeMark(storedMark), encodeMark(mark))) {
      throw new CorruptDataError(`${path} says another configuration than was announced`)
    }
    await file.sync()
    await disk.rename(path, received)
    state = 'finished'
    await disk.syncDirectory(folder)
  }

  const position = (): number => blocks * blockBytes + partialLength
  return {
    mark,
    position,
    isOpen: () => state === 'open',
    takeOver: () => ++epoch,
    async accept(senderEpoch, at, bytes) {
      requireEpoch(senderEpoch, 'open')
      if (at !== position() || bytes.length > acceptBytesMax) {
        throw new InvalidArgumentError(
          `${bytes.length} bytes for ${at}; expected at most ${acceptBytesMax} for ${position()}`,
        )
      }
      await dropOnError(() => append(bytes))
    },
    async finish(senderEpoch, sizeBytes) {
      requireEpoch(senderEpoch, 'open')
      if (sizeBytes !== position()) {
        throw new InvalidArgumentError(`${sizeBytes} bytes are said, ${position()} are here`)
      }
      await dropOnError(() => complete(sizeBytes))
    },
    async release(senderEpoch) {
      requireEpoch(senderEpoch, 'finished')
      state = 'gone'
      await file.close()
      return received
    },
    drop,
  }
}

function sameBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, at) => byte === b[at])
}
