/** The short version of `processes.long.test.ts`. */
import { expect, it } from 'vitest'
import { until } from '../gateway/fixture.ts'
import { fleet } from './fleet.ts'

it.each(['http', 'grpc'] as const)(
  '%s: a shutdown fails no call, and a kill repeats none',
  async (protocol) => {
    const { servers, arrived, load, answering, named } = await fleet(protocol, 3, {
      expectContinue: true,
    })
    const beforeKill = load(false, 4, 20)
    await answering(0)
    servers[0].child.kill('SIGTERM')
    await until(() => named('endpointEjected').length > 0)
    expect(await beforeKill()).toEqual([])
    const afterKill = load(false, 4, 20)
    await answering(1)
    servers[1].child.kill('SIGKILL')
    await servers[1].closed
    await answering(2)
    await afterKill()
    expect(new Set(arrived).size).toBe(arrived.length)
  },
)
