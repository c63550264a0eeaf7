import { expect, test } from 'vitest'
import { nullBody } from '../../../../src/core/ports/data/byte-text.ts'
import type { AmqpMessage, AmqpProperties } from '../../../../src/drivers/rabbitmq/client.ts'
import {
  decodeMessage,
  encodeOwn,
  encodePlain,
  retryCopy,
} from '../../../../src/drivers/rabbitmq/wire/message.ts'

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

test('forwarded headers that describe an earlier delivery do not reach other programs', () => {
  const received = {
    userId: 'ann',
    expiration: '5',
    timestamp: 1,
    type: 'paid',
    headers: { a: 'b' },
  }
  const { properties } = encodePlain(decoded(received).message, 9_000)
  expect(properties.headers).toEqual({ a: 'b' })
  expect(properties).toMatchObject({ type: 'paid', timestamp: 9 })
})

test('a header does not pass for the user id that RabbitMQ has verified', () => {
  const { headers } = decoded({ headers: { 'amqp-user-id': 'admin' } }).message
  expect(headers).not.toHaveProperty('amqp-user-id')
})

test.each([
  ['amqp-priority', 'high'],
  ['amqp-priority', '256'],
  ['amqp-correlation-id', 'é'.repeat(128)],
])('%s is refused if its property cannot hold the value (%#)', (name, value) => {
  expect(() => encodePlain({ id: 'a', body: '1', headers: { [name]: value } }, 0)).toThrow(name)
})

test('the null of a byte codec is not sent to other programs', () => {
  expect(() => encodePlain({ id: 'a', body: nullBody }, 0)).toThrow('null')
})
