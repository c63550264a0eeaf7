/**
 * The spool buffers the page log until the archive has it. One chunk is in memory, and the others are in unlinked files, which
 * vanish with the process.
 */

import { Buffer } from 'node:buffer'
import { randomUUID } from 'node:crypto'
import { closeSync, openSync, unlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { LimitExceededError } from '../../../core/errors/errors.ts'
import { type LogPiece, pieceBytes } from '../../../core/ports/data/backup-engine.ts'
import { fileMode } from '../../../core/runtime/disk.ts'
import { encodeRecord, type PageRecord } from './page-log.ts'
import { readAt } from './wal-files.ts'

export interface Spool {
  /** @throws {LimitExceededError} if about 2 GiB are already buffered. */
  write(record: PageRecord): void
  /** Returns how many calls of `take` it needs to drain everything written so far. */
  chunkCount(): number
  take(): Pick<LogPiece, 'bytes' | 'untilMs'>
}

const filesMax = 512

export function createSpool(folder: string): Spool {
  const files: { file: number; length: number; untilMs: number }[] = []
  const records: Buffer[] = []
  let length = 0
  let untilMs = 0

  function takeFromMemory(): Buffer {
    length = 0
    return Buffer.concat(records.splice(0))
  }

  function spill(): void {
    if (files.length >= filesMax) {
      throw new LimitExceededError(`${filesMax * pieceBytes} bytes of log wait for the archive`)
    }
    const path = join(folder, `holdfast-spool-${randomUUID()}`)
    const file = openSync(path, 'wx+', fileMode)
    unlinkSync(path)
    files.push({ file, length, untilMs })
    writeFileSync(file, takeFromMemory())
  }

  return {
    write(record) {
      if (length >= pieceBytes) spill()
      const bytes = encodeRecord(record)
      records.push(bytes)
      length += bytes.length
      untilMs = record.seenMs
    },
    chunkCount: () => files.length + 1,
    take() {
      const oldest = files.shift()
      if (oldest === undefined) return { bytes: takeFromMemory(), untilMs }
      const bytes = readAt(oldest.file, 0, oldest.length)
      closeSync(oldest.file)
      return { bytes, untilMs: oldest.untilMs }
    },
  }
}
