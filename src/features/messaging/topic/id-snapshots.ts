/**
 * The handled ids that a partition's owners leave for the next, who would otherwise download ten minutes of messages. Each owner
 * adds a layer. It is split by hash into records of about 100 kB, which later owners load when a message needs them.
 *
 * A snapshot only saves work: without one, or with a part missing, the ids are read back from the log.
 */
import type { Position } from '../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { fromBase64, toBase64 } from '../../../core/runtime/bytes.ts'

/** A stored format. */
export interface SnapshotHead {
  /** Ids up to this time were read back, and may have been repeats themselves. */
  readonly unsureUntilMs: number
  /** The newest first. */
  readonly layers: readonly SnapshotLayer[]
}

export interface SnapshotLayer {
  /** Names its records. */
  readonly id: string
  /** The last entry that it covers. */
  readonly position: Position
  /** The latest time of an entry. */
  readonly lastMs: number
  readonly parts: number
}

export interface IdSnapshots {
  newLayerId(): string
  readHead(): Promise<SnapshotHead | undefined>
  /** @returns `undefined` if it has expired. */
  readPart(layer: SnapshotLayer, part: number): Promise<Uint8Array | undefined>
  writePart(layer: SnapshotLayer, part: number, ids: Uint8Array): Promise<void>
  /** Call it after all parts. */
  writeHead(head: SnapshotHead): Promise<void>
}

/** A change of the format, or of the hash in `id-times.ts`, needs another space. */
const space = 'topic-handled-ids'
/** The window of ten minutes, and as long again for a deploy. */
const expiresInMs = 1_200_000

export function createIdSnapshots(
  node: HoldfastNode,
  group: string,
  partition: number,
): IdSnapshots {
  const headKey = `${group}/${partition}`
  const partKey = ({ id }: SnapshotLayer, part: number): string => `${headKey}/${id}/${part}`
  const get = async (key: string) => (await node.port('records')).get(space, key)

  async function put(key: string, content: unknown, expected: bigint | 'absent'): Promise<void> {
    const value = JSON.stringify(content)
    await (await node.port('records')).put({ space, key, expected, value, expiresInMs })
  }

  return {
    newLayerId: () => node.runtime.random.id('topic-ids'),
    async readHead() {
      const record = await get(headKey)
      return record && (JSON.parse(record.value) as SnapshotHead)
    },
    async readPart(layer, part) {
      const record = await get(partKey(layer, part))
      return record && fromBase64(JSON.parse(record.value) as string)
    },
    writePart: (layer, part, ids) => put(partKey(layer, part), toBase64(ids), 'absent'),
    // After a conflict the head is that of another owner, which is as true.
    writeHead: async (head) => put(headKey, head, (await get(headKey))?.version ?? 'absent'),
  }
}
