import { expect, it } from 'vitest'
import { trackOutage } from '../../../../src/core/runtime/lifecycle/outage.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { classifyGrpcError } from '../../../../src/drivers/etcd/protocol/errors.ts'
import { Failover } from '../../../../src/drivers/etcd/protocol/failover.ts'
import type { Gateway } from '../../../../src/drivers/etcd/protocol/gateway.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it.each([
  ['auth/authenticate', classifyGrpcError(3, 'authentication failed, invalid user ID or password')],
  ['kv/range', classifyGrpcError(7, 'permission denied')],
])('a live server that refuses %s has not recovered', (refused, refusal) =>
  withNode(async ({ node: { runtime } }) => {
    const events: string[] = []
    const observer = { event: (name: string) => void events.push(name) }
    let isRefusing = true
    const gateway: Gateway = {
      request: async ({ method }) => (isRefusing && method === refused ? refusal : { json: {} }),
      async *stream() {},
      close() {},
    }
    const requesting = new Failover(runtime.timers, 0, gateway, [new URL('http://etcd')], {
      user: 'app',
      password: 'secret',
      outage: trackOutage({ runtime, observer }, { task: 'etcd' }),
    })
    const read = () => requesting.request({ method: 'kv/range', body: {} })
    requesting.trackStream(() => {})
    await expect(read()).rejects.toBe(refusal.error)
    await sleep(runtime.timers, 10_000)
    expect(events).toEqual(['backgroundFailed'])
    isRefusing = false
    await read()
    expect(events).toEqual(['backgroundFailed', 'backgroundRecovered'])
    requesting.close()
  })(),
)
