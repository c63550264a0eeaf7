/**
 * A list of JSON rows under a commit number, split across the records `NUMBER/0`, `NUMBER/1` and so on.
 */
import { CorruptDataError, LeaseLostError } from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'

export interface ChunkRecord {
  readonly key: string
  readonly version: bigint
}

export interface ChunkSpace {
  has(number: bigint): Promise<boolean>
  /** @throws {CorruptDataError} a record is missing. */
  read(number: bigint, onRow: (row: unknown) => void): Promise<ChunkRecord[]>
  /** @throws {LeaseLostError} the number is taken. */
  write(number: bigint, rows: Iterable<unknown>): Promise<ChunkRecord[]>
  isIntact(chunks: readonly ChunkRecord[]): Promise<boolean>
  remove(chunks: readonly ChunkRecord[]): Promise<void>
  /** Removes what earlier processes did not finish, or did not clear away. */
  sweep(isGarbage: (number: bigint) => boolean): Promise<void>
}

type Chunk = readonly [text: string, isLast: boolean]

function* toChunks(rows: Iterable<unknown>, lengthMax: number): Iterable<Chunk> {
  let text = ''
  for (const row of rows) {
    text += `${JSON.stringify(row)}\n`
    for (; text.length > lengthMax; text = text.slice(lengthMax))
      yield [text.slice(0, lengthMax), false]
  }
  yield [text, true]
}

export function chunkSpace(records: RecordStore, space: string): ChunkSpace {
  // A character takes up to three bytes.
  const lengthMax = Math.min(250_000, Math.floor(records.capabilities.valueMaxBytes / 4))
  const exists = async (key: string): Promise<boolean> =>
    (await records.get(space, key)) !== undefined

  async function remove({ key, version }: ChunkRecord): Promise<void> {
    if ((await records.put({ space, key, expected: version, expiresInMs: 0 })) !== undefined) return
    // A rotation of secrets gives it a new version.
    const current = await records.get(space, key)
    if (current) await records.put({ space, key, expected: current.version, expiresInMs: 0 })
  }

  return {
    has: (number) => exists(`${number}/0`),
    async read(number, onRow) {
      const chunks: ChunkRecord[] = []
      for (let rest = '', isDone = false; !isDone;) {
        const key = `${number}/${chunks.length}`
        const record = await records.get(space, key)
        if (record === undefined) {
          throw new CorruptDataError(
            `record ${key} of ${space} is gone: it is lost, or another process has taken over`,
          )
        }
        chunks.push({ key, version: record.version })
        const [text, isLast] = JSON.parse(record.value) as Chunk
        const lines = (rest + text).split('\n')
        rest = lines.pop() ?? ''
        for (const line of lines) onRow(JSON.parse(line))
        isDone = isLast
      }
      return chunks
    },
    async write(number, rows) {
      const chunks: ChunkRecord[] = []
      for (const chunk of toChunks(rows, lengthMax)) {
        const key = `${number}/${chunks.length}`
        const value = JSON.stringify(chunk)
        const version = await records.put({ space, key, expected: 'absent', value })
        if (version === undefined)
          throw new LeaseLostError(`another process has written record ${key} of ${space}`)
        chunks.push({ key, version })
      }
      return chunks
    },
    async isIntact(chunks) {
      for (const { key } of chunks) if (!(await exists(key))) return false
      return true
    },
    async remove(chunks) {
      await Promise.all(chunks.map(remove))
    },
    async sweep(isGarbage) {
      for (let page = await records.list(space, { limit: 8 }); page.length > 0;) {
        for (const record of page) {
          if (isGarbage(BigInt(record.key.slice(0, record.key.indexOf('/'))))) await remove(record)
        }
        page = await records.list(space, { limit: 8, after: (page.at(-1) as ChunkRecord).key })
      }
    },
  }
}
