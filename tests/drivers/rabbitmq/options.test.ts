import { expect, test } from 'vitest'
import { silentObserver } from '../../../src/api/observability.ts'
import {
  checkRabbitmqOptionNames,
  requireRabbitmqOptions,
} from '../../../src/drivers/rabbitmq/options.ts'

test.each([
  [{ existing: 'orders' }, 'existing of rabbitmq() is "orders"'],
  [{ existing: { orders: 7 } }, 'existing["orders"] of rabbitmq() is 7'],
  [{ existing: { orders: '' } }, 'expected text of 1 to 255 bytes'],
  [{ existing: { orders: { exchange: 'ä'.repeat(128) } } }, 'expected text of 1 to 255 bytes'],
  [{ existing: { orders: {} } }, 'expected queue or exchange'],
  [{ existing: { orders: { queue: 'a', routingKey: 'b' } } }, 'routingKey and no exchange'],
  [{ existing: { orders: { queue: 'a', deadLetterQueue: 'a' } } }, 'names one queue twice'],
  [{ existing: { orders: { queue: 'a', deadLetters: 'drop' } } }, 'deadLetters in existing'],
  [{ rawBodies: 'yes' }, 'rawBodies'],
])('%o is refused', (options, text) => {
  expect(() => requireRabbitmqOptions(options as never)).toThrow(text)
})

test('an unknown option of an existing queue is reported with the nearest name', () => {
  const options = { existing: { orders: { exchange: 'sales', routing_key: 'order' } } }
  expect(() => checkRabbitmqOptionNames({ observer: silentObserver }, options)).toThrow(
    'did you mean "routingKey"?',
  )
})
