/**
 * What a topic's dead letter cannot hold of its message. Messages of other programs can be larger than a queue allows,
 * and can have any key, headers and bytes. A small remainder goes into one header of the letter, a large one into records.
 */
import { CorruptDataError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'

export interface Original {
  readonly headers?: Readonly<Record<string, string>>
  readonly key?: string
  readonly body?: string
  /** The letter's payload is the body, as a string. */
  readonly isText?: true
}

/** The value of the header: the original itself, or where its parts are. */
type Reference = Original | { readonly at: string; readonly parts: number }

export interface OriginalStore {
  /** Safe to repeat. @returns the value of the letter's header. */
  store(id: string, position: string, original: Original): Promise<string>
  /** @throws {CorruptDataError} its records are gone. */
  load(id: string, header: string): Promise<Original>
  /** Call it once the message is handled. The records stay for a while, because it may be redelivered. */
  expire(id: string, header: string): Promise<void>
}

const space = 'topic-letters'
/** Leaves room for a reason of 4_000 characters, and the letter's other headers, among the 8_000 of all headers. */
const headerLengthMax = 2_500
/** Fits a record on every engine, also when it is encrypted. */
const partLength = 100_000
const handledMs = 7 * 86_400_000

export function createOriginalStore(node: HoldfastNode, label: string): OriginalStore {
  const keysOf = (id: string, at: string, parts: number): string[] =>
    Array.from({ length: parts }, (_, part) => `${label}/${id}/${at}/${part}`)

  async function write(key: string, value: string): Promise<void> {
    const records = await node.port('records')
    while ((await records.put({ space, key, value, expected: 'absent' })) === undefined) {
      // The message was dead-lettered before, and that record may be about to expire.
      const record = await records.get(space, key)
      if (record) await records.put({ space, key, expected: record.version, expiresInMs: 0 })
    }
  }

  return {
    async store(id, at, original) {
      const text = JSON.stringify(original)
      if (text.length <= headerLengthMax) return text
      const parts = Math.ceil(text.length / partLength)
      for (const [part, key] of keysOf(id, at, parts).entries())
        await write(key, JSON.stringify(text.slice(part * partLength, (part + 1) * partLength)))
      return JSON.stringify({ at, parts } satisfies Reference)
    },
    async load(id, header) {
      const reference = JSON.parse(header) as Reference
      if (!('parts' in reference)) return reference
      const records = await node.port('records')
      let text = ''
      for (const key of keysOf(id, reference.at, reference.parts)) {
        const record = await records.get(space, key)
        if (record === undefined)
          throw new CorruptDataError(
            `the record "${key}" of a dead letter of "${label}" is missing`,
          )
        text += JSON.parse(record.value) as string
      }
      return JSON.parse(text) as Original
    },
    async expire(id, header) {
      const reference = JSON.parse(header) as Reference
      if (!('parts' in reference)) return
      const records = await node.port('records')
      for (const key of keysOf(id, reference.at, reference.parts)) {
        const record = await records.get(space, key)
        if (record)
          await records.put({ space, key, expected: record.version, expiresInMs: handledMs })
      }
    },
  }
}
