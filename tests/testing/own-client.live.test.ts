/** The conformance cases on a driver whose network client is its own, which the suite cannot disconnect. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer } from '../../src/api/testing/engines.ts'
import { conformance } from '../../src/testing/driver-conformance.ts'

engineSuiteWith(describe)('postgres', 'conformance with pg', () => {
  let server: Awaited<ReturnType<typeof postgresServer>>
  beforeAll(async () => {
    server = await postgresServer()
  })
  afterAll(() => server.stop())

  test.each([
    ['queues', 'whose consumer has died'],
    ['queues', 'a consumer that dies'],
    ['leases', 'an acquisition whose reply was lost'],
    ['records', 'a write whose reply was lost'],
  ] as const)('a case of %s that needs a fault is skipped: %s', async (port, title) => {
    const found = conformance(postgres(server.url), port).find(({ name }) => name.includes(title))
    expect(await found?.run()).toEqual({ skipped: expect.stringContaining('cut its connections') })
  })
})
