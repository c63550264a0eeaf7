/** The answers of clustered servers that have no named locks, which no test can start. */
import { expect, test } from 'vitest'
import { createMoveGuard } from '../../../src/drivers/mysql-family/server/move-marker.ts'

function firstUse(errno: number) {
  const connection = { query: () => Promise.reject(Object.assign(new Error('refused'), { errno })) }
  const context = { namespace: 'shop', ports: ['jobs'], runtime: { clock: { wallMs: () => 0 } } }
  return createMoveGuard(context, true).beforeStatement(connection, true)
}

test.each([1235, 1105])('a connection is used without its lock after error %i', (errno) =>
  expect(firstUse(errno)).resolves.toBeUndefined(),
)

test('any other error of the lock fails the first use', () =>
  expect(firstUse(1053)).rejects.toThrow('refused'))
