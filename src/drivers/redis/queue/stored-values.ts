/**
 * Iterates over message bodies and dead-letter reasons, for key rotation. Each is the suffix of a hash value, and stays in the
 * same field whatever the state of the message.
 */
import { baseQueueName } from '../../../core/ports/data/encryption.ts'
import type { StoredValue, StoredValues } from '../../../core/ports/data/stored-values.ts'
import { allowOom } from '../server/out-of-memory.ts'
import { decodeMessage } from './message.ts'
import type { QueueNames } from './names.ts'
import type { RunQueueScript } from './types.ts'

const scanScript = `return redis.call('HSCAN', KEYS[#KEYS], ARGV[1], 'COUNT', 100)`

/** ARGV: the field, the value that was read, and the new value. */
const replaceScript = allowOom(`
if redis.call('HGET', KEYS[#KEYS], ARGV[1]) ~= ARGV[2] then return 0 end
return redis.call('HSET', KEYS[#KEYS], ARGV[1], ARGV[3])`)

/** Parked keys come before dead letters, because their reason is copied to each later message. */
const hashes = ['messages', 'keys', 'letters'] as const

function extractValue(queue: string, hash: string, text: string): StoredValue {
  if (hash !== 'messages')
    return {
      place: ['reason', baseQueueName(queue)],
      stored: /^(?:parked|\d+):(.*)$/s.exec(text)?.[1],
    }
  const { id, key = '', body } = decodeMessage(text).message
  return { place: ['queue', baseQueueName(queue), id, key], stored: body }
}

export function redisQueueValues(runScript: RunQueueScript, names: QueueNames): StoredValues {
  async function* scan(queue: string, hash: string): AsyncIterable<StoredValue> {
    let cursor = '0'
    do {
      const [next, fields] = (await runScript(queue, scanScript, [cursor], hash)) as [
        string,
        string[],
      ]
      for (let index = 0; index < fields.length; index += 2) {
        const [field = '', text = ''] = fields.slice(index, index + 2)
        const { place, stored } = extractValue(queue, hash, text)
        if (stored === undefined) continue
        const head = text.slice(0, text.length - stored.length)
        const replace = (newValue: string) =>
          runScript(queue, replaceScript, [field, text, head + newValue], hash)
        yield { place, stored, replace }
      }
      cursor = next
    } while (cursor !== '0')
  }
  return async function* () {
    for (const queue of await names.list()) for (const hash of hashes) yield* scan(queue, hash)
  }
}
