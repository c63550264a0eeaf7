/**
 * The handled ids that a partition's owner leaves for the next, who would otherwise download ten minutes of messages. They are
 * split by hash into records of about 100 kB, and the next owner loads each when a message needs it.
 *
 * A snapshot only saves work: without one, or with a part missing, the ids are read back from the log.
 */
import type { Position } from '../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { fromBase64, toBase64 } from '../../../core/runtime/bytes.ts'

/** A stored format. */
export interface SnapshotHead {
  /** The last entry that it covers. */
  readonly position: Position
  /** The latest time of an entry. */
  readonly lastMs: number
  /** Ids up to this time were read back, and may have been repeats themselves. */
  readonly unsureUntilMs: number
  /** The average size of an entry. */
  readonly entrySize: number
  readonly parts: number
}

export interface IdSnapshots {
  readHead(): Promise<SnapshotHead | undefined>
  /** @returns `undefined` if it has expired, or belongs to another snapshot. */
  readPart(head: SnapshotHead, part: number): Promise<Uint8Array | undefined>
  writePart(head: SnapshotHead, part: number, ids: Uint8Array): Promise<void>
  /** Call it after all parts. */
  writeHead(head: SnapshotHead): Promise<void>
}

interface StoredPart {
  readonly position: Position
  readonly parts: number
  readonly ids: string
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
  const prefix = `${group}/${partition}/`

  async function get<Value>(name: string): Promise<Value | undefined> {
    const record = await (await node.port('records')).get(space, prefix + name)
    return record && (JSON.parse(record.value) as Value)
  }

  /** After a conflict the record stays that of another snapshot, which its reader notices. */
  async function put(name: string, content: SnapshotHead | StoredPart): Promise<void> {
    const records = await node.port('records')
    const key = prefix + name
    const expected = (await records.get(space, key))?.version ?? 'absent'
    await records.put({ space, key, expected, value: JSON.stringify(content), expiresInMs })
  }

  return {
    readHead: () => get<SnapshotHead>('head'),
    async readPart({ position, parts }, part) {
      const stored = await get<StoredPart>(String(part))
      if (stored?.position !== position || stored.parts !== parts) return undefined
      return fromBase64(stored.ids)
    },
    writePart: ({ position, parts }, part, ids) =>
      put(String(part), { position, parts, ids: toBase64(ids) }),
    writeHead: (head) => put('head', head),
  }
}
