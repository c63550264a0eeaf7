import { expect, test } from 'vitest'
import type { AmqpMessage, AmqpProperties } from '../client.ts'
import { decodeMessage, encodeOwn, retryCopy } from './message.ts'

function decoded(properties: AmqpProperties, content: Uint8Array = Buffer.from('1')) {
  const fields = { deliveryTag: 1, redelivered: false, exchange: '', routingKey: 'orders' }
  const raw: AmqpMessage = { content, properties, fields }
  return decodeMessage(raw, 1_800_000_000_000, () => 'new')
}

test('a program that forwards our headers under another id does not pass for us', () => {
  const { headers } = encodeOwn({ id: 'ours', body: '1' }, 5, false).properties
  expect(decoded({ headers, messageId: 'ours' }).message).toEqual({ id: 'ours', body: '1' })
  expect(decoded({ headers, messageId: 'theirs' }).message.id).toBe('theirs')
})

test.each(['null', '{', '{"id":"a","at":1,"headers":{"a":1}}', '{"id":"a","at":1,"headers":null}'])(
  'the header holdfast: %s is no envelope',
  (holdfast) => expect(decoded({ headers: { holdfast } }).message.id).toBe('new'),
)

test('an id that is too long becomes its digest, also in a copy', () => {
  const messageId = 'a'.repeat(255)
  const first = decoded({ messageId })
  expect(first.message.id).toMatch(/^[0-9a-f]{64}$/)
  expect(first.message.headers?.['amqp-message-id']).toBe(messageId)
  expect(decoded(retryCopy(first, 1).properties)).toMatchObject({
    message: first.message,
    attempts: 2,
  })
})

test('a timestamp counts in seconds or in milliseconds', () => {
  expect(decoded({ timestamp: 1_700_000_000 }).envelope.at).toBe(1_700_000_000_000)
  expect(decoded({ timestamp: 1_700_000_000_123 }).envelope.at).toBe(1_700_000_000_123)
})

test('a delayed copy has no death in the queue that it expires into', () => {
  const deaths = [{ queue: ':wait:64:shop:orders' }, { queue: 'orders' }, { queue: 'intake' }]
  const copy = retryCopy(decoded({ headers: { 'x-death': deaths } }), 1, 'orders')
  expect(copy.properties.headers?.['x-death']).toEqual([{ queue: 'intake' }])
})
