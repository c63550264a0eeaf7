/**
 * A snapshot of an aggregation is a list of JSON rows, split across records. It is committed by advancing the checkpoint to
 * its number, so it is atomic and a replaced process cannot commit one. The upper half of the number is the writer's
 * generation, so two writers never share a record.
 */
import { CorruptDataError, LeaseLostError } from '../../errors.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import { checkpoints } from '../../primitives/checkpoint/checkpoint.ts'

export interface Snapshots {
  /** Gives each row of the last snapshot, if there is one. Call it once, before `commit`. */
  restore(row: (row: unknown) => void): Promise<void>
  /** After any error, claim again. @throws {LeaseLostError} another process has claimed the checkpoint. */
  commit(rows: Iterable<unknown>): Promise<void>
}

interface ChunkRecord {
  readonly key: string
  readonly version: bigint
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

export async function claimSnapshots(
  records: RecordStore,
  name: string,
  owner: string,
): Promise<Snapshots> {
  const space = `aggregation/${name}`
  const checkpoint = await checkpoints(records, { space: 'aggregation-checkpoint' }).claim(
    name,
    owner,
  )
  // A character takes up to three bytes.
  const lengthMax = Math.min(250_000, Math.floor(records.capabilities.valueMaxBytes / 4))
  let number = checkpoint.generation << 32n
  let current: ChunkRecord[] = []

  const remove = ({ key, version }: ChunkRecord) =>
    records.put({ space, key, expected: version, expiresInMs: 0 })
  const takeoverError = () =>
    new LeaseLostError(`another process has taken over the aggregation "${name}"`)

  /** Removes what earlier generations did not finish, or did not clear away. */
  async function sweep(): Promise<void> {
    for (let page = await records.list(space, { limit: 8 }); page.length > 0; ) {
      for (const record of page) {
        const snapshot = BigInt(record.key.slice(0, record.key.indexOf('/')))
        if (snapshot < number && snapshot !== checkpoint.value) await remove(record)
      }
      page = await records.list(space, { limit: 8, after: (page.at(-1) as ChunkRecord).key })
    }
  }

  return {
    async restore(row) {
      await sweep()
      let rest = ''
      for (let isDone = checkpoint.value === 0n; !isDone; ) {
        const key = `${checkpoint.value}/${current.length}`
        const record = await records.get(space, key)
        if (record === undefined) {
          throw new CorruptDataError(
            `record ${key} of ${space} is gone: it is lost, or another process has taken over`,
          )
        }
        current.push({ key, version: record.version })
        const [text, isLast] = JSON.parse(record.value) as Chunk
        const lines = (rest + text).split('\n')
        rest = lines.pop() ?? ''
        for (const line of lines) row(JSON.parse(line))
        isDone = isLast
      }
    },
    async commit(rows) {
      number += 1n
      const written: ChunkRecord[] = []
      for (const chunk of toChunks(rows, lengthMax)) {
        const key = `${number}/${written.length}`
        const version = await records.put({
          space,
          key,
          expected: 'absent',
          value: JSON.stringify(chunk),
        })
        if (version === undefined) throw takeoverError()
        written.push({ key, version })
      }
      if (!(await checkpoint.advance(number))) throw takeoverError()
      await Promise.all(current.map(remove))
      current = written
    },
  }
}
