/**
 * The handled ids that a partition's owners leave for the next, who would otherwise download ten minutes of messages. Each owner
 * adds a layer. It is split by hash into records of about 100 kB, which later owners load when a message needs them.
 *
 * A snapshot only saves work: without one, or with a part missing, the ids are read back from the log.
 */
import type { Position } from '../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'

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

/** A change of the format, or of the hash in `id-times.ts`, needs another space. */
const space = 'topic-handled-ids'
/** The window of ten minutes, and as long again for a deploy. */
const expiresInMs = 1_200_000

export class IdSnapshots {
  readonly #node: HoldfastNode
  readonly #headKey: string

  constructor(node: HoldfastNode, group: string, partition: number) {
    this.#node = node
    this.#headKey = `${group}/${partition}`
  }

  newLayerId(): string {
    return this.#node.runtime.random.id('topic-ids')
  }

  async readHead(): Promise<SnapshotHead | undefined> {
    const record = await this.#get(this.#headKey)
    return record && (JSON.parse(record.value) as SnapshotHead)
  }

  /** @returns `undefined` if it has expired. */
  async readPart(layer: SnapshotLayer, part: number): Promise<Uint8Array | undefined> {
    const record = await this.#get(this.#partKey(layer, part))
    return record && Uint8Array.fromBase64(JSON.parse(record.value) as string)
  }

  writePart(layer: SnapshotLayer, part: number, ids: Uint8Array): Promise<void> {
    return this.#put(this.#partKey(layer, part), ids.toBase64(), 'absent')
  }

  /** Call it after all parts. */
  async writeHead(head: SnapshotHead): Promise<void> {
    return this.#put(this.#headKey, head, (await this.#get(this.#headKey))?.version ?? 'absent')
  }

  #partKey({ id }: SnapshotLayer, part: number): string {
    return `${this.#headKey}/${id}/${part}`
  }

  async #get(key: string) {
    return (await this.#node.port('records')).get(space, key)
  }

  async #put(key: string, content: unknown, expected: bigint | 'absent'): Promise<void> {
    const value = JSON.stringify(content)
    await (await this.#node.port('records')).put({ space, key, expected, value, expiresInMs })
  }
}
