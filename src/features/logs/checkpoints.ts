/**
 * Checkpoints of log files: one record for each stream, which is the content of one file under all its names.
 *
 * Streams are numbered without gaps, and every write is a compare-and-set. Two collectors of the same files therefore agree on
 * streams and batches without a lease, because the one with stale state gets a conflict.
 */
import { FormatTooNewError } from '../../core/errors/errors.ts'
import type { RecordStore } from '../../core/ports/record-store.ts'

/** All that a batch depends on, besides the file and the options. This is a stored format. */
export interface Intent {
  readonly end: number
  readonly atMs: number
  /** What was known when the batch was first read. Release 0.5 wrote none, and its batches are repeated by its rules. */
  readonly evidence?: {
    /** Lines before this time are past their retention. */
    readonly expiredMs: number
    /** The lines were written after this time. */
    readonly newSinceMs?: number | undefined
    /** If the batch reaches the end of its file: when that was last written. */
    readonly writtenMs?: number | undefined
    /** The first entries of the file all start with a time. */
    readonly isTimed: boolean
  }
}

/** This is a stored format. */
export interface FileCheckpoint {
  readonly format: 1
  readonly number: number
  /** Unique among all machines. The later stream of a machine sorts first. */
  readonly stream: string
  /** The path under which the file was written. */
  readonly name: string
  /** Device and inode. Empty after a truncation, until a copy is found. */
  readonly fileId: string
  /** These two are a `Beginning`. */
  readonly fingerprint: string
  readonly outline?: string | undefined
  /** The store has all lines before this byte. */
  readonly position: number
  /** The bytes just before `position`: they differ in a file that was truncated and has grown again. */
  readonly lastBytes: string
  /** The `orderMs` of the last line before `position`. */
  readonly lastMs: number
  /** Write-ahead intent: the batch that the store may have. After a crash the same batch is made again, with the same ids. */
  readonly intent?: Intent | undefined
  /** The revision of a gzip file that was read to its end, so that a restart need not decompress it. */
  readonly finished?: string | undefined
  /** The file was read to its end after a rotation, so its deletion loses nothing. */
  readonly isDrained?: boolean | undefined
  /** Since when no file holds the stream, by the wall clock. */
  readonly goneAtMs?: number | undefined
}

export interface FileCheckpoints {
  /** Returns them in ascending order of `number`. */
  load(): Promise<FileCheckpoint[]>
  isStored(checkpoint: FileCheckpoint): boolean
  /** Safe to repeat. @returns `false` if another collector has written: load again. */
  save(checkpoint: FileCheckpoint): Promise<boolean>
  remove(checkpoint: FileCheckpoint): Promise<boolean>
}

export function fileCheckpoints(
  records: RecordStore,
  name: string,
  machine: string,
): FileCheckpoints {
  const space = `log-files/${name}`
  const prefix = `${JSON.stringify(machine)}/`
  const versions = new Map<number, bigint>()
  const writeTarget = ({ number }: FileCheckpoint) => ({
    space,
    key: prefix + String(number).padStart(9, '0'),
    expected: versions.get(number) ?? ('absent' as const),
  })
  return {
    async load() {
      const all: FileCheckpoint[] = []
      for (let after: string | undefined = prefix; after !== undefined;) {
        const page = await records.list(space, { after, limit: 100 })
        for (const { key, value, version } of page) {
          if (!key.startsWith(prefix)) return all
          const checkpoint: FileCheckpoint = JSON.parse(value)
          if (checkpoint.format !== 1) {
            throw new FormatTooNewError(`${space} has format ${checkpoint.format}; expected 1`)
          }
          versions.set(checkpoint.number, version)
          all.push(checkpoint)
        }
        after = page.at(-1)?.key
      }
      return all
    },
    isStored: ({ number }) => versions.has(number),
    async save(checkpoint) {
      const write = { ...writeTarget(checkpoint), value: JSON.stringify(checkpoint) }
      let version = await records.put(write)
      if (version === undefined) {
        // The conflict may come from our own earlier attempt with an unknown outcome.
        const stored = await records.get(space, write.key)
        if (stored?.value !== write.value) return false
        version = stored.version
      }
      versions.set(checkpoint.number, version)
      return true
    },
    async remove(checkpoint) {
      const version = await records.put({ ...writeTarget(checkpoint), expiresInMs: 0 })
      versions.delete(checkpoint.number)
      return version !== undefined
    },
  }
}
