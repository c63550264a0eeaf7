/**
 * Reads the keys that an HTTP route has stored without the scope of their caller. Release 0.2 stored only those, and 0.3 to 0.6 a
 * copy of each key.
 *
 * Their ids are hashes, so they cannot be converted in advance. Instead a marker records when the last of them expires, and they
 * are looked up until then.
 */
import { throwReadError } from '../../../core/errors/read-error.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { keySpace } from './idempotent-keys.ts'
import { decodeKey, type KeyRecord } from './key-record.ts'

export interface UnscopedKeysOptions {
  /** What all keys of the idempotency start with. */
  readonly prefix: string
  readonly retainMs: number
}

const markerSpace = 'idempotency-unscoped-until'

export function createUnscopedReader(
  node: HoldfastNode,
  { prefix, retainMs }: UnscopedKeysOptions,
): (key: string) => Promise<KeyRecord | undefined> {
  const { clock } = node.runtime

  async function readUntilMs(records: RecordStore): Promise<number> {
    const marker = await records.get(markerSpace, prefix)
    if (marker !== undefined) return Number(marker.value)
    const [first] = await records.list(keySpace, { after: prefix, limit: 1 })
    const untilMs = first?.key.startsWith(prefix) ? Math.ceil(clock.wallMs()) + retainMs : 0
    // If another process is faster, its time is as good.
    await records.put({ space: markerSpace, key: prefix, expected: 'absent', value: `${untilMs}` })
    return untilMs
  }
  const untilMs = openOnce(async () => readUntilMs(await node.port('idempotency', keySpace)))

  return async (key) => {
    if (clock.wallMs() >= (await untilMs().catch(throwReadError))) return undefined
    const records = await node.port('idempotency', keySpace)
    const stored = await records.get(keySpace, key).catch(throwReadError)
    return stored && decodeKey(key, stored.value)
  }
}
