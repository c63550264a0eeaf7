import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { HoldfastError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { rpcClient } from '../../../../src/features/services/rpc/client.ts'
import { rpcServer } from '../../../../src/features/services/rpc/server.ts'
import { procedure, service } from '../../../../src/features/services/rpc/service.ts'
import { changingSource, endpointAt, rotation } from '../../../scenarios/rpc/fixture.sim.ts'

const echo = service('echo', {
  procedures: { echo: procedure<string, string>({ idempotent: true }) },
})

describe('a half-open connection', () => {
  it('RP-4: is found by silence, its call is unknown, and the next call has a new one', () =>
    inVirtualTime(async (world, runtime) => {
      world.machine('far').process('server', async (own) => {
        const server = await rpcServer(own, { address: 'far:7000' })
        server.serve(echo, { echo: (text) => text })
        await new Promise(() => {})
      })
      await sleep(runtime.timers, 100)
      const client = rpcClient(runtime, echo, {
        source: changingSource([endpointAt('far:7000')]),
        balancer: rotation(),
        timeoutMs: 60_000,
        keepalive: { intervalMs: 1_000, timeoutMs: 500 },
        connectTimeoutMs: 500,
      })
      expect(await client.echo('a')).toBe('a')
      world.faults.partition('machine', 'far')
      const startMs = runtime.clock.monotonicMs()
      const lost: unknown = await client.echo('b').catch((error: unknown) => error)
      expect(lost).toBeInstanceOf(HoldfastError)
      expect(lost).toMatchObject({ outcome: 'unknown' })
      expect(runtime.clock.monotonicMs() - startMs).toBeLessThan(2_000)
      world.faults.heal()
      await sleep(runtime.timers, 2_500)
      expect(await client.echo('c')).toBe('c')
      client.close()
    }))
})
