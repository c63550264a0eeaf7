/**
 * The label of a group, which names its dead-letter queue and its records. It is `TOPIC.GROUP`, and with a dot in either
 * name two groups can have the same: `b.c` of `a`, and `c` of `a.b`. The first to claim it keeps it, with what is stored
 * under it, and the next gets `TOPIC.GROUP~2`.
 */
import type { RecordStore } from '../../../core/ports/record-store.ts'

const space = 'topic-group-labels'
/** Leaves room for the number, and for `.dead` in the name of a queue. */
const stemMax = 91

export const isAmbiguous = (label: string): boolean => label.indexOf('.') !== label.lastIndexOf('.')

export async function claimLabel(
  records: RecordStore,
  topic: string,
  group: string,
): Promise<string> {
  const label = `${topic}.${group}`
  const value = JSON.stringify({ topic, group })
  for (let number = 1; ;) {
    const key = number === 1 ? label : `${[...label].slice(0, stemMax).join('')}~${number}`
    const record = await records.get(space, key)
    if (record?.value === value) return key
    if (record !== undefined) {
      number += 1
      continue
    }
    const version = await records.put({ space, key, value, expected: 'absent' })
    if (version !== undefined) return key
  }
}
