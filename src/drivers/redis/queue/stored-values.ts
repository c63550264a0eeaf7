/**
 * Iterates over message bodies and dead-letter reasons, for key rotation. Each is the suffix of a hash value, and stays in the
 * same field whatever the state of the message.
 */
import { baseQueueName } from '../../../ports/data/encryption.ts'
import type { StoredValue, StoredValues } from '../../../ports/data/stored-values.ts'
import { whenFull } from '../server/when-full.ts'
import type { AskQueue } from './ask.ts'
import { decodeMessage } from './message.ts'
import type { QueueNames } from './names.ts'

const scanScript = `return redis.call('HSCAN', KEYS[#KEYS], ARGV[1], 'COUNT', 100)`

/** ARGV: the field, the value that was read, and the new value. */
const replaceScript = whenFull(`
if redis.call('HGET', KEYS[#KEYS], ARGV[1]) ~= ARGV[2] then return 0 end
return redis.call('HSET', KEYS[#KEYS], ARGV[1], ARGV[3])`)

/** Parked keys come before dead letters, because their reason is copied to each later message. */
const hashes = ['messages', 'keys', 'letters'] as const

function valueIn(queue: string, hash: string, text: string): StoredValue {
  if (hash !== 'messages')
    return {
      place: ['reason', baseQueueName(queue)],
      stored: /^(?:parked|\d+):(.*)$/s.exec(text)?.[1],
    }
  const { id, key = '', body } = decodeMessage(text).message
  return { place: ['queue', baseQueueName(queue), id, key], stored: body }
}

export function redisQueueValues(ask: AskQueue, names: QueueNames): StoredValues {
  async function* scan(queue: string, hash: string): AsyncIterable<StoredValue> {
    let cursor = '0'
    do {
      const [next, found] = (await ask(queue, scanScript, [cursor], hash)) as [string, string[]]
      for (let at = 0; at < found.length; at += 2) {
        const [field = '', text = ''] = found.slice(at, at + 2)
        const { place, stored } = valueIn(queue, hash, text)
        if (stored === undefined) continue
        const head = text.slice(0, text.length - stored.length)
        const replace = (fresh: string) =>
          ask(queue, replaceScript, [field, text, head + fresh], hash)
        yield { place, stored, replace }
      }
      cursor = next
    } while (cursor !== '0')
  }
  return async function* () {
    for (const queue of await names.all()) for (const hash of hashes) yield* scan(queue, hash)
  }
}
