/**
 * The compare-and-set loop for the small records of a consumer group.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordWrite } from '../../../core/ports/record-store.ts'

type Change = Pick<RecordWrite, 'value' | 'expiresInMs'> | undefined

/**
 * @param change gets the stored value, and again after a conflict. It returns `undefined` to write nothing.
 * @returns whether the record was written.
 */
export async function updateRecord(
  node: HoldfastNode,
  space: string,
  key: string,
  change: (value: string | undefined) => Change | Promise<Change>,
): Promise<boolean> {
  const records = await node.port('records')
  for (;;) {
    const record = await records.get(space, key)
    const changed = await change(record?.value)
    if (changed === undefined) return false
    const expected = record?.version ?? 'absent'
    const version = await records.put({ ...changed, space, key, expected, evenIfFull: true })
    if (version !== undefined) return true
  }
}
