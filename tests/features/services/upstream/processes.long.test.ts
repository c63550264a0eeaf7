import { describe, expect, it } from 'vitest'
import { powerOfTwo } from '../../../../src/api/services.ts'
import { until } from '../gateway/fixture.ts'
import { fleet } from './fleet.ts'

describe.each(['http', 'grpc'] as const)('%s servers in other processes', (protocol) => {
  it.each([
    ['SIGTERM', false],
    ['SIGKILL', true],
  ] as const)(
    'a rolling restart by %s fails no call (idempotent: %s)',
    async (signal, idempotent) => {
      const { arrived, load, restart } = await fleet(protocol, 3, { expectContinue: !idempotent })
      const stop = load(idempotent, 16, 1)
      for (const index of [0, 1, 2]) await restart(index, signal)
      expect(await stop()).toEqual([])
      if (!idempotent) expect(new Set(arrived).size).toBe(arrived.length)
    },
  )

  it.each(['frozen', 'slow', 'failing'])('a %s one is ejected, and comes back', async (mode) => {
    const { servers, load, answering, named } = await fleet(protocol, 3, {
      timeoutMs: 6_000,
      ejectSlow: true,
      balancer: powerOfTwo(),
    })
    const [{ child, address }] = servers
    const stop = load(true, 16, 10)
    await answering(0)
    if (mode === 'frozen') child.kill('SIGSTOP')
    else child.send(mode)
    await until(() =>
      named(mode === 'slow' ? 'slowEndpointEjected' : 'endpointEjected').some(
        ({ instance }) => instance === address,
      ),
    )
    child.kill('SIGCONT')
    child.send('healthy')
    await until(() => named('endpointReturned').length > 0)
    await answering(0)
    expect(await stop()).toEqual([])
  })
})
